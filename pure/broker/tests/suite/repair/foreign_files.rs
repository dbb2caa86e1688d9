//! Intact files of another log never pass for a replica's own.

use super::cluster::{Cluster, NODES, VALUE_BYTES};
use crate::directories::{create, delete_records, fetch_from, partitions, produce};
use crate::share_partitions::queue::alter_configs;
use log::{Disk, DiskFile, MemoryDisk, Open};
use metadata::config::ResourceKind::Topic;
use std::ops::Range;
use types::ErrorCode;

/// `t-0` has 25 records, and `other-0` has `count` of the same size.
fn with_other_log(count: usize) -> Cluster {
    let mut cluster = Cluster::start(true, &[]);
    create(&mut cluster, "other", 1, 3);
    let leader = partitions(&mut cluster, 1, "other")[0].leader_id;
    for _ in 0..count {
        assert_eq!(produce(&mut cluster, leader, "other", 0, &"x".repeat(VALUE_BYTES)), ErrorCode::NONE);
    }
    cluster.sleep_ms(6000);
    cluster
}

/// Copies the files whose names begin with `prefix` from `other-0` to `t-0`.
fn overwrite(cluster: &Cluster, node: i32, prefix: &str) {
    for (path, bytes) in cluster.disk(node).files() {
        if let Some(name) = path.strip_prefix("other-0/").filter(|name| name.starts_with(prefix)) {
            cluster.disk(node).write_small(&format!("t-0/{name}"), &bytes, true).expect("the disk works");
        }
    }
}

#[test]
fn the_segments_of_another_partition_are_replaced() {
    for (count, victim) in [15, 25, 37].into_iter().flat_map(|count| NODES.map(|victim| (count, victim))) {
        let mut cluster = with_other_log(count);
        cluster.kill_all();
        [0, 10, 20].into_iter().for_each(|base| cluster.remove_segment(victim, base));
        overwrite(&cluster, victim, "0");
        cluster.start_all(&NODES);
        cluster.assert_whole();
    }
}

#[test]
fn one_segment_of_another_log_is_found_at_startup_or_by_a_scrub() {
    for (base, is_running) in [0, 10, 20].into_iter().flat_map(|base| [(base, false), (base, true)]) {
        let mut cluster = with_other_log(25);
        let victim = cluster.leader();
        overwrite(&cluster, victim, &format!("{base:020}.log"));
        if is_running {
            cluster.scrub(victim);
            cluster.sleep_ms(10_000);
        } else {
            cluster.kill_all();
            cluster.start_all(&NODES);
        }
        cluster.assert_whole();
    }
}

#[test]
fn a_flipped_bit_in_one_segment_does_not_hide_another_of_another_log() {
    // In the base offset and in the record count.
    for position in [7, 60] {
        let mut cluster = with_other_log(35);
        cluster.write(10);
        cluster.sleep_ms(6000);
        let victim = cluster.leader();
        cluster.kill_all();
        overwrite(&cluster, victim, &format!("{:020}.log", 20));
        cluster.flip(victim, 10, position);
        cluster.start_all(&NODES);
        cluster.assert_whole();
    }
}

/// A running broker reads this, because it keeps its files open.
fn overwrite_in_place(cluster: &Cluster, node: i32, base: i64) {
    let (disk, name) = (cluster.disk(node), format!("{base:020}.log"));
    let file = disk.open(&format!("t-0/{name}"), Open::Write).expect("it exists");
    let (_, other) = disk.files().into_iter().find(|it| it.0 == format!("other-0/{name}")).expect("it exists");
    file.write_at(0, &[&other]).expect("the disk works");
}

