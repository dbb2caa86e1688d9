//! Completes, expires and cancels delayed produce and fetch operations.

use crate::context::delayed::{Wait, Waiting};
use crate::context::{Context, Deadline};
use crate::interface::operation::{CallId, Outcome, PartitionOp, ReplyTo};
use crate::interface::{Level, Message};
use crate::replicas::subscriptions::Visible;
use crate::replicas::{Event, Replicas};
use replica::{Fired, Isolation, OffsetSpec};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, Offset, ShardId, TopicPartition};

/// How often a DeleteRecords request checks the followers. Polling also notices a changed ISR or leader.
const LOG_START_POLL_MS: u64 = 20;
/// After this wait for a checkpoint, ListOffsets fails with a retriable error, so that a stalled disk does not block its connection.
const DURABLE_START_WAIT_MS: u64 = 2_000;
const COMMIT_TIMED_OUT: &str = "timed out waiting for the records to be committed; they may still be committed later";

impl Replicas {
    /// Marks a partition that may have fired waiters, or need a sync or maintenance.
    pub(crate) fn touch(&mut self, partition: TopicPartition) {
        if self.work.touched.last() != Some(&partition) {
            self.work.touched.push(partition);
        }
    }

    pub(crate) fn has_touched(&self) -> bool {
        !self.work.touched.is_empty()
    }

    /// Completes the fired waiters of touched partitions. Returns whether there were any.
    pub(crate) fn fire_waiters(&mut self, context: &mut Context) -> bool {
        if self.work.touched.is_empty() && self.work.fired.is_empty() {
            return false;
        }
        let mut fired = std::mem::take(&mut self.work.fired);
        let mut touched = std::mem::take(&mut self.work.touched);
        for partition in &touched {
            self.release_for_epoch(context, *partition);
            let replica = self.table.replica(*partition);
            self.subscriptions.compare(*partition, || Visible::of(replica.as_deref()?));
            let Some(replica) = replica else { continue };
            replica.take_fired(&mut fired);
            if replica.has_discards() || replica.log().is_none() {
                self.log_discards(context, *partition);
                self.note_offline(context, *partition);
            }
            // A swap needs a moment without a job, and a busy log would start its next sync at once.
            self.step_move(context, *partition);
            self.schedule_flush(context, *partition);
        }
        // Keeps the capacity, and the partitions that were touched meanwhile.
        touched.clear();
        touched.append(&mut self.work.touched);
        self.work.touched = touched;
        let any = !fired.is_empty();
        for event in fired.drain(..) {
            self.fire(context, event);
        }
        self.work.fired = fired;
        any
    }

    /// Logs which records a replica has discarded and why, and checkpoints the offsets that changed.
    fn log_discards(&mut self, context: &mut Context, partition: TopicPartition) {
        let discards = self.table.replica(partition).map(replica::Replica::take_discards).unwrap_or_default();
        for discard in &discards {
            let level = if discard.is_routine() { Level::Debug } else { Level::Info };
            context.log_partition(partition, level, format!("{}: {discard}", context.title(partition)));
        }
        self.checkpoint_start(partition);
        if discards.iter().any(|discard| !discard.is_routine() && !discard.is_requested()) {
            context.checkpoint_soon();
        } else if discards.iter().any(log::Discard::is_requested) {
            context.send_to_shard(ShardId(0), Message::CheckpointPaced);
        }
    }

    fn fire(&mut self, context: &mut Context, fired: Fired) {
        let (waiter, code) = match fired {
            Fired::Committed { waiter } | Fired::Changed { watcher: waiter } => (waiter, ErrorCode::NONE),
            Fired::Failed { waiter, code } => (waiter, code),
        };
        let Some(Waiting { to, wait }) = context.waits.take(waiter) else {
            return self.events.push(Event::Fired { waiter, code });
        };
        let outcome = match wait {
            Wait::Produce { appended, deadline, .. } => {
                context.cancel_timer(deadline, Deadline::Waiter(waiter));
                if code.is_ok() { Outcome::Produced(appended) } else { Outcome::refused(code, "") }
            }
            Wait::DurableStart { partition, start, listed, until } => {
                context.cancel_timer(until, Deadline::Waiter(waiter));
                let outcome = self.hold_until_durable(context, partition, start, *listed, until, to);
                return context.reply(to, outcome);
            }
            Wait::Disk { partition, op, until } => {
                context.cancel_timer(until, Deadline::Waiter(waiter));
                let outcome = self.perform_partition(context, partition, op, to);
                return context.reply(to, outcome);
            }
            Wait::Warm { .. }
            | Wait::Coordinator
            | Wait::Share
            | Wait::Checkpoint
            | Wait::Leadership { .. }
            | Wait::LogStart { .. }
            | Wait::Remote { .. } => {
                unreachable!("no replica holds these")
            }
        };
        context.done.push((to, outcome));
    }

    /// Returns a client's ListOffsets result, after a checkpoint if it reveals a log start offset that has none.
    pub(super) fn release_listed(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        spec: OffsetSpec,
        isolation: Isolation,
        listed: Outcome,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let log = self.table.log(partition).filter(|_| spec != OffsetSpec::Latest && isolation != Isolation::LogEnd);
        let Some(log) = log.filter(|log| log.durable_start_offset() < log.start_offset()) else { return Ready(listed) };
        let start = log.start_offset();
        let reveals_start = matches!(&listed, Outcome::Listed(found) if found.offset == start)
            || matches!(&listed, Outcome::SegmentOffsets(offsets) if offsets.contains(&start));
        if !reveals_start {
            return Ready(listed);
        }
        let until = context.now.at.plus_ms(DURABLE_START_WAIT_MS);
        self.hold_until_durable(context, partition, start, listed, until, to)
    }

