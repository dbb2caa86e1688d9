//! Passes a new metadata image to the shard's modules, in order.

use crate::interface::Output;
use crate::interface::node::EffectiveSettings;
use crate::interface::operation::Outcome;
use crate::interface::rpc::RpcChannel;
use crate::shard::Shard;
use metadata::{Delta, Image, TopicChange};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use types::ShardId;

impl Shard {
    /// Opens this shard's partitions, on the first image.
    pub(crate) fn open(&mut self) {
        self.membership.know_image();
        self.checkpoints.on_first_image();
        if self.context.me == ShardId(0) {
            self.backups.check_url(&mut self.context);
            self.health.configuration.compare(&mut self.context);
        }
        self.context.opened_at = self.context.now.at;
        self.replicas.schemas.load(&self.context.image);
        self.replicas.open_partitions(&mut self.context);
        self.context.node.opened_shards.fetch_add(1, SeqCst);
        self.compare_clocks();
    }

    pub(crate) fn apply_image(&mut self, image: Arc<Image>, delta: &Delta) {
        let last = std::mem::replace(&mut self.context.image, image);
        if !delta.acls.is_empty() {
            self.authorization.forget();
            self.fetch_sessions.invalidate();
        }
        if delta.brokers.contains(&self.context.node.id) {
            self.membership.producer_ids.allow_retry();
        }
        if !self.membership.knows_image() {
            self.take_settings();
            self.policies.connections().into_iter().for_each(|connection| self.drop_if_outdated(connection));
            self.connections.resume_early_requests();
            return self.open();
        }
        if delta.changes_broker_settings() {
            self.take_settings();
        } else if delta.features {
            self.coordinators.transactions.configure(&self.context);
        }
        if !delta.configs.is_empty() || delta.brokers.contains(&self.context.node.id) {
            self.membership.report_cordons(&mut self.context);
        }
        if delta.topics.values().any(|change| matches!(change, TopicChange::Deleted(_))) {
            self.backups.topics_deleted();
            self.health.deleted_topics.note(&self.context, delta);
            self.context.done.extend(self.fetch_sessions.note_topic_deletion().map(|fetch| (fetch, Outcome::Changed)));
        }
        self.replicas.count_isr_changes(&mut self.context, &last, delta);
        let deleted = self.replicas.apply(&mut self.context, &last, delta);
        // Shard 0 responds to the request that made the change without waiting for itself.
        while self.context.me == ShardId(0) && !self.replicas.unapplied.is_empty() {
            self.replicas.apply_slice(&mut self.context);
        }
        self.replicas.unapplied.plan_slice(&mut self.context);
        self.route_replica_events();
        if !delta.topics.is_empty() {
            self.replication.note_partition_changes(&self.context);
        }
        for broker in &delta.brokers {
            if self.replication.note_leaving(&mut self.context, *broker, &last)
                && self.membership.is_waited_for(&self.context)
            {
                self.membership.tick_lifecycle_in(&mut self.context, 0);
            }
            let epoch_of = |image: &Image| image.broker(*broker).map(|broker| broker.epoch);
            let has_restarted = epoch_of(&last) != epoch_of(&self.context.image);
            if let Some(address) = self.replication.refetch_from(&mut self.context, *broker, has_restarted) {
                for channel in [RpcChannel::Replica, RpcChannel::Copy] {
                    let completions = self.peers.hang_up(&mut self.context, channel, &address);
                    self.complete_rpcs(completions);
                }
            }
        }
        if !deleted.is_empty() {
            self.coordinators.groups.forget_offsets(&mut self.context, &mut self.replicas, &deleted);
        }
        self.coordinators.groups.image_changed(&self.context, &last, delta);
        self.coordinators.share_state.image_changed(&mut self.context, &mut self.replicas, delta);
        self.shares.image_changed(&mut self.context, &mut self.replicas, delta);
        if !delta.brokers.is_empty() && self.context.time.confirmed().is_none() {
            self.clock_check.request();
            self.compare_clocks();
        }
    }

    pub(super) fn apply_slice(&mut self) {
        let images = self.replicas.unapplied.begin_slice();
        self.replicas.apply_slice(&mut self.context);
        self.route_replica_events();
        if self.replicas.unapplied.is_empty() {
            self.shares.advance_all(&mut self.context, &mut self.replicas);
        }
        self.replicas.unapplied.plan_slice(&mut self.context);
        images.into_iter().for_each(|number| self.replicas.unapplied.acknowledge_image(&mut self.context, number));
    }

    /// Applies the image's dynamic configs to the settings.
    fn take_settings(&mut self) {
        self.context.settings = EffectiveSettings::new(self.context.given.with_dynamic(&self.context.image));
        self.coordinators.configure(&self.context);
        if self.context.me == ShardId(0) {
            self.health.configuration.compare(&mut self.context);
        }
        self.publish_settings();
    }

    pub(crate) fn publish_settings(&mut self) {
        if self.context.me == ShardId(0) {
            self.context.out.push(Output::Configured { settings: Box::new(self.context.settings.values.clone()) });
        }
    }
}
