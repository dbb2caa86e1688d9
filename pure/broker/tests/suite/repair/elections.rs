//! A damaged, empty or shortened replica never overrules intact ones.

use super::cluster::{Cluster, Files, NODES};
use crate::brokers::{Brokers, ROOTS};
use crate::directories::{fetch, partitions, produce};
use crate::share_partitions::queue::create_topic;
use log::{Disk, DiskFile, MemoryDisk, Open};
use types::ErrorCode;

/// The replica that registers last is the one that the ISR or ELR names in the end.
const ORDERS: [[i32; 3]; 3] = [[1, 2, 3], [3, 1, 2], [2, 3, 1]];

fn each_setup(check: impl Fn(Cluster)) {
    for (has_elr, min_isr) in [(true, "1"), (true, "2"), (false, "1"), (false, "2")] {
        check(Cluster::start(has_elr, &[("min.insync.replicas", min_isr)]));
    }
}

#[test]
fn a_flipped_bit_in_the_last_batch_after_a_kill_loses_nothing() {
    for (order, victim) in ORDERS.into_iter().flat_map(|order| NODES.map(|victim| (order, victim))) {
        let mut cluster = Cluster::empty(true, &[("min.insync.replicas", "2"), ("log.flush.interval.messages", "1")]);
        cluster.write(3);
        cluster.kill_all();
        cluster.flip(victim, 2, 100);
        cluster.start_all(&order);
        cluster.assert_whole();
    }
}

#[test]
fn a_tail_that_vanished_without_a_trace_loses_the_comparison() {
    for (order, victim) in ORDERS.into_iter().flat_map(|order| NODES.map(|victim| (order, victim))) {
        let mut cluster = Cluster::empty(true, &[]);
        cluster.write(3);
        cluster.kill_all();
        let (path, position) = cluster.locate(victim, 1);
        cluster.disk(victim).open(&path, Open::Write).and_then(|file| file.truncate(position)).expect("the disk works");
        cluster.start_all(&order);
        cluster.assert_whole();
    }
}

#[test]
fn the_last_replica_to_stop_does_not_lead_from_an_empty_disk() {
    each_setup(|mut cluster| {
        cluster.stop_all(NODES);
        cluster.replace_disk(3);
        cluster.start_all(&NODES);
        cluster.assert_whole();
    });
}

#[test]
fn a_replica_without_its_directory_does_not_lead() {
    for victim in [2, 3] {
        each_setup(|mut cluster| {
            cluster.stop_all(NODES);
            cluster.disk(victim).remove_folder("t-0").expect("the disk works");
            cluster.start_all(&[victim, 1, 5 - victim]);
            cluster.assert_whole();
        });
    }
}

#[test]
fn after_a_power_loss_on_all_nodes_the_longest_log_leads() {
    for (order, has_elr) in ORDERS.into_iter().flat_map(|order| [(order, true), (order, false)]) {
        let mut cluster = Cluster::start(has_elr, &[]);
        cluster.write(4);
        cluster.kill_all();
        let (path, _) = cluster.locate(order[0], 28);
        cluster.disk(order[0]).open(&path, Open::Write).and_then(|file| file.sync()).expect("the disk works");
        NODES.into_iter().for_each(|node| cluster.disk(node).lose_power());
        cluster.start_all(&order);
        cluster.assert_whole();
    }
}

#[test]
fn without_a_complete_replica_the_election_names_the_one_that_it_waits_for() {
    let mut cluster = Cluster::start(true, &[("log.flush.interval.messages", "1")]);
    cluster.kill_all();
    NODES.into_iter().for_each(|node| cluster.disk(node).lose_power());
    cluster.start_all(&[1, 2]);
    cluster.sleep_ms(60_000);
    assert_eq!(cluster.leader(), -1);
    assert!(
        cluster.issue(1, "election_waiting").starts_with("t-0 has no leader: it waits for the replica on broker 3,")
    );
    cluster.start_all(&[3]);
    cluster.assert_whole();
}

