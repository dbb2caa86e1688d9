//! Runs seeds, and reports a panic in the simulator or the broker as a failure.

use crate::scenario::{self, Kind, Outcome};
use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// Regression seeds, as lines of `SEED[:KIND] CAUSE`.
const KNOWN: &str = include_str!("../seeds.txt");

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed {
    pub seed: u64,
    pub kind: Option<Kind>,
    pub reason: String,
}

impl Failed {
    /// The command that replays it.
    #[must_use]
    pub fn line(&self) -> String {
        let kind = self.kind.map(Kind::flag).unwrap_or_default();
        format!("cargo xtask sim --seed {}{kind}   # {}", self.seed, self.reason)
    }
}

static HOOK: Once = Once::new();

thread_local! {
    /// While this thread runs a seed: the message of its panic. Other panics, such as a test's, are printed as usual.
    static CAPTURED: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs one seed, optionally twice to check that the run is deterministic.
pub fn attempt(seed: u64, kind: Option<Kind>, twice: bool, print: bool) -> Result<Outcome, Failed> {
    HOOK.call_once(capture_panics);
    let failed = |reason: String| Failed { seed, kind, reason };
    let run = || {
        CAPTURED.set(Some(String::new()));
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| scenario::run(seed, kind, print)));
        let reason = CAPTURED.take().unwrap_or_default();
        outcome.map_err(|_| failed(reason))
    };
    let first = run()?;
    if twice && run()? != first {
        return Err(failed("the seed is not deterministic: the second run differs".to_owned()));
    }
    Ok(first)
}

fn capture_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        CAPTURED.with_borrow_mut(|captured| match captured {
            Some(line) => *line = info.to_string().lines().map(str::trim).collect::<Vec<_>>().join(" "),
            None => print(info),
        });
    }));
}

/// The regression seeds.
#[must_use]
pub fn known_seeds() -> Vec<(u64, Option<Kind>)> {
    let lines = KNOWN.lines().filter(|line| !line.starts_with('#'));
    let first = |line: &str| {
        let word = line.split_whitespace().next()?;
        let (seed, kind) = word.split_once(':').map_or((word, None), |(seed, kind)| (seed, Kind::parse(kind)));
        Some((seed.parse().ok()?, kind))
    };
    lines.filter_map(first).collect()
}
