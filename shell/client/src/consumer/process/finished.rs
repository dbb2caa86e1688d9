//! The finished records beyond a committed offset, as the metadata of that commit.
//!
//! The text is `vltava-process:1:` and the Base64 of a checksum and a string of bits. Those are Elias gamma codes: the
//! leader epoch plus 2, and then the lengths of alternating runs of unfinished and finished offsets, from the one before
//! the committed offset on. The checksum also covers the topic id, the partition and that offset, so it rejects text that was damaged
//! or copied to another commit.

use base64ct::{Base64Unpadded, Encoding};
use client::{ConsumedRecord, LeaderEpoch, Offset, PartitionIndex, Text, TopicId};
use std::collections::VecDeque;
use std::ops::Range;

const PREFIX: &str = "vltava-process:1:";
/// The default of the broker's `offset.metadata.max.bytes`.
const TEXT_BYTES_MAX: usize = 4096;
const CHECKSUM_BYTES: usize = 4;
const BITS_MAX: usize = ((TEXT_BYTES_MAX - PREFIX.len()) / 4 * 3 - CHECKSUM_BYTES) * 8;
/// Room for the epoch, and for the growth of the span by the next record.
const RESERVED_BITS: usize = 400;

/// The commit that some metadata belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finished {
    /// Ascending, with unfinished offsets in between.
    pub ranges: VecDeque<Range<Offset>>,
    /// None of the records has a later one. A record that does has replaced them, after an unclean leader election.
    pub leader_epoch: LeaderEpoch,
}

impl Finished {
    /// Whether the metadata holds any `unfinished` offsets among `span` consecutive ones.
    pub(super) fn fits(unfinished: usize, span: impl FnOnce() -> i64) -> bool {
        // Each costs at most two codes, and the logarithm makes runs of equal length the most expensive.
        let fits = |run_bits: f64| unfinished as f64 * (2.0 * run_bits + 2.0) <= (BITS_MAX - RESERVED_BITS) as f64;
        fits(64.0) || fits((span() as f64 / unfinished as f64).max(2.0).log2())
    }

    /// Leaves out the ranges that do not fit. The text is empty if none is left.
    pub fn encode(&self, commit: Commit) -> Text {
        let (mut bits, mut next) = (Bits::default(), commit.origin());
        bits.push_code(u64::from(self.leader_epoch.0.max(-1).saturating_add(2).unsigned_abs()));
        for range in &self.ranges {
            assert!(next < range.start && range.start < range.end, "{range:?} does not follow {next}");
            let runs = [range.start.0.abs_diff(next.0), range.end.0.abs_diff(range.start.0)];
            if bits.len + runs.iter().map(|run| 2 * run.ilog2() as usize + 1).sum::<usize>() > BITS_MAX {
                break;
            }
            runs.into_iter().for_each(|run| bits.push_code(run));
            next = range.end;
        }
        if next == commit.origin() {
            return Text::default();
        }
        let bytes = [&commit.checksum(&bits.bytes)[..], &bits.bytes].concat();
        format!("{PREFIX}{}", Base64Unpadded::encode_string(&bytes)).into()
    }

    /// Returns `None` unless `text` was encoded for this commit.
    pub fn decode(text: &str, commit: Commit) -> Option<Finished> {
        let encoded = text.strip_prefix(PREFIX).filter(|_| text.len() <= TEXT_BYTES_MAX)?;
        let bytes = Base64Unpadded::decode_vec(encoded).ok()?;
        let (_, bytes) = bytes.split_first_chunk().filter(|(checksum, bytes)| **checksum == commit.checksum(bytes))?;
        let mut bits = bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| byte >> at & 1 == 1));
        let leader_epoch = LeaderEpoch(i32::try_from(read_code(&mut bits)?).ok()? - 2);
        let (mut ranges, mut next) = (VecDeque::new(), commit.origin());
        while let Some(unfinished) = read_code(&mut bits) {
            let start = Offset(next.0.checked_add_unsigned(unfinished)?);
            next = Offset(start.0.checked_add_unsigned(read_code(&mut bits)?)?);
            ranges.push_back(start..next);
        }
        Some(Finished { ranges, leader_epoch })
    }

    /// Whether it has this record. Records must be passed in order, because it forgets the earlier ranges.
    pub(super) fn skips(&mut self, record: &ConsumedRecord) -> bool {
        if record.leader_epoch > self.leader_epoch {
            self.ranges.clear();
        }
        while self.ranges.pop_front_if(|range| range.end <= record.offset).is_some() {}
        self.ranges.front().is_some_and(|range| range.contains(&record.offset))
    }
}

impl Commit {
    /// A run cannot be empty, but the committed offset itself may be finished.
    fn origin(&self) -> Offset {
        Offset(self.offset.0.saturating_sub(1))
    }

    fn checksum(&self, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let covered =
            [&self.topic.0[..], &self.partition.0.to_be_bytes(), &self.offset.0.to_be_bytes(), bytes].concat();
        crc_fast::crc32_iscsi(&covered).to_be_bytes()
    }
}

#[derive(Default)]
struct Bits {
    bytes: Vec<u8>,
    len: usize,
}

