//! Tracks which partitions need periodic work.
//!
//! Any mutable access makes a partition active. Active partitions are maintained at least once a second, and their ISRs
//! and health are checked. One with nothing due soon becomes quiescent, and is not visited until its deadline.

use std::collections::{BTreeSet, VecDeque};
use types::{Instant, Now, TopicPartition};

/// Deadlines are rounded up to this, so that they share a timer.
const GRANULARITY_US: u64 = 100_000;
/// How far the wall clock may run ahead of the monotonic clock before the deadlines are computed again.
const CLOCK_STEP_MS: i64 = 1000;
const CHECKED_AT_ONCE_MAX: usize = 2048;
/// A round is split into turns, between which the shard serves requests. Maintaining a partition may write its two indexes, so
/// a few hundred at once would take ten milliseconds.
const TURNS_PER_ROUND: usize = 32;
const ACTIVE_PER_TURN: std::ops::Range<usize> = 12..1024;

/// The scheduling state of one partition.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    is_active: bool,
    deadline: Option<Instant>,
}

/// The scheduling state of a shard. It may still list a removed partition, until that entry's turn.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    active: VecDeque<TopicPartition>,
    /// How many at the front of `active` the current round has not maintained yet.
    round_left: usize,
    per_turn: usize,
    /// `exceeds_check_limit` when the current round began.
    round_does_checks: bool,
    deadlines: BTreeSet<(Instant, TopicPartition)>,
    /// Wall-clock time minus monotonic time, at its lowest among the moments when the deadlines were planned. If the
    /// difference is much larger now, the wall clock was set forward, and some deadlines are too late.
    clock_offset_ms: Option<i64>,
    change: Change,
}

/// Whether a partition was accessed or removed since the last checkpoint.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Clone, Copy)]
enum Change {
    #[default]
    None,
    Unreported,
    Reported,
}

impl Schedule {
    pub fn activate(&mut self, partition: TopicPartition, activity: &mut Activity) {
        self.change = self.change.max(Change::Unreported);
        if activity.claim() {
            self.active.push_back(partition);
        }
    }

    /// True once after `forget_changes`, when a partition has changed.
    pub fn take_first_change(&mut self) -> bool {
        let is_first = self.change == Change::Unreported;
        if is_first {
            self.change = Change::Reported;
        }
        is_first
    }

    pub fn forget_changes(&mut self) {
        self.change = Change::None;
    }

    pub fn active(&self) -> &VecDeque<TopicPartition> {
        &self.active
    }

    /// The next active partitions of the current round, or of a new one. Each must be passed to `plan`.
    pub fn take_active(&mut self) -> Vec<TopicPartition> {
        if self.round_left == 0 {
            self.round_does_checks = self.exceeds_check_limit();
            let mut active = Vec::from(std::mem::take(&mut self.active));
            active.sort_unstable();
            active.dedup();
            self.per_turn = (active.len() / TURNS_PER_ROUND).clamp(ACTIVE_PER_TURN.start, ACTIVE_PER_TURN.end);
            (self.round_left, self.active) = (active.len(), active.into());
        }
        let count = self.round_left.min(self.per_turn);
        self.round_left -= count;
        self.active.drain(..count).collect()
    }

    /// Whether checking all active partitions at once would block the shard. Their checks are then left to the rounds.
    pub fn exceeds_check_limit(&self) -> bool {
        self.active.len() > CHECKED_AT_ONCE_MAX
    }

    pub fn round_does_checks(&self) -> bool {
        self.round_does_checks
    }

    pub fn is_in_round(&self) -> bool {
        self.round_left > 0
    }

    /// Keeps a maintained partition active if its next work is imminent, and otherwise makes it quiescent until then.
    pub fn plan(&mut self, now: Now, partition: TopicPartition, activity: &mut Activity, next: Option<Instant>) {
        if next.is_some_and(|at| at.0 <= now.at.0 + GRANULARITY_US) {
            return self.active.push_back(partition);
        }
        let deadline = next.map(|at| Instant(at.0.div_ceil(GRANULARITY_US).saturating_mul(GRANULARITY_US)));
        self.remove(partition, activity);
        self.deadlines.extend(deadline.map(|at| (at, partition)));
        self.clock_offset_ms = Some(clock_offset_ms(now).min(self.clock_offset_ms.unwrap_or(i64::MAX)));
        *activity = Activity { is_active: false, deadline };
    }

    /// Makes every deadline due if the wall clock was set forward, since retention and compaction go by it.
    pub fn check_clock(&mut self, now: Now) {
        if self.clock_offset_ms.take_if(|before| clock_offset_ms(now).saturating_sub(*before) > CLOCK_STEP_MS).is_some()
        {
            self.deadlines = self.deadlines.iter().map(|(_, partition)| (now.at, *partition)).collect();
        }
    }

    pub fn remove(&mut self, partition: TopicPartition, activity: &Activity) {
        self.change = self.change.max(Change::Unreported);
        if let Some(at) = activity.deadline {
            self.deadlines.remove(&(at, partition));
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub fn pop_due(&mut self, now: Instant) -> Option<TopicPartition> {
        self.next_deadline().filter(|at| *at <= now)?;
        self.deadlines.pop_first().map(|(_, partition)| partition)
    }
}

impl Activity {
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// Makes a quiescent partition active without listing it, for a caller that maintains it at once. False if it is active.
    pub fn claim(&mut self) -> bool {
        !std::mem::replace(&mut self.is_active, true)
    }
}

fn clock_offset_ms(now: Now) -> i64 {
    now.wall.0.saturating_sub_unsigned(now.at.0 / 1000)
}
