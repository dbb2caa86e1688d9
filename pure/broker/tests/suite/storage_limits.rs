//! Storage work stays bounded however many partitions, segments and shards there are.

use crate::brokers::Brokers;
use crate::directories::{checkpoint, create, fetch_from, produce_record};
use log::{ErrorKind, Fault, MemoryDisk, Operation};
use std::collections::BTreeSet;
use types::ErrorCode;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::{DeleteRecordsRequest, FetchRequest, Records};

/// Every append begins a segment.
const ROLLS: (&str, &str) = ("log.index.size.max.bytes", "4");
const RECORD_BYTES: usize = 10_000;

fn start(shards: u16, partitions: i32, settings: &[(&str, &str)]) -> (Brokers, MemoryDisk) {
    let mut brokers = Brokers::start(0, 1, shards, settings);
    brokers.has_control_shard = true;
    brokers.add(1);
    brokers.sleep_ms(5000);
    create(&mut brokers, "t", partitions, 1);
    let disk = brokers.disks[0][0].clone();
    (brokers, disk)
}

fn fill(brokers: &mut Brokers, partitions: i32, records: usize, bytes: usize) {
    for partition in (0..partitions).flat_map(|partition| vec![partition; records]) {
        assert_eq!(produce_record(brokers, 1, "t", partition, (Some("k"), Some(&"x".repeat(bytes)))), ErrorCode::NONE);
    }
}

/// The directory of each file of `t` with this suffix.
fn files(disk: &MemoryDisk, suffix: &str) -> Vec<String> {
    let paths = disk.files().into_iter().filter(|(path, _)| path.starts_with("t-") && path.ends_with(suffix));
    paths.map(|(path, _)| path.split('/').next().expect("a directory").to_owned()).collect()
}

/// The most partitions that were rewritten at once, until all were compacted.
fn concurrent_compactions(limit: (&str, &str)) -> usize {
    let slow = ("log.cleaner.io.max.bytes.per.second", "20000");
    let (mut brokers, disk) = start(8, 16, &[ROLLS, ("log.cleanup.policy", "compact"), slow, limit]);
    fill(&mut brokers, 16, 6, 500);
    let mut most = 0;
    for _ in 0..400 {
        brokers.sleep_ms(25);
        most = most.max(BTreeSet::from_iter(files(&disk, ".cleaned")).len());
    }
    for partition in 0..16 {
        let stored = disk.files().into_iter().filter(|(path, _)| path.starts_with(&format!("t-{partition}/")));
        let bytes: usize = stored.filter(|(path, _)| path.ends_with(".log")).map(|(_, bytes)| bytes.len()).sum();
        assert!(bytes < 1500, "partition {partition} has {bytes} bytes");
    }
    most
}

#[test]
fn the_compactions_of_all_shards_share_their_memory_and_all_finish() {
    // Each needs a little over 4 MiB.
    assert!(concurrent_compactions(("vltava.memory.bytes", "1000000000")) > 2);
    assert_eq!(concurrent_compactions(("vltava.memory.bytes", "170000000")), 2);
    assert_eq!(concurrent_compactions(("log.cleaner.dedupe.buffer.size", "6000000")), 1);
}

/// The error and the bytes of each partition, for a response with space for three records.
fn fetch_cold(brokers: &mut Brokers, partitions: i32) -> Vec<(ErrorCode, usize)> {
    brokers.disks[0][0].evict();
    let part = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let partitions = (0..partitions).map(part).collect();
    let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
    let request = FetchRequest { max_bytes: 35_000, session_epoch: -1, topics, ..Default::default() };
    let parts = brokers.exchange(1, 12, &request).responses.remove(0).partitions.into_iter();
    let length = |records| if let Some(Records::Bytes(bytes)) = records { bytes.len() } else { 0 };
    parts.map(|part| (part.error_code, length(part.records))).collect()
}

#[test]
fn a_cold_fetch_loads_only_what_it_sends() {
    let (mut brokers, disk) = start(3, 60, &[]);
    fill(&mut brokers, 60, 1, RECORD_BYTES);
    let sent: usize = fetch_cold(&mut brokers, 60).iter().map(|(_, bytes)| bytes).sum();
    assert!((3 * RECORD_BYTES..35_000).contains(&sent), "{sent}");
    assert_eq!(disk.warmed_bytes(), sent as u64);
}

