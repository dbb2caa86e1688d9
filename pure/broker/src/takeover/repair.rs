//! Plans the repair of a ZooKeeper that has lost metadata: from a broker's local copy, or, if a release that kept no copy has left a
//! gap in the log, from the znodes in Kafka's layout. Writes nothing.

use super::{LastUser, build_image, image_of, last_user, set_next_producer_id};
use crate::membership::metadata_store::local_copy;
use bytes::Bytes;
use log::DynDisk;
use metadata::config::ResourceKind;
use metadata::{Image, Record, wire_version, zookeeper};
use std::collections::BTreeSet;
use types::{NodeId, Offset};
use zookeeper_log::repair::{LogState, Rewrite, contains, has_kafka_broker, put, rewrite};
use zookeeper_log::{LocalCopy, Tree};

pub use local_copy::decode as decode_local_copy;

/// The name of the local copy in a log directory.
pub const LOCAL_COPY: &str = local_copy::FILE;
/// What a repair reads of the tree.
pub const ROOTS: [&str; 10] = [
    "/admin",
    "/brokers",
    "/cluster",
    "/config",
    "/controller",
    "/controller_epoch",
    "/delegation_token/tokens",
    "/kafka-acl",
    "/kafka-acl-extended",
    "/vltava",
];
const CLUSTER_ID: &str = "/cluster/id";
/// The source may lack the last changes, whose epochs and producer ids must not be issued again.
const EPOCH_MARGIN: i32 = 1_000;
const PRODUCER_ID_MARGIN: i64 = 1 << 24;

/// The broker on which the repair runs.
#[derive(Clone, Debug)]
pub struct Source {
    pub node: NodeId,
    pub cluster_id: String,
    pub copy: Option<LocalCopy>,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub zookeeper_offset: Offset,
    /// None if the metadata is rebuilt from Kafka's layout.
    pub local_offset: Option<Offset>,
    /// Compared with the readable part of the log.
    pub restored_topics: Vec<String>,
    pub removed_topics: Vec<String>,
    /// Why the result may lack committed changes.
    pub risks: Vec<String>,
    /// Whether a broker has not reported its offset.
    pub lacks_reports: bool,
    pub rewrite: Rewrite,
}

/// None if ZooKeeper needs no repair, as far as this broker can tell.
pub fn plan(tree: &Tree, source: &Source) -> Result<Option<Plan>, String> {
    check_cluster(tree, source)?;
    let log = LogState::of(tree);
    let copy = source.copy.as_ref().filter(|copy| !contains(tree, &copy.position));
    let local_offset = copy.map(|copy| copy.position.end_offset);
    let newest = log.suspended.iter().max_by_key(|(_, end)| **end);
    if let Some((node, end)) = newest.filter(|(_, end)| **end > local_offset.unwrap_or(log.end_offset)) {
        return Err(format!("broker {node} has newer metadata (offset {end}): run this command on that broker"));
    }
    let shows_kafka = is_kafkas(tree) && zookeeper_log::last_epoch(tree).0 > 0;
    let (current, is_consistent) = if shows_kafka { (kafka_image(tree)?, true) } else { replay(tree) };
    let (image, mut risks) = match copy {
        Some(copy) => {
            check_suspended(tree, &log)?;
            let mut image = image_of(copy.records.clone())?;
            let ended = metadata::backup_history::end_writer_record(&image, copy.position.end_offset.0);
            image.apply_all(&ended).map_err(|error| error.to_string())?;
            let mut risks = Vec::from_iter(unreported(&image, &log, source.node));
            if log.end_offset > copy.position.end_offset || has_newer_registration(&current, &image) {
                risks.push(
                    "a controller has changed the restored metadata, and those changes will be discarded".to_owned(),
                );
            }
            (image, risks)
        }
        None if log.gap.is_none() && is_consistent => return Ok(None),
        None => {
            let risk = "the log has a gap that this broker has no copy of: changes made in the gap, and delegation tokens, may be lost";
            (salvage(tree, &log, &current)?, vec![risk.to_owned()])
        }
    };
    let mut rewrite = rewrite(tree, &with_margins(&image), copy.map(|copy| &copy.position));
    let identity = serde_json::json!({ "version": "1", "id": source.cluster_id }).to_string();
    rewrite.prepare.push(put(tree, "/cluster", Bytes::new()));
    rewrite.commit.push(put(tree, CLUSTER_ID, identity.into()));
    let (restored_topics, removed_topics) = (only_in(&image, &current), only_in(&current, &image));
    if shows_kafka {
        risks.push(
            "ZooKeeper holds Kafka's metadata: if Kafka has run since Vltava did, its changes will be discarded"
                .to_owned(),
        );
    }
    if !removed_topics.is_empty() {
        risks.push(format!("these topics will be removed: {}", removed_topics.join(", ")));
    }
    let lacks_reports = unreported(&image, &log, source.node).is_some();
    Ok(Some(Plan {
        zookeeper_offset: log.end_offset,
        local_offset,
        restored_topics,
        removed_topics,
        risks,
        lacks_reports,
        rewrite,
    }))
}

