//! What the uploads of a slow partition cost, and that the cheaper ones are as safe as the others.

use crate::offline::{self, Depth, Objects, Piece, Plan, Target};
use crate::{Bucket, Layout, Manager, MemoryBucket, PartitionKeys, Result, Role, Storage, Term, Tuning, View};
use bytes::Bytes;
use expect_test::expect;
use log::{Config, DynDisk, Identity, Log, MemoryDisk, Origin, Reason, RemoteConfig, Span};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use types::{Instant, LeaderEpoch, Now, Offset, PartitionIndex, ShardId, Timestamp, TopicId, TopicPartition};

const PARTITION: TopicPartition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
const INTERVAL_MS: u64 = 300_000;
const DAY_MS: u64 = 86_400_000;
const RESTORE: Term = Term { leader_epoch: LeaderEpoch(9), generation: 0, metadata_offset: 9 };

#[derive(Default)]
struct CountingBucket {
    memory: MemoryBucket,
    puts: AtomicU32,
    lists: AtomicU32,
    gets: AtomicU32,
    deletes: AtomicU32,
}

impl CountingBucket {
    fn count(&self, requests: &AtomicU32) -> &MemoryBucket {
        requests.fetch_add(1, Relaxed);
        &self.memory
    }

    fn keys(&self, suffix: &str) -> Vec<String> {
        self.memory.objects().keys().filter(|key| key.ends_with(suffix)).cloned().collect()
    }
}

impl Bucket for CountingBucket {
    fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        self.count(&self.puts).put(key, bytes)
    }

    fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes> {
        self.count(&self.gets).get(key, bytes_max)
    }

    fn get_range(&self, key: &str, range: Range<u64>, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.count(&self.gets).get_range(key, range, visit)
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()> {
        self.count(&self.lists).list(directory, visit)
    }

    fn list_directories(&self, directory: &str) -> Result<Vec<String>> {
        self.count(&self.lists).list_directories(directory)
    }

    fn delete(&self, keys: &[String]) -> Result<()> {
        self.count(&self.deletes).delete(keys)
    }

    fn describe(&self, key: &str) -> String {
        self.memory.describe(key)
    }
}

struct Node {
    bucket: Arc<CountingBucket>,
    manager: Manager,
    log: Log,
    now: Now,
    epoch: LeaderEpoch,
    is_leader: bool,
    uncommitted: i64,
}

impl Node {
    fn new(bucket: &Arc<CountingBucket>, config: Config) -> Node {
        Node::with_layout(bucket, config, Layout::default())
    }

    fn with_layout(bucket: &Arc<CountingBucket>, config: Config, layout: Layout) -> Node {
        let now = Now { at: Instant(0), wall: Timestamp(1) };
        let config = Config { remote: RemoteConfig { uploads: true, ..config.remote }, ..config };
        let identity = Identity { folder: "t-0".into(), topic: TopicId::ZERO };
        let log = Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, Arc::new(config), now);
        let mut manager = Manager::new(Storage::new(bucket.clone(), layout), "c".into(), ShardId(0), now);
        let tuning = Tuning {
            upload_interval_ms: INTERVAL_MS,
            task_interval_ms: 30_000,
            sweep_interval_ms: DAY_MS,
            grace_ms: DAY_MS,
            upload_bytes_per_second: u64::MAX,
            ..Tuning::default()
        };
        manager.configure(tuning, 0);
        Node { bucket: bucket.clone(), manager, log, now, epoch: LeaderEpoch(0), is_leader: true, uncommitted: 0 }
    }

    fn with_uploads(count: usize) -> Node {
        let mut node = Node::new(&Arc::default(), Config::default());
        node.upload(count);
        node
    }

    /// Each upload has one record.
    fn upload(&mut self, count: usize) {
        for _ in 0..count {
            self.append();
            self.wait(0);
        }
    }

    /// Appends a record, and lets the upload interval pass without starting its upload.
    fn append(&mut self) {
        self.write();
        self.wait(0);
        self.advance(INTERVAL_MS);
    }

    fn write(&mut self) {
        let mut builder = record::Builder::new(Default::default());
        builder.append(self.now.wall, Some(b"key"), Some(b"value"), &[]);
        let mut batches = record::validate(builder.finish(), &Default::default()).unwrap();
        self.log.append(self.now, &mut batches, self.epoch, Origin::Client).unwrap();
        self.log.set_high_watermark(self.log.end_offset());
        let job = self.log.start_sync();
        self.log.sync_done(job.run()).unwrap();
    }

    fn advance(&mut self, ms: u64) {
        self.now = Now { at: self.now.at.plus_ms(ms), wall: Timestamp(self.now.wall.0 + ms.cast_signed()) };
    }

    fn wait(&mut self, ms: u64) {
        self.advance(ms);
        while self.step() {}
    }

    /// Returns whether it has run any job.
    fn step(&mut self) -> bool {
        let (epoch, end) = (self.epoch, self.log.end_offset().plus(-self.uncommitted));
        let role = match self.is_leader {
            true => Role::Leader { epoch, high_watermark: end, last_stable_offset: end },
            false => Role::Elected { epoch, needs_local_records: false },
        };
        self.manager.drive(self.now, PARTITION, &mut self.log, role, false).unwrap();
        let jobs = self.manager.take_jobs();
        let has_jobs = !jobs.is_empty();
        jobs.into_iter().for_each(|job| self.manager.job_done(self.now, job.run(), Some(&mut self.log)).unwrap());
        has_jobs
    }

    /// The end that it reports for the restore point.
    fn reported(&mut self) -> Option<i64> {
        let progress = self.manager.progress(self.now.at, PARTITION, &self.log, self.epoch, self.log.end_offset());
        progress.uploaded.map(|it| it.end.0)
    }
}

