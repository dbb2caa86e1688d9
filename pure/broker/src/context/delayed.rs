//! The registry of a shard's delayed operations (Kafka's purgatory).
//!
//! A replica or coordinator holds only a waiter id, which this registry maps to the operation and its caller. A waiter
//! ends when it fires, times out or is cancelled.

use crate::interface::operation::{CallId, Outcome, PartitionOp, ReplyTo};
use std::collections::BTreeSet;
use types::{HashMap, Instant, Offset, ShardId, TopicPartition};

/// A delayed operation.
pub(crate) enum Wait {
    /// A produce request that waits for its records to be committed.
    Produce { partition: TopicPartition, appended: replica::Appended, deadline: Instant },
    /// A fetch that waits until its data is in the page cache.
    Warm { partition: TopicPartition },
    /// A fetch beyond the leader's log end offset, which waits for the controller to confirm the leadership.
    Leadership { partition: TopicPartition, read: replica::Read, until: Instant, again_at: Instant },
    /// A fetch or a lookup by time that waits for a download.
    Remote { partition: TopicPartition, op: PartitionOp, until: Instant },
    /// A DeleteRecords request that waits for the followers.
    LogStart { partition: TopicPartition, offset: Offset, until: Instant },
    /// A ListOffsets result that reveals the log start offset `start`, and waits for its checkpoint.
    DurableStart { partition: TopicPartition, start: Offset, listed: Box<Outcome>, until: Instant },
    /// An operation that goes by the high watermark, and waits until the leader's disk no longer holds that back.
    Disk { partition: TopicPartition, op: PartitionOp, until: Instant },
    /// A command that a coordinator holds (a join, a sync) or whose records are not committed yet.
    Coordinator,
    /// A share fetch that waits for records.
    Share,
    /// An operation that waits until its effect is checkpointed.
    Checkpoint,
}

pub(crate) struct Waiting {
    pub to: ReplyTo,
    pub wait: Wait,
}

#[derive(Default)]
pub(crate) struct Waits {
    waiting: HashMap<u64, Waiting>,
    /// By caller, so that all of a call's waiters can be dropped.
    by_call: BTreeSet<(ShardId, CallId, u64)>,
}

impl Waits {
    pub fn insert(&mut self, waiter: u64, waiting: Waiting) {
        self.by_call.insert((waiting.to.shard, waiting.to.call, waiter));
        self.waiting.insert(waiter, waiting);
    }

    pub fn take(&mut self, waiter: u64) -> Option<Waiting> {
        let waiting = self.waiting.remove(&waiter)?;
        self.by_call.remove(&(waiting.to.shard, waiting.to.call, waiter));
        Some(waiting)
    }

    pub fn contains(&self, waiter: u64) -> bool {
        self.waiting.contains_key(&waiter)
    }

    /// Removes all of a call's waiters.
    pub fn take_call(&mut self, shard: ShardId, call: CallId) -> Vec<(u64, Waiting)> {
        let waiters = self.by_call.extract_if((shard, call, 0)..=(shard, call, u64::MAX), |_| true);
        waiters.filter_map(|(_, _, waiter)| Some((waiter, self.waiting.remove(&waiter)?))).collect()
    }
}
