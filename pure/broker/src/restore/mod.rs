//! Rebuilds a cluster from its bucket, on one empty node that the others then join.
//!
//! It writes only metadata. Every partition starts as after an unclean election, so its leader adopts the records in the bucket
//! (`replicas/remote_storage/elections`). Every function blocks.

mod group_offsets;
mod retention;
mod snapshot;

use crate::log_dir::{self, offline};
use crate::recovery::{SKIPPED_EPOCHS, unknown_endpoint};
use crate::takeover::{compatibility, image_of};
use log::{Disk, DynDisk};
use metadata::backup_history::FORK_OFFSETS;
use metadata::config::Settings;
use metadata::names::TRANSACTION_STATE;
use metadata::{Image, Topic, wire_version};
use quorum::{SnapshotId, Voter};
use remote::cluster::{self, Backup};
pub use remote::offline::Damage;
use remote::{Bucket, ErrorKind, PartitionKeys, View};
pub use retention::KeptConfig;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, Rng, Text, Timestamp, TopicPartition, Uuid};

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

/// What the bucket holds of a partition.
#[derive(Clone, Debug)]
pub struct PartitionReport {
    pub topic: Text,
    pub partition: TopicPartition,
    /// `None` if no record was ever uploaded.
    pub uploaded_at: Option<Timestamp>,
    pub offsets: std::ops::Range<Offset>,
    pub bytes: u64,
    /// Committed records that are known not to be uploaded. Any written after the last manifest are lost too.
    pub lost_records: i64,
    pub damage: Vec<Damage>,
    /// Above every epoch that the source may have used.
    epoch: LeaderEpoch,
    retention: Option<remote::Retention>,
}

impl PartitionReport {
    /// If so, its offsets are unknown.
    #[must_use]
    pub fn has_damaged_manifest(&self) -> bool {
        self.damage.iter().any(|damage| damage.offsets.is_empty())
    }
}

/// A planned restore. Nothing is written before `apply`.
pub struct Restore {
    pub cluster_id: String,
    pub backed_up_at: Timestamp,
    /// What the operator should know, such as a damaged backup that was skipped.
    pub notes: Vec<String>,
    bucket: Arc<dyn Bucket>,
    image: Image,
    /// Of the newest backup, even if that is damaged.
    newest_offset: i64,
    selection: Selection,
    pauses_retention: bool,
}

