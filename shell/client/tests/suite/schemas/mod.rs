//! The serializers for the schema registry, against the real one.

mod fixture;
mod formats;
mod guide;
mod options;
mod outages;
mod shop;

use crate::harness::{TIMEOUT_MAX, member, produce, record, topic, topic_partition, until};
use fixture::{Fixture, Mode, assert_invalid, assert_registry_error, read, with_registry, write};
use serde::{Deserialize, Serialize};
use vltava_client::schema_registry::{Avro, JsonSchema, Protobuf, SchemaRegistry};
use vltava_client::serial::{self, Deserializer, Part, Serializer, TypedConsumer};
use vltava_client::*;

const OLD: &str = r#"{"type": "record", "name": "shop.Gauge", "fields": [
    {"name": "river", "type": "string"},
    {"name": "cm", "type": "int"}
]}"#;
const NEW: &str = r#"{"type": "record", "name": "shop.Gauge", "fields": [
    {"name": "cm", "type": "long"},
    {"name": "site", "type": "string", "default": "Praha"}
]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Old {
    river: String,
    cm: i32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct New {
    cm: i64,
    site: String,
}

fn old(cm: i32) -> Old {
    Old { river: "Vltava".to_owned(), cm }
}

fn new(cm: i64) -> New {
    New { cm, site: "Praha".to_owned() }
}
