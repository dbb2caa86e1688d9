//! Settings of replica fetchers, the ISR, elections and replication throttles.

use super::fixture::{Fixture, count, fetch_request};
use super::{Case, case, error};
use crate::brokers::ROOTS;
use log::Disk;
use types::ErrorCode;
use wire::{BrokerHeartbeatRequest, FetchRequest};

#[test]
fn replication_settings_have_their_effect() {
    super::check(&cases());
}

pub fn cases() -> Vec<Case> {
    [fetchers(), leadership(), throttles()].into_iter().flatten().map(|case| case.brokers(2)).collect()
}

fn fetchers() -> Vec<Case> {
    vec![
        case("replica.fetch.max.bytes=7000", 7000..=7000, |f| {
            fetch(f).topics[0].partitions[0].partition_max_bytes.into()
        }),
        case("replica.fetch.response.max.bytes=7000", 7000..=7000, |f| fetch(f).max_bytes.into()),
        case("replica.fetch.min.bytes=7", 7..=7, |f| fetch(f).min_bytes.into()),
        case("replica.fetch.wait.max.ms=70", 70..=70, |f| fetch(f).max_wait_ms.into()),
        case("replica.fetch.backoff.ms=1", 300..=1100, |f| {
            f.kill(1);
            f.wait(1000).refused_dials
        }),
        case("replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector", 2..=2, |f| {
            let request = FetchRequest { rack_id: "east".into(), ..fetch_request() };
            f.fill(1, 1).exchange(1, 12, &request).responses[0].partitions[0].preferred_read_replica.into()
        }),
    ]
}

fn leadership() -> Vec<Case> {
    vec![
        case("replica.lag.time.max.ms=3000 broker.session.timeout.ms=3000", 1000..=4100, |f| {
            f.hold(2, 20_000);
            f.duration_ms(|f| _ = f.produce(0, 1))
        }),
        case("broker.heartbeat.interval.ms=200", 18..=21, |f| {
            count(f.sent::<BrokerHeartbeatRequest>(|f| f.sleep_ms(4000)).len())
        }),
        case("controlled.shutdown.enable=false", 0..=0, |f| {
            let heartbeats = f.sent::<BrokerHeartbeatRequest>(|f| _ = f.stop(2));
            count(heartbeats.iter().filter(|heartbeat| heartbeat.want_shut_down).count())
        }),
        case("min.insync.replicas=2", error(ErrorCode::NOT_ENOUGH_REPLICAS), |f| {
            f.kill(2);
            f.wait(3000).produce(0, 1)
        }),
        case("leader.imbalance.check.interval.seconds=5", 2..=2, leader_after_reordering),
        case("auto.leader.rebalance.enable=false", 1..=1, leader_after_reordering)
            .given("leader.imbalance.check.interval.seconds=5"),
        case("unclean.leader.election.enable=true", 1..=1, |f| {
            f.lead("t", &[2]);
            f.hold(2, 60_000);
            f.reassign("t", &[2, 1]).wait(12_000).partitions("t")[0].leader_id.into()
        }),
    ]
}

fn throttles() -> Vec<Case> {
    let throttled = |settings, given| case(settings, 5000..=15_000, ms_to_copy).given(given);
    // With few or short samples, a large batch is soon forgotten. With long ones, it is allowed at once.
    let windows = "replication.quota.window.num=1 replication.quota.window.size.seconds=20";
    let move_windows =
        "alter.log.dirs.replication.quota.window.num=1 alter.log.dirs.replication.quota.window.size.seconds=20";
    vec![
        throttled("leader.replication.throttled.rate=300000", "leader.replication.throttled.replicas=*"),
        throttled("leader.replication.throttled.replicas=0:1", "leader.replication.throttled.rate=300000"),
        throttled("follower.replication.throttled.rate=300000", "follower.replication.throttled.replicas=*"),
        throttled("follower.replication.throttled.replicas=0:2", "follower.replication.throttled.rate=300000"),
        case(windows, 1..=4999, ms_to_copy)
            .given("leader.replication.throttled.rate=300000 leader.replication.throttled.replicas=*"),
        case("replica.alter.log.dirs.io.max.bytes.per.second=300000", 5000..=15_000, ms_to_move),
        case(move_windows, 1..=4999, ms_to_move).given("replica.alter.log.dirs.io.max.bytes.per.second=300000"),
    ]
}

/// A fetch of the follower.
fn fetch(f: &mut Fixture) -> FetchRequest {
    let id = f.exchange(1, 12, &message!(MetadataRequest { topics: None })).topics[0].topic_id;
    let sent = f.sent::<FetchRequest>(|f| _ = f.fill(2, 100));
    sent.into_iter().rfind(|fetch| fetch.topics.iter().any(|topic| topic.topic_id == id)).expect("the follower fetches")
}

fn leader_after_reordering(f: &mut Fixture) -> i64 {
    f.reassign("t", &[2, 1]).wait(6000).partitions("t")[0].leader_id.into()
}

fn ms_to_copy(f: &mut Fixture) -> i64 {
    f.reassign("t", &[1]).wait(1000).fill(4, 900_000).wait(12_000).reassign("t", &[1, 2]);
    f.ms_until(|f| f.partitions("t")[0].isr_nodes.len() == 2)
}

fn ms_to_move(f: &mut Fixture) -> i64 {
    let target = usize::from(f.fill(4, 900_000).disks[0][0].exists("t-0"));
    let topics = vec![message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
        name: "t".into(),
        partitions: vec![0]
    })];
    let dirs =
        vec![message!(alter_replica_log_dirs_request::AlterReplicaLogDir { path: ROOTS[target].into(), topics })];
    f.exchange(1, 2, &message!(AlterReplicaLogDirsRequest { dirs }));
    f.ms_until(|f| f.disks[0][target].exists("t-0"))
}
