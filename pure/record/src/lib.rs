//! Kafka record batches (magic 2): headers, checksums, validation, compression, parsing and building.
//!
//! Independent of files, partitions and API versions. Used by the log, replicas, coordinators, metadata log and client.

// Some of the shared codec code is unused if a codec is disabled.
#![cfg_attr(not(all(feature = "gzip", feature = "lz4", feature = "zstd")), allow(dead_code))]

mod batches;
mod builder;
mod clean;
mod codec;
mod control;
mod copy;
mod decompress;
#[cfg(not(all(feature = "gzip", feature = "lz4", feature = "zstd")))]
mod disabled_codec;
mod error;
#[cfg(feature = "gzip")]
mod gzip;
mod header;
#[cfg(feature = "lz4")]
mod lz4;
mod record;
mod records;
mod scan;
mod snappy;
mod validate;
mod varint;
#[cfg(feature = "zstd")]
mod zstd;

#[cfg(not(feature = "gzip"))]
use disabled_codec as gzip;
#[cfg(not(feature = "lz4"))]
use disabled_codec as lz4;
#[cfg(not(feature = "zstd"))]
use disabled_codec as zstd;

pub use batches::Batches;
pub use builder::{Builder, Template, halve, with_producer};
pub use clean::{Cleaned, Cleaning, clean, empty_batch};
pub use codec::{compress, decompress};
pub use control::{ControlType, EndTransaction};
pub use copy::{copied_header, copied_producer, header_with_producer, is_copied_producer};
pub use decompress::release_buffers;
pub use error::{Invalid, Rejected};
pub use header::{
    Attributes, Codec, Crc32, Crc32c, HEADER_BYTES, Header, TimestampType, check_crc, crc_matches, crc32c,
};
pub use record::{Headers, Record};
pub use records::{Records, records, shared_records};
pub use scan::{first_at, largest_from, plain_bytes};
pub use validate::{Batch, Inspected, Rules, inspect, validate, validate_inspected};
