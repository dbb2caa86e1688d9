//! Fetches assigned partitions: tracks, resets and validates positions, and buffers responses until they are polled.
//!
//! Independent of groups: the caller supplies each start position, or leaves it to the reset policy.

mod budget;
mod errors;
mod oversized;
mod recreation;
mod requests;
mod responses;
mod seeking;

use super::buffer::{Buffer, ConsumedRecord, Ends, Position};
use super::fetch_session::{FetchSession, FetchTarget};
use super::notices::{Notices, Streak};
use super::{ConsumerEvent, ConsumerOptions, OffsetAndMetadata, TopicPartition, partitions_of};
use crate::admin::OffsetSpec;
use crate::cluster::Call;
use std::collections::{BTreeMap, VecDeque};
use types::{Instant, LeaderEpoch, NodeId, Offset, Text, Timestamp, TopicId};

/// The most responses buffered for one partition, however small they are.
const BUFFERS_MAX: usize = 64;

/// `auto.offset.reset`: where to start if there is no committed offset or the position is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AutoOffsetReset {
    /// The default: at the end of the log, but at its start if retention has deleted the record at the position.
    Nearest,
    /// At the log start offset.
    Earliest,
    /// At the end of the log.
    Latest,
    /// Do not reset: the poll returns an error.
    None,
    /// `by_duration`: at the first record that is at most this many milliseconds old.
    ByDuration(u64),
}

impl AutoOffsetReset {
    fn place(self, wall: Timestamp) -> OffsetSpec {
        match self {
            AutoOffsetReset::Earliest | AutoOffsetReset::Nearest => OffsetSpec::Earliest,
            AutoOffsetReset::Latest | AutoOffsetReset::None => OffsetSpec::Latest,
            AutoOffsetReset::ByDuration(ms) => OffsetSpec::Time(Timestamp(wall.0.saturating_sub_unsigned(ms))),
        }
    }
}

/// Consecutive records of one partition from a poll.
#[derive(Clone, Debug)]
pub struct PartitionRecords {
    /// The topic and partition.
    pub spot: TopicPartition,
    /// The records in offset order. Empty if the position only moved past hidden or compacted records.
    pub records: Vec<ConsumedRecord>,
    /// The offset to commit after processing these records.
    pub position: Offset,
    /// The high watermark in the fetch response.
    pub high_watermark: Offset,
    /// The log start offset in the fetch response.
    pub log_start_offset: Offset,
    /// When the fetch was sent, on the client's monotonic clock.
    pub asked_at: Instant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// The position must be looked up with this reset policy.
    Unknown(AutoOffsetReset),
    Resetting(AutoOffsetReset, Call),
    #[default]
    At,
    /// The position is being validated against the leader's log (KIP-320).
    Validating(Call),
    /// This position cannot be consumed, and no reset policy applies.
    Stuck,
}

#[derive(Debug, Default)]
struct PartitionState {
    /// Tells this assignment of the partition from earlier and later ones.
    assignment: u64,
    /// The first offset that was polled and may not be processed yet.
    stored: Option<Offset>,
    /// The fetcher's `marks` when records were last polled. In `Mode::Polled`, a later mark makes `stored` obsolete.
    polled_after: u64,
    /// The metadata of a commit of this offset. It may describe later records, so moving the position discards it.
    metadata: Option<(Offset, Text)>,
    state: State,
    /// The next offset to return from a poll. Meaningless until it has been looked up.
    position: Position,
    /// The id of the topic that the position belongs to, from its first fetch on.
    topic_id: Option<TopicId>,
    /// The leader epoch in which the position was validated.
    validated: LeaderEpoch,
    /// The leader epoch in which the pending lookup was sent. Its result says nothing about a later leader's log.
    looked_up: LeaderEpoch,
    queue: VecDeque<Buffer>,
    /// The buffers that the last poll has finished, for a seek back into its records.
    spent: Vec<Buffer>,
    is_paused: bool,
    /// The preferred read replica, and when it expires (KIP-392).
    preferred: Option<(NodeId, Instant)>,
    /// The end of the consumable offsets: the high watermark or last stable offset.
    end: Option<Offset>,
    not_before: Instant,
    failed: u32,
    streak: Streak,
    /// Why only a seek can help.
    error: Option<Box<ConsumerEvent>>,
    /// When an error may be reported again.
    report_at: Instant,
    /// In split mode, the broker and the size of the last fetch, and an estimate of the next batch's size.
    sized: Option<(NodeId, i32)>,
    batch_bytes: usize,
    turn: oversized::Turn,
    /// The position that was out of range, until the reset completes.
    reset_from: Option<Offset>,
}

