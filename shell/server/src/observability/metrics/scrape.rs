//! Combines the snapshots of all shards for one request to `/metrics`.

use super::definition::{self, Definition, Sample, Value, sample, single};
use super::lag::{Lag, Watermarks};
use super::recent::{Recent, Samples};
use super::unread::{Position, UnreadRecords};
use crate::mirroring::LinkMetrics;
use crate::network::memory::NetworkMemory;
use crate::platform::Usage;
use crate::remote::ObjectBucket;
use crate::security::tls;
use crate::storage::disk_latency::{CallTotals, DiskLatency};
use crate::storage::write_back::WriteBack;
use crate::zookeeper::metadata_store::SessionMetrics;
use broker::types::{Text, Timestamp};
use broker::{
    ApiMetrics, ClusterMetrics, DirectoryMetrics, LatencyHistogram, LeaderMetrics, MetricsSnapshot, PartitionMetrics,
    TopicMetrics,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Limits cardinality: only this many topics get their own traffic series, and the rest are summed as `OTHERS`.
pub const TOPICS_MAX: usize = 500;
pub const OTHERS: &str = "(other)";

pub type Metric = Definition<Scrape>;

/// The values that do not come from a shard.
pub struct Process {
    pub memory: Arc<NetworkMemory>,
    pub now: Timestamp,
    pub disks: Vec<Arc<DiskLatency>>,
    pub usage: Option<Usage>,
    pub tls: Vec<tls::TlsMetrics>,
    pub(crate) bucket: Option<Arc<ObjectBucket>>,
    pub links: Vec<LinkMetrics>,
    pub uptime: Duration,
    pub stray_bytes: Option<u64>,
    /// By listener.
    pub acceptors_blocked: BTreeMap<Arc<str>, Duration>,
    pub zookeeper: Option<SessionMetrics>,
}

/// What one scrape keeps for later ones.
#[derive(Default)]
pub struct History {
    watermarks: Watermarks,
    pub unread: UnreadRecords,
    samples: Samples,
}

/// Everything that metrics are computed from.
pub struct Scrape {
    pub shards: Vec<MetricsSnapshot>,
    pub process: Process,
    /// Summed over all shards, by API name.
    pub apis: BTreeMap<String, ApiMetrics>,
    pub traffic: BTreeMap<Text, TopicMetrics>,
    /// `apis` under Kafka's request names, which include `FetchConsumer` and `FetchFollower`.
    pub requests: BTreeMap<String, ApiMetrics>,
    pub recent: Recent,
    /// One for each of `positions`.
    lags: Vec<Option<Lag>>,
}

impl Scrape {
    pub fn new(shards: Vec<MetricsSnapshot>, process: Process, history: &mut History) -> Scrape {
        let lags = history.watermarks.lags(&shards, &history.unread.found(), process.now);
        let apis = by_key(&shards);
        let requests = with_fetch_kinds(apis.clone(), &shards);
        let recent = history.samples.advance(&shards, &process, &requests);
        Scrape { apis, requests, recent, traffic: traffic(&shards), shards, process, lags }
    }

    /// Only the first shard reports on the cluster.
    pub fn cluster(&self) -> ClusterMetrics {
        self.shards.first().map(|shard| shard.cluster).unwrap_or_default()
    }

    pub fn sum(&self, value: fn(&MetricsSnapshot) -> u64) -> Vec<Sample> {
        single(self.shards.iter().map(value).sum::<u64>())
    }

    pub fn partitions(&self) -> impl Iterator<Item = &PartitionMetrics> {
        self.shards.iter().flat_map(|shard| &shard.partitions)
    }

    /// Counts the matching partitions that this broker leads.
    pub fn count_led(&self, matches: fn(&LeaderMetrics) -> bool) -> Vec<Sample> {
        single(self.partitions().filter_map(|partition| partition.led).filter(matches).count())
    }

    pub fn per_api(&self, value: fn(&ApiMetrics) -> u64) -> Vec<Sample> {
        self.apis.iter().map(|(name, api)| sample(&[name], value(api))).collect()
    }

    pub fn per_topic(&self, value: fn(&TopicMetrics) -> u64) -> Vec<Sample> {
        self.traffic.iter().map(|(name, topic)| sample(&[name], value(topic))).collect()
    }

    pub fn per_partition(&self, value: fn(&PartitionMetrics) -> u64) -> Vec<Sample> {
        self.partitions().map(|log| sample(&[&log.topic, &log.partition], value(log))).collect()
    }

    /// Every committed offset, with its group.
    pub fn positions(&self) -> impl Iterator<Item = (&Text, &Position)> {
        let groups = self.shards.iter().flat_map(|shard| &shard.groups);
        groups.flat_map(|group| group.committed.iter().map(|position| (&group.group, position)))
    }

    pub fn per_lag(&self, value: fn(&Lag) -> u64) -> definition::Samples<'_> {
        Box::new(self.positions().zip(&self.lags).filter_map(move |((group, (topic, partition, _)), lag)| {
            Some(sample(&[group, topic, partition], value(lag.as_ref()?)))
        }))
    }

    pub fn per_directory(&self, value: fn(&DirectoryMetrics) -> u64) -> Vec<Sample> {
        let directories = self.shards.iter().flat_map(|shard| &shard.directories);
        directories.map(|directory| sample(&[&directory.path], value(directory))).collect()
    }

    pub fn per_disk_call(&self, value: fn(CallTotals) -> Value) -> Vec<Sample> {
        let mut samples = Vec::new();
        for disk in &self.process.disks {
            samples.extend(disk.totals().map(|(call, totals)| sample(&[&disk.root().display(), &call], value(totals))));
        }
        samples
    }

    pub fn per_write_back(&self, value: fn(&WriteBack) -> Option<u64>) -> Vec<Sample> {
        let of = |disk: &Arc<DiskLatency>| Some(sample(&[&disk.root().display()], value(disk.write_back())?));
        self.process.disks.iter().filter_map(of).collect()
    }

    pub fn per_tls_listener(&self, value: fn(&tls::TlsMetrics) -> u64) -> Vec<Sample> {
        self.process.tls.iter().map(|tls| sample(&[&tls.listener], value(tls))).collect()
    }

    pub fn usage(&self, value: fn(Usage) -> Value) -> Vec<Sample> {
        definition::optional(self.process.usage.map(value))
    }
}

