//! `vltava cluster elect-leaders`: preferred and unclean leader election.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::broker::scrub;
use clap::Args;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use terminal::error::{CliError, all_done};
use terminal::output::{name, some};
use terminal::selectors::{PartitionSelector, selected_partitions};
use terminal::session::{DryRun, Session};
use terminal::table::count;
use vltava_client::{
    ConfigEntry, ConfigResource, ElectionPlan, Error, ErrorCode, LeaderEpoch, NodeId, OffsetSpec, TopicPartition,
};

/// How long an unclean election's winner may take to lead.
const LEADER_WAIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

/// Run a preferred or unclean leader election.
///
/// The winner of an unclean election first fetches what other damaged replicas still have intact, so it may lose less
/// than the dry run says. The command warns if there is no leader after ten seconds. A replica that leads with damage
/// is scrubbed first, and the command fails without a change if that finds more. An offline one is read again after
/// the election, and also loses any batches that were damaged since it went offline.
///
/// Lost offsets within the log become a gap, which consumers skip. New records reuse lost offsets at its end. A key of
/// a compacted topic can return to an older value, or disappear. A producer whose last batch is lost can get
/// OUT_OF_ORDER_SEQUENCE_NUMBER, and must be restarted.
///
/// A lost transaction marker is written again if an index or a producer snapshot has its outcome. If the index is lost
/// too, the transactions that may have ended in the gap are aborted in this partition, and the broker logs them. If the
/// marker cannot be written again, the producer's next marker decides, and without one the transaction hangs.
///
/// Giving up an only replica needs metadata.version 3.7-IV2 and a Vltava controller. Without them, delete a topic whose
/// replica is missing, and create it again.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava cluster elect-leaders
  vltava cluster elect-leaders rivers:3 --unclean --dry-run")]
pub struct ElectLeaders {
    /// Topics or partitions, such as rivers or rivers:0,4-6 [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]", required_if_eq("unclean", "true"))]
    scopes: Vec<PartitionSelector>,
    /// Elect the best available replica of offline partitions, or give up the damaged records of TOPIC:PARTITION; acknowledged records may be lost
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
        let is_due = |topic: &str, known: &vltava_client::Partition| match self.unclean {
            true => known.leader.is_none(),
            false => known.leader != snapshot.leader_racks.preferred_leader(topic, known),
        };
        let due = snapshot.partitions().filter(|(partition, _, known)| {
            (selected.is_empty() || selected.contains(partition)) && is_due(&partition.0, known)
        });
        let mut due: Vec<TopicPartition> = due.map(|(partition, _, _)| partition).collect();
        // Only the controller knows which of these lead with damage.
        let online = snapshot
            .partitions()
            .filter(|(partition, _, known)| self.unclean && known.leader.is_some() && self.names(partition));
        let online: BTreeMap<TopicPartition, LeaderEpoch> =
            online.map(|(partition, _, known)| (partition, known.leader_epoch)).collect();
        let planned: Vec<TopicPartition> = due.iter().chain(online.keys()).cloned().collect();
        let plans = if self.unclean && !planned.is_empty() { self.plans(session, planned).await? } else { Vec::new() };
        let damaged = Vec::from_iter(plans.iter().filter(|(partition, _)| online.contains_key(partition)));
        self.confirm_loss(session, &damaged).await?;
        due.extend(damaged.iter().map(|(partition, _)| partition.clone()));
        let names: Vec<String> = due.iter().map(name).collect();
        if !self.mode.dry_run && !due.is_empty() {
            let mut results = session
                .request("electing leaders", session.client.elect_leaders(self.unclean, Some(due.clone())))
                .await?;
            results.retain(|(_, result)| !result.as_ref().is_err_and(|why| why.code == ErrorCode::ELECTION_NOT_NEEDED));
            all_done("leader election failed", results)?;
            if self.unclean {
                await_leaders(session, due.into_iter().collect(), &online).await;
            }
        }
        let what = format!("leaders of {}: {}", count(names.len(), "partition"), some(names.iter().cloned()));
        session.report_change(
            self.mode,
            ["elect", "elected"],
            what.trim_end_matches(": "),
            json!({ "partitions": names, "elections": plans.iter().map(plan_json).collect::<Vec<_>>() }),
        )?;
        if !session.connection.json
            && let Some((_, plan)) = plans.iter().find(|(_, plan)| !plan.lost.is_empty())
            && may_have_bucket(session, plan.leader).await
        {
            eprintln!("note: if the cluster has a bucket, the lost offsets that were uploaded may return from there");
        }
        session.print_text(&plans.iter().map(describe).collect::<String>())
    }

    /// Whether the partition was selected by its number.
    fn names(&self, (topic, index): &TopicPartition) -> bool {
        let mut ranges = self.scopes.iter().filter(|scope| *scope.topic == **topic).flat_map(|scope| &scope.partitions);
        ranges.any(|(first, last)| (*first..=*last).contains(&index.0))
    }

    /// A leader with damage gives up all that it finds, but its plan has only the damage that it knows.
    async fn confirm_loss(&self, session: &Session, damaged: &[&Planned]) -> Result<(), CliError> {
        scrub::Results::scrub(session, damaged.iter().map(|(it, plan)| (plan.leader, it.clone())).collect()).await?;
        for (partition, plan) in damaged {
            if !self.plans(session, vec![partition.clone()]).await?.iter().any(|(_, again)| again.lost == plan.lost) {
                let what =
                    format!("a scrub has changed the known damage of {}, so nothing was given up", name(partition));
                return Err(CliError::failed(format!("{what}; see the current loss with --dry-run")));
            }
        }
        Ok(())
    }

    /// Empty where logs are not compared. A dry run fails for a partition whose election would.
    async fn plans(&self, session: &Session, due: Vec<TopicPartition>) -> Result<Vec<Planned>, CliError> {
        let results = match session.client.plan_elections(due).await {
            Err(error) if matches!(error, Error::Unsupported) || !self.mode.dry_run => return Ok(Vec::new()),
            result => result.map_err(session.context("comparing the replicas".to_owned()))?,
        };
        let (mut plans, mut refusals) = (Vec::new(), Vec::new());
        for (partition, result) in results {
            match result {
                Ok(plan) => plans.extend(plan.map(|plan| (partition, plan))),
                Err(why) if self.mode.dry_run && why.code != ErrorCode::ELECTION_NOT_NEEDED => {
                    refusals.push((partition, Err::<(), _>(why)))
                }
                Err(_) => {}
            }
        }
        all_done("leader election would fail", refusals)?;
        Ok(plans)
    }
}

