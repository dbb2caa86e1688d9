//! Runs seeds, and reports a panic in the simulator or the broker as a failure.

use crate::scenario::{self, Kind, Outcome};
use std::cell::RefCell;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::time::{Duration, Instant};
use types::marks::{self, Reached};

/// Determines a run. It is written as `NUMBER[:KIND]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seed {
    pub number: u64,
    /// With `None`, the number selects a kind.
    pub kind: Option<Kind>,
}

impl Seed {
    #[must_use]
    pub fn parse(text: &str) -> Option<Seed> {
        let (number, kind) = match text.split_once(':') {
            Some((number, kind)) => (number, Some(Kind::parse(kind)?)),
            None => (text, None),
        };
        Some(Seed { number: number.parse().ok()?, kind })
    }

    /// With `twice`, a second run must be identical. That one records no marks, so it also exposes a mark with a side effect.
    #[must_use]
    pub fn run(self, twice: bool, print: bool) -> Run {
        let started = Instant::now();
        let (first, marks) = marks::record(|| self.run_once(print));
        let result = first.and_then(|first| match twice && self.run_once(print)? != first {
            true => Err(self.failed("the seed is not deterministic: the second run differs".to_owned())),
            false => Ok(first),
        });
        Run { seed: self, result, marks, elapsed: started.elapsed() }
    }

    fn run_once(self, print: bool) -> Result<Outcome, Failed> {
        HOOK.call_once(capture_panics);
        CAPTURED.set(Some(String::new()));
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| scenario::run(self.number, self.kind, print)));
        let reason = CAPTURED.take().unwrap_or_default();
        outcome.map_err(|_| self.failed(reason))
    }

    pub(crate) fn failed(self, reason: String) -> Failed {
        Failed { seed: self.number, kind: self.kind, reason }
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.number)?;
        self.kind.map_or(Ok(()), |kind| write!(out, ":{}", kind.name()))
    }
}

pub struct Run {
    pub seed: Seed,
    pub result: Result<Outcome, Failed>,
    pub marks: Reached,
    pub elapsed: Duration,
}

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
    Seed { number: seed, kind }.run(twice, print).result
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
