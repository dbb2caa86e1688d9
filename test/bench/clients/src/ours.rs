//! This project's client.

use crate::order::{Order, SCHEMA, orders};
use crate::{COMMIT_INTERVAL, Load, Meter, Reader};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use vltava_client::schema_registry::{Avro, SchemaRegistry};
use vltava_client::serial::{self, TypedConsumer, TypedProducer};
use vltava_client::{
    AutoOffsetReset, Bytes, Client, Codec, ConsumedRecord, Consumer, ConsumerConfig, ConsumerOptions, DeliveryFuture,
    Error, ExactlyOnceProcessor, Offset, PartitionIndex, ProcessOptions, Producer, ProducerConfig, ProducerOptions,
    ProducerRecord, Text,
};

/// Deliveries that are waited for together.
const OPEN_MAX: usize = 50_000;
/// That of the consumer guide's example.
const CONCURRENCY: usize = 100;

pub fn produce(load: &Load) {
    let values: Vec<Bytes> = load.values().into_iter().map(Bytes::from).collect();
    crate::run(async {
        let producer = producer(load).await;
        let send = async |value: &Bytes| {
            let topic = load.topic.as_str().into();
            let message = ProducerRecord { topic, value: Some(value.clone()), ..ProducerRecord::default() };
            producer.send(message).await
        };
        crate::measured(load, send_all(load, &producer, &values, send)).await;
    });
}

pub fn produce_avro(load: &Load) {
    let orders = orders(load);
    crate::run(async {
        let typed = TypedProducer::new(producer(load).await, serial::bytes, avro(load));
        let send = async |order: &Order| {
            let record = ProducerRecord { topic: load.topic.as_str().into(), ..ProducerRecord::default() };
            typed.send(record, None, Some(order)).await
        };
        crate::measured(load, send_all(load, &typed.producer, &orders, send)).await;
    });
}

fn avro(load: &Load) -> Avro<Order> {
    let registry = SchemaRegistry::from_map([("schema.registry.url", &load.registry)]).expect("options");
    Avro::new(&registry, SCHEMA).expect("a schema")
}

async fn producer(load: &Load) -> Producer {
    let client = Client::connect(&load.bootstrap).await.expect("a client");
    let codec = match load.codec.as_str() {
        "none" => (Codec::None, 0),
        "lz4" => ProducerConfig::from_map([("compression.type", "lz4")]).expect("options").options.codec,
        "zstd" => (Codec::Zstd, 3),
        other => panic!("codec {other}"),
    };
    let (linger_ms, batch_bytes) = (load.setting("linger.ms"), load.setting("batch.size"));
    client.producer(ProducerOptions { linger_ms, batch_bytes, codec, ..Default::default() })
}

async fn send_all<T>(
    load: &Load,
    producer: &Producer,
    values: &[T],
    send: impl AsyncFn(&T) -> Result<DeliveryFuture, Error>,
) {
    let mut open = VecDeque::new();
    for (_, value) in (0..load.records).zip(values.iter().cycle()) {
        open.push_back(send(value).await.expect("taken"));
        if open.len() > OPEN_MAX {
            open.pop_front().expect("many").await.expect("delivered");
        }
    }
    producer.flush().await;
    for sending in open {
        sending.await.expect("delivered");
    }
}

pub fn process(load: &Load) {
    let progress = Progress::default();
    crate::run(async {
        let consumer = Consumer::new(member_config(load)).expect("a consumer");
        consumer.subscribe_to([load.topic.as_str()]).await.expect("subscribed");
        let handler = async |_, record| {
            progress.count(load, &record);
            Ok::<(), Infallible>(())
        };
        let options = ProcessOptions::new(CONCURRENCY).shutdown(progress.done.notified());
        consumer.process(options, handler).await.expect("processed");
    });
    progress.report(load);
}

pub fn exactly_once(load: &Load) {
    let (progress, output) = (Progress::default(), Text::from(load.name.as_str()));
    let (linger_ms, batch_bytes): (String, String) = (load.setting("linger.ms"), load.setting("batch.size"));
    let options = [("bootstrap.servers", &load.bootstrap), ("linger.ms", &linger_ms), ("batch.size", &batch_bytes)];
    let processor = ExactlyOnceProcessor::new(member_config(load), ProducerConfig::from_map(options).expect("options"));
    let copy = async |_, record: ConsumedRecord| {
        progress.count(load, &record);
        let (key, value) = (record.key, record.value);
        Ok::<_, Infallible>([ProducerRecord { topic: output.clone(), key, value, ..ProducerRecord::default() }])
    };
    let processor = processor.commit_interval(COMMIT_INTERVAL).shutdown(progress.done.notified());
    crate::run(async { processor.process([load.topic.as_str()], copy).await.expect("processed") });
    progress.report(load);
}

/// The settings are the producer's: this consumer needs no tuning.
fn member_config(load: &Load) -> ConsumerConfig {
    let servers = ("bootstrap.servers", load.bootstrap.as_str());
    ConsumerConfig::from_map([servers, ("group.id", &load.name), ("auto.offset.reset", "earliest")]).expect("options")
}

/// What the handlers have seen.
#[derive(Default)]
struct Progress {
    meter: OnceLock<Meter>,
    bytes: AtomicU64,
    done: Notify,
}

impl Progress {
    fn count(&self, load: &Load, record: &ConsumedRecord) {
        self.meter.get_or_init(Meter::start);
        let bytes = record.value.as_ref().map_or(0, Bytes::len) as u64;
        if self.bytes.fetch_add(bytes, Relaxed) + bytes == load.bytes() {
            self.done.notify_one();
        }
    }

    fn report(self, load: &Load) {
        self.meter.get().expect("a record").report(load);
        assert_eq!(self.bytes.into_inner(), load.bytes(), "every byte that was sent");
    }
}

impl Reader for Consumer {
    async fn open(load: &Load) -> Consumer {
        let client = Client::connect(&load.bootstrap).await.expect("a client");
        let consumer = client.consumer(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..Default::default() });
        let partitions =
            (0..load.partitions).map(|at| ((load.topic.as_str().into(), PartitionIndex(at)), Some(Offset(0))));
        consumer.assign(partitions).await.expect("assigned");
        consumer
    }

    async fn read(&mut self, records: u64) -> u64 {
        let (mut seen, mut bytes) = (0, 0);
        while seen < records {
            let polled = self.poll(Duration::from_secs(30)).await.expect("records");
            assert!(!polled.partitions().is_empty(), "nothing within 30 s");
            for (_, record) in polled.iter() {
                bytes += record.value.as_ref().map_or(0, |value| value.len()) as u64;
                seen += 1;
            }
        }
        bytes
    }
}

pub type AvroConsumer = TypedConsumer<Option<Bytes>, Option<Order>>;

impl Reader for AvroConsumer {
    async fn open(load: &Load) -> AvroConsumer {
        TypedConsumer::new(Consumer::open(load).await, serial::read_bytes, avro(load))
    }

    async fn read(&mut self, records: u64) -> u64 {
        let (mut seen, mut bytes) = (0, 0);
        while seen < records {
            let polled = self.poll(Duration::from_secs(30)).await.expect("records");
            assert!(!polled.is_empty(), "nothing within 30 s");
            for record in polled {
                bytes += record.value.expect("an order").note.len() as u64;
                seen += 1;
            }
        }
        bytes
    }
}
