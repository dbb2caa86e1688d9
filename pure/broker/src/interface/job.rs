//! Jobs: slow or blocking disk work that a shard hands to another thread, and their results. `jobs` runs them.

use crate::interface::backup::{BackedUp, BackupJob};
use crate::interface::operation::ReplyTo;
use crate::interface::repair::{RepairDone, RepairJob};
use crate::interface::schemas;
use crate::log_dir::Checkpoint;
use bytes::Bytes;
use log::epoch_history::SyncHistories;
use log::journal::{Commit, Committed, Journal, Retire};
use log::{
    CleanProgress, Compaction, DiskError, DynDisk, DynFile, Evidence, FileRange, Log, Recovery, Report, SyncJob, Synced,
};
use metadata::balancer::{Plan, Situation};
use metadata::{Delta, Image};
use quorum::{SnapshotWriter, WrittenSnapshot};
use types::memory::Pool;
use types::{Offset, TopicPartition};

/// The buffers of a job that reads through a segment: a window, and a batch or an aligned copy of the window.
pub(crate) const SCAN_BYTES: usize = 2 << 20;

/// A job, to be run on another thread or by the simulator.
pub enum Job {
    /// Opens a partition's log.
    Recover(Box<Recover>),
    /// Syncs, removals and compactions of a partition's log.
    Log(log::Job),
    /// Makes the appends of several logs durable in their directory's journal.
    Commit(Commit),
    /// Syncs segments, so that the journal can drop their entries.
    Retire(Retire),
    /// Makes the new epoch histories of several logs durable.
    SyncHistories(SyncHistories),
    /// Continues a throttled compaction.
    Compact(CompactionStep),
    /// Loads ranges into the page cache, and verifies those that may have come from the disk.
    Warm(Vec<FileRange>),
    /// Reads ranges into memory, for a loading coordinator.
    Read(Vec<FileRange>),
    /// Removes the directory of a deleted partition.
    RemoveFolder { disk: DynDisk, path: String },
    /// Replaces a log with its future log.
    Swap(Box<Swap>),
    /// Writes the checkpoint files of a log directory.
    Checkpoint(Checkpoint),
    /// Writes a snapshot of the metadata.
    Snapshot(Box<(SnapshotWriter, Image)>),
    /// Builds the metadata image from a snapshot.
    LoadSnapshot(Box<SnapshotLoad>),
    /// A request to the bucket for a partition.
    Remote(remote::Job),
    /// Uploads the metadata, and deletes the objects of deleted topics.
    Backup(Box<BackupJob>),
    /// Scrubs or repairs a partition's log, or reads it for another broker's repair.
    Repair(Box<RepairJob>),
    /// Plans the moves of healing, balancing and decommissioning.
    Plan(Box<Situation>),
    /// Takes a snapshot of the schema registry.
    RefreshSchemas(schemas::Refresh),
}

/// A compaction, and how much it may read and write now.
pub struct CompactionStep {
    pub(crate) compaction: Box<Compaction>,
    pub(crate) bytes_max: u64,
}

/// The recovery of a log, with what its log directory knows about it.
pub struct Recover {
    pub(crate) recovery: Recovery,
    pub(crate) journal: Option<Journal>,
    pub(crate) evidence: Evidence,
    pub(crate) segments: log::SegmentList,
    pub(crate) leader_epoch: Option<types::LeaderEpoch>,
    /// See [`Recovery::run_despite_damage`].
    pub(crate) serves_damaged: bool,
}

impl std::ops::Deref for Recover {
    type Target = Recovery;

    fn deref(&self) -> &Recovery {
        &self.recovery
    }
}

/// Syncs the future log and renames both directories.
pub struct Swap {
    pub(crate) sync: SyncJob,
    pub(crate) from: DynDisk,
    pub(crate) to: DynDisk,
    pub(crate) future: String,
    pub(crate) dir_name: String,
    /// The name of the current directory while it awaits deletion.
    pub(crate) deleted_name: String,
}

/// The move that a swap belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Swapping {
    pub partition: TopicPartition,
    pub id: u64,
    pub from: usize,
    pub to: usize,
    pub dir_name: String,
    pub future: String,
    pub deleted_name: String,
}

/// The records of a metadata snapshot, from which a job builds the image.
pub struct SnapshotLoad {
    pub(crate) end_offset: Offset,
    pub(crate) records: Vec<Bytes>,
    /// The image that the snapshot replaces.
    pub(crate) previous: Image,
}

