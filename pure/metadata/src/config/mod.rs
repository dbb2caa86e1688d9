//! The registry of every Kafka 4.4 configuration, by resource type. It backs server settings, DescribeConfigs, the
//! validation of changes and topic configuration.
//!
//! Independent of where settings come from (files, command line, environment) and of the wire protocol.

// First, because the other modules use its `setting!`.
#[macro_use]
pub mod setting;

mod consistency;
mod definition;
mod describe;
mod difference;
mod group;
mod kafka_reconfiguration;
mod listener;
mod resource;
mod settings;
mod table;
mod throttled;
mod topic;
mod validate;

pub(crate) use definition::split;
pub use definition::{Definition, Impact, Kind, Status, UpdateMode, Valid, Value, java_float};
pub(crate) use describe::topic_entries;
pub use describe::{ConfigEntry, Synonym, describe};
pub use difference::{Difference, behavior_changing};
pub use group::{GroupConfig, Membership, OffsetReset, ShareDelivery};
pub use kafka_reconfiguration::{KafkaRejection, check_change_for_kafka};
pub use listener::{LISTENER_PREFIX, split_listener};
pub use resource::{Overrides, Resource, ResourceKind, Source};
pub use setting::Setting;
pub use settings::Settings;
pub use throttled::ThrottledReplicas;
pub use topic::{CleanupPolicy, Compression, TopicConfig};
pub use validate::{Operation, alter, check_consistency, replace, validate};

/// Selects the metadata store. It is cluster-wide only, and cannot be a static broker setting.
pub const METADATA_HOME: &str = "vltava.metadata.home";

/// Keeps a restored cluster from deleting what has expired since its backup.
pub const RETENTION_PAUSED: &str = "vltava.log.retention.paused";

/// Gives a new topic this id, and the records that the bucket holds under it. Only CreateTopics accepts it, and it is not stored.
pub const REMOTE_TOPIC_ID: &str = "vltava.remote.topic.id";

/// A default that differs from Kafka's, and why.
#[derive(Clone, Copy, Debug)]
pub struct OurDefault {
    pub name: &'static str,
    pub value: &'static str,
    pub why: &'static str,
}

const fn ours(name: &'static str, value: &'static str, why: &'static str) -> OurDefault {
    OurDefault { name, value, why }
}

/// Every default that differs from Kafka's. (`offsets.topic.replication.factor` keeps its 3; the topic is created
/// with fewer replicas where there are fewer brokers.)
pub const OUR_DEFAULTS: &[OurDefault] = &[
    ours("controller.listener.names", "CONTROLLER", "required in Kafka; a Vltava node starts without configuration"),
    ours("default.replication.factor", "3", "a topic survives the loss of a disk"),
    ours(
        "group.initial.rebalance.delay.ms",
        "250",
        "a new group starts sooner, and clients still have time to fetch topic metadata",
    ),
    ours("log.dir", definition::NULL, "the server chooses a directory that survives a reboot, never one under /tmp"),
    ours("log.retention.check.interval.ms", "30000", "the check is cheap, so retention can take effect sooner"),
    ours("node.id", "1", "required in Kafka; a Vltava node starts without configuration"),
    ours("process.roles", "broker,controller", "required in Kafka; a Vltava node has both roles by default"),
    ours("queued.max.request.bytes", "134217728", "memory for requests is always bounded"),
    ours("socket.listen.backlog.size", "1024", "a burst of connections is not delayed by SYN retransmissions"),
    ours("socket.receive.buffer.bytes", "-1", "the kernel tunes the buffer size for each connection"),
    ours("socket.send.buffer.bytes", "-1", "the kernel tunes the buffer size for each connection"),
];

/// All configurations of a kind of resource.
pub fn definitions(kind: ResourceKind) -> impl Iterator<Item = &'static Definition> {
    table::of(kind).iter().copied().flatten()
}

#[must_use]
pub fn find(kind: ResourceKind, name: &str) -> Option<&'static Definition> {
    definitions(kind).find(|known| known.name == name)
}

/// Whether no release of Apache Kafka has this config.
#[must_use]
pub fn is_extension(name: &str) -> bool {
    name.starts_with("vltava.") || name.starts_with("confluent.") && find(ResourceKind::Topic, name).is_some()
}

/// If `name` occurs in Kafka properties files but is not a broker setting here, the reason why.
#[must_use]
pub fn foreign(name: &str) -> Option<&'static str> {
    table::NON_BROKER.iter().find(|(_, names)| names.contains(&name)).map(|(why, _)| *why)
}

/// The known name with the smallest edit distance, if that is small relative to the length of `name`.
#[must_use]
pub fn nearest(kind: ResourceKind, name: &str) -> Option<&'static str> {
    closest(kind, name, strsim::levenshtein, name.len() / 3 + 1)
}

/// The known name that equals `name`, or differs from it by one slip of the keyboard.
#[must_use]
pub fn intended(kind: ResourceKind, name: &str) -> Option<&'static str> {
    closest(kind, name, strsim::osa_distance, 1)
}

fn closest(kind: ResourceKind, name: &str, edits: fn(&str, &str) -> usize, edits_max: usize) -> Option<&'static str> {
    let close = definitions(kind).filter(|known| known.name.len().abs_diff(name.len()) <= edits_max);
    let (edits, closest) = close.map(|known| (edits(name, known.name), known.name)).min()?;
    (edits <= edits_max).then_some(closest)
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
