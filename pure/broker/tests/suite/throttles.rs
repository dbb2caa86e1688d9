//! Replication throttles hold their rate and never delay in-sync replicas.

use crate::brokers::Brokers;
use bytes::Bytes;
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::metadata_request::MetadataRequestTopic;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

const RATE: u64 = 100_000;
const PARTITIONS: i32 = 4;

fn batch(bytes: usize) -> Bytes {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), None, Some(&vec![7; bytes]), &[]);
    builder.finish()
}

pub fn create(brokers: &mut Brokers, partitions: i32, replicas: &[i32]) {
    let assignment = |partition_index| create_topics_request::CreatableReplicaAssignment {
        partition_index,
        broker_ids: replicas.to_vec(),
        ..Default::default()
    };
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from("t"),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..partitions).map(assignment).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    let response = brokers.exchange(1, 7, &request);
    assert_eq!(response.topics[0].error_code, ErrorCode::NONE, "{:?}", response.topics[0].error_message);
}

pub fn produce(brokers: &mut Brokers, partition: i32, bytes: usize) {
    let data =
        PartitionProduceData { index: partition, records: Some(Records::Bytes(batch(bytes))), ..Default::default() };
    let topic = TopicProduceData { name: Text::from("t"), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![topic], ..Default::default() };
    let response = brokers.exchange(1, 9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

pub fn configure(brokers: &mut Brokers, kind: i8, name: &str, configs: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: Text::from(*name),
        value: Some(Text::from(*value)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: Text::from(name),
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = brokers.exchange(1, 1, &request);
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{:?}", response.responses[0].error_message);
}

fn reassign(brokers: &mut Brokers, partitions: i32, replicas: &[i32]) {
    let partition = |partition_index| ReassignablePartition {
        partition_index,
        replicas: Some(replicas.to_vec()),
        ..Default::default()
    };
    let partitions = (0..partitions).map(partition).collect();
    let topics = vec![ReassignableTopic { name: Text::from("t"), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 0, &request).error_code, ErrorCode::NONE);
}

/// The number of partitions with this broker in the ISR.
fn in_sync(brokers: &mut Brokers, node: i32) -> usize {
    let topic = MetadataRequestTopic { name: Some(Text::from("t")), ..Default::default() };
    let response = brokers.exchange(1, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
    response.topics[0].partitions.iter().filter(|partition| partition.isr_nodes.contains(&node)).count()
}

fn seconds_until_in_sync(brokers: &mut Brokers, node: i32, partitions: usize) -> u64 {
    let begun = brokers.now.at;
    while in_sync(brokers, node) < partitions {
        brokers.sleep_ms(100);
        assert!(brokers.now.at.ms_since(begun) < 120_000, "{:?}", brokers.lines);
    }
    brokers.now.at.ms_since(begun) / 1000
}

/// One megabyte in several partitions, which broker 2 will replicate from broker 1.
fn filled(shards: u16) -> Brokers {
    let mut brokers = Brokers::start(3, 1, shards, &[]);
    create(&mut brokers, PARTITIONS, &[1, 3]);
    for _ in 0..25 {
        (0..PARTITIONS).for_each(|partition| produce(&mut brokers, partition, 10_000));
    }
    brokers
}

#[test]
fn a_throttled_reassignment_moves_no_faster_than_the_rate_of_either_side() {
    let rate = RATE.to_string();
    for (side, broker, shards) in [("leader", "1", 1), ("leader", "1", 3), ("follower", "2", 1), ("follower", "2", 3)] {
        let mut brokers = filled(shards);
        configure(&mut brokers, 2, "t", &[(&format!("{side}.replication.throttled.replicas"), "*")]);
        configure(&mut brokers, 4, broker, &[(&format!("{side}.replication.throttled.rate"), &rate)]);
        brokers.sleep_ms(12_000);
        reassign(&mut brokers, PARTITIONS, &[1, 2, 3]);
        let led =
            Vec::from_iter(brokers.observe(1).into_iter().flat_map(|shard| shard.partitions).flat_map(|it| it.led));
        assert!(led.len() == 4 && led.iter().all(|it| it.in_sync >= it.replicas), "a move is no under-replication");
        let seconds = seconds_until_in_sync(&mut brokers, 2, 4);
        // One megabyte at 100 kB/s. The first sample may be spent at once, and retries add some time.
        assert!((8..=14).contains(&seconds), "{side} on {shards} shards: {seconds} s");
    }
}

#[test]
fn a_throttled_copy_slows_down_while_its_disk_falls_behind() {
    let [usual, behind] = [false, true].map(|has_backlog| {
        let mut brokers = Brokers::start(3, 1, 1, &[]);
        create(&mut brokers, 1, &[1, 3]);
        (0..200).for_each(|_| produce(&mut brokers, 0, 50_000));
        configure(&mut brokers, 2, "t", &[("follower.replication.throttled.replicas", "*")]);
        configure(&mut brokers, 4, "2", &[("follower.replication.throttled.rate", "4000000")]);
        brokers.disks[1][0].set_write_backlog(has_backlog);
        reassign(&mut brokers, 1, &[1, 2, 3]);
        seconds_until_in_sync(&mut brokers, 2, 1)
    });
    assert!(usual <= 3 && behind >= 7, "{usual} s and {behind} s");
}

#[test]
fn replicas_that_are_not_listed_are_not_throttled() {
    let mut brokers = filled(2);
    configure(&mut brokers, 2, "t", &[("leader.replication.throttled.replicas", "0:2,1:3")]);
    configure(&mut brokers, 2, "t", &[("follower.replication.throttled.replicas", "0:1,1:3")]);
    for broker in ["1", "2"] {
        let rates = [("leader.replication.throttled.rate", "1000"), ("follower.replication.throttled.rate", "1000")];
        configure(&mut brokers, 4, broker, &rates);
    }
    reassign(&mut brokers, PARTITIONS, &[1, 2, 3]);
    assert_eq!(seconds_until_in_sync(&mut brokers, 2, 4), 0);
}

#[test]
fn in_sync_replicas_are_not_throttled() {
    let mut brokers = filled(2);
    configure(
        &mut brokers,
        2,
        "t",
        &[("leader.replication.throttled.replicas", "*"), ("follower.replication.throttled.replicas", "*")],
    );
    for broker in ["1", "2", "3"] {
        let rates = [("leader.replication.throttled.rate", "1"), ("follower.replication.throttled.rate", "1")];
        configure(&mut brokers, 4, broker, &rates);
    }
    reassign(&mut brokers, PARTITIONS, &[1, 2, 3]);
    let begun = brokers.now.at;
    for _ in 0..25 {
        (0..PARTITIONS).for_each(|partition| produce(&mut brokers, partition, 10_000));
    }
    assert!(brokers.now.at.ms_since(begun) < 2500, "{} ms", brokers.now.at.ms_since(begun));
    assert_eq!(in_sync(&mut brokers, 2), 0);
    // Without the throttle it catches up.
    for broker in ["1", "2", "3"] {
        let rates = [
            ("leader.replication.throttled.rate", "9223372036854775807"),
            ("follower.replication.throttled.rate", "9223372036854775807"),
        ];
        configure(&mut brokers, 4, broker, &rates);
    }
    assert!(seconds_until_in_sync(&mut brokers, 2, 4) < 2);
}

/// The followers' requests since the last call, without those for the metadata log.
pub fn replica_fetches(brokers: &mut Brokers) -> Vec<FetchRequest> {
    let mut fetches = brokers.take_requests::<FetchRequest>();
    brokers.requests = Some(Vec::new());
    fetches.retain(|fetch| fetch.topics.iter().all(|topic| u128::from_be_bytes(topic.topic_id.0) != 1));
    fetches
}

#[test]
fn a_throttled_copy_takes_small_pieces_at_even_intervals_outside_the_live_session() {
    let mut brokers = filled(1);
    configure(&mut brokers, 2, "t", &[("follower.replication.throttled.replicas", "*")]);
    configure(&mut brokers, 4, "2", &[("follower.replication.throttled.rate", "2000000")]);
    brokers.requests = Some(Vec::new());
    reassign(&mut brokers, PARTITIONS, &[1, 2, 3]);
    let mut pieces = Vec::new();
    for _ in 0..100 {
        brokers.sleep_ms(10);
        let mut requested = 0;
        for fetch in replica_fetches(&mut brokers) {
            for part in fetch.topics.iter().flat_map(|topic| &topic.partitions).filter(|part| part.fetch_offset < 25) {
                assert!(fetch.session_epoch == -1 || part.partition_max_bytes == 1, "{fetch:?}");
                requested += part.partition_max_bytes;
            }
        }
        pieces.push(requested >> 16);
    }
    // The throttle's first sample would allow all of it at once. The last piece of a partition is short.
    pieces.retain(|count| *count > 0);
    assert_eq!(pieces[..16], [1; 16], "{pieces:?}");
    assert_eq!(in_sync(&mut brokers, 2), 4);
}

#[test]
fn a_new_replica_catches_up_with_a_busy_partition_and_stays_in_sync() {
    let settings = [("replica.fetch.max.bytes", "30000"), ("replica.lag.time.max.ms", "2000")];
    let mut brokers = Brokers::start(3, 1, 1, &settings);
    create(&mut brokers, 2, &[1, 3]);
    (0..100).for_each(|_| produce(&mut brokers, 0, 10_000));
    // The idle partition keeps the live session in a long poll.
    reassign(&mut brokers, 2, &[1, 2, 3]);
    for _ in 0..100 {
        let before = brokers.now.at;
        produce(&mut brokers, 0, 10_000);
        assert!(brokers.now.at.ms_since(before) < 20, "a commit waited for the new replica");
        brokers.sleep_ms(10);
    }
    assert_eq!(in_sync(&mut brokers, 2), 2);
    brokers.sleep_ms(5000);
    (0..2).for_each(|partition| produce(&mut brokers, partition, 100));
    assert_eq!(brokers.isr_shrinks(1), 0);
}

#[test]
fn a_throttled_copy_does_not_slow_down_another() {
    let mut brokers = Brokers::start(3, 1, 1, &[("replica.fetch.max.bytes", "20000")]);
    create(&mut brokers, 2, &[1, 3]);
    (0..200).for_each(|number| produce(&mut brokers, number % 2, 10_000));
    configure(&mut brokers, 2, "t", &[("follower.replication.throttled.replicas", "0:2")]);
    configure(&mut brokers, 4, "2", &[("follower.replication.throttled.rate", &RATE.to_string())]);
    reassign(&mut brokers, 2, &[1, 2, 3]);
    assert_eq!((seconds_until_in_sync(&mut brokers, 2, 1), in_sync(&mut brokers, 2)), (0, 1));
}

#[test]
fn the_partitions_of_a_throttled_reassignment_advance_together() {
    for sides in [&["leader"][..], &["follower"], &["leader", "follower"]] {
        let mut brokers = filled(1);
        for side in sides {
            configure(&mut brokers, 2, "t", &[(&format!("{side}.replication.throttled.replicas"), "*")]);
            configure(&mut brokers, 4, "", &[(&format!("{side}.replication.throttled.rate"), "20000")]);
        }
        brokers.sleep_ms(12_000);
        reassign(&mut brokers, PARTITIONS, &[1, 2, 3]);
        // One partition with the whole rate would take 12 s.
        let seconds = seconds_until_in_sync(&mut brokers, 2, 1);
        assert!(seconds >= 20, "{sides:?}: {seconds} s");
    }
}

#[test]
fn throttled_copies_advance_together_beside_one_that_the_leader_throttles() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    create(&mut brokers, 3, &[1, 3]);
    (0..300).for_each(|number| produce(&mut brokers, number % 3, 10_000));
    for (side, replicas, broker, rate) in [("follower", "0:2,1:2", "2", "100000"), ("leader", "2:1", "1", "20000")] {
        configure(&mut brokers, 2, "t", &[(&format!("{side}.replication.throttled.replicas"), replicas)]);
        configure(&mut brokers, 4, broker, &[(&format!("{side}.replication.throttled.rate"), rate)]);
    }
    brokers.sleep_ms(12_000);
    reassign(&mut brokers, 3, &[1, 2, 3]);
    // One partition with the whole rate would take 10 s.
    let seconds = seconds_until_in_sync(&mut brokers, 2, 1);
    assert!(seconds >= 14, "{seconds} s");
}
