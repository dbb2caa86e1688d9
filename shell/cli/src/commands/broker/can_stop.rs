//! `vltava broker can-stop`: whether stopping a node now would make anything unavailable or interrupt a repair or a move.

use crate::error::CliError;
use crate::health::SILENCE_MS_MAX;
use crate::session::{Session, all};
use crate::table::Table;
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use vltava_client::{Error, NodeId, Quorum, QuorumReplica, StopReason};

const POLL: Duration = Duration::from_millis(500);
/// How often a reason that waiting does not remove must recur. While a voter is replaced, the quorum looks too small for a moment.
const CONFIRMATIONS: u32 = 3;

/// Check whether a node may be stopped now.
#[derive(Debug, Args)]
#[command(
    after_help = "It checks ISRs, the quorum, repairs, moves and uploads, and exits with 0 only if the answer is \
yes. Without an id, all nodes must be running, and any one of them may then be stopped.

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
    /// Accept that there are too few replicas or voters to stay available
    #[arg(long)]
    allow_downtime: bool,
}

struct Reason {
    node: NodeId,
    kind: String,
    message: String,
    is_temporary: bool,
}

impl CanStop {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let (mut shown, mut final_answers) = (BTreeSet::new(), 0);
        let reasons = loop {
            let reasons = self.check(session).await?;
            let is_final = reasons.iter().all(|reason| !reason.is_temporary);
            final_answers = if is_final { final_answers + 1 } else { 0 };
            if !self.wait || is_final && (reasons.is_empty() || final_answers >= CONFIRMATIONS) {
                break reasons;
            }
            for reason in reasons.iter().filter(|it| it.is_temporary && shown.insert((it.node, it.kind.clone()))) {
                eprintln!("waiting for node {}: {}", reason.node, reason.message);
            }
            tokio::time::sleep(POLL).await;
        };
        self.report(session, &reasons)
    }

    fn report(&self, session: &Session, reasons: &[Reason]) -> Result<(), CliError> {
        let is_hopeless = !self.allow_downtime && reasons.iter().any(|reason| !reason.is_temporary);
        let who = self.node.map_or("any one node".to_owned(), |node| format!("node {node}"));
        let may_stop = !is_hopeless && reasons.iter().all(|reason| !reason.is_temporary);
        let mut table = Table::new(">node, kind, reason, -temporary");
        reasons.iter().for_each(|it| table.row(json!([it.node.0, it.kind, it.message, it.is_temporary])));
        let listed = if table.is_empty() { String::new() } else { table.to_string() };
        session.print(
            || json!({ "can_stop": may_stop, "reasons": table.json() }),
            || if may_stop { format!("{listed}{who} may be stopped\n") } else { listed.clone() },
        )?;
        let who = self.node.map_or("a node".to_owned(), |node| format!("node {node}"));
        match (may_stop, is_hopeless) {
            (true, _) => Ok(()),
            (false, true) => {
                Err(CliError::failed(format!("stopping {who} causes downtime; use --allow-downtime to accept that")))
            }
            (false, false) => Err(CliError::failed(format!("do not stop {who} now; use --wait to wait"))),
        }
    }

    async fn check(&self, session: &Session) -> Result<Vec<Reason>, CliError> {
        let roster = session.request("describing the cluster", session.client.describe_cluster()).await?;
        let mut known: BTreeSet<NodeId> = roster.brokers.iter().map(|it| it.broker.node).collect();
        let brokers = known.clone();
        let live: BTreeSet<NodeId> =
            roster.brokers.iter().filter(|it| !it.is_fenced).map(|it| it.broker.node).collect();
        // The brokers report it if there is no quorum to describe.
        let quorum = session.with_short_timeout(session.client.quorum()).await;
        known.extend(quorum.iter().flat_map(|it| it.voters.iter().chain(&it.observers)).map(|it| it.node));
        let nodes = match self.node.map(NodeId) {
            Some(node) if !known.contains(&node) && !matches!(quorum, Err(Error::TimedOut { .. })) => {
                return Err(CliError::missing(format!("node {node} is neither a broker nor in the metadata quorum")));
            }
            Some(node) => vec![node],
            None => known.into_iter().collect(),
        };
        let mut reasons = ask_all(session, nodes, &live).await?;
        if self.node.is_none() {
            let down = brokers.difference(&live).copied().chain(quorum.iter().flat_map(silent_voters));
            reasons.extend(
                down.collect::<BTreeSet<_>>()
                    .into_iter()
                    .map(|it| temporary(it, "down", "it is not running".to_owned())),
            );
        }
        reasons.sort_by_key(|reason| reason.node);
        Ok(reasons)
    }
}

/// The leader's own last fetch is the time of its response.
fn silent_voters(quorum: &Quorum) -> impl Iterator<Item = NodeId> {
    let now = quorum.voters.iter().filter_map(|voter| voter.last_fetch).max().unwrap_or_default();
    let is_silent = move |it: &&QuorumReplica| it.last_fetch.is_none_or(|at| now.0 - at.0 > SILENCE_MS_MAX);
    quorum.voters.iter().filter(is_silent).map(|voter| voter.node)
}

/// Asks each node itself if it can answer, and one broker about all the others.
async fn ask_all(session: &Session, nodes: Vec<NodeId>, live: &BTreeSet<NodeId>) -> Result<Vec<Reason>, CliError> {
    let (direct, mut others): (Vec<NodeId>, Vec<NodeId>) = nodes.into_iter().partition(|node| live.contains(node));
    let mut reasons = Vec::new();
    for (node, found) in direct.iter().zip(all(direct.iter().map(|node| ask(session, vec![*node], *node))).await) {
        match found? {
            Some(found) => reasons.extend(found),
            None => others.push(*node),
        }
    }
    let Some(first) = others.first() else { return Ok(reasons) };
    for via in live {
        if let Some(found) = ask(session, others.clone(), *via).await? {
            reasons.extend(found);
            return Ok(reasons);
        }
    }
    if live.is_empty() {
        return Ok(vec![temporary(*first, "unreachable", "no broker is ready".to_owned())]);
    }
    Err(CliError::failed("no running broker supports this check, which needs this release of Vltava"))
}

/// `None` if that broker is Kafka or an older release.
async fn ask(session: &Session, nodes: Vec<NodeId>, via: NodeId) -> Result<Option<Vec<Reason>>, CliError> {
    let found = match session.client.stop_reasons(nodes, via).await {
        Err(Error::Unsupported) => return Ok(None),
        Err(error) if error.code().is_none() => {
            return Ok(Some(vec![temporary(via, "unreachable", format!("it does not respond: {error}"))]));
        }
        found => found.map_err(session.context("checking whether a node may stop"))?,
    };
    let reason = |it: StopReason| Reason { is_temporary: it.is_temporary, ..temporary(it.node, &it.kind, it.message) };
    Ok(Some(found.into_iter().map(reason).collect()))
}

fn temporary(node: NodeId, kind: &str, message: String) -> Reason {
    Reason { node, kind: kind.to_owned(), message, is_temporary: true }
}
