//! The regression seeds in `seeds.txt`, and the coverage marks that each must reach.

use crate::{Run, Seed};
use std::collections::BTreeSet;
use std::fmt;
use types::marks;

/// It is read at run time, so that new seeds need no build.
const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/seeds.txt");
const UNMARKED: &str = "unmarked";

/// A line of the file: `SEED[:KIND] [MARK,...] CAUSE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Regression {
    pub seed: Seed,
    /// Empty if the line is flagged as unmarked.
    pub marks: Vec<String>,
    cause: String,
}

impl Regression {
    fn parse(line: &str) -> Option<Regression> {
        let (seed, rest) = line.split_once(" [")?;
        let (marks, cause) = rest.split_once("] ")?;
        let marks = if marks == UNMARKED { Vec::new() } else { marks.split(',').map(str::to_owned).collect() };
        Some(Regression { seed: Seed::parse(seed)?, marks, cause: cause.to_owned() })
    }

    #[must_use]
    pub fn is_marked(&self) -> bool {
        !self.marks.is_empty()
    }

    pub(crate) fn missing_from<'a>(&'a self, reached: &'a marks::Reached) -> impl Iterator<Item = &'a str> {
        self.marks.iter().map(String::as_str).filter(|mark| !reached.contains(mark))
    }
}

impl fmt::Display for Regression {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let marks = if self.is_marked() { self.marks.join(",") } else { UNMARKED.to_owned() };
        write!(out, "{} [{marks}] {}", self.seed, self.cause)
    }
}

/// Fails in a build that cannot record marks.
pub fn load() -> Result<Vec<Regression>, String> {
    if !marks::ENABLED {
        return Err("cannot check coverage marks without debug assertions; use `cargo xtask sim`".to_owned());
    }
    parse(&read()?)
}

/// Writes back what `load` has returned, and keeps the comments.
pub fn store(all: &[Regression]) -> Result<(), String> {
    std::fs::write(PATH, rewrite(&read()?, all)).map_err(|error| format!("failed to write {PATH}: {error}"))
}

/// The distinct seeds.
#[must_use]
pub fn seeds(all: &[Regression]) -> BTreeSet<Seed> {
    all.iter().map(|it| it.seed).collect()
}

/// Fails a run that has passed without reaching the marks of all lines with its seed.
pub fn judge(all: &[Regression], run: &mut Run) {
    let lines = all.iter().filter(|it| it.seed == run.seed);
    let missing = BTreeSet::from_iter(lines.flat_map(|it| it.missing_from(&run.marks)));
    if run.result.is_ok() && !missing.is_empty() {
        let missing = Vec::from_iter(missing).join(", ");
        run.result = Err(run.seed.failed(format!("mark not reached: {missing}; run `cargo xtask sim --reseed`")));
    }
}

fn read() -> Result<String, String> {
    std::fs::read_to_string(PATH).map_err(|error| format!("failed to read {PATH}: {error}"))
}

pub(crate) fn parse(text: &str) -> Result<Vec<Regression>, String> {
    let malformed = |index: usize| format!("{PATH}:{}: expected `SEED[:KIND] [MARK,...] CAUSE`", index + 1);
    let lines = text.lines().enumerate().filter(|(_, line)| !is_comment(line));
    lines.map(|(index, line)| Regression::parse(line).ok_or_else(|| malformed(index))).collect()
}

fn rewrite(text: &str, all: &[Regression]) -> String {
    let mut all = all.iter();
    let replace = |line: &str| {
        let regression = if is_comment(line) { None } else { all.next() };
        regression.map_or_else(|| line.to_owned(), Regression::to_string) + "\n"
    };
    text.lines().map(replace).collect()
}

fn is_comment(line: &str) -> bool {
    line.is_empty() || line.starts_with('#')
}

#[cfg(test)]
mod tests {
    use super::{judge, parse, read, rewrite};
    use crate::Seed;

    #[test]
    fn the_file_survives_a_round_trip() {
        let text = read().expect("it exists");
        assert_eq!(rewrite(&text, &parse(&text).expect("it is well-formed")), text);
    }

    #[test]
    fn a_malformed_line_is_an_error() {
        for line in ["1 why", "1:nonsense [a] why", "x [a] why", "1 [a]"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_seed_that_passes_without_its_mark_fails() {
        let mut run = Seed::parse("0:calm").expect("a seed").run(false, false);
        run.marks.insert("a");
        let mut check = |text: &str| {
            judge(&parse(text).expect("it is well-formed"), &mut run);
            run.result.clone().err().map(|failed| failed.reason)
        };
        assert_eq!(check("0:calm [a] why\n0:calm [unmarked] why\n1:calm [b] why"), None);
        let reason = check("0:calm [a] why\n0:calm [a,b] why");
        assert!(reason.is_some_and(|reason| reason.starts_with("mark not reached: b;")));
    }
}
