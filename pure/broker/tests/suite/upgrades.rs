//! Clusters with nodes of different releases, and internal topics.

use crate::brokers::Brokers;
use crate::requests::{create, produce};
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use wire::update_features_request::FeatureUpdateKey;
use wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::*;

const NAME: Text = Text::from_static("t");

/// Sends every request that can put transactional data in a log, including those that need no coordinator.
fn transactional_writes(world: &mut Brokers, connection: broker::ConnId) -> [ErrorCode; 5] {
    let find = FindCoordinatorRequest { key_type: 1, key: NAME, ..Default::default() };
    let init =
        InitProducerIdRequest { transactional_id: Some(NAME), transaction_timeout_ms: 1000, ..Default::default() };
    let mut batch = Builder::new(Template {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
        ..Template::default()
    });
    batch.append(Timestamp(1_700_000_000_000), None, Some(b"x"), &[]);
    let write = ProduceRequest { transactional_id: Some(NAME), ..produce("t", 0, -1, batch.finish()) };
    let topics =
        vec![TxnOffsetCommitRequestTopic { name: NAME, partitions: vec![Default::default()], ..Default::default() }];
    let commit = TxnOffsetCommitRequest { transactional_id: NAME, group_id: NAME, topics, ..Default::default() };
    let topics = vec![WritableTxnMarkerTopic { name: NAME, partition_indexes: vec![0], ..Default::default() }];
    let markers = vec![WritableTxnMarker { producer_id: 7, topics, ..Default::default() }];
    let mark = WriteTxnMarkersRequest { markers, ..Default::default() };
    [
        world.exchange(connection, 3, &find).error_code,
        world.exchange(connection, 4, &init).error_code,
        world.exchange(connection, 9, &write).responses[0].partition_responses[0].error_code,
        world.exchange(connection, 3, &commit).topics[0].partitions[0].error_code,
        world.exchange(connection, 1, &mark).markers[0].topics[0].partitions[0].error_code,
    ]
}

#[test]
fn no_transactional_data_is_written_before_finalizing() {
    let disk = Brokers::single(MemoryDisk::new(1), 2, &[("vltava.version.max", "1")]).shut_down();
    let settings =
        [("transaction.partition.verification.enable", "false"), ("transaction.state.log.num.partitions", "1")];
    let mut world = Brokers::single(disk, 2, &settings);
    create(&mut world, "t", 1);
    let connection = world.connect(1);
    assert_eq!(transactional_writes(&mut world, connection), [ErrorCode::UNSUPPORTED_VERSION; 5]);

    let update = FeatureUpdateKey { feature: Text::from("vltava.version"), max_version_level: 3, ..Default::default() };
    let finalize = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    assert_eq!(world.exchange(connection, 2, &finalize).error_code, ErrorCode::NONE);
    assert!(!transactional_writes(&mut world, connection).contains(&ErrorCode::UNSUPPORTED_VERSION));
}

/// Whether each of the consumer, share and streams protocols is enabled.
fn group_protocols(world: &mut Brokers, connection: broker::ConnId) -> [bool; 3] {
    let consumer = ConsumerGroupHeartbeatRequest { group_id: NAME, ..Default::default() };
    let share = ShareGroupHeartbeatRequest { group_id: NAME, ..Default::default() };
    let streams = StreamsGroupHeartbeatRequest { group_id: NAME, ..Default::default() };
    let errors = [
        world.exchange(connection, 1, &consumer).error_code,
        world.exchange(connection, 1, &share).error_code,
        world.exchange(connection, 0, &streams).error_code,
    ];
    errors.map(|error| error != ErrorCode::UNSUPPORTED_VERSION)
}

fn set_feature(world: &mut Brokers, connection: broker::ConnId, feature: &str, level: i16) -> ErrorCode {
    let upgrade_type = if level == 0 { 2 } else { 1 };
    let update =
        FeatureUpdateKey { feature: Text::from(feature), max_version_level: level, upgrade_type, ..Default::default() };
    world
        .exchange(connection, 2, &UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() })
        .error_code
}

#[test]
fn the_new_group_protocols_wait_for_finalization_and_can_be_disabled() {
    let disk = Brokers::single(MemoryDisk::new(1), 2, &[("vltava.version.max", "2")]).shut_down();
    let mut world = Brokers::single(disk, 2, &[]);
    let connection = world.connect(1);
    assert_eq!(group_protocols(&mut world, connection), [false; 3]);
    for (feature, level) in
        [("group.version", 1), ("share.version", 1), ("streams.version", 1), ("metadata.version", 31)]
    {
        assert_eq!(set_feature(&mut world, connection, feature, level), ErrorCode::UNSUPPORTED_VERSION, "{feature}");
    }

    assert_eq!(set_feature(&mut world, connection, "vltava.version", 3), ErrorCode::NONE);
    assert_eq!(group_protocols(&mut world, connection), [true; 3]);
    assert_eq!(set_feature(&mut world, connection, "share.version", 0), ErrorCode::NONE);
    assert_eq!(group_protocols(&mut world, connection), [true, false, true]);
}

