//! The native `vltava_*` metrics and the standard `process_*` metrics.

use super::definition::{Sample, Samples, Value, number, sample, seconds, single};
use super::scrape::{Metric, Scrape};
use broker::{Flow, Locality, PHASES, PartitionMetrics};
use std::collections::{BTreeMap, BTreeSet};

const PARTITION_LABELS: &[&str] = &["topic", "partition"];

pub const HEALTH: &[Metric] = &[
    Metric::gauge("vltava_ready", |scrape| single(health_issues(scrape, true).is_empty()))
        .help("1 if no health check fails, otherwise 0."),
    Metric::gauge("vltava_health_check_failed", |scrape| health_issues(scrape, true))
        .alias("vltava_ailment")
        .labels(&["kind"])
        .help("1 for each failed health check. Absent while the check passes."),
    Metric::gauge("vltava_health_check_warning", |scrape| health_issues(scrape, false))
        .alias("vltava_notice")
        .labels(&["kind"])
        .help("1 for each current health warning. Warnings do not affect readiness."),
    Metric::gauge("vltava_clock_skew_seconds", clock_skews)
        .labels(&["node_id"])
        .help("How far a node's system clock was ahead of this node's cluster time at the last comparison. Negative if behind."),
    ACTIVE_CONTROLLER,
    Metric::gauge("vltava_brokers_alive", |scrape| single(scrape.cluster().brokers))
        .help("Unfenced brokers that are not in controlled shutdown. Every node reports it.")
        .mbean("kafka.controller:type=KafkaController,name=ActiveBrokerCount"),
    Metric::gauge("vltava_offline_partitions", |scrape| single(scrape.cluster().leaderless))
        .alias("vltava_leaderless_partitions")
        .help("Partitions in the cluster that have no leader. Every node reports it.")
        .mbean("kafka.controller:type=KafkaController,name=OfflinePartitionsCount"),
];

pub const REPLICATION: &[Metric] = &[
    UNDER_REPLICATED_PARTITIONS,
    UNDER_MIN_ISR_PARTITIONS,
    OFFLINE_REPLICAS,
    REPLICAS,
    LEADERS,
    ISR_SHRINKS,
    ISR_EXPANDS,
    Metric::counter("vltava_scrubbed_bytes", |scrape| scrape.sum(|shard| shard.repairs.scrubbed_bytes))
        .help("Bytes of logs that scrubbing has verified."),
    Metric::counter("vltava_replica_damage_findings", |scrape| scrape.sum(|shard| shard.repairs.findings))
        .help("Replicas on this broker that were found damaged. Check the disk if this rises."),
    Metric::counter("vltava_replica_repairs", |scrape| scrape.sum(|shard| shard.repairs.repairs))
        .help("Damaged replicas on this broker that are online again."),
    Metric::counter("vltava_repair_fetched_bytes", |scrape| scrape.sum(|shard| shard.repairs.fetched_bytes))
        .help("Bytes read from other replicas to fill damaged ranges."),
];

pub const REQUESTS: &[Metric] = &[
    REQUEST_COUNT,
    Metric::counter("vltava_request_bytes", |scrape| scrape.per_api(|api| api.request_bytes))
        .labels(&["api"])
        .help("Request bytes received.")
        .mbean("kafka.network:type=RequestMetrics,name=RequestBytes"),
    Metric::counter("vltava_response_bytes", |scrape| scrape.per_api(|api| api.response_bytes))
        .labels(&["api"])
        .help("Response bytes sent."),
    Metric::counter("vltava_throttled_requests", |scrape| scrape.per_api(|api| api.throttled))
        .labels(&["api"])
        .help("Requests throttled because the client exceeded a quota."),
    REQUEST_ERRORS,
    Metric::histogram("vltava_request_duration_seconds", request_durations)
        .labels(&["api"])
        .help("Request latency, from receiving a request until its response is queued for sending.")
        .mbean("kafka.network:type=RequestMetrics,name=TotalTimeMs"),
    Metric::counter("vltava_request_phase_seconds", request_phases).labels(&["api", "phase"]).help(
        "Request time by phase: queue (before processing), work (processing, including the wait for \
             replication or new records) and order (waiting for earlier responses on the connection).",
    ),
    Metric::gauge("vltava_waiting_requests", |scrape| scrape.sum(|shard| shard.waiting_requests as u64))
        .help("Requests in progress, including delayed produce and fetch requests (Kafka's purgatory)."),
    Metric::gauge("vltava_request_memory_bytes", |scrape| single(scrape.process.memory.held()))
        .help("Memory held by requests and unsent responses. See queued.max.request.bytes.")
        .mbean("kafka.network:type=SocketServer,name=MemoryPoolUsed"),
    Metric::gauge("vltava_connections", |scrape| scrape.sum(|shard| shard.connections as u64))
        .help("Open inbound connections from clients and other nodes.")
        .mbean("kafka.server:type=socket-server-metrics"),
];

