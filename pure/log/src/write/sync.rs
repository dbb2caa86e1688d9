//! Flushing: collects the files and directories that need an fsync into a job.

use crate::arrivals::file::Unwritten;
use crate::disk::dyn_disk::{DynDisk, DynFile};
use crate::disk::{Disk, DiskError, DiskFile, ErrorKind};
use crate::error::Error;
use crate::journal::Journal;
use crate::journal::marker::Marker;
use crate::log::Log;
use crate::log::snapshot_files::Staged;
use crate::names;
use crate::state::durability::{Enrollment, Generation};
use crate::state::producer_schedule::Frozen;
use std::sync::Arc;
use types::Offset;

/// Makes everything that was appended before its creation durable. Blocks on the disk.
pub struct SyncJob {
    pub(crate) disk: DynDisk,
    files: Vec<DynFile>,
    /// Files that are not open; one that does not exist needs no sync.
    paths: Vec<String>,
    directories: Vec<String>,
    /// Producer snapshots to write, and the partition directory.
    snapshots: (Vec<Arc<Frozen>>, Arc<str>),
    arrivals: Option<Unwritten>,
    markers: Box<Markers>,
    up_to: Offset,
    cleaned_to: Offset,
    /// The segments below are durably deleted afterwards.
    deleted_to: Option<Offset>,
    generation: Generation,
}

/// How a sync changes the log's standing with the journal.
#[derive(Clone, Debug)]
struct Markers {
    /// That of a sealed segment, to remove once it is synced.
    old: Option<Marker>,
    new: Option<Marker>,
    /// The active segment's afterwards.
    enrollment: Option<Enrollment>,
}

/// The result of a sync.
#[derive(Clone, Debug)]
pub struct Synced {
    up_to: Offset,
    cleaned_to: Offset,
    /// The segments below are durably deleted afterwards.
    deleted_to: Option<Offset>,
    generation: Generation,
    snapshots: Vec<Staged>,
    markers: Box<Markers>,
    /// The version of the arrivals that it has written, or why it could not.
    arrivals: Option<Result<u32, DiskError>>,
    result: Result<(), DiskError>,
}

impl Synced {
    /// The error, if the sync failed.
    #[must_use]
    pub fn error(&self) -> Option<&DiskError> {
        self.result.as_ref().err()
    }
}

impl SyncJob {
    #[must_use]
    pub fn run(mut self) -> Synced {
        let SyncJob { up_to, cleaned_to, deleted_to, generation, .. } = self;
        let arrivals = self.arrivals.as_ref().map(|arrivals| arrivals.write(&self.disk));
        // Without a descriptor there is no marker either, so the recovery point waits for the retry.
        let opened = match &arrivals {
            Some(Err(error)) if error.kind == ErrorKind::TooManyFiles => Err(error.clone()),
            Some(_) | None => Ok(()),
        };
        let (result, (queued, directory)) = (self.sync().and(opened), self.snapshots);
        let write = |frozen| Staged::write(&self.disk, &directory, frozen, true);
        let snapshots = if result.is_ok() { queued.into_iter().map(write).collect() } else { Vec::new() };
        Synced { up_to, cleaned_to, deleted_to, generation, snapshots, markers: self.markers, arrivals, result }
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        for file in &self.files {
            file.sync()?;
        }
        self.disk.sync_files(&self.paths)?;
        // Without a marker, such as on a full disk, the log keeps syncing its own segment.
        self.markers.new.take_if(|marker| marker.create(&self.disk).is_err());
        self.markers.old.iter().try_for_each(|marker| self.disk.remove(&marker.path()))?;
        self.directories.iter().try_for_each(|directory| self.disk.sync_folder(directory))
    }
}

impl Log {
    /// Creates a job that syncs up to the current log end offset.
    pub fn start_sync(&mut self) -> SyncJob {
        self.sync_from(true, None)
    }

    /// As `start_sync`. Afterwards, `journal` can take the appends to the active segment.
    pub fn start_sync_for(&mut self, journal: &Journal) -> SyncJob {
        self.sync_from(true, Some(journal))
    }

    /// Creates a job that syncs the sealed segments.
    pub fn start_sealed_sync(&mut self) -> SyncJob {
        self.sync_from(false, None)
    }

    /// A sealed segment, a producer snapshot or an arrival waits for a sync.
    #[must_use]
    pub fn has_sealed_unsynced(&self) -> bool {
        self.durability.is_sealed_pending()
    }

