//! Reads the timestamps of the records at which lagging groups stand, from the log directories and off the shards' threads.

use broker::MetricsSnapshot;
use broker::log::{Unread, first_unread};
use broker::types::{Offset, PartitionIndex, Text};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The most positions that one scrape reads, those with the most lag first, and for how long.
const READS_MAX: usize = 1024;
const READ_TIME_MAX: Duration = Duration::from_millis(250);
/// The most positions whose timestamps are kept. The lag at further ones stays an estimate.
const KEPT_MAX: usize = 32 * READS_MAX;

/// A topic, a partition and a committed offset.
pub type Position = (Text, PartitionIndex, Offset);
/// With the high watermark up to which it was searched.
pub type Found = BTreeMap<Position, (Unread, Offset)>;

/// What earlier scrapes have read, so that a group that does not move costs nothing.
#[derive(Clone, Debug, Default)]
pub struct UnreadRecords {
    found: Arc<Mutex<Found>>,
    /// Held by the thread that reads, so that a disk that hangs blocks only one.
    reading: Arc<tokio::sync::Mutex<()>>,
}

struct Wanted {
    position: Position,
    log_start_offset: Offset,
    high_watermark: Offset,
}

impl UnreadRecords {
    pub fn found(&self) -> Found {
        self.found.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub async fn refresh(&self, shards: &[MetricsSnapshot], log_dirs: Vec<PathBuf>) {
        let Ok(turn) = self.reading.clone().try_lock_owned() else { return };
        let (wanted, records) = (self.plan(shards), self.clone());
        if wanted.is_empty() {
            return;
        }
        let reading = tokio::task::spawn_blocking(move || {
            records.read(wanted, &log_dirs, Instant::now() + READ_TIME_MAX);
            drop(turn);
        });
        // The page must not wait for a slow disk. What is read later serves the next scrape.
        let _ = tokio::time::timeout(2 * READ_TIME_MAX, reading).await;
    }

    /// Forgets the positions that no group has any more, and returns those to read.
    fn plan(&self, shards: &[MetricsSnapshot]) -> Vec<Wanted> {
        let partitions = shards.iter().flat_map(|shard| &shard.partitions);
        let partitions = BTreeMap::from_iter(partitions.map(|one| ((&one.topic, one.partition), one)));
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut before, mut wanted) = (std::mem::take(&mut *found), BTreeMap::new());
        for position in shards.iter().flat_map(|shard| &shard.groups).flat_map(|group| &group.committed) {
            let (topic, partition, committed) = position;
            let Some(log) = partitions.get(&(topic, *partition)).filter(|log| log.high_watermark > *committed) else {
                continue;
            };
            let (log_start_offset, high_watermark) = (log.log_start_offset, log.high_watermark);
            // Below the log start offset, the oldest record changes with retention.
            let is_valid = |(unread, end): &(Unread, Offset)| {
                *committed >= log_start_offset && (*unread != Unread::Nothing || *end == high_watermark)
            };
            if let Some(known) = before.remove(position).filter(is_valid) {
                found.insert(position.clone(), known);
            } else if !found.contains_key(position) {
                wanted.insert((committed.minus(high_watermark), position), (log_start_offset, high_watermark));
                if wanted.len() > READS_MAX {
                    wanted.pop_last();
                }
            }
        }
        let owned = |((_, position), (log_start_offset, high_watermark)): ((_, &Position), _)| Wanted {
            position: position.clone(),
            log_start_offset,
            high_watermark,
        };
        wanted.into_iter().take(KEPT_MAX.saturating_sub(found.len())).map(owned).collect()
    }

    fn read(&self, wanted: Vec<Wanted>, log_dirs: &[PathBuf], until: Instant) {
        for wanted in wanted.into_iter().take_while(|_| Instant::now() < until) {
            if let Some(unread) = log_dirs.iter().find_map(|log_dir| wanted.read(log_dir)) {
                let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
                found.insert(wanted.position, (unread, wanted.high_watermark));
            }
        }
    }
}

impl Wanted {
    fn read(&self, log_dir: &Path) -> Option<Unread> {
        let (topic, partition, committed) = &self.position;
        let offsets = self.log_start_offset.max(*committed)..self.high_watermark;
        if offsets.is_empty() {
            return Some(Unread::Nothing);
        }
        let directory = log_dir.join(format!("{topic}-{partition}"));
        let files =
            std::fs::read_dir(&directory).ok()?.flatten().filter_map(|file| file.file_name().into_string().ok());
        first_unread(&Vec::from_iter(files), |name| File::open(directory.join(name)).ok(), &offsets)
    }
}
