//! Settings of the metadata quorum and its log.

use super::fixture::{Fixture, count};
use super::{Case, case};
use metadata::config::ResourceKind;
use wire::{FetchRequest, VoteRequest};

const LOG: &str = "__cluster_metadata-0/";

#[test]
fn quorum_settings_have_their_effect() {
    super::check(&cases());
}

pub fn cases() -> Vec<Case> {
    let three_nodes = [
        case("controller.quorum.auto.join.enable=false", 1..=1, |f| {
            let (topic_name, partitions) = ("__cluster_metadata".into(), vec![Default::default()]);
            let topics = vec![message!(describe_quorum_request::TopicData { topic_name, partitions })];
            count(
                f.exchange(1, 1, &message!(DescribeQuorumRequest { topics })).topics[0].partitions[0]
                    .current_voters
                    .len(),
            )
        }),
        case("controller.quorum.fetch.max.bytes=7000", 1..=100, |f| {
            count(f.sent::<FetchRequest>(|f| f.sleep_ms(1000)).iter().filter(|fetch| fetch.max_bytes == 7000).count())
        }),
        case("controller.quorum.fetch.timeout.ms=8000", 7000..=11_000, ms_until_election),
        case("controller.quorum.request.timeout.ms=100", 100..=1000, votes_without_a_majority),
        case("controller.quorum.election.timeout.ms=50", 100..=1000, votes_without_a_majority)
            .given("controller.quorum.request.timeout.ms=20 controller.quorum.retry.backoff.ms=5000"),
        case("controller.quorum.election.backoff.max.ms=1", 200..=1000, lost_elections),
        case("controller.quorum.retry.backoff.ms=1000", 1..=40, votes_without_a_majority)
            .given("controller.quorum.request.timeout.ms=100"),
    ];
    let mut cases = Vec::from(three_nodes.map(|case| case.brokers(3)));
    cases.extend([
        case("metadata.log.max.record.bytes.between.snapshots=10000", 1..=10, |f| {
            count(
                write_metadata(f, 1)
                    .files(LOG, ".checkpoint")
                    .iter()
                    .filter(|snapshot| snapshot.len() > 30_000)
                    .count(),
            )
        }),
        case("metadata.log.segment.bytes=8388608", 2..=2, |f| count(write_metadata(f, 300).files(LOG, ".log").len())),
    ]);
    cases
}

fn ms_until_election(f: &mut Fixture) -> i64 {
    f.hold(1, 60_000);
    let is_binding = |vote: &VoteRequest| !vote.topics[0].partitions[0].pre_vote;
    f.duration_ms(|f| _ = (0..200).any(|_| f.sent::<VoteRequest>(|f| f.sleep_ms(100)).iter().any(is_binding)))
}

/// The vote requests in 20 s to a voter that does not respond to them, after the leader has failed.
fn votes_without_a_majority(f: &mut Fixture) -> i64 {
    f.dropped = Some(wire::ApiKey::Vote);
    f.kill(1);
    count(f.sent::<VoteRequest>(|f| f.sleep_ms(20_000)).iter().filter(|vote| vote.voter_id == 2).count())
}

/// How often in 5 s a voter with an outdated log is rejected by the only other one, which does not stand itself.
fn lost_elections(f: &mut Fixture) -> i64 {
    f.kill(3);
    write_metadata(f, 1).kill(1);
    for name in ["controller.quorum.election.timeout.ms", "controller.quorum.retry.backoff.ms"] {
        f.own.push((2, name.to_owned(), "600000".to_owned()));
    }
    f.restart(2, &[0, 1]);
    f.wait(3000).restart(3, &[0, 1]);
    // A starting voter first defers to the better log.
    f.sleep_ms(7000);
    count(f.sent::<VoteRequest>(|f| f.sleep_ms(5000)).iter().filter(|vote| vote.voter_id == 2).count())
}

/// Writes records of 30 KB.
fn write_metadata(f: &mut Fixture, records: usize) -> &mut Fixture {
    let long = "x".repeat(30_000);
    (0..records).for_each(|number| f.alter(ResourceKind::ClientMetrics, "all", "metrics", &format!("{long}{number}")));
    f.wait(2000)
}