/// Fails if ZooKeeper has lost metadata, so that neither Kafka nor an import may use it.
pub fn refuse_incomplete(tree: &Tree, disks: &[DynDisk]) -> Result<(), String> {
    let mut is_incomplete = !is_kafkas(tree) && LogState::of(tree).gap.is_some();
    let has_kafka_run = last_user(disks)? == LastUser::Kafka;
    for disk in disks.iter().filter(|_| !has_kafka_run) {
        let copy = local_copy::read(disk)?;
        is_incomplete |= copy.is_some_and(|copy| !contains(tree, &copy.position) && !has_kafka_run_since(tree, &copy));
    }
    match is_incomplete {
        true => Err(
            "ZooKeeper lacks metadata, as after a restore from a backup: run `vltava cluster repair-zookeeper` first"
                .to_owned(),
        ),
        false => Ok(()),
    }
}

fn is_kafkas(tree: &Tree) -> bool {
    zookeeper_log::is_overtaken(tree) || !tree.contains_key(zookeeper_log::LOG)
}

/// The metadata in Kafka's layout, which is what counts where Kafka elected the last controller.
fn kafka_image(tree: &Tree) -> Result<Image, String> {
    if has_kafka_broker(tree) {
        return Err("brokers of Apache Kafka are registered in this ZooKeeper; nothing was changed".to_owned());
    }
    // Suspended brokers are registered too.
    let mut tree = tree.clone();
    tree.retain(|path, _| !path.starts_with("/brokers/ids/") && !path.starts_with("/admin/"));
    build_image(&zookeeper::read(&tree)?.records)
}

fn has_kafka_run_since(tree: &Tree, copy: &LocalCopy) -> bool {
    is_kafkas(tree) && zookeeper_log::last_epoch(tree) > copy.position.epoch
}

fn check_cluster(tree: &Tree, source: &Source) -> Result<(), String> {
    // A broker that starts against an empty ZooKeeper leaves a new cluster id there, but elects no controller.
    let is_used = zookeeper_log::last_epoch(tree).0 > 0;
    let id = tree.get(CLUSTER_ID).and_then(|data| zookeeper::cluster_id(data));
    if let Some(other) = id.filter(|id| is_used && id.as_str() != source.cluster_id) {
        return Err(format!(
            "zookeeper.connect names cluster {other}, but this broker belongs to {}",
            source.cluster_id
        ));
    }
    match &source.copy {
        None if !is_used => {
            Err("ZooKeeper is empty and this broker has no copy of the metadata: try another broker".to_owned())
        }
        Some(copy) if !has_kafka_run_since(tree, copy) => Ok(()),
        None if !is_kafkas(tree) => Ok(()),
        Some(_) | None => Err("Apache Kafka was the last to run this cluster: use `vltava takeover`".to_owned()),
    }
}

