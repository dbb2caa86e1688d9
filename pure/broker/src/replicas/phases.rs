//! The phases of a shard's replicas as a whole: from the first image until all logs are recovered, and the clean shutdown.

use crate::context::{Context, Deadline};
use crate::interface::{Level, Message};
use crate::log_dir::{CheckpointRow, Freshness};
use crate::replicas::deletion::{finish_earlier_deletions, remove_replica_dir};
use crate::replicas::metadata_updates::{Placed, placed};
use crate::replicas::remote_storage::RemoteStorage;
use crate::replicas::state::{Cause, State};
use crate::replicas::{Replicas, futures, partition_memory};
use types::{ShardId, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// No partition is known, so a checkpoint would erase the last run's.
    AwaitingImage,
    /// The partitions of the first image are getting their states.
    Opening,
    Loading,
    /// Each log is online or has failed to open.
    Loaded,
    /// No log of the last run is left to recover.
    Recovered,
    /// Shard 0 knows that the next start need not assume a power loss for this shard's replicas.
    Reported,
    /// A clean shutdown has reported the final rows, so no log may change.
    Closed,
}

impl Replicas {
    /// Opens everything that the image has for this shard. Called once, with the first image.
    pub(crate) fn open_partitions(&mut self, context: &mut Context) {
        self.phase = Phase::Opening;
        self.partition_memory.charge(context);
        if !context.is_control_shard() {
            self.configure_remote(context);
            self.throttles.configure(context);
            self.strays.find(context, &self.directories);
            finish_earlier_deletions(context, &self.directories);
            let mut futures = futures::find(context, &self.directories, &mut self.strays);
            let image = context.image.clone();
            let mut topics = Vec::from_iter(image.topics());
            if partition_memory::is_overloaded(context) {
                topics.sort_by_key(|topic| topic.partition_count());
            }
            for place in topics.into_iter().flat_map(|topic| placed(context, topic)).collect::<Vec<Placed>>() {
                let future = futures.remove(&place.partition);
                self.open_partition(context, place, future);
            }
            // The others are no longer hosted here. They stay if an offline log directory may hold the original.
            for (partition, future) in futures.into_iter().filter(|_| self.directories.first_offline().is_none()) {
                remove_replica_dir(context, &self.directories, future.stored.directory, &future.dir_name, partition);
            }
        }
        self.phase = Phase::Loading;
        if !context.is_control_shard() {
            context.set_timer(context.now.at, Deadline::Scrub);
        }
        self.advance_phase(context);
    }

    pub(super) fn advance_phase(&mut self, context: &mut Context) {
        if self.phase == Phase::Loading && self.table.loading_count() == 0 {
            self.phase = Phase::Loaded;
        }
        // A replica without a cause is being loaded again.
        let is_unrecovered = |partition: &TopicPartition| {
            matches!(self.table.cause(*partition), None | Some(Cause::Unrecovered | Cause::Damaged | Cause::Transient))
        };
        if self.phase == Phase::Loaded && !self.table.offline().iter().any(is_unrecovered) {
            self.phase = Phase::Recovered;
        }
        let may_catch_up =
            |remote: &RemoteStorage| remote.may_yet_catch_up(context, &self.directories, !self.unapplied.is_empty());
        if self.phase == Phase::Recovered && !self.remote.as_deref().is_some_and(may_catch_up) {
            self.phase = Phase::Reported;
            context.send_to_shard(ShardId(0), Message::Recovered);
        }
    }

    pub(super) fn log_progress(&self, context: &mut Context) {
        let (me, left) = (context.me, self.table.loading_count());
        if left == 0 {
            context.log(Level::Info, format!("shard {me}: loaded {} partitions", self.table.hosted_count()));
        } else if left.is_multiple_of(100) {
            context.log(Level::Info, format!("shard {me}: {left} partitions left to load"));
        }
    }

    /// Begins a clean shutdown by syncing every log.
    pub(crate) fn close(&mut self, context: &mut Context) {
        self.apply_removals(context);
        let logs = self.table.replicas().filter_map(|(partition, replica)| Some((partition, replica.log()?)));
        let unsynced = logs.filter(|(_, log)| log.synced_offset() < log.end_offset());
        let unsynced: Vec<_> = unsynced.map(|(partition, log)| (partition, log.end_offset())).collect();
        unsynced.iter().for_each(|(partition, _)| self.sync_now(context, *partition));
        self.work.unsynced = unsynced;
    }

    /// Follows `close`. Once the logs are synced, closes them. Returns their rows, which are unknown before the first
    /// image, and whether all are recovered.
    pub(crate) fn finish_closing(&mut self, context: &mut Context) -> Option<(Option<Vec<CheckpointRow>>, bool)> {
        while let Some((partition, end)) = self.work.unsynced.last().copied() {
            let log = self.table.log(partition).filter(|_| !self.table.is_held(partition));
            if log.is_some_and(|log| log.synced_offset() < end.min(log.end_offset())) {
                // An earlier sync may have been running, or this one could not open its files.
                self.sync_now(context, partition);
                return None;
            }
            self.work.unsynced.pop();
        }
        self.apply_removals(context);
        self.stop_logs(context);
        let mut rows = self.checkpoint_rows();
        for row in rows.iter_mut().filter(|row| self.is_final(context, row)) {
            row.freshness = Freshness::Closed;
        }
        // A log in the last step of a move is closed in one place and opened in another.
        let is_swapping = self.table.all_moving().into_iter().any(|partition| self.table.is_held(partition));
        let phase = std::mem::replace(&mut self.phase, Phase::Closed);
        Some(((phase >= Phase::Opening).then_some(rows), phase >= Phase::Recovered && !is_swapping))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.phase == Phase::Closed
    }

    /// Whether the row describes a log that is synced and that nothing will change.
    fn is_final(&self, context: &Context, row: &CheckpointRow) -> bool {
        let Some(State::Online(replica)) = self.table.state(row.partition) else {
            return false;
        };
        let is_synced = replica.log().is_some_and(|log| log.synced_offset() >= log.end_offset());
        let is_busy = context.has_running_job(row.partition) || self.work.cleaner.is_suspended(row.partition);
        row.freshness == Freshness::Running && is_synced && !is_busy
    }

    /// Persists the state that lets the next start skip recovery.
    fn stop_logs(&mut self, context: &mut Context) {
        for partition in self.table.replicas().map(|(partition, _)| partition).collect::<Vec<_>>() {
            self.table.replica(partition).into_iter().for_each(replica::Replica::stop);
            if let Some(Err(error)) = self.table.moving(partition).map(|(_, moving)| moving.stop()) {
                context
                    .log(Level::Warn, format!("failed to close a future replica, so it will be copied again: {error}"));
            }
        }
    }
}
