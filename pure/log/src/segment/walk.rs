//! Walks a segment file past the page cache, and tells intact batches from damaged bytes. Scrubs, the inspection at startup, and
//! both sides of a repair classify batches here.
//!
//! | Finding | Damaged |
//! |---|---|
//! | A header or length is invalid, a CRC does not match, or a sector cannot be read | up to the next intact batch |
//! | A base offset or leader epoch does not fit the neighbors or the epoch checkpoint | that batch, or both if either may be wrong |
//! | Every batch passes, but their digest is not the listed one | the whole segment |
//! | The caller has compared the blocks with their digests (`block_check`) | also what that has rejected |

use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use crate::epochs::{Epochs, KnownEpochs, unexpected_epoch};
use crate::segment::fingerprints::Head;
use crate::segment::list::Digest;
use crate::segment::order;
use crate::segment::scan::Found;
use record::{HEADER_BYTES, Header};
use std::collections::VecDeque;
use std::ops::Range;
use types::{LeaderEpoch, Offset};

const WINDOW_BYTES: usize = 1 << 20;
/// A longer batch is read only if it ends at another header or at the end of the file, because its length may be damaged.
pub(crate) const PLAUSIBLE_BYTES_MAX: usize = 8 << 20;
/// So many batches behind a gap or a new epoch are compared with it, because the nearest may have wrong headers too.
const LOOKAHEAD: usize = 3;
/// More than any codec achieves, because each record has another offset delta.
const RECORDS_PER_BYTE_MAX: usize = 16;

/// How many checksums of damaged batches are remembered for each hole.
const CRCS_MAX: usize = 32;

/// A position between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub position: u32,
    /// The offset after the last intact batch, and its epoch.
    pub after: Offset,
    pub epoch: LeaderEpoch,
    /// That of the batches before the first damage, other than a base offset that their neighbors correct.
    pub digest: Digest,
}

impl Place {
    pub fn start_of(base: Offset) -> Place {
        Place { position: 0, after: base, epoch: LeaderEpoch::NONE, digest: Digest::default() }
    }
}

pub(crate) enum Part {
    Intact(Found),
    Damaged { bytes: Range<u32>, why: String },
}

/// Bytes that count as damaged, whatever a walk finds in them.
#[derive(Debug)]
pub(crate) struct Rejected {
    pub bytes: Range<u32>,
    pub why: String,
}

/// What the headers in damaged bytes say. No checksum confirms it.
#[derive(Default)]
pub(crate) struct Claimed {
    /// Absent if its checksum matches. Its base offset or epoch is then what is wrong, or a lost write has brought it back.
    pub last: Option<Found>,
    pub records: i64,
    /// The checksum fields of the last headers, including illegible ones that follow another or have only one wrong field.
    pub crcs: VecDeque<u32>,
    /// Those that belong to none of the headers.
    illegible_bytes: usize,
}

impl Claimed {
    /// Whether the headers reach beyond `offsets` by at most `excess_max`, going by all their record counts or by the last one's offsets.
    pub fn exceeds(&self, offsets: Range<Offset>, excess_max: i64) -> bool {
        let is_excess = |excess: i64| (1..=excess_max).contains(&excess);
        let by_count = is_excess(self.records - offsets.end.minus(offsets.start));
        // A damaged base offset can have any value.
        let last = self.last.map(|it| it.header).filter(|it| (offsets.start..=offsets.end).contains(&it.base_offset));
        let by_last = last.is_some_and(|it| is_excess(it.next_offset().minus(offsets.end)));
        by_count || by_last
    }
}

pub(crate) struct Walk<'a> {
    file: &'a DynFile,
    pub length: u32,
    /// No batch of the segment reaches this offset.
    limit: Offset,
    epochs: &'a Epochs,
    expected: Digest,
    rejected: &'a [Rejected],
    pub place: Place,
    buffer: Vec<u8>,
    buffer_at: u32,
}

