//! A checkpoint of the metadata log's committed offset, and of its synced end.
//!
//! Raft never truncates committed records, but a majority of voters that start on empty disks elects a leader that lacks them.
//! With this checkpoint a restarted survivor stops instead of following it. A voter that has lost synced records may have
//! acknowledged them, and must not vote. Any lower values are true too, so only a decrease is synced.

use crate::storage::PARTITION_DIRECTORY;
use log::{Disk, DiskFile, DiskResult, DynDisk, Open};
use types::Offset;

const DIGITS: usize = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub committed: Offset,
    pub synced: Offset,
}

pub(crate) fn path() -> String {
    format!("{PARTITION_DIRECTORY}/.vltava_committed")
}

impl Checkpoint {
    /// Earlier releases write only the first field. A damaged file proves nothing, and must not condemn an intact log.
    pub fn load(disk: &DynDisk) -> Checkpoint {
        let bytes = disk.read_small(&path(), 3 * DIGITS).unwrap_or_default();
        let mut fields =
            bytes.chunks(DIGITS).map(|digits| Offset(String::from_utf8_lossy(digits).parse().unwrap_or(0)));
        let committed = fields.next().unwrap_or(Offset::ZERO);
        let stored = Checkpoint { committed, synced: fields.next().unwrap_or(committed) };
        if bytes.len() == DIGITS || bytes == stored.encode() { stored } else { Checkpoint::default() }
    }

    fn encode(self) -> Vec<u8> {
        let fields = format!("{:0DIGITS$}{:0DIGITS$}", self.committed.0, self.synced.0);
        format!("{fields}{:08x}", record::crc32c(fields.as_bytes())).into_bytes()
    }

    /// Overwrites a fixed width in place. Replacing the file would wait for a busy disk, on the thread that runs elections.
    pub fn update(&mut self, disk: &DynDisk, new: Checkpoint) -> DiskResult<()> {
        if new != *self {
            let file = disk.open(&path(), Open::Create)?;
            file.write_at(0, &[&new.encode()])?;
            if new.synced < self.synced {
                file.sync()?;
            }
            *self = new;
        }
        Ok(())
    }
}
