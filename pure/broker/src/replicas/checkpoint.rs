//! Schedules Kafka's checkpoint files (recovery points, log start offsets, high watermarks) and the clean shutdown marker.
//! The first data shard starts the jobs for all shards, and shard 0 writes the final ones.

use crate::context::{Context, Deadline};
use crate::interface::checkpoint::Checkpoint;
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::CheckpointRow;
use crate::interface::{Level, Message, Output};
use crate::replicas::partitions::{Hosted, State};
use crate::replicas::{CLEAN_SHUTDOWN, Replicas, clean_shutdown_marker};
use log::{Disk, DiskError, ErrorKind};
use std::collections::BTreeMap;
use types::{ShardId, TopicPartition};

/// The delay before a changed log start offset is checkpointed.
const SOON_MS: u64 = 10;

/// The progress of a clean shutdown. Shard 0 collects that of all shards.
#[derive(Debug, Default)]
pub(crate) struct Closing {
    /// This shard waits for a checkpoint job.
    is_pending: bool,
    broker_epoch: Option<i64>,
    rows: Vec<CheckpointRow>,
    shards: u16,
    unrecovered: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// This shard has reported a change since its rows were gathered.
    is_reported: bool,
    /// No shard has reported a change since the last periodic checkpoint.
    is_current: bool,
    /// The directories that a job writes to, and the newer rows that wait for it.
    running: BTreeMap<usize, Option<Vec<CheckpointRow>>>,
}

impl Replicas {
    /// Schedules an early checkpoint after a log start offset moved, so that deleted records stay deleted after a
    /// crash.
    pub(crate) fn checkpoint_soon(&mut self, context: &mut Context) {
        let writer = context.node.first_data_shard();
        if context.me != writer {
            context.send_to_shard(writer, Message::CheckpointSoon);
        } else if self.checkpoint_due.is_none_or(|due| due <= context.now.at) {
            context.set_timer(*self.checkpoint_due.insert(context.now.at.plus_ms(SOON_MS)), Deadline::CheckpointOnce);
        }
    }

    /// Notifies the writing shard, once, that this shard's rows may have changed.
    pub(crate) fn report_outdated_checkpoints(&mut self, context: &mut Context) {
        if !self.partitions.schedule.take_changed() || std::mem::replace(&mut self.checkpoints.is_reported, true) {
            return;
        }
        match context.node.first_data_shard() {
            writer if writer == context.me => self.outdate_checkpoints(),
            writer => context.send_to_shard(writer, Message::CheckpointOutdated),
        }
    }

    pub(crate) fn outdate_checkpoints(&mut self) {
        self.checkpoints.is_current = false;
    }

    /// Whether the rows of all shards must be gathered. If not, it only checks that the disks work.
    pub(crate) fn begin_checkpoint(&mut self, context: &mut Context) -> bool {
        let was_current = std::mem::replace(&mut self.checkpoints.is_current, true);
        if was_current {
            for directory in self.online_directories().collect::<Vec<_>>() {
                self.start_checkpoint(context, directory, None);
            }
        }
        !was_current
    }

    pub(crate) fn write_checkpoints(&mut self, context: &mut Context, rows: impl Iterator<Item = CheckpointRow>) {
        for (directory, rows) in self.by_directory(rows) {
            self.start_checkpoint(context, directory, Some(rows));
        }
    }

    fn by_directory(&self, rows: impl Iterator<Item = CheckpointRow>) -> BTreeMap<usize, Vec<CheckpointRow>> {
        let mut all: BTreeMap<_, _> = self.online_directories().map(|directory| (directory, Vec::new())).collect();
        for row in rows {
            if let Some(own) = all.get_mut(&row.directory) {
                own.push(row);
            }
        }
        all
    }

    fn start_checkpoint(&mut self, context: &mut Context, directory: usize, rows: Option<Vec<CheckpointRow>>) {
        if let Some(next) = self.checkpoints.running.get_mut(&directory) {
            *next = rows.or(next.take());
        } else if !context.stopping && self.is_online(directory) {
            self.checkpoints.running.insert(directory, None);
            let checkpoint = Checkpoint { disk: self.disk(directory).clone(), rows };
            context.start_job(JobFor::Checkpoint { directory }, Job::Checkpoint(checkpoint));
        }
    }

