//! The journal of a log directory, with which one write makes the appends of many logs durable.
//!
//! # Problem
//!
//! An fsync of a segment costs about the same for a kilobyte as for a hundred, and a request may append to many partitions.
//!
//! # Mechanism
//!
//! An append writes only its segment, in the page cache. A [`Commit`] then copies the new bytes of any number of segments into one
//! checksummed `frame`, and writes that through to the disk. After a crash, `replay` writes them back before any log is recovered.
//! Large appends skip the journal and sync their own segment, so they are written once. An entry without bytes follows, which nobody waits for, because
//! the entries also tell recovery [how far the log was durable](durable_end).
//!
//! The journal has two files. When one is full, the other takes its place, and [`Retire`] syncs the segments of the full one so
//! that it can be overwritten. Overwriting needs no update of the file system's metadata, which makes it cheaper than an fsync. A commit
//! that finds no space, or fails, is refused, and its logs sync their segments instead.
//!
//! # Invariant
//!
//! An entry states a fact: "under this token, the segment has these bytes at this position". It counts only while the partition's
//! directory has the `marker` of that token, and the bytes never change while it does. Whatever truncates or replaces a segment first
//! syncs it and removes the marker. So the order of frames does not matter, and neither do those that are torn, left from an earlier
//! use of the file, or from another run.
//!
//! # Example
//!
//! | Step | Markers of `orders-0` | Entries that count |
//! |---|---|---|
//! | The first append is synced, with the names of its files | 7 | |
//! | Two appends are committed | 7 | 7: bytes 100..250, 250..400 |
//! | A new leader has other records from byte 250 on, so the log is truncated | | |
//! | The next append is synced | 8 | |
//! | Another is committed | 8 | 8: bytes 330..500 |

pub(crate) mod durable_end;
mod frame;
pub(crate) mod marker;
mod replay;
mod writer;

use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskError, DiskResult};
use marker::Marker;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, MutexGuard, PoisonError};
use writer::Writer;

pub use replay::Replayed;

/// The files in the root of a log directory.
pub const FILES: [&str; 2] = [".vltava_journal.0", ".vltava_journal.1"];

/// From this size on, syncing the segment costs less than writing the bytes twice.
const ENTRY_BYTES_MAX: u32 = 128 << 10;

/// A log directory's journal. Clones share it. Apart from `close`, its methods for shards do not block.
#[derive(Clone)]
pub struct Journal(Arc<Shared>);

struct Shared {
    disk: DynDisk,
    next_token: AtomicU64,
    has_files: AtomicBool,
    #[expect(clippy::disallowed_types, reason = "only jobs and a shutdown lock it")]
    writer: std::sync::Mutex<Writer>,
}

/// The bytes of a segment that are not durable yet, if any. All earlier ones are.
#[derive(Debug)]
pub struct Entry {
    pub(crate) marker: Marker,
    pub(crate) file: DynFile,
    pub(crate) bytes: Range<u32>,
}

/// The job that makes entries durable.
pub struct Commit {
    journal: Journal,
    entries: Vec<Entry>,
}

/// The outcome of a [`Commit`].
pub struct Committed {
    pub result: Result<(), Refusal>,
    /// The caller must run it, or the journal runs out of space.
    pub retire: Option<Retire>,
}

/// Why the logs of a commit must sync their own segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Both files are full, the journal is closed, or a segment was truncated meanwhile.
    Unavailable,
    Failed(DiskError),
}

/// The job that syncs the segments of the journal's full files.
pub struct Retire {
    journal: Journal,
    is_periodic: bool,
}

impl Journal {
    /// Replays what the last run has left. New tokens begin at `random`, unless the files have any.
    pub fn open(disk: &DynDisk, random: u64) -> DiskResult<(Journal, Replayed)> {
        let disk = disk.preferred();
        let found = replay::Contents::read(&disk)?;
        let replayed = found.replay(&disk, |_| true);
        let next_token = found.last_token().map_or(random >> 1, |last| last.wrapping_add(1));
        let writer = Writer::new(found.segments(), replayed.failed.keys().cloned().collect());
        let has_files = FILES.iter().any(|name| disk.exists(name)).into();
        let shared = Shared { disk, next_token: next_token.into(), has_files, writer: writer.into() };
        Ok((Journal(Arc::new(shared)), replayed))
    }

