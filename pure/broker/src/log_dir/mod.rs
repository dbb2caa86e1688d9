//! The owner of the files in the root of a log directory. No other module reads or writes them.
//!
//! Every change to a stopped node's directories has three phases: a read-only [`Scan`], a pure plan of [`Step`]s, and
//! [`apply`]. Startup, `takeover`, `cluster recover`, `restore` and `kafka-storage` share this code. A running node
//! changes them only through [`Checkpoint`] jobs and [`mark_stopped`].
//!
//! # The files
//!
//! Kafka ignores the files with `vltava` in their name, and leaves them in place. So `last_run` detects that Kafka has
//! used the directory, and the state is then rebuilt from Kafka's checkpoints. Those are otherwise read only without a
//! state file.
//!
//! | File | Content |
//! |---|---|
//! | `meta.properties` | The cluster, node and directory ids |
//! | `.vltava_state` | The directory's identity, the boot id, and each replica's topic id, offsets and segment list |
//! | `*-offset-checkpoint` | The high watermarks, recovery points, log start offsets and cleaner offsets, for Kafka |
//! | `.kafka_cleanshutdown` | The broker epoch, between a clean shutdown and the next start |
//! | `.vltava_{topics,boot,directories,takeover,newcomer,replacing_voter}` | The state in formats 1 to 3, until the first state file |
//! | `.vltava_journal.{0,1}` | Appends that their segments may lack, until a clean shutdown. They belong to `log::journal` |
//! | `TOPIC-PARTITION/` | A replica; `log::names` lists its files |
//! | `TOPIC-PARTITION.ID-{future,delete,stray}/` | The copy of a move, a deleted replica and a stray one |
//!
//! In the metadata directory, which is the first one or `metadata.log.dir`, the state file also has the ids of all
//! directories and the node's progress in joining the quorum. These entries belong to other modules:
//!
//! | File | Content |
//! |---|---|
//! | `.lock` | Locked while a node uses the directory |
//! | `__cluster_metadata-0/`, `.vltava_catching_up`, `.vltava_reserve` | See the `quorum` crate |
//! | `bootstrap.checkpoint`, `.vltava_bootstrap.properties` | The initial metadata, from `kafka-storage format` |
//! | `.vltava_loopback` | Empty, in each directory. Without an address in its settings, the node listens on loopback |
//! | `.vltava_joined.properties` | The addresses through which the node joined a restored cluster |
//! | `.vltava_zookeeper_metadata`, also with `.old` | A copy of the metadata that reveals a restored ZooKeeper |

mod checkpoint;
mod entry;
mod kafka_checkpoints;
mod last_run;
mod markers;
pub(crate) mod offline;
mod properties;
pub(crate) mod replica_dirs;
mod scan;
mod shutdown_marker;
mod startup;
mod state;
mod step;

pub use checkpoint::Checkpoint;
pub use entry::CheckpointRow;
pub(crate) use entry::Freshness;
pub(crate) use last_run::{IsReplicated, LastRun};
pub use properties::MetaProperties;
pub(crate) use scan::{Overview, Scan, has_metadata_log};
pub use scan::{stored_damaged_replicas, stored_topic_ids};
pub(crate) use shutdown_marker::{Shutdown, mark_stopped};
pub(crate) use startup::{Owner, Refusal, Startup};
pub(crate) use state::{Header, Joining, Recovery, State};
pub(crate) use step::{Step, apply};

use log::journal::Journal;
use log::{Disk, DiskResult, DynDisk, ErrorKind};
use types::{Text, Uuid};

/// The index of the directory with the metadata log.
pub(crate) const METADATA_DIR: usize = 0;
/// A checkpoint of a million partitions with the longest names fits.
const FILE_BYTES_MAX: usize = 512 << 20;

/// A log directory that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    pub path: Text,
    pub reason: String,
}

/// A log directory of a running node, as startup left it.
pub(crate) struct Directory {
    /// Zero if this node has never been able to read the directory.
    pub id: Uuid,
    pub path: Text,
    /// Its entry in `log.dirs`, which may be relative or lead through a symbolic link.
    pub configured_path: Option<Text>,
    /// `None` if the directory was unusable at startup.
    pub disk: Option<DynDisk>,
    /// It has one if it has a `disk`.
    pub journal: Option<Journal>,
    pub header: Header,
    pub last_run: LastRun,
    /// False for a dedicated `metadata.log.dir`.
    pub takes_replicas: bool,
    /// It was empty at this start.
    pub is_new: bool,
    /// The last run had another directory at this path.
    pub is_replacement: bool,
}

impl Directory {
    pub fn is_cordoned(&self, settings: &metadata::config::Settings) -> bool {
        self.configured_path.iter().chain([&self.path]).any(|path| metadata::cordon::includes(settings, path))
    }
}

/// `None` if the file does not exist.
fn read(disk: &DynDisk, name: &str) -> DiskResult<Option<Vec<u8>>> {
    match disk.read_small(name, FILE_BYTES_MAX) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces a file durably, unless it already has these contents. That saves two fsyncs, and works on a full disk.
fn write(disk: &DynDisk, name: &str, bytes: &[u8]) -> DiskResult<()> {
    if read(disk, name)?.as_deref() == Some(bytes) { Ok(()) } else { disk.write_small(name, bytes, true) }
}

/// Removes a file durably, if it exists.
fn remove(disk: &DynDisk, name: &str) -> DiskResult<()> {
    if disk.exists(name) { disk.remove(name).and_then(|()| disk.sync_folder("")) } else { Ok(()) }
}
