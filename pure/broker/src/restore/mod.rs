//! Rebuilds a cluster from its bucket, on one empty node that the others then join.
//!
//! It deletes nothing. Every partition starts as after an unclean election, so its leader adopts the records in the bucket
//! (`replicas/remote_storage/elections`). Every function blocks.

mod group_offsets;
mod partitions;
mod races;
mod remains;
mod retention;
mod snapshot;
mod successors;
mod undelete;

use crate::log_dir::{self, offline};
use crate::recovery::{SKIPPED_EPOCHS, unknown_endpoint};
use crate::replicas::log_config::remote_config;
use crate::takeover::{compatibility, image_of};
pub use group_offsets::GroupChanges;
use log::{Disk, DynDisk};
use metadata::backup_history::{BackupId, FORK_OFFSETS, restore_time_record};
use metadata::config::{Settings, TopicConfig};
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use metadata::{Image, Topic, wire_version};
pub use partitions::PartitionReport;
use quorum::{SnapshotId, Voter};
pub use remains::Remains;
use remote::cluster::{self, Backup};
pub use remote::offline::{Copied, Damage, Depth};
use remote::{Bucket, ErrorKind, Inventory, Parallel};
pub use retention::KeptConfig;
use std::collections::BTreeSet;
use std::sync::Arc;
use successors::Successors;
use types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, Rng, Text, Timestamp, TopicId, TopicPartition, Uuid};
pub use undelete::{Purge, StoredPartition, StoredTopic, TopicState};

/// What to restore.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Needed if the bucket holds several clusters.
    pub cluster_id: Option<String>,
    /// Empty for all.
    pub topics: BTreeSet<String>,
    /// The brokers that get the replicas. Empty keeps the assignments.
    pub brokers: Vec<NodeId>,
    /// Those of the new node, as far as they are known.
    pub settings: Settings,
}

/// Who owns the bucket afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The source cluster is gone, and the restored one takes its place.
    Replace,
    /// The source may still run. The restored cluster never writes to the bucket.
    ReadOnly,
}

types::with_defaults! {
    /// How to restore it.
    #[derive(Clone, Copy, Debug)]
    pub struct Options {
        /// The time of a metadata backup, instead of the newest.
        pub point: Option<Timestamp> = None,
        /// Aborts the transactions that may be incomplete, and returns the groups to the restore point. It needs `Mode::Replace`.
        pub is_consistent: bool = false,
        /// `Depth::Listing` serves only for a report.
        pub depth: Depth = Depth::Indexes,
        pub parallel: Parallel = Parallel::SERIAL,
    }
}

/// A metadata backup.
#[derive(Clone, Debug)]
pub struct Point {
    pub created_at: Timestamp,
    /// See `Restore::complete_at`.
    pub complete_at: Option<Timestamp>,
    /// Their number, or why the backup cannot be read.
    pub topics: Result<usize, String>,
}

/// A planned restore. Nothing is written before `apply`.
pub struct Restore {
    pub cluster_id: String,
    pub backed_up_at: Timestamp,
    /// What the operator should know, such as a damaged backup that was skipped.
    pub notes: Vec<String>,
    /// Newer backups that were passed over. Their topics, configs and ACLs are lost.
    pub damaged_backups: Vec<String>,
    options: Options,
    inventory: Inventory,
    /// The partitions return to the inventory's offsets.
    is_earlier_point: bool,
    bucket: Arc<dyn Bucket>,
    image: Image,
    /// Of the newest backup, even if that is damaged.
    newest_offset: i64,
    successors: Successors,
    selection: Selection,
    pauses_retention: bool,
}

impl Restore {
    pub fn plan(bucket: Arc<dyn Bucket>, selection: Selection, options: Options) -> Result<Restore, String> {
        Restore::plan_or_retry(bucket, selection, options, races::PLAN_RETRIES)
    }

