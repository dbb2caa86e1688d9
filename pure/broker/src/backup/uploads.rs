//! Collects the leaders' reports on the active controller, and derives the inventory and the restore point of the next
//! backup.
//!
//! Each partition uploads at its own pace. If the cluster is lost, the bucket may have a transaction's commit marker in
//! one partition and lack its records in another, or have a group's offset without the output that preceded it. The
//! *restore point* is a time up to which nothing is missing: every record written by then is uploaded, and so are the
//! markers of the transactions decided by then.
//!
//! Each leader reports up to when that holds for its partitions (`remote::progress`), and the restore point is the
//! earliest of those times. All markers of a transaction carry the time of the coordinator's decision, so every
//! partition agrees on whether it came before the point. Any broker may have been that coordinator, so the point is
//! expressed by the slowest clock. A restore turns the later commits into aborts, and returns groups to their positions
//! at the point (`coordinator::restore`).
//!
//! The reports go into the backup, and not into the metadata log, where every node would have to replay every upload.
//!
//! # Example
//!
//! At 12:00:00, partition A ends at offset 100 and has an open transaction. By the time that it is decided, the log
//! ends at 130. So A is complete until 12:00:00 once its uploads reach 130. Partition B is complete until 12:00:30. If
//! one broker's clock is 2 s slow, the restore point is just before 11:59:58. A transaction that was committed at
//! 12:00:20 is restored as aborted in both partitions, although B has its commit marker.

use super::clocks::Clocks;
use crate::interface::backup::UploadReport;
use metadata::Image;
use remote::{Backlog, Inventory, Uploaded};
use std::collections::BTreeMap;
use types::{Instant, Now, PartitionIndex, Timestamp, TopicPartition};

#[derive(Default)]
pub(super) struct Uploads {
    partitions: BTreeMap<TopicPartition, Entry>,
    pub clocks: Clocks,
    /// A partition without an entry was created after this.
    reviewed_at: Option<Now>,
    /// The inventory differs from the last backup's.
    pub has_changed: bool,
    /// By the reporter's clock. A backup that is complete until then lacks no uploaded transaction.
    pub changed_at: Option<Timestamp>,
}

#[derive(Clone, Copy)]
struct Entry {
    uploaded: Option<Uploaded>,
    backlog: Option<Backlog>,
    completion: Completion,
}

#[derive(Clone, Copy)]
enum Completion {
    Unknown,
    /// By this node's monotonic clock, and by the leader's wall clock.
    Until(Now),
    /// The topic is not backed up.
    Exempt,
}

impl Uploads {
    pub fn receive(&mut self, image: &Image, now: Instant, report: &UploadReport) {
        self.clocks.insert(report.broker, Now { at: now, wall: report.wall });
        for reported in &report.partitions {
            let leader = image.partition(reported.partition).map(|state| (state.leader, state.leader_epoch));
            if leader != Some((Some(report.broker), reported.leader_epoch)) {
                continue;
            }
            let entry = self.partitions.entry(reported.partition).or_insert(Entry::new(self.reviewed_at));
            // The ids need not rise, because a leader in an emptied bucket cannot see the earlier ones.
            if reported.progress.uploaded.is_some() && reported.progress.uploaded != entry.uploaded {
                entry.uploaded = reported.progress.uploaded;
                (self.has_changed, self.changed_at) = (true, Some(report.wall));
            }
            self.has_changed |= std::mem::replace(&mut entry.backlog, reported.backlog) != reported.backlog;
            self.has_changed |= reported.is_uploaded == matches!(entry.completion, Completion::Exempt);
            self.has_changed |= reported.progress.age_ms.is_some() && matches!(entry.completion, Completion::Unknown);
            entry.completion = match (reported.progress.age_ms, entry.completion) {
                _ if !reported.is_uploaded => Completion::Exempt,
                (Some(ms), _) => Completion::Until(Now {
                    at: Instant(now.0.saturating_sub(ms.saturating_mul(1000))),
                    wall: Timestamp(report.wall.0.saturating_sub_unsigned(ms)),
                }),
                (None, Completion::Exempt) => Completion::Unknown,
                (None, known @ (Completion::Unknown | Completion::Until(_))) => known,
            };
        }
    }

    /// Whether `inventory`, which visits every partition, may have another result by now.
    pub fn needs_review(&self, now: Instant, interval_ms: u64) -> bool {
        self.reviewed_at
            .is_none_or(|last| now.ms_since(last.at) >= interval_ms || self.clocks.has_reading_since(last.at))
    }

    /// Any broker may have decided a transaction, so `complete_at` is by the slowest clock.
    pub fn inventory(&mut self, image: &Image, now: Now) -> Inventory {
        self.partitions.retain(|partition, _| image.partition(*partition).is_some());
        for topic in image.topics() {
            for partition in (0..topic.partition_count()).map(PartitionIndex) {
                self.partitions
                    .entry(TopicPartition { topic: topic.id, partition })
                    .or_insert(Entry::new(self.reviewed_at));
            }
        }
        self.reviewed_at = Some(now);
        let oldest = self.partitions.values().try_fold(now, |oldest, entry| match entry.completion {
            Completion::Unknown => None,
            Completion::Until(until) => Some(Now { at: oldest.at.min(until.at), wall: oldest.wall.min(until.wall) }),
            Completion::Exempt => Some(oldest),
        });
        self.clocks.retain(|id| image.broker(id).is_some());
        let by_slowest_clock = |oldest: Now| Timestamp(self.clocks.slowest_at(oldest).0.saturating_sub(1));
        let partitions = self.partitions.iter().filter_map(|(partition, entry)| Some((*partition, entry.uploaded?)));
        let excluded = self.partitions.iter().filter(|(_, entry)| matches!(entry.completion, Completion::Exempt));
        let excluded = excluded.map(|(partition, _)| partition.topic).collect();
        let pending = self.partitions.iter().filter(|(_, entry)| matches!(entry.completion, Completion::Unknown));
        let pending = pending.map(|(partition, _)| *partition).collect();
        let backlogs =
            self.partitions.iter().filter_map(|(partition, entry)| Some((*partition, entry.backlog?))).collect();
        Inventory {
            partitions: partitions.collect(),
            complete_at: oldest.map(by_slowest_clock),
            excluded,
            pending,
            backlogs,
        }
    }
}

impl Entry {
    fn new(created_after: Option<Now>) -> Entry {
        Entry {
            uploaded: None,
            backlog: None,
            completion: created_after.map_or(Completion::Unknown, Completion::Until),
        }
    }
}
