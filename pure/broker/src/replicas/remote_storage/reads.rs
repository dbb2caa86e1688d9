//! Fetches and lookups by time that need remote records. They wait for a limited time, and their downloads continue
//! after a timeout. Deletions wait for uploads in the same way.
//!
//! DeleteRecords and DeleteTopics wait for half of their timeout and at most 15 s, because only uploaded records can be
//! undeleted. Then they proceed, and the broker logs a warning. With hundreds of partitions per broker, the upload may
//! outlast the wait. DeleteRecords does not wait for a failing bucket or an open transaction, and DeleteTopics stops
//! waiting when its client disconnects. Records that are produced during the wait may be missed.
//!
//! `read_committed`, share groups, lookups by time and fetching from followers all cover remote records. As in Kafka,
//! the lookup of the largest timestamp covers only local ones. The last tiered offset (ListOffsets -5) includes the
//! uploaded part of the active segment, so the earliest pending upload (-6) is -1 once every record is uploaded.

use crate::context::delayed::{Wait, Waiting};
use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::{Outcome, PartitionOp, ReplyTo};
use crate::replicas::Replicas;
use crate::replicas::partitions::failed;
use replica::{Failure, Isolation, ListedOffset, OffsetSpec, Slice};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, Timestamp, TopicPartition};

impl Replicas {
    /// Performs the operation if its records are cached, and otherwise lets it wait.
    pub(in crate::replicas) fn read_remote(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let is_late = context.now.at >= until;
        let wait = match &op {
            PartitionOp::Fetch(read) => match self.download(context, partition, read.offset) {
                Ok(()) => return self.perform_partition(context, partition, op, to),
                // A consumer retries at once, so it gets even an error only after the wait.
                Err(wait) => wait,
            },
            &PartitionOp::ListOffset { spec: OffsetSpec::At(timestamp), isolation, current_leader_epoch } => match self
                .offset_for_timestamp(context, partition, timestamp, isolation, current_leader_epoch)
            {
                Ok(Some(listed)) => return Ready(Outcome::Listed(listed)),
                Ok(None) if is_late => {
                    return Ready(Outcome::refused(ErrorCode::REQUEST_TIMED_OUT, "timed out reading remote storage"));
                }
                Ok(None) => remote::Wait::Pending,
                Err(failure) => return Ready(failed(failure)),
            },
            PartitionOp::DeleteRecords { .. } | PartitionOp::Upload { .. } => {
                return self.perform_partition(context, partition, op, to);
            }
            _ => unreachable!("no other operation reads remote records"),
        };
        if is_late {
            return Ready(self.give_up_download(partition, wait));
        }
        self.await_remote(context, partition, op, until, to)
    }

    fn await_remote(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        op: PartitionOp,
        until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let waiter = context.begin_wait(to, Wait::Remote { partition, op, until });
        self.work.remote_waiters.insert((partition, waiter));
        context.set_timer(until, Deadline::Waiter(waiter));
        Pending
    }

    pub(in crate::replicas) fn delete_records(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        before: Offset,
        upload_until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let replica = self.table.replica(partition).expect("the caller has found it");
        let before = if before == Offset::NONE { replica.high_watermark() } else { before };
        if let Some((remote, log)) = self.remote.as_mut().filter(|remote| remote.is_active).zip(replica.log())
            && before <= replica.high_watermark()
            && context.now.at < upload_until
            && remote.manager.upload_before_deletion(
                context.now,
                partition,
                log,
                before.min(replica.last_stable_offset()),
            )
        {
            return self.await_remote(
                context,
                partition,
                PartitionOp::DeleteRecords { before, upload_until },
                upload_until,
                to,
            );
        }
        let active = self.remote.as_ref().filter(|remote| remote.is_active).zip(replica.log());
        let pending = active.and_then(|(remote, log)| remote.manager.first_pending(partition, log, before));
        let deleted = replica.delete_records(before);
        if let Some(first) = pending.filter(|_| deleted.is_ok()) {
            let (title, last) = (context.title(partition), before.plus(-1));
            let text = format!(
                "deleted offsets {first} to {last} of {title} before their upload, so they cannot be undeleted"
            );
            context.log_partition(partition, Level::Warn, text);
        }
        if let (Some(remote), Ok(start)) = (&mut self.remote, &deleted) {
            remote.manager.note_deletion(context.now, partition, *start);
        }
        self.touch(partition);
        Ready(deleted.map_or_else(failed, |log_start_offset| Outcome::Deleted { log_start_offset }))
    }

