//! Runs test commands as child processes, and counts the results in their output.

use std::collections::{BTreeSet, VecDeque};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

/// How many lines of a failed step are repeated at the end of the run, and how many characters of each.
const EXCERPT_LINES: usize = 15;
const EXCERPT_CHARS: usize = 240;

/// The results of one or more steps.
#[derive(Default)]
pub struct Tally {
    pub passed: u64,
    pub failed: u64,
    pub skipped: u64,
    pub failed_steps: Vec<String>,
    /// The lines of the failed steps that name a failure, and their last lines.
    pub excerpts: Vec<String>,
}

impl Tally {
    pub fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.skipped += other.skipped;
        self.failed_steps.extend(other.failed_steps);
        self.excerpts.extend(other.excerpts);
    }
}

/// Runs `foreground` in order, and meanwhile `background` at the lowest priority. Tests of real processes mostly wait
/// but have deadlines; the simulation only computes, so it can use the idle time.
pub fn run_both(foreground: &[&str], background: &[&str]) -> Result<Tally, String> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let mut lines = Vec::new();
            (run_all(background, "19", &mut |line| lines.push(line.to_owned())), lines)
        });
        let mut sum = run_all(foreground, "0", &mut |line| println!("{line}"))?;
        let (tally, lines) = thread.join().map_err(|_| "the background steps panicked")?;
        lines.iter().for_each(|line| println!("{line}"));
        sum.add(tally?);
        Ok(sum)
    })
}

fn run_all(steps: &[&str], niceness: &str, print: &mut dyn FnMut(&str)) -> Result<Tally, String> {
    let mut sum = Tally::default();
    for step in steps {
        print(&format!("== {step}"));
        let started = Instant::now();
        let tally = run(shell(step, niceness)?, print).map_err(|error| format!("`{step}`: {error}"))?;
        if tally.passed + tally.failed + tally.skipped == 0 {
            return Err(format!("`{step}`: no test matches the filter"));
        }
        print(&format!("== took {} s: {step}", started.elapsed().as_secs()));
        sum.failed_steps.extend((tally.failed > 0).then(|| (*step).to_owned()));
        sum.add(tally);
    }
    Ok(sum)
}

/// A shell command in which `$BIN` is the directory of the debug binaries.
pub fn shell(line: &str, niceness: &str) -> Result<Command, String> {
    let mut command = crate::command("nice");
    command.args(["-n", niceness, "sh", "-c", line]).env("BIN", crate::binaries()?);
    Ok(command)
}

pub fn run(mut command: Command, print: &mut dyn FnMut(&str)) -> Result<Tally, String> {
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(|error| format!("cannot start it: {error}"))?;
    let output = child.stdout.take().expect("stdout is piped");
    let mut tally = Tally::default();
    let (mut is_cargo_test, mut skipped_tests) = (false, BTreeSet::new());
    let (mut failures, mut last) = (Vec::new(), VecDeque::new());
    for line in BufReader::new(output).split(b'\n') {
        let line = line.map_err(|error| format!("cannot read its output: {error}"))?;
        let line = String::from_utf8_lossy(&line);
        print(&line);
        last.push_back(String::from_iter(line.chars().take(EXCERPT_CHARS)));
        if last.len() > EXCERPT_LINES {
            failures.extend(last.pop_front().filter(|line| names_failure(line) && failures.len() < EXCERPT_LINES));
        }
        is_cargo_test |= line.starts_with("test result: ");
        skipped_tests.extend(skipped_test(&line).map(str::to_owned));
        tally.add(result(&line));
    }
    tally.passed = tally.passed.saturating_sub(skipped_tests.len() as u64);
    tally.skipped += skipped_tests.len() as u64;
    let status = child.wait().map_err(|error| format!("cannot wait for it: {error}"))?;
    // A step that crashes, or does not compile, prints no result; one without counts is one test.
    match (status.success(), tally.failed) {
        (false, 0) => tally.failed = 1,
        (true, 0) if tally.passed + tally.skipped == 0 && !is_cargo_test => tally.passed = 1,
        _ => {}
    }
    if tally.failed > 0 {
        tally.excerpts.extend(failures.into_iter().chain(last));
    }
    Ok(tally)
}

fn names_failure(line: &str) -> bool {
    ["FAIL", "panicked at", "not ok "].iter().any(|word| line.contains(word))
}

/// The name in a line of `vltava_process::skip`. The test harness counts that test as passed.
fn skipped_test(line: &str) -> Option<&str> {
    Some(line.strip_prefix("SKIPPED ")?.split_once(": ")?.0)
}

/// The counts of a result line: `test result: ok. 3 passed; 0 failed; ..` or `3 passed, 0 failed[, 1 skipped]`.
fn result(line: &str) -> Tally {
    let line = line.strip_prefix("test result: ").unwrap_or(line);
    let line = line.trim_start_matches("ok. ").trim_start_matches("FAILED. ");
    let counts = line.split_once(" passed").and_then(|(passed, rest)| {
        let (failed, rest) = rest.trim_start_matches([';', ',', ' ']).split_once(" failed")?;
        let skipped = rest.strip_prefix(", ").and_then(|it| it.strip_suffix(" skipped")?.parse().ok()).unwrap_or(0);
        Some(Tally { passed: passed.parse().ok()?, failed: failed.parse().ok()?, skipped, ..Tally::default() })
    });
    counts.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{result, run, shell};

    #[track_caller]
    fn check(line: &str, passed: u64, failed: u64) {
        let tally = result(line);
        assert_eq!((tally.passed, tally.failed), (passed, failed));
    }

    #[test]
    fn what_is_skipped_does_not_count_as_passed() {
        let tests = "SKIPPED a::b: no Go\nSKIPPED a::b: no npm\ntest result: ok. 3 passed; 0 failed; 0 ignored";
        for (output, expected) in [("0 passed, 0 failed, 1 skipped", (0, 1)), (tests, (2, 1))] {
            let tally =
                run(shell(&format!("echo '{output}'"), "0").expect("it has a path"), &mut |_| {}).expect("sh runs");
            assert_eq!((tally.passed, tally.skipped), expected);
        }
    }

    #[test]
    fn a_failed_step_keeps_its_failures_and_its_last_lines() {
        for (status, expected) in [(0, &[][..]), (1, &["test a ... FAILED", "86"])] {
            let step = shell(&format!("echo 'test a ... FAILED'; seq 100; exit {status}"), "0").expect("it has a path");
            let tally = run(step, &mut |_| {}).expect("sh runs");
            assert_eq!(Vec::from_iter(tally.excerpts.iter().take(2)), expected);
        }
    }

    #[test]
    fn result_lines_are_counted() {
        check("test result: ok. 12 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out", 12, 0);
        check("test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 0 filtered out", 12, 3);
        check("40 passed, 1 failed", 40, 1);
        check("seed 7: passed", 0, 0);
        check("all passed, none failed", 0, 0);
    }
}
