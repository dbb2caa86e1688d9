//! Decides which records start, within the limits, and when a partition has drained. It runs under the engine's lock.

use super::backlog::Backlog;
use super::history::History;
use super::options::Limits;
use super::tasks::TaskId;
use client::{ConsumedRecord, Consumer as Engine, Instant, Now, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// Partitions are identified by the numbers of their assignments.
#[derive(Default)]
pub(super) struct Scheduler {
    buffer_bytes: usize,
    batch_max: usize,
    /// Without a group there are no commits, whose metadata limits the unfinished records.
    has_group: bool,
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
    history: History,
    draining_since: Option<Instant>,
}

impl Scheduler {
    pub(super) fn new(limits: Limits, batch_max: usize, drain_ms: u64, has_group: bool) -> Scheduler {
        Scheduler { buffer_bytes: limits.buffer_bytes, batch_max, has_group, drain_ms, ..Scheduler::default() }
    }

    /// Adds the newly assigned partitions.
    pub(super) fn open(&mut self, engine: &Engine) {
        let assigned = engine.assigned().filter_map(|(id, _)| Some((engine.assignment_of(id)?, id)));
        let new = assigned.filter(|(assignment, _)| !self.partitions.contains_key(assignment));
        let new = Vec::from_iter(new.map(|(assignment, id)| (assignment, id.clone())));
        for (assignment, id) in new {
            self.last_opened = self.last_opened.max(assignment);
            let partition =
                Partition { id, backlog: Backlog::default(), history: History::new(), draining_since: None };
            self.partitions.insert(assignment, partition);
            self.candidates.insert(assignment);
        }
    }

    /// Drains the partitions that are being revoked, or all if it `is_stopping`. Removes and returns those that are
    /// drained or lost, whose remaining handlers must be cancelled.
    pub(super) fn update(&mut self, engine: &mut Engine, now: Instant, is_stopping: bool) -> Vec<u64> {
        let is_over = |assignment: &u64, partition: &mut Partition| {
            if !partition.is_owned(*assignment, engine) {
                return true;
            }
            if !is_stopping && engine.assignment_of(&partition.id).is_some() {
                return false;
            }
            let is_late = now.ms_since(*partition.draining_since.get_or_insert(now)) >= self.drain_ms;
            let is_over = is_late || !partition.backlog.is_running() && !partition.may_start(now, self.drain_ms);
            if is_over {
                partition.close(*assignment, engine);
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

    pub(super) fn end(&mut self, engine: &mut Engine, (assignment, _): TaskId, finished: &[ConsumedRecord]) {
        let Some(partition) = self.partitions.get_mut(&assignment) else { return };
        self.used_bytes -= partition.backlog.bytes;
        partition.backlog.end(finished);
        self.used_bytes += partition.backlog.bytes;
        partition.store_offset(assignment, engine);
        self.candidates.insert(assignment);
    }

    /// The records for the next call of the handler.
    pub(super) fn start(
        &mut self,
        engine: &mut Engine,
        now: Now,
    ) -> Option<(TaskId, TopicPartition, Vec<ConsumedRecord>)> {
        loop {
            let assignment = *self.candidates.range(self.last_started + 1..).next().or(self.candidates.first())?;
            self.last_started = assignment;
            self.read(engine, now, assignment);
            let partition = self.partitions.get_mut(&assignment)?;
            if partition.may_start(now.at, self.drain_ms)
                && let Some((number, batch)) =
                    partition.backlog.start(self.batch_max, partition.draining_since.is_some())
            {
                return Some(((assignment, number), partition.id.clone(), batch));
            }
            self.candidates.remove(&assignment);
        }
    }

    /// Takes fetched records until a batch is ready. A partition stops when it holds as much as is still free, so that
    /// those with slow keys leave room for the others.
    fn read(&mut self, engine: &mut Engine, now: Now, assignment: u64) {
        let Some(partition) = self.partitions.get_mut(&assignment) else { return };
        if partition.draining_since.is_some() || engine.assignment_of(&partition.id) != Some(assignment) {
            return;
        }
        let Partition { id, backlog, history, .. } = partition;
        history.refresh(engine, id);
        while backlog.ready_count() < self.batch_max
            && backlog.bytes <= self.buffer_bytes.saturating_sub(self.used_bytes)
            && (!self.has_group || backlog.fits_metadata(|| engine.position(id)))
        {
            let (record, needs_wake) = engine.next_record_of(now, id);
            self.needs_wake |= needs_wake;
            let is_finished = history.skips(engine, id, record.as_ref());
            // The position may have moved past transaction markers and finished records.
            let Some(record) = record else { return partition.store_offset(assignment, engine) };
            if !is_finished {
                self.used_bytes -= backlog.bytes;
                backlog.push(&record);
                self.used_bytes += backlog.bytes;
            }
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

    /// Prepares the last commit.
    fn close(&mut self, assignment: u64, engine: &mut Engine) {
        if self.backlog.is_running() {
            let (topic, index) = &self.id;
            tracing::warn!(
                "{topic}-{index} did not drain in time, so the records of its cancelled handlers will repeat"
            );
        }
        self.store_offset(assignment, engine);
        self.history.store(engine, &self.id, self.backlog.unfinished());
    }

    fn store_offset(&self, assignment: u64, engine: &mut Engine) {
        if self.is_owned(assignment, engine)
            && let Some(offset) = self.backlog.first_unfinished().or_else(|| engine.position(&self.id))
        {
            engine.store_offset(&self.id, offset);
        }
    }
}
