//! Schedules compaction, selects its segments and swaps in the cleaned ones.

use crate::cleaner::passes::Compaction;
use crate::cleaner::{CleanJob, Source};
use crate::discard::{Permit, Reason, Span};
use crate::disk::Disk;
use crate::error::Error;
use crate::job::{Job, JobDone, RemoveJob};
use crate::log::Log;
use crate::maintenance::older_than;
use crate::names;
use crate::segment::Segment;
use crate::state::cleaning::{Cleaned, Group};
use types::{Instant, LeaderEpoch, Now, Offset, Timestamp};

/// The segment files that compaction rewrites.
const CLEANED_SUFFIXES: [&str; 4] = [names::INDEX, names::TIMEINDEX, names::TXNINDEX, names::LOG];

impl Log {
    /// While paused, no compaction starts, and the result of a running one is discarded.
    pub fn set_cleaning_paused(&mut self, is_paused: bool) {
        self.cleaning.is_paused = is_paused;
    }

    /// Below this offset, compaction may have removed tombstones and transaction markers, here or in the log that this one copies.
    #[must_use]
    pub fn purged_offset(&self) -> Offset {
        self.cleaning.purged_offset
    }

    pub fn set_purged_offset(&mut self, offset: Offset) {
        self.cleaning.purged_offset = offset;
    }

    /// Keeps a compaction that raises the purged offset until `resume_purge`, and returns any other result. If a crash lost that offset
    /// but not the compaction, nothing would tell an older copy that it lacks tombstones.
    pub fn postpone_purge(&mut self, done: JobDone) -> Option<JobDone> {
        match done {
            JobDone::Cleaned(Ok(cleaned)) => self.cleaning.postpone(cleaned).map(|it| JobDone::Cleaned(Ok(it))),
            other => Some(other),
        }
    }

    /// The result that `postpone_purge` has kept, for `job_done`.
    pub fn resume_purge(&mut self) -> Option<JobDone> {
        self.cleaning.resume().map(|cleaned| JobDone::Cleaned(Ok(cleaned)))
    }

    /// Replaces a `Job::Clean` that the caller has dropped instead of running it. `None` if no compaction is due any more.
    pub fn restart_cleaning(&mut self, now: Now) -> Option<CleanJob> {
        self.cleaning.running()?;
        self.cleaning.finish(now.at);
        self.start_cleaning(now)
    }

    /// Call it before each step. A compaction whose result would be discarded then only removes its output. `None` if this log
    /// awaits no compaction, because it was opened again meanwhile.
    pub fn resume_cleaning(&self, mut compaction: Box<Compaction>) -> Option<Box<Compaction>> {
        let is_truncated = self.cleaning.running()? != self.durability.generation();
        let has_sources = compaction.job.sources.first().is_none_or(|first| first.base == self.segments[0].base);
        let is_enabled = self.config.cleanup.compact && !self.cleaning.is_paused;
        compaction.is_cancelled |= is_truncated || !has_sources || !is_enabled;
        Some(compaction)
    }

    /// Starts a compaction if one is due and none is running.
    pub(crate) fn start_cleaning(&mut self, now: Now) -> Option<CleanJob> {
        if now.at < self.earliest_cleaning()? {
            return None;
        }
        let first_dirty = self.cleaning.offset().max(self.start);
        let end = self.first_uncleanable(now.wall, first_dirty);
        if !self.is_cleaning_due(now.wall, first_dirty, end) {
            return None;
        }
        self.cleaning.start(self.durability.generation());
        let sources = self.segments.iter().take_while(|segment| segment.base < end).map(|segment| Source {
            base: segment.base,
            bytes: segment.bytes,
            digest: segment.digest,
            index_bytes: segment.offsets.bytes().max(segment.times.bytes()),
            changed: segment.changed,
        });
        let with_aborted =
            self.segments.iter().filter(|segment| segment.has_aborted).map(|it| (it.base, it.aborted_digest));
        let uploaded_epochs =
            self.epochs.entries().iter().filter(|(epoch, _)| self.config.remote.uploads && *epoch > LeaderEpoch(0));
        Some(CleanJob {
            disk: self.disk.clone(),
            identity: self.identity.clone(),
            config: self.config.clone(),
            now: now.wall,
            sources: sources.collect(),
            first_dirty,
            end,
            producers: Box::new(self.producers.table().clone()),
            aborted: with_aborted.collect(),
            epoch_starts: uploaded_epochs.map(|(_, start)| *start).collect(),
            epochs: self.known_epochs(),
            tombstones_from: match self.gate.peers.is_any_behind {
                true => Some(Offset::ZERO),
                false => self.remote.as_ref().and_then(|remote| remote.tombstones_from),
            },
        })
    }

