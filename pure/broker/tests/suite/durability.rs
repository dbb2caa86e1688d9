//! When the copies of an acknowledged record become durable.

use crate::brokers::Brokers;
use crate::directories::{create, partitions, produce};
use log::{DynDisk, MemoryDisk};
use types::ErrorCode;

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
