//! A [`Disk`] and a [`DiskFile`] of any type, behind dynamic dispatch.
//!
//! Code that uses them is compiled once for all disks. The indirect call is negligible beside the system call that follows.

use crate::disk::{Disk, DiskFile, DiskResult, Open, Space};
use std::any::Any;
use std::fmt;
use std::sync::Arc;
use types::{Timestamp, Uuid};

/// A log directory of any type.
#[derive(Clone)]
pub struct DynDisk(Arc<dyn AnyDisk>);

/// An open file of any type.
#[derive(Clone)]
pub struct DynFile(Arc<dyn AnyFile>);

impl DynDisk {
    /// A `DynDisk` is not wrapped again.
    pub fn new<D: Disk>(disk: &D) -> DynDisk {
        (disk as &dyn Any).downcast_ref().cloned().unwrap_or_else(|| DynDisk(Arc::new(Erased(disk.clone()))))
    }

    pub fn all<D: Disk>(disks: &[D]) -> Vec<DynDisk> {
        disks.iter().map(DynDisk::new).collect()
    }

    /// The disk that was given to `new`, if it is a `D`.
    #[must_use]
    pub fn downcast_ref<D: Disk>(&self) -> Option<&D> {
        (self as &dyn Any).downcast_ref().or_else(|| self.0.inner().downcast_ref())
    }
}

impl DynFile {
    /// A `DynFile` is not wrapped again.
    pub fn new<F: DiskFile>(file: F) -> DynFile {
        (&file as &dyn Any).downcast_ref().cloned().unwrap_or_else(|| DynFile(Arc::new(Erased(file))))
    }

    /// Whether one is a clone of the other.
    pub(crate) fn is_same(&self, other: &DynFile) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The file that was given to `new` or opened by a [`DynDisk`], if it is an `F`.
    #[must_use]
    pub fn downcast_ref<F: DiskFile>(&self) -> Option<&F> {
        (self as &dyn Any).downcast_ref().or_else(|| self.0.inner().downcast_ref())
    }
}

impl fmt::Debug for DynDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DynDisk").field(&self.0.describe("")).finish()
    }
}

impl fmt::Debug for DynFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DynFile")
    }
}

struct Erased<T>(T);

/// Declares `$object`, the dyn-compatible form of the trait `$bound`, and implements `$bound` for `$wrapper` through it.
/// `=> f` converts a result that mentions the concrete type.
macro_rules! dispatch {
    ($wrapper:ident: $bound:ident as $object:ident { $(type $associated:ident = $type:ty;)?
        $(fn $name:ident(&self $(, $argument:ident: $argument_type:ty)*) $(-> $result:ty)? $(=> $convert:expr)?;)*
    }) => {
        trait $object: Send + Sync {
            fn inner(&self) -> &dyn Any;
            $(fn $name(&self $(, $argument: $argument_type)*) $(-> $result)?;)*
        }

        impl<T: $bound> $object for Erased<T> {
            fn inner(&self) -> &dyn Any {
                &self.0
            }
            $(fn $name(&self $(, $argument: $argument_type)*) $(-> $result)? {
                $(($convert))?(self.0.$name($($argument),*))
            })*
        }

        // A default method that is not listed would hide the disk's own implementation.
        #[deny(clippy::missing_trait_methods)]
        impl $bound for $wrapper {
            $(type $associated = $type;)?
            $(#[inline]
            fn $name(&self $(, $argument: $argument_type)*) $(-> $result)? {
                self.0.$name($($argument),*)
            })*
        }
    };
}

dispatch!(DynDisk: Disk as AnyDisk {
    type File = DynFile;
    fn open(&self, path: &str, how: Open) -> DiskResult<DynFile> => erase_file;
    fn list(&self, directory: &str) -> DiskResult<Vec<String>>;
    fn exists(&self, path: &str) -> bool;
    fn create_folder(&self, path: &str) -> DiskResult<()>;
    fn rename(&self, from: &str, to: &str) -> DiskResult<()>;
    fn remove(&self, path: &str) -> DiskResult<()>;
    fn remove_folder(&self, path: &str) -> DiskResult<()>;
    fn sync_folder(&self, path: &str) -> DiskResult<()>;
    fn sync_files(&self, paths: &[String]) -> DiskResult<()>;
    fn read_small(&self, path: &str, bytes_max: usize) -> DiskResult<Vec<u8>>;
    fn write_small(&self, path: &str, bytes: &[u8], durable: bool) -> DiskResult<()>;
    fn boot_id(&self) -> Uuid;
    fn space(&self) -> DiskResult<Space>;
    fn journal_file_bytes(&self) -> u32;
    fn files_too_many(&self) -> usize;
    fn is_congested(&self) -> bool;
    fn has_write_backlog(&self) -> bool;
    fn preferred(&self) -> DynDisk => |disk| DynDisk::new(&disk);
    fn temporary_file(&self, name: &str) -> DiskResult<DynFile> => erase_file;
    fn describe(&self, path: &str) -> String;
});

dispatch!(DynFile: DiskFile as AnyFile {
    fn write_at(&self, position: u64, pieces: &[&[u8]]) -> DiskResult<()>;
    fn write_durably(&self, position: u64, bytes: &[u8]) -> DiskResult<()>;
    fn read_at(&self, position: u64, into: &mut [u8]) -> DiskResult<usize>;
    fn read_uncached(&self, position: u64, into: &mut [u8]) -> DiskResult<usize>;
    fn is_cached(&self, position: u64, length: u64) -> bool;
    fn doubt(&self);
    fn is_in_doubt(&self) -> bool;
    fn warm(&self, position: u64, length: u64) -> DiskResult<()>;
    fn length(&self) -> DiskResult<u64>;
    fn modified(&self) -> Option<Timestamp>;
    fn truncate(&self, length: u64) -> DiskResult<()>;
    fn preallocate(&self, length: u64) -> DiskResult<()>;
    fn sync(&self) -> DiskResult<()>;
});

fn erase_file<F: DiskFile>(file: DiskResult<F>) -> DiskResult<DynFile> {
    file.map(DynFile::new)
}

#[cfg(test)]
mod tests {
    use super::{DynDisk, DynFile};
    use crate::{Disk, DiskFile, MemoryDisk, MemoryFile, Open};

    #[test]
    fn a_disk_and_its_files_keep_their_type_however_often_they_are_wrapped() {
        let memory = MemoryDisk::new(1);
        let disk = DynDisk::new(&DynDisk::new(&memory)).preferred();
        let file = DynFile::new(disk.open("a", Open::Create).expect("the disk works"));
        file.write_at(0, &[b"x", b"y"]).expect("the disk works");

        assert_eq!(memory.read_small("a", 2), Ok(b"xy".to_vec()));
        assert_eq!(file.downcast_ref::<MemoryFile>().map(DiskFile::length), Some(Ok(2)));
        assert!(disk.downcast_ref::<MemoryDisk>().is_some_and(|disk| disk.exists("a")));
        assert!(disk.downcast_ref::<DynDisk>().is_some() && file.downcast_ref::<DynFile>().is_some());
    }
}
