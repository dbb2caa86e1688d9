//! `vltava topic set-replication-factor`: adds or removes replicas of every partition of a topic.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::reassignment::{self, ReassignOptions};
use crate::plan::resize;
use clap::Args;
use operations::reassignment_plan::{Plan, notes};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::output::{listed, name};
use terminal::session::Session;
use terminal::table::count;
use vltava_client::{Config, Partition, Resource};

/// Change the replication factor of a topic while it is in use.
#[derive(Debug, Args)]
#[command(
    after_help = "New replicas go to the racks and brokers that have the fewest. Replicas that are out of sync are removed \
first. The command waits until the data is copied; after Ctrl-C, run it again to resume.

Examples:
  vltava topic set-replication-factor rivers 3 --dry-run
  vltava topic set-replication-factor rivers 3 --throttle 50MB/s"
)]
pub struct SetReplicationFactor {
    /// The topic name
    topic: String,
    /// The new replication factor
    #[arg(value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    factor: u16,
    #[command(flatten)]
    moving: ReassignOptions,
}

impl SetReplicationFactor {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let (topic, factor) = (session.topic(&self.topic).await?, usize::from(self.factor));
        let title = format!("set the replication factor of {} to {factor}", topic.name);
        let refuse = |reason: String| Err(CliError::failed(format!("cannot {title}: {reason}")));
        let snapshot = ClusterSnapshot::take(session).await?;
        if let Some(names) = listed(snapshot.leaderless().iter().filter(|it| it.0 == topic.name).map(name)) {
            return refuse(format!("no leader for {names}. Start their brokers first"));
        }
        let in_sync = |partition: &Partition| -> Vec<_> {
            partition.isr.iter().map(|node| (partition.index.0, node.0)).collect()
        };
        let in_sync: BTreeSet<_> = topic.partitions.iter().flat_map(in_sync).collect();
        let Some(moves) = resize(&snapshot.uncordoned_input(), &self.topic, factor, &in_sync) else {
            let running = count(snapshot.live_brokers().len() - snapshot.cordoned.len(), "running broker");
            let running = if snapshot.cordoned.is_empty() { running } else { running + " without a cordon" };
            return refuse(format!("the cluster has only {running}. Add brokers, or choose a lower factor"));
        };
        let mut notes = notes(&snapshot);
        let configs = session.client.configs(Resource::Topic(topic.name.clone())).await.unwrap_or_default();
        let min_isr = Config::value_of(&configs, "min.insync.replicas").and_then(|it| it.parse::<usize>().ok());
        if let Some(min_isr) = min_isr.filter(|min_isr| *min_isr > 1 && *min_isr >= factor) {
            notes.push(format!("min.insync.replicas is {min_isr}: writes with acks=all stop when one replica is down"));
        }
        let resume_command = format!("vltava topic set-replication-factor {} {factor}", topic.name);
        let plan = Plan { title, moves, elect: Vec::new(), notes, resume_command };
        reassignment::run(&plan, session, &snapshot, &self.moving).await
    }
}
