//! Compares a damaged segment with the digests of its blocks, for a log that has no other copy and serves the rest.
//!
//! No checksum covers a base offset, and order proves little beside damage: if offsets 6 and 8 to 24 are damaged, a flipped bit can
//! move the batch at 7 to 23. So a batch is served only if the digest of its block matches. That digest covers the headers of the
//! damaged batches too, but those are usually legible, or have one wrong field that their surroundings supply.
//!
//! | The block | Damaged |
//! |---|---|
//! | Matches, once up to two fields in the headers of its damaged batches are corrected | Only those batches |
//! | Does not match, as after a flip that keeps the order, a lost sector or a truncation | The whole block |
//!
//! The file of blocks may be stale, so it counts only up to an entry that the segment list or the batches confirm. What follows
//! is one block, which the listed digest ends. If that is oversized and has visible damage, only a `Finding` judges its batches.

use crate::digest::fingerprint;
use crate::segment::blocks::ends_block;
use crate::segment::damage::RANGES_MAX;
use crate::segment::list::{CHANGED, Digest};
use crate::segment::walk::{PLAUSIBLE_BYTES_MAX, Part, Place, Rejected, Walk};
use record::{HEADER_BYTES, Header, Invalid};
use std::ops::Range;
use types::Offset;

/// Each correction that is tried lets a wrong block pass with a probability of 2⁻³¹.
const ATTEMPTS_MAX: usize = 2048;

/// What the digests show about a segment.
#[derive(Debug, Default)]
pub(crate) struct BlockCheck {
    /// Ascending. All other batches before `end` are those that were written.
    pub rejected: Vec<Rejected>,
    end: u32,
}

enum Outcome {
    /// With its damaged batches.
    Matches(Vec<Rejected>),
    /// With its first visible damage.
    Differs(Option<String>),
    /// Compaction has rewritten the segment since it was listed.
    Incomparable,
}

impl BlockCheck {
    /// `walk` is at the start of the segment, `ends` are from its file of blocks, and `listed` is from the segment list.
    pub(crate) fn run(walk: Walk<'_>, mut ends: Vec<Digest>, listed: Digest) -> BlockCheck {
        let is_current = ends.contains(&listed);
        ends.retain(|end| end.bytes < listed.bytes);
        ends.extend((listed.bytes > 0).then_some(listed));
        let mut reader = Reader { length: walk.length, listed, walk };
        let (mut rejected, mut start) = (Vec::new(), Digest::default());
        let mut confirmed = (start, reader.walk.place);
        for end in ends {
            match reader.compare(start, end) {
                Outcome::Matches(damaged) => {
                    rejected.extend(damaged);
                    confirmed = (end, reader.walk.place);
                }
                Outcome::Differs(why) => rejected.extend(reader.reject(start.bytes..end.bytes, why)),
                Outcome::Incomparable => return BlockCheck::default(),
            }
            start = end;
        }
        if is_current || confirmed.0 == start {
            return BlockCheck { rejected, end: listed.bytes };
        }
        (start, reader.walk.place) = confirmed;
        rejected.retain(|it| it.bytes.start < start.bytes);
        match reader.compare(start, listed) {
            Outcome::Matches(damaged) => rejected.extend(damaged),
            Outcome::Differs(why) if !ends_block(start, listed) => {
                rejected.extend(reader.reject(start.bytes..listed.bytes, why));
            }
            // The segment and its file of blocks may both be an older version.
            Outcome::Differs(None) => rejected = Vec::from_iter(reader.reject(0..listed.bytes, None)),
            Outcome::Differs(Some(_)) | Outcome::Incomparable => return BlockCheck { rejected, end: start.bytes },
        }
        BlockCheck { rejected, end: listed.bytes }
    }

    /// Whether it has located all damage in a file of this length.
    pub(crate) fn is_complete(&self, length: u32) -> bool {
        self.end >= length && self.rejected.len() < RANGES_MAX
    }
}

struct Reader<'a> {
    /// It has passed only confirmed batches, so a wrong one cannot put those of later blocks out of order.
    walk: Walk<'a>,
    length: u32,
    listed: Digest,
}

/// The digest of a block's headers as they are stored, and the changes to it that correcting one field would make.
#[derive(Default)]
struct Sum {
    stored: u32,
    corrections: Vec<u32>,
}

