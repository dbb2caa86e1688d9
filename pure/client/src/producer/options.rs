//! Typed producer options and their defaults.

use super::Partitioning;
use crate::cluster::Options;
use record::Codec;
use types::{Text, with_defaults};

/// `acks`: the acknowledgement that a record requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: none. Records can be lost without an error.
    None,
    /// `acks=1`: the leader has appended the record.
    Leader,
    /// `acks=all`: all in-sync replicas have the record.
    All,
}

with_defaults! {
    /// Typed producer options.
    #[derive(Clone, Debug)]
    pub struct ProducerOptions {
        /// Connection and metadata options.
        pub cluster: Options = Options::default(),
        /// `acks`
        pub acks: Acks = Acks::All,
        /// `enable.idempotence`, which requires [`Acks::All`].
        pub idempotent: bool = true,
        /// `linger.ms`
        pub linger_ms: u64 = 5,
        /// `batch.size`
        pub batch_bytes: usize = 16_384,
        /// The most records of a batch: librdkafka's `batch.num.messages`.
        pub batch_records_max: i32 = i32::MAX,
        /// `max.request.size`
        pub request_bytes_max: usize = 1 << 20,
        /// `buffer.memory`
        pub buffer_bytes: usize = 32 << 20,
        /// The most undelivered records: librdkafka's `queue.buffering.max.messages`.
        pub buffer_records_max: usize = usize::MAX,
        /// How long a leader waits for its replicas, if that is not `request.timeout.ms`.
        pub ack_timeout_ms: Option<u64> = None,
        /// `delivery.timeout.ms`
        pub delivery_timeout_ms: u64 = 120_000,
        /// `max.block.ms`, which the driver enforces.
        pub block_ms_max: u64 = 60_000,
        /// How long dropping the last handle, or the exit of the process, waits for undelivered records. The default
        /// outlasts a leader failover, and ends within the 30 seconds that Kubernetes gives a pod to stop. With 0,
        /// neither waits nor reports, which suits a caller that checks every acknowledgement itself.
        pub drop_timeout_ms: u64 = 20_000,
        /// How long after a topic's first use its records wait for it to exist, if that is not until they time out:
        /// librdkafka's `topic.metadata.propagation.max.ms`.
        pub missing_topic_ms_max: Option<u64> = None,
        /// How long records without a key go to one partition, if that is not for about a batch: librdkafka's
        /// `sticky.partitioning.linger.ms`.
        pub sticky_linger_ms: Option<u64> = None,
        /// `partitioner.class`
        pub partitioning: Partitioning = Partitioning::Default,
        /// `partitioner.ignore.keys`
        pub ignores_keys: bool = false,
        /// `partitioner.adaptive.partitioning.enable`
        pub is_adaptive: bool = true,
        /// `partitioner.availability.timeout.ms`
        pub availability_timeout_ms: u64 = 0,
        /// `metadata.max.idle.ms`
        pub metadata_idle_ms_max: u64 = 300_000,
        /// `max.in.flight.requests.per.connection`
        pub in_flight_max: usize = 5,
        /// `compression.type` and its level.
        pub codec: (Codec, i32) = (Codec::None, 0),
        /// `transactional.id`, which requires idempotence and [`Acks::All`].
        pub transactional_id: Option<Text> = None,
        /// `transaction.timeout.ms`
        pub transaction_timeout_ms: u64 = 60_000,
    }
}
