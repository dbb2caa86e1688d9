//! A worker that handles records concurrently, in order for each key. Values that are not text go to `TOPIC-failed`,
//! and other failures are retried. On Ctrl-C or SIGTERM, it finishes and commits its work.
//!
//! `cargo run -p vltava-client --example worker -- 127.0.0.1:9092 workers orders`

use std::str::Utf8Error;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use vltava_client::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, bootstrap, group, topic] = &args[..] else { return Err("usage: worker BROKER GROUP TOPIC".into()) };
    let servers = ("bootstrap.servers", bootstrap.as_str());
    let producer = Producer::new(ProducerConfig::from_map([servers])?)?;
    let options = [servers, ("group.id", group), ("auto.offset.reset", "earliest")];
    let consumer = Consumer::new(ConsumerConfig::from_map(options)?)?;
    consumer.subscribe_to([topic.as_str()]).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    let shutdown = async {
        tokio::select! { _ = tokio::signal::ctrl_c() => {}, _ = terminate.recv() => {} }
    };
    Ok(work(consumer, &producer, shutdown).await?)
}

pub async fn work(consumer: Consumer, producer: &Producer, shutdown: impl Future + Send) -> Result<(), ProcessError> {
    let options = ProcessOptions::new(100).on_failure(|failed| decide(producer, failed)).shutdown(shutdown);
    let result = consumer.process(options, handle).await;
    let closed = consumer.close_within(Duration::from_secs(2)).await;
    result.and(closed.map_err(ProcessError::from))
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

async fn handle((topic, partition): TopicPartition, record: ConsumedRecord) -> Result<(), BoxError> {
    let order = str::from_utf8(record.value.as_deref().unwrap_or_default())?;
    // A call to a database or another service goes here.
    tokio::time::sleep(Duration::from_millis(10)).await;
    println!("{topic}-{partition} at {}: {order:?}", record.offset);
    Ok(())
}

pub async fn decide(producer: &Producer, failed: FailedRecord) -> FailureAction {
    // Only an invalid record is a dead letter. The others wait until the outage is over.
    if !failed.error.is::<Utf8Error>() {
        return FailureAction::Retry;
    }
    let ConsumedRecord { key, value, headers, .. } = failed.record;
    let topic = format!("{}-failed", failed.partition.0).into();
    let copy = ProducerRecord { topic, key, value, headers, ..ProducerRecord::default() };
    if producer.deliver(copy).await.is_ok() { FailureAction::Skip } else { FailureAction::Stop }
}
