//! A follower with a wrong clock, or one that was away for long, later leads with the same records as the others.

use super::cluster::{Cluster, NODES, VALUE_BYTES};
use crate::directories::produce_record;
use crate::storage::reassign;
use log::{Disk, MemoryDisk};
use record::Batches;
use types::ErrorCode;
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};

const DAY_MS: i64 = 86_400_000;

#[test]
fn a_follower_does_not_expire_records_by_its_own_clock() {
    let mut cluster = Cluster::start(true, &[("log.retention.check.interval.ms", "1000")]);
    cluster.hide_clocks();
    let [follower, _] = cluster.followers();
    cluster.skew_ms = Some((usize::try_from(follower).expect("a node id"), 8 * DAY_MS));
    cluster.sleep_ms(19_000);
    cluster.skew_ms = None;
    assert_eq!(cluster.problem(), None);

    cluster.clock_step_ms = 8 * DAY_MS;
    cluster.sleep_ms(19_000);
    assert_eq!(cluster.log(follower), [0; 0], "it deletes what its leader has");
}

const COMPACTED: &[(&str, &str)] = &[
    ("log.cleanup.policy", "compact"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.cleaner.delete.retention.ms", "1000"),
];

fn compact_twice(cluster: &mut Cluster) {
    let (leader, value) = (cluster.leader(), "v".repeat(VALUE_BYTES));
    for _ in 0..3 {
        for _ in 0..11 {
            assert_eq!(produce_record(cluster, leader, "t", 0, (Some("other"), Some(&value))), ErrorCode::NONE);
        }
        cluster.sleep_ms(20_000);
    }
}

#[test]
fn an_older_copy_of_a_node_does_not_keep_a_deleted_key() {
    check_older_copy(|cluster, older| cluster.disks[2][0] = older);
}

#[test]
fn an_older_copy_of_a_partition_does_not_keep_a_deleted_key() {
    check_older_copy(|cluster, older| {
        let disk = cluster.disk(3);
        disk.remove_folder("t-0").and_then(|()| disk.create_folder("t-0")).expect("the disk works");
        for (path, bytes) in older.files().into_iter().filter(|(path, _)| path.starts_with("t-0/")) {
            disk.write_small(&path, &bytes, true).expect("the disk works");
        }
    });
}

/// `restore` puts back what node 3 had before a key was deleted. The others have lost their state files in turn since.
fn check_older_copy(restore: fn(&mut Cluster, MemoryDisk)) {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let leader = cluster.leader();
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("last"), Some("kept"))), ErrorCode::NONE);
    let older = cluster.disk(3).deep_copy(1);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    compact_twice(&mut cluster);
    assert_eq!(values_of_key(&cluster.log(leader)), [false; 0]);
    for node in [1, 2] {
        cluster.stop(node);
        cluster.disk(node).remove(".vltava_state").expect("the disk works");
        cluster.start_all(&[node]);
    }
    cluster.stop(3);
    cluster.kill(3);
    restore(&mut cluster, older);
    cluster.start_all(&[3]);
    assert_eq!(values_of_key(&cluster.log(3)), [false; 0]);
    assert_eq!(NODES.map(|node| cluster.health_issues(node)), [[], [], []]);
}

#[test]
fn tombstones_stay_until_every_replica_has_them() {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let ([away, _], leader) = (cluster.followers(), cluster.leader());
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    cluster.stop(away);
    cluster.kill(away);
    cluster.sleep_ms(1000);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    compact_twice(&mut cluster);
    assert_eq!(values_of_key(&cluster.log(leader)), [false]);
    cluster.start_all(&[away]);
    compact_twice(&mut cluster);
    assert_eq!([away, leader].map(|node| values_of_key(&cluster.log(node))), [[false; 0]; 2]);
    assert_eq!(cluster.repairs(away).findings, 0, "it keeps its log");
}

