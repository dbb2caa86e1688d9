//! Group coordinator settings.

use types::with_defaults;

with_defaults! {
    #[derive(Clone, Debug)]
    pub struct Config {
        /// `group.min.session.timeout.ms`
        pub session_timeout_min_ms: i32 = 6_000,
        /// `group.max.session.timeout.ms`
        pub session_timeout_max_ms: i32 = 1_800_000,
        /// `group.initial.rebalance.delay.ms`
        pub initial_rebalance_delay_ms: u64 = 3_000,
        /// `group.max.size`
        pub max_size: usize = usize::MAX,
        /// `offset.metadata.max.bytes`
        pub offset_metadata_bytes_max: usize = 4_096,
        /// `offsets.retention.minutes`, in milliseconds.
        pub offsets_retention_ms: i64 = 10_080 * 60_000,
        /// Whether that is only the default, so that offsets outlive it while there is memory.
        pub keeps_overdue_offsets: bool = false,
        pub offsets_retention_check_interval_ms: u64 = 600_000,
        /// How far the wall clock may be ahead. Everything expires that much later.
        pub clock_uncertainty_ms: u64 = 0,
        /// How long to wait for a member that does not know its id yet.
        pub new_member_join_timeout_ms: u64 = 300_000,
        /// `max.message.bytes` of `__consumer_offsets`: no batch is larger.
        pub message_bytes_max: usize = 1_048_588,
        /// `vltava.group.fast.rebalance.enable`
        pub fast_rebalance: bool = true,
    }
}
