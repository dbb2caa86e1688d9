//! Checks module comments and file names, and rejects unfinished code, unexplained ignored tests and test hooks.

use super::Findings;
use super::source::Source;

pub fn check(sources: &[Source]) -> Findings {
    sources
        .iter()
        .flat_map(|source| lines(source).into_iter().chain(code(source)).chain(file_name(source, sources)))
        .collect()
}

fn file_name(source: &Source, sources: &[Source]) -> Option<String> {
    let stem = source.path.strip_suffix(".rs")?;
    if stem.ends_with("_tests") || stem.contains("/tests_") {
        return Some(format!("{}: tests belong in a child module named `tests`", source.path));
    }
    let directory = format!("{stem}/");
    let has_children = sources.iter().any(|other| other.is_rust() && other.path.starts_with(&directory));
    has_children.then(|| format!("{}: a module with children belongs in {directory}mod.rs", source.path))
}

fn lines(source: &Source) -> Findings {
    let mut findings = Findings::new();
    // Trailing whitespace is intentional in the expected output of tests.
    for (index, line) in source.text.lines().enumerate().filter(|_| !source.generated && !source.test) {
        if line.ends_with([' ', '\t']) {
            findings.push(format!("{}:{}: white space at the end of the line", source.path, index + 1));
        }
    }
    let component = source.path.starts_with("pure/") || source.path.starts_with("shell/");
    if component && source.is_rust() && !source.generated && !source.test && !source.text.starts_with("//!") {
        findings.push(format!("{}:1: open with `//!`: what this module does", source.path));
    }
    findings
}

fn code(source: &Source) -> Findings {
    let mut findings = Findings::new();
    let mut find = |position: usize, what: &str| {
        findings.push(format!("{}:{}: {what}", source.path, source.line_of(position)));
    };
    for word in ["todo", "unimplemented"] {
        for at in source.words(word).filter(|at| source.code.get(at + word.len()) == Some(&b'!')) {
            find(at, "unfinished code does not land");
        }
    }
    for at in source.words("ignore").filter(|at| source.code[..*at].ends_with(b"#[")) {
        if source.code.get(at + "ignore".len()) == Some(&b']') {
            find(at, "an ignored test says why: `#[ignore = \"reason\"]`");
        }
    }
    // Split in two, so that this file passes its own check.
    let hook = concat!("_for", "_test");
    for (at, _) in source.code.windows(hook.len()).enumerate().filter(|(_, found)| *found == hook.as_bytes()) {
        find(at, "observe through inputs, outputs and state views, not through a hook for tests");
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::{Source, check};

    #[track_caller]
    fn findings(text: &str) -> usize {
        check(&[Source::new("pure/x/src/a.rs".to_owned(), text.to_owned())]).len()
    }

    #[test]
    fn file_names_follow_one_convention() {
        let count = |paths: [&str; 2]| check(&paths.map(|path| Source::new(path.to_owned(), String::new()))).len();
        assert_eq!(count(["src/a/mod.rs", "src/a/tests.rs"]), 0);
        assert_eq!(count(["src/a.rs", "src/a/tests.rs"]), 1);
        assert_eq!(count(["src/a.rs", "src/a_tests.rs"]), 1);
    }

    #[test]
    fn violations_are_found_in_code_but_not_in_comments_or_strings() {
        assert_eq!(findings("//! Doc.\nfn a() {\n    todo!()\n}\n"), 1);
        assert_eq!(findings("//! Doc about todo!()\nconst A: &str = \"todo!()\";\n"), 0);
        assert_eq!(findings("//! Doc.\n#[ignore]\nfn a() {}\n#[ignore = \"slow\"]\nfn b() {}\n"), 1);
        assert_eq!(findings("//! Doc.\nfn log_end_for_test() {}\n"), 1);
        assert_eq!(findings("//! Doc. \n"), 1);
        assert_eq!(findings("use a;\n"), 1);
    }
}