#[test]
#[should_panic(expected = "supports vltava.version 2 at most, but the cluster is finalized at")]
fn a_node_below_the_finalized_level_does_not_start() {
    let disk = Brokers::single(MemoryDisk::new(1), 1, &[]).shut_down();
    Brokers::single(disk, 1, &[("vltava.version.max", "2")]);
}

#[test]
fn health_warns_of_an_upgrade_that_leaves_protections_off() {
    for (level, is_overdue) in [("3", true), ("6", false)] {
        let disk = Brokers::single(MemoryDisk::new(1), 2, &[("vltava.version.max", level)]).shut_down();
        let mut world = Brokers::single(disk, 2, &[]);
        let warns = |world: &mut Brokers| world.health_issues(1).iter().any(|it| it.kind == "unfinalized_upgrade");
        assert!(!warns(&mut world));
        world.sleep_ms(11 * 60_000);
        assert_eq!(warns(&mut world), is_overdue, "level {level}");
        let connection = world.connect(1);
        assert_eq!(set_feature(&mut world, connection, "vltava.version", metadata::upgrade::LATEST), ErrorCode::NONE);
        assert!(!warns(&mut world));
    }
}

const LEVEL_4: (&str, &str) = ("vltava.version.max", "4");
const SECOND_IS_OLD: &str = "Node 2 at localhost:9002 runs Vltava 0.4 or older";

fn is_unfenced(world: &mut Brokers, node: i32) -> bool {
    world.exchange(1, 12, &MetadataRequest::default()).brokers.iter().any(|broker| broker.node_id == node)
}

#[test]
fn a_broker_of_an_old_release_cannot_register_until_it_is_upgraded() {
    let mut world = Brokers::start(1, 1, 1, &[LEVEL_4]);
    world.old_release_port = Some(9002);
    world.add(1);
    world.sleep_ms(3000);
    assert!(!is_unfenced(&mut world, 2));
    assert_eq!(world.lines.iter().filter(|line| line.contains(SECOND_IS_OLD)).count(), 1);

    // A newer release that is held at the same level.
    world.old_release_port = None;
    world.restart(2, &[0]);
    world.sleep_ms(3000);
    assert!(is_unfenced(&mut world, 2));
}

#[test]
fn a_silent_broker_is_admitted_and_fenced_once_it_turns_out_to_be_old() {
    let mut world = Brokers::start(1, 1, 1, &[LEVEL_4]);
    (world.old_release_port, world.blocked_port) = (Some(9002), Some(9002));
    world.add(1);
    world.sleep_ms(6000);
    assert!(is_unfenced(&mut world, 2));

    world.blocked_port = None;
    world.sleep_ms(15_000);
    assert!(!is_unfenced(&mut world, 2));
    assert!(world.lines.iter().any(|line| line.contains(SECOND_IS_OLD)));
}

#[test]
fn an_old_process_with_the_id_of_a_running_broker_does_not_end_its_session() {
    let mut world = Brokers::start(2, 1, 1, &[LEVEL_4]);
    // The first broker's listener stands in for that of the stray process.
    world.old_release_port = Some(9001);
    let listener = broker_registration_request::Listener { host: "localhost".into(), port: 9001, ..Default::default() };
    let level = broker_registration_request::Feature {
        name: "vltava.version".into(),
        max_supported_version: 4,
        ..Default::default()
    };
    let request = BrokerRegistrationRequest {
        broker_id: 2,
        cluster_id: world.exchange(1, 0, &DescribeClusterRequest::default()).cluster_id,
        listeners: vec![listener],
        features: vec![level],
        ..Default::default()
    };
    assert_eq!(world.exchange(1, 4, &request).error_code, ErrorCode::UNSUPPORTED_VERSION);
    world.sleep_ms(5000);
    assert!(!world.lines.iter().any(|line| line.contains("registration is no longer valid")));
    assert!(is_unfenced(&mut world, 2));
}

#[test]
#[should_panic(expected = "Node 1 at localhost:9001 runs Vltava 0.4 or older")]
fn a_node_does_not_start_beside_an_old_release() {
    let mut world = Brokers::start(1, 1, 1, &[LEVEL_4]);
    world.old_release_port = Some(9001);
    world.add(1);
    world.sleep_ms(3000);
}

/// Java clients keep the features of the highest epoch, and Kafka's nodes report their metadata offset.
#[test]
fn the_features_epoch_is_the_metadata_offset() {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, &[]);
    let connection = world.connect(1);
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let before = world.exchange(connection, 4, &request).finalized_features_epoch;
    let update = FeatureUpdateKey {
        feature: "transaction.version".into(),
        max_version_level: 1,
        upgrade_type: 2,
        ..Default::default()
    };
    let downgrade = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    assert_eq!(world.exchange(connection, 2, &downgrade).error_code, ErrorCode::NONE);
    let after = world.exchange(connection, 4, &request).finalized_features_epoch;
    assert!(0 < before && before < after, "{before}, then {after}");
}
