//! A majority that returns after a stop of all nodes serves every partition, unless the missing node may have more records.

use super::{layout, start, write_all};
use crate::brokers::Brokers;
use crate::directories::{fetch, partitions, produce};
use types::ErrorCode;

fn assert_served_without(brokers: &mut Brokers, missing: i32) {
    let running: Vec<i32> = (1..=3).filter(|node| *node != missing).collect();
    running.iter().for_each(|node| brokers.restart(*node, &[0]));
    brokers.sleep_ms(20_000);
    for partition in partitions(brokers, running[0], "t") {
        assert!(running.contains(&partition.leader_id), "without {missing}: {partition:?}");
        assert_eq!(fetch(brokers, partition.leader_id, "t", partition.partition_index), Ok(vec!["v".to_owned()]));
    }
    write_all(brokers, running[0]);
}

#[test]
fn any_two_serve_after_a_clean_shutdown_and_a_reboot() {
    for (min_isr, missing) in [("1", 1), ("1", 2), ("1", 3), ("2", 1), ("2", 2), ("2", 3)] {
        let mut brokers = start(&[("min.insync.replicas", min_isr)]);
        (1..=3).for_each(|node| brokers.begin_stop(node));
        brokers.sleep_ms(8000);
        (1..=3).for_each(|node| brokers.kill(node));
        brokers.disks.iter().flatten().for_each(log::MemoryDisk::lose_power);
        assert_served_without(&mut brokers, missing);
    }
}

#[test]
fn any_two_serve_after_all_were_killed() {
    for (min_isr, missing) in [("1", 1), ("1", 2), ("1", 3), ("2", 1), ("2", 2), ("2", 3)] {
        let mut brokers = start(&[("min.insync.replicas", min_isr)]);
        (1..=3).for_each(|node| brokers.kill(node));
        assert_served_without(&mut brokers, missing);
    }
}

#[test]
fn a_sole_leader_that_has_committed_alone_is_waited_for() {
    let mut brokers = start(&[("min.insync.replicas", "1")]);
    for node in [3, 2] {
        brokers.stop(node);
        brokers.kill(node);
    }
    assert_eq!(produce(&mut brokers, 1, "t", 0, "alone"), ErrorCode::NONE, "it needs no quorum for that");
    brokers.kill(1);
    [2, 3].into_iter().for_each(|node| brokers.restart(node, &[0]));
    brokers.sleep_ms(30_000);
    assert_eq!(layout(&mut brokers, 2), "-1: -1: -1:");
    brokers.restart(1, &[0]);
    brokers.sleep_ms(10_000);
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["v".to_owned(), "alone".to_owned()]));
}
