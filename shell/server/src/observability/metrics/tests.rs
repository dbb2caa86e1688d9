//! Tests the encoded metrics, and generates `docs/metrics.md` from their definitions.

use super::scrape::{OTHERS, TOPICS_MAX};
use super::*;
use crate::platform::Usage;
use crate::remote::{Location, ObjectBucket};
use crate::security::tls;
use crate::storage::disk_latency::{Call, DiskLatency};
use crate::storage::write_back::Limit;
use broker::Settings;
use broker::types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, Timestamp};
use broker::{ApiMetrics, DirectoryMetrics, GroupMetrics, LeaderMetrics, MetricsSnapshot, TopicMetrics};
use std::collections::BTreeSet;
use std::time::Duration;

/// Two shards that yield a sample for every metric.
fn fixture() -> (Vec<MetricsSnapshot>, Process) {
    let mut one = MetricsSnapshot { connections: 2, restore_point_age_ms: Some(3000), ..MetricsSnapshot::default() };
    one.rack_bytes = Some(broker::RackBytes::default());
    let topic = Text::from("orders");
    one.partitions.push(broker::PartitionMetrics {
        topic: topic.clone(),
        high_watermark: Offset(10),
        last_stable_offset: Offset(7),
        ..broker::PartitionMetrics::default()
    });
    let mut other = MetricsSnapshot { connections: 1, ..MetricsSnapshot::default() };
    other.groups.push(GroupMetrics {
        kind: "classic",
        group: Text::from("billing"),
        state: "Stable",
        members: 3,
        committed: vec![(topic, PartitionIndex(0), Offset(4))],
    });
    let (group, topic, partition) = (Text::from("workers"), Text::from("orders"), PartitionIndex(0));
    let position = broker::SharePosition { group, topic, partition, start_offset: Offset(3), complete: 2 };
    let (group, topic) = (position.group.clone(), position.topic.clone());
    one.shares.partitions.push(broker::SharePartitionMetrics { group, topic, partition, acquired: 4, archiving: 1 });
    other.shares.positions.push(position);
    (one.shares.sessions, other.shares.sessions) = (1, 2);
    (one.shares.records.rejected, other.shares.records.rejected) = (3, 4);
    other.transactions = broker::TransactionMetrics { ids: 4, open: 2, oldest: Some(Timestamp(5_000)) };
    one.clock_skews_ms.insert(broker::types::NodeId(2), -7000);
    one.producer_ids.push((Text::from("orders"), 3));
    one.partitions[0].led = Some(LeaderMetrics { replicas: 3, in_sync: 1, min_in_sync: 2 });
    one.ailments.push(broker::HealthIssue::hinders("under_min_isr", ""));
    one.ailments.push(broker::HealthIssue::note("slow_disk", ""));
    let traffic =
        TopicMetrics { records_in: 5, bytes_in: 50, bytes_out: 20, replication_bytes_out: 15, ..Default::default() };
    one.traffic.insert(Text::from("orders"), traffic);
    other.traffic.insert(Text::from("orders"), traffic);
    let mut key = ApiMetrics { requests: 4, ..ApiMetrics::default() };
    (key.total.buckets[0], key.total.buckets[broker::LATENCY_BUCKETS - 1]) = (3, 1);
    key.versions[9] = 4;
    one.keys.insert(broker::ApiKey::Produce, key);
    add_kafka_values(&mut one, &mut other);
    let disks = vec![DiskLatency::new(std::path::Path::new("/data"))];
    disks[0].time(Call::Sync, 0, || ());
    disks[0].write_back().set_limit(Limit::Fixed(1000));
    (one.isr_growths, one.cluster.leaderless) = (8, 9);
    one.errors.insert((broker::ApiKey::Produce, ErrorCode::CLUSTER_AUTHORIZATION_FAILED), 1);
    one.directories.push(DirectoryMetrics::default());
    let usage = Some(Usage {
        cpu_seconds: 1.5,
        memory_bytes: 2,
        open_files: 3,
        max_files: 4,
        disk_read_bytes: Some(5),
        disk_write_bytes: Some(6),
    });
    let tls = vec![tls::TlsMetrics { listener: "SSL".to_owned(), ends: 1234, made: 2, failed: 1 }];
    one.partitions[0].remote = Some(broker::RemoteMetrics { size_bytes: Some(9), ..Default::default() });
    let bucket = Some(unused_bucket());
    let process = Process {
        memory: {
            let budget = broker::types::memory::Budget::new(512 << 20);
            budget.add(broker::types::memory::Pool::Requests, 7);
            crate::network::memory::NetworkMemory::new(budget, usize::MAX)
        },
        now: Timestamp(66_000),
        disks,
        usage,
        tls,
        bucket,
        links: vec![crate::mirroring::LinkMetrics {
            name: "old".to_owned(),
            lag_ms: Some(1500),
            remaining_ms: Some(0),
            safe_point_age_ms: Some(4000),
            partitions: vec![("copying", 2)],
            ..Default::default()
        }],
        uptime: Duration::from_secs(10),
        stray_bytes: Some(0),
        acceptors_blocked: [("SSL".into(), Duration::from_millis(2))].into(),
        zookeeper: Some(Default::default()),
    };
    (vec![one, other], process)
}