impl<'a> Walk<'a> {
    pub fn new(file: &'a DynFile, length: u32, limit: Offset, epochs: &'a Epochs, place: Place) -> Walk<'a> {
        Walk {
            file,
            length,
            limit,
            epochs,
            expected: Digest::default(),
            rejected: &[],
            place,
            buffer: Vec::new(),
            buffer_at: 0,
        }
    }

    /// A mismatch is reported as damage from position 0, which overrules the batches that were reported intact.
    pub fn expecting(self, expected: Digest) -> Walk<'a> {
        Walk { expected, ..self }
    }

    /// `rejected` is ascending.
    pub fn rejecting(self, rejected: &'a [Rejected]) -> Walk<'a> {
        Walk { rejected, ..self }
    }

    /// That mismatch is explained by damage that the caller has found.
    pub fn ignore_digest(&mut self) {
        self.expected = Digest::default();
    }

    /// As `next`, which accepts a wrong epoch that several batches share.
    pub fn next_known(&mut self, epochs: &KnownEpochs) -> Option<Part> {
        Some(match self.next()? {
            Part::Intact(found) if let Err(why) = epochs.check(&found.header) => {
                self.ignore_digest();
                Part::Damaged { bytes: found.position..found.end(), why }
            }
            part => part,
        })
    }

    pub fn next(&mut self) -> Option<Part> {
        let position = self.place.position;
        if position >= self.length {
            return None;
        }
        let rejected = self.rejected.get(self.rejected.partition_point(|it| it.bytes.end <= position));
        if let Some(Rejected { bytes, why }) = rejected.filter(|it| it.bytes.contains(&position)) {
            self.place.position = bytes.end;
            return Some(Part::Damaged { bytes: position..bytes.end, why: why.clone() });
        }
        let checked = match self.batch_at(position) {
            Ok(found) => self.check_neighbors(&found).map(|()| found),
            Err(why) => Err((self.next_intact(position), why)),
        };
        Some(match checked {
            Ok(found) => {
                let (after, epoch) = (found.header.next_offset(), found.header.leader_epoch);
                self.place = Place { position: found.end(), after, epoch, ..self.place };
                if let Err(why) = self.place.digest.extend_to(self.expected, position, &found.header) {
                    self.place.position = self.length;
                    return Some(Part::Damaged { bytes: 0..self.length, why });
                }
                Part::Intact(found)
            }
            Err((end, why)) => {
                self.place.position = end;
                Part::Damaged { bytes: position..end, why }
            }
        })
    }

    /// The batches whose length is confirmed, by their checksum or by what follows. They may be damaged, or out of order.
    pub fn headers(mut self) -> impl Iterator<Item = Found> {
        std::iter::from_fn(move || {
            let position = self.place.position;
            let is_chained =
                self.header_at(position).is_ok_and(|it| self.ends_with(&it) || self.parse(it.end()).is_ok());
            let next =
                if is_chained || self.batch_at(position).is_ok() { position } else { self.next_intact(position) };
            self.header_at(next).ok().inspect(|found| self.place.position = found.end())
        })
    }

    /// The bytes of all damaged parts.
    pub fn damaged_parts(mut self, epochs: &KnownEpochs) -> Vec<Range<u32>> {
        let parts = std::iter::from_fn(|| self.next_known(epochs));
        parts.filter_map(|part| if let Part::Damaged { bytes, .. } = part { Some(bytes) } else { None }).collect()
    }

    /// The batch at `position`, if it is complete and its checksum matches.
    pub fn batch_at(&mut self, position: u32) -> Result<Found, String> {
        let found = self.header_at(position)?;
        if found.header.size_bytes() > PLAUSIBLE_BYTES_MAX
            && !self.ends_with(&found)
            && self.parse(found.end()).is_err()
        {
            return Err("the length of a batch is implausible".to_owned());
        }
        if !record::crc_matches(self.bytes_of(&found)) {
            return Err(format!("the checksum of the batch at offset {} does not match", found.header.base_offset));
        }
        Ok(found)
    }

    /// Whether the next batches have higher offsets. With `needs_all`, all `LOOKAHEAD` of them must exist. Otherwise the end of
    /// the file is enough, or one that follows without a gap, unless a later one shows that it has the same flipped bit.
    pub fn continues_in_order(&mut self, found: &Found, needs_all: bool) -> bool {
        let (mut position, mut end, mut is_joined) = (found.end(), found.header.next_offset(), false);
        for _ in 0..LOOKAHEAD {
            let Ok(next) = self.header_at(position) else { return is_joined || !needs_all && position == self.length };
            is_joined |= next.header.base_offset == end && !needs_all;
            if next.header.base_offset < end || !self.is_in_range(&next.header) {
                return is_joined && next.header.base_offset >= found.header.base_offset;
            }
            (position, end) = (next.end(), next.header.next_offset());
        }
        true
    }

    /// Whether the damaged `bytes` can hold the offsets from `after` to the batch `found`, in a log that compaction has not
    /// changed. Illegible bytes could hold almost any number, so they count only if the next intact batch does not have those offsets.
    pub fn can_hold(&mut self, bytes: Range<u32>, after: Offset, found: &Found) -> bool {
        let (claimed, base) = (self.claimed(bytes), found.header.base_offset);
        // A record may contain a batch, so there can be more records than offsets.
        let unexplained = usize::try_from(base.minus(after) - claimed.records).unwrap_or(0);
        // A damaged base offset could overflow if it were added to.
        let ends_there = |last: Found| last.header.base_offset == base.plus(-i64::from(last.header.record_count));
        if unexplained == 0 || claimed.last.is_some_and(ends_there) {
            return true;
        }
        unexplained <= claimed.illegible_bytes.saturating_mul(RECORDS_PER_BYTE_MAX) && !self.is_overlapped(found, after)
    }

    /// Whether the next intact batch, behind any damage, begins between `after` and the end of `found`.
    pub fn is_overlapped(&mut self, found: &Found, after: Offset) -> bool {
        let reached = std::mem::replace(&mut self.place.after, after);
        let next = self.intact_from(found.end());
        self.place.after = reached;
        // No header follows a batch that a record contains.
        next.is_some_and(|next| {
            next.header.base_offset < found.header.next_offset()
                && (self.ends_with(&next) || self.parse(next.end()).is_ok())
        })
    }

    pub fn ends_with(&self, found: &Found) -> bool {
        found.end() == self.length
    }

    /// It recognizes only the headers whose record count fits their offsets.
    pub fn claimed(&mut self, bytes: Range<u32>) -> Claimed {
        let (mut claimed, mut covered_to) = (Claimed::default(), bytes.start as usize);
        // Record bytes can pass for an illegible header, so such guesses must not displace the other checksums.
        let (mut next_header, mut guesses) = (covered_to, VecDeque::new());
        for position in bytes.clone() {
            let Some(header) = self.damaged_header_at(position) else { break };
            let has_count = header.record_count > 0 && !header.lacks_records();
            let is_legible = has_count && Header::parse_lenient(self.read(position, HEADER_BYTES)).is_ok();
            let fits = header.batch_length > 0
                && (HEADER_BYTES..=(bytes.end - position) as usize).contains(&header.size_bytes());
            let fields = [header.magic == 2, has_count, fits, (Offset::ZERO..self.limit).contains(&header.base_offset)];
            let has_one_wrong_field = fields.into_iter().filter(|is_plausible| !is_plausible).count() == 1;
            let is_guess = !is_legible && position as usize != covered_to;
            if !is_guess || has_one_wrong_field || position as usize == next_header {
                types::mark!("illegible-header-behind-another", is_guess);
                let crcs = if is_guess { &mut guesses } else { &mut claimed.crcs };
                crcs.drain(..crcs.len().saturating_sub(CRCS_MAX - 1));
                crcs.push_back(header.crc);
                next_header = if fits { position as usize + header.size_bytes() } else { next_header };
            }
            if !is_legible {
                continue;
            }
            claimed.illegible_bytes += self.illegible_bytes(claimed.last, covered_to, position);
            claimed.records += i64::from(header.record_count);
            (claimed.last, covered_to) = (Some(Found { position, header }), position as usize + header.size_bytes());
        }
        claimed.crcs.extend(guesses);
        claimed.illegible_bytes += self.illegible_bytes(claimed.last, covered_to, bytes.end);
        claimed.last = claimed.last.filter(|last| self.batch_at(last.position).is_err());
        claimed
    }

    /// How many bytes lie between `covered_to` and `end`, unless its checksum shows that `last` has them, and a wrong length.
    fn illegible_bytes(&mut self, last: Option<Found>, covered_to: usize, end: u32) -> usize {
        let bytes = (end as usize).saturating_sub(covered_to);
        let is_whole = |last: Found| {
            let size = (end - last.position) as usize;
            (HEADER_BYTES..=PLAUSIBLE_BYTES_MAX).contains(&size) && record::crc_matches(self.read(last.position, size))
        };
        let is_shortened = bytes > 0 && last.is_some_and(is_whole);
        types::mark!("checksum-corrects-a-length", is_shortened);
        if is_shortened { 0 } else { bytes }
    }

    /// That of the segment at `base`, as far as its batches are intact.
    pub fn head(&mut self, base: Offset) -> Head {
        Head::collect(base, |position| self.batch_at(position).ok())
    }

    pub fn bytes_of(&mut self, found: &Found) -> &[u8] {
        self.read(found.position, found.header.size_bytes())
    }

    fn parse(&mut self, position: u32) -> Result<Header, String> {
        Header::parse(self.read(position, HEADER_BYTES)).map_err(|why| why.to_string())
    }

    pub fn header_at(&mut self, position: u32) -> Result<Found, String> {
        let header = self.parse(position)?;
        if header.size_bytes() > (self.length - position) as usize {
            return Err("a batch extends beyond the end of the file".to_owned());
        }
        Ok(Found { position, header })
    }

    /// The fields at `position`, whatever their values.
    pub fn damaged_header_at(&mut self, position: u32) -> Option<Header> {
        Header::parse_damaged(self.read(position, HEADER_BYTES))
    }

    /// Fails with the end of the damaged bytes.
    fn check_neighbors(&mut self, found: &Found) -> Result<(), (u32, String)> {
        let (header, after) = (&found.header, self.place.after);
        let misplaced = || order::misplaced(header);
        if !self.is_in_range(header) {
            return Err((found.end(), misplaced()));
        }
        let epoch = header.leader_epoch;
        let is_unexpected = self.epochs.contradicts(header.base_offset, epoch)
            && !(epoch == self.place.epoch && self.epochs.contradicts(after.plus(-1), epoch));
        if header.base_offset == after && epoch == self.place.epoch && !is_unexpected {
            return Ok(());
        }
        // No checkpoint lists such an epoch, so nothing else may contradict it.
        if epoch < LeaderEpoch::NONE {
            return Err((found.end(), unexpected_epoch(header.base_offset, epoch)));
        }
        let next = self.header_at(found.end()).ok();
        let overlaps = |next: &Found| (after..header.next_offset()).contains(&next.header.base_offset);
        if let Some(next) = next.filter(|next| header.base_offset > after && overlaps(next)) {
            // After compaction, either of the two may be the wrong one.
            let fills_gap = next.header.base_offset.minus(after) == header.next_offset().minus(header.base_offset);
            if fills_gap {
                // A gap of this batch's size may also be compaction's. The digest shows that, because it then does not match.
                self.place.digest.extend(found.position, &Header { base_offset: after, ..*header });
            }
            return Err((if fills_gap { found.end() } else { next.end() }, misplaced()));
        }
        // Without a checkpoint, only the second batch can contradict the first.
        let is_unchecked = found.position == 0 && self.epochs.at(header.base_offset).is_none();
        if let Some(next) = next.filter(|it| is_unchecked && (LeaderEpoch(0)..epoch).contains(&it.header.leader_epoch))
        {
            return Err((next.end(), unexpected_epoch(header.base_offset, epoch)));
        }
        let confirms = |next: &Header| order::confirms_epoch(next, epoch, self.epochs);
        let neighbors = next
            .filter(|_| self.place.epoch != LeaderEpoch::NONE)
            .map(|next| self.place.epoch..=next.header.leader_epoch);
        let is_out_of_order = neighbors.is_some_and(|neighbors| !neighbors.is_empty() && !neighbors.contains(&epoch));
        if is_out_of_order || is_unexpected && !next.is_some_and(|next| confirms(&next.header)) {
            return Err((found.end(), unexpected_epoch(header.base_offset, epoch)));
        }
        Ok(())
    }

    /// The intact batch at `position`, or else the first behind the damage there.
    fn intact_from(&mut self, position: u32) -> Option<Found> {
        let next = if self.continues_at(position) { position } else { self.next_intact(position) };
        self.header_at(next).ok()
    }

    pub fn is_in_range(&self, header: &Header) -> bool {
        order::check_offsets(header, self.offsets()).is_ok()
    }

    /// Those that are left for the next batches.
    pub fn offsets(&self) -> Range<Offset> {
        self.place.after..self.limit
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.at(offset)
    }

    /// Where the damage that begins at `position` ends. Its own length is tried first, because a record may contain a batch.
    fn next_intact(&mut self, position: u32) -> u32 {
        let (claimed, length) = (self.header_at(position).map(|found| found.end()), self.length);
        let mut candidates = claimed.into_iter().chain(position + 1..length);
        candidates.find(|at| *at == length || self.continues_at(*at)).unwrap_or(length)
    }

    fn continues_at(&mut self, position: u32) -> bool {
        let header = Header::parse(self.read(position, HEADER_BYTES));
        header.is_ok_and(|header| self.is_in_range(&header)) && self.batch_at(position).is_ok()
    }

    /// Fewer bytes only at the end of the segment. What cannot be read appears as zeros, so that a bad sector is repaired like
    /// any other damage.
    pub fn read(&mut self, position: u32, bytes: usize) -> &[u8] {
        let left = (self.length - position) as usize;
        let bytes = bytes.min(left);
        let held = position.checked_sub(self.buffer_at).map(|from| from as usize);
        let from = held.filter(|from| from + bytes <= self.buffer.len()).unwrap_or_else(|| {
            self.buffer.resize(bytes.max(WINDOW_BYTES).min(left), 0);
            self.buffer_at = position;
            let read = self.file.read_uncached(position.into(), &mut self.buffer).unwrap_or(0);
            self.buffer[read..].fill(0);
            0
        });
        &self.buffer[from..from + bytes]
    }
}

/// Whether the disk returns `length` bytes of intact batches within `offsets`, which begin with those of `expected`.
pub(crate) fn holds(file: &DynFile, length: u32, offsets: Range<Offset>, expected: Digest) -> bool {
    let (epochs, mut digest) = (Epochs::default(), Digest::default());
    let mut walk = Walk::new(file, length, offsets.end, &epochs, Place::start_of(offsets.start));
    let mut has_begun = digest == expected;
    while let Ok(found) = walk.batch_at(digest.bytes)
        && walk.is_in_range(&found.header)
    {
        digest.extend(found.position, &found.header);
        has_begun |= digest == expected;
    }
    has_begun && digest.bytes == length
}

/// The highest offset that the segment at `base` can reach.
pub(crate) fn reach(base: Offset) -> Offset {
    Offset(base.0.saturating_add(i64::from(i32::MAX) + 1))
}
