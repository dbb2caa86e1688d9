//! Cluster metadata: records, the image built from them, the controller and configuration definitions.
//!
//! Independent of connections, wire messages and files. The broker appends the controller's records to the metadata log
//! and applies committed records to its image.

// First, because the other modules use its `setting!`.
#[macro_use]
pub mod config;

pub mod acl;
mod api_error;
pub mod backup_history;
pub mod balancer;
pub mod capability;
mod cluster_state;
pub mod condition;
pub mod controller;
pub mod cordon;
pub mod dead_letters;
mod decoding;
pub mod default_replication;
pub mod deletion_protection;
mod delta;
pub mod feature_support;
pub mod footprint;
mod generated;
mod group_protocol;
pub mod health;
mod image;
mod metadata_version;
pub mod mirror;
mod mixed_cluster;
pub mod names;
mod placement;
pub mod quotas;
pub mod racks;
mod record_version;
mod registry_topic;
pub mod remote_storage;
pub mod schema_validation;
mod snapshot;
pub mod stop_check;
pub mod telemetry;
pub mod upgrade;
pub mod users;
pub mod zookeeper;

pub use api_error::Refused;
pub use decoding::decode_records;
pub use delta::{Delta, TopicChange};
pub use generated::{
    BrokerRegistrationChangeRecord, ConfigRecord, DelegationTokenRecord, FeatureLevelRecord, PartitionChangeRecord,
    PartitionRecord, ProducerIdsRecord, Record, RegisterBrokerRecord, RegisterControllerRecord, RemoveTopicRecord,
    TopicRecord, UserScramCredentialRecord, register_broker_record, register_controller_record,
};
pub use group_protocol::GroupProtocol;
pub use image::{Broker, Endpoint, GIVEN_UP, Image, Inconsistent, LOST, MISSING, Partition, Topic};
pub use metadata_version::MetadataVersion;
pub use mixed_cluster::{KAFKA_CONTROLLER_MARKER, KafkaRelease, is_config_since_kafka_4_4};
pub use record_version::wire_version;
pub use snapshot::config_record;
