//! The effects of the settings of consumer groups.

use super::fixture::Fixture;
use super::{Case, case, check, error};
use crate::consumer_groups::{describe, find, follow, join};
use bytes::Bytes;
use metadata::config::ResourceKind;
use types::ErrorCode;

const KAFKA_TIMING: &str = "vltava.group.fast.rebalance.enable=false";

pub fn cases() -> Vec<Case> {
    let invalid = error(ErrorCode::INVALID_CONFIG);
    vec![
        case("vltava.group.fast.rebalance.enable=false", 5000..=5000, heartbeat_interval_ms),
        case(
            "group.consumer.heartbeat.interval.ms=7000 consumer.heartbeat.interval.ms=7000",
            7000..=7000,
            heartbeat_interval_ms,
        )
        .given(KAFKA_TIMING),
        case("group.consumer.session.timeout.ms=50000 consumer.session.timeout.ms=50000", 1..=1, |f| {
            ready(f).exchange(1, 1, &join("a"));
            f.wait(49_000).exchange(1, 1, &describe()).groups[0].members.len().try_into().expect("a small number")
        }),
        case("group.consumer.assignment.interval.ms=0 consumer.assignment.interval.ms=0", 3..=3, |f| {
            ready(f).exchange(1, 1, &join("a"));
            f.exchange(1, 1, &join("b")).member_epoch.into()
        }),
        case("group.consumer.max.size=1", error(ErrorCode::GROUP_MAX_SIZE_REACHED), |f| {
            ready(f).exchange(1, 1, &join("a"));
            f.exchange(1, 1, &join("b")).error_code.0.into()
        }),
        case("group.consumer.assignors=range group.consumer.assignors=range,uniform", 1..=1, |f| {
            ready(f).exchange(1, 1, &join("a"));
            (f.exchange(1, 1, &describe()).groups[0].assignor_name == "range").into()
        }),
        case(
            "group.consumer.migration.policy=disabled group.consumer.migration.policy=DOWNGRADE",
            error(ErrorCode::GROUP_ID_NOT_FOUND),
            |f| {
                join_classic(ready(f));
                f.exchange(1, 1, &join("a")).error_code.0.into()
            },
        ),
        case("group.consumer.migration.policy=upgrade", 0..=0, |f| {
            ready(f).exchange(1, 1, &join("a"));
            join_classic(f);
            f.exchange(1, 1, &wire::ConsumerGroupHeartbeatRequest { member_epoch: -1, ..join("a") });
            f.exchange(1, 1, &describe()).groups[0].error_code.0.into()
        }),
        case("group.consumer.regex.refresh.interval.ms=10000", 1..=1, |f| {
            let mut member =
                wire::ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("t".into()), ..join("a") };
            let response = ready(f).exchange(1, 1, &member);
            follow(&mut member, &response);
            let response = f.wait(2000).exchange(1, 1, &member);
            follow(&mut member, &response);
            let before = f.wait(11_000).stored_batches("__consumer_offsets").len();
            f.exchange(1, 1, &member);
            let after_heartbeat = f.wait(100).stored_batches("__consumer_offsets").len();
            (after_heartbeat - before).try_into().expect("a small number")
        }),
        case("group.coordinator.rebalance.protocols=classic", error(ErrorCode::UNSUPPORTED_VERSION), |f| {
            ready(f).exchange(1, 1, &join("a")).error_code.0.into()
        }),
        case("group.consumer.min.session.timeout.ms=1000", 0..=0, |f| alter(f, "consumer.session.timeout.ms", "9000")),
        case("group.consumer.max.session.timeout.ms=90000", 0..=0, |f| {
            alter(f, "consumer.session.timeout.ms", "90000")
        }),
        case("group.consumer.min.heartbeat.interval.ms=100", 0..=0, |f| {
            alter(f, "consumer.heartbeat.interval.ms", "100")
        }),
        case("group.consumer.max.heartbeat.interval.ms=9000", invalid.clone(), |f| {
            alter(f, "consumer.heartbeat.interval.ms", "10000")
        }),
        case("group.consumer.min.assignment.interval.ms=500", invalid.clone(), |f| {
            alter(f, "consumer.assignment.interval.ms", "0")
        }),
        case("group.consumer.max.assignment.interval.ms=2000", invalid, |f| {
            alter(f, "consumer.assignment.interval.ms", "3000")
        }),
    ]
}

#[test]
fn settings_have_their_effects() {
    check(&cases());
}

fn ready(f: &mut Fixture) -> &mut Fixture {
    f.exchange(1, 3, &find());
    f.wait(1000)
}

fn heartbeat_interval_ms(f: &mut Fixture) -> i64 {
    ready(f).exchange(1, 1, &join("a")).heartbeat_interval_ms.into()
}

fn join_classic(f: &mut Fixture) {
    let metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");
    let request = message!(JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 5000,
        protocol_type: "consumer".into(),
        protocols: vec![message!(join_group_request::JoinGroupRequestProtocol { name: "range".into(), metadata })]
    });
    assert_eq!(f.exchange(1, 3, &request).error_code, ErrorCode::NONE);
}

/// Sets a config of the group `g`, and returns the error code.
fn alter(f: &mut Fixture, name: &str, value: &str) -> i64 {
    let (name, value) = (name.into(), Some(value.into()));
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: ResourceKind::Group.code(),
        resource_name: "g".into(),
        configs: vec![message!(incremental_alter_configs_request::AlterableConfig { name, value })]
    })];
    f.exchange(1, 1, &message!(IncrementalAlterConfigsRequest { resources })).responses[0].error_code.0.into()
}
