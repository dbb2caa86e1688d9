//! Periodic log maintenance: writes indexes and producer snapshots, starts retention and compaction, and closes idle
//! files.

mod compaction;
mod retention;

use crate::disk::Disk;
use crate::error::Error;
use crate::job::{Job, JobDone};
use crate::log::Log;
use crate::state::tail_cache::TailCache;
use types::{Instant, Now, Timestamp};

/// Index entries are written when this many are buffered, or when the log is idle.
const UNWRITTEN_ENTRIES_MAX: u32 = 32;

impl Log {
    /// Writes buffered state and starts the jobs that are due. Call it about once a second while the log is in use, and
    /// otherwise at `next_tick`.
    pub fn tick(&mut self, now: Now, jobs: &mut Vec<Job>) -> Result<(), Error> {
        self.tick_within(now, jobs, &mut { usize::MAX })
    }

    /// As `tick`. Retention deletes at most `segments_left` segments, and subtracts them from it.
    pub fn tick_within(&mut self, now: Now, jobs: &mut Vec<Job>, segments_left: &mut usize) -> Result<(), Error> {
        let maintained = self.maintain(now, jobs);
        // Deleting is what frees a full disk, so it must not wait for writes that need space.
        if matches!(maintained, Ok(()) | Err(Error::Full(_))) {
            let retained = self.retain(now, segments_left);
            self.check_quarantine(now.at);
            self.remove_due_files(now, jobs);
            retained?;
        }
        maintained?;
        jobs.extend(self.start_cleaning(now).map(Job::Clean));
        Ok(())
    }

