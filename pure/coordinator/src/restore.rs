//! What a restore changes in the positions of groups.
//!
//! Each partition is restored up to its own last upload, so a commit may be there while the output that it confirms is not.
//! Every partition has all records up to the restore point, so groups return to their positions of that time. A record that
//! was written after the point is called late.

use crate::machine::Record;
use types::Text;

/// A record to append to the coordinator's partition.
#[derive(Clone, Debug)]
pub struct Correction {
    pub group: Text,
    pub kind: CorrectionKind,
    pub record: Record,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorrectionKind {
    /// The position returns to the restore point.
    Rewound,
    /// No offset is known for the restore point, so the group reads the partition from its start.
    Restarted,
    /// The position was beyond the end of the partition, so the group would skip the next records.
    Lowered,
}