/// The election has succeeded, so a partition that still has no leader is only a warning. One that was `online` keeps its leader,
/// and is done when that serves it in a later epoch.
async fn await_leaders(
    session: &Session,
    mut waiting: BTreeSet<TopicPartition>,
    online: &BTreeMap<TopicPartition, LeaderEpoch>,
) {
    let deadline = Instant::now() + LEADER_WAIT;
    while Instant::now() < deadline {
        let names = BTreeSet::from_iter(waiting.iter().map(|(topic, _)| topic.clone()));
        let described = session.with_short_timeout(session.client.overview_of(names.into_iter().collect())).await;
        for topic in described.into_iter().flat_map(|overview| overview.topics) {
            for known in &topic.partitions {
                let partition = (topic.name.clone(), known.index);
                let Some(leader) = known.leader.filter(|_| waiting.contains(&partition)) else { continue };
                let is_done = match online.get(&partition) {
                    Some(before) => known.leader_epoch > *before && serves(session, leader, partition.clone()).await,
                    None => true,
                };
                if is_done {
                    waiting.remove(&partition);
                }
            }
        }
        if waiting.is_empty() {
            return;
        }
        tokio::time::sleep(POLL).await;
    }
    session.warn(&format!("no leader is serving {} yet; see `vltava doctor`", some(waiting.iter().map(name))));
}

async fn serves(session: &Session, leader: NodeId, partition: TopicPartition) -> bool {
    let offsets =
        session.with_short_timeout(session.client.offsets_on(leader, vec![partition], OffsetSpec::Latest)).await;
    offsets.is_ok_and(|offsets| offsets.iter().all(|(_, result)| result.is_ok()))
}

/// True also if the broker does not describe its settings, for example without the ACL.
async fn may_have_bucket(session: &Session, broker: NodeId) -> bool {
    let configs = session.client.configs(ConfigResource::broker(broker));
    let Ok(configs) = session.with_short_timeout(configs).await else { return true };
    ConfigEntry::value_of(&configs, "vltava.remote.storage.url").is_some_and(|url| !url.is_empty())
}

type Planned = (TopicPartition, ElectionPlan);

fn describe((partition, plan): &Planned) -> String {
    let lost: Vec<String> = plan.lost.iter().map(|lost| format!("{} to {}", lost.start, lost.end.plus(-1))).collect();
    let mut line = format!("{}: broker {}, log end offset {}", name(partition), plan.leader, plan.end_offset);
    line += &match (lost.is_empty(), plan.end_offset.0) {
        (false, _) => format!(", loses offsets {}", lost.join(", ")),
        (true, 0) => ", which is empty".to_owned(),
        (true, _) => ", no known loss".to_owned(),
    };
    if !plan.not_compared.is_empty() {
        let brokers = some(plan.not_compared.iter().map(|node| format!("broker {node}")));
        line += &format!("; also loses any records that only {brokers} may have");
    }
    line + "\n"
}

fn plan_json((partition, plan): &Planned) -> Value {
    let lost = plan.lost.iter().map(|lost| json!({ "start_offset": lost.start.0, "end_offset": lost.end.0 }));
    json!({
        "partition": name(partition),
        "leader": plan.leader.0,
        "log_end_offset": plan.end_offset.0,
        "lost": lost.collect::<Vec<_>>(),
        "not_compared": plan.not_compared.iter().map(|node| node.0).collect::<Vec<_>>(),
    })
}
