//! Produces every kind of batch to topics with unusual configurations, and fetches them with varying limits.

use super::{PAST_MS, drop_topic, make_topic, wait_for_commit};
use crate::batches::Batch;
use crate::random::Dice;
use crate::side::Side;
use bytes::Bytes;
use std::time::Duration;
use types::Text;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{DeleteRecordsRequest, FetchRequest, ProduceRequest, Records};

const PARTITIONS: i32 = 3;

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    let configs = settings(dice);
    make_topic(side, &topic, PARTITIONS, &configs);
    side.about(&format!("topic of {configs:?}"));
    let to = To::topic(&topic, &configs);
    for _ in 0..dice.count(2, 12) {
        produce(side, dice, &to);
    }
    if dice.one_in(4) {
        delete_records(side, dice, &topic);
    }
    for _ in 0..dice.count(2, 8) {
        fetch(side, dice, &to);
    }
    sessions(side, dice, &to);
    drop_topic(side, &topic);
}

/// The topic to produce to.
pub(super) struct To {
    pub topic: Text,
    /// Whether the broker recompresses batches.
    pub recompresses: bool,
}

impl To {
    pub fn topic(topic: &Text, configs: &[(&str, &str)]) -> To {
        To { topic: topic.clone(), recompresses: configs.iter().any(|(name, _)| *name == "compression.type") }
    }
}

/// Topic configs that affect validation or storage.
pub(super) fn settings(dice: &mut Dice) -> Vec<(&'static str, &'static str)> {
    let sets: [&[(&str, &str)]; 14] = [
        &[],
        &[],
        &[("cleanup.policy", "compact")],
        &[("message.timestamp.type", "LogAppendTime")],
        &[("message.timestamp.before.max.ms", "1000")],
        &[("message.timestamp.after.max.ms", "1000")],
        &[("max.message.bytes", "500")],
        &[("segment.bytes", "1048576"), ("index.interval.bytes", "100")],
        &[("compression.type", "uncompressed")],
        &[("compression.type", "gzip")],
        &[("compression.type", "zstd"), ("compression.zstd.level", "5")],
        &[("compression.type", "lz4"), ("message.timestamp.type", "LogAppendTime")],
        &[("compression.type", "snappy"), ("cleanup.policy", "compact,delete")],
        &[("min.insync.replicas", "2")],
    ];
    dice.pick(&sets).to_vec()
}

pub(super) fn produce(side: &mut Side, dice: &mut Dice, to: &To) {
    let topic = &to.topic;
    let version = dice.version(3..=13);
    let timestamp = PAST_MS + dice.range(0, 1000) * 1000;
    let count = dice.pick(&[1, 1, 1, 2, 3]);
    let mut partition = |dice: &mut Dice, index| {
        let sound = !dice.one_in(4);
        let batch =
            if sound { Batch::sound(dice, timestamp) } else { Batch::unsound(dice, timestamp, to.recompresses) };
        // Kafka never responds to null records.
        let (what, bytes) = match dice.range(1, 40) {
            1 => ("nothing of", Bytes::new()),
            2 => ("twice", [batch.bytes(), batch.bytes()].concat().into()),
            3 => ("the beginning of", batch.bytes().slice(..40)),
            _ => ("", batch.bytes()),
        };
        side.about(&format!("{index}: {what}{}", batch.description()));
        let data = PartitionProduceData { index, records: Some(Records::Bytes(bytes)), ..Default::default() };
        (batch.magic == 3, data)
    };
    let first = if dice.one_in(15) { 7 } else { i32::try_from(dice.range(0, 2)).expect("small") };
    let partitions: Vec<_> = (0..count).map(|at| partition(dice, (first + at) % 8)).collect();
    // Kafka rejects all partitions of a request if one batch is unreadable.
    let alone = partitions.iter().position(|(unreadable, _)| *unreadable);
    let wanted = partitions.into_iter().enumerate().filter(|(at, _)| alone.is_none_or(|alone| alone == *at));
    let partition_data = wanted.map(|(_, (_, data))| data).collect();
    let data = TopicProduceData {
        name: if dice.one_in(30) { side.name("unknown") } else { topic.clone() },
        topic_id: side.topic_id(if dice.one_in(30) { "unknown" } else { topic }),
        partition_data,
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: dice.pick(&[-1, -1, 1, 1, 1, 2]),
        timeout_ms: 5000,
        topic_data: vec![data],
        ..ProduceRequest::default()
    };
    side.call(version, &request);
    wait_for_commit(side, &request);
    // With LogAppendTime, this gives each batch a different timestamp.
    std::thread::sleep(Duration::from_millis(2));
}