pub const THROUGHPUT: &[Metric] = &[
    Metric::counter("vltava_appended_bytes", |scrape| scrape.sum(|shard| shard.bytes_appended))
        .help("Record batch bytes appended as the leader.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec"),
    Metric::counter("vltava_fetched_bytes", |scrape| scrape.sum(|shard| shard.bytes_fetched))
        .help("Record batch bytes sent to consumers and followers.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec"),
    Metric::counter("vltava_topic_records_in", |scrape| scrape.per_topic(|topic| topic.records_in))
        .labels(&["topic"])
        .help("Records appended to the topic as the leader.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec"),
    Metric::counter("vltava_topic_bytes_in", |scrape| scrape.per_topic(|topic| topic.bytes_in))
        .labels(&["topic"])
        .help("Record batch bytes appended to the topic as the leader.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec"),
    Metric::counter("vltava_topic_bytes_out", |scrape| scrape.per_topic(|topic| topic.bytes_out))
        .labels(&["topic"])
        .help("Record batch bytes of the topic sent to consumers and followers.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec"),
    Metric::counter("vltava_rack_bytes", rack_bytes).labels(&["flow", "locality"]).help(
        "Record batch bytes received from producers (produce), and sent to followers (replicate) and consumers (consume), \
         by the peer's rack: same_rack, cross_rack or unknown. Only on a broker with broker.rack.",
    ),
];

pub const PARTITIONS: &[Metric] = &[
    LOG_SIZE_BYTES,
    LOG_START_OFFSET,
    LOG_END_OFFSET,
    Metric::gauge("vltava_high_watermark", |scrape| scrape.per_partition(|log| number(log.high_watermark)))
        .labels(PARTITION_LABELS)
        .help("Offset of the first uncommitted record. Consumers can read the records below it."),
    Metric::gauge("vltava_partition_offline", |scrape| scrape.per_partition(|log| log.offline.into()))
        .labels(PARTITION_LABELS)
        .help("1 if this broker's replica is offline, otherwise 0."),
];

pub const DISKS: &[Metric] = &[
    Metric::gauge("vltava_disk_free_bytes", |scrape| scrape.per_directory(|directory| directory.usable_bytes))
        .labels(&["directory"])
        .help("Usable space on the log directory's file system."),
    Metric::gauge("vltava_disk_size_bytes", |scrape| scrape.per_directory(|directory| directory.total_bytes))
        .labels(&["directory"])
        .help("Total size of the log directory's file system."),
    Metric::gauge("vltava_directory_failed", |scrape| scrape.per_directory(|directory| directory.failed.into()))
        .labels(&["directory"])
        .help("1 if the log directory is offline, otherwise 0.")
        .mbean("kafka.log:type=LogManager,name=LogDirectoryOffline"),
    Metric::counter("vltava_disk_calls", |scrape| scrape.per_disk_call(|totals| totals.calls.into()))
        .labels(&["directory", "call"])
        .help(
            "Disk I/O calls by type: read, write, sync (fsync) and names (opening, renaming and deleting files, \
             and small files such as checkpoints). Excludes sendfile.",
        ),
    Metric::counter("vltava_disk_call_seconds", |scrape| {
        scrape.per_disk_call(|totals| Value::Float(seconds(totals.us_sum)))
    })
    .labels(&["directory", "call"])
    .help("Time spent in disk I/O calls. Divide by vltava_disk_calls_total for the mean disk latency."),
    Metric::gauge("vltava_directory_dirty_bytes", |scrape| {
        scrape.per_write_back(|backlog| Some(backlog.dirty_bytes()))
    })
    .labels(&["directory"])
    .help("Data that awaits write-back, at most. Appends are delayed while it exceeds the limit."),
    Metric::gauge("vltava_directory_dirty_limit_bytes", |scrape| {
        scrape.per_write_back(|backlog| backlog.limit_bytes())
    })
    .labels(&["directory"])
    .help("The current limit on data that awaits write-back (vltava.log.dirty.bytes.max)."),
];

