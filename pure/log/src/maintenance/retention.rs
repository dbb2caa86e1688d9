//! Retention: deletes the oldest segments by age, size and log start offset, and by local retention once they are uploaded.
//! Age counts from the later of timestamp and [arrival](crate::arrivals).

use crate::discard::{Permit, Reason, Span};
use crate::disk::{Disk, Open, if_exists};
use crate::error::Error;
use crate::job::{Job, RemoveJob};
use crate::log::Log;
use crate::maintenance::older_than;
use crate::names;
use types::{Instant, Now, Offset, Timestamp};

/// The time from which the age of the segment at an index counts.
type AgedFrom = fn(&Log, usize) -> Timestamp;

/// Local retention loses no record, so a timestamp in the future must not hold it back.
fn local_time(log: &Log, at: usize) -> Timestamp {
    log.retained_since(at).min(log.segments[at].changed)
}

impl Log {
    /// Deletes the oldest segments that are no longer retained, up to `segments_left`. The log start offset passes all that have
    /// expired at once.
    pub(crate) fn retain(&mut self, now: Now, segments_left: &mut usize) -> Result<(), Error> {
        if *segments_left == 0 {
            return Ok(());
        }
        self.forget_deleted_arrivals();
        let expired = self.deletable(now);
        let count = expired.max(self.offloadable(now).min(*segments_left));
        let base = |at: usize| self.segments.get(at).map_or(self.end, |segment| segment.base);
        let start = if expired > 0 { self.start.max(base(expired)) } else { self.start };
        let local_start = base(count);
        if start < local_start || self.has_obsolete_remote_marker() {
            self.mark_remote_start(Some(start).filter(|start| *start < local_start))?;
        }
        if count == 0 {
            return if self.must_roll_for_upload(now.wall) { self.roll(now.wall) } else { Ok(()) };
        }
        let has_all_expired = count == self.segments.len();
        if has_all_expired {
            match self.roll(now.wall) {
                // On a full disk, deleting matters more than the last producer snapshot.
                Err(Error::Full(_)) => self.begin_segment(now.wall),
                other => other?,
            }
        }
        if self.segments[count..].iter().all(|segment| segment.bytes == 0) {
            // The file name of an empty segment preserves the log end offset.
            let dir = Self::partition_dir(&self.disk, &self.identity);
            let active = self.segments.last_mut().expect("a log always has an active segment");
            active.open(dir, Open::Create)?;
            if count > expired {
                self.disk.sync_folder(&self.identity.folder)?;
            }
        }
        self.discard(now, Span::Before(start), Reason::Retention)?;
        // The remote marker accounts for the segments that local retention deletes.
        let count =
            if count > expired { count } else { count.min(self.below_checkpointed_start()).min(*segments_left) };
        // A roll costs about as much as a deletion.
        *segments_left -= count.max(has_all_expired.into());
        self.delete_first(now, count)
    }

    /// Whether segments wait for retention, or for the checkpoint that precedes their deletion.
    #[must_use]
    pub fn is_retention_due(&self, now: Now) -> bool {
        self.deletable(now) > 0 || self.offloadable(now) > 0
    }

    fn delete_first(&mut self, now: Now, count: usize) -> Result<(), Error> {
        // The next segment's producer snapshot becomes the only record of the producers of these.
        if count == 0 || self.producer_schedule.is_awaited(self.segments[count].base) {
            return Ok(());
        }
        let local_start = self.segments[count].base;
        let permit = match self.permit_below_start(local_start) {
            Some(permit) => permit,
            None => self.authorize(now, Span::Before(local_start), Reason::LocalRetention)?,
        };
        let deletions: Vec<Offset> = self.segments.drain(..count).map(|segment| segment.base).collect();
        self.open_files.forget(&deletions);
        self.cleaning.advance(self.start);
        self.schedule_deletion(now, &deletions, &names::SEGMENT_SUFFIXES, &permit)?;
        types::mark!(
            "epoch-ends-within-first-segment",
            self.epochs.at(self.start) > self.epochs.at(self.first_retained())
        );
        if self.has_unsynced_deletion() {
            self.durability.sealed_changed();
        }
        Ok(())
    }

    /// Whether the directory needs a sync, because a power loss can bring deleted segments back until then. Their epochs must not
    /// be forgotten before it. Nor may the recovery point pass one that was never synced, which can return torn.
    pub(crate) fn has_unsynced_deletion(&self) -> bool {
        self.epochs.has_ended_before(self.first_retained()) || self.synced_offset() < self.segments[0].base
    }