impl Reader<'_> {
    fn compare(&mut self, start: Digest, end: Digest) -> Outcome {
        if end.bytes > self.length {
            return Outcome::Differs(Some(format!(
                "the file has {} bytes instead of {}",
                self.length, self.listed.bytes
            )));
        }
        let begin = Place { position: start.bytes, ..self.walk.place };
        (self.walk.place, self.walk.length) = (begin, end.bytes);
        let (mut sum, mut damaged, mut previous) = (Sum::default(), Vec::new(), begin);
        while let Some(part) = self.walk.next() {
            match part {
                Part::Intact(found) if fingerprint(&found.header).is_none() && !self.listed.has_rewritten_batch() => {
                    return Outcome::Incomparable;
                }
                Part::Intact(found) => {
                    sum.stored = sum.stored.wrapping_add(Digest::term(found.end(), &found.header));
                    previous = self.walk.place;
                }
                Part::Damaged { bytes, why } => {
                    while previous.position < bytes.end {
                        previous = self.add_damaged(&mut sum, previous, bytes.end);
                    }
                    damaged.push(Rejected { bytes, why });
                }
            }
        }
        if sum.can_reach(end.since(start)) {
            return Outcome::Matches(damaged);
        }
        self.walk.place = begin;
        Outcome::Differs(damaged.into_iter().next().map(|it| it.why))
    }

    /// Adds the damaged batch at `place`, which ends at `limit` unless its length leads to another header. Returns the place behind it.
    fn add_damaged(&mut self, sum: &mut Sum, place: Place, limit: u32) -> Place {
        let Some(header) = self.walk.damaged_header_at(place.position) else {
            return Place { position: limit, ..place };
        };
        let size = (header.batch_length > 0).then(|| header.size_bytes()).filter(|size| *size >= HEADER_BYTES);
        let claimed = size.and_then(|size| place.position.checked_add(size.try_into().ok()?));
        let is_header = |at: &u32| *at < limit && self.walk.damaged_header_at(*at).is_some_and(|it| it.magic == 2);
        let end = claimed.filter(is_header).unwrap_or(limit);
        let term = Digest::term(end, &header);
        sum.stored = sum.stored.wrapping_add(term);
        let changes = self.alternatives(header, place, end).map(|it| Digest::term(end, &it).wrapping_sub(term));
        for change in changes {
            if change != 0 && sum.corrections.len() < ATTEMPTS_MAX && !sum.corrections.contains(&change) {
                sum.corrections.push(change);
            }
        }
        let after = Offset(place.after.0.saturating_add(i64::from(header.last_offset_delta) + 1));
        Place { position: end, after, ..place }
    }

    /// What `header` may have been, if one of its fields is wrong. Its batch reaches from `place` to `end`.
    fn alternatives(&mut self, header: Header, place: Place, end: u32) -> impl Iterator<Item = Header> + use<> {
        let size = (end - place.position) as usize;
        let checked = (size <= PLAUSIBLE_BYTES_MAX).then(|| record::check_crc(self.walk.read(place.position, size)));
        let crc = if let Some(Err(Invalid::BadCrc { computed, .. })) = checked { computed } else { header.crc };
        // Behind a gap, only the damaged field itself shows where the batch began.
        let (bits, offsets) = (if matches!(checked, Some(Ok(()))) { 0..i64::BITS } else { 0..0 }, self.walk.offsets());
        let flipped = bits.map(move |bit| Offset(header.base_offset.0 ^ 1 << bit));
        let bases = flipped.filter(move |base| offsets.contains(base)).chain([place.after]);
        let next = self.walk.damaged_header_at(end).map(|it| it.leader_epoch);
        let epochs = [Some(place.epoch), next, self.walk.epoch_at(header.base_offset)].into_iter().flatten();
        let bases = bases.map(move |base_offset| Header { base_offset, ..header });
        bases.chain(epochs.map(move |leader_epoch| Header { leader_epoch, ..header })).chain([Header { crc, ..header }])
    }

    /// `None` if the file has none of these bytes.
    fn reject(&self, bytes: Range<u32>, why: Option<String>) -> Option<Rejected> {
        let why = why.map_or(CHANGED.to_owned(), |why| format!("{why}, so no digest confirms the batches around it"));
        Some(Rejected { bytes: bytes.start..bytes.end.min(self.length), why }).filter(|it| !it.bytes.is_empty())
    }
}

impl Sum {
    /// Whether at most two corrections turn it into `expected`.
    fn can_reach(&self, expected: u32) -> bool {
        let all = &self.corrections;
        let pairs = all.iter().enumerate().flat_map(|(at, it)| all[..at].iter().map(|other| it.wrapping_add(*other)));
        let changes = [0].into_iter().chain(all.iter().copied()).chain(pairs);
        changes.take(ATTEMPTS_MAX).any(|change| self.stored.wrapping_add(change) == expected)
    }
}
