//! Loads replicas: finds or creates each partition's directory, and runs log recovery as a job.

use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::CheckpointRow;
use crate::interface::{Level, LogFields, Message};
use crate::replicas::metadata_updates::{Placed, dir_name};
use crate::replicas::partitions::{Hosted, State};
use crate::replicas::{Replicas, mark_recovered, retention_pause};
use log::{Disk, Identity, Log, Recovery, Report};
use replica::Replica;
use std::sync::Arc;
use types::{Offset, ShardId, TopicPartition};

/// How long to wait for the directory of a deleted topic of the same name to disappear, and the polling interval.
const NAME_WAIT_MS: u64 = 5_000;
const NAME_RETRY_MS: u64 = 20;

impl Replicas {
    /// Opens everything that the image has for this shard. Called once, with the first image.
    pub(crate) fn open_partitions(&mut self, context: &mut Context) {
        self.has_image = true;
        if context.is_control_shard() {
            return self.note_recovered(context);
        }
        self.configure_remote(context);
        self.set_throttles(context);
        self.find_strays(context);
        self.futures = self.find_futures(context);
        let image = context.image.clone();
        let placed: Vec<Placed> = image.topics().flat_map(|topic| self.placed(context, topic)).collect();
        self.is_opening = true;
        for place in placed {
            self.open_partition(context, place);
        }
        self.is_opening = false;
        self.forget_futures(context);
        self.note_recovered(context);
    }

    /// Recovers the partition's log from an earlier run, or creates a new one.
    pub(super) fn open_partition(&mut self, context: &mut Context, place: Placed) {
        let path = dir_name(&place.topic, place.partition.partition);
        let mut found = Vec::new();
        if self.deleting.contains_key(&place.partition) {
            self.unnamed.entry(place.partition).or_insert(context.now.at);
            return;
        }
        for directory in self.online_directories().collect::<Vec<_>>() {
            if !self.disk(directory).exists(&path) {
                continue;
            }
            // A read error is left to log recovery, which reports it and loses no data.
            let known = self.stored_topic_id(directory, &path).unwrap_or(Some(place.partition.topic));
            if known.is_none_or(|topic| topic == place.partition.topic) {
                found.push(directory);
            } else if self.is_opening || !self.waits_for_name(context, place.partition) {
                self.rename_to_stray(context, directory, &path);
            } else {
                return;
            }
        }
        self.unnamed.remove(&place.partition);
        match self.choose_directory(context, place.partition, &found) {
            Some(directory) => {
                for other in found.into_iter().filter(|other| *other != directory) {
                    self.rename_to_stray(context, other, &path);
                }
                self.recover_partition(context, place, directory);
            }
            None => match self.promote_future(context, &place) {
                Some(directory) => self.recover_partition(context, place, directory),
                None => self.create_partition(context, place),
            },
        }
    }

    /// Whether a new partition must wait for its directory name: a deleted topic had it, and the shard that hosted that
    /// partition has not applied the deletion or still has jobs on its files. The wait is bounded, in case nothing
    /// removes the directory.
    fn waits_for_name(&mut self, context: &mut Context, partition: TopicPartition) -> bool {
        let since = *self.unnamed.entry(partition).or_insert(context.now.at);
        let waits = context.now.at < since.plus_ms(NAME_WAIT_MS);
        if waits {
            context.set_timer(context.now.at.plus_ms(NAME_RETRY_MS), Deadline::Names);
        }
        waits
    }

    pub(crate) fn retry_names(&mut self, context: &mut Context) {
        for partition in self.unnamed.keys().copied().collect::<Vec<_>>() {
            let topic =
                context.image.topic(partition.topic).filter(|_| !self.partitions.hosted.contains_key(&partition));
            match topic.and_then(|topic| self.placed_one(context, topic, partition.partition)) {
                Some(place) => self.open_partition(context, place),
                None => drop(self.unnamed.remove(&partition)),
            }
        }
    }

    /// Creates a replica, or an offline one if it may be in an offline directory. Nothing is written before the first
    /// append.
    fn create_partition(&mut self, context: &mut Context, place: Placed) {
        let path = dir_name(&place.topic, place.partition.partition);
        let config = self.topic_config(context, place.partition.topic, &place.topic);
        let (directory, replica) = match self.place(context, place.partition) {
            Ok(directory) => {
                let identity = Identity { folder: path.into(), topic: place.partition.topic };
                let log = Log::create(self.disk(directory).clone(), identity, config, context.now);
                (directory, retention_pause::applied(context, Replica::open(log, context.node.id, Offset::ZERO)))
            }
            Err(lost) => (lost, Replica::offline(self.offline_reason(lost), context.node.id)),
        };
        let hosted = Hosted::new(place.topic, directory, State::Open(Box::new(replica)));
        self.partitions.insert(place.partition, hosted);
        self.preferred.remove(&place.partition);
        self.note_offline(context, place.partition);
        self.take_role(context, place.partition);
    }

    /// The job that opens a log from its checkpointed offsets.
    pub(crate) fn recovery(
        &self,
        context: &Context,
        row: &CheckpointRow,
        identity: Identity,
        config: Arc<log::Config>,
    ) -> Recovery {
        Recovery {
            disk: self.disk(row.directory).clone(),
            identity,
            config,
            now: context.now,
            trust: self.directories[row.directory].last_run.trust,
            recovery_point: row.recovery_point,
            start_offset: row.log_start_offset,
            cleaned_to: row.cleaned_to,
        }
    }

