//! librdkafka, through its most popular Rust binding.

use crate::order::{self, Order};
use crate::{COMMIT_INTERVAL, Load, Meter, Reader};
use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use rdkafka::ClientConfig;
use rdkafka::client::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const KEYS: u64 = 10_000;
const TIMEOUT: Duration = Duration::from_secs(30);

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::parse_str(order::SCHEMA).expect("a schema"));

#[derive(Default)]
struct Counter(AtomicU64);

impl ClientContext for Counter {}

impl ProducerContext for Counter {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        result.as_ref().expect("delivered");
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn config(options: Vec<(String, String)>) -> ClientConfig {
    let mut config = ClientConfig::new();
    for (name, value) in options {
        config.set(name, value);
    }
    config
}

pub fn produce(load: &Load) {
    let values = load.values();
    send_all(load, &values, |producer, _, value| send(producer, BaseRecord::to(&load.topic).payload(&value[..])));
}

/// With `apache-avro`. The schema's id is given, which spares it a registry client and its cache.
pub fn produce_avro(load: &Load) {
    let (writer, mut value) = (GenericDatumWriter::builder(&SCHEMA).build().expect("a writer"), prefix(load));
    let prefix_bytes = value.len();
    send_all(load, &order::orders(load), |producer, _, order| {
        value.truncate(prefix_bytes);
        writer.write_ser(&mut value, order).expect("serialized");
        send(producer, BaseRecord::to(&load.topic).payload(&value[..]));
    });
}

/// That of Confluent's wire format.
fn prefix(load: &Load) -> Vec<u8> {
    [&[0][..], &load.schema_id.to_be_bytes()].concat()
}

/// Writes the input of the group workloads.
pub fn produce_keyed(load: &Load) {
    send_all(load, &load.values(), |producer, number, value| {
        send(producer, BaseRecord::to(&load.topic).key(&(number % KEYS).to_be_bytes()[..]).payload(&value[..]));
    });
}

fn send_all<T>(load: &Load, values: &[T], mut send: impl FnMut(&BaseProducer<Counter>, u64, &T)) {
    let producer: BaseProducer<Counter> =
        config(load.producer_options()).create_with_context(Counter::default()).expect("a producer");
    let meter = Meter::start();
    for (number, value) in (0..load.records).zip(values.iter().cycle()) {
        send(&producer, number, value);
        if number % 64 == 0 {
            producer.poll(Duration::ZERO);
        }
    }
    wait_for_deliveries(&producer, load.records);
    meter.report(load);
}

fn send(producer: &BaseProducer<Counter>, mut record: BaseRecord<'_, [u8], [u8]>) {
    while let Err((error, back)) = producer.send(record) {
        assert!(matches!(error, KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull)), "not taken: {error}");
        producer.poll(Duration::from_millis(1));
        record = back;
    }
}

/// The crate's `flush` would round the time up to its polling interval of 100 ms.
fn wait_for_deliveries(producer: &BaseProducer<Counter>, count: u64) {
    while producer.context().0.load(Ordering::Relaxed) < count {
        producer.poll(Duration::from_millis(1));
    }
}

/// The crate has no concurrent processing, so this is its serial at-least-once loop.
pub fn process(load: &Load) {
    let consumer = subscribe(load, "enable.auto.offset.store");
    let meter = each_record(load, &consumer, |_, record| consumer.store_offset_from_message(record).expect("stored"));
    consumer.commit_consumer_state(CommitMode::Sync).expect("committed");
    meter.report(load);
}

pub fn exactly_once(load: &Load) {
    let consumer = subscribe(load, "enable.auto.commit");
    let mut options = config(load.producer_options());
    let options = options.set("transactional.id", &load.name).set_log_level(RDKafkaLogLevel::Error);
    let producer: BaseProducer<Counter> = options.create_with_context(Counter::default()).expect("a producer");
    producer.init_transactions(TIMEOUT).expect("initialized");
    let mut began = None;
    let meter = each_record(load, &consumer, |count, record| {
        let since = *began.get_or_insert_with(|| {
            producer.begin_transaction().expect("begun");
            Instant::now()
        });
        send(&producer, BaseRecord { key: record.key(), payload: record.payload(), ..BaseRecord::to(&load.name) });
        if count % 64 == 0 {
            producer.poll(Duration::ZERO);
        }
        if count == load.records || since.elapsed() >= COMMIT_INTERVAL {
            let (offsets, group) =
                (consumer.position().expect("positions"), consumer.group_metadata().expect("a group"));
            producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT).expect("added");
            wait_for_deliveries(&producer, count);
            producer.commit_transaction(TIMEOUT).expect("committed");
            began = None;
        }
    });
    meter.report(load);
}

/// With both clients' settings, each would warn about those of the other.
fn subscribe(load: &Load, disabled_option: &str) -> BaseConsumer {
    let mut options = config(load.member_options());
    let options = options.set(disabled_option, "false").set_log_level(RDKafkaLogLevel::Error);
    let consumer: BaseConsumer = options.create().expect("a consumer");
    consumer.subscribe(&[&load.topic]).expect("subscribed");
    consumer
}

/// Calls `handle` with the number of records so far.
fn each_record(load: &Load, consumer: &BaseConsumer, mut handle: impl FnMut(u64, &BorrowedMessage<'_>)) -> Meter {
    let (mut meter, mut bytes) = (None, 0);
    for (count, record) in (1..=load.records).zip(consumer.iter()) {
        meter.get_or_insert_with(Meter::start);
        let record = record.expect("a record");
        bytes += record.payload_len() as u64;
        handle(count, &record);
    }
    assert_eq!(bytes, load.bytes(), "every byte that was sent");
    meter.expect("a record")
}

impl Reader for BaseConsumer {
    async fn open(load: &Load) -> BaseConsumer {
        let consumer: BaseConsumer = config(load.consumer_options()).create().expect("a consumer");
        let mut partitions = TopicPartitionList::new();
        for partition in 0..load.partitions {
            partitions.add_partition_offset(&load.topic, partition, Offset::Offset(0)).expect("an offset");
        }
        consumer.assign(&partitions).expect("assigned");
        consumer
    }

    async fn read(&mut self, records: u64) -> u64 {
        let (mut seen, mut bytes) = (0, 0);
        while seen < records {
            if let Some(message) = self.poll(Duration::from_secs(30)) {
                bytes += message.expect("a record").payload().map_or(0, <[u8]>::len) as u64;
                seen += 1;
            }
        }
        bytes
    }
}

pub struct AvroConsumer {
    consumer: BaseConsumer,
    prefix: Vec<u8>,
}

impl Reader for AvroConsumer {
    async fn open(load: &Load) -> AvroConsumer {
        AvroConsumer { consumer: BaseConsumer::open(load).await, prefix: prefix(load) }
    }

    async fn read(&mut self, records: u64) -> u64 {
        let reader = GenericDatumReader::builder(&SCHEMA).build().expect("a reader");
        let note_bytes = |(_, record): (u64, KafkaResult<BorrowedMessage<'_>>)| {
            let record = record.expect("a record");
            let mut body = record.payload().and_then(|value| value.strip_prefix(&self.prefix[..])).expect("the id");
            reader.read_deser::<Order>(&mut body).expect("an order").note.len() as u64
        };
        (0..records).zip(self.consumer.iter()).map(note_bytes).sum()
    }
}
