//! `vltava migrate status`: prints what each node runs, whether it is safe to stop, and whether a rollback is possible.

use super::{NODE_COLUMNS, Target, node_cells};
use crate::migration::inspection::inspect;
use crate::migration::rollback::{Rollback, rollback};
use crate::migration::safety::{Assessment, Verdict, assess};
use crate::migration::{BrokerState, Inventory, Quorum};
use clap::Args;
use operations::stop_check::{self, Reason};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use terminal::error::{CliError, Kind};
use terminal::output::{joined, print, some};
use terminal::session::Session;
use terminal::table::{Table, printable};
use vltava_client::NodeId;

const POLL: Duration = Duration::from_secs(1);

/// Show what each node runs, and whether it is safe to stop it now.
///
/// It applies the check of `vltava broker can-stop`, and requires more: the metadata is in KRaft, all brokers respond,
/// no other broker is fenced, and for a voter, a majority of the voters responds without it. Partitions with one
/// replica cause only a warning. So do the node's own out-of-sync replicas, so that you can roll back a node that does
/// not catch up.
///
/// With --json it prints one object. `result` is safe, unsafe or unknown, and `active_controller` is a node id or null.
/// The `nodes` are those of `migrate check`, with `stop` (like `result`), `reasons` and `warnings`. `rollback` has
/// `possible` (null if unknown), `kafka_releases` and `notes`.
#[derive(Debug, Args)]
#[command(after_help = "The result holds for stopping one node. Run the command again before the next.

Exit codes:
  0  Safe: the node of --node, or else every node
  1  Not safe
  3  No bootstrap server is reachable
  4  The node of --node is not in the cluster
  5  Unknown, because something could not be inspected

Examples:
  vltava migrate status
  vltava migrate status --node 2 --wait 300 -b kafka.example.com:9092")]
pub struct Status {
    /// The node that decides the exit code [default: every node must be safe]
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Repeat the inspection until the result is safe, for at most this long
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u32>,
}

/// One inspection with its assessments.
struct Report {
    inventory: Inventory,
    assessments: BTreeMap<NodeId, Assessment>,
    /// The selected node, or the one with the worst verdict.
    deciding: NodeId,
}

impl Status {
    pub(super) fn run(&self, target: &Target) -> Result<(), CliError> {
        let deadline = Instant::now() + Duration::from_secs(self.wait.unwrap_or(0).into());
        let mut logged = String::new();
        loop {
            let report = self.report(target);
            let outcome = report.as_ref().map_err(CliError::clone).and_then(Report::outcome);
            // A node that was just started is unreachable or unregistered, but a retry cannot fix rejected credentials.
            let is_transient =
                |problem: &CliError| report.is_ok() || matches!(problem.kind, Kind::Unreachable | Kind::Missing);
            match &outcome {
                Err(problem) if is_transient(problem) && Instant::now() < deadline => {
                    if logged != problem.message {
                        eprintln!("waiting: {}", problem.message);
                        logged.clone_from(&problem.message);
                    }
                    std::thread::sleep(POLL.min(deadline.saturating_duration_since(Instant::now())));
                }
                Ok(()) | Err(_) => return report?.print(target.connection.json).and(outcome),
            }
        }
    }

    fn report(&self, target: &Target) -> Result<Report, CliError> {
        // Connects afresh, so that no state of a restarted node is reused.
        let (inventory, checked) = target.connection.clone().query(async |session| {
            let inventory = inspect(session, &target.access).await?;
            let checked = check_stops(session, &inventory).await;
            Ok((inventory, checked))
        })?;
        let assessments: BTreeMap<_, _> =
            inventory.nodes.keys().map(|id| (*id, assess(&inventory, &checked, *id))).collect();
        let worst = assessments.iter().rev().max_by_key(|(_, assessment)| assessment.verdict).map(|(id, _)| *id);
        match self.node.map(NodeId).or(worst) {
            Some(deciding) if assessments.contains_key(&deciding) => Ok(Report { inventory, assessments, deciding }),
            Some(id) => {
                let known = some(assessments.keys().map(ToString::to_string));
                Err(CliError::missing(format!("node {id} is not in the cluster (known node ids: {known})")))
            }
            None => Err(CliError::missing("the cluster lists no node")),
        }
    }
}