/// For each record of the key, whether it has a value.
fn values_of_key(log: &[u8]) -> Vec<bool> {
    let mut values = Vec::new();
    for (_, batch) in Batches::new(log).flatten() {
        let mut records = record::records(batch, 1 << 20).expect("records");
        while let Some(record) = records.next_record().expect("a record") {
            values.extend((record.key == Some(b"key")).then_some(record.value.is_some()));
        }
    }
    values
}

#[test]
fn the_deleted_files_of_a_compaction_do_not_explain_a_truncated_segment() {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let ([victim, _], leader) = (cluster.followers(), cluster.leader());
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("kept"))), ErrorCode::NONE);
    compact_twice(&mut cluster);
    cluster.kill(victim);
    for suffix in ["log", "index", "timeindex"] {
        cluster.disk(victim).write_small(&format!("t-0/{:020}.{suffix}", 0), &[], true).expect("the disk works");
    }
    cluster.start_all(&[victim]);
    assert_eq!(values_of_key(&cluster.log(victim)), [true]);
}

#[test]
fn a_crash_after_a_compaction_does_not_let_an_older_copy_keep_a_deleted_key() {
    let mut cluster =
        Cluster::empty(true, &[COMPACTED, &[("log.flush.offset.checkpoint.interval.ms", "900000")]].concat());
    let leader = cluster.leader();
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    let older = cluster.disk(3).deep_copy(1);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    compact_twice(&mut cluster);
    cluster.kill_all();
    cluster.disks[2][0] = older;
    cluster.start_all(&NODES);
    assert_eq!(values_of_key(&cluster.log(3)), [false; 0]);
}

#[test]
fn a_tombstone_is_removed_only_after_a_checkpoint_records_that() {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let leader = cluster.leader();
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    cluster.hold_checkpoints();
    compact_twice(&mut cluster);
    assert_eq!(NODES.map(|node| values_of_key(&cluster.log(node))), [[false]; 3]);
    cluster.release_jobs();
    cluster.sleep_ms(1000);
    assert_eq!(NODES.map(|node| values_of_key(&cluster.log(node))), [[false; 0]; 3]);
}

#[test]
fn a_removed_replica_that_is_added_to_a_single_one_does_not_keep_a_deleted_key() {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let ([away, _], leader) = (cluster.followers(), cluster.leader());
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    cluster.stop(away);
    let older = cluster.disk(away).deep_copy(1);
    cluster.start_all(&[away]);
    reassign(&mut cluster, "t", &[leader]);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    compact_twice(&mut cluster);
    assert_eq!(values_of_key(&cluster.log(leader)), [false; 0]);
    cluster.stop(away);
    cluster.kill(away);
    cluster.disk(away).create_folder("t-0").expect("the disk works");
    for (path, bytes) in older.files().into_iter().filter(|(path, _)| path.starts_with("t-0/")) {
        cluster.disk(away).write_small(&path, &bytes, true).expect("the disk works");
    }
    let partitions = vec![ReassignablePartition { replicas: Some(vec![leader, away]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions, ..Default::default() }];
    cluster.exchange(leader, 0, &wire::AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    cluster.start_all(&[away]);
    assert_eq!(crate::directories::partitions(&mut cluster, leader, "t")[0].isr_nodes.len(), 2);
    assert_eq!(values_of_key(&cluster.log(away)), [false; 0]);
}

#[test]
fn a_leader_that_lost_its_state_file_does_not_let_an_older_copy_keep_a_deleted_key() {
    let mut cluster = Cluster::empty(true, COMPACTED);
    let leader = cluster.leader();
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), Some("deleted"))), ErrorCode::NONE);
    let older = cluster.disk(3).deep_copy(1);
    assert_eq!(produce_record(&mut cluster, leader, "t", 0, (Some("key"), None)), ErrorCode::NONE);
    compact_twice(&mut cluster);
    cluster.stop_all([3, 2, 1]);
    [1, 2].into_iter().for_each(|node| cluster.disk(node).remove(".vltava_state").expect("the disk works"));
    cluster.disks[2][0] = older;
    cluster.start_all(&NODES);
    assert_eq!(values_of_key(&cluster.log(3)), [false; 0]);
}
