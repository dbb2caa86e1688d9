//! Kafka's console clients and performance tests.
//!
//! In the performance tests, `--print-metrics` prints only the client's main counters, times are in UTC, and the
//! producer stops at the first failed record.

pub mod console_consumer;
pub mod console_producer;
pub mod console_share_consumer;
pub mod consumer_perf;
pub mod coordinator_records;
mod formatter;
pub mod line_reader;
pub mod producer_perf;
