//! The effects of the settings of streams groups.

use super::fixture::{Fixture, count};
use super::{Case, case, check, error};
use crate::streams_groups::{ASSIGNMENT_DELAYED, coordinator, describe, heartbeat, join, stateful, stateless};
use metadata::config::ResourceKind;
use types::ErrorCode;
use wire::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

const NO_DELAY: &str = "group.streams.initial.rebalance.delay.ms=0";

pub fn cases() -> Vec<Case> {
    let (accepted, rejected) = (error(ErrorCode::NONE), error(ErrorCode::INVALID_CONFIG));
    vec![
        case("group.streams.session.timeout.ms=50000 streams.session.timeout.ms=50000", 50_000..=50_200, |f| {
            first(f, &join("a", stateless()));
            f.ms_until(|f| describe(f, 1, "g").members.is_empty())
        }),
        case("group.streams.heartbeat.interval.ms=7000 streams.heartbeat.interval.ms=7000", 7_000..=7_000, |f| {
            first(f, &join("a", stateless())).heartbeat_interval_ms.into()
        })
        .given("vltava.group.fast.rebalance.enable=false"),
        case("group.streams.initial.rebalance.delay.ms=500 streams.initial.rebalance.delay.ms=500", 500..=700, |f| {
            let joined = first(f, &join("a", stateless()));
            delay_ms(f, "a", &joined)
        }),
        case("group.streams.assignment.interval.ms=4000 streams.assignment.interval.ms=4000", 3_900..=4_200, |f| {
            first(f, &join("a", stateless()));
            let joined = f.exchange(1, 0, &join("b", stateless()));
            delay_ms(f, "b", &joined)
        })
        .given(NO_DELAY),
        case("group.streams.num.standby.replicas=1 streams.num.standby.replicas=1", 1..=1, |f| {
            first(f, &join("a", stateful()));
            f.wait(1000).exchange(1, 0, &join("b", stateful()));
            let members = describe(f.wait(3000), 1, "g").members;
            count(members.iter().flat_map(|member| &member.target_assignment.standby_tasks).count())
        }),
        case(
            "group.streams.task.offset.interval.ms=20000 streams.task.offset.interval.ms=20000",
            20_000..=20_000,
            |f| {
                coordinator(f, 1, "g");
                f.exchange(1, 1, &join("a", stateless())).task_offset_interval_ms.into()
            },
        ),
        case("group.streams.rack.aware.assignment.tags=zone streams.rack.aware.assignment.tags=zone", 1..=1, |f| {
            coordinator(f, 1, "g");
            let statuses = f.exchange(1, 1, &join("a", stateless())).status.unwrap_or_default();
            count(statuses.iter().filter(|status| status.status_detail.contains("client.tag.zone")).count())
        }),
        case("group.streams.acceptable.recovery.lag=7 streams.acceptable.recovery.lag=7", 7..=7, |f| {
            coordinator(f, 1, "g");
            f.exchange(1, 1, &join("a", stateless())).acceptable_recovery_lag
        }),
        case("group.streams.min.task.offset.interval.ms=100", accepted.clone(), |f| {
            set(f, "task.offset.interval.ms", "100")
        }),
        case("group.streams.max.size=1", error(ErrorCode::GROUP_MAX_SIZE_REACHED), |f| {
            first(f, &join("a", stateless()));
            f.exchange(1, 0, &join("b", stateless())).error_code.0.into()
        }),
        case("group.streams.min.session.timeout.ms=10000", accepted.clone(), |f| set(f, "session.timeout.ms", "10000")),
        case("group.streams.max.session.timeout.ms=90000", accepted.clone(), |f| set(f, "session.timeout.ms", "90000")),
        case("group.streams.min.heartbeat.interval.ms=100", accepted.clone(), |f| {
            set(f, "heartbeat.interval.ms", "100")
        }),
        case("group.streams.max.heartbeat.interval.ms=6000", rejected.clone(), |f| {
            set(f, "heartbeat.interval.ms", "7000")
        }),
        case("group.streams.min.assignment.interval.ms=500", rejected.clone(), |f| {
            set(f, "assignment.interval.ms", "100")
        }),
        case("group.streams.max.assignment.interval.ms=2000", rejected, |f| set(f, "assignment.interval.ms", "3000")),
        case("group.streams.max.standby.replicas=3", accepted, |f| set(f, "num.standby.replicas", "3")),
    ]
}

#[test]
fn settings_have_their_effects() {
    check(&cases());
}

/// The first heartbeat of the group.
fn first(fixture: &mut Fixture, request: &StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
    coordinator(fixture, 1, "g");
    let response = fixture.exchange(1, 0, request);
    assert_eq!(response.error_code, ErrorCode::NONE);
    response
}

/// How long a member's heartbeats say that the assignment is delayed.
fn delay_ms(fixture: &mut Fixture, member: &str, joined: &StreamsGroupHeartbeatResponse) -> i64 {
    fixture.ms_until(|fixture| {
        let response = fixture.exchange(1, 0, &heartbeat(member, joined.member_epoch));
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.status.iter().flatten().all(|status| status.status_code != ASSIGNMENT_DELAYED)
    })
}

/// Sets a `streams.` config of the group, and returns the error code.
fn set(fixture: &mut Fixture, name: &str, value: &str) -> i64 {
    let (name, value) = (format!("streams.{name}").into(), Some(value.into()));
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: ResourceKind::Group.code(),
        resource_name: "g".into(),
        configs: vec![message!(incremental_alter_configs_request::AlterableConfig { name, value })]
    })];
    fixture.exchange(1, 1, &message!(IncrementalAlterConfigsRequest { resources })).responses[0].error_code.0.into()
}