    /// Reports the log start offset in the owner's checkpoint. From the first call on, a segment is deleted only if it is below
    /// that offset. After a crash, a segment that was deleted earlier would look like a lost one.
    pub fn set_checkpointed_start(&mut self, start: Offset) {
        self.gate.checkpointed_start = Some(start.min(self.start));
    }

    /// The log start offset that a restart would find, once the owner has reported one.
    #[must_use]
    pub fn checkpointed_start(&self) -> Option<Offset> {
        self.gate.checkpointed_start
    }

    /// The log start offset to report to clients. A crash undoes a higher one until it is checkpointed.
    #[must_use]
    pub fn durable_start_offset(&self) -> Offset {
        self.gate.checkpointed_start.map_or(self.start, |start| start.min(self.start))
    }

    /// The checkpointed log start offset, if a segment's deletion waits for a newer one.
    #[must_use]
    pub fn outdated_start_checkpoint(&self) -> Option<Offset> {
        self.gate.checkpointed_start.filter(|_| self.below_checkpointed_start() < self.segments_below(self.start))
    }

    fn below_checkpointed_start(&self) -> usize {
        self.segments_below(self.gate.checkpointed_start.unwrap_or(self.start))
    }

    /// The number of sealed segments that end at or below `offset`.
    fn segments_below(&self, offset: Offset) -> usize {
        self.segments[1..].partition_point(|next| next.base <= offset)
    }

    /// When the first segment becomes deletable by time alone.
    pub(crate) fn next_retention(&self, now: Now) -> Option<Instant> {
        if self.is_retention_due(now) || self.must_roll_for_upload(now.wall) {
            return Some(now.at);
        }
        if now.at < self.retention_paused_until() {
            return self.end_of_pause().filter(|_| self.size_bytes() > 0);
        }
        let now = Now { wall: self.config.expiry_time(now.wall), ..now };
        let first_used = self.segments.iter().position(|segment| segment.bytes > 0);
        let candidates = first_used.map_or(self.segments.len() - 1, |at| at + 1);
        let deadline = |ms: Option<u64>, time: AgedFrom| {
            (0..candidates).filter_map(|at| older_than(now, time(self, at), ms?)).min()
        };
        [deadline(self.total_retention_ms(), Log::retained_since), deadline(self.local_retention().0, local_time)]
            .into_iter()
            .flatten()
            .min()
    }

    /// `None` if retention is paused until further notice.
    pub(crate) fn end_of_pause(&self) -> Option<Instant> {
        Some(self.retention_paused_until()).filter(|until| until.0 < u64::MAX)
    }

    /// Remote records expire first, and they may be newer than the local ones.
    fn total_retention_ms(&self) -> Option<u64> {
        self.config.retention_ms.filter(|_| self.config.cleanup.delete && !self.has_remote_records())
    }

    /// In milliseconds and bytes.
    fn local_retention(&self) -> (Option<u64>, Option<u64>) {
        let remote = &self.config.remote;
        if remote.is_tiered { (remote.local_retention_ms, remote.local_retention_bytes) } else { (None, None) }
    }

    /// How many segments from the first one are committed and past local retention.
    fn past_local_retention(&self, now: Timestamp) -> usize {
        match self.local_retention() {
            (None, None) => 0,
            (ms, bytes) => self.past_limits(now, ms.map(|ms| (ms, self.end, local_time as AgedFrom)), bytes),
        }
    }

    fn offloadable(&self, now: Now) -> usize {
        let unverified = self.remote.as_ref().and_then(|remote| remote.unverified_from);
        let ends = self.segments[1..].iter().take(self.uploaded_past_retention(now));
        ends.take_while(|next| unverified.is_none_or(|from| next.base <= from)).count()
    }

    /// The offsets that local retention deletes once their objects are verified: one segment, or up to about `bytes_max`.
    #[must_use]
    pub fn offsets_to_offload(&self, now: Now, bytes_max: u64) -> std::ops::Range<Offset> {
        let mut bytes = 0;
        let count = self.segments[..self.uploaded_past_retention(now)].iter().take_while(|segment| {
            let fits = bytes < bytes_max;
            bytes += u64::from(segment.bytes);
            fits
        });
        self.local_start_offset()..self.segments[count.count()].base
    }

    /// How many segments past local retention are sealed, durable and uploaded.
    fn uploaded_past_retention(&self, now: Now) -> usize {
        if now.at < self.retention_paused_until() {
            return 0;
        }
        let safe = self.uploaded_offset().min(self.synced_offset());
        self.segments[1..].iter().take(self.past_local_retention(now.wall)).take_while(|next| next.base <= safe).count()
    }