#[test]
fn a_complete_replica_does_not_wait_long_for_a_dead_one() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop(1);
    cluster.kill(1);
    cluster.write(1);
    cluster.stop_all([2, 3, 3]);
    cluster.start_all(&[1, 3]);
    assert_eq!(cluster.leader(), 3);
    assert_eq!(fetch(&mut cluster, 3, "t", 0), Ok(cluster.acknowledged.clone()));
}

#[test]
fn an_unclean_election_takes_the_best_log() {
    let mut cluster = Cluster::start(true, &[("min.insync.replicas", "1")]);
    cluster.stop_all(NODES);
    cluster.disk(1).remove_folder("t-0").expect("the disk works");
    cluster.start_all(&[1, 2]);
    assert_eq!(cluster.leader(), -1);
    assert_eq!(cluster.plan(1), (2, vec![], vec![3]));
    assert_eq!(cluster.leader(), -1);
    cluster.elect_unclean(1);
    assert_eq!(cluster.leader(), 2);
    cluster.start_all(&[3]);
    cluster.assert_whole();
}

#[test]
fn a_missing_segment_is_fetched_from_another_replica() {
    for (base, is_clean) in [(0, true), (0, false), (10, true), (10, false), (20, true), (20, false)] {
        let mut cluster = Cluster::start(true, &[]);
        if is_clean {
            cluster.stop_all(NODES)
        } else {
            cluster.kill_all()
        }
        cluster.remove_segment(3, base);
        cluster.start_all(&NODES);
        cluster.assert_whole();
        assert!(cluster.repairs(3).fetched_bytes < 1_100_000, "only the segment is fetched");
        assert!(!cluster.lines.iter().any(|line| line.contains("is being copied")), "{base} {is_clean}");
    }
}

#[test]
fn damage_before_the_first_checkpoint_is_found_too() {
    let damages: [fn(&Cluster, i32); 6] = [
        // A torn write follows the last batch, whose base offset rises.
        |cluster, victim| {
            let (disk, (path, position)) = (cluster.disk(victim), cluster.locate(victim, 24));
            let mut bytes = disk.read_small(&path, usize::MAX).expect("it exists");
            bytes.extend_from_within(..200);
            disk.write_small(&path, &bytes, true).expect("the disk works");
            disk.rot(&path, position + 6, 4);
        },
        |cluster, victim| cluster.remove_segment(victim, 0),
        |cluster, victim| cluster.remove_segment(victim, 10),
        // The base offset of the last batch rises.
        |cluster, victim| cluster.flip(victim, 24, 6),
        |cluster, victim| cluster.flip(victim, 19, 6),
        // The segment's largest timestamp falls by years.
        |cluster, victim| cluster.disk(victim).rot("t-0/00000000000000000000.timeindex", 2, 1),
    ];
    for (damage, victim) in damages.into_iter().flat_map(|damage| NODES.map(|victim| (damage, victim))) {
        let mut cluster = Cluster::empty(true, &[("log.retention.check.interval.ms", "1000")]);
        cluster.write(25);
        cluster.kill_all();
        damage(&cluster, victim);
        cluster.start_all(&NODES);
        cluster.scrub(victim);
        cluster.sleep_ms(5000);
        cluster.assert_whole();
    }
}

#[test]
fn a_damaged_replica_with_the_longest_log_is_repaired_before_the_election() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.write(3);
    cluster.kill_all();
    cluster.remove_segment(1, 10);
    let (path, position) = cluster.locate(2, 26);
    cluster.disk(2).open(&path, Open::Write).and_then(|file| file.truncate(position)).expect("the disk works");
    cluster.disk(3).remove_folder("t-0").expect("the disk works");
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

#[test]
fn a_damaged_topic_id_does_not_disown_the_only_complete_replica() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop_all(NODES);
    let (disk, path) = (cluster.disk(1), "t-0/partition.metadata");
    let mut bytes = disk.read_small(path, 100).expect("it exists");
    bytes[30] = if bytes[30] == b'A' { b'C' } else { b'A' };
    disk.write_small(path, &bytes, true).expect("the disk works");
    cluster.disk(2).remove_folder("t-0").expect("the disk works");
    cluster.remove_segment(3, 20);
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