pub const GROUPS: &[Metric] = &[
    Metric::gauge("vltava_groups", groups)
        .labels(&["type", "state"])
        .help("Groups that this broker coordinates, by type: classic, consumer, share or streams.")
        .mbean("kafka.server:type=group-coordinator-metrics,name=group-count"),
    Metric::large_gauge("vltava_group_members", group_members)
        .labels(&["group", "state"])
        .help("Members of each group that this broker coordinates."),
    Metric::large_gauge("vltava_group_committed_offset", committed_offsets)
        .labels(&["group", "topic", "partition"])
        .help("The group's committed offset. For the lag of any partition, subtract it, or a higher vltava_log_start_offset, from vltava_high_watermark."),
    Metric::large_gauge("vltava_group_lag", |scrape| scrape.per_lag(|lag| lag.records))
        .labels(&["group", "topic", "partition"])
        .help(
            "Consumer lag: high watermark minus committed offset, without deleted records. \
             The group coordinator reports it only for \
             partitions of which it has a replica.",
        ),
    Metric::large_gauge("vltava_group_lag_seconds", |scrape| scrape.per_lag(|lag| lag.seconds))
        .labels(&["group", "topic", "partition"])
        .help("Age of the oldest record in vltava_group_lag, by its timestamp."),
];

fn producer_ids(scrape: &Scrape) -> Vec<Sample> {
    let mut counts = std::collections::BTreeMap::<&str, usize>::new();
    for (topic, count) in scrape.shards.iter().flat_map(|shard| &shard.producer_ids) {
        let series = if scrape.traffic.len() <= super::scrape::TOPICS_MAX || scrape.traffic.contains_key(topic) {
            topic.as_str()
        } else {
            super::scrape::OTHERS
        };
        *counts.entry(series).or_default() += count;
    }
    counts.into_iter().map(|(topic, count)| sample(&[&topic], count)).collect()
}

pub const TRANSACTIONS: &[Metric] = &[
    Metric::gauge("vltava_producer_ids", producer_ids).labels(&["topic"]).help(
        "Idempotent and transactional producers that this broker's replicas remember. A producer counts once for each \
         partition that it wrote to.",
    ),
    Metric::gauge("vltava_transactional_ids", |scrape| scrape.sum(|shard| shard.transactions.ids as u64))
        .help("Transactional ids that this broker coordinates."),
    Metric::gauge("vltava_open_transactions", |scrape| scrape.sum(|shard| shard.transactions.open as u64))
        .help("Open transactions that this broker coordinates."),
    Metric::gauge("vltava_oldest_transaction_age_seconds", oldest_transaction_age)
        .help("Age of the oldest open transaction that this broker coordinates, or 0 if there is none."),
    Metric::gauge("vltava_last_stable_offset_lag", |scrape| scrape.per_partition(last_stable_offset_lag))
        .labels(PARTITION_LABELS)
        .help("High watermark minus last stable offset: the records that read_committed consumers cannot read yet.")
        .mbean("kafka.cluster:type=Partition,name=LastStableOffsetLag"),
];

pub const TLS: &[Metric] = &[
    Metric::gauge("vltava_certificate_expiry_timestamp_seconds", certificate_expiry)
        .alias("vltava_certificate_end_seconds")
        .labels(&["listener"])
        .help("Expiry time of the listener's certificate, in seconds since the Unix epoch."),
    Metric::counter("vltava_tls_handshakes", |scrape| scrape.per_tls_listener(|tls| tls.made))
        .labels(&["listener"])
        .help("Successful TLS handshakes on a Kafka listener."),
    Metric::counter("vltava_tls_handshakes_failed", |scrape| scrape.per_tls_listener(|tls| tls.failed))
        .labels(&["listener"])
        .help("Failed TLS handshakes on a Kafka listener."),
];

