//! The local replicas of one shard: loading, reads and writes, maintenance, moves and deletion.
//!
//! Must not depend on connections, requests or other nodes. It notifies other modules through [`Event`].

mod backpressure;
mod change_tracking;
mod checkpoint;
mod deletion;
mod directories;
mod directory_assignments;
mod directory_moves;
mod disk_space;
mod follower_sessions;
mod health;
mod interrupted_moves;
mod kafka_detection;
mod last_run;
mod loading;
pub(crate) mod log_config;
mod metadata_updates;
mod metrics;
mod partitions;
mod remote_storage;
mod retention_pause;
mod strays;
mod throttle;
mod txn_verification;

pub use directories::Missing;
pub(crate) use directories::{Directory, METADATA_DIR};
pub(crate) use directory_moves::FUTURE_DIR_SUFFIX;
pub(crate) use last_run::*;
pub(crate) use metadata_updates::stored_topic_id;
pub(crate) use strays::rename_to_stray;

use crate::context::Context;
use backpressure::Backpressure;
use change_tracking::Changes;
use checkpoint::{Checkpoints, Closing};
use directory_assignments::Assignments;
use directory_moves::Move;
use disk_space::DiskSpace;
use follower_sessions::FollowerSessions;
use health::Degraded;
use interrupted_moves::Found;
use metadata_updates::Unapplied;
use partitions::Partitions;
use remote_storage::RemoteStorage;
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use throttle::Throttles;
use txn_verification::TxnVerifications;
use types::{ErrorCode, Instant, NodeId, ProducerId, Text, TopicPartition};

pub(crate) struct Replicas {
    directories: Arc<Vec<Directory>>,
    /// The log directories that were missing at startup or have failed since.
    failed: BTreeSet<usize>,
    assignments: Assignments,
    /// Moves between log directories.
    moves: BTreeMap<TopicPartition, Move>,
    /// Future replicas from an earlier run, until their current replicas are open.
    futures: BTreeMap<TopicPartition, Found>,
    /// The requested log directories of partitions that are in the image but not hosted here yet.
    preferred: BTreeMap<TopicPartition, usize>,
    partitions: Partitions,
    verifications: TxnVerifications,
    changes: Changes,
    pub follower_sessions: FollowerSessions,
    degraded: Degraded,
    /// Leaders whose ISR needs a check, usually because a follower fetched.
    followed: BTreeSet<TopicPartition>,
    throttles: Throttles,
    space: DiskSpace,
    /// Stray replicas, by log directory and name.
    strays: BTreeSet<(usize, String)>,
    /// The first image has arrived. Until then no partition is known, and a checkpoint would erase the last run's.
    has_image: bool,
    /// The partitions of the first image are being opened.
    is_opening: bool,
    /// The number of logs that are being opened.
    opening: usize,
    /// The disk rejected a write and has not accepted one since.
    refusing_writes: bool,
    /// Offline partitions whose failure has been logged.
    offline: BTreeSet<TopicPartition>,
    /// Partitions that could not be recovered.
    unrecovered: BTreeSet<TopicPartition>,
    /// All logs found at startup are recovered.
    recovered: bool,
    /// Shard 0 knows that the next start need not assume a power loss for this shard's replicas.
    has_reported_recovery: bool,
    /// On shard 0: the number of shards that have finished recovery.
    recovered_shards: u16,
    /// Partitions that failed to open because the disk was full.
    reopen: BTreeSet<TopicPartition>,
    /// The directories of dropped partitions that jobs still refer to.
    deleting: BTreeMap<TopicPartition, Found>,
    /// Partitions whose directory name is still in use, and since when they have waited.
    unnamed: BTreeMap<TopicPartition, Instant>,
    /// When the last early checkpoint was or is due. It covers all changes before then.
    checkpoint_due: Option<Instant>,
    checkpoints: Checkpoints,
    closing: Closing,
    backpressure: Backpressure,
    unapplied: Unapplied,
    /// `None` without a bucket.
    remote: Option<Box<RemoteStorage>>,
    /// The waiters of reads that need a download.
    remote_waiters: BTreeSet<(TopicPartition, u64)>,
    events: Vec<Event>,
}

