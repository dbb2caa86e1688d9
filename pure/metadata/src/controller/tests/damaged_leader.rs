//! An only replica leads with damage until an operator gives the damaged records up.

use super::cluster::Scenario;
use super::*;
use crate::GIVEN_UP;
use std::ops::Range;
use types::Offset;

const DAMAGE: [Range<Offset>; 2] = [Offset(10)..Offset(20), Offset(40)..Offset(41)];

/// Broker 1 reports damage in `t-0` after the script.
fn damaged(script: &str) -> Scenario {
    let mut scenario = Scenario::of(2);
    scenario.play(script);
    report(&mut scenario);
    scenario
}

fn report(scenario: &mut Scenario) {
    let (_, of, before) = scenario.find("t-0");
    let unread = LogReport::unread(of, before.leader_epoch, LogCondition::Verified);
    let reports = vec![LogReport { end_offset: Offset(90), damage: DAMAGE.to_vec(), ..unread }];
    scenario.decide(Command::ReportLogs { broker: NodeId(1), epoch: scenario.epoch(1), now: Instant(0), reports });
    scenario.decide(Command::RetryElections);
    assert_eq!(scenario.find("t-0").2, before);
}

fn lost(scenario: &mut Scenario) -> Result<Vec<Range<Offset>>, ErrorCode> {
    match scenario.decide(Command::PlanElections { partitions: vec![(Text::from("t"), PartitionIndex(0))] }) {
        Reply::PlanElections(mut plans) => plans.remove(0).map(|plan| plan.expect("a plan").lost).map_err(|it| it.code),
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn assert_not_needed(scenario: &mut Scenario) {
    assert_eq!(lost(scenario), Err(ErrorCode::ELECTION_NOT_NEEDED));
    assert!(scenario.play("elect unclean t-0").contains("ELECTION_NOT_NEEDED"));
}

#[test]
fn only_an_unclean_election_that_names_the_partition_gives_up_its_damage() {
    for script in ["create t 1", "create t 1; reassign t-0 1,2 any-factor", "create t 1; reassign t-0 2"] {
        let scenario = &mut damaged(script);
        let before = scenario.find("t-0").2;
        scenario.play("set t unclean.leader.election.enable true; elect unclean all; elect preferred t-0");
        report(scenario);
        assert_eq!(lost(scenario), Ok(DAMAGE.to_vec()));
        assert_eq!(scenario.find("t-0").2, before);
        assert_eq!(scenario.play("elect unclean t-0"), "t-0 ok");
        let after = scenario.find("t-0").2;
        assert_eq!((after.leader, after.directory(NodeId(1))), (Some(NodeId(1)), Some(GIVEN_UP)));
        assert!(after.recovering && after.unclean_epoch > before.leader_epoch);
        report(scenario);
        assert_not_needed(scenario);
    }
}

#[test]
fn the_report_lapses() {
    let scenario = &mut damaged("create t 1");
    scenario.cluster.controller.set_time(Instant(0).plus_ms(5_000));
    assert_not_needed(scenario);
    let scenario = &mut damaged("create t 1");
    scenario.play("register 1 alone");
    assert_not_needed(scenario);
}

#[test]
fn nothing_is_given_up_beside_another_in_sync_replica() {
    assert_not_needed(&mut damaged("create t 1,2"));
}

#[test]
fn a_replica_that_serves_with_damage_is_elected_cleanly() {
    for condition in [LogCondition::Verified, LogCondition::Unverified] {
        let mut scenario = damaged("create t 1; reassign t-0 2");
        scenario.play("fence 1");
        scenario.decide(Command::Heartbeat(scenario.beat(1)));
        let describe = |node, report| match node {
            NodeId(1) => LogReport { condition, end_offset: Offset(90), damage: DAMAGE.to_vec(), ..report },
            _ => report,
        };
        for command in scenario.reports(Instant(0), describe) {
            scenario.decide(command);
        }
        let after = scenario.find("t-0").2;
        assert_eq!((after.leader, after.recovering), (Some(NodeId(1)), false));
    }
}