#[test]
fn a_partition_that_cannot_be_loaded_leaves_its_space_to_the_next() {
    let (mut brokers, disk) = start(3, 5, &[]);
    fill(&mut brokers, 5, 1, RECORD_BYTES);
    let (operation, path, kind) = (Operation::Read, "t-0/".to_owned(), ErrorKind::Failed);
    disk.inject(Fault { operation, path, kind, after: 0, times: 1, torn_bytes: 0 });
    let parts = fetch_cold(&mut brokers, 5);
    assert_eq!(parts[0], (ErrorCode::KAFKA_STORAGE_ERROR, 0));
    assert_eq!(Vec::from_iter(parts.iter().map(|(_, bytes)| bytes / RECORD_BYTES)), [0, 1, 1, 1, 0]);
    // The two that had been loaded before the failure was known are not loaded again.
    assert_eq!(disk.warmed_bytes(), 3 * parts[1].1 as u64);
}

fn delete(brokers: &mut Brokers, partitions: i32, offset: i64) {
    let part = |partition_index| DeleteRecordsPartition { partition_index, offset, ..Default::default() };
    let partitions = (0..partitions).map(part).collect();
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let response = brokers.exchange(1, 2, &DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() });
    assert!(response.topics[0].partitions.iter().all(|part| part.error_code.is_ok()));
}

#[test]
fn deletions_are_checkpointed_at_a_pace_that_falls_with_the_partitions() {
    // A round of 2,000 rows takes 100 ms of the pace, and 500 ms are free. The network takes 2 ms per request.
    for (partitions, expected_ms) in [(10, 0..=60), (2000, 1300..=2200)] {
        let (mut brokers, disk) = start(2, partitions, &[]);
        fill(&mut brokers, 1, 21, 1);
        brokers.sleep_ms(1000);
        let began = brokers.now.at;
        for offset in 1..=20 {
            delete(&mut brokers, 1, offset);
            assert_eq!(checkpoint(&brokers, "log-start-offset-checkpoint"), [format!("t 0 {offset}")]);
            assert!(offset > 1 || brokers.now.at.ms_since(began) <= 3, "the first does not wait");
        }
        let ms = brokers.now.at.ms_since(began);
        assert!(expected_ms.contains(&ms), "{partitions} partitions: {ms} ms");
        brokers.kill(1);
        brokers.restart(1, &[0]);
        brokers.sleep_ms(2000);
        assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 19), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
        assert_eq!(files(&disk, ".log").len(), 1);
    }
}

#[test]
fn an_expired_segment_takes_one_checkpoint() {
    let (mut brokers, disk) = start(1, 1, &[("log.retention.ms", "7000")]);
    fill(&mut brokers, 1, 1, 1);
    brokers.sleep_ms(2000);
    let state = || log::Disk::read_small(&disk, ".vltava_state", 4096).expect("it exists");
    let mut states = vec![state()];
    for _ in 0..10_000 {
        brokers.sleep_ms(1);
        states.push(state());
    }
    states.dedup();
    assert_eq!((files(&disk, ".log.deleted").len(), states.len()), (1, 2));
}

#[test]
fn retention_deletes_many_segments_in_slices() {
    for (partitions, segments) in [(1, 400), (100, 4)] {
        let (mut brokers, disk) = start(1, partitions, &[ROLLS]);
        fill(&mut brokers, partitions, segments, 1);
        assert_eq!(files(&disk, ".log").len(), 400);
        delete(&mut brokers, partitions, -1);
        // The first slice follows the checkpoint that the response has waited for.
        let (mut deleted, mut slices) = (files(&disk, ".log.deleted").len(), 0);
        assert!(deleted <= 32, "{deleted} before the response");
        let mut renames = disk.counts().renames;
        for _ in 0..1500 {
            brokers.sleep_ms(1);
            if std::mem::replace(&mut renames, disk.counts().renames) != renames {
                let before = std::mem::replace(&mut deleted, files(&disk, ".log.deleted").len());
                assert!(deleted - before <= 32, "{before} to {deleted}");
                slices += 1;
            }
        }
        assert_eq!(files(&disk, ".log").len(), usize::try_from(partitions).expect("few"), "after {slices} slices");
    }
}
