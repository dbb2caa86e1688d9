//! Opens a log from its files, and tells what a crash has left from what is damaged.
//!
//! # Problem
//!
//! Kafka's files cannot show that something is missing. A lost first segment looks like retention, a lost one in the middle like
//! compaction, and a short file like a torn write. A replica that believes them leads without the records, and its followers
//! delete theirs. So the log's owner checkpoints a description outside the partition directory: the [`Summary`] and the
//! [`SegmentList`]. It is exact after a clean shutdown. After a crash it is up to a minute old, and the log has moved on.
//!
//! # Invariant
//!
//! A log opens only if it has every record that the checkpoint vouches for (`Audit::required_end`), or knows which of them it
//! cannot read. Recovery cuts off only what a crash can explain (`Loader::cut`), and quarantines any intact batch among that. An
//! only replica also cuts off a damaged last batch that is newer than the checkpoint. Where recovery finds a loss, it keeps the evidence, so the
//! next start finds it too. Indexes and the epoch checkpoint are derived, and simply rebuilt.
//!
//! # Steps
//!
//! 1. `segment::leftovers` completes or undoes an interrupted compaction, and `restore` takes the operator's backups.
//! 2. `audit` compares names and sizes with the list, and the tables in `cases` give each segment its verdict.
//! 3. `loader` finds where each segment ends. It scans only what the verdict and [`Trust`] leave in doubt; `inspection` reads the
//!    suspect segments completely. Before and after it, `symptoms` looks for losses of the log as a whole.
//! 4. `leader_epochs` looks up the epochs, or checks those of a log without a history. `rebuild` checks the indexes
//!    against the summary, and `replay` restores the producers.
//! 5. After a kill, `verify` checks the checksums of the unsynced records while the log already serves.
//!
//! # Example
//!
//! A node is copied while it runs and again after it has stopped, and the second copy deletes nothing. In between, compaction has
//! merged the segments 0 and 40. The copy also cuts segment 80 short.
//!
//! ```text
//! list (Exact)   0..80: 900 bytes            80..120: 4000 bytes   120..130: 1000 bytes
//! files          0: 900      40: 4000        80: 3000              120: 1000
//! facts          SameSize    Unneeded        Resized               SameSize
//! verdicts       Unchanged   Stale           Lost                  Unchanged
//! ```
//!
//! Segment 40 is quarantined, and recovery fails with segment 80. A replicated log goes on to a [`repair`](crate::repair). An only
//! replica is recovered again by [`Recovery::run_despite_damage`], now with segment 80 as `Suspect`. Its inspection finds intact
//! batches up to offset 110, so the log opens, and only reads of 110 to 119 fail.
//!
//! # Outcomes
//!
//! After a power loss, or a reboot after a clean shutdown, it scans from the start of the segment that has the last record below the
//! recovery point. After a kill, which the unchanged boot id reveals, it scans only from the last index entry.
//!
//! | Condition | Action |
//! |---|---|
//! | Damaged or missing records that neither the checkpoint nor the journal shows as durable, after a power loss | Ends the log there |
//! | An unlisted segment | Quarantines it, unless it continues the log or is below the log start offset |
//! | A segment that is missing, differs from the list or is corrupt; a batch that contradicts the epoch history | Fails for a repair. Without another copy, serves the other records. During a live migration, stays offline |
//! | An only replica that is missing, or lacks synced records at its end | Stays offline |
//! | Messages in format v0 or v1 with a valid checksum | Stays offline, and leaves the segments unchanged |
//! | Empty segments and gaps from Kafka's cleaner, unless an index lists the missing records | Keeps them, and marks the gaps |
//! | A preallocated segment; a padded, missing or contradicted index | Trims or rebuilds it |
//!
//! # Limits
//!
//! Recovery does not find a flipped bit inside a segment, which takes a read or a scrub, or an older copy of the whole log directory,
//! which only other nodes can tell. With an outdated list it also misses an older version of a compacted segment, whole batches that
//! were cut out of one, an only replica's loss of unsynced records, and the loss of all files of the first segment on every replica.
//! `FAULT_MODEL.md` lists what that can cost.

