//! The segment list: what each segment of a log holds. The log's owner stores it beside the [`Summary`](crate::Summary), outside
//! the partition directory, so that whatever replaces the segments does not replace their description too.
//!
//! A roll therefore needs no further write or fsync. The list is exact after a clean shutdown, and after a crash as old
//! as the last checkpoint. Kafka does not maintain it, so it is dropped once Kafka has used the directory. The next
//! start then takes the sizes from the files, and the next scrub adds the digests.
//!
//! The cheaper a field is to check, the sooner it is checked:
//!
//! | Field | Compared |
//! |---|---|
//! | The offsets and the size | At startup |
//! | `head`, the fingerprints of the first batches | At startup, and before a follower, a move, an upload or a repair reads the segment |
//! | `digest`, of all batch headers | By scrubs, repairs and compaction, which also reads its output back. Block by block in an only replica's damaged segment |
//! | `aborted_digest`, of the transaction index | At startup, and whenever the index is used |
//! | `is_suspect` | Such a segment is read completely at each start, so a restored file is noticed |
//! | `finding`, of a segment that was served with damage and lacks the digests of its blocks | At startup, and before its damaged records are given up |

use crate::checkpoint::{HEX_FIELD_BYTES, push_hex_field};
use crate::digest::{add_to_digest, fingerprint};
use crate::segment::damage::Finding;
use crate::segment::fingerprints::{Fingerprint, Head};
use record::Header;
use types::{Offset, Timestamp};

pub(crate) const CHANGED: &str = "its batches are not those that were written";

const VERSION: &str = "1";
const FIELDS: usize = 12;
/// Begins the word with a segment's `finding`.
const FINDING: &str = "damaged";

/// A digest of the batch headers in the first `bytes` of a segment. It covers the records through their CRCs, and also the base
/// offsets, lengths and leader epochs, which the CRCs omit. Appends extend it, and a scrub completes one that has fallen behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digest {
    pub bytes: u32,
    /// Its lowest bit says that compaction has rewritten one of the batches.
    pub value: u32,
}

impl Digest {
    /// No effect unless the batch follows those that it covers.
    pub(crate) fn extend(&mut self, position: u32, header: &Header) {
        if position == self.bytes {
            self.bytes += u32::try_from(header.size_bytes()).expect("a batch fits a segment");
            let sum = self.value.wrapping_add(Digest::term(self.bytes, header));
            self.value = sum | u32::from(fingerprint(header).is_none());
        }
    }

    /// What a batch that ends at position `end` adds to the value.
    pub(crate) fn term(end: u32, header: &Header) -> u32 {
        let place = header.base_offset.0 ^ i64::from(end) << 32;
        let content = i64::from(header.leader_epoch.0) << 32 | i64::from(header.crc);
        add_to_digest(0, &[place, content]) << 1
    }

    /// The sum of the terms that were added since it was `earlier`.
    pub(crate) fn since(self, earlier: Digest) -> u32 {
        (self.value & !1).wrapping_sub(earlier.value & !1)
    }

    pub(crate) fn has_rewritten_batch(self) -> bool {
        self.value & 1 == 1
    }

    /// As `extend`. Fails at the batch with which it should have become `expected`.
    pub(crate) fn extend_to(&mut self, expected: Digest, position: u32, header: &Header) -> Result<(), String> {
        self.extend(position, header);
        // A crash can lose the checkpoint after a segment's first compaction, which may have kept its size.
        let is_comparable = !self.has_rewritten_batch() || expected.has_rewritten_batch();
        match is_comparable && position < expected.bytes && self.bytes >= expected.bytes && *self != expected {
            true => Err(CHANGED.to_owned()),
            false => Ok(()),
        }
    }
}

/// One entry of a [`SegmentList`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub base: Offset,
    /// The base offset of the next segment, or the log end offset.
    pub end: Offset,
    /// `None` if the segment was never seen intact, like `aborted_digest`.
    pub bytes: Option<u32>,
    pub digest: Digest,
    pub head: Head,
    pub max_timestamp: Timestamp,
    pub aborted_digest: Option<u32>,
    /// Damage was found in it. The other fields still describe the intact segment.
    pub is_suspect: bool,
    /// The log was serving, and reads of some of its retained offsets failed.
    pub is_unreadable: bool,
    pub finding: Option<Finding>,
}

