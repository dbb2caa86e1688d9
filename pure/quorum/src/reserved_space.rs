//! Reserves disk space for metadata in a file that shrinks when the disk is full.
//!
//! A node must still be able to vote and append metadata then. Otherwise it could not start, and no topic could be
//! deleted to free space.

use log::{Disk, DiskError, DiskFile, DynDisk, ErrorKind, Open};
use types::Rng;

const NAME: &str = ".vltava_reserve";
const BYTES: u64 = 512 << 10;
/// The amount released at a time. Other writers may take the freed space first, and must not get all of it.
const PIECE_BYTES: u64 = 4 << 10;
/// The file is created only if this much is free, so that it does not fill the disk itself.
const FREE_BYTES_MIN: u64 = 16 * BYTES;

pub(crate) struct Reserve {
    disk: DynDisk,
    bytes: u64,
}

impl Reserve {
    /// Opens what remains of an earlier run's reserve.
    pub fn find(disk: DynDisk) -> Reserve {
        let length = disk.open(NAME, Open::Read).and_then(|file| file.length());
        Reserve { disk, bytes: length.unwrap_or(0) }
    }

    /// Restores the full reserve if there is enough space. Failure is harmless.
    pub fn fill(&mut self) {
        if self.bytes >= BYTES || self.disk.space().is_ok_and(|space| space.usable_bytes < FREE_BYTES_MIN) {
            return;
        }
        // Random bytes, so that a compressing file system really allocates the space.
        let mut rng = Rng::new(BYTES);
        let noise: Vec<u8> = (0..BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
        let written = self.disk.open(NAME, Open::Create).and_then(|file| {
            file.write_at(0, &[&noise])?;
            file.sync()
        });
        self.bytes = if written.is_ok() { BYTES } else { Reserve::find(self.disk.clone()).bytes };
    }

    /// Frees one piece of the reserve. Returns false if none is left.
    fn release_piece(&mut self) -> bool {
        let left = self.bytes.saturating_sub(PIECE_BYTES);
        let is_released =
            self.bytes > 0 && self.disk.open(NAME, Open::Write).and_then(|file| file.truncate(left)).is_ok();
        self.bytes = if is_released { left } else { 0 };
        is_released
    }

    /// Retries `act` while the disk is full, freeing one piece each time.
    pub fn retry_when_full<T, E: IsFull>(&mut self, mut act: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        loop {
            match act() {
                Err(error) if error.is_full() && self.release_piece() => {}
                done => return done,
            }
        }
    }
}

pub(crate) trait IsFull {
    fn is_full(&self) -> bool;
}

impl IsFull for DiskError {
    fn is_full(&self) -> bool {
        self.kind == ErrorKind::Full
    }
}

impl IsFull for log::Error {
    fn is_full(&self) -> bool {
        matches!(self, log::Error::Full(error) if error.is_full())
    }
}
