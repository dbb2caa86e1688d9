//! Dispatches operations to the replicas, and runs the work that follows from them.

mod cleaner_throttle;
mod commits;
mod disk_waits;
mod epoch_waits;
mod fetch;
mod maintenance;
mod mirror;
mod produce;
mod retention_slices;
mod waiters;

pub(crate) use fetch::read_ranges;

use crate::context::Context;
use crate::interface::operation::{Claim, Outcome, PartitionOp, ReplyTo, SessionId};
use crate::replicas::{CleanerQueue, Replicas};
use log::Log;
use record::Header;
use replica::{Failure, Fired, Isolation, OffsetSpec, Replica};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, Offset, TopicPartition};

/// A follower whose next fetch is this late may follow another leader.
const SILENCE_MS: u64 = 1_000;

/// What operations have left to do.
pub(super) struct Work {
    /// Partitions that may have fired waiters or need a sync.
    touched: Vec<TopicPartition>,
    /// The waiters of replicas that are gone.
    pub fired: Vec<Fired>,
    /// Leaders whose ISR needs a check, usually because a follower fetched.
    pub followed: BTreeSet<TopicPartition>,
    /// The waiters of reads that need a download.
    pub remote_waiters: BTreeSet<(TopicPartition, u64)>,
    /// A clean shutdown waits for these logs to be synced up to these offsets.
    pub unsynced: Vec<(TopicPartition, Offset)>,
    /// When the active partitions are maintained next.
    flush_at: Option<Instant>,
    /// When the next round over the active partitions is due. During a round, `flush_at` is its next turn.
    next_round_at: Option<Instant>,
    /// When the quiescent partitions that are due are maintained next.
    quiescent_at: Option<Instant>,
    commits: commits::Commits,
    epoch_waits: epoch_waits::EpochWaits,
    pub cleaner: cleaner_throttle::CleanerThrottle,
    retention: retention_slices::RetentionSlices,
}

impl Work {
    pub fn new(cleaner_queue: Arc<CleanerQueue>) -> Work {
        Work {
            touched: Vec::new(),
            fired: Vec::new(),
            followed: BTreeSet::new(),
            remote_waiters: BTreeSet::new(),
            unsynced: Vec::new(),
            flush_at: None,
            next_round_at: None,
            quiescent_at: None,
            commits: Default::default(),
            epoch_waits: Default::default(),
            cleaner: cleaner_throttle::CleanerThrottle::new(cleaner_queue),
            retention: Default::default(),
        }
    }
}

impl Replicas {
    /// Takes a new operation.
    pub(crate) fn submit(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        self.apply_now(context, partition);
        match self.schemas.applies(partition, &op) {
            true => self.validate_produce(context, partition, op, to),
            false => self.submit_validated(context, partition, op, to),
        }
    }

    /// As `submit`, for an operation that needs no further schema validation.
    pub(super) fn submit_validated(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(op) = self.delay_produce(context, partition, op, to) else { return Pending };
        let Some(op) = self.hold_for_disk(context, partition, op, to) else { return Pending };
        self.perform_partition(context, partition, op, to)
    }