#[test]
fn a_damaged_replica_is_not_rebuilt_from_a_leader_that_lacks_committed_records() {
    let mut cluster = Cluster::empty(true, &[]);
    cluster.write(5);
    let mut checkpoints = cluster.disk(1).files();
    checkpoints.retain(|(path, _)| !path.contains('/'));
    cluster.stop(2);
    cluster.kill(2);
    let older = cluster.log(1);
    cluster.write(4);
    cluster.sleep_ms(1000);
    cluster.stop(3);
    cluster.kill_all();
    let truncate = |cluster: &Cluster, node, length: usize| {
        let file = cluster.disk(node).open(&cluster.locate(node, 0).0, Open::Write);
        file.and_then(|file| file.truncate(length as u64)).expect("the disk works");
    };
    truncate(&cluster, 1, older.len());
    checkpoints
        .iter()
        .for_each(|(path, bytes)| cluster.disk(1).write_small(path, bytes, true).expect("the disk works"));
    truncate(&cluster, 3, cluster.log(3).len() - 10);
    let kept = cluster.log(3);
    cluster.start_all(&[1, 2]);
    cluster.start_all(&[3]);
    assert!(
        cluster.issue(3, "damaged_replicas").contains("its leader lacks committed records"),
        "{:#?}",
        cluster.lines
    );
    assert!(cluster.log(3) == kept);
}

#[test]
fn a_stale_replica_does_not_lead_while_the_complete_one_may_return() {
    for is_unmounted in [false, true] {
        let mut brokers = Brokers::start(3, 2, 1, &[]);
        brokers.sleep_ms(5000);
        create_topic(&mut brokers, "first", &[&[1, 2]], &[]);
        create_topic(&mut brokers, "t", &[&[1, 2]], &[]);
        assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE);
        brokers.stop(2);
        assert_eq!(produce(&mut brokers, 1, "t", 0, "b"), ErrorCode::NONE);
        brokers.stop(1);
        let intact = brokers.disks[0][1].deep_copy(5);
        assert!(intact.exists("t-0"));
        if is_unmounted {
            brokers.disks[0][1] = MemoryDisk::new(9).named(ROOTS[1]);
        } else {
            brokers.disks[0][1].remove_folder("t-0").expect("the disk works");
        }
        for _ in 0..3 {
            [1, 2].into_iter().for_each(|node| brokers.restart(node, &[0, 1]));
            brokers.sleep_ms(60_000);
            assert_eq!(partitions(&mut brokers, 3, "t")[0].leader_id, -1, "{:#?}", brokers.lines);
        }
        brokers.stop(1);
        brokers.disks[0][1] = intact;
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(20_000);
        assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["a".to_owned(), "b".to_owned()]), "{:#?}", brokers.lines);
    }
}

#[test]
fn a_log_that_is_longer_than_its_summary_is_not_cut() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop_all(NODES);
    let older = cluster.disk(1).read_small(".vltava_state", usize::MAX).expect("it exists");
    cluster.start_all(&NODES);
    cluster.write(10);
    cluster.stop_all([3, 2, 1]);
    cluster.disk(1).write_small(".vltava_state", &older, true).expect("the disk works");
    let whole = cluster.log(1);
    [2, 3].into_iter().for_each(|node| cluster.disk(node).remove_folder("t-0").expect("the disk works"));
    cluster.start_all(&NODES);
    assert!(cluster.log(1) == whole, "{:#?}", cluster.lines);
    cluster.elect_unclean(1);
    cluster.assert_whole();
}

#[test]
fn an_earlier_quarantine_does_not_explain_a_missing_segment() {
    for base in [0, 10] {
        let mut cluster = Cluster::start(true, &[]);
        cluster.flip(1, base + 4, 500);
        cluster.scrub(1);
        cluster.sleep_ms(5000);
        cluster.kill_all();
        cluster.remove_segment(1, base);
        cluster.start_all(&NODES);
        cluster.assert_whole();
    }
}

