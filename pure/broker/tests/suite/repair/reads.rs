//! A consumer's read finds damage that no scrub has found, gets none of it, and starts the repair.

use super::cluster::{Cluster, NODES};
use crate::directories::fetch_from;
use types::ErrorCode;

/// Positions within a batch: its base offset, length, leader epoch and records.
pub const FIELDS: [u64; 4] = [7, 10, 15, 500];

/// Reads every record as a consumer does that checks nothing, and retries after a storage error.
fn consume(cluster: &mut Cluster) -> Vec<String> {
    let mut values = Vec::new();
    for _ in 0..30 {
        let leader = cluster.leader();
        match fetch_from(cluster, leader, "t", 0, values.len()) {
            Ok(more) if more.is_empty() => break,
            Ok(more) => values.extend(more),
            Err(ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::NOT_LEADER_OR_FOLLOWER) => cluster.sleep_ms(1000),
            Err(code) => panic!("{code} at offset {}: {:#?}", values.len(), cluster.lines),
        }
    }
    values
}

fn check_repaired_by_a_read(cluster: &mut Cluster, victim: i32, path: &str) {
    let before = cluster.repairs(victim);
    cluster.lines.clear();
    assert!(consume(cluster) == cluster.acknowledged, "{:#?}", cluster.lines);
    cluster.sleep_ms(5000);
    assert_eq!(cluster.problem(), None);
    let after = cluster.repairs(victim);
    assert_eq!((after.findings, after.repairs), (before.findings + 1, before.repairs + 1), "{:#?}", cluster.lines);
    let reports = cluster.lines.iter().filter(|line| line.contains(path) && line.contains("found by a read"));
    assert_eq!(reports.count(), 1, "{:#?}", cluster.lines);
}

#[test]
fn a_consumer_continues_from_an_intact_copy() {
    let mut cluster = Cluster::start(true, &[]);
    for (offset, within) in [4, 19, 23].into_iter().flat_map(|offset| FIELDS.map(|within| (offset, within))) {
        let victim = cluster.leader();
        let (path, _) = cluster.locate(victim, offset);
        cluster.flip(victim, offset, within);
        cluster.disk(victim).evict();
        check_repaired_by_a_read(&mut cluster, victim, &path);
    }
}

#[test]
fn cached_records_are_verified_after_a_restart() {
    for within in FIELDS {
        let mut cluster = Cluster::start(true, &[]);
        cluster.stop_all(NODES);
        cluster.start_all(&NODES);
        let victim = cluster.leader();
        let (path, _) = cluster.locate(victim, 4);
        cluster.flip(victim, 4, within);
        check_repaired_by_a_read(&mut cluster, victim, &path);
    }
}
