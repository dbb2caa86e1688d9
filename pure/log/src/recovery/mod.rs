//! Log recovery at startup. How much is scanned depends on how the previous run ended.

pub(crate) mod audit;
pub(crate) mod fingerprints;
pub(crate) mod index_check;
pub(crate) mod leftovers;
pub(crate) mod loader;
mod rebuild;
pub(crate) mod summary;
pub(crate) mod tail;
pub(crate) mod verify;

use crate::discard::Permit;
use crate::epochs::Epochs;
use crate::producers::{BATCHES_KEPT, Producers, producer_snapshot, read_marker};
use crate::read::timestamps::read_batch;
use crate::segment::scan::{Found, Scan};
use crate::segment::txn_index::{self, Aborted};
use crate::segment::{PartitionDir, log_path};
use crate::state::Verification;
use crate::{Config, Disk, Error, ErrorKind, Evidence, Identity, Log, Open, Span, Summary, checkpoint, names};
use audit::Audit;
use leftovers::Contents;
use loader::Loader;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use types::{LeaderEpoch, Now, Offset, ProducerId};

/// How the previous run ended, which determines how much data recovery can trust.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// A clean shutdown.
    Stopped,
    /// The process crashed but the page cache survived. Only the last write may be incomplete.
    Killed,
    /// The machine went down, so only flushed data is certain to exist.
    PowerLost,
}

/// A job that opens and recovers one log, or creates it. It may run for a long time, independently of other partitions.
pub struct Recovery<D: Disk = crate::DynDisk> {
    pub disk: D,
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

/// The findings of recovery, for the broker's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub segments: usize,
    pub scanned_bytes: u64,
    /// Bytes of a torn or corrupt tail that were cut off.
    pub cut_bytes: u64,
    /// Messages for the operator, one line each.
    pub notes: Vec<String>,
}

/// A replay remembers the last batches of this many producers before it verifies them.
const UNVERIFIED_PRODUCERS_MAX: usize = 4096;

/// A larger leader epoch checkpoint is invalid.
const EPOCHS_BYTES_MAX: usize = 16 << 20;
const METADATA_BYTES_MAX: usize = 4096;

impl<D: Disk> Recovery<D> {
    /// Recovers without a summary, and takes [`crate::kafka::TAKEOVER_MARKER`] as the sign of a takeover.
    pub fn run(self) -> Result<(Log<D>, Report), Error> {
        let is_takeover = self.disk.exists(crate::kafka::TAKEOVER_MARKER);
        self.run_with(Evidence { is_takeover, ..Evidence::default() })
    }

    /// Fails if records that `evidence` vouches for are missing, and rebuilds the derived files that contradict it.
    pub fn run_with(self, evidence: Evidence) -> Result<(Log<D>, Report), Error> {
        let mut log = Log::create(self.disk.clone(), self.identity.clone(), self.config.clone(), self.now);
        log.start = self.start_offset;
        log.rebuilt = evidence.summary.and_then(|summary| summary.rebuilt);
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
        let audit = Audit::begin(&self, evidence, &contents)?;
        leftovers::remove_remains(dir, &contents, &mut report.notes)?;
        log.load_quarantine(&contents.quarantined)?;
        self.restore_remote_marker(&audit, &mut contents, &mut report)?;
        let epochs = self.load_epochs(&contents)?;
        // The last run may not have synced the file, and after a compaction the batches no longer show where an epoch began.
        if epochs.is_some() {
            log.durability.epochs_written();
        }
        self.load_segments(&mut log, audit, &contents, epochs.as_ref(), &mut report)?;
        self.settle_offsets(&mut log, &audit, contents.remote_start, &mut report)?;
        log.own_epochs_from = evidence.summary.map_or(log.end, |summary| summary.own_epochs_from.min(log.end));
        log.limit_quarantine();
        log.check_time_indexes(&audit, &mut report)?;
        self.load_producers(&mut log, &audit, &contents, &mut report)?;
        self.write_derived_files(&mut log, &epochs.unwrap_or_default())?;
        self.remove_markers(&log, &contents, &mut report)?;
        if self.trust == Trust::Killed {
            log.verification = Verification::of(log.synced_offset()..log.end);
        }
        // A shorter log may be an older copy, which still has the values of the purged tombstones.
        let purged = |it: Summary| if log.end < it.end { it.purged.min(log.end) } else { it.purged };
        // Without a summary, tombstones may be gone wherever the cleaner has been.
        let summary = evidence.summary.filter(|it| *it != Summary::empty());
        log.set_purged_offset(summary.map_or(self.cleaned_to.min(log.end), purged));
        report.segments = log.segments.len();
        Ok((log, report))
    }

