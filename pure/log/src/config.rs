//! The typed topic configuration that a log enforces; `metadata` defines the names and parses the values. An infinite
//! duration is `u64::MAX`, and an absent limit is `None`.

use record::{Codec, Rules, TimestampType};
use types::Timestamp;

/// `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanup {
    pub delete: bool,
    pub compact: bool,
}

/// What a topic keeps in remote storage, if the broker has any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteConfig {
    /// `remote.storage.enable`: local segments are deleted once they are uploaded and past local retention.
    pub is_tiered: bool,
    /// New records are uploaded, for tiering or as a backup.
    pub uploads: bool,
    /// The topic is not tiered, and `remote.log.delete.on.disable` gives up the records that are only remote.
    pub drops_remote_records: bool,
    /// `local.retention.ms`; `None` is no limit.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`; `None` is no limit.
    pub local_retention_bytes: Option<u64>,
}

types::with_defaults! {
    /// The configuration of one partition's log. Shared by all partitions of a topic. The defaults are Kafka's.
    #[derive(Clone, Debug, PartialEq)]
    pub struct Config {
        /// `segment.bytes`, at most `i32::MAX`.
        pub segment_bytes: u32 = 1 << 30,
        /// `segment.ms`.
        pub segment_ms: u64 = 604_800_000,
        /// `segment.jitter.ms`.
        pub segment_jitter_ms: u64 = 0,
        /// `segment.index.bytes`.
        pub segment_index_bytes: u32 = 10_485_760,
        /// `index.interval.bytes`.
        pub index_interval_bytes: u32 = 4096,
        /// `retention.ms`; `None` is no limit.
        pub retention_ms: Option<u64> = Some(604_800_000),
        /// `retention.bytes`; `None` is no limit.
        pub retention_bytes: Option<u64> = None,
        /// `file.delete.delay.ms`.
        pub file_delete_delay_ms: u64 = 60_000,
        /// `flush.messages`; 1 makes every append wait for a sync before it is committed. `None` if it is not set: commits then wait
        /// for one durable copy, and all appends become durable within about a second.
        pub flush_messages: Option<u64> = Some(u64::MAX),
        /// `flush.ms`.
        pub flush_ms: u64 = u64::MAX,
        /// `min.insync.replicas`. Unused by the log itself, but carried with the rest of the topic configuration.
        pub min_insync_replicas: u32 = 1,
        /// `preallocate`.
        pub preallocate: bool = false,
        /// `cleanup.policy`.
        pub cleanup: Cleanup = Cleanup { delete: true, compact: false },
        /// `min.cleanable.dirty.ratio`.
        pub min_cleanable_dirty_ratio: f64 = 0.5,
        /// `min.compaction.lag.ms`.
        pub min_compaction_lag_ms: u64 = 0,
        /// `max.compaction.lag.ms`.
        pub max_compaction_lag_ms: u64 = u64::MAX,
        /// `delete.retention.ms`: how long a tombstone is retained after the record that it deletes is removed.
        pub delete_retention_ms: u64 = 86_400_000,
        /// `max.message.bytes`.
        pub max_message_bytes: u32 = 1_048_588,
        /// `max.decompressed.message.bytes`; `None` for no limit.
        pub max_decompressed_message_bytes: Option<u32> = None,
        /// `compression.type` with its level; `None` is `producer`.
        pub compression: Option<(Codec, i32)> = None,
        /// `message.timestamp.type`.
        pub timestamp_type: TimestampType = TimestampType::CreateTime,
        /// `message.timestamp.before.max.ms`.
        pub timestamp_before_max_ms: u64 = u64::MAX,
        /// `message.timestamp.after.max.ms`.
        pub timestamp_after_max_ms: u64 = 3_600_000,
        /// `producer.id.expiration.ms`, of the broker.
        pub producer_id_expiration_ms: u64 = 86_400_000,
        /// The interval between checks for expired producers.
        pub producer_id_expiration_check_interval_ms: u64 = 600_000,
        /// How far the wall clock may be ahead. Everything expires that much later.
        pub clock_uncertainty_ms: u64 = 0,
        /// `log.cleaner.enable`, of the broker.
        pub cleaner_enable: bool = true,
        /// `log.cleaner.dedupe.buffer.size`, of the broker: limits the key map of a compaction that is given no other limit.
        pub cleaner_dedupe_buffer_bytes: u64 = 134_217_728,
        pub remote: RemoteConfig = RemoteConfig::default(),
    }
}

