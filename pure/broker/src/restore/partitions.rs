//! Inspects the objects of each partition, and writes the manifests from which the restored cluster starts.

use super::{Damage, Depth, Restore, group_offsets};
use crate::recovery::SKIPPED_EPOCHS;
use remote::offline::{Objects, Plan, Point, Target};
use remote::{Inventory, PartitionKeys, Term};
use types::{LeaderEpoch, Offset, Text, Timestamp, TopicPartition};

/// What the bucket holds of a partition.
#[derive(Clone, Debug)]
pub struct PartitionReport {
    pub topic: Text,
    pub partition: TopicPartition,
    /// `None` if no record was ever uploaded, or the manifest is lost.
    pub uploaded_at: Option<Timestamp>,
    pub offsets: std::ops::Range<Offset>,
    pub bytes: u64,
    /// Committed records that are known to be left out. Any written after the last manifest are lost too.
    pub lost_records: i64,
    pub damage: Vec<Damage>,
    /// The cluster has no restore point, because this partition's uploads have never caught up. It may lack any of its records.
    pub is_pending: bool,
    /// Above every epoch that the source may have used.
    pub(super) epoch: LeaderEpoch,
    pub(super) plan: Plan,
    pub(super) coordinator_records: Vec<coordinator::group::Record>,
}

impl PartitionReport {
    /// If so, its offsets are those of the segments that were found.
    #[must_use]
    pub fn has_damaged_manifest(&self) -> bool {
        self.damage.iter().any(|damage| damage.offsets.is_empty())
    }

    /// Whether it would be restored empty, although it may have had records.
    #[must_use]
    pub fn may_be_missing(&self) -> bool {
        self.is_pending && self.bytes == 0
    }

    /// How many committed transactions a consistent restore aborts here, and the first offset of any.
    #[must_use]
    pub fn rolled_back(&self) -> Option<(usize, Offset)> {
        self.plan.rolled_back()
    }

    /// Whether a clock that was set back has dated a commit before the restore point. Other partitions may lack their part.
    #[must_use]
    pub fn has_backdated_commit(&self) -> bool {
        self.plan.has_backdated_commit()
    }

    /// Notes on what earlier restores have left out.
    #[must_use]
    pub fn skipped(&self) -> Vec<String> {
        skipped(&self.topic, self.partition, &self.plan)
    }

    /// When DeleteRecords last removed records that no restore to the latest point brings back.
    #[must_use]
    pub fn deleted_at(&self) -> Option<Timestamp> {
        self.plan.manifest.deleted_at
    }

    /// Whether compaction may have removed values in favour of records that the restore aborts or leaves out.
    #[must_use]
    pub fn may_lack_compacted_values(&self) -> bool {
        !self.offsets.is_empty()
            && self.plan.manifest.cleaned_offset > self.rolled_back().map_or(self.offsets.end, |(_, first)| first)
    }
}

