//! Free space checks. Produce requests are rejected below `vltava.log.free.bytes.min`, so that reads, deletions and
//! internal records still work. Disks are polled at an interval, never per request.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::replicas::directories::Directories;
use crate::replicas::table::Table;
use log::Disk;
use metadata::names;
use std::collections::BTreeMap;
use types::{Instant, PartitionIndex, Text, TopicPartition, Uuid};

/// The interval between checks.
const CHECK_INTERVAL_MS: u64 = 1000;
const SETTING: &str = "vltava.log.free.bytes.min";

/// With this much free space a directory no longer counts as full: about one batch of the default maximum size.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// A mirror leaves a twentieth of a disk free, but no more than this.
const HEADROOM_BYTES_MAX: u64 = 4 << 30;
const HEADROOM_INTERVAL_MS: u64 = 100;

#[derive(Default)]
pub(crate) struct DiskSpace {
    next_check: Instant,
    /// The paths of the directories that are low on space, by id.
    low_space: BTreeMap<Uuid, Text>,
    /// The disk rejected a write and has not accepted one since.
    is_refusing_writes: bool,
    /// By directory: until when the last result of `lacks_headroom` holds.
    headroom: BTreeMap<usize, (Instant, bool)>,
}

impl DiskSpace {
    pub fn check_min_free_bytes(&mut self, context: &mut Context, directories: &Directories) {
        if context.now.at < self.next_check {
            return;
        }
        self.next_check = context.now.at.plus_ms(CHECK_INTERVAL_MS);
        let min_free = context.settings.unsigned(setting!(SETTING));
        let low_space = if min_free > 0 { low_space_directories(directories, min_free) } else { BTreeMap::new() };
        let before = std::mem::replace(&mut self.low_space, low_space);
        for (id, path) in &self.low_space {
            if !before.contains_key(id) {
                types::mark!("free-space-below-minimum");
                let text = format!(
                    "log directory {path} has less than {min_free} bytes free ({SETTING}); rejecting produce \
                     requests for its partitions"
                );
                context.out.log(Level::Warn, text);
            }
        }
        for path in before.iter().filter(|(id, _)| !self.low_space.contains_key(*id)).map(|(_, path)| path) {
            context.out.log(
                Level::Info,
                format!("log directory {path} has enough free space again; accepting produce requests"),
            );
        }
    }

    /// The error message for producers, if the partition's directory is low on space.
    pub fn lacks_space(&self, context: &Context, partition: TopicPartition) -> Option<String> {
        if self.low_space.is_empty() {
            return None;
        }
        let path = self.low_space.get(&context.image.partition(partition)?.directory(context.node.id)?)?;
        Some(format!("log directory {path} is nearly full: delete data, add disk space, or lower {SETTING}"))
    }

    /// Whether a directory is close to rejecting produce requests.
    pub(super) fn lacks_headroom(&mut self, context: &Context, directories: &Directories, directory: usize) -> bool {
        let (until, is_lacking) = self.headroom.entry(directory).or_default();
        if *until <= context.now.at {
            *until = context.now.at.plus_ms(HEADROOM_INTERVAL_MS);
            *is_lacking = directories.disk(directory).space().is_ok_and(|space| {
                let spare = space.usable_bytes.saturating_sub(context.settings.unsigned(setting!(SETTING)));
                spare < (space.total_bytes / 20).min(HEADROOM_BYTES_MAX)
            });
        }
        *is_lacking
    }

    /// The first data shard polls the free space, and another only once it has noticed a shortage itself.
    pub(super) fn full_directories(
        &mut self,
        context: &mut Context,
        directories: &Directories,
        has_full_followers: bool,
    ) -> Vec<Uuid> {
        if context.me == context.node.first_data_shard() || !self.low_space.is_empty() {
            self.check_min_free_bytes(context, directories);
        }
        let is_full = self.is_refusing_writes || has_full_followers;
        let full = if is_full { low_space_directories(directories, FREE_BYTES_MIN) } else { BTreeMap::new() };
        self.low_space.keys().copied().chain(full.into_keys()).collect()
    }

    /// It fails the health check while this broker leads a partition that rejects writes.
    pub(super) fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        if self.low_space.is_empty() {
            return None;
        }
        let topics = context.image.topics().filter(|topic| !names::is_internal(&topic.name));
        let led = topics.flat_map(|topic| {
            let all = (0..).map(PartitionIndex).zip(&topic.partitions);
            let led = all.filter(|(_, state)| state.leader == Some(context.node.id));
            led.map(|(partition, _)| TopicPartition { topic: topic.id, partition })
        });
        let rejecting: Vec<TopicPartition> = led.filter(|it| self.lacks_space(context, *it).is_some()).collect();
        let paths = Vec::from_iter(self.low_space.values().map(|path| &**path)).join(", ");
        let effect = match rejecting.is_empty() {
            true => String::new(),
            false => format!(", so these partitions reject writes: {}", context.titles(&rejecting)),
        };
        let text = format!(
            "the free space of {paths} is below {SETTING}{effect}. Free some space, or move replicas; `vltava broker log-dirs` \
             shows the usage"
        );
        Some(HealthIssue { kind: "low_space", text, hinders: !rejecting.is_empty() })
    }

    pub(super) fn is_refusing_writes(&self) -> bool {
        self.is_refusing_writes
    }

    /// Logs a write failure once until a write succeeds, because producers keep retrying.
    pub(super) fn note_refused(&mut self, context: &mut Context, reason: &str) {
        if !std::mem::replace(&mut self.is_refusing_writes, true) {
            context.log(Level::Error, format!("rejecting produce requests until the disk accepts writes: {reason}"));
        }
    }

    pub(super) fn note_accepted(&mut self, context: &mut Context) {
        if std::mem::take(&mut self.is_refusing_writes) {
            context.log(Level::Info, "the disk accepts writes again".to_owned());
        }
    }

    /// Clears `refused_writes` without waiting for a produce request: a full broker has handed its leaderships away.
    pub(super) fn check_recovery(&mut self, context: &mut Context, directories: &Directories, table: &Table) {
        let has_space = |at| directories.disk(at).space().is_ok_and(|space| space.usable_bytes >= FREE_BYTES_MIN);
        if self.is_refusing_writes
            && !table.active_replicas().any(|(_, replica)| replica.was_full_recently(context.now.at))
            && table.offline().is_empty()
            && directories.online().all(has_space)
        {
            self.note_accepted(context);
        }
    }
}

fn low_space_directories(directories: &Directories, min_free: u64) -> BTreeMap<Uuid, Text> {
    let all = directories.iter().zip(directories.metrics());
    all.filter(|(directory, space)| directory.takes_replicas && !space.failed && space.usable_bytes < min_free)
        .map(|(directory, space)| (directory.id, space.path))
        .collect()
}
