//! Free space checks. Produce requests are rejected below `vltava.log.free.bytes.min`, so that reads, deletions and
//! internal records still work. Disks are polled at an interval, never per request.

use crate::context::Context;
use crate::interface::Level;
use crate::replicas::Replicas;
use log::Disk;
use std::collections::BTreeMap;
use types::{Instant, Text, TopicPartition, Uuid};

/// The interval between checks.
const CHECK_INTERVAL_MS: u64 = 1000;
const SETTING: &str = "vltava.log.free.bytes.min";

/// With this much free space a directory no longer counts as full: about one batch of the default maximum size.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// The result of the last check.
#[derive(Default)]
pub(crate) struct DiskSpace {
    next_check: Instant,
    /// The paths of the directories that are low on space, by id.
    low_space: BTreeMap<Uuid, Text>,
}

impl Replicas {
    pub(crate) fn check_min_free_bytes(&mut self, context: &mut Context) {
        if context.now.at < self.space.next_check {
            return;
        }
        self.space.next_check = context.now.at.plus_ms(CHECK_INTERVAL_MS);
        let min_free = context.settings.unsigned(SETTING);
        let low_space = if min_free > 0 { self.low_space_directories(min_free) } else { BTreeMap::new() };
        let before = std::mem::replace(&mut self.space.low_space, low_space);
        for (id, path) in &self.space.low_space {
            if !before.contains_key(id) {
                let text = format!(
                    "log directory {path} has less than {min_free} bytes free ({SETTING}); rejecting produce \
                     requests for its partitions"
                );
                context.out.log(Level::Warn, text);
            }
        }
        for path in before.iter().filter(|(id, _)| !self.space.low_space.contains_key(*id)).map(|(_, path)| path) {
            context.out.log(
                Level::Info,
                format!("log directory {path} has enough free space again; accepting produce requests"),
            );
        }
    }

    fn low_space_directories(&self, min_free: u64) -> BTreeMap<Uuid, Text> {
        let all = self.directories.iter().zip(self.directory_metrics());
        all.filter(|(directory, space)| directory.takes_replicas && !space.failed && space.usable_bytes < min_free)
            .map(|(directory, space)| (directory.id, space.path))
            .collect()
    }

    /// The error message for producers, if the partition's directory is low on space.
    pub(crate) fn lacks_space(&self, context: &Context, partition: TopicPartition) -> Option<String> {
        if self.space.low_space.is_empty() {
            return None;
        }
        let state = context.image.partition(partition)?;
        let at = state.replicas.iter().position(|replica| *replica == context.node.id)?;
        let path = self.space.low_space.get(state.directories.get(at)?)?;
        Some(format!("log directory {path} is nearly full: delete data, add disk space, or lower {SETTING}"))
    }

    /// Clears `refused_writes` without waiting for a produce request: a full broker has handed its leaderships away.
    pub(super) fn check_free_space(&mut self, context: &mut Context) {
        let has_space = |at| self.disk(at).space().is_ok_and(|space| space.usable_bytes >= FREE_BYTES_MIN);
        if self.refusing_writes
            && !self.partitions.active_replicas().any(|(_, replica)| replica.was_full_recently(context.now.at))
            && self.offline.iter().all(|partition| !self.partitions.hosted.contains_key(partition))
            && self.online_directories().all(has_space)
        {
            self.refusing_writes = false;
            context.log(Level::Info, "the disk accepts writes again".to_owned());
        }
    }
}
