//! Moves replicas between log directories (KIP-113): a future replica copies the current one, and replaces it once
//! caught up.
//!
//! The current replica keeps serving. Operations are parked only during the final renames, so both directories hold the
//! same data whichever one a restart finds. The controller learns the new directory before that. Compaction pauses
//! meanwhile: it could remove the tombstone or abort marker of a record that is already copied.

use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor, Swap, Swapping};
use crate::interface::operation::Outcome;
use crate::interface::repair::RepairJob;
use crate::interface::{Level, Message};
use crate::log_dir::{CheckpointRow, METADATA_DIR, replica_dirs};
use crate::replicas::deletion::{deleted_name, remove_replica_dir};
use crate::replicas::directory_assignments::is_assigned_to;
use crate::replicas::futures::{Future, Move, Stage};
use crate::replicas::state::{Cause, State};
use crate::replicas::{Event, Replicas};
use bytes::Bytes;
use log::repair::{Progress, ScrubCursor, Scrubbed};
use log::{Disk, DiskError, Identity, Log, Synced};
use replica::Replica;
use types::{ErrorCode, Offset, TopicPartition};

/// The size of one read from the current replica.
const COPY_BYTES: u32 = 1 << 20;
/// The retry interval of a throttled move.
const THROTTLE_RETRY_MS: u64 = 100;

impl Replicas {
    pub(crate) fn prefer_directory(&mut self, partition: TopicPartition, directory: usize) {
        if self.table.hosted(partition).is_none() {
            self.directories.preferred.insert(partition, directory);
        }
    }

