//! Identifies the intact batches around a hole. A misdirected write can leave those of another log next to the damage that it causes.

use crate::digest::fingerprint;
use crate::repair::salvage::Wanted;
use crate::segment::fingerprints::Fingerprint;
use record::Header;
use types::Offset;

/// The most batches that count on one side.
pub(super) const BATCHES_MAX: usize = 16;

/// A digest of each side, or 0 if compaction has changed it or it is unknown.
///
/// A side reaches to the nearest data batch, because a transaction has the same marker in all its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Neighbors {
    pub before: u32,
    pub after: u32,
}

impl Neighbors {
    /// `headers` are those of any intact batches of one log.
    #[must_use]
    pub fn among(headers: &[Header], wanted: &Wanted) -> Neighbors {
        Neighbors { before: before(headers, wanted.offsets.start), after: after(headers, wanted.anchor) }
    }

    pub(super) fn contradict(self, other: Neighbors) -> bool {
        let differ = |own, other| Fingerprint(own).matches(Fingerprint(other)) == Some(false);
        differ(self.before, other.before) || differ(self.after, other.after)
    }
}

pub(super) fn before(headers: &[Header], end: Offset) -> u32 {
    let ending_at = |end: Offset| headers.iter().find(|header| header.next_offset() == end);
    digest(std::iter::successors(ending_at(end), |header| ending_at(header.base_offset))).unwrap_or(0)
}

pub(super) fn after(headers: &[Header], start: Offset) -> u32 {
    let starting_at = |start: Offset| headers.iter().find(|header| header.base_offset == start);
    digest(std::iter::successors(starting_at(start), |header| starting_at(header.next_offset()))).unwrap_or(0)
}

fn digest<'a>(side: impl Iterator<Item = &'a Header>) -> Option<u32> {
    let mut digest = 0_u32;
    for header in side.take(BATCHES_MAX) {
        digest = digest.rotate_left(7) ^ fingerprint(header)?;
        if !header.attributes.is_control() {
            return Some(digest);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use record::{Builder, Template};
    use types::Timestamp;

    /// One batch for each letter: `m` is a marker, `_` is missing, and any other is data with that value.
    fn around_offset_3(letters: &str) -> Neighbors {
        let header = |(offset, letter): (i64, u8)| {
            let mut builder = Builder::new(Template::default());
            builder.append(Timestamp(1), None, Some(&[letter]), &[]);
            let header = Header::parse(&builder.finish()).unwrap();
            Header { base_offset: Offset(offset), attributes: header.attributes.with_control(letter == b'm'), ..header }
        };
        let headers: Vec<Header> = (0..).zip(letters.bytes()).filter(|(_, it)| *it != b'_').map(header).collect();
        Neighbors::among(&headers, &Wanted { offsets: Offset(3)..Offset(4), anchor: Offset(4) })
    }

    #[test]
    fn markers_do_not_hide_the_data_of_another_log() {
        let differs = |other| around_offset_3("amm_mb").contradict(around_offset_3(other));
        assert_eq!(["ammcmb", "xmmcmb", "ammcmx", "amxcmb"].map(differs), [false, true, true, true]);
        assert_eq!(["_mmcmb", "x_mcmb", "ammcm_x", ""].map(differs), [false; 4]);
    }
}
