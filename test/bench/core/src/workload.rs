//! 200 idempotent producers write batches of one to ten records to 300 partitions, and groups read all of them.
//!
//! Each request completes before the next begins, so no two share a fetch. That is the highest cost per record.

use crate::cluster::{Cluster, Shape};
use broker::ConnId;
use bytes::Bytes;
use record::{Builder, Header, Template};
use std::collections::BTreeMap;
use types::codec::Reader;
use types::{ProducerEpoch, ProducerId, Rng, Sequence, Text, TopicId};
use wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{Call, CreateTopicsRequest, FetchRequest, ProduceRequest, Records};

const BROKERS: u16 = 3;
const PRODUCERS: u16 = 200;
const PARTITIONS: u16 = 300;
const GROUPS: usize = 3;
const VALUE: [u8; 100] = [b'x'; 100];
const REQUEST_INTERVAL_US: u64 = 500;
pub const TOPIC: Text = Text::from_static("events");

const CREATE_VERSION: i16 = 7;
pub const PRODUCE_VERSION: i16 = 11;
const FETCH_VERSION: i16 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consumers {
    None,
    /// As the Java client, which lists only the partitions that changed.
    WithSessions,
    /// As librdkafka, which lists all of its partitions in each request.
    WithoutSessions,
}

pub struct Workload {
    pub cluster: Cluster,
    pub acknowledged: u64,
    pub consumer_fetches: u64,
    consumed: u64,
    topic: TopicId,
    rng: Rng,
    /// By producer and broker.
    producers: BTreeMap<(u16, u16), ConnId>,
    /// By producer and partition.
    sequences: BTreeMap<(u16, u16), i32>,
    consumers: BTreeMap<ConnId, Consumer>,
}

/// One group's connection to one broker.
struct Consumer {
    offsets: BTreeMap<i32, i64>,
    /// The id and the next epoch.
    session: Option<(i32, i32)>,
}

impl Workload {
    pub fn start(data_shards: u16, replicas: u16, consumers: Consumers) -> Workload {
        let mut cluster = Cluster::start(Shape { brokers: BROKERS, data_shards }, &[]);
        let topic = create_topic(&mut cluster, assigned_topic(replicas));
        let pairs = (0..PRODUCERS).flat_map(|producer| (0..BROKERS).map(move |broker| (producer, broker)));
        let mut workload = Workload {
            producers: pairs.map(|pair| (pair, cluster.connect(pair.1))).collect(),
            cluster,
            acknowledged: 0,
            consumer_fetches: 0,
            consumed: 0,
            topic,
            rng: Rng::new(1),
            sequences: BTreeMap::new(),
            consumers: BTreeMap::new(),
        };
        for broker in (0..BROKERS).filter(|_| consumers != Consumers::None) {
            (0..GROUPS).for_each(|_| workload.add_consumer(broker, consumers == Consumers::WithSessions));
        }
        // The first write to a partition creates its files.
        (0..PARTITIONS).for_each(|partition| workload.produce(0, partition));
        workload
    }

    fn add_consumer(&mut self, broker: u16, has_session: bool) {
        let led = (0..PARTITIONS).filter(|partition| partition % BROKERS == broker).map(i32::from);
        let consumer =
            Consumer { offsets: led.clone().map(|it| (it, 0)).collect(), session: has_session.then_some((0, 0)) };
        let connection = self.cluster.connect(broker);
        self.consumers.insert(connection, consumer);
        self.fetch(connection, led.collect());
    }

    /// # Panics
    /// Unless every record is acknowledged, and every group has received it.
    pub fn run(&mut self, requests: u64) {
        for _ in 0..requests {
            let (producer, partition) = (self.draw(PRODUCERS), self.draw(PARTITIONS));
            self.produce(producer, partition);
        }
        assert_eq!(self.consumed, self.acknowledged * (self.consumers.len() / usize::from(BROKERS)) as u64);
    }

    fn draw(&mut self, bound: u16) -> u16 {
        u16::try_from(self.rng.below(bound.into())).expect("it is below a u16")
    }

