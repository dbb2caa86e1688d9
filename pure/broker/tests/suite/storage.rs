//! Log directories across restarts: recovery, stale state and stray replicas.

use crate::brokers::Brokers;
use crate::directories::{checkpoint, create, delete_records, fetch, fetch_from, partitions, produce};
use crate::directory_state::leave_markers;
use log::{Disk, DiskFile, MemoryDisk, Open};
use record::{Batches, Builder, EndTransaction, Template};
use types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::*;

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const FIRST: &str = "t-0/00000000000000000000";

/// A stopped broker whose topic `t` holds `a`, `b` and `c`.
fn stopped() -> (Brokers, MemoryDisk) {
    stopped_with(false)
}

/// With `has_markers`, its state is that of format 3.
fn stopped_with(has_markers: bool) -> (Brokers, MemoryDisk) {
    let mut brokers = Brokers::start(1, 1, 2, &[]);
    create(&mut brokers, "t", 1, 1);
    for value in ["a", "b", "c"] {
        assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE);
    }
    brokers.stop(1);
    let disk = brokers.disks[0][0].clone();
    if has_markers {
        leave_markers(&disk);
    }
    (brokers, disk)
}

fn restart(brokers: &mut Brokers, node: i32) {
    brokers.restart(node, &[0]);
    brokers.sleep_ms(2000);
}

fn write(disk: &MemoryDisk, path: &str, bytes: &[u8]) {
    disk.write_small(path, bytes, true).expect("the disk works");
}

fn remove(disk: &MemoryDisk, paths: &[&str]) {
    paths.iter().for_each(|path| disk.remove(path).expect("the disk works"));
}

fn batch(template: Template, offset: i64) -> Vec<u8> {
    let mut builder = Builder::new(Template { base_offset: Offset(offset), leader_epoch: LeaderEpoch(0), ..template });
    builder.append(NOW, None, Some(b"z"), &[]);
    builder.finish().to_vec()
}

fn mark_created_by_kafka(disk: &MemoryDisk) {
    let metadata = disk.read_small("t-0/partition.metadata", 100).expect("it exists");
    write(disk, "t-0/partition.metadata", metadata.trim_ascii_end());
}

fn stop_as_kafka(disk: &MemoryDisk) {
    write(disk, ".kafka_cleanshutdown", br#"{"version":0,"brokerEpoch":1}"#);
}

/// Both formats of the directory's state, each with both values of a case.
fn cases() -> impl Iterator<Item = (bool, bool)> {
    [true, false].into_iter().flat_map(|has_markers| [(has_markers, true), (has_markers, false)])
}

/// What the directory's state says about its recovery.
fn recovery(disk: &MemoryDisk) -> &'static str {
    let state = String::from_utf8(disk.read_small(".vltava_state", 10_000).unwrap_or_default()).expect("text");
    if state.contains("recovery takeover") {
        "takeover"
    } else if !state.is_empty() && !state.contains("recovery pending") {
        "done"
    } else {
        "pending"
    }
}

fn delete_topic(brokers: &mut Brokers, topic: &str) {
    let request = DeleteTopicsRequest { topic_names: vec![Text::from(topic)], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_log_that_kafka_compacted_survives_restarts_and_reboots() {
    for (has_markers, is_clean) in cases() {
        let (mut brokers, disk) = stopped_with(has_markers);
        write(&disk, "t-0/00000000000000000010.log", &[]);
        write(&disk, "t-0/00000000000000000020.log", &batch(Template::default(), 20));
        mark_created_by_kafka(&disk);
        remove(&disk, &[".vltava_boot", ".vltava_topics", ".vltava_state", ".kafka_cleanshutdown"]);
        if is_clean {
            stop_as_kafka(&disk);
        }
        for _ in 0..3 {
            restart(&mut brokers, 1);
            assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 3), Ok(vec!["z".to_owned()]), "clean: {is_clean}");
            assert_eq!(recovery(&disk), "done");
            brokers.stop(1);
            brokers.kill(1);
            disk.lose_power();
            remove(&disk, &["recovery-point-offset-checkpoint", ".vltava_state"]);
        }
    }
}

