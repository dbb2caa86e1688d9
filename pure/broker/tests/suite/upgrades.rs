//! Feature levels, and clusters with nodes of different releases.

use crate::brokers::Brokers;
use crate::share_partitions::queue::message;
use log::{Disk, MemoryDisk};
use types::{ErrorCode, Text};
use wire::update_features_request::FeatureUpdateKey;
use wire::*;

const NAME: Text = Text::from_static("t");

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
fn a_group_protocol_can_be_disabled() {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, &[]);
    let connection = world.connect(1);
    assert_eq!(group_protocols(&mut world, connection), [true; 3]);
    assert_eq!(set_feature(&mut world, connection, "share.version", 0), ErrorCode::NONE);
    assert_eq!(group_protocols(&mut world, connection), [true, false, true]);
}

#[test]
#[should_panic(expected = "does not support vltava.version 7")]
fn a_node_below_the_finalized_format_does_not_start() {
    let disk = Brokers::single(MemoryDisk::new(1), 1, &[]).shut_down();
    Brokers::single(disk, 1, &[("vltava.version.max", "6")]);
}

#[test]
fn health_warns_of_an_upgrade_that_is_not_finalized_after_a_week() {
    let disk = Brokers::single(MemoryDisk::new(1), 1, &[("vltava.version.max", "6")]).shut_down();
    let mut world = Brokers::single(disk, 1, &[]);
    let warns = |world: &mut Brokers| world.health_issues(1).iter().any(|it| it.kind == "unfinalized_upgrade");
    assert!(!warns(&mut world));
    world.sleep_ms(11 * 60_000);
    assert!(!warns(&mut world));
    world.now.at = world.now.at.plus_ms(7 * 86_400_000);
    world.now.wall.0 += 7 * 86_400_000;
    world.sleep_ms(15_000);
    assert!(warns(&mut world));
    let connection = world.connect(1);
    assert_eq!(set_feature(&mut world, connection, "vltava.version", metadata::upgrade::LATEST), ErrorCode::NONE);
    assert!(!warns(&mut world));
}

#[test]
fn an_old_process_with_the_id_of_a_running_broker_does_not_end_its_session() {
    let mut world = Brokers::start(2, 1, 1, &[]);
    let listener = broker_registration_request::Listener { host: "localhost".into(), port: 9001, ..Default::default() };
    let format = broker_registration_request::Feature {
        name: "vltava.version".into(),
        max_supported_version: 5,
        ..Default::default()
    };
    let request = BrokerRegistrationRequest {
        broker_id: 2,
        cluster_id: world.exchange(1, 0, &DescribeClusterRequest::default()).cluster_id,
        listeners: vec![listener],
        features: vec![format],
        ..Default::default()
    };
    assert!(!world.exchange(1, 4, &request).error_code.is_ok());
    world.sleep_ms(5000);
    assert!(!world.lines.iter().any(|line| line.contains("registration is no longer valid")));
    assert!(world.exchange(1, 12, &MetadataRequest::default()).brokers.iter().any(|broker| broker.node_id == 2));
}

/// Kills the only voter, and replaces format 6 in its metadata log with another.
fn store_format(world: &mut Brokers, format: u8) {
    world.kill(1);
    let (disk, segment) = (&world.disks[0][0], "__cluster_metadata-0/00000000000000000000.log");
    let (log, stored) = (disk.read_small(segment, 1 << 20).expect("it exists"), b"vltava.version\x026");
    let older = |batch: &[u8]| {
        let mut batch = batch.to_vec();
        if let Some(at) = batch.windows(stored.len()).position(|bytes| bytes == stored) {
            batch[at + stored.len() - 1] = b'0' + format;
            let checksum = record::crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        }
        batch
    };
    let changed = Vec::from_iter(record::Batches::new(&log).flat_map(|batch| older(batch.expect("it is intact").1)));
    assert_ne!(changed, log);
    disk.write_small(segment, &changed, true).expect("the disk works");
}

const HELD: (&str, &str) = ("vltava.version.max", "6");

/// The format that broker 1 reports.
fn format(world: &mut Brokers) -> Option<i16> {
    let request =
        message!(ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() });
    let features = world.exchange(1, 4, &request).finalized_features;
    features.iter().find(|it| it.name == "vltava.version").map(|it| it.max_version_level)
}

/// How many records in the voter's log store format 6.
fn migrations(world: &Brokers) -> usize {
    let log =
        world.disks[0][0].read_small("__cluster_metadata-0/00000000000000000000.log", 1 << 20).expect("it exists");
    log.windows(16).filter(|bytes| bytes == b"vltava.version\x026").count()
}

#[test]
fn an_older_format_is_migrated_only_once_its_release_has_stopped() {
    let mut world = Brokers::start(2, 1, 1, &[HELD]);
    store_format(&mut world, 5);
    world.old_release_port = Some(9002);
    world.restart(1, &[0]);
    world.sleep_ms(5000);
    assert!(world.lines.iter().any(|line| line.contains("Node 2 at localhost:9002 runs Vltava 0.5 or older")));
    assert_eq!(migrations(&world), 0);

    world.old_release_port = None;
    world.sleep_ms(15_000);
    assert_eq!(world.exchange(1, 12, &MetadataRequest::default()).brokers.len(), 2);
    assert_eq!((migrations(&world), format(&mut world)), (1, Some(6)));
}

/// A live migration that the previous release began. Broker 9 runs Kafka, and is stopped.
fn beside_kafka() -> Brokers {
    let mut world =
        Brokers::start(1, 1, 1, &[HELD, ("vltava.initial.features", "metadata.version=21,transaction.version=0")]);
    // It also stands in for a broker that has registered with a Kafka controller.
    let features = [("metadata.version", 21), ("kraft.version", 1), (metadata::KAFKA_CONTROLLER_MARKER.0, 1)].map(
        |(name, max_supported_version)| {
            message!(broker_registration_request::Feature { name: name.into(), max_supported_version })
        },
    );
    let request = message!(BrokerRegistrationRequest {
        broker_id: 9,
        cluster_id: world.exchange(1, 0, &DescribeClusterRequest::default()).cluster_id,
        listeners: vec![message!(broker_registration_request::Listener { name: "PLAINTEXT".into() })],
        features: features.into(),
        log_dirs: vec![types::Uuid([9; 16])]
    });
    assert_eq!(world.exchange(1, 4, &request).error_code, ErrorCode::NONE);
    store_format(&mut world, 3);
    world.restart(1, &[0]);
    world.sleep_ms(15_000);
    world
}

#[test]
fn native_features_are_refused_until_the_last_kafka_node_has_gone() {
    let mut world = beside_kafka();
    let maintain = |world: &mut Brokers| {
        world.exchange(1, 0, &message!(AlterMaintenanceRequest { node_id: 1, holder: 7, duration_ms: 1000 })).error_code
    };
    assert_eq!((format(&mut world), maintain(&mut world)), (None, ErrorCode::UNSUPPORTED_VERSION));
    let unregistered = world.exchange(1, 0, &message!(UnregisterBrokerRequest { broker_id: 9 }));
    assert_eq!(unregistered.error_code, ErrorCode::NONE);
    world.sleep_ms(5000);
    assert_eq!((format(&mut world), maintain(&mut world)), (Some(6), ErrorCode::NONE));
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
