//! Runs the Rust example of the manual's page on schemas.

use super::{member, topic, with_registry};
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};
use vltava_client::schema_registry::{Avro, SchemaRegistry};
use vltava_client::serial::{self, TypedConsumer, TypedProducer};
use vltava_client::{Consumer, Error, Producer, ProducerConfig, ProducerRecord};

const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "item", "type": "string"},
    {"name": "quantity", "type": "int", "default": 1}
]}"#;

#[derive(Serialize, Deserialize)]
struct Order {
    item: String,
    quantity: i32,
}

async fn exchange(producer: Producer, consumer: Consumer, url: &str, topic: &str) -> Result<Option<Order>, Error> {
    let registry = SchemaRegistry::from_map([("schema.registry.url", url)])?;
    let avro = Avro::<Order>::new(&registry, ORDER)?;

    let producer = TypedProducer::new(producer, serial::text::<&str>, avro.clone());
    let record = ProducerRecord { topic: topic.into(), ..ProducerRecord::default() };
    let order = Order { item: "tea".to_owned(), quantity: 2 };
    producer.send(record, Some(&"alice"), Some(&order)).await?.await?;

    let consumer = TypedConsumer::new(consumer, serial::read_text, avro);
    let received = consumer.stream().next().await.ok_or(Error::Closed)??;
    // A tombstone's value is `None`.
    Ok(received.value)
}

#[test]
fn the_example_exchanges_an_order() {
    let page = include_str!("../../../../../docs/schemas.md");
    let [example] = crate::guides::blocks(page, "rust")[..] else { panic!("expected one Rust block") };
    assert!(include_str!("guide.rs").contains(example), "no test runs this example:{example}");
    with_registry(async |fixture| {
        let producer = Producer::new(ProducerConfig::from_map([("bootstrap.servers", &fixture.bootstrap)])?)?;
        let consumer = member(&fixture.bootstrap, &[]).await?;
        // On a thread of its own, without a Tokio runtime.
        let (topic, (done, received)) = (topic(), tokio::sync::oneshot::channel());
        std::thread::spawn(move || {
            let _ = done.send(vltava_client::blocking::wait(exchange(producer, consumer, &fixture.url, &topic)));
        });
        let order = received.await.expect("it does not panic")?;
        assert_eq!(order.map(|order| (order.item, order.quantity)), Some(("tea".to_owned(), 2)));
        Ok(())
    });
}
