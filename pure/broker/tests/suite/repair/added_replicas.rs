//! The replicas that a reassignment adds to an only replica take part in elections and repairs.

use super::cluster::{Cluster, VALUE_BYTES};
use crate::brokers::Brokers;
use crate::directories::{fetch, partitions, produce};
use crate::share_partitions::queue::create_topic;
use crate::storage::reassign;
use log::{Disk, MemoryDisk};
use types::ErrorCode;

/// Broker 3 had the only replica. Broker 1 is added and in sync, and broker 2 is added and stopped.
fn start(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::start(true, settings);
    reassign(&mut cluster, "t", &[3]);
    cluster.sleep_ms(15_000);
    cluster.stop(2);
    cluster.sleep_ms(15_000);
    reassign(&mut cluster, "t", &[3, 2, 1]);
    cluster.sleep_ms(15_000);
    cluster
}

#[test]
fn an_unclean_election_takes_the_best_added_replica() {
    for is_automatic in ["false", "true"] {
        // Otherwise broker 1 would stay eligible.
        let mut cluster = start(&[
            ("unclean.leader.election.enable", is_automatic),
            ("vltava.initial.features", "eligible.leader.replicas.version=0"),
        ]);
        cluster.kill(1);
        cluster.kill(3);
        cluster.start_all(&[2, 1]);
        if is_automatic == "false" {
            assert_eq!(cluster.leader(), -1);
            assert_eq!(cluster.plan(1), (1, vec![], vec![3]));
            cluster.elect_unclean(1);
        }
        assert_eq!(cluster.leader(), 1);
        cluster.start_all(&[3]);
        cluster.assert_whole();
    }
}

#[test]
fn an_added_replica_and_the_original_repair_each_other() {
    let mut cluster = start(&[]);
    cluster.flip(3, 4, 1000);
    cluster.flip(1, 15, 1000);
    cluster.scrub(1);
    cluster.scrub(3);
    cluster.sleep_ms(15_000);
    cluster.start_all(&[2]);
    cluster.assert_whole();
}

#[test]
fn an_original_that_lost_its_directory_copies_the_added_replica() {
    let mut cluster = start(&[]);
    cluster.kill(1);
    cluster.kill(3);
    cluster.disk(3).remove_folder("t-0").expect("the disk works");
    cluster.start_all(&[3, 2, 1]);
    cluster.assert_whole();
}

#[test]
fn an_unfinished_copy_does_not_succeed_an_original_whose_disk_may_be_unmounted() {
    for is_automatic in ["false", "true"] {
        let mut brokers = Brokers::start(3, 1, 1, &[("unclean.leader.election.enable", is_automatic)]);
        (0..2).for_each(|_| brokers.add(1));
        brokers.sleep_ms(5000);
        create_topic(&mut brokers, "t", &[&[4]], &[]);
        assert_eq!(produce(&mut brokers, 4, "t", 0, "a"), ErrorCode::NONE);
        brokers.stop(5);
        reassign(&mut brokers, "t", &[4, 5]);
        brokers.stop(4);
        (4..=5).for_each(|node| brokers.kill(node));
        let mounted = std::mem::replace(&mut brokers.disks[3][0], MemoryDisk::new(9));
        for node in [4, 5] {
            brokers.restart(node, &[0]);
            brokers.sleep_ms(20_000);
        }
        assert_eq!(partitions(&mut brokers, 1, "t")[0].leader_id, -1, "{}", brokers.lines.join("\n"));
        brokers.stop(4);
        brokers.kill(4);
        brokers.disks[3][0] = mounted;
        brokers.restart(4, &[0]);
        brokers.sleep_ms(20_000);
        // An automatic unclean election does not wait for a stopped broker.
        let kept = if is_automatic == "true" { vec![] } else { vec!["a".to_owned()] };
        let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
        assert_eq!(fetch(&mut brokers, leader, "t", 0), Ok(kept), "{}", brokers.lines.join("\n"));
    }
}

#[test]
fn a_first_segment_that_only_an_added_replica_has_does_not_pass_for_deleted() {
    let mut brokers =
        Brokers::start(3, 1, 1, &[("log.segment.bytes", "1048576"), ("log.flush.interval.messages", "1")]);
    (0..4).for_each(|_| brokers.add(1));
    brokers.sleep_ms(5000);
    create_topic(&mut brokers, "t", &[&[4, 5]], &[("min.insync.replicas", "2")]);
    let values: Vec<String> = (0..25).map(|at| format!("{at:04}").repeat(VALUE_BYTES / 4)).collect();
    values.iter().for_each(|value| assert_eq!(produce(&mut brokers, 4, "t", 0, value), ErrorCode::NONE));
    brokers.stop(7);
    reassign(&mut brokers, "t", &[4, 5, 6, 7]);
    assert_eq!(partitions(&mut brokers, 1, "t")[0].isr_nodes.len(), 3);
    brokers.stop(6);
    (4..=7).for_each(|node| brokers.kill(node));
    for disk in [&brokers.disks[3][0], &brokers.disks[4][0]] {
        let first = disk.files().into_iter().filter(|(path, _)| path.starts_with("t-0/00000000000000000000."));
        first.for_each(|(path, _)| disk.remove(&path).expect("the disk works"));
    }
    for node in [4, 5, 6, 7] {
        brokers.restart(node, &[0]);
        brokers.sleep_ms(15_000);
    }
    let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
    assert!(fetch(&mut brokers, leader, "t", 0) == Ok(values), "{}", brokers.lines.join("\n"));
}

#[test]
fn an_added_replica_that_is_out_of_sync_refutes_a_damaged_start_offset() {
    let mut cluster = start(&[]);
    for node in [1, 3] {
        cluster.stop(node);
        cluster.kill(node);
    }
    cluster.disk(3).remove(".vltava_state").expect("the disk works");
    cluster.disk(3).write_small("log-start-offset-checkpoint", b"0\n1\nt 0 22\n", true).expect("the disk works");
    cluster.start_all(&[1, 2, 3]);
    cluster.assert_whole();
}

#[test]
fn a_move_keeps_its_source_until_the_copy_has_passed_a_scrub() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop(2);
    cluster.kill(2);
    reassign(&mut cluster, "t", &[1]);
    reassign(&mut cluster, "t", &[2]);
    // It returns with its earlier copy.
    cluster.flip(2, 4, 1000);
    cluster.start_all(&[2]);
    assert_eq!(partitions(&mut cluster, 1, "t")[0].replica_nodes, [2]);
    assert!(fetch(&mut cluster, 2, "t", 0).as_ref() == Ok(&cluster.acknowledged), "{}", cluster.lines.join("\n"));
}

#[test]
fn a_reassignment_that_has_waited_does_not_rely_on_an_earlier_scrub() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop(2);
    cluster.kill(2);
    reassign(&mut cluster, "t", &[1, 2]);
    cluster.sleep_ms(10_000);
    cluster.flip(1, 4, 1000);
    reassign(&mut cluster, "t", &[1]);
    cluster.sleep_ms(10_000);
    assert_eq!(partitions(&mut cluster, 1, "t")[0].replica_nodes, [1]);
    assert!(fetch(&mut cluster, 1, "t", 0).as_ref() == Ok(&cluster.acknowledged), "{}", cluster.lines.join("\n"));
}
