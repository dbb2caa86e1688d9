//! Generates patterns and texts for seeded tests.

use types::Rng;

const CHARACTERS: &str = "a a a b b 0 7 - . , _ ] & \n \r \x0b \x1c \x01 \x02 é ٣ 😀 \u{85} \u{a0} \u{2028} \u{feff}";

fn pick<'a>(rng: &mut Rng, words: &'a str) -> &'a str {
    let count = words.split(' ').count() as u64;
    words.split(' ').nth(usize::try_from(rng.below(count)).unwrap()).unwrap()
}

pub fn pattern(rng: &mut Rng, depth: usize) -> String {
    String::from_iter((0..=rng.below(4)).map(|_| {
        let atom = match rng.below(if depth < 2 { 8 } else { 5 }) {
            0 => return pick(rng, "^ $ |").to_owned(),
            1 => format!("[{}]", [(); 3].map(|()| pick(rng, r"^ a b - + . 0-9 \d \W \s \] \- &")).concat()),
            2..5 => pick(rng, r"a b 0 - . \. \d \D \w \W \s \S \n").to_owned(),
            5 => return format!("({}{})", pick(rng, "?= ?!"), pattern(rng, depth + 1)),
            _ => format!("({}{})", pick(rng, " ?:"), pattern(rng, depth + 1)),
        };
        atom + pick(rng, "    * + ? *? {2} {0,2} {1,}")
    }))
}

pub fn text(rng: &mut Rng) -> String {
    String::from_iter((0..rng.below(6)).map(|_| pick(rng, CHARACTERS)))
}
