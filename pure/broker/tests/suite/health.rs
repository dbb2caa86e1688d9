//! Health issues, as reported by `/health` and the log.

use crate::brokers::Brokers;
use broker::{HealthIssue, Input};
use log::MemoryDisk;
use types::{ErrorCode, Text};
use wire::create_topics_request::CreatableTopic;
use wire::*;

/// The text of a health issue that must be present, and whether it makes the broker unready.
fn of(ailments: &[HealthIssue], kind: &str) -> (String, bool) {
    let found = ailments.iter().find(|ailment| ailment.kind == kind);
    let found = found.unwrap_or_else(|| panic!("{kind} is missing in {ailments:?}"));
    (found.text.clone(), found.hinders)
}

#[test]
fn groups_whose_offsets_expire_are_named() {
    let settings = [("offsets.retention.minutes", "1"), ("offsets.retention.check.interval.ms", "1000")];
    let mut world = Brokers::single(MemoryDisk::new(3), 2, &settings);
    let connection = world.connect(1);
    let wanted =
        CreatableTopic { name: "rivers".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    assert_eq!(world.exchange(connection, 7, &request).topics[0].error_code, ErrorCode::NONE);
    let partition = offset_commit_request::OffsetCommitRequestPartition { committed_offset: 0, ..Default::default() };
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: "rivers".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let commit = OffsetCommitRequest {
        group_id: "billing".into(),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let find = FindCoordinatorRequest { coordinator_keys: vec!["billing".into()], ..Default::default() };
    while !world.exchange(connection, 4, &find).coordinators[0].error_code.is_ok() {
        world.sleep_ms(100);
    }
    while !world.exchange(connection, 8, &commit).topics[0].partitions[0].error_code.is_ok() {
        world.sleep_ms(100);
    }
    assert_eq!(world.health_issues(1), []);
    world.sleep_ms(90_000);
    let (text, hinders) = of(&world.health_issues(1), "expired_offsets");
    assert!(text.ends_with(": billing") && !hinders, "{text}");
    assert!(
        world.lines.iter().any(|line| line.contains("group billing: deleted the expired offsets of 1 partition(s)"))
    );
    world.now.wall.0 += 25 * 60 * 60 * 1000;
    assert_eq!(world.health_issues(1), []);
}

#[test]
fn advertising_a_loopback_address_to_remote_clients_is_reported() {
    let mut world = Brokers::single(MemoryDisk::new(4), 1, &[("advertised.listeners", "PLAINTEXT://localhost:9092")]);
    let near = world.connect(1);
    world.exchange(near, 9, &MetadataRequest::default());
    assert_eq!(world.health_issues(1), []);
    let far = broker::ConnId(2);
    let (peer, local) = ("10.0.0.9:1000".parse().expect("an address"), "10.0.0.1:9092".parse().expect("an address"));
    world.push(0, Input::Opened { connection: far, peer, local, entrance: Default::default() });
    world.exchange(far, 9, &MetadataRequest::default());
    let (text, hinders) = of(&world.health_issues(1), "advertised_address");
    assert!(
        text.contains("told to connect to the loopback address localhost:9092")
            && text.contains("10.0.0.9")
            && !hinders,
        "{text}"
    );
    assert_eq!(world.lines.iter().filter(|line| line.contains("10.0.0.9")).count(), 1);
    world.exchange(far, 9, &MetadataRequest::default());
    assert_eq!(world.lines.iter().filter(|line| line.contains("10.0.0.9")).count(), 1, "it is logged once");
}

#[test]
fn a_dead_broker_is_reported_with_its_offline_and_under_replicated_partitions() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    let topic = |name: &str, replication_factor| CreatableTopic {
        name: Text::from(name),
        num_partitions: 3,
        replication_factor,
        ..Default::default()
    };
    let topics = vec![topic("alone", 1), topic("spread", 3)];
    let request = CreateTopicsRequest { topics, timeout_ms: 1000, ..Default::default() };
    brokers.exchange(1, 7, &request);
    brokers.sleep_ms(3_000);
    assert_eq!(brokers.health_issues(1), []);
    brokers.kill(3);
    brokers.sleep_ms(15_000);
    let ailments = brokers.health_issues(1);
    assert!(of(&ailments, "brokers_away").0.contains("fenced brokers: 3."), "{ailments:?}");
    assert!(of(&ailments, "leaderless").0.contains("alone-"), "{ailments:?}");
    assert!(of(&ailments, "under_replicated").0.contains("spread-"), "{ailments:?}");
    assert!(ailments.iter().all(|ailment| !ailment.hinders), "the broker is healthy: {ailments:?}");
    brokers.restart(3, &[0]);
    brokers.sleep_ms(15_000);
    assert_eq!(brokers.health_issues(1), []);
    for over in ["all other brokers are unfenced again", "all partitions have leaders again"] {
        assert!(brokers.lines.iter().any(|line| line.contains(over)), "{over}");
    }
}