    pub(crate) fn checkpoint_done(&mut self, context: &mut Context, directory: usize, errors: &[DiskError]) {
        self.checkpoint_failed(context, directory, errors);
        if let Some(Some(rows)) = self.checkpoints.running.remove(&directory) {
            self.start_checkpoint(context, directory, Some(rows));
        }
        self.finish_closing(context);
    }

    fn checkpoint_failed(&mut self, context: &mut Context, directory: usize, errors: &[DiskError]) {
        for error in errors {
            self.outdate_checkpoints();
            context.log(Level::Warn, format!("failed to write a checkpoint: {error}"));
            if error.kind == ErrorKind::Failed {
                self.disk_failed(context, directory, &error.message);
            }
        }
    }

    /// Closes the logs and hands their rows to shard 0, once no job can overwrite the final checkpoints.
    pub(crate) fn close(&mut self, context: &mut Context) {
        self.closing.is_pending = true;
        self.finish_closing(context);
    }

    pub(super) fn finish_closing(&mut self, context: &mut Context) {
        let is_writing = self.checkpoints.running.keys().any(|directory| self.is_online(*directory));
        if is_writing || !std::mem::take(&mut self.closing.is_pending) {
            return;
        }
        self.apply_removals(context);
        self.close_partitions(context);
        // A log in the last step of a move is closed in one place and opened in another.
        let (rows, recovered) = (self.checkpoint_rows(), self.has_recovered() && !self.is_swapping());
        if context.me == ShardId(0) {
            self.shard_closed(context, rows, recovered);
        } else {
            context.send_to_shard(ShardId(0), Message::Closed { rows, recovered });
            context.out.push(Output::Stopped);
        }
    }

    /// The epoch for the clean shutdown marker.
    pub(crate) fn set_broker_epoch(&mut self, epoch: Option<i64>) {
        self.closing.broker_epoch = epoch;
    }

    /// Records that a shard has stopped. After the last one, writes the clean shutdown marker, unless a log is still
    /// unrecovered: the next start must then recover it as this one would have.
    pub(crate) fn shard_closed(&mut self, context: &mut Context, rows: Vec<CheckpointRow>, recovered: bool) {
        self.closing.rows.extend(rows);
        self.closing.unrecovered |= !recovered;
        self.closing.shards += 1;
        if self.closing.shards < context.node.shards {
            return;
        }
        let rows = std::mem::take(&mut self.closing.rows);
        if self.has_image {
            for (directory, rows) in self.by_directory(rows.into_iter()) {
                let errors = Checkpoint { disk: self.disk(directory).clone(), rows: Some(rows) }.run();
                self.checkpoint_failed(context, directory, &errors);
            }
        }
        let clean = !self.closing.unrecovered;
        let marker = clean_shutdown_marker(self.closing.broker_epoch.unwrap_or(-1));
        for directory in self.online_directories().filter(|_| clean).collect::<Vec<_>>() {
            if let Err(error) = self.disk(directory).write_small(CLEAN_SHUTDOWN, &marker, false) {
                context.log(Level::Warn, format!("failed to write the clean shutdown marker: {error}"));
            }
        }
        context.out.push(Output::Stopped);
    }

    pub(crate) fn checkpoint_rows(&mut self) -> Vec<CheckpointRow> {
        self.checkpoints.is_reported = false;
        let mut rows = self.future_rows();
        rows.extend(self.partitions.hosted.iter().map(|(partition, hosted)| self.checkpoint_row(*partition, hosted)));
        // The files name topics, and a new topic of the same name must not inherit these offsets.
        rows.retain(|row| !self.awaits_removal(row.partition));
        rows
    }

    /// A log that failed to open keeps the offsets of the last run.
    pub(super) fn checkpoint_row(&self, partition: TopicPartition, hosted: &Hosted) -> CheckpointRow {
        let Hosted { directory, topic, state, .. } = hosted;
        match state {
            State::Opening { row, .. } => (**row).clone(),
            State::Open(replica) => match replica.checkpoint_offsets() {
                Some(offsets) => {
                    CheckpointRow::of(offsets, replica.high_watermark(), *directory, topic.clone(), partition)
                }
                None => self.directories[*directory].last_run.row(*directory, topic, partition),
            },
        }
    }
}
