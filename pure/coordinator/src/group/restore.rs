//! Fits the committed offsets of classic, consumer and streams groups to a restore.

use super::records::{self, Key, OffsetVersion};
use super::state::Committed;
use crate::machine::{Corrupt, Record};
use crate::restore::{Correction, CorrectionKind, resume_at};
use std::collections::BTreeMap;
use std::ops::Range;
use types::{LeaderEpoch, Offset, PartitionIndex, Text};

/// The offsets in one partition of `__consumer_offsets`, by group, topic and partition.
#[derive(Clone, Debug, Default)]
pub struct RestoredOffsets(BTreeMap<(Text, Text, PartitionIndex), Commits>);

#[derive(Clone, Debug)]
struct Commits {
    latest: Committed,
    version: OffsetVersion,
    /// The commit at the restore point, or a late one that is lower, as after a reset.
    safe: Option<Committed>,
}

impl RestoredOffsets {
    pub fn replay(&mut self, record: &Record, is_late: bool) -> Result<(), Corrupt> {
        let Key::Offset { group, topic, partition } = records::read_key(&record.key)? else { return Ok(()) };
        let key = (group, topic, partition);
        let earlier = self.0.remove(&key).and_then(|it| it.safe);
        if let Some(value) = &record.value {
            let (latest, version) = (records::read_offset(value)?, OffsetVersion::of(value));
            let is_safe = !is_late || earlier.as_ref().is_some_and(|it| latest.offset < it.offset);
            self.0.insert(key, Commits { safe: if is_safe { Some(latest.clone()) } else { earlier }, latest, version });
        }
        Ok(())
    }

    /// Where each group resumes. `None` is the start of the partition.
    pub fn positions(&self) -> impl Iterator<Item = (&Text, PartitionIndex, Option<Offset>)> {
        self.0.iter().map(|((_, topic, partition), it)| (topic, *partition, it.safe.as_ref().map(|safe| safe.offset)))
    }

    /// `restored` returns the offsets of a partition, or `None` if it is not restored.
    pub fn corrections(&self, restored: impl Fn(&Text, PartitionIndex) -> Option<Range<Offset>>) -> Vec<Correction> {
        let mut corrections = Vec::new();
        for ((group, topic, partition), commits) in &self.0 {
            let change = match restored(topic, *partition) {
                Some(offsets) => commits.correct(&offsets).map(|(kind, committed)| {
                    (kind, records::offset(group, (topic, *partition), &committed, commits.version))
                }),
                // The partition is newer than the backup. The offset must not apply to one that is created in its place.
                None => commits
                    .safe
                    .is_none()
                    .then(|| (CorrectionKind::Rewound, records::offset_tombstone(group, topic, *partition))),
            };
            corrections.extend(change.map(|(kind, record)| Correction { group: group.clone(), kind, record }));
        }
        corrections
    }
}

impl Commits {
    fn correct(&self, offsets: &Range<Offset>) -> Option<(CorrectionKind, Committed)> {
        let (kind, offset) = resume_at(self.safe.as_ref().map(|safe| safe.offset), offsets);
        let safe = self.safe.clone().unwrap_or_else(|| Committed { metadata: Text::default(), ..self.latest.clone() });
        let committed = Committed { offset, leader_epoch: LeaderEpoch::NONE, ..safe };
        let Committed { offset, committed_at, expires_at, .. } = self.latest;
        // Some consumers keep a part of their progress in the metadata.
        let is_changed =
            committed.offset < offset || committed.offset == offset && committed.metadata != self.latest.metadata;
        is_changed.then_some((kind, Committed { committed_at, expires_at, ..committed }))
    }
}