    fn plan_or_retry(
        bucket: Arc<dyn Bucket>,
        selection: Selection,
        options: Options,
        retries: usize,
    ) -> Result<Restore, String> {
        let cluster_id = choose_cluster(&*bucket, selection.cluster_id.as_deref())?;
        let backups = cluster::backups(&*bucket, &cluster_id).map_err(|error| error.message)?;
        let mut notes = Vec::new();
        for (at, (_, key)) in backups
            .iter()
            .enumerate()
            .filter(|(_, (_, key))| options.point.is_none_or(|at| at == cluster::created_at(key)))
        {
            let backup = match Backup::read(&*bucket, key) {
                Ok(backup) => backup,
                Err(error) if retries > 0 && races::was_pruned(&*bucket, &cluster_id, &backups, &error) => {
                    return Restore::plan_or_retry(bucket, selection, options, retries - 1);
                }
                Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => {
                    notes.push(format!("passed over a metadata backup: {error}"));
                    continue;
                }
                Err(error) => return Err(error.message),
            };
            compatibility::check_records(&backup.records)?;
            let mut image = image_of(backup.records)?;
            // Its objects may have a layout that would pass for damage.
            if image.format() > metadata::upgrade::LATEST {
                let level = image.format();
                return Err(format!(
                    "cluster {cluster_id} is at vltava.version {level}; use a release that supports it"
                ));
            }
            image.offset = backup.offset;
            let successors = Successors::read(&*bucket, &image, &backups[..at])?;
            // The last point before a restore repeats that restore, which also had the records uploaded after the point.
            let is_repetition = backups[..at].last().is_some_and(|(next, _)| *next >= successors.superseded_at);
            let damaged_backups = notes.clone();
            let original = backups[at..].iter().find(|(earlier, _)| earlier.unsigned_abs() < image.restored_offset());
            if let Some((_, key)) = original.filter(|_| options.point.is_none() && is_unconfirmed(&image)) {
                notes.push(format!(
                    "this backup is from a restore that is not confirmed; to repeat that one instead, add --point {}",
                    cluster::created_at(key).0
                ));
            }
            let mut restore = Restore {
                damaged_backups,
                options,
                is_earlier_point: options.point.is_some() && !is_repetition && backup.inventory.complete_at.is_some(),
                inventory: backup.inventory,
                cluster_id,
                backed_up_at: backup.created_at,
                notes,
                bucket,
                image,
                newest_offset: backups[0].0,
                successors,
                selection,
                pauses_retention: false,
            };
            restore.check_topics()?;
            return Ok(restore);
        }
        match options.point.filter(|_| notes.is_empty()) {
            Some(Timestamp(point)) => {
                Err(format!("cluster {cluster_id} has no restore point {point}; `vltava restore --list` shows them"))
            }
            None => Err(format!("cluster {cluster_id} has no readable metadata backup: {}", notes.join("; "))),
        }
    }

    /// Newest first.
    pub fn points(&self) -> Result<Vec<Point>, String> {
        let mut points = Vec::new();
        for (_, key) in cluster::backups(&*self.bucket, &self.cluster_id).map_err(|error| error.message)? {
            let (complete_at, topics) = match Backup::read(&*self.bucket, &key) {
                Ok(backup) => (backup.inventory.complete_at, image_of(backup.records).map(|image| image.topic_count())),
                Err(error) if error.kind == ErrorKind::Corrupt => (None, Err(error.message)),
                Err(error) if error.kind == ErrorKind::NotFound => continue,
                Err(error) => return Err(error.message),
            };
            points.push(Point { created_at: cluster::created_at(&key), complete_at, topics });
        }
        Ok(points)
    }

