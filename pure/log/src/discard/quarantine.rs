//! Keeps removed records that may have been acknowledged, in files that neither Vltava nor Kafka loads.
//!
//! Whole segments are renamed, and only the cut part of a segment is copied. The files of the latest removal take no more
//! space than the log did. Older ones are evicted beyond a limit, and all of them when the disk is nearly full.
//!
//! Crash recovery, repairs, accepted losses and divergence from the leader quarantine records. So does restarting the
//! log at the end of the remote records, unless those are shown to include the local ones. Retention, compaction,
//! DeleteRecords and completed moves never do. Every start logs the names of the files.
//!
//! - A partition keeps 16 files and 1 GiB, or its latest removal if that is larger.
//! - All are deleted when free space is below both 5 % and 1 GiB, and when the replica is removed.
//! - A follower keeps at most 16 MiB of a segment that it cuts above its high watermark.
//! - On a full disk, an unsynced tail is truncated without a copy.
//! - A file that was cut from the middle of a segment begins with the damaged bytes, which a reader must skip.

use crate::discard::Permit;
use crate::disk::dyn_disk::DynFile;
use crate::disk::{Disk, DiskFile, ErrorKind, Open, if_exists};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::segment::tail;
use std::ops::Range;
use types::{Instant, Offset};

/// The disk is nearly full with less than a twentieth of it free, and less than this.
const FREE_BYTES_MIN: u64 = 1 << 30;
const SPACE_CHECK_INTERVAL_MS: u64 = 10_000;

impl Log {
    /// Takes a segment out of the log, durably. Returns the full path of its quarantined file, if it got one.
    pub(crate) fn remove_segment(&mut self, base: Offset, permit: &Permit) -> Result<Option<String>, Error> {
        let path = names::path(&self.identity.folder, base, names::LOG);
        let kept = if permit.quarantines { self.valid_bytes(&path, base)? } else { None };
        let kept = kept.map(|bytes| (self.unused_name(base), bytes));
        // Either name tells recovery that the remaining files of the segment are not those of a lost one.
        let to = kept.as_ref().map_or_else(|| format!("{path}{}", names::DELETED), |(name, _)| self.path_of(name));
        let kept = match self.disk.rename(&path, &to) {
            Ok(()) => kept,
            Err(error) if error.kind == ErrorKind::NotFound => None,
            // Even a rename may need space. Whether records that were to be kept can wait is up to the caller.
            Err(error) if error.kind == ErrorKind::Full && kept.is_none() => None,
            Err(error) => return Err(error.into()),
        };
        for suffix in names::SEGMENT_SUFFIXES {
            self.disk.remove(&names::path(&self.identity.folder, base, suffix))?;
        }
        self.disk.sync_folder(&self.identity.folder)?;
        let Some((name, bytes)) = kept else { return Ok(self.disk.remove(&to).map(|()| None)?) };
        self.gate.quarantine.add(name, bytes);
        Ok(Some(self.disk.describe(&to)))
    }

    /// The size of a segment file that holds a valid batch.
    fn valid_bytes(&self, path: &str, base: Offset) -> Result<Option<u64>, Error> {
        let Some(file) = if_exists(self.disk.preferred().open(path, Open::Read))? else { return Ok(None) };
        let bytes = file.length()?;
        Ok(tail::batch_follows(&file, 0, u32::try_from(bytes).unwrap_or(u32::MAX), base)?.then_some(bytes))
    }

    /// Copies `positions` of a segment, which begin at offset `from`, before it is truncated. Returns a line for the
    /// operator. A full disk does not prevent the truncation.
    pub(crate) fn quarantine_tail(
        &mut self,
        file: &DynFile,
        positions: Range<u32>,
        from: Offset,
        permit: &Permit,
    ) -> Result<Option<String>, Error> {
        if !permit.quarantines || positions.is_empty() {
            return Ok(None);
        }
        let name = self.unused_name(from);
        let path = self.path_of(&name);
        let copy = || {
            let to = self.disk.open(&path, Open::Create)?;
            tail::copy(file, positions.clone(), &to, 0)?;
            to.sync()?;
            Ok(self.disk.sync_folder(&self.identity.folder)?)
        };
        match copy() {
            Ok(()) => {
                self.gate.quarantine.add(name, u64::from(positions.end - positions.start));
                Ok(Some(format!("quarantined the tail, which holds valid batches, as {}", self.disk.describe(&path))))
            }
            Err(Error::Full(error)) => {
                self.disk.remove(&path)?;
                Ok(Some(format!("failed to quarantine the tail: {error}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Ends a removal, and evicts the oldest files of earlier ones that exceed the limits.
    pub(crate) fn limit_quarantine(&mut self) {
        while self.gate.quarantine.latest > 0 && self.gate.quarantine.has_excess() {
            self.evict_oldest("the partition's quarantine is full");
        }
        self.gate.quarantine.latest = 0;
    }

    /// Adopts the files that recovery found, in the order of their offsets. On a nearly full disk they are removed at once,
    /// because a log that cannot open would never evict them.
    pub(crate) fn load_quarantine(&mut self, names: &[String]) -> Result<(), Error> {
        for (at, name) in names.iter().enumerate() {
            let bytes = self.disk.open(&self.path_of(name), Open::Read)?.length()?;
            self.gate.quarantine.files.insert(at, (name.clone(), bytes));
        }
        self.evict_for_space();
        Ok(self.deletions.take_obsolete().iter().try_for_each(|path| self.disk.remove(path))?)
    }

    pub(crate) fn next_quarantine_check(&self) -> Option<Instant> {
        let quarantine = &self.gate.quarantine;
        (!quarantine.files.is_empty()).then(|| quarantine.space_checked_at.plus_ms(SPACE_CHECK_INTERVAL_MS))
    }

    pub(crate) fn check_quarantine(&mut self, now: Instant) {
        if self.next_quarantine_check().is_some_and(|due| due <= now) {
            self.gate.quarantine.space_checked_at = now;
            self.evict_for_space();
        }
    }

    fn evict_for_space(&mut self) {
        if self.gate.quarantine.files.is_empty() {
            return;
        }
        let Ok(space) = self.disk.space() else { return };
        let mut lacking = FREE_BYTES_MIN.min(space.total_bytes / 20).saturating_sub(space.usable_bytes);
        while lacking > 0 && !self.gate.quarantine.files.is_empty() {
            lacking = lacking.saturating_sub(self.evict_oldest("the disk is nearly full"));
        }
    }

    /// Returns the bytes that it frees.
    fn evict_oldest(&mut self, why: &str) -> u64 {
        let (name, bytes) = self.gate.quarantine.files.remove(0);
        let path = self.path_of(&name);
        if !self.disk.exists(&path) {
            return 0;
        }
        self.warn(format!("deleted {} ({bytes} bytes) because {why}", self.disk.describe(&path)));
        self.remove_later(path);
        bytes
    }

    fn unused_name(&self, base: Offset) -> String {
        let name = |number| format!("{:020}.{}.{number}{}", base.0, names::LOG, names::QUARANTINED);
        let unused = (1..u64::MAX).map(name).find(|name| !self.disk.exists(&self.path_of(name)));
        unused.expect("a directory has fewer than 2^64 files")
    }
}
