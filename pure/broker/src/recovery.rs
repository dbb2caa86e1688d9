//! Offline recovery of a metadata quorum that has lost its majority: one stopped survivor becomes the only voter.
//!
//! The survivor may not have seen the last decisions of the lost majority, so every counter that must never repeat skips ahead.

use crate::log_dir::{MetaProperties, has_metadata_log};
use crate::takeover::{image_of, read_properties, set_next_producer_id};
use log::{Disk, DynDisk};
use metadata::{FeatureLevelRecord, Image, PartitionRecord, Record, backup_history, wire_version};
use quorum::{Endpoint, SnapshotId, Stored, Voter};
use std::collections::BTreeSet;
use types::{NodeId, PartitionIndex, ProducerId, Text, Uuid};

pub(crate) const SKIPPED_EPOCHS: i32 = 10_000;
pub(crate) const SKIPPED_PRODUCER_IDS: i64 = 10_000_000;

/// What recovery does to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionFate {
    /// A surviving replica was in the ISR or eligible to lead.
    Intact,
    /// Only replicas that were out of sync survive. One is elected, and the records that it lacks are lost.
    Behind,
    /// No replica survives.
    Lost,
}

/// A planned recovery. Nothing is written before `apply`.
pub struct Recovery {
    pub cluster_id: String,
    pub node: NodeId,
    /// The end of this node's metadata log. Of several survivors, recover the one with the highest epoch, then offset.
    pub end: SnapshotId,
    /// The other voters, with their addresses if the log records them.
    pub removed: Vec<(NodeId, Option<Endpoint>)>,
    /// The brokers whose replicas are given up.
    pub lost: BTreeSet<NodeId>,
    /// The other brokers, which are expected to return with their replicas.
    pub expected: Vec<NodeId>,
    pub partitions: Vec<(String, PartitionFate)>,
    /// False if this node is the only voter already.
    pub is_needed: bool,
    /// If not, the other nodes do not know where to find it.
    pub was_voter: bool,
    has_used_bucket: bool,
    disk: DynDisk,
    stored: Stored,
    voter: Voter,
    records: Vec<Record>,
}

impl Recovery {
    /// `lost` defaults to all other voters.
    pub fn plan(
        disks: &[DynDisk],
        listener: Option<&Text>,
        lost: Option<BTreeSet<NodeId>>,
    ) -> Result<Recovery, String> {
        let Some(disk) = disks.iter().find(|disk| has_metadata_log(disk)) else {
            let places: Vec<String> = disks.iter().map(|disk| disk.describe("")).collect();
            return Err(format!(
                "there is no metadata log in {}: name the data directory of a surviving node",
                places.join(", ")
            ));
        };
        let (cluster_id, node, directory) = identity(disk)?;
        let stored = quorum::read_stored(disk, listener)?;
        let image = image_of(stored.records.clone())?;
        if image.features().next().is_none() {
            return Err(format!(
                "the metadata log in {} is empty: recover a node that kept its disk",
                disk.describe("")
            ));
        }
        let recorded = |id| stored.voters.as_ref().and_then(|voters| voters.get(id));
        let voters = quorum::voter_ids(disk, &stored)?;
        let others = voters.iter().copied().filter(|id| *id != node);
        let lost = lost.unwrap_or_else(|| others.clone().collect());
        if let Some(wrong) = lost.iter().find(|id| **id == node || image.broker(**id).is_none() && !voters.contains(id))
        {
            return Err(format!("--lost names node {wrong}, which is this node or not a member of the cluster"));
        }
        let voter = Voter {
            id: node,
            directory,
            endpoint: recorded(node).map_or_else(unknown_endpoint, |own| own.endpoint.clone()),
        };
        let (mut records, partitions) = recovered(&image, node, &lost);
        records.push(backup_history::fork_record(&image, stored.end.end_offset.0));
        Ok(Recovery {
            cluster_id,
            node,
            end: stored.end,
            removed: others.map(|id| (id, recorded(id).map(|voter| voter.endpoint.clone()))).collect(),
            expected: image.brokers().map(|broker| broker.id).filter(|id| *id != node && !lost.contains(id)).collect(),
            lost,
            partitions,
            is_needed: voters != [node] || stored.voters.as_ref().is_some_and(|voters| !voters.contains(voter.key())),
            was_voter: voters.contains(&node),
            has_used_bucket: image.has_used_bucket(),
            disk: disk.clone(),
            stored,
            voter,
            records,
        })
    }

