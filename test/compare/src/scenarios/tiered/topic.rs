//! A topic with one partition, in which each batch of records fills a segment, so that both brokers upload the same offsets.

use super::PAST_MS;
use crate::batches::{Batch, Record};
use crate::buckets::has_records;
use crate::random::Dice;
use crate::scenarios::make_topic;
use crate::side::Side;
use record::{Batches, Codec};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use types::Text;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{
    DeleteRecordsRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, ListOffsetsRequest, ProduceRequest, Records,
};

const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;

/// Kafka's first upload waits until it has created its metadata topic.
const WAIT_MAX: Duration = Duration::from_secs(90);
const TOPIC_RESOURCE: i8 = 2;
const TRANSACTIONAL: i16 = 1 << 4;

pub struct Topic {
    pub name: Text,
    pub end: i64,
}

pub struct Producer {
    name: Text,
    /// With its epoch and next sequence.
    id: (i64, i16, i32),
}

impl Producer {
    pub fn start(side: &mut Side, name: &str) -> Producer {
        let name = side.name(name);
        let find = FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![name.clone()], ..Default::default() };
        side.wait_until(4, &find, |response| response.coordinators[0].error_code.is_ok());
        let transactional_id = Some(name.clone());
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
        let response = side.call_until(4, &request, |response| response.error_code.is_ok()).expect("a response");
        side.set_name(response.producer_id, &name);
        Producer { name, id: (response.producer_id, response.producer_epoch, 0) }
    }
}

impl Topic {
    pub fn create(side: &mut Side, configs: &[(&str, &str)]) -> Topic {
        let name = side.name("t");
        // A marker is years newer than the records, and must not roll the segment.
        let segments = [("internal.segment.bytes", "1024"), ("segment.ms", "9223372036854775807")];
        make_topic(side, &name, 1, &[configs, &segments].concat());
        Topic { name, end: 0 }
    }

    /// Returns the base offset of the last batch, which is that of the active segment.
    pub fn produce_some(&mut self, side: &mut Side, dice: &mut Dice) -> i64 {
        (0..dice.count(3, 6)).fold(0, |_, _| self.produce(side, dice, None))
    }

    /// Returns the base offset. Timestamps rise by a second per offset.
    pub fn produce(&mut self, side: &mut Side, dice: &mut Dice, producer: Option<&mut Producer>) -> i64 {
        let (base, count) = (self.end, dice.pick(&[1, 2, 3]));
        let record = |offset_delta: i32| Record {
            offset_delta,
            timestamp_delta: 1000 * i64::from(offset_delta),
            key: None,
            value: Some(format!("{base:0200}").repeat(if offset_delta == 0 { 4 - count } else { 1 }).into_bytes()),
            headers: Vec::new(),
        };
        let mut batch = Batch::of(Codec::None, PAST_MS + 1000 * base, (0..).take(count).map(record).collect());
        let mut request = ProduceRequest { acks: -1, timeout_ms: 5000, ..Default::default() };
        if let Some(producer) = producer {
            (batch.flags, batch.producer) = (TRANSACTIONAL, producer.id);
            request.transactional_id = Some(producer.name.clone());
            producer.id.2 += batch.count;
        }
        let data = PartitionProduceData { records: Some(Records::Bytes(batch.bytes())), ..Default::default() };
        request.topic_data =
            vec![TopicProduceData { name: self.name.clone(), partition_data: vec![data], ..Default::default() }];
        side.call_until(12, &request, |response| response.responses[0].partition_responses[0].error_code.is_ok());
        self.end += i64::from(batch.count);
        base
    }

