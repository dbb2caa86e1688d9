//! The producer's state for each topic: its partition queues and partitioner state.

use super::partition_queue::PartitionQueue;
use super::partitioner::{self, Partitioning, Sticky};
use super::{ProducerOptions, ProducerRecord, QueueId};
use crate::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, PartitionIndex, Text};

#[derive(Debug, Default)]
pub struct TopicState<T> {
    pub name: Text,
    /// The partition count as of the metadata epoch `epoch`; 0 while the topic is unknown.
    pub count: i32,
    pub epoch: u64,
    /// When a record first found it unknown, until it is known.
    pub unknown_since: Option<Instant>,
    /// When a record was last sent to it.
    pub used_at: Instant,
    /// Indexed by partition, up to the highest that was used.
    queues: Vec<PartitionQueue<T>>,
    sticky: Sticky,
    /// When the sticky partition was chosen.
    sticky_since: Instant,
    /// The partition that `RoundRobin` chose last.
    turn: i32,
}

impl<T: Default> TopicState<T> {
    pub fn update(&mut self, now: Instant, cluster: &Cluster) {
        let count = cluster.topic(&self.name).map_or(0, |known| known.partitions.len());
        self.count = i32::try_from(count).unwrap_or(i32::MAX);
        self.epoch = cluster.metadata_epoch();
        self.unknown_since = (count == 0).then(|| self.unknown_since.unwrap_or(now));
    }

    /// Drops the topic's metadata. Returns false if it is already unknown, or has undelivered records.
    pub fn forget(&mut self) -> bool {
        let is_idle = self.count > 0 && self.queues.iter().all(|queue| queue.batches().next().is_none());
        if is_idle {
            self.count = 0;
        }
        is_idle
    }

    /// Chooses the partition for a record of this size that has none.
    pub fn partition(
        &mut self,
        now: Instant,
        record: &ProducerRecord,
        size: usize,
        options: &ProducerOptions,
        cluster: &mut Cluster,
    ) -> Result<PartitionIndex, String> {
        match (&options.partitioning, &record.key) {
            (Partitioning::Default, Some(key)) if !options.ignores_keys => {
                Ok(partitioner::partition_of_key(key, self.count))
            }
            (Partitioning::Default | Partitioning::UniformSticky, _) => Ok(self.stick(now, size, options, cluster)),
            (Partitioning::RoundRobin, _) => Ok(self.round_robin(cluster)),
            (Partitioning::Custom(custom), _) if custom.is_sticky(record) => {
                Ok(self.stick(now, size, options, cluster))
            }
            (Partitioning::Custom(custom), _) => {
                let topic = cluster.topic(&self.name).ok_or("no metadata for the record's topic")?;
                let chosen = custom.partition(record, topic)?;
                let exists = topic.partition(chosen).is_some();
                exists.then_some(chosen).ok_or_else(|| {
                    format!(
                        "the partitioner chose partition {chosen} of {}, which has {} partitions",
                        self.name, self.count
                    )
                })
            }
        }
    }

