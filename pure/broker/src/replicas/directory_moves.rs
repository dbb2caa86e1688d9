//! Moves replicas between log directories (KIP-113): a future replica copies the current one, and replaces it once
//! caught up.
//!
//! The current replica keeps serving. Operations are parked only during the final renames, so both directories hold the
//! same data whichever one a restart finds. Compaction pauses meanwhile: it could remove the tombstone or abort marker of a
//! record that is already copied.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::log_swap::{Swap, Swapping};
use crate::interface::operation::CheckpointRow;
use crate::interface::operation::{Outcome, PartitionOp, ReplicaSize, ReplyTo};
use crate::replicas::Replicas;
use crate::replicas::directories::METADATA_DIR;
use crate::replicas::interrupted_moves::Found;
use crate::replicas::metadata_updates::dir_name;
use crate::replicas::partitions::{Hosted, State};
use bytes::Bytes;
use log::{DiskError, Identity, Log, Synced};
use std::sync::Arc;
use types::{ErrorCode, Offset, TopicPartition, Uuid};

/// Kafka's suffix for the directory of a future replica.
pub(crate) const FUTURE_DIR_SUFFIX: &str = "-future";
/// The longest directory name that file systems accept.
const DIR_NAME_BYTES_MAX: usize = 255;
/// The size of one read from the current replica.
const COPY_BYTES: u32 = 1 << 20;
/// The retry interval of a throttled move.
const THROTTLE_RETRY_MS: u64 = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Copying,
    /// The copy has caught up, and the new directory is assigned before the swap. A start that lacks the old directory then knows
    /// that the replica may be in the new one, and a start that lacks the new one still finds all of it in the old.
    Assigning,
    /// The controller has confirmed the new directory. The image alone does not prove that: after a restart or a cancelled move,
    /// a request for the old directory may be in flight.
    Confirmed,
}

pub(crate) struct Move {
    /// Distinguishes the moves of one partition, so that reads for an earlier move are discarded.
    id: u64,
    /// The destination.
    pub directory: usize,
    dir_name: String,
    /// `None` while it is being opened.
    log: Option<Log>,
    /// One of its jobs is running.
    busy: bool,
    /// Most of the copy is synced, so the final sync is short.
    synced: bool,
    stage: Stage,
    /// The operations that are parked during the swap. `Some` only while it runs.
    held: Option<Vec<(PartitionOp, ReplyTo)>>,
}

impl Move {
    pub fn is_held(&self) -> bool {
        self.held.is_some()
    }

    pub fn set_config(&mut self, config: Arc<log::Config>) {
        if let Some(log) = &mut self.log {
            log.set_config(config);
        }
    }
}

impl Replicas {
    /// Handles AlterReplicaLogDirs for one partition.
    pub(crate) fn move_replica(&mut self, context: &mut Context, partition: TopicPartition, to: usize) -> Outcome {
        let done = match self.partitions.hosted.get(&partition) {
            _ if !self.is_online(to) => Err((ErrorCode::KAFKA_STORAGE_ERROR, "the log directory is offline")),
            None => {
                // If a reassignment brings the replica here, it is created in that directory.
                self.preferred.insert(partition, to);
                Err((ErrorCode::REPLICA_NOT_AVAILABLE, "this broker has no replica of the partition yet"))
            }
            Some(Hosted { state: State::Opening { .. }, .. }) => {
                Err((ErrorCode::REPLICA_NOT_AVAILABLE, "the replica is still loading"))
            }
            Some(_) if self.is_held(partition) => {
                Err((ErrorCode::REPLICA_NOT_AVAILABLE, "the replica is completing another move; retry"))
            }
            Some(Hosted { state: State::Open(replica), directory, topic, .. }) => match replica.log() {
                None => Err((ErrorCode::KAFKA_STORAGE_ERROR, "the replica is offline")),
                Some(_) => Ok((*directory, topic.clone())),
            },
        };
        match done {
            Err((code, message)) => Outcome::refused(code, message),
            Ok((from, topic)) => {
                if self.moves.get(&partition).is_none_or(|entry| entry.directory != to) {
                    self.cancel_move(context, partition, true);
                    if from != to {
                        self.begin_move(context, partition, &topic, to);
                    }
                }
                Outcome::Changed
            }
        }
    }

