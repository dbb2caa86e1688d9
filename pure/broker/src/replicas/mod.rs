//! The local replicas of one shard: loading, reads and writes, maintenance, moves and deletion.
//!
//! Each replica is in one `state::State`, which `lifecycle` and `directory_moves` change.
//!
//! Must not depend on connections, requests or other nodes. It notifies other modules through [`Event`].

mod activity;
mod backpressure;
mod cleaner_queue;
mod deletion;
mod directories;
mod directory_assignments;
mod directory_moves;
mod disk_space;
mod futures;
mod health;
mod held_memory;
mod lifecycle;
pub(crate) mod log_config;
mod log_swap;
mod marker_attempts;
mod metadata_updates;
mod metrics;
mod partition_map;
mod partition_memory;
mod partitions;
mod phases;
mod placement;
mod producer_memory;
mod remote_storage;
mod repair;
mod retention_pause;
mod schema_validation;
mod stalls;
mod state;
mod strays;
mod subscriptions;
mod table;
mod throttle;
mod txn_verification;

pub(crate) use cleaner_queue::CleanerQueue;
pub(crate) use partitions::read_ranges;
pub(crate) use stalls::StallSamples;

use crate::context::Context;
use crate::interface::Message;
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::Outcome;
use crate::log_dir::{CheckpointRow, Directory};
use backpressure::Backpressure;
use directories::Directories;
use directory_assignments::Assignments;
use disk_space::DiskSpace;
use health::Degraded;
use log_config::Configs;
use marker_attempts::MarkerAttempts;
use metadata::controller::Command;
use metadata_updates::Unapplied;
use partitions::Work;
use phases::Phase;
use producer_memory::ProducerMemory;
use remote_storage::RemoteStorage;
use repair::Repairs;
use replica::Replica;
use schema_validation::SchemaValidation;
use std::collections::BTreeSet;
use std::sync::Arc;
use strays::Strays;
use subscriptions::Subscriptions;
use table::Table;
use throttle::Throttles;
use txn_verification::TxnVerifications;
use types::{ErrorCode, NodeId, ProducerId, ShardId, TopicPartition};

pub(crate) struct Replicas {
    /// The state of each replica.
    table: Table,
    phase: Phase,
    partition_memory: partition_memory::PartitionMemory,
    pub directories: Directories,
    pub assignments: Assignments,
    repairs: Repairs,
    pub space: DiskSpace,
    pub strays: Strays,
    configs: Configs,
    pub unapplied: Unapplied,
    work: Work,
    verifications: TxnVerifications,
    marker_attempts: MarkerAttempts,
    pub subscriptions: Subscriptions,
    degraded: Degraded,
    producer_memory: ProducerMemory,
    pub throttles: Throttles,
    pub schemas: SchemaValidation,
    backpressure: Backpressure,
    /// `None` without a bucket.
    remote: Option<Box<RemoteStorage>>,
    events: Vec<Event>,
}

/// A change that other modules must react to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The partition now follows this leader, or none.
    Follows { partition: TopicPartition, leader: Option<NodeId> },
    /// A follower may fetch again: it has synced what it must acknowledge, or its disk is no longer congested.
    MayFetch(TopicPartition),
    /// A leader that has waited for its epoch history should call `prepare_append` again.
    MayAppend(TopicPartition),
    /// This shard gained or lost the leadership of an internal topic's partition.
    Coordinates { partition: TopicPartition, leads: bool },
    /// A marker ended a producer's transaction in a partition of `__consumer_offsets`.
    Marked { partition: TopicPartition, producer: ProducerId, commit: bool },
    /// A waiter of another module has fired.
    Fired { waiter: u64, code: ErrorCode },
    /// A log directory went offline.
    DirectoryFailed(usize),
    /// The partition or its move needs a checkpoint. `restart_given_up` or `move_checkpointed` must follow it.
    AwaitsCheckpoint { partition: TopicPartition, move_id: Option<u64> },
    /// After the next checkpoint, the replica reports this log start offset, and the segments below it are deleted.
    AwaitsStartCheckpoint { partition: TopicPartition, start: types::Offset },
    /// A compaction removes its tombstones and markers after the next checkpoint.
    AwaitsPurgeCheckpoint(TopicPartition),
}

impl Replicas {
    pub fn new(
        context: &Context,
        directories: Arc<Vec<Directory>>,
        storage: Option<Arc<remote::Storage>>,
        cleaner_queue: Arc<CleanerQueue>,
    ) -> Replicas {
        Replicas {
            table: Table::default(),
            phase: Phase::AwaitingImage,
            partition_memory: partition_memory::PartitionMemory::new(context),
            directories: Directories::new(directories),
            assignments: Assignments::default(),
            repairs: Repairs::default(),
            space: DiskSpace::default(),
            strays: Strays::default(),
            configs: Configs::new(storage.is_some()),
            unapplied: Unapplied::default(),
            work: Work::new(cleaner_queue),
            verifications: TxnVerifications::default(),
            marker_attempts: MarkerAttempts::default(),
            subscriptions: Subscriptions::default(),
            degraded: Degraded::default(),
            producer_memory: ProducerMemory::new(context),
            throttles: Throttles::default(),
            schemas: SchemaValidation::default(),
            backpressure: Backpressure::default(),
            remote: storage.map(|storage| Box::new(RemoteStorage::new(context, storage))),
            events: Vec::new(),
        }
    }

