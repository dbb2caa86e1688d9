//! Tracks which of a shard's partitions changed, for large fetch sessions.
//!
//! A follower's session has thousands of partitions, of which few change between fetches. Reading only those makes a
//! fetch's cost proportional to the traffic. Tracking is off while no session uses it.

use crate::context::Context;
use crate::interface::delayed::{Wait, Waiting};
use crate::interface::operation::{ChangeWatch, Outcome, ReplyTo};
use log::Log;
use replica::Replica;
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};

/// Tracking stops after this long without a query.
const IDLE_MS: u64 = 10_000;

/// The state of a partition that readers can see. `None` if it is not open here.
type Mark = Option<Visible>;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Visible {
    is_leader: bool,
    is_offline: bool,
    epochs: (LeaderEpoch, PartitionEpoch),
    /// The log start and end offsets.
    log: [Offset; 2],
    /// The high watermark and the last stable offset.
    committed: [Offset; 2],
}

#[derive(Default)]
pub(crate) struct Changes {
    /// The time of the last query. `None` while tracking is off.
    queried_at: Option<Instant>,
    /// Changes before this number are unknown.
    from: u64,
    next: u64,
    /// The last change that was more than a commit.
    last_for_followers: u64,
    order: BTreeMap<u64, TopicPartition>,
    last: BTreeMap<TopicPartition, (u64, Mark)>,
    /// The numbers of the changes that closed a partition: those since the last tick, and those of the interval before.
    closed: [Vec<u64>; 2],
    /// Waiters for the next change.
    waiters: Vec<u64>,
}

impl Changes {
    fn has_since(&self, since: u64) -> bool {
        since < self.from || self.order.range(since..).next().is_some()
    }

    /// A follower's fetch waits for records, so a commit alone does not complete it.
    fn completes(&self, watch: ChangeWatch) -> bool {
        match watch.is_follower {
            true => watch.since < self.from || watch.since <= self.last_for_followers,
            false => self.has_since(watch.since),
        }
    }

    fn note(&mut self, partition: TopicPartition, mark: Mark) {
        let (number, previous) = self.last.entry(partition).or_insert((0, None));
        if *number > 0 && *previous == mark {
            return;
        }
        self.order.remove(number);
        self.next += 1;
        if !previous.zip(mark).is_some_and(|(previous, mark)| Visible { committed: mark.committed, ..previous } == mark)
        {
            self.last_for_followers = self.next;
        }
        (*number, *previous) = (self.next, mark);
        self.order.insert(self.next, partition);
        self.closed[0].extend(mark.is_none().then_some(self.next));
    }

    /// Forgets partitions that were closed a tick ago, and everything after `IDLE_MS` without a query.
    pub fn tick(&mut self, now: Instant) {
        self.closed.swap(0, 1);
        for number in std::mem::take(&mut self.closed[0]) {
            if let Some(partition) = self.order.remove(&number) {
                self.last.remove(&partition);
                self.from = self.from.max(number + 1);
            }
        }
        if self.queried_at.is_some_and(|queried_at| now.ms_since(queried_at) >= IDLE_MS) && self.waiters.is_empty() {
            // Above every number handed out, so that no reader mistakes the untracked period for one without changes.
            *self = Changes { from: self.next + 2, next: self.next + 1, ..Changes::default() };
        }
    }

    pub fn forget_waiter(&mut self, waiter: u64) {
        self.waiters.retain(|other| *other != waiter);
    }
}

fn mark(replica: &Replica) -> Mark {
    let log = |of: fn(&Log) -> Offset| replica.log().map_or(Offset::NONE, of);
    Some(Visible {
        is_leader: replica.is_leader(),
        is_offline: replica.offline_reason().is_some(),
        epochs: (replica.leader_epoch(), replica.partition_epoch()),
        log: [log(Log::start_offset), log(Log::end_offset)],
        committed: [replica.high_watermark(), replica.last_stable_offset()],
    })
}

impl Changes {
    /// The partitions that changed from number `since` on. If it is missing or too old, any may have changed.
    pub fn since(&mut self, context: &mut Context, since: Option<u64>) -> Outcome {
        self.queried_at = Some(context.now.at);
        let partitions = since
            .filter(|since| *since >= self.from)
            .map(|since| self.order.range(since..).map(|(_, partition)| *partition).collect());
        Outcome::Changes { next: self.next + 1, partitions }
    }

