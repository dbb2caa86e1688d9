//! A bucket that fails, and that checks every change against the manifests that are final.

use super::{Entry, TEMPORARY, entries};
use crate::scenario::FLEETING_PREFIX;
use broker::remote::{self, Bucket, ErrorKind, Extent, Index, Manifest, MemoryBucket, ObjectId, PartitionKeys};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, MutexGuard};
use types::{LeaderEpoch, Offset, PartitionIndex, Rng, TopicId, TopicPartition};

const TRAILER_BLOCK_BYTES: usize = 509;
/// A request for a trailer asks for more, and one for records never does.
const DOWNLOAD_BYTES_MAX: u64 = 1 << 20;

pub struct FaultyBucket {
    pub objects: MemoryBucket,
    state: Mutex<State>,
}

pub struct State {
    rng: Rng,
    /// The share of requests that fail: a few, most while it throttles, and all in an outage.
    pub failure_percent: u64,
    /// Failed requests that have yet to take effect.
    late: Vec<Change>,
    /// The intact bytes of the objects that were damaged.
    damaged: BTreeMap<String, Bytes>,
    pub partitions: BTreeMap<TopicPartition, Uploads>,
    pub paths: Paths,
    /// The topics whose deletion was requested.
    pub deleted: BTreeSet<TopicId>,
    /// The offsets from which a failback may take uploads back, once.
    pub rewinds: BTreeMap<TopicPartition, Offset>,
    /// The records of the transactions that a failback reopens, and so aborts.
    pub reopened: BTreeSet<(TopicPartition, Offset)>,
}

/// How often a run has reached the paths of remote storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Paths {
    pub downloads: u64,
    pub pages: u64,
    pub late_changes: u64,
    pub follower_restarts: u64,
    /// By an elected leader, other than after a restore.
    pub adoptions: u64,
    pub recalls: u64,
    pub restores: u64,
}

/// What the final manifests of a partition have referred to.
#[derive(Default)]
pub struct Uploads {
    pub manifest: Manifest,
    /// Of the newest one: itself and its objects, including those in their grace period.
    pub keys: BTreeSet<String>,
    /// The same of those since a restore.
    restored_keys: BTreeSet<String>,
    pub records: BTreeMap<Offset, Uploaded>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uploaded {
    pub entry: Entry,
    pub epoch: LeaderEpoch,
    /// Of the leader that uploaded it first. After unclean elections, leaders of the epochs in between may have had another record.
    pub uploader_epoch: LeaderEpoch,
    pub is_aborted: bool,
}

enum Change {
    Put(String, Bytes),
    Delete(Vec<String>),
}

impl FaultyBucket {
    pub fn new(seed: u64) -> FaultyBucket {
        let (late, damaged, partitions, paths, deleted, rewinds, reopened) = Default::default();
        let state = State {
            rng: Rng::new(seed),
            failure_percent: 0,
            late,
            damaged,
            partitions,
            paths,
            deleted,
            rewinds,
            reopened,
        };
        FaultyBucket { objects: MemoryBucket::default(), state: Mutex::new(state) }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the run")
    }

    pub fn heal(&self) {
        let state = &mut *self.state();
        state.failure_percent = 0;
        std::mem::take(&mut state.late).into_iter().for_each(|change| self.apply(state, change));
    }

    /// Removes, empties or truncates an object that `may_damage`. A removed one may arrive again later.
    pub fn damage(&self, rng: &mut Rng, may_damage: impl Fn(&str, Option<&Manifest>) -> bool) -> Option<String> {
        let (state, mut objects) = (&mut *self.state(), self.objects.objects());
        let manifest =
            |key: &str| state.partitions.get(&partition_of(key)?).map(|it| &it.manifest).filter(|it| !is_temporary(it));
        let keys = Vec::from_iter(
            objects.keys().filter(|key| !state.damaged.contains_key(*key) && may_damage(key, manifest(key))),
        );
        let key = (*keys.get(usize::try_from(rng.below(keys.len().max(1) as u64)).expect("few"))?).clone();
        let intact = objects.remove(&key).expect("it was listed");
        // A listing does not show the size that an index should have, nor the number of blocks in a trailer.
        let loses_blocks = intact.len().div_ceil(2).is_multiple_of(TRAILER_BLOCK_BYTES);
        let length = if key.ends_with(".index") || loses_blocks { 0 } else { intact.len() / 2 };
        match rng.below(4) {
            0 => {}
            1 => state.late.push(Change::Put(key.clone(), intact.clone())),
            2 => drop(objects.insert(key.clone(), Bytes::new())),
            _ => drop(objects.insert(key.clone(), intact.slice(..length))),
        }
        state.damaged.insert(key.clone(), intact);
        Some(key)
    }

    /// Puts a damaged object back, as an operator would.
    pub fn put_back(&self, key: &str) {
        let intact = self.state().damaged[key].clone();
        self.objects.objects().insert(key.to_owned(), intact);
    }

    /// Whether an object of `partition` was ever damaged. `None` stands for the metadata backups.
    pub fn has_damaged(&self, partition: Option<TopicPartition>) -> bool {
        self.state().damaged.keys().any(|key| partition_of(key) == partition)
    }

