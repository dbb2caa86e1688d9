//! The throttles that --execute sets and --verify removes. A throttle that cannot be set stops the reassignment.

use super::{Assignment, Plan, plural};
use crate::cluster_snapshot::ClusterSnapshot;
use crate::throttle::{self, Copies, LOG_DIR_RATE, RATES, Rate, rate};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::kafka::output::{joined, say};
use terminal::session::Session;
use vltava_client::NodeId;

/// The sources and destinations of the plan and of the running reassignments, which must stay throttled.
fn copies(snapshot: &ClusterSnapshot, plan: &Plan, current: &Assignment) -> Copies {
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
fn limit(given: &Arguments, option: &str) -> Result<Option<Rate>, CliError> {
    let Some(text) = given.one(option) else { return Ok(None) };
    match text.parse::<i64>() {
        Ok(number) => Ok(u64::try_from(number).ok().map(Rate)),
        Err(_) => Ok(Some(rate(text).map_err(|why| given.usage(format!("--{option}: {why}")))?)),
    }
}

pub async fn set(
    given: &Arguments,
    session: &Session,
    snapshot: &ClusterSnapshot,
    plan: &Plan,
    current: &Assignment,
) -> Result<(), CliError> {
    let (between, within) = (limit(given, "throttle")?, limit(given, "replica-alter-log-dirs-throttle")?);
    if between.is_some() || within.is_some() {
        // Kafka's exact text: scripts parse this output.
        say(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        )?;
    }
    if let Some(rate @ Rate(limit)) = between {
        throttle::set(session, rate, &snapshot.live_brokers(), &copies(snapshot, plan, current)).await?;
        // Kafka's exact text: scripts parse this output.
        say(format!("The inter-broker throttle limit was set to {limit} B/s"))?;
    }
    if let Some(rate @ Rate(limit)) = within {
        let brokers = plan.directories.keys().map(|(node, _)| *node).collect();
        throttle::set_rates(session, &brokers, &[LOG_DIR_RATE], rate).await?;
        // Kafka's exact text: scripts parse this output.
        say(format!("The replica-alter-dir throttle limit was set to {limit} B/s"))?;
    }
    Ok(())
}

pub async fn clear(session: &Session, snapshot: &ClusterSnapshot, plan: &Plan) -> Result<(), CliError> {
    let brokers = snapshot.live_brokers();
    say(format!("Clearing broker-level throttles on broker{} {}", plural(brokers.len()), joined(&brokers, ",")))?;
    first_error(throttle::clear_rates(session, &brokers, &[RATES[0], RATES[1], LOG_DIR_RATE]).await)?;
    let topics: BTreeSet<String> = plan.replicas.keys().map(|(topic, _)| topic.to_string()).collect();
    say(format!("Clearing topic-level throttles on topic{} {}", plural(topics.len()), joined(&topics, ",")))?;
    first_error(throttle::clear_topics(session, &topics).await)
}

fn first_error(errors: Vec<CliError>) -> Result<(), CliError> {
    errors.into_iter().next().map_or(Ok(()), Err)
}
