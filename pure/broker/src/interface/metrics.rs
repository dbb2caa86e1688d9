//! A shard's metrics and health issues, as plain values. The shell formats and exports them.

use std::collections::BTreeMap;
use types::{ErrorCode, Instant, Offset, PartitionIndex, Text, Timestamp, TopicId};
use wire::ApiKey;

/// Upper bounds in microseconds of the latency histogram's buckets: powers of two from 16 us to 67 s, then no bound.
pub const LATENCY_BUCKETS: usize = 24;

/// The upper bound of a bucket; `None` for the last.
#[must_use]
pub fn bucket_bound_us(bucket: usize) -> Option<u64> {
    (bucket + 1 < LATENCY_BUCKETS).then(|| 16 << bucket)
}

/// Requests of one API key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiMetrics {
    pub requests: u64,
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// From the request's arrival to its answer's leaving.
    pub total: LatencyHistogram,
    /// The parts of that, in the order of `PHASES`.
    pub phases: [LatencyHistogram; PHASES.len()],
    /// How often its client had used more than its quota.
    pub throttled: u64,
}

/// What happens to a request: it waits until those before it are done, it is carried out (which may be to wait for other
/// nodes, or for records), and its answer waits until those before it have left.
pub const PHASES: [&str; 3] = ["queue", "work", "order"];

/// How long something took.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatencyHistogram {
    pub us_sum: u64,
    /// How often it took so long; see `bucket_bound_us`.
    pub buckets: [u64; LATENCY_BUCKETS],
}

impl LatencyHistogram {
    fn note(&mut self, us: u64) {
        self.us_sum += us;
        self.buckets[(64 - (us >> 4).leading_zeros() as usize).min(LATENCY_BUCKETS - 1)] += 1;
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionMetrics {
    pub topic: Text,
    pub partition: PartitionIndex,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    /// How far readers of committed transactions may read.
    pub last_stable_offset: Offset,
    pub log_end_offset: Offset,
    pub size_bytes: u64,
    pub offline: bool,
    /// What its leader says of the whole partition; nothing where that is another broker.
    pub led: Option<LeaderMetrics>,
    /// Only on the leader of a partition that is uploaded.
    pub remote: Option<RemoteMetrics>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteMetrics {
    pub local_start_offset: Offset,
    /// In the bucket. `None` until the manifest is read.
    pub size_bytes: Option<u64>,
    /// What is not uploaded yet.
    pub lag_records: i64,
    pub lag_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderMetrics {
    pub replicas: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, as far as the partition has so many.
    pub min_in_sync: usize,
}

/// What went through this shard of one topic since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicMetrics {
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryMetrics {
    pub path: Text,
    pub failed: bool,
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// The cluster, as this node knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetrics {
    /// Alive, and registered in all.
    pub brokers: usize,
    pub registered: usize,
    pub topics: usize,
    pub partitions: usize,
    /// Partitions that nobody leads.
    pub leaderless: usize,
    /// This node decides for the cluster.
    pub is_controller: bool,
}

/// A failed health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthIssue {
    /// A stable, machine-readable identifier.
    pub kind: &'static str,
    pub text: String,
    /// True if the broker is not ready; false for a warning.
    pub hinders: bool,
}

impl HealthIssue {
    #[must_use]
    pub fn hinders(kind: &'static str, text: impl Into<String>) -> HealthIssue {
        HealthIssue { kind, text: text.into(), hinders: true }
    }

    #[must_use]
    pub fn note(kind: &'static str, text: impl Into<String>) -> HealthIssue {
        HealthIssue { kind, text: text.into(), hinders: false }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMetrics {
    pub group: Text,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    pub state: &'static str,
    pub members: usize,
    /// What the group has committed; the lag is the partition's high watermark less this.
    pub committed: Vec<(Text, PartitionIndex, Offset)>,
}

/// Of the transactions that this shard coordinates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionMetrics {
    /// Transactional ids.
    pub ids: usize,
    /// Begun, and not completed.
    pub open: usize,
    /// When the oldest of those began.
    pub oldest: Option<Timestamp>,
}

/// The share sessions and share partitions of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareMetrics {
    pub sessions: usize,
    pub records: ShareCounters,
    /// The share partitions that are in memory on their leader.
    pub partitions: Vec<SharePartitionMetrics>,
    /// The share partitions whose coordinator is on this shard.
    pub positions: Vec<SharePosition>,
}

/// Numbers of records since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareCounters {
    pub delivered: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub expired: u64,
    pub dead_letters: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePartitionMetrics {
    pub group: Text,
    pub topic: Text,
    pub partition: PartitionIndex,
    pub acquired: i64,
    /// Records that wait for their dead letters.
    pub archiving: i64,
}

/// The stored progress of a share group in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePosition {
    pub group: Text,
    pub topic: Text,
    pub partition: PartitionIndex,
    pub start_offset: Offset,
    /// Acknowledged and archived records from the start offset on.
    pub complete: i64,
}

/// The metrics of one shard at one point in time.
#[derive(Clone, Debug, Default)]
pub struct MetricsSnapshot {
    pub keys: BTreeMap<ApiKey, ApiMetrics>,
    pub errors: BTreeMap<(ApiKey, ErrorCode), u64>,
    pub connections: usize,
    pub waiting_requests: usize,
    /// On shard 0.
    pub cluster: ClusterMetrics,
    /// Why the broker is not ready for clients, as far as this shard knows.
    pub ailments: Vec<HealthIssue>,
    /// On shard 0.
    pub directories: Vec<DirectoryMetrics>,
    pub traffic: BTreeMap<Text, TopicMetrics>,
    /// How often a replica left the ISR of a partition that is led here, or joined it.
    pub isr_shrinks: u64,
    pub isr_growths: u64,
    pub bytes_appended: u64,
    pub bytes_fetched: u64,
    pub telemetry_bytes: u64,
    pub partitions: Vec<PartitionMetrics>,
    pub groups: Vec<GroupMetrics>,
    pub transactions: TransactionMetrics,
    pub shares: ShareMetrics,
    /// Downloaded records on disk.
    pub remote_cache_bytes: u64,
}

/// The running counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub keys: BTreeMap<ApiKey, ApiMetrics>,
    pub errors: BTreeMap<(ApiKey, ErrorCode), u64>,
    pub bytes_appended: u64,
    pub bytes_fetched: u64,
    pub telemetry_bytes: u64,
    pub traffic: BTreeMap<TopicId, TopicMetrics>,
    pub isr_shrinks: u64,
    pub isr_growths: u64,
}

impl Counters {
    pub fn appended(&mut self, topic: TopicId, records: u64, bytes: u64) {
        self.bytes_appended += bytes;
        let traffic = self.traffic.entry(topic).or_default();
        traffic.records_in += records;
        traffic.bytes_in += bytes;
    }

