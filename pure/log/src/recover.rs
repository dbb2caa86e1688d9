//! Log recovery at startup. How much is scanned depends on how the previous run ended.

use crate::epochs::Epochs;
use crate::leftovers::{self, Contents};
use crate::loader::Loader;
use crate::producers::{Producers, read_marker};
use crate::scan::Scan;
use crate::segment::{PartitionDir, log_path};
use crate::timestamps::read_batch;
use crate::txn_index::{self, Aborted};
use crate::{Config, Disk, Error, ErrorKind, Identity, Log, Open, checkpoint, names, producer_snapshot, quarantine};
use std::sync::Arc;
use types::{Now, Offset};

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
    /// Everything below was synced, as `recovery-point-offset-checkpoint` says; 0 where it says nothing.
    pub recovery_point: Offset,
    /// As `log-start-offset-checkpoint` says; 0 where it says nothing.
    pub start_offset: Offset,
    /// As `cleaner-offset-checkpoint` says; 0 where it says nothing.
    pub cleaned_to: Offset,
}

/// What recovery found, for the log of the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub segments: usize,
    pub scanned_bytes: u64,
    /// Bytes of a torn or corrupt tail that were cut off.
    pub cut_bytes: u64,
    /// What an operator should know, one line each.
    pub notes: Vec<String>,
}

/// A checkpoint of leader epochs larger than this is not one.
const EPOCHS_BYTES_MAX: usize = 16 << 20;
const METADATA_BYTES_MAX: usize = 4096;

impl<D: Disk> Recovery<D> {
    pub fn run(self) -> Result<(Log<D>, Report), Error> {
        let mut log = Log::create(self.disk.clone(), self.identity.clone(), self.config.clone(), self.now);
        log.start = self.start_offset;
        let mut report = Report::default();
        if !self.disk.exists(&self.identity.folder) {
            log.restart_at(self.start_offset, self.now.wall);
            return Ok((log, report));
        }
        let contents = leftovers::clear(self.place(), &mut report.notes)?;
        log.made = self.is_made(&contents)?;
        let epochs = self.load_epochs(&contents)?;
        log.epochs = epochs.clone().unwrap_or_default();
        if self.trust == Trust::PowerLost {
            // The epochs of remote records cannot be learned again. They were synced before their segments were deleted.
            let local_start = contents.remote_start.and(contents.segments.first().copied());
            log.epochs.doubt(self.recovery_point.max(local_start.unwrap_or_default()));
        }
        Loader::new(&self, &contents, &mut log, &mut report).run()?;
        log.epochs.settle();
        if epochs.is_none() {
            self.rebuild_epochs(&mut log)?;
        }
        self.settle_offsets(&mut log, contents.remote_start, &mut report)?;
        self.load_producers(&mut log, &contents, &mut report)?;
        log.epochs_stale = log.epochs.truncate_end(log.end);
        log.epochs.truncate_start(log.first_retained());
        // On a full disk the log is read all the same: what is missing in these files is in memory, and written before the
        // next append, or with the next entries.
        if log.epochs != epochs.unwrap_or_default() {
            match log.write_epochs() {
                Err(Error::Full(_)) => log.epochs_stale = true,
                written => written?,
            }
        }
        if !log.made && log.size_bytes() > 0 {
            self.write_topic_id(&mut log)?;
        }
        let last = log.segments.len() - 1;
        for (at, segment) in log.segments.iter_mut().enumerate() {
            match segment.write_indexes(self.place()) {
                Err(Error::Full(_)) if at == last => {}
                written => written?,
            }
            segment.file = None;
            segment.offsets.release();
            segment.times.release();
        }
        log.segments.shrink_to_fit();
        if self.trust == Trust::PowerLost || self.config.flush_messages == 1 {
            // What was cut off must not come back with the next power loss; and what waits for syncs to be committed
            // must not seem uncommitted again.
            let job = log.start_sync();
            log.sync_done(job.run())?;
        }
        if contents.is_inherited {
            // Kafka's gaps have their own markers now, so any new gap is a lost tail.
            self.disk.remove(&format!("{}/{}", self.identity.folder, names::INHERITED))?;
            self.disk.sync_folder(&self.identity.folder)?;
        }
        log.unverified = (self.trust == Trust::Killed && log.synced < log.end).then_some((log.synced, log.end));
        report.segments = log.segments.len();
        Ok((log, report))
    }

