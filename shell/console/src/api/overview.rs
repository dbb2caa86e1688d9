//! The overview: brokers, disks, the quorum, the placement of replicas, and the state of an upgrade or migration.

use super::findings;
use super::lookup::{self, on_cluster};
use crate::call::Call;
use crate::error::Doing;
use crate::reply::{Outcome, Reply};
use crate::sessions::Denial;
use operations::conditions::Conditions;
use operations::diagnosis::{self, Cluster};
use operations::health::{Health, Moves};
use operations::session::all;
use operations::upgrade::{Status, is_vltava};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use vltava_client::{Broker, ClusterDescription, LogDir, NodeId, Overview, Quorum, Topic};

/// The picture of replicas shows this many topics, and of each this many partitions.
const PLACED_TOPICS_MAX: usize = 8;
const PLACED_PARTITIONS_MAX: usize = 32;

/// What is known of a broker that is registered or holds replicas.
#[derive(Default)]
struct Node<'a> {
    broker: Option<&'a Broker>,
    is_fenced: bool,
    /// `Vltava` or `Kafka`, if it responded.
    software: Option<&'static str>,
    replicas: usize,
    leaders: usize,
    out_of_sync: usize,
}

pub async fn describe(call: &Call) -> Outcome {
    let client = call.client();
    let roster = client.describe_cluster().await.doing("describing the cluster")?;
    let live: Vec<Broker> =
        roster.brokers.iter().filter(|known| !known.is_fenced).map(|known| known.broker.clone()).collect();
    let (metadata, dirs, software) =
        tokio::join!(lookup::metadata(call), lookup::log_dirs(call, &live, None), software(call, &live));
    let metadata = metadata?;
    // A broker lists its directories only for those who may describe the cluster, as it does its health.
    let states = roster.brokers.iter().map(async |node| {
        let id = &node.broker.node;
        let issues = if dirs.contains_key(id) { findings::issues(call, *id).await } else { None };
        let (responds, dirs) = (software.contains_key(id), dirs.get(id).cloned().unwrap_or_default());
        (*id, diagnosis::Node { is_fenced: node.is_fenced, responds, issues, dirs, configs: Vec::new() })
    });
    let sources = dirs.keys().copied().collect();
    let (states, conditions, (health, _)) =
        tokio::join!(all(states), Conditions::read(call, &sources), Health::best_effort(call, &metadata));
    let states = BTreeMap::from_iter(states);
    // A request for a controller that does not exist would hold up the connection, and make its broker seem to hang.
    let (quorum, moves) = match diagnosis::Node::any_has_controller(&states) {
        Some(false) => (Err(vltava_client::Error::TimedOut { problem: None }), BTreeMap::new()),
        Some(true) | None => tokio::join!(on_cluster(call, client.quorum()), lookup::moves(call, &metadata.topics)),
    };
    let health = health.during(moves, &metadata);
    let nodes = nodes(&roster, &metadata, &software, &health.moves);
    let running = |name| software.values().filter(|software| **software == name).count();
    let (vltava, kafka) = (running("Vltava"), running("Kafka"));
    let is_complete = software.len() == live.len();
    let controller = match &quorum {
        Ok(quorum) => quorum.leader,
        // With a quorum, the metadata names an arbitrary broker.
        Err(vltava_client::Error::Unsupported) => metadata.controller,
        Err(_) => None,
    };
    let may_describe = !call.connection.denials.contains(&Denial::DescribeCluster);
    let mut json = json!({
        "cluster": roster.cluster_id.as_str(),
        "controller": controller.map(|node| node.0),
        "local_broker": call.console.options.node.as_ref().map(|node| node.id()),
        "may_describe_cluster": may_describe,
        "topics": metadata.topics.iter().filter(|topic| !topic.is_internal).count(),
        "partitions": { "total": health.partitions, "under_replicated": health.under_replicated.len(), "under_min_isr": health.under_min_isr.len(), "offline": health.leaderless.len() },
        "brokers": nodes.iter().map(|(id, node)| broker(*id, node, dirs.get(id), &conditions)).collect::<Value>(),
        "quorum": quorum.as_ref().ok().map(quorum_json),
        "placement": placement(&metadata),
        "upgrade": if kafka == 0 && is_complete { upgrade(call).await } else { None },
        "migration": (vltava > 0 && kafka > 0).then(|| json!({ "vltava": vltava, "kafka": kafka })),
    });
    let quorum = may_describe.then_some(quorum);
    json["findings"] = findings::json(Cluster { metadata, nodes: states, conditions, quorum, health });
    Ok(Reply::Json(json))
}