    /// If so, the bucket may have newer metadata than this node.
    pub fn has_used_bucket(&self) -> bool {
        self.has_used_bucket
    }

    /// Returns the directory that keeps the previous metadata log.
    pub fn apply(&self) -> Result<String, String> {
        Image::default().apply_all(&self.records).map_err(|error| error.to_string())?;
        let encoded = self.records.iter().map(|record| record.encode(wire_version(record)));
        quorum::force_voter(&self.disk, &self.stored, self.voter.clone(), encoded)
    }
}

/// The node records its real address as soon as it leads.
pub(crate) fn unknown_endpoint() -> Endpoint {
    Endpoint { host: Text::from_static("localhost"), port: 0 }
}

pub(crate) fn identity(disk: &DynDisk) -> Result<(String, NodeId, Uuid), String> {
    let properties = read_properties(disk)?;
    match (properties.cluster_id(), properties.node_id(), properties.directory_id()) {
        (Some(cluster), Some(node), Some(directory)) => Ok((cluster.to_owned(), node, directory)),
        _ => Err(format!("{} lacks cluster.id, node.id or directory.id", disk.describe(MetaProperties::FILE))),
    }
}

/// The records of the recovered cluster, in which every broker is fenced and leaders are elected as brokers register.
fn recovered(image: &Image, node: NodeId, lost: &BTreeSet<NodeId>) -> (Vec<Record>, Vec<(String, PartitionFate)>) {
    let mut records: Vec<Record> = decided_records(image).collect();
    let mut partitions = Vec::new();
    for record in &mut records {
        if let Record::RegisterBroker(broker) = record {
            broker.fenced = true;
        } else if let Record::Partition(partition) = record
            && let Some(topic) = image.topic(partition.topic_id)
            && let Some(current) = topic.partition(PartitionIndex(partition.partition_id))
            // A snapshot has a second record that remembers a past unclean election.
            && current.recovering == (partition.leader_recovery_state != 0)
        {
            let fate = recover_partition(partition, node, lost);
            // The survivor's metadata may be outdated, so only the bucket can show whether it has every uploaded record.
            if image.has_used_bucket() && partition.isr.len() == 1 && partition.replicas.len() > 1 {
                partition.leader_recovery_state = 1;
            }
            partitions.push((format!("{}-{}", topic.name, partition.partition_id), fate));
        }
    }
    skip_ahead(image.next_producer_id(), &mut records);
    (records, partitions)
}

/// An unfinished metadata transaction is aborted.
pub(crate) fn decided_records(image: &Image) -> impl Iterator<Item = Record> {
    image.snapshot().into_iter().take_while(|record| !matches!(record, Record::BeginTransaction(_)))
}

/// Skips the producer ids that the lost metadata may have handed out, and makes the quorum dynamic.
pub(crate) fn skip_ahead(next_known: ProducerId, records: &mut Vec<Record>) {
    set_next_producer_id(records, next_known.0.saturating_add(SKIPPED_PRODUCER_IDS));
    // The log names the voters from here on.
    let name = Text::from_static("kraft.version");
    records.push(Record::FeatureLevel(FeatureLevelRecord { name, feature_level: 1, ..Default::default() }));
}

fn recover_partition(partition: &mut PartitionRecord, node: NodeId, lost: &BTreeSet<NodeId>) -> PartitionFate {
    partition.leader = -1;
    partition.leader_epoch = partition.leader_epoch.saturating_add(SKIPPED_EPOCHS);
    partition.partition_epoch = partition.partition_epoch.saturating_add(SKIPPED_EPOCHS);
    let survives = |id: &i32| !lost.contains(&NodeId(*id));
    let Some(best) = partition.replicas.iter().copied().filter(survives).min_by_key(|id| *id != node.0) else {
        return PartitionFate::Lost;
    };
    partition.isr.extend(partition.eligible_leader_replicas.take().into_iter().flatten());
    partition.isr.retain(survives);
    partition.last_known_elr = None;
    if !partition.isr.is_empty() {
        return PartitionFate::Intact;
    }
    (partition.isr, partition.leader_recovery_state) = (vec![best], 1);
    PartitionFate::Behind
}
