//! The partitions that a shard hosts, and the dispatch of operations to them.

mod activity;
mod fetch;
mod maintenance;
mod produce;
mod waiters;

use crate::context::Context;
use crate::interface::operation::{CheckpointRow, Claim, Outcome, PartitionOp, ReplyTo};
use crate::interface::{Level, LogFields};
use crate::replicas::Replicas;
use activity::{Activity, Schedule};
use log::Log;
use record::Header;
use replica::{Failure, Fired, OffsetSpec, Replica};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{ErrorCode, Instant, PartitionIndex, Text, TopicId, TopicPartition};

#[derive(Default)]
pub(crate) struct Partitions {
    pub hosted: BTreeMap<TopicPartition, Hosted>,
    /// The configurations of topics that have partitions here.
    pub configs: BTreeMap<TopicId, Arc<log::Config>>,
    /// The number of hosted partitions in each log directory.
    counts: BTreeMap<usize, usize>,
    /// Partitions that may have fired waiters or need a sync.
    touched: Vec<TopicPartition>,
    pub schedule: Schedule,
    /// When the active partitions are maintained next.
    flush_at: Option<Instant>,
    /// When the quiescent partitions that are due are maintained next.
    quiescent_at: Option<Instant>,
    pub fired: Vec<Fired>,
}

pub(crate) struct Hosted {
    pub topic: Text,
    /// The index of its log directory.
    pub directory: usize,
    pub state: State,
    pub activity: Activity,
}

impl Hosted {
    pub fn new(topic: Text, directory: usize, state: State) -> Hosted {
        Hosted { topic, directory, state, activity: Activity::default() }
    }
}

pub(crate) enum State {
    /// The log is being opened, and operations are parked.
    Opening {
        parked: Vec<(PartitionOp, ReplyTo)>,
        /// The offsets that recovery starts from.
        row: Box<CheckpointRow>,
    },
    /// Leading or following.
    Open(Box<Replica>),
}

impl Partitions {
    pub fn insert(&mut self, partition: TopicPartition, hosted: Hosted) {
        self.remove(partition);
        *self.counts.entry(hosted.directory).or_default() += 1;
        self.hosted.insert(partition, hosted);
    }

    pub fn remove(&mut self, partition: TopicPartition) -> Option<Hosted> {
        let hosted = self.hosted.remove(&partition)?;
        self.schedule.remove(partition, &hosted.activity);
        *self.counts.entry(hosted.directory).or_default() -= 1;
        Some(hosted)
    }

    pub fn set_directory(&mut self, partition: TopicPartition, directory: usize) {
        if let Some(hosted) = self.hosted.get_mut(&partition) {
            *self.counts.entry(std::mem::replace(&mut hosted.directory, directory)).or_default() -= 1;
            *self.counts.entry(directory).or_default() += 1;
        }
    }

    pub fn hosts_topic(&self, topic: TopicId) -> bool {
        let first = TopicPartition { topic, partition: PartitionIndex(0) };
        self.hosted.range(first..).next().is_some_and(|(partition, _)| partition.topic == topic)
    }

    pub fn count_in(&self, directory: usize) -> usize {
        self.counts.get(&directory).copied().unwrap_or(0)
    }

    /// The replica in any role, if its log is open. The partition becomes active.
    pub fn replica(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        let hosted = self.hosted.get_mut(&partition)?;
        match &mut hosted.state {
            State::Open(replica) => {
                self.schedule.activate(partition, &mut hosted.activity);
                Some(replica)
            }
            State::Opening { .. } => None,
        }
    }

    /// As `replica`, without making the partition active.
    pub fn peek(&self, partition: TopicPartition) -> Option<&Replica> {
        match &self.hosted.get(&partition)?.state {
            State::Open(replica) => Some(replica),
            State::Opening { .. } => None,
        }
    }

    pub fn active_replicas(&self) -> impl Iterator<Item = (TopicPartition, &Replica)> {
        self.schedule.active().iter().filter_map(|partition| Some((*partition, self.peek(*partition)?)))
    }

    /// The replica, if this shard leads the partition and its log is open.
    pub fn leader(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.replica(partition).filter(|replica| replica.is_leader())
    }

    pub fn open_replicas(&self) -> impl Iterator<Item = (TopicPartition, &Replica)> {
        self.named_replicas().map(|(partition, _, replica)| (partition, replica))
    }

    pub fn named_replicas(&self) -> impl Iterator<Item = (TopicPartition, &Text, &Replica)> {
        self.hosted.iter().filter_map(|(partition, hosted)| match &hosted.state {
            State::Open(replica) => Some((*partition, &hosted.topic, &**replica)),
            State::Opening { .. } => None,
        })
    }
}

