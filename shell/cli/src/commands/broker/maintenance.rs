//! `vltava broker maintenance`: reserves the stop of a node and moves its leaderships away.

use super::can_stop::{Waiting, refusal, table};
use clap::{Args, Subcommand};
use operations::maintenance::{self, Attempt, Reservation, Terms};
use serde_json::json;
use terminal::error::CliError;
use terminal::selectors::span;
use terminal::session::Session;
use vltava_client::NodeId;

/// Reserve the stop of a node, and move its leaderships away.
#[derive(Debug, Args)]
pub(super) struct Maintenance {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Start(Start),
    End(End),
}

/// Put a node into maintenance, if it may be stopped now.
///
/// It needs Alter on the cluster. `vltava broker list` then shows the condition `maintenance`, and `vltava doctor`
/// prints a note instead of the problems that it explains. If this host cannot reach the broker, the command goes
/// through another one.
///
/// With --extend, it also renews the maintenance while the node is down or another node is sick. If the node still runs
/// and may no longer be stopped, the command says so and exits with 1.
#[derive(Debug, Args)]
#[command(
    after_help = "It runs the check of `can-stop`, and exits with 0 only if the node may be stopped. No other node \
may stop until the maintenance ends: when the node has restarted and caught up, or when it expires.

Examples:
  vltava broker maintenance start 3 --wait
  vltava broker maintenance start 3 --extend --duration 4h"
)]
struct Start {
    /// The id of a broker or a controller
    #[arg(value_name = "ID")]
    node: i32,
    /// When the maintenance expires
    #[arg(long, value_name = "SPAN", default_value = "1h", value_parser = duration_ms)]
    duration: i64,
    /// Wait until it may be stopped, unless waiting cannot help
    #[arg(long)]
    wait: bool,
    /// Accept that there are too few replicas or voters to stay available, or that an only replica is damaged
    #[arg(long)]
    allow_downtime: bool,
    /// If the node is in maintenance already, renew that, whoever started it
    #[arg(long)]
    extend: bool,
}

/// End the maintenance of a node without a restart.
#[derive(Debug, Args)]
struct End {
    /// The id of a broker or a controller
    #[arg(value_name = "ID")]
    node: i32,
}

impl Maintenance {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        match &self.action {
            Action::Start(start) => start.run(session).await,
            Action::End(End { node }) => {
                maintenance::end(session, NodeId(*node)).await?;
                session.print(
                    || json!({ "node": node, "maintenance": false }),
                    || format!("node {node} is not in maintenance\n"),
                )
            }
        }
    }
}

impl Start {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let terms = Terms { duration_ms: self.duration, extends: self.extend, allows_downtime: self.allow_downtime };
        let (reservation, mut waiting) = (Reservation::new(NodeId(self.node), terms), Waiting::default());
        loop {
            let attempt = reservation.attempt(session).await?;
            if attempt.is_granted || !self.wait || !waiting.wait(&attempt.reasons).await {
                return self.report(session, &attempt);
            }
        }
    }

    fn report(&self, session: &Session, Attempt { is_granted, is_renewed, reasons }: &Attempt) -> Result<(), CliError> {
        let (node, table) = (self.node, table(reasons));
        let mut text = table.text_or("");
        let duration = jiff::SignedDuration::from_millis(self.duration);
        if *is_granted {
            text += &format!("node {node} is in maintenance for up to {duration:#}, and may be stopped\n");
        } else if *is_renewed {
            text += &format!("renewed the maintenance of node {node} for up to {duration:#}, but do not stop it now\n");
        }
        let duration_ms = (*is_granted || *is_renewed).then_some(self.duration);
        let json =
            || json!({ "node": node, "can_stop": is_granted, "duration_ms": duration_ms, "reasons": table.json() });
        session.print(json, || text)?;
        if *is_granted { Ok(()) } else { Err(refusal(&format!("node {node}"), reasons, self.allow_downtime)) }
    }
}

fn duration_ms(text: &str) -> Result<i64, String> {
    Some(span(text)?).filter(|ms| *ms >= 1000).ok_or_else(|| "expected at least 1s".to_owned())
}
