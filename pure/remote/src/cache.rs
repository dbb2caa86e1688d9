//! A shard's caches: pages and indexes in memory, and the accounting of the chunks that its logs hold on disk.

use crate::{Extent, Index, ObjectId, Storage};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use types::memory::{Budget, Lease, Pool};
use types::{Instant, Offset, TopicPartition};

const DOCUMENT_BYTES_MAX: u64 = 4 << 20;
/// The documents of all shards take at most this fraction of their pool. The rest is for transfers.
const DOCUMENT_POOL_DIVISOR: usize = 8;
/// A lookup needs several documents at once, however large they are.
const DOCUMENTS_MIN: usize = 4;
const DOCUMENT_OVERHEAD_BYTES: usize = 256;
/// A chunk or reader that is idle for this long is dropped.
const IDLE_MS: u64 = 60_000;

/// Least recently used entries, with a size each.
struct Lru<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    by_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: u64,
}

struct Entry<V> {
    value: V,
    bytes: u64,
    last_use: u64,
}

impl<K, V> Default for Lru<K, V> {
    fn default() -> Self {
        Lru { entries: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 }
    }
}

impl<K: Ord + Copy, V> Lru<K, V> {
    fn touch(&mut self, key: K) -> Option<&mut V> {
        let entry = self.entries.get_mut(&key)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(&mut entry.last_use, self.uses));
        self.by_use.insert(self.uses, key);
        Some(&mut entry.value)
    }

    fn insert(&mut self, key: K, value: V, bytes: u64) {
        self.remove(key);
        (self.uses, self.bytes) = (self.uses + 1, self.bytes + bytes);
        self.by_use.insert(self.uses, key);
        self.entries.insert(key, Entry { value, bytes, last_use: self.uses });
    }

    fn remove(&mut self, key: K) {
        if let Some(entry) = self.entries.remove(&key) {
            self.by_use.remove(&entry.last_use);
            self.bytes -= entry.bytes;
        }
    }

    fn oldest(&self) -> Option<(K, &V)> {
        let key = *self.by_use.first_key_value()?.1;
        Some((key, &self.entries[&key].value))
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Document {
    Page(Arc<Vec<Extent>>),
    Index(Arc<Index>),
}

#[derive(Default)]
pub(crate) struct DocumentCache {
    documents: Lru<(TopicPartition, ObjectId), Document>,
    /// With this cache's part of the pool. `None` outside a broker.
    memory: Option<(Lease, u64)>,
}

impl DocumentCache {
    pub fn within(budget: &Arc<Budget>, caches: u16) -> DocumentCache {
        let bytes_max = budget.portion(Pool::Bucket) / DOCUMENT_POOL_DIVISOR / usize::from(caches.max(1));
        DocumentCache { documents: Lru::default(), memory: Some((budget.lease(Pool::Bucket), bytes_max as u64)) }
    }

    pub fn get(&mut self, partition: TopicPartition, id: ObjectId) -> Option<Document> {
        self.documents.touch((partition, id)).cloned()
    }

    pub fn insert(&mut self, partition: TopicPartition, id: ObjectId, document: Document) {
        let bytes = match &document {
            Document::Page(segments) => size_of_val(segments.as_slice()),
            Document::Index(index) => index.memory_bytes(),
        };
        self.documents.insert((partition, id), document, (bytes + DOCUMENT_OVERHEAD_BYTES) as u64);
        let bytes_max = self.memory.as_ref().map_or(u64::MAX, |(_, bytes_max)| *bytes_max).min(DOCUMENT_BYTES_MAX);
        while self.documents.bytes > bytes_max
            && self.documents.entries.len() > DOCUMENTS_MIN
            && let Some((oldest, _)) = self.documents.oldest()
        {
            self.documents.remove(oldest);
        }
        if let Some((lease, _)) = &mut self.memory {
            lease.resize(usize::try_from(self.documents.bytes).expect("they are in memory"));
        }
    }
}

/// The shards share one limit. Each evicts only its own chunks, and keeps the newest so that its readers make progress.
#[derive(Default)]
pub(crate) struct ChunkCache {
    /// By base offset, with the time of the last use.
    chunks: Lru<(TopicPartition, Offset), Instant>,
    readers: Lru<TopicPartition, Instant>,
}

impl ChunkCache {
    /// Returns false if the chunk is not accounted for.
    pub fn touch(&mut self, now: Instant, partition: TopicPartition, base: Offset) -> bool {
        self.chunks.touch((partition, base)).map(|used_at| *used_at = now).is_some()
    }

    pub fn insert(&mut self, storage: &Storage, now: Instant, key: (TopicPartition, Offset), bytes: u32) {
        let before = self.chunks.bytes;
        self.chunks.insert(key, now, charge(storage, bytes.into()));
        self.settle(storage, before);
    }

    /// The next chunk to evict.
    pub fn evict(&mut self, storage: &Storage, now: Instant, bytes_max: u64) -> Option<(TopicPartition, Offset)> {
        let (key, used_at) = self.chunks.oldest()?;
        let is_full = storage.cached_bytes.load(Relaxed) > bytes_max && self.chunks.entries.len() > 1;
        if !is_full && now.ms_since(*used_at) < IDLE_MS {
            return None;
        }
        let before = self.chunks.bytes;
        self.chunks.remove(key);
        self.settle(storage, before);
        Some(key)
    }

    pub fn next_expiry(&self) -> Option<Instant> {
        self.chunks.oldest().map(|(_, used_at)| used_at.plus_ms(IDLE_MS))
    }

    pub fn bytes(&self) -> u64 {
        self.chunks.bytes
    }

    /// How many bytes a reader of this partition may prefetch without evicting what others have not read yet.
    pub fn prefetch_bytes(
        &mut self,
        storage: &Storage,
        now: Instant,
        partition: TopicPartition,
        bytes_max: u64,
    ) -> u64 {
        self.readers.insert(partition, now, 0);
        while let Some((idle, _)) = self.readers.oldest().filter(|(_, read_at)| now.ms_since(**read_at) >= IDLE_MS) {
            self.readers.remove(idle);
        }
        let of_others = storage.cached_bytes.load(Relaxed).saturating_sub(self.chunks.bytes);
        // A shard that finds the cache full of the others' chunks must still be able to grow into its share.
        let available = bytes_max.saturating_sub(of_others).max(bytes_max / 4);
        available / 2 / self.readers.entries.len() as u64
    }

    fn settle(&self, storage: &Storage, before: u64) {
        storage.cached_bytes.fetch_add(self.chunks.bytes, Relaxed);
        storage.cached_bytes.fetch_sub(before, Relaxed);
    }
}

/// Each chunk holds a file open, so a small one counts for a quarter of a full one.
pub(crate) fn charge(storage: &Storage, bytes: u64) -> u64 {
    bytes.max(u64::from(storage.layout.chunk_bytes / 4))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, Uuid};

    #[test]
    fn the_documents_of_all_shards_stay_within_their_part_of_the_pool() {
        let budget = Budget::new(128 << 20);
        let mut caches = Vec::from_iter((0..16).map(|_| DocumentCache::within(&budget, 16)));
        for (cache, index) in (0..16).flat_map(|cache| (0..1000).map(move |index| (cache, index))) {
            let partition = TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(index) };
            caches[cache].insert(partition, ObjectId::default(), Document::Page(Arc::default()));
        }
        let part = budget.portion(Pool::Bucket) / DOCUMENT_POOL_DIVISOR;
        assert!((part * 9 / 10..=part).contains(&budget.used(Pool::Bucket)));
        drop(caches);
        assert_eq!(budget.used(Pool::Bucket), 0);
    }
}
