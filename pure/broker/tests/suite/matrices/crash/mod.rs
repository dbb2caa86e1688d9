//! A crash after every disk operation of a scenario, with and without the loss of unsynced data. The next start must
//! succeed and show clients the same.

mod kafka;
mod recording;

use super::client::Subject;
use super::difference::Expected;
use super::files;
use super::fixture::{EVENTS, Fixture, ORDERS, TABLE};
use super::node::{BACKGROUND_MS, CHECKPOINT_MS, Node, SEGMENT_MS};
use super::view::View;
use kafka::Kafka;
use log::Disk;
use recording::Recording;

/// Records a start, up to the first periodic checkpoint.
fn startup(node: Node, view: &View) -> Recording {
    let mut recording = Recording::new(node, view);
    recording.node.start();
    recording.node.sleep_ms(CHECKPOINT_MS + BACKGROUND_MS);
    recording
}

/// Begins to record an idle node whose disks are synced, so that a power loss affects only the scenario.
fn running(fixture: &Fixture) -> Recording {
    let mut node = fixture.clean.copy();
    node.start();
    node.sleep_ms(BACKGROUND_MS);
    node.disks.iter().for_each(files::sync);
    Recording::new(node, &fixture.view)
}

#[test]
fn first_startup() {
    let mut reference = Node::empty();
    reference.start();
    startup(Node::empty(), &View::of_healthy(&mut reference)).crash_everywhere("first-startup");
}

#[test]
fn startup_after_a_clean_stop() {
    let fixture = Fixture::new();
    startup(fixture.clean, &fixture.view).crash_everywhere("startup-clean");
}

#[test]
fn startup_after_a_kill() {
    let fixture = Fixture::new();
    startup(fixture.killed, &fixture.view).crash_everywhere("startup-killed");
}

#[test]
fn startup_after_a_power_loss() {
    let fixture = Fixture::new();
    fixture.killed.disks.iter().for_each(files::sync);
    fixture.killed.disks.iter().for_each(log::MemoryDisk::lose_power);
    startup(fixture.killed, &fixture.view).crash_everywhere("startup-power-loss");
}

#[test]
fn clean_shutdown() {
    let mut recording = running(&Fixture::new());
    for topic in [EVENTS, ORDERS] {
        recording.change(|node| assert!(node.produce(topic, &[("last", Some("x"))], None).is_ok()));
    }
    recording.node.stop();
    assert!(recording.node.disks.iter().all(|disk| disk.exists(files::CLEAN_SHUTDOWN)));
    recording.crash_everywhere("shutdown");
}

fn takeover(scenario: &'static str, kafka: Kafka) {
    let fixture = Fixture::new();
    let view = kafka.run(&fixture.clean, &fixture.view);
    startup(fixture.clean, &view).crash_everywhere(scenario);
}

#[test]
fn takeover_from_a_stopped_kafka() {
    takeover("takeover-clean", Kafka { is_killed: false, follows_vltava: false });
}

#[test]
fn takeover_from_a_killed_kafka() {
    takeover("takeover-killed", Kafka { is_killed: true, follows_vltava: false });
}

#[test]
fn second_takeover_from_a_stopped_kafka() {
    takeover("second-takeover-clean", Kafka { is_killed: false, follows_vltava: true });
}

#[test]
fn second_takeover_from_a_killed_kafka() {
    takeover("second-takeover-killed", Kafka { is_killed: true, follows_vltava: true });
}

#[test]
fn move_between_directories() {
    let mut recording = running(&Fixture::new());
    for (topic, to) in [(ORDERS, 0), (TABLE, 1)] {
        recording.node.move_replica(topic, to);
        recording.node.sleep_ms(BACKGROUND_MS);
        let has_replica = |disk: usize| recording.node.disks[disk].exists(&format!("{topic}-0"));
        assert!(has_replica(to) && !has_replica(1 - to));
    }
    recording.node.sleep_ms(CHECKPOINT_MS);
    recording.crash_everywhere("move");
}

#[test]
fn topic_deletion_and_recreation() {
    let mut recording = running(&Fixture::new());
    assert!(!recording.change(|node| node.delete_topic(ORDERS)).topics.contains_key(ORDERS));
    recording.change(|node| node.create_topic(ORDERS, &[]).expect("the topic is created"));
    // More records than the old topic's log start offset, which the new one must not inherit.
    let view = recording.change(|node| assert_eq!(node.produce(ORDERS, &[("new", Some("x")); 20], None), Ok(0)));
    assert_eq!(view.partition(ORDERS).read_committed.len(), 20);
    recording.node.sleep_ms(CHECKPOINT_MS);
    recording.crash_everywhere("recreate");
}

#[test]
fn delete_records() {
    let fixture = Fixture::new();
    let (mut recording, mut view) = (running(&fixture), fixture.view);
    // Within the first segment, into a later one between an aborted record and its marker, and up to the end.
    for (topic, offset) in [(ORDERS, 17), (ORDERS, 27), (EVENTS, view.partition(EVENTS).high_watermark)] {
        view = view.starting_at(topic, offset);
        assert_eq!(recording.change(|node| node.delete_records(topic, offset)), view);
        recording.node.sleep_ms(BACKGROUND_MS);
    }
    recording.crash_everywhere("delete-records");
}

/// Retention is not acknowledged and deletes one segment after another, so any later start offset is correct.
#[test]
fn retention() {
    let fixture = Fixture::new();
    let mut recording = running(&fixture);
    let (start, end) = (fixture.view.partition(EVENTS).log_start_offset, fixture.view.partition(EVENTS).high_watermark);
    for (name, value, retained_from) in [("retention.bytes", "300", 20), ("retention.ms", "1", end)] {
        recording
            .expect(Expected::one_of((start..=retained_from).map(|start| fixture.view.starting_at(EVENTS, start))));
        recording.node.alter_topic(EVENTS, name, value);
        recording.node.sleep_ms(BACKGROUND_MS);
        assert_eq!(View::of_healthy(&mut recording.node), fixture.view.starting_at(EVENTS, retained_from));
    }
    recording.node.sleep_ms(CHECKPOINT_MS);
    recording.crash_everywhere("retention");
}

/// Two rounds become old enough one after the other, so the second pass removes the tombstones that the first has kept.
#[test]
fn compaction() {
    let fixture = Fixture::new();
    let mut recording = running(&fixture);
    recording.expect(Expected { views: vec![fixture.view.clone()], compacting: Some(TABLE) });
    let lag_ms = recording.node.now.wall.0 - fixture.dirty_since.0;
    recording.node.alter_topic(TABLE, "min.compaction.lag.ms", &lag_ms.to_string());
    recording.node.sleep_ms(SEGMENT_MS + CHECKPOINT_MS);
    let has_key = |view: &View| view.partition(TABLE).read_committed.values().any(|(key, _)| key == "temporary3");
    assert!(has_key(&fixture.view) && !has_key(&View::of_healthy(&mut recording.node)));
    recording.crash_everywhere("compaction");
}

#[test]
fn marker_migration() {
    let fixture = Fixture::new();
    fixture.clean.disks.iter().for_each(crate::directory_state::leave_markers);
    fixture.clean.disks.iter().for_each(files::sync);
    let mut recording = startup(fixture.clean, &fixture.view);
    recording.node.stop();
    recording.node.start();
    recording.node.sleep_ms(BACKGROUND_MS);
    recording.crash_everywhere("migration");
}
