//! The session with ZooKeeper. A node that uses none has none of these.

use super::quantiles_ms;
use crate::observability::metrics::definition::{Sample, optional, sample};
use crate::observability::metrics::recent::Latency;
use crate::observability::metrics::scrape::{Metric, Scrape};
use crate::zookeeper::metadata_store::SessionMetrics;

pub const METRICS: &[Metric] = &[
    Metric::gauge("kafka_server_zookeeperclientmetrics_zookeeperrequestlatencyms", latency)
        .labels(&["quantile"])
        .help("Latency of requests to ZooKeeper in milliseconds.")
        .mbean("kafka.server:type=ZooKeeperClientMetrics,name=ZooKeeperRequestLatencyMs"),
    Metric::total("kafka_server_sessionexpirelistener_zookeepersyncconnectspersec", |scrape| {
        of_session(scrape, |session| session.connects)
    })
    .help("Connections established.")
    .mbean("kafka.server:type=SessionExpireListener,name=ZooKeeperSyncConnectsPerSec"),
    Metric::total("kafka_server_sessionexpirelistener_zookeeperdisconnectspersec", |scrape| {
        of_session(scrape, |session| session.disconnects)
    })
    .help("Connections lost.")
    .mbean("kafka.server:type=SessionExpireListener,name=ZooKeeperDisconnectsPerSec"),
    Metric::total("kafka_server_sessionexpirelistener_zookeeperexpirespersec", |scrape| {
        of_session(scrape, |session| session.expirations)
    })
    .help("Sessions that expired.")
    .mbean("kafka.server:type=SessionExpireListener,name=ZooKeeperExpiresPerSec"),
    Metric::total("kafka_server_sessionexpirelistener_zookeeperauthfailurespersec", |scrape| {
        of_session(scrape, |session| session.authentication_failures)
    })
    .help("Failed authentications.")
    .mbean("kafka.server:type=SessionExpireListener,name=ZooKeeperAuthFailuresPerSec"),
];

fn of_session(scrape: &Scrape, value: fn(&SessionMetrics) -> u64) -> Vec<Sample> {
    optional(scrape.process.zookeeper.as_ref().map(value))
}

fn latency(scrape: &Scrape) -> Vec<Sample> {
    let quantiles = scrape.recent.latency(&Latency::ZooKeeper).into_iter().flat_map(quantiles_ms);
    quantiles.map(|(quantile, ms)| sample(&[&quantile], ms)).collect()
}
