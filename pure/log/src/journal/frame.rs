//! The journal's format. A file is a sequence of frames, each of which begins at a block boundary and is padded with zeros, so that a
//! torn write cannot harm an earlier one. Integers are big-endian.
//!
//! ```text
//! frame   "VLJ1"  crc: u32  length: u32  entries          the CRC-32C covers the length and the entries
//! entry   token: u64  base offset: i64  position: u32  length: u32  name length: u8  directory name  bytes
//! ```

use crate::journal::marker::Marker;
use std::ops::Range;
use types::Offset;

/// A multiple of every sector size in use.
pub(super) const BLOCK_BYTES: usize = 4096;
/// With its padding.
pub(super) const FRAME_BYTES_MAX: usize = 1 << 20;
const MAGIC: &[u8; 4] = b"VLJ1";
const CRC: Range<usize> = 4..8;
const LENGTH: Range<usize> = 8..12;
const HEADER_BYTES: usize = 12;
const ENTRY_HEADER_BYTES: usize = 25;

/// A frame that is being assembled, in memory that is aligned for direct I/O.
#[derive(Default)]
pub(super) struct Frame {
    buffer: Vec<u8>,
    /// The frame within `buffer`. Empty without entries.
    used: Range<usize>,
}

/// An entry of a stored frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub marker: Marker,
    /// In the segment.
    pub position: u32,
    /// In the frame.
    pub bytes: Range<usize>,
}

impl Frame {
    pub(super) fn is_empty(&self) -> bool {
        self.used.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.used.end = self.used.start;
    }

    /// Its length with one more entry.
    pub(super) fn length_with(&self, marker: &Marker, bytes: usize) -> usize {
        self.used.len().max(HEADER_BYTES) + ENTRY_HEADER_BYTES + marker.folder.len() + bytes
    }

    /// Adds an entry for these bytes of a segment, and returns the space for them.
    pub(super) fn push(&mut self, marker: &Marker, bytes: Range<u32>) -> &mut [u8] {
        let (from, to) = (self.used.len().max(HEADER_BYTES), self.length_with(marker, bytes.len()));
        let name_bytes = u8::try_from(marker.folder.len()).expect("a directory name has at most 255 bytes");
        let fields: [&[u8]; 6] = [
            &marker.token.to_be_bytes(),
            &marker.base.0.to_be_bytes(),
            &bytes.start.to_be_bytes(),
            &(bytes.end - bytes.start).to_be_bytes(),
            &[name_bytes],
            marker.folder.as_bytes(),
        ];
        fields.into_iter().fold(&mut self.grow(to)[from..], |space, field| {
            let (own, rest) = space.split_at_mut(field.len());
            own.copy_from_slice(field);
            rest
        })
    }

    /// Its length with the padding to the next block.
    pub(super) fn padded_length(&self) -> usize {
        self.used.len().next_multiple_of(BLOCK_BYTES)
    }

    /// Completes the header, and pads the frame to `length`. It must be cleared next.
    pub(super) fn finish(&mut self, length: usize) -> &[u8] {
        let end = self.used.len();
        let frame = self.grow(length);
        frame[end..].fill(0);
        frame[..CRC.start].copy_from_slice(MAGIC);
        frame[LENGTH].copy_from_slice(&u32::try_from(end).expect("a frame is small").to_be_bytes());
        let crc = record::crc32c(&frame[LENGTH.start..end]);
        frame[CRC].copy_from_slice(&crc.to_be_bytes());
        frame
    }

    fn grow(&mut self, length: usize) -> &mut [u8] {
        if self.used.start + length > self.buffer.len() {
            let mut buffer = vec![0; length.next_power_of_two() + BLOCK_BYTES];
            let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
            buffer[start..][..self.used.len()].copy_from_slice(&self.buffer[self.used.clone()]);
            (self.buffer, self.used.start) = (buffer, start);
        }
        self.used.end = self.used.start + length;
        &mut self.buffer[self.used.clone()]
    }
}