/// A broker that serves from the restored metadata would delete the topics that the repair removes.
fn check_suspended(tree: &Tree, log: &LogState) -> Result<(), String> {
    let active = list(log.registered.iter().copied().filter(|node| !log.suspended.contains_key(node)));
    // Without the log's znode, brokers can neither serve from it nor report.
    if active.is_empty() || !tree.contains_key(zookeeper_log::LOG) {
        return Ok(());
    }
    Err(format!(
        "brokers {active} are registered in ZooKeeper and have not noticed the restore. Try again after \
         zookeeper.session.timeout.ms; if they are still listed, stop them"
    ))
}

fn unreported(image: &Image, log: &LogState, own: NodeId) -> Option<String> {
    let silent =
        list(image.brokers().map(|broker| broker.id).filter(|id| *id != own && !log.suspended.contains_key(id)));
    (!silent.is_empty()).then(|| {
        format!("brokers {silent} have not reported their metadata offsets and may have newer metadata: start them")
    })
}

fn list(nodes: impl Iterator<Item = NodeId>) -> String {
    nodes.map(|node| node.to_string()).collect::<Vec<_>>().join(", ")
}

fn has_newer_registration(current: &Image, copy: &Image) -> bool {
    current.brokers().any(|broker| {
        copy.broker(broker.id)
            .is_none_or(|known| known.epoch <= broker.epoch && known.incarnation != broker.incarnation)
    })
}

fn only_in(one: &Image, other: &Image) -> Vec<String> {
    one.topics().filter(|topic| other.topic(topic.id).is_none()).map(|topic| topic.name.to_string()).collect()
}

/// The image up to the first gap, and whether all records before it could be applied.
fn replay(tree: &Tree) -> (Image, bool) {
    let mut image = Image::default();
    let apply = |value: Bytes| Record::decode(value).is_ok_and(|record| image.apply_all([&record]).is_ok());
    let is_consistent = zookeeper_log::read_at_rest(tree).is_ok_and(|records| records.into_iter().all(apply));
    (image, is_consistent)
}

/// The controller that wrote behind the gap also mirrored its complete image. A later one may have overwritten that with the image
/// before the gap, so topics created behind the gap are taken from the log as well.
fn salvage(tree: &Tree, log: &LogState, current: &Image) -> Result<Image, String> {
    // After a restore, older releases can run without a registration. One of them still becomes the controller.
    if tree.contains_key("/controller") {
        return Err(
            "brokers of this cluster are still running: ZooKeeper has an active controller; stop them first".to_owned()
        );
    }
    let mut records = current.snapshot();
    records.retain(|record| matches!(record, Record::FeatureLevel(_)));
    records.extend(zookeeper::read(tree)?.records);
    let mut image = build_image(&records)?;
    let mut added = BTreeSet::new();
    for record in log.records.iter().filter_map(|value| Record::decode(value.clone()).ok()) {
        let topic = match &record {
            Record::Topic(topic) if image.topic_by_name(&topic.name).is_none() => {
                added.insert(topic.topic_id);
                Some(topic.topic_id)
            }
            Record::Partition(partition) => Some(partition.topic_id),
            Record::PartitionChange(change) => Some(change.topic_id),
            Record::RemoveTopic(removed) => Some(removed.topic_id),
            Record::Config(config) if config.resource_type == ResourceKind::Topic.code() => {
                image.topic_by_name(&config.resource_name).map(|topic| topic.id)
            }
            _ => None,
        };
        if topic.is_some_and(|id| added.contains(&id)) {
            image
                .apply_all([&record])
                .map_err(|error| format!("a topic behind the gap cannot be restored: {error}"))?;
        }
    }
    Ok(image)
}

fn with_margins(image: &Image) -> Vec<Bytes> {
    let mut records = image.snapshot();
    for record in &mut records {
        if let Record::Partition(partition) = record {
            partition.leader_epoch = partition.leader_epoch.saturating_add(EPOCH_MARGIN);
            partition.partition_epoch = partition.partition_epoch.saturating_add(EPOCH_MARGIN);
            if image.broker(NodeId(partition.leader)).is_none() {
                partition.leader = -1;
            }
        }
    }
    set_next_producer_id(&mut records, image.next_producer_id().0.saturating_add(PRODUCER_ID_MARGIN));
    records.iter().map(|record| record.encode(wire_version(record))).collect()
}
