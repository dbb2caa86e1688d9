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
mod metadata;
mod producer;
mod protocol;

pub use admin::Admin;
pub use cluster::{Call, Cluster, Failure, Options, Target};
pub use consumer::share::{
    AcknowledgeError, AcknowledgeType, Acknowledged, AcknowledgementMode, AcquireMode, ShareConsumer,
    ShareConsumerMetrics, ShareConsumerOptions, ShareEvent, ShareRecord, UsageError,
};
pub use consumer::{
    Assignment, Assignor, CommitError, Consumed, ConsumedRecord, Consumer, ConsumerEvent, ConsumerMetrics,
    ConsumerOptions, GroupMetadata, GroupOptions, GroupProtocol, Member, Members, OffsetAndMetadata, PartitionAssignor,
    Position, Reset, TopicPartition,
};
pub use discovery::Discovery;
pub use metadata::{Broker, Partition, Topic};
pub use producer::{
    Acks, Delivery, Ending, EnqueueError, Enqueued, ErrorGroup, Partitioner, Partitioning, Producer, ProducerMetrics,
    ProducerOptions, ProducerRecord, RecordLocation, SendError, TransactionError, partition_of_key,
};
#[doc(hidden)]
pub use record;
pub use record::{Codec, TimestampType};
pub use sasl::{Credentials, SaslMechanism, gssapi};

pub use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, PartitionIndex, Text, Timestamp, TopicId, Uuid};

// Released names of the types above.
pub use {EnqueueError as NotTaken, Enqueued as Taken, RecordLocation as Place, TopicPartition as Spot};

use bytes::{Bytes, BytesMut};

/// Identifies one of an engine's connections. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// An input from the driver to an engine.
#[derive(Debug)]
pub enum Event<'a> {
    Connected(LinkId),
    /// All bytes of the connection that have come and were not taken yet, cut anywhere. What is whole is taken off the
    /// front without a copy; where the rest of it is longer than the buffer, room for that is reserved.
    Received(LinkId, &'a mut BytesMut),
    /// Who this client is, as `Transmit::Identify` asked.
    Identified(LinkId, Credentials),
    /// The connection is gone, or never came about.
    Closed(LinkId),
    /// The connection is gone because one end does not accept the other: to try again changes nothing.
    Denied(LinkId),
    /// The time that `next_wake` named has come.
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
    /// The next bytes, a part of a request or all of it.
    Send {
        link: LinkId,
        bytes: Bytes,
    },
    /// Credentials are wanted: answered by `Identified`, `Closed` or `Denied`.
    Identify {
        link: LinkId,
    },
    Close {
        link: LinkId,
        /// Why, where it is more than that nobody needs it.
        why: Option<String>,
        /// The broker does not let this client in.
        is_denied: bool,
    },
}
