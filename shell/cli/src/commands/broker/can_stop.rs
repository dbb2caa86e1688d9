//! `vltava broker can-stop`: whether stopping a node now would make anything unavailable or interrupt a repair or a move.

use clap::Args;
use operations::stop_check::{Reason, check};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::Table;
use vltava_client::NodeId;

const POLL: Duration = Duration::from_millis(500);
/// How often a reason that waiting does not remove must recur. While a voter is replaced, the quorum looks too small for a moment.
const CONFIRMATIONS: u32 = 3;

/// Check whether a node may be stopped now.
///
/// The check takes a few seconds, and up to half a minute if several nodes hang. The console, `migrate status` and the
/// Helm chart use the same one.
///
/// It needs Describe on the cluster. Where all brokers run Kafka, the command checks the ISRs, reassignments and quorum
/// itself, and also needs Describe and DescribeConfigs on all topics.
#[derive(Debug, Args)]
#[command(
    after_help = "It checks ISRs, the quorum, repairs, moves and uploads, and exits with 0 only if the answer is \
yes. Without an id, all nodes must be running and no partition may be offline. Any one node may then be stopped.

Examples:
  vltava broker can-stop 3 --wait
  vltava broker can-stop --allow-downtime"
)]
pub(super) struct CanStop {
    /// The id of a broker or a controller [default: any]
    #[arg(value_name = "ID")]
    node: Option<i32>,
    /// Wait until it may be stopped, unless waiting cannot help
    #[arg(long)]
    wait: bool,
    /// Accept that there are too few replicas or voters to stay available, or that an only replica is damaged
    #[arg(long)]
    allow_downtime: bool,
}

impl CanStop {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut waiting = Waiting::default();
        loop {
            let reasons = check(session, self.node.map(NodeId)).await?;
            if reasons.is_empty() || !self.wait || !waiting.wait(&reasons).await {
                return self.report(session, &reasons);
            }
        }
    }

    fn report(&self, session: &Session, reasons: &[Reason]) -> Result<(), CliError> {
        let who = self.node.map_or("any one node".to_owned(), |node| format!("node {node}"));
        let may_stop = reasons.iter().all(|reason| self.allow_downtime && reason.is_downtime());
        let table = table(reasons);
        let listed = table.text_or("");
        session.print(
            || json!({ "can_stop": may_stop, "reasons": table.json() }),
            || if may_stop { format!("{listed}{who} may be stopped\n") } else { listed.clone() },
        )?;
        let who = self.node.map_or("a node".to_owned(), |node| format!("node {node}"));
        if may_stop { Ok(()) } else { Err(refusal(&who, reasons, self.allow_downtime)) }
    }
}

/// The state of `--wait`.
#[derive(Default)]
pub(super) struct Waiting {
    shown: BTreeSet<(NodeId, String)>,
    final_answers: u32,
}

impl Waiting {
    /// Prints the new reasons and sleeps until the next check. Returns false if waiting cannot help.
    pub(super) async fn wait(&mut self, reasons: &[Reason]) -> bool {
        let is_final = reasons.iter().all(|reason| !reason.is_temporary);
        self.final_answers = if is_final { self.final_answers + 1 } else { 0 };
        if self.final_answers >= CONFIRMATIONS {
            return false;
        }
        for reason in reasons.iter().filter(|it| it.is_temporary && self.shown.insert((it.node, it.kind.clone()))) {
            eprintln!("waiting for node {}: {}", reason.node, reason.message);
        }
        tokio::time::sleep(POLL).await;
        true
    }
}

pub(super) fn table(reasons: &[Reason]) -> Table {
    let mut table = Table::new(">node, kind, reason, -temporary");
    reasons.iter().for_each(|it| table.row(json!([it.node.0, it.kind, it.message, it.is_temporary])));
    table
}

pub(super) fn refusal(who: &str, reasons: &[Reason], allows_downtime: bool) -> CliError {
    CliError::failed(if reasons.iter().any(|reason| !reason.is_temporary && !reason.is_downtime()) {
        "partitions are already offline; see `vltava doctor`, or pass an id to check only that node".to_owned()
    } else if !allows_downtime && reasons.iter().any(Reason::is_downtime) {
        format!("stopping {who} causes downtime; use --allow-downtime to accept that")
    } else {
        format!("do not stop {who} now; use --wait to wait")
    })
}
