//! Finds the topics and records that the bucket keeps after their deletion, copies them to a new topic id, or purges them.
//!
//! The caller then creates the topic with the pseudo config `vltava.remote.topic.id`. Its partitions start as after an
//! unclean election, so their leaders adopt the copied records.

use super::{Damage, Restore, partitions_of, read_intact};
use crate::takeover::image_of;
use metadata::backup_history::FORK_OFFSETS;
use metadata::config::Resource;
use metadata::{Image, names};
use remote::offline::{self, Copied, CopySource, Objects, Piece, Plan, STAGED, Target};
use remote::{Inventory, PartitionKeys, cluster};
use std::collections::BTreeMap;
use std::ops::Range;
use types::{Offset, PartitionIndex, Text, Timestamp, TopicId, TopicPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicState {
    /// It is in the metadata backup.
    Live,
    Deleted {
        at: Timestamp,
    },
    /// It is newer than the backup, a restore has left it out, or its copy was interrupted.
    Unknown,
}

/// A topic that has objects.
#[derive(Clone, Debug)]
pub struct StoredTopic {
    pub id: TopicId,
    pub name: Text,
    pub state: TopicState,
    pub partition_count: i32,
    /// `None` if its metadata is lost.
    pub replication_factor: Option<usize>,
    configs: BTreeMap<Text, Text>,
    inventory: Inventory,
}

#[derive(Clone, Debug)]
pub struct StoredPartition {
    pub partition: TopicPartition,
    /// Those of the log at its last upload.
    pub offsets: Range<Offset>,
    /// The records after those that the last metadata backup knew.
    pub missing_records: i64,
    /// The first offset that can be brought back.
    pub first_offset: Offset,
    /// Removed offsets whose uploads the log has not continued. It may have had other records there since.
    pub doubtful: Range<Offset>,
    /// The offsets that were uploaded both before and after the backup was disabled. The later upload is used.
    pub superseded: Option<Range<Offset>>,
    /// Of the manifest and its pages.
    pub damage: Vec<Damage>,
    target: Target,
    plan: Plan,
    with_removed: Vec<Piece>,
}

/// What a purge deletes.
#[derive(Clone, Debug)]
pub enum Purge {
    Topic(TopicId),
    Removed(Vec<offline::Purge>),
}

impl StoredPartition {
    /// The offsets from `first_offset` on that were removed before their upload.
    #[must_use]
    pub fn never_uploaded(&self) -> Vec<Range<Offset>> {
        let next_bases = self.with_removed.iter().skip(1).map(|it| it.segment.base).chain([self.offsets.end]);
        self.with_removed.iter().zip(next_bases).map(|(it, next)| it.end..next).filter(|gap| !gap.is_empty()).collect()
    }

    /// See `PartitionReport::skipped`.
    #[must_use]
    pub fn skipped(&self, topic: &str) -> Vec<String> {
        super::partitions::skipped(topic, self.partition, &self.plan)
    }

    /// Whether the bucket keeps records that retention, DeleteRecords or compaction has removed.
    #[must_use]
    pub fn has_removed(&self) -> bool {
        self.first_offset < self.offsets.start || self.with_removed != Piece::whole(&self.plan.manifest.extents)
    }
}

impl StoredTopic {
    pub(super) fn without_objects(id: TopicId, name: Text) -> StoredTopic {
        let (configs, inventory) = Default::default();
        StoredTopic {
            id,
            name,
            state: TopicState::Unknown,
            partition_count: 0,
            replication_factor: None,
            configs,
            inventory,
        }
    }

    /// The configs of its copy, which must not lose the records again.
    #[must_use]
    pub fn copy_configs(&self, partitions: &[StoredPartition], with_removed: bool) -> Vec<(Text, Text)> {
        let mut configs = self.configs.clone();
        let is_dropped = |name: &str| {
            name.ends_with(".disable") || name.ends_with(".throttled.replicas") || name.starts_with("internal.")
        };
        configs.retain(|name, _| !is_dropped(name));
        let compacts =
            |it: &StoredPartition| it.plan.manifest.retention.is_some_and(|retention| retention.cleanup.compact);
        let policy = if !with_removed && partitions.iter().any(compacts) { "compact" } else { "delete" };
        let own = [
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            ("cleanup.policy", policy),
            ("vltava.remote.backup.enable", "true"),
        ];
        configs.extend(own.map(|(name, value)| (name.into(), value.into())));
        configs.into_iter().collect()
    }
}

impl Restore {
    /// Without the internal topics.
    pub fn stored_topics(&self) -> Result<Vec<StoredTopic>, String> {
        let ids = cluster::topics(&*self.bucket, &self.cluster_id).map_err(|error| error.message)?;
        let deletions = cluster::deletions(&*self.bucket, &self.cluster_id).map_err(|error| error.message)?;
        let describe = |&id: &TopicId| match deletions.get(&id).map(|all| &all[0].1) {
            _ if self.image.topic(id).is_some() => self.describe(id, TopicState::Live, &self.image, &self.inventory),
            None => self.describe(id, TopicState::Unknown, &self.image, &self.inventory),
            Some(key) => {
                let backup = read_intact(&*self.bucket, key)?.unwrap_or_default();
                let state = TopicState::Deleted { at: cluster::created_at(key) };
                self.describe(id, state, &image_of(backup.records)?, &backup.inventory)
            }
        };
        let stored = |id: &TopicId| match describe(id)? {
            topic if topic.name.is_empty() && !self.has_objects(*id)? => Ok(None),
            topic => Ok::<_, String>(Some(topic)),
        };
        let mut topics = self
            .options
            .parallel
            .map(&ids, stored)
            .into_iter()
            .filter_map(Result::transpose)
            .collect::<Result<Vec<_>, _>>()?;
        topics.retain(|topic| !names::is_internal(&topic.name));
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(topics)
    }

    /// MinIO also lists a directory that has only noncurrent versions.
    pub(super) fn has_objects(&self, id: TopicId) -> Result<bool, String> {
        cluster::has_metadata_offset(&*self.bucket, &self.cluster_id, id, &|_| true).map_err(|error| error.message)
    }

    fn describe(
        &self,
        id: TopicId,
        state: TopicState,
        image: &Image,
        inventory: &Inventory,
    ) -> Result<StoredTopic, String> {
        let stored = cluster::partitions(&*self.bucket, &self.cluster_id, id).map_err(|error| error.message)?;
        let (known, of) = (image.topic(id), |index| TopicPartition { topic: id, partition: PartitionIndex(index) });
        let mut name = known.map(|topic| topic.name.clone()).unwrap_or_default();
        for index in &stored {
            if name.is_empty() {
                name = self.with_objects(of(*index), |objects| Plan::read(objects, Target::default()))?.manifest.topic;
            }
        }
        let configs = known.and_then(|_| image.overrides(&Resource::topic(name.clone()))).into_iter().flatten();
        Ok(StoredTopic {
            id,
            state,
            partition_count: stored
                .last()
                .map(|last| last.saturating_add(1))
                .max(known.map(|it| it.partition_count()))
                .unwrap_or(0),
            replication_factor: known
                .and_then(|it| it.partition(PartitionIndex(0)))
                .map(|it| it.target_replicas().count()),
            configs: configs.map(|(name, value)| (name.clone(), value.clone())).collect(),
            inventory: inventory.of_topic(id),
            name,
        })
    }

    pub fn stored_partitions(&self, topic: &StoredTopic) -> Result<Vec<StoredPartition>, String> {
        self.for_partitions(topic, |partition, objects| {
            let target = self.stored_target(topic, partition);
            let plan = Plan::read(objects, target)?;
            let (remote::offline::WithRemoved { pieces: with_removed, doubtful_end, superseded }, offsets) =
                (plan.with_removed(objects)?, plan.manifest.start..plan.manifest.next_offset());
            let first_offset = with_removed.first().map_or(offsets.start, |first| first.segment.base);
            let doubtful = first_offset..doubtful_end.max(first_offset);
            let backlog = topic.inventory.backlogs.get(&partition).copied().unwrap_or_default();
            Ok(StoredPartition {
                partition,
                missing_records: backlog.high_watermark.max(plan.manifest.high_watermark).minus(offsets.end).max(0),
                offsets,
                first_offset,
                doubtful,
                superseded,
                damage: plan.damage(),
                target,
                plan,
                with_removed,
            })
        })
    }

    pub(super) fn stored_target(&self, topic: &StoredTopic, partition: TopicPartition) -> Target {
        let expected = topic.inventory.partitions.get(&partition).copied();
        Target { expected, restored_offset: self.restored_offset(topic, partition), ..Target::default() }
    }

    /// A restore writes a manifest only for the partitions that its metadata has, and every later inventory lists those.
    fn restored_offset(&self, topic: &StoredTopic, partition: TopicPartition) -> u64 {
        let last_restore = self.image.restored_offset();
        match topic.inventory.partitions.get(&partition).map(|it| it.manifest.term.metadata_offset) {
            None => 0,
            Some(offset) if offset >= last_restore => last_restore,
            // It was deleted before the last restore. This is above all that an earlier one has abandoned.
            Some(offset) => offset.saturating_sub(FORK_OFFSETS.unsigned_abs() / 2),
        }
    }

    fn for_partitions<T: Send + Sync>(
        &self,
        topic: &StoredTopic,
        work: impl Fn(TopicPartition, Objects<'_>) -> remote::Result<T> + Sync,
    ) -> Result<Vec<T>, String> {
        let all = Vec::from_iter(partitions_of(topic.id, topic.partition_count));
        self.options.parallel.map(&all, |it| self.with_objects(*it, |objects| work(*it, objects))).into_iter().collect()
    }

    /// Copies a partition to a topic that is then created with `id`.
    pub fn copy(
        &self,
        source: &StoredPartition,
        with_removed: bool,
        id: TopicId,
        name: &Text,
        now: Timestamp,
    ) -> Result<Copied, String> {
        let keys = &PartitionKeys::new(&self.cluster_id, TopicPartition { topic: id, ..source.partition });
        let (pieces, start) = match with_removed {
            true => (source.with_removed.clone(), source.first_offset),
            false => (Piece::whole(&source.plan.manifest.extents), source.offsets.start),
        };
        let copied = self.with_objects(source.partition, |objects| {
            let reload = &|| match Plan::read(objects, source.target)? {
                plan if plan.source.is_none() || !plan.damage().is_empty() => Ok(None),
                plan if with_removed => plan.with_removed(objects).map(|it| Some(it.pieces)),
                plan => Ok(Some(Piece::whole(&plan.manifest.extents))),
            };
            let (is_compacted, arrivals) = (source.plan.manifest.is_compacted, &source.plan.manifest.arrivals);
            let source = CopySource { objects, pieces: &pieces, is_compacted, arrivals, reload };
            source.copy(start, Objects { keys, ..objects }, name, now)
        })?;
        Ok(Copied { damage: [source.damage.clone(), copied.damage].concat(), ..copied })
    }

    /// Deletes a copy for which no topic was created.
    pub fn discard_copy(&self, id: TopicId) -> Result<(), String> {
        cluster::delete_topic(&*self.bucket, &self.cluster_id, id, &|offset| offset == STAGED)
            .map_err(|error| error.message)
    }

    /// Whether it is an undeleted copy that the backup does not know. Its topic may just have been created, or never will be.
    pub fn is_unknown_copy(&self, topic: &StoredTopic) -> Result<bool, String> {
        if topic.state != TopicState::Unknown {
            return Ok(false);
        }
        cluster::has_metadata_offset(&*self.bucket, &self.cluster_id, topic.id, &|offset| offset == STAGED)
            .map_err(|error| error.message)
    }

    /// Whether a leader has written to it after the backup. If the backup lacks the topic, it was therefore created later.
    pub fn is_newer_than_backup(&self, topic: &StoredTopic) -> Result<bool, String> {
        let is_newer = |offset: u64| offset != STAGED && offset > self.image.offset.unsigned_abs();
        cluster::has_metadata_offset(&*self.bucket, &self.cluster_id, topic.id, &is_newer)
            .map_err(|error| error.message)
    }

    /// Plans and applies a purge. Returns whether there were any objects.
    pub fn purge(&self, topic: &StoredTopic) -> Result<bool, String> {
        let purge = self.plan_purge(topic)?;
        purge.iter().try_for_each(|it| self.apply_purge(it))?;
        self.erase_remains(topic, false).map(|_| purge.is_some())
    }

    /// Checks that the objects of a topic that no longer exists, or those of a live topic's removed records, may be deleted. `None`
    /// if there are none.
    pub fn plan_purge(&self, topic: &StoredTopic) -> Result<Option<Purge>, String> {
        if let Some(damage) = self.damaged_backups.first() {
            return Err(format!("nothing is purged while the newest metadata backup is damaged: {damage}"));
        }
        if topic.state == TopicState::Live {
            let plan = |partition: TopicPartition, objects: Objects<'_>| {
                offline::plan_purge(objects, self.restored_offset(topic, partition))
            };
            let partitions = Vec::from_iter(self.for_partitions(topic, plan)?.into_iter().flatten());
            return Ok((!partitions.is_empty()).then_some(Purge::Removed(partitions)));
        }
        if self.is_newer_than_backup(topic)? {
            return Err(format!("topic {} is newer than the last metadata backup, and may still exist", topic.id));
        }
        Ok(Some(Purge::Topic(topic.id)))
    }

    pub fn apply_purge(&self, purge: &Purge) -> Result<(), String> {
        let (bucket, cluster_id) = (&*self.bucket, &*self.cluster_id);
        let apply = || match purge {
            Purge::Removed(partitions) => {
                self.options.parallel.map(partitions, |it| it.apply(bucket)).into_iter().collect()
            }
            Purge::Topic(id) => {
                cluster::delete_topic(bucket, cluster_id, *id, &|_| true)?;
                let recorded = cluster::deletions(bucket, cluster_id)?.remove(id).unwrap_or_default();
                bucket.delete(&Vec::from_iter(recorded.into_iter().map(|(_, key)| key)))
            }
        };
        apply().map_err(|error: remote::Error| error.message)
    }
}
