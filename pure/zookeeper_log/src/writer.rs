//! Drives the active controller's writes: batches in order, snapshots alongside them, and the deletion of old znodes.

use crate::interface::Output;
use crate::operation::Response;
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;
use crate::znodes::{LOG, Pointer, SNAPSHOTS, encoded_bytes, in_parts, offset_of};
use bytes::Bytes;
use quorum::{AppendError, SnapshotId};
use types::{LeaderEpoch, Offset};

/// A snapshot is due after this many batches of any size, because the list of all znodes must fit one response.
const BATCHES_MAX: usize = 5_000;
const SWEPT_AT_ONCE: usize = 200;

impl ZooKeeperLog {
    /// Appends records atomically. They are committed when `Output::Committed` delivers them.
    pub fn append(&mut self, epoch: LeaderEpoch, records: &[Bytes]) -> Result<(), AppendError> {
        let writer = self.writer.as_mut().filter(|writer| writer.epoch == epoch).ok_or(AppendError::NotLeader)?;
        writer.queue(records)?;
        self.write_next();
        Ok(())
    }

    /// Starts writing the next batch, unless one is in flight.
    pub(crate) fn write_next(&mut self) {
        let base = self.applied;
        match self.writer.as_mut().and_then(|writer| writer.next_batch(base)) {
            Some(0) => self.send(Purpose::WriteBatch),
            Some(_) => self.send(Purpose::WriteBatchPart(0)),
            None => self.write_end(),
        }
    }

    /// Writes the end marker of a closed log, once all appends are written.
    fn write_end(&mut self) {
        if self.writer.as_ref().is_some_and(|writer| writer.is_idle() && writer.is_closed()) {
            self.send(Purpose::WriteEnd);
        }
    }

    /// Whether this node should write a snapshot, however little was written since the last one.
    #[must_use]
    pub fn wants_snapshot(&self) -> bool {
        let writer = self.writer.as_ref().filter(|writer| writer.snapshot.is_none());
        writer.is_some_and(|writer| writer.batches >= BATCHES_MAX || !self.is_complete())
    }

    /// Starts writing a snapshot of the delivered state. `None` if this node is not the controller, a snapshot is in
    /// flight, or there is nothing new.
    pub fn snapshot(&mut self, records: impl IntoIterator<Item = Bytes>) -> Option<SnapshotId> {
        let id = SnapshotId { end_offset: self.applied, epoch: self.last_epoch };
        let writer = self.writer.as_mut().filter(|writer| writer.snapshot.is_none())?;
        let parts = in_parts(&records.into_iter().collect::<Vec<_>>(), writer.node_bytes);
        let before = writer.newest.map_or(Offset::ZERO, |newest| newest.id.end_offset);
        if parts.is_empty() || before >= id.end_offset {
            return None;
        }
        writer.batches = 0;
        writer.snapshot = Some((Pointer { id, parts: parts.len(), before }, parts));
        self.send(Purpose::WriteSnapshotPart(0));
        Some(id)
    }

    /// Handles the result of a write. The error is the index of the rejected change.
    pub(crate) fn on_write_response(&mut self, purpose: Purpose, response: Result<Response, usize>) {
        if response == Err(0) {
            // Another controller has been elected.
            self.resign(None);
            return self.send(Purpose::Controller);
        }
        // The epoch check and the write itself come before the prerequisites.
        if matches!((&purpose, &response), (Purpose::WriteBatch | Purpose::WritePointer | Purpose::WriteEnd, Err(2..)))
        {
            self.suspend();
            return self.send(Purpose::Position);
        }
        let Some(writer) = &mut self.writer else { return };
        // An existing znode was written by an attempt whose response was lost: nobody else writes in this epoch.
        match (purpose, response) {
            (Purpose::WriteBatchPart(part), _) => {
                let is_last = writer.batch.as_ref().is_none_or(|(_, _, parts)| part + 1 == parts.len());
                self.send(if is_last { Purpose::WriteBatch } else { Purpose::WriteBatchPart(part + 1) });
            }
            (Purpose::WriteBatch, _) => {
                let Some((_, batch, _)) = writer.batch.take() else { return };
                writer.queued_bytes = writer.queued_bytes.saturating_sub(encoded_bytes(&batch.records));
                writer.batches += 1;
                self.commit(&batch);
                self.write_next();
            }
            // This node reads the end marker like every other broker.
            (Purpose::WriteEnd, _) => self.resign(None),
            (Purpose::WriteSnapshotPart(part), _) => {
                let is_last = writer.snapshot.as_ref().is_none_or(|(_, parts)| part + 1 == parts.len());
                self.send(if is_last { Purpose::WritePointer } else { Purpose::WriteSnapshotPart(part + 1) });
            }
            (Purpose::WritePointer, Ok(_)) => {
                writer.newest = writer.snapshot.take().map(|(pointer, _)| pointer);
                self.snapshot = writer.newest;
                self.send(Purpose::ListBatches);
                self.send(Purpose::ListSnapshots);
            }
            (purpose @ (Purpose::ListBatches | Purpose::ListSnapshots), Ok(Response::Names(names))) => {
                let kept = writer.newest.map_or(Offset::ZERO, |newest| newest.before);
                let parent = if purpose == Purpose::ListBatches { LOG } else { SNAPSHOTS };
                let old = names.iter().filter(|name| offset_of(name).is_some_and(|offset| offset < kept));
                let old: Vec<String> = old.map(|name| format!("{parent}/{name}")).collect();
                for paths in old.chunks(SWEPT_AT_ONCE) {
                    self.send(Purpose::Sweep(paths.to_vec()));
                }
            }
            (purpose, response) if purpose.is_mirroring() => self.mirrored(&purpose, response),
            // What could not be removed is found again after the next snapshot.
            (Purpose::Sweep(_), _) => {}
            (purpose, response) => {
                self.outputs
                    .push(Output::Note(format!("unexpected response from ZooKeeper to {purpose:?}: {response:?}")));
            }
        }
    }
}
