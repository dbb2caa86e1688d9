//! Health checks of local replicas: failed or full disks, offline replicas and under-replicated partitions.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use crate::replicas::Replicas;
use std::collections::BTreeSet;
use types::{ShardId, TopicPartition};

/// The leaders that lack in-sync replicas, and the followers on a full disk. Entries of active partitions may be outdated.
#[derive(Default)]
pub(crate) struct Degraded {
    full_followers: BTreeSet<TopicPartition>,
    under_min_isr: BTreeSet<TopicPartition>,
    pub under_replicated: BTreeSet<TopicPartition>,
}

impl Replicas {
    pub(super) fn refresh_health(&mut self, context: &Context, partition: TopicPartition) {
        let replica = self.partitions.peek(partition);
        let leader = replica.filter(|replica| replica.is_leader());
        let is_full = replica.is_some_and(|replica| !replica.is_leader() && replica.was_full_recently(context.now.at));
        let state = leader.and_then(|_| context.image.partition(partition));
        for (set, is_member) in [
            (&mut self.degraded.full_followers, is_full),
            (&mut self.degraded.under_min_isr, leader.is_some_and(|replica| replica.has_too_few_in_sync())),
            (&mut self.degraded.under_replicated, state.is_some_and(|state| state.isr.len() < state.replicas.len())),
        ] {
            if is_member {
                set.insert(partition);
            } else {
                set.remove(&partition);
            }
        }
    }

    /// The health issues of this shard's replicas.
    pub(crate) fn health_issues(&mut self, context: &Context) -> Vec<HealthIssue> {
        if !self.partitions.schedule.exceeds_check_limit() {
            for partition in self.partitions.schedule.active().clone() {
                self.refresh_health(context, partition);
            }
        }
        let mut found = Vec::new();
        let mut add = |kind, text: String| found.push(HealthIssue::hinders(kind, text));
        if !self.recovered {
            add("starting", "waiting for cluster metadata or loading partition logs".to_owned());
        }
        for at in self.failed.iter().filter(|_| context.me == ShardId(0)) {
            add(
                "failed_directory",
                format!(
                    "log directory {} is offline; repair or replace its disk, then restart the broker",
                    self.directories[*at].path
                ),
            );
        }
        if self.refusing_writes || !self.degraded.full_followers.is_empty() {
            add("refused_writes", "writes are failing because a disk is full or faulty".to_owned());
        }
        let offline: Vec<TopicPartition> = self.offline.iter().copied().collect();
        if !offline.is_empty() {
            add("offline_replicas", format!("offline replicas: {}", context.titles(&offline)));
        }
        let short: Vec<TopicPartition> = self.degraded.under_min_isr.iter().copied().collect();
        if !short.is_empty() {
            let what = "partitions that reject acks=all because their ISR is smaller than min.insync.replicas";
            add("under_min_isr", format!("{what}: {}", context.titles(&short)));
        }
        let behind: Vec<TopicPartition> = self.degraded.under_replicated.iter().copied().collect();
        if !behind.is_empty() {
            let text = format!("under-replicated partitions: {}", context.titles(&behind));
            found.push(HealthIssue::note("under_replicated", text));
        }
        found.extend(self.congestion_warnings(context.now.at));
        found.extend(self.stray_warning());
        found.extend(self.remote_warnings(context));
        found
    }
}
