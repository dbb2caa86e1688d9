//! `kafka-reassign-partitions`: executes, verifies, lists and cancels reassignments.

mod directories;
mod generate;
mod throttles;

use super::json_input::{field, partitions};
use super::topics::ids;
use crate::cluster_snapshot::ClusterSnapshot;
use directories::{Directories, Placement};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::Connector;
use terminal::kafka::output::{joined, say};
use terminal::output::{name, write_out};
use terminal::session::Session;
use vltava_client::{ADMIN, NodeId, Reassignment, TopicPartition};

pub const TOOL: Tool = Tool {
    name: "kafka-reassign-partitions",
    about: "Move replicas between brokers or log directories",
    syntax: Syntax::Jopt,
    actions: "generate execute verify cancel list",
    options: "topics-to-move-json-file= broker-list= disable-rack-aware reassignment-json-file= throttle= \
        replica-alter-log-dirs-throttle= additional disallow-replication-factor-change timeout= preserve-throttles",
    rules: &[
        Needs("topics-to-move-json-file broker-list disable-rack-aware", "generate"),
        Needs("generate", "broker-list"),
        Needs("reassignment-json-file", "execute verify cancel"),
        Needs("throttle replica-alter-log-dirs-throttle additional disallow-replication-factor-change", "execute"),
        Needs("timeout", "execute cancel"),
        Needs("preserve-throttles", "verify cancel"),
    ],
    run: |given| {
        let mut connector = Connector::new(given, ADMIN)?;
        // Everything else needs the brokers, which a Vltava controller lists in its Metadata response.
        connector.to_controllers &= given.has("list") || given.has("cancel") && given.has("preserve-throttles");
        connector.run(async |session| run(given, session).await)
    },
};

type Assignment = BTreeMap<TopicPartition, Vec<NodeId>>;
type Ongoing = BTreeMap<TopicPartition, Reassignment>;

/// The content of a reassignment file.
#[derive(Default)]
struct Plan {
    replicas: Assignment,
    /// Without the entries that say `any`.
    directories: Placement,
}

impl Plan {
    fn read(given: &Arguments) -> Result<Plan, CliError> {
        let entries = partitions(given, "reassignment-json-file", |entry| {
            let replicas: Vec<NodeId> = field::<Vec<i32>>(entry, "replicas")?.into_iter().map(NodeId).collect();
            let paths: Option<Vec<String>> = entry.get("log_dirs").map(|_| field(entry, "log_dirs")).transpose()?;
            if paths.as_ref().is_some_and(|paths| paths.len() != replicas.len()) {
                return Err("`log_dirs` must have one entry for each of `replicas`".to_owned());
            }
            if given.has("execute") && BTreeSet::from_iter(&replicas).len() < replicas.len().max(1) {
                return Err("`replicas` must not be empty or repeat a broker".to_owned());
            }
            Ok((replicas, paths.unwrap_or_default()))
        })?;
        let mut plan = Plan::default();
        for (partition, (replicas, paths)) in entries {
            let placed = replicas.iter().zip(paths).filter(|(_, path)| path != "any");
            plan.directories.extend(placed.map(|(node, path)| ((*node, partition.clone()), path)));
            plan.replicas.insert(partition, replicas);
        }
        Ok(plan)
    }