    /// When `tick` next has work, unless the log is used or one of its jobs ends before. Deadlines in wall-clock time assume
    /// that the clock is not set.
    #[must_use]
    pub fn next_tick(&self, now: Now) -> Option<Instant> {
        let active = self.active_ref();
        if self.open_files.has_grown(self.end)
            || !active.offsets.is_written()
            || !active.times.is_written()
            || self.producer_schedule.is_snapshot_due()
            || self.durability.is_start_pending()
            || self.needs_arrivals_retry()
            || self.verification.is_pending()
            || self.has_obsolete_remote_marker()
        {
            return Some(now.at);
        }
        let idle_at = self.open_files.idle_at();
        let is_held = self.durability.has_directory() && now.at < idle_at
            || self.has_open_files() && !self.open_files.is_closing();
        let deadlines = [
            is_held.then_some(idle_at),
            (!self.producers.is_empty()).then(|| self.next_expiry_check()),
            self.deletions.next_due(now.at),
            self.next_quarantine_check(),
            self.next_retention(now),
            self.next_cleaning(now),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn maintain(&mut self, now: Now, jobs: &mut Vec<Job>) -> Result<(), Error> {
        if self.needs_arrivals_retry() {
            self.durability.sealed_changed();
        }
        let idle = !self.open_files.has_grown(self.end);
        self.open_files.tick(now.at, self.end);
        if self.synced_offset() < self.end {
            self.check_marker()?;
        }
        let dir = Self::partition_dir(&self.disk, &self.identity);
        self.segments.last_mut().expect("a log always has an active segment").write_blocks(dir);
        if idle || self.active_ref().offsets.unwritten_entries() >= UNWRITTEN_ENTRIES_MAX {
            self.write_indexes()?;
        }
        if now.at >= self.open_files.idle_at() {
            self.close_files();
        }
        if self.producer_schedule.is_snapshot_due() {
            self.take_periodic_snapshot()?;
        }
        if now.at >= self.next_expiry_check() {
            self.expire_producers(now);
        }
        self.try_persist_start()?;
        jobs.extend(self.start_verify().map(Job::Verify));
        Ok(())
    }

    /// Checks a bounded number of producers. The next tick continues.
    fn expire_producers(&mut self, now: Now) {
        let (from, before) = (self.producer_schedule.expiry_cursor(), self.producer_count());
        let (time, expiration_ms) = (self.config.expiry_time(now.wall), self.config.producer_id_expiration_ms);
        let next = self.producers.expire_from(from, time, expiration_ms);
        self.producer_schedule.expiry_checked(now.at, next);
        if self.producer_count() < before && self.producer_schedule.newest_in_memory().is_some() {
            // The older snapshot would keep the expired producers in memory.
            self.freeze_producers();
        }
    }

    fn next_expiry_check(&self) -> Instant {
        self.producer_schedule.next_expiry_check(self.config.producer_id_expiration_check_interval_ms)
    }

    /// A log without producers skips its expiry checks. The first producer must not meet an overdue one, because records with
    /// old timestamps would lose their deduplication at once.
    pub(crate) fn delay_first_expiry(&mut self, now: Instant) {
        if self.producers.is_empty() {
            self.producer_schedule.expiry_checked(now, None);
        }
    }

    /// Records a read, which keeps the files open.
    pub fn touch(&mut self, now: Instant) {
        self.open_files.touch(now);
    }

    /// When it was last written to or read.
    #[must_use]
    pub fn used_at(&self) -> Instant {
        self.open_files.used_at()
    }

    #[must_use]
    pub fn has_open_files(&self) -> bool {
        self.segments.iter().any(|segment| segment.file.is_some())
    }

    /// Closes the files of an idle log, at once or after the sync that it now needs. The kernel may forget a failed
    /// write when a file's last descriptor is closed, so no file is closed before a sync has reported.
    pub fn close_files(&mut self) {
        if self.has_open_files() && (self.synced_offset() < self.end || self.has_sealed_unsynced()) {
            self.open_files.close_after_sync();
        } else {
            self.release();
        }
    }

    /// Whether the files await a sync before being closed.
    #[must_use]
    pub fn is_closing_files(&self) -> bool {
        self.open_files.is_closing()
    }

    /// Applies the result of one of this log's jobs.
    pub fn job_done(&mut self, now: Now, done: JobDone, jobs: &mut Vec<Job>) -> Result<(), Error> {
        match done {
            JobDone::Synced(synced) => self.sync_done(synced),
            // Files that could not be removed are removed at the next startup.
            JobDone::Removed(_) => Ok(()),
            JobDone::Verified(verified) => self.verified(verified),
            JobDone::Cleaned(result) => self.cleaning_done(now, result, jobs),
        }
    }

    /// Writes the state that a clean shutdown must leave on disk. Only arrivals are synced: see `Disk::boot_id`.
    pub fn stop(&mut self) -> Result<(), Error> {
        self.remove_marker_if_synced()?;
        self.sync_history()?;
        self.active().note_time();
        self.write_indexes()?;
        match self.unwritten_arrivals().map(|arrivals| arrivals.write(&self.disk)) {
            Some(Ok(version)) => self.arrivals_written(version),
            Some(Err(_)) => self.arrivals_failed(),
            None => {}
        }
        self.save_producers()?;
        self.save_blocks();
        Ok(self.deletions.take_obsolete().iter().try_for_each(|path| self.disk.remove(path))?)
    }

    pub(crate) fn write_indexes(&mut self) -> Result<(), Error> {
        let dir = Self::partition_dir(&self.disk, &self.identity);
        self.segments.last_mut().expect("a log always has an active segment").write_indexes(dir)
    }

    /// Closes the files and frees the caches of an idle log.
    fn release(&mut self) {
        self.tail = TailCache::default();
        self.open_files.all_closed();
        for segment in &mut self.segments {
            segment.file = None;
            segment.offsets.release();
            segment.times.release();
        }
    }
}

/// The instant at which `since` becomes more than `age_ms` old, if that is in the future.
pub(crate) fn older_than(now: Now, since: Timestamp, age_ms: u64) -> Option<Instant> {
    let left_ms = i128::from(since.0) + i128::from(age_ms) + 1 - i128::from(now.wall.0);
    (left_ms > 0).then(|| now.at.plus_ms(u64::try_from(left_ms).unwrap_or(u64::MAX)))
}
