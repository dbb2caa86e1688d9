//! Reads the log: the latest snapshot, then each batch in order, then a watch for the next one.

use crate::interface::Output;
use crate::position::{Position, checksum};
use crate::purpose::Purpose;
use crate::state::{PartialRead, ZooKeeperLog};
use crate::znodes::{Batch, End, after, batch_path, from_parts, snapshot_part_path};
use bytes::Bytes;
use quorum::{Entry, SnapshotId};
use types::Offset;
use types::codec::DecodeError;

impl ZooKeeperLog {
    /// Checks for a newer snapshot or the next batch.
    pub(crate) fn poll_log(&mut self) {
        let is_busy = self.partial.batch.is_some() || self.partial.snapshot.is_some();
        if self.writer.is_none() && !is_busy {
            self.send(Purpose::Next);
        }
    }

    /// Cancels the pending reads and starts again.
    pub(crate) fn restart_read(&mut self) {
        self.cancel(Purpose::is_reading);
        self.partial = PartialRead::default();
        self.send(Purpose::Next);
    }

    /// There is no next batch.
    pub(crate) fn on_log_end(&mut self) {
        // If the snapshot is not known, its pointer is being read, and reading the log resumes after that.
        if self.knows_snapshot() && !self.skip_to_snapshot() {
            let checks = self.election.elected.is_some() || self.continuity.gap.is_some();
            self.send(if checks { Purpose::Gap } else { Purpose::Await });
        }
    }

    /// Continues from the snapshot, if it is ahead of the applied offset.
    fn skip_to_snapshot(&mut self) -> bool {
        let newer = self.snapshot.filter(|snapshot| snapshot.id.end_offset > self.applied);
        if let Some(newer) = newer {
            self.partial.snapshot = Some((newer, Vec::new()));
            self.send(Purpose::SnapshotPart(0));
        }
        newer.is_some()
    }

    pub(crate) fn take_batch(&mut self, data: Bytes) {
        // Batches this old are about to be deleted. After a repair they may belong to a discarded history.
        if self.snapshot.is_some_and(|snapshot| snapshot.before > self.applied) && self.skip_to_snapshot() {
            return;
        }
        if let Some(end) = End::decode(&data) {
            return match end {
                _ if !self.knows_snapshot() || self.skip_to_snapshot() => {}
                Ok(end) => self.on_end_marker(end),
                Err(error) => self.unreadable(error),
            };
        }
        match Batch::decode(data) {
            Ok(batch) if batch.parts > 0 => {
                self.partial.batch = Some((batch, Vec::new()));
                self.send(Purpose::BatchPart(0));
            }
            Ok(batch) => self.deliver(&batch),
            Err(error) => self.unreadable(error),
        }
    }

    pub(crate) fn take_batch_part(&mut self, part: Option<Bytes>) {
        let (Some((mut batch, mut parts)), Some(part)) = (self.partial.batch.take(), part) else {
            // It was deleted during the read, so a snapshot covers it.
            return self.send(Purpose::Pointer);
        };
        parts.push(part);
        if parts.len() < batch.parts {
            let next = Purpose::BatchPart(parts.len());
            self.partial.batch = Some((batch, parts));
            return self.send(next);
        }
        match from_parts(&parts) {
            Ok(records) => {
                batch.records = records;
                self.deliver(&batch);
            }
            Err(error) => self.unreadable(error),
        }
    }

    pub(crate) fn take_snapshot_part(&mut self, part: Option<Bytes>) {
        let (Some((pointer, mut parts)), Some(part)) = (self.partial.snapshot.take(), part) else {
            // A newer snapshot has replaced it.
            return self.send(Purpose::Pointer);
        };
        parts.push(part);
        if parts.len() < pointer.parts {
            let next = Purpose::SnapshotPart(parts.len());
            self.partial.snapshot = Some((pointer, parts));
            return self.send(next);
        }
        match from_parts(&parts) {
            Ok(records) => {
                (self.applied, self.last_epoch) = (pointer.id.end_offset, pointer.id.epoch);
                self.advance(snapshot_part_path(pointer.id, 0), &parts[0]);
                self.outputs.push(Output::LoadSnapshot { id: pointer.id, records });
                self.outputs.push(Output::Committed { entries: Vec::new(), end_offset: self.applied });
                self.send(Purpose::Next);
                if std::mem::take(&mut self.has_ended) {
                    self.send(Purpose::Controller);
                }
            }
            Err(error) => self.unreadable(error),
        }
    }

    fn deliver(&mut self, batch: &Batch) {
        self.commit(batch);
        self.send(Purpose::Next);
    }

    pub(crate) fn commit(&mut self, batch: &Batch) {
        let numbered = (self.applied.0..).map(Offset).zip(&batch.records);
        let entries: Vec<Entry> =
            numbered.map(|(offset, value)| Entry { offset, epoch: batch.epoch, value: value.clone() }).collect();
        let path = batch_path(self.applied);
        self.applied = after(self.applied, entries.len());
        self.last_epoch = batch.epoch;
        self.advance(path, &batch.znode());
        self.outputs.push(Output::Committed { entries, end_offset: self.applied });
    }

    fn unreadable(&mut self, error: DecodeError) {
        let reason = format!("failed to decode the metadata log in ZooKeeper at offset {}: {error}", self.applied);
        self.outputs.push(Output::Fatal { reason });
    }

    /// Records the znode that brought the log to `applied`.
    fn advance(&mut self, path: String, data: &[u8]) {
        if self.position().is_none_or(|position| position.end_offset <= self.applied) {
            let position =
                Position { end_offset: self.applied, epoch: self.last_epoch, path, checksum: checksum(data) };
            self.continuity.position = Some(position);
        }
    }

    /// The log has moved to KRaft, and is not written again unless it is migrated back.
    fn on_end_marker(&mut self, end: End) {
        self.election.elected = None;
        self.continuity.gap = None;
        if !std::mem::replace(&mut self.has_ended, true) {
            let id = SnapshotId { end_offset: self.applied, epoch: end.epoch };
            self.outputs.push(Output::Moved { id, voters: end.voters });
        }
        // Releases `/controller` if this node holds it.
        self.send(Purpose::Controller);
    }
}
