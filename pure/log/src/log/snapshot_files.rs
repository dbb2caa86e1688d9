//! Writes producer snapshots: at each segment's base offset, and one more as the active segment grows.
//!
//! The shard writes a small one itself. A large one is frozen, and the next sync job writes it under a temporary name. Only the
//! shard gives it its final name, because the log may have been truncated meanwhile. Until then, recovery replays from an
//! earlier snapshot, whose segment is therefore kept.
//!
//! A snapshot takes 46 bytes for each retained batch, and is large above 64 KiB. Within a segment, a large one is
//! written only after at least as many bytes of records, so a crash replays about that much. With many producers, a
//! small `segment.bytes` is therefore expensive.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskError, DiskFile, ErrorKind, Open, if_exists};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::producers::{Producers, producer_snapshot};
use crate::segment::PartitionDir;
use crate::state::producer_schedule::Frozen;
use std::sync::Arc;
use types::Offset;

/// The largest snapshot that is written on the shard's thread: about 1,400 batches.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// If segments roll faster than the disk takes their snapshots, the append waits for the oldest.
const QUEUED_MAX: usize = 16;
/// A replay replaces the small snapshots of so many last segments, which takes at most 16 MiB.
const REPLACED_MAX: usize = 256;

/// The result of writing a snapshot under a temporary name.
#[derive(Clone, Debug)]
pub(crate) struct Staged {
    frozen: Arc<Frozen>,
    /// Without the directory, which a move may rename.
    name: Result<String, DiskError>,
}

impl Staged {
    /// Blocks on the disk.
    pub(crate) fn write(disk: &DynDisk, directory: &str, frozen: Arc<Frozen>, is_durable: bool) -> Staged {
        let checksum = producer_snapshot::checksum(&frozen.producers);
        // With the checksum in the name, two jobs that write the same file also write the same bytes.
        let name = format!("{:020}.{}.{checksum:08x}.tmp", frozen.offset.0, names::SNAPSHOT);
        let path = format!("{directory}/{name}");
        let written = disk.open(&path, Open::Create).and_then(|file| {
            let mut position = 0;
            for piece in producer_snapshot::pieces(&frozen.producers, checksum) {
                file.write_at(position, &[&piece])?;
                position += piece.len() as u64;
            }
            if is_durable { file.sync() } else { Ok(()) }
        });
        if written.is_err() {
            // If this fails too, the next recovery removes the file.
            let _ = disk.remove(&path);
        }
        Staged { frozen, name: written.map(|()| name) }
    }
}

/// The snapshot at `offset`. `None` if it is missing or invalid.
pub(crate) fn read(disk: &DynDisk, directory: &str, offset: Offset) -> Result<Option<Producers>, Error> {
    let path = names::path(directory, offset, names::SNAPSHOT);
    Ok(if_exists(disk.read_small(&path, producer_snapshot::BYTES_MAX))?.and_then(producer_snapshot::decode))
}

/// Replaces the lost snapshot of a log's first segment, without which a replay would forget the producers of the deleted
/// segments. It derives them from the oldest later one among `snapshots` that is valid, or else from the `current` state.
/// That is empty outside a truncation, so without any valid snapshot those producers are forgotten (F9).
pub(crate) fn derive_first(
    dir: PartitionDir<'_>,
    first: Offset,
    snapshots: &[Offset],
    current: &Producers,
) -> Result<Producers, Error> {
    if first == Offset::ZERO {
        return Ok(Producers::default());
    }
    let mut later = snapshots.iter().filter(|offset| **offset > first);
    let oldest = later.find_map(|offset| read(dir.disk, dir.path, *offset).ok().flatten());
    let producers = oldest.as_ref().unwrap_or(current).before(first);
    if !producers.is_empty() {
        types::mark!("first-snapshot-derived");
        replace(dir, first, &producers)?;
    }
    Ok(producers)
}

/// Writes the snapshot at `offset` durably. On a full disk, it only removes the old one.
pub(crate) fn replace(dir: PartitionDir<'_>, offset: Offset, producers: &Producers) -> Result<(), Error> {
    let path = names::path(dir.path, offset, names::SNAPSHOT);
    let written = dir.disk.write_small(&path, &producer_snapshot::encode(producers), true);
    Ok(written.or_else(|error| if error.kind == ErrorKind::Full { dir.disk.remove(&path) } else { Err(error) })?)
}

impl Log {
    /// Takes a snapshot at the log end offset, so that recovery replays only later batches.
    pub(crate) fn take_snapshot(&mut self) -> Result<(), Error> {
        if producer_snapshot::size_bytes(&self.producers) <= INLINE_BYTES_MAX {
            let path = names::path(&self.identity.folder, self.end, names::SNAPSHOT);
            self.disk.write_small(&path, &producer_snapshot::encode(&self.producers.freeze()), false)?;
            let before = self.producer_schedule.snapshot_offset();
            self.producer_schedule.snapshot_taken(self.end);
            return self.retire_snapshot(before);
        }
        // The new one supersedes those within a segment.
        let (segments, end) = (&self.segments, self.end);
        let is_base = |offset| segments.binary_search_by_key(&offset, |segment| segment.base).is_ok();
        self.producer_schedule.unqueue(|frozen| frozen.offset == end || !is_base(frozen.offset));
        if self.producer_schedule.queued().count() >= QUEUED_MAX {
            self.write_oldest_snapshot()?;
        }
        let frozen = self.freeze_producers();
        self.producer_schedule.queue(frozen);
        self.durability.sealed_changed();
        Ok(())
    }

