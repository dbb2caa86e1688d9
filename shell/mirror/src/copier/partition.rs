//! The copy of one partition during one leader epoch of this broker. It decides what may be appended, and sends nothing.

use super::batches::{self, Continuation};
use super::halt::Halt;
use super::lane::LaneKey;
use super::schema_gate::SchemaGate;
use crate::checkpoints::Checkpoint;
use crate::peer::{LocalLog, Probe, Route};
use crate::status::{Evidence, PartitionState, PartitionStatus};
use crate::{Error, Name};
use record::Header;
use std::collections::VecDeque;
use std::ops::Range;
use types::{Instant, LeaderEpoch, Now, Offset, Timestamp, TopicId};

const RETRY_MS: (u64, u64) = (100, 5_000);
/// An election is over sooner.
const FAILING_AFTER_MS: u64 = 15_000;
/// After empty responses for this long, and then at this interval, the source is asked whether the partition has any.
const PROBE_AFTER_MS: u64 = 5_000;
/// A partition with more lag moves to the connections for backfill.
const BEHIND_AFTER_MS: i64 = 5_000;
/// An idle partition is confirmed to be complete more often than this.
const CURRENT_MS: u64 = 1_500;
const PROBE_GROUP_MAX: usize = 64;
const WATERMARKS_MAX: usize = 64;

/// What the metadata says about the partition's topic.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rules {
    pub source_id: TopicId,
    pub since: Timestamp,
    /// `delete.retention.ms`, if the topic is compacted.
    pub delete_retention_ms: Option<i64>,
    pub allows_gaps: bool,
    pub has_own_retention: bool,
    pub copies_schemas: bool,
}

#[derive(Default)]
pub(super) struct Partition {
    pub name: Name,
    pub here: Route,
    pub rules: Rules,
    pub stage: Stage,
    pub log: Option<LocalLog>,
    /// `None` after a failed append, until the log was read again.
    pub tail: Option<Tail>,
    /// `None` until it is loaded.
    pub checkpoint: Option<Checkpoint>,
    pub evidence: Evidence,
    pub problem: Option<Problem>,
    pub source_end: Option<Offset>,
    pub schemas: SchemaGate,
    starved: Option<Starved>,
    /// Offsets in which the source has shown to have no batch.
    cleaned_tail: Option<Range<Offset>>,
    first_offset: Option<Offset>,
    /// High watermarks of the source that are not reached yet, with a time before they were read.
    watermarks: VecDeque<(Offset, Timestamp)>,
}

/// Responses have no records at all, although the source's high watermark is above the fetch offset.
#[derive(Clone, Copy)]
struct Starved {
    since: Instant,
    probe_at: Instant,
    /// How many partitions the next probe may include.
    group_max: usize,
}

/// The last batch here, unless it is a filler or deleted.
#[derive(Clone, Copy)]
pub(super) struct Tail(pub Option<Header>);

pub(super) enum Stage {
    /// The router looks for the source's leader from this time on.
    Unrouted { retry_at: Instant },
    /// Only its lane changes the stage.
    Routed(Assignment),
    /// The metadata has the reason.
    Stopped(String),
}

