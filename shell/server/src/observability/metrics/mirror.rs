//! The metrics of mirror links, from the worker's last report. A cluster without links has none.

use super::definition::{Sample, Value, sample, seconds};
use super::scrape::{Metric, Scrape};
use crate::mirroring::LinkMetrics;

const LINK: &[&str] = &["link"];

pub const METRICS: &[Metric] = &[
    Metric::gauge("vltava_mirror_lag_seconds", |scrape| per_link(scrape, |link| link.lag_ms.map(duration)))
        .labels(LINK)
        .help("How old the oldest record that is not copied may be, in the partitions that this broker leads."),
    Metric::gauge("vltava_mirror_lag_offsets", |scrape| per_link(scrape, |link| Some(link.lag_offsets.into())))
        .labels(LINK)
        .help("Offsets that those partitions lack. Does not grow while the source is unreachable."),
    Metric::gauge("vltava_mirror_remaining_seconds", |scrape| per_link(scrape, |link| link.remaining_ms.map(duration)))
        .labels(LINK)
        .help("Estimated time until those partitions have caught up. Absent while the lag does not shrink."),
    Metric::gauge("vltava_mirror_safe_point_age_seconds", |scrape| {
        per_link(scrape, |link| link.safe_point_age_ms.map(duration))
    })
    .labels(LINK)
    .help("Age of the last point up to which a failover is consistent. Reported by one broker, once there is one."),
    Metric::counter("vltava_mirror_copied_bytes", |scrape| per_link(scrape, |link| Some(link.copied_bytes.into())))
        .labels(LINK)
        .help("Bytes of record batches that this broker has copied from the source."),
    Metric::gauge("vltava_mirror_partitions", partitions)
        .labels(&["link", "state"])
        .help("Mirrored partitions that this broker leads: waiting, copying, failing or stopped."),
    Metric::gauge("vltava_mirror_paused", |scrape| per_link(scrape, |link| Some(link.is_paused.into())))
        .labels(LINK)
        .help("1 while the link is paused."),
];

fn per_link(scrape: &Scrape, value: fn(&LinkMetrics) -> Option<Value>) -> Vec<Sample> {
    scrape.process.links.iter().filter_map(|link| Some(sample(&[&link.name], value(link)?))).collect()
}

fn partitions(scrape: &Scrape) -> Vec<Sample> {
    let links = scrape.process.links.iter();
    links.flat_map(|link| link.partitions.iter().map(|(state, count)| sample(&[&link.name, state], *count))).collect()
}

fn duration(ms: u64) -> Value {
    seconds(ms.saturating_mul(1000)).into()
}