/// Builds a [`Config`] from a topic's settings. `$read!("NAME")` is the value of one, and `$others` are the fields that
/// depend on several settings or on the broker.
///
/// This crate cannot depend on `metadata`, which defines the settings. The macro expands in the broker, where the compiler
/// checks each name and type.
#[doc(hidden)]
#[macro_export]
macro_rules! config_from_settings {
    ($read:ident, { $($others:tt)* }) => {{
        /// The default and maximum of `max.decompressed.message.bytes`.
        const UNLIMITED_RECORD_BYTES: u32 = 2_147_483_639;
        let ms = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
        let never = |value: i64| if value == i64::MAX { u64::MAX } else { ms(value) };
        let bound = |value: i64| u64::try_from(value).ok();
        let bytes = |value: i64| u32::try_from(value).unwrap_or(0);
        $crate::Config {
            segment_ms: never($read!("segment.ms")),
            segment_jitter_ms: ms($read!("segment.jitter.ms")),
            segment_index_bytes: bytes($read!("segment.index.bytes")),
            index_interval_bytes: bytes($read!("index.interval.bytes")),
            retention_ms: bound($read!("retention.ms")),
            retention_bytes: bound($read!("retention.bytes")),
            file_delete_delay_ms: ms($read!("file.delete.delay.ms")),
            flush_ms: never($read!("flush.ms")),
            min_insync_replicas: u32::try_from($read!("min.insync.replicas")).unwrap_or(1),
            preallocate: $read!("preallocate"),
            min_cleanable_dirty_ratio: $read!("min.cleanable.dirty.ratio"),
            min_compaction_lag_ms: ms($read!("min.compaction.lag.ms")),
            max_compaction_lag_ms: never($read!("max.compaction.lag.ms")),
            delete_retention_ms: ms($read!("delete.retention.ms")),
            max_message_bytes: bytes($read!("max.message.bytes")),
            max_decompressed_message_bytes: Some(bytes($read!("max.decompressed.message.bytes")))
                .filter(|bytes| *bytes < UNLIMITED_RECORD_BYTES),
            timestamp_before_max_ms: never($read!("message.timestamp.before.max.ms")),
            timestamp_after_max_ms: never($read!("message.timestamp.after.max.ms")),
            $($others)*
        }
    }};
}

/// The source of the batches, which determines how they are validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer: sequences and epochs are checked.
    Client,
    /// A group or transaction coordinator: its batches have no sequences, and its markers end transactions.
    Coordinator,
    /// The metadata log.
    Controller,
}

impl Config {
    /// What a batch must satisfy to be appended. Only those of producers are held to the topic's settings.
    #[must_use]
    pub fn rules(&self, origin: Origin, now: Timestamp) -> Rules {
        match origin {
            Origin::Controller | Origin::Coordinator => Rules { now, ..Rules::default() },
            Origin::Client => Rules {
                client: true,
                max_message_bytes: self.max_message_bytes as usize,
                max_decompressed_bytes: self.max_decompressed_message_bytes.map(|bytes| bytes as usize),
                timestamp_type: self.timestamp_type,
                before_max_ms: i64::try_from(self.timestamp_before_max_ms).unwrap_or(i64::MAX),
                after_max_ms: i64::try_from(self.timestamp_after_max_ms).unwrap_or(i64::MAX),
                compacted: self.cleanup.compact,
                target_codec: self.compression,
                now,
            },
        }
    }

    /// The time by which records and producers expire: the earliest that the true time can be.
    #[must_use]
    pub fn expiry_time(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub_unsigned(self.clock_uncertainty_ms))
    }
}
