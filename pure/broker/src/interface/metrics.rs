//! A shard's metrics and health issues, as plain values. The shell formats and exports them.

use crate::interface::rack_traffic::RackBytes;
use crate::interface::usage::{Counter, Counts};
use metadata::Image;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{ErrorCode, Instant, NodeId, Offset, PartitionIndex, Text, Timestamp, TopicId};
use wire::ApiKey;

/// Upper bounds in microseconds of the latency histogram's buckets: powers of two from 16 us to 67 s, then no bound.
pub const LATENCY_BUCKETS: usize = 24;

/// The upper bound of a bucket; `None` for the last.
#[must_use]
pub fn bucket_bound_us(bucket: usize) -> Option<u64> {
    (bucket + 1 < LATENCY_BUCKETS).then(|| 16 << bucket)
}

/// No API has more versions.
const VERSIONS_MAX: usize = 32;

/// Requests of one API key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiMetrics {
    pub requests: u64,
    /// `requests` by API version.
    pub versions: [u64; VERSIONS_MAX],
    pub request_bytes: u64,
    pub response_bytes: u64,
    /// From receiving the request to sending its response.
    pub total: LatencyHistogram,
    /// The phases of `total`, in the order of `PHASES`.
    pub phases: [LatencyHistogram; PHASES.len()],
    /// Requests that were throttled by a quota.
    pub throttled: u64,
}

impl ApiMetrics {
    pub(crate) fn note_request(&mut self, version: i16, bytes: usize) {
        self.requests += 1;
        self.versions[usize::from(version.unsigned_abs()).min(VERSIONS_MAX - 1)] += 1;
        self.request_bytes += bytes as u64;
    }

    /// `times` holds when the request arrived, when it started, and when its response was ready and was sent.
    pub(crate) fn note_response(&mut self, times: [Instant; 4], bytes: u64) {
        let between = |from: usize, to: usize| times[to].0.saturating_sub(times[from].0);
        self.response_bytes += bytes;
        self.total.note(between(0, 3));
        self.phases.iter_mut().enumerate().for_each(|(at, histogram)| histogram.note(between(at, at + 1)));
    }
}

/// The phases of a request: waiting for earlier requests, processing (which may wait for other nodes or for records),
/// and waiting for earlier responses to be sent.
pub const PHASES: [&str; 3] = ["queue", "work", "order"];

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatencyHistogram {
    pub us_sum: u64,
    /// The count in each bucket; see `bucket_bound_us`.
    pub buckets: [u64; LATENCY_BUCKETS],
}

impl LatencyHistogram {
    pub fn note(&mut self, us: u64) {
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
    /// The limit for `read_committed` consumers.
    pub last_stable_offset: Offset,
    pub log_end_offset: Offset,
    pub size_bytes: u64,
    pub offline: bool,
    /// Only on the partition's leader.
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
    /// The replication factor, which does not count the replicas that a reassignment is adding (KIP-352).
    pub replicas: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, capped at the number of replicas.
    pub min_in_sync: usize,
}

/// One topic's traffic on this shard since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicMetrics {
    pub records_in: u64,
    pub bytes_in: u64,
    /// To consumers and followers.
    pub bytes_out: u64,
    /// The part of `bytes_out` that went to followers.
    pub replication_bytes_out: u64,
    /// As in Kafka, a request counts once for each of its partitions, and only an unexpected error is a failure.
    pub produce_requests: u64,
    pub failed_produce_requests: u64,
    pub fetch_requests: u64,
    pub failed_fetch_requests: u64,
}

/// The inbound connections of one listener on one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerMetrics {
    pub open: u64,
    /// Since the broker started.
    pub created: u64,
    /// The open connections by the client's software name and version.
    pub software: BTreeMap<(Text, Text), u64>,
}

/// One shard's replica fetcher for one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetcherMetrics {
    pub requests: u64,
    /// The most records by which a replica was behind its leader's high watermark after its last fetch.
    pub lag_max: u64,
}

