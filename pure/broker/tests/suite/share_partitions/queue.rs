//! Fixture: the share group `g` on the topic `t`, and consumers with a connection each. Share state is initialized
//! directly, since the data path does not depend on group membership.

use crate::brokers::Brokers;
use broker::ConnId;
use bytes::Bytes;
use metadata::config::ResourceKind;
use record::{Batches, Builder, Template};
use std::ops::{Deref, DerefMut};
use types::{ErrorCode, Text, Uuid};
use wire::{Call, Records, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};

macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        wire::$($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}
pub(crate) use message;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// Brokers with two shards each, and one partition of share state.
pub fn cluster(count: usize, settings: &[(&str, &str)]) -> Brokers {
    Brokers::start(count, 1, 2, &[&[("share.coordinator.state.topic.num.partitions", "1")], settings].concat())
}

pub struct Queue<'a> {
    brokers: &'a mut Brokers,
    pub topic_id: Uuid,
    pub partitions: i32,
    /// The broker that gets the requests.
    pub node: i32,
}

pub struct Consumer {
    pub connection: ConnId,
    pub id: Text,
    pub epoch: i32,
}

/// A record's key, value and headers, as text.
pub type Letter = (Option<String>, Option<String>, Vec<String>);

impl Deref for Queue<'_> {
    type Target = Brokers;
    fn deref(&self) -> &Brokers {
        self.brokers
    }
}

impl DerefMut for Queue<'_> {
    fn deref_mut(&mut self) -> &mut Brokers {
        self.brokers
    }
}

impl Consumer {
    pub fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }
}

pub fn create_topic(brokers: &mut Brokers, name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) {
    let assignment = |(partition_index, ids): (i32, &&[i32])| {
        message!(create_topics_request::CreatableReplicaAssignment { partition_index, broker_ids: ids.to_vec() })
    };
    let config = |&(name, value): &(&str, &str)| {
        message!(create_topics_request::CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
    };
    let topics = vec![message!(create_topics_request::CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..).zip(replicas).map(assignment).collect(),
        configs: configs.iter().map(config).collect()
    })];
    let response = brokers.exchange(1, 7, &message!(CreateTopicsRequest { topics, timeout_ms: 5000 }));
    assert_eq!(response.topics[0].error_code, ErrorCode::NONE, "{response:?}");
    brokers.sleep_ms(1000);
}

/// Sets configs. The error is the code and the message.
pub fn alter_configs(
    brokers: &mut Brokers,
    node: i32,
    kind: ResourceKind,
    resource: &str,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let config = |&(name, value): &(&str, &str)| {
        message!(incremental_alter_configs_request::AlterableConfig { name: name.into(), value: Some(value.into()) })
    };
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: resource.into(),
        configs: configs.iter().map(config).collect()
    })];
    let response =
        brokers.exchange(node, 1, &message!(IncrementalAlterConfigsRequest { resources })).responses.remove(0);
    brokers.sleep_ms(100);
    let (code, message) = (response.error_code, response.error_message.unwrap_or_default());
    if code.is_ok() { Ok(()) } else { Err(format!("{}: {message}", code.name().unwrap_or_default())) }
}

/// The acquired ranges as `FIRST-LASTxCOUNT`, and the errors.
pub fn acquired(response: &ShareFetchResponse) -> String {
    let mut parts: Vec<String> = Vec::new();
    let error = |code: ErrorCode| code.name().filter(|_| !code.is_ok()).map(str::to_owned);
    parts.extend(error(response.error_code));
    for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
        parts.extend(error(data.error_code).into_iter().chain(error(ErrorCode(data.acknowledge_error_code))));
        let show = |one: &wire::share_fetch_response::AcquiredRecords| {
            format!("{}-{}x{}", one.first_offset, one.last_offset, one.delivery_count)
        };
        parts.extend(data.acquired_records.iter().map(show));
    }
    parts.join(" ")
}

/// The base offsets of the batches of the first partition.
pub fn batches(response: &ShareFetchResponse) -> Vec<i64> {
    let Records::Bytes(bytes) = &response.responses[0].partitions[0].records else { panic!("{response:?}") };
    Batches::new(bytes).map(|batch| batch.expect("a whole batch").0.base_offset.0).collect()
}

