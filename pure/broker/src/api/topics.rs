//! Resolves a request's topics: by name in older versions, by id in newer ones.

use super::Shard;
use types::{ErrorCode, PartitionIndex, Text, TopicId, TopicPartition};

impl Shard {
    /// Resolves a request's partition, by topic id if it has one.
    pub(crate) fn resolve(
        &self,
        id: TopicId,
        name: &Text,
        partition: PartitionIndex,
    ) -> Result<TopicPartition, ErrorCode> {
        if !id.is_zero() {
            return self.resolve_id(id, partition);
        }
        let topic = self.context.image.topic_by_name(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?.id;
        self.partition_of(topic, partition)
    }

    /// Resolves a partition in a version that has only topic ids.
    pub(crate) fn resolve_id(&self, id: TopicId, partition: PartitionIndex) -> Result<TopicPartition, ErrorCode> {
        let topic = self.context.image.topic(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?.id;
        self.partition_of(topic, partition)
    }

    fn partition_of(&self, topic: TopicId, partition: PartitionIndex) -> Result<TopicPartition, ErrorCode> {
        self.context
            .image
            .partition(TopicPartition { topic, partition })
            .map(|_| TopicPartition { topic, partition })
            .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// The name of a topic by its id.
    pub(crate) fn topic_name(&self, id: TopicId) -> Option<Text> {
        self.context.image.topic(id).map(|topic| topic.name.clone())
    }
}