    fn produce(&mut self, producer: u16, partition: u16) {
        let count = 1 + self.draw(10);
        let sequence = self.sequences.entry((producer, partition)).or_default();
        let mut batch = Builder::new(Template::default());
        batch.set_producer(ProducerId(producer.into()), ProducerEpoch(0), Sequence(*sequence));
        *sequence += i32::from(count);
        (0..count).for_each(|_| batch.append(self.cluster.now.wall, None, Some(&VALUE), &[]));
        let records = Some(Records::Bytes(batch.finish()));
        let data = PartitionProduceData { index: partition.into(), records, ..Default::default() };
        let topic_data = vec![TopicProduceData { name: TOPIC, partition_data: vec![data], ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        self.cluster.send(self.producers[&(producer, partition % BROKERS)], &encode(PRODUCE_VERSION, &request));
        self.cluster.advance_us(REQUEST_INTERVAL_US);
        assert_eq!(self.take_responses(), 1, "the request is acknowledged without a timer");
        self.acknowledged += u64::from(count);
    }

    /// Returns the number of acknowledgements.
    fn take_responses(&mut self) -> usize {
        let mut acknowledgements = 0;
        while let Some((connection, frame)) = self.cluster.responses.pop_front() {
            if self.consumers.contains_key(&connection) {
                self.consume(connection, frame);
                self.cluster.settle();
            } else {
                let response = decode::<ProduceRequest>(PRODUCE_VERSION, frame);
                assert!(response.responses[0].partition_responses[0].error_code.is_ok(), "{response:?}");
                acknowledgements += 1;
            }
        }
        acknowledgements
    }

    fn consume(&mut self, connection: ConnId, frame: Bytes) {
        let response = decode::<FetchRequest>(FETCH_VERSION, frame);
        assert!(response.error_code.is_ok(), "{response:?}");
        let consumer = self.consumers.get_mut(&connection).expect("the caller has found it");
        consumer.session = consumer.session.map(|(_, epoch)| (response.session_id, epoch + 1));
        let mut changed = Vec::new();
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            assert!(data.error_code.is_ok(), "{data:?}");
            let Some(Records::Bytes(records)) = data.records.filter(|records| !records.is_empty()) else { continue };
            let next = Header::parse(&records).expect("a whole batch").next_offset().0;
            let before = consumer.offsets.insert(data.partition_index, next).expect("it was requested");
            self.consumed += next.abs_diff(before);
            changed.push(data.partition_index);
        }
        self.fetch(connection, changed);
    }

    fn fetch(&mut self, connection: ConnId, changed: Vec<i32>) {
        let Consumer { offsets, session } = &self.consumers[&connection];
        let listed = if session.is_some() { changed } else { offsets.keys().copied().collect() };
        let part = |partition| FetchPartition {
            partition,
            fetch_offset: offsets[&partition],
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = listed.into_iter().map(part).collect();
        let topics = vec![FetchTopic { topic_id: self.topic, partitions, ..Default::default() }];
        let (session_id, session_epoch) = session.unwrap_or((0, -1));
        let request =
            FetchRequest { max_wait_ms: 500, min_bytes: 1, session_id, session_epoch, topics, ..Default::default() };
        self.cluster.send(connection, &encode(FETCH_VERSION, &request));
        self.consumer_fetches += 1;
    }
}

/// The leader of a partition is the broker whose index is the remainder of the partition's.
fn assigned_topic(replicas: u16) -> CreatableTopic {
    let assignment = |partition: u16| CreatableReplicaAssignment {
        partition_index: partition.into(),
        broker_ids: (0..replicas).map(|replica| i32::from((partition + replica) % BROKERS + 1)).collect(),
        ..Default::default()
    };
    let assignments = (0..PARTITIONS).map(assignment).collect();
    CreatableTopic { num_partitions: -1, replication_factor: -1, assignments, ..Default::default() }
}

pub fn create_topic(cluster: &mut Cluster, topic: CreatableTopic) -> TopicId {
    let topic = CreatableTopic { name: TOPIC, ..topic };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let connection = cluster.connect(0);
    cluster.send(connection, &encode(CREATE_VERSION, &request));
    cluster.advance_us(3_000_000);
    let (_, frame) = cluster.responses.pop_front().expect("the controller responds");
    let created = decode::<CreateTopicsRequest>(CREATE_VERSION, frame).topics.remove(0);
    assert!(created.error_code.is_ok(), "{created:?}");
    created.topic_id
}

pub fn encode(version: i16, request: &impl Call) -> Bytes {
    wire::encode_request(0, Some(&Text::from_static("bench")), version, request)
}

pub fn decode<C: Call>(version: i16, frame: Bytes) -> C::Response {
    let mut reader = Reader::new(frame);
    wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a valid header");
    C::decode_response(&mut reader, version).expect("a valid response")
}
