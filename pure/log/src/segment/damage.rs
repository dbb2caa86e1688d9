//! The damaged ranges of a log that serves its other records. The files keep the damaged bytes, so that they can still
//! be restored. Scans step over them, and a read that reaches one fails. Each start derives the ranges from the files
//! again.
//!
//! The digests of a segment's blocks confirm its other batches (`block_check`). A segment that lacks them cannot get any while it is
//! damaged. So the list also keeps its [`Finding`], and the next inspection compares its own with that.

use crate::digest::add_to_digest;
use crate::disk::dyn_disk::DynFile;
use crate::epochs::KnownEpochs;
use crate::segment::Segment;
use crate::segment::list::Listed;
use crate::segment::scan::{Found, Scan};
use crate::segment::walk::Walk;
use std::ops::Range;
use types::Offset;

/// A segment with more damaged ranges counts as damaged throughout.
pub(crate) const RANGES_MAX: usize = 1_000;

#[derive(Debug)]
pub(crate) struct Damage {
    /// Ascending, and not empty.
    pub ranges: Vec<DamagedRange>,
    /// What the segment should hold.
    pub intact: Listed,
}

#[derive(Clone, Debug)]
pub(crate) struct DamagedRange {
    /// Empty if the file ends early or is missing.
    pub bytes: Range<u32>,
    pub offsets: Range<Offset>,
}

/// The state in which an inspection has left a damaged segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Located {
        /// Three sums over the batches whose headers are legible: of a hash of each position, of a hash of each base offset and leader
        /// epoch, and of the product of the two.
        sums: [u32; 3],
        /// One header no longer matches the sums.
        has_changed: bool,
        /// The start and the end of the bytes with batches that have a valid checksum, but whose offsets have been out of order.
        out_of_order: [u32; 2],
    },
    /// Any of its batches may be wrong. Further damage can hide that, so it holds until the whole segment is intact again.
    Unlocated,
}

const NO_BYTES: [u32; 2] = [u32::MAX, 0];

impl Finding {
    /// Inspects a segment that is still damaged. `walk` starts a walk at the beginning of the segment.
    ///
    /// If one header has changed, the third sum has changed by as much as the second, times the hash of that batch's position. So
    /// the sums show which batch it is. If a walk rejects that one anyway, all others are known to be unchanged.
    ///
    /// A batch with a wrong base offset seems to fit once the neighbor that contradicted it is damaged too. So no batch that was
    /// out of order may ever pass again, unless the sums show that its header is restored.
    pub(crate) fn of<'a>(walk: impl Fn() -> Walk<'a>, epochs: &KnownEpochs, earlier: Option<Finding>) -> Finding {
        if earlier == Some(Finding::Unlocated) {
            return Finding::Unlocated;
        }
        let damaged = walk().damaged_parts(epochs);
        let (current, found) = read_headers(&walk, &damaged);
        let (sums, known) = match earlier {
            // The sums can be compared only if the same headers are legible as before.
            Some(Finding::Located { sums, out_of_order, .. }) if sums[0] == current[0] && sums != current => {
                let [fields, product] = [1, 2].map(|at| current[at].wrapping_sub(sums[at]));
                let changed = walk().headers().find(|it| fields.wrapping_mul(position_hash(it.position)) == product);
                if !changed.is_some_and(|it| contains(&damaged, it.position)) {
                    return Finding::Unlocated;
                }
                (sums, out_of_order)
            }
            Some(Finding::Located { sums, has_changed: true, .. }) if sums == current => (sums, NO_BYTES),
            Some(Finding::Located { out_of_order, .. }) => (current, out_of_order),
            Some(Finding::Unlocated) | None => (current, NO_BYTES),
        };
        let [start, end] = [known[0].min(found[0]), known[1].max(found[1])];
        let passes_at = damaged.iter().fold(start, |at, bytes| if bytes.contains(&at) { bytes.end } else { at });
        let has_passed = passes_at < end.min(walk().length);
        types::mark!("misplaced-batch-fits-again", has_passed);
        if has_passed {
            return Finding::Unlocated;
        }
        Finding::Located { sums, has_changed: sums != current, out_of_order: [start, end] }
    }
}

/// The `sums` and the `out_of_order` bytes of a [`Finding`], as the file shows them now.
fn read_headers<'a>(walk: &impl Fn() -> Walk<'a>, damaged: &[Range<u32>]) -> ([u32; 3], [u32; 2]) {
    let (mut sums, mut out_of_order, mut after, mut reader) = ([0_u32; 3], NO_BYTES, Offset::ZERO, walk());
    for found @ Found { position, header } in walk().headers() {
        let fields = add_to_digest(0, &[position.into(), header.base_offset.0, header.leader_epoch.0.into()]);
        let terms = [position_hash(position), fields, fields.wrapping_mul(position_hash(position))];
        sums = std::array::from_fn(|at| sums[at].wrapping_add(terms[at]));
        // A batch outside the segment's offsets can never fit.
        if !reader.is_in_range(&header) {
            continue;
        }
        if contains(damaged, position) && reader.batch_at(position).is_ok() {
            let is_overlapped =
                reader.header_at(found.end()).is_ok_and(|it| it.header.base_offset < header.next_offset());
            if header.base_offset < after || is_overlapped {
                out_of_order = [out_of_order[0].min(position), found.end()];
            }
        }
        after = after.max(header.next_offset());
    }
    (sums, out_of_order)
}

/// It is odd, so that a product with it loses no bit of the other factor.
fn position_hash(position: u32) -> u32 {
    add_to_digest(0, &[position.into()]) | 1
}

/// `parts` are ascending.
fn contains(parts: &[Range<u32>], position: u32) -> bool {
    parts.get(parts.partition_point(|part| part.end <= position)).is_some_and(|part| part.contains(&position))
}

impl Segment {
    pub(crate) fn damaged(&self) -> &[DamagedRange] {
        self.damage.as_ref().map_or(&[], |damage| &damage.ranges)
    }

    /// The intact batches from `position` on.
    pub(crate) fn scan<'a>(&'a self, file: &'a DynFile, position: u32) -> Scan<'a> {
        Scan::new(file, position, self.bytes).skipping(self.damaged())
    }

    /// Where the run of intact batches at `position` ends.
    pub(crate) fn intact_end(&self, position: u32) -> u32 {
        self.damaged().iter().map(|range| range.bytes.start).find(|start| *start >= position).unwrap_or(self.bytes)
    }
}
