//! Damage without another copy costs only the damaged records.

use super::cluster::VALUE_BYTES;
use super::reads::FIELDS;
use crate::brokers::Brokers;
use crate::directories::{create, delete_records, fetch_from, partitions, produce};
use crate::missing_replicas::elect_unclean;
use crate::remote_storage::fixture::URL;
use log::Disk;
use types::{ErrorCode, Text};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::elect_leaders_request::TopicPartitions;
use wire::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};

const FIRST: &str = "t-0/00000000000000000000.log";
const SCRUBS: (&str, &str) = ("vltava.log.scrub.interval.ms", "1000");

/// With 25 records in three segments.
fn start(settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(1, 1, 1, &[&[("log.segment.bytes", "1048576")], settings].concat());
    create(&mut brokers, "t", 1, 1);
    (0..25).for_each(|offset| write(&mut brokers, offset));
    brokers
}

fn write(brokers: &mut Brokers, offset: usize) {
    let value = format!("{offset:04}").repeat(VALUE_BYTES / 4);
    assert_eq!(produce(brokers, 1, "t", 0, &value), ErrorCode::NONE, "{:#?}", brokers.lines);
}

/// One character for each offset: `.` is read, `x` is damaged, `_` is skipped and `<` is deleted.
#[track_caller]
fn check(brokers: &mut Brokers, expected: &str) {
    brokers.sleep_ms(10_000);
    let read = (0..expected.len()).map(|offset| match fetch_from(brokers, 1, "t", 0, offset) {
        Ok(values) if values.first().is_some_and(|value| value.starts_with(&format!("{offset:04}"))) => '.',
        Ok(_) => '_',
        Err(ErrorCode::CORRUPT_MESSAGE) => 'x',
        Err(ErrorCode::OFFSET_OUT_OF_RANGE) => '<',
        Err(_) => '?',
    });
    assert_eq!(String::from_iter(read), expected, "{:#?}", brokers.lines);
    let issue = brokers.health_issues(1).into_iter().find(|issue| issue.kind == "damaged_replicas");
    let names_command = issue.map(|issue| issue.text.contains("`vltava cluster elect-leaders t:0 --unclean`"));
    assert_eq!(names_command, expected.contains('x').then_some(true));
}

fn give_up(brokers: &mut Brokers) {
    let named = TopicPartitions { topic: Text::from("t"), partitions: vec![0], ..Default::default() };
    let request = ElectLeadersRequest { election_type: 1, topic_partitions: Some(vec![named]), ..Default::default() };
    assert_eq!(
        brokers.exchange(1, 2, &request).replica_election_results[0].partition_result[0].error_code,
        ErrorCode::NONE
    );
}

#[test]
fn it_serves_the_other_records_until_its_damaged_batches_are_given_up() {
    let mut brokers = start(&[SCRUBS]);
    brokers.disks[0][0].rot(FIRST, 150_000, 1);
    brokers.disks[0][0].rot("t-0/00000000000000000020.log", 450_000, 1);
    check(&mut brokers, ".x......................x");
    write(&mut brokers, 25);
    brokers.restart(1, &[0]);
    check(&mut brokers, ".x......................x.");
    // An election for all partitions is meant for those without a leader.
    elect_unclean(&mut brokers);
    check(&mut brokers, ".x......................x.");
    give_up(&mut brokers);
    for _ in 0..2 {
        check(&mut brokers, "._......................_.");
        assert_eq!(brokers.health_issues(1), []);
        brokers.restart(1, &[0]);
    }
}

#[test]
fn a_read_finds_the_damage_without_a_scrub() {
    for (within, is_stopped) in FIELDS.into_iter().flat_map(|within| [(within, false), (within, true)]) {
        let mut brokers = start(&[]);
        let disk = brokers.disks[0][0].clone();
        if is_stopped {
            brokers.stop(1);
        }
        disk.rot(FIRST, disk.read_small(FIRST, usize::MAX).unwrap().len() as u64 / 10 * 4 + within, 4);
        if is_stopped {
            brokers.restart(1, &[0]);
            brokers.sleep_ms(10_000);
        } else {
            disk.evict();
        }
        assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 0).map(|values| values.len()), Ok(4), "byte {within}");
        check(&mut brokers, "....x....................");
    }
}

#[test]
fn segments_that_were_deleted_by_hand_fail_until_they_are_restored_or_deleted() {
    for is_stopped in [false, true] {
        let mut brokers = start(&[SCRUBS, ("log.retention.ms", "200000")]);
        if is_stopped {
            brokers.stop(1);
        }
        let (disk, second) = (brokers.disks[0][0].clone(), "t-0/00000000000000000010.log");
        let backup = disk.read_small(second, usize::MAX).unwrap();
        let oldest =
            disk.files().into_iter().filter(|(path, _)| ("t-0/".."t-0/00000000000000000020").contains(&path.as_str()));
        oldest.for_each(|(path, _)| disk.remove(&path).unwrap());
        if is_stopped {
            brokers.restart(1, &[0]);
        }
        check(&mut brokers, "xxxxxxxxxxxxxxxxxxxx.....");
        brokers.stop(1);
        disk.write_small(second, &backup, true).unwrap();
        brokers.restart(1, &[0]);
        check(&mut brokers, "xxxxxxxxxx...............");
        delete_records(&mut brokers, "t", 4);
        check(&mut brokers, "<<<<xxxxxx...............");
        brokers.sleep_ms(200_000);
        check(&mut brokers, "<<<<<<<<<<<<<<<<<<<<<<<<<");
        write(&mut brokers, 25);
    }
}

#[test]
fn damage_that_the_bucket_lacks_is_not_uploaded_as_a_gap() {
    let mut brokers = start(&[SCRUBS, URL, ("vltava.remote.upload.interval.ms", "5000")]);
    brokers.disks[0][0].rot("t-0/00000000000000000020.log", 150_000, 1);
    check(&mut brokers, ".....................x...");
    write(&mut brokers, 25);
    let is_uploaded = |brokers: &mut Brokers, value: &[u8]| {
        brokers.sleep_ms(60_000);
        brokers.bucket.memory.objects().values().any(|object| object.windows(value.len()).any(|bytes| bytes == value))
    };
    assert!(is_uploaded(&mut brokers, b"002000200020") && !is_uploaded(&mut brokers, b"002300230023"));
    give_up(&mut brokers);
    check(&mut brokers, "....................._....");
    assert!(is_uploaded(&mut brokers, b"002500250025"), "{:#?}", brokers.lines);
}

#[test]
fn a_reassignment_that_meets_the_damage_waits_while_the_partition_serves() {
    let mut brokers = start(&[]);
    brokers.add(1);
    brokers.sleep_ms(10_000);
    brokers.disks[0][0].rot(FIRST, 150_000, 1);
    let wanted = vec![ReassignablePartition { replicas: Some(vec![1, 2]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: Text::from("t"), partitions: wanted, ..Default::default() }];
    brokers.exchange(1, 0, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    for _ in 0..2 {
        check(&mut brokers, ".x.......................");
        brokers.restart(1, &[0]);
    }
    check(&mut brokers, ".x.......................");
    write(&mut brokers, 25);
    assert_eq!(partitions(&mut brokers, 1, "t")[0].isr_nodes, [1]);
    give_up(&mut brokers);
    check(&mut brokers, "._........................");
    assert_eq!(partitions(&mut brokers, 1, "t")[0].isr_nodes, [1, 2]);
}
