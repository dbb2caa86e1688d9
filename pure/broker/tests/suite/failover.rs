//! Responses to clients during broker failover.

use crate::brokers::Brokers;
use crate::directories::{fetch, produce};
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp};
use wire::metadata_request::MetadataRequestTopic;
use wire::*;

const CLIENT_METRICS: i8 = 16;

fn metadata(brokers: &mut Brokers) -> MetadataResponse {
    let topic = MetadataRequestTopic { name: Some(Text::from("t")), ..Default::default() };
    brokers.exchange(3, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() })
}

/// Three brokers, the second of which leads the only partition.
fn led_by_the_second(configs: &[(&str, &str)]) -> Brokers {
    let settings = [("metadata.log.max.record.bytes.between.snapshots", "2000"), ("vltava.demotion.enable", "false")];
    let mut brokers = Brokers::start(3, 1, 1, &settings);
    let assignment = create_topics_request::CreatableReplicaAssignment {
        partition_index: 0,
        broker_ids: vec![2, 3, 1],
        ..Default::default()
    };
    let config = |(name, value): &(&str, &str)| create_topics_request::CreatableTopicConfig {
        name: Text::from(*name),
        value: Some(Text::from(*value)),
        ..Default::default()
    };
    let wanted = create_topics_request::CreatableTopic {
        configs: configs.iter().map(config).collect(),
        name: Text::from("t"),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 7, &request).topics[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    brokers
}

/// librdkafka tears down a broker that a Metadata response omits, and loses a second on the partitions that move away
/// from it in the same response.
#[test]
fn a_dead_broker_loses_its_leaderships_before_metadata_omits_it() {
    let mut brokers = led_by_the_second(&[]);
    let ids = |response: &MetadataResponse| response.brokers.iter().map(|broker| broker.node_id).collect::<Vec<i32>>();
    let before = metadata(&mut brokers);
    assert_eq!((ids(&before), before.topics[0].partitions[0].leader_id), (vec![1, 2, 3], 2));
    assert!(before.topics[0].partitions[0].offline_replicas.is_empty());
    brokers.kill(2);
    brokers.sleep_ms(300);
    let moved = metadata(&mut brokers);
    assert_eq!((ids(&moved), moved.topics[0].partitions[0].leader_id), (vec![1, 2, 3], 3));
    assert_eq!(moved.topics[0].partitions[0].offline_replicas, [2]);
    brokers.sleep_ms(2500);
    let gone = metadata(&mut brokers);
    assert_eq!((ids(&gone), gone.topics[0].partitions[0].leader_id), (vec![1, 3], 3));
    // DescribeCluster omits it too.
    let cluster = brokers.exchange(1, 0, &DescribeClusterRequest::default());
    assert_eq!(cluster.brokers.len(), 2);
}

#[test]
fn a_controlled_shutdown_does_not_wait_for_the_heartbeat_interval() {
    let mut brokers = led_by_the_second(&[]);
    let took_ms = brokers.stop(2);
    // The heartbeat interval is two seconds.
    assert!(took_ms < 250, "{took_ms} ms");
    assert_eq!(metadata(&mut brokers).topics[0].partitions[0].leader_id, 3);
}

#[test]
fn acks_1_does_not_wait_for_followers() {
    let mut brokers = led_by_the_second(&[("flush.messages", "1")]);
    // Without a quorum majority the ISR cannot shrink, so nothing more is committed.
    brokers.kill(1);
    brokers.kill(3);
    for (acks, expected) in [(1, ErrorCode::NONE), (-1, ErrorCode::REQUEST_TIMED_OUT)] {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(1_700_000_000_000), None, Some(b"v"), &[]);
        let records = Some(Records::Bytes(builder.finish()));
        let partition_data = vec![produce_request::PartitionProduceData { records, ..Default::default() }];
        let topic = produce_request::TopicProduceData { name: Text::from("t"), partition_data, ..Default::default() };
        let request = ProduceRequest { acks, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() };
        let produced = brokers.exchange(2, 9, &request);
        assert_eq!(produced.responses[0].partition_responses[0].error_code, expected, "acks={acks}");
    }
}

/// A quorum of two would be worse than a single voter: either failure would stop the cluster.
#[test]
fn a_new_node_that_restarts_before_joining_the_voters_still_joins() {
    let mut brokers = Brokers::start(2, 1, 1, &[]);
    let voters = |brokers: &mut Brokers| {
        let partitions = vec![describe_quorum_request::PartitionData::default()];
        let topic_name = Text::from("__cluster_metadata");
        let topics = vec![describe_quorum_request::TopicData { topic_name, partitions, ..Default::default() }];
        let response = brokers.exchange(1, 2, &DescribeQuorumRequest { topics, ..Default::default() });
        let mut ids: Vec<i32> =
            response.topics[0].partitions[0].current_voters.iter().map(|voter| voter.replica_id).collect();
        ids.sort_unstable();
        ids
    };
    assert_eq!(voters(&mut brokers), [1]);
    brokers.restart(2, &[0]);
    brokers.sleep_ms(5_000);
    brokers.add(1);
    brokers.sleep_ms(10_000);
    assert_eq!(voters(&mut brokers), [1, 2, 3]);
}