/// The requests that this node sends to other nodes of the quorum, and their responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftChannelMetrics {
    pub requests: u64,
    pub responses: u64,
    pub outgoing_bytes: u64,
    pub incoming_bytes: u64,
}

/// What this node has seen of the metadata log since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataLogMetrics {
    pub unclean_elections: u64,
    /// The batches that it committed as the active controller.
    pub commits: u64,
    /// The sum of their commit latencies, each divided by its number of records, as in Kafka.
    pub commit_us_sum: u64,
}

/// Begins the name of every metric that a client pushes, and of no other.
pub const CLIENT_METRIC_PREFIX: &str = "kafka_client_";

/// The latest push of one client (KIP-714).
#[derive(Clone, Debug, PartialEq)]
pub struct ClientMetrics {
    /// The values of `CLIENT_LABELS`.
    pub labels: [String; 5],
    pub pushed_at: Instant,
    pub series: Vec<ClientSeries>,
}

/// The names are valid in Prometheus. The label values are not escaped.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientSeries {
    pub name: String,
    pub labels: Vec<(String, String)>,
    pub value: f64,
}

/// With Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Starting = 1,
    /// It has the cluster's metadata, and waits to be unfenced.
    Recovery = 2,
    Running = 3,
    PendingControlledShutdown = 6,
    ShuttingDown = 7,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryMetrics {
    pub path: Text,
    pub failed: bool,
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// This node's view of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetrics {
    /// The live brokers. `registered` counts all.
    pub brokers: usize,
    pub registered: usize,
    pub fenced: usize,
    pub topics: usize,
    pub partitions: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// This node is the active controller.
    pub is_controller: bool,
    /// `None` on a dedicated controller.
    pub broker_state: Option<BrokerState>,
    /// `None` while the metadata is in ZooKeeper.
    pub quorum: Option<quorum::Metrics>,
    pub raft_channel: RaftChannelMetrics,
    pub metadata_log: MetadataLogMetrics,
}

/// What a health check has found: a failure or a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthIssue {
    /// A stable, machine-readable identifier, which `metadata::health` defines.
    pub kind: &'static str,
    pub text: String,
    /// True for a failure, which makes the node not ready; false for a warning.
    pub hinders: bool,
}

impl HealthIssue {
    /// A failure: `/health` returns 503.
    #[must_use]
    pub fn hinders(kind: &'static str, text: impl Into<String>) -> HealthIssue {
        HealthIssue { kind, text: one_line(text.into()), hinders: true }
    }

    /// A warning: `/health` lists it, and its status stays 200.
    #[must_use]
    pub fn note(kind: &'static str, text: impl Into<String>) -> HealthIssue {
        HealthIssue { kind, text: one_line(text.into()), hinders: false }
    }
}

/// Escapes control characters. Issues name what clients have chosen, such as group ids, and are printed one to a line.
fn one_line(text: String) -> String {
    let breaks = |symbol: char| symbol.is_control() || matches!(symbol, '\u{2028}' | '\u{2029}');
    if !text.contains(breaks) {
        return text;
    }
    text.chars()
        .map(|symbol| if breaks(symbol) { symbol.escape_default().to_string() } else { symbol.into() })
        .collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMetrics {
    pub group: Text,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    pub state: &'static str,
    pub members: usize,
    /// The committed offsets. The lag is the partition's high watermark minus the offset.
    pub committed: Vec<(Text, PartitionIndex, Offset)>,
}

/// Of the transactions that this shard coordinates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionMetrics {
    /// Transactional ids.
    pub ids: usize,
    /// Transactions that have begun and not completed.
    pub open: usize,
    /// When the oldest open transaction began.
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
    /// Given up after their last delivery.
    pub exhausted: u64,
    /// Given up, and archived without a dead letter.
    pub discarded: u64,
    /// Deleted from the log before they were acknowledged.
    pub removed: u64,
    /// Lost by the log after they had been delivered.
    pub rewound: u64,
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

/// Scrubbing and repairs on one shard, since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairMetrics {
    pub scrubbed_bytes: u64,
    /// The replicas that were found damaged.
    pub findings: u64,
    /// Those that are online again.
    pub repairs: u64,
    /// Read from other replicas to replace damaged records. A replica that is copied again fetches as a follower.
    pub fetched_bytes: u64,
}