pub(crate) mod audit;
mod cases;
mod inspection;
mod leader_epochs;
mod loader;
mod rebuild;
mod replay;
mod restore;
pub(crate) mod summary;
pub(crate) mod symptoms;

use crate::arrivals::file::LastWrites;
use crate::config::Config;
use crate::discard::{Permit, Reason, Span};
use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, ErrorKind, Open};
use crate::epoch_history::file::Stored;
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::Error;
use crate::log::{Identity, Log, Report};
use crate::segment::leftovers::{self, Contents};
use crate::segment::list::SegmentList;
use crate::segment::{PartitionDir, log_path, rewritten};
use crate::state::verification::Verification;
use crate::{checkpoint, names};
use audit::Audit;
use cases::{Certainty, Verdict};
use loader::Loader;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use summary::{Evidence, Summary};
use symptoms::Examination;
use types::{LeaderEpoch, Now, Offset};

/// How the previous run ended, which determines which writes have survived. `Certainty` says how current the segment list is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// A clean shutdown without a reboot since, or one by Kafka, which also syncs its indexes.
    Stopped,
    /// The process crashed but the page cache survived. Only the last write may be incomplete.
    Killed,
    /// The page cache may be gone, so only flushed data is certain to exist. This includes a reboot after a clean
    /// shutdown, which syncs the records but not the indexes.
    PowerLost,
}

/// A job that opens and recovers one log, or creates it. It may run for a long time, independently of other partitions.
pub struct Recovery {
    pub disk: DynDisk,
    pub identity: Identity,
    pub config: Arc<Config>,
    pub now: Now,
    pub trust: Trust,
    /// The synced offset from `recovery-point-offset-checkpoint`, or 0 if it has no entry.
    pub recovery_point: Offset,
    /// From `log-start-offset-checkpoint`, or 0 if it has no entry.
    pub start_offset: Offset,
    /// From `cleaner-offset-checkpoint`, or 0 if it has no entry.
    pub cleaned_to: Offset,
}

const METADATA_BYTES_MAX: usize = 4096;

