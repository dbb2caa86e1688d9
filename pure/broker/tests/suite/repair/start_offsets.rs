//! Every replica adopts its leader's log start offset, so damage must never raise one.

use super::cluster::{Cluster, NODES};
use crate::directories::{delete_records, fetch_from};
use crate::share_partitions::queue::{alter_configs, message};
use crate::storage::reassign;
use log::{Disk, DiskFile, Open};
use metadata::config::ResourceKind::Topic;
use types::ErrorCode;

pub fn lead(cluster: &mut Cluster, node: i32) {
    reassign(cluster, "t", &[node, node % 3 + 1, (node + 1) % 3 + 1]);
    cluster.exchange(node, 2, &message!(ElectLeadersRequest { topic_partitions: None }));
    cluster.sleep_ms(3000);
    assert_eq!(cluster.leader(), node, "{:#?}", cluster.lines);
}

#[test]
fn a_leader_that_lost_its_first_segment_does_not_confirm_a_deletion() {
    let mut cluster = Cluster::start(true, &[]);
    lead(&mut cluster, 1);
    cluster.stop(3);
    cluster.kill(3);
    cluster.remove_segment(1, 0);
    cluster.flip(2, 4, 500);
    for node in [2, 1] {
        cluster.scrub(node);
        cluster.sleep_ms(3000);
    }
    cluster.start_all(&[3]);
    cluster.assert_whole();
}

