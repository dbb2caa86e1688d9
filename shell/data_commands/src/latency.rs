//! The latency histogram of the producer performance tests.

use std::time::Duration;

/// A histogram of microseconds, with 32 buckets for each power of two.
#[derive(Debug, Default)]
pub struct Latencies {
    counts: std::collections::BTreeMap<u64, u64>,
    pub count: u64,
    sum: Duration,
    pub max: Duration,
}

impl Latencies {
    pub fn record(&mut self, taken: Duration) {
        let micros = u64::try_from(taken.as_micros()).unwrap_or(u64::MAX);
        let shift = (u64::BITS - micros.leading_zeros()).saturating_sub(6);
        *self.counts.entry(micros >> shift << shift).or_default() += 1;
        self.count += 1;
        self.sum += taken;
        self.max = self.max.max(taken);
    }

    pub fn average_ms(&self) -> f64 {
        self.sum.as_secs_f64() * 1e3 / (self.count.max(1) as f64)
    }

    /// The quantile, in milliseconds.
    pub fn at(&self, share: f64) -> f64 {
        let mut left = share * self.count as f64;
        let reached = self.counts.iter().find(|(_, count)| {
            left -= **count as f64;
            left <= 0.0
        });
        reached.map_or(0.0, |(micros, _)| *micros as f64 / 1e3)
    }
}
