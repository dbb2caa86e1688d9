//! Differential tests: sends the same seeded requests to Apache Kafka and Vltava, and compares the responses.
//!
//! Depends on the protocol only, never on a broker's implementation.

pub mod batches;
pub mod buckets;
pub mod differences;
pub mod directories;
pub mod peers;
pub mod random;
pub mod run;
pub mod scenarios;
pub mod side;
pub mod tree;