#[test]
fn two_replicas_that_lost_the_same_records_wait_for_the_third() {
    let mut cluster = Cluster::empty(true, &[("min.insync.replicas", "2")]);
    cluster.write(25);
    cluster.kill_all();
    [1, 2].into_iter().for_each(|node| cluster.remove_segment(node, 20));
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

#[test]
fn longer_logs_with_different_holes_repair_each_other_before_the_election() {
    let mut cluster = Cluster::empty(true, &[]);
    cluster.write(28);
    cluster.kill_all();
    for (node, offset) in [(1, 23), (3, 25)] {
        cluster.flip(node, offset, 500);
        cluster.remove_segment(node, 0);
    }
    cluster.remove_segment(2, 20);
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

#[test]
fn records_that_every_replica_has_lost_need_the_operator() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop_all(NODES);
    NODES.into_iter().for_each(|node| cluster.remove_segment(node, 20));
    cluster.start_all(&NODES);
    assert_eq!(cluster.plan(1).1, [(20, 25)]);
    cluster.elect_unclean(1);
    cluster.acknowledged.truncate(20);
    cluster.assert_whole();
}

#[test]
fn a_first_segment_that_is_lost_with_the_power_does_not_pass_for_retention() {
    for powerless in [&[1][..], &NODES] {
        let mut cluster = Cluster::empty(true, &[("log.flush.interval.messages", "1")]);
        cluster.write(25);
        cluster.kill_all();
        powerless.iter().for_each(|node| cluster.disk(*node).lose_power());
        cluster.remove_segment(1, 0);
        cluster.start_all(&NODES);
        cluster.assert_whole();
    }
}

#[test]
fn an_older_copy_of_an_additional_disk_waits_for_the_other_replicas() {
    let mut brokers = Brokers::start(3, 2, 1, &[]);
    brokers.sleep_ms(5000);
    ["first", "t"].into_iter().for_each(|topic| create_topic(&mut brokers, topic, &[&[1, 2]], &[]));
    assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE);
    brokers.stop(1);
    let older = brokers.disks[0][1].deep_copy(5);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(5000);
    assert_eq!(produce(&mut brokers, 2, "t", 0, "b"), ErrorCode::NONE);
    for node in [2, 1] {
        brokers.stop(node);
        brokers.kill(node);
    }
    brokers.disks[0][1] = older;
    for (node, leader) in [(1, -1), (2, 2)] {
        brokers.restart(node, &[0, 1]);
        brokers.sleep_ms(30_000);
        assert_eq!(partitions(&mut brokers, 3, "t")[0].leader_id, leader);
    }
    assert_eq!(fetch(&mut brokers, 2, "t", 0), Ok(vec!["a".to_owned(), "b".to_owned()]));
}

#[test]
fn an_eligible_replica_that_has_never_fetched_leads_if_its_partition_is_newer_than_its_start() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    brokers.sleep_ms(5000);
    brokers.hold(3, 20_000);
    create_topic(&mut brokers, "t", &[&[2, 3]], &[("min.insync.replicas", "2")]);
    for _ in 0..2 {
        let mut batch = record::Builder::new(Default::default());
        batch.append(brokers.now.wall, None, Some(b"uncommitted"), &[]);
        brokers.exchange(2, 9, &crate::requests::produce("t", 0, 1, batch.finish()));
    }
    brokers.sleep_ms(12_000);
    brokers.kill(2);
    brokers.disks[1][0].rot("t-0/00000000000000000000.log", 70, 1);
    brokers.restart(2, &[0]);
    brokers.sleep_ms(15_000);
    assert_eq!(partitions(&mut brokers, 1, "t")[0].isr_nodes.len(), 2, "{}", brokers.lines.join("\n"));
}

/// Kills the leader with six records that only it has, and returns it and its followers.
pub(super) fn depose_with_uncommitted_tail(cluster: &mut Cluster) -> (i32, [i32; 2]) {
    let (leader, followers) = (cluster.leader(), cluster.followers());
    followers.into_iter().for_each(|node| cluster.kill(node));
    for _ in 0..6 {
        let mut batch = record::Builder::new(Default::default());
        batch.append(cluster.now.wall, None, Some(b"uncommitted"), &[]);
        cluster.exchange(leader, 9, &crate::requests::produce("t", 0, 1, batch.finish()));
    }
    cluster.kill_all();
    cluster.start_all(&followers);
    assert!(cluster.log(leader).len() > cluster.log(followers[0]).len());
    (leader, followers)
}

