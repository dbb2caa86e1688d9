//! `vltava topic set-replicas`: reassigns partitions to the brokers that the operator names.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::reassignment::{self, ReassignOptions};
use crate::plan::Move;
use clap::Args;
use operations::reassignment_plan::{Plan, check_known, notes};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::output::{joined, name, some};
use terminal::selectors::PartitionSelector;
use terminal::session::Session;
use vltava_client::{NodeId, PartitionIndex, Text, TopicPartition};

/// Move partitions to the brokers of your choice.
#[derive(Debug, Args)]
#[command(
    after_help = "The command prints the current replicas, and waits until the data is copied; after Ctrl-C, run it again \
to resume.

Examples:
  vltava topic set-replicas rivers:0 1,2,4 --throttle 50MB/s"
)]
#[command(override_usage = "vltava topic set-replicas [OPTIONS] <TOPIC[:PARTITIONS]> <ID,...>")]
pub struct SetReplicas {
    /// A topic or partitions, such as rivers or rivers:0,4-6
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    scope: PartitionSelector,
    /// The brokers, with the preferred leader first
    #[arg(value_name = "ID,...", required = true, value_delimiter = ',')]
    brokers: Vec<i32>,
    #[command(flatten)]
    moving: ReassignOptions,
}

impl SetReplicas {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        if BTreeSet::from_iter(&self.brokers).len() < self.brokers.len() {
            return Err(CliError::usage("a broker is listed twice, but can have only one replica of a partition"));
        }
        let selected = BTreeSet::from_iter(self.scope.selected_partitions(session).await?);
        let snapshot = ClusterSnapshot::take_with_controller(session).await?;
        self.brokers.iter().try_for_each(|id| check_known(&snapshot, NodeId(*id)))?;
        let moves = self.moves(&snapshot, &selected);
        let brokers = joined(&self.brokers, ",");
        let title = format!("move {} to brokers {brokers}", some(selected.iter().map(name)));
        if let Some(obstacle) = obstacle(&snapshot, &selected, &moves) {
            return Err(CliError::failed(format!("cannot {title}: {obstacle}")));
        }
        let resume_command = format!("vltava topic set-replicas {} {brokers}", self.scope);
        let plan = Plan { title, moves, elect: Vec::new(), notes: notes(&snapshot), resume_command };
        reassignment::run(&plan, session, &snapshot, &self.moving).await
    }

    fn moves(&self, snapshot: &ClusterSnapshot, selected: &BTreeSet<TopicPartition>) -> Vec<Move> {
        let mut partitions = snapshot.planner_input().partitions;
        partitions.retain(|it| {
            it.replicas != self.brokers && selected.contains(&(Text::from(it.topic.as_str()), PartitionIndex(it.index)))
        });
        let moves = partitions.into_iter().map(|it| {
            let (from, to) = (it.replicas, self.brokers.clone());
            Move { topic: it.topic, index: it.index, from, to, bytes: it.bytes, reasons: vec!["requested"] }
        });
        moves.collect()
    }
}

/// What would keep the moves from completing, or cost copies that the operator may not have meant to give up.
fn obstacle(snapshot: &ClusterSnapshot, selected: &BTreeSet<TopicPartition>, moves: &[Move]) -> Option<String> {
    if let Some(partition) = snapshot.leaderless().iter().find(|it| selected.contains(*it)) {
        return Some(format!("{} has no leader. Start its brokers first", name(partition)));
    }
    if let Some(Move { topic, index, from, .. }) = moves.iter().find(|it| it.to.len() < it.from.len()) {
        let count = from.len();
        return Some(format!(
            "{topic}-{index} has {count} replicas. List as many brokers, or use `vltava topic set-replication-factor`"
        ));
    }
    let live = snapshot.live_brokers();
    let down = moves.iter().flat_map(Move::adding).find(|id| !live.contains(&NodeId(*id)))?;
    Some(format!("broker {down} is down. Start it first"))
}
