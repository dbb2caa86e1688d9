//! Reads a log directory without changing it.

use super::kafka_checkpoints::KafkaCheckpoints;
use super::markers::{self, Markers};
use super::state::{self, StateFile, Unreadable};
use super::{CheckpointRow, MetaProperties, Recovery, Shutdown, replica_dirs, shutdown_marker};
use log::checkpoint::decode_partition_metadata;
use log::kafka::has_padded_indexes;
use log::{Disk, DiskResult, DynDisk};
use metadata::names::CLUSTER_METADATA;
use std::collections::BTreeMap;
use types::{NodeId, PartitionIndex, Text, TopicId, Uuid};

/// Who owns a directory and who used it last. Its cost does not depend on the number of replicas.
#[derive(Debug)]
pub(crate) struct Overview {
    /// Only to describe paths.
    disk: DynDisk,
    /// `None` if the directory is not formatted.
    pub properties: Option<MetaProperties>,
    pub shutdown: Shutdown,
    pub has_metadata_log: bool,
}

impl Overview {
    pub fn read(disk: &DynDisk) -> DiskResult<Overview> {
        Ok(Overview {
            disk: disk.clone(),
            properties: super::read(disk, MetaProperties::FILE)?.map(|bytes| MetaProperties::parse(&bytes)),
            shutdown: Shutdown::read(disk)?,
            has_metadata_log: has_metadata_log(disk),
        })
    }

    pub fn read_all(disks: &[DynDisk]) -> Result<Vec<Overview>, String> {
        disks.iter().map(|disk| Overview::read(disk).map_err(|error| error.message)).collect()
    }

    /// The full path of a file, or of the directory itself.
    pub fn path(&self, name: &str) -> String {
        self.disk.describe(name)
    }
}

pub(crate) fn has_metadata_log(disk: &DynDisk) -> bool {
    disk.exists(&replica_dirs::name(CLUSTER_METADATA, PartitionIndex(0)))
}

/// Everything that startup needs to know about a directory.
#[derive(Debug)]
pub(crate) struct Scan {
    pub overview: Overview,
    pub(super) boot_id: Uuid,
    /// `None` if the markers hold the state.
    pub(super) state_file: Option<Result<StateFile, Unreadable>>,
    pub(super) markers: Markers,
    pub(super) checkpoints: KafkaCheckpoints,
    /// Includes future replicas and the metadata log.
    pub(super) replicas: Vec<ReplicaDir>,
}

/// A replica's directory. One that cannot be read is left to its own recovery, which reports the error.
#[derive(Debug, Default)]
pub(super) struct ReplicaDir {
    pub name: String,
    pub topic: Text,
    pub index: PartitionIndex,
    /// This and the following fields are not read after Vltava's clean shutdown in this boot, which needs none of them.
    pub topic_id: Option<TopicId>,
    /// `partition.metadata` was read, and has no id.
    pub lacks_topic_id: bool,
    /// It has a topic id or a segment.
    pub is_log: bool,
    pub is_created_by_kafka: bool,
    /// Kafka had it open when it died.
    pub has_padded_indexes: bool,
}

impl Scan {
    pub fn read(disk: &DynDisk) -> DiskResult<Scan> {
        let markers = Markers::read(disk)?;
        let state_file = super::read(disk, state::FILE)?.filter(|_| markers.topics.is_none());
        let mut scan = Scan {
            overview: Overview::read(disk)?,
            boot_id: disk.boot_id(),
            state_file: state_file.map(|bytes| StateFile::decode(&bytes)),
            markers,
            checkpoints: KafkaCheckpoints::read(disk)?,
            replicas: disk.list("")?.into_iter().filter_map(ReplicaDir::named).collect(),
        };
        if scan.has_emptied_marker(disk)? {
            scan.overview.shutdown = Shutdown::Unclean;
        }
        let recovery = match &scan.state_file {
            Some(file) => file.as_ref().ok().map(|file| file.state.header.recovery),
            None => scan.markers.topics.is_some().then_some(scan.markers.header.recovery),
        };
        // Kafka removes the clean shutdown marker when it starts, so Vltava's own proves that it has not.
        let may_be_kafka = !scan.overview.shutdown.is_vltava();
        if may_be_kafka || scan.overview.properties.is_none() || recovery != Some(Recovery::Done(scan.boot_id)) {
            scan.replicas.iter_mut().for_each(|dir| dir.inspect(disk, may_be_kafka));
        }
        Ok(scan)
    }