    /// A missing object does not count, because it may have been deleted since.
    pub fn has_damage_now(&self) -> bool {
        let objects = self.objects.objects();
        self.state().damaged.iter().any(|(key, intact)| objects.get(key).is_some_and(|now| now != intact))
    }

    /// Counts the log messages that show a path.
    pub fn note_message(&self, text: &str) {
        if text.contains("are in remote storage") && text.contains("continuing") {
            let paths = &mut self.state().paths;
            match text.contains("elected leader") {
                true => paths.adoptions += u64::from(paths.restores == 0),
                false => paths.follower_restarts += 1,
            }
        }
    }

    /// Begins a request, after which earlier ones may have taken effect.
    fn admit(&self) -> remote::Result<()> {
        let state = &mut *self.state();
        if !state.late.is_empty() && state.rng.one_in(12) {
            let at = usize::try_from(state.rng.below(state.late.len() as u64)).expect("few");
            let change = state.late.swap_remove(at);
            state.paths.late_changes += 1;
            self.apply(state, change);
        }
        match state.rng.below(100) < state.failure_percent {
            true => Err(remote::Error { kind: ErrorKind::Unavailable, message: "the bucket is unavailable".into() }),
            false => Ok(()),
        }
    }

    fn change(&self, change: Change) -> remote::Result<()> {
        let result = self.admit();
        let state = &mut *self.state();
        match (&result, state.rng.below(4), change) {
            (Ok(()), _, change) | (Err(_), 0, change) => self.apply(state, change),
            (Err(_), 1, change) => state.late.push(change),
            (Err(_), 2, Change::Delete(keys)) => self.apply(state, Change::Delete(keys[..keys.len() / 2].to_vec())),
            (Err(_), ..) => {}
        }
        result
    }

    fn apply(&self, state: &mut State, change: Change) {
        match change {
            Change::Put(key, bytes) if state.damaged.get(&key) == Some(&bytes) => {
                drop(self.objects.objects().insert(key, bytes))
            }
            Change::Put(key, bytes) => {
                self.objects.put(&key, bytes.clone()).expect("memory does not fail");
                state.paths.pages += u64::from(key.ends_with(".page"));
                if key.ends_with(".manifest") {
                    self.note_manifest(state, &key, Manifest::decode(&bytes).expect("a manifest is valid"));
                }
            }
            Change::Delete(keys) => {
                for key in &keys {
                    let uploads = partition_of(key)
                        .filter(|it| !state.deleted.contains(&it.topic))
                        .and_then(|it| state.partitions.get(&it));
                    let is_live = uploads.is_some_and(|it| !is_temporary(&it.manifest) && it.keys.contains(key));
                    assert!(!is_live, "{key} is deleted, and the current manifest refers to it");
                }
                self.objects.delete(&keys).expect("memory does not fail");
            }
        }
    }

    /// A manifest is final if it arrives before any later claim or manifest, because every later leader then sees it.
    fn note_manifest(&self, state: &mut State, key: &str, manifest: Manifest) {
        let partition = partition_of(key).expect("a manifest belongs to a partition");
        let keys = PartitionKeys::new(key.split('/').next().unwrap_or_default(), partition);
        let id = |key: &str| key.rsplit('/').next()?.split_once('.')?.0.parse::<ObjectId>().ok();
        let mut is_final = true;
        let _ = self.objects.list(&keys.manifests(), &mut |other, _| {
            is_final &= id(other) <= id(key);
            ControlFlow::Continue(())
        });
        if !is_final || state.deleted.contains(&partition.topic) {
            return;
        }
        let uploads = state.partitions.entry(partition).or_default();
        let is_reopened = |offset| state.reopened.contains(&(partition, offset));
        if manifest.next_offset() < uploads.manifest.next_offset()
            && let Some(end) = state.rewinds.remove(&partition)
        {
            uploads.rewind(end, manifest.end);
        }
        let mut live = BTreeSet::from([key.to_owned()]);
        // The objects of a deleted topic disappear while its leader still writes.
        let read = |key: &str| match state.damaged.get(key).cloned().map_or_else(|| self.objects.get(key, u64::MAX), Ok)
        {
            Err(error) if !is_temporary(&manifest) => panic!("a final manifest of {}: {error}", manifest.topic),
            read => read.unwrap_or_default(),
        };
        for extent in &manifest.extents {
            live.insert(keys.document(extent));
            let segments = if extent.is_page() { page_segments(&read(&keys.document(extent))) } else { vec![*extent] };
            for segment in &segments {
                if !is_temporary(&manifest) && !uploads.keys.contains(&keys.document(segment)) {
                    let first = read(&keys.part(segment, 0));
                    let trailer = first.slice(usize::try_from(segment.bytes).expect("it is small").min(first.len())..);
                    let index = if trailer.is_empty() { read(&keys.document(segment)) } else { trailer };
                    let index = Index::decode(&index).expect("an index is valid");
                    let parts = (0..segment.parts).map(|part| read(&keys.part(segment, part)));
                    parts.for_each(|part| {
                        uploads.add(&manifest, &is_reopened, segment.id.term.leader_epoch, &index, &part)
                    });
                }
                live.extend(keys.all(segment));
            }
        }
        live.extend(manifest.retired.iter().flat_map(|retired| keys.all(&retired.extent)));
        let before = &uploads.manifest;
        let has_grown = manifest.next_offset() >= before.next_offset() && manifest.start >= before.start;
        assert!(has_grown || is_temporary(&manifest), "{key} goes back from {before:?} to {manifest:?}");
        if !manifest.kept.is_empty() {
            uploads.restored_keys.extend(live.iter().cloned());
        }
        (uploads.manifest, uploads.keys) = (manifest, live);
    }
}

/// Whether the topic is deleted and created again during the run.
fn is_temporary(manifest: &Manifest) -> bool {
    manifest.topic == TEMPORARY || manifest.topic.starts_with(FLEETING_PREFIX)
}

impl Uploads {
    /// Whether a restore could not account for the object.
    pub fn keeps(&self, key: &str) -> bool {
        let id = key.rsplit(['/', '-']).next().and_then(|name| name.split_once('.')?.0.parse().ok());
        id.is_some_and(|id| self.manifest.keeps(id)) && !self.restored_keys.contains(key)
    }

