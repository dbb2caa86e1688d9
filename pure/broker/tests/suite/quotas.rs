//! Clients over their quotas, against a whole broker in simulated time.

use crate::brokers::Brokers;
use broker::{ConnId, Input};
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp};
use wire::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

fn start(shards: u16) -> Brokers {
    start_with(MemoryDisk::new(1), shards, &[])
}

fn start_with(disk: MemoryDisk, shards: u16, settings: &[(&str, &str)]) -> Brokers {
    let mut world = Brokers::single(disk, shards, settings);
    assert_eq!(create(&mut world, ConnId(90), 7, &[("t", 1)]), (vec![ErrorCode::NONE], 0));
    world
}

/// Sets a quota.
fn limit(world: &mut Brokers, kind: &str, name: Option<&str>, key: &str, value: f64) {
    let admin = world.connect(99);
    let entity =
        vec![EntityData { entity_type: Text::from(kind), entity_name: name.map(Text::from), ..Default::default() }];
    let ops = vec![OpData { key: Text::from(key), value, remove: false, ..Default::default() }];
    let entries = vec![EntryData { entity, ops, ..Default::default() }];
    let requested = AlterClientQuotasRequest { entries, ..Default::default() };
    assert_eq!(world.exchange(admin, 1, &requested).entries[0].error_code, ErrorCode::NONE);
}

fn create(world: &mut Brokers, connection: ConnId, version: i16, topics: &[(&str, i32)]) -> (Vec<ErrorCode>, i32) {
    if !matches!(connection, ConnId(7)) {
        world.connect(connection.0);
    }
    let topic = |(name, partitions): &(&str, i32)| create_topics_request::CreatableTopic {
        name: Text::from(*name),
        num_partitions: *partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let requested =
        CreateTopicsRequest { topics: topics.iter().map(topic).collect(), timeout_ms: 1000, ..Default::default() };
    let response = world.exchange(connection, version, &requested);
    (response.topics.iter().map(|topic| topic.error_code).collect(), response.throttle_time_ms)
}

fn produce(bytes: usize) -> ProduceRequest {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), None, Some(&vec![7; bytes]), &[]);
    let data = PartitionProduceData { records: Some(Records::Bytes(builder.finish())), ..Default::default() };
    let topic = TopicProduceData { name: Text::from("t"), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(offset: i64) -> FetchRequest {
    let part = FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        current_leader_epoch: -1,
        ..Default::default()
    };
    let topics = vec![FetchTopic { topic: Text::from("t"), partitions: vec![part], ..Default::default() }];
    FetchRequest { max_bytes: 1 << 20, session_epoch: 0, topics, ..Default::default() }
}

