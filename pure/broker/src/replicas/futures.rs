//! Future replicas: the copies of running moves, and those that an earlier run did not finish.
//!
//! If the original is missing, the copy replaces it only if it had caught up, if the operator gives up the only
//! replica, or if elections do not compare logs and no other replica is in sync. A copy that cannot be used becomes a
//! stray.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::operation::{PartitionOp, ReplyTo};
use crate::log_dir::{CheckpointRow, Freshness, replica_dirs};
use crate::replicas::directories::{Directories, assigned};
use crate::replicas::strays::Strays;
use log::repair::ScrubCursor;
use log::{Disk, Log};
use replica::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Text, TopicPartition};

/// A future replica that is not being copied to.
pub(super) struct Future {
    pub dir_name: String,
    /// Also names its log directory.
    pub stored: CheckpointRow,
}

impl Future {
    /// Whether the metadata names its log directory, which it does once the copy has caught up.
    pub fn has_caught_up(&self, context: &Context, directories: &Directories) -> bool {
        directories.by_id(assigned(context, self.stored.partition)) == Some(self.stored.directory)
    }

    /// A copy that never caught up may hold records whose tombstones the leader has removed, and would hide from a comparison of
    /// logs that the replica is missing. It is used only if no other replica is in sync or compared.
    pub fn is_usable(&self, context: &Context, directories: &Directories) -> bool {
        let partition = self.stored.partition;
        let state = context.image.partition(partition);
        let has_peer = state.is_some_and(|state| state.isr.iter().any(|id| *id != context.node.id));
        !has_peer && !context.compares_logs(partition) || self.has_caught_up(context, directories)
    }

    /// Replaces a missing replica with this copy and returns its row, or makes the copy a stray if it is not usable.
    pub fn promote(
        self,
        context: &mut Context,
        directories: &Directories,
        strays: &mut Strays,
    ) -> Option<CheckpointRow> {
        let CheckpointRow { directory, ref topic, partition, .. } = self.stored;
        if !self.is_usable(context, directories) {
            strays.set_aside(context, directories, directory, &self.dir_name);
            return None;
        }
        let name = replica_dirs::name(topic, partition.partition);
        if let Err(error) = directories.disk(directory).rename(&self.dir_name, &name) {
            context.log(Level::Error, format!("failed to promote a future replica after an interrupted move: {error}"));
            return None;
        }
        context.log(
            Level::Warn,
            format!("{name} is missing; replaced it with {}, which may be incomplete", self.dir_name),
        );
        Some(self.stored)
    }
}

/// The copy continues in every stage but the first, the last and `Scrubbing`.
pub(super) enum Stage {
    /// The copy is from an earlier run, so it may be damaged, or have records whose tombstone or abort marker is gone by now. It
    /// starts over, but not while the metadata names its directory: a start that lacks the original would take it for complete.
    Resumed,
    Copying,
    /// The copy has caught up and is synced. It is read back, because the original may be the only intact one.
    Scrubbing(ScrubCursor),
    Scrubbed,
    /// Most of the copy is synced, so the final sync is short. The destination must store its offsets before the source forgets
    /// them, or a crash could bring deleted records back.
    Checkpointing,
    Checkpointed,
    /// The copy has caught up, and the new directory is assigned before the swap. A start that lacks the old directory then knows
    /// that the replica may be in the new one, and a start that lacks the new one still finds all of it in the old.
    Assigning,
    /// The controller has confirmed the new directory. The image alone does not prove that: after a restart or a cancelled move,
    /// a request for the old directory may be in flight.
    Confirmed,
    /// The directories are being renamed, and these operations wait for that.
    Swapping(Vec<(PartitionOp, ReplyTo)>),
}

pub(super) struct Move {
    /// Distinguishes the moves of one partition, so that the jobs of an earlier move are discarded.
    pub id: u64,
    pub future: Future,
    /// `None` while it is being opened.
    pub log: Option<Log>,
    pub has_job: bool,
    /// The generation of the current replica's log when the last read began.
    pub read_generation: Option<log::Generation>,
    pub stage: Stage,
}

impl Move {
    pub fn destination(&self) -> usize {
        self.future.stored.directory
    }