    /// Until when the bucket has every record and transaction. Backups from a live migration, or of format 3, do not say.
    #[must_use]
    pub fn complete_at(&self) -> Option<Timestamp> {
        self.inventory.complete_at
    }

    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.image.topic_by_name(TRANSACTION_STATE).is_some()
    }

    #[must_use]
    pub fn has_groups(&self) -> bool {
        self.topics().any(|topic| topic.name == CONSUMER_OFFSETS || topic.name == SHARE_GROUP_STATE)
    }

    /// Whether transactions or groups should return to a restore point, but some partition had not reported its uploads yet.
    #[must_use]
    pub fn lacks_restore_point(&self) -> bool {
        let is_expected = self.image.is_native();
        is_expected
            && self.options.is_consistent
            && (self.has_transactions() || self.has_groups())
            && self.complete_at().is_none()
    }

    /// The transactions and group offsets that were committed later are undone.
    #[must_use]
    pub fn rolls_back_after(&self) -> Option<Timestamp> {
        self.complete_at().filter(|_| self.options.is_consistent)
    }

    /// Makes the restored cluster keep what has expired since the backup, until the operator resumes retention.
    #[must_use]
    pub fn with_paused_retention(self) -> Restore {
        Restore { pauses_retention: true, ..self }
    }

    fn check_topics(&mut self) -> Result<(), String> {
        if let Some(unknown) =
            self.selection.topics.iter().find(|name| !self.topics().any(|topic| *topic.name == ***name))
        {
            return Err(format!(
                "the backup of cluster {} has no topic {unknown} that can be restored",
                self.cluster_id
            ));
        }
        if self.options.point.is_some() && self.complete_at().is_none() {
            self.notes.push("this restore point has no offsets, so the partitions get their newest records".to_owned());
        } else if self.options.point.is_some() && !self.is_earlier_point {
            self.notes.push(
                "this is the last point before a restore, so the partitions also get the records uploaded after it"
                    .to_owned(),
            );
        }
        self.notes.extend(self.excluded_topics());
        self.check_stored_topics().map_err(|error| error.message)
    }

    /// A note on the topics that the bucket lacks by intent.
    #[must_use]
    pub fn excluded_topics(&self) -> Option<String> {
        let settings = self.selection.settings.with_dynamic(&self.image);
        let is_excluded = |topic: &&Arc<Topic>| {
            let overrides = self.image.topic_overrides(&topic.name);
            self.inventory.excluded.contains(&topic.id)
                || !remote_config(&topic.name, &TopicConfig::effective(&settings, overrides)).uploads
        };
        let excluded = Vec::from_iter(self.topics().filter(is_excluded).map(|topic| &*topic.name)).join(", ");
        (!excluded.is_empty()).then(|| {
            format!("uploads were disabled for these topics, so they lack records, and their parts of transactions: {excluded}")
        })
    }

    /// Looks for the objects that the backup does not know.
    fn check_stored_topics(&mut self) -> remote::Result<()> {
        let (bucket, cluster_id) = (&*self.bucket, &*self.cluster_id);
        let stored = cluster::topics(bucket, cluster_id)?.into_iter();
        let (known, unknown): (Vec<TopicId>, Vec<TopicId>) = stored.partition(|id| self.image.topic(*id).is_some());
        for id in &unknown {
            self.notes.push(format!(
                "the objects of topic id {id} are not restored: it was deleted, or created after the metadata backup; `vltava bucket undelete` can bring it back"
            ));
        }
        let partitions = self.options.parallel.map(&known, |id| cluster::partitions(bucket, cluster_id, *id));
        for (topic, stored) in known.iter().filter_map(|id| self.image.topic(*id)).zip(partitions) {
            if let Some(first) = stored?.range(topic.partition_count()..).next() {
                self.notes.push(format!(
                    "the partitions of {} from {first} on are not restored: they were added after the metadata backup; `vltava bucket undelete` can copy the topic with them",
                    topic.name
                ));
            }
        }
        // A restore claims every partition, so one known topic shows whether a restored cluster has run.
        let mut newest = 0;
        for id in unknown.iter().chain(known.first()) {
            newest = cluster::newest_metadata_offset(bucket, cluster_id, *id)?.max(newest);
        }
        // With that cluster's offsets, this one would take its topics for deleted ones.
        if newest > self.newest_offset.saturating_add(FORK_OFFSETS) {
            let lost = format!("{} lacks the metadata backups of a later restore or recovery", bucket.describe(""));
            self.newest_offset = newest;
            self.notes.push(lost.clone());
            self.damaged_backups.push(lost);
        }
        Ok(())
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let is_selected = |name: &str| self.selection.topics.is_empty() || self.selection.topics.contains(name);
        self.image.topics().filter(move |topic| is_selected(&topic.name) && topic.name != TRANSACTION_STATE)
    }

    #[must_use]
    pub fn partitions(&self) -> Vec<TopicPartition> {
        self.topics().flat_map(|topic| partitions_of(topic.id, topic.partition_count())).collect()
    }

    /// The brokers that must be started, because they get replicas.
    #[must_use]
    pub fn brokers(&self) -> BTreeSet<NodeId> {
        let assigned =
            self.topics().flat_map(|topic| &topic.partitions).flat_map(|partition| partition.target_replicas());
        if self.selection.brokers.is_empty() {
            assigned.collect()
        } else {
            self.selection.brokers.iter().copied().collect()
        }
    }

    /// Where the source's brokers were registered.
    pub fn source_addresses(&self) -> impl Iterator<Item = (&Text, u16)> {
        self.image
            .brokers()
            .filter_map(|broker| broker.endpoints.first())
            .map(|endpoint| (&endpoint.host, endpoint.port))
    }

    /// The numbers of ACLs, SCRAM credentials and quota settings.
    #[must_use]
    pub fn security_counts(&self) -> (usize, usize, usize) {
        (self.image.rules().len(), self.image.users().credentials().count(), self.image.quotas().records().count())
    }

    /// How many committed offsets are beyond the restored end of their partition. `Mode::Replace` lowers them.
    pub fn offsets_ahead(&self, reports: &[PartitionReport]) -> Result<usize, String> {
        Ok(GroupChanges::of(reports).offsets_ahead)
    }

    /// Makes an empty directory the only voter of the restored cluster. `reports` are those of all `partitions`.
    pub fn apply(
        &self,
        disk: &DynDisk,
        node: NodeId,
        reports: &[PartitionReport],
        mode: Mode,
        now: Now,
        rng: &mut Rng,
    ) -> Result<(), String> {
        let mode = if self.image.borrows_bucket() { Mode::ReadOnly } else { mode };
        if mode == Mode::Replace && !self.selection.topics.is_empty() {
            return Err(
                "a cluster with only some topics cannot replace its source: it would delete the others".to_owned()
            );
        }
        assert!(self.options.depth > Depth::Listing, "the group offsets must have been read");
        if mode == Mode::ReadOnly
            && (self.options.point.and(self.complete_at()).is_some() || self.options.is_consistent)
        {
            return Err("a read-only restore cannot change the bucket, so it always has the newest records".to_owned());
        }
        check_empty(disk)?;
        let (offset, writer) = (self.newest_offset.saturating_add(FORK_OFFSETS), now.wall.0.max(0));
        let backup = (mode == Mode::Replace).then_some(BackupId { offset, writer });
        let mut records = snapshot::records(self, reports, backup);
        records.push(restore_time_record(&self.image, now.wall));
        Image::default().apply_all(&records).map_err(|error| error.to_string())?;
        let encoded = Vec::from_iter(records.iter().map(|record| record.encode(wire_version(record))));
        if mode == Mode::Replace {
            let inventory = self.publish(reports, offset.unsigned_abs(), now.wall)?;
            let backup = Backup { offset, created_at: now.wall, records: encoded.clone(), inventory };
            backup.put(&*self.bucket, &self.cluster_id, writer).map_err(|error| error.message)?;
        }
        let directory = Uuid::random(rng);
        log_dir::apply(disk, &offline::format(&self.cluster_id, node, directory)).map_err(|error| error.message)?;
        // The backup has no quorum epoch, but each earlier fork has skipped as many.
        let forks = i32::try_from(self.image.forks().count() + 1).unwrap_or(i32::MAX);
        let id = SnapshotId { end_offset: Offset(offset), epoch: LeaderEpoch(SKIPPED_EPOCHS.saturating_mul(forks)) };
        quorum::begin_at(disk, id, [Voter { id: node, directory, endpoint: unknown_endpoint() }], encoded)
    }
}