#[test]
fn an_uncommitted_tail_does_not_win_over_damaged_replicas_of_a_later_epoch() {
    each_setup(|mut cluster| {
        let (deposed, followers) = depose_with_uncommitted_tail(&mut cluster);
        cluster.write(3);
        for node in followers {
            cluster.flip(node, 4, 100);
            cluster.scrub(node);
        }
        cluster.sleep_ms(3000);
        cluster.start_all(&[deposed]);
        cluster.assert_whole();
    });
}

#[test]
fn the_first_commit_of_an_epoch_is_checkpointed_at_once() {
    let mut cluster = Cluster::empty(true, &[("log.flush.offset.checkpoint.interval.ms", "900000")]);
    cluster.write(1);
    let (_, followers) = depose_with_uncommitted_tail(&mut cluster);
    cluster.write(1);
    cluster.sleep_ms(2000);
    for node in followers {
        let checkpoint = cluster.disk(node).read_small("replication-offset-checkpoint", 1000).expect("it exists");
        assert!(checkpoint.ends_with(b"t 0 2\n"), "{}", String::from_utf8_lossy(&checkpoint));
    }
}

/// Removes the batches from `offset` on, without a trace.
fn cut(cluster: &Cluster, node: i32, offset: i64) {
    let (path, position) = cluster.locate(node, offset);
    cluster.disk(node).open(&path, Open::Write).and_then(|file| file.truncate(position)).expect("the disk works");
}

#[test]
fn the_longest_log_wins_and_adopts_a_deletion_that_it_missed() {
    use crate::remote_storage::fixture::{EARLIEST, LATEST, list_request};
    for has_elr in [true, false] {
        let mut cluster = Cluster::empty(has_elr, &[("min.insync.replicas", "1")]);
        cluster.write(6);
        let (leader, followers) = (cluster.leader(), cluster.followers());
        followers.into_iter().for_each(|node| cluster.kill(node));
        let partitions = vec![wire::delete_records_request::DeleteRecordsPartition { offset: 2, ..Default::default() }];
        let topics = vec![wire::delete_records_request::DeleteRecordsTopic {
            name: "t".into(),
            partitions,
            ..Default::default()
        }];
        cluster.exchange(leader, 2, &wire::DeleteRecordsRequest { topics, timeout_ms: 100, ..Default::default() });
        cluster.kill(leader);
        cut(&cluster, leader, 4);
        cluster.start_all(&[leader, followers[0], followers[1]]);
        let leader = cluster.leader();
        assert_eq!(
            [EARLIEST, LATEST].map(|at| cluster.exchange(leader, 11, &list_request(at)).topics[0].partitions[0].offset),
            [2, 6],
            "{:#?}",
            cluster.lines
        );
    }
}

#[test]
fn a_stale_replica_does_not_confirm_a_shortened_log() {
    let mut cluster = Cluster::empty(true, &[("min.insync.replicas", "2"), ("log.flush.interval.messages", "1")]);
    cluster.write(3);
    let (leader, [damaged, stale]) = (cluster.leader(), cluster.followers());
    cluster.stop(stale);
    cluster.kill(stale);
    cluster.sleep_ms(3000);
    cluster.write(6);
    cluster.kill_all();
    cut(&cluster, leader, 3);
    cluster.flip(damaged, 6, 100);
    let kept = cluster.log(damaged);
    cluster.start_all(&[stale, damaged, leader]);
    cluster.sleep_ms(40_000);
    assert!(cluster.leader() == -1 && cluster.log(damaged) == kept, "{:#?}", cluster.lines);
}

#[test]
fn a_deleted_file_does_not_explain_a_missing_first_segment() {
    let mut cluster = Cluster::start(true, &[]);
    let [victim, _] = cluster.followers();
    cluster.kill(victim);
    [0, 10].into_iter().for_each(|base| cluster.remove_segment(victim, base));
    cluster.disk(victim).write_small(&format!("t-0/{:020}.log.deleted", 0), &[], true).expect("the disk works");
    cluster.start_all(&[victim]);
    cluster.assert_whole();
}

#[test]
fn a_follower_cannot_accept_the_loss_of_records_that_others_have() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop_all(NODES);
    cluster.remove_segment(3, 0);
    cluster.disk(3).write_small("t-0/vltava_accept_loss", &[], true).expect("the disk works");
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