    /// `None` if no compaction may start until something else changes.
    fn earliest_cleaning(&self) -> Option<Instant> {
        // Removing a tombstone would bring back the value of its key in the remote records, or in a restored file.
        let is_all_local = !self.has_remote_records();
        let is_enabled = self.config.cleanup.compact && self.config.cleaner_enable;
        types::mark!(
            "compaction-during-verification",
            is_enabled && self.verification.is_running() && self.cleaning.earliest_start().is_some()
        );
        if !is_enabled || self.verification.is_running() || !is_all_local || self.has_damaged_segment() {
            return None;
        }
        Some(self.cleaning.earliest_start()?.max(self.end_of_pause()?))
    }

    /// When a compaction may become due by time alone.
    pub(crate) fn next_cleaning(&self, now: Now) -> Option<Instant> {
        let earliest = self.earliest_cleaning()?;
        let first_dirty = self.cleaning.offset().max(self.start);
        if self.is_cleaning_due(now.wall, first_dirty, self.first_uncleanable(now.wall, first_dirty)) {
            return Some(earliest.max(now.at));
        }
        let (min_lag_ms, max_lag_ms) = (self.min_compaction_lag_ms(), self.config.max_compaction_lag_ms);
        let sealed = &self.segments[..self.segments.len() - 1];
        let deadlines = sealed.iter().filter(|segment| segment.base >= first_dirty).flat_map(|segment| {
            let old_enough = min_lag_ms.checked_sub(1).and_then(|ms| older_than(now, segment.newest_time(), ms));
            [old_enough, older_than(now, segment.first_timestamp, max_lag_ms)]
        });
        deadlines.flatten().min()
    }

    fn min_compaction_lag_ms(&self) -> u64 {
        let is_rolled_back = || self.identity().folder.starts_with("__consumer_offsets-") || self.has_transactions();
        let for_restore = self.remote.as_ref().map(|it| it.restore_lag_ms).filter(|ms| *ms > 0 && is_rolled_back());
        match self.config.min_compaction_lag_ms.max(for_restore.unwrap_or(0).min(self.config.max_compaction_lag_ms)) {
            0 => 0,
            lag_ms => lag_ms.saturating_add(self.config.clock_uncertainty_ms),
        }
    }

    /// The first uncleanable segment: the active one, one with records at or above the last stable offset, one with
    /// records younger than `min.compaction.lag.ms`, or one that a replay of the journal could overwrite.
    fn first_uncleanable(&self, now: Timestamp, first_dirty: Offset) -> Offset {
        let stable =
            self.producers.first_unstable().map_or(self.high_watermark, |first| first.min(self.high_watermark));
        let lag = i64::try_from(self.min_compaction_lag_ms()).unwrap_or(i64::MAX);
        let last = self.segments.len() - 1;
        for (at, segment) in self.segments.iter().enumerate() {
            let end = self.segment_end(at);
            let newest = segment.newest_time();
            let young =
                lag > 0 && segment.bytes > 0 && segment.base >= first_dirty && newest.0 > now.0.saturating_sub(lag);
            let is_journaled = self.durability.enrollment().is_some_and(|it| it.base == segment.base);
            if at == last || end > stable || young || is_journaled {
                return segment.base;
            }
        }
        Offset::ZERO
    }

    #[expect(clippy::cast_precision_loss, reason = "a ratio of byte counts needs no more than 52 bits")]
    fn is_cleaning_due(&self, now: Timestamp, first_dirty: Offset, end: Offset) -> bool {
        if first_dirty < self.cleaning.goal.min(end) {
            return true;
        }
        let (mut clean, mut dirty) = (0, 0);
        let mut oldest = i64::MAX;
        for segment in self.segments.iter().take_while(|segment| segment.base < end) {
            if segment.base < first_dirty {
                clean += u64::from(segment.bytes);
            } else {
                dirty += u64::from(segment.bytes);
                if segment.first_timestamp > Timestamp(0) {
                    oldest = oldest.min(segment.first_timestamp.0);
                }
            }
        }
        let lag = i64::try_from(self.config.max_compaction_lag_ms).unwrap_or(i64::MAX);
        let overdue = oldest < now.0.saturating_sub(lag);
        dirty > 0 && (overdue || dirty as f64 / (clean + dirty) as f64 > self.config.min_cleanable_dirty_ratio)
    }

