//! The offline commands beside a running cluster, which may change the bucket between any two of their requests.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::fixture::*;
use super::restore::FREQUENT_UPLOADS;
use crate::brokers::Brokers;
use crate::directories::delete_records;
use broker::restore::{Depth, Options, Restore, Selection};
use bytes::Bytes;
use metadata::config::ResourceKind::Topic;
use remote::{Bucket, MemoryBucket, PartitionKeys, Result, View};
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use types::{Rng, Timestamp, TopicId, TopicPartition};

type Objects = BTreeMap<String, Bytes>;

/// Changes from `before` to `after` at one request.
struct Changing {
    memory: MemoryBucket,
    before: Objects,
    after: Objects,
    requests_left: AtomicI64,
}

impl Changing {
    fn reach(&self) -> &MemoryBucket {
        if self.requests_left.fetch_sub(1, Relaxed) == 0 {
            self.memory.objects().retain(|key, _| !self.before.contains_key(key));
            self.memory.objects().extend(self.after.clone());
        }
        &self.memory
    }
}

impl Bucket for Changing {
    fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        self.reach().put(key, bytes)
    }

    fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes> {
        self.reach().get(key, bytes_max)
    }

    fn get_range(&self, key: &str, range: Range<u64>, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.reach().get_range(key, range, visit)
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()> {
        self.reach().list(directory, visit)
    }

    fn list_directories(&self, directory: &str) -> Result<Vec<String>> {
        self.reach().list_directories(directory)
    }

    fn delete(&self, keys: &[String]) -> Result<()> {
        self.reach().delete(keys)
    }

    fn describe(&self, key: &str) -> String {
        self.memory.describe(key)
    }
}

/// Runs `command` once for each of its requests, with the effect of `change` arriving just before that one.
fn check(mut brokers: Brokers, change: impl FnOnce(&mut Brokers), command: impl Fn(&Arc<Changing>)) {
    let before = brokers.bucket.memory.objects().clone();
    change(&mut brokers);
    let after = brokers.bucket.memory.objects().clone();
    assert!(before.keys().any(|key| key.ends_with(".log") && !after.contains_key(key)), "no object was replaced");
    for requests in 0.. {
        let (memory, before, after) = (MemoryBucket::default(), before.clone(), after.clone());
        memory.objects().clone_from(&before);
        let bucket = Arc::new(Changing { memory, before, after, requests_left: AtomicI64::new(requests) });
        command(&bucket);
        if bucket.requests_left.load(Relaxed) >= 0 {
            return;
        }
    }
}

/// Ten records, of which the last two have an object each that the next upload merges.
fn fragmented(settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = start(&[FREQUENT_UPLOADS, settings].concat(), &[]);
    brokers.offload(8).try_alter(Topic, "t", &[(SMALL_SEGMENTS.0, "100000")]).unwrap();
    append_small(append_small(&mut brokers));
    brokers
}

pub fn append_small(brokers: &mut Brokers) -> &mut Brokers {
    let mut builder = record::Builder::new(Default::default());
    builder.append(brokers.now.wall, Some(b"key"), Some(b"small"), &[]);
    brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
    brokers.offload(0)
}

fn merge(brokers: &mut Brokers) {
    append_small(append_small(append_small(brokers)));
}

fn expire(brokers: &mut Brokers) {
    delete_records(brokers, "t", 4);
    merge(brokers);
}

fn open(bucket: &Arc<Changing>) -> Restore {
    let options = Options { is_consistent: true, depth: Depth::Records, ..Options::default() };
    Restore::plan(bucket.clone(), Selection::default(), options).unwrap()
}