    /// Repeats the replay of a log if that has failed. The log must not be recovered before it succeeds. Blocks.
    pub fn complete_replay(&self, folder: &str) -> DiskResult<()> {
        if !self.writer().awaits_replay(folder) {
            return Ok(());
        }
        let mut replayed = replay::Contents::read(self.disk())?.replay(self.disk(), |other| other == folder);
        replayed.failed.remove(folder).map_or(Ok(()), Err)?;
        self.writer().replayed(folder);
        Ok(())
    }

    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        &self.0.disk
    }

    pub(crate) fn next_token(&self) -> u64 {
        self.0.next_token.fetch_add(1, Relaxed)
    }

    #[must_use]
    pub fn commit(&self, entries: Vec<Entry>) -> Commit {
        Commit { journal: self.clone(), entries }
    }

    /// The periodic job that deletes the files, unless they are being overwritten anyway. They may hold deleted records.
    #[must_use]
    pub fn expire(&self) -> Option<Retire> {
        self.0.has_files.load(Relaxed).then(|| Retire { journal: self.clone(), is_periodic: true })
    }

    /// Syncs the segments that depend on the journal and deletes its files, so that another broker can open the directory. Blocks.
    pub fn close(&self) -> DiskResult<()> {
        let mut writer = self.writer();
        let segments = writer.close(self.disk())?;
        if self.0.has_files.load(Relaxed) {
            // A log that has stopped is synced, and has removed its marker.
            let unsynced = segments.iter().filter(|it| marker::is_present(self.disk(), it) != Ok(false));
            marker::sync_segments(self.disk(), unsynced)?;
            FILES.iter().try_for_each(|name| self.disk().remove(name))?;
            self.disk().sync_folder("")?;
        }
        Ok(())
    }

    fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The most that one entry may have. Several must fit into a file.
pub(crate) fn entry_bytes_max(disk: &DynDisk) -> u32 {
    ENTRY_BYTES_MAX.min(disk.journal_file_bytes() / 4)
}

impl Commit {
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        self.journal.disk()
    }

    #[must_use]
    pub fn run(self) -> Committed {
        Commit::run_together(&[self]).pop().expect("each commit has an outcome")
    }

    /// Runs commits of one journal, usually from several shards, in one write. Returns their outcomes in order.
    #[must_use]
    pub fn run_together(commits: &[Commit]) -> Vec<Committed> {
        let Some(Commit { journal, .. }) = commits.first() else { return Vec::new() };
        assert!(commits.iter().all(|it| Arc::ptr_eq(&it.journal.0, &journal.0)), "each journal has its own queue");
        let mut writer = journal.writer();
        journal.0.has_files.store(true, Relaxed);
        let result = writer.write(journal.disk(), commits.iter().flat_map(|commit| &commit.entries));
        let mut retire = writer.request_retirement().then(|| Retire { journal: journal.clone(), is_periodic: false });
        commits.iter().map(|_| Committed { result: result.clone(), retire: retire.take() }).collect()
    }
}

impl Retire {
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        self.journal.disk()
    }

    /// Commits continue meanwhile. After a failure the files stay full, and the periodic job tries again.
    pub fn run(self) -> DiskResult<()> {
        let (journal, disk) = (&self.journal, self.journal.disk());
        journal.writer().forget_deleted_logs(disk);
        let deletes = self.is_periodic && journal.writer().end_period();
        let full = journal.writer().begin_retirement();
        let synced = full.values().try_for_each(|segments| marker::sync_segments(disk, segments));
        let mut writer = journal.writer();
        writer.end_retirement(full.into_keys(), synced.is_ok());
        synced?;
        if deletes {
            let has_files = writer.delete_unused(disk)?;
            journal.0.has_files.store(has_files, Relaxed);
        }
        Ok(())
    }
}
