//! The decision tables of recovery. A row is an observation, and a column is the [`Certainty`] of the segment list: the same
//! difference between list and files is routine after a crash, and a loss after a clean shutdown.
//!
//! `audit` observes the [`Fact`]s and `symptoms` the [`Symptom`]s. Neither decides what they mean.

use Fails::{Always, IfListLacksSizes, IfRepairable, Never};

/// How far the segment list binds the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// The log was closed cleanly, and nothing has followed.
    Exact,
    /// The list is from a clean shutdown, as for `Exact`, but the log has no other copy and opens despite its damage
    /// (`run_despite_damage`). An earlier run may have opened it that way too, and appended until a crash.
    Closed,
    /// The log opens despite its damage, as for `Closed`, but the list is from the moment at which the running log
    /// failed, perhaps halfway through an operation (`Summary::interrupted`).
    Failed,
    /// Appends, truncation, retention and compaction may have followed.
    Outdated,
    /// The operator has accepted the loss of whatever is missing or damaged.
    LossAccepted,
}

/// One cell for each `Certainty`.
pub(crate) type Row<Cell> = [Cell; 5];

/// What can be observed about one segment that is listed, has a file, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fact {
    /// It is unlisted, and the unchanged segments around it leave no offsets for it.
    Unneeded,
    /// It is unlisted, and the batches of the unchanged segment before it reach past its base offset.
    Overlapped,
    /// Damage was found in it before, and it has the listed size.
    DamagedInPlace,
    /// Damage was found in it before, and it has another size than the listed one.
    DamagedResized,
    /// Damage was found in it before.
    Damaged,
    SameSize,
    /// It is sealed, and all its records are below the log start offset.
    Deleted,
    /// It has a file, and the list has no size for its offsets.
    Unsized,
    /// It is the listed active segment, and has not shrunk.
    Appended,
    /// It is missing, or has another size than the listed one.
    Resized,
    /// It is listed without a size, and is missing.
    Vanished,
    /// It is unlisted and empty.
    Empty,
    /// It is unlisted, and begins at or after the listed log end offset.
    Following,
    Any,
}

/// What recovery does with a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Loads it without a scan, except for the tail of the active one. Only its first batch is compared; a scrub compares its digest later.
    Unchanged,
    /// The `loader` checks that it ends where the next one begins, and cuts off what a crash has torn.
    Changed,
    /// Quarantines it, or deletes it if it is below the log start offset.
    Stale,
    /// Reads it completely (`inspection`). If it is damaged, the log is repaired or serves its other records.
    Suspect,
    /// Fails, because its size shows a loss.
    Lost,
    /// Fails, because the log had no such segment.
    Unexpected,
}

/// The first row whose fact holds and whose cell is not empty decides.
#[rustfmt::skip]
const SEGMENTS: [(Fact, Row<Option<Verdict>>); 14] = {
    use Verdict::{Changed, Lost, Stale, Suspect, Unchanged, Unexpected};
    [
        //                      Exact             Closed            Failed            Outdated         LossAccepted
        (Fact::Unneeded,       [Some(Stale),      Some(Stale),      None,             None,            None]),
        (Fact::Overlapped,     [None,             None,             Some(Stale),      Some(Stale),     Some(Stale)]),
        (Fact::DamagedInPlace, [Some(Suspect),    Some(Suspect),    Some(Suspect),    Some(Suspect),   Some(Suspect)]),
        (Fact::DamagedResized, [Some(Lost),       None,             None,             None,            None]),
        (Fact::Damaged,        [Some(Suspect),    Some(Suspect),    Some(Suspect),    Some(Suspect),   None]),
        (Fact::SameSize,       [Some(Unchanged),  Some(Unchanged),  Some(Unchanged),  Some(Unchanged), Some(Unchanged)]),
        (Fact::Deleted,        [Some(Changed),    Some(Changed),    Some(Changed),    None,            None]),
        (Fact::Unsized,        [Some(Changed),    Some(Changed),    Some(Changed),    None,            None]),
        (Fact::Appended,       [None,             Some(Changed),    Some(Changed),    None,            None]),
        (Fact::Resized,        [Some(Lost),       Some(Suspect),    Some(Suspect),    None,            None]),
        (Fact::Vanished,       [Some(Suspect),    Some(Suspect),    Some(Suspect),    None,            None]),
        (Fact::Empty,          [Some(Changed),    Some(Changed),    Some(Changed),    None,            None]),
        (Fact::Following,      [None,             None,             Some(Changed),    None,            None]),
        (Fact::Any,            [Some(Unexpected), Some(Unexpected), Some(Unexpected), Some(Changed),   Some(Changed)]),
    ]
};