    /// As `take_snapshot`, but a large one stays in memory until the records outweigh it.
    pub(crate) fn take_periodic_snapshot(&mut self) -> Result<(), Error> {
        if self.producer_schedule.is_worth_writing(producer_snapshot::size_bytes(&self.producers)) {
            return self.take_snapshot();
        }
        self.freeze_producers();
        Ok(())
    }

    pub(crate) fn freeze_producers(&mut self) -> Arc<Frozen> {
        let frozen = Arc::new(Frozen { offset: self.end, producers: self.producers.freeze() });
        self.producer_schedule.keep_in_memory(frozen.clone());
        frozen
    }

    /// Called when a replay reaches the start of a segment. A crash may have lost its snapshot, or a repair removed it, and it must
    /// exist before the earlier segments are deleted. The next sync writes it, after the transaction indexes that the replay rebuilds.
    pub(crate) fn replace_lost_snapshot(&mut self, segment: usize) {
        let offset = self.segments[segment].base;
        let is_large = producer_snapshot::size_bytes(&self.producers) > INLINE_BYTES_MAX;
        let is_recent = segment + if is_large { QUEUED_MAX } else { REPLACED_MAX } >= self.segments.len();
        let is_queued = self.producer_schedule.queued().any(|queued| queued.offset == offset);
        let is_valid = || matches!(read(&self.disk, &self.identity.folder, offset), Ok(Some(_)));
        if is_recent && !is_queued && !self.producers.is_empty() && !is_valid() {
            types::mark!("small-snapshot-replaced", !is_large);
            self.producer_schedule.queue(Arc::new(Frozen { offset, producers: self.producers.freeze() }));
            self.durability.sealed_changed();
        }
    }

    /// Writes the producer state on this thread, for a log that closes. Recovery could not replay it from damaged batches.
    pub fn save_producers(&mut self) -> Result<(), Error> {
        if self.producer_schedule.snapshot_offset() < self.end {
            self.take_snapshot()?;
        }
        (0..self.producer_schedule.queued().count()).try_for_each(|_| self.write_oldest_snapshot())
    }

    fn write_oldest_snapshot(&mut self) -> Result<(), Error> {
        let Some(frozen) = self.producer_schedule.queued().next().cloned() else { return Ok(()) };
        self.install_snapshot(Staged::write(&self.disk, &self.identity.folder, frozen, false))
    }

    /// Handles the snapshots of a sync job. The next sync repeats one that failed for a passing reason.
    pub(crate) fn snapshots_staged(&mut self, snapshots: Vec<Staged>) -> Result<(), Error> {
        for staged in snapshots {
            match &staged.name {
                Err(error) if error.kind != ErrorKind::Failed => self.producer_schedule.write_failed(&staged.frozen),
                Ok(_) | Err(_) => {
                    let frozen = staged.frozen.clone();
                    match self.install_snapshot(staged) {
                        Err(Error::Full(_)) => self.producer_schedule.write_failed(&frozen),
                        installed => installed?,
                    }
                }
            }
        }
        Ok(())
    }

    fn install_snapshot(&mut self, Staged { frozen, name }: Staged) -> Result<(), Error> {
        let (temporary, offset) = (self.path_of(&name?), frozen.offset);
        let before = self.producer_schedule.snapshot_offset();
        let segment = self.segments.binary_search_by_key(&offset, |segment| segment.base).ok();
        let is_current = self.producer_schedule.queued().any(|queued| Arc::ptr_eq(queued, &frozen));
        if !is_current || segment.is_none() && offset < before.max(self.segments[0].base) {
            self.producer_schedule.unqueue(|queued| Arc::ptr_eq(queued, &frozen));
            self.remove_later(temporary);
            return Ok(());
        }
        let path = names::path(&self.identity.folder, offset, names::SNAPSHOT);
        if if_exists(self.disk.rename(&temporary, &path))?.is_none() {
            // It had the name of an outdated one, and was removed in its place.
            self.durability.sealed_changed();
            return Ok(());
        }
        self.producer_schedule.unqueue(|queued| Arc::ptr_eq(queued, &frozen));
        if let Some(at) = segment {
            // Syncs the new name, as the only record of earlier producers once their segments are deleted.
            (self.segments[at].sealed_synced, self.segments[at].names_synced) = (false, false);
            self.durability.sealed_changed();
        }
        self.producer_schedule.snapshot_loaded(offset.max(before));
        self.retire_snapshot(before)
    }

    /// Deletes the snapshot that was the newest, unless it still is or a segment begins there.
    fn retire_snapshot(&mut self, offset: Offset) -> Result<(), Error> {
        let is_base = self.segments.binary_search_by_key(&offset, |segment| segment.base).is_ok();
        if offset < self.producer_schedule.snapshot_offset() && !is_base {
            // After a truncation the name may be used again.
            let path = names::path(&self.identity.folder, offset, names::SNAPSHOT);
            if let Some(deleted) = self.mark_deleted(&path)? {
                self.remove_later(deleted);
            }
        }
        Ok(())
    }
}