/// The values that only the metrics with Kafka's names read.
fn add_kafka_values(control: &mut MetricsSnapshot, data: &mut MetricsSnapshot) {
    control.cluster.broker_state = Some(broker::BrokerState::Running);
    control.cluster.metadata_log =
        broker::MetadataLogMetrics { unclean_elections: 1, commits: 20, commit_us_sum: 50_000 };
    control.cluster.quorum = Some(broker::quorum::Metrics {
        state: "follower",
        is_voter: true,
        leader: Some(NodeId(2)),
        voted: None,
        epoch: LeaderEpoch(3),
        high_watermark: Offset(40),
        log_end_offset: Offset(41),
        appended_records: 0,
        fetched_records: 40,
    });
    (control.is_control_shard, data.busy_us) = (true, 2_500_000);
    let software = [(("java".into(), "4.3".into()), 1)].into();
    data.listeners.insert("SSL".into(), broker::ListenerMetrics { open: 1, created: 21, software });
    data.fetchers.insert(NodeId(2), broker::FetcherMetrics { requests: 20, lag_max: 7 });
    data.fetchers.insert(NodeId(3), broker::FetcherMetrics { requests: 50, lag_max: 0 });
    let fetches = data.keys.entry(broker::ApiKey::Fetch).or_default();
    (fetches.versions[17], data.follower_fetches.versions[17]) = (10, 7);
}

/// No request is made to it.
fn unused_bucket() -> std::sync::Arc<ObjectBucket> {
    let url = format!("file://{}", std::env::temp_dir().display());
    let settings = Settings::read([("vltava.remote.storage.url", url.as_str())]).expect("it is valid");
    ObjectBucket::open(Location::of(&settings).expect("it is valid").expect("it is valid")).expect("it is valid").into()
}

#[track_caller]
fn text(shards: Vec<MetricsSnapshot>, process: Process, history: &mut History) -> String {
    let (scrape, mut page) = (Arc::new(Scrape::new(shards, process, history)), String::new());
    visit_lines(scrape, &mut |line| fmt::Write::write_str(&mut page, line)).expect("a string takes everything");
    page
}

fn check(lines: &[&str]) {
    let (shards, process) = fixture();
    check_page(&text(shards, process, &mut History::default()), lines);
}

#[track_caller]
fn check_page(page: &str, lines: &[&str]) {
    assert!(!page.contains(" unknown\n"), "Prometheus's classic text format has no such type");
    for line in lines {
        assert!(page.lines().any(|known| known == *line), "{line} is missing in\n{page}");
    }
}

#[test]
fn values_are_summed_over_shards() {
    check(&[
        "vltava_connections 3",
        "vltava_high_watermark{topic=\"orders\",partition=\"0\"} 10",
        "vltava_group_members{group=\"billing\",state=\"Stable\"} 3",
        "vltava_group_lag{group=\"billing\",topic=\"orders\",partition=\"0\"} 6",
        "vltava_request_memory_bytes 7",
        "vltava_last_stable_offset_lag{topic=\"orders\",partition=\"0\"} 3",
        "vltava_transactional_ids 4",
        "vltava_open_transactions 2",
        "vltava_oldest_transaction_age_seconds 61",
        "vltava_ready 0",
        "vltava_ailment{kind=\"under_min_isr\"} 1",
        "vltava_directory_dirty_limit_bytes{directory=\"/data\"} 1000",
        "vltava_notice{kind=\"slow_disk\"} 1",
        "vltava_disk_calls_total{directory=\"/data\",call=\"sync\"} 1",
        "vltava_under_replicated_partitions 1",
        "vltava_under_min_isr_partitions 1",
        "vltava_topic_records_in_total{topic=\"orders\"} 10",
        "vltava_request_duration_seconds_bucket{le=\"+Inf\",api=\"Produce\"} 4",
        "kafka_server_replicamanager_underreplicatedpartitions 1",
        "kafka_server_brokertopicmetrics_bytesin_total 100",
        "kafka_server_brokertopicmetrics_bytesin_total{topic=\"orders\"} 100",
    ]);
}