fn keys() -> PartitionKeys {
    PartitionKeys::new("c", PARTITION)
}

fn inspect(bucket: &dyn Bucket, depth: Depth) -> Plan {
    let keys = keys();
    let mut plan = Plan::read(Objects::serial(bucket, &keys), Target::default()).unwrap();
    plan.check(Objects::serial(bucket, &keys), depth).unwrap();
    plan
}

/// The offsets of the records in an intact partition.
fn stored(bucket: &dyn Bucket, keys: &PartitionKeys) -> Vec<i64> {
    let (view, mut offsets) = (View::read(bucket, keys).unwrap(), Vec::new());
    offline::read_committed(bucket, keys, &view.manifest, &mut |header, _| {
        offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
    })
    .unwrap();
    offsets
}

fn restore(bucket: &dyn Bucket) -> Vec<i64> {
    inspect(bucket, Depth::Records).publish(Objects::serial(bucket, &keys()), RESTORE, &[], Timestamp(1)).unwrap();
    stored(bucket, &keys())
}

#[test]
fn a_leader_change_does_not_delay_an_upload() {
    for (uploads, has_claimed, uncommitted) in [(0, true, 0), (0, false, 0), (0, true, 1), (1, true, 0), (1, true, 1)] {
        let mut node = Node::with_uploads(uploads);
        node.write();
        if has_claimed {
            node.wait(0);
            assert_eq!(stored(&*node.bucket, &keys()).len(), uploads, "the first leader waits for the interval");
        }
        // A new leader's high watermark may be behind.
        (node.epoch, node.uncommitted) = (LeaderEpoch(1), uncommitted);
        node.wait(INTERVAL_MS / 2);
        node.uncommitted = 0;
        node.wait(0);
        node.wait(INTERVAL_MS / 2);
        node.write();
        node.wait(0);
        assert_eq!(stored(&*node.bucket, &keys()).len(), uploads + 1, "{uploads} {has_claimed} {uncommitted}");
        let progress = node.manager.progress(node.now.at, PARTITION, &node.log, node.epoch, node.log.end_offset());
        assert_eq!(progress.age_ms, Some(INTERVAL_MS / 2), "the upload moves the restore point");
    }
}

/// Over ten days, with merges, sweeps, a new segment each day, and three days of retention.
#[test]
fn requests_of_a_slow_partition_per_hour() {
    let mut node = Node::new(&Arc::default(), Config { segment_bytes: 288 * 76, ..Config::default() });
    for end in 1..=2880 {
        node.upload(1);
        assert_eq!(node.reported(), Some(end), "the restore point is one interval old");
        if end % 288 == 0 && end > 3 * 288 {
            node.log.discard(node.now, Span::Before(Offset(end - 3 * 288)), Reason::DeleteRecords).unwrap();
        }
    }
    let CountingBucket { puts, lists, gets, deletes, memory } = &*node.bucket;
    let [puts, lists, gets, deletes] = [puts, lists, gets, deletes].map(|it| f64::from(it.load(Relaxed)) / 240.0);
    assert!(stored(memory, &keys()).ends_with(&Vec::from_iter(7 * 288..2880)));
    let measured =
        format!("PUT {puts:.1} LIST {lists:.1} GET {gets:.1} DELETE {deletes:.1}; {} objects", memory.objects().len());
    expect!["PUT 24.0 LIST 12.1 GET 0.0 DELETE 12.0; 34 objects"].assert_eq(&measured);
}