    /// The replica in any role, if its log is open.
    pub fn get(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.table.replica(partition)
    }

    /// The replica, if this shard leads the partition and its log is open.
    pub fn leader(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.table.leader(partition)
    }

    /// See [`Table::is_held`].
    pub fn is_held(&self, partition: TopicPartition) -> bool {
        self.table.is_held(partition)
    }

    pub fn is_active(&self) -> bool {
        !self.table.schedule.active().is_empty()
    }

    /// The leaders whose ISR may change by time alone. A quiescent partition's cannot.
    pub fn active_leaders(&self) -> Vec<TopicPartition> {
        let leaders = self.table.active_replicas().filter(|(_, replica)| replica.is_leader());
        leaders.map(|(partition, _)| partition).collect()
    }

    /// As `active_leaders`, for the periodic check. If there are too many, maintenance passes them to `take_followed`.
    pub fn leaders_to_check(&self) -> Vec<TopicPartition> {
        if self.table.schedule.exceeds_check_limit() { Vec::new() } else { self.active_leaders() }
    }

    /// As `get`, with the current activity of the followers' fetch sessions.
    pub fn for_isr_check(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        let replica = self.table.replica(partition)?;
        replica.note_sessions(|session| self.subscriptions.polled_at(session));
        Some(replica)
    }

    /// Takes the leaders whose ISR needs a check.
    pub fn take_followed(&mut self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.work.followed)
    }

    /// The next AssignReplicasToDirs request, if any. Pass its outcome to `assigned_by`.
    pub fn next_assignments(&mut self, context: &Context) -> Option<Command> {
        self.assignments.next(context, &self.directories, &self.table)
    }

    pub fn assigned_by(&mut self, context: &mut Context, outcome: Outcome) {
        for partition in self.assignments.on_response(context, &self.directories, &mut self.table, outcome) {
            self.touch(partition);
        }
    }

    pub fn checkpoint_rows(&mut self) -> Vec<CheckpointRow> {
        self.table.schedule.forget_changes();
        // Kafka's files name topics, and a new topic of the same name must not inherit these offsets.
        let entries = self.table.entries().filter(|(partition, _)| !self.awaits_removal(*partition));
        entries.flat_map(|(partition, entry)| entry.rows(partition)).flatten().collect()
    }

    /// Notifies shard 0, once, that this shard's rows may have changed.
    pub fn report_outdated_checkpoints(&mut self, context: &mut Context) {
        if self.table.schedule.take_first_change() {
            context.send_to_shard(ShardId(0), Message::CheckpointOutdated);
        }
    }

    pub fn await_start_checkpoint(&mut self, partition: TopicPartition, start: types::Offset) {
        self.events.push(Event::AwaitsStartCheckpoint { partition, start });
    }

    /// The health issues of this shard's replicas.
    pub fn health_issues(&mut self, context: &Context) -> Vec<HealthIssue> {
        if !self.table.schedule.exceeds_check_limit() {
            for partition in self.table.schedule.active() {
                self.degraded.refresh(context, *partition, self.table.peek(*partition));
            }
        }
        let starting =
            || HealthIssue::hinders("starting", "waiting for cluster metadata or loading partition logs".to_owned());
        let mut found = Vec::from_iter((self.phase < Phase::Loaded).then(starting));
        found.extend(self.directories.health_issues().filter(|_| context.me == ShardId(0)));
        found.extend(self.degraded.issues(context, self.space.is_refusing_writes(), self.table.offline()));
        found.extend(self.space.health_issue(context).filter(|_| context.me == context.node.first_data_shard()));
        found.extend(self.repair_issue(context));
        found.extend(self.unreadable_issue(context));
        found.extend(self.partition_memory.health_issue(context));
        found.extend(self.producer_memory.health_issue(context));
        found.extend(self.repairs.reports.health_issue(context));
        found.extend(self.congestion_warnings(context.now.at));
        found.extend(self.strays.warning(&self.directories));
        found.extend(self.remote.iter_mut().flat_map(|remote| remote.warnings(context)));
        found
    }

    /// The log directories that are full, or below `vltava.log.free.bytes.min`.
    pub fn full_directories(&mut self, context: &mut Context) -> Vec<types::Uuid> {
        self.space.full_directories(context, &self.directories, self.degraded.has_full_followers())
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }
}
