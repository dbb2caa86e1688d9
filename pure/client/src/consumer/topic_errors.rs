//! Reports subscribed or assigned topics that the metadata shows to be missing, invalid or unauthorized.

use super::{ConsumerEvent, TopicPartition};
use crate::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, PartitionIndex, Text};

/// While the application keeps polling, an error is reported again after this long, not after every metadata response.
const REPORT_INTERVAL_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub struct TopicErrors {
    /// The metadata epoch that was last checked.
    seen: u64,
    /// Unauthorized or invalid topics, and when each was last reported.
    refused: BTreeMap<Text, Instant>,
    /// Missing topics and partitions.
    missing: BTreeSet<(Text, Option<PartitionIndex>)>,
}

impl TopicErrors {
    /// Returns the errors of subscribed topics and assigned partitions, once per metadata response.
    pub fn check<'a>(
        &mut self,
        now: Instant,
        cluster: &Cluster,
        subscribed: impl Iterator<Item = &'a Text>,
        assigned: impl Iterator<Item = &'a TopicPartition>,
    ) -> Vec<ConsumerEvent> {
        let epoch = cluster.metadata_epoch();
        if std::mem::replace(&mut self.seen, epoch) == epoch {
            return Vec::new();
        }
        let (mut refused, mut missing) = (BTreeMap::new(), BTreeSet::new());
        let assigned = assigned.map(|(topic, partition)| (topic, Some(*partition)));
        for (topic, partition) in subscribed.map(|topic| (topic, None)).chain(assigned) {
            let Some(known) = cluster.topic(topic) else { continue };
            match known.error {
                code @ (ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::INVALID_TOPIC_EXCEPTION) => {
                    refused.insert(topic.clone(), code);
                }
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => {
                    missing.insert((topic.clone(), None));
                }
                ErrorCode::NONE if partition.is_some_and(|partition| known.partition(partition).is_none()) => {
                    missing.insert((topic.clone(), partition));
                }
                _ => {}
            }
        }
        let mut events = Vec::new();
        self.refused
            .retain(|topic, reported_at| refused.contains_key(topic) && now < reported_at.plus_ms(REPORT_INTERVAL_MS));
        for (topic, code) in refused {
            if !self.refused.contains_key(&topic) {
                self.refused.insert(topic.clone(), now);
                events.push(ConsumerEvent::TopicRefused { topic, code });
            }
        }
        for (topic, partition) in missing.difference(&self.missing).cloned() {
            events.push(ConsumerEvent::Missing { topic, partition });
        }
        self.missing = missing;
        events
    }
}
