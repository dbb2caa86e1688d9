//! The records of baselines under failed appends, compaction and other coordinators. The broker's tests cover the protocols.

use super::fixture::Fixture;
use crate::group::command::{
    CommitPartition, CommitTopic, DeleteGroups, FetchTopic, OffsetCommit, OffsetDelete, OffsetFetch,
};
use crate::group::records::{self, Key};
use crate::group::*;
use crate::machine::Producer;
use types::ProducerEpoch;

/// Runs the steps on the group `g` and the topic `t`, which begins with two partitions. Then compares where the group starts
/// in partitions 0 to 3, before and after a failover with compaction: `c` is committed, `b` the beginning, `-` undefined.
#[track_caller]
fn check(steps: &str, expected: &str) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.follows_up = true;
    fixture.set_topic("t", 2);
    steps.split(' ').for_each(|step| run(&mut fixture, step));
    assert_eq!(starts(&mut fixture), expected);
    fixture.compact(usize::MAX, false);
    fixture.reload();
    assert_eq!(starts(&mut fixture), expected, "after a failover");
    fixture
}

fn run(fixture: &mut Fixture, step: &str) {
    let (verb, number) = step.split_once('=').map_or((step, 0), |(verb, number)| (verb, number.parse().unwrap()));
    let (group, partition) = (Text::from("g"), PartitionIndex(number));
    match verb {
        "commit" | "transact" => {
            let partitions = vec![CommitPartition { partition, offset: Offset(7), ..Default::default() }];
            let topics = vec![CommitTopic { name: "t".into(), id: fixture.cluster.topics["t"].id, partitions }];
            let transaction = (verb == "transact").then_some(Producer { id: ProducerId(1), epoch: ProducerEpoch(0) });
            let generation = Generation::NONE;
            let commit = OffsetCommit { group, generation, transaction, topics, ..Default::default() };
            fixture.send(Command::OffsetCommit(commit));
        }
        "end" => fixture.coordinator.end_transaction(ProducerId(1), true),
        "delete" => {
            fixture.send(Command::OffsetDelete(OffsetDelete { group, topics: vec![("t".into(), vec![partition])] }));
        }
        "delete-group" => drop(fixture.send(Command::DeleteGroups(DeleteGroups { groups: vec![group] }))),
        "partitions" => drop(fixture.set_topic("t", number)),
        "delete-topic" => fixture.delete_topic("t"),
        "minutes" => fixture.wait(u64::try_from(number).unwrap() * 60_000),
        "retention" => fixture.config.offsets_retention_ms = i64::from(number) * 60_000,
        "kafka" => fixture.cluster.has_kafka_brokers = number == 1,
        "old-release" => fixture.follows_up = number == 0,
        "fail-follow-up" => {
            (fixture.follows_up, fixture.fail_append) = (true, true);
            fixture.store(Decision::default());
            assert!(!fixture.fail_append, "there was a follow-up");
        }
        "reload" => fixture.reload(),
        other => panic!("unknown step {other}"),
    }
    fixture.configure();
}

fn starts(fixture: &mut Fixture) -> String {
    let (id, partitions) = (fixture.cluster.topics["t"].id, (0..4).map(PartitionIndex).collect());
    let topics = Some(vec![FetchTopic { name: "t".into(), id, partitions }]);
    let fetch = OffsetFetch { group: "g".into(), topics, ..Default::default() };
    let Some(Reply::OffsetFetch(reply)) = fixture.send(Command::OffsetFetch(fetch)) else { panic!("no reply") };
    let symbol = |it: &command::FetchedPartition| match it.offset {
        _ if it.is_added => 'b',
        Offset::NONE => '-',
        _ => 'c',
    };
    reply.topics[0].partitions.iter().map(symbol).collect()
}

fn stored(fixture: &Fixture) -> usize {
    fixture.log.iter().filter(|record| matches!(records::read_key(&record.key), Ok(Key::Baseline { .. }))).count()
}

#[test]
fn later_commits_do_not_move_the_baseline() {
    check("commit=0 partitions=4 commit=0 reload commit=3 minutes=60", "c-bc");
    check("partitions=3 commit=0 partitions=4", "c--b");
    check("transact=0 partitions=4 end", "c-bb");
}

#[test]
fn a_partition_that_lost_its_offset_is_not_replayed() {
    check("commit=0 partitions=4 commit=2 delete=2", "c--b");
    check("commit=0 partitions=4 delete=3", "c-b-");
    check("retention=30 commit=0 partitions=4 commit=2 minutes=20 commit=0 minutes=20", "c--b");
}

#[test]
fn a_baseline_ends_with_the_last_offset_the_group_or_the_topic() {
    for end in ["delete=0", "delete-group", "retention=1 minutes=20", "delete-topic partitions=4"] {
        assert_eq!(stored(&check(&format!("commit=0 partitions=4 {end}"), "----")), 0, "{end}");
        check(&format!("commit=0 partitions=4 {end} commit=1"), "-c--");
    }
}

#[test]
fn a_failed_append_is_repeated() {
    check("old-release=1 commit=0 fail-follow-up minutes=1 partitions=4", "c-bb");
    check("commit=0 partitions=4 old-release=1 delete=2 fail-follow-up minutes=1", "c--b");
}

#[test]
fn loading_catches_up_with_a_coordinator_that_ignores_baselines() {
    check("old-release=1 commit=0 partitions=3 old-release=0 reload partitions=4", "c--b");
    assert_eq!(stored(&check("commit=0 partitions=4 old-release=1 delete-group old-release=0 reload", "----")), 0);
}

#[test]
fn a_restored_topic_with_fewer_partitions_lowers_the_baseline() {
    check("partitions=4 commit=0 partitions=2 reload partitions=4", "c-bb");
}

#[test]
fn there_are_no_baselines_beside_kafka() {
    assert_eq!(stored(&check("kafka=1 commit=0 partitions=4", "c---")), 0);
    check("commit=0 partitions=4 kafka=1", "c---");
    check("kafka=1 commit=0 kafka=0 minutes=10 partitions=4", "c-bb");
}
