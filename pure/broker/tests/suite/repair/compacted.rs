//! Compaction neither trusts damage nor prevents its repair.

use super::cluster::{Cluster, NODES, VALUE_BYTES};
use crate::directories::produce_record;
use crate::share_partitions::queue::alter_configs;
use crate::storage::reassign;
use log::{Disk, DiskFile, Open};
use metadata::config::ResourceKind::{Broker, Topic};
use types::ErrorCode;

/// Of every ten offsets, the last two have the same key. The segments are not compacted yet.
fn start() -> Cluster {
    let mut cluster = Cluster::empty(true, &[("log.cleaner.min.cleanable.ratio", "0.01")]);
    let (leader, value) = (cluster.leader(), "v".repeat(VALUE_BYTES));
    for number in 0..45 {
        let key = if number % 10 < 8 { number.to_string() } else { "again".to_owned() };
        assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some(&key), Some(&value))), ErrorCode::NONE);
    }
    cluster
}

fn compact(mut cluster: Cluster) -> Cluster {
    alter_configs(&mut cluster, 1, Topic, "t", &[("cleanup.policy", "compact")]).expect("it is valid");
    cluster.sleep_ms(70_000);
    cluster
}

fn offsets(cluster: &Cluster, node: i32) -> Vec<i64> {
    record::Batches::new(&cluster.log(node)).flatten().map(|(it, _)| it.base_offset.0).collect()
}

#[track_caller]
fn assert_every_key(cluster: &mut Cluster, nodes: &[i32]) {
    for node in nodes {
        let kept = offsets(cluster, *node);
        let mut latest = (0..45).filter(|offset| offset % 10 < 8 || *offset == 39);
        assert!(latest.all(|offset| kept.contains(&offset)), "{node}: {kept:?}\n{}", cluster.lines.join("\n"));
        assert_eq!(cluster.health_issues(*node), []);
    }
}

fn was_copied(cluster: &Cluster) -> bool {
    cluster.lines.iter().any(|line| line.contains("t-0 is being copied from its leader"))
}

#[test]
fn a_wrong_base_offset_does_not_make_a_record_look_superseded() {
    let mut cluster = start();
    let leader = cluster.leader();
    // 39 becomes 35, below the previous record of its key.
    cluster.flip(leader, 39, 7);
    let mut cluster = compact(cluster);
    assert_eq!(cluster.repairs(leader).findings, 1);
    assert_every_key(&mut cluster, &NODES);
}

#[test]
fn a_damaged_last_batch_is_fetched_alone() {
    let mut cluster = compact(start());
    for node in cluster.followers() {
        cluster.flip(node, 44, 500);
        cluster.scrub(node);
    }
    cluster.sleep_ms(10_000);
    assert_every_key(&mut cluster, &NODES);
    assert!(!was_copied(&cluster));
}

#[test]
fn equally_compacted_replicas_restore_each_others_segments() {
    let mut cluster = compact(start());
    cluster.stop_all(NODES);
    cluster.remove_segment(1, 10);
    cluster.disk(2).remove("t-0/00000000000000000020.log").expect("the disk works");
    let file = cluster.disk(3).open("t-0/00000000000000000030.log", Open::Write).expect("it exists");
    file.length().and_then(|length| file.truncate(length - 1)).expect("the disk works");
    cluster.start_all(&NODES);
    assert_every_key(&mut cluster, &NODES);
}

/// Two segments are lost after a crash, so their sizes are unknown and the replica must be copied again.
fn lose_segments(cluster: &mut Cluster, node: i32) {
    cluster.kill(node);
    [10, 30].into_iter().for_each(|base| cluster.remove_segment(node, base));
}

#[test]
fn several_segments_that_are_lost_after_a_shutdown_are_fetched_alone() {
    let mut cluster = compact(start());
    let [follower, _] = cluster.followers();
    cluster.stop(follower);
    lose_segments(&mut cluster, follower);
    cluster.start_all(&[follower]);
    assert_every_key(&mut cluster, &NODES);
    assert!(!was_copied(&cluster));
}

