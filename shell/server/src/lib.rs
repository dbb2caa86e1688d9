//! Runs one node on a real operating system: threads, sockets, TLS, files, configuration and the HTTP endpoint.
//!
//! Kafka's protocol and semantics are in `broker`. This crate does not parse requests or segments.

#[macro_use(setting)]
extern crate broker;

pub mod config;
mod network;
mod observability;
mod offline;
mod platform;
mod remote;
mod runtime;
mod security;
mod storage;
mod zookeeper;

pub use broker::log::checkpoint;
pub use broker::log::journal::FILES as JOURNAL_FILES;
pub use broker::types::{limits, memory};
pub use broker::{
    Found, LastUser, MetaProperties, MetadataRepair, PartitionFate, Recovery, acl, between_brokers,
    stored_damaged_replicas, stored_topic_ids,
};
pub use broker::{schemas, setting};
pub use network::service;
pub use observability::http::NODE_ID_HEADER;
pub use observability::startup_task::StartupTask;
pub use observability::{diagnostics, extension, logging};
pub use offline::inspect;
pub use offline::inspect::{give_back, inspect};
pub use offline::properties::read_meta_properties;
pub use offline::quorum_recovery::{plan_metadata_repair, plan_recovery};
pub use offline::restore;
pub use offline::startup_plan::describe_startup;
pub use runtime::mirroring;
pub use runtime::server::Server;
pub use security::tls::try_certificate;
pub use storage::disk;
