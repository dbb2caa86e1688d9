//! Truncates a log to an offset, or completely.

use crate::discard::Permit;
use crate::disk::{Disk, DiskFile, Open};
use crate::error::Error;
use crate::log::{Log, Report};
use crate::names;
use crate::segment::scan::Scan;
use crate::segment::{PartitionDir, log_path};
use crate::state::durability::Generation;
use crate::state::producer_schedule::Frozen;
use std::sync::Arc;
use types::{Now, Offset};

/// The most that a truncation of uncommitted records copies into quarantine, because it runs on the shard's thread.
const COPIED_BYTES_MAX: u32 = 16 << 20;

impl Log {
    /// Removes every batch that reaches `end` or beyond. The log ends at `end` or, where a batch spans it, before.
    pub(super) fn truncate(&mut self, now: Now, end: Offset, permit: &Permit) -> Result<(), Error> {
        if end >= self.end {
            return Ok(());
        }
        let first = self.segments[0].base;
        if end < first || end == first && !self.has_remote_records() {
            // The log start offset must not rise: as the leader, this replica would delete the remote records below it.
            return self.truncate_fully(now, end.min(self.start), permit);
        }
        let keep = self.segment_of(end.plus(-1)) + 1;
        if self.segments[keep - 1].damage.is_some() {
            return Err(self.corrupt(keep - 1, 0, "the log cannot be truncated to a damaged segment".to_owned()));
        }
        // A damaged header would move the cut.
        if end > first {
            self.seek_intact(end.plus(-1))?;
        }
        self.leave_journal()?;
        self.forget_uploads();
        self.producer_schedule.truncate(end);
        self.durability.begin_truncation();
        let removed: Vec<Offset> = self.segments[keep..].iter().map(|segment| segment.base).collect();
        self.segments.truncate(keep);
        self.remove_segments(&removed, permit)?;
        self.tail.clear();
        self.open_files.forget(&removed);
        self.cut_active(end, permit)?;
        self.limit_quarantine();
        self.end = self.find_end()?;
        self.start = self.start.min(self.end);
        self.durability.reset(self.durability.synced().min(self.end));
        self.cleaning.truncate(self.end);
        self.forget_arrivals_from(self.end);
        self.high_watermark = self.high_watermark.min(self.end);
        if self.epochs.truncate_end(self.end) {
            self.outdate_history();
            self.shrink_epochs()?;
        }
        self.reload_producers()
    }

    /// Starts a new file if the next batches would take the positions of truncated ones.
    pub fn roll_if_truncated(&mut self, now: Now) -> Result<(), Error> {
        let active = self.segments.last_mut().expect("a log always has an active segment");
        types::mark!("former-leader-rolls-after-truncation", active.is_truncated);
        if !active.is_truncated {
            return Ok(());
        }
        if active.bytes > 0 {
            return self.roll(now.wall);
        }
        // The new segment would have the same name, which must not be missing after a crash. The file is closed first, because it
        // may be replaced even if the call fails.
        (active.file, active.names_synced) = (None, false);
        self.disk.write_small(&names::path(&self.identity.folder, active.base, names::LOG), &[], true)?;
        active.is_truncated = false;
        Ok(())
    }

