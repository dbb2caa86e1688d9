//! When the copies of an acknowledged record become durable.

use crate::brokers::Brokers;
use crate::directories::{create, partitions, produce, produce_request};
use log::{DynDisk, MemoryDisk};
use types::ErrorCode;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{DeleteRecordsRequest, ListOffsetsRequest, ProduceRequest};

/// Whether the segments have `value` after each of several power losses, and a rollback to Kafka.
fn is_durable(disk: &MemoryDisk, value: &str) -> bool {
    (0..20).all(|seed| {
        let copy = disk.deep_copy(seed);
        copy.lose_power();
        assert_eq!(broker::empty_journals(&[DynDisk::new(&copy)]), Ok(()));
        assert!(!log::journal::FILES.iter().any(|name| log::Disk::exists(&copy, name)));
        let segment = copy.files().into_iter().find(|(path, _)| path == "t-0/00000000000000000000.log");
        segment.is_some_and(|(_, bytes)| bytes.windows(value.len()).any(|window| window == value.as_bytes()))
    })
}

/// `expected` is the number of durable copies at the acknowledgement, and a little over a second later.
#[track_caller]
fn check(racks: &[&str], settings: &[(&str, &str)], expected: [usize; 2]) {
    let racks = Vec::from_iter((1..).zip(racks).map(|(node, rack)| (node, "broker.rack", *rack)));
    let mut brokers = Brokers::start_with(3, 1, 2, settings, &racks);
    create(&mut brokers, "t", 1, 3);
    let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
    // The first is synced, and the second goes to the journal.
    for value in ["first record", "second record"] {
        brokers.sleep_ms(5000);
        assert_eq!(produce(&mut brokers, leader, "t", 0, value), ErrorCode::NONE);
        let copies = |brokers: &Brokers| brokers.disks.iter().filter(|disks| is_durable(&disks[0], value)).count();
        let at_once = copies(&brokers);
        brokers.sleep_ms(1100);
        assert_eq!([at_once, copies(&brokers)], expected, "{value}");
    }
}

#[test]
fn one_copy_is_durable_at_once_and_all_within_a_second() {
    check(&[], &[], [1, 3]);
    check(&["a", "a", "a"], &[], [1, 3]);
}

#[test]
fn flush_messages_has_kafkas_meaning() {
    check(&[], &[("log.flush.interval.messages", "1")], [3, 3]);
    check(&[], &[("log.flush.interval.messages", "9223372036854775807")], [0, 0]);
}

#[test]
fn an_isr_in_two_racks_waits_for_no_disk_until_it_shrinks_to_one() {
    let racks = [(1, "broker.rack", "a"), (2, "broker.rack", "a"), (3, "broker.rack", "b")];
    let mut brokers = Brokers::start_with(3, 1, 1, &[], &racks);
    create(&mut brokers, "t", 1, 3);
    for (value, is_in_one_rack) in [("first record", false), ("second record", true)] {
        brokers.sleep_ms(15_000);
        let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
        assert_eq!(produce(&mut brokers, leader, "t", 0, value), ErrorCode::NONE);
        let disk = brokers.disks[usize::try_from(leader - 1).expect("it has a leader")][0].clone();
        assert_eq!(is_durable(&disk, value), is_in_one_rack, "{value}");
        brokers.sleep_ms(1100);
        assert!(is_durable(&disk, value));
        if !is_in_one_rack {
            brokers.stop(3);
        }
    }
}

/// An only replica with one durable record, and another that was acknowledged with `acks=1` while the journal is stalled.
fn with_record_that_awaits_the_disk() -> Brokers {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    create(&mut brokers, "t", 1, 1);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE);
    brokers.slow_committer = Some(1);
    let request = ProduceRequest { acks: 1, ..produce_request("t", 0, (None, Some("b"))) };
    assert_eq!(brokers.exchange(1, 9, &request).responses[0].partition_responses[0].base_offset, 1);
    brokers
}

#[test]
fn the_latest_offset_follows_an_acknowledged_record_unless_the_disk_stalls() {
    let partitions = vec![ListOffsetsPartition { timestamp: -1, current_leader_epoch: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
    let list = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    for (stall_ms, latest) in [(500, 2), (1100, 1)] {
        let mut brokers = with_record_that_awaits_the_disk();
        let client = brokers.connect_to_shard(1, 0);
        brokers.send(client, 7, &list);
        brokers.sleep_ms(stall_ms);
        brokers.release_jobs();
        brokers.sleep_ms(10);
        assert_eq!(brokers.take::<ListOffsetsRequest>(client, 7).topics[0].partitions[0].offset, latest);
    }
}

#[test]
fn an_acknowledged_record_can_be_deleted_at_once() {
    for offset in [2, -1] {
        let mut brokers = with_record_that_awaits_the_disk();
        let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
        let client = brokers.connect_to_shard(1, 0);
        brokers.send(client, 2, &DeleteRecordsRequest { topics, timeout_ms: 60_000, ..Default::default() });
        brokers.release_jobs();
        brokers.sleep_ms(2000);
        assert_eq!(brokers.take::<DeleteRecordsRequest>(client, 2).topics[0].partitions[0].low_watermark, 2);
    }
}