/// Fails unless no node has used the directory.
pub fn check_empty(disk: &DynDisk) -> Result<(), String> {
    match disk.list("").map_err(|error| error.to_string())?.iter().find(|name| *name != "lost+found") {
        Some(name) => {
            Err(format!("{} is not empty: it contains {name}. Restore into an empty directory", disk.describe("")))
        }
        None => Ok(()),
    }
}

fn choose_cluster(bucket: &dyn Bucket, wanted: Option<&str>) -> Result<String, String> {
    let (found, url) = (cluster::clusters(bucket).map_err(|error| error.message)?, bucket.describe(""));
    match (wanted, found.as_slice()) {
        (_, []) => Err(format!(
            "{url} has no metadata backup; name the same URL as the cluster's {}",
            metadata::remote_storage::URL
        )),
        (Some(id), _) if found.iter().any(|other| other == id) => Ok(id.to_owned()),
        (Some(id), _) => Err(format!("{url} has no backup of cluster {id}, only of {}", found.join(", "))),
        (None, [only]) => Ok(only.clone()),
        (None, _) => {
            Err(format!("{url} has backups of several clusters; choose one with --cluster-id: {}", found.join(", ")))
        }
    }
}

/// `None` if the backup is damaged or gone.
fn read_intact(bucket: &dyn Bucket, key: &str) -> Result<Option<Backup>, String> {
    match Backup::read(bucket, key) {
        Ok(backup) => Ok(Some(backup)),
        Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => Ok(None),
        Err(error) => Err(error.message),
    }
}

fn partitions_of(topic: TopicId, count: i32) -> impl Iterator<Item = TopicPartition> {
    (0..count).map(move |index| TopicPartition { topic, partition: PartitionIndex(index) })
}

fn is_unconfirmed(image: &Image) -> bool {
    let defaults = image.overrides(&metadata::config::Resource::new(metadata::config::ResourceKind::Broker, ""));
    defaults.and_then(|it| it.get(metadata::config::RETENTION_PAUSED)).is_some_and(|value| *value == *"true")
}