impl PartitionState {
    fn new(state: State, position: Position) -> PartitionState {
        PartitionState { state, position, validated: LeaderEpoch::NONE, ..PartitionState::default() }
    }

    /// Gives up a position that is not in the log.
    fn reset(&mut self, reset: AutoOffsetReset) {
        self.reset_from = Some(self.position.offset);
        self.forget_records();
        self.state = State::Unknown(reset);
    }

    /// The log has changed, so the same offsets may now hold other records.
    fn forget_records(&mut self) {
        self.metadata = None;
        self.spent.clear();
    }

    /// The first offset that was polled and may not be processed yet.
    fn unprocessed(&self, mode: Mode, marks: u64) -> Option<Offset> {
        self.stored.filter(|_| mode != Mode::Polled || self.polled_after == marks)
    }

    /// The fetch position, which follows the buffered records.
    fn next(&self) -> Position {
        self.queue.back().map_or(self.position, |buffer| buffer.next)
    }

    /// Whether the response for `target` continues the buffered records. The offset alone does not show that: it may be from a
    /// former leader whose last records were discarded, or from a deleted topic of the same name.
    fn awaits(&self, target: &FetchTarget) -> bool {
        let (topic, offset) = (self.topic_id.unwrap_or(TopicId::ZERO), self.next().offset);
        self.state == State::At && *target == FetchTarget { topic, offset, leader_epoch: self.validated }
    }

    fn mark_validated(&mut self) {
        (self.state, self.failed, self.validated) = (State::At, 0, self.looked_up);
    }

    fn buffered_bytes(&self) -> usize {
        self.queue.iter().map(Buffer::waiting_bytes).sum()
    }

    fn held_bytes(&self) -> usize {
        self.queue.iter().map(Buffer::held_bytes).sum()
    }

    fn is_full(&self, enough_bytes: usize) -> bool {
        self.queue.len() >= BUFFERS_MAX || self.buffered_bytes() >= enough_bytes.max(1)
    }

    /// Whether the log is known to extend beyond the fetch position.
    fn has_more(&self) -> bool {
        self.end.is_some_and(|end| end > self.next().offset)
    }

    /// Whether a poll can read from its queue.
    fn has_records(&self) -> bool {
        !self.is_paused && self.state != State::Stuck && !self.queue.is_empty()
    }
}

const NO_POSITION: Position = Position { offset: Offset::NONE, epoch: LeaderEpoch::NONE };

#[derive(Debug)]
struct InFlightFetch {
    node: NodeId,
    at: Instant,
    offsets: BTreeMap<TopicPartition, FetchTarget>,
}

/// How the application takes records, and marks them as processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Each poll marks the previous one.
    #[default]
    Polled,
    /// It polls, and stores offsets.
    Stored,
    /// It reads each partition at its own pace, and stores offsets.
    Split,
}

#[derive(Debug, Default)]
pub struct Fetcher {
    pub mode: Mode,
    pub notices: Notices,
    assignments: u64,
    /// Counts the calls of `mark_processed`.
    marks: u64,
    options: ConsumerOptions,
    states: BTreeMap<TopicPartition, PartitionState>,
    sessions: BTreeMap<NodeId, FetchSession>,
    /// The last end that each session has reported for its partitions. It does not repeat an unchanged one.
    session_ends: BTreeMap<NodeId, BTreeMap<TopicPartition, Offset>>,
    fetches: BTreeMap<Call, InFlightFetch>,
    lookups: BTreeMap<Call, Vec<TopicPartition>>,
    /// The partitions with buffered records, in polling order.
    turn: VecDeque<TopicPartition>,
    /// The partitions with spent buffers.
    with_spent: Vec<TopicPartition>,
    /// The number of fetch responses, and the bytes of records in them.
    pub response_count: u64,
    pub response_bytes: u64,
    now: Instant,
    /// When a poll last looked for stuck partitions.
    checked_at: Instant,
    /// When the next turn of an oversized batch expires.
    trim_at: Option<Instant>,
    /// The metadata that topic ids were last compared with.
    metadata_epoch: u64,
    cluster_id: Option<Text>,
}

/// Assignment, seeking and polling.
impl Fetcher {
    pub fn new(options: ConsumerOptions) -> Fetcher {
        Fetcher { options, ..Fetcher::default() }
    }

