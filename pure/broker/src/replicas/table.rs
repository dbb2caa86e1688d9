//! The replicas of a shard, by partition. It makes every change of a [`State`], so that its indexes cannot disagree with them.

use crate::interface::operation::{PartitionOp, ReplyTo};
use crate::log_dir::CheckpointRow;
use crate::replicas::activity::{Activity, Schedule};
use crate::replicas::futures::Move;
use crate::replicas::partition_map::PartitionMap;
use crate::replicas::repair::attempt::Repair;
use crate::replicas::state::{Cause, State};
use log::Log;
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use types::{Now, Text, TopicId, TopicPartition};

#[derive(Default)]
pub(super) struct Table {
    entries: PartitionMap<Entry>,
    index: Index,
    pub schedule: Schedule,
}

pub(super) struct Entry {
    topic: Text,
    directory: usize,
    state: State,
    activity: Activity,
}

/// What would otherwise need a pass over all entries.
#[derive(Default)]
struct Index {
    /// The number of hosted replicas in each log directory.
    counts: BTreeMap<usize, usize>,
    loading: usize,
    waiting: BTreeSet<TopicPartition>,
    moving: BTreeSet<TopicPartition>,
    offline: BTreeSet<TopicPartition>,
}

impl Index {
    fn update(&mut self, partition: TopicPartition, entry: &Entry, is_added: bool) {
        let count = |count: &mut usize| *count = if is_added { *count + 1 } else { *count - 1 };
        if entry.state.is_hosted() {
            count(self.counts.entry(entry.directory).or_default());
        }
        let set = match &entry.state {
            State::Waiting { .. } => &mut self.waiting,
            State::Moving(..) => &mut self.moving,
            State::Offline(_) | State::Repairing(..) => &mut self.offline,
            State::Loading(loading) if loading.is_retry => &mut self.offline,
            State::Loading(_) => return count(&mut self.loading),
            State::Online(_) | State::Deleting => return,
        };
        if is_added {
            set.insert(partition);
        } else {
            set.remove(&partition);
        }
    }
}

impl Entry {
    pub fn topic(&self) -> &Text {
        &self.topic
    }

    /// The index of its log directory.
    pub fn directory(&self) -> usize {
        self.directory
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn is_active(&self) -> bool {
        self.activity.is_active()
    }

    pub fn rows(&self, partition: TopicPartition) -> [Option<CheckpointRow>; 2] {
        self.state.rows(self.directory, &self.topic, partition)
    }
}

impl Table {
    /// Replaces any entry of the partition.
    pub fn insert(&mut self, partition: TopicPartition, topic: Text, directory: usize, state: State) {
        self.remove(partition);
        let entry = Entry { topic, directory, state, activity: Activity::default() };
        self.index.update(partition, &entry, true);
        self.entries.insert(partition, entry);
    }

    pub fn remove(&mut self, partition: TopicPartition) -> Option<(Text, usize, State)> {
        let entry = self.entries.remove(partition)?;
        self.schedule.remove(partition, &entry.activity);
        self.index.update(partition, &entry, false);
        Some((entry.topic, entry.directory, entry.state))
    }

    /// Replaces a state with the one that `next` returns. Does nothing if there is no entry.
    pub fn transition(&mut self, partition: TopicPartition, next: impl FnOnce(State) -> State) {
        let Some(entry) = self.entries.get_mut(partition) else { return };
        self.index.update(partition, entry, false);
        entry.state = next(std::mem::replace(&mut entry.state, State::Deleting));
        self.index.update(partition, entry, true);
        self.schedule.activate(partition, &mut entry.activity);
    }

    pub fn set_directory(&mut self, partition: TopicPartition, directory: usize) {
        if let Some(entry) = self.entries.get_mut(partition) {
            self.index.update(partition, entry, false);
            entry.directory = directory;
            self.index.update(partition, entry, true);
        }
    }

    /// In any state.
    pub fn get(&self, partition: TopicPartition) -> Option<&Entry> {
        self.entries.get(partition)
    }

    pub fn state(&self, partition: TopicPartition) -> Option<&State> {
        self.get(partition).map(Entry::state)
    }

    pub fn directory(&self, partition: TopicPartition) -> Option<usize> {
        self.get(partition).map(Entry::directory)
    }

    pub fn hosted(&self, partition: TopicPartition) -> Option<&Entry> {
        self.get(partition).filter(|entry| entry.state.is_hosted())
    }

    pub fn entries(&self) -> impl Iterator<Item = (TopicPartition, &Entry)> {
        self.entries.iter()
    }

    pub fn cause(&self, partition: TopicPartition) -> Option<Cause> {
        self.index.offline.get(&partition).and_then(|_| self.get(partition)?.state.cause())
    }

    /// The replica in any role, once it is loaded. The partition becomes active.
    pub fn replica(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.replica_with_directory(partition).map(|(replica, _)| replica)
    }

    /// As `replica`, with the index of its log directory.
    pub fn replica_with_directory(&mut self, partition: TopicPartition) -> Option<(&mut Replica, usize)> {
        let entry = self.entries.get_mut(partition)?;
        let replica = entry.state.replica_mut()?;
        self.schedule.activate(partition, &mut entry.activity);
        Some((replica, entry.directory))
    }