impl Recovery {
    /// Fails if records that `evidence` and `list` vouch for are missing, and rebuilds the derived files that contradict them.
    /// `epoch` is the partition's current leader epoch.
    pub fn run(
        self,
        evidence: Evidence,
        list: &SegmentList,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(Log, Report), Error> {
        self.attempt(evidence, list, epoch, None)
    }

    /// As `run`, for a log without another copy. It opens with [`Log::damaged_offsets`], unless serving the others could give
    /// a wrong result: if its end or the outcome of a transaction is unknown, or it has the files of another log.
    pub fn run_despite_damage(self, evidence: Evidence, list: &SegmentList) -> Result<(Log, Report), Error> {
        let evidence = Evidence { committed_offset: None, ..evidence };
        let mut damaged = list.has_damage().then(BTreeSet::new);
        loop {
            let result = self.attempt(evidence, list, None, damaged.as_ref());
            let Some(base) = result.as_ref().err().and_then(Error::damaged_segment) else {
                return result;
            };
            // Nothing says yet what a log from Kafka should hold, and Kafka can still take it back unchanged.
            if evidence.is_takeover && evidence.summary.is_none() || !damaged.get_or_insert_default().insert(base) {
                return result;
            }
        }
    }

    fn attempt(
        &self,
        evidence: Evidence,
        list: &SegmentList,
        epoch: Option<LeaderEpoch>,
        damaged: Option<&BTreeSet<Offset>>,
    ) -> Result<(Log, Report), Error> {
        let mut log = Log::create(self.disk.clone(), self.identity.clone(), self.config.clone(), self.now);
        log.start = self.start_offset;
        log.rebuilt = evidence.summary.and_then(|summary| summary.rebuilt).map(Box::new);
        let mut report = Report::default();
        if !self.disk.exists(&self.identity.folder) {
            self.check_missing_directory(evidence)?;
            log.restart_at(self.start_offset, self.now.wall);
            return Ok((log, report));
        }
        let dir = self.partition_dir();
        let mut contents = leftovers::clear(dir, &mut report.notes)?;
        if self.is_created(&contents)? {
            log.durability.directory_created();
        }
        if evidence.refuses_loss && std::mem::take(&mut contents.accepts_loss) {
            self.disk.remove(&log.path_of(names::ACCEPT_LOSS))?;
            report.notes.push(format!("removed {}, because other replicas can repair this one", names::ACCEPT_LOSS));
        }
        rewritten::expire(dir, &mut contents, list)?;
        log.restore_segments(self.now, list, &mut contents, &mut report.notes);
        let audit = Audit::new(self, evidence, list, &contents, damaged)?;
        self.remove_stale_segments(&mut log, &audit, &mut contents, &mut report)?;
        Examination { recovery: self, audit: &audit, contents: &contents }.check_files(&mut log)?;
        // Retention may have deleted a damaged segment since.
        let local_start = contents
            .remote_start
            .and(contents.segments.first().copied())
            .filter(|_| audit.certainty == Certainty::Outdated);
        let start = self.start_offset.max(local_start.unwrap_or_default());
        let is_retained = |base: &Offset| !audit.list.get(*base).is_some_and(|it| it.is_suspect && it.end <= start);
        audit.with_verdict(Verdict::Suspect).filter(is_retained).for_each(|base| contents.include(base));
        leftovers::remove_remains(dir, &contents, &mut report.notes)?;
        log.load_quarantine(&contents.quarantined)?;
        self.restore_remote_marker(&audit, &mut contents, &mut report)?;
        let epochs = self.load_epochs(&contents)?;
        // The last run may not have synced the file, and after a compaction the batches no longer show where an epoch began.
        if epochs.is_some() {
            log.durability.epochs_written();
        }
        let history = self.load_history(&contents, &audit, epochs.as_ref())?;
        let stored = history.as_ref().map(|(_, stored)| stored);
        let last_writes = self.load_segments(&mut log, &audit, &contents, epochs.as_ref(), stored, &mut report)?;
        if history.is_none() {
            self.check_epochs(&mut log, &audit, epochs.as_ref(), epoch)?;
        }
        self.settle_offsets(&mut log, &audit, contents.remote_start, &mut report)?;
        let epochs = epochs.unwrap_or_default();
        if audit.is_repairable() {
            log.commit_compacted_offsets(&audit, stored.map_or(Offset::ZERO, |it| it.gap_end))?;
        }
        let own_epochs_from = stored.map(|it| it.own_epochs_from).or(evidence.summary.map(|it| it.own_epochs_from));
        log.own_epochs_from = own_epochs_from.map_or(log.end, |from| from.min(log.end));
        log.limit_quarantine();
        log.check_time_indexes(&audit, &mut report)?;
        self.load_producers(&mut log, &audit, &contents, &mut report)?;
        let digest_of = audit.digests(self, &log.epochs);
        for segment in &mut log.segments {
            let listed = Some(digest_of(segment.base)).filter(|it| it.bytes <= segment.bytes).unwrap_or_default();
            segment.set_digest(if segment.damage.is_none() { listed } else { segment.digest });
        }
        if log.active_ref().damage.is_some() {
            // The name of the new segment keeps the damaged offsets from being used again.
            log.roll(self.now.wall)?;
            log.active().open(dir, Open::Create)?;
            self.disk.sync_folder(dir.path)?;
        }
        let has_crashed = self.trust != Trust::Stopped && !evidence.is_takeover;
        let uncertain_from = if has_crashed { log.synced_offset() } else { log.end };
        log.load_arrivals(self.now.wall, &contents, uncertain_from, &last_writes, &mut report.notes)?;
        // With `flush.messages=1`, every append was synced, and only its checkpoint is outdated.
        if self.trust == Trust::Killed && self.config.flush_messages != Some(1) {
            log.verification = Verification::of(log.synced_offset()..log.end);
        }
        self.write_derived_files(&mut log, &epochs)?;
        self.adopt_history(&mut log, &contents, history.as_ref())?;
        self.remove_markers(&log, &contents, &mut report)?;
        // A shorter log may be an older copy, which still has the values of the purged tombstones.
        let purged = |it: Summary| if log.end < it.end { it.purged.min(log.end) } else { it.purged };
        // Without a summary, tombstones may be gone wherever the cleaner has been.
        let summary = evidence.summary.filter(|it| *it != Summary::empty());
        log.set_purged_offset(summary.map_or(self.cleaned_to.min(log.end), purged));
        report.segments = log.segments.len();
        Ok((log, report))
    }

    pub(crate) fn partition_dir(&self) -> PartitionDir<'_> {
        PartitionDir { disk: &self.disk, path: &self.identity.folder }
    }

