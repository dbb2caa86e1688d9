//! Kafka's names for internal topics, quotas, SCRAM mechanisms and transaction states.

pub use metadata::dead_letters::default_topic as default_dead_letter_topic;
pub use metadata::default_replication::{STATUS as REPLICATION_STATUS, UNREPLICATED};
pub use metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal};

/// Kafka's quota names. The last is for IP addresses, and the others are for users and clients.
pub const QUOTA_LIMITS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

/// Kafka's names of the mechanisms.
pub const SCRAM_MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Kafka's names for the states of a transaction that has begun and not completed.
pub const OPEN_TRANSACTION_STATES: [&str; 3] = ["Ongoing", "PrepareCommit", "PrepareAbort"];

/// The default topic of Vltava's schema registry and of others.
pub const SCHEMAS: &str = "_schemas";