#[test]
fn metrics_with_kafkas_names_have_its_meaning() {
    check(&[
        "kafka_server_brokertopicmetrics_bytesout_total{topic=\"orders\"} 10",
        "kafka_server_brokertopicmetrics_bytesoutpersec{topic=\"orders\"} 10",
        "kafka_server_brokertopicmetrics_replicationbytesout_total 30",
        "kafka_network_requestmetrics_requestspersec{request=\"Fetch\",version=\"17\"} 10",
        "kafka_network_requestmetrics_requestspersec{request=\"FetchConsumer\",version=\"17\"} 3",
        "kafka_network_requestmetrics_requestspersec{request=\"FetchFollower\",version=\"17\"} 7",
        "kafka_cluster_partition_underminisr{topic=\"orders\",partition=\"0\"} 1",
        "kafka_controller_kafkacontroller_offlinepartitionscount 9",
        "kafka_server_raftmetrics_current_state{current_state=\"follower\"} 1",
        "kafka_server_raftmetrics_current_vote -1",
        "kafka_server_raftmetrics_fetch_records_rate 4.0",
        "kafka_server_raftmetrics_commit_latency_avg 2.5",
        "kafka_server_replicafetchermanager_minfetchrate{clientid=\"Replica\"} 2.0",
        "kafka_server_replicafetchermanager_maxlag{clientid=\"Replica\"} 7",
        "kafka_server_socketservermetrics_connection_close_rate{listener=\"SSL\",network_processor=\"1\"} 2.0",
        "kafka_network_socketserver_networkprocessoravgidlepercent 0.75",
        "kafka_network_acceptor_acceptorblockedpercent{listener=\"SSL\"} 2000000",
    ]);
}

#[test]
fn rates_and_quantiles_forget_the_distant_past() {
    let mut history = History::default();
    let (shards, process) = fixture();
    drop(text(shards, Process { uptime: Duration::from_secs(100), ..process }, &mut history));
    let (mut shards, process) = fixture();
    shards[0].keys.entry(broker::ApiKey::Produce).or_default().total.buckets[7] += 2;
    shards[1].busy_us += 150_000_000;
    check_page(
        &text(shards, Process { uptime: Duration::from_secs(400), ..process }, &mut history),
        &[
            "kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.50\"} 1.536",
            "kafka_network_socketserver_networkprocessoravgidlepercent 0.5",
            "kafka_server_raftmetrics_fetch_records_rate 0.0",
            "kafka_server_raftmetrics_commit_latency_avg NaN",
        ],
    );
}

#[test]
fn a_dedicated_controller_is_not_counted_as_a_broker() {
    let (mut shards, process) = fixture();
    shards[0].cluster.broker_state = None;
    let page = text(shards, process, &mut History::default());
    assert!(!page.lines().any(|line| line.starts_with("kafka_server_replicamanager_leadercount")));
}

#[test]
fn the_latest_push_of_a_client_is_exported_with_its_text_escaped() {
    let (mut shards, process) = fixture();
    for (shard, at, value) in [(0, 2, 7.5), (1, 1, 3.0)] {
        let labels = vec![("topic".to_owned(), "a\\".to_owned())];
        let series = vec![broker::ClientSeries { name: "kafka_client_a".to_owned(), labels, value }];
        let labels = ["\"} 1\nup 0", "id", "java", "4.3", "User:a"].map(str::to_owned);
        shards[shard]
            .clients
            .push(broker::ClientMetrics { labels, pushed_at: broker::types::Instant(at), series }.into());
    }
    let line = concat!(
        r#"kafka_client_a{client_id="\"} 1\nup 0",client_instance_id="id",client_software_name="java","#,
        r#"client_software_version="4.3",principal="User:a",topic="a\\"} 7.5"#
    );
    check_page(&text(shards, process, &mut History::default()), &[line, "vltava_client_telemetry_series 1"]);
}

#[test]
fn share_groups_are_reported_across_shards() {
    check(&[
        "vltava_groups{type=\"classic\",state=\"Stable\"} 1",
        "vltava_share_group_lag{group=\"workers\",topic=\"orders\",partition=\"0\"} 5",
        "vltava_share_group_acquired_records{group=\"workers\",topic=\"orders\",partition=\"0\"} 4",
        "vltava_share_sessions 3",
        "vltava_share_acknowledgements_total{type=\"reject\"} 7",
    ]);
}

