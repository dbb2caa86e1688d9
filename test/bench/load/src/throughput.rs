//! Produces or consumes as fast as possible, until `--records` or `--seconds` is reached.

use crate::arguments::Arguments;
use crate::clock::now;
use crate::latency::with_percentiles;
use crate::payloads::Payloads;
use crate::producer::{Ack, Producer};
use crate::{Result, TIMEOUT, in_parallel};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Message, Offset, TopicPartitionList};
use serde_json::{Value, json};
use std::time::Duration;

pub fn produce(arguments: &Arguments) -> Result<Value> {
    let producers = in_parallel(arguments.get("producers")?, |index| run_producer(arguments, index))?;
    let acks = || producers.iter().flatten();
    let start = acks().map(|ack| ack.sent).min().ok_or("no record was produced")?;
    let end = acks().map(|ack| ack.received).fold(start, Duration::max);
    let records = acks().count();
    let result = totals(records, records * arguments.get::<usize>("size")?, end - start);
    with_percentiles(result, acks().map(|ack| ack.received - ack.sent).collect())
}

fn run_producer(arguments: &Arguments, index: usize) -> Result<Vec<Ack>> {
    let partitions: usize = arguments.get("partitions")?;
    let in_flight: Option<i32> = arguments.optional("in-flight")?;
    // Consecutive records go to one partition, so that the batch size does not depend on the client's timing.
    let run_length: usize = arguments.get("run-length")?;
    let mut payloads = Payloads::new(arguments.get("size")?);
    if let Some(id) = arguments.optional("schema-id")? {
        payloads.set_schema_id(id);
    }
    let producer = Producer::connect(&arguments.client, arguments.get("topic")?)?;
    let deadline = now() + arguments.duration("seconds")?;
    for record in (0..arguments.optional("records")?.unwrap_or(usize::MAX)).take_while(|_| now() < deadline) {
        if let Some(limit) = in_flight {
            producer.drain(limit - 1)?;
        }
        producer.send((index + record / run_length) % partitions, payloads.get(record))?;
        if record % 64 == 63 {
            producer.poll();
        }
    }
    producer.finish()
}

pub fn consume(arguments: &Arguments) -> Result<Value> {
    let (topic, expected): (String, usize) = (arguments.get("topic")?, arguments.get("records")?);
    let consumer: BaseConsumer = arguments.client.create()?;
    consumer.fetch_metadata(Some(&topic), TIMEOUT)?;
    let mut assignment = TopicPartitionList::new();
    for partition in 0..arguments.get("partitions")? {
        assignment.add_partition_offset(&topic, partition, Offset::Beginning)?;
    }
    let start = now();
    let deadline = start + arguments.duration("seconds")?;
    consumer.assign(&assignment)?;
    let (mut records, mut bytes) = (0, 0);
    while records < expected && now() < deadline {
        if let Some(record) = consumer.poll(Duration::from_millis(200)) {
            records += 1;
            bytes += record?.payload().map_or(0, <[u8]>::len);
        }
    }
    // Closing is slow, and the process is about to exit.
    std::mem::forget(consumer);
    if records == 0 { Err("no record was consumed".into()) } else { Ok(totals(records, bytes, now() - start)) }
}

fn totals(records: usize, bytes: usize, elapsed: Duration) -> Value {
    json!({ "records": records, "bytes": bytes, "seconds": elapsed.as_secs_f64() })
}
