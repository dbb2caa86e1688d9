//! Schedules flushes and log maintenance, and handles their results.
//!
//! Without `flush.messages`, records become durable at once if the high watermark waits for that, and otherwise at the next tick. The
//! journal takes them if it can. If not, the log is synced.

use crate::Replica;
use crate::role::Role;
use log::epoch_history::Unsynced;
use log::journal::{Entry, Journal};
use log::{DiskResult, Job, JobDone, Log, Receipt, SyncJob, Synced};
use types::{Instant, Now};

/// How a replica stands with the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Journaling {
    Idle,
    /// Its owner will call `take_journal_entry`.
    Queued,
    /// The last commit was refused, so a sync comes next.
    Refused,
}

impl Replica {
    /// Whether the caller must queue this replica for the journal's next commit. It is true only once before `take_journal_entry`.
    pub fn queue_for_journal(&mut self) -> bool {
        let is_due = self.journaling == Journaling::Idle
            && self
                .log
                .as_ref()
                .is_ok_and(|log| self.lacks_durability(log) && log.fits_journal() || log.has_unrecorded_sync());
        if is_due {
            self.journaling = Journaling::Queued;
        }
        is_due
    }

    /// What the commit takes from this replica, unless that has changed since it was queued. Pass the result to `journal_done`.
    pub fn take_journal_entry(&mut self) -> Option<(Entry, Receipt)> {
        if self.journaling != Journaling::Queued {
            return None;
        }
        self.journaling = Journaling::Idle;
        let is_due = self.lacks_durability(self.log.as_ref().ok()?);
        let log = self.log.as_mut().ok()?;
        is_due.then(|| log.journal_entry()).flatten().or_else(|| log.sync_entry())
    }

    /// `receipt` is `None` if the commit was refused.
    pub fn journal_done(&mut self, receipt: Option<Receipt>) {
        match (&mut self.log, receipt) {
            (Ok(log), Some(receipt)) => log.journaled(receipt),
            (Ok(_), None) => self.journaling = Journaling::Refused,
            (Err(_), _) => {}
        }
        self.advance();
    }

    /// See [`Log::prepare_append`]. True unless this is the leader.
    pub fn prepare_append(&mut self) -> bool {
        let (epoch, is_leader) = (self.leader_epoch, self.is_leader());
        self.log.as_mut().ok().filter(|_| is_leader).is_none_or(|log| log.prepare_append(epoch))
    }

    /// See [`Log::prepare_fetched`].
    pub fn prepare_fetched(&mut self, records: &[u8]) -> bool {
        self.log.as_mut().ok().is_none_or(|log| log.prepare_fetched(records, self.leader_epoch))
    }

    /// See [`Log::take_unsynced_history`].
    pub fn take_unsynced_history(&mut self) -> Option<Unsynced> {
        self.log.as_mut().ok()?.take_unsynced_history()
    }

    pub fn history_synced(&mut self, history: &Unsynced, result: &DiskResult<()>) {
        self.log.iter_mut().for_each(|log| log.history_synced(history, result));
    }

    /// Whether the default rule wants more records to be durable now.
    fn lacks_durability(&self, log: &Log) -> bool {
        let is_awaited = matches!(&self.role, Role::Leader(leading) if leading.waits_for_disk(log.config()));
        let due_end = if is_awaited { log.end_offset() } else { self.ticked_end.min(log.end_offset()) };
        log.config().flush_messages.is_none() && log.durable_offset() < due_end
    }

    /// Whether a sync should start now: none is running, and `flush.messages`, `flush.ms`, a sealed segment or records that
    /// the journal cannot take require one.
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
        if self.lacks_durability(log) && (self.journaling == Journaling::Refused || !log.fits_journal()) {
            return true;
        }
        let config = log.config();
        let many = config.flush_messages.is_some_and(|limit| unsynced.cast_unsigned() >= limit);
        many || self.unsynced_since.is_some_and(|since| now.ms_since(since) >= config.flush_ms)
    }

    /// Creates the sync job that is due. Pass its result to `sync_done`. `journal` is that of the log's directory.
    pub fn start_sync(&mut self, now: Instant, journal: Option<&Journal>) -> Option<SyncJob> {
        let whole = self.is_flush_due(self.log.as_ref().ok()?, now);
        let log = self.log.as_mut().ok()?;
        self.syncing = true;
        if !whole {
            return Some(log.start_sealed_sync());
        }
        self.unsynced_since = None;
        self.is_sync_requested = false;
        if self.journaling == Journaling::Refused {
            self.journaling = Journaling::Idle;
        }
        Some(match journal.filter(|_| log.config().flush_messages.is_none()) {
            Some(journal) => log.start_sync_for(journal),
            None => log.start_sync(),
        })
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
        self.ticked_end = log.end_offset();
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
