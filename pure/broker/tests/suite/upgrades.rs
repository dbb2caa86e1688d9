//! Feature levels, and clusters with nodes of different releases.

use crate::brokers::Brokers;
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
#[should_panic(expected = "this node does not support vltava.version 7")]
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

/// Two brokers, of which the only voter is stopped and has format 5 in its metadata log.
fn with_older_format() -> Brokers {
    let mut world = Brokers::start(2, 1, 1, &[("vltava.version.max", "6")]);
    world.kill(1);
    let (disk, segment) = (&world.disks[0][0], "__cluster_metadata-0/00000000000000000000.log");
    let (log, stored) = (disk.read_small(segment, 1 << 20).expect("it exists"), b"vltava.version\x026");
    let older = |batch: &[u8]| {
        let mut batch = batch.to_vec();
        if let Some(at) = batch.windows(stored.len()).position(|bytes| bytes == stored) {
            batch[at + stored.len() - 1] = b'5';
            let checksum = record::crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        }
        batch
    };
    let changed = Vec::from_iter(record::Batches::new(&log).flat_map(|batch| older(batch.expect("it is intact").1)));
    assert_ne!(changed, log);
    disk.write_small(segment, &changed, true).expect("the disk works");
    world
}

#[test]
fn an_older_format_is_migrated_when_a_broker_registers() {
    let mut world = with_older_format();
    world.restart(1, &[0]);
    world.sleep_ms(15_000);
    assert_eq!(world.exchange(1, 12, &MetadataRequest::default()).brokers.len(), 2);
    let log = world.disks[0][0].read_small("__cluster_metadata-0/00000000000000000000.log", 1 << 20).unwrap();
    assert_eq!(log.windows(16).filter(|bytes| bytes == b"vltava.version\x026").count(), 1);
}

#[test]
#[should_panic(expected = "Node 2 at localhost:9002 runs Vltava 0.5 or older")]
fn an_older_format_is_not_migrated_while_its_release_runs() {
    let mut world = with_older_format();
    world.old_release_port = Some(9002);
    world.restart(1, &[0]);
    world.sleep_ms(15_000);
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
