//! `vltava broker decommission`: has the controller remove a node, and follows its progress.

use super::give_up_stranded;
use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::cluster::plan;
use clap::Args;
use operations::decommission::{begin, cancel, vote_obstacle};
use operations::reassignment_plan::{Plan, check_known};
use operations::session::Unit;
use operations::stranded;
use serde_json::json;
use std::time::Duration;
use terminal::error::CliError;
use terminal::output::{listed, name};
use terminal::session::{DryRun, Session};
use terminal::table::{count, size};
use vltava_client::{Error, NodeId, Quorum};

const POLL: Duration = Duration::from_millis(500);
/// The command gives up after this many polls in a row with an obstacle and no move.
const BLOCKED_POLLS_MAX: u32 = 20;
/// The number of polls between updates of the progress bar, which need the metadata of all topics.
const PROGRESS_EVERY: u32 = 10;

/// Remove a node: move its replicas, hand over its vote, unregister it.
///
/// The vote is removed instead of handed over if the number of voters is even, or if there are five or more and no node
/// can take it. If the node starts again after it is unregistered, it joins as a new broker.
///
/// With --accept-loss, a partition continues on another broker, with what a reassignment had already copied there.
#[derive(Debug, Args)]
#[command(
    after_help = "The controller does the work, so it continues after Ctrl-C. Once the command has finished, stop \
the node for good. It is then unregistered. The node may also be down already.

Examples:
  vltava broker decommission 3 --dry-run
  vltava broker decommission 3 --cancel"
)]
pub(super) struct Decommission {
    /// The id of a broker or a controller
    #[arg(value_name = "ID")]
    node: i32,
    /// Keep the node. Replicas that have moved already stay where they are
    #[arg(long, conflicts_with_all = ["accept_loss", "no_wait"])]
    cancel: bool,
    /// For a broker that is gone for good: give up the records of partitions that have no other replica
    #[arg(long)]
    accept_loss: bool,
    /// Return at once; `vltava cluster plan` shows the progress
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl Decommission {
    pub(super) async fn run(&self, session: &Session) -> Result<(), CliError> {
        let (node, pending) = (NodeId(self.node), plan::fetch(session).await?.decommissioned);
        if self.cancel {
            return self.call_off(session, node, &pending).await;
        }
        let snapshot = ClusterSnapshot::take_with_controller(session).await?;
        let quorum = quorum(session).await?;
        let votes = quorum.iter().flat_map(|it| &it.voters).any(|it| it.node == node);
        let observes = quorum.iter().flat_map(|it| &it.observers).any(|it| it.node == node);
        if !votes && !observes && !pending.contains(&node) {
            check_known(&snapshot, node)?;
        }
        let (replicas, ..) = snapshot.share(node);
        let bytes = if replicas > 0 { self.prepare(session, &snapshot, node).await? } else { 0 };
        let obstacle = match &quorum {
            Some(quorum) => vote_obstacle(session, &snapshot, quorum, node, &pending).await,
            None => None,
        };
        obstacle.iter().for_each(|obstacle| session.warn(obstacle));
        let json = json!({ "broker": node.0, "replicas": replicas, "bytes": bytes, "voter": votes, "vote_obstacle": obstacle });
        let vote = if votes { ", and its vote" } else { "" };
        let what = format!("node {node}, moving {} ({}){vote}", count(replicas, "replica"), size(bytes));
        if !self.mode.dry_run {
            begin(session, node).await?;
        }
        if self.mode.dry_run || self.no_wait {
            return session.report_change(self.mode, ["decommission", "decommissioning"], &what, json);
        }
        eprintln!("decommissioning {what}");
        let is_running = follow(session, node, replicas).await?;
        let text = match is_running {
            true => format!("node {node} has no replicas and no vote: stop it for good, and it is unregistered\n"),
            false => format!("decommissioned node {node}\n"),
        };
        session.print(|| json!({ "broker": node.0, "decommissioned": true, "running": is_running }), || text)
    }

    async fn call_off(&self, session: &Session, node: NodeId, pending: &[NodeId]) -> Result<(), CliError> {
        if !pending.contains(&node) {
            return Err(CliError::missing(format!("node {node} is not being decommissioned")));
        }
        if !self.mode.dry_run {
            cancel(session, node).await?;
        }
        let what = format!("the decommission of node {node}");
        session.report_change(self.mode, ["cancel", "cancelled"], &what, json!({ "broker": node.0 }))
    }

    /// Fails unless every replica has somewhere to go and something to copy from. Returns the bytes to copy.
    async fn prepare(&self, session: &Session, snapshot: &ClusterSnapshot, node: NodeId) -> Result<u64, CliError> {
        let drain = Plan::decommission(snapshot, node)?;
        if self.accept_loss {
            give_up_stranded(session, snapshot, node, self.mode.dry_run).await?;
        } else if let Some(lost) = listed(stranded::partitions(snapshot, node).iter().map(name)) {
            return Err(CliError::failed(format!(
                "only broker {node} has the records of {lost}: start it, or give them up with --accept-loss"
            )));
        }
        Ok(drain.bytes())
    }
}

/// `None` if the metadata is in ZooKeeper.
async fn quorum(session: &Session) -> Result<Option<Quorum>, CliError> {
    match session.client.quorum().await {
        Err(Error::Unsupported) => Ok(None),
        quorum => Ok(Some(quorum.map_err(session.context("describing the metadata quorum"))?)),
    }
}

/// Waits until the node has no replicas and no vote. Returns whether it is still running.
async fn follow(session: &Session, node: NodeId, total: usize) -> Result<bool, CliError> {
    let (bar, mut polls, mut blocked_polls) = (session.bar(Some(total as u64), Unit::Items), 0_u32, 0);
    loop {
        tokio::time::sleep(POLL).await;
        // In the other order, a broker that is unregistered in between would pass for a running controller.
        let roster = session.request("describing the cluster", session.client.describe_cluster()).await?;
        let plan = plan::fetch(session).await?;
        let registered = roster.brokers.iter().find(|it| it.broker.node == node);
        if !bar.is_hidden() && polls.is_multiple_of(PROGRESS_EVERY) {
            bar.set_position(total.saturating_sub(replica_count(session, node).await?) as u64);
        }
        polls = polls.wrapping_add(1);
        let is_pending = plan.decommissioned.contains(&node);
        // A dedicated controller stays pending for as long as it runs.
        let is_running = registered.map_or(is_pending, |it| !it.is_fenced);
        // The controller's word counts, because this user may not see every topic.
        let is_drained = plan.drained.contains(&node) && is_running;
        if is_drained || !is_pending && registered.is_none() && replica_count(session, node).await? == 0 {
            bar.finish_and_clear();
            return Ok(is_running);
        }
        let is_blocked = !is_pending || plan.moves.iter().all(|it| it.source != node) && !plan.obstacles.is_empty();
        blocked_polls = if is_blocked { blocked_polls + 1 } else { 0 };
        if blocked_polls >= BLOCKED_POLLS_MAX {
            return Err(CliError::failed(match is_pending {
                true => format!("{}. The decommission continues when it can", plan.obstacles.join("; ")),
                false => format!("the decommission of node {node} was cancelled"),
            }));
        }
    }
}

async fn replica_count(session: &Session, node: NodeId) -> Result<usize, CliError> {
    let overview = session.request("describing the cluster", session.client.overview()).await?;
    Ok(overview.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.replicas.contains(&node)).count())
}