/// Kafka's brokers in ZooKeeper mode also hold a block of ids from startup.
#[test]
fn producers_get_ids_while_there_is_no_controller() {
    let mut brokers = led_by_the_second(&[]);
    brokers.kill(1);
    brokers.kill(3);
    brokers.sleep_ms(5000);
    let mut ids: Vec<i64> = Vec::new();
    for _ in 0..200 {
        let request =
            InitProducerIdRequest { transactional_id: None, producer_id: -1, producer_epoch: -1, ..Default::default() };
        let begun = brokers.exchange(2, 4, &request);
        assert_eq!(begun.error_code, ErrorCode::NONE);
        ids.push(begun.producer_id);
    }
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 200);
}

/// Kafka responds at once. A Vltava leader with followers in sync first confirms its leadership with the controller,
/// while the fetch waits.
#[test]
fn a_fetch_beyond_the_log_end_is_out_of_range_in_the_first_response() {
    let mut brokers = led_by_the_second(&[]);
    let fetch = |offset| {
        let partition = fetch_request::FetchPartition {
            fetch_offset: offset,
            partition_max_bytes: 1000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            ..Default::default()
        };
        let topic =
            fetch_request::FetchTopic { topic: Text::from("t"), partitions: vec![partition], ..Default::default() };
        FetchRequest { replica_id: -1, max_bytes: 1000, session_epoch: -1, topics: vec![topic], ..Default::default() }
    };
    let requested = brokers.exchange(2, 11, &fetch(1));
    assert_eq!(requested.responses[0].partitions[0].error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
    // The leadership can no longer be confirmed, and OFFSET_OUT_OF_RANGE would make the consumer lose its position.
    brokers.sleep_ms(6000);
    brokers.kill(1);
    brokers.kill(3);
    let alone = brokers.exchange(2, 11, &fetch(1));
    assert_eq!(alone.responses[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

#[test]
fn delete_records_waits_for_the_followers() {
    let mut brokers = led_by_the_second(&[]);
    for value in ["deleted", "kept"] {
        assert_eq!(produce(&mut brokers, 2, "t", 0, value), ErrorCode::NONE);
    }
    let delete = |brokers: &mut Brokers, timeout_ms| {
        let partitions = vec![delete_records_request::DeleteRecordsPartition { offset: 1, ..Default::default() }];
        let topic =
            delete_records_request::DeleteRecordsTopic { name: Text::from("t"), partitions, ..Default::default() };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
        brokers.exchange(2, 2, &request).topics[0].partitions[0].error_code
    };
    brokers.hold(3, 500);
    assert_eq!(delete(&mut brokers, 100), ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(delete(&mut brokers, 5000), ErrorCode::NONE);
    brokers.kill(2);
    brokers.sleep_ms(15_000);
    assert_eq!(fetch(&mut brokers, 3, "t", 0), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
}

fn create_topics(brokers: &mut Brokers, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let name = Text::from(format!("more-{number}"));
        let wanted = create_topics_request::CreatableTopic {
            name,
            num_partitions: 10,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
        assert_eq!(brokers.exchange(1, 7, &request).topics[0].error_code, ErrorCode::NONE);
    }
}

fn topics_on_the_second(brokers: &mut Brokers) -> usize {
    brokers.exchange(2, 12, &MetadataRequest { topics: None, ..Default::default() }).topics.len()
}

/// The second broker is needed for the quorum, and its job has not loaded a snapshot of 41 topics. Two more follow.
fn loading_a_snapshot() -> Brokers {
    let mut brokers = led_by_the_second(&[]);
    brokers.holds_snapshot_loads = true;
    brokers.hold(2, 8000);
    create_topics(&mut brokers, 0..40);
    brokers.sleep_ms(12_000);
    brokers.kill(3);
    brokers.sleep_ms(5000);
    create_topics(&mut brokers, 40..42);
    assert!(topics_on_the_second(&mut brokers) < 40, "it still has its old image");
    brokers
}

#[test]
fn a_voter_keeps_the_quorum_available_while_it_loads_a_snapshot() {
    let mut brokers = loading_a_snapshot();
    assert_eq!(brokers.release_jobs(), 1);
    brokers.sleep_ms(1000);
    assert_eq!(topics_on_the_second(&mut brokers), 43, "the records that were committed meanwhile follow the snapshot");
}

#[test]
fn a_voter_loads_the_snapshot_itself_when_too_many_records_wait_for_the_job() {
    let mut brokers = loading_a_snapshot();
    let name = "x".repeat(32_000);
    for number in 0..1100 {
        crate::throttles::configure(&mut brokers, CLIENT_METRICS, "all", &[("metrics", &format!("{name}{number}"))]);
    }
    assert_eq!(topics_on_the_second(&mut brokers), 43);
    assert_eq!(brokers.release_jobs(), 1);
    brokers.sleep_ms(1000);
    assert_eq!(topics_on_the_second(&mut brokers), 43, "the job's result is outdated");
}

/// It then receives the metadata as a snapshot, which must not reopen its partitions.
#[test]
fn a_paused_broker_keeps_its_open_logs() {
    let mut brokers = led_by_the_second(&[]);
    let mut builder = Builder::new(Template::default());
    (0..10).for_each(|_| builder.append(Timestamp(1_700_000_000_000), None, Some(b"v"), &[]));
    let records = Some(Records::Bytes(builder.finish()));
    let partition_data = vec![produce_request::PartitionProduceData { records, ..Default::default() }];
    let topic = produce_request::TopicProduceData { name: Text::from("t"), partition_data, ..Default::default() };
    brokers.exchange(
        2,
        9,
        &ProduceRequest { acks: -1, timeout_ms: 1000, topic_data: vec![topic], ..Default::default() },
    );
    let partitions = vec![delete_records_request::DeleteRecordsPartition { offset: 8, ..Default::default() }];
    let topic = delete_records_request::DeleteRecordsTopic { name: Text::from("t"), partitions, ..Default::default() };
    let deleted =
        brokers.exchange(2, 2, &DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 8);
    brokers.hold(2, 8000);
    create_topics(&mut brokers, 0..40);
    brokers.sleep_ms(12_000);
    brokers.kill(3);
    brokers.sleep_ms(1000);
    let partitions = vec![list_offsets_request::ListOffsetsPartition {
        timestamp: -2,
        current_leader_epoch: -1,
        ..Default::default()
    }];
    let topic = list_offsets_request::ListOffsetsTopic { name: Text::from("t"), partitions, ..Default::default() };
    let earliest =
        brokers.exchange(2, 6, &ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() });
    let earliest = &earliest.topics[0].partitions[0];
    assert_eq!((earliest.error_code, earliest.offset), (ErrorCode::NONE, 8), "deleted records stay deleted");
}

/// With 50,000 partitions, becoming the controller can take longer than a probe may.
#[test]
fn a_controller_does_not_fence_a_broker_for_its_own_pause() {
    for pause_ms in [0, 650, 795, 810, 1000] {
        let mut brokers = Brokers::start(3, 1, 1, &[]);
        brokers.sleep_ms(10_000);
        brokers.lines.clear();
        brokers.kill(1);
        let elected = (0..5000).find_map(|_| {
            brokers.sleep_ms(1);
            brokers.lines.iter().find(|line| line.contains("this node is the active controller")).cloned()
        });
        let (controller, other) = if elected.expect("an election").contains("broker 2") { (2, 3) } else { (3, 2) };
        brokers.block_shard(other, 0);
        brokers.hold(controller, pause_ms);
        brokers.sleep_ms(1010);
        brokers.unblock_shard();
        brokers.sleep_ms(1000);
        let is_fenced = |node| brokers.lines.iter().any(|line| line.contains(&format!("fencing broker {node},")));
        assert_eq!([1, other].map(is_fenced), [true, pause_ms == 0], "{:#?}", brokers.lines);
    }
}

#[test]
fn a_controller_waits_for_heartbeats_after_its_own_pause() {
    for is_alive in [true, false] {
        let mut brokers = Brokers::start_with(2, 1, 1, &[], &[(2, "process.roles", "broker")]);
        brokers.hold(1, 10_000);
        brokers.block_shard(2, 0);
        brokers.sleep_ms(10_001);
        if is_alive {
            brokers.unblock_shard();
        }
        brokers.sleep_ms(1500);
        let is_fenced = brokers.lines.iter().any(|line| line.contains("fencing broker 2"));
        assert_eq!(is_fenced, !is_alive, "{:#?}", brokers.lines);
    }
}

/// Clients do not retry `INVALID_REPLICATION_FACTOR`, and Kafka accepts no connection before its broker is unfenced.
#[test]
fn a_topic_that_is_created_during_startup_waits_for_the_first_broker() {
    for (controller_roles, broker) in [("controller", 2), ("broker,controller", 1)] {
        let own = [(1, "process.roles", controller_roles), (2, "process.roles", "broker")];
        let mut brokers = Brokers::start_with(2, 1, 1, &[], &own);
        brokers.kill(2);
        brokers.sleep_ms(1000);
        brokers.restart(broker, &[0]);
        let (admin, producer) = (brokers.connect_to_shard(broker, 0), brokers.connect_to_shard(broker, 0));
        brokers.enqueue(admin, 7, &crate::requests::wanted("t", 1));
        let topic = MetadataRequestTopic { name: Some(Text::from("automatic")), ..Default::default() };
        brokers.enqueue(producer, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
        brokers.sleep_ms(3000);
        assert_eq!(brokers.take::<CreateTopicsRequest>(admin, 7).topics[0].error_code, ErrorCode::NONE);
        let described = brokers.take::<MetadataRequest>(producer, 12).topics[0].error_code;
        assert!([ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION].contains(&described), "{described}");
    }
}
