//! Records with old timestamps are retained from their arrival on, wherever their replica goes.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::brokers::{Brokers, ROOTS};
use crate::copies::reassign;
use crate::directories::{move_to, partitions};
use crate::remote_storage::fixture::{self, EARLIEST, EARLIEST_LOCAL, KEEPS_ACTIVE, SMALL_SEGMENTS, TIERED, URL};
use crate::remote_storage::restore::{FREQUENT_UPLOADS, confirm, restore_at};
use crate::share_partitions::queue::{alter_configs, create_topic};
use log::Disk;
use metadata::config::ResourceKind;
use record::{Builder, Template};
use types::{ErrorCode, Timestamp};

const RETENTION_MS: i64 = 300_000;
const RETENTION: (&str, &str) = ("retention.ms", "300000");
/// The precision of arrivals, and the time that a deletion takes.
const DELAY_MS: i64 = 20_000;
const RECORDS: i64 = 6;

/// Writes records that are dated eight days ago. Returns the time of their arrival.
fn backfill(brokers: &mut Brokers) -> Timestamp {
    let arrival = brokers.now.wall;
    for _ in 0..RECORDS {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(arrival.0 - 8 * 86_400_000), Some(b"key"), Some(&[b'x'; 400]), &[]);
        let response = brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }
    arrival
}

fn offset(brokers: &mut Brokers, leader: i32, timestamp: i64) -> i64 {
    let listed = brokers.exchange(leader, 11, &fixture::list_request(timestamp)).topics.remove(0).partitions.remove(0);
    assert_eq!(listed.error_code, ErrorCode::NONE);
    listed.offset
}

/// Runs `event` a minute after a backfill. Then `leader` must delete the records when they are due, and no earlier.
fn check(mut brokers: Brokers, leader: i32, event: impl FnOnce(&mut Brokers)) {
    let due = backfill(&mut brokers).0 + RETENTION_MS;
    brokers.sleep_ms(60_000);
    event(&mut brokers);
    brokers.sleep_ms(u64::try_from(due - 2000 - brokers.now.wall.0).unwrap());
    assert_eq!(partitions(&mut brokers, 1, "t")[0].leader_id, leader);
    assert_eq!(offset(&mut brokers, leader, EARLIEST), 0, "the backfill has vanished");
    brokers.sleep_ms(DELAY_MS.unsigned_abs());
    assert_eq!(offset(&mut brokers, leader, EARLIEST), RECORDS, "its retention has started again");
}

fn cluster(count: usize, replicas: &[i32], configs: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(count, 2, 1, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(&mut brokers, "t", &[replicas], &[&[SMALL_SEGMENTS, RETENTION], configs].concat());
    brokers
}

#[test]
fn a_restart_and_a_power_loss_keep_the_arrival() {
    check(cluster(1, &[1], &[("flush.messages", "1")]), 1, |brokers| {
        brokers.stop(1);
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(40_000);
        brokers.kill(1);
        brokers.disks[0].iter().for_each(log::MemoryDisk::lose_power);
        brokers.restart(1, &[0, 1]);
    });
}

#[test]
fn a_follower_and_a_new_replica_get_the_arrival() {
    check(cluster(3, &[1, 2], &[]), 3, |brokers| {
        reassign(brokers, &[2]);
        brokers.sleep_ms(30_000);
        reassign(brokers, &[3]);
    });
}

#[test]
fn a_move_between_directories_keeps_the_arrival() {
    check(cluster(1, &[1], &[]), 1, |brokers| {
        let target = usize::from(brokers.disks[0][0].exists("t-0"));
        assert_eq!(move_to(brokers, 1, "t", &[0], &ROOTS[target].into()), [ErrorCode::NONE]);
        brokers.sleep_ms(20_000);
        assert!(brokers.disks[0][target].exists("t-0"));
        brokers.restart(1, &[0, 1]);
    });
}

#[test]
fn a_rebuilt_replica_gets_the_arrival() {
    check(cluster(3, &[1, 2], &[]), 2, |brokers| {
        brokers.stop(2);
        brokers.disks[1].iter().for_each(|disk| disk.remove_folder("t-0").unwrap());
        brokers.restart(2, &[0, 1]);
        brokers.sleep_ms(60_000);
        reassign(brokers, &[2]);
    });
}

#[test]
fn local_retention_counts_from_the_arrival() {
    let mut brokers = cluster(1, &[1], &[TIERED, ("local.retention.ms", "100000")]);
    backfill(&mut brokers);
    brokers.sleep_ms(98_000);
    assert_eq!(offset(&mut brokers, 1, EARLIEST_LOCAL), 0);
    brokers.sleep_ms(DELAY_MS.unsigned_abs());
    assert_eq!([EARLIEST, EARLIEST_LOCAL].map(|it| offset(&mut brokers, 1, it)), [0, RECORDS]);
}

#[test]
fn a_replica_that_starts_behind_the_bucket_gets_the_arrival() {
    check(cluster(3, &[1], &[TIERED, KEEPS_ACTIVE]), 2, |brokers| {
        assert!(offset(brokers, 1, EARLIEST_LOCAL) > 0);
        reassign(brokers, &[2]);
    });
}

#[test]
fn a_recall_keeps_the_arrival() {
    check(cluster(3, &[1], &[TIERED, KEEPS_ACTIVE]), 2, |brokers| {
        reassign(brokers, &[2]);
        brokers.sleep_ms(20_000);
        let recall = [("remote.storage.enable", "false"), ("vltava.remote.recall.on.disable", "true")];
        alter_configs(brokers, 1, ResourceKind::Topic, "t", &recall).unwrap();
        brokers.sleep_ms(40_000);
        assert_eq!(offset(brokers, 2, EARLIEST_LOCAL), 0);
    });
}

#[test]
fn a_restore_keeps_the_arrival() {
    for configs in [&[TIERED, KEEPS_ACTIVE][..], &[("vltava.remote.backup.enable", "true")]] {
        check(fixture::start(FREQUENT_UPLOADS, &[&[RETENTION], configs].concat()), 1, |brokers| {
            restore_at(brokers, None).reboot();
            confirm(brokers);
        });
    }
}

#[test]
fn a_consumer_gets_arrivals_only_on_request() {
    let mut brokers = cluster(1, &[1], &[]);
    let arrival = backfill(&mut brokers);
    let mut fetch = |unknown_tagged_fields| {
        let request = wire::FetchRequest { unknown_tagged_fields, ..crate::requests::fetch("t", 1, 0, 0) };
        brokers.exchange(1, 12, &request).responses.remove(0).partitions.remove(0).unknown_tagged_fields
    };
    assert!(fetch(Default::default()).is_empty());
    let arrivals = wire::arrivals::read(&fetch(wire::arrivals::request()));
    assert!(matches!(arrivals[..], [(types::Offset(0), time)] if (0..DELAY_MS).contains(&(time.0 - arrival.0))));
}
