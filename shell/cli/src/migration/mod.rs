//! The state of a running cluster of Kafka and Vltava nodes, and what follows from it for a live migration.
//!
//! Only `inspection` and the stop check send requests. Whatever it could not read is an `Err` with the reason, which no rule takes as fine.

pub mod findings;
pub mod inspection;
pub mod rollback;
pub mod safety;
#[cfg(test)]
mod tests;

use server::inspect::KafkaRejection;
use server::inspect::compatibility::{KafkaRelease, METADATA_VERSION, is_vltava};
use std::collections::{BTreeMap, BTreeSet};
use terminal::output::listed;
use vltava_client::{Features, NodeId, Partition};

const MIN_ISR: &str = "min.insync.replicas";
const BUCKET_URL: &str = "vltava.remote.storage.url";
const VLTAVA_VERSION: &str = "vltava.version";

#[derive(Clone, Debug)]
pub struct Inventory {
    pub nodes: BTreeMap<NodeId, Node>,
    pub quorum: Quorum,
    pub topics: Vec<Topic>,
    /// Why `topics` may be incomplete.
    pub hidden_topics: Option<String>,
    /// The topics of mirror links that are not promoted.
    pub mirrors: Result<Vec<String>, String>,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub broker: Option<BrokerState>,
    pub is_controller: bool,
    pub report: Result<Report, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Unfenced,
    Fenced,
}

/// What a node reports about itself.
#[derive(Clone, Debug)]
pub struct Report {
    pub features: Features,
    pub zookeeper: Option<ZooKeeperUse>,
    pub settings: Result<Settings, String>,
    /// Why Kafka would discard this node's dynamic configs at startup.
    pub kafka_rejections: Vec<KafkaRejection>,
    /// The topics with a replica here that lacks committed records, such as remote ones that it has yet to download.
    pub incomplete_topics: BTreeSet<String>,
    /// A Vltava node's warnings about clients whose requests it does not serve.
    pub refused_clients: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZooKeeperUse {
    Broker,
    MigratingController,
}

/// The settings that are not at their defaults. Secrets have no value.
pub type Settings = BTreeMap<String, Option<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Software {
    Kafka(KafkaRelease),
    Vltava,
}

#[derive(Clone, Debug)]
pub enum Quorum {
    Kraft { leader: Option<NodeId>, voters: BTreeSet<NodeId> },
    ZooKeeper,
    Unknown(String),
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub partitions: Vec<Partition>,
    /// Of those that `inspection::topics` requests, the ones that the topic overrides.
    pub settings: Result<Settings, String>,
}

impl Inventory {
    /// The nodes that responded.
    pub fn reports(&self) -> impl Iterator<Item = (NodeId, &Report)> {
        self.nodes.iter().filter_map(|(id, node)| Some((*id, node.report.as_ref().ok()?)))
    }

    /// The finalized feature levels, from the node with the latest metadata.
    pub fn finalized(&self) -> Option<BTreeMap<&str, i16>> {
        let features = self.reports().map(|(_, report)| &report.features).max_by_key(|features| features.epoch)?;
        let levels = features.features.iter().map(|(name, feature)| (name.as_str(), feature.level));
        let levels: BTreeMap<_, _> = levels.filter(|(_, level)| *level > 0).collect();
        levels.contains_key(METADATA_VERSION).then_some(levels)
    }

    pub fn uses_zookeeper(&self) -> bool {
        matches!(self.quorum, Quorum::ZooKeeper)
            || self.reports().any(|(_, report)| report.zookeeper == Some(ZooKeeperUse::Broker))
    }

    /// The topics that may have records only in Vltava's bucket. A Vltava node does not start beside topics that Kafka has tiered.
    pub fn remote_topics(&self) -> BTreeSet<&str> {
        let has_bucket = |report: &&Report| {
            report.software() == Software::Vltava
                && report.settings.as_ref().is_ok_and(|it| value(it, BUCKET_URL).is_some())
        };
        let reports: Vec<&Report> = self.reports().map(|(_, report)| report).filter(has_bucket).collect();
        let is_tiered = |settings: &Settings| is_true(settings, "remote.storage.enable");
        let tiered =
            self.topics.iter().filter(|topic| !reports.is_empty() && topic.settings.as_ref().is_ok_and(is_tiered));
        let incomplete = reports.iter().flat_map(|report| &report.incomplete_topics);
        tiered.map(|topic| &topic.name).chain(incomplete).map(String::as_str).collect()
    }

    /// The default `min.insync.replicas` of each broker whose settings are known.
    fn broker_min_isr(&self) -> impl Iterator<Item = (NodeId, usize)> {
        let brokers = self.reports().filter(|(id, _)| self.nodes[id].broker.is_some());
        brokers.filter_map(|(id, report)| Some((id, number(report.settings.as_ref().ok()?, MIN_ISR).unwrap_or(1))))
    }

    /// Each partition with its topic and the replicas that must stay in sync, on whichever broker leads it.
    fn partitions(&self) -> impl Iterator<Item = (&str, &Partition, usize)> {
        let default = self.broker_min_isr().map(|(_, min_isr)| min_isr).max().unwrap_or(1);
        self.topics.iter().flat_map(move |topic| {
            // An unreadable override may be lower than the default.
            let min_isr = topic.settings.as_ref().map_or(1, |settings| number(settings, MIN_ISR).unwrap_or(default));
            topic.partitions.iter().map(move |partition| (topic.name.as_str(), partition, min_isr.max(1)))
        })
    }

    /// Why the settings of some topics are unknown.
    fn unreadable_topics(&self) -> Option<String> {
        let failed = || self.topics.iter().filter_map(|topic| Some((&topic.name, topic.settings.as_ref().err()?)));
        let (_, why) = failed().next()?;
        Some(format!("cannot read the settings of topics {}: {why}", listed(failed().map(|(name, _)| name))?))
    }
}

impl Report {
    /// The others need the node's files, so only `takeover --back` lists them.
    fn certain_rejections(&self) -> impl Iterator<Item = &KafkaRejection> {
        self.kafka_rejections.iter().filter(|rejection| matches!(rejection, KafkaRejection::Certain(_)))
    }

    pub fn software(&self) -> Software {
        let feature_max = |name: &str| self.features.features.get(name).map(|feature| feature.supported.1);
        if is_vltava(feature_max) {
            return Software::Vltava;
        }
        Software::Kafka(KafkaRelease::supporting(feature_max(METADATA_VERSION).unwrap_or(0)))
    }
}

fn value<'a>(settings: &'a Settings, name: &str) -> Option<&'a str> {
    settings.get(name)?.as_deref().map(str::trim)
}

fn is_true(settings: &Settings, name: &str) -> bool {
    value(settings, name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn number(settings: &Settings, name: &str) -> Option<usize> {
    value(settings, name)?.parse().ok()
}