/// The length and the entries of the frame at the start of `bytes`, if an intact one is there.
pub(super) fn parse(bytes: &[u8]) -> Option<(usize, Vec<Stored>)> {
    let field = |at: Range<usize>| Some(u32::from_be_bytes(bytes.get(at)?.try_into().ok()?));
    let length = field(LENGTH).filter(|_| bytes.starts_with(MAGIC))? as usize;
    let frame = bytes.get(..length).filter(|_| (HEADER_BYTES..=FRAME_BYTES_MAX).contains(&length))?;
    field(CRC).filter(|crc| *crc == record::crc32c(&frame[LENGTH.start..]))?;
    let (mut entries, mut at) = (Vec::new(), HEADER_BYTES);
    while at < length {
        let entry = parse_entry(frame, at)?;
        at = entry.bytes.end;
        entries.push(entry);
    }
    Some((length, entries))
}

fn parse_entry(frame: &[u8], at: usize) -> Option<Stored> {
    let (token, rest) = frame[at..].split_first_chunk()?;
    let (base, rest) = rest.split_first_chunk()?;
    let (position, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (name_bytes, rest) = rest.split_first()?;
    let (folder, rest) = rest.split_at_checked(usize::from(*name_bytes))?;
    let folder =
        str::from_utf8(folder).ok().filter(|it| !it.contains(['/', '\0']) && !matches!(*it, "" | "." | ".."))?;
    let (position, length) = (u32::from_be_bytes(*position), u32::from_be_bytes(*length));
    position.checked_add(length).filter(|_| length as usize <= rest.len())?;
    let start = frame.len() - rest.len();
    let marker =
        Marker { token: u64::from_be_bytes(*token), base: Offset(i64::from_be_bytes(*base)), folder: folder.into() };
    Some(Stored { marker, position, bytes: start..start + length as usize })
}

#[cfg(test)]
mod tests {
    use super::{BLOCK_BYTES, CRC, Frame, LENGTH, Marker, Offset, parse};
    use types::Rng;

    fn below(rng: &mut Rng, limit: usize) -> usize {
        usize::try_from(rng.below(limit as u64)).unwrap()
    }

    /// A frame with random entries, after checking that they are read back.
    fn random_frame(rng: &mut Rng, frame: &mut Frame) -> (Vec<u8>, usize) {
        frame.clear();
        let mut written = Vec::new();
        for _ in 0..=rng.below(5) {
            let folder = "t".repeat(1 + below(rng, 255)).into();
            let marker = Marker { token: rng.next_u64(), base: Offset(rng.below(1 << 40).cast_signed()), folder };
            let [position, length] = [1 << 30, 6000].map(|limit| u32::try_from(rng.below(limit)).unwrap());
            let space = frame.push(&marker, position..position + length);
            space.fill_with(|| rng.next_u64().to_be_bytes()[0]);
            written.push((marker, position, space.to_vec()));
        }
        let bytes = frame.finish(frame.padded_length());
        assert_eq!((bytes.as_ptr().addr() % BLOCK_BYTES, bytes.len() % BLOCK_BYTES), (0, 0));
        let (length, entries) = parse(bytes).unwrap();
        assert_eq!(
            Vec::from_iter(entries.into_iter().map(|it| (it.marker, it.position, bytes[it.bytes].to_vec()))),
            written
        );
        (bytes.to_vec(), length)
    }

    #[test]
    fn a_flipped_bit_or_a_lost_end_is_noticed() {
        let (rng, frame) = (&mut Rng::new(1), &mut Frame::default());
        for _ in 0..500 {
            let (mut bytes, length) = random_frame(rng, frame);
            assert_eq!(parse(&bytes[..below(rng, length)]), None);
            let within = [12, length][below(rng, 2)];
            bytes[below(rng, within)] ^= 1 << rng.below(8);
            assert_eq!(parse(&bytes), None);
        }
    }

    #[test]
    fn entries_with_a_valid_checksum_stay_within_the_frame_and_the_log_directory() {
        let (rng, frame) = (&mut Rng::new(2), &mut Frame::default());
        for _ in 0..2000 {
            let (mut bytes, length) = random_frame(rng, frame);
            bytes[12 + below(rng, 27)] = [0, 1, b'/', b'.', 255][below(rng, 5)];
            let crc = record::crc32c(&bytes[LENGTH.start..length]);
            bytes[CRC].copy_from_slice(&crc.to_be_bytes());
            for entry in parse(&bytes).into_iter().flat_map(|(_, entries)| entries) {
                assert!(entry.bytes.end <= length && !entry.marker.folder.contains('/'), "{entry:?}");
            }
        }
    }
}
