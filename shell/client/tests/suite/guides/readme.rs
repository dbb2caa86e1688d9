//! The example of the repository's README, followed by the test that runs it.

use crate::harness::{is_outside, with_cluster};
use std::time::Duration;
use vltava_client::*;

async fn send_and_receive(broker: &str) -> Result<(), Error> {
    let producer = Producer::new(ProducerConfig::from_map([("bootstrap.servers", broker)])?)?;
    producer.deliver(ProducerRecord::new("orders", "2 coffees")).await?;

    let options = [("bootstrap.servers", broker), ("group.id", "billing"), ("auto.offset.reset", "earliest")];
    let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
    consumer.subscribe_to(["orders"]).await?;
    for (_, record) in consumer.poll(Duration::from_secs(30)).await?.iter() {
        println!("{:?}", record.value);
    }
    consumer.commit_sync().await
}

#[test]
fn the_readme_example_receives_its_record() {
    let examples = super::blocks(include_str!("../../../../../README.md"), "rust");
    assert!(!examples.is_empty() && examples.iter().all(|example| include_str!("readme.rs").contains(*example)));
    // Its names are not unique to this test, and it needs topics to be created automatically.
    if is_outside() {
        return;
    }
    with_cluster(async |bootstrap| {
        send_and_receive(&bootstrap).await?;
        let committed = Client::connect(&bootstrap).await?.committed_offsets(Text::from("billing")).await?;
        assert_eq!(committed[&(Text::from("orders"), PartitionIndex(0))], Offset(1));
        Ok(())
    });
}