#[test]
fn a_copy_that_begins_within_a_segment_of_another_log_is_refused() {
    let mut cluster = with_other_log(25);
    super::start_offsets::lead(&mut cluster, 1);
    let (victim, [emptied, _]) = (cluster.leader(), cluster.followers());
    delete_records(&mut cluster, "t", 12);
    cluster.stop(emptied);
    cluster.kill(emptied);
    cluster.disk(emptied).remove_folder("t-0").expect("the disk works");
    overwrite_in_place(&cluster, victim, 10);
    cluster.start_all(&[emptied]);
    for node in NODES {
        super::start_offsets::lead(&mut cluster, node);
        let read = fetch_from(&mut cluster, node, "t", 0, 12).expect("the offset is in the log");
        assert!(read.starts_with(&cluster.acknowledged[12..20]), "broker {node}: {}", cluster.lines.join("\n"));
    }
}

#[test]
fn a_repair_does_not_copy_a_segment_of_another_log() {
    let mut cluster = with_other_log(25);
    let (leader, [damaged, _]) = (cluster.leader(), cluster.followers());
    overwrite_in_place(&cluster, leader, 10);
    cluster.remove_segment(damaged, 10);
    cluster.scrub(damaged);
    cluster.sleep_ms(10_000);
    assert_eq!(cluster.repairs(damaged).findings, 1);
    assert!(!cluster.log(damaged).windows(100).any(|it| it == [b'x'; 100]));
    cluster.scrub(leader);
    cluster.sleep_ms(10_000);
    cluster.assert_whole();
}

#[test]
fn a_replica_that_is_offline_for_a_segment_of_another_log_does_not_serve_it() {
    let mut cluster = with_other_log(25);
    let (leader, [damaged, intact]) = (cluster.leader(), cluster.followers());
    cluster.stop(intact);
    overwrite_in_place(&cluster, leader, 10);
    cluster.remove_segment(damaged, 10);
    [leader, damaged].into_iter().for_each(|node| cluster.scrub(node));
    cluster.sleep_ms(10_000);
    assert!(!cluster.log(damaged).windows(100).any(|it| it == [b'x'; 100]));
    cluster.start_all(&[intact]);
    cluster.assert_whole();
}

#[test]
fn a_new_replica_does_not_copy_a_segment_of_another_log_that_begins_earlier() {
    let mut cluster = with_other_log(25);
    let (victim, [emptied, _]) = (cluster.leader(), cluster.followers());
    cluster.stop(emptied);
    cluster.kill(emptied);
    cluster.disk(emptied).remove_folder("t-0").expect("the disk works");
    let files = cluster.disk(victim).files().into_iter();
    let segments = files.filter(|(path, _)| path.starts_with("other-0/") && path.ends_with(".log"));
    let other: Vec<u8> = segments.flat_map(|(_, bytes)| bytes).collect();
    let size = other.len() / 25;
    let file = cluster.disk(victim).open("t-0/00000000000000000010.log", Open::Write).expect("it exists");
    file.write_at(0, &[&other[8 * size..18 * size]]).expect("the disk works");
    cluster.start_all(&[emptied]);
    cluster.assert_whole();
}

#[test]
fn a_new_replica_does_not_copy_a_segment_of_another_log() {
    for base in [0, 10, 20] {
        let mut cluster = with_other_log(25);
        let (victim, [emptied, _]) = (cluster.leader(), cluster.followers());
        cluster.stop(emptied);
        cluster.kill(emptied);
        cluster.disk(emptied).remove_folder("t-0").expect("the disk works");
        overwrite_in_place(&cluster, victim, base);
        cluster.start_all(&[emptied]);
        cluster.assert_whole();
    }
}

/// Node 2 had uncommitted records at offsets 5 to 7, which a new leader has replaced. Returns its disk from before that.
fn with_replaced_tail() -> (Cluster, MemoryDisk) {
    with_replaced_records(b"uncommitted")
}