    /// Forgets the records from `new_end` on, as far as their extents reach beyond `end`.
    fn rewind(&mut self, end: Offset, new_end: Offset) {
        let kept = self.manifest.extents.iter().map(|it| it.end).rfind(|it| *it <= end);
        self.manifest.end = kept.unwrap_or(self.manifest.start).max(new_end);
        self.records.retain(|offset, _| *offset < self.manifest.end);
    }

    fn add(
        &mut self,
        manifest: &Manifest,
        is_reopened: &dyn Fn(Offset) -> bool,
        uploader_epoch: LeaderEpoch,
        index: &Index,
        batches: &[u8],
    ) {
        let topic = &manifest.topic;
        types::mark!("upload-spans-log-start", entries(batches).iter().any(|(_, offset, _)| *offset < manifest.start));
        // The log start offset can lie within a batch, whose deleted records an unclean election may have replaced.
        for (header, offset, entry) in entries(batches).into_iter().filter(|(_, offset, _)| *offset >= manifest.start) {
            let aborts =
                |it: &log::AbortedRange| it.producer_id == header.producer_id && it.overlaps(offset, offset.next());
            let is_aborted = entry.is_transactional && index.aborted.iter().any(aborts);
            let uploaded = Uploaded { entry, epoch: header.leader_epoch, uploader_epoch, is_aborted };
            let before = self.records.entry(offset).or_insert(uploaded);
            before.is_aborted |= is_aborted && is_reopened(offset);
            let before = *before;
            assert_eq!(
                Uploaded { uploader_epoch, ..before },
                uploaded,
                "offset {offset} of {topic} is uploaded with two values"
            );
        }
    }
}

fn page_segments(page: &[u8]) -> Vec<Extent> {
    let segment = |line: &str| {
        let [id, base, end, bytes, max_timestamp, parts] = *Vec::from_iter(line.strip_prefix("segment ")?.split(' '))
        else {
            return None;
        };
        Some(Extent {
            id: id.parse().ok()?,
            base: Offset(base.parse().ok()?),
            end: Offset(end.parse().ok()?),
            bytes: bytes.parse().ok()?,
            max_timestamp: types::Timestamp(max_timestamp.parse().ok()?),
            parts: parts.parse().ok()?,
        })
    };
    String::from_utf8_lossy(page).lines().filter_map(segment).collect()
}

pub fn partition_of(key: &str) -> Option<TopicPartition> {
    let mut names = key.split_once("/topics/")?.1.split('/');
    Some(TopicPartition {
        topic: TopicId::parse(names.next()?)?,
        partition: PartitionIndex(names.next()?.parse().ok()?),
    })
}

impl Bucket for FaultyBucket {
    fn put(&self, key: &str, bytes: Bytes) -> remote::Result<()> {
        self.change(Change::Put(key.to_owned(), bytes))
    }

    fn get(&self, key: &str, bytes_max: u64) -> remote::Result<Bytes> {
        self.admit().and_then(|()| self.objects.get(key, bytes_max))
    }

    fn get_range(
        &self,
        key: &str,
        range: Range<u64>,
        visit: &mut dyn FnMut(&[u8]) -> remote::Result<()>,
    ) -> remote::Result<()> {
        self.admit()?;
        self.state().paths.downloads += u64::from(range.end - range.start <= DOWNLOAD_BYTES_MAX);
        self.objects.get_range(key, range, visit)
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> remote::Result<()> {
        self.admit().and_then(|()| self.objects.list(directory, visit))
    }

    fn list_directories(&self, directory: &str) -> remote::Result<Vec<String>> {
        self.admit().and_then(|()| self.objects.list_directories(directory))
    }

    fn delete(&self, keys: &[String]) -> remote::Result<()> {
        self.change(Change::Delete(keys.to_vec()))
    }

    fn describe(&self, key: &str) -> String {
        self.objects.describe(key)
    }
}