    pub fn set_mode(&mut self, mode: Mode) {
        if mode == Mode::Split && self.mode != mode {
            self.drop_spent();
            self.states.values_mut().flat_map(|partition_state| &mut partition_state.queue).for_each(Buffer::detach);
        }
        if std::mem::replace(&mut self.mode, mode) == Mode::Polled {
            self.states.values_mut().for_each(|partition_state| partition_state.stored = None);
        }
    }

    pub fn unsplit(&mut self, mode: Mode) {
        (self.mode, self.trim_at) = (mode, None);
        self.states
            .values_mut()
            .for_each(|partition_state| (partition_state.sized, partition_state.batch_bytes) = (None, 0));
        self.turn =
            self.states.iter().filter(|(_, it)| !it.queue.is_empty()).map(|(partition, _)| partition.clone()).collect();
    }

    pub fn assign(&mut self, partition: TopicPartition, from: Option<Position>) {
        let reset = Some(self.options.reset).filter(|reset| *reset != AutoOffsetReset::Nearest);
        let state = from.map_or(State::Unknown(reset.unwrap_or(AutoOffsetReset::Latest)), |_| State::At);
        self.assignments += 1;
        let new = PartitionState::new(state, from.unwrap_or(NO_POSITION));
        self.states.insert(partition, PartitionState { assignment: self.assignments, ..new });
    }

    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.states.remove(partition);
    }

    pub fn retain(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.states.retain(|partition, _| is_kept(partition));
    }

    /// Pauses or resumes a partition. Returns false if it is not assigned.
    pub fn pause(&mut self, partition: &TopicPartition, is_paused: bool) -> bool {
        let Some(partition_state) = self.states.get_mut(partition) else { return false };
        if is_paused {
            partition_state.queue.iter_mut().for_each(Buffer::detach);
        } else if partition_state.is_paused && !partition_state.queue.is_empty() && !self.turn.contains(partition) {
            self.turn.push_back(partition.clone());
        }
        partition_state.is_paused = is_paused;
        true
    }

    pub fn assigned(&self) -> impl Iterator<Item = (&TopicPartition, bool)> {
        self.states.iter().map(|(partition, partition_state)| (partition, partition_state.is_paused))
    }

    pub fn has_topic(&self, topic: &Text) -> bool {
        self.states.range(partitions_of(topic)).next().is_some()
    }

    pub fn position(&self, partition: &TopicPartition) -> Option<Position> {
        let partition_state = self.states.get(partition)?;
        let is_known = !matches!(partition_state.state, State::Unknown(_) | State::Resetting(..));
        is_known.then_some(partition_state.position)
    }

    pub fn positions(&self) -> BTreeMap<TopicPartition, Position> {
        self.states.keys().filter_map(|partition| Some((partition.clone(), self.position(partition)?))).collect()
    }

    /// In `Mode::Polled`, marks the records returned so far as processed.
    pub fn mark_processed(&mut self) {
        self.marks += 1;
        self.drop_spent();
    }

    /// The offsets below which all records are processed.
    pub fn processed(&self) -> BTreeMap<TopicPartition, Offset> {
        let stored = |partition: &TopicPartition| self.states[partition].unprocessed(self.mode, self.marks);
        let offset = |(partition, position): (TopicPartition, Position)| {
            let offset = stored(&partition).map_or(position.offset, |stored| stored.min(position.offset));
            (partition, offset)
        };
        // A partition that is stuck without an offset has nothing to commit.
        self.positions().into_iter().map(offset).filter(|(_, offset)| *offset >= Offset::ZERO).collect()
    }

    /// As `processed`, with the metadata that belongs to these offsets.
    pub fn processed_with_metadata(&self) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        let commit = |(partition, offset): (TopicPartition, Offset)| {
            let known = self.metadata(&partition).filter(|(at, _)| *at == offset);
            let metadata = known.map(|(_, metadata)| metadata).unwrap_or_default();
            (partition, OffsetAndMetadata { metadata, ..offset.into() })
        };
        self.processed().into_iter().map(commit).collect()
    }

    pub fn metadata(&self, partition: &TopicPartition) -> Option<(Offset, Text)> {
        self.states.get(partition)?.metadata.clone()
    }

    pub fn store_metadata(&mut self, partition: &TopicPartition, offset: Offset, metadata: Text) {
        if let Some(state) = self.states.get_mut(partition) {
            state.metadata = (!metadata.is_empty()).then_some((offset, metadata));
        }
    }

    /// Returns false if the partition is not assigned.
    pub fn store(&mut self, partition: &TopicPartition, offset: Offset) -> bool {
        let Some(state) = self.states.get_mut(partition) else { return false };
        // A task may still be finishing a record from before a seek, or from an earlier assignment.
        if state.stored.is_some_and(|stored| (stored..=state.position.offset).contains(&offset)) {
            state.stored = Some(offset);
        }
        true
    }

    /// The application commits an offset itself, so an automatic commit must not fall behind that.
    pub fn on_commit(&mut self, partition: &TopicPartition, commit: &OffsetAndMetadata) {
        if let Some(position) = self.position(partition) {
            self.store(partition, commit.offset.min(position.offset));
        }
        self.store_metadata(partition, commit.offset, commit.metadata.clone());
    }

    pub fn assignment(&self, partition: &TopicPartition) -> Option<u64> {
        self.states.get(partition).map(|state| state.assignment)
    }

    pub fn has_records(&self, partition: &TopicPartition) -> bool {
        self.states.get(partition).is_some_and(PartitionState::has_records)
    }

    /// Makes the next polls take only this partition.
    pub fn select(&mut self, partition: &TopicPartition) {
        self.turn.clear();
        self.turn.push_back(partition.clone());
    }

    /// The bytes that are fetched but not yet polled.
    pub fn buffered_bytes(&self) -> usize {
        self.states.values().map(PartitionState::buffered_bytes).sum()
    }

    /// The lag in offsets, as of the last fetch response.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let position = self.position(partition)?;
        Some(self.states.get(partition)?.end?.minus(position.offset).max(0))
    }

    /// Returns at most `room` records of one partition, and whether that has freed space for another fetch.
    pub fn poll(&mut self, room: usize, events: &mut VecDeque<ConsumerEvent>) -> (Option<PartitionRecords>, bool) {
        let mut has_room = false;
        let least_bytes = self.enough_bytes(usize::MAX);
        while let Some(partition) = self.turn.front() {
            let Some(partition_state) = self.states.get_mut(partition).filter(|it| it.has_records()) else {
                self.turn.pop_front();
                continue;
            };
            let was_full = partition_state.is_full(least_bytes);
            let before = partition_state.position;
            // A seek, a reset or a truncation may have moved the position back.
            let unprocessed = partition_state.unprocessed(self.mode, self.marks);
            partition_state.stored = Some(unprocessed.map_or(before.offset, |it| it.min(before.offset)));
            partition_state.polled_after = self.marks;
            let mut records = Vec::new();
            let buffer = partition_state.queue.front_mut().expect("it has one");
            let read = buffer.read(&mut partition_state.position, room, &mut records);
            let Ends { high_watermark, log_start_offset, asked_at, .. } = buffer.ends;
            let (partition, position) = (partition.clone(), partition_state.position.offset);
            has_room |= was_full && !partition_state.is_full(least_bytes);
            match read {
                Ok(false) => {}
                Ok(true) => {
                    // The response to a fetch in flight prompts the next one.
                    let is_busy = |(node, _)| self.fetches.values().any(|fetch| fetch.node == node);
                    has_room |= !partition_state.sized.is_some_and(is_busy);
                    self.turn.pop_front();
                    if let Some(spent) = partition_state.queue.pop_front().filter(Buffer::can_restart) {
                        partition_state.spent.push(spent);
                        self.with_spent.push(partition.clone());
                    }
                    if !partition_state.queue.is_empty() {
                        self.turn.push_back(partition.clone());
                    }
                }
                Err(code) => {
                    self.turn.pop_front();
                    partition_state.suspend(self.now.max(self.checked_at));
                    events.push_back(ConsumerEvent::Stuck { partition, position, code });
                    continue;
                }
            }
            if position != before.offset {
                let consumed =
                    PartitionRecords { spot: partition, records, position, high_watermark, log_start_offset, asked_at };
                return (Some(consumed), has_room);
            }
        }
        (None, has_room)
    }

    pub fn next_wake(&self) -> Option<Instant> {
        let preferred = self.states.values().filter_map(|partition_state| Some(partition_state.preferred?.1));
        self.states
            .values()
            .map(|partition_state| partition_state.not_before)
            .chain(preferred)
            .chain(self.trim_at)
            .filter(|at| *at > self.now)
            .min()
    }
}
