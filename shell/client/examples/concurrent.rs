//! An at-least-once consumer with a task for each partition. Start several to share the partitions.
//!
//! `cargo run -p vltava-client --example concurrent -- 127.0.0.1:9092 readers rivers`

use std::time::Duration;
use vltava_client::{ConsumedRecord, Consumer, ConsumerConfig, Error, TopicPartition};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().collect();
    let [_, bootstrap, group, topic] = &args[..] else { panic!("usage: concurrent HOST:PORT GROUP TOPIC") };
    let consumer = Consumer::new(ConsumerConfig::from_librdkafka([
        ("bootstrap.servers", bootstrap.as_str()),
        ("group.id", group),
        ("auto.offset.reset", "earliest"),
        ("partition.assignment.strategy", "cooperative-sticky"),
    ])?)?;
    consumer.subscribe_to([topic.as_str()]).await?;
    process_partitions(&consumer, async |(topic, partition), record| {
        tokio::time::sleep(Duration::from_millis(1)).await;
        println!("{topic}-{partition} {}: {}", record.offset, record.value.unwrap_or_default().escape_ascii());
    })
    .await
}

pub async fn process_partitions<F: Future<Output = ()> + Send>(
    consumer: &Consumer,
    process: impl Fn(TopicPartition, ConsumedRecord) -> F + Clone + Send + 'static,
) -> Result<(), Error> {
    loop {
        let (mut stream, process) = (consumer.next_partition().await?, process.clone());
        tokio::spawn(async move {
            while let Some(record) = stream.recv().await {
                process(stream.partition().clone(), record).await;
            }
        });
    }
}