pub const PROCESS: &[Metric] = &[
    Metric::counter("process_cpu_seconds", |scrape| scrape.usage(|usage| Value::Float(usage.cpu_seconds)))
        .help("User and system CPU time."),
    Metric::gauge("process_resident_memory_bytes", |scrape| scrape.usage(|usage| usage.memory_bytes.into()))
        .help("Resident memory (RSS)."),
    Metric::gauge("process_open_fds", |scrape| scrape.usage(|usage| usage.open_files.into()))
        .help("Open file descriptors."),
    Metric::gauge("process_max_fds", |scrape| scrape.usage(|usage| usage.max_files.into()))
        .help("Limit on open file descriptors."),
];

// `kafka` exports these under a second name.
pub const ACTIVE_CONTROLLER: Metric =
    Metric::gauge("vltava_active_controller", |scrape| single(scrape.cluster().is_controller))
        .help("1 on the active controller, otherwise 0.")
        .mbean("kafka.controller:type=KafkaController,name=ActiveControllerCount");
pub const UNDER_REPLICATED_PARTITIONS: Metric =
    Metric::gauge("vltava_under_replicated_partitions", |scrape| scrape.count_led(|led| led.in_sync < led.replicas))
        .help("Partitions led by this broker that have a replica outside the ISR.")
        .mbean("kafka.server:type=ReplicaManager,name=UnderReplicatedPartitions");
pub const UNDER_MIN_ISR_PARTITIONS: Metric =
    Metric::gauge("vltava_under_min_isr_partitions", |scrape| scrape.count_led(|led| led.in_sync < led.min_in_sync))
        .help("Partitions led by this broker whose ISR is below min.insync.replicas. They reject acks=all writes.")
        .mbean("kafka.server:type=ReplicaManager,name=UnderMinIsrPartitionCount");
pub const OFFLINE_REPLICAS: Metric =
    Metric::gauge("vltava_offline_replicas", |scrape| single(scrape.partitions().filter(|log| log.offline).count()))
        .help("Offline replicas on this broker.")
        .mbean("kafka.server:type=ReplicaManager,name=OfflineReplicaCount");
pub const REPLICAS: Metric = Metric::gauge("vltava_replicas", |scrape| single(scrape.partitions().count()))
    .help("Partition replicas on this broker.")
    .mbean("kafka.server:type=ReplicaManager,name=PartitionCount");
pub const LEADERS: Metric = Metric::gauge("vltava_leaders", |scrape| scrape.count_led(|_| true))
    .help("Partitions led by this broker.")
    .mbean("kafka.server:type=ReplicaManager,name=LeaderCount");
pub const ISR_SHRINKS: Metric = Metric::counter("vltava_isr_shrinks", |scrape| scrape.sum(|shard| shard.isr_shrinks))
    .help("ISR shrinks of partitions led by this broker.")
    .mbean("kafka.server:type=ReplicaManager,name=IsrShrinksPerSec");
pub const ISR_EXPANDS: Metric = Metric::counter("vltava_isr_expands", |scrape| scrape.sum(|shard| shard.isr_growths))
    .alias("vltava_isr_growths")
    .help("ISR expansions of partitions led by this broker.")
    .mbean("kafka.server:type=ReplicaManager,name=IsrExpandsPerSec");
pub const REQUEST_COUNT: Metric = Metric::counter("vltava_requests", |scrape| scrape.per_api(|api| api.requests))
    .labels(&["api"])
    .help("Requests received.")
    .mbean("kafka.network:type=RequestMetrics,name=RequestsPerSec");
pub const REQUEST_ERRORS: Metric = Metric::counter("vltava_request_errors", request_errors)
    .labels(&["api", "error"])
    .help("Error codes other than NONE in responses. One response can contain several.")
    .mbean("kafka.network:type=RequestMetrics,name=ErrorsPerSec");
pub const LOG_SIZE_BYTES: Metric =
    Metric::gauge("vltava_log_size_bytes", |scrape| scrape.per_partition(|log| log.size_bytes))
        .labels(PARTITION_LABELS)
        .help("Size of the replica's log in bytes.")
        .mbean("kafka.log:type=Log,name=Size");
