//! Checks that the coverage marks in the code are those that the regression seeds name.

use super::Findings;
use super::source::Source;
use std::collections::BTreeMap;

const SEEDS: &str = "test/sim/seeds.txt";
/// Defines the macro, and tests it with marks of its own.
const DEFINITION: &str = "pure/types/src/marks.rs";
const UNMARKED: &str = "unmarked";

/// A mark's name, and its `path:line`.
type Mention<'a> = (&'a str, String);

pub fn check(sources: &[Source]) -> Findings {
    let (mut findings, mut placed) = (Findings::new(), BTreeMap::new());
    for (name, place) in sources.iter().filter(|source| source.path != DEFINITION).flat_map(in_code) {
        if let Some(other) = placed.insert(name, place.clone()) {
            findings.push(format!("{place}: rename the mark {name}, which is also at {other}"));
        }
    }
    let named = Vec::from_iter(sources.iter().filter(|source| source.path == SEEDS).flat_map(in_seeds));
    for (name, place) in named.iter().filter(|(name, _)| *name != UNMARKED && !placed.contains_key(name)) {
        findings.push(format!("{place}: the code has no mark {name:?}; restore it, or write `[{UNMARKED}]`"));
    }
    for (name, place) in placed.iter().filter(|(name, _)| named.iter().all(|(other, _)| other != *name)) {
        findings.push(format!("{place}: name the mark {name} in {SEEDS}, or remove it"));
    }
    findings
}

fn in_code(source: &Source) -> impl Iterator<Item = Mention<'_>> {
    let calls = source.words("mark").filter(|at| source.code[*at..].starts_with(b"mark!("));
    calls.filter_map(|at| {
        Some((source.text[at..].split('"').nth(1)?, format!("{}:{}", source.path, source.line_of(at))))
    })
}

fn in_seeds(source: &Source) -> impl Iterator<Item = Mention<'_>> {
    let lines = source.text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines.flat_map(|(index, line)| {
        let names = line.split(' ').nth(1).and_then(|word| word.strip_prefix('[')?.strip_suffix(']'));
        names.unwrap_or_default().split(',').map(move |name| (name, format!("{SEEDS}:{}", index + 1)))
    })
}

#[cfg(test)]
mod tests {
    use super::{SEEDS, Source, check};

    fn findings(code: &str, seeds: &str) -> usize {
        let source = |(path, text): (&str, &str)| Source::new(path.to_owned(), text.to_owned());
        check(&[("pure/x/src/a.rs", code), (SEEDS, seeds)].map(source)).len()
    }

    #[test]
    fn each_mark_is_placed_once_and_named_by_a_seed() {
        let code = "types::mark!(\"a\"); types::mark!(\n\"b\", x > 1); // mark!(\"c\")";
        assert_eq!(findings(code, "# About\n1 [a,b] why\n2:kill [a] why\n3 [unmarked] why\n"), 0);
        assert_eq!(findings(code, "1 [a] why\n"), 1);
        assert_eq!(findings(code, "1 [a,b,c] why\n"), 1);
        assert_eq!(findings(code, "1 [a,b] why\n2 why\n"), 1);
        assert_eq!(findings("mark!(\"a\"); mark!(\"a\");", "1 [a] why\n"), 1);
    }
}