async fn software(call: &Call, brokers: &[Broker]) -> BTreeMap<NodeId, &'static str> {
    let results =
        all(brokers.iter().map(|broker| call.with_short_timeout(call.client().broker_features(broker.node)))).await;
    let name = |features: vltava_client::Features| {
        if is_vltava(|name| features.features.get(name).map(|feature| feature.supported.1)) {
            "Vltava"
        } else {
            "Kafka"
        }
    };
    brokers.iter().zip(results).filter_map(|(broker, features)| Some((broker.node, name(features.ok()?)))).collect()
}

fn nodes<'a>(
    roster: &'a ClusterDescription,
    metadata: &Overview,
    software: &BTreeMap<NodeId, &'static str>,
    moves: &Moves,
) -> BTreeMap<NodeId, Node<'a>> {
    let mut nodes = BTreeMap::new();
    for registered in &roster.brokers {
        let (broker, is_fenced) = (&registered.broker, registered.is_fenced);
        nodes.insert(
            broker.node,
            Node { broker: Some(broker), is_fenced, software: software.get(&broker.node).copied(), ..Node::default() },
        );
    }
    for (topic, partition) in metadata.topics.iter().flat_map(|it| std::iter::repeat(&it.name).zip(&it.partitions)) {
        let added = moves.get(&(topic.clone(), partition.index)).map_or(&[][..], |moving| &moving.adding);
        for id in &partition.replicas {
            let node = nodes.entry(*id).or_insert_with(|| Node { is_fenced: true, ..Node::default() });
            node.replicas += 1;
            node.leaders += usize::from(partition.leader == Some(*id));
            node.out_of_sync += usize::from(!partition.isr.contains(id) && !added.contains(id));
        }
    }
    nodes
}

fn broker(id: NodeId, node: &Node<'_>, dirs: Option<&Vec<LogDir>>, conditions: &Conditions) -> Value {
    let disk = |dir: &LogDir| {
        let size: u64 = dir.replicas.iter().map(|replica| replica.size_bytes).fold(0, u64::saturating_add);
        json!({ "path": dir.path, "online": dir.error.is_ok(), "size_bytes": size, "total_bytes": dir.total_bytes, "free_bytes": dir.usable_bytes })
    };
    let state = match node {
        Node { is_fenced: true, .. } => "fenced",
        Node { software: None, .. } => "unresponsive",
        Node { .. } => "alive",
    };
    let broker = node.broker.filter(|broker| !broker.host.is_empty());
    json!({
        "id": id.0, "state": state, "software": node.software,
        "condition": conditions.name(id, node.is_fenced), "condition_detail": conditions.get(id).map(|it| &it.detail),
        "address": broker.map(|broker| vltava_client::host_and_port(&broker.host, broker.port)),
        "rack": broker.and_then(|broker| broker.rack.as_deref()),
        "replicas": node.replicas, "leaders": node.leaders, "out_of_sync": node.out_of_sync,
        "disks": dirs.into_iter().flatten().map(disk).collect::<Value>(),
    })
}

fn quorum_json(quorum: &Quorum) -> Value {
    let nodes = operations::health::roles(quorum).map(|(role, replica)| {
        json!({ "id": replica.node.0, "role": role, "lag": quorum.lag(replica), "silent": operations::health::is_silent(quorum, replica) })
    });
    json!({ "epoch": quorum.epoch.0, "high_watermark": quorum.high_watermark.0, "nodes": nodes.collect::<Value>() })
}

/// The topics most worth seeing: those with replicas out of sync, then the largest.
fn placement(metadata: &Overview) -> Value {
    let is_healthy = |partition: &vltava_client::Partition| {
        partition.leader.is_some() && partition.isr.len() >= partition.replicas.len()
    };
    let mut topics: Vec<&Topic> = metadata.topics.iter().filter(|topic| !topic.is_internal).collect();
    topics.sort_by_cached_key(|topic| {
        (topic.partitions.iter().all(is_healthy), std::cmp::Reverse(topic.partitions.len()), topic.name.clone())
    });
    let placed = topics.iter().take(PLACED_TOPICS_MAX).map(|topic| {
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|partition| (is_healthy(partition), partition.index));
        let shown: Value = partitions.into_iter().take(PLACED_PARTITIONS_MAX).map(super::topics::partition).collect();
        json!({ "topic": topic.name.as_str(), "partition_count": topic.partitions.len(), "partitions": shown })
    });
    placed.collect()
}

/// `None` unless a rolling upgrade is under way or not finalized.
async fn upgrade(call: &Call) -> Option<Value> {
    let status = Status::read(call).await.ok()?;
    let (target, level) = (status.target(), status.finalized());
    let blocker = status.blocker(target);
    (blocker.is_some() || level < Some(target)).then(|| json!({ "level": level, "target": target, "blocker": blocker }))
}