    /// Handles AlterReplicaLogDirs for one partition.
    pub(super) fn move_replica(&mut self, context: &mut Context, partition: TopicPartition, to: usize) -> Outcome {
        let unavailable = |message| Outcome::refused(ErrorCode::REPLICA_NOT_AVAILABLE, message);
        if !self.directories.is_online(to) {
            return Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, "the log directory is offline");
        }
        let Some(entry) = self.table.hosted(partition) else {
            // If a reassignment brings the replica here, it is created in that directory, on a shard that is not chosen yet.
            for shard in context.node.data_shards() {
                match shard == context.me {
                    true => self.prefer_directory(partition, to),
                    false => context.send_to_shard(shard, Message::PreferDirectory { partition, directory: to }),
                }
            }
            return unavailable("this broker has no replica of the partition yet");
        };
        match entry.state() {
            State::Waiting { .. } | State::Loading(_) | State::Deleting => {
                return unavailable("the replica is still loading");
            }
            State::Offline(_) | State::Repairing(..) => {
                return Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, "the replica is offline");
            }
            State::Moving(_, moving) if moving.is_swapping() => {
                return unavailable("the replica is completing another move; retry");
            }
            State::Moving(_, moving) if moving.destination() == to => return Outcome::Changed,
            State::Online(_) | State::Moving(..) => {}
        }
        let unreadable = self.repairs.describe_unreadable(context, &self.table, partition);
        if let Some(text) = unreadable.filter(|_| entry.directory() != to) {
            return Outcome::refused(ErrorCode::KAFKA_STORAGE_ERROR, text);
        }
        let (from, stored) = (entry.directory(), CheckpointRow::empty(to, entry.topic().clone(), partition));
        self.cancel_move(context, partition);
        if from != to {
            self.begin_move(context, stored);
        }
        Outcome::Changed
    }

    fn begin_move(&mut self, context: &mut Context, stored: CheckpointRow) {
        let (partition, to) = (stored.partition, stored.directory);
        let unique = (u128::from(context.rng.next_u64()) << 64) | u128::from(context.rng.next_u64());
        let dir_name = replica_dirs::future_name(&stored.topic, partition.partition, unique);
        let identity = Identity { folder: dir_name.as_str().into(), topic: partition.topic };
        let config = self.configs.get(context, partition.topic, &stored.topic);
        let log = Log::create(self.directories.disk(to).clone(), identity, config, context.now);
        let text = format!("moving {} to log directory {}", context.title(partition), self.directories[to].path);
        context.log_partition(partition, Level::Info, text);
        self.start_moving(context, Future { dir_name, stored }, Some(log));
        self.step_move(context, partition);
    }

    /// Resumes a move that an earlier run left unfinished, or deletes a copy that is of no use.
    pub(super) fn resume_move(&mut self, context: &mut Context, future: Future) {
        let (partition, to) = (future.stored.partition, future.stored.directory);
        if self.table.directory(partition) == Some(to) {
            remove_replica_dir(context, &self.directories, to, &future.dir_name, partition);
        } else if self.directories.is_online(to) {
            let trust = self.directories[to].last_run.trust;
            let job = Job::Recover(Box::new(self.recovery(context, &future.stored, &future.dir_name, trust)));
            let id = self.start_moving(context, future, None);
            context.start_job(JobFor::Move { partition, id }, job);
        }
    }

    fn start_moving(&mut self, context: &mut Context, future: Future, log: Option<Log>) -> u64 {
        let (id, partition) = (context.next_id(), future.stored.partition);
        let stage = if log.is_some() { Stage::Copying } else { Stage::Resumed };
        let moving = Box::new(Move { id, future, has_job: log.is_none(), read_generation: None, log, stage });
        self.table.transition(partition, |state| match state {
            State::Online(replica) => State::Moving(replica, moving),
            _ => unreachable!("only an online replica begins to move"),
        });
        id
    }

    fn stop_moving(&mut self, partition: TopicPartition) -> Option<Box<Move>> {
        let mut stopped = None;
        self.table.transition(partition, |state| match state {
            State::Moving(replica, moving) => {
                stopped = Some(moving);
                State::Online(replica)
            }
            other => other,
        });
        stopped
    }

    /// Cancels a move that is not swapping, and deletes the copy if its directory is online.
    fn cancel_move(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(ended) = self.stop_moving(partition) else { return };
        remove_replica_dir(context, &self.directories, ended.destination(), &ended.future.dir_name, partition);
        // The destination may already have been reported to the controller.
        self.assignments.consider(context, &self.directories, &self.table, partition);
    }

    /// The move resumes when the directory is online again.
    pub(super) fn cancel_moves_to(&mut self, context: &mut Context, failed: usize) {
        for partition in self.table.all_moving() {
            if self.table.peek_move(partition).is_some_and(|it| it.destination() == failed && !it.is_swapping()) {
                self.cancel_move(context, partition);
            }
        }
    }

    /// Abandons the future replica. The current one keeps serving.
    fn move_failed(&mut self, context: &mut Context, partition: TopicPartition, error: &log::Error) {
        let Some(directory) = self.table.peek_move(partition).map(Move::destination) else { return };
        let (title, path) = (context.title(partition), &self.directories[directory].path);
        let text = format!("failed to move {title} to log directory {path}: {error}");
        context.log_partition(partition, Level::Error, text);
        self.cancel_move(context, partition);
        if error.is_of_disk() {
            self.disk_failed(context, directory, &error.to_string());
        }
    }

    /// Resumes throttled moves.
    pub(crate) fn retry_moves(&mut self, context: &mut Context) {
        self.table.all_moving().into_iter().for_each(|partition| self.step_move(context, partition));
    }

    /// Advances a move by one step.
    pub(super) fn step_move(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some((replica, moving)) = self.table.moving(partition) else { return };
        let budget = match moving.has_caught_up() {
            _ if self.directories.is_congested(moving.destination()) => 0,
            // The metadata may already name the new directory, so the copy must not fall behind again.
            true => COPY_BYTES.into(),
            false => self.throttles.moves.left_at(context.now.at),
        };
        let (false, false, Some(log)) = (moving.has_job, context.stopping, &mut moving.log) else { return };
        let Some(current) = replica.log() else { return self.note_offline(context, partition) };
        if matches!(moving.stage, Stage::Resumed) {
            if moving.future.has_caught_up(context, &self.directories) {
                types::mark!("resumed-move-awaits-assignment");
                return context.set_timer_in(THROTTLE_RETRY_MS, Deadline::Moves);
            }
            if let Err(error) = log.restart_like(context.now, current) {
                return self.move_failed(context, partition, &error);
            }
            moving.stage = Stage::Copying;
        }
        if let Err(error) = log.agree_with(context.now, current) {
            return self.move_failed(context, partition, &error);
        }
        // The original has these records, or has discarded them itself.
        log.take_discards();
        let owner = JobFor::Move { partition, id: moving.id };
        if let Stage::Scrubbing(cursor) = moving.stage {
            if let Some(job) = log.scrub(cursor) {
                moving.has_job = true;
                return context.start_job(owner, Job::Repair(Box::new(RepairJob::Scrub(job))));
            }
            moving.stage = Stage::Scrubbed;
        }
        if current.end_offset() > log.end_offset() {
            if budget == 0 {
                return context.set_timer_in(THROTTLE_RETRY_MS, Deadline::Moves);
            }
            moving.read_generation = Some(current.generation());
            return match replica.read_own(log.end_offset(), COPY_BYTES.min(u32::try_from(budget).unwrap_or(u32::MAX))) {
                Ok(Some(range)) => {
                    moving.has_job = true;
                    context.start_job(owner, Job::Read(vec![range]));
                }
                Ok(None) => {}
                Err(replica::Failure { code: code @ ErrorCode::CORRUPT_MESSAGE, message }) => {
                    self.move_failed(context, partition, &log::Error::Refused { code, message })
                }
                Err(_) => self.note_offline(context, partition),
            };
        }
        match moving.stage {
            Stage::Copying | Stage::Scrubbed => {
                moving.has_job = true;
                return context.start_job(owner, Job::Log(log::Job::Sync(log.start_sync())));
            }
            Stage::Resumed | Stage::Scrubbing(_) | Stage::Checkpointing | Stage::Swapping(_) => return,
            Stage::Checkpointed => moving.stage = Stage::Assigning,
            Stage::Assigning | Stage::Confirmed => {}
        }
        if !is_assigned_to(context, &self.directories, partition, moving) {
            self.assignments.consider(context, &self.directories, &self.table, partition);
        } else if !context.has_running_job(partition) {
            self.begin_swap(context, partition);
        }
    }

    /// The current replica and the move whose job has ended, unless that move was cancelled.
    fn end_job(&mut self, partition: TopicPartition, id: u64) -> Option<(&mut Replica, &mut Move)> {
        let (replica, moving) = self.table.moving(partition).filter(|(_, moving)| moving.id == id)?;
        moving.has_job = false;
        Some((replica, moving))
    }

    pub(crate) fn future_opened(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        opened: Result<Log, log::Error>,
    ) {
        let Some((_, moving)) = self.end_job(partition, id) else { return };
        match opened {
            Ok(log) => {
                moving.log = Some(log);
                self.assignments.consider(context, &self.directories, &self.table, partition);
                self.step_move(context, partition);
            }
            Err(error) => self.move_failed(context, partition, &error),
        }
    }

    /// Appends a completed read to the future replica.
    pub(crate) fn move_read(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        read: Result<Bytes, DiskError>,
    ) {
        let Some((replica, Move { log: Some(log), read_generation, .. })) = self.end_job(partition, id) else { return };
        // After a truncation, the same position can hold batches that do not continue the copy.
        if replica.log().is_some_and(|log| Some(log.generation()) != *read_generation) {
            return self.step_move(context, partition);
        }
        let arrivals = replica.log().map_or(&[][..], |original| original.arrivals_from(log.end_offset()));
        match read.map(|bytes| log.append_fetched(context.now, &bytes, types::LeaderEpoch(i32::MAX), arrivals)) {
            Ok(Ok(appended)) => {
                self.throttles.moves.add(context.now.at, appended as u64);
                self.step_move(context, partition);
            }
            Ok(Err(log::Error::Refused { code: code @ ErrorCode::CORRUPT_MESSAGE, message })) => {
                let source = replica.log().map(Log::describe).unwrap_or_default();
                let message = format!("the source replica {source} is damaged: {message}");
                self.move_failed(context, partition, &log::Error::Refused { code, message });
                self.scrub_again(context, partition);
            }
            Ok(Err(error)) => self.move_failed(context, partition, &error),
            Err(error) => {
                let source = self.table.directory(partition).unwrap_or(METADATA_DIR);
                self.cancel_move(context, partition);
                self.disk_failed(context, source, &error.message);
            }
        }
    }

    pub(crate) fn move_synced(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        id: u64,
        done: log::JobDone,
    ) {
        let Some((_, Move { log: Some(log), stage, .. })) = self.end_job(partition, id) else { return };
        let log::JobDone::Synced(synced) = done else { return };
        if let Err(error) = log.sync_done(synced) {
            return self.move_failed(context, partition, &error);
        }
        if matches!(stage, Stage::Copying) {
            *stage = Stage::Scrubbing(ScrubCursor::at(Offset::ZERO));
        } else {
            *stage = Stage::Checkpointing;
            self.events.push(Event::AwaitsCheckpoint { partition, move_id: Some(id) });
        }
        self.step_move(context, partition);
    }

    pub(crate) fn move_scrubbed(&mut self, context: &mut Context, partition: TopicPartition, id: u64, done: Scrubbed) {
        let Some((_, Move { log: Some(log), stage, .. })) = self.end_job(partition, id) else { return };
        let has_stalled = done.has_stalled();
        context.metrics.repairs.scrubbed_bytes += done.bytes;
        match log.scrubbed(done) {
            Progress::Continues(next) => *stage = Stage::Scrubbing(next),
            Progress::Damaged(error) => return self.move_failed(context, partition, &error),
        }
        if has_stalled {
            return context.set_timer_in(THROTTLE_RETRY_MS, Deadline::Moves);
        }
        self.step_move(context, partition);
    }

    pub(crate) fn move_checkpointed(&mut self, context: &mut Context, partition: TopicPartition, id: u64) {
        if let Some((_, moving)) = self.table.moving(partition).filter(|(_, moving)| moving.id == id) {
            moving.stage = Stage::Checkpointed;
            self.step_move(context, partition);
        }
    }

    fn begin_swap(&mut self, context: &mut Context, partition: TopicPartition) {
        let Some(from) = self.table.directory(partition) else { return };
        let Some((_, Move { id, future, log: Some(log), has_job, stage, .. })) = self.table.moving(partition) else {
            return;
        };
        (*has_job, *stage) = (true, Stage::Swapping(Vec::new()));
        let target = Swapping {
            partition,
            id: *id,
            from,
            to: future.stored.directory,
            dir_name: replica_dirs::name(&future.stored.topic, partition.partition),
            future: future.dir_name.clone(),
            deleted_name: deleted_name(context, partition),
        };
        let Swapping { to, dir_name, future, deleted_name, .. } = target.clone();
        let (from, to) = (self.directories.disk(from).clone(), self.directories.disk(to).clone());
        let swap = Swap { sync: log.start_sync(), from, to, future, dir_name, deleted_name };
        context.start_job(JobFor::Swap(Box::new(target)), Job::Swap(Box::new(swap)));
    }

    pub(crate) fn swapped(&mut self, context: &mut Context, swap: &Swapping, done: Result<Synced, DiskError>) {
        let partition = swap.partition;
        let is_current = self.table.peek_move(partition).is_some_and(|moving| moving.id == swap.id);
        let ended = if is_current { self.stop_moving(partition) } else { None };
        let copies = [(swap.to, swap.dir_name.as_str()), (swap.to, swap.future.as_str())];
        let source = (swap.from, swap.deleted_name.as_str());
        let Some(Move { log: Some(log), stage: Stage::Swapping(parked), .. }) = ended.map(|ended| *ended) else {
            // The partition was dropped during the swap, so remove all its directories.
            let all = copies.into_iter().chain([source]);
            return all.for_each(|(dir, name)| remove_replica_dir(context, &self.directories, dir, name, partition));
        };
        match done {
            Ok(synced) => self.replace_with_future(context, swap, log, synced),
            Err(error) => {
                let text = format!("failed to move {} to another log directory: {error}", context.title(partition));
                context.log_partition(partition, Level::Error, text);
                // A source that has failed may be unreadable from now on.
                if self.directories.is_online(swap.from) {
                    copies
                        .into_iter()
                        .for_each(|(dir, name)| remove_replica_dir(context, &self.directories, dir, name, partition));
                    self.stop_unless_copy_is_gone(swap);
                }
            }
        }
        self.take_offline_with_directory(context, partition);
        self.note_offline(context, partition);
        self.take_role(context, partition);
        self.touch(partition);
        self.perform_parked(context, partition, parked);
        self.reopen_partitions(context);
    }

    /// The metadata names the destination, so a restart would prefer a copy that is left there to any later writes.
    fn stop_unless_copy_is_gone(&mut self, swap: &Swapping) {
        let disk = self.directories.disk(swap.to);
        let names = disk.sync_folder("").and_then(|()| disk.list(""));
        if !names.is_ok_and(|names| !names.contains(&swap.dir_name))
            && let Some(replica) = self.table.replica(swap.partition)
        {
            replica.go_offline(format!("its move may have left {}; restart the broker", disk.describe(&swap.dir_name)));
        }
    }

    /// Makes the future replica the current one.
    fn replace_with_future(&mut self, context: &mut Context, swap: &Swapping, log: Log, synced: Synced) {
        let (partition, now) = (swap.partition, context.now);
        self.table.set_directory(partition, swap.to);
        let Some(replica) = self.table.replica(partition) else { return };
        // The end of a sync may write to the log's directory, so the log must know its new name first.
        replica.replace_log(now.at, log, &swap.dir_name);
        replica.sync_done(now, synced);
        if !self.directories.is_online(swap.from) {
            // The replica went offline with the source directory, but the copy is complete.
            self.take_offline(context, partition, Cause::Transient);
        } else if replica.has_disk_failed() {
            return;
        }
        let text = format!("moved {} to log directory {}", context.title(partition), self.directories[swap.to].path);
        context.log_partition(partition, Level::Info, text);
        remove_replica_dir(context, &self.directories, swap.from, &swap.deleted_name, partition);
        context.checkpoint_soon();
    }
}
