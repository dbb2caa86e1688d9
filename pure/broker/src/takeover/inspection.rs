//! Reports what a stopped node's log directories contain, and what would block a migration. Writes nothing.

use crate::log_dir::{MetaProperties, has_metadata_log, replica_dirs};
use crate::takeover::log_scan::{note_groups, partitions, segments};
use crate::takeover::rollback::oldest_kafka;
use crate::takeover::{LastUser, build_image, dead_letters, last_user, read_image, read_properties, tiered};
use log::{Disk, DynDisk};
use metadata::config::{Difference, ResourceKind};
use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use metadata::zookeeper::{self, Cluster, is_encrypted, is_password};
use metadata::{Image, KafkaRelease};
use std::collections::{BTreeMap, BTreeSet};
use types::Text;

/// The result of inspecting a stopped node.
#[derive(Clone, Debug, Default)]
pub struct Found {
    pub cluster_id: String,
    pub node_id: String,
    pub last_user: LastUser,
    /// Whether Vltava stores the cluster's metadata in ZooKeeper.
    pub is_kept: bool,
    /// The number of znodes in Kafka's layout that lag behind the metadata log.
    pub behind: usize,
    /// The `meta.properties` files that Vltava wrote in KRaft format, which Kafka in ZooKeeper mode does not accept.
    pub begun_here: Vec<String>,
    /// Of the cluster.
    pub topics: usize,
    /// The registered brokers.
    pub brokers: usize,
    pub metadata_version: i16,
    /// The oldest release line of Kafka that supports the finalized features.
    pub oldest_kafka: &'static str,
    /// Of this node, without the metadata log.
    pub replicas: usize,
    pub bytes: u64,
    /// ACLs.
    pub rules: usize,
    /// SCRAM credentials.
    pub passwords: usize,
    /// Delegation tokens.
    pub tokens: usize,
    /// Consumer, share and streams groups, by protocol.
    pub newer_groups: BTreeMap<&'static str, BTreeSet<Text>>,
    /// Share groups whose dead letters Kafka would not write.
    pub dead_letter_groups: BTreeSet<Text>,
    /// Default dead-letter topics, which Kafka would not authorize as their sources.
    pub default_dead_letter_topics: BTreeSet<Text>,
    /// The records of each share group that wait for such a dead letter, in this node's replicas of the share state.
    pub archiving: BTreeMap<Text, i64>,
    /// Dynamic configs that only Vltava has, as `NAME of RESOURCE`.
    pub own_configs: Vec<String>,
    /// Dynamic configs that Vltava ignores and Kafka does not, with the brokers, topics and groups that have them.
    pub differences: BTreeMap<Difference, Vec<String>>,
    /// Topics with a message format from before Kafka 0.11.
    pub old_formats: BTreeSet<String>,
    /// Topics that may have records in Kafka's remote tier.
    pub tiered: BTreeSet<String>,
    /// Topics that may have records only in Vltava's bucket, where Kafka cannot read them.
    pub remote: BTreeSet<String>,
    /// The paths of the future replicas of unfinished moves between log directories.
    pub future_replicas: Vec<String>,
    /// Dynamic broker passwords that Kafka has encrypted for ZooKeeper.
    pub encrypted_passwords: Vec<String>,
    /// What Kafka would not find in ZooKeeper, because its layout cannot hold it.
    pub unmirrored: Vec<String>,
}

impl Found {
    /// Fails if the cluster has tiered topics, and names them.
    pub fn refuse_tiered(&self) -> Result<(), String> {
        zookeeper::refuse_tiered(&self.tiered)
    }

    /// Fails during a move between log directories. Once the metadata names the new directory, a starting Kafka replaces the
    /// replica with its copy, even if that is behind.
    pub fn refuse_unfinished_moves(&self) -> Result<(), String> {
        if self.future_replicas.is_empty() || self.last_user == LastUser::Kafka {
            return Ok(());
        }
        Err(format!(
            "replicas are moving between log directories, and Kafka could replace them with these incomplete copies: {}. Start \
             Vltava, wait until the moves end, and stop it again",
            self.future_replicas.join(", ")
        ))
    }

    /// Fails if Kafka would lose records that are only in Vltava's bucket.
    pub fn refuse_remote(&self) -> Result<(), String> {
        if self.remote.is_empty() {
            return Ok(());
        }
        Err(format!(
            "these topics may have records only in the bucket, which Kafka cannot read: {}. Start Vltava, run `vltava topic recall \
             --all`, and stop it again; nothing was changed",
            Vec::from_iter(self.remote.iter().map(String::as_str)).join(", ")
        ))
    }
}

/// Inspects all log directories of a node.
pub fn inspect(disks: &[DynDisk]) -> Result<Found, String> {
    let Some(metadata_dir) = disks.iter().find(|disk| has_metadata_log(disk)) else {
        return Err(without_metadata(disks));
    };
    let image = read_image(metadata_dir)?;
    inspect_image(disks, &read_properties(metadata_dir)?, &image)
}

