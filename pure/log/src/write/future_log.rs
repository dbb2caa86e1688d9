//! The future log of a replica that is moving between log directories. It tracks the current log and then replaces it.

use crate::discard::resume::Resume;
use crate::discard::{Reason, Span};
use crate::error::Error;
use crate::log::Log;
use crate::producers::producer_snapshot;
use types::Now;

impl Log {
    /// Truncates to where this log diverges from `original`, by the largest common epoch, as a follower does (KIP-279).
    /// Also adopts its log start offset.
    pub fn agree_with(&mut self, now: Now, original: &Log) -> Result<(), Error> {
        while let Some(epoch) = self.latest_epoch() {
            match original.epoch_end_offset(epoch) {
                Some((known, end)) if known == epoch && end >= self.end => break,
                Some((known, end)) => {
                    // Use the cached end offset, even if all its records are deleted here, so that each iteration makes
                    // progress.
                    let own = self.epochs.end_offset(known, self.end).map_or(self.start, |(_, end)| end);
                    self.discard(now, Span::From(own.min(end)), Reason::Move)?;
                }
                None => self.discard(now, Span::All { restart_at: original.start }, Reason::Move)?,
            }
        }
        // A log without records has no epochs either.
        let local_start = original.local_start_offset();
        let starts_late = self.start > original.start || self.segments[0].base > local_start;
        if self.end < local_start || self.end > original.end || starts_late {
            self.restart_like(now, original)?;
        }
        self.persist_start()?;
        self.discard(now, Span::Before(original.start), Reason::Move)?;
        if self.durability.has_directory() && self.end == original.end && self.epochs != original.epochs {
            types::mark!("moved-copy-has-other-epochs");
            // If compaction removed an epoch's first batches, the remaining ones suggest a later start offset, and a
            // stale follower would keep uncommitted records.
            self.epochs = original.epochs.clone();
            self.write_epochs()?;
        }
        self.adopt_arrivals(original.arrivals());
        self.set_high_watermark(original.high_watermark.min(self.end));
        Ok(())
    }

    /// Empties this log, so that it copies all of `original`.
    pub fn restart_like(&mut self, now: Now, original: &Log) -> Result<(), Error> {
        if !original.has_remote_records() {
            return self.discard(now, Span::All { restart_at: original.start }, Reason::Move);
        }
        let (start, end) = (original.start, original.local_start_offset());
        let producers = producer_snapshot::encode(&original.newest_snapshot(end)?.0);
        let resume = Resume { start, end, producers: &producers, epochs: original.epochs.entries() };
        self.discard_and_resume(now, &resume, Reason::Move)
    }

    /// Replaces `original`, once this log has all its records and has been renamed to `directory`. The producer state
    /// may stem from records that are deleted by now, so it is taken from `original`.
    pub fn take_over(&mut self, original: &Log, directory: &str) {
        self.identity.folder = directory.into();
        self.durability.directory_synced();
        self.gate.inherit(&original.gate);
        self.start = original.start;
        self.adopt_arrivals(original.arrivals());
        self.set_purged_offset(original.purged_offset());
        (self.rebuilt, self.own_epochs_from) = (original.rebuilt.clone(), original.own_epochs_from);
        self.producers = original.producers.clone();
        types::mark!("empty-replica-moved", !self.durability.has_directory());
        if self.durability.has_directory() {
            self.producer_schedule.request_snapshot();
        }
    }
}