    fn begin_move(&mut self, context: &mut Context, partition: TopicPartition, topic: &str, to: usize) {
        let unique = (u128::from(context.rng.next_u64()) << 64) | u128::from(context.rng.next_u64());
        let index = partition.partition;
        let future = suffixed_dir_name(topic, &format!("-{index}.{unique:032x}{FUTURE_DIR_SUFFIX}"));
        let Some(config) = self.partitions.replica(partition).and_then(|replica| Some(replica.log()?.config().clone()))
        else {
            return;
        };
        let identity = Identity { folder: future.as_str().into(), topic: partition.topic };
        let log = Log::create(self.disk(to).clone(), identity, config, context.now);
        let (title, path) = (context.title(partition), self.directories[to].path.clone());
        context.log_about(context.about(partition), Level::Info, format!("moving {title} to log directory {path}"));
        self.insert_move(context, partition, to, future, Some(log));
        self.step_move(context, partition);
    }

    fn insert_move(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        directory: usize,
        dir_name: String,
        log: Option<Log>,
    ) -> u64 {
        let id = context.next_id();
        let busy = log.is_none();
        let entry = Move { id, directory, dir_name, log, busy, synced: false, stage: Stage::Copying, held: None };
        self.moves.insert(partition, entry);
        id
    }

    /// Cancels a move that is not swapping. With `removes`, deletes the copy if its directory is online.
    pub(crate) fn cancel_move(&mut self, context: &mut Context, partition: TopicPartition, removes: bool) {
        let Some(ended) = self.moves.remove(&partition) else {
            return;
        };
        if removes && self.is_online(ended.directory) {
            self.remove_replica_dir(context, ended.directory, &ended.dir_name, partition);
        }
        // The destination may already have been reported to the controller.
        self.consider_directory(context, partition);
    }

    /// Ends the move of a dropped partition. A running swap removes its directories when it completes.
    pub(crate) fn drop_move(&mut self, context: &mut Context, partition: TopicPartition, code: ErrorCode) {
        let held = self.moves.get_mut(&partition).and_then(|entry| entry.held.take());
        let is_swapping = held.is_some();
        let refused = |(_, to)| (to, Outcome::refused(code, ""));
        context.done.extend(held.unwrap_or_default().into_iter().map(refused));
        self.cancel_move(context, partition, !is_swapping);
    }

    /// Whether the replica must not be accessed, because its directory is being swapped.
    pub(crate) fn is_held(&self, partition: TopicPartition) -> bool {
        self.moves.get(&partition).is_some_and(Move::is_held)
    }

    /// Parks an operation until the swap completes. Returns it if no swap is running.
    pub(crate) fn park(&mut self, partition: TopicPartition, op: PartitionOp, to: ReplyTo) -> Option<PartitionOp> {
        match self.moves.get_mut(&partition).and_then(|entry| entry.held.as_mut()) {
            Some(held) => {
                held.push((op, to));
                None
            }
            None => Some(op),
        }
    }

    /// Advances a move by one step.
    pub(crate) fn step_move(&mut self, context: &mut Context, partition: TopicPartition) {
        let budget = match self.moves.get(&partition) {
            Some(entry) if self.is_congested(entry.directory) => 0,
            // The metadata may already name the new directory, so the copy must not fall behind again.
            Some(entry) if entry.stage != Stage::Copying => COPY_BYTES.into(),
            _ => self.throttles.moves.left_at(context.now.at),
        };
        let working = context.has_running_job(partition);
        let (now, stopping) = (context.now, context.stopping);
        let (Some(entry), Some(replica)) = (self.moves.get_mut(&partition), self.partitions.replica(partition)) else {
            return;
        };
        let (id, synced) = (entry.id, entry.synced);
        let (false, false, Some(log)) = (entry.busy, stopping, &mut entry.log) else {
            return;
        };
        let next = match replica.log() {
            // Keep the copy: it may be all that is left of the replica.
            None => return self.cancel_move(context, partition, false),
            Some(current) => match log.agree_with(now, current) {
                Err(error) => return self.move_failed(context, partition, &error),
                Ok(()) => current.end_offset().minus(log.end_offset()),
            },
        };
        if next > 0 {
            if budget == 0 {
                context.set_timer(now.at.plus_ms(THROTTLE_RETRY_MS), Deadline::Moves);
                return;
            }
            let bytes = COPY_BYTES.min(u32::try_from(budget).unwrap_or(u32::MAX));
            return match replica.read_own(log.end_offset(), bytes) {
                Ok(Some(range)) => {
                    entry.busy = true;
                    context.start_job(JobFor::Move { partition, id }, Job::Read(vec![range]));
                }
                Ok(None) => {}
                Err(_) => self.note_offline(context, partition),
            };
        }
        if !synced {
            entry.busy = true;
            let sync = log.start_sync();
            return context.start_job(JobFor::Move { partition, id }, Job::Log(log::Job::Sync(sync)));
        }
        if entry.stage == Stage::Copying {
            entry.stage = Stage::Assigning;
        }
        let to = entry.directory;
        if !self.is_assigned_to(context, partition, to) {
            self.consider_directory(context, partition);
        } else if !working {
            self.begin_swap(context, partition);
        }
    }

