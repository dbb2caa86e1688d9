//! `vltava cluster recover`: rebuilds a lost metadata quorum from the directories of one stopped survivor, or repairs the
//! metadata log of the only voter.

use crate::commands::serve::read_config;
use clap::Args;
use serde_json::{Value, json};
use server::config::Options;
use server::{MetadataRepair, PartitionFate, Recovery};
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::print;
use terminal::session::Connection;
use terminal::table::count;

/// Rebuild the metadata quorum from this stopped node after a majority of the voters is permanently lost.
///
/// The replicas of the lost nodes are abandoned, and all other brokers are expected to return. The cluster keeps its id
/// and its restore points, and a static quorum becomes dynamic. Replacement brokers become voters until three nodes
/// vote. Other survivors and controller-only replacements stay observers. The previous metadata log is kept; delete it
/// once all replicas are in sync.
///
/// Where records are lost, a transaction may remain in part. If the survivor's metadata is older than the bucket's,
/// newer topics are not served, and its older retention settings apply to the bucket. A newer partition that you add
/// again reports remote_conflict.
///
/// The repair of a metadata log covers one flipped bit per batch, a corrupt quorum-state, and any damage to records
/// that are in both the log and a snapshot. It replaces the log with a snapshot.
#[derive(Debug, Args)]
#[command(
    after_help = "Stop all nodes first, and recover exactly one. Without --apply this is a dry run that reports what may be lost.

On a single node or the only voter, it repairs a damaged metadata log instead.

Examples:
  vltava cluster recover --data-dir /var/lib/vltava
  vltava cluster recover --config server.properties --apply"
)]
pub struct Recover {
    /// The node's data directories, as given to `serve`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The node's configuration file, as given to `serve`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The voters of a static quorum, if no configuration file lists them
    #[arg(long, value_name = "ID@HOST:PORT,...", requires = "node_id")]
    voters: Option<String>,
    /// This node's id, needed with --voters
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// The nodes whose replicas are lost [default: the other voters, if there are at most two]
    #[arg(long, value_name = "ID,...", value_delimiter = ',', num_args = 0..)]
    lost: Option<Vec<i32>>,
    /// Make this node the only voter, or repair its metadata log
    #[arg(long)]
    apply: bool,
    /// Proceed although other voters are running; only for a copy that will run at another address
    #[arg(long)]
    force: bool,
}

impl Recover {
    pub fn run(&self, connection: &Connection) -> Result<(), CliError> {
        let (data_dir, config, voters) = (self.data_dir.clone(), self.config.clone(), self.voters.clone());
        let config = read_config(&Options { data_dir, config, voters, node_id: self.node_id, ..Options::default() })?;
        if let Some(repair) = server::plan_metadata_repair(&config).map_err(CliError::failed)? {
            self.check_node_id(repair.node.0)?;
            let backup = self.apply.then(|| repair.apply()).transpose().map_err(CliError::failed)?;
            let backup = backup.as_deref();
            return print(connection.json, || repair_json(&repair, backup), || repair_text(&repair, backup));
        }
        let (plan, running) = server::plan_recovery(&config, self.lost.as_deref()).map_err(CliError::failed)?;
        self.check_node_id(plan.node.0)?;
        if !running.is_empty() && !self.force {
            return Err(CliError::failed(format!(
                "other voters are still running at {}, so recovery could split the cluster; nothing was changed. If a majority of the \
                 voters kept their disks, start them instead. Otherwise stop all nodes and try again",
                list(&running)
            )));
        }
        if self.apply && self.lost.is_none() && plan.removed.len() > 2 {
            return Err(CliError::usage(format!(
                "some of the voters {} may have survived with newer records than the other replicas: name the lost nodes with --lost",
                list(&plan.lost)
            )));
        }
        let backup = (self.apply && plan.is_needed).then(|| plan.apply()).transpose().map_err(CliError::failed)?;
        print(connection.json, || json(&plan, backup.as_deref()), || text(&plan, backup.as_deref()))
    }

    fn check_node_id(&self, node: i32) -> Result<(), CliError> {
        match self.node_id.filter(|given| *given != node) {
            Some(given) => {
                Err(CliError::failed(format!("--node-id is {given}, but the directory belongs to node {node}")))
            }
            None => Ok(()),
        }
    }
}

