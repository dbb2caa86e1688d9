//! `vltava broker scrub`: has brokers verify their replicas now, and waits for the results.

use crate::cluster_snapshot::ClusterSnapshot;
use clap::Args;
use operations::reassignment_plan::check_known;
use operations::session::Unit;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::output::name;
use terminal::selectors::{PartitionSelector, selected_partitions};
use terminal::session::Session;
use terminal::table::{Table, count};
use vltava_client::{Error, ErrorCode, NodeId, ScrubState, TopicPartition};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a damaged replica may take to be repaired before it is reported as offline.
const REPAIR_WAIT: Duration = Duration::from_secs(10);

/// Read replicas from disk to find damage, which starts their repair.
#[derive(Debug, Args)]
#[command(
    after_help = "Brokers also do this in the background. This command reads at full speed, and lists the replicas that \
were not intact. It fails if one is still damaged or offline, or could not be read.

Examples:
  vltava broker scrub
  vltava broker scrub rivers:3 --broker 2"
)]
pub struct Scrub {
    /// Topics or partitions, such as rivers or rivers:0,4-6 [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    /// Only the replicas on this broker; may be repeated
    #[arg(long = "broker", value_name = "ID")]
    brokers: Vec<i32>,
}

type Replica = (NodeId, TopicPartition);

/// The replicas whose scrub has not ended, and what was found in the others.
#[derive(Default)]
pub struct Results {
    pending: BTreeSet<Replica>,
    /// When each replica was first seen offline, and why.
    offline: BTreeMap<Replica, (Instant, String)>,
    findings: BTreeMap<Replica, (&'static str, String)>,
}

impl Scrub {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let snapshot = ClusterSnapshot::take(session).await?;
        self.brokers.iter().try_for_each(|id| check_known(&snapshot, NodeId(*id)))?;
        let selected: BTreeSet<TopicPartition> =
            selected_partitions(session, &self.scopes).await?.into_iter().collect();
        let partitions = snapshot.partitions().filter(|(it, ..)| selected.is_empty() || selected.contains(it));
        let replicas = partitions.flat_map(|(it, _, known)| known.replicas.iter().map(move |node| (*node, it.clone())));
        let replicas = replicas.filter(|(node, _)| self.brokers.is_empty() || self.brokers.contains(&node.0));
        let live = snapshot.live_brokers();
        let (pending, down): (BTreeSet<Replica>, BTreeSet<Replica>) =
            replicas.partition(|(node, _)| live.contains(node));
        let total = pending.len() + down.len();
        let mut results = Results::scrub(session, pending).await?;
        results.findings.extend(down.into_iter().map(|it| (it, ("unread", "the broker is not running".to_owned()))));
        results.report(session, total)
    }
}

impl Results {
    /// Scrubs the replicas, whose brokers are running, and waits for all of them.
    pub async fn scrub(session: &Session, pending: BTreeSet<Replica>) -> Result<Results, CliError> {
        let (total, nodes) = (pending.len(), BTreeSet::from_iter(pending.iter().map(|(node, _)| *node)));
        let mut results = Results { pending, ..Results::default() };
        let (started, bar) = (Instant::now(), session.bar(Some(total as u64), Unit::Items));
        while !results.pending.is_empty() {
            for node in &nodes {
                results.poll(session, *node, started).await?;
            }
            bar.set_position((total - results.pending.len()) as u64);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bar.finish_and_clear();
        Ok(results)
    }

    async fn poll(&mut self, session: &Session, node: NodeId, started: Instant) -> Result<(), CliError> {
        let partitions: Vec<TopicPartition> =
            self.pending.iter().filter(|it| it.0 == node).map(|it| it.1.clone()).collect();
        if partitions.is_empty() {
            return Ok(());
        }
        let states = match session.client.scrub_replicas(node, partitions, started.elapsed()).await {
            Err(Error::Unsupported) => {
                return Err(CliError::failed(format!(
                    "broker {node} cannot scrub on request: it runs Kafka, or the migration from Kafka has not ended"
                )));
            }
            result => result.map_err(session.context(format!("scrubbing the replicas of broker {node}")))?,
        };
        for (partition, state) in states {
            let replica = (node, partition);
            let finding = match state {
                Ok(ScrubState::Running) => continue,
                Ok(ScrubState::Intact) if !self.offline.contains_key(&replica) => None,
                Ok(_) => {
                    let why = self.offline.remove(&replica).map(|(_, why)| why).filter(|why| !why.is_empty());
                    Some(("repaired", why.unwrap_or_else(|| "the broker's log names the damage".to_owned())))
                }
                Err(refused) if refused.code == ErrorCode::KAFKA_STORAGE_ERROR => {
                    let first = || (Instant::now(), refused.message.unwrap_or_default());
                    let (since, why) = self.offline.entry(replica.clone()).or_insert_with(first);
                    if since.elapsed() < REPAIR_WAIT {
                        continue;
                    }
                    Some(("offline", why.clone()))
                }
                Err(refused) if refused.code == ErrorCode::CORRUPT_MESSAGE => {
                    Some(("damaged", refused.message.unwrap_or_default()))
                }
                Err(refused) => Some(("unread", refused.to_string())),
            };
            self.pending.remove(&replica);
            self.findings.extend(finding.map(|finding| (replica, finding)));
        }
        Ok(())
    }

    fn report(&self, session: &Session, total: usize) -> Result<(), CliError> {
        let mut table = Table::new(">broker, partition, state, detail");
        for ((node, partition), (state, detail)) in &self.findings {
            table.row(json!([node.0, name(partition), state, detail]));
        }
        session.show(&table, &format!("found no damage in {}", count(total, "replica")))?;
        match self.findings.values().filter(|(state, _)| *state != "repaired").count() {
            0 => Ok(()),
            failed => Err(CliError::failed(format!(
                "{} offline, damaged or unread; see `vltava doctor`",
                count(failed, "replica")
            ))),
        }
    }
}
