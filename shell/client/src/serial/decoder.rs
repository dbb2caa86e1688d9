//! Turns a consumed record into a typed one.

use super::{BoxFuture, Deserializer, Part, bad};
use crate::error::Error;
use crate::panics;
use client::{ConsumedRecord, Text, TopicPartition};
use std::sync::Arc;

/// A consumed record with its deserialized key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedRecord<K, V> {
    /// The topic and partition.
    pub partition: TopicPartition,
    /// The deserialized key.
    pub key: K,
    /// The deserialized value.
    pub value: V,
    /// The raw record, with its offset, timestamp and headers.
    pub record: ConsumedRecord,
}

/// A key deserializer and a value deserializer, for records that do not come from a
/// [`TypedConsumer`](super::TypedConsumer): those of a partition's stream, a batch or a share group. Clones share them.
pub struct RecordDecoder<K, V>(Arc<dyn Deserializers<K, V>>);

impl<K: Send + 'static, V: Send + 'static> RecordDecoder<K, V> {
    /// Combines the two deserializers.
    pub fn new(key: impl Deserializer<K> + 'static, value: impl Deserializer<V> + 'static) -> Self {
        RecordDecoder(Arc::new((key, value)))
    }

    /// Deserializes the key and the value.
    ///
    /// # Errors
    /// [`Error::Serialization`] if the record is invalid, or a deserializer panics. After any other error, such as
    /// [`Error::SchemaRegistry`], try again and do not skip the record.
    pub async fn decode(&self, partition: TopicPartition, record: ConsumedRecord) -> Result<TypedRecord<K, V>, Error> {
        let (key, value) = self.read(&partition.0, &record).await?;
        Ok(TypedRecord { partition, key, value, record })
    }

    pub(super) fn read<'a>(&'a self, topic: &'a Text, record: &'a ConsumedRecord) -> BoxFuture<'a, (K, V)> {
        self.0.read(topic, record)
    }
}

impl<K, V> Clone for RecordDecoder<K, V> {
    fn clone(&self) -> Self {
        RecordDecoder(self.0.clone())
    }
}

/// Hides the types of both deserializers, with one allocation for each record.
trait Deserializers<K, V>: Send + Sync {
    fn read<'a>(&'a self, topic: &'a Text, record: &'a ConsumedRecord) -> BoxFuture<'a, (K, V)>;
}

impl<K: Send + 'static, V: Send + 'static, KD: Deserializer<K>, VD: Deserializer<V>> Deserializers<K, V> for (KD, VD) {
    fn read<'a>(&'a self, topic: &'a Text, record: &'a ConsumedRecord) -> BoxFuture<'a, (K, V)> {
        Box::pin(async move {
            let both = async {
                let key = self.0.deserialize(topic, Part::Key, record).await?;
                Ok((key, self.1.deserialize(topic, Part::Value, record).await?))
            };
            let panicked = |panic| Err(bad(topic, format!("the deserializer panicked: {}", panics::message(&panic))));
            panics::catch_async(both).await.unwrap_or_else(panicked)
        })
    }
}
