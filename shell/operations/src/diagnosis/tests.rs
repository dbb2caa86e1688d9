use super::*;
use crate::conditions::Conditions;
use crate::health::{Health, Moves};
use expect_test::{Expect, expect};
use std::collections::BTreeMap;
use vltava_client::{
    Error, ErrorCode, LeaderEpoch, NodeId, Offset, Overview, Partition, PartitionIndex, Quorum, QuorumReplica,
    Reassignment, Timestamp, Topic, TopicId, Uuid,
};

const NOW_MS: i64 = 1 << 40;

/// Three voters and one partition, both led by node 1, with changes of the form `NODE WHAT`. Any other `WHAT` than those
/// below is the kind of a health issue, which fails the node if it ends with `!`.
fn cluster(changes: &str) -> Cluster {
    let ids = [1, 2, 3].map(NodeId);
    let node = |id| (id, Node { responds: true, issues: Some(Vec::new()), ..Node::default() });
    let (mut nodes, mut isr, mut adding) = (BTreeMap::from(ids.map(node)), ids.to_vec(), Vec::new());
    let (mut silence_ms, mut is_described) = (BTreeMap::new(), true);
    for (id, what) in changes.split("; ").filter_map(|change| change.split_once(' ')) {
        let id = NodeId(id.parse().expect("an id"));
        let node = nodes.get_mut(&id).expect("one of three");
        for word in what.split(' ') {
            match word {
                "fenced" => node.is_fenced = true,
                "mute" => (node.responds, node.issues) = (false, None),
                "behind" => isr.retain(|other| *other != id),
                "added" => adding.push(id),
                "seconds" => silence_ms.extend([(id, 4000)]),
                "years" => silence_ms.extend([(id, NOW_MS)]),
                "times-out" => is_described = false,
                _ => node.issues.get_or_insert_default().push(Issue {
                    kind: word.replace('!', ""),
                    text: word.replace('!', ""),
                    is_failure: word.ends_with('!'),
                }),
            }
        }
    }
    let voter = |node| {
        let last_fetch = Some(Timestamp(NOW_MS - silence_ms.get(&node).unwrap_or(&0)));
        QuorumReplica { node, directory: Uuid::default(), end: None, last_fetch, last_caught_up: None }
    };
    let (leader, epoch, index, error) = (Some(ids[0]), LeaderEpoch(1), PartitionIndex(0), ErrorCode::NONE);
    let (voters, observers) = (ids.map(voter).into(), Vec::new());
    let quorum = Quorum { leader, epoch, high_watermark: Offset(1), voters, observers, listeners: BTreeMap::new() };
    let partitions = vec![Partition { index, leader, leader_epoch: epoch, replicas: ids.into(), isr, error }];
    let topics = vec![Topic { name: "a".into(), id: TopicId::default(), is_internal: false, error, partitions }];
    let metadata = Overview { cluster_id: None, controller: leader, brokers: Vec::new(), topics };
    let moves = Moves::from([(("a".into(), index), Reassignment { replicas: ids.into(), adding, removing: vec![] })]);
    let quorum = Some(is_described.then_some(quorum).ok_or(Error::TimedOut { problem: None }));
    Cluster {
        health: Health::default().during(moves, &metadata),
        metadata,
        nodes,
        conditions: Conditions::default(),
        quorum,
    }
}

fn check(changes: &str, expected: &Expect) {
    let mut text = String::new();
    for it in diagnose(&Evidence { cluster: Some(cluster(changes)), ..Evidence::default() }) {
        let all = format!("{it:?}");
        assert!(
            !["remove-voter", "unregister", "decommission", "unclean"].iter().any(|step| all.contains(step)),
            "{all}"
        );
        text += &format!("{} {} {}\n", if it.is_problem { "problem" } else { "note" }, it.about, it.state);
        text.extend(it.effects.iter().map(|effect| format!("- {effect}\n")));
    }
    expected.assert_eq(&text);
}

#[test]
fn a_stopped_node_is_one_finding_however_long_it_is_silent() {
    let expected = expect![[r"
        problem broker 3 is down
        - the metadata quorum has 2 of 3 voters, and tolerates 0 more failures
        - 1 partition under-replicated: a-0
    "]];
    for silence in ["seconds", "years"] {
        check(&format!("3 fenced mute behind {silence}; 1 quorum_degraded brokers_away under_replicated"), &expected);
    }
}

#[test]
fn a_cause_does_not_hide_what_it_does_not_explain() {
    check(
        "3 fenced mute behind; 2 behind slow_disk remote_conflict; 1 slow_disk remote_catch_up",
        &expect![[r"
        problem broker 3 is down
        - 1 partition under-replicated: a-0
        problem broker 1 (remote catch up)
        problem broker 2 (remote conflict)
        problem partitions lack replicas
        - 1 partition under-replicated: a-0
        note broker 1, broker 2 (slow disk)
    "]],
    );
}

#[test]
fn a_lost_quorum_includes_the_nodes_that_it_lacks() {
    check(
        "1 times-out no_controller!; 2 mute; 3 mute",
        &expect![[r"
        problem the controller is unavailable
        - broker 2: it did not respond in time
        - broker 3: it did not respond in time
    "]],
    );
}

#[test]
fn one_isolated_broker_does_not_speak_for_the_cluster() {
    check(
        "3 times-out no_controller! outdated_metadata!",
        &expect![[r"
        problem the controller is unknown
        problem broker 3 (no controller)
        - broker 3 reports: outdated_metadata
    "]],
    );
}

#[test]
fn a_replica_that_is_being_added_is_not_missing() {
    check("3 added behind catching_up", &expect![""]);
    check(
        "3 added behind; 2 fenced mute behind",
        &expect![[r"
        problem broker 2 is down
        - 1 partition under-replicated: a-0
    "]],
    );
}

#[test]
fn unauthenticated_listeners_are_listed() {
    let probe = |host: &str| Probe { host: host.to_owned(), port: 9092, ..Probe::default() };
    let evidence = Evidence { bootstrap: vec![probe("a"), probe("b")], ..Evidence::default() };
    assert_eq!(diagnose(&evidence), []);
    let found = diagnose(&Evidence { is_plaintext: true, ..evidence });
    assert_eq!((found[0].is_problem, found[0].about.as_str()), (false, "a:9092, b:9092"));
}