/// Leaves out the nodes that did not respond, because their verdict is `unknown` anyway.
async fn check_stops(session: &Session, inventory: &Inventory) -> Result<Vec<Reason>, String> {
    let nodes: Vec<NodeId> = inventory.reports().map(|(id, _)| id).collect();
    let live = nodes.iter().copied().filter(|id| inventory.nodes[id].broker == Some(BrokerState::Unfenced)).collect();
    stop_check::reasons(session, nodes, &live).await.map_err(|error| error.message)
}

impl Report {
    fn outcome(&self) -> Result<(), CliError> {
        let (id, Assessment { verdict, reasons, .. }) = (self.deciding, &self.assessments[&self.deciding]);
        // A broker's reason may consist of whole sentences.
        let reasons = printable(&joined(reasons.iter().map(|reason| reason.trim_end_matches('.')), "; "));
        match verdict {
            Verdict::Safe => Ok(()),
            Verdict::Unknown => {
                Err(CliError::unknown(format!("cannot tell whether it is safe to stop node {id}: {reasons}")))
            }
            Verdict::Unsafe => Err(CliError::failed(format!("it is not safe to stop node {id}: {reasons}"))),
        }
    }

    fn print(&self, as_json: bool) -> Result<(), CliError> {
        let mut nodes = Table::new(&format!("{NODE_COLUMNS}, stop, -reasons, -warnings"));
        for ((id, node), Assessment { verdict, reasons, warnings }) in
            self.inventory.nodes.iter().zip(self.assessments.values())
        {
            nodes.row(
                [node_cells(*id, node), vec![json!(verdict.name()), json!(reasons), json!(warnings)]].concat().into(),
            );
        }
        let leader = match self.inventory.quorum {
            Quorum::Kraft { leader, .. } => leader.map(|leader| leader.0),
            Quorum::ZooKeeper | Quorum::Unknown(_) => None,
        };
        let rollback = rollback(&self.inventory);
        let Rollback { is_possible, kafka_releases, notes } = &rollback;
        let report = || {
            json!({
                "result": self.assessments[&self.deciding].verdict.name(),
                "active_controller": leader,
                "nodes": nodes.json(),
                "rollback": { "possible": is_possible, "kafka_releases": kafka_releases, "notes": notes },
            })
        };
        print(as_json, report, || {
            let leader = leader.map_or("unknown".to_owned(), |leader| leader.to_string());
            format!("{nodes}\n{}active controller: {leader}\nrollback: {}\n", self.details(), describe(&rollback))
        })
    }

    fn details(&self) -> String {
        let mut text = String::new();
        for (id, Assessment { reasons, warnings, .. }) in &self.assessments {
            let lines =
                reasons.iter().map(|reason| ("", reason)).chain(warnings.iter().map(|warning| ("warning: ", warning)));
            text.extend(lines.map(|(label, line)| format!("node {id}: {label}{}\n", printable(line))));
        }
        if text.is_empty() { text } else { text + "\n" }
    }
}

fn describe(Rollback { is_possible, kafka_releases, notes }: &Rollback) -> String {
    let (releases, notes) = (kafka_releases.join(", "), printable(&some(notes.iter().cloned())));
    let state = match is_possible {
        Some(true) => return format!("possible to Kafka {releases}"),
        Some(false) => "not possible",
        None => "unknown",
    };
    match releases.as_str() {
        "" => format!("{state} ({notes})"),
        _ => format!("{state} ({notes}); the feature levels permit Kafka {releases}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_joined_without_their_full_stops() {
        let (nodes, topics, hidden_topics) = Default::default();
        let inventory = Inventory { nodes, quorum: Quorum::ZooKeeper, topics, hidden_topics, mirrors: Ok(Vec::new()) };
        let reasons = ["Also damaged: a-0 and 2 more.", "it is fenced"].map(str::to_owned).into();
        let assessments = [(NodeId(1), Assessment { verdict: Verdict::Unsafe, reasons, warnings: Vec::new() })].into();
        let refusal = Report { inventory, assessments, deciding: NodeId(1) }.outcome().expect_err("it is unsafe");
        assert_eq!(refusal.message, "it is not safe to stop node 1: Also damaged: a-0 and 2 more; it is fenced");
    }
}
