//! One partition's log: segments, indexes, producer state, leader epochs, recovery, retention and compaction, over
//! `Disk`. Knows nothing of replicas, requests or connections.

mod arrivals;
pub mod checkpoint;
mod cleaner;
mod compat;
mod config;
mod discard;
mod disk;
mod epochs;
mod error;
mod job;
pub mod kafka;
mod log;
mod maintenance;
mod names;
mod producers;
mod read;
mod recovery;
mod remote;
pub mod repair;
mod segment;
mod state;
mod write;

pub use arrivals::{Arrival, Arrivals};
pub use cleaner::{CleanJob, CleanMemory, CleanProgress, Cleaned, Compaction};
#[expect(deprecated, reason = "it stays exported for existing callers")]
pub use compat::DELETED_FOLDER;
pub use config::{Cleanup, Config, RemoteConfig};
pub use discard::{Discard, Reason, Resume, Span};
pub use disk::dyn_disk::{DynDisk, DynFile};
pub use disk::memory::{Counts, Fault, MemoryDisk, MemoryFile, Operation};
pub use disk::{Disk, DiskError, DiskFile, DiskResult, ErrorKind, Open, Space};
pub use epochs::KnownEpochs;
pub use error::Error;
pub use job::{Job, JobDone, RemoveJob};
pub use log::{Identity, Log};
pub use names::DELETED_DIRECTORY_SUFFIX;
pub use producers::{Admission, Producer};
pub use read::timestamps::Dated;
pub use read::unread::{Unread, first_unread};
pub use read::{FileRange, Range};
pub use recovery::summary::{Evidence, Summary};
pub use recovery::verify::VerifyJob;
pub use recovery::{Recovery, Report, Trust};
pub use remote::chunk::{Chunk, ChunkWriter};
pub use remote::export::{ChunkSummary, Export, Exported, ProducerReplay, fingerprint};
pub use remote::has_remote_records;
pub use remote::recall::Recall;
pub use segment::legacy::has_legacy_messages;
pub use segment::list::SegmentList;
pub use segment::txn_index::AbortedRange;
pub use state::Generation;
pub use write::append::{Appended, Origin};
pub use write::sync::{SyncJob, Synced};