impl Listed {
    pub(crate) fn unknown(base: Offset, end: Offset) -> Listed {
        let (digest, head, max_timestamp) = (Digest::default(), Head::empty(base), Timestamp::NONE);
        Listed {
            base,
            end,
            bytes: None,
            digest,
            head,
            max_timestamp,
            aborted_digest: None,
            is_suspect: false,
            is_unreadable: false,
            finding: None,
        }
    }

    fn fields(&self) -> [u64; FIELDS] {
        let optional = |field: Option<u32>| field.map_or(0, |it| u64::from(it) + 1);
        [
            self.base.0.cast_unsigned(),
            self.end.minus(self.base).cast_unsigned(),
            optional(self.bytes),
            self.digest.bytes.into(),
            self.digest.value.into(),
            self.head.first.0.into(),
            self.head.markers_end.minus(self.base).cast_unsigned(),
            self.head.after_markers.0.into(),
            self.max_timestamp.0.wrapping_add(1).cast_unsigned(),
            optional(self.aborted_digest),
            self.is_suspect.into(),
            self.is_unreadable.into(),
        ]
    }

    fn decode(text: &str) -> Option<Listed> {
        let mut fields = text.split(':');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let base = Offset(next()?.try_into().ok()?);
        let relative = |field: u64| base.0.checked_add_unsigned(field).map(Offset);
        let optional = |field: u64| field.checked_sub(1).map(u32::try_from).transpose().ok();
        let listed = Listed {
            base,
            end: relative(next()?)?,
            bytes: optional(next()?)?,
            digest: Digest { bytes: next()?.try_into().ok()?, value: next()?.try_into().ok()? },
            head: Head {
                base,
                first: Fingerprint(next()?.try_into().ok()?),
                markers_end: relative(next()?)?,
                after_markers: Fingerprint(next()?.try_into().ok()?),
            },
            max_timestamp: Timestamp(next()?.cast_signed().wrapping_sub(1)),
            aborted_digest: optional(next()?)?,
            is_suspect: next().filter(|flag| *flag < 2)? == 1,
            is_unreadable: next().filter(|flag| *flag < 2)? == 1,
            finding: None,
        };
        fields.next().is_none().then_some(listed)
    }
}

/// The segments of a log in order, ending with the active one. Empty if they are unknown, or the log was never written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentList(pub(crate) Vec<Listed>);

