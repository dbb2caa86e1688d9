//! Decides what is a difference.
//!
//! The two sides compact independently. So one may lack a tombstone, a marker, an aborted record, or a record whose key appears
//! again later. Any other record that it lacks is a difference.
//!
//! A tombstone or marker that is wrongly missing from a compacted topic is therefore not detected. The result is
//! unknown if more than 10,000 keys of a partition are compacted on one side only.

use super::chunk::{Chunk, Digest};
use super::progress::Unmatched;
use super::{HERE, Outcome, Progress, SIDES, SOURCE};
use crate::{Error, Result};
use record::{Batches, HEADER_BYTES};
use types::{ErrorCode, Timestamp};

/// They must fit into a query.
const UNMATCHED_MAX: usize = 10_000;

#[derive(Clone, Copy, Default)]
pub(super) struct Rules {
    pub is_compacted: bool,
    pub start_time: Option<Timestamp>,
}

impl Progress {
    /// The state comes from a client.
    pub(super) fn is_valid(&self) -> bool {
        self.unmatched.values().all(|it| it.1 <= HERE) && self.records.max(self.compacted).max(self.untracked) < 1 << 63
    }

    /// Takes each side's log start offset and high watermark, and where the copy ended if it is promoted.
    pub(super) fn begin(&mut self, bounds: [(i64, i64); 2], final_end: Option<i64>) {
        let [(source_start, source_end), (start, end)] = bounds;
        let end = final_end.unwrap_or(end);
        self.next = source_start.max(start).min(end);
        self.range = Some((self.next, end));
        for (side, (start, own_end)) in bounds.into_iter().enumerate() {
            if start < self.next {
                self.note(format!("only {} retains offsets {start} to {}", SIDES[side], self.next - 1));
            }
            if own_end < end {
                let why =
                    format!("{} ends at offset {own_end}, but offsets up to {} were copied", SIDES[side], end - 1);
                self.outcome = Some(Outcome::Different(why));
            }
        }
        // At offset 0, the copy has not begun.
        if final_end.is_none() && (1..source_start).contains(&end) {
            let why = format!("the source deleted offsets {end} to {} before they were copied", source_start - 1);
            self.outcome = Some(Outcome::Different(why));
        } else if source_end > end {
            let when = if final_end.is_some() { "were not copied before the promotion" } else { "are not copied yet" };
            self.note(format!("the source's offsets {end} to {} {when}", source_end - 1));
        }
    }

    /// Compares both sides' responses to a fetch at `next`, as far as both reach.
    pub(super) fn compare(&mut self, fetched: [&[u8]; 2], rules: Rules) -> Result<()> {
        let end = self.range.unwrap_or_default().1;
        if self.unmatched.is_empty() && self.pass_identical(fetched, end) {
            return Ok(());
        }
        let chunks = [Chunk::read(fetched[SOURCE], self.next, SOURCE)?, Chunk::read(fetched[HERE], self.next, HERE)?];
        let end = end.min(chunks[SOURCE].end).min(chunks[HERE].end);
        let mut sides = chunks.each_ref().map(|chunk| chunk.digests.iter().take_while(|it| it.offset < end).peekable());
        while let Some(offset) = sides.iter_mut().filter_map(|side| Some(side.peek()?.offset)).min() {
            let pair = sides.each_mut().map(|side| side.next_if(|it| it.offset == offset));
            if let Some(why) = self.difference(pair, rules) {
                self.outcome = Some(Outcome::Different(why));
                return Ok(());
            }
        }
        self.next = end;
        Ok(())
    }

    /// Most batches are the same bytes, and need not be decompressed. Returns whether there were any.
    fn pass_identical(&mut self, [source, here]: [&[u8]; 2], end: i64) -> bool {
        let from = self.next;
        for pair in Batches::new(source).zip(Batches::new(here)) {
            let (Ok((original, source)), Ok((copy, here))) = pair else { break };
            let is_identical = self.next <= copy.base_offset.0
                && copy.next_offset().0 <= end
                && source[HEADER_BYTES..] == here[HEADER_BYTES..]
                && record::crc_matches(source)
                && record::copied_header(&original, source, copy.leader_epoch) == copy;
            if !is_identical {
                break;
            }
            self.records += u64::from(copy.record_count.unsigned_abs());
            self.next = copy.next_offset().0;
        }
        self.next > from
    }

    fn difference(&mut self, pair: [Option<&Digest>; 2], rules: Rules) -> Option<String> {
        let (side, digest) = pair.into_iter().enumerate().find_map(|(side, digest)| Some((side, digest?)))?;
        self.explain(digest);
        if let [Some(original), Some(copy)] = pair {
            let part = original.difference(copy);
            self.records += u64::from(part.is_none());
            return part.map(|part| format!("the records at offset {} differ in their {part}", digest.offset));
        }
        if rules.is_compacted {
            self.track(digest, side);
        } else if side == SOURCE && self.records == 0 && Some(digest.timestamp) < rules.start_time {
            self.note("records before the link's start time are not copied".to_owned());
        } else {
            return Some(format!("only {} has offset {}", SIDES[side], digest.offset));
        }
        None
    }

    fn track(&mut self, digest: &Digest, side: usize) {
        self.compacted += 1;
        match digest.key.filter(|_| digest.marker.is_none() && digest.value.is_some()) {
            Some(_) if self.unmatched.len() >= UNMATCHED_MAX => self.untracked += 1,
            Some(key) => drop(self.unmatched.insert(key, Unmatched(digest.offset, side, digest.producer))),
            None => {}
        }
    }

    /// Forgets the unmatched records that this later one lets compaction remove.
    pub(super) fn explain(&mut self, later: &Digest) {
        match (later.marker, later.key) {
            (Some(commits), _) => self.unmatched.retain(|_, Unmatched(_, _, producer)| {
                producer.take_if(|id| Some(*id) == later.producer).is_none() || commits
            }),
            (None, Some(key)) => drop(self.unmatched.remove(&key)),
            (None, None) => {}
        }
    }

    /// Follows a log start offset that has risen. Returns whether that has changed anything.
    pub(super) fn skip_to(&mut self, start: i64) -> bool {
        let before = (self.next, self.unmatched.len());
        self.next = self.next.max(start);
        self.unmatched.retain(|_, it| it.0 >= start);
        let has_changed = before != (self.next, self.unmatched.len());
        if has_changed {
            self.note("retention deleted some records before they were compared".to_owned());
        }
        has_changed
    }

    pub(super) fn finish(&mut self) {
        self.outcome = Some(match self.untracked {
            0 => Outcome::Equal,
            count => Outcome::Unknown(format!(
                "all common records are equal, but the sides are compacted so differently that {count} others were not \
                 checked for a newer record of their key: try again after the next compaction"
            )),
        });
    }

    pub(super) fn fail(&mut self, Error { code, message }: Error) {
        let lasting =
            [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::CORRUPT_MESSAGE];
        self.outcome =
            Some(if lasting.contains(&code) { Outcome::Unknown(message) } else { Outcome::Interrupted(message) });
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }
}
