//! Requests with duplicate, missing or ambiguous identifiers get the same responses as from Apache Kafka 4.3.1.

use crate::brokers::Brokers;
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp, Uuid};
use wire::*;

const TOPIC_OPERATIONS: i32 = 3576;

fn start() -> Brokers {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, &[]);
    let topic = create_topics_request::CreatableTopic {
        name: Text::from("t"),
        num_partitions: 2,
        replication_factor: 1,
        ..Default::default()
    };
    let connection = world.connect(1);
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(world.exchange(connection, 7, &request).topics[0].error_code, ErrorCode::NONE);
    world
}

#[test]
fn authorized_operations_are_returned_for_unknown_topics_too() {
    let mut world = start();
    let connection = world.connect(1);
    let named =
        |name: &str| metadata_request::MetadataRequestTopic { name: Some(Text::from(name)), ..Default::default() };
    let unknown = metadata_request::MetadataRequestTopic { topic_id: Uuid([7; 16]), name: None, ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![named("t"), named("none"), unknown]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let response = world.exchange(connection, 12, &request);
    let operations: Vec<i32> = response.topics.iter().map(|topic| topic.topic_authorized_operations).collect();
    assert_eq!(operations, [TOPIC_OPERATIONS, TOPIC_OPERATIONS, i32::MIN]);

    let topic =
        |name: &str| describe_topic_partitions_request::TopicRequest { name: Text::from(name), ..Default::default() };
    let mut request = DescribeTopicPartitionsRequest {
        topics: vec![topic("none")],
        response_partition_limit: 10,
        ..Default::default()
    };
    assert_eq!(world.exchange(connection, 0, &request).topics[0].topic_authorized_operations, TOPIC_OPERATIONS);
    let cursor = describe_topic_partitions_request::Cursor { topic_name: Text::from("a"), ..Default::default() };
    request.cursor = Some(cursor);
    assert_eq!(
        world.exchange(connection, 0, &request).topics[0].error_code,
        ErrorCode::INVALID_REQUEST,
        "not in the list"
    );
}

#[test]
fn list_offsets_rejects_a_duplicate_partition() {
    let mut world = start();
    let connection = world.connect(1);
    let partition = |partition_index, timestamp| list_offsets_request::ListOffsetsPartition {
        partition_index,
        timestamp,
        ..Default::default()
    };
    let partitions = vec![partition(0, -1), partition(1, -1), partition(0, -2), partition(9, -7)];
    let topic = list_offsets_request::ListOffsetsTopic { name: Text::from("t"), partitions, ..Default::default() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = world.exchange(connection, 7, &request);
    let codes: Vec<_> = response.topics[0].partitions.iter().map(|one| (one.partition_index, one.error_code)).collect();
    let expected = [(0, ErrorCode::INVALID_REQUEST), (1, ErrorCode::NONE), (9, ErrorCode::UNSUPPORTED_VERSION)];
    assert_eq!(codes, expected);
}

#[test]
fn delete_topics_rejects_a_duplicate_topic() {
    let mut world = start();
    let connection = world.connect(1);
    let topic = |name: Option<&str>, id: u8| delete_topics_request::DeleteTopicState {
        name: name.map(Text::from),
        topic_id: Uuid([id; 16]),
        ..Default::default()
    };
    let codes = |world: &mut Brokers, topics| {
        let request = DeleteTopicsRequest { topics, timeout_ms: 1000, ..Default::default() };
        let response = world.exchange(connection, 6, &request);
        response.responses.iter().map(|one| one.error_code).collect::<Vec<_>>()
    };
    let (invalid, both) = (ErrorCode::INVALID_REQUEST, topic(Some("t"), 7));
    assert_eq!(codes(&mut world, vec![topic(Some("t"), 0), topic(Some("t"), 0)]), [invalid]);
    assert_eq!(codes(&mut world, vec![topic(None, 7), topic(None, 7)]), [invalid]);
    assert_eq!(codes(&mut world, vec![both.clone(), both]), [invalid, invalid]);
    assert_eq!(codes(&mut world, vec![topic(None, 7)]), [ErrorCode::UNKNOWN_TOPIC_ID]);
    assert_eq!(codes(&mut world, vec![topic(Some("t"), 0)]), [ErrorCode::NONE]);
}

#[test]
fn unknown_election_types_and_quorums_are_rejected_per_partition() {
    let mut world = start();
    let connection = world.connect(1);
    let partitions =
        elect_leaders_request::TopicPartitions { topic: Text::from("t"), partitions: vec![0, 1], ..Default::default() };
    let request =
        ElectLeadersRequest { election_type: 2, topic_partitions: Some(vec![partitions]), ..Default::default() };
    let response = world.exchange(connection, 2, &request);
    assert_eq!(response.error_code, ErrorCode::INVALID_REQUEST);
    assert_eq!(response.replica_election_results[0].partition_result[1].error_code, ErrorCode::INVALID_REQUEST);

    let response = world.exchange(connection, 2, &DescribeQuorumRequest::default());
    assert_eq!((response.error_code, response.topics.len()), (ErrorCode::NONE, 0));
}

#[test]
fn one_transactional_batch_without_a_transactional_id_fails_the_whole_request() {
    let mut world = start();
    let connection = world.connect(1);
    let data = |index, transactional| {
        let mut builder = Builder::new(Template { transactional, ..Template::default() });
        builder.append(Timestamp(1_700_000_000_000), None, Some(b"v"), &[]);
        produce_request::PartitionProduceData {
            index,
            records: Some(Records::Bytes(builder.finish())),
            ..Default::default()
        }
    };
    let mut send = |acks, partition_data| {
        let name = Text::from("t");
        let topic_data = vec![produce_request::TopicProduceData { name, partition_data, ..Default::default() }];
        let request = ProduceRequest { acks, timeout_ms: 1000, topic_data, ..Default::default() };
        let response = world.exchange(connection, 12, &request);
        response.responses[0].partition_responses.iter().map(|one| one.error_code).collect::<Vec<_>>()
    };
    let refused = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    assert_eq!(send(1, vec![data(0, false), data(1, true)]), [refused, refused]);
    // An unknown partition takes precedence over invalid acks.
    let codes = [ErrorCode::INVALID_REQUIRED_ACKS, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION];
    assert_eq!(send(2, vec![data(0, false), data(9, false)]), codes);
}