impl Bits {
    /// A positive number's binary digits, after one zero for each but the first.
    fn push_code(&mut self, number: u64) {
        self.len += number.ilog2() as usize;
        for digit in (0..=number.ilog2()).rev() {
            self.bytes.resize(self.len / 8 + 1, 0);
            self.bytes[self.len / 8] |= u8::from(number >> digit & 1 == 1) << (7 - self.len % 8);
            self.len += 1;
        }
    }
}

/// Returns `None` at the end, which is padded with zeros.
fn read_code(bits: &mut impl Iterator<Item = bool>) -> Option<u64> {
    let zeros = bits.take(64).position(|bit| bit)?;
    (0..zeros).try_fold(1, |number, _| Some(number << 1 | u64::from(bits.next()?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    const COMMIT: Commit = Commit { topic: types::Uuid([7; 16]), partition: PartitionIndex(3), offset: Offset(1000) };

    fn below(rng: &mut Rng, limit: u64) -> i64 {
        rng.below(limit).cast_signed()
    }

    /// Also returns the number of unfinished offsets, and the span.
    fn sample(rng: &mut Rng) -> (Finished, usize, i64) {
        let (unfinished_max, finished_max) = (1 << rng.below(4), 1 << rng.below(20));
        let (mut ranges, mut next, mut unfinished) = (VecDeque::new(), COMMIT.origin(), 0);
        let count_max = 1 << rng.below(14);
        for _ in 0..=rng.below(count_max) {
            let start = Offset(next.0 + 1 + below(rng, unfinished_max));
            unfinished += usize::try_from(start.0 - next.0).expect("it is positive");
            next = Offset(start.0 + 1 + below(rng, finished_max));
            ranges.push_back(start..next);
        }
        let leader_epoch = LeaderEpoch(i32::try_from(below(rng, 100) - 1).expect("it is small"));
        (Finished { ranges, leader_epoch }, unfinished, next.0 - COMMIT.offset.0)
    }

    #[test]
    fn what_fits_round_trips_and_the_rest_is_cut_off() {
        let mut cut_off = 0;
        for seed in 0..300 {
            let (mut finished, unfinished, span) = sample(&mut Rng::new(seed));
            let text = finished.encode(COMMIT);
            assert!(text.len() <= TEXT_BYTES_MAX, "seed {seed}");
            let decoded = Finished::decode(&text, COMMIT).expect("it is intact");
            if !Finished::fits(unfinished, || span) {
                cut_off += usize::from(decoded.ranges.len() < finished.ranges.len());
                finished.ranges.truncate(decoded.ranges.len());
            }
            assert_eq!(decoded, finished, "seed {seed}");
        }
        assert!(cut_off > 0);
    }

    #[test]
    fn records_of_a_later_leader_are_not_the_finished_ones() {
        let mut finished =
            Finished { ranges: [Offset(1)..Offset(3), Offset(4)..Offset(7)].into(), leader_epoch: LeaderEpoch(2) };
        let skipped = [1, 1, 2, 2, 2, 3, 3].into_iter().zip(0..).map(|(epoch, offset)| {
            finished.skips(&ConsumedRecord {
                offset: Offset(offset),
                timestamp: client::Timestamp(0),
                timestamp_type: client::TimestampType::CreateTime,
                leader_epoch: LeaderEpoch(epoch),
                key: None,
                value: None,
                headers: Vec::new(),
            })
        });
        assert_eq!(Vec::from_iter(skipped), [false, true, true, false, true, false, false]);
    }

    #[test]
    fn foreign_damaged_and_misplaced_metadata_is_rejected() {
        for text in ["", "node-17", PREFIX, "vltava-process:2:AAAAAAAA", "vltava-process:1:ž"] {
            assert_eq!(Finished::decode(text, COMMIT), None, "{text}");
        }
        for seed in 0..300 {
            let rng = &mut Rng::new(seed);
            let text = sample(rng).0.encode(COMMIT);
            for other in [
                Commit { topic: types::Uuid([8; 16]), ..COMMIT },
                Commit { partition: PartitionIndex(4), ..COMMIT },
                Commit { offset: Offset(below(rng, 1000)), ..COMMIT },
            ] {
                assert_eq!(Finished::decode(&text, other), None, "seed {seed}");
            }
            let at = usize::try_from(rng.below(text.len() as u64)).expect("it is an index");
            let changed =
                format!("{}{}{}", &text[..at], if &text[at..=at] == "A" { "B" } else { "A" }, &text[at + 1..]);
            assert_eq!(Finished::decode(&changed, COMMIT), None, "seed {seed}");
            assert_eq!(Finished::decode(&text[..at], COMMIT), None, "seed {seed}");
        }
    }

    #[test]
    fn any_bits_with_a_valid_checksum_give_ascending_ranges_or_nothing() {
        for seed in 0..3000 {
            let rng = &mut Rng::new(seed);
            let sparseness = rng.below(8);
            let bytes = Vec::from_iter((0..rng.below(80)).map(|_| match rng.below(8) < sparseness {
                true => 0,
                false => rng.next_u64().to_be_bytes()[0],
            }));
            let encoded = Base64Unpadded::encode_string(&[&COMMIT.checksum(&bytes)[..], &bytes].concat());
            let Some(finished) = Finished::decode(&format!("{PREFIX}{encoded}"), COMMIT) else { continue };
            // This asserts their order.
            let text = finished.encode(COMMIT);
            assert!(finished.ranges.is_empty() || Finished::decode(&text, COMMIT) == Some(finished), "seed {seed}");
        }
    }
}
