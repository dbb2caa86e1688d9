//! One sick or stopped node does not stop the cluster.

mod demotion;
mod listeners;
mod maintenance;
mod restarts;

use crate::brokers::Brokers;
use crate::directories::{partitions, produce};
use crate::share_partitions::queue::{create_topic, message};
use types::ErrorCode;
use wire::CheckStopRequest;

/// Three brokers, and the topic `t`, whose partition N prefers broker N + 1.
fn start(settings: &[(&str, &str)]) -> Brokers {
    start_with(settings, &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]])
}

fn start_with(settings: &[(&str, &str)], replicas: &[&[i32]]) -> Brokers {
    let mut brokers = Brokers::start(3, 1, 2, settings);
    brokers.sleep_ms(5000);
    create_topic(&mut brokers, "t", replicas, &[]);
    brokers.sleep_ms(1000);
    write_all(&mut brokers, 1);
    brokers
}

/// Writes to every partition, at the leader that `node` names.
fn write_all(brokers: &mut Brokers, node: i32) {
    for partition in partitions(brokers, node, "t") {
        assert_eq!(produce(brokers, partition.leader_id, "t", partition.partition_index, "v"), ErrorCode::NONE);
    }
}

/// Each partition as `LEADER:ISR`, as `node` sees it.
fn layout(brokers: &mut Brokers, node: i32) -> String {
    let described = partitions(brokers, node, "t").into_iter().map(|mut partition| {
        partition.isr_nodes.sort_unstable();
        format!("{}:{}", partition.leader_id, String::from_iter(partition.isr_nodes.iter().map(ToString::to_string)))
    });
    described.collect::<Vec<_>>().join(" ")
}

fn health(brokers: &mut Brokers, node: i32) -> Vec<&'static str> {
    let mut kinds = Vec::from_iter(brokers.health_issues(node).into_iter().map(|issue| issue.kind));
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

fn controller(brokers: &mut Brokers, node: i32) -> i32 {
    let partitions = vec![Default::default()];
    let topics =
        vec![message!(describe_quorum_request::TopicData { topic_name: "__cluster_metadata".into(), partitions })];
    brokers.exchange(node, 2, &message!(DescribeQuorumRequest { topics })).topics[0].partitions[0].leader_id
}

/// The kinds of the reasons against stopping `node`, from the broker `asked`.
fn stop_reasons(brokers: &mut Brokers, asked: i32, node: i32) -> Vec<String> {
    let response = brokers.exchange(asked, 0, &CheckStopRequest { node_ids: vec![node], ..Default::default() });
    response.reasons.iter().map(|reason| reason.kind.to_string()).collect()
}

fn logged(brokers: &Brokers, part: &str) -> usize {
    brokers.lines.iter().filter(|line| line.contains(part)).count()
}