/// The metrics of one shard at one point in time.
#[derive(Clone, Debug, Default)]
pub struct MetricsSnapshot {
    pub keys: BTreeMap<ApiKey, ApiMetrics>,
    pub errors: BTreeMap<(ApiKey, ErrorCode), u64>,
    /// The Fetch requests among `keys` that came from replicas.
    pub follower_fetches: ApiMetrics,
    pub connections: usize,
    pub listeners: BTreeMap<Text, ListenerMetrics>,
    pub waiting_requests: usize,
    /// Requests that have not started, and responses that wait for earlier ones.
    pub queued_requests: usize,
    pub queued_responses: usize,
    pub fetch_sessions: usize,
    pub fetch_session_evictions: u64,
    /// By leader.
    pub fetchers: BTreeMap<NodeId, FetcherMetrics>,
    /// The paths of stray replicas.
    pub strays: Vec<String>,
    /// It runs only the control plane.
    pub is_control_shard: bool,
    /// How long the shard's thread has worked since it started. The shell measures it.
    pub busy_us: u64,
    /// On shard 0.
    pub cluster: ClusterMetrics,
    /// On shard 0, for metrics that visit every partition, which would delay the controller.
    pub image: Option<Arc<Image>>,
    /// This shard's health issues, both failures and warnings. For `Input::CheckStop`, the reasons not to stop.
    pub ailments: Vec<HealthIssue>,
    /// On shard 0.
    pub directories: Vec<DirectoryMetrics>,
    pub traffic: BTreeMap<Text, TopicMetrics>,
    /// The ISR shrinks and expansions of the partitions that this shard leads.
    pub isr_shrinks: u64,
    pub isr_growths: u64,
    pub bytes_appended: u64,
    pub bytes_fetched: u64,
    /// `None` without `broker.rack`.
    pub rack_bytes: Option<RackBytes>,
    pub telemetry_bytes: u64,
    pub clients: Vec<Arc<ClientMetrics>>,
    pub dropped_client_points: u64,
    pub partitions: Vec<PartitionMetrics>,
    /// The producer ids in the replicas of each topic that has any.
    pub producer_ids: Vec<(Text, usize)>,
    pub groups: Vec<GroupMetrics>,
    pub transactions: TransactionMetrics,
    pub shares: ShareMetrics,
    /// On shard 0: how far each node's system clock is ahead of the time that this node acts on.
    pub clock_skews_ms: BTreeMap<types::NodeId, i64>,
    /// Downloaded records on disk.
    pub remote_cache_bytes: u64,
    /// On the active controller: how much a restore from the bucket would lose.
    pub restore_point_age_ms: Option<u64>,
    pub repairs: RepairMetrics,
}

/// What the response that is being built contains. The connection that it is sent on takes them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResponseMarks {
    pub has_error: bool,
    pub has_records: bool,
}

/// The running counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub keys: BTreeMap<ApiKey, ApiMetrics>,
    pub errors: BTreeMap<(ApiKey, ErrorCode), u64>,
    /// These are counted in `keys` too.
    pub follower_fetches: ApiMetrics,
    pub raft_channel: RaftChannelMetrics,
    pub bytes_appended: u64,
    pub bytes_fetched: u64,
    pub rack_bytes: RackBytes,
    pub telemetry_bytes: u64,
    /// With the usage that the ledger has not collected yet.
    pub traffic: BTreeMap<TopicId, (TopicMetrics, Counts)>,
    has_topic_usage: bool,
    pub response: ResponseMarks,
    pub isr_shrinks: u64,
    pub isr_growths: u64,
    pub repairs: RepairMetrics,
}