    fn recover_partition(&mut self, context: &mut Context, place: Placed, directory: usize) {
        let index = place.partition.partition;
        let config = self.topic_config(context, place.partition.topic, &place.topic);
        let identity = Identity { folder: dir_name(&place.topic, index).into(), topic: place.partition.topic };
        let row = match self.partitions.hosted.get(&place.partition).filter(|hosted| hosted.directory == directory) {
            Some(reopened) => self.checkpoint_row(place.partition, reopened),
            None => self.directories[directory].last_run.row(directory, &place.topic, place.partition),
        };
        let recovery = self.recovery(context, &row, identity, config);
        let state = State::Opening { parked: Vec::new(), row: Box::new(row) };
        self.partitions.insert(place.partition, Hosted::new(place.topic, directory, state));
        self.opening += 1;
        context.start_job(JobFor::Partition(place.partition), Job::Recover(Box::new(recovery)));
    }

    /// Retries the logs that failed to open on a full disk.
    pub(crate) fn reopen_partitions(&mut self, context: &mut Context) {
        for partition in std::mem::take(&mut self.reopen) {
            if let Some(Hosted { topic, directory, state: State::Open(_), .. }) = self.partitions.hosted.get(&partition)
            {
                let (place, directory) = (Placed { partition, topic: topic.clone() }, *directory);
                self.recover_partition(context, place, directory);
            }
        }
    }

    pub(crate) fn partition_opened(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        opened: Result<Box<(Log, Report)>, log::Error>,
    ) {
        if opened.is_ok() || !self.partitions.hosted.contains_key(&partition) {
            self.unrecovered.remove(&partition);
        } else {
            self.unrecovered.insert(partition);
        }
        self.note_opened(context);
        self.start_replica(context, partition, opened);
        self.note_recovered(context);
    }

    fn start_replica(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        opened: Result<Box<(Log, Report)>, log::Error>,
    ) {
        let Some(hosted) = self.partitions.hosted.get_mut(&partition) else {
            return;
        };
        let State::Opening { parked, row } = &mut hosted.state else {
            return;
        };
        let parked = std::mem::take(parked);
        let directory = hosted.directory;
        let high_watermark = row.high_watermark;
        let name = format!("{}-{}", hosted.topic, partition.partition);
        let about = LogFields::partition(hosted.topic.clone(), partition.partition);
        let is_full = matches!(opened, Err(log::Error::Full(_)));
        let of_disk = opened.as_ref().err().filter(|error| error.is_of_disk()).map(ToString::to_string);
        let replica = match opened {
            Ok(opened) => {
                let (mut log, report) = *opened;
                if let Some(config) = self.partitions.configs.get(&partition.topic) {
                    log.set_config(config.clone());
                }
                for note in report.notes {
                    context.out.log_about(about.clone(), Level::Warn, format!("{name}: {note}"));
                }
                if self.offline.remove(&partition) {
                    context.out.log_about(about, Level::Info, format!("{name} is online again"));
                }
                retention_pause::applied(context, Replica::open(log, context.node.id, high_watermark))
            }
            Err(error) => {
                let until = if is_full { " until disk space is freed" } else { "" };
                if self.offline.insert(partition) {
                    context.out.log_about(about, Level::Error, format!("{name} is offline{until}: {error}"));
                }
                Replica::offline(error.to_string(), context.node.id)
            }
        };
        hosted.state = State::Open(Box::new(replica));
        if let Some(reason) = of_disk {
            self.disk_failed(context, directory, &reason);
        }
        if is_full {
            self.reopen.insert(partition);
        }
        self.take_role(context, partition);
        self.resume_move(context, partition);
        for (op, to) in parked {
            if let Some(outcome) = self.perform_partition(context, partition, op, to) {
                context.done.push((to, outcome));
            }
        }
    }

    fn note_opened(&mut self, context: &mut Context) {
        self.opening = self.opening.saturating_sub(1);
        if self.opening == 0 {
            let count = self.partitions.hosted.len();
            context.log(Level::Info, format!("shard {}: loaded {count} partitions", context.me));
        } else if self.opening.is_multiple_of(100) {
            context.log(Level::Info, format!("shard {}: {} partitions left to load", context.me, self.opening));
        }
    }

    /// Reports to shard 0 once all logs of the last run are recovered.
    pub(super) fn note_recovered(&mut self, context: &mut Context) {
        let is_loading = !self.has_image || self.is_opening || self.opening > 0 || !self.unrecovered.is_empty();
        self.recovered |= !is_loading;
        if self.has_reported_recovery || !self.recovered || self.may_yet_catch_up(context) {
            return;
        }
        self.has_reported_recovery = true;
        if context.me == ShardId(0) {
            self.shard_recovered(context);
        } else {
            context.send_to_shard(ShardId(0), Message::Recovered);
        }
    }

    /// Counts a recovered shard. After the last one, records that the next start may trust the page cache.
    pub(crate) fn shard_recovered(&mut self, context: &mut Context) {
        self.recovered_shards += 1;
        if self.recovered_shards < context.node.shards {
            return;
        }
        for directory in self.online_directories().collect::<Vec<_>>() {
            if let Err(error) = mark_recovered(self.disk(directory)) {
                context.log(
                    Level::Warn,
                    format!("failed to record that log recovery finished, so the next start repeats it: {error}"),
                );
            }
        }
    }
}