/// The offsets of the copy's records.
fn undelete(bucket: &Arc<Changing>) -> Vec<i64> {
    let (restore, id) = (open(bucket), TopicId::random(&mut Rng::new(77)));
    let topic = restore.stored_topics().unwrap().remove(0);
    let source = restore.stored_partitions(&topic).unwrap().remove(0);
    assert_eq!(restore.copy(&source, true, id, &topic.name, Timestamp(1)).unwrap().damage, []);
    let keys = PartitionKeys::new(&restore.cluster_id, TopicPartition { topic: id, ..source.partition });
    let (manifest, mut offsets) = (View::read(&bucket.memory, &keys).unwrap().manifest, Vec::new());
    remote::offline::read_committed(&bucket.memory, &keys, &manifest, &mut |header, _| {
        offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
    })
    .unwrap();
    offsets
}

#[test]
fn merged_expired_and_pruned_objects_are_not_damage() {
    check(fragmented(&[NO_GRACE]), expire, |bucket| {
        let restore = open(bucket);
        assert_eq!(restore.damaged_backups, [""; 0]);
        assert_eq!(restore.inspect(restore.partitions()[0]).unwrap().damage, []);
    });
}

#[test]
fn the_object_that_replaces_merged_ones_is_verified_instead() {
    let mut brokers = fragmented(&[]);
    let damage_offset_8 = |brokers: &mut Brokers| {
        let is_damaged = |key: &str| key.contains(&format!("/segments/{:020}-", 8)) && key.ends_with(".0.log");
        brokers.bucket.memory.objects().retain(|key, _| !is_damaged(key));
    };
    damage_offset_8(&mut brokers);
    let change = |brokers: &mut Brokers| damage_offset_8(append_small(brokers));
    check(brokers, change, |bucket| {
        let restore = open(bucket);
        assert_ne!(restore.inspect(restore.partitions()[0]).unwrap().damage, []);
    });
}

#[test]
fn a_topic_that_is_deleted_meanwhile_is_not_damaged() {
    let delete = |brokers: &mut Brokers| _ = brokers.delete_topic().offload(0);
    check(fragmented(&[NO_GRACE]), delete, |bucket| {
        let restore = open(bucket);
        let mut reports = Vec::from_iter(restore.partitions().into_iter().map(|it| restore.inspect(it).unwrap()));
        restore.review(&mut reports).unwrap();
        assert!(reports.iter().all(|it| it.damage.is_empty()));
    });
}

#[test]
fn a_copy_does_not_mix_two_uploads_of_a_compacted_topic() {
    let configs = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", "3600000")];
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &configs);
    brokers.offload(12);
    let compact = |brokers: &mut Brokers| {
        brokers.try_alter(Topic, "t", &[("min.compaction.lag.ms", "0")]).unwrap();
        brokers.offload(0).offload(0);
    };
    check(brokers, compact, |bucket| {
        let offsets = undelete(bucket);
        assert!(offsets == Vec::from_iter(0..12) || offsets == [9, 10, 11], "{offsets:?}");
    });
}

#[test]
fn a_copy_follows_merged_objects() {
    let change = |brokers: &mut Brokers| _ = append_small(brokers);
    check(fragmented(&[]), change, |bucket| assert_eq!(undelete(bucket)[..10], Vec::from_iter(0..10)));
}

#[test]
fn a_copy_continues_after_expired_objects() {
    check(fragmented(&[NO_GRACE]), expire, |bucket| {
        let offsets = undelete(bucket);
        assert!((4..10).all(|offset| offsets.contains(&offset)) && offsets.is_sorted_by(|a, b| a < b), "{offsets:?}");
    });
}

#[test]
fn a_purge_deletes_nothing_that_a_later_manifest_needs() {
    let mut brokers = fragmented(&[]);
    delete_records(&mut brokers, "t", 2);
    brokers.offload(0);
    check(brokers, expire, |bucket| {
        let restore = open(bucket);
        assert_eq!(restore.purge(&restore.stored_topics().unwrap()[0]), Ok(true));
        assert_eq!(restore.inspect(restore.partitions()[0]).unwrap().damage, []);
    });
}
