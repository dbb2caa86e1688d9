//! The metrics of tiered storage. A broker without a bucket has none.

use super::definition::{Sample, number, sample};
use super::scrape::{Metric, Scrape};
use crate::remote::{Operation, Totals};
use broker::RemoteMetrics;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const PARTITION_LABELS: &[&str] = &["topic", "partition"];

pub const METRICS: &[Metric] = &[
    Metric::gauge("vltava_remote_upload_lag_records", |scrape| per_leader(scrape, |it| Some(it.lag_records.unsigned_abs())))
        .labels(PARTITION_LABELS)
        .help("Offsets that are not uploaded yet, including those in the active segment. Reported by the leader."),
    Metric::gauge("vltava_remote_upload_lag_bytes", |scrape| per_leader(scrape, |it| Some(it.lag_bytes)))
        .labels(PARTITION_LABELS)
        .help("The estimated size of those records.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=RemoteCopyLagBytes"),
    SIZE_BYTES,
    Metric::gauge("vltava_local_log_start_offset", |scrape| per_leader(scrape, |it| Some(number(it.local_start_offset))))
        .labels(PARTITION_LABELS)
        .help("The first offset on the leader's disk. Earlier records are read from the bucket."),
    Metric::gauge("vltava_remote_restore_point_age_seconds", |scrape| {
        scrape.shards.iter().filter_map(|shard| Some(sample(&[], shard.restore_point_age_ms? / 1000))).collect()
    })
    .help(
        "Time since the last point up to which the bucket has every record and transaction. Reported by the active \
         controller, and only while there is a restore point.",
    ),
    Metric::counter("vltava_remote_requests", |scrape| per_operation(scrape, |totals| &totals.requests))
        .labels(&["operation"])
        .help("Requests to the bucket: put, get, list and delete. Excludes immediate retries and the further pages of a listing."),
    Metric::counter("vltava_remote_request_errors", |scrape| per_operation(scrape, |totals| &totals.errors))
        .labels(&["operation"])
        .help("Requests to the bucket that failed."),
    Metric::counter("vltava_remote_bytes", |scrape| per_operation(scrape, |totals| &totals.bytes))
        .labels(&["operation"])
        .help("Bytes uploaded (put) and downloaded (get)."),
    Metric::gauge("vltava_remote_cache_bytes", |scrape| {
        scrape.process.bucket.iter().flat_map(|_| scrape.sum(|shard| shard.remote_cache_bytes)).collect()
    })
    .help("Disk space reserved for downloaded records, at least 1 MiB per chunk. See vltava.remote.cache.bytes."),
];

pub const SIZE_BYTES: Metric =
    Metric::gauge("vltava_remote_size_bytes", |scrape| per_leader(scrape, |it| it.size_bytes))
        .labels(PARTITION_LABELS)
        .help("Size of the partition's records in the bucket.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=RemoteLogSizeBytes");

fn per_leader(scrape: &Scrape, value: fn(RemoteMetrics) -> Option<u64>) -> Vec<Sample> {
    scrape.partitions().filter_map(|log| Some(sample(&[&log.topic, &log.partition], value(log.remote?)?))).collect()
}

fn per_operation(scrape: &Scrape, value: fn(&Totals) -> &AtomicU64) -> Vec<Sample> {
    let Some(bucket) = &scrape.process.bucket else { return Vec::new() };
    Operation::ALL.map(|operation| sample(&[&operation.name()], value(bucket.totals(operation)).load(Relaxed))).into()
}
