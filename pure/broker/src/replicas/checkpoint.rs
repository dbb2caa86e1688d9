//! Writes Kafka's checkpoint files (recovery points, log start offsets, high watermarks) and the clean shutdown marker.
//! The first data shard writes them for all shards, and shard 0 the final ones.

use crate::context::{Context, Deadline};
use crate::interface::operation::CheckpointRow;
use crate::interface::{Level, Message, Output};
use crate::replicas::partitions::{Hosted, State};
use crate::replicas::{
    CLEAN_SHUTDOWN, CLEANED, HIGH_WATERMARKS, RECOVERY_POINTS, Replicas, START_OFFSETS, TOPICS, clean_mark, encode_ids,
};
use log::checkpoint::{Offsets, encode_offsets};
use log::{Disk, ErrorKind};
use types::{Offset, TopicPartition};

/// How soon a moved start offset is written down.
const SOON_MS: u64 = 10;
/// How far a clean stop has come, on shard 0.
#[derive(Debug, Default)]
pub(crate) struct Closing {
    broker_epoch: Option<i64>,
    rows: Vec<CheckpointRow>,
    shards: u16,
    unrecovered: bool,
}

impl<D: Disk> Replicas<D> {
    /// A start offset has moved: it is written down soon, so that what was deleted stays so after a crash.
    pub(crate) fn checkpoint_soon(&mut self, context: &mut Context<D>) {
        let writer = context.node.first_data_shard();
        if context.me != writer {
            context.send_to_shard(writer, Message::CheckpointSoon);
        } else if self.checkpoint_due.is_none_or(|due| due <= context.now.at) {
            context.set_timer(*self.checkpoint_due.insert(context.now.at.plus_ms(SOON_MS)), Deadline::CheckpointOnce);
        }
    }

    pub(crate) fn write_checkpoints(&mut self, context: &mut Context<D>, rows: &[CheckpointRow]) {
        for directory in self.online_directories().collect::<Vec<_>>() {
            self.write_checkpoints_in(context, directory, rows);
        }
    }

    fn write_checkpoints_in(&mut self, context: &mut Context<D>, directory: usize, rows: &[CheckpointRow]) {
        let above = |floor: Offset, of: fn(&CheckpointRow) -> Offset| -> Offsets {
            let own = rows.iter().filter(|row| row.directory == directory && of(row) > floor);
            own.map(|row| ((row.topic.clone(), row.partition.partition), of(row))).collect()
        };
        let all = Offset(i64::MIN);
        let own = rows.iter().filter(|row| row.directory == directory);
        let topics = own.map(|row| (row.topic.clone(), row.partition.topic)).collect();
        // Whose the offsets are comes last: with an older one a new topic's offsets are not believed, which is safe.
        let files = [
            (RECOVERY_POINTS, encode_offsets(&above(all, |row| row.recovery_point))),
            (START_OFFSETS, encode_offsets(&above(Offset::ZERO, |row| row.log_start_offset))),
            (CLEANED, encode_offsets(&above(Offset::ZERO, |row| row.cleaned_to))),
            (HIGH_WATERMARKS, encode_offsets(&above(all, |row| row.high_watermark))),
            (TOPICS, encode_ids(&topics)),
        ];
        for (name, bytes) in files {
            if let Err(error) = self.disk(directory).write_small(name, &bytes, false) {
                context.log(Level::Warn, format!("failed to write a checkpoint: {error}"));
                if error.kind == ErrorKind::Failed {
                    return self.disk_failed(context, directory, &error.message);
                }
            }
        }
    }

    /// The epoch for the clean shutdown marker.
    pub(crate) fn set_broker_epoch(&mut self, epoch: Option<i64>) {
        self.closing.broker_epoch = epoch;
    }

    /// A shard has stopped; with the last one the mark of a clean stop is set, unless something was not recovered yet:
    /// then the next start must look at it as this one would have.
    pub(crate) fn shard_closed(&mut self, context: &mut Context<D>, rows: Vec<CheckpointRow>, recovered: bool) {
        self.closing.rows.extend(rows);
        self.closing.unrecovered |= !recovered;
        self.closing.shards += 1;
        if self.closing.shards < context.node.shards {
            return;
        }
        let rows = std::mem::take(&mut self.closing.rows);
        if self.has_image {
            self.write_checkpoints(context, &rows);
        }
        let clean = !self.closing.unrecovered;
        let mark = clean_mark(self.closing.broker_epoch.unwrap_or(-1));
        for directory in self.online_directories().filter(|_| clean).collect::<Vec<_>>() {
            if let Err(error) = self.disk(directory).write_small(CLEAN_SHUTDOWN, &mark, false) {
                context.log(Level::Warn, format!("failed to write the clean shutdown marker: {error}"));
            }
        }
        context.out.push(Output::Stopped);
    }

    pub(crate) fn checkpoint_rows(&self) -> Vec<CheckpointRow> {
        let mut rows = self.future_rows();
        let row = |(partition, hosted): (&TopicPartition, &Hosted<D>)| {
            let State::Open(replica) = &hosted.state else { return None };
            let log = replica.log()?;
            let (topic, high_watermark) = (hosted.topic.clone(), replica.high_watermark());
            Some(CheckpointRow::of(log, high_watermark, hosted.directory, topic, *partition))
        };
        let open = self.partitions.hosted.iter().filter_map(row);
        // What is not open keeps what the last run knew of it.
        let is_known = |hosted: &Hosted<D>| match &hosted.state {
            State::Opening { .. } => true,
            State::Open(replica) => replica.log().is_none(),
        };
        let closed = self.partitions.hosted.iter().filter(|(_, hosted)| is_known(hosted));
        let kept = |(partition, hosted): (&TopicPartition, &Hosted<D>)| {
            self.directories[hosted.directory].last_run.row(hosted.directory, &hosted.topic, *partition)
        };
        rows.extend(open.chain(closed.map(kept)));
        rows
    }
}