    pub fn fetched(&mut self, topic: Option<TopicId>, bytes: u64) {
        self.bytes_fetched += bytes;
        if let Some(topic) = topic.filter(|_| bytes > 0) {
            self.traffic.entry(topic).or_default().bytes_out += bytes;
        }
    }

    pub fn request(&mut self, key: ApiKey, bytes: usize) {
        let metrics = self.keys.entry(key).or_default();
        metrics.requests += 1;
        metrics.request_bytes += bytes as u64;
    }

    /// A request was answered: when it came, when its turn came, when its answer was there and when that left.
    pub fn answered(&mut self, key: ApiKey, moments: [Instant; 4], bytes: u64) {
        let between = |from: usize, to: usize| moments[to].0.saturating_sub(moments[from].0);
        let metrics = self.keys.entry(key).or_default();
        metrics.response_bytes += bytes;
        metrics.total.note(between(0, 3));
        metrics.phases.iter_mut().enumerate().for_each(|(at, times)| times.note(between(at, at + 1)));
    }

    /// A client has used more than its quota, and has to wait.
    pub fn throttled(&mut self, key: ApiKey) {
        self.keys.entry(key).or_default().throttled += 1;
    }

    pub fn error(&mut self, key: ApiKey, code: ErrorCode) {
        if !code.is_ok() {
            *self.errors.entry((key, code)).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latency_falls_in_the_bucket_that_bounds_it() {
        for (latency_us, bucket) in [(0, 0), (15, 0), (16, 1), (31, 1), (32, 2), (1 << 40, LATENCY_BUCKETS - 1)] {
            let mut times = LatencyHistogram::default();
            times.note(latency_us);
            assert!(times.buckets[bucket] > 0, "{latency_us}");
            assert!(bucket_bound_us(bucket).is_none_or(|bound| latency_us < bound));
        }
    }

    #[test]
    fn a_request_is_told_by_its_phases() {
        let mut metrics = Counters::default();
        metrics.answered(ApiKey::Fetch, [10, 15, 515, 520].map(Instant), 1);
        let fetches = &metrics.keys[&ApiKey::Fetch];
        assert_eq!(fetches.phases.each_ref().map(|times| times.us_sum), [5, 500, 5]);
        assert_eq!(fetches.total.us_sum, 510);
    }
}