pub const LOG_START_OFFSET: Metric =
    Metric::gauge("vltava_log_start_offset", |scrape| scrape.per_partition(|log| number(log.log_start_offset)))
        .labels(PARTITION_LABELS)
        .help("First offset in the replica's log.")
        .mbean("kafka.log:type=Log,name=LogStartOffset");
pub const LOG_END_OFFSET: Metric =
    Metric::gauge("vltava_log_end_offset", |scrape| scrape.per_partition(|log| number(log.log_end_offset)))
        .labels(PARTITION_LABELS)
        .help("Offset of the next record appended to the replica's log.")
        .mbean("kafka.log:type=Log,name=LogEndOffset");

fn clock_skews(scrape: &Scrape) -> Vec<Sample> {
    let skews = scrape.shards.iter().flat_map(|shard| &shard.clock_skews_ms);
    skews.map(|(node, ms)| sample(&[node], ms / 1000)).collect()
}

/// One sample per kind: several shards can report the same one.
fn health_issues(scrape: &Scrape, is_failure: bool) -> Vec<Sample> {
    let issues = scrape.shards.iter().flat_map(|shard| &shard.ailments);
    let kinds: BTreeSet<&str> = issues.filter(|issue| issue.hinders == is_failure).map(|issue| issue.kind).collect();
    kinds.iter().map(|kind| sample(&[kind], true)).collect()
}

fn request_errors(scrape: &Scrape) -> Vec<Sample> {
    let mut errors: BTreeMap<(String, String), u64> = BTreeMap::new();
    for ((api, code), count) in scrape.shards.iter().flat_map(|shard| &shard.errors) {
        *errors.entry((api.to_string(), format!("{code:?}"))).or_default() += count;
    }
    errors.iter().map(|((api, error), count)| sample(&[api, error], *count)).collect()
}

fn request_durations(scrape: &Scrape) -> Vec<Sample> {
    scrape.apis.iter().map(|(name, api)| sample(&[name], Value::Histogram(Box::new(api.total.clone())))).collect()
}

fn rack_bytes(scrape: &Scrape) -> Vec<Sample> {
    let of = |flow: Flow, locality: Locality| {
        let shards = scrape.shards.iter().filter_map(|shard| shard.rack_bytes);
        let bytes = shards.map(|bytes| bytes.get(flow, locality)).reduce(u64::saturating_add)?;
        Some(sample(&[&flow.name(), &locality.name()], bytes))
    };
    Flow::ALL.into_iter().flat_map(|flow| Locality::ALL.map(|locality| of(flow, locality))).flatten().collect()
}

fn request_phases(scrape: &Scrape) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (name, api) in &scrape.apis {
        for (phase, times) in PHASES.iter().zip(&api.phases) {
            samples.push(sample(&[name, phase], Value::Float(seconds(times.us_sum))));
        }
    }
    samples
}

fn groups(scrape: &Scrape) -> Vec<Sample> {
    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for group in scrape.shards.iter().flat_map(|shard| &shard.groups) {
        *counts.entry((group.kind, group.state)).or_default() += 1;
    }
    counts.iter().map(|((kind, state), count)| sample(&[kind, state], *count)).collect()
}

fn group_members(scrape: &Scrape) -> Samples<'_> {
    let groups = scrape.shards.iter().flat_map(|shard| &shard.groups);
    Box::new(groups.map(|group| sample(&[&group.group, &group.state], group.members)))
}

fn committed_offsets(scrape: &Scrape) -> Samples<'_> {
    let positions = scrape.positions();
    Box::new(positions.map(|(group, (topic, partition, offset))| sample(&[group, topic, partition], number(*offset))))
}

fn oldest_transaction_age(scrape: &Scrape) -> Vec<Sample> {
    let oldest = scrape.shards.iter().filter_map(|shard| shard.transactions.oldest).min();
    let age_ms = oldest.map_or(0, |oldest| scrape.process.now.0.saturating_sub(oldest.0));
    single(u64::try_from(age_ms).unwrap_or(0) / 1000)
}

fn last_stable_offset_lag(log: &PartitionMetrics) -> u64 {
    number(log.high_watermark).saturating_sub(number(log.last_stable_offset))
}

fn certificate_expiry(scrape: &Scrape) -> Vec<Sample> {
    scrape.per_tls_listener(|tls| u64::try_from(tls.ends).unwrap_or(0))
}
