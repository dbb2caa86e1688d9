//! What was read from a damaged batch does not outlive its repair.

use crate::brokers::Brokers;
use crate::directories::{partitions, produce_record};
use crate::remote_storage::fixture::{EARLIEST, SMALL_SEGMENTS};
use crate::share_partitions::queue::{Queue, alter_configs, cluster, create_topic, message};
use log::{Disk, DiskFile};
use metadata::config::ResourceKind::{Group, Topic};
use record::{Batches, Header};

const SCRUBBING: &[(&str, &str)] =
    &[("transaction.partition.verification.enable", "false"), ("vltava.log.scrub.interval.ms", "5000")];

#[test]
fn a_transaction_index_that_was_built_from_a_damaged_batch_is_built_again() {
    let mut brokers = cluster(3, SCRUBBING);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[SMALL_SEGMENTS]);
    let mut queue = Queue::open(&mut brokers, 0);
    queue.produce_in_transaction(6, 0);
    queue.end_transaction(6, false);
    brokers.offload(6).stop(2);
    let (disk, path) = (brokers.disks[1][0].clone(), |suffix| format!("t-0/{:020}.{suffix}", 0));
    let intact = disk.read_small(&path("txnindex"), 100).unwrap();
    disk.remove(&path("txnindex")).unwrap();
    // The flag of a transactional batch.
    disk.rot(&path("log"), 22, 16);
    brokers.restart(2, &[0]);
    brokers.offload(0);
    assert_eq!(disk.read_small(&path("txnindex"), 100).unwrap(), intact);
}

/// Flips a bit in a batch on broker 1, and returns the last stable offset once that leads again.
fn stable_offset_after_repair(brokers: &mut Brokers, is_damaged: impl Fn(&Header) -> bool) -> i64 {
    let disk = brokers.disks[0][0].clone();
    let segments = disk.files().into_iter().filter(|(path, _)| path.starts_with("t-0/") && path.ends_with(".log"));
    let mut ends = segments.filter_map(|(path, bytes)| {
        let mut batches = Batches::new(&bytes);
        batches.by_ref().flatten().find(|(header, _)| is_damaged(header))?;
        Some((path, batches.position()))
    });
    let (path, end) = ends.next().expect("the log has such a batch");
    disk.rot(&path, end as u64 - 1, 1);
    assert_eq!(brokers.offload(0).observe(1).iter().map(|shard| shard.repairs.repairs).sum::<u64>(), 1);
    brokers.stop(2);
    let start = brokers.offload(0).offset(EARLIEST);
    brokers.fetch_at(start).last_stable_offset
}

#[test]
fn a_repair_does_not_reopen_a_transaction_that_was_compacted_away() {
    assert_eq!(stable_offset_after_compaction(&[0], &[1, 2]), 18);
    // Nothing is left of the first segment.
    assert_eq!(stable_offset_after_compaction(&[], &[3, 2]), 17);
}

/// Records with the keys `before` precede an aborted transaction, and those with the keys `during` precede its marker.
fn stable_offset_after_compaction(before: &[i32], during: &[i32]) -> i64 {
    let expiry = [("producer.id.expiration.ms", "4000"), ("producer.id.expiration.check.interval.ms", "1000")];
    let mut brokers = cluster(3, &[SCRUBBING, &expiry].concat());
    let compacted = [SMALL_SEGMENTS, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
    create_topic(&mut brokers, "t", &[&[1, 2]], &[&compacted[..], &[("delete.retention.ms", "500")]].concat());
    let mut queue = Queue::open(&mut brokers, 0);
    let fill = |queue: &mut Queue, keys: &[i32]| {
        for key in keys.iter().map(ToString::to_string) {
            assert!(produce_record(queue, 1, "t", 0, (Some(&key), Some(&"v".repeat(600)))).is_ok());
        }
    };
    fill(&mut queue, before);
    queue.produce_in_transaction(6, 0);
    fill(&mut queue, during);
    queue.end_transaction(6, false);
    for round in 1..5 {
        fill(&mut queue, &[3 * round, 3 * round + 1, 3 * round + 2]);
        queue.offload(0);
    }
    stable_offset_after_repair(&mut brokers, |header| header.base_offset.0 == 3)
}

#[test]
fn a_damaged_marker_among_deleted_records_does_not_reopen_its_transaction() {
    let mut brokers = cluster(3, SCRUBBING);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[]);
    let mut queue = Queue::open(&mut brokers, 0);
    queue.produce_in_transaction(6, 0);
    queue.end_transaction(6, true);
    queue.write(5);
    queue.delete_records(4);
    assert_eq!(stable_offset_after_repair(&mut brokers, |header| header.attributes.is_control()), 8);
}

#[test]
fn a_coordinator_that_loads_a_damaged_batch_hands_over() {
    check_damaged_coordinator(|_| (70, 1));
}

#[test]
fn a_wrong_base_offset_does_not_make_a_coordinator_skip_the_later_segments() {
    check_damaged_coordinator(|last_batch| (last_batch + 7, 64));
}

