//! `vltava cluster`: defines the subcommands, and implements `balance` and `moves`.

mod describe;
mod elect;
mod features;
mod move_metadata;
pub mod plan;
mod recover;
mod repair_zookeeper;
mod upgrade;
mod voters;

use super::reassignment::{self, ReassignOptions};
use crate::cluster_snapshot::ClusterSnapshot;
use clap::Args;
use operations::reassignment_plan::{Plan, cancel_moves};
use operations::text::ids;
use serde_json::json;
use terminal::error::CliError;
use terminal::session::Session;
use terminal::table::{Table, count};

actions! {
    /// Describe, balance and upgrade the cluster, and manage its quorum.
    Cluster {
        Describe(describe::Describe),
        Plan(plan::ShowPlan),
        Balance(Balance),
        Moves(Moves),
        ElectLeaders(elect::ElectLeaders),
        Features(features::Features),
        Upgrade(upgrade::Upgrade),
        AddVoter(voters::AddVoter),
        RemoveVoter(voters::RemoveVoter),
        MoveMetadata(move_metadata::MoveMetadata),
    }
    offline {
        Recover(recover::Recover),
        RepairZookeeper(repair_zookeeper::RepairZookeeper),
    }
}

/// Spread replicas and leaders evenly over the live brokers.
///
/// Each move has a reason. `racks` spreads a partition over more racks, or puts a replica into its topic's leader rack.
/// `bytes` evens out a broker that is over 10 % and 1 GiB from the mean, and fills no disk beyond 95 %. `replica-count`
/// brings the counts of each topic, and then the totals, within one of each other, as far as racks and sizes allow;
/// sizes of up to 1 MiB do not count. `leader-count` changes only the preferred leader or its successor, and copies
/// nothing.
///
/// It does not consider traffic, and also moves topics with vltava.balancing.enable=false.
#[derive(Debug, Args)]
#[command(after_help = "It spreads each partition over the racks, evens out the brokers' sizes, then their replica \
counts, and elects the preferred leaders. After Ctrl-C, ongoing reassignments continue and no new ones \
start; run the command again to resume.

Examples:
  vltava cluster balance --dry-run
  vltava cluster balance --throttle 50MB/s")]
struct Balance {
    #[command(flatten)]
    moving: ReassignOptions,
}

/// List or cancel ongoing partition reassignments.
#[derive(Debug, Args)]
struct Moves {
    /// Cancel all reassignments and remove their throttles
    #[arg(long)]
    cancel: bool,
}

impl Balance {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        reassignment::run(&Plan::balance(&snapshot), session, &snapshot, &self.moving).await
    }
}

impl Moves {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let moving = session.request("listing reassignments", session.client.reassignments()).await?;
        if self.cancel {
            cancel_moves(session, &moving).await?;
            let text = || format!("cancelled {}\n", count(moving.len(), "reassignment"));
            return session.print(|| json!({ "cancelled": moving.len() }), text);
        }
        let mut table =
            Table::new("topic, >partition, replicas, adding, removing, #bytes_left=LEFT, -seconds_left, +time_left");
        let remaining = operations::move_progress::measure(session, &Vec::from_iter(&moving)).await;
        for (((topic, partition), known), left) in moving.iter().zip(remaining) {
            let (target, adding, removing) = (ids(&known.target()), ids(&known.adding), ids(&known.removing));
            let time = left.seconds.map(operations::text::duration);
            table.row(json!([topic.as_str(), partition.0, target, adding, removing, left.bytes, left.seconds, time]));
        }
        session.show(&table, "no reassignments in progress")
    }
}
