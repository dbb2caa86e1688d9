//! Reads the segments that follow a snapshot despite damage, up to the first record that is lost.

use super::{Finding, bit_flips};
use crate::damage;
use crate::message::SnapshotId;
use crate::offline::Stored;
use record::Header;
use std::borrow::Cow;
use types::{LeaderEpoch, Offset, Text};

pub(super) struct Replay<'a> {
    pub stored: Stored,
    pub findings: Vec<Finding>,
    /// The end of the last batch that follows lost ones, or zero.
    pub detached_end: Offset,
    /// The leader epoch checkpoint contradicts a batch.
    pub has_other_epochs: bool,
    snapshot: SnapshotId,
    epochs: &'a [(LeaderEpoch, Offset)],
    listener: Option<&'a Text>,
}

impl<'a> Replay<'a> {
    pub fn after(stored: Stored, epochs: &'a [(LeaderEpoch, Offset)], listener: Option<&'a Text>) -> Replay<'a> {
        let (snapshot, findings, detached_end) = (stored.end, Vec::new(), Offset::ZERO);
        Replay { stored, findings, detached_end, has_other_epochs: false, snapshot, epochs, listener }
    }

    pub fn segment(&mut self, path: &str, base: Offset, bytes: &[u8]) {
        let (mut position, mut offset) = (0, base);
        // Preallocation leaves zeros.
        while bytes[position..].iter().any(|byte| *byte != 0) {
            let finding =
                move |what: &str| Finding { offset, text: format!("{path} has {what} at position {position}") };
            let rest = &bytes[position..];
            let Some((header, batch)) = bit_flips::first_batch(rest).filter(|(it, _)| begins_at(it, offset, rest))
            else {
                // Without a later batch, only the synced offset tells damage from an incomplete write.
                let Some((next, skipped)) = damage::intact_batches(&rest[1..]).next() else { return };
                self.findings.push(finding("unreadable records"));
                (position, offset) = (position + 1 + skipped, next.base_offset);
                continue;
            };
            if matches!(batch, Cow::Owned(_)) || header.base_offset != offset {
                self.findings.push(finding("a flipped bit in the batch"));
            }
            let header = Header { base_offset: offset, ..header };
            if let Err(what) = self.batch(&header, &batch) {
                self.findings.push(finding(what));
            }
            (position, offset) = (position + batch.len(), header.next_offset());
        }
    }

    /// Fails with what is wrong. A wrong epoch does not affect the records, so they are kept.
    fn batch(&mut self, header: &Header, batch: &[u8]) -> Result<(), &'static str> {
        let (before, epoch, end) = (self.stored.end, header.leader_epoch, header.next_offset());
        let has_plausible_epoch = if end <= self.snapshot.end_offset {
            epoch == self.snapshot.epoch || epoch < self.snapshot.epoch && end < self.snapshot.end_offset
        } else if header.base_offset == before.end_offset && self.stored.append(header, batch, self.listener).is_ok() {
            // A leader begins its epoch with a control batch.
            epoch == before.epoch || epoch > before.epoch && header.attributes.is_control()
        } else {
            self.detached_end = self.detached_end.max(end);
            return Ok(());
        };
        let listed = self.epochs.iter().rfind(|(_, start)| *start < end);
        self.has_other_epochs |= end >= self.snapshot.end_offset && listed.is_some_and(|(listed, _)| *listed != epoch);
        has_plausible_epoch.then_some(()).ok_or("an impossible change of the leader epoch")
    }
}

/// A base offset that is wrong by one bit has flipped, unless the next batch continues it: then batches are missing.
fn begins_at(header: &Header, offset: Offset, bytes: &[u8]) -> bool {
    let is_continued =
        || Header::parse(&bytes[header.size_bytes()..]).is_ok_and(|next| next.base_offset == header.next_offset());
    let is_flipped = (header.base_offset.0 ^ offset.0).cast_unsigned().is_power_of_two();
    let fits = offset.0.checked_add(i64::from(header.last_offset_delta) + 1).is_some();
    fits && (header.base_offset == offset || is_flipped && !is_continued())
}