#[test]
fn a_replica_that_lost_several_segments_is_copied_again() {
    let mut cluster = compact(start());
    let [follower, _] = cluster.followers();
    lose_segments(&mut cluster, follower);
    cluster.start_all(&[follower]);
    assert_every_key(&mut cluster, &NODES);
    assert!(was_copied(&cluster));
}

#[test]
fn undetected_damage_on_the_leader_does_not_stall_a_copy() {
    let mut cluster = compact(start());
    let ([follower, _], leader) = (cluster.followers(), cluster.leader());
    lose_segments(&mut cluster, follower);
    cluster.flip(leader, 44, 500);
    cluster.start_all(&[follower]);
    assert_every_key(&mut cluster, &NODES);
}

#[test]
fn an_unfinished_copy_does_not_win_an_election() {
    let mut cluster = compact(start());
    let (followers, leader) = (cluster.followers(), cluster.leader());
    alter_configs(&mut cluster, 1, Topic, "t", &[("leader.replication.throttled.replicas", "*")]).expect("it is valid");
    let (broker, rate) = (leader.to_string(), [("leader.replication.throttled.rate", "1000")]);
    alter_configs(&mut cluster, leader, Broker, &broker, &rate).expect("it is valid");
    for node in followers {
        lose_segments(&mut cluster, node);
        cluster.start_all(&[node]);
    }
    // The unfinished copies are lost too.
    for node in followers {
        cluster.stop(node);
        cluster.remove_segment(node, 0);
        cluster.start_all(&[node]);
    }
    cluster.kill(leader);
    cluster.disk(leader).remove_folder("t-0").expect("the disk works");
    cluster.start_all(&[leader]);
    assert_eq!(cluster.leader(), -1, "{}", cluster.lines.join("\n"));
    cluster.kill_all();
    cluster.start_all(&NODES);
    assert_eq!(cluster.leader(), -1, "{}", cluster.lines.join("\n"));
    cluster.elect_unclean(1);
    assert_ne!(cluster.leader(), -1);
}

/// The record at `update` supersedes the one before it, which only node 3 has removed.
fn compact_on_one(update: i64) -> Cluster {
    let mut cluster = Cluster::empty(true, &[("log.cleaner.min.cleanable.ratio", "0.01")]);
    let (leader, value) = (cluster.leader(), "v".repeat(VALUE_BYTES));
    for key in (0..25).map(|offset| format!("{:02}", offset - i64::from(offset == update))) {
        assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some(&key), Some(&value))), ErrorCode::NONE);
    }
    for node in [1, 2] {
        let lag = [("log.cleaner.min.compaction.lag.ms", "86400000")];
        alter_configs(&mut cluster, node, Broker, &node.to_string(), &lag).expect("it is valid");
    }
    let cluster = compact(cluster);
    assert_eq!([1, 3].map(|node| offsets(&cluster, node).len()), [25, 24]);
    cluster
}

#[test]
fn a_damaged_replica_does_not_replace_a_record_with_another_of_the_same_size() {
    for damaged_peer in [1, 2] {
        let mut cluster = compact_on_one(13);
        [damaged_peer, 3].into_iter().for_each(|node| cluster.flip(node, 13, 500));
        cluster.scrub(3);
        cluster.sleep_ms(30_000);
        assert!(offsets(&cluster, 3).contains(&13), "{}", cluster.lines.join("\n"));
    }
}

#[test]
fn superseded_records_that_a_repair_brings_back_are_compacted_again() {
    let mut cluster = compact_on_one(19);
    cluster.flip(3, 19, 500);
    cluster.scrub(3);
    cluster.sleep_ms(70_000);
    let kept = offsets(&cluster, 3);
    assert!(kept.contains(&19) && !kept.contains(&18), "{kept:?}\n{}", cluster.lines.join("\n"));
}