impl<'a> Queue<'a> {
    /// Creates `t` with these replicas for each partition. The group starts at offset 0.
    pub fn create(brokers: &'a mut Brokers, replicas: &[&[i32]]) -> Queue<'a> {
        create_topic(brokers, "t", replicas, &[]);
        Queue::open(brokers, 0)
    }

    /// A start offset of -1 leaves the choice to `share.auto.offset.reset`.
    pub fn open(brokers: &'a mut Brokers, start_offset: i64) -> Queue<'a> {
        let mut queue = Queue::attach(brokers);
        queue.initialize(1, start_offset);
        queue
    }

    /// For a group that has its state already.
    pub fn attach(brokers: &'a mut Brokers) -> Queue<'a> {
        let topics = Some(vec![message!(metadata_request::MetadataRequestTopic { name: Some("t".into()) })]);
        let topic = brokers.exchange(1, 12, &message!(MetadataRequest { topics })).topics.remove(0);
        let partitions = topic.partitions.len().try_into().expect("a few");
        Queue { brokers, topic_id: topic.topic_id, partitions, node: topic.partitions[0].leader_id }
    }

    pub fn coordinator(&mut self) -> i32 {
        let coordinator_keys = vec![format!("g:{}:0", self.topic_id).into()];
        let (request, node) = (message!(FindCoordinatorRequest { key_type: 2, coordinator_keys }), self.node);
        for _ in 0..100 {
            let found = self.exchange(node, 6, &request).coordinators.remove(0);
            self.sleep_ms(200);
            if found.error_code.is_ok() {
                return found.node_id;
            }
        }
        panic!("no share coordinator");
    }

    pub fn initialize(&mut self, state_epoch: i32, start_offset: i64) {
        let partition = |partition| {
            message!(initialize_share_group_state_request::PartitionData { partition, state_epoch, start_offset })
        };
        let (topic_id, partitions) = (self.topic_id, (0..self.partitions).map(partition).collect());
        let topics = vec![message!(initialize_share_group_state_request::InitializeStateData { topic_id, partitions })];
        let request = message!(InitializeShareGroupStateRequest { group_id: "g".into(), topics });
        let node = self.coordinator();
        for _ in 0..50 {
            if self.exchange(node, 0, &request).results[0].partitions.iter().all(|result| result.error_code.is_ok()) {
                return;
            }
            self.sleep_ms(200);
        }
        panic!("the share state was not initialized");
    }

    /// The stored start offset and delivery complete count of partition 0.
    pub fn stored(&mut self) -> (i64, i32) {
        let partitions = vec![message!(read_share_group_state_summary_request::PartitionData { partition: 0 })];
        let topic_id = self.topic_id;
        let topics =
            vec![message!(read_share_group_state_summary_request::ReadStateSummaryData { topic_id, partitions })];
        let node = self.coordinator();
        let response =
            self.exchange(node, 1, &message!(ReadShareGroupStateSummaryRequest { group_id: "g".into(), topics }));
        let result = &response.results[0].partitions[0];
        assert_eq!(result.error_code, ErrorCode::NONE);
        (result.start_offset, result.delivery_complete_count)
    }

    pub fn configure(&mut self, kind: ResourceKind, resource: &str, configs: &[(&str, &str)]) {
        assert_eq!(alter_configs(self.brokers, self.node, kind, resource, configs), Ok(()));
    }

    /// Records with the key `k`, the header `trace=7`, and values that count from 0.
    pub fn batch(&self, template: Template, records: usize) -> Bytes {
        let mut builder = Builder::new(template);
        for index in 0..records {
            builder.append(self.now.wall, Some(b"k"), Some(index.to_string().as_bytes()), &[(b"trace", Some(b"7"))]);
        }
        builder.finish()
    }

    pub fn append(&mut self, index: i32, transactional_id: Option<Text>, batch: Bytes) {
        let records = Some(Records::Bytes(batch));
        let partition_data = vec![message!(produce_request::PartitionProduceData { index, records })];
        let topic_data = vec![message!(produce_request::TopicProduceData { name: "t".into(), partition_data })];
        let (request, node) =
            (message!(ProduceRequest { acks: -1, timeout_ms: 9000, transactional_id, topic_data }), self.node);
        assert_eq!(self.exchange(node, 9, &request).responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }

    /// Appends one batch of each size to partition 0.
    pub fn produce(&mut self, sizes: &[usize]) {
        for size in sizes {
            self.append(0, None, self.batch(Template::default(), *size));
        }
    }

    /// Appends two records of a transaction. Needs `transaction.partition.verification.enable=false`.
    pub fn produce_in_transaction(&mut self, producer: i64, sequence: i32) {
        let template = Template {
            producer_id: types::ProducerId(producer),
            producer_epoch: types::ProducerEpoch(0),
            base_sequence: types::Sequence(sequence),
            transactional: true,
            ..Template::default()
        };
        self.append(0, Some("x".into()), self.batch(template, 2));
    }

    pub fn end_transaction(&mut self, producer_id: i64, transaction_result: bool) {
        let topics = vec![message!(write_txn_markers_request::WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: vec![0]
        })];
        let markers =
            vec![message!(write_txn_markers_request::WritableTxnMarker { producer_id, transaction_result, topics })];
        let node = self.node;
        let response = self.exchange(node, 1, &message!(WriteTxnMarkersRequest { markers }));
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, ErrorCode::NONE);
    }

    pub fn delete_records(&mut self, offset: i64) {
        let partitions = vec![message!(delete_records_request::DeleteRecordsPartition { offset })];
        let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions })];
        let node = self.node;
        let response = self.exchange(node, 2, &message!(DeleteRecordsRequest { topics, timeout_ms: 5000 }));
        assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
    }

    pub fn consumer(&mut self, id: &str, shard: usize) -> Consumer {
        let node = self.node;
        Consumer { connection: self.connect_to_shard(node, shard), id: id.into(), epoch: 0 }
    }

    pub fn fetch_request(&self, consumer: &mut Consumer, max_records: i32, max_wait_ms: i32) -> ShareFetchRequest {
        let partition = |partition_index| message!(share_fetch_request::FetchPartition { partition_index });
        let (topic_id, partitions) = (self.topic_id, (0..self.partitions).map(partition).collect());
        message!(ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(consumer.id.clone()),
            share_session_epoch: consumer.next_epoch(),
            max_wait_ms,
            min_bytes: 1,
            max_records,
            batch_size: 500,
            topics: vec![message!(share_fetch_request::FetchTopic { topic_id, partitions })]
        })
    }

    pub fn call<C: Call>(&mut self, consumer: &Consumer, request: &C) -> C::Response {
        self.enqueue(consumer.connection, 2, request);
        self.receive::<C>(consumer, 120_000).expect("a response")
    }

    pub fn receive<C: Call>(&mut self, consumer: &Consumer, within_ms: u64) -> Option<C::Response> {
        (0..within_ms).find_map(|_| {
            self.sleep_ms(1);
            self.response_on::<C>(consumer.connection, 2)
        })
    }

    pub fn fetch(&mut self, consumer: &mut Consumer, max_records: i32) -> String {
        let request = self.fetch_request(consumer, max_records, 0);
        acquired(&self.call(consumer, &request))
    }

    /// Sends a fetch that waits for up to a minute.
    pub fn poll(&mut self, consumer: &mut Consumer, max_records: i32) {
        let request = self.fetch_request(consumer, max_records, 60_000);
        self.enqueue(consumer.connection, 2, &request);
        self.sleep_ms(1);
    }

    pub fn polled(&mut self, consumer: &Consumer, within_ms: u64) -> Option<String> {
        self.receive::<ShareFetchRequest>(consumer, within_ms).as_ref().map(acquired)
    }

    pub fn acknowledge_request(&self, consumer: &mut Consumer, batches: &[(i64, i64, i8)]) -> ShareAcknowledgeRequest {
        let batch = |&(first_offset, last_offset, kind): &_| {
            let acknowledge_types = vec![kind];
            message!(share_acknowledge_request::AcknowledgementBatch { first_offset, last_offset, acknowledge_types })
        };
        let acknowledgement_batches = batches.iter().map(batch).collect();
        let partitions = vec![message!(share_acknowledge_request::AcknowledgePartition { acknowledgement_batches })];
        message!(ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(consumer.id.clone()),
            share_session_epoch: consumer.next_epoch(),
            is_renew_ack: batches.iter().any(|batch| batch.2 == RENEW),
            topics: vec![message!(share_acknowledge_request::AcknowledgeTopic { topic_id: self.topic_id, partitions })]
        })
    }

    /// Acknowledges offsets of partition 0, and returns the error of the request or of the partition.
    pub fn try_acknowledge(&mut self, consumer: &mut Consumer, batches: &[(i64, i64, i8)]) -> ErrorCode {
        let request = self.acknowledge_request(consumer, batches);
        let response = self.call(consumer, &request);
        response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
    }

    #[track_caller]
    pub fn acknowledge(&mut self, consumer: &mut Consumer, batches: &[(i64, i64, i8)]) {
        assert_eq!(self.try_acknowledge(consumer, batches), ErrorCode::NONE);
    }

    /// The records of partition 0 of a topic, or none if it cannot be read.
    pub fn letters(&mut self, node: i32, topic: &str) -> Vec<Letter> {
        let mut request = crate::requests::fetch(topic, 1, 0, 0);
        request.topics[0].partitions[0].partition_max_bytes = 1 << 24;
        let response = self.exchange(node, 12, &request);
        let Some(Records::Bytes(bytes)) = &response.responses[0].partitions[0].records else { return Vec::new() };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut letters = Vec::new();
        for (_, batch) in Batches::new(bytes).flatten() {
            let mut records = record::records(batch, 1 << 24).expect("a valid batch");
            while let Some(record) = records.next_record().expect("a valid record") {
                let headers =
                    record.headers.map(|(name, value)| format!("{}={}", text(name), text(value.unwrap_or(b""))));
                letters.push((record.key.map(text), record.value.map(text), headers.collect()));
            }
        }
        letters
    }

    pub fn health_issue(&mut self, kind: &str) -> Option<String> {
        let node = self.node;
        self.health_issues(node).into_iter().find(|issue| issue.kind == kind).map(|issue| issue.text)
    }
}
