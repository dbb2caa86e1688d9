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
mod strays;
mod throttle;
mod txn_verification;

pub use directories::Missing;
pub(crate) use directories::{Directory, METADATA_DIR};
pub(crate) use directory_moves::FUTURE_FOLDER;
pub(crate) use last_run::*;
pub(crate) use metadata_updates::topic_of_folder;
pub(crate) use strays::put_aside;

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
    /// Those whose disk was not there at the start, or has failed since.
    failed: BTreeSet<usize>,
    assignments: Assignments,
    /// Replicas on their way to another directory.
    moves: BTreeMap<TopicPartition, Move>,
    /// What an earlier run left of such, until its replica is open.
    futures: BTreeMap<TopicPartition, Found>,
    /// Where replicas are to be made that are not here yet; partitions that are in the image.
    preferred: BTreeMap<TopicPartition, usize>,
    partitions: Partitions,
    verifications: TxnVerifications,
    changes: Changes,
    pub follower_sessions: FollowerSessions,
    degraded: Degraded,
    /// Led partitions whose followers were heard of.
    followed: BTreeSet<TopicPartition>,
    throttles: Throttles,
    space: DiskSpace,
    /// Stray replicas, by log directory and name.
    strays: BTreeSet<(usize, String)>,
    /// The first image has arrived. Until then no partition is known, and a checkpoint would erase the last run's.
    has_image: bool,
    /// The partitions of the first image are being opened.
    is_opening: bool,
    /// Logs that are being opened.
    opening: usize,
    /// The disk has refused a write and has not taken one since.
    refusing_writes: bool,
    /// Partitions whose going offline has been told.
    offline: BTreeSet<TopicPartition>,
    /// Partitions that could not be recovered.
    unrecovered: BTreeSet<TopicPartition>,
    /// All that was found at the start has been recovered.
    recovered: bool,
    /// Shard 0 knows that the next start need not assume a power loss for this shard's replicas.
    has_reported_recovery: bool,
    /// On shard 0: how many shards have recovered all of theirs.
    recovered_shards: u16,
    /// Partitions that a full disk kept from being opened.
    reopen: BTreeSet<TopicPartition>,
    /// Folders of partitions that are gone, which jobs still name.
    deleting: BTreeMap<TopicPartition, Found>,
    /// Partitions whose folder's name another still has, and since when they wait for it.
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
    /// It follows this leader from now on, or nobody.
    Follows { partition: TopicPartition, leader: Option<NodeId> },
    /// A follower may fetch again: it has synced what it must acknowledge, or its disk is no longer congested.
    MayFetch(TopicPartition),
    /// This shard leads a partition of coordinators' records now, or no longer.
    Coordinates { partition: TopicPartition, leads: bool },
    /// A marker ended the transaction of a producer in a partition of groups' offsets.
    Marked { partition: TopicPartition, producer: ProducerId, commit: bool },
    /// A waiter that is none of these replicas' own has fired.
    Fired { waiter: u64, code: ErrorCode },
    /// The disk of a log directory cannot be used any more.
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

    /// The replica, whatever its role, where its log is open.
    pub fn get(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.partitions.replica(partition)
    }

    /// The replica, where this shard leads the partition and its log is open.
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

    /// Led partitions whose followers were heard of since this was asked last.
    pub fn take_followed(&mut self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.followed)
    }

    /// All that was found at the start has been recovered.
    pub fn has_recovered(&self) -> bool {
        self.recovered
    }

    /// Where the log directories are, by their numbers.
    pub fn paths(&self) -> impl ExactSizeIterator<Item = &Text> {
        self.directories.iter().map(|directory| &directory.path)
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// What happened since this was asked last.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }
}