    pub(crate) fn place(&self) -> PartitionDir<'_, D> {
        PartitionDir { disk: &self.disk, folder: &self.identity.folder }
    }

    /// False where `partition.metadata` is missing or torn, so that the next append writes it.
    fn is_made(&self, contents: &Contents) -> Result<bool, Error> {
        if !contents.has_metadata {
            return Ok(false);
        }
        let path = format!("{}/{}", self.identity.folder, names::PARTITION_METADATA);
        let found = checkpoint::decode_partition_metadata(&self.disk.read_small(&path, METADATA_BYTES_MAX)?);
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
            Ok(()) => log.made = true,
            Err(error) if error.kind == ErrorKind::Full => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// The checkpoint of leader epochs, where there is one that is whole.
    fn load_epochs(&self, contents: &Contents) -> Result<Option<Epochs>, Error> {
        if !contents.has_epochs {
            return Ok(None);
        }
        let path = format!("{}/{}", self.identity.folder, names::LEADER_EPOCH_CHECKPOINT);
        Ok(Epochs::decode(&self.disk.read_small(&path, EPOCHS_BYTES_MAX)?))
    }

    /// Takes the leader epochs from the batches.
    fn rebuild_epochs(&self, log: &mut Log<D>) -> Result<(), Error> {
        log.epochs.clear();
        let mut after = log.segments.first().map_or(log.start, |segment| segment.base);
        for segment in &mut log.segments {
            let (base, bytes) = (segment.base, segment.bytes);
            let mut scan = Scan::new(segment.open(self.place(), Open::Write)?, 0, bytes);
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(self.place(), base)))? {
                let header = &found.header;
                log.epochs.learn(header.leader_epoch, after, header.base_offset);
                after = header.next_offset();
            }
        }
        Ok(())
    }

    fn settle_offsets(&self, log: &mut Log<D>, remote_start: Option<Offset>, report: &mut Report) -> Result<(), Error> {
        let first = log.segments.first().map_or(self.start_offset, |segment| segment.base);
        log.start = self.start_offset.max(remote_start.map_or(first, |remote| remote.min(first)));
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
            quarantine::segments(self.place(), &bases, &mut report.notes)?;
            log.restart_at(log.start, self.now.wall);
        }
        log.synced = self.recovery_point.clamp(log.segments[0].base.min(log.end), log.end);
        log.cleaned_to = if self.cleaned_to > log.end { log.start } else { self.cleaned_to.max(log.start) };
        log.cleaned_synced = log.cleaned_to;
        log.folder_synced = log.made && self.recovery_point > Offset::ZERO;
        Ok(())
    }

    /// Rebuilds what is known of the producers: from the newest snapshot that holds, and the batches after it.
    fn load_producers(&self, log: &mut Log<D>, contents: &Contents, report: &mut Report) -> Result<(), Error> {
        // Below the recovery point the transaction indexes were synced; above they are made anew.
        let below = match self.trust {
            // Of what was before the first segment, its snapshot alone is left.
            Trust::PowerLost => self.recovery_point.max(log.segments[0].base).min(log.end),
            Trust::Stopped | Trust::Killed => log.end,
        };
        let (producers, from) = log.newest_snapshot(below)?;
        log.producers = producers;
        log.snapshot_at = from;
        for offset in contents.snapshots.iter().filter(|offset| **offset != from) {
            if *offset > log.end || !log.segments.iter().any(|segment| segment.base == *offset) {
                self.disk.remove(&names::path(&self.identity.folder, *offset, names::SNAPSHOT))?;
            }
        }
        log.replay(from, report)?;
        log.producers.expire(self.now.wall, self.config.producer_id_expiration_ms);
        Ok(())
    }
}

impl<D: Disk> Log<D> {
    /// The newest snapshot of the producers that is whole and not beyond `below`, with its offset; without one, nothing is
    /// known where the log's first segment begins.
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

    /// Notes the producers of all batches from `from` on, and which transactions they aborted.
    pub(crate) fn replay(&mut self, from: Offset, report: &mut Report) -> Result<(), Error> {
        for at in self.segment_of(from)..self.segments.len() {
            let place = PartitionDir { disk: &self.disk, folder: &self.identity.folder };
            let segment = &mut self.segments[at];
            let base = segment.base;
            let position = match segment.find(place, from)? {
                Some(first) => first.position,
                // The transaction index may still list markers that were truncated.
                None if segment.has_aborted => segment.bytes,
                None => continue,
            };
            let file = segment.open(place, Open::Read)?.clone();
            let (before, torn) =
                if segment.has_aborted { txn_index::read_whole(place, base)? } else { (Vec::new(), false) };
            let mut aborted: Vec<Aborted> = before.clone();
            aborted.retain(|entry| entry.last_offset < from);
            let mut scan = Scan::new(&file, position, segment.bytes);
            report.scanned_bytes += u64::from(segment.bytes - position);
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(place, base)))? {
                let header = &found.header;
                if header.base_offset < from || !header.has_producer() {
                    continue;
                }
                if !header.attributes.is_control() {
                    self.producers.note(header);
                } else if let Some(marker) = read_marker(&read_batch(&file, found.position, header)?)
                    && let Some(completed) = self.producers.note_marker(header, marker)
                {
                    aborted.extend(completed.aborted(&self.producers));
                }
            }
            if torn || aborted != before {
                txn_index::write(place, base, &aborted)?;
                segment.sealed_synced = false;
                self.sealed_unsynced = true;
            }
            segment.has_aborted = !aborted.is_empty();
            if at + 1 < self.segments.len() {
                self.segments[at].file = None;
            }
        }
        Ok(())
    }
}