/// As `inspect`, for a node whose cluster has its metadata elsewhere.
pub fn inspect_with(disks: &[DynDisk], cluster: &Cluster) -> Result<Found, String> {
    let image = build_image(&cluster.records)?;
    let Some(metadata_dir) = disks.first() else { return Err("log.dirs is empty".to_owned()) };
    let mut found = inspect_image(disks, &read_properties(metadata_dir)?, &image)?;
    found.is_kept = cluster.is_kept;
    for disk in disks.iter().filter(|disk| disk.exists(MetaProperties::FILE)) {
        if !read_properties(disk)?.is_for_zookeeper() {
            found.begun_here.push(disk.describe(MetaProperties::FILE));
        }
    }
    Ok(found)
}

fn inspect_image(disks: &[DynDisk], properties: &MetaProperties, image: &Image) -> Result<Found, String> {
    let loses_dead_letters = !dead_letters::are_written_by_kafka(image);
    let mut found = Found {
        cluster_id: properties.cluster_id().unwrap_or_default().to_owned(),
        node_id: properties.node_id().map(|id| id.to_string()).unwrap_or_default(),
        last_user: last_user(disks)?,
        topics: image.topic_count(),
        brokers: image.brokers().count(),
        metadata_version: image.feature("metadata.version").unwrap_or(0),
        oldest_kafka: oldest_kafka(image),
        rules: image.rules().len(),
        passwords: image.users().credentials().count(),
        tokens: image.users().tokens().count(),
        dead_letter_groups: if loses_dead_letters { dead_letters::groups(image) } else { BTreeSet::new() },
        default_dead_letter_topics: dead_letters::default_topics(image),
        own_configs: own_configs(image),
        differences: differences(image),
        tiered: tiered::topics(image),
        remote: tiered::remote_topics(image),
        encrypted_passwords: passwords(image, true),
        ..Found::default()
    };
    for disk in disks {
        let names = disk.list("").map_err(|error| error.to_string())?;
        let futures = names.iter().filter(|name| name.ends_with(replica_dirs::FUTURE));
        found.future_replicas.extend(futures.map(|name| disk.describe(name)));
        for (topic, dir) in partitions(disk)? {
            found.replicas += 1;
            if log::has_remote_records(disk, &dir).map_err(|error| error.to_string())? {
                found.remote.insert(topic.clone());
            }
            let segments = segments(disk, &dir)?;
            found.bytes += segments.iter().map(|segment| segment.bytes).sum::<u64>();
            if segments.iter().any(|segment| segment.is_old) {
                found.old_formats.insert(topic.clone());
            } else if topic == CONSUMER_OFFSETS {
                note_groups(disk, &segments, &mut found.newer_groups)?;
            } else if topic == SHARE_GROUP_STATE && loses_dead_letters {
                dead_letters::count_archiving(disk, &segments, &mut found.archiving)?;
            }
        }
    }
    Ok(found)
}

/// The configs of topics and groups that the oldest possible Kafka release lacks.
fn own_configs(image: &Image) -> Vec<String> {
    let (kafka, mut found) = (KafkaRelease::oldest_for(image.metadata_version()), Vec::new());
    for (resource, set) in image.configured().filter(|(resource, _)| resource.kind != ResourceKind::Broker) {
        found.extend(set.keys().filter(|name| kafka.lacks_config(resource.kind, name)).map(|name| {
            let releases = match name {
                _ if metadata::config::is_extension(name) => "",
                _ if metadata::is_config_since_kafka_4_4(name) => " (before Kafka 4.4)",
                _ => " (before Kafka 4.0)",
            };
            format!("{name} of {}{releases}", resource.name)
        }));
    }
    found
}

fn differences(image: &Image) -> BTreeMap<Difference, Vec<String>> {
    let mut found: BTreeMap<Difference, Vec<String>> = BTreeMap::new();
    for (resource, set) in image.configured() {
        let owner = || match (resource.kind, resource.name.as_str()) {
            (ResourceKind::Broker, "") => "all brokers".to_owned(),
            (kind, name) => format!("{} {name}", format!("{kind:?}").to_lowercase()),
        };
        for difference in set.iter().filter_map(|(name, value)| Difference::of(resource.kind, name, Some(value))) {
            found.entry(difference).or_default().push(owner());
        }
    }
    found
}

/// The names of the dynamic broker passwords that are, or are not, encrypted.
pub(super) fn passwords(image: &Image, encrypted: bool) -> Vec<String> {
    let mut names = Vec::new();
    for (resource, set) in image.configured().filter(|(resource, _)| resource.kind == ResourceKind::Broker) {
        let found = set.iter().filter(|(name, value)| is_password(name) && is_encrypted(value) == encrypted);
        names.extend(found.map(|(name, _)| format!("{name} of broker {}", resource.name)));
    }
    names
}

/// Why there is nothing to take over.
fn without_metadata(disks: &[DynDisk]) -> String {
    let paths: Vec<String> = disks.iter().map(|disk| disk.describe("")).collect();
    let paths = paths.join(", ");
    if disks.iter().any(|disk| disk.exists(MetaProperties::FILE)) {
        return format!(
            "{paths}: no metadata log found. Set zookeeper.connect if the metadata is in ZooKeeper, or \
             metadata.log.dir if it is in another directory"
        );
    }
    format!("{paths}: no Kafka or Vltava data found; to create a new cluster, run `vltava serve`")
}