fn with_replaced_records(value: &[u8]) -> (Cluster, MemoryDisk) {
    let mut cluster = Cluster::empty(true, &[]);
    assert_eq!(cluster.leader(), 2);
    cluster.write(5);
    [1, 3].into_iter().for_each(|node| cluster.kill(node));
    for _ in 0..3 {
        let mut batch = record::Builder::new(Default::default());
        batch.append(cluster.now.wall, None, Some(value), &[]);
        cluster.exchange(2, 9, &crate::requests::produce("t", 0, 1, batch.finish()));
    }
    cluster.kill(2);
    let older = cluster.disk(2).deep_copy(1);
    cluster.start_all(&[1, 3]);
    cluster.write(10);
    cluster.start_all(&[2]);
    cluster.assert_whole();
    (cluster, older)
}

fn copy_files(from: &MemoryDisk, to: &MemoryDisk, prefix: &str) {
    for (path, bytes) in from.files().into_iter().filter(|(path, _)| path.starts_with(prefix)) {
        to.write_small(&path, &bytes, true).expect("the disk works");
    }
}

#[test]
fn an_older_copy_of_a_segment_does_not_bring_back_uncommitted_records() {
    let (mut cluster, older) = with_replaced_tail();
    cluster.stop(2);
    copy_files(&older, cluster.disk(2), "t-0/00000000000000000000.log");
    cluster.start_all(&[2]);
    cluster.assert_whole();
}

/// Node 2 has its uncommitted batches again, from offset `first` to 7.
fn with_lost_write(first: i64, stops: bool) -> Cluster {
    let (mut cluster, older) = with_replaced_records(&vec![b'u'; VALUE_BYTES]);
    if stops {
        cluster.stop(2);
    }
    let ((path, from), (_, to)) = (cluster.locate(2, first), cluster.locate(2, 8));
    let old = older.read_small(&path, usize::MAX).expect("it exists");
    assert_eq!(old.len() as u64, to);
    write_part(&cluster, 2, &path, &old, from..to);
    cluster
}

#[test]
fn a_lost_write_does_not_bring_back_whole_uncommitted_batches() {
    for (first, restarts) in [(5, false), (6, false), (5, true), (6, true)] {
        let mut cluster = with_lost_write(first, restarts);
        if restarts {
            cluster.start_all(&[2]);
        }
        cluster.scrub(2);
        cluster.sleep_ms(20_000);
        cluster.assert_whole();
    }
}

#[test]
fn a_lost_write_is_found_without_the_leader_epoch_checkpoint() {
    for has_history in [false, true] {
        let mut cluster = with_lost_write(5, true);
        cluster.disk(2).remove("t-0/leader-epoch-checkpoint").expect("the disk works");
        if !has_history {
            super::elections::remove_history(cluster.disk(2));
        }
        cluster.start_all(&[2]);
        // With a history, the start need not read the batches.
        if has_history {
            cluster.scrub(2);
            cluster.sleep_ms(20_000);
        }
        cluster.assert_whole();
    }
}

#[test]
fn a_replica_with_a_lost_write_repairs_the_others() {
    let mut cluster = with_lost_write(5, false);
    [1, 3].into_iter().for_each(|node| cluster.flip(node, 12, 500));
    NODES.into_iter().for_each(|node| cluster.scrub(node));
    cluster.sleep_ms(20_000);
    cluster.assert_whole();
}

#[test]
fn compaction_finds_a_lost_write() {
    let mut cluster = with_lost_write(5, false);
    alter_configs(&mut cluster, 1, Topic, "t", &[("cleanup.policy", "compact")]).expect("it is valid");
    cluster.sleep_ms(70_000);
    assert_eq!(cluster.repairs(2).findings, 1);
}

#[test]
fn a_repair_does_not_keep_the_intact_batches_of_a_misdirected_write() {
    for (torn_start, torn_end) in [(500, 0), (0, 500), (500, 500)] {
        let mut cluster = with_other_log(25);
        let victim = cluster.leader();
        let ((path, from), (_, to)) = (cluster.locate(victim, 13), cluster.locate(victim, 16));
        let other = cluster.disk(victim).read_small(&path.replace("t-0", "other-0"), usize::MAX).expect("it exists");
        write_part(&cluster, victim, &path, &other, from + torn_start..to + torn_end);
        cluster.scrub(victim);
        cluster.sleep_ms(20_000);
        cluster.assert_whole();
    }
}

