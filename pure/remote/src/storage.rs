//! What the shards of a broker share: the bucket, its rate limits and the size of the cache.

use crate::Manifest;
use crate::{Bucket, cluster};
use log::Log;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use types::Instant;

/// The longest wait before a rate limit is consulted again, because it may have been raised.
const RATE_RECHECK_MS: u64 = 1000;

pub struct Storage {
    pub bucket: Arc<dyn Bucket>,
    pub(crate) layout: Layout,
    pub(crate) uploads: RateLimiter,
    pub(crate) downloads: RateLimiter,
    pub(crate) cached_bytes: AtomicU64,
    /// The metadata offset from which the bucket is known to have a backup, or -1.
    seen_offset: AtomicI64,
}

impl Storage {
    #[must_use]
    pub fn new(bucket: Arc<dyn Bucket>, layout: Layout) -> Arc<Storage> {
        let (uploads, downloads, cached_bytes) = Default::default();
        Arc::new(Storage { bucket, layout, uploads, downloads, cached_bytes, seen_offset: AtomicI64::new(-1) })
    }

    /// Fails unless the bucket has a backup from `offset` on. With a wrong URL, every partition would look empty. It blocks.
    pub fn check_backup(&self, cluster_id: &str, offset: i64) -> crate::Result<()> {
        cluster::require_backup_from(&*self.bucket, cluster_id, offset)?;
        self.note_backup(offset);
        Ok(())
    }

    pub fn note_backup(&self, offset: i64) {
        self.seen_offset.fetch_max(offset, Relaxed);
    }

    /// Whether the URL is known to name the cluster's bucket, or a copy of it.
    #[must_use]
    pub fn has_seen_backup(&self) -> bool {
        self.has_seen_backup_from(0)
    }

    #[must_use]
    pub fn has_seen_backup_from(&self, offset: i64) -> bool {
        self.seen_offset.load(Relaxed) >= offset
    }
}

types::with_defaults! {
    /// The sizes of what is written. Readers take them from the objects.
    #[derive(Clone, Copy, Debug)]
    pub struct Layout {
        /// The unit of checksums, downloads and the cache.
        pub chunk_bytes: u32 = 4 << 20,
        /// Chunks per data object. An object is written with one request, so no multipart upload can be left behind.
        pub part_chunks: usize = 4,
        /// A longer local segment becomes several remote ones, so that it is read twice from the page cache, not the disk.
        pub segment_bytes: u32 = 256 << 20,
        /// Segments per page of the manifest.
        pub page_segments: usize = 128,
    }
}

impl Layout {
    /// The default, with smaller parts if three of them would not fit into `memory_bytes`. An upload holds its part in memory.
    #[must_use]
    pub fn within(memory_bytes: usize) -> Layout {
        let layout = Layout::default();
        Layout { part_chunks: (memory_bytes / 3 / layout.chunk_bytes as usize).clamp(1, layout.part_chunks), ..layout }
    }
}

/// The broker's current settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tuning {
    pub upload_interval_ms: u64,
    pub sweep_interval_ms: u64,
    /// `remote.log.manager.task.interval.ms`: the longest pause between retries and between periodic checks.
    pub task_interval_ms: u64,
    pub upload_bytes_per_second: u64,
    pub download_bytes_per_second: u64,
    pub cache_bytes: u64,
    pub is_read_only: bool,
    /// The controller has begun to back up the metadata.
    pub expects_backup: bool,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub skips_uploaded: bool,
    /// The metadata offset of a backup that was written. A bucket without one from there on is not the cluster's.
    pub backup_offset: i64,
    /// How long objects stay after their records were removed. `u64::MAX` while retention is paused.
    pub grace_ms: u64,
    /// The metadata offset at which a restore gave every partition a manifest, or zero. Earlier manifests do not count.
    pub restored_offset: u64,
}

impl Tuning {
    #[must_use]
    pub fn may_delete(&self) -> bool {
        self.grace_ms < u64::MAX
    }

    /// Manifests below this metadata offset stay, so that a restore can be repeated until it is confirmed.
    pub(crate) fn unconfirmed_offset(&self) -> u64 {
        if self.may_delete() { 0 } else { self.restored_offset }
    }

    /// The restore point is normally younger than this.
    pub(crate) fn restore_lag_ms(&self) -> u64 {
        self.upload_interval_ms.saturating_mul(2).saturating_add(self.backup_interval_ms().saturating_mul(4))
    }

    pub(crate) fn grace_ms_of(&self, log: &Log, manifest: &Manifest) -> u64 {
        self.grace_ms.max(if is_purged_by_consumer(log, manifest) { self.restore_lag_ms() } else { 0 })
    }

    /// How often leaders report their uploads, and the controller may write a backup.
    #[must_use]
    pub fn backup_interval_ms(&self) -> u64 {
        self.task_interval_ms.min(self.upload_interval_ms)
    }
}

/// As a repartition topic of Kafka Streams. A restore returns its consumers to the restore point, so they need its records again.
/// The share coordinator likewise deletes state whose replacement may not be uploaded yet.
pub(crate) fn is_purged_by_consumer(log: &Log, manifest: &Manifest) -> bool {
    // A new replica of an emptied log knows no producers.
    let has_transactions = || !manifest.purges.is_empty() || log.has_transactions();
    let (config, topic) = (log.config(), log.identity().folder.rsplit_once('-').map_or("", |(topic, _)| topic));
    !config.cleanup.compact
        && config.retention_ms.is_none()
        && config.retention_bytes.is_none()
        && (topic == "__share_group_state" || types::streams_topics::is_repartition(topic) || has_transactions())
}

/// Admits a transfer once the previous one has been paid for at the current rate.
#[derive(Default)]
pub(crate) struct RateLimiter {
    last_at: AtomicU64,
    last_bytes: AtomicU64,
}

impl RateLimiter {
    /// The error is the time at which to retry.
    pub fn admit(&self, now: Instant, bytes: u64, bytes_per_second: u64) -> Result<(), Instant> {
        let last_at = self.last_at.load(Relaxed);
        let cost_us = self.last_bytes.load(Relaxed).saturating_mul(1_000_000) / bytes_per_second.max(1);
        let free_at = Instant(last_at.saturating_add(cost_us));
        if cost_us > 0 && now < free_at {
            return Err(free_at.min(now.plus_ms(RATE_RECHECK_MS)));
        }
        // Another shard may have been admitted meanwhile.
        if self.last_at.compare_exchange(last_at, now.0, Relaxed, Relaxed).is_err() && cost_us > 0 {
            return Err(now.plus_ms(1));
        }
        self.last_bytes.store(bytes, Relaxed);
        Ok(())
    }
}