    fn remove_stale_segments(
        &self,
        log: &mut Log,
        audit: &Audit,
        contents: &mut Contents,
        report: &mut Report,
    ) -> Result<(), Error> {
        for base in audit.with_verdict(Verdict::Stale) {
            let first = audit.summary().map(|summary| summary.first).filter(|first| base < *first);
            let permit = match first.and_then(|first| log.permit_below_start(first)) {
                Some(permit) => permit,
                None => log.authorize(self.now, Span::From(base), Reason::Stale)?,
            };
            let kept = log.remove_segment(base, &permit)?;
            report
                .notes
                .extend(kept.map(|path| format!("quarantined a segment that the log had already removed as {path}")));
        }
        contents.segments.retain(|base| audit.verdict(*base) != Verdict::Stale);
        Ok(())
    }

    /// Loads the segments, with the leader epochs of the `history` or else of the `checkpoint`.
    fn load_segments(
        &self,
        log: &mut Log,
        audit: &Audit,
        contents: &Contents,
        checkpoint: Option<&Epochs>,
        history: Option<&Stored>,
        report: &mut Report,
    ) -> Result<LastWrites, Error> {
        let unknown = || KnownEpochs { all: checkpoint.cloned().unwrap_or_default(), offsets: Range::default() };
        let epochs = history.map_or_else(unknown, Stored::known);
        log.epochs = epochs.all.clone();
        if self.trust == Trust::PowerLost && history.is_none() {
            // The epochs of remote records cannot be rebuilt. They were synced before their segments were deleted.
            let local_start = contents.remote_start.and(contents.segments.first().copied());
            log.epochs.mark_unconfirmed(self.recovery_point.max(local_start.unwrap_or_default()));
        }
        let last_writes = Loader::new(self, audit, contents, &epochs, log, report).run()?;
        if history.is_some() {
            // The loader does not check the batches that Kafka wrote, and may have taken a flipped epoch from one.
            log.epochs = epochs.all;
        }
        Examination { recovery: self, audit, contents }.check_loaded(log)?;
        Ok(last_writes)
    }

    /// Writes the leader epochs, topic id and indexes where their files differ from the recovered log.
    fn write_derived_files(&self, log: &mut Log, stored_epochs: &Epochs) -> Result<(), Error> {
        log.drop_epochs_from(log.end);
        log.epochs.truncate_start(log.first_retained());
        // The log must be readable on a full disk. What these files lack is in memory, and is written before the next
        // append or with the next index entries.
        if log.epochs != *stored_epochs {
            match log.write_epochs() {
                Err(Error::Full(_)) => log.durability.invalidate_epochs(),
                written => written?,
            }
        }
        if !log.durability.has_directory() && log.size_bytes() > 0 {
            self.write_topic_id(log)?;
        }
        let last = log.segments.len() - 1;
        for (at, segment) in log.segments.iter_mut().enumerate() {
            match segment.write_indexes(self.partition_dir()) {
                Err(Error::Full(_)) if at == last => {}
                written => written?,
            }
            segment.file = None;
            segment.offsets.release();
            segment.times.release();
        }
        log.segments.shrink_to_fit();
        // After another crash, a later snapshot could keep the replay from replacing these again.
        let lacks_snapshots = log.producer_schedule.queued().next().is_some();
        if self.trust == Trust::PowerLost
            || self.config.flush_messages == Some(1)
            || self.config.flush_messages.is_none() && log.synced_offset() < log.end
            || log.has_damaged_segment()
            || lacks_snapshots
        {
            // Truncated data must not reappear after the next power loss, and records whose commit requires a sync must
            // not appear uncommitted again. Nor may damaged ones pass for a torn write.
            let job = log.start_sync();
            log.sync_done(job.run())?;
        }
        Ok(())
    }

