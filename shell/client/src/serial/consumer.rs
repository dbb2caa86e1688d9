//! A consumer of typed keys and values. It never moves past a record that it has not returned.

use super::{BoxFuture, Deserializer, RecordDecoder, TypedRecord};
use crate::consumer::{Consumer, RecordStream};
use crate::error::Error;
use crate::panics::lock;
use client::{ConsumedRecord, Offset, PartitionRecords, TopicPartition};
use futures_core::Stream;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// A record whose key or value could not be deserialized.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeserializationError {
    /// The topic and partition.
    pub partition: TopicPartition,
    /// The raw record. Seek to `record.offset.next()` to skip it.
    pub record: ConsumedRecord,
    /// The deserializer's error.
    pub error: Error,
}

impl Display for DeserializationError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DeserializationError { partition: (_, partition), record, error } = self;
        write!(f, "partition {partition}, offset {}: {error}; seek past it to continue", record.offset)
    }
}

impl std::error::Error for DeserializationError {}

/// A consumer that deserializes keys and values.
pub struct TypedConsumer<K, V> {
    /// The underlying consumer, for subscribing, seeking and committing.
    pub consumer: Consumer,
    pub(crate) decoder: RecordDecoder<K, V>,
    last_failure: Mutex<Option<DeserializationError>>,
}

impl<K: Send + 'static, V: Send + 'static> TypedConsumer<K, V> {
    /// Wraps a consumer with a key deserializer and a value deserializer.
    pub fn new(consumer: Consumer, key: impl Deserializer<K> + 'static, value: impl Deserializer<V> + 'static) -> Self {
        TypedConsumer { consumer, decoder: RecordDecoder::new(key, value), last_failure: Mutex::default() }
    }

    /// Polls and deserializes records, stopping before the first that cannot be deserialized. `timeout` does not include
    /// the deserializers' time. Cancelling the future loses nothing.
    ///
    /// # Errors
    /// If the first record of the poll fails:
    /// - [`Error::Serialization`] if it is invalid, or its deserializer panics. [`last_failure`](Self::last_failure) then
    ///   has the record, and the error repeats until you seek past it.
    /// - Any other error of a deserializer, such as [`Error::SchemaRegistry`]. The next poll tries the record again.
    ///
    /// Also any error of [`Consumer::poll`].
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<TypedRecord<K, V>>, Error> {
        *lock(&self.last_failure) = None;
        let polled = self.consumer.poll(timeout).await?;
        let mut typed = Vec::with_capacity(polled.count());
        let mut unreturned = Unreturned { consumer: &self.consumer, offsets: starts(polled.partitions()) };
        let mut runs = polled.into_iter();
        while let Some(PartitionRecords { spot: partition, records, .. }) = runs.next() {
            for record in records {
                match self.decoder.read(&partition.0, &record).await {
                    Ok((key, value)) => typed.push(TypedRecord { partition: partition.clone(), key, value, record }),
                    Err(error) => {
                        unreturned.offsets = starts(&Vec::from_iter(runs));
                        unreturned.offsets.insert(partition.clone(), record.offset);
                        return if typed.is_empty() { Err(self.failed(partition, record, error)) } else { Ok(typed) };
                    }
                }
            }
        }
        unreturned.offsets.clear();
        Ok(typed)
    }

    /// Returns a stream of typed records, like [`Consumer::stream`]. It continues after a deserializer's error, which has
    /// the same meaning as in [`poll`](Self::poll).
    pub fn stream(&self) -> TypedStream<'_, K, V> {
        TypedStream { consumer: self, records: self.consumer.stream(), decoding: None, decoded: BTreeMap::new() }
    }

    /// Returns the record at which the last poll or item of a stream failed with [`Error::Serialization`].
    #[must_use]
    pub fn last_failure(&self) -> Option<DeserializationError> {
        lock(&self.last_failure).clone()
    }

    async fn decode(&self, partition: TopicPartition, record: ConsumedRecord) -> Result<TypedRecord<K, V>, Error> {
        match self.decoder.read(&partition.0, &record).await {
            Ok((key, value)) => Ok(TypedRecord { partition, key, value, record }),
            Err(error) => Err(self.failed(partition, record, error)),
        }
    }

    /// Only an invalid record is offered for skipping.
    fn failed(&self, partition: TopicPartition, record: ConsumedRecord, error: Error) -> Error {
        if !matches!(error, Error::Serialization(_)) {
            return error;
        }
        Error::Serialization(
            lock(&self.last_failure).insert(DeserializationError { partition, record, error }).to_string(),
        )
    }
}

/// The first offset of each partition, which can have several runs.
fn starts(runs: &[PartitionRecords]) -> BTreeMap<TopicPartition, Offset> {
    let mut starts = BTreeMap::new();
    for run in runs {
        if let Some(first) = run.records.first() {
            starts.entry(run.spot.clone()).or_insert(first.offset);
        }
    }
    starts
}

/// Moves the consumer back to these offsets on drop, which includes the cancellation of a future.
struct Unreturned<'a> {
    consumer: &'a Consumer,
    offsets: BTreeMap<TopicPartition, Offset>,
}

impl Drop for Unreturned<'_> {
    fn drop(&mut self) {
        if !self.offsets.is_empty() {
            self.consumer.rewind(&self.offsets);
        }
    }
}

/// The stream that [`TypedConsumer::stream`] returns. The position advances only as it yields each record, so neither a
/// commit nor dropping the stream loses one.
pub struct TypedStream<'a, K, V> {
    consumer: &'a TypedConsumer<K, V>,
    records: RecordStream<'a>,
    /// The consumer is back at this record while its deserializer waits.
    decoding: Option<BoxFuture<'a, TypedRecord<K, V>>>,
    /// Such a record is yielded when the consumer returns it again, which it does not after a seek or a revocation.
    decoded: BTreeMap<TopicPartition, TypedRecord<K, V>>,
}

impl<K, V> Unpin for TypedStream<'_, K, V> {}

impl<K: Send + 'static, V: Send + 'static> Stream for TypedStream<'_, K, V> {
    type Item = Result<TypedRecord<K, V>, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let typed = self.consumer;
        *lock(&typed.last_failure) = None;
        if let Some(decoding) = &mut self.decoding {
            let decoded = ready!(decoding.as_mut().poll(context));
            self.decoding = None;
            let decoded = decoded?;
            self.decoded.insert(decoded.partition.clone(), decoded);
        }
        let Some((partition, record)) = ready!(Pin::new(&mut self.records).poll_next(context)?) else {
            return Poll::Ready(None);
        };
        if let Some(decoded) = self.decoded.remove(&partition).filter(|decoded| decoded.record == record) {
            return Poll::Ready(Some(Ok(decoded)));
        }
        let position = (partition.clone(), record.offset);
        let mut decoding: BoxFuture<'_, _> = Box::pin(typed.decode(partition, record));
        let decoded = decoding.as_mut().poll(context);
        if !matches!(decoded, Poll::Ready(Ok(_))) {
            typed.consumer.rewind(&[position].into());
        }
        self.decoding = decoded.is_pending().then_some(decoding);
        decoded.map(Some)
    }
}
