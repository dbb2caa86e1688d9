//! `cargo xtask planted`: reports how many seeds the simulation needs to find each bug of `test/sim/planted.txt`.
//!
//! All bugs are compiled into one copy of the sources, each behind a switch that an environment variable sets.

use crate::{cargo, command, execute, root};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

const USAGE: &str = "usage: cargo xtask planted [--seeds N] [NAME...]";
const LIST: &str = "test/sim/planted.txt";
const SEEDS_DEFAULT: u64 = 300;
/// Lists the files of the copy.
const COPIED: &str = "copied.txt";
const VARIABLE: &str = "VLTAVA_PLANTED";
/// Every crate of the core depends on this one.
const SWITCH_FILE: &str = "pure/types/src/lib.rs";

#[derive(Debug, PartialEq, Eq)]
struct Bug<'a> {
    name: &'a str,
    kind: &'a str,
    /// The file, its text, and the replacement.
    changes: Vec<[&'a str; 3]>,
}

pub fn run(options: &[String]) -> Result<(), String> {
    let (seeds, names) = match options {
        [flag, count, names @ ..] if flag == "--seeds" => (count.parse().map_err(|_| USAGE)?, names),
        names => (SEEDS_DEFAULT, names),
    };
    let list = read(&root().join(LIST))?;
    let bugs = parse(&list)?;
    if let Some(name) = names.iter().find(|name| bugs.iter().all(|bug| bug.name != *name)) {
        return Err(format!("{LIST} has no bug {name:?}\n{USAGE}"));
    }
    let simulator = build(&bugs)?;
    let queue = Mutex::new(bugs.iter().filter(|bug| names.is_empty() || names.iter().any(|name| name == bug.name)));
    let next = || queue.lock().expect("taking a bug does not panic").next();
    let search_all = || {
        let is_missed = |bug| search(&simulator, bug, seeds).map(|is_found| usize::from(!is_found));
        std::iter::from_fn(next).map(is_missed).sum::<Result<usize, String>>()
    };
    println!("| Bug | Kind | Seeds | Found by |\n|---|---|---|---|");
    let missed: usize = std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = Vec::from_iter((0..cores).map(|_| scope.spawn(search_all)));
        threads.into_iter().map(|it| it.join().map_err(|_| "a search panicked".to_owned())?).sum::<Result<_, _>>()
    })?;
    if missed == 0 { Ok(()) } else { Err(format!("{missed} bugs were not found in {seeds} seeds")) }
}

/// Fails if a bug no longer applies to the sources.
pub fn check() -> Result<(), String> {
    plant(&parse(&read(&root().join(LIST))?)?).map(drop)
}

fn parse(list: &str) -> Result<Vec<Bug<'_>>, String> {
    let paragraphs = list.split("\n\n").map(|text| Vec::from_iter(text.lines().filter(|line| !line.starts_with('#'))));
    let bug = |lines: Vec<_>| parse_bug(&lines).ok_or(format!("{LIST}: cannot read the paragraph {:?}", lines[0]));
    paragraphs.filter(|lines| !lines.is_empty()).map(bug).collect()
}

fn parse_bug<'a>(lines: &[&'a str]) -> Option<Bug<'a>> {
    let (head, rest) = lines.split_first()?;
    let (name, kind) = head.split_once(": ")?.0.split_once(' ')?;
    let change = |lines: &[&'a str]| match lines {
        [file, old, new] => Some([*file, old.strip_prefix("- ")?, new.strip_prefix("+ ")?]),
        _ => None,
    };
    let changes: Vec<_> = rest.chunks(3).map(change).collect::<Option<_>>()?;
    (!changes.is_empty()).then_some(Bug { name, kind, changes })
}

