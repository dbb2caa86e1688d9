//! Kafka's MBeans under the names that the Prometheus JMX exporter gives them, for existing dashboards.
//!
//! The names depend on the exporter's rules. Where Strimzi's and Confluent's rules differ, both names are exported.

pub mod controller;
pub mod groups;
pub mod network;
pub mod raft;
pub mod replicas;
pub mod requests;
pub mod topics;
pub mod zookeeper;

use super::definition::seconds;
use broker::{LatencyHistogram, bucket_bound_us};

const QUANTILES: [(f64, &str); 6] =
    [(0.5, "0.50"), (0.75, "0.75"), (0.95, "0.95"), (0.98, "0.98"), (0.99, "0.99"), (0.999, "0.999")];

/// The label of each quantile, and its value in milliseconds.
fn quantiles_ms(times: &LatencyHistogram) -> [(&'static str, f64); QUANTILES.len()] {
    QUANTILES.map(|(share, label)| (label, quantile_seconds(times, share) * 1e3))
}

/// Interpolates within the bucket that holds the quantile. The last bucket yields its lower bound.
fn quantile_seconds(times: &LatencyHistogram, share: f64) -> f64 {
    let mut left = share * times.buckets.iter().sum::<u64>() as f64;
    let mut lower = 0.0;
    for (bucket, count) in times.buckets.iter().map(|count| *count as f64).enumerate() {
        let upper = bucket_bound_us(bucket).map_or(lower, seconds);
        if count > 0.0 && left <= count {
            return lower + (upper - lower) * left / count;
        }
        (left, lower) = (left - count, upper);
    }
    0.0
}
