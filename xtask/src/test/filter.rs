//! Finds the test executables that may have a test of a given name, so that only those are compiled.

use crate::tidy::source::Source;
use std::collections::{BTreeMap, BTreeSet};

/// The commands that run the tests whose path contains `filter`, one for each package.
pub fn commands(sources: &[Source], filter: &str) -> Vec<String> {
    let mut targets: BTreeMap<(&str, String), Vec<&Source>> = BTreeMap::new();
    for source in sources.iter().filter(|source| source.is_rust()) {
        if let Some(target) = target(sources, &source.path) {
            targets.entry(target).or_default().push(source);
        }
    }
    let mut packages: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for ((package, flag), files) in &targets {
        let has_tests = files.iter().any(|file| file.text.contains("test]"));
        if has_tests && filter.split("::").all(|part| files.iter().any(|file| declares(file, part))) {
            packages.entry(package).or_default().insert(flag);
        }
    }
    // Selecting the binary's package too resolves the features of `cargo run`, whose build is then shared. It has no library.
    let command = |(package, flags)| {
        format!("cargo test --package vltava --package {package} {}", Vec::from_iter(flags).join(" "))
    };
    packages.into_iter().map(command).collect()
}

/// The package of a file, and the flag that selects its test executable.
fn target<'a>(sources: &'a [Source], path: &str) -> Option<(&'a str, String)> {
    let file = |path: String| sources.binary_search_by(|source| source.path.cmp(&path)).ok().map(|at| &sources[at]);
    let (directory, flag) = match (path.split_once("/src/"), path.split_once("/tests/")) {
        (Some((directory, name)), _) if name != "main.rs" && file(format!("{directory}/src/lib.rs")).is_some() => {
            (directory, "--lib".to_owned())
        }
        (Some((directory, _)), _) => (directory, "--bin".to_owned()),
        (None, Some((directory, name))) => (directory, format!("--test {}", name.split(['/', '.']).next()?)),
        (None, None) => return None,
    };
    let manifest = &file(format!("{directory}/Cargo.toml"))?.text;
    let package = manifest.lines().find_map(|line| line.strip_prefix("name = "))?;
    let package = package.trim_matches('"');
    Some((package, if flag == "--bin" { format!("--bin {package}") } else { flag }))
}

/// Whether `part` occurs in the name of a module or a test function.
fn declares(file: &Source, part: &str) -> bool {
    // Only the compiler knows the names that a macro declares.
    if file.text.contains("fn $") && file.text.contains("#[test]") {
        return file.text.contains(part);
    }
    let mut is_test = false;
    file.text.lines().map(str::trim).any(|line| {
        is_test |= line.starts_with("#[") && line.contains("test");
        let mut words = line.split([' ', '(', ';']).skip_while(|word| !matches!(*word, "fn" | "mod"));
        match (words.next(), words.next()) {
            (Some(keyword), Some(name)) => (std::mem::take(&mut is_test) || keyword == "mod") && name.contains(part),
            _ => false,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::{Source, commands};

    #[track_caller]
    fn check(filter: &str, expected: &[&str]) {
        let files = [
            ("pure/log/Cargo.toml", "[package]\nname = \"log\"\n[lib]\nname = \"other\""),
            ("pure/log/src/lib.rs", "mod retention;"),
            ("pure/log/src/retention.rs", "fn expire() {}\n#[cfg(test)]\nmod tests {\n#[test]\nfn by_size() {}\n}"),
            ("pure/log/tests/suite/main.rs", "mod crashes;\n#[test]\n#[ignore = \"slow\"]\nfn size_after_crash() {}"),
            ("shell/cli/Cargo.toml", "[package]\nname = \"cli\""),
            ("shell/cli/src/tools/mod.rs", "#[tokio::test]\nasync fn parses_size() {}"),
            ("shell/cli/tests/cases.rs", "macro_rules! cases { #[test]\nfn $name() {} }\ncases!(topics, groups);"),
        ];
        let sources = files.map(|(path, text)| Source::new(path.to_owned(), text.to_owned()));
        let found = commands(&sources, filter);
        assert_eq!(
            found.iter().map(|line| &line["cargo test --package vltava --package ".len()..]).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn only_executables_with_a_matching_name_are_selected() {
        check("size", &["cli --bin cli", "log --lib --test suite"]);
        check("retention::tests::by_", &["log --lib"]);
        check("crashes::", &["log --test suite"]);
        check("groups", &["cli --test cases"]);
        check("expire", &[]);
        check("crashes::by_size", &[]);
    }
}