    /// Completes at once if anything changed since the watch began, and otherwise with the next change.
    pub fn watch(&mut self, context: &mut Context, watch: ChangeWatch, to: ReplyTo) -> Option<Outcome> {
        let waiter = context.next_id();
        if self.completes(watch) {
            return Some(self.since(context, Some(watch.since)));
        }
        self.waiters.push(waiter);
        context.waits.insert(waiter, Waiting { to, wait: Wait::Changes(watch) });
        None
    }

    /// Records a touched partition if its visible state changed.
    pub fn note_replica(&mut self, partition: TopicPartition, replica: Option<&Replica>) {
        if self.queried_at.is_some() {
            self.note(partition, replica.and_then(mark));
        }
    }

    /// Completes the watches that have seen a change. Returns whether there were any.
    pub fn complete_watches(&mut self, context: &mut Context) -> bool {
        let waiters = std::mem::take(&mut self.waiters);
        let mut completed = false;
        for waiter in waiters {
            let Some(watch) = context.waits.change_watch(waiter) else { continue };
            if !self.completes(watch) {
                self.waiters.push(waiter);
            } else if let Some(waiting) = context.waits.take(waiter) {
                let changes = self.since(context, Some(watch.since));
                context.done.push((waiting.to, changes));
                completed = true;
            }
        }
        completed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, Uuid};

    fn at(offset: i64) -> Mark {
        let (epochs, log) = ((LeaderEpoch(1), PartitionEpoch(1)), [Offset(0), Offset(offset)]);
        Some(Visible { is_leader: true, is_offline: false, epochs, log, committed: [Offset(0); 2] })
    }

    #[test]
    fn a_commit_wakes_consumers_and_an_append_wakes_followers_too() {
        let mut changes = Changes { queried_at: Some(Instant(0)), ..Changes::default() };
        changes.note(partition(1), at(5));
        let next = changes.next + 1;
        let woken = |changes: &Changes| {
            [false, true].map(|is_follower| changes.completes(ChangeWatch { since: next, is_follower }))
        };
        assert_eq!(woken(&changes), [false, false]);
        changes.note(partition(1), at(5).map(|visible| Visible { committed: [Offset(5); 2], ..visible }));
        assert_eq!(woken(&changes), [true, false]);
        assert_eq!(since(&changes, next), [1], "the follower's next response has the high watermark");
        changes.note(partition(1), at(6));
        assert_eq!(woken(&changes), [true, true]);
    }

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(index) }
    }

    fn since(changes: &Changes, since: u64) -> Vec<i32> {
        changes.order.range(since..).map(|(_, partition)| partition.partition.0).collect()
    }

    #[test]
    fn each_partition_is_listed_once_at_its_latest_change() {
        let mut changes = Changes { queried_at: Some(Instant(0)), ..Changes::default() };
        for (index, offset) in [(1, 5), (2, 5), (3, 5), (2, 5), (1, 6)] {
            changes.note(partition(index), at(offset));
        }
        assert_eq!(since(&changes, 0), [2, 3, 1]);
        let next = changes.next + 1;
        assert!(!changes.has_since(next));
        changes.note(partition(3), at(5));
        assert!(!changes.has_since(next), "nothing about it is new");
        changes.note(partition(3), None);
        assert_eq!(since(&changes, next), [3]);
    }

    #[test]
    fn closed_partitions_are_forgotten_without_hiding_the_change() {
        let mut changes = Changes { queried_at: Some(Instant(0)), ..Changes::default() };
        changes.note(partition(1), at(5));
        changes.note(partition(2), at(5));
        let before = changes.next + 1;
        changes.note(partition(1), None);
        let after = changes.next + 1;
        changes.tick(Instant(0));
        assert_eq!(since(&changes, before), [1]);
        changes.tick(Instant(0));
        assert_eq!((since(&changes, 0), changes.last.len()), (vec![2], 1));
        assert!(changes.has_since(before) && !changes.has_since(after));
    }

    #[test]
    fn a_query_after_tracking_stopped_reports_that_everything_may_have_changed() {
        let mut changes = Changes { queried_at: Some(Instant(0)), ..Changes::default() };
        changes.note(partition(1), at(5));
        let next = changes.next + 1;
        changes.tick(Instant(0).plus_ms(IDLE_MS));
        assert!(changes.queried_at.is_none() && changes.order.is_empty());
        assert!(changes.has_since(next));
    }
}