    /// The replica's directory, or the destination of a move that has caught up.
    pub(crate) fn target_directory(&self, partition: TopicPartition) -> Option<usize> {
        let coming =
            self.moves.get(&partition).filter(|entry| entry.stage != Stage::Copying).map(|entry| entry.directory);
        coming.or(self.partitions.hosted.get(&partition).map(|hosted| hosted.directory))
    }

    pub(super) fn awaits_confirmation(&self, partition: TopicPartition) -> bool {
        self.moves.get(&partition).is_some_and(|entry| entry.stage == Stage::Assigning)
    }

    /// The controller has assigned the replica to the directory `id`.
    pub(super) fn confirm_move(&mut self, partition: TopicPartition, id: Uuid) {
        if let Some(entry) = self.moves.get_mut(&partition).filter(|entry| entry.stage != Stage::Copying) {
            entry.stage = if self.directories[entry.directory].id == id { Stage::Confirmed } else { Stage::Assigning };
            self.touch(partition);
        }
    }

    fn begin_swap(&mut self, context: &mut Context, partition: TopicPartition) {
        let deleted_name = self.deleted_dir_name(context, partition);
        let (Some(entry), Some(hosted)) = (self.moves.get_mut(&partition), self.partitions.hosted.get(&partition))
        else {
            return;
        };
        let (Some(log), from, to) = (&mut entry.log, hosted.directory, entry.directory) else {
            return;
        };
        entry.busy = true;
        entry.held = Some(Vec::new());
        let dir_name = dir_name(&hosted.topic, partition.partition);
        let target = Swapping {
            partition,
            id: entry.id,
            from,
            to,
            dir_name: dir_name.clone(),
            future: entry.dir_name.clone(),
            deleted_name: deleted_name.clone(),
        };
        let (sync, future) = (log.start_sync(), entry.dir_name.clone());
        let (from, to) = (self.disk(from).clone(), self.disk(to).clone());
        let swap = Swap { sync, from, to, future, dir_name, deleted_name };
        context.start_job(JobFor::Swap(Box::new(target)), Job::Swap(Box::new(swap)));
    }

    /// Appends a completed read to the future replica.
    pub(crate) fn move_read(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        read: Result<Bytes, DiskError>,
    ) {
        let now = context.now;
        let Some(entry) = self.moves.get_mut(&partition).filter(|known| known.id == id) else {
            return;
        };
        entry.busy = false;
        let Some(log) = &mut entry.log else {
            return;
        };
        let bytes = match read {
            Ok(bytes) => bytes,
            Err(error) => {
                let directory = self.partitions.hosted.get(&partition).map_or(METADATA_DIR, |hosted| hosted.directory);
                self.cancel_move(context, partition, true);
                return self.disk_failed(context, directory, &error.message);
            }
        };
        match log.append_as_is(now, &bytes) {
            Ok(appended) => {
                self.throttles.moves.add(now.at, appended as u64);
                self.step_move(context, partition);
            }
            Err(log::Error::Refused { code: code @ ErrorCode::CORRUPT_MESSAGE, message }) => {
                let source = self.partitions.peek(partition).and_then(|replica| replica.log()).map(Log::describe);
                let message = format!("the source replica {} is damaged: {message}", source.unwrap_or_default());
                self.move_failed(context, partition, &log::Error::Refused { code, message });
            }
            Err(error) => self.move_failed(context, partition, &error),
        }
    }

    pub(crate) fn move_synced(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        done: log::JobDone,
    ) {
        let Some(entry) = self.moves.get_mut(&partition).filter(|known| known.id == id) else {
            return;
        };
        (entry.busy, entry.synced) = (false, true);
        let (Some(log), log::JobDone::Synced(synced)) = (&mut entry.log, done) else {
            return;
        };
        match log.sync_done(synced) {
            Ok(()) => self.step_move(context, partition),
            Err(error) => self.move_failed(context, partition, &error),
        }
    }

