//! Fits the state of share partitions to a restore.

use super::entry::Entry;
use super::records::{self, Change, Snapshot};
use super::{Key, State, UNINITIALIZED_OFFSET};
use crate::machine::{Corrupt, Record};
use crate::restore::{Correction, CorrectionKind};
use std::collections::BTreeMap;
use types::{Offset, TopicPartition};

/// The share partitions in one partition of `__share_group_state`.
#[derive(Clone, Debug, Default)]
pub struct RestoredStates(BTreeMap<Key, States>);

#[derive(Clone, Debug)]
struct States {
    latest: Entry,
    /// The state at the restore point, unless the group began later, or was then reset to a lower offset. A leader stores
    /// the first start offset before it delivers a record.
    safe: State,
}

impl RestoredStates {
    pub fn replay(&mut self, record: &Record, is_late: bool) -> Result<(), Corrupt> {
        let Some((key, change)) = records::decode(&record.key, record.value.as_ref())? else { return Ok(()) };
        let (latest, earlier) = match (change, self.0.remove(&key)) {
            (Change::Snapshot(snapshot), earlier) => (Entry::new(snapshot, Offset::ZERO), earlier.map(|it| it.safe)),
            (Change::Update { delta, .. }, Some(States { mut latest, safe })) => {
                latest.update(&delta);
                (latest, Some(safe))
            }
            (Change::Update { .. }, None) | (Change::Tombstone, _) => return Ok(()),
        };
        let state = latest.state();
        let safe = match earlier {
            _ if !is_late => state.clone(),
            Some(safe) if safe.start_offset != UNINITIALIZED_OFFSET && safe.start_offset <= state.start_offset => safe,
            Some(_) | None => State { delivery_complete_count: 0, batches: Vec::new(), ..*state },
        };
        self.0.insert(key, States { latest, safe });
        Ok(())
    }

    /// Where each group resumes.
    pub fn positions(&self) -> impl Iterator<Item = (TopicPartition, Offset)> {
        self.0.iter().map(|(key, it)| (key.partition, it.safe.start_offset))
    }

    /// `end` returns `None` for a partition that is not restored.
    pub fn corrections(&self, end: impl Fn(TopicPartition) -> Option<Offset>) -> Vec<Correction> {
        let correct = |(key, states): (&Key, &States)| {
            let (kind, snapshot) = states.correct(end(key.partition)?)?;
            Some(Correction { group: key.group.clone(), kind, record: records::snapshot(key, &snapshot) })
        };
        self.0.iter().filter_map(correct).collect()
    }
}

impl States {
    /// Also removes all state from `end` on. New records would otherwise count as delivered.
    fn correct(&self, end: Offset) -> Option<(CorrectionKind, Snapshot)> {
        let latest = &self.latest.current;
        // The group coordinator may know the latest epochs.
        let State { state_epoch, leader_epoch, .. } = latest.state;
        let mut state = State { state_epoch, leader_epoch, ..self.safe.clone() };
        let is_ahead = state.start_offset > end || state.batches.iter().any(|batch| batch.last_offset >= end);
        if is_ahead {
            state.truncate(end);
        }
        let is_changed = (state.start_offset, &state.batches) != (latest.state.start_offset, &latest.state.batches);
        let kind = if is_ahead { CorrectionKind::Lowered } else { CorrectionKind::Rewound };
        is_changed.then(|| (kind, Snapshot { epoch: latest.epoch.saturating_add(1), state, ..*latest }))
    }
}
