//! Finds the offset at which a group starts an added partition.
//!
//! The coordinator only knows that it is the beginning. Offset 0 may be out of range by now, which would reset a consumer
//! with `auto.offset.reset=latest` to the end, so the partition's leader is asked for the log start offset.

use crate::api::{Outcome, PartitionOp, Shard, ShardOp, Step};
use coordinator::group::command::{FetchedPartition, OffsetFetchReply};
use replica::{Isolation, OffsetSpec};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, TopicPartition, group_by};

/// How long a request waits for a partition that the client may have learned of from another broker. A broker whose
/// metadata is behind for longer notices that.
const METADATA_WAIT_MS: u64 = 5_000;
/// The same on the only broker, where another shard may be ahead.
const SHARD_WAIT_MS: u64 = 10;
/// How long a request waits for a leader, which may still be creating the log.
const LEADER_WAIT_MS: u64 = 1_000;
const BACKOFF_MIN_MS: u64 = 10;
const BACKOFF_MAX_MS: u64 = 500;

/// The coordinator's reply for one group.
pub(super) struct Fetched {
    pub reply: OffsetFetchReply,
    /// The request names partitions, as that of a consumer does. Otherwise it is a tool's, and does not wait.
    pub is_for_consumer: bool,
}

type Respond = Box<dyn FnOnce(&mut Shard, Vec<Fetched>) -> Step + Send>;

struct Lookup {
    groups: Vec<Fetched>,
    started: Instant,
    respond: Respond,
}

/// Calls `respond` once every added partition has its offset.
pub(super) fn resolve(
    shard: &mut Shard,
    mut groups: Vec<Fetched>,
    respond: impl FnOnce(&mut Shard, Vec<Fetched>) -> Step + Send + 'static,
) -> Step {
    if groups.iter_mut().all(|group| unresolved(&mut group.reply).next().is_none()) {
        return respond(shard, groups);
    }
    Lookup { groups, started: shard.context.now.at, respond: Box::new(respond) }.request_starts(shard)
}

impl Lookup {
    fn request_starts(mut self, shard: &mut Shard) -> Step {
        let all = self.groups.iter_mut().flat_map(|group| unresolved(&mut group.reply));
        let partitions = BTreeSet::from_iter(all.map(|(partition, _)| partition));
        let with_leader = |partition| Some((shard.context.image.partition(partition)?.leader?, partition));
        let mut by_leader = group_by(partitions.into_iter().filter_map(with_leader));
        let local = by_leader.remove(&shard.context.node.id).unwrap_or_default();
        let list = |&partition: &TopicPartition| {
            let (spec, isolation) = (OffsetSpec::Earliest, Isolation::HighWatermark);
            let op = PartitionOp::ListOffset { spec, isolation, current_leader_epoch: LeaderEpoch::NONE };
            ShardOp::Partition { partition, op }
        };
        let remote = by_leader.into_iter().map(|(leader, partitions)| ShardOp::LogStarts { leader, partitions });
        let shard_ops = Vec::from_iter(local.iter().map(list).chain(remote));
        if shard_ops.is_empty() {
            return self.apply(shard, &BTreeMap::new());
        }
        Step::all(shard_ops, move |shard, outcomes| {
            let mut starts = BTreeMap::new();
            for (index, outcome) in outcomes.into_iter().enumerate() {
                if let Outcome::Listed(listed) = outcome {
                    starts.insert(local[index], listed.offset);
                } else if let Outcome::LogStarts(listed) = outcome {
                    starts.extend(listed);
                }
            }
            self.apply(shard, &starts)
        })
    }

    fn apply(mut self, shard: &mut Shard, starts: &BTreeMap<TopicPartition, Offset>) -> Step {
        let now = shard.context.now.at;
        let waited_ms = now.ms_since(self.started);
        let is_alone = shard.context.image.brokers().nth(1).is_none();
        let metadata_wait_ms = if is_alone { SHARD_WAIT_MS } else { METADATA_WAIT_MS };
        let mut waits = false;
        for Fetched { reply, is_for_consumer } in &mut self.groups {
            let mut is_refused = false;
            for (partition, fetched) in unresolved(reply) {
                let exists = shard.context.image.partition(partition).is_some();
                if let Some(start) = starts.get(&partition) {
                    shard.found_log_start(partition);
                    (fetched.offset, fetched.is_added) = (*start, false);
                } else if !*is_for_consumer {
                    fetched.is_added = false;
                } else if waited_ms < if exists { LEADER_WAIT_MS } else { metadata_wait_ms } {
                    waits = true;
                } else if exists {
                    is_refused |= shard.awaits_log_start(partition);
                    fetched.is_added = false;
                } else {
                    is_refused |= shard.context.staleness.is_some();
                    (fetched.offset, fetched.is_added) = (Offset::NONE, false);
                }
            }
            if is_refused {
                *reply = OffsetFetchReply { error: ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, topics: Vec::new() };
            }
        }
        if !waits {
            return (self.respond)(shard, self.groups);
        }
        let retry_at = now.plus_ms((waited_ms / 4).clamp(BACKOFF_MIN_MS, BACKOFF_MAX_MS));
        Step::at(retry_at, move |shard| self.request_starts(shard))
    }
}

fn unresolved(reply: &mut OffsetFetchReply) -> impl Iterator<Item = (TopicPartition, &mut FetchedPartition)> {
    reply.topics.iter_mut().flat_map(|fetched| {
        let (topic, added) = (fetched.id, fetched.partitions.iter_mut().filter(|it| it.is_added));
        added.map(move |it| (TopicPartition { topic, partition: it.partition }, it))
    })
}
