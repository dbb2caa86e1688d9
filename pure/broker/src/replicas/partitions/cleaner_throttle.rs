//! Limits compaction to its memory and to `log.cleaner.io.max.bytes.per.second`.
//!
//! Each shard has one compaction in progress, which starts once the shard has got its memory. With a rate it runs in steps, and no
//! thread waits between them. The shards book their steps on one schedule, so a single busy shard gets the broker's whole rate.
//!
//! All compactions of a broker share a sixteenth of the memory budget, or `log.cleaner.dedupe.buffer.size` if that is
//! lower. A partition whose keys do not fit takes several passes, and its retention waits during each.

use crate::context::{Context, Deadline};
use crate::interface::Message;
use crate::interface::job::{CompactionStep, Job, JobFor};
use crate::replicas::table::Table;
use crate::replicas::{CleanerQueue, retention_pause};
use log::{CleanMemory, CleanProgress, Compaction};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::memory::{Lease, Pool};
use types::{Instant, TopicPartition};

const FURTHER_NOTICE: Instant = Instant(u64::MAX);
const STEPS_PER_SECOND: u64 = 10;
/// A waiting compaction notices within this time that the rate or the memory limit has changed.
const RECHECK_MS: u64 = 1000;

pub(in crate::replicas) struct CleanerThrottle {
    queue: Arc<CleanerQueue>,
    /// The partitions whose compaction is due. They take turns in this order, starting after `last`.
    waiting: BTreeMap<TopicPartition, CleanMemory>,
    last: Option<TopicPartition>,
    state: State,
    /// The rate at which the last step was booked, and when the next one may start.
    booked: Option<(u64, Instant)>,
    wake_at: Option<Instant>,
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Running {
        partition: TopicPartition,
        since: Instant,
        /// The rate by which the size of the step was chosen.
        step_rate: Option<u64>,
        memory: Lease,
    },
    Suspended(TopicPartition, Admitted),
}

/// A compaction that has its memory.
struct Admitted {
    compaction: Box<Compaction>,
    memory: Lease,
}

/// The memory of all compactions of the process.
fn bytes_max(context: &Context) -> usize {
    let setting =
        usize::try_from(context.settings.unsigned(setting!("log.cleaner.dedupe.buffer.size"))).unwrap_or(usize::MAX);
    setting.min(context.node.memory.portion(Pool::Compaction))
}

/// Bytes per second. `None` for no limit, which as in Kafka a negative value means too.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn rate(context: &Context) -> Option<u64> {
    let rate = context.settings.get(setting!("log.cleaner.io.max.bytes.per.second"));
    (rate >= 0.0).then_some((rate as u64).max(1)).filter(|rate| *rate < u64::MAX)
}

impl CleanerThrottle {
    pub fn new(queue: Arc<CleanerQueue>) -> CleanerThrottle {
        CleanerThrottle { queue, waiting: BTreeMap::new(), last: None, state: State::Idle, booked: None, wake_at: None }
    }

    /// Queues a compaction. The caller drops its job, because that would be outdated by its turn.
    pub fn queue(&mut self, context: &mut Context, table: &mut Table, partition: TopicPartition, memory: CleanMemory) {
        // Any earlier compaction of the partition belongs to a log that has since been opened again.
        if self.is_suspended(partition) {
            self.state = State::Idle;
        }
        self.waiting.insert(partition, memory);
        self.advance(context, table);
    }

    /// Whether a compaction is between two steps, and may have left files in the partition's directory.
    pub fn is_suspended(&self, partition: TopicPartition) -> bool {
        matches!(self.state, State::Suspended(suspended, _) if suspended == partition)
    }

    /// If so, the end of the compaction applies the operator's pause again.
    pub fn holds_retention(&self, table: &Table, partition: TopicPartition) -> bool {
        let is_compacting = match self.state {
            State::Idle => false,
            State::Running { partition: current, .. } | State::Suspended(current, _) => current == partition,
        };
        is_compacting && table.log(partition).is_some_and(|log| log.retention_paused_until() == FURTHER_NOTICE)
    }

    /// Returns the result if the compaction has finished. `advance` must follow.
    pub fn end_step(
        &mut self,
        context: &Context,
        table: &mut Table,
        progress: CleanProgress,
        bytes: u64,
    ) -> Option<(TopicPartition, log::JobDone)> {
        let State::Running { partition, since, step_rate, memory } = std::mem::take(&mut self.state) else {
            unreachable!("a step was running")
        };
        // A step without a limit could take hours at a rate that was set meanwhile.
        self.book(context, since, if step_rate == rate(context) { bytes } else { 0 });
        match progress {
            CleanProgress::Suspended(compaction) => {
                self.state = State::Suspended(partition, Admitted { compaction, memory });
                None
            }
            CleanProgress::Finished(result) => {
                release_retention(context, table, partition);
                Some((partition, log::JobDone::Cleaned(result)))
            }
        }
    }

