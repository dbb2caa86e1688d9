//! Checkpoints are written by jobs, and only after a change.

use crate::brokers::Brokers;
use crate::control_shard::start;
use crate::directories::{create, fetch_from, produce, produce_record};
use crate::remote_storage::fixture::SMALL_SEGMENTS;
use crate::share_partitions::queue::{alter_configs, create_topic};
use log::{Disk, ErrorKind, Fault, Operation};
use metadata::config::ResourceKind::Topic;
use types::ErrorCode;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};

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

#[test]
fn a_log_start_offset_is_reported_only_once_a_kill_cannot_undo_it() {
    use wire::fetch_request::{FetchPartition, FetchTopic};
    use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let delete = delete_first_record();
    let partitions = vec![ListOffsetsPartition { timestamp: -2, current_leader_epoch: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
    let list = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let partitions = vec![FetchPartition { fetch_offset: 1, current_leader_epoch: -1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let fetch = FetchRequest { session_epoch: -1, topics, ..Default::default() };
    let fetched = |brokers: &mut Brokers| brokers.exchange(1, 12, &fetch).responses[0].partitions[0].log_start_offset;

    for is_retention in [false, true] {
        let mut brokers = Brokers::start(1, 1, 2, &[("log.retention.check.interval.ms", "100")]);
        create(&mut brokers, "t", 1, 1);
        produce(&mut brokers, 1, "t", 0, "a");
        brokers.sleep_ms(2000);
        brokers.hold_checkpoints();
        let [deleter, lister] = [0, 1].map(|shard| brokers.connect_to_shard(1, shard));
        match is_retention {
            true => alter_configs(&mut brokers, 1, Topic, "t", &[("retention.bytes", "0")]).expect("it is valid"),
            false => brokers.send(deleter, 2, &delete),
        }
        brokers.sleep_ms(3000);
        assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 0), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
        brokers.send(lister, 7, &list);
        assert!(brokers.is_waiting(lister), "the offset is not durable");
        assert_eq!(fetched(&mut brokers), 0);
        brokers.sleep_ms(3000);
        let timed_out = brokers.take::<ListOffsetsRequest>(lister, 7).topics[0].partitions[0].error_code;
        assert_eq!(timed_out, ErrorCode::OFFSET_NOT_AVAILABLE);

        // The held checkpoint fails, and the next one succeeds.
        brokers.send(lister, 7, &list);
        fail_checkpoints(&brokers.disks[0][0]);
        brokers.release_jobs();
        assert!(brokers.is_waiting(lister), "a failed checkpoint does not count");
        brokers.disks[0][0].clear_faults();
        brokers.sleep_ms(1900);
        assert_eq!(brokers.take::<ListOffsetsRequest>(lister, 7).topics[0].partitions[0].offset, 1);
        assert_eq!(fetched(&mut brokers), 1);
        brokers.restart(1, &[0]);
        brokers.sleep_ms(2000);
        assert_eq!(fetched(&mut brokers), 1);
    }
}

#[test]
fn a_follower_whose_checkpoints_fail_does_not_confirm_a_deletion() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    crate::copies::create(&mut brokers, &[2, 3]);
    assert_eq!(produce(&mut brokers, 2, "t", 0, "a"), ErrorCode::NONE);
    brokers.sleep_ms(2000);
    fail_checkpoints(&brokers.disks[2][0]);
    let deleter = brokers.connect_to_shard(2, 0);
    brokers.send(deleter, 2, &delete_first_record());
    brokers.sleep_ms(10_000);
    assert!(brokers.is_waiting(deleter), "the record would return if the follower crashed and then led");
    let failures = brokers.lines.iter().filter(|line| line.starts_with("broker 3") && line.contains(".vltava_state"));
    assert!((1..40).contains(&failures.count()), "{:?}", brokers.lines);
    brokers.disks[2][0].clear_faults();
    brokers.sleep_ms(6000);
    assert_eq!(brokers.take::<DeleteRecordsRequest>(deleter, 2).topics[0].partitions[0].error_code, ErrorCode::NONE);
}

#[test]
fn a_tombstone_stays_until_a_checkpoint_records_its_removal() {
    let mut brokers = start(1);
    let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.0001")];
    let settings = [&compacted[..], &[SMALL_SEGMENTS, ("delete.retention.ms", "1000")]].concat();
    create_topic(&mut brokers, "t", &[&[1]], &settings);
    assert!(produce_record(&mut brokers, 1, "t", 0, (Some("deleted"), None)).is_ok());
    let keeps_tombstone = |brokers: &mut Brokers| {
        for _ in 0..8 {
            assert!(produce_record(brokers, 1, "t", 0, (Some("other"), Some(&"v".repeat(600)))).is_ok());
            brokers.sleep_ms(20_000);
        }
        let segments = brokers.disks[0][0].files().into_iter().filter(|(path, _)| path.ends_with(".log"));
        let mut own = segments.filter(|(path, _)| path.starts_with("t-0/"));
        own.any(|(_, bytes)| bytes.windows(7).any(|it| it == b"deleted"))
    };
    fail_checkpoints(&brokers.disks[0][0]);
    assert!(keeps_tombstone(&mut brokers), "after a crash, nothing would tell a stale replica that it lacks it");
    brokers.disks[0][0].clear_faults();
    assert!(!keeps_tombstone(&mut brokers));
}

fn delete_first_record() -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    DeleteRecordsRequest { topics, timeout_ms: 60_000, ..Default::default() }
}

/// With an error that leaves the log directory online.
fn fail_checkpoints(disk: &log::MemoryDisk) {
    let (operation, path, kind) = (Operation::Change, ".vltava_state".to_owned(), ErrorKind::TooManyFiles);
    disk.inject(Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 });
}