    fn sync_from(&mut self, with_active: bool, journal: Option<&Journal>) -> SyncJob {
        let (base, position) = (self.active_ref().base, self.active_ref().bytes);
        let current = self.durability.enrollment().filter(|it| it.base == base);
        let token = || current.map(|it| it.token).or_else(|| Some(journal.filter(|_| position > 0)?.next_token()));
        let enrollment = with_active.then(token).flatten().map(|token| Enrollment { token, base, position });
        let mut job = SyncJob {
            disk: self.disk.clone(),
            files: Vec::new(),
            paths: Vec::new(),
            directories: Vec::new(),
            snapshots: (self.producer_schedule.queued().cloned().collect(), self.identity.folder.clone()),
            arrivals: self.unwritten_arrivals(),
            markers: Box::new(Markers {
                old: self.durability.enrollment().filter(|_| current.is_none()).map(|it| self.marker(it)),
                new: enrollment.filter(|_| current.is_none()).map(|it| self.marker(it)),
                enrollment,
            }),
            up_to: if with_active { self.end } else { base },
            cleaned_to: self.cleaning.offset(),
            deleted_to: Some(self.first_retained()).filter(|base| self.epochs.has_ended_before(*base)),
            generation: self.durability.generation(),
        };
        self.durability.sync_started();
        let directory = &self.identity.folder;
        let (last, is_tiered) = (self.segments.len() - 1, self.config.remote.is_tiered);
        let has_deletion = self.has_unsynced_deletion();
        let mut names_changed = has_deletion || job.markers.old.is_some() || job.markers.new.is_some();
        for (at, segment) in self.segments.iter_mut().enumerate() {
            let sealed = at < last;
            let is_skipped = segment.bytes == 0 || if sealed { segment.sealed_synced } else { !with_active };
            // If the earlier segments are deleted, this snapshot is the only record of their producers. Local retention deletes
            // them as soon as they are synced and uploaded.
            if !sealed && !segment.names_synced && (!is_skipped || has_deletion && at == 0 || at > 0 && is_tiered) {
                job.paths.push(names::path(directory, segment.base, names::SNAPSHOT));
                names_changed = true;
            }
            if is_skipped {
                continue;
            }
            names_changed |= sealed || !segment.names_synced;
            segment.names_synced = true;
            segment.sealed_synced = sealed;
            match &segment.file {
                Some(file) => job.files.push(file.clone()),
                None => job.paths.push(names::path(directory, segment.base, names::LOG)),
            }
            if segment.has_aborted && !sealed {
                job.paths.push(names::path(directory, segment.base, names::TXNINDEX));
                names_changed = true;
            }
            // The active segment's other indexes are rebuilt after a power loss; those of a sealed one are trusted.
            if sealed {
                for suffix in [names::INDEX, names::TIMEINDEX, names::TXNINDEX, names::SNAPSHOT] {
                    job.paths.push(names::path(directory, segment.base, suffix));
                }
            }
        }
        if self.durability.take_unsynced_epochs() {
            job.paths.push(format!("{directory}/{}", names::LEADER_EPOCH_CHECKPOINT));
            names_changed = true;
        }
        if self.durability.is_directory_unsynced() {
            self.durability.directory_synced();
            job.paths.push(format!("{directory}/{}", names::PARTITION_METADATA));
            job.directories.push(String::new());
            names_changed = true;
        }
        if names_changed {
            job.directories.push(directory.to_string());
        }
        job
    }

    /// A failed sync may have lost data, so it is fatal. One that could not open its files has lost nothing and is
    /// retried.
    pub fn sync_done(&mut self, mut synced: Synced) -> Result<(), Error> {
        self.update_enrollment(&mut synced);
        if matches!(synced.arrivals, Some(Err(_))) {
            self.arrivals_failed();
        }
        match synced.result {
            Ok(()) => {}
            Err(error) if error.kind == ErrorKind::TooManyFiles => {
                self.forget_syncs();
                return Ok(());
            }
            Err(error) => return Err(Error::Failed(error)),
        }
        if let Some(Ok(version)) = synced.arrivals {
            self.arrivals_written(version);
        }
        self.snapshots_staged(synced.snapshots)?;
        if synced.generation == self.durability.generation() {
            self.durability.advance(synced.up_to);
            self.cleaning.mark_synced(synced.cleaned_to);
            if synced.deleted_to.is_some_and(|base| self.epochs.truncate_start(base)) {
                match self.write_epochs() {
                    // Recovery ignores the epochs of deleted segments.
                    Ok(()) | Err(Error::Full(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        } else if self.synced_offset() < self.active_ref().base {
            // Local retention waits for the synced offset to pass the sealed segments.
            self.durability.sealed_changed();
        }
        if self.open_files.is_closing() {
            self.close_files();
        }
        Ok(())
    }

    fn update_enrollment(&mut self, synced: &mut Synced) {
        let new_marker = synced.markers.new.take();
        if synced.result.is_err() || synced.generation != self.durability.generation() {
            // The journal has no entries for it.
            return new_marker.into_iter().for_each(|marker| self.remove_later(marker.path()));
        }
        if synced.markers.old.is_some() || new_marker.is_some() {
            self.durability.set_enrollment(new_marker.and(synced.markers.enrollment));
        }
        synced.markers.enrollment.into_iter().for_each(|reached| self.durability.journaled(reached, synced.up_to));
    }

    /// Marks everything as unsynced, so that the next sync repeats the last one.
    fn forget_syncs(&mut self) {
        self.durability.sync_abandoned();
        for segment in &mut self.segments {
            (segment.sealed_synced, segment.names_synced) = (false, false);
        }
    }
}
