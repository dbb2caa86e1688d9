//! A Rust client for Apache Kafka and Vltava, async or [`blocking`].
//!
//! [`Producer`] sends records, [`Consumer`] reads them, [`ShareConsumer`] processes them as a queue, and [`Client`]
//! administers the cluster. All are configured with Kafka's option names through [`ClientConfig`], and [`definitions`]
//! lists the options with their defaults.
//!
//! ```no_run
//! use vltava_client::{Client, ConsumerOptions, ProducerRecord, NewTopic, ProducerOptions};
//!
//! # async fn example() -> Result<(), vltava_client::Error> {
//! let client = Client::connect("127.0.0.1:9092").await?;
//! client.create_topic(NewTopic { name: "rivers".into(), partitions: Some(3), ..NewTopic::default() }).await?;
//!
//! let producer = client.producer(ProducerOptions::default());
//! let message = ProducerRecord { topic: "rivers".into(), value: Some("Vltava".into()), ..ProducerRecord::default() };
//! let stored = producer.send(message).await?.await?;
//! producer.close().await;
//!
//! let consumer = client.consumer(ConsumerOptions::default());
//! consumer.assign([(("rivers".into(), stored.partition), stored.offset)]).await?;
//! for (partition, record) in consumer.poll(std::time::Duration::from_secs(1)).await?.iter() {
//!     println!("{partition:?} {record:?}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Each producer and consumer has an I/O thread, and admin clients share one. Heartbeats and retries therefore continue
//! while the application blocks, and the futures work on any executor. Dropping a client closes its connections once
//! pending work finishes, or after 30 seconds.
//!
//! This crate provides the I/O. The protocol is implemented by the deterministic state machines in
//! `vltava-client-engine`.

/// Compiles the README's example.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod admin;
pub mod blocking;
mod clock;
mod connection;
mod connector;
mod consumer;
mod driver;
mod error;
#[cfg(feature = "oauth")]
#[doc(hidden)]
pub mod http;
mod io_thread;
mod options;
mod panics;
mod partitioners;
mod producer;
#[cfg(feature = "schema-registry")]
pub mod schema_registry;
mod security;
pub mod serial;
mod share_consumer;
mod telemetry;
#[doc(hidden)]
pub mod text;

pub use admin::*;
pub use bytes::Bytes;
pub use client::BrokerStats;
pub use client::admin::{
    Acl, AclFilter, AclOperation, AclPattern, AclPermission, AclResource, ActiveProducer, ApiError, ClusterDescription,
    ConfigChange, ConfigEntry, ConfigResource, ConfigSource, EligibleLeaderReplicas, Feature, FeatureChange, Features,
    Group, GroupMember, ListedGroup, ListedTransaction, LogDir, NewTopic, OffsetSpec, Overview, PartitionResults,
    PatternFilter, Quorum, QuorumReplica, Reassignment, RegisteredBroker, ReplicaSize, TransactionState, VoterListener,
};
#[doc(hidden)]
pub use client::admin::{AdminRequest, NodeVersions, Request, Response};
pub use client::admin::{AlterMaintenance, MaintenanceDecision, NodeCondition};
pub use client::admin::{ClusterPlan, ElectionPlan, HealthIssue, PlannedMove, ScrubState, StopReason};
#[doc(hidden)]
pub use client::admin::{DeleteTransactionalIds, FoundTransactionalIds, IdDeletion};
pub use client::admin::{GroupDescription, GroupType, MemberDescription, ShareOffset, Subtopology, Tasks, Topology};
pub use client::admin::{NodeDiagnostics, RackBytes, Usage, UsageCounts, UsageDimension, UsageKey, UsageRow};
pub use client::{
    AcknowledgeType, AcknowledgementMode, AcquireMode, ShareConsumerMetrics, ShareConsumerOptions, ShareRecord,
};
pub use client::{
    Acks, Assignment, Assignor, AutoOffsetReset, Broker, Codec, ConsumedRecord, ConsumerMetrics, ConsumerOptions,
    ErrorCode, ErrorGroup, GroupMetadata, GroupOptions, GroupProtocol, LeaderEpoch, Member, Members, NodeId, Offset,
    OffsetAndMetadata, Options, Partition, PartitionAssignor, PartitionIndex, PartitionRecords, Partitioner,
    Partitioning, ProducerMetrics, ProducerOptions, ProducerRecord, Text, Timestamp, TimestampType, Topic, TopicId,
    TopicPartition, TransactionError, Uuid, partition_of_key,
};
#[doc(hidden)]
pub use client::{Discovery, Target, host_and_port, is_loopback, is_wildcard};
#[doc(hidden)]
pub use connection::Cause;
pub use consumer::{Consumer, ConsumerRecords, PartitionStream, RebalanceFuture, RebalanceListener, RecordStream};
pub use consumer::{ExactlyOnceProcessor, FailedRecord, FailureAction, ProcessError, ProcessOptions};
pub use consumer::{Rebalance, RebalanceFn};
pub use error::Error;
pub use options::{
    ADMIN, AdminConfig, CONSUMER, ClientConfig, ConsumerConfig, Definition, PRODUCER, ProducerConfig, SHARE_CONSUMER,
    ShareConsumerConfig, definitions, read_properties, register_partitioner,
};
pub use partitioners::LibrdkafkaPartitioner;
pub use producer::{DeliveryError, DeliveryFuture, Producer, RecordMetadata, TrySendError};
pub use security::{Token, TokenSupplier};
pub use share_consumer::{AcknowledgementResult, CommitResults, ShareConsumer};
#[cfg(feature = "opentelemetry")]
pub use telemetry::{propagation::trace_context, spans::start_process_span};

