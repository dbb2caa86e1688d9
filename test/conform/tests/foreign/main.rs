//! Tests with third-party clients, Apache Kafka and ZooKeeper. They install those, so a plain `cargo test` ignores
//! them.

mod clients;
mod kafka;
mod mixed;
mod restarts;
mod security;
mod security_setup;
mod streams;
mod takeover;
mod tiered;
mod zookeeper;
mod zookeeper_secure;
