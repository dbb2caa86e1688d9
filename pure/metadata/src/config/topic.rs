//! The effective configuration of a topic: its overrides, or else their broker synonyms.

use super::definition::{Definition, Value};
use super::setting::{Position, Setting, TOPIC, Type};
use super::table::{DERIVED_SYNONYMS, SYNONYMS};
use super::{Overrides, ResourceKind, Settings, Source, definitions, find};
use types::Text;

/// The broker setting that provides a topic setting's default.
#[derive(Clone, Copy)]
pub struct BrokerSynonym {
    pub name: &'static str,
    index: usize,
    /// Milliseconds per unit, for a duration whose negative values mean no limit.
    unit_ms: Option<i64>,
}

impl BrokerSynonym {
    const fn new(name: &'static str, unit_ms: Option<i64>) -> BrokerSynonym {
        BrokerSynonym { name, index: Position::of(ResourceKind::Broker, name).index, unit_ms }
    }

    /// Converts a value to the unit of the topic config.
    fn convert(&self, value: i64) -> i64 {
        match self.unit_ms {
            None => value,
            Some(_) if value < 0 => -1,
            Some(unit_ms) => value.saturating_mul(unit_ms),
        }
    }
}

pub(super) const fn same(name: &'static str) -> BrokerSynonym {
    BrokerSynonym::new(name, None)
}
pub(super) const fn milliseconds(name: &'static str) -> BrokerSynonym {
    BrokerSynonym::new(name, Some(1))
}
pub(super) const fn minutes(name: &'static str) -> BrokerSynonym {
    BrokerSynonym::new(name, Some(60_000))
}
pub(super) const fn hours(name: &'static str) -> BrokerSynonym {
    BrokerSynonym::new(name, Some(3_600_000))
}

/// Topic settings with their synonyms. The first entry of a name counts.
fn all_synonyms() -> impl Iterator<Item = (&'static str, &'static [BrokerSynonym])> {
    let derived = definitions(ResourceKind::Topic).zip(DERIVED_SYNONYMS);
    SYNONYMS.iter().copied().chain(derived.map(|(topic, synonym)| (topic.name, synonym.as_slice())))
}

pub(super) fn synonyms(topic_config: &str) -> &'static [BrokerSynonym] {
    all_synonyms().find(|(name, _)| *name == topic_config).map(|(_, synonyms)| synonyms).unwrap_or_default()
}

/// The topic setting whose default this broker setting is.
pub(super) fn of_broker_setting(name: &str) -> Option<&'static str> {
    all_synonyms().find(|(_, synonyms)| synonyms.iter().any(|synonym| synonym.name == name)).map(|(topic, _)| topic)
}

