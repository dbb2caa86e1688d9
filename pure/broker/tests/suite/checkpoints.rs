//! Checkpoints are written by jobs, and only after a change.

use crate::brokers::Brokers;
use crate::control_shard::start;
use crate::directories::{create, produce};
use log::Disk;

const INTERVAL_MS: u64 = 60_000;

fn broker() -> Brokers {
    let mut brokers = start(1);
    create(&mut brokers, "t", 1, 1);
    produce(&mut brokers, 1, "t", 0, "a");
    brokers
}

fn high_watermarks(brokers: &Brokers) -> String {
    let bytes = brokers.disks[0][0].read_small("replication-offset-checkpoint", 1000).unwrap_or_default();
    String::from_utf8(bytes).expect("text")
}

#[test]
fn an_idle_broker_does_not_rewrite_its_checkpoints() {
    let mut brokers = broker();
    brokers.sleep_ms(4 * INTERVAL_MS);
    assert_eq!(high_watermarks(&brokers), "0\n1\nt 0 1\n");
    brokers.disks[0][0].remove("replication-offset-checkpoint").expect("a removal");
    brokers.sleep_ms(2 * INTERVAL_MS);
    assert_eq!(high_watermarks(&brokers), "");
    produce(&mut brokers, 1, "t", 0, "b");
    brokers.sleep_ms(INTERVAL_MS);
    assert_eq!(high_watermarks(&brokers), "0\n1\nt 0 2\n");
}

#[test]
fn a_slow_job_is_followed_by_one_with_the_newest_offsets() {
    let mut brokers = broker();
    brokers.hold_checkpoints();
    for value in ["b", "c", "d"] {
        produce(&mut brokers, 1, "t", 0, value);
        brokers.sleep_ms(INTERVAL_MS);
    }
    assert_eq!(brokers.release_jobs(), 1);
    assert_eq!(high_watermarks(&brokers), "0\n1\nt 0 4\n");
}

#[test]
fn a_slow_job_does_not_overwrite_the_final_checkpoints() {
    let mut brokers = broker();
    brokers.hold_checkpoints();
    brokers.sleep_ms(INTERVAL_MS);
    produce(&mut brokers, 1, "t", 0, "b");
    brokers.begin_stop(1);
    brokers.sleep_ms(3000);
    assert!(!brokers.disks[0][0].exists(".kafka_cleanshutdown"));
    assert_eq!(brokers.release_jobs(), 1);
    assert!(brokers.disks[0][0].exists(".kafka_cleanshutdown"));
    assert_eq!(high_watermarks(&brokers), "0\n1\nt 0 2\n");
}
