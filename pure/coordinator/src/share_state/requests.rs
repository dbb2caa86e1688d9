//! Validates a request, and returns its reply and its record.

use super::entry::Entry;
use super::records::{self, Snapshot};
use super::{
    Coordinator, Extension, Failure, Key, Op, Request, State, StateBatch, UNINITIALIZED_OFFSET, UNKNOWN_COUNT, batches,
};
use crate::machine::Record;
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, LeaderEpoch, Offset, Timestamp};

/// Most state batches of one share partition, so that its snapshot fits in a record batch. A leader needs at most one
/// for each record lock.
pub const STATE_BATCHES_MAX: usize = 40_000;
/// Most share partitions in one partition of `__share_group_state`.
pub const SHARE_PARTITIONS_MAX: usize = 1_000_000;
/// An epoch in a request that disables the check against it.
const ANY_STATE_EPOCH: i32 = -1;

type Decided = Result<(Option<State>, Option<Record>), Failure>;

impl Coordinator {
    pub(super) fn execute(&self, now: Timestamp, request: Request) -> Decided {
        let key = &request.command.key;
        if key.partition.partition.0 < 0 {
            return Err(invalid("The partition index is negative."));
        }
        let entry = self.entries.get(key);
        check_epochs(entry, &request.command.op)?;
        if !request.partition_exists {
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.into());
        }
        match (request.command.op, entry) {
            (Op::Initialize { state_epoch, start_offset, has_safe_defaults }, _) => {
                let extension = Extension::of_group(has_safe_defaults);
                self.initialize(now, key, State { extension, ..initial_state(state_epoch, start_offset) })
            }
            (Op::Read { leader_epoch }, Some(entry)) => Ok(self.read(now, key, entry, leader_epoch)),
            (Op::Write(delta), Some(entry)) => Ok((None, Some(self.write(now, key, entry, delta)?))),
            (Op::Read { .. } | Op::Write(_), None) => unreachable!("check_epochs rejects these"),
            (Op::Delete(_), _) => Ok((None, entry.map(|_| records::tombstone(key)))),
            (Op::Summarize, Some(entry)) => Ok((Some(State { batches: Vec::new(), ..*entry.state() }), None)),
            (Op::Summarize, None) => Ok((Some(initial_state(0, UNINITIALIZED_OFFSET)), None)),
        }
    }

    fn initialize(&self, now: Timestamp, key: &Key, state: State) -> Decided {
        let State { state_epoch, start_offset, .. } = state;
        if key.group.len() > GROUP_TEXT_BYTES_MAX {
            return Err(ErrorCode::INVALID_GROUP_ID.into());
        }
        if start_offset < UNINITIALIZED_OFFSET {
            return Err(invalid("The start offset cannot be less than -1."));
        }
        let epoch = match self.entries.get(key) {
            None if self.entries.len() >= SHARE_PARTITIONS_MAX => {
                let message =
                    format!("The share coordinator has reached its limit of {SHARE_PARTITIONS_MAX} partitions.");
                return Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message));
            }
            None => 0,
            Some(entry) if is_retry(entry, state_epoch, start_offset) => return Ok((None, None)),
            Some(entry) => entry.current.epoch.wrapping_add(1),
        };
        Ok((None, Some(records::snapshot(key, &Snapshot { epoch, created_at: now, written_at: now, state }))))
    }

    fn read(
        &self,
        now: Timestamp,
        key: &Key,
        entry: &Entry,
        leader_epoch: LeaderEpoch,
    ) -> (Option<State>, Option<Record>) {
        let state = entry.state();
        let is_new_leader = leader_epoch != LeaderEpoch::NONE && leader_epoch != state.leader_epoch;
        let record =
            is_new_leader.then(|| self.record(now, key, entry, &State { leader_epoch, batches: Vec::new(), ..*state }));
        (Some(state.clone()), record)
    }

    fn write(&self, now: Timestamp, key: &Key, entry: &Entry, mut delta: State) -> Result<Record, Failure> {
        if delta.start_offset < UNINITIALIZED_OFFSET || !delta.batches.iter().all(StateBatch::is_valid) {
            return Err(invalid("The start offset or the offsets of a state batch are invalid."));
        }
        let rewound = rewound(entry, delta.extension);
        let entry = rewound.as_ref().unwrap_or(entry);
        let state = entry.state();
        delta.extension = state.extension.merged(delta.extension);
        if delta.start_offset != UNINITIALIZED_OFFSET && delta.start_offset < state.start_offset {
            // A write that timed out can arrive after a later one, whose acknowledgements must stay.
            delta.start_offset = state.start_offset;
            delta.delivery_complete_count = state.delivery_complete_count;
        }
        delta.leader_epoch = state.leader_epoch;
        delta.batches = batches::normalize(&delta.batches, delta.start_offset);
        // Merging at most doubles the number of batches.
        if 2 * (state.batches.len() + delta.batches.len()) > STATE_BATCHES_MAX
            && entry.merged(&delta).batches.len() > STATE_BATCHES_MAX
        {
            let message = format!("A share partition cannot have more than {STATE_BATCHES_MAX} state batches.");
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
        }
        Ok(self.record(now, key, entry, &delta))
    }

    /// An update, or a snapshot if one is due.
    fn record(&self, now: Timestamp, key: &Key, entry: &Entry, delta: &State) -> Record {
        if entry.updates < self.config.updates_per_snapshot {
            return records::update(key, entry.current.epoch, delta);
        }
        let epoch = entry.current.epoch.wrapping_add(1);
        records::snapshot(key, &Snapshot { epoch, created_at: now, written_at: now, state: entry.merged(delta) })
    }
}