impl Restore {
    pub fn plan(bucket: Arc<dyn Bucket>, selection: Selection) -> Result<Restore, String> {
        let cluster_id = choose_cluster(&*bucket, selection.cluster_id.as_deref())?;
        let backups = cluster::backups(&*bucket, &cluster_id).map_err(|error| error.message)?;
        let mut notes = Vec::new();
        for (_, key) in &backups {
            let backup = match Backup::read(&*bucket, key) {
                Ok(backup) => backup,
                Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound) => {
                    notes.push(format!("passed over a metadata backup: {error}"));
                    continue;
                }
                Err(error) => return Err(error.message),
            };
            compatibility::check_records(&backup.records)?;
            let mut image = image_of(backup.records)?;
            image.offset = backup.offset;
            let mut restore = Restore {
                cluster_id,
                backed_up_at: backup.created_at,
                notes,
                bucket,
                image,
                newest_offset: backups[0].0,
                selection,
                pauses_retention: false,
            };
            restore.check_topics()?;
            return Ok(restore);
        }
        Err(format!("cluster {cluster_id} has no readable metadata backup: {}", notes.join("; ")))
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
        let stored = cluster::topics(&*self.bucket, &self.cluster_id).map_err(|error| error.message)?;
        for id in stored.into_iter().filter(|id| self.image.topic(*id).is_none()) {
            self.notes.push(format!(
                "the objects of topic id {id} are not restored: it was deleted, or created after the metadata backup"
            ));
        }
        Ok(())
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let is_selected = |name: &str| self.selection.topics.is_empty() || self.selection.topics.contains(name);
        self.image.topics().filter(move |topic| is_selected(&topic.name) && topic.name != TRANSACTION_STATE)
    }

    #[must_use]
    pub fn partitions(&self) -> Vec<TopicPartition> {
        let all = |topic: &Arc<Topic>| {
            let id = topic.id;
            (0..topic.partition_count())
                .map(move |index| TopicPartition { topic: id, partition: PartitionIndex(index) })
        };
        self.topics().flat_map(all).collect()
    }

    /// The brokers that must be started, because they get replicas.
    #[must_use]
    pub fn brokers(&self) -> BTreeSet<NodeId> {
        let assigned = self
            .topics()
            .flat_map(|topic| &topic.partitions)
            .flat_map(|partition| snapshot::target_replicas(partition));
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

    /// Reads the manifest of one of `partitions`, and checks that its objects exist. Several threads may call it.
    pub fn inspect(&self, partition: TopicPartition) -> Result<PartitionReport, String> {
        let (bucket, keys) = (&*self.bucket, PartitionKeys::new(&self.cluster_id, partition));
        let topic = self.image.topic(partition.topic).expect("the partition is from the backup");
        let (view, damage) = match View::read(bucket, &keys) {
            Ok(view) => {
                let damage = remote::offline::audit(bucket, &keys, &view.manifest).map_err(|error| error.message)?;
                (view, damage)
            }
            Err(error) if error.kind != ErrorKind::Corrupt => return Err(error.message),
            Err(error) => {
                (View::default(), vec![Damage { offsets: Offset::ZERO..Offset::ZERO, reason: error.message }])
            }
        };
        let known = topic
            .partition(partition.partition)
            .map(|state| state.leader_epoch)
            .max(view.newest_term.map(|term| term.leader_epoch));
        let manifest = &view.manifest;
        Ok(PartitionReport {
            topic: topic.name.clone(),
            partition,
            uploaded_at: (manifest.end > Offset::ZERO).then_some(manifest.uploaded_at),
            offsets: manifest.start..manifest.next_offset(),
            bytes: manifest.bytes(),
            lost_records: manifest.high_watermark.minus(manifest.next_offset()).max(0),
            damage,
            retention: manifest.retention,
            epoch: LeaderEpoch(known.unwrap_or_default().0.saturating_add(SKIPPED_EPOCHS)),
        })
    }

    /// How many committed offsets are beyond the restored end of their partition. `Mode::Replace` lowers them.
    pub fn offsets_ahead(&self, reports: &[PartitionReport]) -> Result<usize, String> {
        Ok(group_offsets::corrections(self, reports)?.iter().map(|(_, records)| records.len()).sum())
    }

    /// Makes an empty directory the only voter of the restored cluster. `reports` are those of all `partitions`.
    pub fn apply<D: Disk>(
        &self,
        (disk, node): (&D, NodeId),
        reports: &[PartitionReport],
        mode: Mode,
        now: Now,
        rng: &mut Rng,
    ) -> Result<(), String> {
        let disk = &DynDisk::new(disk);
        let mode = if self.image.borrows_bucket() { Mode::ReadOnly } else { mode };
        if mode == Mode::Replace && !self.selection.topics.is_empty() {
            return Err(
                "a cluster with only some topics cannot replace its source: it would delete the others".to_owned()
            );
        }
        check_empty(disk)?;
        let records = snapshot::records(self, reports, mode);
        Image::default().apply_all(&records).map_err(|error| error.to_string())?;
        let offset = self.newest_offset.saturating_add(FORK_OFFSETS);
        if mode == Mode::Replace {
            group_offsets::lower(self, reports, now)?;
        }
        let directory = Uuid::random(rng);
        log_dir::apply(disk, &offline::format(&self.cluster_id, node, directory)).map_err(|error| error.message)?;
        // The backup has no quorum epoch, but each earlier fork has skipped as many.
        let forks = i32::try_from(self.image.forks().count() + 1).unwrap_or(i32::MAX);
        let id = SnapshotId { end_offset: Offset(offset), epoch: LeaderEpoch(SKIPPED_EPOCHS.saturating_mul(forks)) };
        let encoded = records.iter().map(|record| record.encode(wire_version(record)));
        quorum::begin_at(disk, id, [Voter { id: node, directory, endpoint: unknown_endpoint() }], encoded)
    }
}

/// Fails unless no node has used the directory.
pub fn check_empty<D: Disk>(disk: &D) -> Result<(), String> {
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
