//! The throttles that --execute sets and --verify removes. A throttle that cannot be set stops the reassignment.

use super::{Assignment, Plan, plural};
use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::CliError;
use crate::kafka::arguments::Arguments;
use crate::kafka::output::{joined, say};
use crate::session::Session;
use crate::throttle::{FOLLOWERS, LEADERS, RATES, rate};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ConfigChange, NodeId, Resource, Text, TopicPartition};

const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The source and the destination brokers of each partition.
pub type Copies = BTreeMap<TopicPartition, [Vec<NodeId>; 2]>;

/// The sources and destinations of the plan and of the running reassignments, which must stay throttled.
pub fn copies(snapshot: &ClusterSnapshot, plan: &Plan, current: &Assignment) -> Copies {
    let without = |all: &[NodeId], some: &[NodeId]| all.iter().copied().filter(|node| !some.contains(node)).collect();
    let mut copies = Copies::new();
    for (partition, moving) in &snapshot.moving {
        copies.insert(partition.clone(), [without(&moving.replicas, &moving.adding), moving.adding.clone()]);
    }
    for (partition, target) in &plan.replicas {
        let [sources, destinations] =
            copies.entry(partition.clone()).or_insert_with(|| [current[partition].clone(), Vec::new()]);
        *destinations = without(target, sources);
    }
    copies
}

/// A negative rate means no throttle.
fn limit(given: &Arguments, option: &str) -> Result<Option<String>, CliError> {
    let Some(text) = given.one(option) else { return Ok(None) };
    match text.parse::<i64>() {
        Ok(number) => Ok((number >= 0).then(|| number.to_string())),
        Err(_) => Ok(Some(rate(text).map_err(|why| given.usage(format!("--{option}: {why}")))?.0.to_string())),
    }
}

pub async fn set(given: &Arguments, session: &Session, copies: Copies, plan: &Plan) -> Result<(), CliError> {
    let (between, within) = (limit(given, "throttle")?, limit(given, "replica-alter-log-dirs-throttle")?);
    if between.is_some() || within.is_some() {
        // Kafka's exact text: scripts parse this output.
        say(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        )?;
    }
    if let Some(limit) = between {
        let mut lists: BTreeMap<(&Text, &str), BTreeSet<String>> = BTreeMap::new();
        for ((topic, index), sides) in &copies {
            for (setting, nodes) in [LEADERS, FOLLOWERS].into_iter().zip(sides) {
                lists.entry((topic, setting)).or_default().extend(nodes.iter().map(|node| format!("{index}:{node}")));
            }
        }
        for ((topic, setting), replicas) in lists {
            alter(session, Resource::Topic(topic.clone()), &[setting], Some(&joined(replicas, ","))).await?;
        }
        // A source may be down: that is often the reason for the reassignment.
        let involved: BTreeSet<&NodeId> = copies.values().flatten().flatten().collect();
        let live = session.request("listing brokers", session.client.overview()).await?.brokers;
        for known in live.iter().filter(|known| involved.contains(&known.node)) {
            alter(session, broker(known.node), &RATES, Some(&limit)).await?;
        }
        // Kafka's exact text: scripts parse this output.
        say(format!("The inter-broker throttle limit was set to {limit} B/s"))?;
    }
    if let Some(limit) = within {
        for node in plan.directories.keys().map(|(node, _)| *node).collect::<BTreeSet<_>>() {
            alter(session, broker(node), &[LOG_DIR_RATE], Some(&limit)).await?;
        }
        // Kafka's exact text: scripts parse this output.
        say(format!("The replica-alter-dir throttle limit was set to {limit} B/s"))?;
    }
    Ok(())
}

pub async fn clear(session: &Session, snapshot: &ClusterSnapshot, plan: &Plan) -> Result<(), CliError> {
    let brokers = snapshot.live_brokers();
    say(format!("Clearing broker-level throttles on broker{} {}", plural(brokers.len()), joined(&brokers, ",")))?;
    for node in brokers {
        alter(session, broker(node), &[RATES[0], RATES[1], LOG_DIR_RATE], None).await?;
    }
    let topics: BTreeSet<&Text> = plan.replicas.keys().map(|(topic, _)| topic).collect();
    say(format!("Clearing topic-level throttles on topic{} {}", plural(topics.len()), joined(&topics, ",")))?;
    let mut result = Ok(());
    for topic in topics {
        result = result.and(alter(session, Resource::Topic(topic.clone()), &[LEADERS, FOLLOWERS], None).await);
    }
    result
}

fn broker(node: NodeId) -> Resource {
    Resource::Broker(Text::from(node.to_string()))
}

async fn alter(session: &Session, resource: Resource, names: &[&str], value: Option<&str>) -> Result<(), CliError> {
    let change = || value.map_or(ConfigChange::Delete, |value| ConfigChange::Set(Text::from(value)));
    let changes = names.iter().map(|name| (Text::from(*name), change())).collect();
    session.request("changing throttles", session.client.alter_configs(resource, changes, false)).await
}