/// The entry without the state that a write discards. An update cannot express that, so a snapshot is due.
fn rewound(entry: &Entry, write: Extension) -> Option<Entry> {
    let (end, lineage) = write.rewind_to.zip(write.lineage)?;
    entry.state().extension.precedes(lineage.leader_epoch).then(|| {
        let mut rewound = Entry { updates: u32::MAX, ..entry.clone() };
        rewound.current.state.truncate(end);
        rewound
    })
}

fn check_epochs(entry: Option<&Entry>, op: &Op) -> Result<(), Failure> {
    let check_leader = |entry: &Entry, epoch| match epoch != LeaderEpoch::NONE && epoch < entry.leader_epoch_max {
        true => Err(Failure::from(ErrorCode::FENCED_LEADER_EPOCH)),
        false => Ok(()),
    };
    let check_state = |epoch, is_stale| match epoch != ANY_STATE_EPOCH && is_stale {
        true => Err(Failure::from(ErrorCode::FENCED_STATE_EPOCH)),
        false => Ok(()),
    };
    match (op, entry) {
        (Op::Read { .. }, None) => Err(invalid("Cannot read share state before it is initialized.")),
        (Op::Write(_), None) => Err(invalid("Cannot write share state before it is initialized.")),
        (Op::Read { leader_epoch }, Some(entry)) => check_leader(entry, *leader_epoch),
        (Op::Write(delta), Some(entry)) => {
            check_leader(entry, delta.leader_epoch)?;
            // A higher epoch is stale too: it belongs to a deleted group with the same id.
            check_state(delta.state_epoch, delta.state_epoch != entry.state().state_epoch)
        }
        (Op::Initialize { state_epoch, .. } | Op::Delete(Some(state_epoch)), Some(entry)) => {
            check_state(*state_epoch, *state_epoch < entry.state().state_epoch)
        }
        (Op::Initialize { .. }, None) | (Op::Delete(_) | Op::Summarize, _) => Ok(()),
    }
}

/// Whether the state was created by an earlier copy of this request. Applying it again would discard the
/// acknowledgements since. Kafka resets offsets without a new epoch, so the epoch alone does not identify a request.
fn is_retry(entry: &Entry, state_epoch: i32, start_offset: Offset) -> bool {
    state_epoch != ANY_STATE_EPOCH
        && state_epoch == entry.state().state_epoch
        && (start_offset == UNINITIALIZED_OFFSET || Some(start_offset) == entry.initial_offset)
}

fn initial_state(state_epoch: i32, start_offset: Offset) -> State {
    State {
        state_epoch,
        leader_epoch: LeaderEpoch(0),
        start_offset,
        delivery_complete_count: if start_offset == UNINITIALIZED_OFFSET { UNKNOWN_COUNT } else { 0 },
        batches: Vec::new(),
        extension: Extension::default(),
    }
}

fn invalid(message: &'static str) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, message)
}
