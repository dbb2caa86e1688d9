//! Finds the moves whose new replica has stopped growing.

use metadata::Image;
use metadata::balancer::Move;
use std::collections::BTreeMap;
use types::{Instant, NodeId, TopicPartition};

/// For each move that is still copying: its last reported size, and since when it has had that.
#[derive(Default)]
pub(super) struct Progress(BTreeMap<(TopicPartition, NodeId), (Option<u64>, Instant)>);

impl Progress {
    pub fn update(&mut self, image: &Image, now: Instant, running: &[Move], size: impl Fn(&Move) -> Option<u64>) {
        let is_copying = |step: &&Move| image.partition(step.partition).is_some_and(|it| !it.isr.contains(&step.to));
        let entry = |step: &Move| {
            let (key, size) = ((step.partition, step.to), size(step));
            (key, self.0.get(&key).copied().filter(|(last, _)| *last == size).unwrap_or((size, now)))
        };
        self.0 = running.iter().filter(is_copying).map(entry).collect();
    }

    pub fn stalled(&self, now: Instant, limit_ms: u64) -> Vec<TopicPartition> {
        let stalled = self.0.iter().filter(|(_, (_, since))| now.ms_since(*since) >= limit_ms);
        stalled.map(|((partition, _), _)| *partition).collect()
    }
}
