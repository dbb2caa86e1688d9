//! Serializers and deserializers for keys and values, and the typed producer and consumer that use them.
//!
//! Any function or closure with the right signature works, for example one that wraps a schema registry's encoder.

use crate::consumer::Consumer;
use crate::error::Error;
use crate::panics::{self, lock};
use crate::producer::{DeliveryFuture, Producer};
use bytes::Bytes;
use client::{ConsumedRecord, PartitionRecords, ProducerRecord, TopicPartition, Uuid};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Serializes a key or value for a topic. `None` is null. It is synchronous, so fetch schemas beforehand.
pub trait Serializer<T: ?Sized>: Fn(&str, &T) -> Result<Option<Bytes>, Error> + Send + Sync {}
impl<T: ?Sized, F: Fn(&str, &T) -> Result<Option<Bytes>, Error> + Send + Sync> Serializer<T> for F {}

/// Deserializes a key or value from a topic. `None` is null.
pub trait Deserializer<T>: Fn(&str, Option<&Bytes>) -> Result<T, Error> + Send + Sync {}
impl<T, F: Fn(&str, Option<&Bytes>) -> Result<T, Error> + Send + Sync> Deserializer<T> for F {}

fn bad(topic: &str, why: impl Display) -> Error {
    Error::Serialization(format!("topic `{topic}`: {why}"))
}

/// Passes bytes through, like Kafka's `ByteArraySerializer`.
pub fn bytes(_topic: &str, data: &Bytes) -> Result<Option<Bytes>, Error> {
    Ok(Some(data.clone()))
}

/// Passes bytes through, like Kafka's `ByteArrayDeserializer`.
pub fn read_bytes(_topic: &str, data: Option<&Bytes>) -> Result<Option<Bytes>, Error> {
    Ok(data.cloned())
}

/// Serializes a string as UTF-8, like Kafka's `StringSerializer`.
pub fn text<T: AsRef<str> + ?Sized>(_topic: &str, data: &T) -> Result<Option<Bytes>, Error> {
    Ok(Some(Bytes::copy_from_slice(data.as_ref().as_bytes())))
}

/// Deserializes a string. Invalid UTF-8 is an error.
pub fn read_text(topic: &str, data: Option<&Bytes>) -> Result<Option<String>, Error> {
    data.map(|bytes| String::from_utf8(bytes.to_vec()).map_err(|error| bad(topic, error))).transpose()
}

/// Serializes a value as JSON.
pub fn json<T: Serialize>(topic: &str, data: &T) -> Result<Option<Bytes>, Error> {
    Ok(Some(serde_json::to_vec(data).map_err(|error| bad(topic, error))?.into()))
}

/// Deserializes JSON. A null key or value is read as JSON `null`.
pub fn read_json<T: DeserializeOwned>(topic: &str, data: Option<&Bytes>) -> Result<T, Error> {
    serde_json::from_slice(data.map_or(&b"null"[..], |bytes| bytes)).map_err(|error| bad(topic, error))
}

/// Serializes a UUID as 36 characters, like Kafka's `UUIDSerializer`.
pub fn uuid(_topic: &str, data: &Uuid) -> Result<Option<Bytes>, Error> {
    let digits = format!("{:032x}", u128::from_be_bytes(data.0));
    Ok(Some([&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-").into()))
}

/// Deserializes a hyphenated UUID.
pub fn read_uuid(topic: &str, data: Option<&Bytes>) -> Result<Option<Uuid>, Error> {
    let Some(text) = read_text(topic, data)? else { return Ok(None) };
    let read = u128::from_str_radix(&text.replace('-', ""), 16).ok().map(|number| Uuid(number.to_be_bytes()));
    let is_form = |id: &Uuid| uuid(topic, id).is_ok_and(|form| form == Some(text.to_lowercase().into()));
    read.filter(is_form).map(Some).ok_or_else(|| bad(topic, format!("`{text}` is not a valid UUID")))
}

/// A number in the format of Kafka's `Short`, `Integer`, `Long`, `Float` and `Double` serializers.
pub trait Number: Sized {
    /// Returns the big-endian encoding.
    fn to_bytes(&self) -> Bytes;
    /// Decodes big-endian bytes, or returns `None` if the length is wrong.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Number for $number {
            fn to_bytes(&self) -> Bytes {
                Bytes::copy_from_slice(&self.to_be_bytes())
            }

            fn from_bytes(bytes: &[u8]) -> Option<Self> {
                bytes.try_into().ok().map(<$number>::from_be_bytes)
            }
        }
    )*};
}

numbers!(i16, i32, i64, f32, f64);

/// Serializes a number in big-endian order.
pub fn number<N: Number>(_topic: &str, data: &N) -> Result<Option<Bytes>, Error> {
    Ok(Some(data.to_bytes()))
}

/// Deserializes a big-endian number.
pub fn read_number<N: Number>(topic: &str, data: Option<&Bytes>) -> Result<Option<N>, Error> {
    let wrong_length =
        |bytes: &Bytes| bad(topic, format!("expected a {}-byte number, found {} bytes", size_of::<N>(), bytes.len()));
    data.map(|bytes| N::from_bytes(bytes).ok_or_else(|| wrong_length(bytes))).transpose()
}

/// A producer that serializes keys and values.
#[derive(Clone)]
pub struct TypedProducer<K, V> {
    /// The underlying producer, for flushing, transactions and closing.
    pub producer: Producer,
    key: Arc<dyn Serializer<K>>,
    value: Arc<dyn Serializer<V>>,
}

