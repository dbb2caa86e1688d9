//! A program without an async runtime, which produces a record and then reads its partition to the end.
//!
//! `cargo run -p vltava-client --example blocking -- 127.0.0.1:9092 rivers Vltava`

use std::time::Duration;
use vltava_client::{Bytes, ConsumerConfig, Error, ProducerConfig, ProducerRecord, blocking};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, bootstrap, topic, value] = &args[..] else { return Err("usage: blocking BROKER TOPIC VALUE".into()) };
    for value in append_and_read(bootstrap, ProducerRecord::new(topic.as_str(), value.clone()))? {
        println!("{}", value.escape_ascii());
    }
    Ok(())
}

pub fn append_and_read(bootstrap: &str, record: ProducerRecord) -> Result<Vec<Bytes>, Error> {
    let producer = blocking::Producer::new(ProducerConfig::from_map([("bootstrap.servers", bootstrap)])?)?;
    let stored = producer.deliver(record)?;
    producer.close();

    let config = ConsumerConfig::from_map([("bootstrap.servers", bootstrap), ("auto.offset.reset", "earliest")])?;
    let consumer = blocking::Consumer::new(config.report_partition_ends())?;
    consumer.assign([((stored.topic, stored.partition), None)])?;
    let mut values = Vec::new();
    loop {
        let records = consumer.poll(Duration::from_secs(1))?;
        values.extend(records.iter().filter_map(|(_, record)| record.value.clone()));
        if !records.partition_ends().is_empty() {
            return Ok(values);
        }
    }
}
