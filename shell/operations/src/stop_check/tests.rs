//! The rules of the fallback, on clusters that are described in text.

use super::fallback::{Observed, caught_up_since};
use expect_test::expect;
use std::collections::BTreeMap;
use vltava_client::{
    ErrorCode, LeaderEpoch, NodeId, Offset, Partition, PartitionIndex, Quorum, QuorumReplica, Timestamp, Topic,
    TopicId, Uuid,
};

fn ids<T: FromIterator<NodeId>>(digits: &str) -> T {
    digits.trim_matches('-').bytes().map(|digit| NodeId((digit - b'0').into())).collect()
}

/// Starts from three healthy combined nodes, and applies statements that are separated by `;`. Node ids are digits.
fn observed(script: &str) -> Observed {
    let mut it = Observed { voters: ids("123"), caught_up: ids("123"), unfenced: ids("123"), ..Observed::default() };
    let (index, leader_epoch, error) = (PartitionIndex(0), LeaderEpoch(0), ErrorCode::NONE);
    for statement in script.split(';') {
        match statement.split_whitespace().collect::<Vec<_>>()[..] {
            ["replicas", replicas, "isr", isr, "min", min] => {
                let (replicas, isr): (_, Vec<NodeId>) = (ids(replicas), ids(isr));
                let state = Partition { index, leader: isr.first().copied(), leader_epoch, replicas, isr, error };
                it.partitions.push((("a".into(), index), state));
                it.min_isr.insert("a".into(), min.parse().expect("a number"));
            }
            ["voters", voters, "current", caught_up] => (it.voters, it.caught_up) = (ids(voters), ids(caught_up)),
            ["unfenced", nodes] => it.unfenced = ids(nodes),
            ["silent", nodes] => it.silent = ids(nodes),
            ["moving"] => it.moving = [("a".into(), index)].into(),
            _ => panic!("unknown statement {statement}"),
        }
    }
    it
}

#[test]
fn the_quorum_and_the_partitions_must_stay_available() {
    let scripts = "replicas 123 isr 123 min 2
        voters 123 current 12
        voters 1 current 1
        voters 12345 current 1234
        voters - current -
        replicas 123 isr 12 min 1
        replicas 12 isr 12 min 2
        replicas 1 isr 1 min 1
        replicas 23 isr - min 1
        replicas 12 isr 12 min 1; moving
        replicas 23 isr 23 min 1; silent 3
        replicas 23 isr 2 min 1; unfenced 12";
    let line = |script: &str| {
        let reasons = (1..=3).flat_map(|id| observed(script).reasons(NodeId(id)));
        let reasons = reasons.map(|it| format!(" {}:{}{}", it.node, it.kind, if it.is_temporary { "" } else { "!" }));
        format!("{script} ->{}\n", reasons.collect::<String>())
    };
    expect![[r#"
        replicas 123 isr 123 min 2 ->
        voters 123 current 12 -> 1:quorum_degraded 2:quorum_degraded
        voters 1 current 1 -> 1:too_few_voters!
        voters 12345 current 1234 ->
        voters - current - ->
        replicas 123 isr 12 min 1 -> 1:under_replicated 2:under_replicated 3:catching_up
        replicas 12 isr 12 min 2 -> 1:too_few_replicas! 2:too_few_replicas!
        replicas 1 isr 1 min 1 -> 1:too_few_replicas!
        replicas 23 isr - min 1 -> 2:leaderless 3:leaderless
        replicas 12 isr 12 min 1; moving -> 1:moving 2:moving
        replicas 23 isr 23 min 1; silent 3 -> 1:quorum_degraded 2:quorum_degraded 2:under_replicated
        replicas 23 isr 2 min 1; unfenced 12 -> 2:under_replicated
    "#]]
    .assert_eq(&scripts.lines().map(str::trim).map(line).collect::<String>());
}

#[test]
fn an_offline_partition_is_never_an_acceptable_downtime() {
    // Each reason's node, and whether waiting can help.
    let reasons = |script: &str| -> Vec<(i32, bool)> {
        let it = observed(script);
        let partitions = it.partitions.into_iter().map(|(_, state)| state).collect();
        let topic =
            Topic { name: "a".into(), id: TopicId::default(), is_internal: false, error: ErrorCode::NONE, partitions };
        let found = super::offline(&[topic], &it.unfenced);
        assert!(found.iter().all(|reason| !reason.is_downtime() && reason.message == "partitions are offline: a-0"));
        found.iter().map(|reason| (reason.node.0, reason.is_temporary)).collect()
    };
    assert!(reasons("replicas 23 isr 2 min 1").is_empty());
    assert_eq!(reasons("replicas 23 isr - min 1"), [(2, false)]);
    assert_eq!(reasons("replicas 23 isr - min 1; unfenced 12"), [(3, true)]);
}

#[test]
fn a_voter_must_catch_up_during_the_check() {
    let quorum = |epoch, caught_up_at: [Option<i64>; 3]| {
        let voter = |(id, at): (i32, Option<i64>)| {
            let (end, at) = (Some(Offset(5)), at.map(Timestamp));
            QuorumReplica { node: NodeId(id), directory: Uuid::ZERO, end, last_fetch: at, last_caught_up: at }
        };
        Quorum {
            leader: Some(NodeId(1)),
            epoch: LeaderEpoch(epoch),
            high_watermark: Offset(5),
            voters: (1..).zip(caught_up_at).map(voter).collect(),
            observers: Vec::new(),
            listeners: BTreeMap::new(),
        }
    };
    let earlier = quorum(1, [Some(1000), Some(900), Some(999)]);
    assert_eq!(caught_up_since(&earlier, &quorum(1, [Some(1500), Some(1400), Some(999)])), ids("12"));
    assert_eq!(caught_up_since(&earlier, &quorum(1, [Some(1500), None, Some(1000)])), ids("13"));
    assert_eq!(caught_up_since(&earlier, &quorum(2, [Some(1500); 3])), ids("1"));
}

#[test]
fn a_relayed_health_page_keeps_the_objections_of_its_broker() {
    let kinds =
        |page| Some(Vec::from_iter(super::unfinished(NodeId(1), page)?.into_iter().map(|it| it.kind)).join(" "));
    assert_eq!(kinds("healthy\n").as_deref(), Some(""));
    assert_eq!(
        kinds("ready, with warnings:\ndamaged_replicas: a-0\nslow_disk: /d\n").as_deref(),
        Some("damaged_replicas")
    );
    assert_eq!([kinds(""), kinds("# unavailable: timed out\n")], [None, None]);
}
