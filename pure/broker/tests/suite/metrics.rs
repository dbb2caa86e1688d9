//! The counters behind the metrics that have Kafka's names, and the metrics that clients push.

use crate::settings::fixture::{Fixture, fetch_request};
use broker::{BrokerState, ClusterMetrics, TopicMetrics};
use metadata::config::ResourceKind;
use record::{Codec, Template};
use types::ErrorCode;
use wire::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};

/// An OTLP message with the gauge `a.b{k="v"} 1`.
const MESSAGE: &[u8] =
    b"\x0a\x20\x12\x1e\x12\x1c\x0a\x03a.b\x2a\x15\x0a\x13\x3a\x08\x0a\x01k\x12\x03\x0a\x01v\x31\x01\0\0\0\0\0\0\0";

fn traffic(cluster: &mut Fixture, value: fn(&TopicMetrics) -> u64) -> u64 {
    cluster.observe(1).iter().filter_map(|shard| shard.traffic.get("t")).map(value).sum()
}

fn views(cluster: &mut Fixture, nodes: &[i32]) -> Vec<ClusterMetrics> {
    nodes.iter().map(|node| cluster.observe(*node)[0].cluster).collect()
}

#[test]
fn traffic_tells_consumers_from_followers_and_failures_from_expected_errors() {
    let mut cluster = Fixture::start(3, &[]);
    cluster.lead("t", &[1, 2, 3]);
    cluster.alter(ResourceKind::Topic, "t", "max.message.bytes", "1000");
    cluster.alter(ResourceKind::Topic, "t", "message.timestamp.after.max.ms", "1000");
    let bytes = 2 * cluster.batch(Template::default(), 0, Some(&[b'x'; 100])).len() as u64;
    cluster.fill(2, 100).exchange(1, 12, &fetch_request());
    assert_ne!(cluster.produce(0, 2000), 0);
    assert_ne!(cluster.produce(60_000, 1), 0);
    assert_eq!(traffic(&mut cluster, |topic| topic.bytes_in), bytes);
    // A follower fetches the first batch of a leader epoch twice.
    let replicated = 2 * (bytes + bytes / 2);
    assert_eq!(traffic(&mut cluster, |topic| topic.replication_bytes_out), replicated);
    assert_eq!(traffic(&mut cluster, |topic| topic.bytes_out), replicated + bytes);
    assert_eq!(traffic(&mut cluster, |topic| topic.produce_requests), 4);
    assert_eq!(traffic(&mut cluster, |topic| topic.failed_produce_requests), 1);

    // Two followers poll the idle partition twice a second.
    let before = traffic(&mut cluster, |topic| topic.fetch_requests);
    let fetches = traffic(cluster.wait(10_000), |topic| topic.fetch_requests) - before;
    assert!((38..=42).contains(&fetches), "{fetches}");
}

#[test]
fn every_voter_reports_the_quorum_and_unclean_elections() {
    let mut cluster = Fixture::start(3, &[("unclean.leader.election.enable", "true")]);
    let all = views(&mut cluster, &[1, 2, 3]);
    let leader = all.iter().find(|view| view.is_controller).expect("an active controller");
    let of_leader = leader.quorum.expect("a quorum");
    assert!(of_leader.state == "leader" && of_leader.appended_records > 0 && leader.metadata_log.commits > 0);
    for view in all.iter().filter(|view| !view.is_controller) {
        let quorum = view.quorum.expect("a quorum");
        assert_eq!((quorum.state, quorum.leader), ("follower", of_leader.leader));
        assert!(quorum.fetched_records > 0 && view.raft_channel.incoming_bytes > 0);
        assert_eq!((view.broker_state, view.metadata_log.unclean_elections), (Some(BrokerState::Running), 0));
    }

    cluster.lead("t", &[2]);
    cluster.hold(2, 60_000);
    cluster.reassign("t", &[2, 1]).wait(15_000);
    for view in views(&mut cluster, &[1, 3]) {
        assert_eq!((view.fenced, view.metadata_log.unclean_elections), (1, 1));
    }
}

/// Pushes as a new client.
fn push(cluster: &mut Fixture, codec: Codec, data: &[u8], terminating: bool) -> ErrorCode {
    let subscription = cluster.exchange(1, 0, &GetTelemetrySubscriptionsRequest::default());
    let mut metrics = Vec::new();
    record::compress(codec, codec.default_level(), data, &mut metrics);
    let request = PushTelemetryRequest {
        client_instance_id: subscription.client_instance_id,
        subscription_id: subscription.subscription_id,
        terminating,
        compression_type: codec.id().try_into().expect("a small number"),
        metrics: metrics.into(),
        ..Default::default()
    };
    cluster.exchange(1, 0, &request).error_code
}

fn pushed_names(cluster: &mut Fixture) -> Vec<String> {
    let clients = cluster.observe(1).into_iter().flat_map(|shard| shard.clients);
    clients.flat_map(|client| client.series.clone()).map(|series| series.name).collect()
}

#[test]
fn pushed_metrics_are_decompressed_within_the_limit_and_expire() {
    let cluster = &mut Fixture::start(1, &[("telemetry.max.bytes", "1000")]);
    assert_eq!(push(cluster, Codec::None, MESSAGE, false), ErrorCode::NONE);
    assert!(pushed_names(cluster).is_empty(), "there is no subscription");

    cluster.alter(ResourceKind::ClientMetrics, "all", "metrics", "a.");
    cluster.alter(ResourceKind::ClientMetrics, "all", "interval.ms", "30000");
    for codec in Codec::ALL {
        assert_eq!(push(cluster, codec, MESSAGE, codec == Codec::None), ErrorCode::NONE, "{codec}");
        assert_eq!(push(cluster, codec, &MESSAGE.repeat(30), false), ErrorCode::TELEMETRY_TOO_LARGE, "{codec}");
        assert_eq!(push(cluster, codec, &MESSAGE[1..], false), ErrorCode::INVALID_RECORD, "{codec}");
    }
    assert_eq!(pushed_names(cluster), ["kafka_client_a_b"; 5]);
    assert_eq!(pushed_names(cluster.wait(70_000)).len(), 4, "one client has closed");
    assert!(pushed_names(cluster.wait(30_000)).is_empty());
}
