//! Serializers and deserializers for keys and values, and the typed producer and consumer that use them.
//!
//! A function or closure with the signature of [`text`] is a [`Serializer`], and one like [`read_text`] a [`Deserializer`].
//! Implement the traits for one that is async or needs headers. The feature `schema-registry` adds the module
//! `schema_registry`, with those for Avro, Protobuf and JSON Schema.

mod consumer;
mod decoder;
mod part;
mod producer;

pub use consumer::{DeserializationError, TypedConsumer, TypedStream};
pub use decoder::{RecordDecoder, TypedRecord};
pub use part::Part;
pub use producer::TypedProducer;

use crate::error::Error;
use bytes::Bytes;
use client::{ConsumedRecord, ProducerRecord, Text, Uuid};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::pin::Pin;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Serializes keys or values. An implementation can be an `async fn`.
pub trait Serializer<T: ?Sized>: Send + Sync {
    /// Sets this part of the record, and any headers that belong to it.
    fn serialize(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        data: &T,
    ) -> impl Future<Output = Result<(), Error>> + Send;
}

/// A function of the topic and the data. It returns `None` for null.
impl<T: ?Sized, F: Fn(&str, &T) -> Result<Option<Bytes>, Error> + Send + Sync> Serializer<T> for F {
    fn serialize(
        &self,
        record: &mut ProducerRecord,
        part: Part,
        data: &T,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        std::future::ready(
            self(&record.topic, data).map(|bytes| *part.select(&mut record.key, &mut record.value) = bytes),
        )
    }
}

/// Deserializes keys or values. An implementation can be an `async fn`.
pub trait Deserializer<T>: Send + Sync {
    /// Reads this part of the record.
    ///
    /// # Errors
    /// [`Error::Serialization`] declares the record invalid, so that the application may skip it. After any other error,
    /// the record is tried again.
    fn deserialize(
        &self,
        topic: &Text,
        part: Part,
        record: &ConsumedRecord,
    ) -> impl Future<Output = Result<T, Error>> + Send;
}

/// A function of the topic and the data, which is `None` for null.
impl<T, F: Fn(&str, Option<&Bytes>) -> Result<T, Error> + Send + Sync> Deserializer<T> for F {
    async fn deserialize(&self, topic: &Text, part: Part, record: &ConsumedRecord) -> Result<T, Error> {
        self(topic, part.select(&record.key, &record.value).as_ref())
    }
}

pub(crate) fn bad(topic: &str, why: impl Display) -> Error {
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
