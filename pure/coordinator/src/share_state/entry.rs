//! The replayed state of one share partition.

use super::records::Snapshot;
use super::{State, UNINITIALIZED_OFFSET, batches};
use types::{LeaderEpoch, Offset};

#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The last snapshot with the later updates applied.
    pub current: Snapshot,
    /// The highest leader epoch so far. Unlike the one in the state, it outlasts a reset.
    pub leader_epoch_max: LeaderEpoch,
    /// The start offset in the first snapshot of this state epoch, if that snapshot was replayed.
    pub initial_offset: Option<Offset>,
    /// Updates since the last snapshot.
    pub updates: u32,
    /// The offset of the first record that this state depends on.
    pub log_offset: Offset,
}

impl Entry {
    pub fn new(mut snapshot: Snapshot, log_offset: Offset) -> Entry {
        let state = &mut snapshot.state;
        state.batches = batches::normalize(&state.batches, state.start_offset);
        let (leader_epoch_max, initial_offset) =
            (state.leader_epoch, (snapshot.epoch == 0).then_some(state.start_offset));
        Entry { leader_epoch_max, initial_offset, current: snapshot, updates: 0, log_offset }
    }

    pub fn replace(&mut self, snapshot: Snapshot, log_offset: Offset) {
        let mut next = Entry::new(snapshot, log_offset);
        next.leader_epoch_max = next.leader_epoch_max.max(self.leader_epoch_max);
        let is_reset = next.state().state_epoch != self.state().state_epoch;
        next.initial_offset = if is_reset { Some(next.state().start_offset) } else { self.initial_offset };
        *self = next;
    }

    pub fn state(&self) -> &State {
        &self.current.state
    }

    /// The state after an update.
    pub fn merged(&self, delta: &State) -> State {
        let state = self.state();
        let start_offset =
            if delta.start_offset == UNINITIALIZED_OFFSET { state.start_offset } else { delta.start_offset };
        State {
            state_epoch: state.state_epoch,
            leader_epoch: if delta.leader_epoch == LeaderEpoch::NONE { state.leader_epoch } else { delta.leader_epoch },
            start_offset,
            delivery_complete_count: delta.delivery_complete_count,
            batches: batches::merge(&state.batches, &batches::normalize(&delta.batches, start_offset), start_offset),
            extension: state.extension.merged(delta.extension),
        }
    }

    pub fn update(&mut self, delta: &State) {
        self.current.state = self.merged(delta);
        self.leader_epoch_max = self.leader_epoch_max.max(delta.leader_epoch);
        self.updates = self.updates.saturating_add(1);
    }
}
