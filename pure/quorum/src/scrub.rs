//! Verifies the metadata log and its snapshot while the node runs. It has their contents in memory, so a new snapshot repairs both.

use crate::message::SnapshotId;
use crate::quorum::Quorum;
use crate::snapshot;
use log::repair::{self, Progress, ScrubCursor};
use log::{Disk, DiskFile, DiskResult, DynDisk, ErrorKind, Open};
use types::Offset;

/// One step of a scrub, which runs on any thread. `Quorum::continue_scrub` takes the result.
pub enum Scrub {
    Log(Box<repair::Scrub>),
    Snapshot(DynDisk, SnapshotId),
}

#[derive(Debug)]
pub enum Scrubbed {
    Log(repair::Scrubbed),
    Snapshot { id: SnapshotId, is_damaged: bool },
}

impl Scrub {
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        match self {
            Scrub::Log(scrub) => &scrub.disk,
            Scrub::Snapshot(disk, _) => disk,
        }
    }

    /// Blocks on the disk.
    #[must_use]
    pub fn run(self) -> Scrubbed {
        match self {
            Scrub::Log(scrub) => Scrubbed::Log(scrub.run()),
            Scrub::Snapshot(disk, id) => {
                let is_damaged = match read_uncached(&disk, &snapshot::path(id)) {
                    Ok(bytes) => !snapshot::is_intact(&bytes),
                    Err(error) => matches!(error.kind, ErrorKind::NotFound | ErrorKind::Failed),
                };
                Scrubbed::Snapshot { id, is_damaged }
            }
        }
    }
}

fn read_uncached(disk: &DynDisk, path: &str) -> DiskResult<Vec<u8>> {
    let file = disk.open(path, Open::Read)?;
    let mut bytes = vec![0; usize::try_from(file.length()?).unwrap_or(usize::MAX).min(snapshot::BYTES_MAX)];
    let count = file.read_uncached(0, &mut bytes)?;
    bytes.truncate(count);
    Ok(bytes)
}

impl Quorum {
    /// `None` if nothing is stored.
    #[must_use]
    pub fn start_scrub(&self) -> Option<Scrub> {
        self.scrub_from(ScrubCursor::at(Offset::ZERO))
    }

    /// Returns the next step, if any. Fails with the damage that it has found; `wants_snapshot` then holds.
    pub fn continue_scrub(&mut self, scrubbed: Scrubbed) -> Result<Option<Scrub>, String> {
        let finding = match scrubbed {
            Scrubbed::Log(scrubbed) if scrubbed.has_stalled() => return Ok(None),
            Scrubbed::Log(scrubbed) => match self.storage.log().scrubbed(scrubbed) {
                Progress::Continues(cursor) => return Ok(self.scrub_from(cursor)),
                Progress::Damaged(error) => error.to_string(),
            },
            Scrubbed::Snapshot { id, is_damaged: true } if self.storage.snapshot() == Some(id) => {
                let path = self.storage.log().disk().describe(&snapshot::path(id));
                format!("{path} is missing or corrupt")
            }
            Scrubbed::Snapshot { .. } => return Ok(None),
        };
        self.storage.note_damage();
        Err(finding)
    }

    fn scrub_from(&self, cursor: ScrubCursor) -> Option<Scrub> {
        let log = self.storage.log();
        let snapshot = || Some(Scrub::Snapshot(log.disk().clone(), self.storage.snapshot()?));
        log.scrub(cursor).map(|scrub| Scrub::Log(Box::new(scrub))).or_else(snapshot)
    }
}
