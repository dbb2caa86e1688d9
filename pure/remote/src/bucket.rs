//! The interface of an object store. Every call blocks, and belongs in a job.

use bytes::Bytes;
use std::fmt;
use std::ops::{ControlFlow, Range};

/// A bucket, or a prefix of one. A completed write or deletion must be visible to every later read and listing.
///
/// A failed write or deletion may have taken effect, or may still do so later.
pub trait Bucket: Send + Sync + 'static {
    fn put(&self, key: &str, bytes: Bytes) -> Result<()>;
    /// An object above `bytes_max` is corrupt.
    fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes>;
    /// Visits the bytes in order, as they arrive. There are fewer if the object ends before the range does.
    fn get_range(&self, key: &str, range: Range<u64>, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()>;
    /// Visits the key and size of every object below `directory`, in any order.
    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()>;
    /// As `list`, for the objects whose whole keys are within `keys`.
    fn list_range(&self, directory: &str, keys: Range<&str>, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        self.list(directory, &mut |key, size| {
            if keys.start <= key && key < keys.end {
                visit(key, size);
            }
            ControlFlow::Continue(())
        })
    }
    /// The names of the directories directly below `directory`; "" is the root.
    fn list_directories(&self, directory: &str) -> Result<Vec<String>>;
    /// A key that does not exist is no error.
    fn delete(&self, keys: &[String]) -> Result<()>;
    /// Whether a listing has shown the object in a storage class in which it may not be readable.
    fn may_be_archived(&self, _key: &str) -> bool {
        false
    }
    /// `None` if a deletion always erases the object.
    fn versions(&self) -> Option<&dyn crate::versions::Versions> {
        None
    }
    /// The same bucket for a caller that has no later attempt, if its requests can wait out throttling.
    fn with_retries(&self) -> Option<Box<dyn Bucket>> {
        None
    }
    /// The URL of an object, for messages.
    fn describe(&self, key: &str) -> String;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    NotFound,
    /// An object differs from what was written.
    Corrupt,
    /// The objects are intact, but belong to a history that a restore has left out.
    Conflict,
    /// The credentials are wrong, or lack a permission.
    Denied,
    /// A retry may succeed.
    Unavailable,
}

/// `message` names the object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub kind: ErrorKind,
    pub message: String,
}

pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn corrupt(bucket: &dyn Bucket, key: &str, why: impl fmt::Display) -> Error {
        Error { kind: ErrorKind::Corrupt, message: format!("{} is corrupt: {why}", bucket.describe(key)) }
    }

    /// A failure on this broker's side, such as a full cache disk.
    pub(crate) fn local(error: impl fmt::Display) -> Error {
        Error { kind: ErrorKind::Unavailable, message: error.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// The maximum number of keys in one delete call.
pub(crate) const DELETED_AT_ONCE_MAX: usize = 10_000;

/// Deletes the objects below `directory` whose keys `is_garbage` selects.
pub(crate) fn delete_where(bucket: &dyn Bucket, directory: &str, is_garbage: &dyn Fn(&str) -> bool) -> Result<()> {
    loop {
        let mut keys = Vec::new();
        bucket.list(directory, &mut |key, _| {
            keys.extend(is_garbage(key).then(|| key.to_owned()));
            if keys.len() < DELETED_AT_ONCE_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if !keys.is_empty() {
            bucket.delete(&keys)?;
        }
        if keys.len() < DELETED_AT_ONCE_MAX {
            return Ok(());
        }
    }
}
