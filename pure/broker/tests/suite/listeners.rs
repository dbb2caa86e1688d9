//! With several listeners, a client gets the endpoints of the one that it connected to.

use crate::brokers::Brokers;
use types::{ErrorCode, Text};
use wire::metadata_request::MetadataRequestTopic;
use wire::*;

/// The usual container setup: one internal listener, and one for the host, which the third broker lacks.
fn start() -> Brokers {
    let common = [("inter.broker.listener.name", "INSIDE"), ("default.replication.factor", "3")];
    let own = [
        (1, "listeners", "OUTSIDE://0.0.0.0:19001,INSIDE://0.0.0.0:9001"),
        (1, "advertised.listeners", "INSIDE://one:9001,OUTSIDE://localhost:19001"),
        (2, "listeners", "OUTSIDE://0.0.0.0:19002,INSIDE://0.0.0.0:9002"),
        (2, "advertised.listeners", "INSIDE://two:9002,OUTSIDE://localhost:19002"),
        (3, "listeners", "INSIDE://0.0.0.0:9003"),
        (3, "advertised.listeners", "INSIDE://three:9003"),
    ];
    Brokers::start_with(3, 1, 1, &common, &own)
}

const INSIDE: u16 = 9001;
const OUTSIDE: u16 = 19001;

fn metadata(brokers: &mut Brokers, port: u16, version: i16) -> MetadataResponse {
    let topic = MetadataRequestTopic { name: Some(Text::from("t")), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
    brokers.exchange_at(1, port, version, &request)
}

fn create(brokers: &mut Brokers) {
    let assignment = |partition_index| create_topics_request::CreatableReplicaAssignment {
        partition_index,
        broker_ids: vec![partition_index + 1],
        ..Default::default()
    };
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from("t"),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..3).map(assignment).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange_at(1, INSIDE, 7, &request).topics[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
}

#[test]
fn each_client_gets_the_addresses_of_its_own_listener() {
    let mut brokers = start();
    create(&mut brokers);
    let addresses = |response: &MetadataResponse| {
        response.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect::<Vec<_>>()
    };
    let inside = metadata(&mut brokers, INSIDE, 12);
    assert_eq!(addresses(&inside), ["one:9001", "two:9002", "three:9003"]);
    assert!(inside.topics[0].partitions.iter().all(|partition| partition.error_code.is_ok()));
    let outside = metadata(&mut brokers, OUTSIDE, 12);
    assert_eq!(addresses(&outside), ["localhost:19001", "localhost:19002"]);
    // The third broker's partition is unreachable from outside, and the error says why.
    let third = |response: &MetadataResponse| {
        let partition = response.topics[0].partitions.iter().find(|partition| partition.partition_index == 2);
        let partition = partition.expect("it exists");
        (partition.error_code, partition.leader_id, partition.offline_replicas.clone())
    };
    assert_eq!(third(&outside), (ErrorCode::LISTENER_NOT_FOUND, -1, vec![3]));
    assert_eq!(third(&metadata(&mut brokers, OUTSIDE, 5)).0, ErrorCode::LEADER_NOT_AVAILABLE);
    let cluster = brokers.exchange_at(2, 19002, 0, &DescribeClusterRequest::default());
    let told: Vec<_> = cluster.brokers.iter().map(|broker| (broker.host.to_string(), broker.port)).collect();
    assert_eq!(told, [("localhost".to_owned(), 19001), ("localhost".to_owned(), 19002)]);
}

/// Clients look up the controller among the listed brokers, and librdkafka waits forever if it is missing.
#[test]
fn the_controller_id_is_one_of_the_listed_brokers() {
    let common = [("inter.broker.listener.name", "INSIDE")];
    let own = [
        (1, "listeners", "INSIDE://0.0.0.0:9001"),
        (2, "listeners", "OUTSIDE://0.0.0.0:19002,INSIDE://0.0.0.0:9002"),
        (3, "listeners", "OUTSIDE://0.0.0.0:19003,INSIDE://0.0.0.0:9003"),
    ];
    let mut brokers = Brokers::start_with(3, 1, 1, &common, &own);
    for (node, port, controller, told) in
        [(2, 9002, 1, vec![1, 2, 3]), (2, 19002, 2, vec![2, 3]), (3, 19003, 3, vec![2, 3])]
    {
        let response = brokers.exchange_at(node, port, 12, &MetadataRequest::default());
        assert_eq!(response.brokers.iter().map(|broker| broker.node_id).collect::<Vec<_>>(), told);
        assert_eq!(response.controller_id, controller, "at {port}");
        let cluster = brokers.exchange_at(node, port, 0, &DescribeClusterRequest::default());
        assert_eq!(cluster.controller_id, controller, "at {port}");
    }
}

#[test]
fn find_coordinator_returns_the_endpoint_of_the_clients_listener() {
    let mut brokers = start();
    let mut find = |group: &str, port| {
        let coordinator_keys = vec![Text::from(group)];
        let request = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
        let response = brokers.exchange_at(1, port, 4, &request).coordinators.remove(0);
        brokers.sleep_ms(1000);
        (response.error_code, response.node_id, format!("{}:{}", response.host, response.port))
    };
    find("any", INSIDE);
    let mut seen = std::collections::BTreeSet::new();
    for group in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"] {
        let (code, node, inside) = find(group, INSIDE);
        let known = [(1, "one:9001"), (2, "two:9002"), (3, "three:9003")];
        assert_eq!(code, ErrorCode::NONE);
        assert!(known.contains(&(node, inside.as_str())), "{node} at {inside}");
        let outside = find(group, OUTSIDE);
        match node {
            3 => assert_eq!(outside.0, ErrorCode::COORDINATOR_NOT_AVAILABLE),
            _ => assert_eq!(outside, (ErrorCode::NONE, node, format!("localhost:{}", 19000 + node))),
        }
        seen.insert(node);
    }
    assert_eq!(seen.len(), 3, "the requested groups cover all brokers");
}