/// `flip` gets the position of the last batch in the first segment of the next coordinator, and returns a position and a mask.
fn check_damaged_coordinator(flip: fn(u64) -> (u64, u8)) {
    const OFFSETS: &str = "__consumer_offsets";
    let mut brokers = cluster(3, &[("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "3")]);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    brokers.exchange(1, 4, &message!(FindCoordinatorRequest { coordinator_keys: vec!["g".into()] }));
    let [first, second, third] = partitions(brokers.offload(0), 1, OFFSETS)[0].replica_nodes[..] else {
        panic!("three replicas")
    };
    let configs = [("internal.segment.bytes", "300"), ("min.compaction.lag.ms", "3600000")];
    alter_configs(&mut brokers, 1, Topic, OFFSETS, &configs).expect("they are valid");
    brokers.sleep_ms(1000);
    for committed_offset in 1..=5 {
        let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_offset })];
        let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
        brokers.exchange(
            first,
            8,
            &message!(OffsetCommitRequest { group_id: "g".into(), generation_id_or_member_epoch: -1, topics }),
        );
    }
    let (disk, path) =
        (&brokers.disks[usize::try_from(second - 1).expect("a node id")][0], format!("{OFFSETS}-0/{:020}.log", 0));
    let segment = disk.read_small(&path, 300).expect("it exists");
    let (_, last) = Batches::new(&segment).flatten().last().expect("it has batches");
    let (position, mask) = flip((segment.len() - last.len()) as u64);
    disk.rot(&path, position, mask);
    brokers.stop(first);
    let response =
        brokers.offload(0).exchange(third, 7, &message!(OffsetFetchRequest { group_id: "g".into(), topics: None }));
    assert_eq!(response.topics[0].partitions[0].committed_offset, 5, "{:#?}", brokers.lines);
}

#[test]
fn a_share_group_gets_no_damaged_batch() {
    // In the records, the base offset (twice) and the control bit of the second batch.
    for (within, mask) in [(65, 1), (5, 16), (7, 1), (22, 32)] {
        let mut brokers = cluster(3, &[]);
        let mut queue = Queue::create(&mut brokers, &[&[1, 2]]);
        queue.produce(&[3, 3, 3]);
        let (disk, path) = (queue.disks[0][0].clone(), format!("t-0/{:020}.log", 0));
        let intact = disk.read_small(&path, 1000).unwrap();
        disk.rot(&path, Header::parse(&intact).unwrap().size_bytes() as u64 + within, mask);
        let mut consumer = queue.consumer("a", 0);
        let acquired = queue.fetch(&mut consumer, 9);
        assert!(!acquired.contains("x1"), "{acquired}");
        queue.sleep_ms(10_000);
        assert!(disk.read_small(&path, 1000).unwrap() == intact, "{:#?}", queue.lines);
        assert_eq!(queue.stored().0, 0);
    }
}

#[test]
fn a_read_within_a_batch_does_not_step_over_its_damaged_header() {
    // The last offset delta of the second batch, or of the last in its segment, drops from 2 to 0.
    for (batch, offset) in [(1, 4), (2, 7)] {
        let mut brokers = cluster(3, &[]);
        Queue::create(&mut brokers, &[&[1, 2]]).produce(&[3, 3, 3]);
        // An idle log forgets where its last batches are.
        brokers.sleep_ms(120_000);
        let (disk, path) = (brokers.disks[0][0].clone(), format!("t-0/{:020}.log", 0));
        let intact = disk.read_small(&path, 1000).unwrap();
        disk.rot(&path, Header::parse(&intact).unwrap().size_bytes() as u64 * batch + 26, 2);
        assert!(crate::directories::fetch_from(&mut brokers, 1, "t", 0, offset).is_err());
        brokers.sleep_ms(10_000);
        assert!(disk.read_small(&path, 1000).unwrap() == intact, "{:#?}", brokers.lines);
    }
}

#[test]
fn a_share_group_does_not_act_on_a_damaged_transaction_index() {
    let mut brokers = cluster(3, &SCRUBBING[..1]);
    let mut queue = Queue::create(&mut brokers, &[&[1, 2]]);
    queue.configure(Group, "g", &[("share.isolation.level", "read_committed")]);
    for (producer, commits) in [(6, true), (7, false)] {
        queue.produce_in_transaction(producer, 0);
        queue.end_transaction(producer, commits);
    }
    let (disk, path) = (queue.disks[0][0].clone(), format!("t-0/{:020}.txnindex", 0));
    let intact = disk.read_small(&path, 100).unwrap();
    // Another producer's transaction seems aborted.
    disk.rot(&path, 9, 1);
    let mut consumer = queue.consumer("a", 0);
    let acquired = queue.fetch(&mut consumer, 9);
    assert!(!acquired.contains("x1"), "{acquired}");
    queue.sleep_ms(10_000);
    assert_eq!(disk.read_small(&path, 100).unwrap(), intact, "{:#?}", queue.lines);
}

#[test]
fn a_share_group_does_not_skip_a_batch_that_was_cut_out() {
    let mut brokers = cluster(3, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1, 2]]);
    queue.produce(&[3, 3, 3]);
    let (disk, path) = (queue.disks[0][0].clone(), format!("t-0/{:020}.log", 0));
    let (intact, file) = (disk.read_small(&path, 1000).unwrap(), disk.open(&path, log::Open::Write).unwrap());
    let bytes = intact.len() / 3;
    file.write_at(bytes as u64, &[&intact[2 * bytes..]]).and_then(|()| file.truncate(2 * bytes as u64)).unwrap();
    let mut consumer = queue.consumer("a", 0);
    let acquired = queue.fetch(&mut consumer, 6);
    assert!(!acquired.contains("x1"), "{acquired}");
    queue.sleep_ms(20_000);
    assert!(disk.read_small(&path, 1000).unwrap() == intact, "{:#?}", queue.lines);
}