/// A sign that the log as a whole has lost records, or has those of another log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// The first segment is gone, and nothing shows that retention deleted it.
    HeadMissing,
    /// The same in a topic without retention, whose first segment had records that must exist.
    RetainedHeadMissing,
    /// A segment has this verdict.
    Segment(Verdict),
    /// A segment that the list may not know has indexes, but no `.log` file.
    OrphanedIndexes,
    /// The log ends below the records that must exist.
    EndsEarly,
    /// The active segment has its listed size, but ends at another offset. No checksum covers the base offset of its last
    /// batch, and no later batch contradicts it.
    EndMoved,
    /// The log ends after the listed log end offset.
    EndsLate,
    /// A segment begins with another batch than the listed one.
    ForeignBatch,
    /// The committed records of the listed active segment take fewer bytes than they did.
    CommittedBytesMissing,
}

/// Whether a symptom makes recovery fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fails {
    Always,
    /// A false alarm costs a replicated log a repair, but would take an only replica offline.
    IfRepairable,
    /// Otherwise the verdicts cover it.
    IfListLacksSizes,
    Never,
}

/// The symptoms that the names and sizes of the files show. The first one is reported.
#[rustfmt::skip]
pub(crate) const BEFORE_LOADING: [(Symptom, Row<Fails>); 5] = [
    //                                       Exact             Closed            Failed        Outdated      LossAccepted
    (Symptom::HeadMissing,                  [IfRepairable,     Never,            Never,        IfRepairable, Never]),
    (Symptom::RetainedHeadMissing,          [Always,           Always,           Always,       Always,       Never]),
    (Symptom::Segment(Verdict::Lost),       [Always,           Always,           Always,       Always,       Never]),
    (Symptom::Segment(Verdict::Unexpected), [Always,           Always,           Always,       Always,       Never]),
    (Symptom::OrphanedIndexes,              [IfListLacksSizes, IfListLacksSizes, Never,        Always,       Never]),
];

/// The symptoms that the loaded segments show.
#[rustfmt::skip]
pub(crate) const AFTER_LOADING: [(Symptom, Row<Fails>); 5] = [
    //                                       Exact             Closed            Failed        Outdated      LossAccepted
    (Symptom::EndsEarly,                    [Always,           Always,           Always,       Always,       Never]),
    (Symptom::EndMoved,                     [IfRepairable,     Always,           Always,       IfRepairable, Never]),
    (Symptom::EndsLate,                     [Always,           Never,            Never,        Never,        Never]),
    (Symptom::ForeignBatch,                 [Always,           Always,           Always,       Always,       Never]),
    (Symptom::CommittedBytesMissing,        [IfRepairable,     Never,            Never,        IfRepairable, Never]),
];

/// Why a listed digest may still describe its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigestFact {
    /// After a crash that proves little: a compaction, or a truncation and new records, can keep the size.
    SameSize,
    /// The segment has at most grown, its listed records must exist, and the log was neither compacted nor truncated.
    NeverRewritten,
}

/// A digest is kept if any row says so. Otherwise the next scrub computes it again.
#[rustfmt::skip]
const DIGESTS: [(DigestFact, Row<bool>); 2] = [
    //                            Exact Closed Failed Outdated LossAccepted
    (DigestFact::SameSize,       [true, true,  true,  false,   false]),
    (DigestFact::NeverRewritten, [true, true,  true,  true,    true]),
];

impl Certainty {
    pub(crate) fn cell<Cell: Copy>(self, row: &Row<Cell>) -> Cell {
        row[self as usize]
    }

    /// `holds` is called only for the rows that can decide, because it may read a file.
    pub(crate) fn verdict(self, holds: impl Fn(Fact) -> bool) -> Verdict {
        let decided = SEGMENTS.iter().find_map(|(fact, row)| self.cell(row).filter(|_| holds(*fact)));
        decided.expect("the last row always decides")
    }

    pub(crate) fn keeps_digest(self, holds: impl Fn(DigestFact) -> bool) -> bool {
        DIGESTS.iter().any(|(fact, row)| self.cell(row) && holds(*fact))
    }
}

#[cfg(test)]
mod tests {
    use super::Certainty::{Closed, Exact, Failed, LossAccepted, Outdated};
    use super::*;

    #[test]
    fn no_combination_of_facts_hides_damage_or_blames_a_crash() {
        for bits in 0..1u32 << (SEGMENTS.len() - 1) {
            let holds = |fact| SEGMENTS.iter().position(|row| row.0 == fact).is_some_and(|at| bits >> at & 1 == 0);
            let is_stale = holds(Fact::Unneeded) || holds(Fact::Overlapped);
            for certainty in [Exact, Closed, Failed, Outdated, LossAccepted] {
                let verdict = certainty.verdict(holds);
                assert!(verdict != Verdict::Unchanged || holds(Fact::SameSize) && !holds(Fact::DamagedInPlace));
                assert!(verdict != Verdict::Stale || is_stale);
                if holds(Fact::Damaged) && certainty != LossAccepted {
                    assert!(matches!(verdict, Verdict::Stale | Verdict::Suspect | Verdict::Lost));
                }
                if matches!(certainty, Outdated | LossAccepted) {
                    assert!(!matches!(verdict, Verdict::Lost | Verdict::Unexpected));
                }
            }
        }
    }
}