impl<K, V> TypedProducer<K, V> {
    /// Wraps a producer with a key serializer and a value serializer.
    pub fn new(producer: Producer, key: impl Serializer<K> + 'static, value: impl Serializer<V> + 'static) -> Self {
        TypedProducer { producer, key: Arc::new(key), value: Arc::new(value) }
    }

    /// Serializes `key` and `value` into `record`, and sends it.
    ///
    /// # Errors
    /// [`Error::Serialization`], or an error of [`Producer::send`].
    pub async fn send(
        &self,
        mut record: ProducerRecord,
        key: Option<&K>,
        value: Option<&V>,
    ) -> Result<DeliveryFuture, Error> {
        record.key = key.map(|key| (self.key)(&record.topic, key)).transpose()?.flatten();
        record.value = value.map(|value| (self.value)(&record.topic, value)).transpose()?.flatten();
        self.producer.send(record).await
    }
}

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
    key: Box<dyn Deserializer<K>>,
    value: Box<dyn Deserializer<V>>,
    last_failure: Mutex<Option<DeserializationError>>,
}

impl<K, V> TypedConsumer<K, V> {
    /// Wraps a consumer with a key deserializer and a value deserializer.
    pub fn new(consumer: Consumer, key: impl Deserializer<K> + 'static, value: impl Deserializer<V> + 'static) -> Self {
        TypedConsumer { consumer, key: Box::new(key), value: Box::new(value), last_failure: Mutex::default() }
    }

    /// Polls and deserializes records, stopping before the first that cannot be deserialized.
    ///
    /// # Errors
    /// [`Error::Serialization`] if that is the first record of the poll, also if its deserializer panics.
    /// [`last_failure`](Self::last_failure) then has the record, and the error repeats until you seek past it. Also any
    /// error of [`Consumer::poll`].
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<TypedRecord<K, V>>, Error> {
        *lock(&self.last_failure) = None;
        let polled = self.consumer.poll(timeout).await?;
        let (mut typed, mut failure, mut unreturned) = (Vec::new(), None, BTreeMap::new());
        for PartitionRecords { spot: partition, records, .. } in polled {
            for record in records {
                let offset = record.offset;
                if failure.is_none() {
                    match self.read(&partition.0, &record) {
                        Ok((key, value)) => {
                            typed.push(TypedRecord { partition: partition.clone(), key, value, record });
                            continue;
                        }
                        Err(error) => {
                            failure = Some(DeserializationError { partition: partition.clone(), record, error })
                        }
                    }
                }
                // A partition can have several runs, and must resume at the first record that is not returned.
                unreturned.entry(partition).or_insert(offset);
                break;
            }
        }
        if !unreturned.is_empty() {
            self.consumer.rewind(&unreturned);
        }
        match failure.filter(|_| typed.is_empty()) {
            Some(failure) => Err(Error::Serialization(lock(&self.last_failure).insert(failure).to_string())),
            None => Ok(typed),
        }
    }

    /// Returns the record at which the last poll failed with [`Error::Serialization`].
    #[must_use]
    pub fn last_failure(&self) -> Option<DeserializationError> {
        lock(&self.last_failure).clone()
    }

    /// A panic would drop the poll's other records, although their offsets count as consumed.
    fn read(&self, topic: &str, record: &ConsumedRecord) -> Result<(K, V), Error> {
        panics::catch(|| Ok(((self.key)(topic, record.key.as_ref())?, (self.value)(topic, record.value.as_ref())?)))
            .unwrap_or_else(|panic| Err(bad(topic, format!("the deserializer panicked: {}", panics::message(&panic)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serializers_match_kafkas_format_and_round_trip() {
        let written = |bytes: Result<Option<Bytes>, Error>| bytes.expect("it is right").expect("it is not null");
        assert_eq!(written(number("t", &1_i32))[..], [0, 0, 0, 1]);
        assert_eq!(written(number("t", &1.5_f64))[..], [0x3f, 0xf8, 0, 0, 0, 0, 0, 0]);
        let long = written(number("t", &-2_i64));
        assert_eq!(read_number("t", Some(&long)), Ok(Some(-2_i64)));
        let short = read_number::<i32>("t", Some(&long)).expect_err("it is longer");
        assert_eq!(short.to_string(), "topic `t`: expected a 4-byte number, found 8 bytes");
        let id = Uuid(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef_u128.to_be_bytes());
        let form = written(uuid("t", &id));
        assert_eq!(form, "01234567-89ab-cdef-0123-456789abcdef");
        assert_eq!(read_uuid("t", Some(&form)), Ok(Some(id)));
        for invalid in ["01234567-89ab-cdef-0123+456789abcdef", "+1234567-89ab-cdef-0123-456789abcdef", "", "0-1"] {
            assert!(read_uuid("t", Some(&invalid.into())).is_err(), "{invalid}");
        }
        assert_eq!(read_text("t", Some(&written(text("t", "Praha")))), Ok(Some("Praha".to_owned())));
        assert!(read_text("t", Some(&Bytes::from_static(&[0xff]))).is_err());
        let list = written(json("t", &vec![("a", 1)]));
        assert_eq!(list, r#"[["a",1]]"#);
        assert_eq!(read_json("t", Some(&list)), Ok(vec![("a".to_owned(), 1)]));
        assert_eq!(read_json("t", None), Ok(None::<u8>));
    }
}