impl SegmentList {
    /// Printable ASCII. Each finding is a further word, which release 0.5 ignores in a state file.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = String::with_capacity(self.0.len() * FIELDS * HEX_FIELD_BYTES) + VERSION;
        for (at, field) in self.0.iter().flat_map(|listed| listed.fields().into_iter().enumerate()) {
            push_hex_field(&mut text, if at == 0 { ',' } else { ':' }, field);
        }
        for (base, finding) in self.0.iter().filter_map(|listed| Some((listed.base.0, listed.finding?))) {
            text += &format!(" {FINDING}:{base:x}");
            if let Finding::Located { sums, has_changed, out_of_order } = finding {
                let fields = sums.into_iter().chain([has_changed.into()]).chain(out_of_order);
                fields.for_each(|field| push_hex_field(&mut text, ':', field.into()));
            }
        }
        text
    }

    /// `None` if the text is invalid or of an unknown version.
    #[must_use]
    pub fn decode(text: &str) -> Option<SegmentList> {
        let mut words = text.split(' ');
        let mut entries = words.next()?.split(',');
        entries.next().filter(|version| *version == VERSION)?;
        let mut list = SegmentList(entries.map(Listed::decode).collect::<Option<_>>()?);
        for word in words {
            match word.split_once(':') {
                Some((FINDING, fields)) => list.decode_finding(fields)?,
                // Format 6 lists the unsynced leader epochs here.
                _ if word.contains(',') => {}
                _ => return None,
            }
        }
        list.0.is_sorted_by(|it, next| it.base < it.end && it.end == next.base).then_some(list)
    }

    fn decode_finding(&mut self, text: &str) -> Option<()> {
        let mut fields = text.split(':');
        let base = i64::from_str_radix(fields.next()?, 16).ok()?;
        let finding = match fields.map(|it| u32::from_str_radix(it, 16).ok()).collect::<Option<Vec<_>>>()?[..] {
            [] => Finding::Unlocated,
            [first, second, third, changed @ 0..=1, start, end] => {
                Finding::Located { sums: [first, second, third], has_changed: changed == 1, out_of_order: [start, end] }
            }
            _ => return None,
        };
        self.0.iter_mut().find(|listed| listed.base.0 == base).map(|listed| listed.finding = Some(finding))
    }

    /// See [`Log::damaged_offsets`].
    #[must_use]
    pub fn has_unreadable_offsets(&self) -> bool {
        self.0.iter().any(|listed| listed.is_unreadable)
    }

    pub(crate) fn has_damage(&self) -> bool {
        self.0.iter().any(|listed| listed.is_suspect)
    }

    /// A repair has rewritten the damaged segments.
    #[must_use]
    pub fn repaired(mut self) -> SegmentList {
        for listed in self.0.iter_mut().filter(|listed| listed.is_suspect) {
            (listed.is_suspect, listed.is_unreadable) = (false, false);
            (listed.digest, listed.finding) = (Digest::default(), None);
        }
        self
    }

    pub(crate) fn get(&self, base: Offset) -> Option<&Listed> {
        self.floor(base).filter(|listed| listed.base == base)
    }

    /// The last segment that begins at or below `offset`.
    pub(crate) fn floor(&self, offset: Offset) -> Option<&Listed> {
        self.0[..self.0.partition_point(|listed| listed.base <= offset)].last()
    }

    pub(crate) fn sealed(&self) -> &[Listed] {
        self.0.split_last().map_or(&[], |(_, sealed)| sealed)
    }

    /// Whether a segment does not begin with the batches that it was written with.
    pub(crate) fn contradicts(&self, found: &Head) -> bool {
        self.get(found.base).is_some_and(|listed| listed.head.contradicts(found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    fn random(rng: &mut Rng) -> SegmentList {
        let mut end = Offset(rng.below(1 << 60).cast_signed());
        let entry = |_| {
            let mut word =
                || [0, u32::MAX, rng.below(1 << 32).try_into().unwrap()][usize::try_from(rng.below(3)).unwrap()];
            let base = end;
            end = base.plus(1 + i64::from(word()));
            Listed {
                base,
                end,
                bytes: (word() > 0).then(&mut word),
                digest: Digest { bytes: word(), value: word() },
                head: Head { base, first: Fingerprint(word()), markers_end: end, after_markers: Fingerprint(word()) },
                max_timestamp: Timestamp(i64::from(word()) - 1),
                aborted_digest: (word() > 0).then(&mut word),
                is_suspect: word() == 0,
                is_unreadable: word() == 0,
                finding: match word() {
                    0 => Some(Finding::Unlocated),
                    u32::MAX => None,
                    _ => Some(Finding::Located {
                        sums: [word(), word(), word()],
                        has_changed: word() == 0,
                        out_of_order: [word(), word()],
                    }),
                },
            }
        };
        SegmentList((0..3).map(entry).collect())
    }

    #[test]
    fn the_text_round_trips_and_rejects_other_forms() {
        for seed in 0..300 {
            let mut list = random(&mut Rng::new(seed));
            let text = list.encode();
            assert_eq!(SegmentList::decode(&text).as_ref(), Some(&list));
            assert_eq!(SegmentList::decode(&format!("{text} 1c,2:a,3:14")).as_ref(), Some(&list));
            list.0.remove(1);
            for bad in [
                &text[..text.rfind(':').unwrap()],
                &format!("{text}:0"),
                &format!("2{}", &text[1..]),
                &list.encode(),
                "",
            ] {
                assert_eq!(SegmentList::decode(bad), None, "{bad}");
            }
        }
    }
}
