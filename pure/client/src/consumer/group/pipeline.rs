//! Bounds the OffsetCommit requests in flight.
//!
//! The coordinator serves a connection's requests in turn, so a heartbeat waits for every commit ahead of it. Once they
//! pile up, only one request is in flight at a time, and it carries all commits that were made during the previous one.

use crate::cluster::Call;
use crate::consumer::offsets::Commit;
use std::collections::BTreeMap;

const IN_FLIGHT_MAX: usize = 5;

#[derive(Debug, Default)]
pub struct Pipeline {
    in_flight: BTreeMap<Call, Vec<Commit>>,
    /// The commits for the next request, oldest first. `Some` from a pile-up until a request has had no successor.
    queued: Option<Vec<Commit>>,
    /// How many of the oldest commits a rebalance waits for.
    awaited: usize,
}

impl Pipeline {
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Commit> {
        self.in_flight.values().chain(&self.queued).flatten()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Commit> {
        self.in_flight.values_mut().chain(&mut self.queued).flatten()
    }

    pub fn is_congested(&self) -> bool {
        self.queued.is_some()
    }

    pub fn has_room_for_periodic(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_MAX && self.queued.iter().flatten().all(|commit| commit.number.is_some())
    }

    /// Queues the commit, or returns it if it can be sent now.
    pub fn admit(&mut self, commit: Commit) -> Option<Commit> {
        if !self.is_congested() && self.in_flight.len() < IN_FLIGHT_MAX {
            return Some(commit);
        }
        self.queued.get_or_insert_default().push(commit);
        None
    }

    pub fn on_sent(&mut self, call: Call, commits: Vec<Commit>) {
        self.in_flight.insert(call, commits);
    }

    /// Returns the commits of a request that has ended.
    pub fn on_response(&mut self, call: Call) -> Option<Vec<Commit>> {
        let commits = self.in_flight.remove(&call)?;
        self.awaited = self.awaited.saturating_sub(commits.len());
        if self.is_empty() {
            self.queued = None;
        }
        Some(commits)
    }

    /// Whether the queued commits have nothing left to wait for.
    pub fn is_due(&self) -> bool {
        self.in_flight.is_empty() && self.is_congested()
    }

    pub fn take_queued(&mut self) -> Vec<Commit> {
        self.queued.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Removes the queued commits, which will not be sent.
    pub fn cancel_queued(&mut self) -> Vec<Commit> {
        self.queued.take().unwrap_or_default()
    }

    /// Makes a rebalance wait for the commits so far.
    pub fn await_all(&mut self) {
        self.awaited = self.iter().count();
    }

    /// Whether a commit from before `await_all`, or an automatic one, is still open.
    pub fn has_awaited(&self) -> bool {
        self.awaited > 0 || self.iter().any(|commit| commit.number.is_none())
    }
}
