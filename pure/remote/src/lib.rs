//! Remote storage: what is uploaded to a bucket, how it is described there, and how it is read back, over
//! `trait Bucket`.
//!
//! Objects are immutable and never share a name, so a bucket needs no conditional writes. Every request runs in a
//! `Job`. `writer` explains why the protocol is safe, `keys` lists the objects, and `document` has the format of the
//! text ones.
//!
//! Memory does not grow with the history: manifests list old segments in pages, and each shard keeps pages and indexes
//! in a cache of 4 MiB.

mod audit;
mod backoff;
mod bucket;
mod cache;
pub mod cluster;
mod context;
mod coverage;
mod document;
mod index;
mod inventory;
mod job;
mod keys;
mod manager;
mod manifest;
mod memory;
pub mod offline;
mod offload;
mod parallel;
mod partition;
mod progress;
mod reader;
mod recall;
pub mod rehearsal;
mod retention;
mod salvage;
mod storage;
mod trailer;
pub mod versions;
mod view;
mod writer;

#[cfg(test)]
mod tests;

pub use bucket::{Bucket, Error, ErrorKind, Result};
pub use context::{Problem, ProblemKind};
pub use index::Index;
pub use inventory::{Backlog, Inventory, Uploaded};
pub use job::{Done, Job, JobClass};
pub use keys::{ManifestId, ObjectId, PartitionKeys, Term};
pub use manager::{Manager, PartitionStatus};
pub use manifest::{Extent, Manifest, Retention, Retired, Rewind};
pub use memory::MemoryBucket;
pub use parallel::Parallel;
pub use partition::{Needs, Role};
pub use progress::Progress;
pub use reader::Wait;
pub use salvage::Salvage;
pub use storage::{Layout, Storage, Tuning};
pub use view::View;

/// Zero for a time in the future.
#[must_use]
pub fn age_ms(now: types::Timestamp, at: types::Timestamp) -> u64 {
    u64::try_from(now.0.saturating_sub(at.0)).unwrap_or(0)
}
