//! What a restore changes in the positions of groups.
//!
//! Each partition is restored up to its own last upload, so a commit may be there while the output that it confirms is not.
//! Every partition has all records up to the restore point, so groups return to their positions of that time. A record that
//! was written after the point is called late.

use crate::machine::Record;
use std::ops::Range;
use types::{Offset, Text};

/// Where a group resumes in a copy of a partition with these offsets, given its position at a point up to which all copied
/// partitions are complete. Restores and mirror links share this rule.
///
/// The result is always within the log. Otherwise `auto.offset.reset=latest` would skip all copied records.
#[must_use]
pub fn resume_at(safe: Option<Offset>, offsets: &Range<Offset>) -> (CorrectionKind, Offset) {
    match safe {
        None => (CorrectionKind::Restarted, offsets.start),
        Some(safe) if safe > offsets.end => (CorrectionKind::Lowered, offsets.end),
        Some(safe) => (CorrectionKind::Rewound, safe.max(offsets.start)),
    }
}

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