    pub fn on_timer(&mut self, context: &mut Context, table: &mut Table) {
        self.wake_at = None;
        self.advance(context, table);
    }

    pub fn advance(&mut self, context: &mut Context, table: &mut Table) {
        self.start_due_step(context, table);
        // This shard may have returned its memory, or left the queue.
        if let Some(first) = self.queue.first().filter(|first| *first != context.me) {
            context.send_to_shard(first, Message::CleanerTurn);
        }
    }

    fn start_due_step(&mut self, context: &mut Context, table: &mut Table) {
        let now = context.now.at;
        let is_compacted = |partition| table.log(partition).is_some_and(|log| log.config().cleanup.compact);
        let next_at = match self.state {
            State::Suspended(partition, _) if table.is_held(partition) => now.plus_ms(RECHECK_MS),
            // It is cancelled. Its last step only removes its output, and retention waits for that.
            State::Suspended(partition, _) if !is_compacted(partition) => now,
            State::Idle | State::Running { .. } | State::Suspended(..) => self.next_step_at(context),
        };
        if context.stopping || matches!(self.state, State::Running { .. }) {
            return;
        }
        if now < next_at {
            return context.reset_timer(&mut self.wake_at, next_at.min(now.plus_ms(RECHECK_MS)), Deadline::Cleaner);
        }
        let Some((partition, Admitted { compaction, memory })) = self.next_compaction(context, table) else { return };
        // As in Kafka, retention waits. It would otherwise remove the sources of a slow compaction, again and again.
        if let Some(replica) = table.replica(partition)
            && replica.log().is_some_and(|log| log.config().cleanup.delete)
        {
            replica.pause_retention_until(FURTHER_NOTICE);
        }
        let step_rate = rate(context);
        self.state = State::Running { partition, since: now, step_rate, memory };
        let bytes_max = step_rate.map_or(u64::MAX, |rate| rate / STEPS_PER_SECOND);
        context.start_job(JobFor::Partition(partition), Job::Compact(CompactionStep { compaction, bytes_max }));
    }

    fn next_compaction(&mut self, context: &mut Context, table: &mut Table) -> Option<(TopicPartition, Admitted)> {
        if let State::Suspended(partition, Admitted { compaction, memory }) = std::mem::take(&mut self.state) {
            match table.log(partition).and_then(|log| log.resume_cleaning(compaction)) {
                Some(compaction) => return Some((partition, Admitted { compaction, memory })),
                None => release_retention(context, table, partition),
            }
        }
        loop {
            let (partition, size, memory) = self.admit(context)?;
            if let Some(job) = table.replica(partition).and_then(|it| it.restart_cleaning(context.now)) {
                return Some((partition, Admitted { compaction: Compaction::with_memory(job, size), memory }));
            }
        }
    }

    fn book(&mut self, context: &Context, started_at: Instant, bytes: u64) {
        self.booked = rate(context).map(|rate| {
            let cost_us = bytes.saturating_mul(1_000_000) / rate;
            let schedule = &self.queue.schedule.booked_until_us;
            // Another shard may not have noticed yet that its booking at an earlier rate is void.
            if self.queue.schedule.bytes_per_second.swap(rate, Ordering::Relaxed) != rate {
                schedule.store(0, Ordering::Relaxed);
            }
            schedule.fetch_max(started_at.0, Ordering::Relaxed);
            (rate, Instant(schedule.fetch_add(cost_us, Ordering::Relaxed).saturating_add(cost_us)))
        });
    }

    fn next_step_at(&mut self, context: &Context) -> Instant {
        // What was booked at a very low rate must not outlast that rate.
        if self.booked.take_if(|(booked, _)| Some(*booked) != rate(context)).is_some() {
            self.queue.schedule.booked_until_us.store(0, Ordering::Relaxed);
        }
        self.booked.map_or(context.now.at, |(_, at)| at)
    }

    fn next_in_turn(&self) -> Option<(TopicPartition, CleanMemory)> {
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.waiting.range((after, Bound::Unbounded)).next().or(self.waiting.first_key_value());
        next.map(|(partition, memory)| (*partition, *memory))
    }

    /// Takes the next partition, once there is memory for its compaction.
    fn admit(&mut self, context: &mut Context) -> Option<(TopicPartition, CleanMemory, Lease)> {
        let Some((partition, wanted)) = self.next_in_turn() else {
            self.queue.leave(context.me);
            return None;
        };
        let bytes_max = bytes_max(context);
        let memory = wanted.within(bytes_max);
        let Some(lease) = self.queue.admit(context.me, memory.bytes(), bytes_max) else {
            context.reset_timer(&mut self.wake_at, context.now.at.plus_ms(RECHECK_MS), Deadline::Cleaner);
            return None;
        };
        self.waiting.remove(self.last.insert(partition));
        Some((partition, memory, lease))
    }
}

fn release_retention(context: &Context, table: &mut Table, partition: TopicPartition) {
    table.replica(partition).into_iter().for_each(|replica| retention_pause::apply(context, replica));
}