    /// Returns `listed` once a crash can no longer lower the log start offset below `start`. Reporting the checkpointed offset
    /// instead would send a consumer to records that it cannot read.
    fn hold_until_durable(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        start: Offset,
        listed: Outcome,
        until: Instant,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let leader = self.table.leader(partition);
        let Some((durable, replica)) = leader.and_then(|it| Some((it.log()?.durable_start_offset(), it))) else {
            return super::not_leader();
        };
        if durable >= start {
            return Ready(listed);
        }
        let waiter = context.begin_wait(to, Wait::DurableStart { partition, start, listed: Box::new(listed), until });
        replica.watch(Isolation::HighWatermark, waiter);
        context.set_timer(until, Deadline::Waiter(waiter));
        self.checkpoint_start(partition);
        Pending
    }

    /// Requests a checkpoint if the log start offset has risen.
    pub(super) fn checkpoint_start(&mut self, partition: TopicPartition) {
        if let Some(start) = self.table.replica(partition).and_then(replica::Replica::request_start_checkpoint) {
            self.await_start_checkpoint(partition, start);
        }
    }

    /// Handles a waiter's timeout.
    pub(crate) fn give_up(&mut self, context: &mut Context, waiter: u64) {
        let Some(Waiting { to, wait }) = context.waits.take(waiter) else {
            return;
        };
        let refused = |code, message: &str| Ready(Outcome::refused(code, message));
        let outcome = match wait {
            Wait::Remote { partition, op, until } => {
                self.work.remote_waiters.remove(&(partition, waiter));
                self.read_remote(context, partition, op, until, to)
            }
            Wait::DurableStart { partition, .. } => {
                self.cancel(partition, waiter);
                refused(ErrorCode::OFFSET_NOT_AVAILABLE, "the log start offset is not checkpointed yet")
            }
            Wait::Disk { partition, op, .. } => {
                self.cancel(partition, waiter);
                self.perform_partition(context, partition, op, to)
            }
            Wait::LogStart { partition, offset, until } => {
                self.perform_partition(context, partition, PartitionOp::AwaitLogStart { offset, until }, to)
            }
            Wait::Leadership { partition, read, until, .. } => {
                match self.table.replica(partition).map(|replica| replica.is_checking_leadership()) {
                    Some(true) => self.await_leadership(context, partition, read, until, to),
                    Some(false) => self.fetch(context, partition, &read, to),
                    None => refused(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this broker no longer hosts the partition"),
                }
            }
            Wait::Produce { partition, .. } => {
                self.cancel(partition, waiter);
                refused(ErrorCode::REQUEST_TIMED_OUT, COMMIT_TIMED_OUT)
            }
            Wait::Warm { .. } | Wait::Coordinator | Wait::Share | Wait::Checkpoint => {
                refused(ErrorCode::REQUEST_TIMED_OUT, COMMIT_TIMED_OUT)
            }
        };
        context.reply(to, outcome);
    }

    /// Drops the waiters of a cancelled call.
    pub(crate) fn forget_waits_of(&mut self, context: &mut Context, shard: ShardId, call: CallId) {
        for (waiter, waiting) in context.waits.take_call(shard, call) {
            match waiting.wait {
                Wait::Produce { partition, deadline, .. }
                | Wait::DurableStart { partition, until: deadline, .. }
                | Wait::Disk { partition, until: deadline, .. } => {
                    context.cancel_timer(deadline, Deadline::Waiter(waiter));
                    self.cancel(partition, waiter);
                }
                Wait::Leadership { again_at, .. } => context.cancel_timer(again_at, Deadline::Waiter(waiter)),
                Wait::Remote { partition, until, .. } => {
                    context.cancel_timer(until, Deadline::Waiter(waiter));
                    self.work.remote_waiters.remove(&(partition, waiter));
                }
                Wait::Share => self.events.push(Event::Fired { waiter, code: ErrorCode::REQUEST_TIMED_OUT }),
                Wait::Warm { .. } | Wait::LogStart { .. } | Wait::Coordinator | Wait::Checkpoint => {}
            }
        }
    }

    pub(crate) fn cancel(&mut self, partition: TopicPartition, waiter: u64) {
        if let Some(replica) = self.table.replica(partition) {
            replica.cancel(waiter);
        }
    }
}

/// An eligible replica could lead without it. Any other outside the ISR adopts the leader's log start offset before it can join.
pub(super) fn await_log_start(
    context: &mut Context,
    partition: TopicPartition,
    replica: &replica::Replica,
    offset: Offset,
    until: Instant,
    to: ReplyTo,
) -> Poll<Outcome> {
    let state = context.image.partition(partition);
    let log_start_offset = replica.low_watermark(|node| state.is_some_and(|state| state.counts_on(node)));
    types::mark!(
        "deletion-awaits-eligible-replica",
        log_start_offset < offset
            && replica.low_watermark(|node| state.is_some_and(|state| state.isr.contains(&node))) >= offset
    );
    if log_start_offset >= offset {
        // The request awaits the checkpoint of `offset`, but not that of a later deletion.
        let durable = replica.log().map_or(offset, |log| log.durable_start_offset().max(offset));
        return Ready(Outcome::Deleted { log_start_offset: log_start_offset.min(durable) });
    }
    if context.now.at >= until {
        return Ready(Outcome::refused(ErrorCode::REQUEST_TIMED_OUT, "timed out waiting for the followers to delete"));
    }
    let waiter = context.begin_wait(to, Wait::LogStart { partition, offset, until });
    context.set_timer(context.now.at.plus_ms(LOG_START_POLL_MS).min(until), Deadline::Waiter(waiter));
    Pending
}
