//! Deterministic state machines (engines) for a Kafka producer, consumer, share consumer and admin client.
//!
//! They handle versions, metadata, batching, retries, fetching and group membership without sockets, threads or clocks.
//! A driver calls `handle(now, event)`, executes what `poll_transmit` returns, and calls again at `next_wake`. The
//! drivers are `vltava-client` and the simulator.

pub mod admin;
mod cluster;
mod connection;
mod consumer;
mod discovery;
mod error_codes;
mod metadata;
mod producer;
mod protocol;
mod stats;

pub use admin::Admin;
pub use cluster::{Call, Cluster, Failure, Options, Target};
#[doc(hidden)]
pub use connection::is_tls_record;
#[doc(hidden)]
pub use consumer::fetch_session::{FetchSession, FetchTarget};
pub use consumer::share::{
    AcknowledgeError, AcknowledgeType, Acknowledged, AcknowledgementMode, AcquireMode, ShareConsumer,
    ShareConsumerMetrics, ShareConsumerOptions, ShareEvent, ShareRecord, UsageError,
};
pub use consumer::{
    Assignment, Assignor, AutoOffsetReset, CommitError, ConsumedRecord, Consumer, ConsumerEvent, ConsumerMetrics,
    ConsumerNotice, ConsumerOptions, GroupMetadata, GroupOptions, GroupProtocol, Member, Members, OffsetAndMetadata,
    PartitionAssignor, PartitionRecords, Position, TopicPartition,
};
pub use discovery::Discovery;
pub use metadata::{Broker, Partition, Topic};
pub use producer::{
    Acks, BufferUse, Delivery, Ending, EnqueueError, Enqueued, ErrorGroup, Partitioner, Partitioning, Producer,
    ProducerMetrics, ProducerOptions, ProducerRecord, RecordLocation, SendError, TransactionError, partition_of_key,
};
#[doc(hidden)]
pub use record;
pub use record::{Codec, TimestampType};
pub use sasl::{Credentials, SaslMechanism, gssapi};
pub use stats::BrokerStats;
#[doc(hidden)]
pub use types::{ProducerEpoch, ProducerId, Sequence, host_and_port, is_loopback, is_wildcard};

pub use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, PartitionIndex, Text, Timestamp, TopicId, Uuid};

use bytes::{Bytes, BytesMut};

/// Identifies one of an engine's connections. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// An input from the driver to an engine.
#[derive(Debug)]
pub enum Event<'a> {
    Connected(LinkId),
    /// All unconsumed bytes of the connection, split anywhere. Complete frames are taken from the front without
    /// copying, and space is reserved for the rest of an incomplete one.
    Received(LinkId, &'a mut BytesMut),
    /// The credentials that `Transmit::Identify` requested.
    Identified(LinkId, Credentials),
    /// The connection was closed, or could not be established.
    Closed(LinkId),
    /// The connection was closed because one side rejected the other. Retrying will not help.
    Denied(LinkId),
    /// The time that `next_wake` returned has come.
    Wake,
}

/// An I/O action for the driver to perform.
#[derive(Debug)]
pub enum Transmit {
    Connect {
        link: LinkId,
        host: String,
        port: u16,
    },
    /// The next bytes to send: a request or part of one.
    Send {
        link: LinkId,
        bytes: Bytes,
    },
    /// Requests credentials. The driver responds with `Identified`, `Closed` or `Denied`.
    Identify {
        link: LinkId,
    },
    Close {
        link: LinkId,
        /// The cause, if the connection is closed because of an error.
        why: Option<String>,
        /// Authentication failed.
        is_denied: bool,
    },
}
