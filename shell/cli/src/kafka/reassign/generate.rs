//! --generate: proposes what `vltava cluster balance` would do with some topics on some brokers. Kafka's proposal is
//! random; this one keeps replicas in place where it can.

use super::Plan;
use crate::cluster_snapshot::ClusterSnapshot;
use crate::kafka::json_input::{each_entry, field};
use crate::plan::{Cluster, balance};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::notice;
use terminal::output::{name, write_out};
use terminal::session::Session;
use vltava_client::{NodeId, PartitionIndex, Text};

pub async fn run(given: &Arguments, session: &Session, snapshot: &ClusterSnapshot) -> Result<(), CliError> {
    let mut topics = BTreeSet::new();
    each_entry(given, "topics-to-move-json-file", "topics", |entry| {
        topics.replace(field::<String>(entry, "topic")?).map_or(Ok(()), |topic| Err(format!("{topic} is listed twice")))
    })?;
    for topic in &topics {
        session.topic(topic).await?;
    }
    for topic_partition in
        snapshot.leaderless().iter().filter(|topic_partition| topics.contains(topic_partition.0.as_str()))
    {
        notice!("warning: {} has no leader to copy from and is left out", name(topic_partition));
    }
    let mut cluster = snapshot.planner_input();
    cluster.partitions.retain(|partition| topics.contains(&partition.topic));
    select_brokers(given, &mut cluster)?;
    place(&mut cluster)?;
    let moves = balance(&cluster).into_iter().map(|one| (one.topic, one.index, one.to));
    let mut proposed = Plan::default();
    for (topic, index, ids) in
        cluster.partitions.into_iter().map(|one| (one.topic, one.index, one.replicas)).chain(moves)
    {
        proposed.replicas.insert((Text::from(topic), PartitionIndex(index)), ids.into_iter().map(NodeId).collect());
    }
    let current =
        Plan::current(session, snapshot, |topic_partition| topics.contains(topic_partition.0.as_str())).await?;
    write_out(format!("Current partition replica assignment\n{}\n\n", current.to_json()))?;
    write_out(format!("Proposed partition reassignment configuration\n{}\n", proposed.to_json()))
}

fn select_brokers(given: &Arguments, cluster: &mut Cluster) -> Result<(), CliError> {
    let brokers = given.numbers("broker-list")?;
    if BTreeSet::from_iter(&brokers).len() < brokers.len() {
        return Err(given.usage("--broker-list repeats a broker"));
    }
    cluster.brokers.retain(|id, _| brokers.contains(id));
    if given.has("disable-rack-aware") {
        cluster.brokers.values_mut().for_each(|rack| *rack = None);
    }
    if cluster.brokers.values().any(Option::is_some) && cluster.brokers.values().any(Option::is_none) {
        return Err(CliError::failed(
            "only some of the brokers have a rack: set broker.rack on all, or add --disable-rack-aware",
        ));
    }
    Ok(())
}

/// Puts every replica on a selected broker, in the rack that has the fewest of its partition.
fn place(Cluster { brokers, partitions, .. }: &mut Cluster) -> Result<(), CliError> {
    for (turn, partition) in partitions.iter_mut().enumerate() {
        let (factor, count) = (partition.replicas.len(), brokers.len());
        if factor > count {
            let topic = &partition.topic;
            return Err(CliError::failed(format!(
                "{topic} has {factor} replicas, but --broker-list names {count} live brokers"
            )));
        }
        let mut placed: Vec<i32> = Vec::new();
        for _ in 0..factor {
            let candidates = partition.replicas.iter().chain(brokers.keys().cycle().skip(turn % count).take(count));
            let free = candidates.filter(|id| brokers.contains_key(id) && !placed.contains(id));
            let best = free.min_by_key(|id| placed.iter().filter(|other| brokers[*other] == brokers[*id]).count());
            placed.extend(best);
        }
        partition.replicas = placed;
    }
    Ok(())
}