#[test]
fn without_a_state_file_the_other_replicas_confirm_the_start_offset() {
    for stateless in [&[1][..], &NODES] {
        let mut cluster = Cluster::start(true, &[]);
        lead(&mut cluster, 1);
        delete_records(&mut cluster, "t", 12);
        cluster.stop_all([3, 2, 1]);
        stateless.iter().for_each(|node| cluster.disk(*node).remove(".vltava_state").expect("the disk works"));
        cluster.disk(1).write_small("log-start-offset-checkpoint", b"0\n1\nt 0 22\n", true).expect("the disk works");
        cluster.start_all(&[1, 1, 2, 3]);
        lead(&mut cluster, 1);
        assert_eq!(fetch_from(&mut cluster, 1, "t", 0, 11), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
        assert!(fetch_from(&mut cluster, 1, "t", 0, 12).is_ok_and(|values| values[0] == cluster.acknowledged[12]));
    }
}

#[test]
fn a_damaged_timestamp_does_not_expire_its_segment() {
    for has_index in [true, false] {
        let mut cluster = Cluster::empty(true, &[("log.retention.check.interval.ms", "1000")]);
        cluster.write(1);
        cluster.stop_all(NODES);
        cluster.disk(3).rot("t-0/00000000000000000000.log", 37, 1);
        let index = "t-0/00000000000000000000.timeindex";
        if has_index {
            cluster.disk(3).rot(index, 6, 1)
        } else {
            cluster.disk(3).remove(index).expect("the disk works")
        }
        cluster.start_all(&NODES);
        lead(&mut cluster, 3);
        cluster.assert_whole();
    }
}

#[test]
fn after_a_power_loss_a_first_segment_that_no_replica_has_whole_ends_the_log() {
    let mut cluster = Cluster::empty(true, &[("log.flush.interval.messages", "1")]);
    cluster.write(15);
    cluster.kill_all();
    NODES.into_iter().for_each(|node| cluster.disk(node).lose_power());
    cluster.remove_segment(1, 0);
    for node in [2, 3] {
        cluster.remove_segment(node, 10);
        let (path, position) = cluster.locate(node, 5);
        cluster.disk(node).open(&path, Open::Write).and_then(|file| file.truncate(position)).expect("the disk works");
    }
    cluster.start_all(&NODES);
    cluster.acknowledged.truncate(5);
    cluster.assert_whole();
}

#[test]
fn a_first_batch_that_no_replica_has_intact_does_not_pass_for_deleted() {
    for is_clean in [true, false] {
        let mut cluster = Cluster::start(true, &[]);
        if is_clean {
            cluster.stop_all(NODES)
        } else {
            cluster.kill_all()
        }
        [1, 2].into_iter().for_each(|node| cluster.remove_segment(node, 0));
        cluster.flip(3, 0, 500);
        cluster.start_all(&NODES);
        cluster.scrub(3);
        cluster.sleep_ms(40_000);
        assert_eq!((cluster.leader(), cluster.plan(1).1), (-1, vec![(0, 1)]));
    }
}

#[test]
fn all_nodes_can_fail_before_or_after_the_checkpoint_of_retention() {
    let limits = [("retention.ms", "1000"), ("retention.bytes", "1000000")];
    for (policy, limit) in ["delete", "compact,delete"].into_iter().flat_map(|policy| limits.map(|it| (policy, it))) {
        for (is_checkpointed, loses_power) in [(false, false), (false, true), (true, false), (true, true)] {
            let case = format!("{policy} {limit:?} {is_checkpointed} {loses_power}");
            let mut cluster = Cluster::start(true, &[("log.cleaner.min.compaction.lag.ms", "3600000")]);
            cluster.sleep_ms(30_000);
            if !is_checkpointed {
                cluster.hold_checkpoints();
            }
            alter_configs(&mut cluster, 1, Topic, "t", &[("cleanup.policy", policy), limit]).expect("it is valid");
            cluster.sleep_ms(5000);
            let is_deleted = NODES.map(|node| !cluster.disk(node).exists("t-0/00000000000000000000.log"));
            cluster.kill_all();
            NODES.into_iter().filter(|_| loses_power).for_each(|node| cluster.disk(node).lose_power());
            cluster.release_jobs();
            cluster.start_all(&NODES);
            assert_ne!(cluster.leader(), -1, "{case}: {:#?}", cluster.lines);
            assert_eq!(NODES.map(|node| cluster.repairs(node).findings), [0; 3], "{case}");
            assert_eq!(is_deleted, [is_checkpointed; 3], "{case}");
        }
    }
}

#[test]
fn an_unclean_election_keeps_the_start_offset_that_a_repair_has_learned() {
    let mut cluster = Cluster::start(true, &[]);
    lead(&mut cluster, 1);
    cluster.stop(3);
    cluster.kill(3);
    delete_records(&mut cluster, "t", 12);
    cluster.remove_segment(3, 0);
    NODES.into_iter().for_each(|node| cluster.flip(node, 22, 500));
    cluster.start_all(&[3]);
    cluster.sleep_ms(10_000);
    for node in [2, 1] {
        cluster.stop(node);
        cluster.kill(node);
        [10, 20].into_iter().for_each(|base| cluster.remove_segment(node, base));
    }
    cluster.start_all(&[1, 2]);
    cluster.sleep_ms(40_000);
    cluster.elect_unclean(1);
    assert_eq!(cluster.leader(), 3, "{:#?}", cluster.lines);
    assert_eq!(fetch_from(&mut cluster, 3, "t", 0, 11), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert!(fetch_from(&mut cluster, 3, "t", 0, 12).is_ok_and(|values| values[0] == cluster.acknowledged[12]));
}

#[test]
fn an_election_does_not_wait_for_the_repair_of_records_that_the_other_replicas_have_deleted() {
    let mut cluster = Cluster::start(true, &[]);
    lead(&mut cluster, 1);
    // Broker 3 misses the deletion, and has one more record than the others.
    cluster.kill(3);
    let ((path, position), log) = (cluster.locate(3, 24), cluster.log(3));
    let (_, last) = record::Batches::new(&log).flatten().last().expect("it has records");
    let file = cluster.disk(3).open(&path, Open::Write).expect("it exists");
    file.write_at(position + last.len() as u64, &[&25_i64.to_be_bytes(), &last[8..]]).expect("the disk works");
    cluster.acknowledged.push(cluster.acknowledged[24].clone());
    cluster.remove_segment(3, 10);
    cluster.sleep_ms(15_000);
    delete_records(&mut cluster, "t", 20);
    cluster.sleep_ms(6000);
    cluster.stop(2);
    cluster.kill_all();
    cluster.start_all(&[3, 2, 1]);
    assert_eq!(cluster.leader(), 3, "{:#?}", cluster.lines);
    assert_eq!(fetch_from(&mut cluster, 3, "t", 0, 19), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert!(fetch_from(&mut cluster, 3, "t", 0, 20).is_ok_and(|values| values == cluster.acknowledged[20..]));
}