#[test]
fn a_repair_corrects_an_epoch_that_a_copy_has_started_within_a_gap() {
    let mut cluster = Cluster::empty(true, &[("log.cleaner.min.cleanable.ratio", "0.01")]);
    let write = |cluster: &mut Cluster, keys: &[&str]| {
        let (leader, value) = (cluster.leader(), "v".repeat(VALUE_BYTES));
        keys.iter().for_each(|key| assert!(produce_record(cluster, leader, "t", 0, (Some(key), Some(&value))).is_ok()));
    };
    let lag = [("log.cleaner.min.compaction.lag.ms", "9000000000000")];
    alter_configs(&mut cluster, 1, Broker, "1", &lag).expect("it is valid");
    reassign(&mut cluster, "t", &[2, 1]);
    write(&mut cluster, &["first", "a", "a", "a", "a"]);
    for node in [2, 1] {
        cluster.stop(node);
        cluster.start_all(&[node]);
    }
    write(&mut cluster, &["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m"]);
    let mut cluster = compact(cluster);
    reassign(&mut cluster, "t", &[2, 1, 3]);
    reassign(&mut cluster, "t", &[1, 3]);
    assert_eq!([1, 3].map(|node| offsets(&cluster, node)[1]), [1, 5]);
    cluster.stop(3);
    cluster.disk(3).remove("t-0/00000000000000000000.log").expect("the disk works");
    cluster.flip(1, 16, 500);
    cluster.start_all(&[3]);
    [1, 3].into_iter().for_each(|node| cluster.scrub(node));
    cluster.sleep_ms(20_000);
    for node in [1, 3] {
        assert_eq!(cluster.repairs(node).findings, 1, "{}", cluster.lines.join("\n"));
        assert_eq!(cluster.health_issues(node), [], "{}", cluster.lines.join("\n"));
    }
}

#[test]
fn a_log_that_ends_within_a_gap_of_a_longer_one_does_not_win_an_election() {
    for (end, is_damaged) in [(3, false), (5, false), (7, true)] {
        let settings = [
            ("min.insync.replicas", "1"),
            ("log.cleaner.min.cleanable.ratio", "0.01"),
            ("log.flush.offset.checkpoint.interval.ms", "5000"),
        ];
        let (mut cluster, value) = (Cluster::empty(true, &settings), "v".repeat(VALUE_BYTES));
        let write = |cluster: &mut Cluster, keys: &[&str]| {
            let leader = cluster.leader();
            keys.iter()
                .for_each(|key| assert!(produce_record(cluster, leader, "t", 0, (Some(key), Some(&value))).is_ok()));
        };
        let lag = [("log.cleaner.min.compaction.lag.ms", "9000000000000")];
        alter_configs(&mut cluster, 1, Broker, "1", &lag).expect("it is valid");
        alter_configs(&mut cluster, 1, Topic, "t", &[("cleanup.policy", "compact")]).expect("it is valid");
        write(&mut cluster, &["first"]);
        cluster.sleep_ms(6000);
        let outdated = NODES.map(|node| cluster.checkpoints(node));
        // Compaction removes the offsets 1 to 4, or to 7, and the next epoch begins at 5.
        write(&mut cluster, &["a", "a", "a", "a"]);
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.start_all(&[leader]);
        write(&mut cluster, if is_damaged { &["a", "a", "a", "a"] } else { &["a", "x", "y", "z"] });
        write(&mut cluster, &["b", "c", "d", "e", "f"]);
        cluster.sleep_ms(70_000);
        assert_eq!(offsets(&cluster, 3)[..2], [0, if is_damaged { 8 } else { 5 }]);
        // Broker 1 is the last in-sync replica. All lose their newer checkpoints, and two their later records.
        for node in [2, 3] {
            cluster.kill(node);
            cluster.sleep_ms(15_000);
        }
        cluster.kill(1);
        NODES.into_iter().zip(outdated).for_each(|(node, files)| cluster.restore(node, &files));
        for (node, end) in [(1, end), (2, 1)] {
            let (path, position) = cluster.locate(node, end);
            cluster.remove_segment(node, 10);
            cluster.disk(node).open(&path, Open::Write).and_then(|file| file.truncate(position)).expect("it works");
        }
        cluster.disk(3).remove("t-0/leader-epoch-checkpoint").expect("the disk works");
        if is_damaged {
            cluster.flip(3, 11, 500);
        }
        cluster.start_all(&NODES);
        cluster.sleep_ms(40_000);
        let expected = if is_damaged { -1 } else { 3 };
        assert_eq!(cluster.leader(), expected, "{end}: {}", cluster.lines.join("\n"));
    }
}
