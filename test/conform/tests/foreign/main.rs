//! Tests with third-party clients, Apache Kafka and ZooKeeper. A plain `cargo test` ignores those that
//! need such software.

mod avro;
mod bucket;
mod clients;
mod kafka;
mod mixed;
mod monitoring;
mod partitioners;
mod registry;
mod registry_store;
mod restarts;
mod sasl;
mod security;
mod security_setup;
mod streams;
mod takeover;
mod tiered;
mod zookeeper;
mod zookeeper_secure;
