//! Errors for malformed batches and rejected appends.

use crate::Codec;
use std::fmt;
use types::ErrorCode;

/// A malformed record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The bytes end within a batch, which needs at least `needed` bytes.
    Truncated { needed: usize, found: usize },
    /// A batch length that no batch of this magic can have.
    BadLength { length: i32 },
    /// A magic other than 2.
    BadMagic { magic: i8 },
    /// Offsets that are negative, run backwards or overflow, or a negative count.
    BadOffsets { base_offset: i64, last_offset_delta: i32, record_count: i32 },
    /// The checksum does not match.
    BadCrc { stored: u32, computed: u32 },
    /// A codec id that Kafka does not define.
    UnknownCodec { id: i16 },
    /// A codec that is disabled in this build.
    MissingCodec { codec: Codec },
    /// The compressed bytes do not decompress.
    BadCompression { codec: Codec },
    /// The decompressed size exceeds the limit.
    TooLarge { limit_bytes: usize },
    /// A decompressed record exceeds `max.decompressed.message.bytes`.
    RecordTooLarge { bytes: usize, limit_bytes: usize },
    /// A malformed record, by its zero-based index.
    BadRecord { index: i32 },
    /// Bytes that are left over after the last record.
    Trailing,
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Invalid::Truncated { needed, found } => {
                write!(f, "truncated batch: found {found} bytes, expected {needed}")
            }
            Invalid::BadLength { length } => write!(f, "invalid batch length {length}"),
            Invalid::BadMagic { magic } => {
                write!(f, "the batch has message format (magic) {magic}; only magic 2 is supported")
            }
            Invalid::BadOffsets { base_offset, last_offset_delta, record_count } => write!(
                f,
                "inconsistent batch header: base offset {base_offset}, last offset delta {last_offset_delta}, \
                 record count {record_count}"
            ),
            Invalid::BadCrc { stored, computed } => {
                write!(f, "batch checksum mismatch: stored {stored:#010x}, computed {computed:#010x}")
            }
            Invalid::UnknownCodec { id } => write!(f, "unknown compression codec {id}"),
            Invalid::MissingCodec { codec } => {
                write!(
                    f,
                    "the batch is compressed with {codec}, which is disabled in this build; enable the `{codec}` \
                     Cargo feature"
                )
            }
            Invalid::BadCompression { codec } => write!(f, "failed to decompress the batch with {codec}"),
            Invalid::TooLarge { limit_bytes } => write!(f, "the batch decompresses to more than {limit_bytes} bytes"),
            Invalid::RecordTooLarge { bytes, limit_bytes } => write!(
                f,
                "a record has {bytes} bytes after decompression, but the topic's max.decompressed.message.bytes is \
                 {limit_bytes}; raise that setting or send smaller records"
            ),
            Invalid::BadRecord { index } => write!(f, "record {index} of the batch is malformed"),
            Invalid::Trailing => f.write_str("trailing bytes after the last record of the batch"),
        }
    }
}

impl std::error::Error for Invalid {}

impl Invalid {
    /// The error code that Kafka returns to the producer of such a batch.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Invalid::BadMagic { magic: 0 | 1 }
            | Invalid::Truncated { .. }
            | Invalid::BadOffsets { .. }
            | Invalid::BadRecord { .. }
            | Invalid::RecordTooLarge { .. }
            // The checksum matched, so the producer compressed it this way and a retry would not help.
            | Invalid::BadCompression { .. }
            | Invalid::Trailing => ErrorCode::INVALID_RECORD,
            Invalid::BadMagic { .. } | Invalid::BadLength { .. } | Invalid::BadCrc { .. } => ErrorCode::CORRUPT_MESSAGE,
            Invalid::UnknownCodec { .. } | Invalid::MissingCodec { .. } => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            Invalid::TooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
        }
    }
}

/// A rejected append, as reported to the producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    pub code: ErrorCode,
    pub message: String,
    /// The index and error of each invalid record, if individual records are at fault.
    pub record_errors: Vec<(i32, String)>,
}

impl Rejected {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Rejected {
        Rejected { code, message: message.into(), record_errors: Vec::new() }
    }
}

impl From<Invalid> for Rejected {
    fn from(invalid: Invalid) -> Rejected {
        Rejected::new(invalid.code(), invalid.to_string())
    }
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Rejected {}
