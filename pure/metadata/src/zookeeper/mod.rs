//! Converts the znodes of a ZooKeeper-mode Kafka cluster into metadata records: topics, partitions, configs, SCRAM
//! credentials, ACLs and quotas. Paths are relative to the cluster's chroot.

pub mod acls;
mod configs;
mod topics;
mod tree;

pub use acls as rule;
pub use configs::{escaped, stored_password};
pub use tree::Tree;

use crate::Broker;
use crate::config::ResourceKind;
use crate::generated::{ProducerIdsRecord, Record};
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tree::{children, read_json};
use types::{SecurityProtocol, Text, Timestamp};

/// The subtrees that an import reads.
pub const IMPORTED_PATHS: [&str; 10] = [
    "/cluster/id",
    "/controller_epoch",
    "/brokers/ids",
    "/brokers/topics",
    "/config",
    "/admin/delete_topics",
    "/kafka-acl",
    "/kafka-acl-extended",
    "/delegation_token/tokens",
    "/vltava",
];

/// Exists if Vltava uses this ZooKeeper as its metadata store.
const VLTAVA_SNAPSHOT: &str = "/vltava/snapshot";
/// The size of the producer id range reserved for each migration, and for Kafka if it resumes from the same ZooKeeper.
const PRODUCER_IDS_APART: i64 = 1 << 40;
/// The number of such ranges.
const RANGES: i64 = i64::MAX / PRODUCER_IDS_APART;

/// The topic configuration that enables tiered storage.
pub const REMOTE_STORAGE: &str = crate::remote_storage::ENABLE;
/// The parent of the topics' configuration znodes.
pub const TOPIC_CONFIGS: &str = "/config/topics";

/// A cluster's metadata, as read from ZooKeeper.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub id: String,
    pub records: Vec<Record>,
    /// Whether Vltava already stores the cluster's metadata in ZooKeeper.
    pub is_kept: bool,
    /// Messages for the operator about what is not migrated.
    pub notes: Vec<String>,
}

impl Cluster {
    /// ZooKeeper's controller epoch when the cluster was read.
    #[must_use]
    pub fn controller_epoch(&self) -> i64 {
        let epoch = |record: &Record| match record {
            Record::ProducerIds(ids) => import_epoch(ids.next_producer_id),
            _ => None,
        };
        self.records.iter().rev().find_map(epoch).unwrap_or(0)
    }
}

/// The controller epoch at which metadata was imported, from the range of its producer ids; None if it never was.
#[must_use]
pub fn import_epoch(next_producer_id: i64) -> Option<i64> {
    (next_producer_id >= PRODUCER_IDS_APART).then(|| next_producer_id / PRODUCER_IDS_APART - 1)
}

/// Whether a broker configuration is a password, with or without a listener prefix.
#[must_use]
pub fn is_password(name: &str) -> bool {
    crate::config::definitions(ResourceKind::Broker).any(|known| known.is_sensitive() && name.ends_with(known.name))
}

/// Whether Kafka has encrypted this value with its `password.encoder.secret`.
#[must_use]
pub fn is_encrypted(value: &str) -> bool {
    ["encryptedPassword:", "cipherAlgorithm:"].iter().all(|key| value.split(',').any(|field| field.starts_with(key)))
}

/// Parses the cluster id from the data of `/cluster/id`.
#[must_use]
pub fn cluster_id(data: &[u8]) -> Option<Text> {
    serde_json::from_slice::<Value>(data).ok()?["id"].as_str().map(Text::from)
}

