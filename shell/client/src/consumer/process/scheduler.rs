//! Decides which records start, within the limits, and when a partition has drained. It runs under the engine's lock.

use super::backlog::Backlog;
use super::tasks::TaskId;
use client::{ConsumedRecord, Consumer as Engine, Instant, Now, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions are identified by the numbers of their assignments.
#[derive(Default)]
pub(super) struct Scheduler {
    buffer_bytes: usize,
    drain_ms: u64,
    used_bytes: usize,
    pub(super) last_opened: u64,
    partitions: BTreeMap<u64, Partition>,
    /// The partitions that may have a record to start. They take turns, after `last_started`.
    candidates: BTreeSet<u64>,
    last_started: u64,
    /// Taking records has made room for a fetch, which the I/O thread must send.
    pub(super) needs_wake: bool,
}

struct Partition {
    id: TopicPartition,
    backlog: Backlog,
    draining_since: Option<Instant>,
}

impl Scheduler {
    pub(super) fn new(buffer_bytes: usize, drain_ms: u64) -> Scheduler {
        Scheduler { buffer_bytes, drain_ms, ..Scheduler::default() }
    }

    /// Adds the newly assigned partitions.
    pub(super) fn open(&mut self, engine: &Engine) {
        let assigned = engine.assigned().filter_map(|(id, _)| Some((engine.assignment_of(id)?, id)));
        let new = assigned.filter(|(assignment, _)| !self.partitions.contains_key(assignment));
        let new = Vec::from_iter(new.map(|(assignment, id)| (assignment, id.clone())));
        for (assignment, id) in new {
            self.last_opened = self.last_opened.max(assignment);
            self.partitions.insert(assignment, Partition { id, backlog: Backlog::default(), draining_since: None });
            self.candidates.insert(assignment);
        }
    }

    /// Drains the partitions that are being revoked, or all if it `is_stopping`. Removes and returns those that are
    /// drained or lost, whose remaining handlers must be cancelled.
    pub(super) fn update(&mut self, engine: &Engine, now: Instant, is_stopping: bool) -> Vec<u64> {
        let is_over = |assignment: &u64, partition: &mut Partition| {
            if !partition.is_owned(*assignment, engine) {
                return true;
            }
            if !is_stopping && engine.assignment_of(&partition.id).is_some() {
                return false;
            }
            let is_late = now.ms_since(*partition.draining_since.get_or_insert(now)) >= self.drain_ms;
            let is_over = is_late || !partition.backlog.is_running() && !partition.may_start(now, self.drain_ms);
            if is_over && (partition.backlog.is_running() || partition.backlog.has_gap()) {
                let ((topic, index), offset) =
                    (&partition.id, partition.backlog.first_unfinished().unwrap_or_default());
                tracing::warn!(
                    "{topic}-{index} did not drain in time, so its records from offset {offset} will repeat"
                );
            }
            is_over
        };
        let over = Vec::from_iter(self.partitions.extract_if(.., is_over));
        self.used_bytes -= over.iter().map(|(_, partition)| partition.backlog.bytes).sum::<usize>();
        self.candidates = self.partitions.keys().copied().collect();
        over.into_iter().map(|(assignment, _)| assignment).collect()
    }

    /// When the earliest drain times out, or `None` if no partition is draining.
    pub(super) fn drain_deadline(&self) -> Option<Instant> {
        self.partitions.values().filter_map(|partition| Some(partition.draining_since?.plus_ms(self.drain_ms))).min()
    }

    pub(super) fn finish(&mut self, engine: &mut Engine, (assignment, number): TaskId, is_processed: bool) {
        let Some(partition) = self.partitions.get_mut(&assignment) else { return };
        if !is_processed {
            return partition.backlog.fail(number);
        }
        self.used_bytes -= partition.backlog.bytes;
        partition.backlog.finish(number);
        self.used_bytes += partition.backlog.bytes;
        partition.store_offset(assignment, engine);
        self.candidates.insert(assignment);
    }

    /// The next record to handle.
    pub(super) fn start(&mut self, engine: &mut Engine, now: Now) -> Option<(TaskId, TopicPartition, ConsumedRecord)> {
        loop {
            let assignment = *self.candidates.range(self.last_started + 1..).next().or(self.candidates.first())?;
            self.last_started = assignment;
            self.read(engine, now, assignment);
            let partition = self.partitions.get_mut(&assignment)?;
            if partition.may_start(now.at, self.drain_ms)
                && let Some((number, record)) = partition.backlog.start()
            {
                return Some(((assignment, number), partition.id.clone(), record));
            }
            self.candidates.remove(&assignment);
        }
    }

    /// Takes fetched records until one is ready. A partition stops when it holds as much as is still free, so that those
    /// with slow keys leave room for the others.
    fn read(&mut self, engine: &mut Engine, now: Now, assignment: u64) {
        let Some(partition) = self.partitions.get_mut(&assignment) else { return };
        if partition.draining_since.is_some() || engine.assignment_of(&partition.id) != Some(assignment) {
            return;
        }
        let backlog = &mut partition.backlog;
        while !backlog.has_ready() && backlog.bytes <= self.buffer_bytes.saturating_sub(self.used_bytes) {
            let (record, needs_wake) = engine.next_record_of(now, &partition.id);
            self.needs_wake |= needs_wake;
            // The position may have moved past transaction markers.
            let Some(record) = record else { return partition.store_offset(assignment, engine) };
            self.used_bytes -= backlog.bytes;
            backlog.push(&record);
            self.used_bytes += backlog.bytes;
        }
    }
}

impl Partition {
    /// During its revocation, a partition has a position but no assignment number.
    fn is_owned(&self, assignment: u64, engine: &Engine) -> bool {
        engine.assignment_of(&self.id).map_or_else(|| engine.position(&self.id).is_some(), |it| it == assignment)
    }

    /// The second half of a drain is left to the running handlers, so that they need not be cancelled.
    fn may_start(&self, now: Instant, drain_ms: u64) -> bool {
        self.draining_since.is_none_or(|since| self.backlog.has_gap() && now.ms_since(since) < drain_ms / 2)
    }

    fn store_offset(&self, assignment: u64, engine: &mut Engine) {
        if self.is_owned(assignment, engine)
            && let Some(offset) = self.backlog.first_unfinished().or_else(|| engine.position(&self.id))
        {
            engine.store_offset(&self.id, offset);
        }
    }
}
