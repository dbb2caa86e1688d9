//! `vltava cluster plan`: what the controller moves by itself, or advises to move.

use clap::Args;
use operations::text::{duration, ids};
use serde_json::json;
use terminal::error::CliError;
use terminal::output::name;
use terminal::session::Session;
use terminal::table::{Table, count, size};
use vltava_client::{ClusterPlan, Error};

/// Show the moves of healing, balancing and decommissioning.
///
/// Sizes are those of the brokers' last load reports. A move that is not catching up has no time left. A move is
/// blocked once it has copied nothing for five minutes, or if its lost target may have the only other copy of committed
/// records: start that broker, or reassign the partition.
///
/// Moves between a broker's own disks are not listed. `vltava cluster moves` measures all running reassignments,
/// including your own, over two seconds.
#[derive(Debug, Args)]
#[command(
    after_help = "A move is running, queued or only advised, as vltava.healing.mode and vltava.balancing.mode say.

Examples:
  vltava cluster plan"
)]
pub struct ShowPlan;

impl ShowPlan {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let plan = fetch(session).await?;
        let mut table = Table::new(
            "partition, >from, >to, #size_bytes, reason, state, #bytes_left=LEFT, -seconds_left, +time_left",
        );
        for it in &plan.moves {
            let (partition, time) = (name(&it.partition), it.seconds_left.map(duration));
            let (from, to) = (it.source.0, it.target.0);
            table.row(json!([
                partition,
                from,
                to,
                it.size_bytes,
                it.reason,
                it.state,
                it.bytes_left,
                it.seconds_left,
                time
            ]));
        }
        let json = || {
            json!({ "healing": plan.healing_mode, "balancing": plan.balancing_mode, "decommissioned": ids(&plan.decommissioned),
                "drained": ids(&plan.drained),
                "notes": plan.notes, "obstacles": plan.obstacles, "move_count": plan.move_count, "moves": table.json(),
                "bytes_left": plan.bytes_left, "seconds_left": plan.seconds_left })
        };
        session.print(json, || text(&plan, &table))
    }
}

fn text(plan: &ClusterPlan, table: &Table) -> String {
    let mut lines = vec![format!("healing: {}", plan.healing_mode), format!("balancing: {}", plan.balancing_mode)];
    lines.extend(plan.decommissioned.iter().map(|node| format!("decommissioning: node {node}")));
    lines.extend(plan.drained.iter().map(|node| format!("note: node {node} has no replicas and no vote; stop it")));
    lines.extend(plan.obstacles.iter().map(|obstacle| format!("blocked: {obstacle}")));
    lines.extend(plan.notes.iter().map(|note| format!("note: {note}")));
    if let Some(bytes) = plan.bytes_left.filter(|bytes| *bytes > 0) {
        let time =
            plan.seconds_left.map_or("a move is not catching up".to_owned(), |it| format!("about {}", duration(it)));
        lines.push(format!("left to copy: {}, {time}", size(bytes)));
    }
    let moves = match plan.move_count.saturating_sub(plan.moves.len()) {
        0 if table.is_empty() => "no moves\n".to_owned(),
        0 => table.to_string(),
        more => format!("{table}and {}\n", count(more, "more move")),
    };
    format!("{}\n\n{moves}", lines.join("\n"))
}

pub async fn fetch(session: &Session) -> Result<ClusterPlan, CliError> {
    match session.client.cluster_plan().await {
        Err(Error::Unsupported) => Err(CliError::failed(
            "the controller moves replicas only once no node runs Kafka; until then, use `vltava broker \
             drain` and `vltava cluster balance`",
        )),
        plan => plan.map_err(session.context("describing the controller's plan")),
    }
}
