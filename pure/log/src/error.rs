//! Log errors. The replica maps them to Kafka error codes and goes offline on fatal ones.

use crate::disk::{DiskError, ErrorKind};
use record::Invalid;
use std::fmt;
use types::{ErrorCode, Offset};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The disk is full. This append is rejected, but the log stays readable and later appends may succeed.
    Full(DiskError),
    /// The disk failed: the log must not be used any more.
    Failed(DiskError),
    /// A file is corrupt, or a segment's file has vanished: the log must not be used any more.
    Corrupt { path: FilePath, position: u64, why: String },
    /// A batch has a valid checksum, but its records cannot be decoded. Only the request fails; the log stays online.
    Unreadable { offset: Offset, why: Invalid },
    /// A producer error, with the error code to return.
    Refused { code: ErrorCode, message: String },
    /// The offset is below the log start offset or above the readable range.
    OutOfRange { asked: Offset, start: Offset, end: Offset },
    /// The offset is only in remote storage, and its chunk is not cached.
    Remote { asked: Offset },
}

impl Error {
    /// Whether the log must not be read or written any more.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        match self {
            Error::Failed(_) | Error::Corrupt { .. } => true,
            Error::Full(_)
            | Error::Unreadable { .. }
            | Error::Refused { .. }
            | Error::OutOfRange { .. }
            | Error::Remote { .. } => false,
        }
    }

    /// Whether the disk itself has failed, which affects every log on it.
    #[must_use]
    pub fn is_of_disk(&self) -> bool {
        matches!(self, Error::Failed(DiskError { kind: ErrorKind::Failed, .. }))
    }

    /// Whether a file of the log is corrupt or has vanished.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Corrupt { .. } | Error::Failed(DiskError { kind: ErrorKind::NotFound, .. }))
    }

    /// The base offset of the segment whose file is corrupt or has vanished.
    pub(crate) fn damaged_segment(&self) -> Option<Offset> {
        if let Error::Corrupt { path, .. } = self { path.segment } else { None }
    }

    pub(crate) fn refused(code: ErrorCode, message: String) -> Error {
        Error::Refused { code, message }
    }
}

impl From<DiskError> for Error {
    fn from(error: DiskError) -> Error {
        match error.kind {
            ErrorKind::Full | ErrorKind::TooManyFiles => Error::Full(error),
            ErrorKind::NotFound | ErrorKind::AlreadyExists | ErrorKind::Failed => Error::Failed(error),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Full(error) | Error::Failed(error) => match error.kind {
                ErrorKind::Full => write!(f, "{error}; free up disk space"),
                ErrorKind::TooManyFiles => write!(f, "{error}; raise the open file limit (ulimit -n)"),
                ErrorKind::NotFound | ErrorKind::AlreadyExists | ErrorKind::Failed => error.fmt(f),
            },
            Error::Corrupt { path, position, why } => write!(f, "{path} is corrupt at position {position}: {why}"),
            Error::Unreadable { offset, why } => write!(f, "failed to decode the batch at offset {offset}: {why}"),
            Error::Refused { code, message } => write!(f, "{code}: {message}"),
            Error::Remote { asked } => write!(f, "offset {asked} is only in remote storage"),
            Error::OutOfRange { asked, start, end } => {
                write!(
                    f,
                    "offset {asked} is out of range: the log start offset is {start} and the log end offset is {end}"
                )
            }
        }
    }
}

impl std::error::Error for Error {}

/// The full path of a corrupt file. It reads like a string, and knows its segment, which the next recovery inspects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePath {
    text: Box<str>,
    segment: Option<Offset>,
}

impl FilePath {
    pub(crate) fn of_segment(base: Offset, text: String) -> FilePath {
        FilePath { text: text.into(), segment: Some(base) }
    }
}

/// A file that belongs to no segment.
impl<T: Into<String>> From<T> for FilePath {
    fn from(text: T) -> FilePath {
        FilePath { text: text.into().into(), segment: None }
    }
}

impl std::ops::Deref for FilePath {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for FilePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