#[test]
fn a_producer_over_its_quota_gets_a_throttle_time_and_is_muted() {
    let mut world = start(2);
    limit(&mut world, "client-id", Some("test"), "producer_byte_rate", 10_000.0);
    let [one, other] = [1, 2].map(|number| world.connect(number));
    assert_eq!(world.exchange(one, 9, &produce(50_000)).throttle_time_ms, 0);
    let response = world.exchange(other, 9, &produce(70_000));
    assert!((1_000..=2_050).contains(&response.throttle_time_ms), "{}", response.throttle_time_ms);
    // The client ignores the throttle time.
    world.send(other, 9, &produce(10));
    world.sleep_ms(u64::try_from(response.throttle_time_ms).expect("a time") - 10);
    assert!(world.is_waiting(other));
    world.sleep_ms(20);
    let response = world.take::<ProduceRequest>(other, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_consumer_over_its_quota_gets_empty_responses() {
    let mut world = start(2);
    let connection = world.connect(1);
    for _ in 0..6 {
        world.exchange(connection, 9, &produce(50_000));
    }
    limit(&mut world, "user", None, "consumer_byte_rate", 10_000.0);
    let (mut offset, mut nothing, begun) = (0, 0, world.now.at);
    while offset < 6 {
        world.send(connection, 12, &fetch(offset));
        while world.is_waiting(connection) {
            world.sleep_ms(100);
        }
        let response = world.take::<FetchRequest>(connection, 12);
        match response.responses.first() {
            Some(topic) => {
                let Some(Records::Bytes(bytes)) = &topic.partitions[0].records else { panic!("there are records") };
                offset += i64::try_from(bytes.len() / 50_050).expect("few batches");
            }
            None => {
                assert!(response.throttle_time_ms > 0 && response.session_id == 0);
                nothing += 1;
            }
        }
    }
    let seconds = world.now.at.ms_since(begun) / 1000;
    assert!(nothing > 0 && (25..=40).contains(&seconds), "{nothing} times nothing in {seconds} s");
}

#[test]
fn a_client_over_its_mutation_quota_is_rejected_or_delayed() {
    let mut world = start(2);
    limit(&mut world, "client-id", Some("test"), "controller_mutation_rate", 1.0);
    let connection = world.connect(7);
    let refused = ErrorCode::THROTTLING_QUOTA_EXCEEDED;
    assert_eq!(create(&mut world, connection, 7, &[("a", 8), ("b", 8)]), (vec![ErrorCode::NONE; 2], 0));
    let (codes, wait_ms) = create(&mut world, connection, 7, &[("c", 1), ("a", 1)]);
    assert_eq!(codes, [ErrorCode::TOPIC_ALREADY_EXISTS, refused]);
    assert_eq!(wait_ms, 5_000);
    // Older clients do not know that error.
    world.sleep_ms(5_000);
    assert_eq!(create(&mut world, connection, 5, &[("c", 10)]), (vec![ErrorCode::NONE], 10_000));
    let gone = DeleteTopicsRequest { topic_names: vec![Text::from("a")], timeout_ms: 1000, ..Default::default() };
    world.sleep_ms(9_000);
    world.send(connection, 5, &gone);
    assert!(world.is_waiting(connection));
    world.sleep_ms(1_000);
    assert_eq!(world.take::<DeleteTopicsRequest>(connection, 5).responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn an_address_over_its_connection_rate_is_disconnected() {
    let mut world = start(2);
    limit(&mut world, "ip", None, "connection_creation_rate", 1.0);
    for number in 100..110 {
        world.connect_from(number, "10.0.0.7:1000");
    }
    let last = world.connect_from(200, "10.0.0.7:1000");
    world.send(last, 9, &MetadataRequest::default());
    assert!(world.is_waiting(last) && world.closed.is_empty());
    world.sleep_ms(1_000);
    assert!(world.is_waiting(last));
    assert!(world.closed[0].as_ref().is_some_and(|why| why.contains("connection_creation_rate")));
    let other = world.connect_from(201, "10.0.0.8:1000");
    world.exchange(other, 9, &MetadataRequest::default());
    world.push(0, Input::Closed { connection: last });
    world.settle();
}

#[test]
fn produce_is_rejected_below_the_free_space_minimum() {
    let disk = MemoryDisk::new(1);
    disk.set_capacity_bytes(64 << 20);
    let mut world = start_with(disk, 2, &[("vltava.log.free.bytes.min", "20000000")]);
    let connection = world.connect(1);
    let send = |world: &mut Brokers| {
        world.sleep_ms(1_000);
        let mut response = world.exchange(connection, 9, &produce(500_000));
        let part = response.responses.remove(0).partition_responses.remove(0);
        (part.error_code, part.error_message.map(|message| message.to_string()).unwrap_or_default())
    };
    let sent = (0..100).take_while(|_| send(&mut world).0.is_ok()).count();
    assert!((80..100).contains(&sent), "{sent}");
    let (code, why) = send(&mut world);
    assert!(code == ErrorCode::KAFKA_STORAGE_ERROR && why.contains("vltava.log.free.bytes.min"), "{code} {why}");
    let response = world.exchange(connection, 12, &fetch(0));
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
    let gone = DeleteTopicsRequest { topic_names: vec![Text::from("t")], timeout_ms: 1000, ..Default::default() };
    assert_eq!(world.exchange(connection, 5, &gone).responses[0].error_code, ErrorCode::NONE);
    world.sleep_ms(120_000);
    assert_eq!(create(&mut world, ConnId(91), 7, &[("t", 1)]), (vec![ErrorCode::NONE], 0));
    assert_eq!(send(&mut world), (ErrorCode::NONE, String::new()));
}
