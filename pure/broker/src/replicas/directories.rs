//! Log directories (JBOD; KIP-112, KIP-858): replica placement and disk failure handling.
//!
//! The first directory holds the metadata log, and the node cannot run without it. Directory indexes are the same on
//! all shards; each shard keeps its own set of failed ones.

use crate::context::Context;
use crate::interface::{Level, Message};
use crate::replicas::partitions::State;
use crate::replicas::{Event, LastRun, Replicas};
use log::DynDisk;
use types::{ErrorCode, Text, TopicPartition, Uuid};

/// The directory of the metadata log.
pub(crate) const METADATA_DIR: usize = 0;

/// A log directory that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    pub path: Text,
    pub reason: String,
}

pub(crate) struct Directory {
    /// Zero if this node has never been able to read the directory.
    pub id: Uuid,
    pub path: Text,
    /// `None` if the directory was unusable at startup.
    pub disk: Option<DynDisk>,
    pub last_run: LastRun,
    /// False for a dedicated `metadata.log.dir`.
    pub takes_replicas: bool,
}

impl Replicas {
    pub(crate) fn disk(&self, directory: usize) -> &DynDisk {
        self.directories[directory].disk.as_ref().expect("replicas are opened in directories that are there")
    }

    pub(crate) fn takes_replicas(&self, directory: usize) -> bool {
        self.directories[directory].takes_replicas
    }

    pub(crate) fn is_online(&self, directory: usize) -> bool {
        !self.failed.contains(&directory)
    }

    pub(crate) fn online_directories(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.directories.len()).filter(|directory| self.is_online(*directory))
    }

    /// The ids of the offline directories, for the controller.
    pub(crate) fn failed_ids(&self) -> Vec<Uuid> {
        let ids = self.failed.iter().map(|directory| self.directories[*directory].id);
        ids.filter(|id| !id.is_zero()).collect()
    }

    /// The directory that the metadata assigns this node's replica to. Zero if unassigned.
    pub(super) fn assigned(&self, context: &Context, partition: TopicPartition) -> Uuid {
        let state = context.image.partition(partition);
        let place = state.and_then(|state| {
            let at = state.replicas.iter().position(|id| *id == context.node.id)?;
            state.directories.get(at).copied()
        });
        place.filter(|directory| !context.image.is_unassigned(*directory)).unwrap_or(Uuid::ZERO)
    }

    fn directory_by_id(&self, id: Uuid) -> Option<usize> {
        self.directories.iter().position(|directory| !id.is_zero() && directory.id == id)
    }

    /// Chooses among several log directories that hold the replica, preferring the assigned one.
    pub(crate) fn choose_directory(
        &self,
        context: &Context,
        partition: TopicPartition,
        found: &[usize],
    ) -> Option<usize> {
        let assigned =
            self.directory_by_id(self.assigned(context, partition)).filter(|directory| found.contains(directory));
        assigned.or(found.first().copied())
    }

    /// Chooses the log directory for a replica that was not found in any. The error is an offline directory that may
    /// hold it.
    pub(crate) fn place(&self, context: &Context, partition: TopicPartition) -> Result<usize, usize> {
        let assigned = self.assigned(context, partition);
        if let Some(preferred) = self.preferred.get(&partition).filter(|directory| self.is_online(**directory)) {
            return Ok(*preferred);
        }
        let missing = (0..self.directories.len()).find(|directory| !self.is_online(*directory));
        // The last run may have ended before it reported where it created a replica, or the source of a move may be
        // offline.
        let in_doubt = assigned.is_zero() || self.futures.contains_key(&partition);
        if let Some(missing) = missing.filter(|_| self.is_opening && in_doubt) {
            return Err(missing);
        }
        let lost = match self.directory_by_id(assigned) {
            Some(directory) if self.is_online(directory) => return Ok(directory),
            Some(directory) => Some(directory),
            None if assigned.is_zero() => None,
            None => missing,
        };
        lost.map_or_else(|| Ok(self.emptiest(context)), Err)
    }

    /// The directory with the fewest replicas of this shard. Each shard breaks ties differently.
    fn emptiest(&self, context: &Context) -> usize {
        let count = self.directories.len();
        let load = |directory: &usize| {
            let hosted = self.partitions.count_in(*directory);
            (hosted, (directory + count - usize::from(context.me.0) % count) % count)
        };
        let usable = self.online_directories().filter(|directory| self.takes_replicas(*directory));
        if count == 1 { METADATA_DIR } else { usable.min_by_key(load).unwrap_or(METADATA_DIR) }
    }

    /// Takes a directory offline. In the metadata directory only the affected partition goes offline, and the broker
    /// exits if the metadata log cannot be written.
    pub(crate) fn disk_failed(&mut self, context: &mut Context, directory: usize, reason: &str) {
        if directory == METADATA_DIR || self.failed.contains(&directory) {
            return;
        }
        context.broadcast(|| Message::DirectoryFailed { directory, reason: reason.to_owned() });
        let path = &self.directories[directory].path;
        let text = format!("log directory {path} failed and its replicas are offline: {reason}");
        context.log(Level::Error, text);
        self.directory_failed(context, directory, reason);
    }

    /// Takes the directory's replicas offline until a restart finds it healthy.
    pub(crate) fn directory_failed(&mut self, context: &mut Context, directory: usize, reason: &str) {
        if !self.failed.insert(directory) {
            return;
        }
        self.end_moves_of(context, directory);
        let mut down = Vec::new();
        for (partition, hosted) in &mut self.partitions.hosted {
            if let State::Open(replica) = &mut hosted.state
                && hosted.directory == directory
            {
                replica.go_offline(reason.to_owned());
                down.push(*partition);
            }
        }
        for partition in down {
            self.offline.insert(partition);
            self.events.push(Event::Follows { partition, leader: None });
            self.touch(partition);
        }
        self.events.push(Event::DirectoryFailed);
        self.finish_closing(context);
    }

    /// The directory-level error code.
    pub(crate) fn directory_error(&self, directory: usize) -> ErrorCode {
        if self.is_online(directory) { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR }
    }

    /// The offline reason of a replica that may be in this directory.
    pub(crate) fn offline_reason(&self, directory: usize) -> String {
        format!("log directory {} is offline", self.directories[directory].path)
    }
}