/// Key and trust stores, shared with Vltava's broker. Not part of this crate's stable API.
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod stores {
    pub use crate::security::Secret;
    pub use crate::security::certificate::Certificate;
    pub use crate::security::jaas::Jaas;
    pub use crate::security::key_store::Identity;
    pub use crate::security::ssl_options::{Kind, Options, Store, versions};
    pub use crate::security::tls::explain;
    pub use crate::security::trust::{Stamp, Trust, suites};
}

/// Unparsed record batches, for Vltava's CLI and schema registry. Not part of this crate's stable API.
#[doc(hidden)]
pub mod batches {
    pub use client::admin::{DescribeProducers, DescribeTopics, FetchBatches, ListOffsets, ProduceBatch, Visibility};
    pub use client::record::{Batches, EndTransaction, HEADER_BYTES, Header, Invalid, crc_matches, records};
    pub use client::record::{Builder, Template};
    pub use client::{ProducerEpoch, ProducerId, Sequence};
}

/// Requests for `Client::call_admin`, which can send them to a chosen broker. Not part of this crate's stable API.
#[doc(hidden)]
pub mod requests {
    pub use client::Admin;
    pub use client::admin::DescribeAcls;
}

/// The commit metadata of `Consumer::process`, for the fuzzer. Not part of this crate's stable API.
#[doc(hidden)]
pub mod commit_metadata {
    pub use crate::consumer::process::finished::{Commit, Finished};
}

/// Kerberos, shared with Vltava's broker. Not part of this crate's stable API.
#[doc(hidden)]
pub mod kerberos {
    pub use crate::security::kerberos::{
        Initiator, LOGIN_MODULE, LoginOptions, Renewal, ServiceKey, default_realm, qualified,
    };
}

/// Configuration sources shared with Vltava's broker and CLI. Not part of this crate's stable API.
#[doc(hidden)]
pub mod sources {
    pub use crate::options::misspelling_of;
    pub use crate::options::properties::{
        Property, is_setting_name, parse_options, parse_properties, read_properties_text,
    };
    pub use crate::options::providers::{Providers, ResolveError, environment, resolve_all};
    pub use crate::security::jaas::{JaasFile, Section, SystemProperties};
    pub use crate::security::login_handlers::selects_msk_iam;
}