    /// Damage can turn the clean shutdown marker into the empty one of Kafka before 3.7. Kafka has then either not run or changed no
    /// log, if its checkpoints still agree with the state file.
    fn has_emptied_marker(&self, disk: &DynDisk) -> DiskResult<bool> {
        let Some(Ok(StateFile { state, .. })) = &self.state_file else { return Ok(false) };
        Ok(self.overview.shutdown.is_kafka()
            && super::read(disk, shutdown_marker::FILE)?.is_some_and(|marker| marker.is_empty())
            && state.replicas.iter().any(CheckpointRow::is_final)
            && self.checkpoints.agree_with(&state.replicas))
    }

    /// The directory's `meta.properties`, or what it was before it was damaged, if the state file shows that.
    pub fn properties(&self, node_id: NodeId) -> Option<MetaProperties> {
        self.restored_properties(node_id).or_else(|| self.overview.properties.clone())
    }

    /// Ids that are altogether different were changed on purpose, and a directory without logs was emptied.
    pub(super) fn restored_properties(&self, node_id: NodeId) -> Option<MetaProperties> {
        let header = &self.state_file.as_ref()?.as_ref().ok()?.state.header;
        let original = MetaProperties::new(&header.cluster_id, node_id).with_directory_id(header.directory_id);
        let is_damaged = match &self.overview.properties {
            Some(found) => found.is_damaged_copy_of(&original),
            None => self.first_log().is_some(),
        };
        (is_damaged && header.node_id == Some(node_id) && !self.overview.shutdown.is_kafka()).then_some(original)
    }

    pub(super) fn first_log(&self) -> Option<&ReplicaDir> {
        self.replicas.iter().find(|dir| dir.is_log || dir.topic == CLUSTER_METADATA)
    }

    /// The directories of the replicas of topics.
    pub fn replica_names(&self) -> impl Iterator<Item = &str> {
        self.topic_replicas().map(|dir| dir.name.as_str())
    }

    pub(super) fn topic_replicas(&self) -> impl Iterator<Item = &ReplicaDir> {
        self.replicas.iter().filter(|dir| dir.topic != CLUSTER_METADATA)
    }
}

impl ReplicaDir {
    fn named(name: String) -> Option<ReplicaDir> {
        let (topic, index) = replica_dirs::parse(&name).or_else(|| replica_dirs::parse_future(&name))?;
        Some(ReplicaDir { topic: Text::from(topic), index, name, ..ReplicaDir::default() })
    }

    fn inspect(&mut self, disk: &DynDisk, may_be_kafka: bool) {
        self.has_padded_indexes = may_be_kafka && has_padded_indexes(disk, &self.name).unwrap_or(false);
        let Ok(metadata) = replica_dirs::partition_metadata(disk, &self.name) else { return };
        self.topic_id = decode_partition_metadata(&metadata);
        self.lacks_topic_id = self.topic_id.is_none();
        self.is_log = self.topic_id.is_some() || replica_dirs::has_segments(disk, &self.name);
        // Vltava ends this file with a newline, Kafka does not.
        self.is_created_by_kafka = self.topic_id.is_some() && !metadata.ends_with(b"\n");
    }
}

/// The ids of the topics that a directory's checkpoints describe, as far as they are recorded. `read` returns the contents of a file
/// in it, which are empty if it does not exist.
pub fn stored_topic_ids<E>(read: impl Fn(&str) -> Result<Vec<u8>, E>) -> Result<BTreeMap<Text, TopicId>, E> {
    let from_markers = markers::decode_ids(&read(markers::TOPICS)?);
    let Some(file) = StateFile::decode(&read(state::FILE)?).ok().filter(|_| from_markers.is_empty()) else {
        return Ok(from_markers);
    };
    let rows = file.state.replicas.into_iter().filter(|row| !row.partition.topic.is_zero());
    Ok(rows.map(|row| (row.topic, row.partition.topic)).collect())
}

/// The replicas of a stopped node that have unreadable offsets, as `TOPIC:PARTITION`. `read` returns a file of the log directory.
pub fn stored_damaged_replicas(read: impl Fn(&str) -> Vec<u8>) -> Vec<String> {
    let rows = StateFile::decode(&read(state::FILE)).map(|file| file.state.replicas).unwrap_or_default();
    let damaged = rows.iter().filter(|row| row.segments.has_unreadable_offsets());
    damaged.map(|row| format!("{}:{}", row.topic, row.partition.partition)).collect()
}