    /// Kafka's gaps and the accepted ones have their own markers now, so any new gap is a loss. A durable end would be wrong after
    /// a truncation.
    fn remove_markers(&self, log: &Log, contents: &Contents, report: &mut Report) -> Result<(), Error> {
        let named = [(names::INHERITED, contents.is_inherited), (names::ACCEPT_LOSS, contents.accepts_loss)];
        let named = named.into_iter().filter(|(_, exists)| *exists).map(|(name, _)| log.path_of(name));
        for path in named.chain(contents.durable_ends.iter().map(|end| end.path(&self.identity.folder))) {
            self.disk.remove(&path)?;
            self.disk.sync_folder(&self.identity.folder)?;
        }
        if contents.accepts_loss {
            let (start, end) = (log.start, log.end);
            let outcome = format!("the log start offset is {start} and the log end offset is {end}");
            report.notes.push(format!("accepted the loss of any missing or damaged records; {outcome}"));
        }
        Ok(())
    }

    /// Remote storage can refill a log whose directory is gone. So can another replica, but elections must know of the loss.
    fn check_missing_directory(&self, evidence: Evidence) -> Result<(), Error> {
        let is_only_copy = evidence.is_only_replica && !self.config.remote.uploads && !self.config.remote.is_tiered;
        let had_records = is_only_copy && self.recovery_point > self.start_offset
            || evidence.committed_offset > Some(self.start_offset);
        match evidence.summary.filter(|_| had_records) {
            Some(summary) => Err(audit::loss(self.partition_dir(), summary.first, 0, "its directory is missing")),
            None => Ok(()),
        }
    }

    /// Without the marker the log would start at its first segment, and as the leader delete the remote records.
    fn restore_remote_marker(&self, audit: &Audit, contents: &mut Contents, report: &mut Report) -> Result<(), Error> {
        let first = contents.segments.first().copied();
        let had_marker = audit.summary().is_some_and(|it| it.has_remote_records && Some(it.first) == first);
        if had_marker && contents.remote_start.is_none() && Some(self.start_offset) < first {
            let path = names::path(&self.identity.folder, self.start_offset, names::REMOTE);
            self.disk.open(&path, Open::Create)?;
            self.disk.sync_folder(&self.identity.folder)?;
            contents.remote_start = Some(self.start_offset);
            report.notes.push(format!("restored the missing file {}", self.disk.describe(&path)));
        }
        Ok(())
    }

    /// False if `partition.metadata` is missing or torn, so that the next append writes it.
    pub(crate) fn is_created(&self, contents: &Contents) -> Result<bool, Error> {
        if !contents.has_metadata {
            return Ok(false);
        }
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        let found = checkpoint::intact_topic_id(&self.disk.read_small(&path, METADATA_BYTES_MAX)?, self.identity.topic);
        match found {
            Some(other) if other != self.identity.topic => Err(Error::Corrupt {
                path: self.disk.describe(&path).into(),
                position: 0,
                why: format!("it belongs to a topic with id {other}, not {}", self.identity.topic),
            }),
            Some(_) => Ok(true),
            None => Ok(false),
        }
    }