fn segment(topic: &str, base: i64, suffix: &str) -> String {
    format!("{topic}-0/{base:020}.{suffix}")
}

/// An offline partition keeps the takeover from ending, while `t` is served.
fn unfinished_takeover(is_clean: bool) -> (Brokers, MemoryDisk) {
    let (mut brokers, disk) = stopped();
    restart(&mut brokers, 1);
    create(&mut brokers, "bad", 1, 1);
    assert_eq!(produce(&mut brokers, 1, "bad", 0, "a"), ErrorCode::NONE);
    brokers.stop(1);
    write(&disk, &segment("bad", 0, "log"), &[vec![0xff; 100], batch(Template::default(), 1)].concat());
    write(&disk, "recovery-point-offset-checkpoint", b"0\n1\nbad 0 2\n");
    write(&disk, &segment("t", 20, "log"), &batch(Template::default(), 20));
    mark_created_by_kafka(&disk);
    if is_clean {
        stop_as_kafka(&disk);
    } else {
        remove(&disk, &[".kafka_cleanshutdown"]);
        for suffix in ["index", "timeindex"] {
            write(&disk, &segment("bad", 0, suffix), &vec![0; 120_000]);
        }
    }
    restart(&mut brokers, 1);
    (brokers, disk)
}

#[test]
fn a_topic_recreated_during_an_unfinished_takeover_does_not_get_the_old_checkpoints() {
    let (mut brokers, disk) = unfinished_takeover(false);
    delete_records(&mut brokers, "t", 2);
    brokers.hold_checkpoints();
    assert_eq!(disk.read_small("log-start-offset-checkpoint", 100).unwrap(), b"0\n1\nt 0 2\n");
    delete_topic(&mut brokers, "t");
    create(&mut brokers, "t", 1, 1);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "new"), ErrorCode::NONE);
    brokers.kill(1);
    restart(&mut brokers, 1);
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["new".to_owned()]));
}

#[test]
fn kafka_may_run_and_compact_again_during_an_unfinished_takeover() {
    let (mut brokers, disk) = unfinished_takeover(false);
    brokers.stop(1);
    write(&disk, &segment("t", 30, "log"), &batch(Template::default(), 30));
    for suffix in ["index", "timeindex"] {
        write(&disk, &segment("bad", 0, suffix), &vec![0; 120_000]);
    }
    restart(&mut brokers, 1);
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 30), Ok(vec!["z".to_owned()]));
}

#[test]
fn a_tail_that_is_lost_during_an_unfinished_takeover_is_not_taken_for_compaction() {
    for is_clean in [true, false] {
        let (mut brokers, disk) = unfinished_takeover(is_clean);
        create(&mut brokers, "new", 1, 1);
        assert_eq!(produce(&mut brokers, 1, "new", 0, "a"), ErrorCode::NONE);
        brokers.stop(1);
        assert_eq!(recovery(&disk), "takeover");

        // A power loss kept a new segment, but not the end of the one before it.
        for topic in ["t", "new"] {
            write(&disk, &segment(topic, 30, "log"), &batch(Template::default(), 30));
        }
        restart(&mut brokers, 1);
        for topic in ["t", "new"] {
            assert!(disk.exists(&segment(topic, 30, "log.1.quarantined")), "{topic}, clean: {is_clean}");
        }
        assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 3), Ok(vec!["z".to_owned()]));
    }
}

#[test]
fn records_that_kafka_deleted_before_it_was_killed_stay_deleted() {
    for (has_markers, is_padded) in cases() {
        let (mut brokers, disk) = stopped_with(has_markers);
        // Kafka created the topic, so Vltava's list does not have it.
        if has_markers {
            write(&disk, ".vltava_topics", b"");
        }
        mark_created_by_kafka(&disk);
        write(&disk, "log-start-offset-checkpoint", b"0\n1\nt 0 2\n");
        remove(&disk, &[".kafka_cleanshutdown"]);
        let indexes = ["index", "timeindex"].map(|suffix| format!("{FIRST}.{suffix}"));
        indexes.iter().filter(|_| is_padded).for_each(|path| write(&disk, path, &vec![0; 120_000]));
        for _ in 0..2 {
            restart(&mut brokers, 1);
            assert_eq!(fetch(&mut brokers, 1, "t", 0), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
            assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 2), Ok(vec!["c".to_owned()]));
            for path in &indexes {
                assert!(disk.open(path, Open::Read).and_then(|file| file.length()).expect("it exists") < 100);
            }
        }
    }
}