#[test]
fn a_new_topic_is_checkpointed_with_its_first_commit() {
    let mut cluster = Cluster::empty(true, &[]);
    cluster.write(3);
    cluster.sleep_ms(2000);
    let (leader, [stopped, late]) = (cluster.leader(), cluster.followers());
    cluster.kill_all();
    [leader, stopped].into_iter().for_each(|node| cluster.disk(node).remove_folder("t-0").expect("the disk works"));
    cluster.start_all(&[leader, stopped]);
    assert_eq!(cluster.leader(), -1);
    cluster.start_all(&[late]);
    cluster.assert_whole();
}

#[test]
fn replicas_that_end_with_an_earlier_epoch_fill_a_hole_in_the_longest_log() {
    let mut cluster = Cluster::empty(true, &[("min.insync.replicas", "1")]);
    cluster.write(10);
    let [survivor, other] = cluster.followers();
    for node in [other, cluster.leader()] {
        cluster.stop(node);
        cluster.kill(node);
        cluster.start_all(&[node]);
    }
    assert_eq!(cluster.leader(), survivor);
    cluster.write(2);
    cluster.kill_all();
    NODES.into_iter().for_each(|node| cluster.remove_segment(node, if node == survivor { 0 } else { 10 }));
    cluster.start_all(&NODES);
    cluster.assert_whole();
}

/// Kills all nodes. Their disks keep everything, but cannot show that.
fn lose_power_after_write_back(cluster: &mut Cluster, damage: impl FnOnce(&Cluster)) {
    cluster.kill_all();
    damage(cluster);
    NODES.into_iter().for_each(|node| lose_power_after_syncing(cluster.disk(node)));
    cluster.start_all(&NODES);
}

fn lose_power_after_syncing(disk: &MemoryDisk) {
    for (path, _) in disk.files().into_iter().filter(|(path, _)| path.starts_with("t-0/")) {
        disk.open(&path, Open::Write).and_then(|file| file.sync()).expect("the disk works");
    }
    disk.sync_folder("t-0").and_then(|()| disk.sync_folder("")).expect("the disk works");
    disk.lose_power();
}

#[test]
fn a_flipped_leader_epoch_after_a_power_loss_neither_wins_nor_blocks_an_election() {
    // To the next epoch or far beyond.
    for (offset, bit) in [(26, 1), (26, 64), (27, 64)] {
        let mut cluster = Cluster::start(true, &[]);
        cluster.write(4);
        lose_power_after_write_back(&mut cluster, |cluster| {
            cut(cluster, 1, 28);
            let (path, position) = cluster.locate(1, offset);
            cluster.disk(1).rot(&path, position + 15, bit);
        });
        cluster.assert_whole();
    }
}

#[test]
fn a_replica_that_lost_its_topic_id_with_the_power_still_repairs_the_others() {
    let mut cluster = Cluster::start(true, &[]);
    lose_power_after_write_back(&mut cluster, |cluster| {
        cluster.disk(1).write_small("t-0/partition.metadata", b"", true).expect("the disk works");
        [2, 3].into_iter().for_each(|node| cluster.flip(node, 4, 500));
    });
    [2, 3].into_iter().for_each(|node| cluster.scrub(node));
    cluster.sleep_ms(15_000);
    cluster.assert_whole();
}

#[test]
fn an_emptied_clean_shutdown_marker_does_not_hide_a_lost_segment() {
    for base in [0, 10] {
        let mut cluster = Cluster::start(true, &[]);
        cluster.stop(1);
        cluster.disk(1).write_small(".kafka_cleanshutdown", b"", true).expect("the disk works");
        cluster.remove_segment(1, base);
        cluster.start_all(&[1]);
        cluster.assert_whole();
    }
}

#[test]
fn a_wrong_base_offset_does_not_hide_a_truncated_segment() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.kill(1);
    // 15 becomes 19, the last offset of its segment.
    cut(&cluster, 1, 16);
    let (path, position) = cluster.locate(1, 15);
    cluster.disk(1).rot(&path, position + 7, 15 ^ 19);
    cluster.start_all(&[1]);
    cluster.assert_whole();
}

