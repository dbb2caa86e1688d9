//! Tracks which partitions need periodic work.
//!
//! Any mutable access makes a partition active. Active partitions are maintained at least once a second, and their ISRs
//! and health are checked. One with nothing due soon becomes quiescent, and is not visited until its deadline.

use std::collections::BTreeSet;
use types::{Instant, Now, TopicPartition};

/// Deadlines are rounded up to this, so that they share a timer.
const GRANULARITY_US: u64 = 100_000;
/// How far the wall clock may run ahead of the monotonic clock before the deadlines are computed again.
const CLOCK_STEP_MS: i64 = 1000;

/// The scheduling state of one partition.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    is_active: bool,
    deadline: Option<Instant>,
}

/// The scheduling state of a shard. It may still list a removed partition, until that entry's turn.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    active: Vec<TopicPartition>,
    deadlines: BTreeSet<(Instant, TopicPartition)>,
    /// The least offset of the wall clock at which any of the deadlines was computed.
    clock_offset_ms: Option<i64>,
}

impl Schedule {
    pub fn activate(&mut self, partition: TopicPartition, activity: &mut Activity) {
        if !std::mem::replace(&mut activity.is_active, true) {
            self.active.push(partition);
        }
    }

    pub fn active(&self) -> &[TopicPartition] {
        &self.active
    }

    /// The active partitions in order. Each must be passed to `plan`.
    pub fn take_active(&mut self) -> Vec<TopicPartition> {
        let mut active = std::mem::take(&mut self.active);
        active.sort_unstable();
        active.dedup();
        active
    }

    /// Keeps a maintained partition active if its next work is imminent, and otherwise makes it quiescent until then.
    pub fn plan(&mut self, now: Now, partition: TopicPartition, activity: &mut Activity, next: Option<Instant>) {
        if next.is_some_and(|at| at.0 <= now.at.0 + GRANULARITY_US) {
            return self.active.push(partition);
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
    /// Makes a quiescent partition active without listing it, for a caller that maintains it at once. False if it is active.
    pub fn claim(&mut self) -> bool {
        !std::mem::replace(&mut self.is_active, true)
    }
}

fn clock_offset_ms(now: Now) -> i64 {
    now.wall.0.saturating_sub_unsigned(now.at.0 / 1000)
}