impl Replicas {
    /// Takes a new operation. `None` if its outcome comes later.
    pub(crate) fn submit(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<Outcome> {
        self.apply_now(context, partition);
        let op = self.delay_produce(context, partition, op, to)?;
        self.perform_partition(context, partition, op, to)
    }

    /// As `submit`, for an operation whose turn has come.
    pub(super) fn perform_partition(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<Outcome> {
        let verified = match &op {
            PartitionOp::MoveTo { directory } => return Some(self.move_replica(context, partition, *directory)),
            PartitionOp::Produce { records, claim: Claim::Verified(_), .. } => {
                Header::parse(records).ok().map(|header| header.producer_id)
            }
            PartitionOp::Deny { producer, .. } => Some(*producer),
            _ => None,
        };
        let outcome = self.perform_in_turn(context, partition, op, to);
        if let Some(producer) = verified {
            self.end_verification(context, partition, producer);
        }
        outcome
    }

    fn perform_in_turn(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Option<Outcome> {
        let op = self.park(partition, op, to)?;
        match self.partitions.hosted.get_mut(&partition).map(|hosted| &mut hosted.state) {
            None => {
                let code = match context.image.partition(partition) {
                    Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                };
                Some(Outcome::refused(code, ""))
            }
            Some(State::Opening { parked, .. }) => {
                parked.push((op, to));
                None
            }
            Some(State::Open(replica)) if replica.offline_reason().is_some() => {
                let reason = replica.offline_reason().unwrap_or_default();
                Some(Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, reason))
            }
            Some(State::Open(replica)) if !replica.is_leader() && !op.is_allowed_on_follower() => {
                Some(Outcome::refused(ErrorCode::NOT_LEADER_OR_FOLLOWER, ""))
            }
            Some(State::Open(replica)) => match op {
                PartitionOp::ListOffset { spec: OffsetSpec::At(_), .. }
                    if replica.log().is_some_and(Log::has_remote_records) =>
                {
                    let until =
                        context.now.at.plus_ms(context.settings.unsigned("remote.list.offsets.request.timeout.ms"));
                    self.read_remote(context, partition, op, until, to)
                }
                PartitionOp::Produce { records, acknowledge, claim } if claim != Claim::None => {
                    self.produce_in_transaction(context, partition, (records, acknowledge, to), claim)
                }
                PartitionOp::Produce { records, acknowledge, .. } => {
                    self.produce(context, partition, records, acknowledge, to)
                }
                PartitionOp::Deny { code, message, .. } => Some(Outcome::refused(code, message)),
                PartitionOp::Mark { marker, by } => self.mark(context, partition, marker, by, to),
                PartitionOp::Fetch(read) => self.fetch(context, partition, &read, to),
                PartitionOp::Watch { seen, isolation } => self.watch(context, partition, seen, isolation, to),
                other => Some(self.perform_immediate(context, partition, other)),
            },
        }
    }

    /// Performs the operations that complete immediately.
    fn perform_immediate(&mut self, context: &mut Context, partition: TopicPartition, op: PartitionOp) -> Outcome {
        let replica = self.partitions.replica(partition).expect("the caller has found it");
        let outcome = match op {
            PartitionOp::ListOffset { spec, isolation, current_leader_epoch } => {
                replica.list_offset(spec, isolation, current_leader_epoch).map(Outcome::Listed)
            }
            PartitionOp::EpochEnd { epoch, current_leader_epoch } => replica
                .offset_for_leader_epoch(epoch, current_leader_epoch)
                .map(|(epoch, end_offset)| Outcome::EpochEnd { epoch, end_offset }),
            PartitionOp::DeleteRecords { before } => {
                let deleted = replica.delete_records(before);
                self.touch(partition);
                self.checkpoint_soon(context);
                deleted.map(|log_start_offset| Outcome::Deleted { log_start_offset })
            }
            PartitionOp::Producers => {
                let producers = replica.log().map(|log| log.producers().map(|(id, p)| (id, p.clone())).collect());
                Ok(Outcome::Producers(producers.unwrap_or_default()))
            }
            PartitionOp::Forgotten { session } => {
                replica.leave_session(context.now.at, session);
                Ok(Outcome::Changed)
            }
            PartitionOp::Unsent { bytes } => {
                self.take_back(partition, bytes);
                Ok(Outcome::Changed)
            }
            PartitionOp::Produce { .. }
            | PartitionOp::Mark { .. }
            | PartitionOp::Deny { .. }
            | PartitionOp::Fetch(_)
            | PartitionOp::Watch { .. }
            | PartitionOp::MoveTo { .. } => {
                unreachable!("these have their own functions")
            }
        };
        outcome.unwrap_or_else(failed)
    }

    /// Logs, once, why a partition went offline.
    pub(crate) fn note_offline(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(hosted) = self.partitions.hosted.get(&partition) else {
            return;
        };
        let State::Open(replica) = &hosted.state else {
            return;
        };
        if let Some(reason) = replica.offline_reason()
            && self.offline.insert(partition)
        {
            let text = format!("{}-{} is offline: {reason}", hosted.topic, partition.partition);
            let failed = replica.has_disk_failed().then(|| (hosted.directory, reason.to_owned()));
            context.log_about(LogFields::partition(hosted.topic.clone(), partition.partition), Level::Error, text);
            if let Some((directory, reason)) = failed {
                self.disk_failed(context, directory, &reason);
            }
            self.consider_directory(context, partition);
        }
    }
}

pub(super) fn failed(failure: Failure) -> Outcome {
    Outcome::refused(failure.code, failure.message)
}