impl Counters {
    pub fn topic(&mut self, topic: TopicId) -> &mut TopicMetrics {
        &mut self.traffic.entry(topic).or_default().0
    }

    fn used_topic(&mut self, topic: TopicId) -> &mut (TopicMetrics, Counts) {
        self.has_topic_usage = true;
        self.traffic.entry(topic).or_default()
    }

    /// Passes on the usage of each topic since the last call.
    pub fn take_topic_usage(&mut self, mut take: impl FnMut(TopicId, &Counts)) {
        if std::mem::take(&mut self.has_topic_usage) {
            let used = self.traffic.iter_mut().filter(|(_, (_, usage))| !usage.is_zero());
            used.for_each(|(topic, (_, usage))| take(*topic, &std::mem::take(usage)));
        }
    }

    /// Counts the first batch of a producer id in a partition.
    pub fn producer_began(&mut self, topic: TopicId) {
        self.used_topic(topic).1[Counter::ProducerIds] += 1;
    }

    pub fn appended(&mut self, topic: TopicId, records: u64, bytes: u64) {
        self.bytes_appended += bytes;
        let (traffic, usage) = self.used_topic(topic);
        usage[Counter::Requests] += 1;
        usage[Counter::BytesIn] += bytes;
        traffic.produce_requests += 1;
        traffic.records_in += records;
        traffic.bytes_in += bytes;
    }

    pub fn append_refused(&mut self, topic: TopicId, code: ErrorCode) {
        let expected = [
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ErrorCode::MESSAGE_TOO_LARGE,
            ErrorCode::RECORD_LIST_TOO_LARGE,
            ErrorCode::CORRUPT_MESSAGE,
            ErrorCode::KAFKA_STORAGE_ERROR,
        ];
        let (traffic, usage) = self.used_topic(topic);
        usage[Counter::Requests] += 1;
        usage[Counter::Errors] += 1;
        traffic.produce_requests += 1;
        traffic.failed_produce_requests += u64::from(!expected.contains(&code));
    }

    pub fn fetched(&mut self, topic: Option<TopicId>, bytes: u64, by_follower: bool) {
        self.bytes_fetched += bytes;
        if let Some(topic) = topic.filter(|_| bytes > 0) {
            self.response.has_records = true;
            let (traffic, usage) = self.used_topic(topic);
            usage[Counter::Requests] += u64::from(!by_follower);
            usage[Counter::BytesOut] += if by_follower { 0 } else { bytes };
            traffic.bytes_out += bytes;
            traffic.replication_bytes_out += if by_follower { bytes } else { 0 };
        }
    }

    pub fn request(&mut self, key: ApiKey, version: i16, bytes: usize) {
        self.keys.entry(key).or_default().note_request(version, bytes);
    }

    pub fn responded(&mut self, key: ApiKey, times: [Instant; 4], bytes: u64) {
        self.keys.entry(key).or_default().note_response(times, bytes);
    }

    /// Counts a request that was throttled by a quota.
    pub fn throttled(&mut self, key: ApiKey) {
        self.keys.entry(key).or_default().throttled += 1;
    }

    pub fn error(&mut self, key: ApiKey, code: ErrorCode) {
        if !code.is_ok() {
            self.response.has_error = true;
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
    fn request_latency_is_recorded_by_phase() {
        let mut metrics = Counters::default();
        metrics.responded(ApiKey::Fetch, [10, 15, 515, 520].map(Instant), 1);
        let fetches = &metrics.keys[&ApiKey::Fetch];
        assert_eq!(fetches.phases.each_ref().map(|times| times.us_sum), [5, 500, 5]);
        assert_eq!(fetches.total.us_sum, 510);
    }
}
