//! Remote storage under the other workloads: every topic is uploaded to a bucket that fails, and some are tiered.

use super::Cluster;
use super::tiered::{GRACE, attach_bucket, pick, remote_settings};
use crate::actors::NewTopic;
use crate::mix::Part;
use crate::scenario::Sim;
use crate::tiered::FaultyBucket;
use std::sync::Arc;

impl Cluster {
    pub(super) fn bucket_settings(&mut self) -> Vec<(String, String)> {
        if !self.has(Part::Tiering) {
            return Vec::new();
        }
        let mut settings = remote_settings(&mut self.scenario.rng, 1 << 40, 1 << 40);
        for (_, value) in settings.iter_mut().filter(|(name, _)| name == GRACE && self.has(Part::Undelete)) {
            *value = super::undelete::GRACE_MS.to_string();
        }
        settings
    }

    pub(super) fn add_bucket(&mut self, world: &mut Sim) {
        if self.has(Part::Tiering) {
            attach_bucket(world, &mut self.scenario.rng, 10);
        }
    }

    pub(super) fn tier_topics(&mut self) {
        let mut topics = std::mem::take(&mut self.scenario.topics);
        topics.iter_mut().for_each(|topic| self.tier(topic));
        self.scenario.topics = topics;
    }

    pub(super) fn tier(&mut self, topic: &mut NewTopic) {
        let is_compacted = topic.configs.iter().any(|(_, value)| value.contains("compact"));
        if !self.has(Part::Tiering) || is_compacted || self.scenario.rng.one_in(3) {
            return;
        }
        let local_bytes = 1 + self.scenario.rng.below(2000);
        topic.configs.push(("remote.storage.enable".to_owned(), "true".to_owned()));
        topic.configs.push(("local.retention.bytes".to_owned(), local_bytes.to_string()));
        self.scenario.oracle.borrow_mut().natures.entry(topic.name.clone()).or_default().tiered = true;
    }

    pub(super) fn bucket_fault(&mut self, world: &mut Sim) {
        if let Some(bucket) = bucket(world) {
            bucket.state().failure_percent = pick(&mut self.scenario.rng, &[100, 50, 15, 3, 0, 0, 0, 0]);
        }
    }
}

pub(super) fn heal(world: &mut Sim) {
    if let Some(bucket) = bucket(world) {
        bucket.heal();
        world.pace.remote_us = (200, 2_000);
    }
}

pub(super) fn bucket(world: &Sim) -> Option<Arc<FaultyBucket>> {
    world.processes[0].program.bucket.as_ref().map(|(bucket, _)| bucket.clone())
}
