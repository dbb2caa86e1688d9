//! The effects of the settings of share group membership and of the share coordinator.

use super::fixture::{Fixture, count};
use super::{Case, case, check, error};
use crate::share_groups::{Client, STATE, state_records};
use metadata::config::ResourceKind;
use types::ErrorCode;

const ONE_PARTITION: &str = "share.coordinator.state.topic.num.partitions=1";

pub fn cases() -> Vec<Case> {
    let small = |case: Case| if case.given.is_empty() { case.given(ONE_PARTITION) } else { case };
    let partitions = case("share.coordinator.state.topic.num.partitions=3", 3..=3, |f| {
        client(f);
        count(f.partitions(STATE).len())
    });
    [membership(), bounds(), coordinator()].into_iter().flatten().map(small).chain([partitions]).collect()
}

#[test]
fn settings_have_their_effects() {
    check(&cases());
}

fn membership() -> Vec<Case> {
    vec![
        case("group.share.max.size=1", error(ErrorCode::GROUP_MAX_SIZE_REACHED), |f| {
            let mut client = client(f);
            client.join("a");
            client.heartbeat("b", 0).error_code.0.into()
        }),
        case("group.share.heartbeat.interval.ms=7000 share.heartbeat.interval.ms=7000", 7_000..=7_000, |f| {
            let mut client = client(f);
            let (epoch, _) = client.join("a");
            client.heartbeat("a", epoch).heartbeat_interval_ms.into()
        }),
        case("group.share.session.timeout.ms=2000 share.session.timeout.ms=2000", 0..=0, |f| {
            let mut client = client(f);
            client.join("a");
            client.brokers.sleep_ms(2_100);
            count(client.describe().members.len())
        })
        .given(
            "share.coordinator.state.topic.num.partitions=1 group.share.min.session.timeout.ms=1000 \
             group.share.min.heartbeat.interval.ms=500 group.share.heartbeat.interval.ms=500",
        ),
        // The number of epochs by which the assignment is behind, two seconds after the last one.
        case("group.share.assignment.interval.ms=9000 share.assignment.interval.ms=9000", 1..=1, |f| {
            let mut client = client(f);
            let (epoch, _) = client.join("a");
            client.join("b");
            client.heartbeat("b", -1);
            client.brokers.sleep_ms(2_000);
            client.heartbeat("a", epoch);
            let group = client.describe();
            (group.group_epoch - group.assignment_epoch).into()
        }),
        // The first attempt fails after 20 s, because the share coordinator is paused.
        case("group.share.initialize.retry.interval.ms=1000", 0..=3_000, |f| {
            client(f);
            f.lead("__consumer_offsets", &[1]);
            f.lead(STATE, &[2]);
            f.hold(2, 22_000);
            Client::of(f).heartbeat("a", 0);
            f.wait(24_000).duration_ms(|f| drop(Client::of(f).join("a")))
        })
        .brokers(2),
    ]
}

fn bounds() -> Vec<Case> {
    let (accepted, rejected) = (|| error(ErrorCode::NONE), || error(ErrorCode::INVALID_CONFIG));
    vec![
        case("group.share.min.session.timeout.ms=9000", accepted(), |f| set(f, "share.session.timeout.ms", "9000")),
        case("group.share.max.session.timeout.ms=90000", accepted(), |f| set(f, "share.session.timeout.ms", "90000")),
        case("group.share.min.heartbeat.interval.ms=900", accepted(), |f| set(f, "share.heartbeat.interval.ms", "900")),
        case("group.share.max.heartbeat.interval.ms=6000", rejected(), |f| {
            set(f, "share.heartbeat.interval.ms", "7000")
        }),
        case("group.share.min.assignment.interval.ms=500", rejected(), |f| set(f, "share.assignment.interval.ms", "9")),
        case("group.share.max.assignment.interval.ms=2000", rejected(), |f| {
            set(f, "share.assignment.interval.ms", "3000")
        }),
        case("group.share.min.delivery.count.limit=4", rejected(), |f| set(f, "share.delivery.count.limit", "3")),
        case("group.share.max.delivery.count.limit=20", accepted(), |f| set(f, "share.delivery.count.limit", "20")),
        case("group.share.min.record.lock.duration.ms=1000", accepted(), |f| {
            set(f, "share.record.lock.duration.ms", "1000")
        }),
        case("group.share.max.record.lock.duration.ms=90000", accepted(), |f| {
            set(f, "share.record.lock.duration.ms", "90000")
        }),
        case("group.share.min.partition.max.record.locks=500", rejected(), |f| {
            set(f, "share.partition.max.record.locks", "200")
        }),
        case("group.share.max.partition.max.record.locks=9000", accepted(), |f| {
            set(f, "share.partition.max.record.locks", "9000")
        }),
    ]
}

