//! Derives each topic's log configuration.

use crate::context::Context;
use log::{Cleanup, RemoteConfig};
use metadata::config::{Compression, TopicConfig};
use record::{Codec, TimestampType};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Text, TopicId};

/// The configurations of topics that have partitions here, each shared by its logs.
pub(super) struct Configs {
    by_topic: BTreeMap<TopicId, Arc<log::Config>>,
    has_bucket: bool,
}

impl Configs {
    pub fn new(has_bucket: bool) -> Configs {
        Configs { by_topic: BTreeMap::new(), has_bucket }
    }

    pub fn get(&mut self, context: &Context, id: TopicId, name: &Text) -> Arc<log::Config> {
        let derive = || Arc::new(log_config(context, name, self.has_bucket));
        self.by_topic.entry(id).or_insert_with(derive).clone()
    }

    pub fn forget(&mut self, id: TopicId) {
        self.by_topic.remove(&id);
    }

    pub fn topics(&self) -> Vec<TopicId> {
        self.by_topic.keys().copied().collect()
    }
}

/// Supplies the fields that depend on several settings or on the broker. One that holds a single topic setting is read
/// beside that field's definition, in `log::config_from_settings!`.
fn log_config(context: &Context, name: &Text, has_bucket: bool) -> log::Config {
    let (live, overrides) = (&context.settings, context.image.topic_overrides(name));
    let topic = &TopicConfig::effective(&live.values, overrides);
    let mut remote = remote_config(name, topic);
    remote.uploads &= has_bucket;
    let has_flush_messages =
        overrides.get("flush.messages").is_some() || live.values.has(setting!("log.flush.interval.messages"));
    macro_rules! read {
        ($name:literal) => {
            live.values.of_topic(overrides, setting!(Topic, $name))
        };
    }
    log::config_from_settings!(read, {
        segment_bytes: u32::try_from(topic.segment_bytes).unwrap_or(0),
        flush_messages: has_flush_messages.then(|| topic.flush_messages.cast_unsigned()),
        cleanup: cleanup(topic),
        compression: codec(topic.compression),
        timestamp_type: if topic.log_append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime },
        producer_id_expiration_ms: live.unsigned(setting!("producer.id.expiration.ms")),
        producer_id_expiration_check_interval_ms: live.unsigned(setting!("producer.id.expiration.check.interval.ms")),
        clock_uncertainty_ms: context.time.uncertainty_ms(),
        cleaner_enable: live.get(setting!("log.cleaner.enable")),
        cleaner_dedupe_buffer_bytes: live.unsigned(setting!("log.cleaner.dedupe.buffer.size")),
        remote,
    })
}

pub(crate) fn cleanup(topic: &TopicConfig) -> Cleanup {
    Cleanup { delete: topic.cleanup_policy.delete, compact: topic.cleanup_policy.compact }
}

pub(crate) fn remote_config(name: &str, topic: &TopicConfig) -> RemoteConfig {
    // A change of the cluster default can make a tiered topic compacted.
    let is_tiered = topic.remote_storage && !topic.cleanup_policy.compact;
    let local = |local: i64, total: i64| u64::try_from(if local == -2 { total } else { local }).ok();
    // A restore ends every transaction, so the coordinator's state would be wrong afterwards.
    // During a recall, followers may still need the objects that the leader has downloaded.
    let is_backed_up =
        (topic.remote_backup || topic.remote_recall_on_disable) && name != metadata::names::TRANSACTION_STATE;
    RemoteConfig {
        is_tiered,
        uploads: if is_tiered { !topic.remote_copy_disable } else { is_backed_up },
        drops_remote_records: !topic.remote_storage && topic.remote_delete_on_disable,
        local_retention_ms: local(topic.local_retention_ms, topic.retention_ms),
        local_retention_bytes: local(topic.local_retention_bytes, topic.retention_bytes),
    }
}

pub(super) fn is_uploaded(config: &log::Config) -> bool {
    config.remote.uploads || config.remote.is_tiered
}

fn codec(compression: Compression) -> Option<(Codec, i32)> {
    match compression {
        Compression::Producer => None,
        Compression::Uncompressed => Some((Codec::None, 0)),
        Compression::Gzip { level } => Some((Codec::Gzip, level)),
        Compression::Snappy => Some((Codec::Snappy, 0)),
        Compression::Lz4 { level } => Some((Codec::Lz4, level)),
        Compression::Zstd { level } => Some((Codec::Zstd, level)),
    }
}