    /// As `submit`, for an operation whose turn has come.
    pub(super) fn perform_partition(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let verified = match &op {
            PartitionOp::MoveTo { directory } => return Ready(self.move_replica(context, partition, *directory)),
            PartitionOp::Salvage(wanted) => return self.salvage(context, partition, wanted.clone(), to),
            PartitionOp::Produce { records, claim: Claim::Verified(_), .. } => {
                Header::parse(records).ok().map(|header| header.producer_id)
            }
            PartitionOp::Deny { producer, .. } => Some(*producer),
            _ => None,
        };
        let outcome = match context.staleness.is_some() && self.may_mislead(context, partition, &op) {
            true => Ready(Outcome::refused(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this broker's metadata is outdated")),
            false => self.perform_in_turn(context, partition, op, to),
        };
        if let Some(producer) = verified {
            self.end_verification(context, partition, producer);
        }
        outcome
    }

    /// Whether a broker with outdated metadata must refuse a client's operation, because another broker may lead by now. The
    /// write would be truncated, and the reader would wait for ever. Committed records can still be read.
    fn may_mislead(&mut self, context: &Context, partition: TopicPartition, op: &PartitionOp) -> bool {
        let Some(Ok(replica)) = self.table.admit(partition) else { return false };
        let needs_leader = match op {
            PartitionOp::Produce { .. } | PartitionOp::Mirror(_) => true,
            PartitionOp::Fetch(read) | PartitionOp::FetchInSession { read, .. } => {
                let end = match read.isolation {
                    Isolation::Committed => replica.last_stable_offset(),
                    Isolation::HighWatermark | Isolation::LogEnd => replica.high_watermark(),
                };
                read.fetcher.is_none() && read.offset >= end
            }
            _ => false,
        };
        needs_leader && self.may_be_replaced(context, partition)
    }

    /// Whether this broker's metadata is outdated, and nothing else shows that it still leads the partition.
    pub(crate) fn may_be_replaced(&mut self, context: &Context, partition: TopicPartition) -> bool {
        let Some(replica) = self.table.replica(partition).filter(|_| context.staleness.is_some()) else { return false };
        replica.note_sessions(|session| self.subscriptions.polled_at(session));
        let silence_us = context.settings.fetch.replica_wait_max_ms.saturating_add(SILENCE_MS).saturating_mul(1000);
        !replica.was_leader_at(Instant(context.now.at.0.saturating_sub(silence_us)))
    }

    fn perform_in_turn(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(op) = self.hold_for_epoch(context, partition, op, to) else { return Pending };
        match self.table.admit(partition) {
            None => {
                let code = match context.image.partition(partition) {
                    Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                };
                Ready(Outcome::refused(code, ""))
            }
            Some(Err(parked)) => {
                parked.push((op, to));
                Pending
            }
            Some(Ok(replica)) if replica.offline_reason().is_some() => {
                let reason = replica.offline_reason().unwrap_or_default();
                Ready(Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, reason))
            }
            Some(Ok(replica)) if !replica.is_leader() && !op.is_allowed_on_follower() => not_leader(),
            Some(Ok(replica)) => match op {
                PartitionOp::ListOffset { spec: OffsetSpec::At(_), .. }
                    if replica.log().is_some_and(Log::has_remote_records) =>
                {
                    let timeout_ms = context.settings.unsigned(setting!("remote.list.offsets.request.timeout.ms"));
                    self.read_remote(context, partition, op, context.now.at.plus_ms(timeout_ms), to)
                }
                PartitionOp::ListOffset { spec, isolation, current_leader_epoch } => {
                    let found = self.admitted(partition).list_offset(spec, isolation, current_leader_epoch);
                    let listed = found.map_or_else(failed, Outcome::Listed);
                    self.release_listed(context, partition, spec, isolation, listed, to)
                }
                PartitionOp::ListSegmentOffsets { spec, isolation, count_max } => {
                    let offsets =
                        self.admitted(partition).list_segment_offsets(spec, isolation, count_max, context.now.wall);
                    let listed = offsets.map_or_else(failed, Outcome::SegmentOffsets);
                    self.release_listed(context, partition, spec, isolation, listed, to)
                }
                PartitionOp::Produce { records, acknowledge, claim } if claim != Claim::None => {
                    self.produce_in_transaction(context, partition, records, acknowledge, to, claim)
                }
                PartitionOp::Produce { records, acknowledge, .. } => {
                    self.produce(context, partition, records, acknowledge, to)
                }
                PartitionOp::Deny { code, message, .. } => Ready(Outcome::refused(code, message)),
                PartitionOp::Mark { marker, by } => self.mark(context, partition, marker, by, to),
                PartitionOp::Mirror(append) => self.append_mirrored(context, partition, *append, to),
                PartitionOp::Fetch(read) => self.fetch(context, partition, &read, to),
                PartitionOp::Warm(pieces) => fetch::warm(context, partition, pieces, to),
                PartitionOp::FetchInSession { read, session } => {
                    self.fetch_in_session(context, partition, &read, session, to)
                }
                PartitionOp::Unsubscribe { session } => {
                    self.subscriptions.unsubscribe(partition, SessionId { shard: to.shard, id: session });
                    Ready(Outcome::Changed)
                }
                PartitionOp::DeleteRecords { before, upload_until } => {
                    self.delete_records(context, partition, before, upload_until, to)
                }
                PartitionOp::Upload { end, until } => self.upload(context, partition, end, until, to),
                PartitionOp::AwaitLogStart { offset, until } => {
                    waiters::await_log_start(context, partition, replica, offset, until, to)
                }
                PartitionOp::Scrub(request) => {
                    Ready(self.repairs.scrub_outcome(context, &self.table, partition, request))
                }
                PartitionOp::EpochEnd { epoch, current_leader_epoch } => {
                    let end = self.admitted(partition).offset_for_leader_epoch(epoch, current_leader_epoch);
                    Ready(end.map_or_else(failed, |(epoch, end_offset)| Outcome::EpochEnd { epoch, end_offset }))
                }
                PartitionOp::Producers => {
                    let producers = self.admitted(partition).log().into_iter().flat_map(|log| log.producers());
                    Ready(Outcome::Producers(producers.map(|(id, producer)| (id, producer.clone())).collect()))
                }
                PartitionOp::Forgotten { session } => {
                    self.admitted(partition).leave_session(context.now.at, session);
                    Ready(Outcome::Changed)
                }
                PartitionOp::Unsent { bytes } => {
                    self.admitted(partition); // It only becomes active.
                    self.throttles.take_back(partition, bytes);
                    Ready(Outcome::Changed)
                }
                PartitionOp::Salvage(_) | PartitionOp::MoveTo { .. } => {
                    unreachable!("these do not wait for their turn")
                }
            },
        }
    }

    /// The replica that `Table::admit` has just returned. The partition becomes active.
    fn admitted(&mut self, partition: TopicPartition) -> &mut Replica {
        self.table.replica(partition).expect("the caller has found it")
    }

    /// Performs the operations that waited for a replica to be loaded or swapped, or for its epoch history.
    pub(super) fn perform_parked(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        parked: Vec<(PartitionOp, ReplyTo)>,
    ) {
        for (op, to) in parked {
            let outcome = self.perform_partition(context, partition, op, to);
            context.reply(to, outcome);
        }
    }
}

pub(super) fn not_leader() -> Poll<Outcome> {
    Ready(Outcome::refused(ErrorCode::NOT_LEADER_OR_FOLLOWER, ""))
}

pub(super) fn failed(failure: Failure) -> Outcome {
    Outcome::refused(failure.code, failure.message)
}
