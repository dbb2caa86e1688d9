//! Inspects the objects of each partition, and writes the manifests from which the restored cluster starts.
//!
//! A group that returns to an earlier offset may need records that were deleted since. Within the grace period, they
//! come back from the offset at which it resumes.
//!
//! Kafka Streams deletes the records of a repartition topic once it has read them. So a topic with unlimited retention
//! that is a repartition topic or has transactions gets back all records that were deleted after the point. Their
//! objects stay for two upload intervals and two minutes, even without a grace period. The restore needs `--force` if
//! the point was held back for longer, the topic was purged, or records were deleted while their upload was failing.

use super::group_offsets::{self, Groups};
use super::{Damage, Depth, Restore};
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
    /// Committed records that are known to be left out. Any written after the last backup are lost too.
    pub lost_records: i64,
    pub damage: Vec<Damage>,
    /// The cluster has no restore point, because this partition's uploads have never caught up. It may lack any of its records.
    pub is_pending: bool,
    /// A long transaction in this partition held the restore point back.
    has_open_transaction: bool,
    /// The records from here on return although they were deleted, because a group resumes there.
    pub needed_from: Option<Offset>,
    /// Above every epoch that the source may have used.
    pub(super) epoch: LeaderEpoch,
    pub(super) plan: Plan,
    pub(super) groups: Option<Groups>,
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

    /// A note if the restore point is older than it would be without this partition.
    #[must_use]
    pub fn open_transaction(&self) -> Option<String> {
        let (topic, index) = (&self.topic, self.partition.partition);
        let note = "an open transaction held back its uploads, and the restore point of the whole cluster";
        self.has_open_transaction.then(|| format!("{topic}-{index}: {note}"))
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
            needed_from: None,
        }
    }

    /// Reads the manifest of one of `partitions`, and checks its objects. Several threads may call it.
    pub fn inspect(&self, partition: TopicPartition) -> Result<PartitionReport, String> {
        self.inspect_from(partition, None)
    }

    /// Undoes each DeleteRecords after the restore point as far as a group needs the records again. An application may
    /// delete what it has processed, and its output may be lost. `reports` are those of all `partitions`.
    pub fn return_needed_records(&self, reports: &mut [PartitionReport]) -> Result<(), String> {
        let Some(time) = self.rolls_back_after() else { return Ok(()) };
        let positions = group_offsets::positions(reports);
        for report in reports {
            let Some(start) = report.plan.manifest.start_before_deletions(time) else { continue };
            let own = positions.get(&report.partition).into_iter().flatten().map(|position| position.unwrap_or(start));
            if let Some(first) = own.filter(|offset| (start..report.offsets.start).contains(offset)).min() {
                *report = self.inspect_from(report.partition, Some(first))?;
            }
        }
        Ok(())
    }

    fn inspect_from(&self, partition: TopicPartition, needed_from: Option<Offset>) -> Result<PartitionReport, String> {
        let topic = self.image.topic(partition.topic).expect("the partition is from the backup");
        let target = Target { needed_from, ..self.target(partition) };
        // A partition that was empty at the backup has no entry.
        let expected_end = target.expected.map_or(Offset::ZERO, |it| it.end);
        let (plan, groups) = self.with_inspection(partition, |objects, inspection| {
            let (mut plan, mut depth) = (Plan::read(objects, target)?, self.options.depth);
            // The point did not wait for a topic whose uploads were disabled.
            let markers_end = (!self.inventory.excluded.contains(&topic.id)).then_some(expected_end);
            let point = self.rolls_back_after().map(|time| Point { time, markers_end });
            point.into_iter().try_for_each(|point| plan.roll_back(objects, point))?;
            let groups =
                if depth == Depth::Listing { None } else { Groups::read(&topic.name, objects, &mut plan, point)? };
            // A compacted partition has no leader until all of it is read.
            if depth == Depth::Indexes && (plan.manifest.is_compacted || !plan.damage().is_empty()) {
                depth = Depth::Records;
            }
            if groups.is_none() {
                inspection.check(objects, &mut plan, depth)?;
            }
            inspection.excuse_deleted(objects, &mut plan, target)?;
            types::mark!("restore-without-manifest", plan.manifest.topic != topic.name);
            // A partition that had no manifest gets one too, and `undelete` finds a topic by this name.
            plan.manifest.topic = topic.name.clone();
            Ok((plan, groups))
        })?;
        let known = topic
            .partition(partition.partition)
            .map(|state| state.leader_epoch)
            .max(plan.newest_term.map(|term| term.leader_epoch));
        let manifest = &plan.manifest;
        let backlog = self.inventory.backlogs.get(&partition).copied().unwrap_or_default();
        let known_end = expected_end.max(manifest.high_watermark).max(backlog.high_watermark);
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
            has_open_transaction: backlog.has_open_transaction,
            needed_from,
            plan,
            groups,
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
        let corrections = group_offsets::corrections(&reports);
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
        let current =
            if is_current { report.clone() } else { self.inspect_from(report.partition, report.needed_from)? };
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
