//! A producer of typed keys and values.

use super::{BoxFuture, Part, Serializer};
use crate::error::Error;
use crate::producer::{DeliveryFuture, Producer};
use client::ProducerRecord;
use std::sync::Arc;

/// A producer that serializes keys and values.
pub struct TypedProducer<K, V> {
    /// The underlying producer, for flushing, transactions and closing.
    pub producer: Producer,
    serializers: Arc<dyn Serializers<K, V>>,
}

impl<K: Sync, V: Sync> TypedProducer<K, V> {
    /// Wraps a producer with a key serializer and a value serializer.
    pub fn new(producer: Producer, key: impl Serializer<K> + 'static, value: impl Serializer<V> + 'static) -> Self {
        TypedProducer { producer, serializers: Arc::new((key, value)) }
    }

    /// Serializes `key` and `value` into `record`, and sends it. `None` is null, so a `value` of `None` is a tombstone.
    ///
    /// # Errors
    /// An error of a serializer or of [`Producer::send`].
    pub async fn send(
        &self,
        mut record: ProducerRecord,
        key: Option<&K>,
        value: Option<&V>,
    ) -> Result<DeliveryFuture, Error> {
        self.serializers.write(&mut record, key, value).await?;
        self.producer.send(record).await
    }
}

impl<K, V> Clone for TypedProducer<K, V> {
    fn clone(&self) -> Self {
        TypedProducer { producer: self.producer.clone(), serializers: self.serializers.clone() }
    }
}

/// Hides the types of both serializers, with one allocation for each record.
trait Serializers<K, V>: Send + Sync {
    fn write<'a>(
        &'a self,
        record: &'a mut ProducerRecord,
        key: Option<&'a K>,
        value: Option<&'a V>,
    ) -> BoxFuture<'a, ()>;
}

impl<K: Sync, V: Sync, KS: Serializer<K>, VS: Serializer<V>> Serializers<K, V> for (KS, VS) {
    fn write<'a>(
        &'a self,
        record: &'a mut ProducerRecord,
        key: Option<&'a K>,
        value: Option<&'a V>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            (record.key, record.value) = (None, None);
            if let Some(key) = key {
                self.0.serialize(record, Part::Key, key).await?;
            }
            if let Some(value) = value {
                self.1.serialize(record, Part::Value, value).await?;
            }
            Ok(())
        })
    }
}