fn by_key(shards: &[MetricsSnapshot]) -> BTreeMap<String, ApiMetrics> {
    let mut keys: BTreeMap<String, ApiMetrics> = BTreeMap::new();
    for (key, one) in shards.iter().flat_map(|shard| &shard.keys) {
        combine(keys.entry(key.to_string()).or_default(), one, u64::saturating_add);
    }
    keys
}

fn with_fetch_kinds(
    mut apis: BTreeMap<String, ApiMetrics>,
    shards: &[MetricsSnapshot],
) -> BTreeMap<String, ApiMetrics> {
    let Some(mut consumers) = apis.get("Fetch").cloned() else { return apis };
    let mut followers = ApiMetrics::default();
    shards.iter().for_each(|shard| combine(&mut followers, &shard.follower_fetches, u64::saturating_add));
    combine(&mut consumers, &followers, u64::saturating_sub);
    apis.extend([("FetchConsumer".to_owned(), consumers), ("FetchFollower".to_owned(), followers)]);
    apis
}

/// Applies `operation` to each pair of counters.
fn combine(into: &mut ApiMetrics, other: &ApiMetrics, operation: fn(u64, u64) -> u64) {
    let apply = |(into, other): (&mut u64, u64)| *into = operation(*into, other);
    apply((&mut into.requests, other.requests));
    apply((&mut into.request_bytes, other.request_bytes));
    apply((&mut into.response_bytes, other.response_bytes));
    apply((&mut into.throttled, other.throttled));
    into.versions.iter_mut().zip(other.versions).for_each(apply);
    into.phases.iter_mut().zip(&other.phases).for_each(|(into, other)| combine_histograms(into, other, operation));
    combine_histograms(&mut into.total, &other.total, operation);
}

pub fn combine_histograms(into: &mut LatencyHistogram, other: &LatencyHistogram, operation: fn(u64, u64) -> u64) {
    into.us_sum = operation(into.us_sum, other.us_sum);
    into.buckets.iter_mut().zip(other.buckets).for_each(|(into, other)| *into = operation(*into, other));
}

/// The traffic of the busiest topics, and the sum of the others.
fn traffic(shards: &[MetricsSnapshot]) -> BTreeMap<Text, TopicMetrics> {
    let mut sums: BTreeMap<Text, TopicMetrics> = BTreeMap::new();
    let add = |sum: &mut TopicMetrics, one: &TopicMetrics| {
        sum.records_in += one.records_in;
        sum.bytes_in += one.bytes_in;
        sum.bytes_out += one.bytes_out;
        sum.replication_bytes_out += one.replication_bytes_out;
        sum.produce_requests += one.produce_requests;
        sum.failed_produce_requests += one.failed_produce_requests;
        sum.fetch_requests += one.fetch_requests;
        sum.failed_fetch_requests += one.failed_fetch_requests;
    };
    for (topic, one) in shards.iter().flat_map(|shard| &shard.traffic) {
        add(sums.entry(topic.clone()).or_default(), one);
    }
    if sums.len() > TOPICS_MAX {
        let mut all: Vec<(Text, TopicMetrics)> = sums.into_iter().collect();
        all.sort_by_key(|(_, one)| std::cmp::Reverse(one.bytes_in + one.bytes_out));
        let mut rest = TopicMetrics::default();
        all.drain(TOPICS_MAX..).for_each(|(_, one)| add(&mut rest, &one));
        sums = all.into_iter().chain([(Text::from(OTHERS), rest)]).collect();
    }
    sums
}
