//! Collects the outcomes of all scenarios, so that one run names every broken promise.

use crate::drills::Outcome;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard};

/// What holds without a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// A topic survives the loss of one of three disks.
    Replicas = 1,
    /// An established group skips no stored record.
    Groups,
    /// A queue loses no job.
    Queues,
    /// Retention counts from a record's arrival at the earliest.
    Backfill,
    /// A node is closed to other machines until it is given an address.
    Loopback,
    /// An empty disk does not replace a cluster.
    EmptyDisks,
    /// Other users of the machine see no data and no secret.
    LocalSecrets,
    /// The cluster's own topics cannot be deleted or given partitions.
    InternalTopics,
}

impl Promise {
    pub const ALL: [Promise; 8] = {
        use Promise::{Backfill, EmptyDisks, Groups, InternalTopics, LocalSecrets, Loopback, Queues, Replicas};
        [Replicas, Groups, Queues, Backfill, Loopback, EmptyDisks, LocalSecrets, InternalTopics]
    };
}

#[derive(Default)]
pub struct Checks(Mutex<State>);

#[derive(Default)]
struct State {
    checked: Vec<Promise>,
    failures: Vec<String>,
}

impl Checks {
    pub fn add<T>(&self, promise: Promise, what: impl Display, outcome: Outcome<T>) {
        let mut state = self.lock();
        state.checked.push(promise);
        state.failures.extend(outcome.err().map(|error| format!("{} {promise:?}, {what}: {error}", promise as u8)));
    }

    pub fn end_scenario(&self, name: &str, outcome: Outcome) {
        self.lock().failures.extend(outcome.err().map(|error| format!("scenario {name} ended early: {error}")));
    }

    pub fn count(&self) -> usize {
        self.lock().checked.len()
    }

    /// Ordered by promise. One that no scenario has reached counts as failed.
    pub fn failures(&self) -> Vec<String> {
        let state = self.lock();
        let unchecked = Promise::ALL.into_iter().filter(|promise| !state.checked.contains(promise));
        let mut failures =
            Vec::from_iter(unchecked.map(|promise| format!("{} {promise:?}: not checked", promise as u8)));
        failures.extend(state.failures.iter().cloned());
        failures.sort();
        failures
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder of the checks panics")
    }
}
