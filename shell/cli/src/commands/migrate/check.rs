//! `vltava migrate check`: prints what blocks a live migration.

use super::{NODE_COLUMNS, Target, node_cells};
use crate::migration::findings::{Finding, Severity, findings};
use crate::migration::inspection::inspect;
use clap::Args;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::output::print;
use terminal::table::{Table, count, printable};

const NOT_VISIBLE: &str = "Segments, key stores and JAAS files were not inspected: `vltava takeover` checks them on each \
    stopped node.\n\
    Kafka's clients were not inspected: those set to a version before 0.11.0, as Burrow is by default, will be refused.";

/// List what blocks a live migration, and what to do about it.
///
/// The blockers are an unsupported Kafka release or feature level, ZooKeeper or an unfinished migration from it,
/// security plugins and other settings that Vltava rejects, tiered topics, message formats from before Kafka 0.11, and
/// a min.insync.replicas that differs between brokers or equals a topic's replication factor.
///
/// It warns of plugins and settings that would have no effect, partitions with one replica, fewer than three voters, an
/// untested Kafka release, clients that a migrated node has refused, and dynamic broker configs that Kafka would
/// discard.
///
/// With --json it prints one object. `result` is ready, blocked or unknown. Each of the `nodes` has `id`, `roles`,
/// `software` (kafka, vltava or unknown) and Kafka's `release`. Each of the `findings` has `severity`, `code`,
/// `message` and `fix`.
#[derive(Debug, Args)]
#[command(after_help = "Exit codes:
  0  Ready; there may be warnings
  1  Blocked
  3  No bootstrap server is reachable
  5  No blocker was found, but something could not be inspected

Examples:
  vltava migrate check
  vltava migrate check --json")]
pub struct Check {}

impl Check {
    pub(super) fn run(&self, target: &Target) -> Result<(), CliError> {
        let inventory = target.connection.clone().query(async |session| inspect(session, &target.access).await)?;
        let findings = findings(&inventory);
        let mut nodes = Table::new(NODE_COLUMNS);
        inventory.nodes.iter().for_each(|(id, node)| nodes.row(node_cells(*id, node).into()));
        let of = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
        let (result, outcome) = match (of(Severity::Blocker), of(Severity::Unknown)) {
            (0, 0) => ("ready", Ok(())),
            (0, _) => ("unknown", Err(CliError::unknown("no blocker was found, but the inspection is incomplete"))),
            (blockers, _) => {
                ("blocked", Err(CliError::failed(format!("{} must be fixed first", count(blockers, "blocker")))))
            }
        };
        let described: Value = findings.iter().map(to_json).collect();
        let json = || json!({ "result": result, "nodes": nodes.json(), "findings": described });
        let listed: String = findings.iter().map(to_text).collect();
        print(target.connection.json, json, || format!("{nodes}\n{listed}{NOT_VISIBLE}\nresult: {result}\n"))?;
        outcome
    }
}

fn to_json(Finding { severity, code, message, fix }: &Finding) -> Value {
    json!({ "severity": severity.name(), "code": code, "message": message, "fix": fix })
}

fn to_text(Finding { severity, message, fix, .. }: &Finding) -> String {
    format!("{}  {}\n   fix:  {}\n\n", severity.name().to_uppercase(), printable(message), printable(fix))
}
