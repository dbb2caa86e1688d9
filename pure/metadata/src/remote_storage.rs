//! Remote storage in the cluster metadata: the rules for tiered topics, and what the cluster may do in its bucket.

use crate::api_error::refuse;
use crate::config::{Overrides, Resource, ResourceKind, Settings, TopicConfig};
use crate::{Image, KafkaRelease, Record, Refused, cluster_state};
use bytes::Bytes;
use types::Text;

pub const URL: &str = "vltava.remote.storage.url";
pub const READ_ONLY: &str = "vltava.remote.read.only";
pub const GRACE: &str = "vltava.remote.deletion.grace.ms";
pub const ENABLE: &str = "remote.storage.enable";

/// Set while the cluster has tiered topics that Vltava tiered. Without it, they are those of a Kafka plugin.
const TIERED: &str = "vltava.remote.tiered";
/// The grace period without a setting. It is stored at the first use of the bucket, so that an upgrade does not change it.
const DEFAULT_GRACE: &str = "vltava.remote.default.grace.ms";
const DEFAULT_GRACE_MS: i64 = 86_400_000;
/// Set permanently in a cluster that was restored alongside its source.
const BORROWED: &str = "vltava.remote.borrowed";

#[must_use]
pub fn is_configured(settings: &Settings) -> bool {
    settings.get(setting!(URL)).is_some_and(|url| !url.is_empty())
}

#[must_use]
pub fn is_tiered(configs: &Overrides) -> bool {
    configs.get(ENABLE).is_some_and(|value| is_true(value))
}

pub(crate) fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

impl Image {
    pub fn tiered_topics(&self) -> impl Iterator<Item = &Text> {
        let topics = self.configured().filter(|(resource, set)| resource.kind == ResourceKind::Topic && is_tiered(set));
        topics.map(|(resource, _)| &resource.name).filter(|name| self.topic_by_name(name).is_some())
    }

    /// Whether the tiered topics are in Vltava's bucket, and not in the remote tier of a Kafka plugin.
    #[must_use]
    pub fn owns_tiered_topics(&self) -> bool {
        cluster_state::get(self, TIERED).is_some()
    }

    /// Whether every broker supports remote storage. One that does not would ignore the bucket as a leader.
    #[must_use]
    pub fn allows_remote_storage(&self) -> bool {
        let is_mixed = self.kafka_brokers().any(|broker| !broker.fenced);
        self.has_run_vltava() && (!is_mixed || self.owns_tiered_topics())
    }

    /// How long objects stay after their records were removed.
    #[must_use]
    pub fn deletion_grace_ms(&self, settings: &Settings) -> u64 {
        let default = || cluster_state::get_long(self, DEFAULT_GRACE).map_or(0, i64::unsigned_abs);
        u64::try_from(settings.get(setting!(GRACE))).unwrap_or_else(|_| default())
    }

    /// Whether the bucket belongs to the cluster from which this one was restored.
    #[must_use]
    pub fn borrows_bucket(&self) -> bool {
        cluster_state::get(self, BORROWED).is_some()
    }
}

/// Whether an encoded record may set or remove `remote.storage.enable`.
#[must_use]
pub fn may_set_tiering(record: &Bytes) -> bool {
    mentions(record, ENABLE)
}

/// Cheaper than decoding the record.
pub(crate) fn mentions(record: &Bytes, name: &str) -> bool {
    record.windows(name.len()).any(|bytes| bytes == name.as_bytes())
}

#[must_use]
pub fn borrowed_record() -> Record {
    cluster_state::record(BORROWED, Some(1))
}

pub(crate) fn default_grace_record(image: &Image) -> Option<Record> {
    (!image.has_used_bucket()).then(|| cluster_state::long_record(DEFAULT_GRACE, Some(DEFAULT_GRACE_MS)))
}

/// Keeps `owns_tiered_topics` in step with the records that led from `before` to `after`.
pub(crate) fn ownership(before: &Image, after: &Image, records: &[Record]) -> Option<Record> {
    records.iter().find(|record| matches!(record, Record::Config(config) if config.name == ENABLE))?;
    match (after.owns_tiered_topics(), after.tiered_topics().next()) {
        (true, None) => Some(cluster_state::record(TIERED, None)),
        (false, Some(_)) if before.tiered_topics().next().is_none() => Some(cluster_state::record(TIERED, Some(1))),
        (true, Some(_)) | (false, _) => None,
    }
}

/// Makes the bucket read-only for a cluster that may be a copy of a running one.
pub(crate) fn protect(image: &Image, settings: &Settings) -> Option<Record> {
    // The URL may be added later.
    let has_bucket = is_configured(settings) || image.has_used_bucket();
    let is_needed = has_bucket && image.allows_remote_storage() && !settings.get(setting!(READ_ONLY));
    is_needed.then(|| cluster_state::broker_config_record("", READ_ONLY, Some("true")))
}

/// Kafka's rules for the values of a tiered topic.
pub(crate) fn validate_topic(settings: &Settings, config: &TopicConfig) -> Result<(), Refused> {
    if !config.remote_storage {
        return Ok(());
    }
    if !is_configured(settings) {
        return refuse!(
            INVALID_CONFIG,
            "Remote storage is not configured, so the topic cannot be tiered. Set {URL} on every node."
        );
    }
    if config.cleanup_policy.compact {
        return refuse!(
            INVALID_CONFIG,
            "A compacted topic cannot be tiered: {ENABLE} needs cleanup.policy=delete. It is still backed up in the bucket."
        );
    }
    for limit in config.local_retentions() {
        let (unit, local, total) = (limit.unit, limit.local, limit.total);
        if limit.exceeds_total() {
            return refuse!(INVALID_CONFIG, "local.retention.{unit}={local} must not exceed retention.{unit}={total}.");
        }
        if config.remote_copy_disable && local != total {
            return refuse!(
                INVALID_CONFIG,
                "With remote.log.copy.disable=true, local.retention.{unit} must be -2 or equal retention.{unit}, because \
                 nothing more is uploaded."
            );
        }
    }
    Ok(())
}

/// The rules for enabling and disabling tiering. `kafka` is the oldest Kafka node, if there is any.
pub(crate) fn check_change(
    settings: &Settings,
    kafka: Option<KafkaRelease>,
    resource: &Resource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refused> {
    if resource.kind != ResourceKind::Topic || is_tiered(current) == is_tiered(next) {
        return Ok(());
    }
    let config = TopicConfig::effective(settings, next);
    match (config.remote_storage, config.remote_delete_on_disable, config.remote_recall_on_disable) {
        (true, ..) if crate::names::is_internal(&resource.name) => {
            refuse!(INVALID_CONFIG, "The internal topic {} cannot be tiered.", resource.name)
        }
        (true, ..) if kafka.is_some() => refuse!(
            INVALID_CONFIG,
            "Cannot set {ENABLE} while a node runs Apache Kafka, which cannot read Vltava's bucket. Finish the migration first."
        ),
        (false, false, false) => refuse!(
            INVALID_CONFIG,
            "Disabling {ENABLE} needs a decision on the records that are only remote. `vltava topic recall` downloads them, \
             remote.log.delete.on.disable=true deletes them, and remote.log.copy.disable=true keeps them and stops uploads."
        ),
        (false, true, true) => refuse!(
            INVALID_CONFIG,
            "remote.log.delete.on.disable and vltava.remote.recall.on.disable contradict each other. Set only one."
        ),
        (true, ..) | (false, ..) => Ok(()),
    }
}
