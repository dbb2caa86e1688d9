//! The empty file in a partition's directory that makes the journal's entries for one segment count.
//!
//! Its name is `BASE.TOKEN.vltava_journal.deleted`. Kafka and earlier releases remove every file with that last suffix when they open a
//! log. So once one of them may have changed the segment, the entries no longer count.

use crate::disk::dyn_disk::DynDisk;
use crate::disk::{Disk, DiskResult, Open};
use crate::names;
use std::sync::Arc;
use types::Offset;

const SUFFIX: &str = ".vltava_journal.deleted";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Marker {
    /// Differs from that of every other marker that the journal has entries for.
    pub token: u64,
    pub base: Offset,
    pub folder: Arc<str>,
}

impl Marker {
    /// The marker that a file in `folder` is.
    pub(crate) fn parse(folder: &str, name: &str) -> Option<Marker> {
        let (base, token) = names::parse(name.strip_suffix(SUFFIX)?)?;
        Some(Marker { token: u64::from_str_radix(token, 16).ok()?, base, folder: folder.into() })
    }

    pub(crate) fn path(&self) -> String {
        names::path(&self.folder, self.base, &format!("{:016x}{SUFFIX}", self.token))
    }

    pub(crate) fn segment_path(&self) -> String {
        names::path(&self.folder, self.base, names::LOG)
    }

    /// It is durable after the next sync of its directory.
    pub(crate) fn create(&self, disk: &DynDisk) -> DiskResult<()> {
        disk.preferred().open(&self.path(), Open::Create).map(drop)
    }

    /// Makes the segment independent of the journal, durably. Its bytes may change afterwards.
    pub(crate) fn remove(&self, disk: &DynDisk) -> DiskResult<()> {
        disk.sync_files(&[self.segment_path()])?;
        disk.remove(&self.path())?;
        disk.sync_folder(&self.folder)
    }
}

pub(super) fn sync_segments<'a>(disk: &DynDisk, markers: impl IntoIterator<Item = &'a Marker>) -> DiskResult<()> {
    disk.sync_files(&Vec::from_iter(markers.into_iter().map(Marker::segment_path)))
}

/// Unlike `Disk::exists`, it does not take an error for an absence.
pub(super) fn is_present(disk: &DynDisk, marker: &Marker) -> DiskResult<bool> {
    Ok(crate::disk::if_exists(disk.open(&marker.path(), Open::Read))?.is_some())
}
