//! `vltava broker log-dirs` and `move-replicas`: describes log directories and moves replicas between them.

use crate::cluster_snapshot::ClusterSnapshot;
use clap::Args;
use operations::reassignment_plan::check_known;
use operations::session::Unit;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use terminal::error::{CliError, all_done};
use terminal::output::{name, some};
use terminal::selectors::{PartitionSelector, selected_partitions};
use terminal::session::{DryRun, Session};
use terminal::table::{Table, count};
use vltava_client::{NodeId, ReplicaSize, TopicPartition};

const POLL: Duration = Duration::from_millis(250);
/// A move has failed once this many polls in a row have found nothing in its destination.
const ABSENT_POLLS_MAX: u32 = 40;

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
///
/// The copy is verified before it replaces the original. If it is damaged, the broker logs an error and keeps the
/// original. After a restart of the broker, repeat the command. replica.alter.log.dirs.io.max.bytes.per.second limits
/// the rate until the copy first catches up. As in Kafka, a replica is not compacted while it moves.
#[derive(Debug, Args)]
#[command(
    after_help = "Replicas stay online while they are copied. Without --wait, follow the progress with `vltava broker \
log-dirs ID --replicas`.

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
    /// Wait until the replicas have moved, and fail if one cannot
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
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
            for ReplicaSize { partition: (topic, part), size_bytes, offset_lag, is_future } in &dir.replicas {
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
            let to = partitions.iter().map(|partition| (partition.clone(), self.to.clone())).collect();
            let results = session.client.alter_log_dirs(node, to).await.map_err(doing())?;
            all_done("failed to move replicas", results)?;
        }
        if self.wait {
            self.follow(session, partitions.into_iter().collect()).await?;
        }
        let what = format!("{} of broker {node} to {}", count(names.len(), "replica"), self.to);
        let json = json!({ "broker": node.0, "to": self.to, "replicas": names });
        session.report_change(self.mode, ["move", if self.wait { "moved" } else { "moving" }], &what, json)
    }

    async fn follow(&self, session: &Session, mut waiting: BTreeSet<TopicPartition>) -> Result<(), CliError> {
        let (node, total, mut absent_polls) = (NodeId(self.broker), waiting.len(), 0);
        let bar = session.bar(Some(total as u64), Unit::Items);
        while !waiting.is_empty() {
            tokio::time::sleep(POLL).await;
            let request = session.client.log_dirs(node, Some(waiting.iter().cloned().collect()));
            let dirs = session.request(format!("following the moves of broker {node}"), request).await?;
            let arrived = dirs.iter().filter(|dir| dir.path == self.to).flat_map(|dir| &dir.replicas);
            let (copying, moved): (Vec<_>, Vec<_>) = arrived.partition(|replica| replica.is_future);
            for replica in moved {
                waiting.remove(&replica.partition);
            }
            bar.set_position((total - waiting.len()) as u64);
            absent_polls = if copying.is_empty() && !waiting.is_empty() { absent_polls + 1 } else { 0 };
            if absent_polls >= ABSENT_POLLS_MAX {
                return Err(CliError::failed(format!(
                    "broker {node} has stopped moving {}: see its log, and run the command again",
                    some(waiting.iter().map(name))
                )));
            }
        }
        bar.finish_and_clear();
        Ok(())
    }
}