fn delete_records(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let partition = |partition_index| DeleteRecordsPartition {
        partition_index,
        offset: dice.pick(&[-1, 0, 1, 3, 10, 1000, -2]),
        ..DeleteRecordsPartition::default()
    };
    let topic = DeleteRecordsTopic {
        name: topic.clone(),
        partitions: [0, 1, 9].map(partition).to_vec(),
        ..DeleteRecordsTopic::default()
    };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 5000, ..DeleteRecordsRequest::default() };
    side.call(dice.version(0..=2), &request);
}

fn partition(dice: &mut Dice, partition: i32, limits: &[i32]) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset: dice.pick(&[0, 0, 0, 1, 2, 5, 20, 1000, -1]),
        current_leader_epoch: dice.pick(&[-1, -1, -1, -1, 0, 5]),
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: dice.pick(limits),
        ..FetchPartition::default()
    }
}

/// A fetch without a session.
fn fetch(side: &mut Side, dice: &mut Dice, to: &To) {
    // Recompressed batches differ in size between the brokers, so small limits would return different ones.
    let (limits, max_bytes): (&[i32], &[i32]) = match to.recompresses {
        true => (&[1 << 20], &[i32::MAX]),
        false => (&[1 << 20, 1 << 20, 0, 1, 100, 700, 3000], &[i32::MAX, 50 << 20, 0, 1, 300, 700, 2000, 10_000]),
    };
    let topic = &to.topic;
    let mut order = vec![0, 1, 2];
    if dice.one_in(2) {
        order.reverse();
    }
    if dice.one_in(10) {
        order.push(8);
    }
    let topic = FetchTopic {
        topic: topic.clone(),
        topic_id: side.topic_id(if dice.one_in(30) { "unknown" } else { topic }),
        partitions: order.into_iter().map(|index| partition(dice, index, limits)).collect(),
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        max_wait_ms: dice.pick(&[0, 0, 20]),
        min_bytes: dice.pick(&[0, 1, 1, 100_000]),
        max_bytes: dice.pick(max_bytes),
        isolation_level: dice.pick(&[0, 1]),
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    side.call(dice.version(4..=18), &request);
}

/// An incremental fetch session, as consumers use it: a full fetch, then only changes.
fn sessions(side: &mut Side, dice: &mut Dice, to: &To) {
    let name = &to.topic;
    let version = dice.version(7..=18);
    let topic = |partitions| FetchTopic {
        topic: name.clone(),
        topic_id: side.topic_id(name),
        partitions,
        ..FetchTopic::default()
    };
    // Which partitions a small limit leaves out differs between the brokers.
    let partition = |dice: &mut Dice, index| partition(dice, index, &[1 << 20]);
    let mut request = FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: i32::MAX,
        session_epoch: 0,
        topics: vec![topic((0..PARTITIONS).map(|index| partition(dice, index)).collect())],
        ..FetchRequest::default()
    };
    let topics = [topic(vec![partition(dice, 0)]), topic(vec![partition(dice, 1), partition(dice, 2)])];
    let Some(first) = side.call(version, &request) else { return };
    side.note("has a session", first.session_id != 0);
    side.set_name(first.session_id, "the session");
    request.session_id = first.session_id;
    for epoch in 1..dice.range(2, 6) {
        request.session_epoch = i32::try_from(epoch).expect("few fetches");
        if dice.one_in(10) {
            request.session_epoch += 3;
        }
        if dice.one_in(15) {
            request.session_id += 1;
        }
        request.topics = if dice.one_in(2) { vec![dice.pick(&topics)] } else { Vec::new() };
        request.forgotten_topics_data = if dice.one_in(4) {
            vec![ForgottenTopic {
                topic: name.clone(),
                topic_id: side.topic_id(name),
                partitions: vec![dice.pick(&[0, 1, 5])],
                ..ForgottenTopic::default()
            }]
        } else {
            Vec::new()
        };
        side.call(version, &request);
        if dice.one_in(3) {
            produce(side, dice, to);
        }
    }
}
