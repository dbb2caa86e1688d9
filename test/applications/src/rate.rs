//! Measures concurrent processing beside a serial loop, each from its first record to its last.

use crate::Result;
use crate::director::{Site, topics};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};
use vltava_client::{Client, Consumer, ConsumerConfig, Error, ProcessOptions, ProducerOptions, ProducerRecord};

const HANDLER: Duration = Duration::from_millis(10);
const RECORDS: u32 = 40_000;
const SERIAL_RECORDS: u32 = 300;
const KEYS: u32 = 1000;
const PARTITIONS: i32 = 4;
const LIMIT: usize = 256;

pub async fn run(site: &Site) -> Result {
    let (admin, topic) = (Client::connect(&site.bootstrap).await?, site.prefix.as_str());
    topics::create(&admin, topic, PARTITIONS).await?;
    let producer = admin.producer(ProducerOptions::default());
    for id in 0..RECORDS {
        drop(producer.send(ProducerRecord::new(topic, vec![0; 100]).key((id % KEYS).to_string())).await?);
    }
    producer.close().await;
    println!("handlers of {HANDLER:?}, {KEYS} keys in {PARTITIONS} partitions, a limit of {LIMIT}");
    let serial = serial(join(site, "serial", "classic").await?).await?;
    println!("serial loop: {serial:.0} records/s");
    for protocol in ["classic", "consumer"] {
        let rate = concurrent(join(site, protocol, protocol).await?).await?;
        println!("process, group.protocol={protocol}: {rate:.0} records/s, {:.0} times the serial loop", rate / serial);
    }
    Ok(admin.delete_topic(topic).await?)
}

async fn join(site: &Site, group: &str, protocol: &str) -> Result<Consumer> {
    let consumer = Consumer::new(ConsumerConfig::from_map([
        ("bootstrap.servers", site.bootstrap.as_str()),
        ("group.id", &format!("{}-{group}", site.prefix)),
        ("group.protocol", protocol),
        ("auto.offset.reset", "earliest"),
    ])?)?;
    consumer.subscribe_to([site.prefix.as_str()]).await?;
    Ok(consumer)
}

async fn serial(consumer: Consumer) -> Result<f64> {
    let (mut stream, mut start) = (consumer.stream(), None);
    for _ in 0..SERIAL_RECORDS {
        futures_util::StreamExt::next(&mut stream).await.ok_or("the stream ended")??;
        start.get_or_insert_with(Instant::now);
        tokio::time::sleep(HANDLER).await;
    }
    Ok(f64::from(SERIAL_RECORDS) / start.ok_or("no record")?.elapsed().as_secs_f64())
}

async fn concurrent(consumer: Consumer) -> Result<f64> {
    let (start, handled) = (OnceLock::new(), AtomicU32::new(0));
    let (done, mut is_done) = tokio::sync::watch::channel(());
    let options = ProcessOptions::new(LIMIT).shutdown(async move { _ = is_done.changed().await });
    let handler = |_, _| async {
        start.get_or_init(Instant::now);
        tokio::time::sleep(HANDLER).await;
        if handled.fetch_add(1, Relaxed) + 1 == RECORDS {
            done.send_replace(());
        }
        Ok::<(), Error>(())
    };
    consumer.process(options, handler).await?;
    Ok(f64::from(RECORDS) / start.get().ok_or("no record")?.elapsed().as_secs_f64())
}