#[test]
fn renamed_metrics_keep_their_old_names() {
    for (new, old, sample) in [
        ("health_check_failed", "ailment", "{kind=\"under_min_isr\"} 1"),
        ("health_check_warning", "notice", "{kind=\"slow_disk\"} 1"),
        ("isr_expands_total", "isr_growths_total", " 8"),
        ("offline_partitions", "leaderless_partitions", " 9"),
        ("certificate_expiry_timestamp_seconds", "certificate_end_seconds", "{listener=\"SSL\"} 1234"),
    ] {
        check(&[&format!("vltava_{new}{sample}"), &format!("vltava_{old}{sample}")]);
    }
}

#[test]
fn a_quantile_above_the_largest_bucket_is_not_zero() {
    check(&["kafka_network_requestmetrics_totaltimems{request=\"Produce\",quantile=\"0.99\"} 67108.864"]);
}

#[test]
fn every_metric_has_a_unique_name_a_description_and_its_declared_labels() {
    let (shards, process) = fixture();
    let scrape = Scrape::new(shards, process, &mut History::default());
    let mut names = BTreeSet::new();
    for metric @ Metric { name, alias, help, labels, .. } in SECTIONS.iter().flat_map(|(_, metrics)| *metrics) {
        assert!(names.insert(*name) && alias.is_none_or(|alias| names.insert(alias)), "{name}");
        assert!(!name.starts_with(broker::CLIENT_METRIC_PREFIX), "a client could report {name}");
        // Neither the encoder nor the reference escapes descriptions.
        assert!(help.ends_with('.') && !help.contains(['"', '\\', '\n', '|']), "{name}");
        assert_eq!(metric.samples(&scrape).last().map(|sample| sample.labels.len()), Some(labels.len()), "{name}");
    }
}

#[test]
fn the_reference_is_up_to_date() {
    let mut page = format!(
        "# Metrics reference

<!-- Generated by `UPDATE_EXPECT=1 cargo test -p vltava-server --lib metrics`. Do not edit. -->

Each node serves these metrics for Prometheus at `/metrics`, in the OpenMetrics text format. [Monitoring](monitoring.md) covers the
endpoint, alerts, the Grafana dashboard and the `kind` of each [health check](monitoring.md#health-checks).

- Vltava has no JMX. The last column names the closest MBean of Apache Kafka, and common MBeans are also exported under their
  [JMX exporter names](#jmx-exporter-names-topics). Where Kafka has a rate such as `BytesInPerSec`, apply `rate()` to the counter.
- Counters reset when the node restarts. A metric of type `unknown` is a counter whose name does not end in `_total`.
- Only the {TOPICS_MAX} topics with the most traffic get their own throughput series. The rest are summed as `topic=\"{OTHERS}\"`.
  Each `kafka_server_brokertopicmetrics_*` metric also has a series without a topic, which is the total.
- Latency buckets double from 16 microseconds to 67 seconds. A `quantile` series is interpolated from them and covers the last five
  minutes, or the time since startup if there was no request in them.
- A gauge of a rate, a mean or an idle share covers the last minute, or the time since the previous scrape if that is longer.
- Every voter reports the `kafka_controller_*` counts of the cluster, as in Kafka. With ZooKeeper, only the active controller does.
  Other nodes report 0.
- The metrics that [clients push](monitoring.md#client-metrics) are exported as `kafka_client_*`.
- An alias has the same samples. Earlier releases export only the alias.
"
    );
    for (heading, metrics) in SECTIONS {
        page += &format!("\n## {heading}\n\n| Name | Type | Labels | Description | Kafka MBean |\n");
        page += "|---|---|---|---|---|\n";
        page.extend(metrics.iter().map(row));
    }
    page += include_str!("notes.md");
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/metrics.md")].assert_eq(&page);
}

fn row(metric: &Metric) -> String {
    let Metric { name, help, kind, .. } = metric;
    let suffix = if matches!(kind, MetricType::Counter) { "_total" } else { "" };
    let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
    let alias = metric.alias.map(|alias| format!(" Alias: `{alias}{suffix}`.")).unwrap_or_default();
    let mbean = metric.mbean.map(|mbean| format!("`{mbean}`")).unwrap_or_default();
    format!("| `{name}{suffix}` | {} | {} | {help}{alias} | {mbean} |\n", kind.as_str(), labels.join(", "))
}

#[test]
fn complete_lines_are_passed_on_although_a_write_ends_within_a_line() {
    let mut visited = Vec::new();
    let mut visit = |line: &str| {
        visited.push(line.to_owned());
        Ok(())
    };
    let mut lines = Lines { line: String::new(), visit: &mut visit };
    for text in ["a 1\nb", " 2\nc"] {
        fmt::Write::write_str(&mut lines, text).expect("the visitor does not fail");
    }
    assert_eq!(lines.line, "c");
    assert_eq!(visited, ["a 1\n", "b 2\n"]);
}
