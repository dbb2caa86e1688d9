//! Compares a survey's holes with the sizes in the segment list.
//!
//! Whole batches that are cut out of a compacted segment leave no damaged bytes, and look like one more gap. Only the size shows
//! them, and it does not say where they were. Such a log cannot be patched, and is copied again.

use crate::recovery::audit::Audit;
use crate::repair::hole::Hole;
use crate::repair::survey::Survey;
use crate::segment::list::SegmentList;
use types::Offset;

/// A sign that records are lost at unknown offsets.
#[derive(Clone, Copy)]
enum Sign {
    /// Damaged bytes lie between consecutive offsets, and the file has not grown by as much. So a base offset or the name of a
    /// segment is wrong.
    MisplacedHole,
    /// A segment with gaps has shrunk, and no hole explains that.
    ShrunkAmongGaps,
    /// Any size has changed, although the log has its listed end and no hole at the end of a file.
    Resized,
}

/// Which segment lists make a sign count.
#[derive(Clone, Copy)]
enum Needs {
    AnyList,
    /// No compaction can have followed it.
    ComparableList,
    /// It was taken when the log failed, and the log has not changed since.
    ListOfFailure,
}

const UNLOCATED_DAMAGE: [(Sign, Needs); 3] = [
    (Sign::MisplacedHole, Needs::AnyList),
    (Sign::ShrunkAmongGaps, Needs::ComparableList),
    (Sign::Resized, Needs::ListOfFailure),
];

impl Survey {
    /// Notes how many bytes each hole has lost, and whether there are losses that no hole explains.
    pub(super) fn compare_sizes(&mut self, audit: &Audit) {
        if self.has(Needs::ComparableList, audit) || audit.resized().count() == 1 {
            for hole in self.holes.iter_mut().filter(|hole| hole.is_at_end) {
                hole.lost_bytes = (-audit.growth(hole.segment..hole.offsets.end)).try_into().unwrap_or(0);
            }
        }
        self.has_unlocated_damage |=
            UNLOCATED_DAMAGE.iter().any(|(sign, needs)| self.has(*needs, audit) && self.shows(*sign, audit));
    }

    /// The list for the recovery that follows the repair. It counts as one of a failure, so another survey would take any changed
    /// size for damage. It therefore lacks the sizes that the repair has changed, or retention and compaction before a crash.
    #[must_use]
    pub fn repaired_list(&self, list: SegmentList) -> SegmentList {
        types::mark!("repair-after-outdated-list", self.tail.is_none() && !self.outdated_sizes.is_empty());
        let mut list = list.repaired();
        let outdated = list.0.iter_mut().filter(|it| self.outdated_sizes.binary_search(&it.base).is_ok());
        outdated.for_each(|listed| listed.bytes = None);
        list
    }

    fn has(&self, needs: Needs, audit: &Audit) -> bool {
        match needs {
            Needs::AnyList => true,
            Needs::ComparableList => audit.evidence.is_final || !self.is_compacted,
            Needs::ListOfFailure => audit.summary().is_some_and(|summary| summary.is_interrupted),
        }
    }

    fn shows(&self, sign: Sign, audit: &Audit) -> bool {
        match sign {
            Sign::MisplacedHole => self.holes.iter().any(|hole| self.is_misplaced(hole, audit)),
            Sign::ShrunkAmongGaps => {
                let mut retained = audit.resized().filter(|it| it.end > self.start && audit.exists(it.base));
                retained.any(|it| audit.growth(it.base..it.base.next()) < 0 && self.has_only_gaps_in(it.base))
            }
            Sign::Resized => {
                let ends_early = self.tail.is_some() || audit.summary().is_some_and(|summary| self.end < summary.end);
                let is_explained = ends_early || self.holes.iter().any(|hole| hole.is_at_end);
                !is_explained && changed_sizes(audit).next().is_some()
            }
        }
    }

    fn is_misplaced(&self, hole: &Hole, audit: &Audit) -> bool {
        let growth = audit.growth(hole.segment..hole.segment.next());
        let was_added = !hole.bytes.is_empty() && growth == i64::from(hole.bytes.end - hole.bytes.start);
        hole.offsets.is_empty() && hole.offsets.end >= self.start && !was_added
    }

    /// Whether nothing but a gap can explain that the segment at `base` has shrunk.
    fn has_only_gaps_in(&self, base: Offset) -> bool {
        self.compacted_to > base
            && self.holes.iter().all(|hole| hole.segment != base || !hole.is_at_end)
            && self.tail.as_ref().is_none_or(|tail| tail.segment > base)
    }
}

/// The base offsets of the segments whose listed size has changed, other than by appends.
pub(super) fn changed_sizes(audit: &Audit) -> impl Iterator<Item = Offset> {
    let shrunk = audit.list.0.last().filter(|_| audit.has_active_shrunk());
    audit.resized().chain(shrunk).filter(|it| it.bytes.is_some()).map(|it| it.base)
}
