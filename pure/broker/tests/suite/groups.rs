//! Responses for groups whose coordinator is unavailable, and for disabled group protocols.

use crate::batches::spoil;
use crate::brokers::Brokers;
use log::{Disk, DiskFile, MemoryDisk, Open};
use types::{ErrorCode, Text};
use wire::*;

fn commit(group: &str) -> OffsetCommitRequest {
    let partition = offset_commit_request::OffsetCommitRequestPartition { committed_offset: 42, ..Default::default() };
    let topics = vec![offset_commit_request::OffsetCommitRequestTopic {
        name: Text::from("t"),
        partitions: vec![partition],
        ..Default::default()
    }];
    OffsetCommitRequest { group_id: Text::from(group), generation_id_or_member_epoch: -1, topics, ..Default::default() }
}

fn fetch_one(group: &str) -> OffsetFetchRequest {
    let topic = offset_fetch_request::OffsetFetchRequestTopic {
        name: Text::from("t"),
        partition_indexes: vec![0],
        ..Default::default()
    };
    OffsetFetchRequest { group_id: Text::from(group), topics: Some(vec![topic]), ..Default::default() }
}

fn find(group: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { coordinator_keys: vec![Text::from(group)], ..Default::default() }
}

fn topic(replicas: i16) -> CreateTopicsRequest {
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from("t"),
        num_partitions: 1,
        replication_factor: replicas,
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() }
}

#[test]
fn a_loading_coordinator_returns_load_in_progress_for_its_groups() {
    const LOADS: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
    for shards in [1, 3] {
        let mut world = Brokers::single(MemoryDisk::new(1), shards, &[]);
        let connection = world.connect(1);
        world.exchange(connection, 7, &topic(1));
        world.exchange(connection, 4, &find("g"));
        assert_eq!(world.exchange(connection, 8, &commit("g")).topics[0].partitions[0].error_code, ErrorCode::NONE);
        let mut world = Brokers::begin_single(world.shut_down(), shards, &[]);
        let connections: Vec<_> = (1..=5).map(|number| world.dial(number)).collect();
        let group = || vec![Text::from("g")];
        world.enqueue(connections[0], 4, &ListGroupsRequest::default());
        world.enqueue(connections[1], 5, &DescribeGroupsRequest { groups: group(), ..Default::default() });
        world.enqueue(connections[2], 2, &DeleteGroupsRequest { groups_names: group(), ..Default::default() });
        world.enqueue(connections[3], 1, &fetch_one("g"));
        world.enqueue(connections[4], 5, &fetch_one("g"));
        world.settle();
        let listed = world.take::<ListGroupsRequest>(connections[0], 4);
        assert_eq!((listed.error_code, listed.groups.len()), (LOADS, 0), "{shards} shards");
        assert_eq!(world.take::<DescribeGroupsRequest>(connections[1], 5).groups[0].error_code, LOADS);
        assert_eq!(world.take::<DeleteGroupsRequest>(connections[2], 2).results[0].error_code, LOADS);
        // Version 1 has only per-partition errors.
        let oldest = world.take::<OffsetFetchRequest>(connections[3], 1);
        assert_eq!(oldest.topics[0].partitions[0].error_code, LOADS);
        assert_eq!(world.take::<OffsetFetchRequest>(connections[4], 5).error_code, LOADS);
        let listed = world.exchange(connections[0], 4, &ListGroupsRequest::default());
        assert_eq!((listed.error_code, listed.groups.len()), (ErrorCode::NONE, 1));
    }
}

#[test]
fn a_coordinator_without_its_log_does_not_return_empty_offsets() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    let groups: Vec<String> = (0..8).map(|number| format!("g{number}")).collect();
    assert_eq!(brokers.exchange(1, 7, &topic(1)).topics[0].error_code, ErrorCode::NONE);
    brokers.exchange(1, 4, &find("g0"));
    brokers.sleep_ms(1000);
    for group in &groups {
        assert_eq!(brokers.exchange(1, 8, &commit(group)).topics[0].partitions[0].error_code, ErrorCode::NONE);
    }
    brokers.restart(1, &[0]);
    let (mut found, mut refused) = (0, 0);
    for _ in 0..50 {
        for group in &groups {
            let fetched = brokers.exchange(1, 5, &fetch_one(group));
            match fetched.error_code {
                ErrorCode::NONE => {
                    found += 1;
                    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 42, "{group}");
                }
                _ => refused += 1,
            }
        }
    }
    assert!(found > 0 && refused > 0, "{found} found, {refused} refused");
}