#[test]
fn a_partition_with_both_layouts_is_restored_even_without_its_manifest() {
    for loses_manifest in [false, true] {
        // One record fits a chunk, and two do not.
        let layout = Layout { chunk_bytes: 100, ..Layout::default() };
        let mut node = Node::with_layout(&Arc::default(), Config::default(), layout);
        node.write();
        node.upload(3);
        assert_eq!([".log", ".index"].map(|suffix| node.bucket.keys(suffix).len()), [3, 1]);
        assert_eq!(inspect(&*node.bucket, Depth::Listing).damage(), []);
        node.bucket.memory.objects().retain(|key, _| !(loses_manifest && key.ends_with(".manifest")));
        assert_eq!(restore(&*node.bucket), [0, 1, 2, 3]);
    }
}

#[test]
fn any_damage_to_an_object_with_a_trailer_is_found_and_contained() {
    let sample = Node::with_uploads(3);
    let key = sample.bucket.keys(".log").remove(1);
    let intact = sample.bucket.get(&key, u64::MAX).unwrap();
    let record_bytes = record::Batches::new(&intact).next().unwrap().unwrap().1.len();
    let check = |damaged: Option<Bytes>, depth, has_records: bool| {
        let (mut node, copy) = (Node::with_uploads(3), MemoryBucket::default());
        node.bucket.memory.objects().remove(&key);
        node.bucket.memory.objects().extend(damaged.map(|bytes| (key.clone(), bytes)));
        copy.objects().clone_from(&node.bucket.memory.objects());
        let damage = inspect(&copy, depth).damage();
        assert!(damage.len() == 1 && damage[0].reason.contains(key.trim_end_matches("0.log")), "{damage:?}");
        let restored = restore(&copy);
        assert!(restored == [0, 1, 2] || restored == [0, 2] && !has_records, "{restored:?}");
        if depth == Depth::Listing {
            node.wait(DAY_MS);
            assert_eq!(stored(&*node.bucket, &keys()), [0, 1, 2]);
        }
    };
    check(None, Depth::Listing, false);
    for at in 0..intact.len() {
        let mut flipped = intact.to_vec();
        flipped[at] ^= 1;
        check(Some(flipped.into()), Depth::Records, at >= record_bytes);
        check(Some(intact.slice(..at)), Depth::Listing, at >= record_bytes);
    }
}

#[test]
fn small_uploads_are_undeleted_and_purged() {
    let (mut node, keys, copy) = (Node::with_uploads(3), keys(), MemoryBucket::default());
    node.log.discard(node.now, Span::Before(Offset(2)), Reason::DeleteRecords).unwrap();
    node.wait(0);
    let objects = Objects::serial(&*node.bucket, &keys);
    let pieces: Vec<Piece> = inspect(objects.bucket, Depth::Records).with_removed(objects).unwrap().pieces;
    offline::copy(objects, &pieces, Offset::ZERO, Objects::serial(&copy, &keys), &"t".into(), Timestamp(1)).unwrap();
    assert_eq!(stored(&copy, &keys), [0, 1, 2]);
    offline::plan_purge(objects, 0).unwrap().unwrap().apply(objects.bucket).unwrap();
    assert_eq!((node.bucket.keys(".log").len(), stored(objects.bucket, &keys)), (1, vec![2]));
}

#[test]
fn the_outcome_of_a_transaction_is_stored_in_two_objects() {
    let mut node = Node::with_uploads(1);
    assert_eq!(node.bucket.keys(".index"), [""; 0]);
    let (producer_id, producer_epoch) = (types::ProducerId(1), types::ProducerEpoch(0));
    let template = record::Template { producer_id, producer_epoch, transactional: true, ..Default::default() };
    let marker = record::EndTransaction { commit: true, coordinator_epoch: 0 }.batch(template, node.now.wall);
    let mut batches = record::validate(marker, &Default::default()).unwrap();
    node.log.append(node.now, &mut batches, node.epoch, Origin::Coordinator).unwrap();
    node.upload(1);
    assert_eq!(node.bucket.keys(".index").len(), 1);
}
