//! Brokers that start without their disks, while the quorum runs on other nodes.

use crate::brokers::{Brokers, ROOTS};
use crate::directories::{fetch, partitions, produce};
use crate::share_partitions::queue::create_topic;
use log::{Disk, MemoryDisk};
use types::ErrorCode;

const REPLICAS: [i32; 3] = [4, 5, 6];

fn start(directories: usize, min_isr: &str) -> Brokers {
    let mut brokers = Brokers::start(3, directories, 1, &[]);
    (0..3).for_each(|_| brokers.add(directories));
    brokers.sleep_ms(5000);
    for topic in ["first", "t"] {
        create_topic(&mut brokers, topic, &[&REPLICAS], &[("min.insync.replicas", min_isr)]);
    }
    assert_eq!(produce(&mut brokers, 4, "t", 0, "a"), ErrorCode::NONE);
    brokers
}

fn stop(brokers: &mut Brokers, nodes: &[i32]) {
    for node in nodes {
        brokers.stop(*node);
        brokers.kill(*node);
    }
}

/// Starts the replicas, and returns the leader.
fn start_all(brokers: &mut Brokers) -> i32 {
    let directories = Vec::from_iter(0..brokers.disks[3].len());
    REPLICAS.into_iter().for_each(|node| brokers.restart(node, &directories));
    brokers.sleep_ms(60_000);
    partitions(brokers, 1, "t")[0].leader_id
}

/// Runs the first `count` replicas without the topic's disk, and then with it. Returns the leader of each run.
fn unmount(brokers: &mut Brokers, count: usize) -> [i32; 2] {
    let (mounted, at) = (brokers.disks.clone(), brokers.disks[3].len() - 1);
    assert!(mounted[3][at].exists("t-0"));
    brokers.disks[3..][..count].iter_mut().for_each(|disks| disks[at] = MemoryDisk::new(9).named(ROOTS[at]));
    let without = start_all(brokers);
    stop(brokers, &REPLICAS);
    brokers.disks = mounted;
    [without, start_all(brokers)]
}

fn assert_waits(mut brokers: Brokers, count: usize) {
    let [without, with] = unmount(&mut brokers, count);
    assert!(without == -1 && with > 0, "{:#?}", brokers.lines);
    assert_eq!(fetch(&mut brokers, with, "t", 0), Ok(vec!["a".to_owned(), "b".to_owned()]));
}

#[test]
fn several_empty_brokers_do_not_pass_for_replacements() {
    for count in [2, 3] {
        let mut brokers = start(1, "2");
        stop(&mut brokers, &[6]);
        assert_eq!(produce(&mut brokers, 4, "t", 0, "b"), ErrorCode::NONE);
        stop(&mut brokers, &[5, 4]);
        assert_waits(brokers, count);
    }
}

#[test]
fn replicas_that_lost_power_wait_for_an_unmounted_disk() {
    let mut brokers = start(2, "2");
    assert_eq!(produce(&mut brokers, 4, "t", 0, "b"), ErrorCode::NONE);
    [5, 6].into_iter().for_each(|node| brokers.kill(node));
    brokers.disks[4..].iter().flatten().for_each(MemoryDisk::lose_power);
    brokers.sleep_ms(20_000);
    stop(&mut brokers, &[4]);
    assert_waits(brokers, 1);
}

#[test]
fn a_disk_that_passed_for_replaced_keeps_its_committed_records() {
    let mut brokers = start(1, "1");
    stop(&mut brokers, &[6, 5]);
    assert_eq!(produce(&mut brokers, 4, "t", 0, "b"), ErrorCode::NONE);
    stop(&mut brokers, &[4]);
    assert_eq!(unmount(&mut brokers, 1)[0], 5);
    assert!(
        brokers.disks[3][0].files().iter().all(|(path, _)| !path.ends_with(".quarantined")),
        "{:#?}",
        brokers.lines
    );
    // "Recover from an incomplete leader"
    stop(&mut brokers, &REPLICAS);
    brokers.disks[4..].iter().for_each(|disks| disks[0].remove_folder("t-0").expect("the disk works"));
    assert_eq!(start_all(&mut brokers), 4);
    assert_eq!(fetch(&mut brokers, 4, "t", 0), Ok(vec!["a".to_owned(), "b".to_owned()]));
}

#[test]
fn a_replica_that_had_left_the_isr_may_be_the_best_after_a_power_loss() {
    let mut brokers = start(2, "2");
    assert_eq!(produce(&mut brokers, 4, "t", 0, "b"), ErrorCode::NONE);
    stop(&mut brokers, &[4]);
    [5, 6].into_iter().for_each(|node| brokers.kill(node));
    brokers.disks[4..].iter().flatten().for_each(MemoryDisk::lose_power);
    assert_waits(brokers, 1);
}

#[test]
fn a_replica_that_is_lost_with_the_state_file_does_not_pass_for_an_unmounted_disk() {
    let mut brokers = start(2, "2");
    brokers.sleep_ms(5000);
    REPLICAS.into_iter().for_each(|node| brokers.kill(node));
    brokers.disks[4..].iter().flatten().for_each(MemoryDisk::lose_power);
    let disk = &brokers.disks[3][1];
    assert!(disk.exists("t-0"));
    disk.remove_folder("t-0").and_then(|()| disk.remove(".vltava_state")).expect("the disk works");
    assert!(start_all(&mut brokers) > 4, "{:#?}", brokers.lines);
}

#[test]
fn an_unfinished_move_does_not_replace_an_unmounted_disk() {
    let mut brokers = start(2, "1");
    stop(&mut brokers, &[6, 5]);
    let copied = brokers.disks[3][1].files();
    assert_eq!(produce(&mut brokers, 4, "t", 0, "b"), ErrorCode::NONE);
    stop(&mut brokers, &[4]);
    let (disk, future) = (&brokers.disks[3][0], format!("t-0.{:032x}-future", 7));
    disk.create_folder(&future).expect("the disk works");
    for (name, bytes) in copied.iter().filter_map(|(path, bytes)| Some((path.strip_prefix("t-0/")?, bytes))) {
        disk.write_small(&format!("{future}/{name}"), bytes, true).expect("the disk works");
    }
    assert_waits(brokers, 1);
}

#[test]
fn a_reassignment_removes_the_old_replica_only_after_the_new_one_is_synced() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    brokers.sleep_ms(5000);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE);
    crate::storage::reassign(&mut brokers, "t", &[2]);
    assert_eq!(partitions(&mut brokers, 1, "t")[0].replica_nodes, [2]);
    brokers.kill(2);
    brokers.disks[1][0].lose_power();
    brokers.restart(2, &[0]);
    brokers.sleep_ms(30_000);
    assert_eq!(fetch(&mut brokers, 2, "t", 0), Ok(vec!["a".to_owned()]));
}