/// The changed files.
fn plant<'a>(bugs: &[Bug<'a>]) -> Result<BTreeMap<&'a str, String>, String> {
    let switch = format!(
        "/// Whether this bug is tried.\npub fn is_planted(name: &str) -> bool {{
            static NAME: std::sync::OnceLock<String> = std::sync::OnceLock::new();
            NAME.get_or_init(|| std::env::var({VARIABLE:?}).unwrap_or_default()) == name
        }}\n"
    );
    let mut files = BTreeMap::from([(SWITCH_FILE, read(&root().join(SWITCH_FILE))? + &switch)]);
    for (name, [path, old, new]) in bugs.iter().flat_map(|bug| bug.changes.iter().map(|change| (bug.name, *change))) {
        let text = files.remove(path).map_or_else(|| read(&root().join(path)), Ok)?;
        if text.matches(old).count() != 1 {
            return Err(format!("{LIST}: update the bug {name}, because `{old}` does not occur once in {path}"));
        }
        files.insert(path, text.replace(old, &new.replace("PLANTED", &format!("types::is_planted({name:?})"))));
    }
    Ok(files)
}

/// Returns the simulator. Only the files that have changed are written, so that a later build is incremental.
fn build(bugs: &[Bug]) -> Result<PathBuf, String> {
    let (planted, home) = (plant(bugs)?, root().join("target/planted"));
    let listing = command("git").args(["ls-files", "--cached", "--others", "--exclude-standard"]).output();
    let listing = listing.map_err(|error| format!("cannot start git: {error}"))?.stdout;
    // A module that has moved would exist twice.
    for gone in read(&home.join(COPIED)).unwrap_or_default().lines().filter(|path| !root().join(path).is_file()) {
        drop(fs::remove_file(home.join(gone)));
    }
    update(&home.join(COPIED), &listing).map_err(|error| format!("{COPIED}: {error}"))?;
    for path in String::from_utf8_lossy(&listing).lines().filter(|path| root().join(path).is_file()) {
        let bytes = planted.get(path).map_or_else(|| fs::read(root().join(path)), |text| Ok(text.clone().into()));
        bytes.and_then(|bytes| update(&home.join(path), &bytes)).map_err(|error| format!("{path}: {error}"))?;
    }
    let mut build = cargo();
    build.current_dir(&home).env("CARGO_TARGET_DIR", "target").args(crate::suites::BUILD_SIM.split(' ').skip(1));
    execute("cargo build", &mut build).map(|()| home.join("target/sim/vltava-sim"))
}

fn update(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if fs::read(path).is_ok_and(|known| known == bytes) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, bytes))
}

/// Prints the bug's row, and returns whether it was found. A seed that also fails without the bug does not count.
fn search(simulator: &Path, bug: &Bug, seeds: u64) -> Result<bool, String> {
    let failure = |seed: u64, name: &str| {
        let mut run = command(simulator);
        run.env(VARIABLE, name).args(["--kind", bug.kind, "--seeds", &format!("{seed}..{}", seed + 1)]);
        let output = run.output().map_err(|error| format!("cannot start the simulator: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let reason = text.lines().find_map(|line| Some(line.split_once("# ")?.1.chars().take(160).collect::<String>()));
        match reason {
            None if !output.status.success() => {
                Err(format!("seed {seed} of {} ended with {}", bug.name, output.status))
            }
            reason => Ok(reason),
        }
    };
    for seed in 1..=seeds {
        if let Some(reason) = failure(seed, bug.name)?
            && failure(seed, "")?.is_none()
        {
            println!("| {} | {} | {seed} | {} |", bug.name, bug.kind, reason.trim_start_matches("panicked at "));
            return Ok(true);
        }
    }
    println!("| {} | {} | not found | |", bug.name, bug.kind);
    Ok(false)
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::{Bug, parse, plant};

    #[test]
    fn a_paragraph_is_a_bug_with_whole_changes() {
        let bug = Bug { name: "a", kind: "kill", changes: vec![["f.rs", "x", "y"]] };
        assert_eq!(parse("# About\n\na kill: effect\nf.rs\n- x\n+ y\n"), Ok(vec![bug]));
        for broken in ["a kill: effect", "a kill: effect\nf.rs\n- x", "a: effect\nf.rs\n- x\n+ y"] {
            assert!(parse(broken).is_err(), "{broken}");
        }
    }

    #[test]
    fn a_bug_whose_text_is_gone_is_named() {
        let bug = Bug { name: "stale", kind: "kill", changes: vec![["Cargo.toml", "no such text", ""]] };
        assert!(plant(&[bug]).is_err_and(|why| why.contains("update the bug stale")));
    }
}