    fn stick(&mut self, now: Instant, size: usize, options: &ProducerOptions, cluster: &mut Cluster) -> PartitionIndex {
        let queues = &self.queues;
        let has_room =
            |at: PartitionIndex| existing(queues, at).is_some_and(|queue| queue.takes_another(size, options));
        let kept = match options.sticky_linger_ms {
            Some(linger_ms) => self.sticky.partition.filter(|_| now < self.sticky_since.plus_ms(linger_ms)),
            None => self.sticky.stay(size, options.batch_bytes, has_room),
        };
        if let Some(partition) = kept {
            return partition;
        }
        self.sticky_since = now;
        // Every record gets here, so this avoids a pass over all partitions.
        if options.sticky_linger_ms == Some(0) && options.partitioning.rack().is_none() {
            let any = cluster.rng.below(self.count.unsigned_abs().into());
            let any = PartitionIndex(i32::try_from(any).expect("it is below the count"));
            if cluster.partition(&self.name, any).is_some_and(|known| known.leader.is_some()) {
                return any;
            }
        }
        let topic = cluster.topic(&self.name);
        let has_leader = |at| topic.and_then(|topic| topic.partition(at)).is_some_and(|known| known.leader.is_some());
        let rack = options.partitioning.rack();
        let is_adaptive =
            options.is_adaptive && (rack.is_some() || matches!(options.partitioning, Partitioning::Default));
        let length = |at| {
            let queue = existing(queues, at);
            let is_stuck = is_adaptive && queue.is_some_and(|queue| queue.is_stuck(now, options));
            let length = if is_adaptive { queue.map_or(0, PartitionQueue::waiting) } else { 0 };
            (has_leader(at) && !is_stuck).then_some(length)
        };
        let mut waiting: Vec<Option<usize>> = (0..self.count).map(|at| length(PartitionIndex(at))).collect();
        if rack.is_some() {
            let leader_rack = |at| cluster.rack(topic?.partition(at)?.leader?);
            partitioner::keep_local(&mut waiting, |at| leader_rack(at) == rack);
        }
        self.sticky.leave(size, &waiting, &mut cluster.rng)
    }

    /// The next partition that has a leader. If none has, any partition.
    fn round_robin(&mut self, cluster: &Cluster) -> PartitionIndex {
        let topic = cluster.topic(&self.name);
        for _ in 0..self.count {
            self.turn = (self.turn + 1) % self.count;
            let known = topic.and_then(|topic| topic.partition(PartitionIndex(self.turn)));
            if known.is_some_and(|known| known.leader.is_some()) {
                break;
            }
        }
        PartitionIndex(self.turn)
    }

    pub fn existing(&self, partition: PartitionIndex) -> Option<&PartitionQueue<T>> {
        existing(&self.queues, partition)
    }

    /// The queue of an existing partition, created on first use.
    pub fn queue(&mut self, partition: PartitionIndex) -> &mut PartitionQueue<T> {
        let at = usize::try_from(partition.0).expect("partitions are counted from zero");
        if self.queues.len() <= at {
            self.queues.resize_with(at + 1, PartitionQueue::default);
        }
        &mut self.queues[at]
    }
}

fn existing<T>(queues: &[PartitionQueue<T>], partition: PartitionIndex) -> Option<&PartitionQueue<T>> {
    queues.get(usize::try_from(partition.0).ok()?)
}

#[derive(Debug, Default)]
pub struct Topics<T> {
    pub states: Vec<TopicState<T>>,
    numbers: BTreeMap<Text, usize>,
    /// The index of the last topic looked up, which is often the next one too.
    last: usize,
    /// The queues that may have batches to send.
    pub active: BTreeSet<QueueId>,
}

impl<T: Default> Topics<T> {
    /// The index of a topic, which is added if it is new.
    pub fn find(&mut self, name: &Text) -> usize {
        if self.states.get(self.last).is_none_or(|state| state.name != *name) {
            self.last = self.numbers.get(name).copied().unwrap_or_else(|| {
                // A slice would keep its whole source buffer alive.
                let name = name.detached();
                self.numbers.insert(name.clone(), self.states.len());
                self.states.push(TopicState { name, ..TopicState::default() });
                self.states.len() - 1
            });
        }
        self.last
    }

    pub fn queue(&mut self, (at, partition): QueueId) -> Option<&mut PartitionQueue<T>> {
        self.states.get_mut(at)?.queues.get_mut(usize::try_from(partition.0).ok()?)
    }

    pub fn queues(&self) -> impl Iterator<Item = &PartitionQueue<T>> {
        self.states.iter().flat_map(|state| &state.queues)
    }

    pub fn queues_mut(&mut self) -> impl Iterator<Item = &mut PartitionQueue<T>> {
        self.states.iter_mut().flat_map(|state| &mut state.queues)
    }

    /// The queues that may have batches to send.
    pub fn waiting(&self) -> impl Iterator<Item = &PartitionQueue<T>> {
        self.active.iter().filter_map(|(at, partition)| self.states.get(*at)?.existing(*partition))
    }
}
