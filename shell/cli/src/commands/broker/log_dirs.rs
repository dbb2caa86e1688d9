//! `vltava broker log-dirs` and `move-replicas`: describes log directories and moves replicas between them.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::error::{CliError, all_done};
use crate::output::{name, some};
use crate::selectors::{PartitionSelector, selected_partitions};
use crate::session::{DryRun, Session};
use crate::table::{Table, count};
use clap::Args;
use operations::reassignment_plan::check_known;
use serde_json::json;
use std::collections::BTreeSet;
use vltava_client::{NodeId, ReplicaSize, TopicPartition};

/// Show log directories and their disk usage.
#[derive(Debug, Args)]
pub struct LogDirs {
    /// Broker ids [default: all]
    #[arg(value_name = "ID")]
    brokers: Vec<i32>,
    /// Also list the replicas in each directory
    #[arg(long)]
    replicas: bool,
}

/// Move replicas to another log directory of the same broker.
#[derive(Debug, Args)]
#[command(
    after_help = "Replicas stay online while they are copied. Follow the progress with `vltava broker log-dirs ID \
--replicas`.

Examples:
  vltava broker move-replicas 1 rivers:0,2 --to /disk2/vltava"
)]
#[command(override_usage = "vltava broker move-replicas [OPTIONS] --to <DIR> <ID>\n       <TOPIC[:PARTITIONS]>...")]
pub struct MoveReplicas {
    /// The broker id
    #[arg(value_name = "ID")]
    broker: i32,
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    /// The destination, as shown by `vltava broker log-dirs`
    #[arg(long, value_name = "DIR")]
    to: String,
    #[command(flatten)]
    mode: DryRun,
}

impl LogDirs {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        self.brokers.iter().try_for_each(|id| check_known(&snapshot, NodeId(*id)))?;
        let mut all = Vec::new();
        for node in
            snapshot.live_brokers().into_iter().filter(|node| self.brokers.is_empty() || self.brokers.contains(&node.0))
        {
            let doing = format!("describing the log directories of broker {node}");
            let dirs = session.request(doing, session.client.log_dirs(node, None)).await?;
            all.extend(dirs.into_iter().map(|dir| (node, dir)));
        }
        let sizes = "#size_bytes, #usable_bytes=FREE, #total_bytes=DISK";
        let mut dirs = Table::new(&format!("broker, log_dir=DIRECTORY, error, +REPLICAS, {sizes}, -replicas"));
        let columns = ">broker, topic, >partition, #size_bytes, >offset_lag=LAG, is_future=FUTURE, log_dir=DIRECTORY";
        let mut replicas = Table::new(columns);
        for (node, dir) in &all {
            let bytes = dir.replicas.iter().map(|known| known.size_bytes).fold(0, u64::saturating_add);
            let mut dir_replicas = Table::new("topic, partition, size_bytes, offset_lag, is_future");
            for ReplicaSize { spot: (topic, part), size_bytes, offset_lag, is_future } in &dir.replicas {
                dir_replicas.row(json!([topic.as_str(), part.0, size_bytes, offset_lag, is_future]));
                replicas.row(json!([node.0, topic.as_str(), part.0, size_bytes, offset_lag, is_future, dir.path]));
            }
            let error = (!dir.error.is_ok()).then(|| dir.error.to_string());
            let (count, free, disk) = (dir.replicas.len(), dir.usable_bytes, dir.total_bytes);
            dirs.row(json!([node.0, dir.path, error, count, bytes, free, disk, dir_replicas.json()]));
        }
        let text =
            || if self.replicas && !replicas.is_empty() { format!("{dirs}\n{replicas}") } else { dirs.to_string() };
        session.print(|| dirs.json(), text)
    }
}

impl MoveReplicas {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        let node = NodeId(self.broker);
        check_known(&snapshot, node)?;
        let partitions = selected_partitions(session, &self.scopes).await?;
        let hosted = snapshot.partitions().filter(|(_, _, known)| known.replicas.contains(&node));
        let hosted: BTreeSet<TopicPartition> = hosted.map(|(partition, _, _)| partition).collect();
        if let Some(absent) = partitions.iter().find(|partition| !hosted.contains(*partition)) {
            return Err(CliError::missing(format!("broker {node} has no replica of {}", name(absent))));
        }
        let doing = || session.context(format!("moving replicas of broker {node}"));
        let dirs = session.client.log_dirs(node, Some(vec![])).await.map_err(doing())?;
        if !dirs.iter().any(|dir| dir.path == self.to) {
            let dirs = some(dirs.iter().map(|dir| dir.path.clone()));
            return Err(CliError::missing(format!(
                "broker {node} has no log directory {}: use one of {dirs}",
                self.to
            )));
        }
        let names: Vec<String> = partitions.iter().map(name).collect();
        if !self.mode.dry_run {
            let to = partitions.into_iter().map(|partition| (partition, self.to.clone())).collect();
            let results = session.client.alter_log_dirs(node, to).await.map_err(doing())?;
            all_done("failed to move replicas", results)?;
        }
        let what = format!("{} of broker {node} to {}", count(names.len(), "replica"), self.to);
        let json = json!({ "broker": node.0, "to": self.to, "replicas": names });
        session.report_change(self.mode, ["move", "moving"], &what, json)
    }
}
