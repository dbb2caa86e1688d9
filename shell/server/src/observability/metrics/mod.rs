//! Encodes `/metrics` in the OpenMetrics text format.
//!
//! `vltava` defines the native metrics, and `kafka` those named like the JMX exporter's. `docs/metrics.md` is generated
//! from the same definitions: `UPDATE_EXPECT=1 cargo test -p vltava-server --lib metrics`.

mod clients;
mod definition;
mod kafka;
mod lag;
mod memory;
mod mirror;
mod recent;
mod remote;
mod scrape;
mod share;
#[cfg(test)]
mod tests;
mod unread;
mod vltava;

pub use scrape::{History, Process, Scrape};

use broker::bucket_bound_us;
use definition::{Sample, Samples, Value, seconds};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use scrape::Metric;
use std::fmt;
use std::sync::Arc;

/// Every metric, by its heading in the reference.
const SECTIONS: &[(&str, &[Metric])] = &[
    ("Health and cluster", vltava::HEALTH),
    ("Replication", vltava::REPLICATION),
    ("Requests and connections", vltava::REQUESTS),
    ("Memory", memory::METRICS),
    ("Throughput", vltava::THROUGHPUT),
    ("Partitions", vltava::PARTITIONS),
    ("Disks", vltava::DISKS),
    ("Tiered storage", remote::METRICS),
    ("Mirror links", mirror::METRICS),
    ("Consumer groups and consumer lag", vltava::GROUPS),
    ("Share groups", share::METRICS),
    ("Transactions", vltava::TRANSACTIONS),
    ("Client metrics", clients::METRICS),
    ("TLS", vltava::TLS),
    ("Process (Linux only)", vltava::PROCESS),
    ("JMX exporter names: topics", kafka::topics::METRICS),
    ("JMX exporter names: replicas", kafka::replicas::METRICS),
    ("JMX exporter names: requests", kafka::requests::METRICS),
    ("JMX exporter names: connections and threads", kafka::network::METRICS),
    ("JMX exporter names: groups", kafka::groups::METRICS),
    ("JMX exporter names: controller", kafka::controller::METRICS),
    ("JMX exporter names: KRaft", kafka::raft::METRICS),
    ("JMX exporter names: ZooKeeper", kafka::zookeeper::METRICS),
];

/// Passes each line of the page to `visit`, until that fails. The page can be far larger than the scrape.
pub fn visit_lines(scrape: Arc<Scrape>, visit: &mut dyn FnMut(&str) -> fmt::Result) -> fmt::Result {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Shared(scrape)));
    text::encode(&mut Lines { line: String::new(), visit }, &registry)
}

struct Lines<'a> {
    line: String,
    visit: &'a mut dyn FnMut(&str) -> fmt::Result,
}

impl fmt::Write for Lines<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.line.push_str(text);
        // The encoder flushes its buffer in the middle of lines.
        if let Some(end) = self.line.rfind('\n') {
            // Prometheus's classic text format has no such type. Both formats take a metric without one for untyped.
            let is_kept = |line: &&str| !(line.starts_with("# TYPE ") && line.ends_with(" unknown\n"));
            self.line[..=end].split_inclusive('\n').filter(is_kept).try_for_each(&mut self.visit)?;
            self.line.drain(..=end);
        }
        Ok(())
    }
}

struct Shared(Arc<Scrape>);

impl Collector for Shared {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in SECTIONS.iter().flat_map(|(_, metrics)| *metrics) {
            let help =
                metric.mbean.map_or_else(|| metric.help.to_owned(), |mbean| format!("{} JMX: {mbean}", metric.help));
            let alias = metric.alias.map(|alias| (alias, format!("Alias of {}.", metric.name)));
            for (name, help) in std::iter::once((metric.name, help)).chain(alias) {
                encode_samples(
                    encoder.encode_descriptor(name, &help, None, metric.kind)?,
                    metric,
                    metric.samples(&self.0),
                )?;
            }
        }
        clients::encode(&self.0, &mut encoder)
    }
}

/// Required by `Collector`.
impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scrape").finish_non_exhaustive()
    }
}

fn encode_samples(mut encoder: MetricEncoder<'_>, metric: &Metric, samples: Samples<'_>) -> fmt::Result {
    for Sample { labels, value } in samples {
        let labels: Vec<(&str, &String)> = metric.labels.iter().copied().zip(&labels).collect();
        if labels.is_empty() {
            encode_value(&mut encoder, metric.kind, &value)?;
        } else {
            encode_value(&mut encoder.encode_family(&labels)?, metric.kind, &value)?;
        }
    }
    Ok(())
}

fn encode_value(encoder: &mut MetricEncoder<'_>, kind: MetricType, value: &Value) -> fmt::Result {
    match (value, kind) {
        (Value::Integer(value), MetricType::Counter) => encoder.encode_counter::<NoLabelSet, _, u64>(value, None),
        (Value::Float(value), MetricType::Counter) => encoder.encode_counter::<NoLabelSet, _, u64>(value, None),
        (Value::Integer(value), _) => encoder.encode_gauge(&i64::try_from(*value).unwrap_or(i64::MAX)),
        (Value::Signed(value), _) => encoder.encode_gauge(value),
        (Value::Float(value), _) => encoder.encode_gauge(value),
        (Value::Histogram(times), _) => {
            let bounds = (0..).map(|index| bucket_bound_us(index).map_or(f64::INFINITY, seconds));
            let buckets: Vec<(f64, u64)> = bounds.zip(times.buckets).collect();
            encoder.encode_histogram::<NoLabelSet>(seconds(times.us_sum), times.buckets.iter().sum(), &buckets, None)
        }
    }
}