fn coordinator() -> Vec<Case> {
    vec![
        case("share.coordinator.state.topic.replication.factor=2", 2..=2, |f| {
            client(f);
            count(f.partitions(STATE)[0].replica_nodes.len())
        })
        .brokers(3),
        case("share.coordinator.state.topic.min.isr=3", 3..=3, |f| topic_config(f, "min.insync.replicas")).brokers(3),
        case("share.coordinator.state.topic.segment.bytes=2000000", 2_000_000..=2_000_000, |f| {
            topic_config(f, "segment.bytes")
        }),
        case("share.coordinator.state.topic.compression.codec=1", 1..=1_000, |f| {
            let batches: Vec<_> = (0..100).map(|index| (2 * index, 2 * index, 2, 1)).collect();
            assert_eq!(with_writes(f, 0).write(0, 0, &batches), ErrorCode::NONE);
            count(f.stored_batches(STATE)[1].size_bytes())
        }),
        case("share.coordinator.snapshot.update.records.per.snapshot=2", 3..=3, |f| {
            count(state_records(with_writes(f, 6).brokers).matches('S').count())
        }),
        case("share.coordinator.cold.partition.snapshot.interval.ms=2000", 2..=2, |f| {
            with_writes(f, 1);
            count(state_records(f.wait(9_000)).matches('S').count())
        }),
        case("share.coordinator.state.topic.prune.interval.ms=2000", 3..=3, |f| {
            let mut client = with_writes(f, 3);
            client.brokers.sleep_ms(3_000);
            client.state_log_start()
        })
        .given(
            "share.coordinator.state.topic.num.partitions=1 share.coordinator.snapshot.update.records.per.snapshot=0",
        ),
        case("share.coordinator.write.timeout.ms=700", 700..=800, |f| {
            with_writes(f, 0);
            f.lead(STATE, &[1, 2]);
            f.hold(2, 20_000);
            f.duration_ms(|f| assert_eq!(Client::of(f).write(0, 1, &[]), ErrorCode::COORDINATOR_NOT_AVAILABLE))
        })
        .brokers(2),
    ]
}

fn client(f: &mut Fixture) -> Client<'_> {
    Client::of(f).ready()
}

fn with_writes(f: &mut Fixture, writes: i64) -> Client<'_> {
    let mut client = client(f);
    assert_eq!(client.reset(&[(0, 0)]), Ok(vec![ErrorCode::NONE]));
    (1..=writes).for_each(|offset| assert_eq!(client.write(0, offset, &[]), ErrorCode::NONE));
    client
}

/// Sets a config of the group, and returns the error code.
fn set(f: &mut Fixture, name: &str, value: &str) -> i64 {
    let (name, value) = (name.into(), Some(value.into()));
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: ResourceKind::Group.code(),
        resource_name: "g".into(),
        configs: vec![message!(incremental_alter_configs_request::AlterableConfig { name, value })]
    })];
    f.exchange(1, 1, &message!(IncrementalAlterConfigsRequest { resources })).responses[0].error_code.0.into()
}

fn topic_config(f: &mut Fixture, name: &str) -> i64 {
    let resources = vec![message!(describe_configs_request::DescribeConfigsResource {
        resource_type: ResourceKind::Topic.code(),
        resource_name: STATE.into(),
        configuration_keys: Some(vec![name.into()])
    })];
    let response = client(f).brokers.exchange(1, 4, &message!(DescribeConfigsRequest { resources }));
    response.results[0].configs[0].value.as_deref().and_then(|value| value.parse().ok()).expect("a number")
}
