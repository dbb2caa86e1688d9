//! The metadata of one transactional id and its state transitions.

use super::command::{EPOCH_MAX, NamedPartition};
use crate::machine::Producer;
use std::collections::BTreeSet;
use types::{ErrorCode, ProducerEpoch, ProducerId, Text, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// A producer has initialized, but has not started a transaction.
    Empty,
    Ongoing,
    /// The outcome is decided, and markers are being written.
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

/// Each state with Kafka's id and name.
const STATES: [(State, i8, &str); 6] = [
    (State::Empty, 0, "Empty"),
    (State::Ongoing, 1, "Ongoing"),
    (State::PrepareCommit, 2, "PrepareCommit"),
    (State::PrepareAbort, 3, "PrepareAbort"),
    (State::CompleteCommit, 4, "CompleteCommit"),
    (State::CompleteAbort, 5, "CompleteAbort"),
];

impl State {
    #[must_use]
    pub fn name(self) -> &'static str {
        STATES[self as usize].2
    }

    #[must_use]
    pub fn named(name: &str) -> Option<State> {
        STATES.iter().find(|(.., known)| *known == name).map(|(state, ..)| *state)
    }

    pub(super) fn number(self) -> i8 {
        STATES[self as usize].1
    }

    pub(super) fn of(number: i8) -> Option<State> {
        STATES.iter().find(|(_, known, _)| *known == number).map(|(state, ..)| *state)
    }

    pub(super) fn is_decided(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Metadata {
    pub producer: Producer,
    /// The producer id before the last change. It differs if the epoch was exhausted.
    pub previous_id: ProducerId,
    /// The producer id to switch to when the transaction completes, because the epoch is exhausted.
    pub next_id: ProducerId,
    /// The epoch before the last change, which identifies retries. Not persisted.
    pub last_epoch: ProducerEpoch,
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: BTreeSet<NamedPartition>,
    pub started_at: Timestamp,
    pub updated_at: Timestamp,
    /// The last transaction was ended by a client that bumps its epoch with each transaction (KIP-890).
    pub bumps_epoch: bool,
}

/// An update time that is further ahead came from a wrong clock, and is discarded.
const CLOCK_SKEW_MAX_MS: i64 = 15 * 60_000;

fn next(epoch: ProducerEpoch) -> ProducerEpoch {
    ProducerEpoch(epoch.0.saturating_add(1))
}

impl Metadata {
    /// The metadata of a new transactional id.
    pub fn new(id: ProducerId, now: Timestamp) -> Metadata {
        Metadata {
            producer: Producer { id, epoch: ProducerEpoch::NONE },
            previous_id: ProducerId::NONE,
            next_id: ProducerId::NONE,
            last_epoch: ProducerEpoch::NONE,
            timeout_ms: 0,
            state: State::Empty,
            partitions: BTreeSet::new(),
            started_at: Timestamp::NONE,
            updated_at: now,
            bumps_epoch: false,
        }
    }

    pub fn is_exhausted(&self) -> bool {
        self.producer.epoch >= EPOCH_MAX
    }

    /// Whether a producer with this id and epoch may continue under this transactional id.
    pub fn may_be(&self, expected: Producer) -> bool {
        self.producer.epoch == ProducerEpoch::NONE
            || expected.id == self.producer.id
            || (expected.id == self.previous_id && expected.epoch >= EPOCH_MAX)
    }

    /// The state after InitProducerId. `fresh` is the new producer id to use if the epoch is exhausted.
    pub fn initialized(
        &self,
        timeout_ms: i32,
        expected: Option<Producer>,
        fresh: Option<ProducerId>,
        now: Timestamp,
    ) -> Result<Metadata, InitError> {
        let epoch = self.producer.epoch;
        // A retry by a producer that was fenced at the last usable epoch cannot continue with the reserved one above
        // it.
        let is_over = |expected: Producer| epoch > EPOCH_MAX && expected.epoch == self.last_epoch;
        let rotates =
            self.is_exhausted() && expected.is_none_or(|expected| expected.epoch == epoch || is_over(expected));
        let (producer, last_epoch) = if rotates {
            let id = fresh.ok_or(InitError::WantsProducerId)?;
            let last = if expected.is_some() { epoch } else { ProducerEpoch::NONE };
            (Producer { id, epoch: ProducerEpoch(0) }, last)
        } else {
            let (epoch, last) = match expected {
                None => (next(epoch), ProducerEpoch::NONE),
                Some(expected) if epoch == ProducerEpoch::NONE || expected.epoch == epoch => (next(epoch), epoch),
                // A retry after a lost response.
                Some(expected) if expected.epoch == self.last_epoch => (epoch, self.last_epoch),
                Some(_) => return Err(InitError::Refused(ErrorCode::PRODUCER_FENCED)),
            };
            (Producer { epoch, ..self.producer }, last)
        };
        let empty = Metadata::new(producer.id, self.next_update_time(now));
        Ok(Metadata { producer, previous_id: self.producer.id, last_epoch, timeout_ms, ..empty })
    }

    pub fn with_partitions(
        &self,
        partitions: &BTreeSet<NamedPartition>,
        bumps_epoch: bool,
        now: Timestamp,
    ) -> Metadata {
        let is_open = self.state == State::Ongoing;
        Metadata {
            state: State::Ongoing,
            partitions: self.partitions.union(partitions).cloned().collect(),
            started_at: if is_open { self.started_at } else { now },
            updated_at: self.next_update_time(now),
            previous_id: self.producer.id,
            bumps_epoch,
            ..self.clone()
        }
    }

    /// The PrepareCommit or PrepareAbort state. `next_id` is the producer's next id, if its epoch is exhausted.
    pub fn decided(&self, commit: bool, bumps_epoch: bool, next_id: ProducerId, now: Timestamp) -> Metadata {
        let producer = if bumps_epoch { self.bumped() } else { self.producer };
        let last_epoch = if bumps_epoch { self.producer.epoch } else { self.last_epoch };
        Metadata {
            producer,
            previous_id: self.producer.id,
            last_epoch,
            next_id,
            state: if commit { State::PrepareCommit } else { State::PrepareAbort },
            started_at: if self.state == State::Ongoing { self.started_at } else { now },
            updated_at: self.next_update_time(now),
            bumps_epoch,
            ..self.clone()
        }
    }

    /// Aborts the transaction and fences its producer.
    pub fn fenced(&self, now: Timestamp) -> Metadata {
        Metadata { last_epoch: ProducerEpoch::NONE, ..self.renewed(now) }
    }

    /// Aborted after its timeout. From `transaction.version` 2 on this is the abort that the producer could have sent, so
    /// that its own abort, or its request for the next epoch, counts as a retry and it can continue.
    pub fn timed_out(&self, transaction_version: i16, now: Timestamp) -> Metadata {
        if transaction_version >= 2 { self.decided(false, true, ProducerId::NONE, now) } else { self.fenced(now) }
    }

    /// Aborts the transaction for its producer, which continues with the next epoch.
    pub fn renewed(&self, now: Timestamp) -> Metadata {
        let aborted = self.decided(false, false, ProducerId::NONE, now);
        Metadata { producer: self.bumped(), last_epoch: self.producer.epoch, ..aborted }
    }

    /// A restore orders transactions by the times of their decisions, so these do not follow a clock backwards.
    fn next_update_time(&self, now: Timestamp) -> Timestamp {
        if self.updated_at.0.saturating_sub(now.0) > CLOCK_SKEW_MAX_MS { now } else { now.max(self.updated_at) }
    }

    fn bumped(&self) -> Producer {
        Producer { epoch: next(self.producer.epoch), ..self.producer }
    }

    /// The state once all markers are written.
    pub fn completed(&self, now: Timestamp) -> Metadata {
        let rotates = self.next_id != ProducerId::NONE;
        Metadata {
            producer: self.producer_after(),
            previous_id: self.producer.id,
            next_id: ProducerId::NONE,
            last_epoch: if rotates { self.producer.epoch } else { self.last_epoch },
            state: if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort },
            partitions: BTreeSet::new(),
            updated_at: self.next_update_time(now),
            ..self.clone()
        }
    }

    /// The producer id and epoch after the transaction completes.
    pub fn producer_after(&self) -> Producer {
        match self.next_id {
            ProducerId::NONE => self.producer,
            id => Producer { id, epoch: ProducerEpoch(0) },
        }
    }

    /// Whether this is a retry of the request that ended the last transaction.
    pub fn is_repeated_end(&self, by: Producer) -> bool {
        let bumped = by.id == self.producer.id && self.producer.epoch == next(by.epoch);
        let rotated = by.id == self.previous_id && by.epoch == EPOCH_MAX && self.producer.epoch == ProducerEpoch(0);
        self.bumps_epoch && (bumped || rotated)
    }
}

/// Why InitProducerId cannot complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InitError {
    WantsProducerId,
    Refused(ErrorCode),
}

/// The producer's client, for log messages.
pub(super) fn described(client: &Text) -> &str {
    if client.is_empty() { "an unknown client" } else { client }
}