fn repair_text(
    MetadataRepair { node, cluster_id, end, findings, image, .. }: &MetadataRepair,
    backup: Option<&str>,
) -> String {
    let next = match backup {
        None => "Dry run: nothing was changed. Add --apply to replace the log with a snapshot of them.".to_owned(),
        Some(backup) => format!("The log is repaired, and the damaged files are kept in {backup}.\nStart the node."),
    };
    format!(
        "node {node} of cluster {cluster_id} is the only voter, and its metadata log is damaged:\n  {}\n\n\
         No metadata is lost: all records up to offset {} are recovered, with {} and {}.\n{next}\n",
        findings.join("\n  "),
        end.end_offset,
        count(image.topic_count(), "topic"),
        count(image.rules().len(), "ACL"),
    )
}

/// Has the fields of a quorum recovery too.
fn repair_json(repair: &MetadataRepair, backup: Option<&str>) -> Value {
    json!({
        "cluster": repair.cluster_id, "node": repair.node.0, "epoch": repair.end.epoch.0, "offset": repair.end.end_offset.0,
        "needed": true, "applied": backup.is_some(), "backup": backup, "damage": repair.findings,
        "expected_brokers": repair.image.brokers().map(|it| it.id.0).filter(|id| *id != repair.node.0).collect::<Vec<_>>(),
        "intact_partitions": repair.image.partition_count(),
        "removed_voters": [], "lost_nodes": [], "out_of_sync_partitions": [], "lost_partitions": [],
    })
}

fn partitions(plan: &Recovery, fate: PartitionFate) -> Vec<&str> {
    plan.partitions.iter().filter(|(_, own)| *own == fate).map(|(name, _)| name.as_str()).collect()
}

pub(super) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

fn text(plan: &Recovery, backup: Option<&str>) -> String {
    let Recovery { node, cluster_id, end, .. } = plan;
    let title =
        format!("node {node} of cluster {cluster_id}: metadata up to epoch {}, offset {}", end.epoch, end.end_offset);
    if !plan.is_needed {
        return format!(
            "{title}\nThis node is already the only voter; nothing was changed. Start it with `vltava serve`.\n"
        );
    }
    let next = match backup {
        None => "Dry run: nothing was changed. Add --apply to make this node the only voter.".to_owned(),
        Some(backup) => format!(
            "This node is now the only voter. The previous metadata log is kept in {backup}.\n\
             Start this node, then its replacements with empty directories and --join."
        ),
    };
    let observer = "This node was not a voter. Prefer a voter at the same offset; otherwise start every other node with --join and this \
                    node's address.\n";
    let note = if plan.was_voter { "" } else { observer };
    let bucket = "This cluster has a bucket, from which its partitions get back the records that were uploaded. If this node was down \
                  or cut off, first compare with the dry run of `vltava restore`: the bucket may have newer topics and configs, and \
                  this node's retention settings would apply to it.\n\n";
    let bucket = if plan.has_used_bucket() { bucket } else { "" };
    format!(
        "{title}\n{note}\
         voters to remove: {}\n\
         nodes whose replicas are lost: {}\n\
         other brokers expected to return: {}\n\n\
         partitions with a surviving in-sync replica: {}\n\
         partitions that may lose their newest records: {}\n\
         partitions with no surviving replica: {}\n\n\
         If the other voters kept running without this node, the records and metadata changes of that time are lost too.\n\n\
         {bucket}{next}\n",
        list(plan.removed.iter().map(|(id, _)| id)),
        list(&plan.lost),
        list(&plan.expected),
        partitions(plan, PartitionFate::Intact).len(),
        list(partitions(plan, PartitionFate::Behind)),
        list(partitions(plan, PartitionFate::Lost)),
    )
}

fn json(plan: &Recovery, backup: Option<&str>) -> Value {
    json!({
        "cluster": plan.cluster_id,
        "node": plan.node.0,
        "epoch": plan.end.epoch.0,
        "offset": plan.end.end_offset.0,
        "needed": plan.is_needed,
        "applied": backup.is_some(),
        "backup": backup,
        "removed_voters": plan.removed.iter().map(|(id, _)| id.0).collect::<Vec<_>>(),
        "lost_nodes": plan.lost.iter().map(|id| id.0).collect::<Vec<_>>(),
        "expected_brokers": plan.expected.iter().map(|id| id.0).collect::<Vec<_>>(),
        "intact_partitions": partitions(plan, PartitionFate::Intact).len(),
        "out_of_sync_partitions": partitions(plan, PartitionFate::Behind),
        "lost_partitions": partitions(plan, PartitionFate::Lost),
    })
}