#[test]
fn a_topic_recreated_after_a_takeover_does_not_inherit_kafkas_checkpoints() {
    for has_markers in [true, false] {
        let (mut brokers, disk) = stopped_with(has_markers);
        write(&disk, "log-start-offset-checkpoint", b"0\n1\nt 0 2\n");
        stop_as_kafka(&disk);
        restart(&mut brokers, 1);
        delete_topic(&mut brokers, "t");
        create(&mut brokers, "t", 1, 1);
        assert_eq!(produce(&mut brokers, 1, "t", 0, "new"), ErrorCode::NONE);
        restart(&mut brokers, 1);
        assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["new".to_owned()]));
    }
}

#[test]
fn a_log_without_a_topic_id_survives_the_reboot_after_a_takeover() {
    for has_markers in [true, false] {
        let (mut brokers, disk) = stopped_with(has_markers);
        remove(&disk, &["t-0/partition.metadata"]);
        stop_as_kafka(&disk);
        restart(&mut brokers, 1);
        brokers.kill(1);
        disk.lose_power();
        restart(&mut brokers, 1);
        assert_eq!(fetch(&mut brokers, 1, "t", 0).map(|values| values.len()), Ok(3));
    }
}

#[test]
fn a_broker_that_waits_for_its_quorum_keeps_its_checkpoints() {
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    brokers.sleep_ms(5000);
    create(&mut brokers, "t", 1, 1);
    reassign(&mut brokers, "t", &[1]);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE);
    delete_records(&mut brokers, "t", 1);
    (2..=3).for_each(|node| brokers.kill(node));
    restart(&mut brokers, 1);
    brokers.sleep_ms(61_000);
    assert_eq!(checkpoint(&brokers, "log-start-offset-checkpoint"), ["t 0 1"]);
    brokers.stop(1);
    assert_eq!(checkpoint(&brokers, "log-start-offset-checkpoint"), ["t 0 1"]);
}

pub fn reassign(brokers: &mut Brokers, topic: &str, replicas: &[i32]) {
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: Text::from(topic), partitions, ..Default::default() }];
    let response = brokers.exchange(1, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(2000);
}

#[test]
fn replicas_removed_while_their_broker_was_down_become_reported_strays() {
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    let long = "x".repeat(249);
    for topic in ["kept", "moved", "recreated", &long] {
        create(&mut brokers, topic, 1, 3);
        let leader = partitions(&mut brokers, 1, topic)[0].leader_id;
        assert_eq!(produce(&mut brokers, leader, topic, 0, "a"), ErrorCode::NONE);
    }
    brokers.stop(3);
    brokers.kill(3);
    brokers.sleep_ms(3000);
    delete_topic(&mut brokers, &long);
    delete_topic(&mut brokers, "recreated");
    create(&mut brokers, "recreated", 1, 2);
    reassign(&mut brokers, "moved", &[1, 2]);
    let disk = brokers.disks[2][0].clone();
    disk.create_folder("notes-2024").expect("the disk works");
    let strays = || disk.list("").expect("the disk works").into_iter().filter(|name| name.ends_with("-stray"));
    let warnings = |brokers: &mut Brokers| -> String {
        brokers
            .health_issues(3)
            .into_iter()
            .filter(|found| found.kind == "stray_replicas")
            .map(|found| found.text)
            .collect()
    };
    for _ in 0..2 {
        restart(&mut brokers, 3);
        brokers.sleep_ms(10_000);
        assert_eq!(strays().map(|name| name[..5].to_owned()).collect::<Vec<_>>(), ["moved", "recre", "xxxxx"]);
        for name in strays() {
            assert!(name.len() <= 255 && disk.exists(&format!("{name}/00000000000000000000.log")));
            assert!(warnings(&mut brokers).contains(&name));
        }
        assert!(disk.exists("kept-0") && disk.exists("notes-2024"));
    }
    strays().for_each(|name| disk.remove_folder(&name).expect("the disk works"));
    assert_eq!(warnings(&mut brokers), "");
}

