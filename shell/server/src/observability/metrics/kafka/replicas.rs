//! The broker's state, its replicas and logs, and its replica fetchers.

use crate::observability::metrics::definition::{Sample, optional, sample};
use crate::observability::metrics::recent::Counter;
use crate::observability::metrics::scrape::{Metric, Scrape};
use crate::observability::metrics::{remote, vltava};

/// The client id of Kafka's replica fetcher manager.
const FETCHER_CLIENT: &str = "Replica";

pub const METRICS: &[Metric] = &[
    Metric::gauge("kafka_server_kafkaserver_brokerstate", |scrape| {
        optional(scrape.cluster().broker_state.map(|state| state as u64))
    })
    .help("1 starting, 2 waiting to be unfenced, 3 running, 6 in controlled shutdown, 7 stopping.")
    .mbean("kafka.server:type=KafkaServer,name=BrokerState"),
    vltava::UNDER_REPLICATED_PARTITIONS.named("kafka_server_replicamanager_underreplicatedpartitions"),
    vltava::UNDER_MIN_ISR_PARTITIONS.named("kafka_server_replicamanager_underminisrpartitioncount"),
    Metric::gauge("kafka_server_replicamanager_atminisrpartitioncount", |scrape| {
        scrape.count_led(|led| led.in_sync == led.min_in_sync)
    })
    .help("Partitions led by this broker whose ISR size equals min.insync.replicas.")
    .mbean("kafka.server:type=ReplicaManager,name=AtMinIsrPartitionCount"),
    vltava::REPLICAS.named("kafka_server_replicamanager_partitioncount"),
    Metric::gauge("kafka_server_replicamanager_leadercount", leaders)
        .help("Partitions led by this broker. Absent on a dedicated controller.")
        .mbean("kafka.server:type=ReplicaManager,name=LeaderCount"),
    vltava::OFFLINE_REPLICAS.named("kafka_server_replicamanager_offlinereplicacount"),
    vltava::ISR_SHRINKS.named("kafka_server_replicamanager_isrshrinks"),
    vltava::ISR_SHRINKS.untyped("kafka_server_replicamanager_isrshrinkspersec"),
    vltava::ISR_EXPANDS.named("kafka_server_replicamanager_isrexpands"),
    vltava::ISR_EXPANDS.untyped("kafka_server_replicamanager_isrexpandspersec"),
    Metric::gauge("kafka_server_replicamanager_straypartitionscount", |scrape| {
        scrape.sum(|shard| shard.strays.len() as u64)
    })
    .help("Stray replicas on this broker. The name is that of Confluent Server."),
    Metric::gauge("kafka_server_replicamanager_straypartitionstotalsize", |scrape| {
        optional(scrape.process.stray_bytes)
    })
    .help("Their size in bytes."),
    Metric::gauge("kafka_cluster_partition_underminisr", |scrape| {
        scrape.per_partition(|log| log.led.map_or(0, |led| (led.in_sync < led.min_in_sync).into()))
    })
    .labels(&["topic", "partition"])
    .help("1 on the leader if the ISR is below min.insync.replicas, otherwise 0.")
    .mbean("kafka.cluster:type=Partition,name=UnderMinIsr"),
    Metric::gauge("kafka_cluster_partition_atminisr", |scrape| {
        scrape.per_partition(|log| log.led.map_or(0, |led| (led.in_sync == led.min_in_sync).into()))
    })
    .labels(&["topic", "partition"])
    .help("1 on the leader if the ISR size equals min.insync.replicas, otherwise 0.")
    .mbean("kafka.cluster:type=Partition,name=AtMinIsr"),
    Metric::gauge("kafka_cluster_partition_replicascount", |scrape| {
        scrape.per_partition(|log| log.led.map_or(0, |led| led.replicas as u64))
    })
    .labels(&["topic", "partition"])
    .help("Assigned replicas on the leader, and 0 on a follower.")
    .mbean("kafka.cluster:type=Partition,name=ReplicasCount"),
    vltava::LOG_SIZE_BYTES.named("kafka_log_log_size"),
    vltava::LOG_START_OFFSET.named("kafka_log_log_logstartoffset"),
    vltava::LOG_END_OFFSET.named("kafka_log_log_logendoffset"),
    remote::SIZE_BYTES
        .named("kafka_log_log_tiersize")
        .help("Size of the partition's records in the bucket, on its leader. The name is that of Confluent Server."),
    Metric::gauge("kafka_server_replicafetchermanager_maxlag", lag_max)
        .labels(&["clientid"])
        .help("The most records by which a follower on this broker was behind the high watermark after its last fetch.")
        .mbean("kafka.server:type=ReplicaFetcherManager,name=MaxLag"),
    Metric::gauge("kafka_server_replicafetchermanager_minfetchrate", fetch_rate_min)
        .labels(&["clientid"])
        .help("Requests per second of the slowest replica fetcher. There is at least one for each leader.")
        .mbean("kafka.server:type=ReplicaFetcherManager,name=MinFetchRate"),
    Metric::gauge("kafka_server_kafkaserver_linux_disk_read_bytes", |scrape| {
        optional(scrape.process.usage.and_then(|usage| usage.disk_read_bytes))
    })
    .help("Bytes that the process has read from storage devices.")
    .mbean("kafka.server:type=KafkaServer,name=linux-disk-read-bytes"),
    Metric::gauge("kafka_server_kafkaserver_linux_disk_write_bytes", |scrape| {
        optional(scrape.process.usage.and_then(|usage| usage.disk_write_bytes))
    })
    .help("Bytes that the process has written to storage devices.")
    .mbean("kafka.server:type=KafkaServer,name=linux-disk-write-bytes"),
];

/// Dashboards count its series to find the number of brokers.
fn leaders(scrape: &Scrape) -> Vec<Sample> {
    scrape.cluster().broker_state.map(|_| scrape.count_led(|_| true)).unwrap_or_default()
}

fn lag_max(scrape: &Scrape) -> Vec<Sample> {
    let fetchers = scrape.shards.iter().flat_map(|shard| shard.fetchers.values());
    vec![sample(&[&FETCHER_CLIENT], fetchers.map(|fetcher| fetcher.lag_max).max().unwrap_or(0))]
}

fn fetch_rate_min(scrape: &Scrape) -> Vec<Sample> {
    let rates = scrape.shards.iter().enumerate().flat_map(|(index, shard)| {
        // Only the host of a session sends requests.
        let hosted = shard.fetchers.iter().filter(|(_, fetcher)| fetcher.requests > 0);
        hosted.map(move |(leader, _)| scrape.recent.rate(&Counter::ReplicaFetches(index, *leader)))
    });
    vec![sample(&[&FETCHER_CLIENT], rates.reduce(f64::min).unwrap_or(0.0))]
}
