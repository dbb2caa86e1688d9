//! Requests, their latency and queues, and fetch sessions.

use super::quantiles_ms;
use crate::observability::metrics::definition::{Sample, sample};
use crate::observability::metrics::recent::Latency;
use crate::observability::metrics::scrape::{Metric, Scrape};
use crate::observability::metrics::vltava;

pub const METRICS: &[Metric] = &[
    REQUESTS,
    REQUESTS.untyped("kafka_network_requestmetrics_requestspersec"),
    vltava::REQUEST_ERRORS.untyped("kafka_network_requestmetrics_errorspersec").labels(&["request", "error"]),
    Metric::gauge("kafka_network_requestmetrics_totaltimems", |scrape| quantiles(scrape, Latency::Request))
        .labels(&["request", "quantile"])
        .help("Request latency in milliseconds.")
        .mbean("kafka.network:type=RequestMetrics,name=TotalTimeMs"),
    Metric::gauge("kafka_network_requestmetrics_requestqueuetimems", |scrape| {
        quantiles(scrape, |name| Latency::Phase(name, 0))
    })
    .labels(&["request", "quantile"])
    .help("Milliseconds that requests wait before processing.")
    .mbean("kafka.network:type=RequestMetrics,name=RequestQueueTimeMs"),
    Metric::gauge("kafka_network_requestmetrics_remotetimems", |scrape| {
        quantiles(scrape, |name| Latency::Phase(name, 1))
    })
    .labels(&["request", "quantile"])
    .help("Milliseconds that requests wait for replication, new records or another shard.")
    .mbean("kafka.network:type=RequestMetrics,name=RemoteTimeMs"),
    Metric::gauge("kafka_network_requestmetrics_responsequeuetimems", |scrape| {
        quantiles(scrape, |name| Latency::Phase(name, 2))
    })
    .labels(&["request", "quantile"])
    .help("Milliseconds that responses wait for earlier responses on their connection.")
    .mbean("kafka.network:type=RequestMetrics,name=ResponseQueueTimeMs"),
    Metric::gauge("kafka_network_requestchannel_requestqueuesize", |scrape| {
        scrape.sum(|shard| shard.queued_requests as u64)
    })
    .help("Requests that were received and wait to be processed.")
    .mbean("kafka.network:type=RequestChannel,name=RequestQueueSize"),
    Metric::gauge("kafka_network_requestchannel_responsequeuesize", |scrape| {
        scrape.sum(|shard| shard.queued_responses as u64)
    })
    .help("Responses that wait for earlier responses on their connection.")
    .mbean("kafka.network:type=RequestChannel,name=ResponseQueueSize"),
    Metric::gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", |scrape| {
        scrape.sum(|shard| shard.fetch_sessions as u64)
    })
    .help("Fetch sessions.")
    .mbean("kafka.server:type=FetchSessionCache,name=NumIncrementalFetchSessions"),
    EVICTIONS,
    EVICTIONS.untyped("kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec"),
];

const REQUESTS: Metric = Metric::counter("kafka_network_requestmetrics_requests", requests)
    .labels(&["request", "version"])
    .help("Requests received. A Fetch request also counts as FetchConsumer or FetchFollower.")
    .mbean("kafka.network:type=RequestMetrics,name=RequestsPerSec");
const EVICTIONS: Metric =
    Metric::counter("kafka_server_fetchsessioncache_incrementalfetchsessionevictions", |scrape| {
        scrape.sum(|shard| shard.fetch_session_evictions)
    })
    .help("Fetch sessions evicted for new ones.")
    .mbean("kafka.server:type=FetchSessionCache,name=IncrementalFetchSessionEvictionsPerSec");

fn requests(scrape: &Scrape) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (name, api) in &scrape.requests {
        let used = api.versions.iter().enumerate().filter(|(_, count)| **count > 0);
        samples.extend(used.map(|(version, count)| sample(&[name, &version], *count)));
    }
    samples
}

fn quantiles(scrape: &Scrape, latency: fn(String) -> Latency) -> Vec<Sample> {
    let mut samples = Vec::new();
    for name in scrape.requests.keys() {
        let quantiles = scrape.recent.latency(&latency(name.clone())).into_iter().flat_map(quantiles_ms);
        samples.extend(quantiles.map(|(quantile, ms)| sample(&[name, &quantile], ms)));
    }
    samples
}
