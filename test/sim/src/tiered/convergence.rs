//! What must hold in the bucket and on the disks once the faults have ended.

use super::bucket::partition_of;
use super::{Audit, BACKED_UP, History, Limit, Scan, TIERED, entries};
use broker::remote::Manifest;
use broker::remote::cluster::created_at;
use broker::restore::{Options, Restore, Selection};
use log::{DynDisk, MemoryDisk};
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, TopicPartition};

/// More than a controller keeps, because a late write is deleted only with the next backup.
const BACKUPS_MAX: usize = 8;

impl History {
    /// Uploads have caught up, and no object leaks.
    pub fn bucket_problems(&self, audit: &Audit) -> Vec<String> {
        let (state, mut problems) = (self.bucket.state(), Vec::new());
        for (partition, scan) in &audit.scans {
            let Some(topic) = self.live.get(partition) else { continue };
            let manifest = state.partitions.get(partition).map(|it| it.manifest.clone()).unwrap_or_default();
            let is_behind = manifest.next_offset() < scan.end && !scan.records.is_empty();
            // The marker of a transaction that has timed out can be written and uploaded after the scan.
            let is_ahead = manifest.end > scan.high_watermark && topic == TIERED;
            if is_behind || is_ahead || !manifest.extents.is_empty() && manifest.start < scan.start {
                problems
                    .push(format!("{topic}-{} has {}..{}: {manifest:?}", partition.partition, scan.start, scan.end));
            }
            problems.extend(manifest.retired.first().map(|retired| format!("{topic} still has {retired:?}")));
            // An unclean election can lose a marker, as in Kafka.
            if scan.end < scan.high_watermark && !self.plan.is_lossy {
                problems.push(format!("{topic}-{} has an open transaction at {}", partition.partition, scan.end));
            }
        }
        let (mut claimed, mut backups) = (BTreeSet::new(), 0);
        let objects = self.bucket.objects.objects();
        let newest = objects.keys().rfind(|key| key.contains("/metadata/")).map_or(0, |key| created_at(key).0);
        let mut points = 0..25;
        for key in objects.keys() {
            types::mark!(
                "restore-keeps-unknown-topic",
                self.has_lost_tail && partition_of(key).is_some_and(|it| !self.live.contains_key(&it))
            );
            let is_needed = match partition_of(key) {
                None => {
                    let is_point = newest - created_at(key).0 < self.grace_ms && points.next().is_some();
                    backups += usize::from(!is_point);
                    key.contains("/metadata/") && backups <= BACKUPS_MAX
                }
                // A restore keeps the objects of topics that its backup does not know.
                Some(partition) if !self.live.contains_key(&partition) => self.has_lost_tail,
                Some(partition) if key.ends_with(".claim") => claimed.insert(partition),
                Some(partition) => {
                    state.partitions.get(&partition).is_some_and(|it| it.keys.contains(key) || it.keeps(key))
                }
            };
            problems.extend((!is_needed).then(|| format!("{key} leaks")));
        }
        problems
    }

    /// The newest metadata backup has every topic of the clients.
    pub fn backup_problem(&self) -> Option<String> {
        let restored = Restore::plan(self.bucket.clone(), Selection::default(), Options::default())
            .map(|it| it.partitions())
            .unwrap_or_default();
        let (_, topic) =
            self.live.iter().find(|(partition, topic)| !topic.starts_with("__") && !restored.contains(partition))?;
        Some(format!("no metadata backup has {topic}"))
    }

    /// Every replica has the audited records, as far as local retention leaves them.
    pub fn disk_problems(&self, audit: &Audit, disks: &[MemoryDisk]) -> Vec<String> {
        let files: Vec<_> = disks.iter().flat_map(MemoryDisk::files).collect();
        let mut problems = Vec::new();
        for (partition, scan) in &audit.scans {
            let Some(topic) = self.live.get(partition).filter(|it| *it == TIERED || *it == BACKED_UP) else { continue };
            let directory = format!("{topic}-{}/", partition.partition);
            let segment = |path: &str| Some(Offset(path.strip_prefix(&directory)?.strip_suffix(".log")?.parse().ok()?));
            let segments: BTreeMap<_, _> =
                files.iter().filter_map(|(path, bytes)| Some((segment(path)?, bytes.as_slice()))).collect();
            let is_tiered = topic == TIERED && self.is_tiered != Some(false);
            if !is_tiered
                && disks.iter().any(|disk| {
                    log::has_remote_records(&DynDisk::new(disk), directory.trim_end_matches('/')).unwrap_or(false)
                })
            {
                problems.push(format!("{directory} has remote records"));
            }
            let problem = self.replica_problem(topic, *partition, scan, &segments);
            problems.extend(problem.map(|problem| format!("{directory} {problem}")));
        }
        problems
    }

    fn replica_problem(
        &self,
        topic: &str,
        partition: TopicPartition,
        scan: &Scan,
        segments: &BTreeMap<Offset, &[u8]>,
    ) -> Option<String> {
        let first = *segments.keys().next()?;
        let stored: BTreeMap<_, _> = segments.values().flat_map(|it| entries(it)).map(|it| (it.1, it.2)).collect();
        for (offset, entry) in scan.records.range(first..) {
            if stored.get(offset).map_or(!self.is_compacted(topic), |stored| stored != entry) {
                return Some(format!("has {:?} instead of {entry:?} at {offset}", stored.get(offset)));
            }
        }
        if topic != TIERED || self.is_tiered == Some(false) {
            // As in Kafka, each replica applies retention itself, and a deposed leader keeps a failed DeleteRecords.
            let may_expire = topic == TIERED && self.plan.retention.is_some();
            let is_late = first > scan.start.max(self.partitions[&partition].deleted_before) && !may_expire;
            return is_late.then(|| format!("begins at {first} instead of {}", scan.start));
        }
        // A DeleteRecords reached the bucket but not the next leader, which does not upload those records. They go with the next upload.
        let is_deleted_remotely = |manifest: &Manifest| manifest.start > manifest.end.max(scan.start);
        if self.bucket.state().partitions.get(&partition).is_some_and(|it| is_deleted_remotely(&it.manifest)) {
            return None;
        }
        let sizes: Vec<u64> = segments.values().map(|it| it.len() as u64).collect();
        let is_met = match self.plan.local_retention {
            Limit::Bytes(bytes) => sizes[1..].iter().sum::<u64>() < bytes,
            Limit::Ms(_) => stored.is_empty(),
        };
        (!is_met && scan.end == scan.high_watermark).then(|| format!("exceeds local retention from {first}: {sizes:?}"))
    }
}