impl Default for Stage {
    /// To be routed at once.
    fn default() -> Stage {
        Stage::Unrouted { retry_at: Instant(0) }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Assignment {
    pub lane: LaneKey,
    pub route: Route,
    pub step: Step,
    /// The router has seen a newer leader.
    pub is_outdated: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Unchecked,
    /// The last batch here is fetched again.
    Comparing,
    /// The records below `begin` are deleted in the source, or older than the link's start time.
    Copying {
        begin: Offset,
    },
}

pub(super) struct Problem {
    pub halt: Halt,
    since: Instant,
    attempts: u32,
}

/// What the source's leader reports before the first fetch.
pub(super) struct SourceLog {
    pub start: Offset,
    pub end: Offset,
    /// The end of the epoch in the partition's evidence.
    pub epoch_end: Option<Offset>,
    /// The first offset from the link's start time on.
    pub start_by_time: Option<Offset>,
}

impl Partition {
    pub fn new(name: Name, here: Route, rules: Rules) -> Partition {
        Partition { name, here, rules, ..Partition::default() }
    }

    pub fn assignment(&mut self) -> Option<&mut Assignment> {
        if let Stage::Routed(assignment) = &mut self.stage { Some(assignment) } else { None }
    }

    pub fn route(&self) -> Option<Route> {
        if let Stage::Routed(assignment) = &self.stage { Some(assignment.route) } else { None }
    }

    fn step(&self) -> Option<Step> {
        if let Stage::Routed(assignment) = &self.stage { Some(assignment.step) } else { None }
    }

    pub fn set_step(&mut self, step: Step) {
        self.assignment().into_iter().for_each(|assignment| assignment.step = step);
    }

    pub fn end(&self) -> Offset {
        Offset(self.log.as_ref().map_or(0, |log| log.offsets.end))
    }

    pub fn last(&self) -> Option<Header> {
        self.tail?.0
    }

    fn last_timestamp(&self) -> Timestamp {
        self.last().map_or(Timestamp(0), |it| it.max_timestamp)
    }

    /// Nothing was copied or promised yet, so the copy may begin anywhere.
    pub fn is_blank(&self) -> bool {
        let has_past = self.checkpoint.as_ref().is_some_and(|it| it.safe.is_some() || it.evidence.epoch_end.is_some());
        self.last().is_none()
            && !has_past
            && self.evidence.epoch_end.is_none()
            && self.evidence.complete_at_ms.is_none()
    }

    /// Whether the copy begins again if the source's log starts at this offset. No group's position depends on it before its first
    /// safe point. A compacted log that keeps its older records could miss their tombstones.
    pub fn would_restart(&self, source_start: Offset) -> bool {
        let has_safe_point = self.checkpoint.as_ref().is_none_or(|it| it.safe.is_some());
        let keeps_stale_keys = self.rules.has_own_retention && self.rules.delete_retention_ms.is_some();
        source_start > self.end() && !self.is_blank() && !has_safe_point && !keeps_stale_keys
    }

    pub fn is_behind(&self, now: Timestamp) -> bool {
        self.source_end > Some(self.end()) && !self.is_current(now)
    }

    pub fn is_current(&self, now: Timestamp) -> bool {
        self.evidence.complete_at_ms.is_some_and(|at| now.0 - at <= BEHIND_AFTER_MS)
    }

    pub fn halt(&mut self, now: Instant, halt: Halt) {
        if matches!(self.stage, Stage::Stopped(_)) {
            return;
        }
        if !matches!(halt, Halt::Failed(_)) {
            self.evidence.is_deleted = halt == Halt::Deleted;
        }
        let (since, attempts) = self.problem.as_ref().map_or((now, 0), |it| (it.since, it.attempts + 1));
        self.stage = Stage::Unrouted { retry_at: now.plus_ms((RETRY_MS.0 << attempts.min(8)).min(RETRY_MS.1)) };
        self.problem = Some(Problem { halt, since, attempts });
    }

    pub fn described(&mut self, log: LocalLog, tail: Tail) {
        // An unclean election here may have lost the records to which a checkpoint refers.
        if let (None, Some(checkpoint)) = (&self.log, self.checkpoint.as_ref().filter(|it| it.end <= log.offsets.end)) {
            (self.evidence, self.source_end) = (checkpoint.evidence, checkpoint.source_end.map(Offset));
        }
        (self.log, self.tail) = (Some(log), Some(tail));
    }

    /// Decides where to fetch from this leader.
    pub fn check(&mut self, now: Now, route: Route, source: &SourceLog) -> Result<(), Halt> {
        let end = self.end();
        let (epoch, epoch_end) = self.evidence.epoch_end.unwrap_or((-1, 0));
        let is_older = (0..epoch).contains(&route.leader_epoch.0);
        if let Some(cut) = source.epoch_end.filter(|it| !is_older && (0..epoch_end).contains(&it.0)) {
            return Err(Halt::Diverged(cut));
        }
        if is_older || source.end < end {
            return Err(Halt::SourceBehind { source_end: source.end, end });
        }
        self.watermarks.clear();
        self.schemas.reset();
        self.evidence.is_deleted = false;
        (self.source_end, self.cleaned_tail) = (Some(source.end), None);
        if source.start > end {
            self.evidence.skipped_to = Some(source.start.0);
        }
        let mut begin = source.start;
        if self.is_blank() {
            begin =
                source.start_by_time.filter(|_| self.rules.delete_retention_ms.is_none()).unwrap_or(begin).max(begin);
            self.first_offset = Some(begin);
        }
        if end <= begin && self.is_blank() {
            self.evidence.began_at_ms = Some(now.wall.0);
        }
        self.set_step(if self.last().is_some() && begin < end { Step::Comparing } else { Step::Copying { begin } });
        Ok(())
    }

    pub fn fetch_offset(&self) -> Option<Offset> {
        match self.step()? {
            Step::Unchecked => None,
            Step::Comparing => Some(self.end().plus(-1)),
            Step::Copying { begin } => Some(self.end().max(begin)),
        }
    }

    /// The offsets that the source has, from the fetch offset on.
    fn missing(&self) -> Option<Range<Offset>> {
        Some(self.fetch_offset()?..self.source_end?).filter(|it| !it.is_empty())
    }

    /// Notes a response without records of any partition, so that this one has not just waited for its turn.
    pub fn starve(&mut self, now: Instant) {
        let Some(missing) = self.missing() else { return };
        let since = self
            .starved
            .get_or_insert(Starved { since: now, probe_at: now.plus_ms(PROBE_AFTER_MS), group_max: PROBE_GROUP_MAX })
            .since;
        if now.ms_since(since) >= FAILING_AFTER_MS {
            let (since, attempts) = self.problem.as_ref().map_or((since, 0), |it| (it.since.min(since), it.attempts));
            self.problem = Some(Problem { halt: Halt::Withheld(missing), since, attempts });
        }
    }

    /// When to ask whether compaction has removed the source's last batches.
    pub fn probe_at(&self) -> Option<Instant> {
        self.rules.delete_retention_ms.and(self.starved).map(|it| it.probe_at)
    }

    pub fn probe(&self) -> Option<Probe> {
        let newest_known = self.last().map(|it| it.max_timestamp);
        Some(Probe { name: self.name.clone(), route: self.route()?, offset: self.fetch_offset()?, newest_known })
    }

    pub fn probe_group_max(&self) -> usize {
        self.starved.map_or(1, |it| it.group_max)
    }

    pub fn probed(&mut self, now: Instant, group: usize, cleaned_tail: Option<Range<Offset>>) {
        if let Some(starved) = &mut self.starved {
            (starved.probe_at, starved.group_max) = (now.plus_ms(PROBE_AFTER_MS), group.div_ceil(2));
        }
        self.cleaned_tail = cleaned_tail;
    }

    /// Notes that a copy of the schemas, which began at this time, has failed.
    pub fn await_schema(&mut self, began: Instant, error: &Error) {
        if self.schemas.is_holding() && self.step().is_some() {
            let (since, attempts) = self.problem.as_ref().map_or((began, 0), |it| (it.since, it.attempts));
            self.problem = Some(Problem { halt: Halt::AwaitsSchema(error.clone()), since, attempts });
        }
    }

    /// What to append of a fetch response.
    pub fn continuation(&mut self, now: Now, records: &[u8]) -> Result<Continuation, Halt> {
        let mut next = Continuation::new(self.end(), self.here.leader_epoch);
        let (Some(offset), Some(source_end)) = (self.fetch_offset(), self.source_end) else { return Ok(next) };
        let batches = batches::intact(records, offset, source_end)?;
        let cleaned_tail = self.cleaned_tail.take().filter(|it| it.start == offset && batches.is_empty());
        let is_silent = batches.is_empty() && cleaned_tail.is_none();
        if is_silent && offset < source_end {
            return Ok(next);
        }
        self.starved = None;
        self.problem.take_if(|it| matches!(it.halt, Halt::Withheld(_)));
        if self.step() == Some(Step::Comparing) {
            if is_silent {
                return Ok(next);
            }
            batches.first().map_or(Ok(()), |(header, batch)| self.compare(header, batch))?;
            self.set_step(Step::Copying { begin: Offset::ZERO });
        }
        let open = self.log.iter().flat_map(|log| &log.open_transactions).map(|(producer, _)| *producer);
        next.reopened = open.filter(|producer| !record::is_copied_producer(*producer)).collect();
        // The source's log start offset may lie within its first batch.
        let first = batches.first().filter(|(header, _)| !batches::is_filler(header));
        if !self.skip_to(now, first.map_or(offset, |(header, _)| header.base_offset.min(offset)), &mut next)? {
            return Ok(next);
        }
        next.bytes.reserve(records.len());
        for (header, batch) in &batches {
            let is_new = header.next_offset() > next.end;
            if is_new && self.rules.copies_schemas && !self.schemas.admits(header, batch) || !next.add(header, batch)? {
                break;
            }
        }
        // The source may have received records since.
        if let Some(tail) = cleaned_tail {
            next.fill_to(tail.end.min(source_end), self.last_timestamp());
        }
        self.check_tombstones(now.wall, &next).map(|()| next)
    }

    fn compare(&mut self, header: &Header, batch: &[u8]) -> Result<(), Halt> {
        // Otherwise the source has compacted it away.
        let Some(last) = self.last().filter(|_| header.base_offset < self.end() && !batches::is_filler(header)) else {
            return Ok(());
        };
        if !batches::is_same_batch(&last, &record::copied_header(header, batch, LeaderEpoch::NONE)) {
            return Err(Halt::Diverged(last.last_offset()));
        }
        self.evidence.epoch_end = Some((header.leader_epoch.0, header.next_offset().0));
        Ok(())
    }

    /// Passes over offsets that the source has deleted. Returns whether it has reached their end.
    fn skip_to(&mut self, now: Now, offset: Offset, next: &mut Continuation) -> Result<bool, Halt> {
        if offset <= next.end {
            return Ok(true);
        }
        // Their markers may be among the deleted offsets, and the producer's next marker must not decide them.
        next.abort(self.log.as_ref().map_or(&[], |log| &log.open_transactions), now.wall);
        let restarts = self.would_restart(offset);
        if next.end > offset || !self.is_blank() && !self.rules.allows_gaps && !restarts {
            return Err(Halt::Outrun(self.end()..offset));
        }
        if restarts && !self.rules.has_own_retention {
            // The supervisor deletes the earlier records, as the source has.
            (self.first_offset, self.evidence.began_at_ms) = (Some(offset), Some(now.wall.0));
        } else if !self.is_blank() {
            self.evidence.gap = Some((self.end().0, offset.0 - 1));
        }
        Ok(next.fill_to(offset, self.last_timestamp()))
    }

    /// The source keeps a tombstone or marker for `delete.retention.ms` after it has removed the records that it ends. Those
    /// that this copy needs were written after it was last complete, or still had such records when it began.
    fn check_tombstones(&self, now: Timestamp, next: &Continuation) -> Result<(), Halt> {
        let Evidence { complete_at_ms, began_at_ms, .. } = self.evidence;
        let since_ms = complete_at_ms.max(began_at_ms).unwrap_or(self.rules.since.0);
        let has_records =
            self.last().is_some() || self.evidence.epoch_end.is_some() || self.first_offset < Some(self.end());
        match self.rules.delete_retention_ms {
            Some(ms) if next.lacks_records && has_records && self.end() > Offset::ZERO && now.0 - since_ms > ms => {
                Err(Halt::Compacted { delete_retention_ms: ms })
            }
            Some(_) | None => Ok(()),
        }
    }

    pub fn appended(&mut self, log: LocalLog, last: Option<Header>) {
        self.evidence.epoch_end = last.map(|it| (it.leader_epoch.0, it.next_offset().0)).or(self.evidence.epoch_end);
        self.tail = Some(Tail(last.filter(|it| it.next_offset().0 == log.offsets.end)));
        (self.log, self.problem) = (Some(log), None);
    }

    /// The source's high watermark was still `source_end` after this time.
    pub fn note_progress(&mut self, at: Timestamp) {
        let (Some(Step::Copying { .. }), Some(source_end), end) = (self.step(), self.source_end, self.end()) else {
            return;
        };
        if end >= source_end {
            self.watermarks.clear();
            (self.evidence.complete_at_ms, self.problem) = (Some(at.0), None);
            return;
        }
        while let Some((_, reached)) = self.watermarks.pop_front_if(|(offset, _)| *offset <= end) {
            self.evidence.complete_at_ms = Some(reached.0);
        }
        // The intervals grow with the lag, which keeps its error below about a tenth.
        let span = self.watermarks.front().zip(self.watermarks.back());
        if span.is_none_or(|((_, first), (_, last))| at.0 - last.0 > (at.0 - first.0) / 10) {
            if self.watermarks.len() == WATERMARKS_MAX {
                self.watermarks.remove(1);
            }
            self.watermarks.push_back((source_end, at));
        }
    }

    pub fn state(&self, now: Instant) -> PartitionState {
        let is_lasting = |problem: &Problem| now.ms_since(problem.since) >= FAILING_AFTER_MS;
        match (&self.stage, &self.problem) {
            (Stage::Stopped(_), _) => PartitionState::Stopped,
            (Stage::Routed(_), None) => PartitionState::Copying,
            (Stage::Unrouted { .. }, None) => PartitionState::Waiting,
            (_, Some(problem)) => match problem.halt {
                Halt::Failed(_) | Halt::AwaitsSchema(_) if is_lasting(problem) => PartitionState::Failing,
                Halt::Withheld(_) => PartitionState::Failing,
                Halt::SourceBehind { .. } if is_lasting(problem) => PartitionState::Stopped,
                Halt::Failed(_) | Halt::AwaitsSchema(_) | Halt::SourceBehind { .. } | Halt::Deleted => {
                    PartitionState::Waiting
                }
                Halt::Recreated
                | Halt::Outrun(_)
                | Halt::OldFormat { .. }
                | Halt::Diverged(_)
                | Halt::Compacted { .. } => PartitionState::Stopped,
            },
        }
    }

    pub fn problem_text(&self) -> Option<String> {
        match &self.stage {
            Stage::Stopped(reason) => Some(reason.clone()),
            Stage::Routed(_) | Stage::Unrouted { .. } => self.problem.as_ref().map(|it| it.halt.to_string()),
        }
    }

    pub fn status(&self, now: Now) -> PartitionStatus {
        // During the first copy, only the records tell how far it has come.
        let copied_to_ms = self.evidence.complete_at_ms.unwrap_or_else(|| {
            let newest = self.last().map(|it| it.max_timestamp).filter(|it| it.0 > 0);
            newest.map_or(self.rules.since, |it| it.min(self.rules.since)).0
        });
        let lag_ms = u64::try_from(now.wall.0 - copied_to_ms).unwrap_or(0);
        let is_current = lag_ms < CURRENT_MS && self.source_end.is_some_and(|it| it <= self.end());
        let confirmed_epoch = match &self.stage {
            Stage::Routed(Assignment { route, step: Step::Copying { .. }, .. }) => Some(route.leader_epoch.0),
            Stage::Routed(_) | Stage::Unrouted { .. } | Stage::Stopped(_) => None,
        };
        PartitionStatus {
            topic: self.name.0.to_string(),
            topic_id: self.here.topic_id.to_string(),
            partition: self.name.1.0,
            leader: self.here.leader.0,
            state: self.state(now.at),
            problem: self.problem_text(),
            log: self.log.as_ref().map(|log| log.offsets),
            source_end: self.source_end.map(|it| it.0),
            lag_ms: (self.log.is_some() && !self.evidence.is_deleted).then_some(if is_current { 0 } else { lag_ms }),
            confirmed_epoch,
            first_offset: self.first_offset.map(|it| it.0),
            evidence: self.evidence,
        }
    }
}