    /// Replaces the source segments with the cleaned ones.
    pub(crate) fn cleaning_done(
        &mut self,
        now: Now,
        result: Result<Cleaned, Error>,
        jobs: &mut Vec<Job>,
    ) -> Result<(), Error> {
        let generation = self.cleaning.finish(now.at);
        let cleaned = match result {
            Ok(cleaned) => cleaned,
            Err(error) => {
                self.cleaning.fail(now.at);
                if let Error::Refused { message, .. } = &error {
                    self.warn(message.clone());
                }
                // A truncation changes and removes the files that the job reads.
                let is_outdated =
                    matches!(error, Error::Corrupt { .. }) && generation != Some(self.durability.generation());
                return if error.is_fatal() && !is_outdated { Err(error) } else { Ok(()) };
            }
        };
        let span = Span::Before(cleaned.cleaned_to);
        let is_valid = generation == Some(self.durability.generation())
            && !self.cleaning.is_paused
            && self.may_discard(now, span, Reason::Compaction)?;
        // A compaction that continues an earlier one keeps its goal, or a steady producer would keep it running for ever.
        let unfinished_goal =
            if self.cleaning.offset() < self.cleaning.goal { self.cleaning.goal } else { cleaned.goal };
        let (mut all_swapped, mut permit) = (true, None);
        for group in cleaned.groups {
            let at = self.segments.iter().position(|segment| segment.base == group.sources[0]);
            let unchanged_at = at.filter(|at| {
                let segments = self.segments[*at..].iter().map(|segment| segment.base);
                is_valid && segments.take(group.sources.len()).eq(group.sources.iter().copied())
            });
            match unchanged_at {
                Some(at) => {
                    let granted = permit.take().map_or_else(|| self.authorize(now, span, Reason::Compaction), Ok)?;
                    self.set_purged_offset(self.purged_offset().max(cleaned.purged_to));
                    self.swap(now, at, group, permit.insert(granted)).map_err(into_fatal)?;
                }
                None => {
                    // Retention or truncation removed a segment meanwhile, or cleaning was paused.
                    all_swapped = false;
                    jobs.push(Job::Remove(self.remove_cleaned(group.segment.base)));
                }
            }
        }
        if all_swapped {
            self.cleaning.advance(cleaned.cleaned_to);
            self.cleaning.goal = unfinished_goal;
        }
        Ok(())
    }

    fn remove_cleaned(&self, base: Offset) -> RemoveJob {
        let path = |suffix: &&str| format!("{}{}", names::path(&self.identity.folder, base, suffix), names::CLEANED);
        RemoveJob::files(self.disk.clone(), &self.identity.folder, CLEANED_SUFFIXES.iter().map(path).collect())
    }

    /// A crash during the swap leaves either the old segments or a `.swap` file from which recovery completes it.
    fn swap(&mut self, now: Now, at: usize, group: Group, permit: &Permit) -> Result<(), Error> {
        let Group { sources, segment: cleaned } = group;
        let path = |suffix: &str| names::path(&self.identity.folder, cleaned.base, suffix);
        let written = CLEANED_SUFFIXES.iter().filter(|suffix| cleaned.has_aborted || **suffix != names::TXNINDEX);
        for suffix in written.clone() {
            let path = path(suffix);
            self.disk.rename(&format!("{path}{}", names::CLEANED), &format!("{path}{}", names::SWAP))?;
        }
        self.schedule_deletion(now, &sources, &CLEANED_SUFFIXES, permit)?;
        self.schedule_deletion(now, &sources, &[names::BLOCKS], permit)?;
        self.schedule_deletion(now, &sources[1..], &[names::SNAPSHOT, names::GAP], permit)?;
        for suffix in written {
            let path = names::path(&self.identity.folder, cleaned.base, suffix);
            self.disk.rename(&format!("{path}{}", names::SWAP), &path)?;
        }
        let mut segment = Segment {
            head: cleaned.head(),
            bytes: cleaned.bytes,
            digest: cleaned.digest,
            blocks: cleaned.blocks,
            offsets: cleaned.offsets,
            times: cleaned.times,
            first_timestamp: cleaned.first_timestamp,
            max_timestamp: cleaned.max_timestamp,
            max_timestamp_offset: cleaned.max_timestamp_offset,
            changed: cleaned.changed,
            has_aborted: cleaned.has_aborted,
            aborted_digest: cleaned.aborted_digest,
            ..Segment::new(cleaned.base, now.wall)
        };
        segment.close_blocks(Self::partition_dir(&self.disk, &self.identity));
        // Its contents are durable, but the rename is not yet.
        self.durability.sealed_changed();
        self.open_files.forget(&sources);
        self.segments.splice(at..at + sources.len(), [segment]);
        Ok(())
    }
}

/// Only recovery can repair a partial swap, so every error during a swap is fatal.
fn into_fatal(error: Error) -> Error {
    match error {
        Error::Full(error) => Error::Failed(error),
        other => other,
    }
}
