//! Group and transaction coordinators while they load and change leaders.

use crate::brokers::Brokers;
use log::Disk;
use types::{ErrorCode, Text};
use wire::*;

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const TOPIC: Text = Text::from_static("t");
/// The group id and the transactional id.
const ID: Text = Text::from_static("id");
const LOADING: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;

/// Two brokers. The first leads `TOPIC` and hosts both coordinators.
fn cluster() -> Brokers {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500"),
        ("offsets.commit.timeout.ms", "500"),
    ];
    let mut brokers = Brokers::start(2, 1, 1, &settings);
    let topic = create_topics_request::CreatableTopic {
        name: TOPIC,
        num_partitions: 1,
        replication_factor: 2,
        ..Default::default()
    };
    brokers.exchange(1, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    for key_type in [0, 1] {
        brokers.exchange(1, 3, &FindCoordinatorRequest { key: ID, key_type, ..Default::default() });
    }
    brokers.sleep_ms(1000);
    for topic in [&TOPIC, OFFSETS, TRANSACTIONS] {
        assign(&mut brokers, topic, &[1, 2]);
    }
    brokers
}

/// Reassigns partition 0 and elects its first replica. Returns the leader epoch.
fn assign(brokers: &mut Brokers, topic: &str, replicas: &[i32]) -> i32 {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    brokers.exchange(1, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    brokers.sleep_ms(1000);
    brokers.exchange(1, 2, &ElectLeadersRequest { topic_partitions: None, ..Default::default() });
    brokers.sleep_ms(1000);
    let topics = brokers.exchange(1, 12, &MetadataRequest { topics: None, ..Default::default() }).topics;
    let found = topics.iter().find(|known| known.name.as_deref() == Some(topic)).expect("the topic exists");
    assert_eq!(found.partitions[0].leader_id, replicas[0]);
    found.partitions[0].leader_epoch
}

fn commit(brokers: &mut Brokers, node: i32, group: &str, metadata: &str) -> ErrorCode {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let committed_metadata = Some(metadata.into());
    let partitions =
        vec![OffsetCommitRequestPartition { committed_offset: 42, committed_metadata, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: TOPIC, partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    brokers.exchange(node, 8, &request).topics[0].partitions[0].error_code
}

fn init() -> InitProducerIdRequest {
    InitProducerIdRequest { transactional_id: Some(ID), transaction_timeout_ms: 5000, ..Default::default() }
}

fn add_partition(brokers: &mut Brokers, node: i32, (id, epoch): (i64, i16)) -> ErrorCode {
    let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: TOPIC,
        partitions: vec![0],
        ..Default::default()
    };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: ID,
        v3_and_below_producer_id: id,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let response = brokers.exchange(node, 3, &request);
    ErrorCode(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
}

/// Returns the producer id and epoch.
fn begin_transaction(brokers: &mut Brokers) -> (i64, i16) {
    let response = brokers.exchange(1, 4, &init());
    let producer = (response.producer_id, response.producer_epoch);
    assert_eq!(add_partition(brokers, 1, producer), ErrorCode::NONE);
    producer
}

fn end((producer_id, producer_epoch): (i64, i16), committed: bool) -> EndTxnRequest {
    EndTxnRequest { transactional_id: ID, producer_id, producer_epoch, committed, ..Default::default() }
}

/// Both coordinators have moved to the second broker, which is still reading their logs.
fn loading_cluster() -> Brokers {
    let mut brokers = cluster();
    assert_eq!(commit(&mut brokers, 1, &ID, ""), ErrorCode::NONE);
    begin_transaction(&mut brokers);
    brokers.slow_reader = Some(2);
    assign(&mut brokers, OFFSETS, &[2, 1]);
    assign(&mut brokers, TRANSACTIONS, &[2, 1]);
    brokers
}

#[test]
fn heartbeats_succeed_while_the_coordinator_loads() {
    let mut brokers = loading_cluster();
    let heartbeat = HeartbeatRequest { group_id: ID, member_id: "unknown".into(), ..Default::default() };
    assert_eq!(brokers.exchange(2, 4, &heartbeat).error_code, ErrorCode::NONE);
    assert_eq!(brokers.exchange(2, 4, &HeartbeatRequest::default()).error_code, ErrorCode::INVALID_GROUP_ID);
    assert_eq!(brokers.exchange(1, 4, &heartbeat).error_code, ErrorCode::NOT_COORDINATOR);
    while brokers.finish_read() {}
    assert_eq!(brokers.exchange(2, 4, &heartbeat).error_code, ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn sync_group_restarts_the_rebalance_while_the_coordinator_loads() {
    let response = loading_cluster().exchange(2, 3, &SyncGroupRequest { group_id: ID, ..Default::default() });
    assert_eq!(response.error_code, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn old_txn_offset_commits_get_an_error_they_retry_while_the_coordinator_loads() {
    let mut brokers = loading_cluster();
    let partitions = vec![Default::default()];
    let topics =
        vec![txn_offset_commit_request::TxnOffsetCommitRequestTopic { name: TOPIC, partitions, ..Default::default() }];
    let request = TxnOffsetCommitRequest { transactional_id: ID, group_id: ID, topics, ..Default::default() };
    let errors = [1, 2].map(|version| brokers.exchange(2, version, &request).topics[0].partitions[0].error_code);
    assert_eq!(errors, [ErrorCode::COORDINATOR_NOT_AVAILABLE, LOADING]);
}

/// `groups.rs` covers ListGroups, DescribeGroups, DeleteGroups and OffsetFetch.
#[test]
fn other_requests_report_that_the_coordinator_loads() {
    let mut brokers = loading_cluster();
    let join = JoinGroupRequest { group_id: ID, session_timeout_ms: 10_000, ..Default::default() };
    let describe = DescribeTransactionsRequest { transactional_ids: vec![ID], ..Default::default() };
    let add_offsets = AddOffsetsToTxnRequest { transactional_id: ID, group_id: ID, ..Default::default() };
    let errors = [
        brokers.exchange(2, 5, &join).error_code,
        brokers.exchange(2, 2, &LeaveGroupRequest { group_id: ID, ..Default::default() }).error_code,
        commit(&mut brokers, 2, &ID, ""),
        brokers.exchange(2, 0, &OffsetDeleteRequest { group_id: ID, ..Default::default() }).error_code,
        brokers.exchange(2, 4, &init()).error_code,
        add_partition(&mut brokers, 2, (0, 0)),
        brokers.exchange(2, 3, &add_offsets).error_code,
        brokers.exchange(2, 5, &end((0, 0), true)).error_code,
        brokers.exchange(2, 0, &describe).transaction_states[0].error_code,
        brokers.exchange(2, 0, &ListTransactionsRequest::default()).error_code,
    ];
    assert_eq!(errors, [LOADING; 10]);
}

#[test]
fn an_offset_fetch_that_times_out_gets_not_coordinator() {
    let mut brokers = cluster();
    brokers.hold(2, 3000);
    assert_eq!(commit(&mut brokers, 1, &ID, ""), ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let fetch = OffsetFetchRequest { group_id: ID, topics: None, ..Default::default() };
    assert_eq!(brokers.exchange(1, 7, &fetch).error_code, ErrorCode::NOT_COORDINATOR);
}

#[test]
fn a_read_from_an_earlier_leadership_does_not_skip_records() {
    // More than the 4 MiB of one read.
    const GROUPS: usize = 1100;
    let mut brokers = cluster();
    let metadata = "m".repeat(4000);
    for number in 0..GROUPS {
        assert_eq!(commit(&mut brokers, 1, &format!("group-{number}"), &metadata), ErrorCode::NONE);
    }
    brokers.slow_reader = Some(2);
    assign(&mut brokers, OFFSETS, &[2, 1]);
    assert!(brokers.finish_read());
    assert_eq!(brokers.exchange(2, 4, &ListGroupsRequest::default()).error_code, LOADING);
    assign(&mut brokers, OFFSETS, &[1, 2]);
    assign(&mut brokers, OFFSETS, &[2, 1]);
    while brokers.finish_read() {}
    let listed = brokers.exchange(2, 4, &ListGroupsRequest::default());
    assert_eq!((listed.error_code, listed.groups.len()), (ErrorCode::NONE, GROUPS));
}

#[test]
fn a_log_that_ends_in_a_compacted_gap_loads() {
    let mut brokers = cluster();
    assign(&mut brokers, OFFSETS, &[2]);
    assert_eq!(commit(&mut brokers, 2, &ID, ""), ErrorCode::NONE);
    brokers.stop(2);
    // As Kafka leaves it after a clean shutdown.
    let disk = &brokers.disks[1][0];
    disk.write_small(&format!("{OFFSETS}-0/{:020}.log", 10), b"", true).expect("the disk has space");
    disk.write_small(".kafka_cleanshutdown", br#"{"version":0,"brokerEpoch":1}"#, true).expect("the disk has space");
    brokers.restart(2, &[0]);
    brokers.sleep_ms(5000);
    let listed = brokers.exchange(2, 4, &ListGroupsRequest::default());
    assert_eq!((listed.error_code, listed.groups.len()), (ErrorCode::NONE, 1));
}

#[test]
fn markers_carry_the_current_leader_epoch() {
    let mut brokers = cluster();
    let loaded_in = assign(&mut brokers, TRANSACTIONS, &[1, 2]);
    let current = assign(&mut brokers, TRANSACTIONS, &[1]);
    assert!(current > loaded_in, "removing a replica bumps the epoch and keeps the leader");
    let producer = begin_transaction(&mut brokers);
    assert_eq!(brokers.exchange(1, 5, &end(producer, true)).error_code, ErrorCode::NONE);
    brokers.sleep_ms(100);
    let topic =
        describe_producers_request::TopicRequest { name: TOPIC, partition_indexes: vec![0], ..Default::default() };
    let described = brokers.exchange(1, 0, &DescribeProducersRequest { topics: vec![topic], ..Default::default() });
    assert_eq!(described.topics[0].partitions[0].active_producers[0].coordinator_epoch, current);
}

#[test]
fn a_producer_aborts_its_timed_out_transaction_and_continues() {
    let mut brokers = cluster();
    let (id, epoch) = begin_transaction(&mut brokers);
    brokers.sleep_ms(6000);
    let aborted = brokers.exchange(1, 5, &end((id, epoch), false));
    assert_eq!((aborted.error_code, aborted.producer_id, aborted.producer_epoch), (ErrorCode::NONE, id, epoch + 1));
    assert_eq!(add_partition(&mut brokers, 1, (id, epoch + 1)), ErrorCode::NONE);
    assert_eq!(brokers.exchange(1, 5, &end((id, epoch + 1), true)).error_code, ErrorCode::NONE);
}

fn delete_id(brokers: &mut Brokers, node: i32, idle_ms: i64) -> ErrorCode {
    let request = DeleteTransactionalIdsRequest { transactional_ids: vec![ID], idle_ms, ..Default::default() };
    brokers.exchange(node, 0, &request).results[0].error_code
}

/// `None` if the node did not search the only partition.
fn find_ids(brokers: &mut Brokers, node: i32) -> Option<Vec<Text>> {
    let mut response = brokers.exchange(node, 0, &FindTransactionalIdsRequest::default());
    assert_eq!(response.partition_count, 1);
    response.partitions.pop().map(|partition| partition.transactional_ids)
}

#[test]
fn a_transactional_id_is_deleted_only_when_idle_and_stays_deleted() {
    let mut brokers = cluster();
    let producer = begin_transaction(&mut brokers);
    assert_eq!(delete_id(&mut brokers, 1, 0), ErrorCode::INVALID_TXN_STATE);
    brokers.sleep_ms(3000);
    assert_eq!(brokers.exchange(1, 3, &end(producer, true)).error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    assert_eq!(delete_id(&mut brokers, 1, 2000), ErrorCode::POLICY_VIOLATION);
    assert_eq!(find_ids(&mut brokers, 1), Some(vec![ID]));
    brokers.sleep_ms(2000);
    assert_eq!(delete_id(&mut brokers, 1, 2000), ErrorCode::NONE);
    assign(&mut brokers, TRANSACTIONS, &[2, 1]);
    assert_eq!(delete_id(&mut brokers, 2, 0), ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
    assert_eq!(add_partition(&mut brokers, 2, producer), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    let again = brokers.exchange(2, 4, &init());
    assert_eq!((again.error_code, again.producer_epoch), (ErrorCode::NONE, 0));
    assert_ne!(again.producer_id, producer.0);
}

#[test]
fn a_transactional_id_is_kept_until_its_markers_are_written() {
    let mut brokers = cluster();
    assign(&mut brokers, TRANSACTIONS, &[1]);
    let producer = begin_transaction(&mut brokers);
    brokers.hold(2, 3000);
    assert_eq!(brokers.exchange(1, 3, &end(producer, true)).error_code, ErrorCode::NONE);
    assert_eq!(delete_id(&mut brokers, 1, 0), ErrorCode::INVALID_TXN_STATE);
    brokers.sleep_ms(5000);
    assert_eq!(delete_id(&mut brokers, 1, 0), ErrorCode::NONE);
}

#[test]
fn a_transactional_id_is_not_reported_gone_without_a_committed_tombstone() {
    let mut brokers = loading_cluster();
    assert_eq!([1, 2].map(|node| delete_id(&mut brokers, node, 0)), [ErrorCode::NOT_COORDINATOR, LOADING]);
    assert_eq!([1, 2].map(|node| find_ids(&mut brokers, node)), [None, None]);

    let mut brokers = cluster();
    brokers.exchange(1, 4, &init());
    brokers.hold(2, 3000);
    assert_eq!(delete_id(&mut brokers, 1, 0), ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert_eq!(find_ids(&mut brokers, 1), None);
}

#[test]
fn invalid_deletions_of_transactional_ids_are_refused() {
    let mut brokers = cluster();
    for (transactional_ids, idle_ms) in [(vec![ID], -1), (vec![ID; 1001], 0)] {
        let request = DeleteTransactionalIdsRequest { transactional_ids, idle_ms, ..Default::default() };
        assert_eq!(brokers.exchange(1, 0, &request).error_code, ErrorCode::INVALID_REQUEST);
    }
}