/// Gives the last two batches of broker 1 the leader epoch 64.
fn raise_last_epochs(cluster: &Cluster) {
    for (path, position) in [27, 28].map(|offset| cluster.locate(1, offset)) {
        cluster.disk(1).rot(&path, position + 15, 64);
    }
}

/// As if an earlier release had written the log.
pub(super) fn remove_history(disk: &MemoryDisk) {
    for (path, _) in disk.files().into_iter().filter(|(path, _)| path.contains("vltava_epochs")) {
        disk.remove(&path).expect("the disk works");
    }
}

#[test]
fn equal_flips_to_a_leader_epoch_ahead_of_the_metadata_are_repaired() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.write(4);
    lose_power_after_write_back(&mut cluster, raise_last_epochs);
    cluster.assert_whole();
}

#[test]
fn a_replica_whose_last_leader_epoch_is_ahead_of_the_metadata_says_so() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.write(4);
    lose_power_after_write_back(&mut cluster, |cluster| {
        raise_last_epochs(cluster);
        remove_history(cluster.disk(1));
        let checkpoint = b"0\n2\n0 0\n64 27\n";
        cluster.disk(1).write_small("t-0/leader-epoch-checkpoint", checkpoint, true).expect("the disk works");
    });
    let issue = cluster.issue(1, "offline_replicas");
    assert!(issue.contains("later leader epoch than the metadata") && issue.ends_with("t-0"), "{issue}");
}

#[test]
fn a_flipped_leader_epoch_does_not_move_a_checkpointed_change_after_a_power_loss() {
    // The last batch of an epoch takes on the next one, or the first batch the previous one.
    let unsynced = [("log.flush.interval.messages", "9223372036854775807")];
    for (offset, settings) in [(24, &unsynced[..]), (25, &unsynced), (24, &[]), (25, &[])] {
        let mut cluster = Cluster::start(true, settings);
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.start_all(&[leader]);
        cluster.write(3);
        cluster.sleep_ms(6000);
        let epoch_of = |cluster: &Cluster, offset| {
            let log = cluster.log(1);
            let (header, _) = record::Batches::new(&log).flatten().nth(offset).expect("it exists");
            u8::try_from(header.leader_epoch.0).expect("it is small")
        };
        let mask = epoch_of(&cluster, 24) ^ epoch_of(&cluster, 25);
        lose_power_after_write_back(&mut cluster, |cluster| {
            let (path, position) = cluster.locate(1, offset);
            cluster.disk(1).rot(&path, position + 15, mask);
        });
        // Recovery need not read the batches below the recovery point.
        if settings.is_empty() {
            cluster.scrub(1);
            cluster.sleep_ms(15_000);
        }
        cluster.assert_whole();
    }
}

#[test]
fn a_follower_without_a_history_whose_last_batch_has_taken_on_a_later_epoch_of_its_leader_is_copied() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.write(2);
    let (leader, [follower, other]) = (cluster.leader(), cluster.followers());
    cluster.kill(follower);
    cluster.sleep_ms(1000);
    cluster.write(2);
    cluster.kill(leader);
    cluster.start_all(&[leader]);
    cluster.write(2);
    let log = cluster.log(other);
    let (last, _) = record::Batches::new(&log).flatten().last().expect("it has records");
    let ((path, position), disk) = (cluster.locate(follower, 26), cluster.disk(follower));
    disk.rot(&path, position + 15, u8::try_from(last.leader_epoch.0).expect("it is small"));
    remove_history(disk);
    lose_power_after_syncing(disk);
    cluster.start_all(&[follower]);
    cluster.assert_whole();
    let is_copied = |line: &String| line.contains("a later leader epoch than the leader's next one");
    assert!(cluster.lines.iter().any(is_copied), "{}", cluster.lines.join("\n"));
}

/// A new leader epoch begins at offset 27. Returns the cluster, and the checkpoints that its nodes had with `checkpointed` records.
fn change_epoch_after(checkpointed: usize) -> (Cluster, [Files; 3]) {
    let mut cluster = Cluster::start(true, &[]);
    cluster.write(checkpointed - 25);
    cluster.sleep_ms(6000);
    let outdated = NODES.map(|node| cluster.checkpoints(node));
    cluster.write(27 - checkpointed);
    let leader = cluster.leader();
    cluster.kill(leader);
    cluster.start_all(&[leader]);
    cluster.write(3);
    (cluster, outdated)
}

