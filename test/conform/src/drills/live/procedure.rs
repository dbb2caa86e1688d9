//! The steps of the live migration, with the commands of the manual.

use super::layout::{Layout, config_path};
use crate::drills::cluster::Deployment;
use crate::drills::{Outcome, ensure};
use crate::mixed::Implementation;
use serde_json::Value;

pub fn check_cluster(cluster: &Deployment) -> Outcome {
    run(cluster, &cluster.documented("migrate check")?).map(drop)
}

pub fn wait_safe_to_stop(cluster: &Deployment, id: u16) -> Outcome {
    run(cluster, &cluster.documented("--node 1")?.replace("--node 1", &format!("--node {id}"))).map(drop)
}

/// The mistake of moving on to the next node while one is down.
pub fn check_unsafe_to_stop(cluster: &Deployment, id: u16) -> Outcome {
    let outcome = run(cluster, &format!("vltava migrate status --node {id} --timeout 3"));
    ensure(outcome.is_err(), format!("node {id} is reported as safe to stop while another node is down"))
}

/// The read-only check of a node before it starts as `target`.
pub fn takeover_command(cluster: &Deployment, id: u16, target: Implementation) -> Outcome<String> {
    let fragment = match target {
        Implementation::Kafka => "takeover --back",
        Implementation::Vltava => "takeover config",
    };
    for_node(cluster, id, fragment)
}

/// Sets what a node runs from its next start on.
pub fn define(cluster: &mut Deployment, id: u16, target: Implementation) -> Outcome {
    let fragment = match target {
        Implementation::Kafka => "kafka-server-start",
        Implementation::Vltava => "serve --config config/server",
    };
    cluster.define(id, &for_node(cluster, id, fragment)?);
    cluster.node(id)?.is_broker = Layout::is_broker(id);
    Ok(())
}

fn for_node(cluster: &Deployment, id: u16, fragment: &str) -> Outcome<String> {
    Ok(cluster.documented(fragment)?.replace("config/server.properties", &config_path(id)))
}

/// Waits until everything has caught up. The status must name what each node runs, and allow a rollback to `version`.
pub fn wait_caught_up(cluster: &mut Deployment, version: &str) -> Outcome {
    // Unlike the command, this notices a node that exits.
    cluster.wait_healthy()?;
    let output = run(cluster, &format!("{} --json 2>/dev/null", cluster.documented("status --wait")?))?;
    let status: Value = serde_json::from_str(&output)?;
    let nodes = status["nodes"].as_array().into_iter().flatten();
    let listed: Vec<_> =
        nodes.map(|node| format!("{} {}", node["id"], node["software"].as_str().unwrap_or_default())).collect();
    let actual: Vec<_> =
        cluster.nodes.iter().map(|(id, node)| format!("{id} {}", node.runs()).to_lowercase()).collect();
    ensure(listed == actual, format!("the status lists {listed:?} instead of {actual:?}"))?;
    let rollback = &status["rollback"];
    let is_listed = rollback["kafka_releases"].as_array().is_some_and(|releases| releases.contains(&version.into()));
    ensure(
        rollback["possible"] == true && is_listed,
        format!("the status rules out a rollback to {version}: {rollback}"),
    )
}

pub fn elect_preferred_leaders(cluster: &mut Deployment) -> Outcome {
    cluster.wait("the preferred leaders", |cluster| {
        cluster.admin(&cluster.documented("elect-leaders")?)?;
        let topics = cluster.query(async |client| Ok(client.overview().await?.topics))?;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let other = partitions.find(|partition| partition.leader != partition.replicas.first().copied());
        ensure(other.is_none(), format!("{other:?}"))
    })
}

/// Runs a command with the administrator's credentials.
fn run(cluster: &Deployment, line: &str) -> Outcome<String> {
    let config = cluster.client_config.as_ref().map(|path| format!(" --command-config '{}'", path.display()));
    cluster.run(&format!("{line}{}", config.unwrap_or_default()))
}
