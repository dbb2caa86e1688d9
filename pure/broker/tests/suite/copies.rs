//! Acknowledged records keep enough replicas, whatever the per-broker settings and reassignments.

use crate::brokers::Brokers;
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::metadata_request::MetadataRequestTopic;
use wire::metadata_response::MetadataResponsePartition;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

const BROKER: i8 = 4;
const TOPIC: i8 = 2;

pub fn create(brokers: &mut Brokers, replicas: &[i32]) {
    create_partitions(brokers, 1, replicas);
}

fn create_partitions(brokers: &mut Brokers, count: i32, replicas: &[i32]) {
    let assignment = |partition_index| create_topics_request::CreatableReplicaAssignment {
        partition_index,
        broker_ids: replicas.to_vec(),
        ..Default::default()
    };
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from("t"),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..count).map(assignment).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 7, &request).topics[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
}

/// Produces with acks=all.
fn produce(brokers: &mut Brokers, node: i32) -> ErrorCode {
    produce_to(brokers, node, 0)
}

fn produce_to(brokers: &mut Brokers, node: i32, index: i32) -> ErrorCode {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), None, Some(b"value"), &[]);
    let data = PartitionProduceData { index, records: Some(Records::Bytes(builder.finish())), ..Default::default() };
    let topic = TopicProduceData { name: Text::from("t"), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![topic], ..Default::default() };
    brokers.exchange(node, 9, &request).responses[0].partition_responses[0].error_code
}

