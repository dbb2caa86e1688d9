//! The broker: connections' requests in, answers and effects out, on shards that never wait.
//!
//! Owns what Kafka's API means over the rooms below it. Must never know a socket, a thread, a path or the time of day:
//! everything comes in through `Shard::handle` and goes out through its `Outbox`. Called by `shell/server` and by the
//! simulator.

mod api;
mod boot;
mod coordinators;
mod following;
mod here;
#[cfg(all(feature = "in-memory", not(test)))]
pub mod in_memory;
mod membership;
mod probe;
mod raft;
mod recovery;
mod replicas;
mod requests;
mod seam;
mod shard;
pub mod takeover;

/// The rooms whose types the seam speaks, for those who stand on the broker alone.
pub use wire::ApiKey;
pub use {keeper, log, login, quorum, types};

pub use boot::{BootError, Booted, Start, between_brokers, boot, controller_listener, is_new, stored_settings};
pub use metadata::acl;
pub use metadata::config;
pub use metadata::config::Settings;
pub use metadata::zookeeper;
pub use probe::{ask_api_versions, ask_cluster_id, read_cluster_id, refuse_kafka_voter};
pub use recovery::{PartitionFate, Recovery};
pub use replicas::Missing;
pub use seam::audit::{Audited, Deed, Details as AuditDetails, Field as AuditField, LOG as AUDIT_LOG};
pub use seam::job::{Job, JobDone};
pub use seam::loggers::{LogLevel, Loggers};
pub use seam::node::Listener;
pub use seam::observe::{
    Ailment, ClusterFigures, DirectoryFigures, GroupFigures, KeyFigures, LATENCY_BUCKETS, LedFigures, Observation,
    PHASES, PartitionFigures, Times, TrafficFigures, TransactionFigures, bucket_bound_us,
};
pub use seam::question::Address;
pub use seam::security::{Badge, Entrance, Gate, ListenerPolicy, ListenerValidator, Security, Side};
pub use seam::swap::Swap;
pub use seam::work::{CallId, CheckpointRow, ControllerWork, Outcome, PartitionOp, ReplicaSize, Work};
pub use seam::{About, ConnId, Frame, Input, Level, LinkId, Message, Office, Outbox, Output, Part, Ticket};
pub use shard::Shard;
pub use takeover::{
    Found, LastUser, begin_from, begin_in_zookeeper, catch_up, give_back, has_metadata, inspect, inspect_with,
    read_zookeeper,
};