    /// Abandons the future replica. The current one keeps serving.
    fn move_failed(&mut self, context: &mut Context, partition: TopicPartition, error: &log::Error) {
        let Some(directory) = self.moves.get(&partition).map(|entry| entry.directory) else {
            return;
        };
        let (title, path) = (context.title(partition), self.directories[directory].path.clone());
        context.log_about(
            context.about(partition),
            Level::Error,
            format!("failed to move {title} to log directory {path}: {error}"),
        );
        self.cancel_move(context, partition, true);
        if error.is_of_disk() {
            self.disk_failed(context, directory, &error.to_string());
        }
    }

    pub(crate) fn swapped(&mut self, context: &mut Context, swap: &Swapping, done: Result<Synced, DiskError>) {
        let partition = swap.partition;
        let is_current = self.moves.get(&partition).is_some_and(|known| known.id == swap.id);
        let entry = if is_current { self.moves.remove(&partition) } else { None };
        let Some(entry) = entry else {
            // The partition was dropped during the swap, so remove all its directories.
            let dirs = [(swap.to, &swap.dir_name), (swap.to, &swap.future), (swap.from, &swap.deleted_name)];
            return self.remove_swapped(context, swap, &dirs);
        };
        let held = entry.held.unwrap_or_default();
        match (done, entry.log) {
            (Ok(synced), Some(log)) => self.replace_with_future(context, swap, log, synced),
            (Err(error), _) => {
                let text = format!("failed to move {} to another log directory: {error}", context.title(partition));
                context.log_about(context.about(partition), Level::Error, text);
                self.remove_swapped(context, swap, &[(swap.to, &swap.dir_name), (swap.to, &swap.future)]);
            }
            (Ok(_), None) => unreachable!("only what was opened is swapped"),
        }
        self.take_role(context, partition);
        self.touch(partition);
        for (op, to) in held {
            if let Some(outcome) = self.perform_partition(context, partition, op, to) {
                context.done.push((to, outcome));
            }
        }
        self.reopen_partitions(context);
    }

    fn remove_swapped(&mut self, context: &mut Context, swap: &Swapping, dirs: &[(usize, &String)]) {
        for (directory, path) in
            dirs.iter().filter(|(directory, _)| self.is_online(*directory)).copied().collect::<Vec<_>>()
        {
            self.remove_replica_dir(context, directory, path, swap.partition);
        }
    }

    /// Makes the future replica the current one.
    fn replace_with_future(&mut self, context: &mut Context, swap: &Swapping, log: Log, synced: Synced) {
        let (partition, now) = (swap.partition, context.now);
        if self.partitions.peek(partition).is_some() {
            self.partitions.set_directory(partition, swap.to);
        }
        let Some(replica) = self.partitions.replica(partition) else { return };
        // The end of a sync may write to the log's directory, so the log must know its new name first.
        replica.replace_log(now.at, log, &swap.dir_name);
        super::retention_pause::apply(context, replica);
        replica.sync_done(now, synced);
        if replica.has_disk_failed() && self.is_online(swap.from) {
            return self.note_offline(context, partition);
        }
        let text = format!("moved {} to log directory {}", context.title(partition), self.directories[swap.to].path);
        context.log_about(context.about(partition), Level::Info, text);
        if !self.is_online(swap.from) {
            // The replica went offline with the source directory, but the copy is complete.
            self.reopen.insert(partition);
        }
        self.remove_swapped(context, swap, &[(swap.from, &swap.deleted_name)]);
        // The log's checkpointed offsets are still in the source directory's files.
        self.checkpoint_soon(context);
    }

    /// Resumes throttled moves.
    pub(crate) fn retry_moves(&mut self, context: &mut Context) {
        let all: Vec<TopicPartition> = self.moves.keys().copied().collect();
        all.into_iter().for_each(|partition| self.step_move(context, partition));
    }

    /// Cancels the moves to and from a failed directory.
    pub(crate) fn end_moves_of(&mut self, context: &mut Context, directory: usize) {
        let concerns = |(partition, entry): (&TopicPartition, &Move)| {
            let hosted = self.partitions.hosted.get(partition);
            let is_there = hosted.is_some_and(|hosted| hosted.directory == directory);
            (entry.held.is_none() && (entry.directory == directory || is_there)).then_some(*partition)
        };
        let ended: Vec<TopicPartition> = self.moves.iter().filter_map(concerns).collect();
        // Keep a copy whose source is unreadable. The move resumes when both directories are online again.
        ended.into_iter().for_each(|partition| self.cancel_move(context, partition, false));
    }

