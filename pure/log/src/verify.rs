//! Verifies the checksums of unflushed data in the background. The page cache survives a process crash, so the log can
//! open without scanning that data first.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskFile, Open, if_exists};
use crate::error::Error;
use crate::log::{Identity, Log};
use crate::names;
use crate::segment::batches::BatchReader;
use crate::segment::{PartitionDir, log_path};
use crate::state::durability::Generation;
use crate::state::verification::Verification;
use std::ops::Range;
use types::Offset;

/// Reads batches and verifies their checksums.
pub struct VerifyJob {
    pub(crate) disk: DynDisk,
    identity: Identity,
    /// The base offset of each segment and the number of bytes to read.
    segments: Vec<(Offset, u32)>,
    unverified: Range<Offset>,
    generation: Generation,
}

/// The result of a verification.
#[derive(Debug)]
pub struct Verified {
    unverified: Range<Offset>,
    generation: Generation,
    result: Result<(), Error>,
}

impl VerifyJob {
    pub(crate) fn run(self) -> Verified {
        let result = self.segments.iter().try_for_each(|(base, bytes)| self.verify(*base, *bytes));
        Verified { result, unverified: self.unverified, generation: self.generation }
    }

    fn verify(&self, base: Offset, bytes: u32) -> Result<(), Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        // Retention or compaction may have removed it.
        let path = names::path(dir.path, base, names::LOG);
        let Some(file) = if_exists(self.disk.open(&path, Open::Read))? else { return Ok(()) };
        let bytes = bytes.min(u32::try_from(file.length()?).unwrap_or(u32::MAX));
        let mut reader = BatchReader::new(&file, bytes);
        while reader.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))?.is_some() {}
        Ok(())
    }
}

impl Log {
    /// Starts the one-time verification of the data that the previous run left unsynced.
    pub(crate) fn start_verify(&mut self) -> Option<VerifyJob> {
        let Range { start: from, end: to } = self.verification.start()?;
        let first = self.segment_of(from);
        let segments = self.segments[first..].iter().filter(|segment| segment.base < to && segment.bytes > 0);
        Some(VerifyJob {
            disk: self.disk.clone(),
            identity: self.identity.clone(),
            segments: segments.map(|segment| (segment.base, segment.bytes)).collect(),
            unverified: from..to,
            generation: self.durability.generation(),
        })
    }

    /// After a concurrent truncation, the job may have read a partial batch, so a failure is retried.
    pub(crate) fn verified(&mut self, verified: Verified) -> Result<(), Error> {
        self.verification = Verification::Done;
        if verified.result.is_err() && verified.generation != self.durability.generation() {
            self.verification = Verification::of(verified.unverified.start..verified.unverified.end.min(self.end));
            return Ok(());
        }
        verified.result
    }
}