    fn must_roll_for_upload(&self, now: Timestamp) -> bool {
        self.segments.len() == 1 && self.past_local_retention(now) == 1
    }

    /// Whether local retention would delete the first segment if it were known to be uploaded.
    #[must_use]
    pub fn awaits_upload(&self, now: Timestamp) -> bool {
        self.segments.get(1).is_some_and(|next| next.base > self.uploaded_offset())
            && self.past_local_retention(now) > 0
    }

    /// Where the first local segment ends.
    #[must_use]
    pub fn first_segment_end(&self) -> Offset {
        self.segment_end(0)
    }

    /// How many segments from the first one are to be deleted.
    fn deletable(&self, now: Now) -> usize {
        if now.at < self.retention_paused_until() {
            return self.past_limits(now.wall, None, None);
        }
        let expires_below = if self.gate.peers.has_other_leader { self.start } else { self.end };
        self.past_limits(
            now.wall,
            self.total_retention_ms().map(|ms| (ms, expires_below, Log::retained_since as AgedFrom)),
            self.config.retention_bytes.filter(|_| self.config.cleanup.delete),
        )
    }

    /// `retention_ms` applies below its offset.
    fn past_limits(
        &self,
        now: Timestamp,
        retention_ms: Option<(u64, Offset, AgedFrom)>,
        retention_bytes: Option<u64>,
    ) -> usize {
        let now = self.config.expiry_time(now);
        let mut excess = retention_bytes.and_then(|bytes| self.size_bytes().checked_sub(bytes));
        let mut count = 0;
        for (at, segment) in self.segments.iter().enumerate() {
            let end = self.segment_end(at);
            let active = at + 1 == self.segments.len();
            if (active && segment.bytes == 0) || end > self.high_watermark {
                break;
            }
            let age = |time: AgedFrom| u64::try_from(now.0.saturating_sub(time(self, at).0)).unwrap_or(0);
            let expired = retention_ms.is_some_and(|(ms, below, time)| age(time) > ms && end <= below);
            excess = excess.and_then(|excess| excess.checked_sub(u64::from(segment.bytes)));
            let below_start = !active && end <= self.start;
            if expired || excess.is_some() || below_start {
                count = at + 1;
            } else if segment.bytes > 0 || segment.damage.is_some() {
                // An empty segment, which Kafka's cleaner leaves, goes with the next one that is deleted. One whose file is lost
                // does not: its records would become a gap that nobody has accepted.
                types::mark!("retention-stops-at-lost-segment", segment.bytes == 0);
                break;
            }
        }
        count
    }

    /// Renames segment files to hide them, and removes them after `file.delete.delay.ms`, because a response may still
    /// be sending from them.
    pub(crate) fn schedule_deletion(
        &mut self,
        now: Now,
        bases: &[Offset],
        suffixes: &[&str],
        _: &Permit,
    ) -> Result<(), Error> {
        let mut paths = Vec::new();
        for base in bases {
            for suffix in suffixes {
                paths.extend(self.mark_deleted(&names::path(&self.identity.folder, *base, suffix))?);
            }
        }
        let due = now.at.plus_ms(self.config.file_delete_delay_ms);
        self.deletions.delay(due, paths);
        Ok(())
    }

    /// Gives a file the suffix of deleted files. Returns its new path, or none if it does not exist.
    pub(crate) fn mark_deleted(&self, path: &str) -> Result<Option<String>, Error> {
        let deleted = format!("{path}{}", names::DELETED);
        Ok(if_exists(self.disk.rename(path, &deleted))?.map(|()| deleted))
    }

    /// Has the next tick start a job that removes a file. An unlink may wait for the disk.
    pub fn remove_later(&mut self, path: String) {
        self.deletions.add_obsolete(path);
    }

    /// Creates the removal jobs for files whose delay has passed.
    pub(crate) fn remove_due_files(&mut self, now: Now, jobs: &mut Vec<Job>) {
        let obsolete = self.deletions.take_obsolete();
        if !obsolete.is_empty() {
            jobs.push(Job::Remove(RemoveJob::obsolete(self.disk.clone(), obsolete)));
        }
        // One job for all slices of a large deletion, which would otherwise occupy the threads that syncs need.
        let paths = Vec::from_iter(std::iter::from_fn(|| self.deletions.take_due(now.at)).flatten());
        if !paths.is_empty() {
            jobs.push(Job::Remove(RemoveJob::files(self.disk.clone(), &self.identity.folder, paths)));
        }
    }
}