pub struct LoadedSnapshot {
    pub(crate) end_offset: Offset,
    pub(crate) image: Image,
    /// A running broker has most of the state, so only the difference is published.
    pub(crate) delta: Delta,
}

/// Jobs of different classes must not wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobClass {
    /// Requests may wait for it.
    Foreground,
    /// A commit. All shards share one thread for each log directory, which runs those that wait with [`Job::run_together`].
    Commit,
    /// It may take long.
    Background,
    /// Truncations, deletions and shutdown rely on it being prompt.
    Checkpoint,
    /// It waits for the bucket. Its threads are shared by all shards, which bounds the memory of transfers.
    Remote(remote::JobClass),
    /// It waits for the schema registry, which may itself wait for other jobs.
    Schemas,
}

/// What a job accesses first, which identifies its log directory.
pub enum JobTarget<'a> {
    Disk(&'a DynDisk),
    File(&'a DynFile),
}

/// The outcome of a job.
pub enum JobDone {
    Recovered(Result<Box<(Log, Report)>, log::Error>),
    Log(log::JobDone),
    Committed(Committed),
    Retired(Result<(), DiskError>),
    HistoriesSynced(Vec<Result<(), DiskError>>),
    /// With the bytes that the step has read and written.
    Compacted((CleanProgress, u64)),
    Warmed(Vec<log::Loaded>),
    Read(Result<Bytes, DiskError>),
    Removed(Result<(), DiskError>),
    Swapped(Result<Synced, DiskError>),
    Checkpointed(Vec<DiskError>),
    Snapshot(WrittenSnapshot),
    SnapshotLoaded(Result<Box<LoadedSnapshot>, String>),
    Remote(Box<remote::Done>),
    BackedUp(remote::Result<BackedUp>),
    Repair(Box<RepairDone>),
    Planned(Box<Plan>),
    SchemasRefreshed(Result<schemas::Snapshot, String>),
}

/// The owner of a running job.
#[derive(Debug)]
pub(crate) enum JobFor {
    Partition(TopicPartition),
    MetadataLog,
    Warm {
        waiter: u64,
    },
    /// For the coordinator of a partition of this internal topic.
    Load {
        topic: &'static str,
        partition: TopicPartition,
    },
    /// For a replica that moves to another directory.
    Move {
        partition: TopicPartition,
        id: u64,
    },
    Swap(Box<Swapping>),
    Checkpoint {
        directory: usize,
    },
    Journal {
        directory: usize,
    },
    Histories {
        directory: usize,
    },
    Remote {
        writes_to: Option<TopicPartition>,
    },
    Backup,
    Scrub(TopicPartition),
    Repair {
        partition: TopicPartition,
        id: u64,
    },
    Salvage(ReplyTo),
    /// For the stray replica that is being checked.
    Stray,
    /// For the balancer of this controller epoch.
    Plan(types::LeaderEpoch),
    Schemas,
    Nobody,
}

impl JobFor {
    /// The partition whose files the job uses.
    pub fn partition(&self) -> Option<TopicPartition> {
        match self {
            JobFor::Partition(partition) | JobFor::Repair { partition, .. } => Some(*partition),
            JobFor::Swap(swap) => Some(swap.partition),
            JobFor::Remote { writes_to } => *writes_to,
            _ => None,
        }
    }
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::fmt::Debug for JobDone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            JobDone::Recovered(_) => "recovered",
            JobDone::Log(_) => "log",
            JobDone::Committed(_) => "committed",
            JobDone::Retired(_) => "retired",
            JobDone::HistoriesSynced(_) => "histories synced",
            JobDone::Compacted(_) => "compacted",
            JobDone::Warmed(_) => "warmed",
            JobDone::Read(_) => "read",
            JobDone::Removed(_) => "removed",
            JobDone::Swapped(_) => "swapped",
            JobDone::Checkpointed(_) => "checkpointed",
            JobDone::Snapshot(_) => "snapshot",
            JobDone::SnapshotLoaded(_) => "snapshot loaded",
            JobDone::Remote(_) => "remote",
            JobDone::BackedUp(_) => "backed up",
            JobDone::Repair(_) => "repair",
            JobDone::Planned(_) => "planned",
            JobDone::SchemasRefreshed(_) => "schemas refreshed",
        })
    }
}