/// The leader's high watermark.
fn count(brokers: &mut Brokers, node: i32) -> Result<i64, ErrorCode> {
    let part = ListOffsetsPartition { timestamp: -1, current_leader_epoch: -1, ..Default::default() };
    let topics = vec![ListOffsetsTopic { name: Text::from("t"), partitions: vec![part], ..Default::default() }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let response = brokers.exchange(node, 5, &request).topics[0].partitions[0].clone();
    if response.error_code.is_ok() { Ok(response.offset) } else { Err(response.error_code) }
}

fn partition(brokers: &mut Brokers) -> MetadataResponsePartition {
    let topic = MetadataRequestTopic { name: Some(Text::from("t")), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    brokers.exchange(1, 12, &request).topics.remove(0).partitions.remove(0)
}

fn set_minimum(brokers: &mut Brokers, kind: i8, name: &str, value: &str) -> (ErrorCode, Option<Text>) {
    let config = AlterableConfig {
        name: Text::from("min.insync.replicas"),
        value: Some(Text::from(value)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: Text::from(name),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = brokers.exchange(1, 1, &request).responses.remove(0);
    (response.error_code, response.error_message)
}

pub fn reassign(brokers: &mut Brokers, replicas: &[i32]) {
    reassign_partitions(brokers, 1, replicas);
}

fn reassign_partitions(brokers: &mut Brokers, count: i32, replicas: &[i32]) {
    let partition = |partition_index| ReassignablePartition {
        partition_index,
        replicas: Some(replicas.to_vec()),
        ..Default::default()
    };
    let partitions = (0..count).map(partition).collect();
    let topics = vec![ReassignableTopic { name: Text::from("t"), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000, ..Default::default() };
    let response = brokers.exchange(1, 0, &request);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
}

/// With its own minimum, the leader would accept one in-sync replica while the controller still considers the other
/// complete.
#[test]
fn a_broker_with_its_own_min_isr_loses_no_acknowledged_records() {
    let own = [(2, "min.insync.replicas", "1")];
    let mut brokers = Brokers::start_with(3, 1, 1, &[("min.insync.replicas", "2")], &own);
    create(&mut brokers, &[2, 3]);
    assert_eq!(produce(&mut brokers, 2), ErrorCode::NONE);
    brokers.kill(3);
    brokers.sleep_ms(1000);
    assert_eq!(partition(&mut brokers).isr_nodes, [2]);
    let alone = produce(&mut brokers, 2);
    brokers.kill(2);
    brokers.restart(3, &[0]);
    brokers.sleep_ms(5000);
    // The high watermark advances only once the minimum allows a single replica.
    assert_eq!(set_minimum(&mut brokers, BROKER, "", "1").0, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    let acknowledged = 1 + i64::from(alone.is_ok());
    assert_eq!(count(&mut brokers, 3), Ok(acknowledged));
    assert_eq!(alone, ErrorCode::NOT_ENOUGH_REPLICAS, "the value of the cluster is 2");
}

#[test]
fn min_isr_cannot_be_set_for_a_single_broker() {
    let mut brokers = Brokers::start(3, 1, 1, &[("min.insync.replicas", "2")]);
    create(&mut brokers, &[2, 3]);
    let (code, message) = set_minimum(&mut brokers, BROKER, "2", "1");
    assert_eq!(code, ErrorCode::INVALID_CONFIG);
    assert_eq!(message.as_deref(), Some("With ELR enabled, min.insync.replicas cannot be changed per broker."));
    brokers.kill(3);
    brokers.sleep_ms(1000);
    assert_eq!(produce(&mut brokers, 2), ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(set_minimum(&mut brokers, BROKER, "", "1").0, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    assert_eq!(produce(&mut brokers, 2), ErrorCode::NONE);
    assert_eq!(set_minimum(&mut brokers, TOPIC, "t", "2").0, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    assert_eq!(produce(&mut brokers, 2), ErrorCode::NOT_ENOUGH_REPLICAS);
}

/// A reassignment shrinks three replicas, one of them down, to two: the one that is down and one that is in sync.
#[test]
fn shrinking_the_replica_set_does_not_leave_a_single_copy() {
    let mut brokers = Brokers::start(5, 1, 1, &[]);
    create(&mut brokers, &[3, 4, 5]);
    brokers.kill(5);
    brokers.sleep_ms(1000);
    reassign(&mut brokers, &[3, 5]);
    assert_eq!(partition(&mut brokers).isr_nodes, [3, 4]);
    assert_eq!(produce(&mut brokers, 3), ErrorCode::NONE);
    brokers.kill(3);
    brokers.sleep_ms(1000);
    assert_eq!(count(&mut brokers, 4), Ok(1));
    brokers.restart(5, &[0]);
    brokers.restart(3, &[0]);
    brokers.sleep_ms(10_000);
    let mut done = partition(&mut brokers);
    done.isr_nodes.sort_unstable();
    assert_eq!((done.replica_nodes, done.isr_nodes), (vec![3, 5], vec![3, 5]));
    assert_eq!(count(&mut brokers, done.leader_id), Ok(1));
}

/// A response from the middle of the log arrives after its replica was removed and added again. The second partition is
/// still empty by then, because the leader returns only one batch for the first request of both.
#[test]
fn a_replica_that_is_added_again_ignores_the_response_to_its_earlier_copy() {
    let mut brokers = Brokers::start(3, 1, 1, &[("replica.fetch.max.bytes", "100")]);
    create_partitions(&mut brokers, 2, &[2]);
    for index in [0, 1].repeat(5) {
        assert_eq!(produce_to(&mut brokers, 2, index), ErrorCode::NONE);
    }
    brokers.copy_delay_ms = 4000;
    reassign_partitions(&mut brokers, 2, &[2, 3]);
    brokers.sleep_ms(4000);
    reassign_partitions(&mut brokers, 2, &[2]);
    reassign_partitions(&mut brokers, 2, &[2, 3]);
    brokers.copy_delay_ms = 0;
    brokers.sleep_ms(5000);
    assert_eq!(partition(&mut brokers).isr_nodes, [2, 3]);
    for path in ["t-0/00000000000000000000.log", "t-1/00000000000000000000.log"] {
        let [leaders, copy] = [1, 2].map(|at| brokers.disks[at][0].files().into_iter().find(|(name, _)| name == path));
        assert_eq!(copy.expect("it was copied"), leaders.expect("it was written"));
    }
}
