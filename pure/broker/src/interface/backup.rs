//! The input and result of the backup job, and the reports of uploads that it is based on.

use metadata::Image;
use metadata::backup_history::BackupId;
use remote::{Backlog, Inventory, Progress};
use std::sync::Arc;
use types::{LeaderEpoch, NodeId, Text, Timestamp, TopicPartition};

#[derive(Clone, Debug)]
pub struct UploadReport {
    pub broker: NodeId,
    /// The broker's clock, from which the ages count.
    pub wall: Timestamp,
    pub partitions: Vec<PartitionUploads>,
}

#[derive(Clone, Copy, Debug)]
pub struct PartitionUploads {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// False if the topic's configuration excludes it.
    pub is_uploaded: bool,
    pub progress: Progress,
    pub backlog: Option<Backlog>,
}

#[derive(Clone, Debug, Default)]
pub struct ShardUploads {
    pub partitions: Vec<PartitionUploads>,
    /// A shutdown should wait.
    pub is_flushing: bool,
}

pub struct BackupJob {
    pub(crate) storage: Arc<remote::Storage>,
    pub(crate) cluster_id: Text,
    pub(crate) image: Arc<Image>,
    /// `None` on a node that only checks that it has the cluster's bucket.
    pub(crate) task: Option<BackupTask>,
}

pub(crate) struct BackupTask {
    pub writer: i64,
    pub now: Timestamp,
    /// The same time by the slowest broker.
    pub slowest_clock: Timestamp,
    pub inventory: Inventory,
    pub deletes_topics: bool,
    pub grace_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum BackedUp {
    /// The bucket is the cluster's.
    Checked,
    /// The metadata does not name this writer yet, or the newest backup is not this cluster's. Nothing was written or deleted.
    Unclaimed { writer: i64, newest: Option<BackupId> },
    Done {
        offset: i64,
        /// Higher than `offset` if another controller or cluster is ahead. Nothing was deleted then.
        newest_offset: i64,
        complete_at: Option<Timestamp>,
        /// The earliest deletion of a topic whose objects stay for the grace period.
        oldest_deletion: Option<Timestamp>,
    },
}

/// What the controller publishes about its backups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupStatus {
    Written {
        offset: i64,
    },
    /// At least twice in a row.
    Failing,
}