/// Leaves a killed node without a checkpoint that has the new epoch. The `flipped` batch takes on the epoch on the other side of the change.
fn lose_new_epoch(cluster: &Cluster, node: i32, outdated: &[Files; 3], flipped: Option<i64>) {
    cluster.restore(node, &outdated[usize::try_from(node - 1).expect("a node id")]);
    let (disk, log) = (cluster.disk(node), cluster.log(node));
    disk.write_small("t-0/leader-epoch-checkpoint", b"", true).expect("the disk works");
    let epochs = Vec::from_iter(record::Batches::new(&log).flatten().map(|(header, _)| header.leader_epoch.0));
    let mask = u8::try_from(epochs[26] ^ epochs[27]).expect("it is small");
    assert_ne!(mask, 0);
    if let Some((path, position)) = flipped.map(|offset| cluster.locate(node, offset)) {
        disk.rot(&path, position + 15, mask);
    }
    lose_power_after_syncing(disk);
}

#[test]
fn a_follower_finds_a_flipped_epoch_that_no_checkpoint_covers() {
    // Nothing flips, the last batch of an epoch takes on the next one, or the first batch the previous one.
    for (checkpointed, flipped) in [(25, None), (25, Some(26)), (25, Some(27)), (27, Some(26))] {
        let (mut cluster, outdated) = change_epoch_after(checkpointed);
        let [follower, _] = cluster.followers();
        cluster.kill(follower);
        lose_new_epoch(&cluster, follower, &outdated, flipped);
        cluster.start_all(&[follower]);
        cluster.assert_whole();
        assert_eq!(cluster.repairs(follower).findings, u64::from(flipped.is_some()), "{}", cluster.lines.join("\n"));
    }
}

#[test]
fn a_flipped_epoch_that_no_checkpoint_covers_is_repaired_after_a_power_loss_on_all_nodes() {
    // The damaged log may have the only copy of the last record.
    for has_only_copy in [false, true] {
        let (mut cluster, outdated) = change_epoch_after(25);
        let (leader, followers) = (cluster.leader(), cluster.followers());
        cluster.kill_all();
        NODES.into_iter().for_each(|node| lose_new_epoch(&cluster, node, &outdated, (node == leader).then_some(26)));
        for node in followers.into_iter().filter(|_| has_only_copy) {
            cut(&cluster, node, 29);
        }
        cluster.start_all(&NODES);
        let findings = NODES.map(|node| cluster.repairs(node).findings);
        assert_eq!(findings, NODES.map(|node| u64::from(node == leader)), "{}", cluster.lines.join("\n"));
        cluster.assert_whole();
    }
}

#[test]
fn a_flipped_epoch_is_repaired_while_the_third_replica_is_down() {
    let (mut cluster, outdated) = change_epoch_after(25);
    let [follower, other] = cluster.followers();
    for node in [follower, other] {
        cluster.kill(node);
    }
    lose_new_epoch(&cluster, follower, &outdated, Some(26));
    cluster.start_all(&[follower]);
    cluster.sleep_ms(30_000);
    assert_eq!(cluster.repairs(follower).findings, 1, "{}", cluster.lines.join("\n"));
    cluster.start_all(&[other]);
    cluster.assert_whole();
    assert_eq!(cluster.repairs(follower).findings, 1);
}

#[test]
fn an_intact_batch_that_only_seemed_wrong_beside_damage_needs_no_other_copy() {
    let mut cluster = Cluster::empty(true, &[]);
    cluster.write(28);
    cluster.kill_all();
    for node in [2, 3] {
        cut(&cluster, node, 26);
    }
    // Both base offsets rise, and the batch behind them then seems to be out of order.
    for ((path, position), mask) in [24, 25].map(|offset| cluster.locate(1, offset)).into_iter().zip([64, 128]) {
        cluster.disk(1).rot(&path, position + 7, mask);
    }
    cluster.start_all(&NODES);
    cluster.assert_whole();
}