/// A broker's znode under `/brokers/ids`, in the format that Kafka's tools read.
#[must_use]
pub fn registration(broker: &Broker, now: Timestamp) -> Bytes {
    let protocol = |code| SecurityProtocol::ALL.into_iter().find(|it| it.code() == code).unwrap_or_default().name();
    let endpoints = || broker.endpoints.iter();
    let map: serde_json::Map<String, Value> =
        endpoints().map(|at| (at.name.to_string(), protocol(at.security_protocol).into())).collect();
    let first = endpoints().next();
    let mut value = json!({
        "version": 5,
        "timestamp": now.0.to_string(),
        "jmx_port": -1,
        "host": first.map(|at| at.host.as_str()),
        "port": first.map_or(-1, |at| i32::from(at.port)),
        "endpoints": endpoints().map(|at| format!("{}://{}:{}", at.name, at.host, at.port)).collect::<Vec<_>>(),
        "listener_security_protocol_map": map,
        "features": {},
    });
    if let Some(rack) = &broker.rack {
        value["rack"] = rack.as_str().into();
    }
    Bytes::from(value.to_string())
}

/// The tiered topics among those below `TOPIC_CONFIGS`.
#[must_use]
pub fn tiered_topics(tree: &Tree) -> BTreeSet<String> {
    let is_tiered = |data: &[u8]| {
        let known: Value = serde_json::from_slice(data).unwrap_or_default();
        known["config"][REMOTE_STORAGE].as_str().is_some_and(crate::remote_storage::is_true)
    };
    children(tree, TOPIC_CONFIGS).filter(|(_, data)| is_tiered(data)).map(|(name, _)| name.to_owned()).collect()
}

/// Fails unless the set of tiered topics is empty.
pub fn refuse_tiered(topics: &BTreeSet<String>) -> Result<(), String> {
    if topics.is_empty() {
        return Ok(());
    }
    Err(format!(
        "Vltava cannot read the remote tier of a Kafka plugin, and these topics have {REMOTE_STORAGE}=true: {}. Their records there \
         would be lost. With Kafka running, copy them into topics without tiered storage and delete them (docs/from-kafka.md, \"Tiered \
         topics\"); nothing was changed",
        Vec::from_iter(topics.iter().map(String::as_str)).join(", ")
    ))
}

/// Imports the tree of a cluster whose brokers are all stopped.
pub fn read(tree: &Tree) -> Result<Cluster, String> {
    let id = read_json(tree, "/cluster/id")?["id"]
        .as_str()
        .ok_or(
            "no Kafka cluster found at this ZooKeeper path (/cluster/id has no id); check the chroot in \
             zookeeper.connect",
        )?
        .to_owned();
    let below = |path: &str| children(tree, path);
    let running: Vec<&str> = below("/brokers/ids").map(|(name, _)| name).collect();
    if !running.is_empty() {
        return Err(format!("brokers of this cluster are still running: {}; stop them first", running.join(", ")));
    }
    if let Some((topic, _)) = below("/admin/delete_topics").next() {
        return Err(format!("topic {topic} is being deleted; start Kafka and let the deletion finish first"));
    }
    let mut records = Vec::new();
    for (name, _) in below("/brokers/topics") {
        topics::import(tree, name, &mut records)?;
    }
    configs::import_configs(tree, &mut records)?;
    configs::import_quotas_and_credentials(tree, &mut records)?;
    acls::import(tree, &mut records)?;
    records.push(Record::ProducerIds(producer_ids(tree)?));
    let mut notes = Vec::new();
    let tokens = below("/delegation_token/tokens").count();
    if tokens > 0 {
        notes.push(format!("{tokens} delegation tokens are not migrated; their owners must create new ones"));
    }
    Ok(Cluster { id, records, is_kept: tree.contains_key(VLTAVA_SNAPSHOT), notes })
}

/// Producer ids that Vltava allocates must not be reused, by Kafka resuming from this ZooKeeper or after another
/// migration, or new records would be dropped as duplicates. So the range follows the controller epoch, which every
/// controller increments.
fn producer_ids(tree: &Tree) -> Result<ProducerIdsRecord, String> {
    let epoch = read_json(tree, "/controller_epoch")?.as_i64().unwrap_or(0).max(0);
    let next_producer_id = PRODUCER_IDS_APART * (1 + epoch % (RANGES - 1));
    Ok(ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id, ..Default::default() })
}

#[cfg(test)]
mod tests;