    pub fn end_transaction(&mut self, side: &mut Side, producer: &mut Producer, committed: bool) {
        let (transactional_id, (producer_id, producer_epoch, _)) = (producer.name.clone(), producer.id);
        let request = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() };
        let response = side.call_until(5, &request, |response| response.error_code.is_ok()).expect("a response");
        producer.id = (response.producer_id, response.producer_epoch, 0);
        self.end += 1;
        self.wait_for(side, LATEST, self.end);
    }

    pub fn delete_records(&self, side: &mut Side, offset: i64) {
        let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: self.name.clone(), partitions, ..Default::default() }];
        side.call(2, &DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() });
    }

    /// Waits until ListOffsets returns `offset`.
    pub fn wait_for(&self, side: &mut Side, timestamp: i64, offset: i64) {
        let request = self.list_request(timestamp);
        wait(&format!("offset {offset} for {timestamp}"), side, |side| {
            side.call_unrecorded(11, &request).is_some_and(|response| response.topics[0].partitions[0].offset == offset)
        });
    }

    pub fn wait_for_objects(&self, side: &mut Side, exist: bool) {
        let (bucket, id) = (side.bucket.clone().expect("it is tiered"), side.topic_id(&self.name).to_string());
        wait(if exist { "objects" } else { "the deletion of objects" }, side, |_| has_records(&bucket, &id) == exist);
    }

    /// Looks up every special value and timestamp, and fetches every offset.
    pub fn inspect(&self, side: &mut Side) {
        self.list_offsets(side);
        for offset in 0..=self.end + 1 {
            // One batch, because the brokers' units of remote reads differ.
            side.call(12, &self.fetch_request(offset, 1));
        }
    }

    pub fn list_offsets(&self, side: &mut Side) {
        for timestamp in (-6..=0).chain((0..=2 * self.end).map(|step| PAST_MS + 500 * step)) {
            // Kafka's lookup fails until it has loaded the partition's remote metadata, and now and then times out.
            side.call_until(11, &self.list_request(timestamp), |response| {
                response.topics[0].partitions[0].error_code.is_ok()
            });
        }
    }

    /// Records the batches that a `read_committed` consumer gets from `from` on. How many a response has, and which further
    /// aborted transactions it lists, is each broker's choice.
    pub fn consume_committed(&self, side: &mut Side, from: i64) {
        let (mut position, mut visible) = (from, Vec::new());
        wait("the end of the partition", side, |side| {
            let request = FetchRequest { isolation_level: 1, ..self.fetch_request(position, 1 << 20) };
            let data = side.call_unrecorded(12, &request).expect("a response").responses.remove(0).partitions.remove(0);
            let (mut aborted, mut aborting) = (data.aborted_transactions.unwrap_or_default(), BTreeSet::new());
            let Some(Records::Bytes(bytes)) = &data.records else { return false };
            for (header, _) in Batches::new(bytes).map_while(Result::ok) {
                position = header.next_offset().0;
                aborting.extend(aborted.extract_if(.., |it| it.first_offset < position).map(|it| it.producer_id));
                if header.attributes.is_control() {
                    aborting.remove(&header.producer_id.0);
                } else if !aborting.contains(&header.producer_id.0) {
                    visible.push(header.base_offset.0);
                }
            }
            position >= self.end
        });
        side.about(&format!("read_committed from {from}"));
        side.call(11, &self.list_request(LATEST));
        side.note("visible batches", format!("{visible:?}"));
    }

    fn list_request(&self, timestamp: i64) -> ListOffsetsRequest {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: self.name.clone(), partitions, ..Default::default() }];
        ListOffsetsRequest { replica_id: -1, topics, timeout_ms: 2000, ..Default::default() }
    }

    fn fetch_request(&self, fetch_offset: i64, partition_max_bytes: i32) -> FetchRequest {
        let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes, ..Default::default() }];
        let topics = vec![FetchTopic { topic: self.name.clone(), partitions, ..Default::default() }];
        FetchRequest { min_bytes: 1, session_epoch: -1, topics, ..Default::default() }
    }
}

pub fn alter(side: &mut Side, topic: &Text, configs: &[(&str, &str)]) {
    let config = |&(name, value): &(&str, &str)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.clone(),
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    side.call(1, &IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() });
}

/// Gives a broker the time to apply a change, or to do what it must not. No response shows that it has.
pub fn pause() {
    std::thread::sleep(Duration::from_millis(1500));
}

/// Panics on a timeout, because two brokers that both do nothing would agree.
fn wait(what: &str, side: &mut Side, mut holds: impl FnMut(&mut Side) -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !holds(side) {
        assert!(Instant::now() < deadline, "{}: timed out waiting for {what} in {:?}", side.prefix, side.bucket);
        std::thread::sleep(Duration::from_millis(5));
    }
}
