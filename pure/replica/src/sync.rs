//! Schedules flushes and log maintenance, and handles their results.

use crate::Replica;
use log::{Job, JobDone, Log, SyncJob, Synced};
use types::{Instant, Now};

impl Replica {
    /// Whether a sync should start now: none is running, and `flush.messages`, `flush.ms` or a sealed segment requires
    /// one.
    #[must_use]
    pub fn needs_sync(&self, now: Instant) -> bool {
        !self.syncing && self.log.as_ref().is_ok_and(|log| log.has_sealed_unsynced() || self.is_flush_due(log, now))
    }

    /// Makes a sync of everything appended so far due, regardless of the flush settings.
    pub fn request_sync(&mut self) {
        self.is_sync_requested = self.log.as_ref().is_ok_and(|log| log.synced_offset() < log.end_offset());
    }

    fn is_flush_due(&self, log: &Log, now: Instant) -> bool {
        let unsynced = log.end_offset().minus(log.synced_offset());
        if unsynced <= 0 {
            return false;
        }
        if log.is_closing_files() || self.is_sync_requested || log.synced_offset() < self.required_sync {
            return true;
        }
        let config = log.config();
        let many = u64::try_from(unsynced).is_ok_and(|count| count >= config.flush_messages);
        many || self.unsynced_since.is_some_and(|since| now.ms_since(since) >= config.flush_ms)
    }

    /// Creates the sync job that is due. Pass its result to `sync_done`.
    pub fn start_sync(&mut self, now: Instant) -> Option<SyncJob> {
        let whole = self.is_flush_due(self.log.as_ref().ok()?, now);
        let log = self.log.as_mut().ok()?;
        self.syncing = true;
        if !whole {
            return Some(log.start_sealed_sync());
        }
        self.unsynced_since = None;
        self.is_sync_requested = false;
        Some(log.start_sync())
    }

    /// Closes the files of an idle log. `needs_sync` reports a sync that is required first.
    pub fn close_files(&mut self) {
        if let Ok(log) = &mut self.log {
            log.close_files();
        }
    }

    pub fn sync_done(&mut self, now: Now, synced: Synced) {
        self.syncing = false;
        let Ok(log) = &mut self.log else { return };
        if let Err(error) = log.sync_done(synced) {
            self.fail(&error);
            return;
        }
        if log.synced_offset() < log.end_offset() {
            self.unsynced_since.get_or_insert(now.at);
        }
        self.advance();
    }

    /// Periodic maintenance, about once a second: writes index entries, and rolls, deletes and compacts segments. The
    /// caller runs the jobs and passes their results to `job_done`.
    /// Retention deletes at most `segments_left` segments, and subtracts them from it.
    pub fn tick(&mut self, now: Now, jobs: &mut Vec<Job>, segments_left: &mut usize) {
        let Ok(log) = &mut self.log else { return };
        let before = log.start_offset();
        let result = log.tick_within(now, jobs, segments_left);
        let moved = log.start_offset() != before;
        if let Err(error) = result {
            self.fail(&error);
        }
        if moved {
            self.waiters.change();
        }
        self.waiters.release();
    }

    /// When `tick`, `needs_sync` or `isr_proposal` next has work, unless the replica is used or one of its jobs ends before.
    #[must_use]
    pub fn next_tick(&self, now: Now) -> Option<Instant> {
        let log = self.log.as_ref().ok()?;
        let needs_checkpoint = !self.awaits_start_checkpoint && log.durable_start_offset() < log.start_offset();
        if needs_checkpoint || self.was_full_recently(now.at) || self.needs_sync(now.at) || !self.is_isr_settled() {
            return Some(now.at);
        }
        let is_unsynced = !self.syncing && log.synced_offset() < log.end_offset();
        let flush_at = self.unsynced_since.filter(|_| is_unsynced).map(|since| since.plus_ms(log.config().flush_ms));
        log.next_tick(now).into_iter().chain(flush_at).min()
    }

    /// See [`log::Log::set_cleaning_paused`].
    pub fn set_cleaning_paused(&mut self, is_paused: bool) {
        if let Ok(log) = &mut self.log {
            log.set_cleaning_paused(is_paused);
        }
    }

    /// See [`log::Log::restart_cleaning`].
    pub fn restart_cleaning(&mut self, now: Now) -> Option<log::CleanJob> {
        self.log.as_mut().ok()?.restart_cleaning(now)
    }

    /// See [`log::Log::set_replicas_behind`].
    pub fn set_replicas_behind(&mut self, is_any_behind: bool) {
        if let Ok(log) = &mut self.log {
            log.set_replicas_behind(is_any_behind);
        }
    }

    /// See [`log::Log::postpone_purge`].
    pub fn postpone_purge(&mut self, done: JobDone) -> Option<JobDone> {
        match &mut self.log {
            Ok(log) => log.postpone_purge(done),
            Err(_) => Some(done),
        }
    }

    pub fn resume_purge(&mut self) -> Option<JobDone> {
        self.log.as_mut().ok()?.resume_purge()
    }

    pub fn job_done(&mut self, now: Now, done: JobDone, jobs: &mut Vec<Job>) {
        if let JobDone::Synced(synced) = done {
            self.sync_done(now, synced);
            return;
        }
        let Ok(log) = &mut self.log else { return };
        if let Err(error) = log.job_done(now, done, jobs) {
            self.fail(&error);
        }
    }

    /// Writes the state that a clean shutdown must leave on disk.
    pub fn stop(&mut self) {
        if let Ok(log) = &mut self.log
            && let Err(error) = log.stop()
        {
            self.fail(&error);
        }
    }
}