    /// Unlike DeleteRecords, which applications send all the time, it also waits for retries and for open transactions.
    pub(in crate::replicas) fn upload(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        end: Option<Offset>,
        until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let replica = self.table.peek(partition).expect("the caller has found it");
        let offset = end.or(replica.log().map(log::Log::end_offset)).unwrap_or(Offset::ZERO);
        let active = self.remote.as_mut().filter(|remote| remote.is_active).zip(replica.log());
        if !active.is_some_and(|(remote, log)| remote.manager.expedite(context.now, partition, log, offset)) {
            return Ready(Outcome::Listed(ListedOffset {
                offset,
                timestamp: Timestamp::NONE,
                leader_epoch: replica.leader_epoch(),
            }));
        }
        if context.now.at >= until {
            return Ready(Outcome::refused(ErrorCode::REQUEST_TIMED_OUT, "timed out uploading to remote storage"));
        }
        self.await_remote(context, partition, PartitionOp::Upload { end: Some(offset), until }, until, to)
    }

    fn give_up_download(&mut self, partition: TopicPartition, wait: remote::Wait) -> Outcome {
        match (wait, self.table.replica(partition).expect("it has remote records").empty_slice()) {
            (_, Err(failure)) => failed(failure),
            (remote::Wait::Pending, Ok(slice)) => Outcome::Fetched(Slice { is_pending: true, ..slice }),
            (remote::Wait::Failed(message), Ok(_)) => failed(unreadable(message)),
        }
    }

    /// Succeeds if the offset needs no download, or none any more.
    fn download(&mut self, context: &Context, partition: TopicPartition, offset: Offset) -> Result<(), remote::Wait> {
        let log = self.table.log(partition).filter(|log| log.is_remote(offset));
        match (log, &mut self.remote) {
            (None, _) => Ok(()),
            (Some(log), Some(remote)) => remote.manager.read(context.now, partition, log, offset),
            (Some(_), None) => Err(no_bucket()),
        }
    }

    /// A fetch was served from the cache.
    pub(in crate::replicas) fn prefetch(&mut self, context: &Context, partition: TopicPartition, offset: Offset) {
        let _ = self.download(context, partition, offset);
    }

    /// The first record with this timestamp or a later one, remote or local. `None` while that needs a download.
    pub(crate) fn offset_for_timestamp(
        &mut self,
        context: &Context,
        partition: TopicPartition,
        timestamp: Timestamp,
        isolation: Isolation,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<Option<ListedOffset>, Failure> {
        let gone = || Failure {
            code: ErrorCode::NOT_LEADER_OR_FOLLOWER,
            message: "this broker no longer hosts the partition".to_owned(),
        };
        let replica = self.table.replica(partition).ok_or_else(gone)?;
        let local = replica.list_offset(OffsetSpec::At(timestamp), isolation, current_leader_epoch)?;
        let Some(log) = replica.log().filter(|log| log.has_remote_records()) else { return Ok(Some(local)) };
        let lookup = |remote: &mut super::RemoteStorage| {
            remote.manager.offset_for_timestamp(context.now, partition, log, timestamp)
        };
        match self.remote.as_deref_mut().map_or(Err(no_bucket()), lookup) {
            Ok(Some(log::Dated { offset, timestamp, leader_epoch })) => {
                Ok(Some(ListedOffset { offset, timestamp, leader_epoch }))
            }
            Ok(None) => Ok(Some(local)),
            Err(remote::Wait::Pending) => Ok(None),
            Err(remote::Wait::Failed(message)) => Err(unreadable(message)),
        }
    }

    pub(super) fn retry_remote_reads(&mut self, context: &mut Context, partition: TopicPartition) {
        let waiters: Vec<_> =
            self.work.remote_waiters.extract_if((partition, 0)..=(partition, u64::MAX), |_| true).collect();
        for (_, waiter) in waiters {
            let Some(Waiting { to, wait: Wait::Remote { op, until, .. } }) = context.waits.take(waiter) else {
                continue;
            };
            context.cancel_timer(until, Deadline::Waiter(waiter));
            let outcome = self.read_remote(context, partition, op, until, to);
            context.reply(to, outcome);
        }
    }
}

fn no_bucket() -> remote::Wait {
    remote::Wait::Failed(format!(
        "the records are in remote storage, but this broker has no {}",
        metadata::remote_storage::URL
    ))
}

/// Kafka's error code. Clients report it and retry, and never skip the records.
fn unreadable(message: String) -> Failure {
    Failure { code: ErrorCode::UNKNOWN_SERVER_ERROR, message }
}