#[test]
fn a_fetch_lists_only_the_aborts_that_overlap_its_batches() {
    // Without a summary, recovery accepts a segment that was added.
    let (mut brokers, disk) = stopped_with(true);
    let of = |id| Template {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        leader_epoch: LeaderEpoch(0),
        transactional: true,
        ..Template::default()
    };
    // The first transaction spans 300 of the others.
    let short = (4..604).step_by(2).chain((605..1005).step_by(2)).map(|first| (first, first + 1));
    let aborts: Vec<(i64, i64)> = [(3, 604)].into_iter().chain(short).collect();
    let mut batches = std::collections::BTreeMap::new();
    for (first, last) in aborts.iter().copied() {
        let marker = EndTransaction { commit: false, coordinator_epoch: 0 };
        batches.insert(first, batch(of(first), first));
        batches.insert(last, marker.batch(Template { base_offset: Offset(last), ..of(first) }, NOW).to_vec());
    }
    write(&disk, "t-0/00000000000000000003.log", &batches.into_values().flatten().collect::<Vec<u8>>());
    restart(&mut brokers, 1);
    for (fetch_offset, max_bytes) in (0..1005).step_by(7).zip([1, 1024, 9000, 1 << 20].into_iter().cycle()) {
        let part = FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
        let topics = vec![FetchTopic { topic: Text::from("t"), partitions: vec![part], ..Default::default() }];
        let request = FetchRequest { max_bytes, isolation_level: 1, session_epoch: -1, topics, ..Default::default() };
        let part = brokers.exchange(1, 12, &request).responses.remove(0).partitions.remove(0);
        let Some(Records::Bytes(bytes)) = &part.records else { panic!("records are never null") };
        let end = Batches::new(bytes).map_while(Result::ok).last().expect("a batch").0.next_offset().0;
        let overlapping = aborts.iter().filter(|(first, last)| *first < end && *last >= fetch_offset);
        let mut listed: Vec<i64> = part.aborted_transactions.iter().flatten().map(|abort| abort.first_offset).collect();
        listed.sort_unstable();
        assert_eq!(listed, overlapping.map(|(first, _)| *first).collect::<Vec<_>>(), "from {fetch_offset} to {end}");
    }
}

#[test]
fn refused_writes_ends_when_space_is_freed_even_without_traffic() {
    let (mut brokers, disk) = stopped();
    restart(&mut brokers, 1);
    let used: u64 = disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum();
    disk.set_capacity_bytes(used + 2000);
    assert_eq!(produce(&mut brokers, 1, "t", 0, &"x".repeat(10_000)), ErrorCode::KAFKA_STORAGE_ERROR);
    for is_full in [true, false] {
        brokers.sleep_ms(15_000);
        assert_eq!(brokers.health_issues(1).iter().any(|found| found.kind == "refused_writes"), is_full);
        disk.set_capacity_bytes(u64::MAX);
    }
}

#[test]
fn followers_checkpoint_a_deletion_without_waiting_for_the_interval() {
    use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    create(&mut brokers, "t", 1, 3);
    let leader = (1..=3).find(|node| produce(&mut brokers, *node, "t", 0, "a").is_ok()).expect("one leads");
    assert_eq!(produce(&mut brokers, leader, "t", 0, "b"), ErrorCode::NONE);
    let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = wire::DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() };
    assert_eq!(brokers.exchange(leader, 2, &request).topics[0].partitions[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    for disks in &brokers.disks {
        let checkpoint = disks[0].read_small("log-start-offset-checkpoint", 1024).expect("it was written");
        assert_eq!(&checkpoint[..], b"0\n1\nt 0 1\n");
    }
}
