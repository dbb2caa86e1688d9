//! Truncates a log to an offset, or completely, when a follower has diverged from its leader.

use crate::recover::Report;
use crate::scan::Scan;
use crate::segment::{PartitionDir, log_path};
use crate::{Disk, DiskFile, Error, Log, Open, names};
use types::{Now, Offset};

impl<D: Disk> Log<D> {
    /// Removes every batch that reaches `end` or beyond. The log ends at `end` or, where a batch spans it, before.
    pub fn truncate_to(&mut self, now: Now, end: Offset) -> Result<(), Error> {
        if end >= self.end {
            return Ok(());
        }
        let first = self.segments[0].base;
        if end < first || end == first && !self.has_remote_records() {
            // The log start offset must not rise: as the leader, this replica would delete the remote records below it.
            return self.truncate_fully_and_start_at(now, end.min(self.start));
        }
        self.forget_uploads();
        self.truncations = self.truncations.wrapping_add(1);
        let keep = self.segment_of(end.plus(-1)) + 1;
        let removed: Vec<Offset> = self.segments[keep..].iter().map(|segment| segment.base).collect();
        self.segments.truncate(keep);
        self.remove_segments(&removed)?;
        self.tail.clear();
        self.open_sealed.retain(|base| !removed.contains(base));
        self.cut_active(end)?;
        self.end = self.find_end()?;
        self.start = self.start.min(self.end);
        self.synced = self.synced.min(self.end);
        self.cleaned_to = self.cleaned_to.min(self.end);
        self.cleaned_synced = self.cleaned_synced.min(self.end);
        self.high_watermark = self.high_watermark.min(self.end);
        if self.epochs.truncate_end(self.end) {
            self.shrink_epochs()?;
        }
        self.reload_producers()
    }

    /// Removes everything; the next record gets offset `start`.
    pub fn truncate_fully_and_start_at(&mut self, now: Now, start: Offset) -> Result<(), Error> {
        self.truncations = self.truncations.wrapping_add(1);
        let removed: Vec<Offset> = self.segments.iter().map(|segment| segment.base).collect();
        let snapshot = self.snapshot_at;
        self.restart_at(start, now.wall);
        self.high_watermark = start;
        self.forget_uploads();
        if self.disk.exists(&self.identity.folder) {
            self.remove_segments(&removed)?;
            self.mark_remote_start(None)?;
            self.disk.remove(&names::path(&self.identity.folder, snapshot, names::SNAPSHOT))?;
            self.disk.sync_folder(&self.identity.folder)?;
        }
        self.start_unwritten = true;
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
        if !self.start_unwritten {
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
        if self.is_created_on_disk && !self.directory_synced {
            let metadata = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
            self.disk.open(&metadata, Open::Read)?.sync()?;
            self.disk.sync_folder("")?;
            self.directory_synced = true;
        }
        self.start_unwritten = false;
        Ok(())
    }

    /// Persists a truncated epoch cache. On a full disk it deletes the old checkpoint first: without one, recovery
    /// rebuilds the epochs from the batches.
    fn shrink_epochs(&mut self) -> Result<(), Error> {
        self.epochs_stale = true;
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
    fn remove_segments(&self, bases: &[Offset]) -> Result<(), Error> {
        for base in bases.iter().rev() {
            for suffix in names::SEGMENT_SUFFIXES {
                self.disk.remove(&names::path(&self.identity.folder, *base, suffix))?;
            }
            self.disk.sync_folder(&self.identity.folder)?;
        }
        Ok(())
    }

    /// Truncates the active segment at the first batch that reaches `end`.
    fn cut_active(&mut self, end: Offset) -> Result<(), Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let active = self.segments.last_mut().expect("one segment is kept");
        let position = active.find(dir, end)?.map_or(active.bytes, |found| found.position);
        // A sealed segment's file is open read-only.
        active.file = None;
        let file = active.open(dir, Open::Write)?;
        file.truncate(u64::from(position))?;
        file.sync()?;
        active.bytes = position;
        active.trim(dir, end)
    }

    /// Finds the end offset of the active segment by scanning its last batches, and indexes them again.
    fn find_end(&mut self) -> Result<Offset, Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        let interval = self.config.index_interval_bytes;
        let active = self.segments.last_mut().expect("one segment is kept");
        let (base, bytes, changed) = (active.base, active.bytes, active.changed);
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
        Ok(end)
    }

    /// Rebuilds the producer state at the log end offset from the newest snapshot at or below it.
    fn reload_producers(&mut self) -> Result<(), Error> {
        let directory = self.identity.folder.clone();
        if self.snapshot_at > self.end {
            self.disk.remove(&names::path(&directory, self.snapshot_at, names::SNAPSHOT))?;
        }
        let (producers, from) = self.newest_snapshot(self.end)?;
        self.producers = producers;
        self.snapshot_at = from;
        self.replay(from, &mut Report::default())?;
        self.producers.set_high_watermark(self.high_watermark);
        Ok(())
    }
}
