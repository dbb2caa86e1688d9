//! Controller state that has no record type in Kafka, stored as dynamic configs of the broker id -1.
//!
//! Apache Kafka and the previous release must be able to replay it. An unknown record type or finalized feature stops
//! Kafka's controller, and an unknown cluster-wide config makes older Vltava controllers reject every later change of the
//! cluster defaults. All of them keep and ignore the configs of a broker that does not exist, and no client can describe or
//! alter those of a negative id.

use crate::config::{Resource, ResourceKind};
use crate::snapshot::config_record;
use crate::{Image, Record};
use types::Text;

const BROKER_ID: &str = "-1";

pub(crate) fn get(image: &Image, key: &str) -> Option<i16> {
    get_long(image, key)?.try_into().ok()
}

/// The rest of each key that begins with `prefix`.
pub(crate) fn keys_after<'a>(image: &'a Image, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let all = image.overrides(&Resource::new(ResourceKind::Broker, BROKER_ID));
    all.into_iter().flat_map(|all| all.keys()).filter_map(move |key| key.strip_prefix(prefix))
}

pub(crate) fn get_long(image: &Image, key: &str) -> Option<i64> {
    get_text(image, key)?.parse().ok()
}

pub(crate) fn get_text<'a>(image: &'a Image, key: &str) -> Option<&'a Text> {
    let resource = Resource { kind: ResourceKind::Broker, name: Text::from_static(BROKER_ID) };
    image.overrides(&resource)?.get(key)
}

/// The record that sets a key, or removes it.
pub(crate) fn record(key: &str, value: Option<i16>) -> Record {
    long_record(key, value.map(i64::from))
}

pub(crate) fn long_record(key: &str, value: Option<i64>) -> Record {
    broker_config_record(BROKER_ID, key, value.map(|value| value.to_string()))
}

pub(crate) fn text_record(key: &str, value: Option<Text>) -> Record {
    broker_config_record(BROKER_ID, key, value)
}

/// Sets a dynamic config of this broker id, or removes it. The empty id stands for all brokers.
pub(crate) fn broker_config_record(broker: &str, name: &str, value: Option<impl Into<Text>>) -> Record {
    config_record(ResourceKind::Broker, &broker.into(), &name.into(), value.map(Into::into).as_ref())
}

/// The value that a record gives to this key, if it does.
pub(crate) fn set_by(record: &Record, key: &str) -> Option<i16> {
    let Record::Config(config) = record else { return None };
    let is_state = config.resource_type == ResourceKind::Broker.code() && config.resource_name == BROKER_ID;
    config.value.as_ref().filter(|_| is_state && config.name == key)?.parse().ok()
}
