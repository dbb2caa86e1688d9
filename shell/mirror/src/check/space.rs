//! Compares the size of the new topics with the free space here, and the time of their first copy with `delete.retention.ms`.
//!
//! Needing over 80 % of the free space is a warning, as is a source that shows no sizes. With a start time or the
//! link's own retention, so is needing more than there is. Sizes leave out what the source keeps only in tiered
//! storage.
//!
//! A `delete.retention.ms` below ten minutes, or below twice the estimated time of the first copy, is a warning too.

use super::Check;
use crate::copier::is_compacted;
use crate::{Name, Result};
use client::Target;
use client::admin::{DescribeLogDirs, LogDir};
use futures_util::future::join_all;
use metadata::mirror::SourceTopic;
use metadata::remote_storage::is_tiered;
use std::collections::BTreeMap;
use types::{Text, group_by};

/// A cautious speed for each broker.
const ASSUMED_BYTES_PER_SECOND: u64 = 20_000_000;
/// Less does not outlast a short outage.
const DELETE_RETENTION_MS_MIN: u64 = 600_000;

impl Check {
    pub(super) async fn space(&mut self) -> Result<()> {
        let sizes = self.source_sizes().await;
        self.report.source_bytes = sizes.as_ref().ok().map(|it| sum(it.values().copied()));
        self.tombstones();
        let free = self.free_bytes().await.map_err(|error| error.context("cannot read the free space here"))?;
        self.report.free_bytes = Some(free);
        let sizes = sizes.map_err(|error| error.context("the source does not show the size of its topics"))?;
        let bytes = |it: &SourceTopic| sizes.get(&it.name).unwrap_or(&0).saturating_mul(self.replicas(it));
        let needed = sum(self.new_topics.iter().filter(|it| !is_tiered(&it.configs)).map(bytes));
        self.report.needed_bytes = Some(needed);
        let keeps_less = self.spec.start_time.is_some() || self.spec.has_own_retention();
        let sizes =
            format!("all replicas of the whole topics need {} MiB, and {} MiB are free here", needed >> 20, free >> 20);
        if needed > free && !keeps_less {
            self.report.problem(
                "space",
                None,
                format!("{sizes}: add disks, or use --tiered, --start-time or --topics"),
            );
        } else if needed > free / 5 * 4 {
            self.report.warning("space", None, format!("{sizes}: the copy waits while a disk is nearly full"));
        }
        Ok(())
    }

    fn brokers(&self) -> u64 {
        self.host.image().alive_brokers().count().max(1) as u64
    }

    fn replicas(&self, topic: &SourceTopic) -> u64 {
        u64::from(self.spec.replication_factor.unwrap_or(topic.replication_factor).unsigned_abs()).min(self.brokers())
    }

    /// The size of each new topic's leader replicas.
    async fn source_sizes(&self) -> Result<BTreeMap<Text, u64>> {
        let routes = self.new_topics.iter().flat_map(|it| self.topology.routes(&it.name));
        let by_leader: BTreeMap<_, Vec<Name>> = group_by(routes.map(|(name, route)| (route.leader, name)));
        let calls = by_leader
            .into_iter()
            .map(|(node, own)| self.source.request(Target::Node(node), DescribeLogDirs(Some(own))));
        let mut sizes = BTreeMap::<Text, u64>::new();
        for directories in join_all(calls).await {
            // Before Kafka 3.2, this is the response to an unauthorized request.
            let directories = Some(directories?).filter(|it| !it.is_empty());
            let directories = directories.ok_or("that needs Describe on the cluster".to_owned())?;
            for replica in directories.into_iter().flat_map(|it| it.replicas).filter(|it| !it.is_future) {
                let size = sizes.entry(replica.partition.0).or_default();
                *size = size.saturating_add(replica.size_bytes);
            }
        }
        Ok(sizes)
    }

    async fn free_bytes(&self) -> Result<u64> {
        let image = self.host.image();
        let calls =
            image.alive_brokers().map(|it| self.local.request(Target::Node(it.id), DescribeLogDirs(Some(Vec::new()))));
        let directories = join_all(calls).await.into_iter().collect::<Result<Vec<Vec<LogDir>>>>()?;
        let free = directories.iter().flatten().filter_map(|it| it.usable_bytes).reduce(u64::saturating_add);
        Ok(free.ok_or("no log directory reports it".to_owned())?)
    }

    /// All topics are copied at once, so a small one may take as long as the whole.
    fn tombstones(&mut self) {
        let rate = self.spec.bytes_per_second_max.unwrap_or(u64::MAX).min(ASSUMED_BYTES_PER_SECOND) * self.brokers();
        let copy_ms = self.report.source_bytes.unwrap_or(0).saturating_mul(1000) / rate;
        let advised_ms = copy_ms.saturating_mul(2).max(DELETE_RETENTION_MS_MIN);
        for topic in self.new_topics.iter().filter(|it| is_compacted(&it.configs)) {
            let retention_ms = topic.configs.get("delete.retention.ms").and_then(|it| it.parse::<u64>().ok());
            if let Some(ms) = retention_ms.filter(|ms| *ms < advised_ms) {
                let message = format!(
                    "the mirror stops if its first copy or its lag exceeds delete.retention.ms={ms}, because tombstones may \
                     be gone: raise it to at least {advised_ms} in the source"
                );
                self.report.warning("compaction", Some(&topic.name), message);
            }
        }
    }
}

fn sum(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}
