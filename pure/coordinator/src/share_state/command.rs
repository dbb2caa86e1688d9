//! Requests to the share coordinator, and its replies.

use super::Extension;
use std::fmt;
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, TopicPartition, Uuid};

/// The start offset of a share partition from which nothing has been fetched yet.
pub const UNINITIALIZED_OFFSET: Offset = Offset(-1);
/// The `delivery_complete_count` of state that was written without one.
pub const UNKNOWN_COUNT: i32 = -1;

/// Identifies a share partition: a topic partition as one share group sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub group: Text,
    pub partition: TopicPartition,
}

impl Key {
    /// Parses the form that `Display` writes. The group id may contain colons.
    #[must_use]
    pub fn parse(text: &str) -> Option<Key> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic) = rest.rsplit_once(':')?;
        let partition =
            TopicPartition { topic: Uuid::parse(topic)?, partition: PartitionIndex(partition.parse().ok()?) };
        (!group.trim().is_empty()).then(|| Key { group: Text::from(group), partition })
    }
}

/// The key in FindCoordinator, whose hash selects the partition of `__share_group_state`.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group.as_str(), self.partition.topic, self.partition.partition)
    }
}

/// Consecutive offsets, both ends included, with the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// One of the constants below. Other values are stored unchanged.
    pub delivery_state: i8,
    pub delivery_count: i16,
}

impl StateBatch {
    pub const AVAILABLE: i8 = 0;
    pub const ACKNOWLEDGED: i8 = 2;
    /// The record's dead letter is being written.
    pub const ARCHIVING: i8 = 3;
    pub const ARCHIVED: i8 = 4;
}

/// The durable state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// Increases when the offsets are reset, which fences writes that are based on earlier state.
    pub state_epoch: i32,
    /// The epoch of the partition's leader, which fences earlier leaders.
    pub leader_epoch: LeaderEpoch,
    /// Every record before it is acknowledged or archived.
    pub start_offset: Offset,
    /// The number of acknowledged or archived records from the start offset on.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    pub extension: Extension,
}

impl State {
    /// No offset from here on has any state.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        let ends = self.batches.iter().map(|batch| Offset(batch.last_offset.0.saturating_add(1)));
        ends.fold(self.start_offset, Offset::max)
    }

    /// Removes all state from `end` on, so that new records at these offsets do not count as delivered.
    pub fn truncate(&mut self, end: Offset) {
        self.batches.retain(|batch| batch.first_offset < end);
        self.batches.iter_mut().for_each(|batch| batch.last_offset = batch.last_offset.min(end.plus(-1)));
        self.start_offset = self.start_offset.min(end);
        self.delivery_complete_count = if self.batches.is_empty() { 0 } else { UNKNOWN_COUNT };
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub key: Key,
    pub op: Op,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Creates the state, or replaces it.
    Initialize { state_epoch: i32, start_offset: Offset, has_safe_defaults: bool },
    /// Returns the state epoch, start offset and batches, and fences earlier leaders.
    Read { leader_epoch: LeaderEpoch },
    /// Merges the batches into the state. [`UNINITIALIZED_OFFSET`] keeps the start offset.
    Write(State),
    /// Deletes the state, unless its state epoch is above this one. Kafka sends none.
    Delete(Option<i32>),
    /// Returns the state without its batches.
    Summarize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: ErrorCode,
    /// Replaces the default message of the code.
    pub message: Option<Text>,
}

impl Failure {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<Text>) -> Failure {
        Failure { code, message: Some(message.into()) }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure { code, message: None }
    }
}

/// The state is present for `Read` and `Summarize`.
pub type Reply = Result<Option<State>, Failure>;
