//! A program that produces, evolves its schema and consumes, with the crate `schema_registry_converter`.

use apache_avro::{Schema, from_value};
use schema_registry_converter::async_impl::avro::{AvroDecoder, AvroEncoder};
use schema_registry_converter::async_impl::schema_registry::{SrSettings, get_all_versions};
use schema_registry_converter::avro_common::get_supplied_schema;
use schema_registry_converter::error::SRCError;
use schema_registry_converter::schema_registry_common::{RawError, SubjectNameStrategy};
use serde::{Deserialize, Serialize};
use std::env;
use std::error::Error;
use std::time::Duration;
use vltava_client::{Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord};

const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "item", "type": "string"},
    {"name": "quantity", "type": "int", "default": 1}
]}"#;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item: String,
    quantity: i32,
}

async fn send_orders(producer: &Producer, url: &str, topic: &str, orders: &[Order]) -> Result<(), Box<dyn Error>> {
    let encoder = AvroEncoder::new(SrSettings::new(url.to_owned()));
    let schema = get_supplied_schema(&Schema::parse_str(ORDER)?);
    let subject = SubjectNameStrategy::TopicNameStrategyWithSchema(topic.to_owned(), false, schema);
    for order in orders {
        let value = encoder.encode_struct(order, &subject).await?;
        producer.deliver(ProducerRecord::new(topic, value)).await?;
    }
    Ok(())
}

async fn receive_orders(consumer: &Consumer, url: &str, count: usize) -> Result<Vec<Order>, Box<dyn Error>> {
    let decoder = AvroDecoder::new(SrSettings::new(url.to_owned()));
    let (schema, mut orders) = (Schema::parse_str(ORDER)?, Vec::new());
    while orders.len() < count {
        for (_, record) in consumer.poll(Duration::from_secs(1)).await?.iter() {
            let written = decoder.decode(record.value.as_deref()).await?.value;
            // Adds the defaults of fields that an older version lacks.
            orders.push(from_value(&written.resolve(&schema)?)?);
        }
    }
    Ok(orders)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (bootstrap, topic, urls) = (env::var("BOOTSTRAP")?, env::var("TOPIC")?, env::var("REGISTRIES")?);
    let [first, second, third] = Vec::from_iter(urls.split(','))[..] else { panic!("expected three registries") };
    let producer = Producer::new(ProducerConfig::from_map([("bootstrap.servers", bootstrap.as_str())])?)?;

    let older = encode_one_field(first, &topic, "item").await?;
    producer.deliver(ProducerRecord::new(topic.as_str(), older)).await?;
    send_orders(&producer, second, &topic, &[Order { item: "coffee".to_owned(), quantity: 2 }]).await?;

    let refusal = encode_one_field(first, &topic, "customer").await.expect_err("a new field needs a default");
    let response: &RawError = refusal.source().and_then(|source| source.downcast_ref()).ok_or(refusal.clone())?;
    assert!(refusal.error.contains("409") && response.message.contains("customer"), "{refusal}");
    assert_eq!(get_all_versions(&SrSettings::new(third.to_owned()), format!("{topic}-value")).await?, [1, 2]);

    let options = [("bootstrap.servers", &*bootstrap), ("group.id", &*topic), ("auto.offset.reset", "earliest")];
    let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
    consumer.subscribe_to([topic.as_str()]).await?;
    let expected = [("tea", 1), ("coffee", 2)].map(|(item, quantity)| Order { item: item.to_owned(), quantity });
    assert_eq!(receive_orders(&consumer, third, expected.len()).await?, expected);
    consumer.close().await?;
    Ok(())
}

/// Encodes "tea" under a version of the schema that has only this field.
async fn encode_one_field(url: &str, topic: &str, field: &str) -> Result<Vec<u8>, SRCError> {
    let text = format!(r#"{{"type": "record", "name": "Order", "fields": [{{"name": "{field}", "type": "string"}}]}}"#);
    let schema = get_supplied_schema(&Schema::parse_str(&text).expect("the schema is valid"));
    let subject = SubjectNameStrategy::TopicNameStrategyWithSchema(topic.to_owned(), false, schema);
    AvroEncoder::new(SrSettings::new(url.to_owned())).encode(vec![(field, "tea".into())], subject).await
}
