//! Collects metrics and health issues from the shard's modules.

use crate::interface::metrics::{ClusterMetrics, HealthIssue, MetricsSnapshot};
use crate::requests::fetch_session::TopicKey;
use crate::shard::Shard;
use types::ShardId;

impl Shard {
    pub(crate) fn check_health(&mut self) {
        if self.context.me == self.context.node.first_data_shard() {
            for (directory, error) in self.replicas.directories.probe() {
                self.replicas.disk_failed(&mut self.context, directory, &error.message);
            }
        }
        let issues = self.health_issues();
        self.health.update(&mut self.context, issues);
    }

    /// Empty if the shard is healthy.
    pub(super) fn health_issues(&mut self) -> Vec<HealthIssue> {
        if self.context.stopping {
            return vec![HealthIssue::hinders("stopping", "the broker is stopping")];
        }
        let own = if self.context.me == ShardId(0) { self.membership.health_issues(&self.context) } else { Vec::new() };
        let mut all: Vec<HealthIssue> = own.into_iter().chain(self.replicas.health_issues(&self.context)).collect();
        all.extend(self.membership.quorum_warning(&self.context));
        all.extend(self.balancing.balancer.iter().flat_map(|balancer| balancer.health_issues(&self.context)));
        all.extend(self.conditions.sampler.health_issues(&self.context));
        if self.context.me == ShardId(0) {
            all.extend(crate::conditions::health_issues(&self.context));
            // Without a controller, nobody fences a broker that has stopped.
            if self.membership.controller().is_some() && self.context.staleness.is_none() {
                all.extend(self.conditions.probes.health_issues(&self.context));
            }
            all.extend(self.backups.health_issues(&self.context));
            let is_active_controller = self.membership.active_epoch().is_some();
            all.extend(self.health.node_issues(&self.context, &self.membership.voter_ids(), is_active_controller));
            all.extend(self.clock_check.health_issue(&self.context));
        }
        all.extend(self.coordinators.health_issues(&self.context));
        all.extend(self.shares.health_issues(&self.context));
        all.extend(self.health.shard_issues(&self.context));
        all
    }

    /// Adds the Fetch requests that the sessions report to the metrics of their topics.
    pub(crate) fn count_fetch_requests(&mut self) {
        let context = &mut self.context;
        self.fetch_sessions.take_request_counts(|topic, requests| {
            let topic = match topic {
                TopicKey::Id(id) => context.image.topic(*id),
                TopicKey::Name(name) => context.image.topic_by_name(name),
            };
            if let Some(topic) = topic {
                context.metrics.topic(topic.id).fetch_requests += requests;
            }
        });
    }

    pub(crate) fn observe(&mut self) -> MetricsSnapshot {
        self.fetch_sessions.collect_request_counts();
        self.count_fetch_requests();
        let image = self.context.image.clone();
        // Drop the metrics of deleted topics.
        self.context.metrics.traffic.retain(|topic, _| image.topic(*topic).is_some());
        let health_issues = self.health_issues();
        let metrics = &self.context.metrics;
        let named = |(topic, traffic)| Some((image.topic(topic)?.name.clone(), traffic));
        let is_first = self.context.me == ShardId(0);
        let reads_disks = self.context.me == self.context.node.first_data_shard();
        MetricsSnapshot {
            keys: metrics.keys.clone(),
            errors: metrics.errors.clone(),
            follower_fetches: metrics.follower_fetches.clone(),
            connections: self.connections.count(),
            listeners: self.connections.listener_metrics(&self.context.node),
            waiting_requests: self.calls.count(),
            queued_requests: self.connections.queued_requests(),
            queued_responses: self.connections.queued_responses(),
            fetch_sessions: self.fetch_sessions.count(),
            fetch_session_evictions: self.fetch_sessions.evictions(),
            fetchers: self.replication.fetcher_metrics(),
            strays: self.replicas.strays.paths(&self.replicas.directories).collect(),
            is_control_shard: self.context.is_control_shard(),
            busy_us: 0,
            image: is_first.then(|| image.clone()),
            cluster: if is_first { self.membership.cluster_metrics(&self.context) } else { ClusterMetrics::default() },
            ailments: health_issues,
            directories: if reads_disks { self.replicas.directories.metrics() } else { Vec::new() },
            traffic: metrics.traffic.iter().map(|(topic, traffic)| (*topic, traffic.0)).filter_map(named).collect(),
            isr_shrinks: metrics.isr_shrinks,
            isr_growths: metrics.isr_growths,
            bytes_appended: metrics.bytes_appended,
            bytes_fetched: metrics.bytes_fetched,
            rack_bytes: self.context.node.rack.is_some().then_some(metrics.rack_bytes),
            telemetry_bytes: metrics.telemetry_bytes,
            clients: self.client_metrics.metrics(),
            dropped_client_points: self.client_metrics.dropped(),
            partitions: self.replicas.partition_metrics(&self.context),
            clock_skews_ms: self.clock_check.skews_ms().clone(),
            remote_cache_bytes: self.replicas.remote_cache_bytes(),
            restore_point_age_ms: self.backups.restore_point_age_ms(self.context.now.wall),
            repairs: metrics.repairs,
            producer_ids: self.replicas.producer_ids(&self.context),
            groups: self.coordinators.groups.metrics(),
            transactions: self.coordinators.transactions.metrics(),
            shares: self.shares.metrics(&self.context, self.coordinators.share_state.positions(&image)),
        }
    }
}
