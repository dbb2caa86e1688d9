//! Publishes the clients' statistics through the `metrics` crate.
//!
//! A task on each client's I/O thread reads them once a second, so a record costs nothing. Several clients may have the
//! same labels. Each therefore adds its changes to the series, and withdraws its part of the gauges when it ends.

use crate::connection::address;
use crate::driver::{Engine, Owner};
use crate::panics::lock;
use client::{BrokerStats, Options, ProducerMetrics, Text, TopicPartition};
use metrics::{Label, counter, gauge};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// The sum of each gauge over all clients, while it is not zero. A recorder's own sum would be wrong if it was installed
/// late, or has evicted the series.
static GAUGES: Mutex<BTreeMap<Series, u64>> = Mutex::new(BTreeMap::new());

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    name: String,
    labels: Vec<(&'static str, String)>,
}

/// A client's statistics at one time. It is taken under the client's lock, so nothing is formatted yet.
pub(crate) struct Sample {
    client: &'static str,
    counters: Vec<(&'static str, u64)>,
    gauges: Vec<(&'static str, u64)>,
    lags: Vec<(TopicPartition, u64)>,
    brokers: Vec<BrokerStats>,
}

pub(crate) fn of_producer(metrics: &ProducerMetrics, brokers: Vec<BrokerStats>) -> Sample {
    Sample {
        client: "producer",
        counters: vec![
            ("records_total", metrics.records_delivered),
            ("records_failed_total", metrics.records_failed),
            ("records_retried_total", metrics.records_retried),
            ("bytes_total", metrics.bytes_sent),
            ("batches_total", metrics.batches_delivered),
            ("delivery_microseconds_total", metrics.delivery_us_total),
        ],
        gauges: vec![("buffered_bytes", metrics.bytes_buffered as u64)],
        lags: Vec::new(),
        brokers,
    }
}

pub(crate) fn of_consumer(engine: &client::Consumer) -> Sample {
    let metrics = engine.metrics();
    let lag = |partition: &TopicPartition| Some((partition.clone(), engine.current_lag(partition)?.try_into().ok()?));
    Sample {
        client: "consumer",
        counters: vec![
            ("records_total", metrics.records),
            ("bytes_total", metrics.bytes_fetched),
            ("commits_total", metrics.commits),
            ("commits_failed_total", metrics.commits_failed),
            ("rebalances_total", metrics.rebalances),
        ],
        gauges: vec![("partitions", metrics.partitions as u64)],
        lags: engine.assigned().filter_map(|(partition, _)| lag(partition)).collect(),
        brokers: engine.broker_stats(),
    }
}

pub(crate) fn of_share_consumer(engine: &client::ShareConsumer) -> Sample {
    let metrics = engine.metrics();
    Sample {
        client: "share_consumer",
        counters: vec![
            ("records_total", metrics.records),
            ("bytes_total", metrics.bytes_fetched),
            ("acknowledgements_total", metrics.acknowledgements),
            ("acknowledgements_failed_total", metrics.acknowledgements_failed),
            ("locks_lost_total", metrics.locks_lost),
        ],
        gauges: vec![("partitions", metrics.partitions as u64)],
        lags: Vec::new(),
        brokers: engine.broker_stats(),
    }
}

/// Publishes the statistics of one client.
pub(crate) struct Publisher {
    labels: Vec<(&'static str, String)>,
    /// What it has added to each series.
    counters: BTreeMap<Series, u64>,
    gauges: BTreeMap<Series, u64>,
}

impl Publisher {
    pub(crate) fn new(options: &Options, group: Option<&Text>) -> Publisher {
        let mut labels = vec![("client_id", options.client_id.clone())];
        labels.extend(group.map(|group| ("group", group.to_string())));
        Publisher { labels, counters: BTreeMap::new(), gauges: BTreeMap::new() }
    }

    /// Publishes until the client has stopped, and once more after that.
    pub(crate) fn start<E: Engine>(mut self, shared: &Owner<E>, read: fn(&E) -> Sample) {
        let observe = shared.observer(read);
        shared.thread().runtime.spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let (sample, has_ended) = observe();
                self.publish_counters(&sample);
                if has_ended {
                    return self.publish_gauges(BTreeMap::new());
                }
                self.publish_gauges(self.gauges_of(&sample));
            }
        });
    }

    fn series(&self, sample: &Sample, name: &str, more: &[(&'static str, String)]) -> Series {
        Series { name: format!("vltava_{}_{name}", sample.client), labels: [&self.labels, more].concat() }
    }

    fn publish_counters(&mut self, sample: &Sample) {
        let mut totals =
            Vec::from_iter(sample.counters.iter().map(|(name, total)| (self.series(sample, name, &[]), *total)));
        for broker in &sample.brokers {
            let label = [("broker", address(&broker.host, broker.port))];
            let counters = [
                ("responses_total", broker.responses),
                ("round_trip_microseconds_total", broker.round_trip_us),
                ("disconnects_total", broker.disconnects),
            ];
            totals.extend(counters.map(|(name, total)| (self.series(sample, name, &label), total)));
        }
        for (series, total) in totals {
            let counter = counter!(series.name.clone(), series.labels());
            counter.increment(total.saturating_sub(self.counters.insert(series, total).unwrap_or(0)));
        }
    }

    fn gauges_of(&self, sample: &Sample) -> BTreeMap<Series, u64> {
        let lags = sample.lags.iter().map(|((topic, partition), lag)| {
            (self.series(sample, "lag", &[("topic", topic.to_string()), ("partition", partition.to_string())]), *lag)
        });
        sample.gauges.iter().map(|(name, value)| (self.series(sample, name, &[]), *value)).chain(lags).collect()
    }

    /// A series that is no longer listed, such as the lag of a revoked partition, counts as zero.
    fn publish_gauges(&mut self, values: BTreeMap<Series, u64>) {
        let before = std::mem::replace(&mut self.gauges, values);
        let removed = before.keys().filter(|series| !self.gauges.contains_key(series));
        let mut sums = lock(&GAUGES);
        for series in self.gauges.keys().chain(removed) {
            let value_in = |values: &BTreeMap<Series, u64>| values.get(series).copied().unwrap_or(0);
            let sum = value_in(&sums) - value_in(&before) + value_in(&self.gauges);
            match sum {
                0 => sums.remove(series),
                _ => sums.insert(series.clone(), sum),
            };
            gauge!(series.name.clone(), series.labels()).set(sum as f64);
        }
    }
}

impl Series {
    fn labels(&self) -> Vec<Label> {
        self.labels.iter().map(|(name, value)| Label::new(*name, value.clone())).collect()
    }
}
