//! Metrics of partitions, and the replica sizes for DescribeLogDirs and the balancer.

use crate::context::Context;
use crate::interface::balancer::ReplicaSample;
use crate::interface::metrics::{LeaderMetrics, PartitionMetrics};
use crate::interface::operation::{Outcome, ReplicaSize};
use crate::replicas::Replicas;
use crate::replicas::table::Entry;
use log::Log;
use metadata::balancer::DirectoryLoad;
use metadata::{Delta, Image, TopicChange};
use replica::Replica;
use types::{Offset, Text, TopicPartition};

impl Replicas {
    pub(crate) fn partition_metrics(&self, context: &Context) -> Vec<PartitionMetrics> {
        let led = |partition: TopicPartition, replica: &Replica| {
            let state = context.image.partition(partition).filter(|_| replica.is_leader())?;
            let min_isr = replica.log().map_or(1, |log| log.config().min_insync_replicas as usize);
            let (replicas, in_sync) =
                (state.replicas.len().saturating_sub(state.adding_replicas.len()), state.isr.len());
            Some(LeaderMetrics { replicas, in_sync, min_in_sync: min_isr.min(state.replicas.len()) })
        };
        let metrics = |(partition, topic, replica): (TopicPartition, &Text, &Replica)| PartitionMetrics {
            topic: topic.clone(),
            partition: partition.partition,
            log_start_offset: replica.log().map_or(Offset::NONE, Log::start_offset),
            high_watermark: replica.high_watermark(),
            last_stable_offset: replica.last_stable_offset(),
            log_end_offset: replica.log().map_or(Offset::NONE, Log::end_offset),
            size_bytes: replica.log().map_or(0, Log::size_bytes),
            offline: replica.log().is_none(),
            led: led(partition, replica),
            remote: self.remote.as_ref().and_then(|remote| remote.metrics(partition, replica)),
        };
        let loaded = self
            .table
            .entries()
            .filter_map(|(partition, entry)| Some((partition, entry.topic(), entry.state().replica()?)));
        loaded.map(metrics).collect()
    }

    pub(crate) fn producer_ids(&self, context: &Context) -> Vec<(Text, usize)> {
        self.producer_memory.counts(context)
    }

    pub(crate) fn remote_cache_bytes(&self) -> u64 {
        self.remote.as_ref().map_or(0, |remote| remote.cached_bytes())
    }

    /// The current replicas, and then the future ones.
    pub(crate) fn partition_sizes(&self) -> Vec<ReplicaSize> {
        let current = |(partition, entry): (TopicPartition, &Entry)| {
            let replica = entry.state().replica()?;
            let log = replica.log();
            Some(ReplicaSize {
                topic: entry.topic().clone(),
                partition: partition.partition,
                directory: entry.directory(),
                size_bytes: log.map_or(0, Log::size_bytes),
                lag: log.map_or(0, |log| replica.high_watermark().minus(log.end_offset()).max(0) + unrecalled(log)),
                is_future: false,
            })
        };
        let future = |partition: TopicPartition| {
            let (entry, moving) = self.table.get(partition).zip(self.table.peek_move(partition))?;
            let (log, end) =
                (moving.log.as_ref()?, entry.state().replica()?.log().map_or(Offset::ZERO, Log::end_offset));
            let (directory, size_bytes, lag) =
                (moving.destination(), log.size_bytes(), end.minus(log.end_offset()).max(0));
            Some(ReplicaSize { directory, size_bytes, lag, is_future: true, ..current((partition, entry))? })
        };
        self.table.entries().filter_map(current).chain(self.table.all_moving().into_iter().filter_map(future)).collect()
    }

    pub(crate) fn sample_load(&self, context: &Context) -> Outcome {
        let sample = |(partition, entry): (TopicPartition, &Entry)| {
            let log = entry.state().replica()?.log().filter(|log| log.size_bytes() > 0)?;
            Some(ReplicaSample {
                partition,
                directory: entry.directory(),
                bytes: log.size_bytes(),
                appended_bytes: log.appended_bytes(),
                is_moving: self.table.peek_move(partition).is_some(),
            })
        };
        let reads_disks = context.me == context.node.first_data_shard();
        let spaces = if reads_disks { self.directories.metrics() } else { Vec::new() };
        let directories = self.directories.iter().zip(spaces).map(|(directory, space)| {
            let takes_replicas = !directory.is_cordoned(&context.settings.values);
            let load =
                DirectoryLoad { total_bytes: space.total_bytes, usable_bytes: space.usable_bytes, takes_replicas };
            if directory.takes_replicas && !space.failed { load } else { DirectoryLoad::default() }
        });
        Outcome::Load(directories.collect(), self.table.entries().filter_map(sample).collect())
    }

    /// Counts the ISR shrinks and expansions of the partitions that this shard leads.
    pub(crate) fn count_isr_changes(&self, context: &mut Context, last: &Image, delta: &Delta) {
        for (topic, change) in &delta.topics {
            let TopicChange::Changed(partitions) = change else { continue };
            for partition in partitions {
                let of = TopicPartition { topic: *topic, partition: *partition };
                let after = self.table.peek(of).and_then(|_| context.image.partition(of));
                let Some(after) = after.filter(|after| after.leader == Some(context.node.id)) else { continue };
                let Some(before) = last.partition(of) else { continue };
                let metrics = &mut context.metrics;
                metrics.isr_shrinks += u64::from(before.isr.iter().any(|id| !after.isr.contains(id)));
                metrics.isr_growths += u64::from(after.isr.iter().any(|id| !before.isr.contains(id)));
            }
        }
    }
}

/// The records that a replica of a topic without tiering has yet to download.
fn unrecalled(log: &Log) -> i64 {
    if log.config().remote.is_tiered { 0 } else { log.local_start_offset().minus(log.start_offset()) }
}
