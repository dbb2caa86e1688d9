//! A shard's view of the log directories (JBOD; KIP-112, KIP-858).
//!
//! The first directory holds the metadata log, and the node cannot run without it. Directory indexes are the same on
//! all shards; each shard keeps its own set of failed ones.
//!
//! When another directory fails, its replicas go offline, and the next heartbeat moves their leadership. A single
//! replica that fails is reported as being in no directory, with the same effect. While a directory is missing at
//! startup, no replica that might be in it is created again.

use crate::context::Context;
use crate::interface::metrics::{DirectoryMetrics, HealthIssue};
use crate::log_dir::{CheckpointRow, Directory, replica_dirs};
use log::{Disk, DiskError, DiskResult, DynDisk, ErrorKind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Text, TopicId, TopicPartition, Uuid};

pub(crate) struct Directories {
    all: Arc<Vec<Directory>>,
    /// Those that were unusable at startup or have failed since.
    failed: BTreeSet<usize>,
    /// The requested directories of partitions that are in the image but not hosted here yet.
    pub(super) preferred: BTreeMap<TopicPartition, usize>,
}

impl std::ops::Index<usize> for Directories {
    type Output = Directory;

    fn index(&self, directory: usize) -> &Directory {
        &self.all[directory]
    }
}

impl Directories {
    pub(super) fn new(all: Arc<Vec<Directory>>) -> Directories {
        let failed = (0..all.len()).filter(|at| all[*at].disk.is_none()).collect();
        Directories { all, failed, preferred: BTreeMap::new() }
    }

    /// In index order, offline ones included.
    pub fn iter(&self) -> std::slice::Iter<'_, Directory> {
        self.all.iter()
    }

    pub fn disk(&self, directory: usize) -> &DynDisk {
        self.all[directory].disk.as_ref().expect("replicas are opened only in directories that were usable")
    }

    pub fn is_online(&self, directory: usize) -> bool {
        !self.failed.contains(&directory)
    }

    pub(super) fn online(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.all.len()).filter(|directory| self.is_online(*directory))
    }

    /// The online directories that no longer respond. Appends to the open files of a removed or unmounted directory
    /// succeed, so they never reveal that it is gone.
    pub fn probe(&self) -> Vec<(usize, DiskError)> {
        let errors = self.online().filter_map(|directory| Some((directory, self.disk(directory).space().err()?)));
        errors.filter(|(_, error)| error.kind == ErrorKind::Failed).collect()
    }

    pub(super) fn first_offline(&self) -> Option<usize> {
        self.failed.first().copied()
    }

    /// Returns false if it was offline already.
    pub(super) fn fail(&mut self, directory: usize) -> bool {
        self.failed.insert(directory)
    }

    /// The ids of the offline directories, for the controller.
    pub fn failed_ids(&self) -> Vec<Uuid> {
        self.failed.iter().map(|directory| self.all[*directory].id).filter(|id| !id.is_zero()).collect()
    }

    pub(super) fn by_id(&self, id: Uuid) -> Option<usize> {
        self.all.iter().position(|directory| !id.is_zero() && directory.id == id)
    }

    pub(super) fn is_congested(&self, directory: usize) -> bool {
        self.is_online(directory) && self.disk(directory).is_congested()
    }

    pub(super) fn topic_id(&self, directory: usize, name: &str) -> DiskResult<Option<TopicId>> {
        replica_dirs::topic_id(self.disk(directory), name)
    }

    /// The offsets that the last run checkpointed in a directory, or zeros.
    pub(super) fn last_row(&self, directory: usize, topic: &Text, partition: TopicPartition) -> CheckpointRow {
        let stored = self.all[directory].last_run.row(directory, topic, partition);
        stored.unwrap_or_else(|| CheckpointRow::empty(directory, topic.clone(), partition))
    }

    /// The rows that the last run checkpointed for a partition in the online directories.
    pub(super) fn last_rows<'a>(
        &'a self,
        topic: &'a Text,
        partition: TopicPartition,
    ) -> impl Iterator<Item = CheckpointRow> + 'a {
        self.online().filter_map(move |at| self.all[at].last_run.row(at, topic, partition))
    }

    /// As `last_row`, for a replica that the operator may have moved here from another directory.
    pub(super) fn row_of_replica(
        &self,
        directory: usize,
        topic: &Text,
        partition: TopicPartition,
    ) -> Option<CheckpointRow> {
        if let Some(own) = self.all[directory].last_run.row(directory, topic, partition) {
            return Some(own);
        }
        let other = self.last_rows(topic, partition).max_by_key(|row| (row.is_final(), row.log_start_offset))?;
        if other.is_final() {
            return Some(CheckpointRow { directory, ..other });
        }
        // It may describe a copy that was deleted since.
        let empty = CheckpointRow::empty(directory, other.topic, partition);
        Some(CheckpointRow { log_start_offset: other.log_start_offset, ..empty })
    }

    pub fn metrics(&self) -> Vec<DirectoryMetrics> {
        let metrics = |(at, directory): (usize, &Directory)| {
            let space = directory.disk.as_ref().and_then(|disk| disk.space().ok()).unwrap_or_default();
            let (total_bytes, usable_bytes) = (space.total_bytes, space.usable_bytes);
            DirectoryMetrics { path: directory.path.clone(), failed: !self.is_online(at), total_bytes, usable_bytes }
        };
        self.all.iter().enumerate().map(metrics).collect()
    }

    pub(super) fn health_issues(&self) -> impl Iterator<Item = HealthIssue> {
        self.failed.iter().map(|at| {
            let path = &self.all[*at].path;
            let text = format!("log directory {path} is offline; repair or replace its disk, then restart the broker");
            HealthIssue::hinders("failed_directory", text)
        })
    }
}

/// The directory that the metadata assigns this node's replica to. Zero if unassigned.
pub(super) fn assigned(context: &Context, partition: TopicPartition) -> Uuid {
    let directory = context.image.partition(partition).and_then(|state| state.directory(context.node.id));
    directory.filter(|directory| !context.image.is_unassigned(*directory)).unwrap_or(Uuid::ZERO)
}
