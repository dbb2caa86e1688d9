//! Decides whether a survey believes a batch that begins above the end of the previous intact one.
//!
//! No checksum covers a base offset. A gap before a batch is harmless if compaction has left it, or if damaged batches hold its
//! offsets. Otherwise the base offset was raised, and the log would seem to have records that all other replicas lack.
//!
//! For example, a replicated log without compaction has an illegible header behind offset 9, and then a batch at 20. Nothing says
//! where its segment ends. If the next batches are at 21, 22 and 23, they confirm it (`ContinuedInOrder`). If it is the last
//! batch, the illegible bytes must be able to hold ten records (`FitsHole`).

/// One column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogKind {
    /// A false alarm would cost it records.
    OnlyReplica,
    /// Replicated, and gaps are normal in it.
    Compacted,
    /// Replicated, and not compacted now.
    Uncompacted,
}

/// What can be observed about the batch. Its segment is *bounded* if the next segment or the summary says where it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fact {
    /// No hole precedes it, an illegible header follows, and the next intact batch has some of its offsets or those of the gap.
    OverlappedBehindDamage,
    /// It ends at the summary's end offset and, in a replicated log, at its position.
    EndsAtSummary,
    Bounded,
    /// A legible header follows it.
    Followed,
    /// It is the first intact batch behind a hole.
    BehindHole,
    /// Its segment is bounded, and earlier gaps show that the topic was compacted once.
    BoundedBehindGaps,
    /// It is the last batch of a bounded segment, so the walk has compared it with that segment's end.
    EndsBoundedSegment,
    /// The next batches have higher offsets. Behind a hole that takes several, because one may have the same flipped bit.
    ContinuedInOrder,
    /// The hole before it is in its segment, and can hold the offsets of the gap. One in an earlier segment ends at this one's base offset.
    FitsHole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Intact,
    Damaged,
}

/// The first row whose cell is not empty and whose fact holds decides. If none does, the batch is damaged.
#[rustfmt::skip]
const RULES: [(Fact, [Option<Verdict>; 3]); 9] = {
    use Verdict::{Damaged, Intact};
    [
        //                              OnlyReplica   Compacted      Uncompacted
        (Fact::OverlappedBehindDamage, [None,         Some(Damaged), Some(Damaged)]),
        (Fact::EndsAtSummary,          [Some(Intact), Some(Intact),  Some(Intact)]),
        (Fact::Bounded,                [Some(Intact), Some(Intact),  None]),
        (Fact::Followed,               [Some(Intact), Some(Intact),  None]),
        (Fact::BehindHole,             [Some(Intact), Some(Intact),  None]),
        (Fact::BoundedBehindGaps,      [None,         None,          Some(Intact)]),
        (Fact::EndsBoundedSegment,     [None,         None,          Some(Intact)]),
        (Fact::ContinuedInOrder,       [None,         None,          Some(Intact)]),
        (Fact::FitsHole,               [None,         None,          Some(Intact)]),
    ]
};

impl LogKind {
    /// `holds` is called only for the rows that can decide, because it may read the file.
    pub fn verdict(self, mut holds: impl FnMut(Fact) -> bool) -> Verdict {
        RULES.iter().find_map(|(fact, row)| row[self as usize].filter(|_| holds(*fact))).unwrap_or(Verdict::Damaged)
    }
}
