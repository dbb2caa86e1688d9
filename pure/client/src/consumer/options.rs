//! Typed consumer and group options and their defaults.

use super::{Assignor, AutoOffsetReset};
use crate::cluster::Options;
use types::{Text, with_defaults};

with_defaults! {
    /// Typed consumer options.
    #[derive(Clone, Debug)]
    pub struct ConsumerOptions {
        /// Connection and metadata options. Unlike in a parsed configuration, topic auto-creation is off by default.
        pub cluster: Options = Options { allow_auto_create_topics: false, ..Options::default() },
        /// Group options, which subscriptions and commits require.
        pub group: Option<GroupOptions> = None,
        /// Whether `isolation.level` is `read_committed`.
        pub read_committed: bool = true,
        /// `auto.offset.reset`
        pub reset: AutoOffsetReset = AutoOffsetReset::Nearest,
        /// `fetch.min.bytes`
        pub fetch_min_bytes: i32 = 1,
        /// `fetch.max.wait.ms`
        pub fetch_wait_ms: i32 = 500,
        /// `fetch.max.bytes`. Fetching also pauses while this much is buffered.
        pub fetch_bytes_max: i32 = 50 << 20,
        /// `max.partition.fetch.bytes`. Also limits prefetching for each partition.
        pub partition_bytes_max: i32 = 1 << 20,
        /// The wait after a partition's fetch has failed, instead of `retry.backoff.ms`: librdkafka's
        /// `fetch.error.backoff.ms`.
        pub fetch_error_backoff_ms: Option<u64> = None,
        /// `max.poll.records`
        pub poll_records_max: usize = 500,
        /// `check.crcs`
        pub check_crcs: bool = true,
        /// `client.rack`, or empty for no rack.
        pub rack: Text = Text::default(),
        /// `exclude.internal.topics`
        pub exclude_internal_topics: bool = true,
        /// Whether to use incremental fetch sessions (KIP-227) if the broker supports them.
        pub sessions: bool = true,
    }
}

/// `group.protocol`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// All members rejoin for each rebalance, and the group leader assigns partitions.
    #[default]
    Classic,
    /// The coordinator assigns partitions incrementally (KIP-848). Its settings replace `session_timeout_ms`,
    /// `heartbeat_ms` and `assignors`.
    Consumer,
}

with_defaults! {
    /// Typed consumer group options.
    #[derive(Clone, Debug)]
    pub struct GroupOptions {
        /// `group.protocol`
        pub protocol: GroupProtocol = GroupProtocol::Classic,
        /// `group.remote.assignor`, or `None` for the coordinator's default.
        pub remote_assignor: Option<Text> = None,
        /// `group.id`
        pub id: Text = Text::default(),
        /// `group.instance.id`
        pub instance_id: Option<Text> = None,
        /// `session.timeout.ms`
        pub session_timeout_ms: u64 = 45_000,
        /// `max.poll.interval.ms`, which is also the rebalance timeout.
        pub poll_interval_max_ms: u64 = 300_000,
        /// `heartbeat.interval.ms`
        pub heartbeat_ms: u64 = 3000,
        /// `partition.assignment.strategy`, in order of preference. Rebalances are cooperative only if every entry is.
        pub assignors: Vec<Assignor> = vec![Assignor::Range, Assignor::CooperativeSticky],
        /// `auto.commit.interval.ms`, or `None` for `enable.auto.commit=false`.
        pub auto_commit_ms: Option<u64> = Some(5000),
    }
}