    /// Resumes a move that an earlier run left unfinished, or deletes a copy that is of no use.
    pub(crate) fn resume_move(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(Found { directory, dir_name }) = self.futures.remove(&partition) else {
            return;
        };
        let Some(Hosted { directory: current, state: State::Open(replica), .. }) =
            self.partitions.hosted.get(&partition)
        else {
            return;
        };
        let Some(config) = replica.log().filter(|_| *current != directory).map(|log| log.config().clone()) else {
            if *current == directory {
                self.remove_replica_dir(context, directory, &dir_name, partition);
            }
            return;
        };
        let topic = self.partitions.hosted[&partition].topic.clone();
        let identity = Identity { folder: dir_name.as_str().into(), topic: partition.topic };
        let row = self.directories[directory].last_run.row(directory, &topic, partition);
        let recovery = self.recovery(context, &row, identity, config);
        let id = self.insert_move(context, partition, directory, dir_name, None);
        context.start_job(JobFor::Move { partition, id }, Job::Recover(Box::new(recovery)));
    }

    pub(crate) fn future_opened(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        opened: Result<Log, log::Error>,
    ) {
        let Some(entry) = self.moves.get_mut(&partition).filter(|known| known.id == id) else {
            return;
        };
        entry.busy = false;
        let original = self.partitions.replica(partition).and_then(|replica| replica.log());
        let opened = opened.and_then(|mut log| {
            original.map_or(Ok(()), |original| log.restart_if_compacted(context.now, original))?;
            Ok(log)
        });
        match opened {
            Ok(log) => {
                entry.log = Some(log);
                self.step_move(context, partition);
            }
            Err(error) => self.move_failed(context, partition, &error),
        }
    }

    /// The name of a partition directory that awaits deletion.
    pub(crate) fn deleted_dir_name(&mut self, context: &mut Context, partition: TopicPartition) -> String {
        let unique = context.rng.next_u64();
        format!("{}-{}.{unique:016x}{}", partition.topic, partition.partition, log::DELETED_FOLDER)
    }

    pub(crate) fn future_sizes(&self) -> Vec<ReplicaSize> {
        let size = |(partition, entry): (&TopicPartition, &Move)| {
            let (log, hosted) = (entry.log.as_ref()?, self.partitions.hosted.get(partition)?);
            let State::Open(replica) = &hosted.state else { return None };
            let end = replica.log().map_or(Offset::ZERO, Log::end_offset);
            Some(ReplicaSize {
                topic: hosted.topic.clone(),
                partition: partition.partition,
                directory: entry.directory,
                size_bytes: log.size_bytes(),
                lag: end.minus(log.end_offset()).max(0),
                is_future: true,
            })
        };
        self.moves.iter().filter_map(size).collect()
    }

    /// The logs of future replicas, with their directories.
    pub(crate) fn future_logs(&mut self) -> impl Iterator<Item = (usize, &mut Log)> {
        self.moves.values_mut().filter_map(|entry| Some((entry.directory, entry.log.as_mut()?)))
    }

    pub(crate) fn future_rows(&self) -> Vec<CheckpointRow> {
        let row = |(partition, entry): (&TopicPartition, &Move)| {
            let (log, hosted) = (entry.log.as_ref()?, self.partitions.hosted.get(partition)?);
            let State::Open(replica) = &hosted.state else { return None };
            let (topic, high_watermark) = (hosted.topic.clone(), replica.high_watermark());
            Some(CheckpointRow::of(
                replica::CheckpointOffsets::of(log),
                high_watermark,
                entry.directory,
                topic,
                *partition,
            ))
        };
        self.moves.iter().filter_map(row).collect()
    }

    /// Whether a swap is running. At shutdown its result is never processed.
    pub(crate) fn is_swapping(&self) -> bool {
        self.moves.values().any(Move::is_held)
    }
}

/// Appends `suffix` to a topic name, which is shortened as far as the file system requires.
pub(super) fn suffixed_dir_name(topic: &str, suffix: &str) -> String {
    let name = &topic[..topic.floor_char_boundary(DIR_NAME_BYTES_MAX.saturating_sub(suffix.len()))];
    format!("{name}{suffix}")
}