    /// Changes with every truncation, which makes the ranges of earlier reads invalid.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.durability.generation()
    }

    /// Removes everything; the next record gets offset `start`.
    pub(super) fn truncate_fully(&mut self, now: Now, start: Offset, permit: &Permit) -> Result<(), Error> {
        self.leave_journal()?;
        self.durability.begin_truncation();
        let removed: Vec<Offset> = self.segments.iter().map(|segment| segment.base).collect();
        let snapshot = self.producer_schedule.snapshot_offset();
        self.restart_at(start, now.wall);
        self.high_watermark = start;
        self.forget_uploads();
        if self.disk.exists(&self.identity.folder) {
            self.remove_segments(&removed, permit)?;
            self.limit_quarantine();
            self.remove_history()?;
            self.mark_remote_start(None)?;
            self.disk.remove(&names::path(&self.identity.folder, snapshot, names::SNAPSHOT))?;
            self.disk.sync_folder(&self.identity.folder)?;
        }
        self.durability.start_changed();
        self.try_persist_start()
    }

    /// On a full disk, it is retried later.
    pub(crate) fn try_persist_start(&mut self) -> Result<(), Error> {
        match self.persist_start() {
            Err(Error::Full(_)) => Ok(()),
            result => result,
        }
    }

    /// Persists the start offset of an empty log, unless that is done.
    pub(crate) fn persist_start(&mut self) -> Result<(), Error> {
        if !self.durability.is_start_pending() {
            return Ok(());
        }
        if self.start > Offset::ZERO {
            // A log without appends has no directory, and would start at 0 again after a restart.
            self.create_directory()?;
        }
        if self.disk.exists(&self.identity.folder) {
            self.shrink_epochs()?;
            // The file name of the empty segment preserves the log end offset.
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            self.segments[0].open(dir, Open::Create)?;
            self.disk.sync_folder(&self.identity.folder)?;
        }
        if self.durability.is_directory_unsynced() {
            let metadata = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
            self.disk.open(&metadata, Open::Read)?.sync()?;
            self.disk.sync_folder("")?;
            self.durability.directory_synced();
        }
        self.durability.start_persisted();
        Ok(())
    }

    /// Persists a truncated epoch cache. On a full disk it deletes the old checkpoint first: without one, recovery
    /// rebuilds the epochs from the batches.
    fn shrink_epochs(&mut self) -> Result<(), Error> {
        self.durability.invalidate_epochs();
        match self.write_epochs() {
            Err(Error::Full(_)) => {
                self.disk.remove(&format!("{}/{}", self.identity.folder, names::LEADER_EPOCH_CHECKPOINT))?;
                self.write_epochs()
            }
            written => written,
        }
    }

    /// Removes segments newest first and syncs each removal, so that a power loss cannot restore truncated records and
    /// a failure halfway leaves no gap.
    fn remove_segments(&mut self, bases: &[Offset], permit: &Permit) -> Result<(), Error> {
        let mut kept = Vec::new();
        for base in bases.iter().rev() {
            kept.extend(match self.remove_segment(*base, permit) {
                // Truncating may be the only way to free space.
                Err(Error::Full(error)) if permit.quarantines => {
                    self.warn(format!("failed to quarantine a removed segment: {error}"));
                    self.remove_segment(*base, &Permit { quarantines: false })?
                }
                removed => removed?,
            });
        }
        let line = match &kept[..] {
            [] => return Ok(()),
            [path] => format!("quarantined a removed segment as {path}"),
            [last, .., first] => format!("quarantined {} removed segments as {first} to {last}", kept.len()),
        };
        self.warn(line);
        Ok(())
    }

    /// Quarantines the first batches of the active segment from `position` on, which begin at `from`.
    fn quarantine_active(&mut self, position: u32, from: Offset, permit: &Permit) -> Result<(), Error> {
        let (file, bytes) = (self.file(self.segments.len() - 1)?, self.active_ref().bytes);
        let copied_to =
            if from < self.high_watermark { bytes } else { bytes.min(position.saturating_add(COPIED_BYTES_MAX)) };
        if let Some(mut line) = self.quarantine_tail(&file, position..copied_to, from, permit)? {
            if copied_to < bytes {
                line += &format!("; its last {} bytes exceed the limit of a copy and are lost", bytes - copied_to);
            }
            self.warn(line);
        }
        Ok(())
    }

    /// Truncates the active segment at the first batch that reaches `end`.
    fn cut_active(&mut self, end: Offset, permit: &Permit) -> Result<(), Error> {
        let first = self.find(self.segments.len() - 1, end)?;
        if let Some(first) = first {
            self.quarantine_active(first.position, first.header.base_offset, permit)?;
        }
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let active = self.segments.last_mut().expect("one segment is kept");
        let position = first.map_or(active.bytes, |found| found.position);
        // A sealed segment's file is open read-only.
        active.file = None;
        let file = active.open(dir, Open::Write)?;
        file.truncate(u64::from(position))?;
        file.sync()?;
        active.is_truncated |= position < active.bytes;
        active.bytes = position;
        active.digest = Some(active.digest).filter(|digest| digest.bytes <= position).unwrap_or_default();
        active.trim(dir, end)
    }

    /// Finds the end offset of the active segment by scanning its last batches, and indexes them again.
    fn find_end(&mut self) -> Result<Offset, Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let interval = self.config.index_interval_bytes;
        let active = self.segments.last_mut().expect("one segment is kept");
        let (base, bytes, changed, digest) = (active.base, active.bytes, active.changed, active.digest);
        let from = active.offsets.newest().map_or(0, |entry| entry.position);
        let file = active.open(dir, Open::Write)?.clone();
        let mut scan = Scan::new(&file, from, bytes);
        let mut end = base;
        active.bytes = from;
        active.unindexed_bytes = 0;
        while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
            active.note(&found.header, interval, changed);
            end = found.header.next_offset();
        }
        // Those headers were not verified.
        active.set_digest(digest);
        Ok(end)
    }

    /// Rebuilds the producer state at the log end offset from the newest snapshot at or below it.
    fn reload_producers(&mut self) -> Result<(), Error> {
        let directory = self.identity.folder.clone();
        let snapshot = self.producer_schedule.snapshot_offset();
        if snapshot > self.end {
            self.disk.remove(&names::path(&directory, snapshot, names::SNAPSHOT))?;
        }
        self.producer_schedule.truncate(self.end);
        let is_usable = |frozen: &&Arc<Frozen>| frozen.offset >= snapshot.max(self.segments[0].base);
        let from;
        (self.producers, from) = match self.producer_schedule.newest_in_memory().filter(is_usable) {
            Some(frozen) => (frozen.producers.clone(), frozen.offset),
            None => {
                let (producers, from) = self.newest_snapshot(self.end)?;
                self.producer_schedule.snapshot_loaded(from);
                (producers, from)
            }
        };
        self.replay(from, true, &mut Report::default())?;
        self.producers.set_high_watermark(self.high_watermark);
        Ok(())
    }
}
