//! Typed share consumer options and their defaults.

use crate::cluster::Options;
use types::{Text, with_defaults};

with_defaults! {
    /// Typed share consumer options.
    #[derive(Clone, Debug)]
    pub struct ShareConsumerOptions {
        /// Connection and metadata options. Unlike in a parsed configuration, topic auto-creation is off by default.
        pub cluster: Options = Options { allow_auto_create_topics: false, ..Options::default() },
        /// `group.id`, which is required.
        pub group_id: Text = Text::default(),
        /// `share.acknowledgement.mode`
        pub acknowledgement_mode: AcknowledgementMode = AcknowledgementMode::Implicit,
        /// `share.acquire.mode`
        pub acquire_mode: AcquireMode = AcquireMode::BatchOptimized,
        /// `max.poll.records`
        pub poll_records_max: usize = 500,
        /// `max.poll.interval.ms`
        pub poll_interval_max_ms: u64 = 300_000,
        /// `fetch.min.bytes`
        pub fetch_min_bytes: i32 = 1,
        /// `fetch.max.wait.ms`
        pub fetch_wait_ms: i32 = 500,
        /// `fetch.max.bytes`
        pub fetch_bytes_max: i32 = 50 << 20,
        /// `check.crcs`
        pub check_crcs: bool = true,
        /// `client.rack`, or empty for no rack.
        pub rack: Text = Text::default(),
    }
}

/// `share.acknowledgement.mode`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AcknowledgementMode {
    /// The next poll or commit accepts all records of the previous poll.
    #[default]
    Implicit,
    /// The application acknowledges every record before it polls again.
    Explicit,
}

/// `share.acquire.mode` (KIP-1206)
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AcquireMode {
    /// Brokers acquire whole batches, which can exceed `max.poll.records`. All brokers are fetched from in parallel.
    #[default]
    BatchOptimized,
    /// No more records are acquired than one poll returns. Brokers are fetched from in turn.
    RecordLimit,
}
