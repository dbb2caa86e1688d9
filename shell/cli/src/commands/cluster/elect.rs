//! `vltava cluster elect-leaders`: preferred and unclean leader election.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::{CliError, all_done};
use crate::output::{name, some};
use crate::selectors::{PartitionSelector, selected_partitions};
use crate::session::{DryRun, Session};
use crate::table::count;
use clap::Args;
use serde_json::json;
use std::collections::BTreeSet;
use vltava_client::{ErrorCode, TopicPartition};

/// Run a preferred or unclean leader election.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava cluster elect-leaders
  vltava cluster elect-leaders rivers:3 --unclean --dry-run")]
pub struct ElectLeaders {
    /// Topics or partitions, such as rivers or rivers:0,4-6 [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]", required_if_eq("unclean", "true"))]
    scopes: Vec<PartitionSelector>,
    /// Elect an out-of-sync replica for offline partitions; acknowledged records may be lost
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl ElectLeaders {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        let selected: BTreeSet<TopicPartition> =
            selected_partitions(session, &self.scopes).await?.into_iter().collect();
        let is_due = |known: &vltava_client::Partition| match self.unclean {
            true => known.leader.is_none(),
            false => known.leader != known.replicas.first().copied(),
        };
        let due = snapshot
            .partitions()
            .filter(|(partition, _, known)| (selected.is_empty() || selected.contains(partition)) && is_due(known));
        let due: Vec<TopicPartition> = due.map(|(partition, _, _)| partition).collect();
        let names: Vec<String> = due.iter().map(name).collect();
        if !self.mode.dry_run && !due.is_empty() {
            let mut results =
                session.request("electing leaders", session.client.elect_leaders(self.unclean, Some(due))).await?;
            results.retain(|(_, result)| !result.as_ref().is_err_and(|why| why.code == ErrorCode::ELECTION_NOT_NEEDED));
            all_done("leader election failed", results)?;
        }
        let what = format!("leaders of {}: {}", count(names.len(), "partition"), some(names.iter().cloned()));
        session.report_change(
            self.mode,
            ["elect", "elected"],
            what.trim_end_matches(": "),
            json!({ "partitions": names }),
        )
    }
}