/// The other broker's partitions come later in the list, and their harmless NOT_COORDINATOR must not hide this error.
#[test]
fn list_groups_fails_rather_than_omit_unreadable_groups() {
    let mut brokers = Brokers::start(2, 1, 1, &[("offsets.topic.replication.factor", "1")]);
    assert_eq!(brokers.exchange(1, 7, &topic(1)).topics[0].error_code, ErrorCode::NONE);
    brokers.exchange(1, 4, &find("g0"));
    brokers.sleep_ms(1000);
    let mut names = (0..100).map(|number| format!("g{number}"));
    let group = names.find(|name| brokers.exchange(1, 4, &find(name)).coordinators[0].node_id == 2);
    let group = group.expect("one of so many groups is the second broker's");
    assert_eq!(brokers.exchange(2, 8, &commit(&group)).topics[0].partitions[0].error_code, ErrorCode::NONE);
    assert_eq!(brokers.exchange(2, 4, &ListGroupsRequest::default()).groups.len(), 1);
    brokers.kill(2);
    let disk = &brokers.disks[1][0];
    let has_records = |path: &String| {
        let file = disk.open(path, Open::Read);
        file.is_ok_and(|file| file.length().is_ok_and(|length| length > 0))
    };
    let mut logs = (0..50).map(|partition| format!("__consumer_offsets-{partition}/00000000000000000000.log"));
    spoil(disk, &logs.find(has_records).expect("the group is stored"));
    brokers.restart(2, &[0]);
    brokers.sleep_ms(5000);
    let listed = brokers.exchange(2, 4, &ListGroupsRequest::default());
    assert_eq!((listed.error_code, listed.groups.len()), (ErrorCode::COORDINATOR_NOT_AVAILABLE, 0));
}

#[test]
fn group_requests_fail_if_their_records_are_not_committed_in_time() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    assert_eq!(brokers.exchange(1, 7, &topic(3)).topics[0].error_code, ErrorCode::NONE);
    brokers.exchange(1, 4, &find("g"));
    brokers.sleep_ms(1000);
    let coordinator = brokers.exchange(1, 4, &find("g")).coordinators[0].node_id;
    assert_eq!(brokers.exchange(coordinator, 8, &commit("g")).topics[0].partitions[0].error_code, ErrorCode::NONE);
    let names = (0..100).map(|number| format!("new{number}"));
    let mut beside = names.filter(|name| brokers.exchange(1, 4, &find(name)).coordinators[0].node_id == coordinator);
    let new = beside.next().expect("one of so many groups has the same coordinator");
    // Without a quorum majority the ISR cannot shrink, so nothing more is committed.
    (1..=3).filter(|node| *node != coordinator).for_each(|node| brokers.kill(node));
    let begun = brokers.now.at;
    let refused = brokers.exchange(coordinator, 8, &commit("g")).topics[0].partitions[0].error_code;
    let took_ms = brokers.now.at.ms_since(begun);
    assert_eq!(refused, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    assert!((5000..5100).contains(&took_ms), "{took_ms} ms");
    let join = JoinGroupRequest {
        group_id: Text::from(new.as_str()),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: Text::from("consumer"),
        protocols: vec![join_group_request::JoinGroupRequestProtocol {
            name: Text::from("range"),
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(brokers.exchange(coordinator, 5, &join).error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let delete = DeleteGroupsRequest { groups_names: vec![Text::from("g")], ..Default::default() };
    assert_eq!(brokers.exchange(coordinator, 2, &delete).results[0].error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
}

#[test]
fn disabled_protocols_and_unknown_apis_are_rejected() {
    let mut world = Brokers::single(
        MemoryDisk::new(1),
        1,
        &[("vltava.initial.features", "group.version=0,share.version=0,streams.version=0")],
    );
    let connection = world.connect(1);
    world.exchange(connection, 7, &topic(1));
    let consumer = world.exchange(connection, 1, &ConsumerGroupHeartbeatRequest::default()).error_code;
    let share = world.exchange(connection, 1, &ShareGroupHeartbeatRequest::default()).error_code;
    let streams = world.exchange(connection, 0, &StreamsGroupHeartbeatRequest::default()).error_code;
    assert_eq!([consumer, share, streams], [ErrorCode::UNSUPPORTED_VERSION; 3]);
    world.send_raw(connection, &[0, 250, 0, 1, 0, 0, 0, 5, 0, 2, b'm', b'e', 0]);
    assert!(world.closed[0].as_deref().is_some_and(|reason| reason.contains("\"me\"")), "{:?}", world.closed);
}
