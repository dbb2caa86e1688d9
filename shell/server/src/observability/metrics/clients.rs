//! The metrics that clients push (KIP-714), and those about them.

use super::definition::single;
use super::scrape::{Metric, Scrape};
use broker::{CLIENT_LABELS, ClientMetrics, ClientSeries};
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use std::collections::BTreeMap;
use std::fmt;

pub const METRICS: &[Metric] = &[
    Metric::counter("vltava_client_telemetry_bytes", |scrape| scrape.sum(|shard| shard.telemetry_bytes))
        .help("Bytes of client metrics received in PushTelemetry requests."),
    Metric::gauge("vltava_client_telemetry_series", |scrape| {
        single(latest(scrape).map(|client| client.series.len()).sum::<usize>())
    })
    .help("Series of clients that this node exports, as kafka_client_*."),
    Metric::counter("vltava_client_telemetry_dropped_points", |scrape| scrape.sum(|shard| shard.dropped_client_points))
        .help("Pushed data points that are not exported, because they exceed a limit or are not a gauge or a sum."),
];

/// The type is always `unknown`, because clients could disagree on it.
pub fn encode(scrape: &Scrape, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let mut families: BTreeMap<&str, Vec<(&ClientMetrics, &ClientSeries)>> = BTreeMap::new();
    for client in latest(scrape) {
        client.series.iter().for_each(|series| families.entry(&series.name).or_default().push((client, series)));
    }
    for (name, members) in families {
        let mut family = encoder.encode_descriptor(name, "Pushed by a client.", None, MetricType::Unknown)?;
        for (client, series) in members {
            let own = series.labels.iter().map(|(name, value)| (name.as_str(), value));
            let labels: Vec<(&str, &String)> = CLIENT_LABELS.into_iter().zip(&client.labels).chain(own).collect();
            family.encode_family(&labels)?.encode_gauge(&series.value)?;
        }
    }
    Ok(())
}

/// A client that has reconnected may have pushed to several shards.
fn latest(scrape: &Scrape) -> impl Iterator<Item = &ClientMetrics> {
    let mut all: Vec<&ClientMetrics> =
        scrape.shards.iter().flat_map(|shard| &shard.clients).map(AsRef::as_ref).collect();
    all.sort_by_key(|client| client.pushed_at);
    all.into_iter().map(|client| (&client.labels, client)).collect::<BTreeMap<_, _>>().into_values()
}