    pub(crate) fn partition_dir(&self) -> PartitionDir<'_, D> {
        PartitionDir { disk: &self.disk, path: &self.identity.folder }
    }

    /// Loads the segments and their leader epochs. `stored` is the checkpoint, if it is valid.
    fn load_segments(
        &self,
        log: &mut Log<D>,
        audit: Audit,
        contents: &Contents,
        stored: Option<&Epochs>,
        report: &mut Report,
    ) -> Result<(), Error> {
        log.epochs = stored.cloned().unwrap_or_default();
        if self.trust == Trust::PowerLost {
            // The epochs of remote records cannot be rebuilt. They were synced before their segments were deleted.
            let local_start = contents.remote_start.and(contents.segments.first().copied());
            log.epochs.mark_unconfirmed(self.recovery_point.max(local_start.unwrap_or_default()));
        }
        Loader::new(self, audit, contents, log, report).run()?;
        let last = log.segments.last().map_or(audit.summary.map_or(log.end, |it| it.first), |segment| segment.base);
        audit.finish(self.partition_dir(), last, log.end)?;
        audit.check_last_offset(self.partition_dir(), log.segments.last().map(|it| (it.base, it.bytes)), log.end)?;
        audit.check_fingerprints(log)?;
        audit.check_active_bytes(log)?;
        log.epochs.drop_unconfirmed();
        if stored.is_none() {
            log.epochs.clear();
        }
        let is_wrong = stored.is_none() || audit.summary.map_or(Ok(false), |summary| log.has_wrong_epochs(&summary))?;
        if is_wrong
            && log.rebuild_epochs()?
            && let Some(summary) = audit.summary.filter(|it| log.must_have_epochs_of(it, &audit))
            && !summary.confirms(&log.epochs)
        {
            let what = "the leader epochs of this or a later segment differ from the last checkpoint";
            return Err(audit::loss(self.partition_dir(), summary.first, 0, what));
        }
        match self.find_wrong_epoch(log, &audit, stored)? {
            Some((epoch, start)) => {
                let what = format!("the batch at offset {start} has the unexpected leader epoch {epoch}");
                Err(audit::loss(self.partition_dir(), log.segments[log.segment_of(start)].base, 0, &what))
            }
            None => Ok(()),
        }
    }

    /// No checksum covers the leader epoch of a batch, and a wrong one would win elections. An epoch is written to the checkpoint before
    /// its records. If that may be lost or outdated, only the next batch can contradict the epoch.
    fn find_wrong_epoch(
        &self,
        log: &mut Log<D>,
        audit: &Audit,
        stored: Option<&Epochs>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, Error> {
        let is_new = |entry: &(LeaderEpoch, Offset)| stored.is_none_or(|it| it.entries().binary_search(entry).is_err());
        let new = Vec::from_iter(log.epochs.entries().iter().copied().filter(|it| audit.is_repairable && is_new(it)));
        if let Some(stored) = stored.filter(|_| self.trust != Trust::PowerLost) {
            return Ok(new.into_iter().find(|(epoch, _)| Some(*epoch) > stored.latest()));
        }
        if let Some((stored, summary)) = stored.zip(audit.summary.filter(|_| audit.is_repairable))
            && summary.confirms(stored)
            && let Some(wrong) = log.find_moved_epoch_start(stored, summary.end)?
        {
            return Ok(Some(wrong));
        }
        let summary = audit.summary.filter(|it| it.end <= log.end && it.confirms(&log.epochs));
        for (epoch, start) in new.into_iter().filter(|(_, start)| summary.is_none_or(|it| it.end <= *start)) {
            let Some((_, first)) = log.seek(start)? else { continue };
            if log.seek(first.header.next_offset())?.is_some_and(|(_, next)| next.header.leader_epoch < epoch) {
                return Ok(Some((epoch, start)));
            }
        }
        Ok(None)
    }

    /// Writes the leader epochs, topic id and indexes where their files differ from the recovered log.
    fn write_derived_files(&self, log: &mut Log<D>, stored_epochs: &Epochs) -> Result<(), Error> {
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
        if self.trust == Trust::PowerLost || self.config.flush_messages == 1 {
            // Truncated data must not reappear after the next power loss, and records whose commit requires a sync must
            // not appear uncommitted again.
            let job = log.start_sync();
            log.sync_done(job.run())?;
        }
        Ok(())
    }

    /// Kafka's gaps and the accepted ones have their own markers now, so any new gap is a loss.
    fn remove_markers(&self, log: &Log<D>, contents: &Contents, report: &mut Report) -> Result<(), Error> {
        for (name, exists) in [(names::INHERITED, contents.is_inherited), (names::ACCEPT_LOSS, contents.accepts_loss)] {
            if exists {
                self.disk.remove(&log.path_of(name))?;
                self.disk.sync_folder(&self.identity.folder)?;
            }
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
        let had_marker = audit.summary.is_some_and(|it| it.has_remote_records && Some(it.first) == first);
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
                path: self.disk.describe(&path),
                position: 0,
                why: format!("it belongs to a topic with id {other}, not {}", self.identity.topic),
            }),
            Some(_) => Ok(true),
            None => Ok(false),
        }
    }

    /// Kafka with ZooKeeper can run without topic ids. Without one, a start after a reboot would take the log for a stray.
    fn write_topic_id(&self, log: &mut Log<D>) -> Result<(), Error> {
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        match self.disk.write_small(&path, &checkpoint::encode_partition_metadata(self.identity.topic), true) {
            Ok(()) => log.durability.directory_created(),
            Err(error) if error.kind == ErrorKind::Full => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// The leader epoch checkpoint, if it exists and is valid.
    pub(crate) fn load_epochs(&self, contents: &Contents) -> Result<Option<Epochs>, Error> {
        if !contents.has_epochs {
            return Ok(None);
        }
        let path = format!("{}/{}", self.identity.folder, names::LEADER_EPOCH_CHECKPOINT);
        Ok(Epochs::decode(&self.disk.read_small(&path, EPOCHS_BYTES_MAX)?))
    }

    fn settle_offsets(
        &self,
        log: &mut Log<D>,
        audit: &Audit,
        remote_start: Option<Offset>,
        report: &mut Report,
    ) -> Result<(), Error> {
        let first = log.segments.first().map_or(self.start_offset, |segment| segment.base);
        log.start = self.start_offset.max(remote_start.map_or(first, |remote| remote.min(first)));
        if log.start > self.start_offset && audit.summary.is_some() {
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
        log.durability.reset(self.recovery_point.clamp(log.segments[0].base.min(log.end), log.end));
        // A repair or an older copy may have brought back values, which would outlive their tombstones below the cleaner offset.
        let is_clean = self.cleaned_to <= log.end && (audit.summary.is_none() || audit.confirms_below(self.cleaned_to));
        log.cleaning.reset(if is_clean { self.cleaned_to.max(log.start) } else { log.start });
        if self.recovery_point > Offset::ZERO {
            log.durability.directory_synced();
        }
        Ok(())
    }

    /// Rebuilds the producer state from the newest valid snapshot and the batches after it.
    fn load_producers(
        &self,
        log: &mut Log<D>,
        audit: &Audit,
        contents: &Contents,
        report: &mut Report,
    ) -> Result<(), Error> {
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

impl<D: Disk> Log<D> {
    /// The epoch and the offset of a batch below `end` that has taken on the epoch on the other side of a stored change.
    fn find_moved_epoch_start(&mut self, stored: &Epochs, end: Offset) -> Result<Option<(LeaderEpoch, Offset)>, Error> {
        let within = self.segments.first().map_or(self.end, |first| first.base)..end.min(self.end);
        let moved = stored.entries().iter().filter(|entry| self.epochs.entries().binary_search(entry).is_err());
        let probes = moved.flat_map(|(_, start)| [start.plus(-1), *start]).filter(|offset| within.contains(offset));
        for offset in Vec::from_iter(probes) {
            if let Some((_, Found { header, .. })) = self.seek(offset)?
                && within.contains(&header.base_offset)
                && Some(header.leader_epoch) <= stored.latest()
                && stored.contradicts(header.base_offset, header.leader_epoch)
            {
                return Ok(Some((header.leader_epoch, header.base_offset)));
            }
        }
        Ok(None)
    }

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

    /// The newest valid producer snapshot at or below `below`, and its offset. Without one, returns an empty state at
    /// the first segment's base offset.
    pub(crate) fn newest_snapshot(&self, below: Offset) -> Result<(Producers, Offset), Error> {
        let first = self.segments[0].base;
        let names = match self.disk.list(&self.identity.folder) {
            Ok(names) => names,
            Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        for name in names.iter().rev() {
            let Some((offset, names::SNAPSHOT)) = names::parse(name) else { continue };
            if offset < first || offset > below {
                continue;
            }
            let path = format!("{}/{name}", self.identity.folder);
            if let Some(producers) =
                producer_snapshot::decode(self.disk.read_small(&path, producer_snapshot::BYTES_MAX)?)
            {
                return Ok((producers, offset));
            }
        }
        Ok((Producers::default(), first))
    }

    /// Replays the batches from `from` on into the producer state and the transaction indexes. Without `verifies`, it verifies only
    /// the markers.
    pub(crate) fn replay(&mut self, from: Offset, verifies: bool, report: &mut Report) -> Result<(), Error> {
        self.forget_compacted_transactions(from)?;
        for at in self.segment_of(from)..self.segments.len() {
            if verifies && self.segments[at].base > from {
                self.replace_lost_snapshot(at);
            }
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            let segment = &mut self.segments[at];
            let base = segment.base;
            let position = match segment.find(dir, from)? {
                Some(first) => first.position,
                // The transaction index may still list markers that were truncated.
                None if segment.has_aborted => segment.bytes,
                None => continue,
            };
            let file = segment.open(dir, Open::Read)?.clone();
            let (before, torn) =
                if segment.has_aborted { txn_index::read_all(dir, base)? } else { (Vec::new(), false) };
            let mut aborted: Vec<Aborted> = before.clone();
            aborted.retain(|entry| entry.last_offset < from);
            let mut scan = Scan::new(&file, position, segment.bytes);
            report.scanned_bytes += u64::from(segment.bytes - position);
            let mut newest: BTreeMap<ProducerId, VecDeque<Found>> = BTreeMap::new();
            // A damaged sequence would make a new batch pass for a retry.
            let verify = |newest: &BTreeMap<ProducerId, VecDeque<Found>>| {
                let mut batches = newest.values().flatten().filter(|_| verifies);
                batches.try_for_each(|found| read_verified(dir, base, &file, found).map(drop))
            };
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
                let header = &found.header;
                if header.base_offset < from || header.producer_id == ProducerId::NONE {
                    continue;
                }
                if !header.attributes.is_control() {
                    // Without a sequence, it may be a marker that has lost its control bit.
                    if verifies && (!header.has_producer() || header.base_sequence.0 < 0) {
                        read_verified(dir, base, &file, &found)?;
                    }
                    if header.has_producer() {
                        self.producers.note(header);
                        if newest.len() >= UNVERIFIED_PRODUCERS_MAX {
                            verify(&std::mem::take(&mut newest))?;
                        }
                        let kept = newest.entry(header.producer_id).or_default();
                        kept.push_front(found);
                        kept.truncate(BATCHES_KEPT);
                    }
                } else if let Some(marker) = read_marker(&read_verified(dir, base, &file, &found)?)
                    && header.has_producer()
                    && let Some(completed) = self.producers.note_marker(header, marker)
                {
                    aborted.extend(completed.aborted(&self.producers));
                }
            }
            verify(&newest)?;
            if torn || aborted != before {
                txn_index::write(dir, base, &aborted)?;
                segment.sealed_synced = false;
                self.durability.sealed_changed();
            }
            (segment.has_aborted, segment.aborted_digest) = (!aborted.is_empty(), txn_index::digest(&aborted));
            if at + 1 < self.segments.len() {
                self.segments[at].file = None;
            }
        }
        Ok(())
    }

    /// A transaction that is open in the snapshot at `from` may have been compacted away since, together with its marker.
    fn forget_compacted_transactions(&mut self, from: Offset) -> Result<(), Error> {
        let base = self.segments[0].base;
        // Compaction removes a first segment that has become empty.
        let is_complete = self.config.cleanup.compact && !self.has_remote_records();
        let local = if is_complete { Offset::ZERO } else { base }..from;
        let open = self.producers.open().map(|(start, id)| (id, start));
        for (id, start) in Vec::from_iter(open.filter(|(_, start)| local.contains(start))) {
            if !self.has_batch_of(id, start..from)? {
                self.producers.forget_transaction(id);
            }
        }
        Ok(())
    }

    /// `offsets` begins where the producer has written a batch.
    fn has_batch_of(&mut self, producer: ProducerId, offsets: Range<Offset>) -> Result<bool, Error> {
        let Some((first, found)) = self.seek_in_order(offsets.start.max(self.segments[0].base))? else {
            return Ok(false);
        };
        if found.header.base_offset <= offsets.start {
            return Ok(true);
        }
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        for (at, segment) in self.segments.iter().enumerate().skip(first).filter(|(_, it)| it.bytes > 0) {
            let file = dir.disk.open(&names::path(dir.path, segment.base, names::LOG), Open::Read)?;
            let mut scan = Scan::new(&file, if at == first { found.position } else { 0 }, segment.bytes);
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
                if found.header.base_offset >= offsets.end || found.header.producer_id == producer {
                    return Ok(found.header.base_offset < offsets.end);
                }
            }
        }
        Ok(false)
    }
}

/// A damaged transaction marker, for example, could turn an abort into a commit.
fn read_verified<D: Disk>(
    dir: PartitionDir<'_, D>,
    base: Offset,
    file: &D::File,
    found: &Found,
) -> Result<Vec<u8>, Error> {
    let batch = read_batch(file, found.position, &found.header)?;
    if record::crc_matches(&batch) {
        return Ok(batch);
    }
    let what = if found.header.attributes.is_control() { "a transaction marker" } else { "a producer's batch" };
    let why = format!("the checksum of {what} does not match");
    Err(Error::Corrupt { path: log_path(dir, base), position: found.position.into(), why })
}