/// `name`, followed by the broker settings that it falls back to, in order of precedence.
pub(super) fn broker_synonyms(name: &'static str) -> Vec<&'static str> {
    let families = SYNONYMS.iter().map(|(_, family)| *family).filter(|family| family.len() > 1);
    let family = families.into_iter().find(|family| family.iter().any(|member| member.name == name));
    let names = family.unwrap_or_default().iter().map(|member| member.name).skip_while(|member| *member != name);
    std::iter::once(name).chain(names.skip(1)).collect()
}

/// The text of a topic configuration: the topic's own value, else the broker's.
pub(super) fn effective_text(settings: &Settings, set: &Overrides, definition: &Definition) -> Option<Text> {
    set.get(definition.name).cloned().or_else(|| default_text(settings, definition))
}

fn default_text(settings: &Settings, definition: &Definition) -> Option<Text> {
    let synonyms = synonyms(definition.name);
    if synonyms.is_empty() {
        return definition.default().map(Text::from_static);
    }
    synonyms.iter().find_map(|synonym| {
        let broker = find(ResourceKind::Broker, synonym.name).expect("every synonym is a broker configuration");
        let text = settings.effective_text(broker)?;
        if synonym.unit_ms.is_none() {
            return Some(text);
        }
        let value = Option::<i64>::read(settings.effective[synonym.index].as_ref())?;
        Some(Text::from(synonym.convert(value).to_string()))
    })
}

/// All values of the broker settings `names`, ordered by the precedence of their source, then as in `names`.
pub(super) fn synonym_values(settings: &Settings, names: &[&'static str]) -> Vec<(&'static str, Source, Text)> {
    let mut found: Vec<_> = names
        .iter()
        .filter_map(|name| find(ResourceKind::Broker, name))
        .flat_map(|broker| settings.sources(broker).into_iter().map(|(source, text)| (broker.name, source, text)))
        .collect();
    found.sort_by_key(|(_, source, _)| *source);
    found
}

/// `cleanup.policy`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

/// `compression.type`, with the codec's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Keeps the producer's codec.
    Producer,
    Uncompressed,
    Gzip {
        level: i32,
    },
    Snappy,
    Lz4 {
        level: i32,
    },
    Zstd {
        level: i32,
    },
}

/// Defines the config struct, with the method of `Values` that reads each field, and the setting that it reads.
macro_rules! topic_config {
    (
        $(#[$about:meta])* pub struct $name:ident {
            $($(#[$what:meta])* pub $field:ident: $type:ty = $read:ident($($setting:literal)?),)*
        }
    ) => {
        $(#[$about])*
        pub struct $name {
            $($(#[$what])* pub $field: $type,)*
        }

        impl $name {
            /// Resolves the topic's overrides `set` against the broker's `settings`.
            #[must_use]
            pub fn effective(settings: &Settings, set: &Overrides) -> $name {
                let values = Values { settings, set };
                $name { $($field: values.$read($(setting!(Topic, $setting))?),)* }
            }
        }
    };
}

topic_config! {
    /// The values that a topic's logs enforce, in milliseconds and bytes; `i64::MAX` is never, -1 is no limit.
    ///
    /// A new setting needs a field only if the controller validates it against others. Otherwise use [`Settings::of_topic`].
    #[derive(Clone, Copy, Debug, PartialEq)]
    pub struct TopicConfig {
        pub cleanup_policy: CleanupPolicy = cleanup_policy(),
        pub compression: Compression = compression(),
        pub delete_retention_ms: i64 = get("delete.retention.ms"),
        pub file_delete_delay_ms: i64 = get("file.delete.delay.ms"),
        pub flush_messages: i64 = get("flush.messages"),
        pub flush_ms: i64 = get("flush.ms"),
        pub index_interval_bytes: i32 = i32("index.interval.bytes"),
        /// -2 stands for the total retention.
        pub local_retention_bytes: i64 = get("local.retention.bytes"),
        pub local_retention_ms: i64 = get("local.retention.ms"),
        pub max_compaction_lag_ms: i64 = get("max.compaction.lag.ms"),
        pub max_decompressed_message_bytes: i32 = i32("max.decompressed.message.bytes"),
        pub max_message_bytes: i32 = i32("max.message.bytes"),
        pub message_timestamp_after_max_ms: i64 = get("message.timestamp.after.max.ms"),
        pub message_timestamp_before_max_ms: i64 = get("message.timestamp.before.max.ms"),
        /// `LogAppendTime` instead of `CreateTime`.
        pub log_append_time: bool = is_log_append_time(),
        pub min_cleanable_dirty_ratio: f64 = get("min.cleanable.dirty.ratio"),
        pub min_compaction_lag_ms: i64 = get("min.compaction.lag.ms"),
        pub min_insync_replicas: i32 = i32("min.insync.replicas"),
        pub preallocate: bool = get("preallocate"),
        pub remote_backup: bool = get("vltava.remote.backup.enable"),
        pub remote_copy_disable: bool = get("remote.log.copy.disable"),
        pub remote_delete_on_disable: bool = get("remote.log.delete.on.disable"),
        pub remote_recall_on_disable: bool = get("vltava.remote.recall.on.disable"),
        pub remote_storage: bool = get("remote.storage.enable"),
        pub retention_bytes: i64 = get("retention.bytes"),
        pub retention_ms: i64 = get("retention.ms"),
        pub segment_bytes: i32 = segment_bytes(),
        pub segment_index_bytes: i32 = i32("segment.index.bytes"),
        pub segment_jitter_ms: i64 = get("segment.jitter.ms"),
        pub segment_ms: i64 = get("segment.ms"),
        pub unclean_leader_election: bool = get("unclean.leader.election.enable"),
    }
}

/// A local retention other than the default (-2, which means the total), and the total retention in the same unit.
pub(crate) struct LocalRetention {
    pub unit: &'static str,
    pub local: i64,
    pub total: i64,
}

impl LocalRetention {
    /// -1 is unlimited.
    pub fn exceeds_total(&self) -> bool {
        self.total >= 0 && !(0..=self.total).contains(&self.local)
    }
}

impl TopicConfig {
    pub(crate) fn local_retentions(&self) -> impl Iterator<Item = LocalRetention> + use<> {
        let limits = [
            LocalRetention { unit: "bytes", local: self.local_retention_bytes, total: self.retention_bytes },
            LocalRetention { unit: "ms", local: self.local_retention_ms, total: self.retention_ms },
        ];
        limits.into_iter().filter(|limit| limit.local != -2)
    }

    /// Like `effective`, for this config only.
    #[must_use]
    pub fn min_insync_replicas(settings: &Settings, set: &Overrides) -> i32 {
        Values { settings, set }.i32(setting!(Topic, "min.insync.replicas"))
    }

    /// Like `effective`, for this config only.
    #[must_use]
    pub fn unclean_leader_election(settings: &Settings, set: &Overrides) -> bool {
        Values { settings, set }.get(setting!(Topic, "unclean.leader.election.enable"))
    }
}

impl Settings {
    /// A setting of the topic with the overrides `set`. It needs no field in `TopicConfig`.
    #[must_use]
    pub fn of_topic<T: Type>(&self, set: &Overrides, setting: Setting<T, TOPIC>) -> T {
        T::read_owned(self.topic_value(set, setting.name).as_ref())
    }

    fn topic_value(&self, set: &Overrides, name: &str) -> Option<Value> {
        let definition = || find(ResourceKind::Topic, name).expect("`setting!` has found it");
        // An invalid value, stored by another release, counts as unset.
        if let Some(value) = set.get(name).and_then(|text| definition().parse(text).ok()) {
            return Some(value);
        }
        match synonyms(name) {
            [] => definition().parse(definition().default()?).ok(),
            synonyms => synonyms.iter().find_map(|synonym| match self.effective[synonym.index].clone()? {
                Value::Integer(value) => Some(Value::Integer(synonym.convert(value))),
                value => Some(value),
            }),
        }
    }
}

struct Values<'a> {
    settings: &'a Settings,
    set: &'a Overrides,
}

impl Values<'_> {
    fn get<T: Type>(&self, setting: Setting<T, TOPIC>) -> T {
        self.settings.of_topic(self.set, setting)
    }

    fn i32(&self, setting: Setting<i64, TOPIC>) -> i32 {
        i32::try_from(self.get(setting)).expect("it is called only for INT settings")
    }

    fn cleanup_policy(&self) -> CleanupPolicy {
        let policy = self.get(setting!(Topic, "cleanup.policy"));
        let has = |word: &str| policy.iter().any(|known| *known == *word);
        CleanupPolicy { delete: has("delete"), compact: has("compact") }
    }

    fn is_log_append_time(&self) -> bool {
        self.get(setting!(Topic, "message.timestamp.type")).is_some_and(|kind| kind == "LogAppendTime")
    }

    fn segment_bytes(&self) -> i32 {
        let internal = self.get(setting!(Topic, "internal.segment.bytes")).and_then(|bytes| i32::try_from(bytes).ok());
        internal.unwrap_or_else(|| self.i32(setting!(Topic, "segment.bytes")))
    }

    fn compression(&self) -> Compression {
        match self.get(setting!(Topic, "compression.type")).unwrap_or_default().as_str() {
            "uncompressed" => Compression::Uncompressed,
            "gzip" => Compression::Gzip { level: self.i32(setting!(Topic, "compression.gzip.level")) },
            "snappy" => Compression::Snappy,
            "lz4" => Compression::Lz4 { level: self.i32(setting!(Topic, "compression.lz4.level")) },
            "zstd" => Compression::Zstd { level: self.i32(setting!(Topic, "compression.zstd.level")) },
            _ => Compression::Producer,
        }
    }
}
