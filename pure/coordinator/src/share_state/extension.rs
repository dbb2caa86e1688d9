//! Vltava's additions to the state of a share partition. They are tagged fields in records and RPCs, which Kafka and older
//! releases ignore and drop.

use bytes::{Buf, BufMut, Bytes};
use types::codec::TaggedFields;
use types::{LeaderEpoch, Offset};

const SAFE_DEFAULTS_TAG: u32 = 10_040;
const LINEAGE_TAG: u32 = 10_041;
const REWIND_TAG: u32 = 10_042;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extension {
    /// The group was created with Vltava's defaults instead of Kafka's. Only an initialization changes this.
    pub has_safe_defaults: bool,
    /// `None` if the last writer did not say.
    pub lineage: Option<Lineage>,
    /// In a write: the log has lost the records from this offset on, so their state is discarded first.
    pub rewind_to: Option<Offset>,
}

/// Identifies the log that a state's offsets refer to, as the leader epoch of a committed offset does (KIP-320). Of two
/// writes, the later one never has the lower value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lineage {
    /// The epoch of the leader that wrote the state.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the last record that it had in flight or completed, if it knew that.
    pub record_epoch: LeaderEpoch,
    /// The first offset of `record_epoch`.
    pub epoch_start_offset: Offset,
}

impl Extension {
    /// An extension with only this flag.
    #[must_use]
    pub fn of_group(has_safe_defaults: bool) -> Extension {
        Extension { has_safe_defaults, ..Extension::default() }
    }

    #[must_use]
    pub fn encode(&self) -> TaggedFields {
        let mut fields = TaggedFields::default();
        if self.has_safe_defaults {
            fields.push(SAFE_DEFAULTS_TAG, Bytes::new());
        }
        if let Some(lineage) = self.lineage {
            let mut value = Vec::with_capacity(16);
            value.put_i32(lineage.leader_epoch.0);
            value.put_i32(lineage.record_epoch.0);
            value.put_i64(lineage.epoch_start_offset.0);
            fields.push(LINEAGE_TAG, value.into());
        }
        if let Some(offset) = self.rewind_to {
            fields.push(REWIND_TAG, Bytes::copy_from_slice(&offset.0.to_be_bytes()));
        }
        fields
    }

    /// A field of another size counts as absent.
    #[must_use]
    pub fn decode(fields: &TaggedFields) -> Extension {
        let sized = |tag, bytes: usize| fields.get(tag).map(|value| &value[..]).filter(|value| value.len() == bytes);
        Extension {
            has_safe_defaults: fields.get(SAFE_DEFAULTS_TAG).is_some(),
            lineage: sized(LINEAGE_TAG, 16).map(|mut value| Lineage {
                leader_epoch: LeaderEpoch(value.get_i32()),
                record_epoch: LeaderEpoch(value.get_i32()),
                epoch_start_offset: Offset(value.get_i64()),
            }),
            rewind_to: sized(REWIND_TAG, 8).map(|mut value| Offset(value.get_i64())).filter(|it| *it >= Offset::ZERO),
        }
    }

    /// The stored extension after a write, which may have been overtaken by a later one.
    pub(super) fn merged(self, write: Extension) -> Extension {
        Extension { lineage: write.lineage.and(write.lineage.max(self.lineage)), rewind_to: None, ..self }
    }

    /// Whether the state was last written before this leader epoch. A leader rewinds only with its first write, so a late copy
    /// of that write cannot undo the acknowledgements since.
    #[must_use]
    pub fn precedes(&self, leader_epoch: LeaderEpoch) -> bool {
        self.lineage.is_none_or(|lineage| lineage.leader_epoch < leader_epoch)
    }
}