    /// Kafka with ZooKeeper can run without topic ids. Without one, a start after a reboot would take the log for a stray.
    fn write_topic_id(&self, log: &mut Log) -> Result<(), Error> {
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        match self.disk.write_small(&path, &checkpoint::encode_partition_metadata(self.identity.topic), true) {
            Ok(()) => log.durability.directory_created(),
            Err(error) if error.kind == ErrorKind::Full => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn settle_offsets(
        &self,
        log: &mut Log,
        audit: &Audit,
        remote_start: Option<Offset>,
        report: &mut Report,
    ) -> Result<(), Error> {
        let first = log.segments.first().map_or(self.start_offset, |segment| segment.base);
        log.start = self.start_offset.max(remote_start.map_or(first, |remote| remote.min(first)));
        if log.start > self.start_offset && audit.summary().is_some() {
            let (before, start) = (self.start_offset, log.start);
            report
                .notes
                .push(format!("the log starts at offset {start}, and started at {before} at the last checkpoint"));
        }
        if remote_start.is_some() {
            log.remote_state().marker = remote_start;
        }
        if log.segments.is_empty() {
            log.restart_at(log.start, self.now.wall);
        } else if log.end < log.start {
            let (end, start) = (log.end, log.start);
            report.notes.push(format!(
                "the log end offset {end} is below the log start offset {start}; resetting the log to its start \
                 offset"
            ));
            let bases: Vec<Offset> = log.segments.iter().map(|segment| segment.base).collect();
            let permit = log.authorize(self.now, Span::All { restart_at: start }, audit.reason())?;
            log.remove_unloaded(&bases, &permit, &mut report.notes)?;
            log.restart_at(log.start, self.now.wall);
        }
        if self.trust == Trust::Killed && self.recovery_point < log.segments[0].base {
            // See `Log::has_unsynced_deletion`.
            self.disk.sync_folder(&self.identity.folder)?;
        }
        log.durability.reset(self.recovery_point.clamp(log.segments[0].base.min(log.end), log.end));
        // A repair or an older copy may have brought back values, which would outlive their tombstones below the cleaner offset.
        let is_confirmed =
            |it: Summary| audit.confirms_sealed() && it.first < self.cleaned_to && self.cleaned_to <= it.active;
        let is_clean = self.cleaned_to <= log.end && audit.summary().is_none_or(is_confirmed);
        log.cleaning.reset(if is_clean { self.cleaned_to.max(log.start) } else { log.start });
        if self.recovery_point > Offset::ZERO {
            log.durability.directory_synced();
        }
        Ok(())
    }

    /// Rebuilds the producer state from the newest valid snapshot and the batches after it.
    fn load_producers(
        &self,
        log: &mut Log,
        audit: &Audit,
        contents: &Contents,
        report: &mut Report,
    ) -> Result<(), Error> {
        types::mark!(
            "recovery-point-below-first-segment",
            self.trust == Trust::PowerLost && self.recovery_point < log.segments[0].base
        );
        // The transaction indexes are synced below the recovery point, and rebuilt above it.
        let below = match self.trust {
            // The first segment's snapshot is all that remains of earlier records.
            Trust::PowerLost => self.recovery_point.max(log.segments[0].base).min(log.end),
            Trust::Stopped | Trust::Killed => log.end,
        };
        log.check_transaction_indexes(audit, below, report)?;
        let (producers, from) = log.newest_snapshot(below)?;
        log.producers = producers;
        log.producer_schedule.snapshot_loaded(from);
        for offset in contents.snapshots.iter().filter(|offset| **offset != from) {
            if *offset > log.end || !log.segments.iter().any(|segment| segment.base == *offset) {
                self.disk.remove(&names::path(&self.identity.folder, *offset, names::SNAPSHOT))?;
            }
        }
        log.replay(from, !audit.accepts_loss(), report)?;
        log.producers.expire(self.config.expiry_time(self.now.wall), self.config.producer_id_expiration_ms);
        Ok(())
    }
}

impl Log {
    /// Takes segments that recovery cannot use out of the log.
    pub(crate) fn remove_unloaded(
        &mut self,
        bases: &[Offset],
        permit: &Permit,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        for base in bases {
            let path = log_path(Self::partition_dir(&self.disk, &self.identity), *base);
            notes.push(match self.remove_segment(*base, permit)? {
                Some(kept) => format!("quarantined a segment that no longer fits the log as {kept}"),
                None => format!("removed {path}, which holds no valid batch"),
            });
        }
        Ok(())
    }
}