/// A change that other modules must react to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The partition now follows this leader, or none.
    Follows { partition: TopicPartition, leader: Option<NodeId> },
    /// A follower may fetch again: it has synced what it must acknowledge, or its disk is no longer congested.
    MayFetch(TopicPartition),
    /// This shard gained or lost the leadership of an internal topic's partition.
    Coordinates { partition: TopicPartition, leads: bool },
    /// A marker ended a producer's transaction in a partition of `__consumer_offsets`.
    Marked { partition: TopicPartition, producer: ProducerId, commit: bool },
    /// A waiter of another module has fired.
    Fired { waiter: u64, code: ErrorCode },
    /// A log directory went offline.
    DirectoryFailed,
}

impl Replicas {
    pub fn new(context: &Context, directories: Arc<Vec<Directory>>, storage: Option<Arc<remote::Storage>>) -> Replicas {
        let missing = (0..).zip(&*directories).filter(|(_, known)| known.disk.is_none());
        Replicas {
            failed: missing.map(|(at, _)| at).collect(),
            directories,
            assignments: Assignments::default(),
            moves: BTreeMap::new(),
            futures: BTreeMap::new(),
            preferred: BTreeMap::new(),
            partitions: Partitions::default(),
            verifications: TxnVerifications::default(),
            changes: Changes::default(),
            follower_sessions: FollowerSessions::default(),
            degraded: Degraded::default(),
            followed: BTreeSet::new(),
            throttles: Throttles::default(),
            space: DiskSpace::default(),
            strays: BTreeSet::new(),
            has_image: false,
            is_opening: false,
            opening: 0,
            refusing_writes: false,
            offline: BTreeSet::new(),
            unrecovered: BTreeSet::new(),
            recovered: false,
            has_reported_recovery: false,
            recovered_shards: 0,
            reopen: BTreeSet::new(),
            deleting: BTreeMap::new(),
            unnamed: BTreeMap::new(),
            checkpoint_due: None,
            checkpoints: Checkpoints::default(),
            closing: Closing::default(),
            backpressure: Backpressure::default(),
            unapplied: Unapplied::default(),
            remote: storage.map(|storage| Box::new(RemoteStorage::new(context, storage))),
            remote_waiters: BTreeSet::new(),
            events: Vec::new(),
        }
    }

    /// The replica in any role, if its log is open.
    pub fn get(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.partitions.replica(partition)
    }

    /// The replica, if this shard leads the partition and its log is open.
    pub fn leader(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.partitions.leader(partition)
    }

    /// The leaders whose ISR may change by time alone. A quiescent partition's cannot.
    pub fn active_leaders(&self) -> Vec<TopicPartition> {
        let leaders = self.partitions.active_replicas().filter(|(_, replica)| replica.is_leader());
        leaders.map(|(partition, _)| partition).collect()
    }

    /// As `active_leaders`, for the periodic check. If there are too many, maintenance passes them to `take_followed`.
    pub fn leaders_to_check(&self) -> Vec<TopicPartition> {
        if self.partitions.schedule.exceeds_check_limit() { Vec::new() } else { self.active_leaders() }
    }

    /// As `get`, with the current activity of the followers' fetch sessions.
    pub fn for_isr_check(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        let replica = self.partitions.replica(partition)?;
        replica.note_sessions(|session| self.follower_sessions.polled_at(session));
        Some(replica)
    }

    /// Takes the leaders whose ISR needs a check.
    pub fn take_followed(&mut self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.followed)
    }

    /// Whether all logs found at startup are recovered.
    pub fn has_recovered(&self) -> bool {
        self.recovered
    }

    /// The paths of the log directories, in index order.
    pub fn paths(&self) -> impl ExactSizeIterator<Item = &Text> {
        self.directories.iter().map(|directory| &directory.path)
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }
}