    /// As `replica`, without making the partition active.
    pub fn peek(&self, partition: TopicPartition) -> Option<&Replica> {
        self.get(partition)?.state.replica()
    }

    /// The log of a replica that is online.
    pub fn log(&self, partition: TopicPartition) -> Option<&Log> {
        self.peek(partition)?.log()
    }

    /// The replica, if this shard leads the partition.
    pub fn leader(&mut self, partition: TopicPartition) -> Option<&mut Replica> {
        self.replica(partition).filter(|replica| replica.is_leader())
    }

    /// The replica if it can take an operation now, and otherwise the queue that the operation must wait in.
    pub fn admit(
        &mut self,
        partition: TopicPartition,
    ) -> Option<Result<&mut Replica, &mut Vec<(PartitionOp, ReplyTo)>>> {
        match &mut self.entries.get_mut(partition)?.state {
            State::Online(replica) => Some(Ok(replica)),
            State::Offline(offline) | State::Repairing(offline, _) => Some(Ok(&mut offline.replica)),
            State::Moving(replica, moving) => Some(moving.parked().map_or(Ok(replica), Err)),
            State::Loading(loading) => Some(Err(&mut loading.parked)),
            State::Waiting { .. } | State::Deleting => None,
        }
    }

    pub fn replicas(&self) -> impl Iterator<Item = (TopicPartition, &Replica)> {
        self.entries().filter_map(|(partition, entry)| Some((partition, entry.state.replica()?)))
    }

    pub fn active_replicas(&self) -> impl Iterator<Item = (TopicPartition, &Replica)> {
        self.schedule.active().iter().filter_map(|partition| Some((*partition, self.peek(*partition)?)))
    }

    pub fn is_moving(&self, partition: TopicPartition) -> bool {
        self.index.moving.contains(&partition)
    }

    /// Whether the replica must not be accessed, because its directory is being swapped.
    pub fn is_held(&self, partition: TopicPartition) -> bool {
        self.peek_move(partition).is_some_and(Move::is_swapping)
    }

    pub fn peek_move(&self, partition: TopicPartition) -> Option<&Move> {
        let entry = self.index.moving.get(&partition).and_then(|_| self.get(partition))?;
        if let State::Moving(_, moving) = &entry.state { Some(moving) } else { None }
    }

    /// A moving replica and its move. The partition becomes active.
    pub fn moving(&mut self, partition: TopicPartition) -> Option<(&mut Replica, &mut Move)> {
        let entry = self.index.moving.get(&partition).and_then(|_| self.entries.get_mut(partition))?;
        self.schedule.activate(partition, &mut entry.activity);
        if let State::Moving(replica, moving) = &mut entry.state { Some((replica, moving)) } else { None }
    }

    pub fn peek_repair(&self, partition: TopicPartition) -> Option<&Repair> {
        match self.state(partition)? {
            State::Repairing(_, repair) => Some(repair),
            State::Loading(loading) => loading.repair.as_deref(),
            State::Waiting { .. } | State::Online(_) | State::Moving(..) | State::Offline(_) | State::Deleting => None,
        }
    }

    /// The repair of a closed replica, and its row.
    pub fn repairing(&mut self, partition: TopicPartition) -> Option<(&mut Repair, &CheckpointRow)> {
        let State::Repairing(offline, repair) = &mut self.entries.get_mut(partition)?.state else { return None };
        Some((repair, offline.stored.as_ref()?))
    }

    pub fn all_moving(&self) -> Vec<TopicPartition> {
        self.index.moving.iter().copied().collect()
    }

    pub fn all_waiting(&self) -> Vec<TopicPartition> {
        self.index.waiting.iter().copied().collect()
    }

    pub fn offline(&self) -> &BTreeSet<TopicPartition> {
        &self.index.offline
    }

    /// The number of logs that are being loaded for the first time.
    pub fn loading_count(&self) -> usize {
        self.index.loading
    }

    pub fn hosted_count(&self) -> usize {
        self.index.counts.values().sum()
    }

    pub fn count_in(&self, directory: usize) -> usize {
        self.index.counts.get(&directory).copied().unwrap_or(0)
    }

    pub fn has_topic(&self, topic: TopicId) -> bool {
        self.entries.has_topic(topic)
    }

    /// Takes the quiescent partitions whose deadline has passed. Each must be passed to `plan`.
    pub fn take_due(&mut self, now: Now, count_max: usize) -> Vec<TopicPartition> {
        let due = std::iter::from_fn(|| self.schedule.pop_due(now.at)).take(count_max);
        due.filter(|partition| self.entries.get_mut(*partition).is_some_and(|entry| entry.activity.claim())).collect()
    }

    /// Schedules the next maintenance of a partition. Returns whether it stays active.
    pub fn plan(&mut self, now: Now, partition: TopicPartition) -> bool {
        let Some(entry) = self.entries.get_mut(partition) else { return false };
        let next = match &entry.state {
            State::Online(replica) => replica.next_tick(now),
            State::Moving(..) => Some(now.at),
            State::Waiting { .. } | State::Loading(_) | State::Offline(_) | State::Repairing(..) | State::Deleting => {
                None
            }
        };
        self.schedule.plan(now, partition, &mut entry.activity, next);
        entry.activity.is_active()
    }
}
