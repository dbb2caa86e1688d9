//! Share coordinator settings.

use types::with_defaults;

with_defaults! {
    #[derive(Clone, Debug)]
    pub struct Config {
        /// `share.coordinator.snapshot.update.records.per.snapshot`
        pub updates_per_snapshot: u32 = 500,
        /// `share.coordinator.state.topic.prune.interval.ms`
        pub prune_interval_ms: u64 = 300_000,
        /// `share.coordinator.cold.partition.snapshot.interval.ms`
        pub cold_snapshot_interval_ms: u64 = 300_000,
        /// `max.message.bytes` of `__share_group_state`.
        pub message_bytes_max: usize = 1_048_588,
        /// The topic has a retention limit, so even the snapshots of an idle coordinator must be rewritten.
        pub has_retention: bool = false,
    }
}
