//! One order in each format, with its Rust type and a schema that has a reference. The interoperability test of
//! `test/conform` shares them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use vltava_client::Error;
use vltava_client::schema_registry::{Avro, JsonSchema, Protobuf, SchemaRegistry, SchemaText};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    item: String,
    price: Money,
    size: Size,
    note: Option<String>,
    weights: Vec<f64>,
    extras: BTreeMap<String, u8>,
    placed_at: String,
    total: String,
    signature: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Size {
    Small,
    Large,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Money {
    #[prost(int64, tag = "1")]
    pub cents: i64,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
pub struct Purchase {
    #[prost(string, tag = "1")]
    pub item: String,
    #[prost(message, optional, tag = "2")]
    pub price: Option<Money>,
}

pub fn order() -> Order {
    Order {
        item: "káva".to_owned(),
        price: Money { cents: -250 },
        size: Size::Large,
        note: Some("to go".to_owned()),
        weights: vec![1.5, 2.0],
        extras: [("milk".to_owned(), 1)].into(),
        placed_at: "2024-05-01T08:00:00.000Z".to_owned(),
        total: "-12.30".to_owned(),
        signature: vec![0, 0xff],
    }
}

pub fn purchase() -> Purchase {
    Purchase { item: "káva".to_owned(), price: Some(Money { cents: -250 }) }
}

pub fn avro(registry: &SchemaRegistry) -> Result<Avro<Order>, Error> {
    Avro::new(registry, with_reference(include_str!("order.avsc"), "shop.Money", include_str!("money.avsc")))
}

pub fn json(registry: &SchemaRegistry) -> Result<JsonSchema<Purchase>, Error> {
    JsonSchema::new(registry, with_reference(include_str!("order.json"), "money.json", include_str!("money.json")))
}

pub fn protobuf(registry: &SchemaRegistry) -> Result<Protobuf<Purchase>, Error> {
    let schema = with_reference(include_str!("order.proto"), "shop/money.proto", include_str!("money.proto"));
    Protobuf::new(registry, "Basket.Order", schema)
}

fn with_reference(text: &str, name: &str, referenced: &str) -> SchemaText {
    SchemaText::from(text).reference(name, name, referenced)
}