impl Restore {
    pub(super) fn with_objects<T>(
        &self,
        partition: TopicPartition,
        work: impl FnOnce(Objects<'_>) -> remote::Result<T>,
    ) -> Result<T, String> {
        let keys = &PartitionKeys::new(&self.cluster_id, partition);
        work(Objects { bucket: &*self.bucket, keys, parallel: self.options.parallel }).map_err(|error| error.message)
    }

    fn target(&self, partition: TopicPartition) -> Target {
        Target {
            expected: self.inventory.partitions.get(&partition).copied(),
            rolls_back_after: self.rolls_back_after(),
            restored_offset: self.image.restored_offset(),
            is_chosen: self.options.point.is_some(),
            is_exact: self.is_earlier_point,
            superseded_at: Some(self.successors.superseded_at.unsigned_abs()),
        }
    }

    /// Reads the manifest of one of `partitions`, and checks its objects. Several threads may call it.
    pub fn inspect(&self, partition: TopicPartition) -> Result<PartitionReport, String> {
        let topic = self.image.topic(partition.topic).expect("the partition is from the backup");
        let (plan, coordinator_records) = self.with_objects(partition, |objects| {
            let (mut plan, mut depth) = (Plan::read(objects, self.target(partition))?, self.options.depth);
            if let Some(time) = self.rolls_back_after() {
                // The point did not wait for a topic whose uploads were disabled.
                let is_covered = !self.inventory.excluded.contains(&topic.id);
                // A partition that was empty at the backup has no entry.
                let end = self.target(partition).expected.map_or(Offset::ZERO, |it| it.end);
                plan.roll_back(objects, Point { time, markers_end: is_covered.then_some(end) })?;
            }
            let records =
                if depth == Depth::Listing { None } else { group_offsets::read(&topic.name, objects, &mut plan)? };
            // A compacted partition has no leader until all of it is read.
            if depth == Depth::Indexes && (plan.manifest.is_compacted || !plan.damage().is_empty()) {
                depth = Depth::Records;
            }
            if records.is_none() {
                plan.check(objects, depth)?;
            }
            plan.excuse_deleted(objects, self.target(partition))?;
            // A partition that had no manifest gets one too, and `undelete` finds a topic by this name.
            plan.manifest.topic = topic.name.clone();
            Ok((plan, records.unwrap_or_default()))
        })?;
        let known = topic
            .partition(partition.partition)
            .map(|state| state.leader_epoch)
            .max(plan.newest_term.map(|term| term.leader_epoch));
        let manifest = &plan.manifest;
        let known_end = self.target(partition).expected.map_or(Offset::ZERO, |it| it.end).max(manifest.high_watermark);
        Ok(PartitionReport {
            topic: topic.name.clone(),
            partition,
            uploaded_at: Some(manifest.uploaded_at).filter(|at| *at > Timestamp(0)),
            offsets: manifest.start..manifest.next_offset(),
            bytes: manifest.bytes(),
            lost_records: known_end.minus(manifest.next_offset()).max(0),
            damage: plan.damage(),
            is_pending: self.complete_at().is_none() && self.inventory.pending.contains(&partition),
            epoch: LeaderEpoch(known.unwrap_or_default().0.saturating_add(SKIPPED_EPOCHS)),
            plan,
            coordinator_records,
        })
    }

    /// The size of a partition's objects that an earlier restore or a leader has left out, and that only a purge deletes.
    pub fn kept_bytes(&self, report: &PartitionReport) -> Result<u64, String> {
        self.with_objects(report.partition, |objects| report.plan.kept_bytes(objects))
    }

    /// Fences the source's leaders, and gives every partition a manifest at `metadata_offset`. It deletes nothing.
    pub(super) fn publish(
        &self,
        reports: &[PartitionReport],
        metadata_offset: u64,
        now: Timestamp,
    ) -> Result<Inventory, String> {
        let term = |report: &PartitionReport| Term { leader_epoch: report.epoch, generation: 0, metadata_offset };
        let claimed = self.options.parallel.map(reports, |report| self.claim(report, term(report)));
        let reports = claimed.into_iter().collect::<Result<Vec<_>, _>>()?;
        let corrections = group_offsets::corrections(&reports)?;
        let published = self.options.parallel.map(&reports, |report| {
            let batches = group_offsets::batches(&corrections[&report.partition], now);
            let uploaded = self
                .with_objects(report.partition, |objects| report.plan.publish(objects, term(report), &batches, now));
            uploaded.map(|uploaded| (report.partition, uploaded))
        });
        // A later restore keeps the transactions that this one has kept.
        let complete_at =
            self.inventory.complete_at.map(|at| if self.options.is_consistent { at } else { now.max(at) });
        let partitions = published.into_iter().collect::<Result<_, _>>()?;
        Ok(Inventory { partitions, complete_at, excluded: self.inventory.excluded.clone(), ..Inventory::default() })
    }

    /// Returns the final report, because a delayed manifest may have arrived since the inspection.
    fn claim(&self, report: &PartitionReport, term: Term) -> Result<PartitionReport, String> {
        let is_current = self.with_objects(report.partition, |objects| {
            objects.bucket.put(&objects.keys.claim(term), bytes::Bytes::new())?;
            report.plan.is_current(objects, self.target(report.partition))
        })?;
        let current = if is_current { report.clone() } else { self.inspect(report.partition)? };
        match current.damage.first().filter(|_| report.damage.is_empty()) {
            Some(new) => Err(new.reason.clone()),
            None => Ok(PartitionReport { epoch: report.epoch, ..current }),
        }
    }
}

pub(super) fn skipped(topic: &str, TopicPartition { partition, .. }: TopicPartition, plan: &Plan) -> Vec<String> {
    let note = |offsets: &std::ops::Range<Offset>| {
        let (first, last) = (offsets.start, offsets.end.plus(-1));
        format!("{topic}-{partition}: an earlier restore has left out damaged records at offsets {first} to {last}")
    };
    plan.manifest.skipped.iter().map(note).collect()
}