    /// Where these partitions are now.
    async fn current(
        session: &Session,
        snapshot: &ClusterSnapshot,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> Result<Plan, CliError> {
        let wanted = snapshot.partitions().filter(|(topic_partition, ..)| is_wanted(topic_partition));
        let replicas: Assignment =
            wanted.map(|(topic_partition, _, partition)| (topic_partition, partition.replicas.clone())).collect();
        let directories = Directories::describe(session, snapshot, replicas.values().flatten()).await?.current;
        Ok(Plan { replicas, directories })
    }

    fn to_json(&self) -> String {
        let entry = |(partition, nodes): (&TopicPartition, &Vec<NodeId>)| {
            let path = |node: &NodeId| self.directories.get(&(*node, partition.clone())).map_or("any", String::as_str);
            let (topic, paths) = (json!(partition.0.as_str()), json!(nodes.iter().map(path).collect::<Vec<_>>()));
            format!(r#"{{"topic":{topic},"partition":{},"replicas":[{}],"log_dirs":{paths}}}"#, partition.1, ids(nodes))
        };
        format!(r#"{{"version":1,"partitions":[{}]}}"#, joined(self.replicas.iter().map(entry), ","))
    }
}

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    if session.client.uses_controllers() {
        let moving = session.request("listing reassignments", session.client.reassignments()).await?;
        return if given.has("list") { list(&moving) } else { cancel_on_controller(given, session, &moving).await };
    }
    let snapshot = ClusterSnapshot::take_with_controller(session).await?;
    let timeout = Duration::from_millis(given.number("timeout")?.unwrap_or(10_000));
    let plan = match given.action() {
        "generate" => return generate::run(given, session, &snapshot).await,
        "list" => return list(&snapshot.moving),
        _ => Plan::read(given)?,
    };
    if given.has("execute") {
        execute(given, session, &snapshot, &plan).await?;
        return directories::start_moves(session, plan.directories, timeout).await;
    }
    let directories = Directories::describe(session, &snapshot, plan.directories.keys().map(|(node, _)| node)).await?;
    let undo = directories.undo(&plan.directories);
    // Broker throttles also protect the reassignments of other files.
    let is_finished = given.has("cancel") || snapshot.moving.is_empty() && undo.is_empty();
    if given.has("cancel") {
        cancel(session, &snapshot.moving, &plan).await?;
        if undo.is_empty() {
            // Kafka's exact text: scripts parse this output.
            say("None of the specified partition moves are active.")?;
        }
        directories::start_moves(session, undo, timeout).await?;
    } else {
        verify(&snapshot, &plan)?;
        write_out(directories.status(&plan.directories) + "\n")?;
    }
    if is_finished && !given.has("preserve-throttles") {
        throttles::clear(session, &snapshot, &plan).await
    } else {
        Ok(())
    }
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn list(ongoing: &Ongoing) -> Result<(), CliError> {
    say(if ongoing.is_empty() { "No partition reassignments found." } else { "Current partition reassignments:" })?;
    for (partition, moving) in ongoing {
        let parts = [("replicas", &moving.replicas), ("adding", &moving.adding), ("removing", &moving.removing)];
        let parts =
            parts.iter().filter(|(_, nodes)| !nodes.is_empty()).map(|(part, nodes)| format!("{part}: {}.", ids(nodes)));
        say(format!("{}: {}", name(partition), joined(parts, " ")))?;
    }
    Ok(())
}

async fn execute(
    given: &Arguments,
    session: &Session,
    snapshot: &ClusterSnapshot,
    plan: &Plan,
) -> Result<(), CliError> {
    if plan.replicas.is_empty() {
        return Err(given.usage("--reassignment-json-file lists no partitions"));
    }
    if !snapshot.moving.is_empty() && !given.has("additional") {
        return Err(CliError::failed("a reassignment is in progress; use --additional to start this one as well"));
    }
    let live = snapshot.live_brokers();
    if let Some(node) = plan.replicas.values().flatten().find(|node| !live.contains(node)) {
        return Err(CliError::missing(format!(
            "Unknown broker id {node}; the live brokers are {}",
            joined(&live, ",")
        )));
    }
    let current = Plan::current(session, snapshot, |partition| plan.replicas.contains_key(partition)).await?;
    if let Some(partition) = plan.replicas.keys().find(|partition| !current.replicas.contains_key(partition)) {
        return Err(CliError::missing(format!("Unable to find partition: {}", name(partition))));
    }
    write_out(format!("Current partition replica assignment\n\n{}\n\n", current.to_json()))?;
    say("Save this to use as the --reassignment-json-file option during rollback")?;
    throttles::set(given, session, snapshot, plan, &current.replicas).await?;
    let (mut targets, mut errors) = (BTreeMap::new(), Vec::new());
    for (partition, nodes) in &plan.replicas {
        let factor =
            snapshot.moving.get(partition).map_or(current.replicas[partition].len(), |moving| moving.target().len());
        if given.has("disallow-replication-factor-change") && factor != nodes.len() {
            errors.push(format!(
                "{}: The replication factor is changed from {factor} to {}",
                name(partition),
                nodes.len()
            ));
        } else {
            targets.insert(partition.clone(), Some(nodes.clone()));
        }
    }
    alter(session, "reassigning partition(s)", targets, errors).await?;
    let names = joined(plan.replicas.keys().map(name), ",");
    say(format!("Successfully started partition reassignment{} for {names}", plural(plan.replicas.len())))
}

async fn alter(
    session: &Session,
    doing: &str,
    targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>>,
    mut errors: Vec<String>,
) -> Result<(), CliError> {
    let refused = session.request(doing, session.client.reassign(targets)).await?;
    errors.extend(refused.iter().map(|(partition, why)| format!("{}: {why}", name(partition))));
    if errors.is_empty() { Ok(()) } else { Err(CliError::failed(format!("Error {doing}:\n{}", errors.join("\n")))) }
}

async fn cancel_on_controller(given: &Arguments, session: &Session, ongoing: &Ongoing) -> Result<(), CliError> {
    let plan = Plan::read(given)?;
    if !plan.directories.is_empty() {
        return Err(given.usage("only brokers can cancel moves between log directories: use --bootstrap-server"));
    }
    cancel(session, ongoing, &plan).await?;
    // Kafka's exact text: scripts parse this output.
    say("None of the specified partition moves are active.")
}

async fn cancel(session: &Session, ongoing: &Ongoing, plan: &Plan) -> Result<(), CliError> {
    let active = plan.replicas.keys().filter(|partition| ongoing.contains_key(partition));
    let targets: BTreeMap<_, _> = active.map(|partition| (partition.clone(), None)).collect();
    if targets.is_empty() {
        // Kafka's exact text: scripts parse this output.
        return say("None of the specified partition reassignments are active.");
    }
    let (plural, names) = (plural(targets.len()), joined(targets.keys().map(name), ","));
    alter(session, "cancelling partition reassignments", targets, Vec::new()).await?;
    say(format!("Successfully cancelled partition reassignment{plural} for: {names}"))
}

fn verify(snapshot: &ClusterSnapshot, plan: &Plan) -> Result<(), CliError> {
    let current: BTreeMap<_, _> = snapshot
        .partitions()
        .map(|(topic_partition, _, partition)| (topic_partition, ids(&partition.replicas)))
        .collect();
    say("Status of partition reassignment:")?;
    for (topic_partition, nodes) in &plan.replicas {
        let (name, now, target) =
            (name(topic_partition), current.get(topic_partition).map_or("", String::as_str), ids(nodes));
        // Kafka's exact text: scripts parse this output.
        say(if snapshot.moving.contains_key(topic_partition) {
            format!("Reassignment of partition {name} is still in progress.")
        } else if now == target {
            format!("Reassignment of partition {name} is completed.")
        } else {
            format!(
                "There is no active reassignment of partition {name}, but replica set is {now} rather than {target}."
            )
        })?;
    }
    Ok(())
}
