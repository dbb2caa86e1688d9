//! The broker as a set of non-blocking shards, which turn requests into responses and effects.
//!
//! Implements Kafka's API on top of the other `pure/` crates. It has no access to sockets, threads, files or the clock:
//! inputs arrive through `Shard::handle` and effects leave through its `Outbox`. `shell/server` and the simulator drive
//! it.

#[macro_use(setting)]
extern crate metadata;

mod api;
mod backup;
mod balancer;
mod boot;
mod checkpoints;
mod clock_check;
mod conditions;
mod context;
mod coordinators;
pub mod founding;
mod health;
pub mod in_memory;
mod interface;
mod jobs;
mod log_dir;
mod membership;
mod metadata_repair;
mod probe;
mod raft;
mod recovery;
mod replicas;
mod replication;
mod requests;
pub mod restore;
mod shard;
mod shard_map;
mod share;
pub mod takeover;

/// Types and crates that appear in the shard interface, for callers that depend only on this crate.
pub use wire::ApiKey;
pub use {log, quorum, remote, sasl, types, zookeeper_log};

pub use boot::{
    BootError, Booted, Start, between_brokers, boot, configured_budget_bytes, controller_listener, copied_metadata,
    describe_startup, embedded_budget, is_new, metadata_in_zookeeper, origin, stored_metadata, stored_settings,
};
pub use interface::audit::{AuditAction, AuditEvent, Details as AuditDetails, Field as AuditField, LOG as AUDIT_LOG};
pub use interface::diagnostics::Diagnostics;
pub use interface::job::{Job, JobClass, JobDone, JobTarget};
pub use interface::loggers::{LogLevel, Loggers};
pub use interface::metrics::{
    ApiMetrics, BrokerState, CLIENT_METRIC_PREFIX, ClientMetrics, ClientSeries, ClusterMetrics, DirectoryMetrics,
    FetcherMetrics, GroupMetrics, HealthIssue, LATENCY_BUCKETS, LatencyHistogram, LeaderMetrics, ListenerMetrics,
    MetadataLogMetrics, MetricsSnapshot, PHASES, PartitionMetrics, RaftChannelMetrics, RemoteMetrics, RepairMetrics,
    ShareCounters, ShareMetrics, SharePartitionMetrics, SharePosition, TopicMetrics, TransactionMetrics,
    bucket_bound_us,
};
pub use interface::node::Listener;
pub use interface::operation::{CallId, ControllerOp, Outcome, PartitionOp, ReplicaSize, ShardOp};
pub use interface::rack_traffic::{Flow, Locality, RackBytes};
pub use interface::rpc::Address;
pub use interface::schemas;
pub use interface::security::{
    AccessState, ConnectionSecurity, ListenerPolicy, ListenerSecurity, ListenerValidator, NodeCredentials,
    PeerListener, Security,
};
pub use interface::{
    ActiveController, ConnId, Frame, Input, Level, LinkId, LogFields, Message, Outbox, Output, Part, TICK_US, Ticket,
};
pub use log_dir::{CheckpointRow, MetaProperties, Missing, stored_damaged_replicas, stored_topic_ids};
pub use metadata::acl;
pub use metadata::condition::MAINTENANCE_WAIT;
pub use metadata::config;
pub use metadata::config::{Setting, Settings};
pub use metadata::{Image, names, remote_storage, setting, upgrade, zookeeper};
pub use metadata_repair::MetadataRepair;
pub use probe::{
    MemberRequest, api_versions_request, cluster_id_request, empty_node_client_id, read_cluster_id, read_empty_node,
    read_member_request, refuse_outdated_controller,
};
pub use recovery::{PartitionFate, Recovery};
pub use requests::client_metrics::{CLIENT_LABELS, decode as decode_client_metrics};
pub use shard::Shard;
pub use shard::inbox::Inbox;
pub use takeover::{
    Found, LastUser, begin_from, begin_in_zookeeper, catch_up, empty_journals, give_back, has_metadata, inspect,
    inspect_with, read_zookeeper,
};