    pub fn has_caught_up(&self) -> bool {
        matches!(self.stage, Stage::Assigning | Stage::Confirmed | Stage::Swapping(_))
    }

    pub fn awaits_confirmation(&self) -> bool {
        matches!(self.stage, Stage::Assigning)
    }

    /// The controller has assigned the replica to the destination, or to another directory.
    pub fn confirm(&mut self, is_destination: bool) {
        if matches!(self.stage, Stage::Assigning | Stage::Confirmed) {
            self.stage = if is_destination { Stage::Confirmed } else { Stage::Assigning };
        }
    }

    pub fn is_swapping(&self) -> bool {
        matches!(self.stage, Stage::Swapping(_))
    }

    /// The queue that operations must wait in, during the swap.
    pub fn parked(&mut self) -> Option<&mut Vec<(PartitionOp, ReplyTo)>> {
        if let Stage::Swapping(parked) = &mut self.stage { Some(parked) } else { None }
    }

    pub fn set_config(&mut self, config: &Arc<log::Config>) {
        self.log.iter_mut().for_each(|log| log.set_config(config.clone()));
    }

    pub fn stop(&mut self) -> Result<(), log::Error> {
        self.log.iter_mut().try_for_each(Log::stop)
    }

    /// The row of the future replica. It has the log start offset of `current`, which its own log adopts only between jobs.
    pub fn row(&self, current: &Replica) -> CheckpointRow {
        let Some(log) = &self.log else { return self.future.stored.clone() };
        let start = current.checkpoint_offsets().map_or(log.start_offset(), |offsets| offsets.log_start_offset);
        CheckpointRow {
            recovery_point: log.synced_offset(),
            log_start_offset: start.min(log.end_offset()).max(log.start_offset()),
            high_watermark: current.high_watermark(),
            cleaned_to: log.cleaned_synced(),
            ..self.future.stored.clone()
        }
    }

    /// Stops copying, and keeps what is there.
    pub fn suspend(self, current: &Replica) -> Future {
        Future { stored: self.row(current), ..self.future }
    }
}

/// This shard's usable future replicas.
pub(super) fn find(
    context: &mut Context,
    directories: &Directories,
    strays: &mut Strays,
) -> BTreeMap<TopicPartition, Future> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for directory in directories.online() {
        for dir_name in directories.disk(directory).list("").unwrap_or_default() {
            let Some((topic, partition)) = identify(context, directories, strays, directory, &dir_name) else {
                continue;
            };
            let stored = directories.last_row(directory, &topic, partition);
            let stored = CheckpointRow { summary: None, freshness: Freshness::Running, ..stored };
            found.entry(partition).or_default().push(Future { dir_name, stored });
        }
    }
    let mut usable = BTreeMap::new();
    for (partition, copies) in found {
        // Among several copies, only the metadata can tell which move was the last.
        let is_only = copies.len() == 1;
        for copy in copies {
            if is_only || copy.has_caught_up(context, directories) && !usable.contains_key(&partition) {
                usable.insert(partition, copy);
            } else {
                strays.set_aside(context, directories, copy.stored.directory, &copy.dir_name);
            }
        }
    }
    usable
}

/// The partition of this shard that `name` is a future replica of. One without a topic id becomes a stray, as in Kafka.
fn identify(
    context: &mut Context,
    directories: &Directories,
    strays: &mut Strays,
    directory: usize,
    name: &str,
) -> Option<(Text, TopicPartition)> {
    let (topic, partition) = replica_dirs::parse_future(name)?;
    let stored = directories.topic_id(directory, name).ok()?;
    let id = stored.or_else(|| Some(context.image.topic_by_name(topic)?.id));
    let partition = id.map(|topic| TopicPartition { topic, partition });
    if partition.map_or(context.node.first_data_shard(), |it| context.shard_of(it)) != context.me {
        return None;
    }
    // Another shard may have renamed it since it was listed.
    if stored.is_none() && directories.disk(directory).exists(name) {
        strays.set_aside(context, directories, directory, name);
    }
    // A long topic name is shortened in the directory's name.
    let topic = context.image.topic(stored?).map_or_else(|| Text::from(topic), |topic| topic.name.clone());
    Some((topic, partition?))
}
