//! The metrics of share groups.

use super::definition::{Sample, number, sample};
use super::scrape::{Metric, Scrape};
use broker::{ShareCounters, SharePartitionMetrics, SharePosition};
use std::collections::BTreeMap;

const LABELS: &[&str] = &["group", "topic", "partition"];

pub const METRICS: &[Metric] = &[
    Metric::gauge("vltava_share_group_lag", lags).labels(LABELS).help(
        "Records that the share group has not acknowledged or archived. The share coordinator reports it only for \
         partitions of which it has a replica.",
    ),
    Metric::gauge("vltava_share_group_start_offset", |scrape| per_position(scrape, |at| Some(number(at.start_offset))))
        .labels(LABELS)
        .help("Every record before this offset is acknowledged or archived. Reported by the share coordinator."),
    Metric::gauge("vltava_share_group_completed_records", |scrape| {
        per_position(scrape, |at| Some(at.complete.unsigned_abs()))
    })
    .labels(LABELS)
    .help(
        "Acknowledged and archived records from the start offset on. Subtract it and the start offset from \
         vltava_high_watermark for the lag of any partition.",
    ),
    Metric::gauge("vltava_share_group_acquired_records", |scrape| per_partition(scrape, |state| state.acquired))
        .labels(LABELS)
        .help("Records that are locked by a consumer. Reported by the partition's leader while the group reads it."),
    Metric::gauge("vltava_share_group_archiving_records", |scrape| per_partition(scrape, |state| state.archiving))
        .labels(LABELS)
        .help("Records whose dead letters are not committed yet."),
    Metric::gauge("vltava_share_sessions", |scrape| scrape.sum(|shard| shard.shares.sessions as u64))
        .help("Open share sessions, which group.share.max.share.sessions limits.")
        .mbean("kafka.server:type=ShareSessionCache,name=ShareSessionsCount"),
    Metric::counter("vltava_share_deliveries", |scrape| scrape.sum(|shard| shard.shares.records.delivered))
        .help("Records that share consumers have acquired, including redeliveries."),
    Metric::counter("vltava_share_acknowledgements", acknowledgements)
        .labels(&["type"])
        .help("Acknowledged records by type: accept, release, reject or renew.")
        .mbean("kafka.server:type=ShareGroupMetrics,name=RecordAcknowledgementsPerSec"),
    Metric::counter("vltava_share_lock_timeouts", |scrape| scrape.sum(|shard| shard.shares.records.expired))
        .help("Records whose acquisition lock expired.")
        .mbean("kafka.server:type=SharePartitionMetrics,name=AcquisitionLockTimeoutPerSec"),
    Metric::counter("vltava_share_dead_letters", |scrape| scrape.sum(|shard| shard.shares.records.dead_letters))
        .help("Records written to dead-letter topics."),
    Metric::counter("vltava_share_given_up_records", |scrape| {
        scrape.sum(|shard| shard.shares.records.rejected.saturating_add(shard.shares.records.exhausted))
    })
    .help("Records that were rejected or ran out of deliveries."),
    Metric::counter("vltava_share_discarded_records", |scrape| scrape.sum(|shard| shard.shares.records.discarded))
        .help("Given-up records that were archived without a dead letter."),
    Metric::counter("vltava_share_removed_records", |scrape| scrape.sum(|shard| shard.shares.records.removed))
        .help("Offsets that retention or DeleteRecords removed before a share group had acknowledged them."),
    Metric::counter("vltava_share_rewound_records", |scrape| scrape.sum(|shard| shard.shares.records.rewound))
        .help("Offsets that share groups deliver again, because their partition had lost the first records at them."),
];

fn per_position(scrape: &Scrape, value: impl Fn(&SharePosition) -> Option<u64>) -> Vec<Sample> {
    let positions = scrape.shards.iter().flat_map(|shard| &shard.shares.positions);
    positions.filter_map(|at| Some(sample(&[&at.group, &at.topic, &at.partition], value(at)?))).collect()
}

fn per_partition(scrape: &Scrape, value: fn(&SharePartitionMetrics) -> i64) -> Vec<Sample> {
    let partitions = scrape.shards.iter().flat_map(|shard| &shard.shares.partitions);
    partitions
        .map(|state| sample(&[&state.group, &state.topic, &state.partition], value(state).unsigned_abs()))
        .collect()
}

fn lags(scrape: &Scrape) -> Vec<Sample> {
    let logs: BTreeMap<_, _> = scrape.partitions().map(|log| ((&log.topic, log.partition), log)).collect();
    per_position(scrape, |at| {
        let log = logs.get(&(&at.topic, at.partition))?;
        let lag = log.high_watermark.minus(at.start_offset).saturating_sub(at.complete);
        Some(u64::try_from(lag.min(log.high_watermark.minus(log.log_start_offset))).unwrap_or(0))
    })
}

fn acknowledgements(scrape: &Scrape) -> Vec<Sample> {
    let of_type = |name: &str, value: fn(&ShareCounters) -> u64| {
        sample(&[&name], scrape.shards.iter().map(|shard| value(&shard.shares.records)).sum::<u64>())
    };
    vec![
        of_type("accept", |records| records.accepted),
        of_type("release", |records| records.released),
        of_type("reject", |records| records.rejected),
        of_type("renew", |records| records.renewed),
    ]
}