impl Job {
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Job::Recover(_) => "recover",
            Job::Log(job) => job.name(),
            Job::Commit(_) => "commit",
            Job::Retire(_) => "retire",
            Job::SyncHistories(_) => "sync histories",
            Job::Compact(_) => "compact",
            Job::Warm(_) => "warm",
            Job::Read(_) => "read",
            Job::RemoveFolder { .. } => "remove folder",
            Job::Swap(_) => "swap",
            Job::Checkpoint(_) => "checkpoint",
            Job::Snapshot(_) => "snapshot",
            Job::LoadSnapshot(_) => "load snapshot",
            Job::Remote(_) => "remote",
            Job::Backup(_) => "backup",
            Job::Repair(_) => "repair",
            Job::Plan(_) => "plan",
            Job::RefreshSchemas(_) => "refresh schemas",
        }
    }

    /// What it should lease from its start until its result is handled. `None` if that is little, or is leased already.
    #[must_use]
    pub fn memory(&self) -> Option<(Pool, usize)> {
        match self {
            Job::Recover(_) | Job::Log(log::Job::Verify(_)) => Some((Pool::Storage, SCAN_BYTES)),
            Job::Read(ranges) => Some((Pool::Storage, ranges.iter().map(|range| range.length as usize).sum())),
            // It holds one batch at a time, and a damaged length can make the first as long as its segment.
            Job::Warm(ranges) => {
                let largest = ranges.iter().map(|range| range.first_length as usize).max();
                largest.filter(|bytes| *bytes > SCAN_BYTES).map(|bytes| (Pool::Storage, bytes))
            }
            Job::Repair(job) => Some(job.memory()),
            Job::Remote(job) => Some((Pool::Bucket, job.memory_bytes())),
            Job::Log(log::Job::Sync(_) | log::Job::Remove(_) | log::Job::Clean(_))
            | Job::Commit(_)
            | Job::Retire(_)
            | Job::SyncHistories(_)
            | Job::Compact(_)
            | Job::RemoveFolder { .. }
            | Job::Swap(_)
            | Job::Checkpoint(_)
            | Job::Snapshot(_)
            | Job::LoadSnapshot(_)
            | Job::Backup(_)
            | Job::Plan(_)
            | Job::RefreshSchemas(_) => None,
        }
    }

    #[must_use]
    pub fn class(&self) -> JobClass {
        match self {
            Job::Log(log::Job::Clean(_) | log::Job::Verify(_))
            | Job::Compact(_)
            | Job::RemoveFolder { .. }
            | Job::Snapshot(_)
            | Job::Plan(_) => JobClass::Background,
            Job::Repair(job) => job.class(),
            Job::Commit(_) => JobClass::Commit,
            Job::Checkpoint(_) => JobClass::Checkpoint,
            Job::RefreshSchemas(_) => JobClass::Schemas,
            Job::Remote(job) => JobClass::Remote(job.class),
            Job::Backup(_) => JobClass::Remote(remote::JobClass::Backup),
            Job::Log(log::Job::Sync(_) | log::Job::Remove(_))
            | Job::Retire(_)
            | Job::SyncHistories(_)
            | Job::Recover(_)
            | Job::LoadSnapshot(_)
            | Job::Warm(_)
            | Job::Read(_)
            | Job::Swap(_) => JobClass::Foreground,
        }
    }

    /// `None` if the job uses no log directory.
    #[must_use]
    pub fn target(&self) -> Option<JobTarget<'_>> {
        let disk = match self {
            Job::Warm(ranges) | Job::Read(ranges) => return ranges.first().map(|range| JobTarget::File(&range.file)),
            Job::RemoveFolder { disk, .. } => disk,
            Job::Remote(_) | Job::Backup(_) | Job::Plan(_) | Job::LoadSnapshot(_) | Job::RefreshSchemas(_) => {
                return None;
            }
            Job::Recover(recovery) => &recovery.disk,
            Job::Log(job) => job.disk(),
            Job::Commit(job) => job.disk(),
            Job::Retire(job) => job.disk(),
            Job::SyncHistories(job) => &job.disk,
            Job::Compact(step) => step.compaction.disk(),
            Job::Repair(job) => job.disk()?,
            Job::Swap(swap) => &swap.to,
            Job::Checkpoint(checkpoint) => &checkpoint.disk,
            Job::Snapshot(snapshot) => snapshot.0.disk(),
        };
        Some(JobTarget::Disk(disk))
    }
}