/// Gives the file the bytes that `source` has at the same positions.
fn write_part(cluster: &Cluster, node: i32, path: &str, source: &[u8], positions: Range<u64>) {
    let [from, to] = [positions.start, positions.end].map(|it| usize::try_from(it).expect("it is small"));
    let file = cluster.disk(node).open(path, Open::Write).expect("it exists");
    file.write_at(positions.start, &[&source[from..to]]).and_then(|()| file.sync()).expect("the disk works");
}

#[test]
fn an_older_directory_with_uncommitted_records_is_copied_again() {
    for stopped in [&[2][..], &[1, 2, 3]] {
        let (mut cluster, older) = with_replaced_tail();
        for node in stopped {
            cluster.stop(*node);
            cluster.kill(*node);
        }
        let disk = cluster.disk(2);
        disk.remove_folder("t-0").and_then(|()| disk.create_folder("t-0")).expect("the disk works");
        copy_files(&older, disk, "t-0/");
        cluster.start_all(stopped);
        cluster.assert_whole();
    }
}

#[test]
fn a_log_without_a_topic_id_is_not_adopted_by_a_later_topic() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.kill(3);
    check_later_topic(cluster, |cluster| cluster.disk(3).remove(TOPIC_ID).expect("the disk works"));
}

#[test]
fn a_log_is_not_adopted_by_a_later_topic_whose_id_it_was_given() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.stop(3);
    cluster.kill(3);
    check_later_topic(cluster, |cluster| {
        let id = cluster.disk(1).read_small(TOPIC_ID, 100).expect("it exists");
        cluster.disk(3).write_small(TOPIC_ID, &id, true).expect("the disk works");
    });
}

const TOPIC_ID: &str = "t-0/partition.metadata";

/// Creates the topic again while node 3 is down.
fn check_later_topic(mut cluster: Cluster, change_id: fn(&Cluster)) {
    cluster.sleep_ms(1000);
    let request = wire::DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
    assert!(cluster.exchange(1, 5, &request).responses[0].error_code.is_ok());
    cluster.sleep_ms(1000);
    crate::share_partitions::queue::create_topic(&mut cluster, "t", &[&NODES], &[]);
    cluster.acknowledged = vec!["new".to_owned()];
    assert!(crate::directories::produce(&mut cluster, 1, "t", 0, "new").is_ok());
    change_id(&cluster);
    cluster.start_all(&[3]);
    assert!(cluster.log(3) == cluster.log(1));
    assert!(cluster.issue(3, "stray_replicas").contains("t-0."));
}

#[test]
fn a_batch_that_is_cut_out_of_the_active_segment_returns() {
    for (is_running, has_flip) in [(true, false), (true, true), (false, false)] {
        let mut cluster = Cluster::start(true, &[]);
        let leader = cluster.leader();
        if has_flip {
            cluster.flip(leader, 4, 500);
        }
        let ((path, from), (_, to)) = (cluster.locate(leader, 21), cluster.locate(leader, 22));
        let mut bytes = cluster.disk(leader).read_small(&path, usize::MAX).expect("it exists");
        bytes.drain(usize::try_from(from).expect("it is small")..usize::try_from(to).expect("it is small"));
        if !is_running {
            cluster.kill(leader);
        }
        cluster.disk(leader).write_small(&path, &bytes, true).expect("the disk works");
        if is_running {
            cluster.scrub(leader);
        } else {
            cluster.restart(leader, &[0]);
        }
        cluster.sleep_ms(20_000);
        cluster.assert_whole();
    }
}
