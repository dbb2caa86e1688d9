//! Connections and the load of threads. A shard is both a network processor and a request handler.

use crate::observability::metrics::definition::{Sample, Value, optional, sample};
use crate::observability::metrics::recent::Counter;
use crate::observability::metrics::scrape::{Metric, Scrape};
use broker::types::Text;

pub const METRICS: &[Metric] = &[
    CONNECTIONS,
    CONNECTIONS.named("kafka_server_socket_server_metrics_connection_count").labels(&["listener", "networkProcessor"]),
    Metric::gauge("kafka_server_socketservermetrics_connection_creation_rate", |scrape| {
        rates(scrape, Counter::ConnectionsCreated)
    })
    .labels(&["listener", "network_processor"])
    .help("New connections per second.")
    .mbean("kafka.server:type=socket-server-metrics,name=connection-creation-rate"),
    Metric::gauge("kafka_server_socketservermetrics_connection_close_rate", |scrape| {
        rates(scrape, Counter::ConnectionsClosed)
    })
    .labels(&["listener", "network_processor"])
    .help("Closed connections per second.")
    .mbean("kafka.server:type=socket-server-metrics,name=connection-close-rate"),
    Metric::gauge("kafka_server_socketservermetrics_connections", software)
        .labels(&["client_software_name", "client_software_version", "listener", "network_processor"])
        .help("Open connections by client software. Beyond 100 kinds on a listener and shard, the labels are (other).")
        .mbean("kafka.server:type=socket-server-metrics,name=connections"),
    Metric::total("kafka_network_acceptor_acceptorblockedpercent", acceptors_blocked)
        .labels(&["listener"])
        .help("Nanoseconds that the listener has waited for its connection limits. Despite the name, this is a total.")
        .mbean("kafka.network:type=Acceptor,name=AcceptorBlockedPercent"),
    IDLE,
    IDLE.named("kafka_network_socketserver_networkprocessoravgidlepercent"),
    IDLE.named("kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate").mbean(HANDLERS_IDLE),
    Metric::gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", idle_since_startup)
        .help("The same since startup.")
        .mbean(HANDLERS_IDLE),
];

const HANDLERS_IDLE: &str = "kafka.server:type=KafkaRequestHandlerPool,name=RequestHandlerAvgIdlePercent";
const CONNECTIONS: Metric = Metric::gauge("kafka_server_socketservermetrics_connection_count", |scrape| {
    per_listener(scrape, |shard, name| scrape.shards[shard].listeners[name].open.into())
})
.labels(&["listener", "network_processor"])
.help("Open connections.")
.mbean("kafka.server:type=socket-server-metrics,name=connection-count");
const IDLE: Metric = Metric::gauge("kafka_network_socketserver_networkprocessoravgidle_percent", |scrape| {
    idle(scrape, |shard| scrape.recent.rate(&Counter::BusyUs(shard)))
})
.help("The share of time, from 0 to 1, in which the shards that serve clients are idle.")
.mbean("kafka.network:type=SocketServer,name=NetworkProcessorAvgIdlePercent");

fn per_listener(scrape: &Scrape, value: impl Fn(usize, &Text) -> Value) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (index, shard) in scrape.shards.iter().enumerate() {
        samples.extend(shard.listeners.keys().map(|name| sample(&[name, &index], value(index, name))));
    }
    samples
}

fn rates(scrape: &Scrape, counter: fn(usize, Text) -> Counter) -> Vec<Sample> {
    per_listener(scrape, |shard, name| scrape.recent.rate(&counter(shard, name.clone())).into())
}

fn software(scrape: &Scrape) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (index, shard) in scrape.shards.iter().enumerate() {
        for (listener, metrics) in &shard.listeners {
            let software = metrics.software.iter();
            samples.extend(software.map(|((name, version), open)| sample(&[name, version, listener, &index], *open)));
        }
    }
    samples
}

fn acceptors_blocked(scrape: &Scrape) -> Vec<Sample> {
    let blocked = scrape.process.acceptors_blocked.iter();
    blocked.map(|(listener, time)| sample(&[listener], u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))).collect()
}

fn idle_since_startup(scrape: &Scrape) -> Vec<Sample> {
    idle(scrape, |shard| scrape.shards[shard].busy_us as f64 / scrape.process.uptime.as_secs_f64())
}

/// The control shard is left out: it is mostly idle, and would hide that the others are saturated.
fn idle(scrape: &Scrape, busy_us_per_second: impl Fn(usize) -> f64) -> Vec<Sample> {
    let serving = (0..scrape.shards.len()).filter(|shard| !scrape.shards[*shard].is_control_shard);
    let shares: Vec<f64> = serving.map(|shard| (1.0 - busy_us_per_second(shard) / 1e6).max(0.0)).collect();
    optional((!shares.is_empty()).then(|| shares.iter().sum::<f64>() / shares.len() as f64))
}
