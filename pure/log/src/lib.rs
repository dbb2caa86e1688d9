//! One partition's log: segments, indexes, producer state, leader epochs, recovery, retention and compaction, over
//! `Disk`. Knows nothing of replicas, requests or connections.
//!
//! A module imports only from those that precede it in this table, and from the module that defines an item. The exports below
//! are for other crates and tests.
//!
//! | Layer | Modules |
//! |---|---|
//! | Basic types | `names`, `on_demand`, `disk`, `error`, `checkpoint`, `config`, `digest`, `epochs`, `range` |
//! | Files and their formats | `journal`, `epoch_history/file`, `producers`, `segment`, `chunk`, `kafka` |
//! | The state of a log | `state`, `log` |
//! | Operations, mostly as methods of `Log` | `read`, `arrivals`, `epoch_history`, `discard`, `write`, `remote`, `verify`, `cleaner` |
//! | Background work | `job`, `maintenance` |
//! | Opening a log | `recovery`, `repair` |

mod arrivals;
pub mod checkpoint;
mod chunk;
mod cleaner;
mod config;
mod digest;
mod discard;
mod disk;
pub mod epoch_history;
mod epochs;
mod error;
mod job;
pub mod journal;
pub mod kafka;
mod log;
mod maintenance;
mod names;
mod on_demand;
mod producers;
mod range;
mod read;
mod recovery;
mod remote;
pub mod repair;
mod segment;
mod state;
mod verify;
mod write;

pub use chunk::{Chunk, ChunkWriter};
pub use cleaner::CleanJob;
pub use cleaner::memory::CleanMemory;
pub use cleaner::passes::{CleanProgress, Compaction};
pub use config::{Cleanup, Config, Origin, RemoteConfig};
pub use digest::fingerprint;
pub use discard::resume::Resume;
pub use discard::{Reason, Span};
pub use disk::dyn_disk::{DynDisk, DynFile};
pub use disk::memory::{Counts, Fault, MemoryDisk, MemoryFile, Operation};
pub use disk::{Disk, DiskError, DiskFile, DiskResult, ErrorKind, Open, Space};
pub use epochs::KnownEpochs;
pub use error::{Error, FilePath};
pub use job::{Job, JobDone, RemoveJob};
pub use log::{Identity, Log, Report};
pub use names::DELETED_DIRECTORY_SUFFIX;
pub use producers::{Admission, Producer};
pub use range::{Dated, Expected, FileRange, Range};
pub use read::load::Loaded;
pub use read::unread::{Unread, first_unread};
pub use recovery::summary::{Evidence, Summary};
pub use recovery::{Recovery, Trust};
pub use remote::export::{ChunkSummary, Export, Exported, ProducerReplay};
pub use remote::has_remote_records;
pub use remote::recall::Recall;
pub use segment::legacy::has_legacy_messages;
pub use segment::list::SegmentList;
pub use segment::txn_index::AbortedRange;
pub use state::arrivals::{Arrival, Arrivals};
pub use state::cleaning::Cleaned;
pub use state::durability::Generation;
pub use state::gate::Discard;
pub use verify::VerifyJob;
pub use write::append::Appended;
pub use write::journaling::Receipt;
pub use write::sync::{SyncJob, Synced};
