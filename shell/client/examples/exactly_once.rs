//! Copies a topic in upper case, exactly once. Start several to share the partitions, and kill them at any time.
//!
//! `cargo run -p vltava-client --example exactly_once -- 127.0.0.1:9092 copiers orders loud-orders`

use vltava_client::*;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, bootstrap, group, input, output] = &args[..] else {
        return Err("usage: exactly_once BROKER GROUP INPUT OUTPUT".into());
    };
    Ok(copy(bootstrap, group, input, output.as_str().into(), tokio::signal::ctrl_c()).await?)
}

pub async fn copy(
    bootstrap: &str,
    group: &str,
    input: &str,
    output: Text,
    shutdown: impl Future + Send,
) -> Result<(), ProcessError> {
    let servers = ("bootstrap.servers", bootstrap);
    let consumer = ConsumerConfig::from_map([servers, ("group.id", group), ("auto.offset.reset", "earliest")])?;
    let producer = ProducerConfig::from_map([servers, ("transaction.timeout.ms", "10000")])?;
    let transform = async |_, record: ConsumedRecord| {
        let value = record.value.map(|value| value.to_ascii_uppercase().into());
        Ok::<_, Error>([ProducerRecord { topic: output.clone(), key: record.key, value, ..Default::default() }])
    };
    ExactlyOnceProcessor::new(consumer, producer).shutdown(shutdown).process([input], transform).await
}
