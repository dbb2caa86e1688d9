//! `vltava topic set-replication-factor`: adds or removes replicas of every partition of a topic.

use crate::cluster_snapshot::ClusterSnapshot;
use crate::commands::reassignment::{self, ReassignOptions};
use crate::plan::resize;
use clap::Args;
use operations::names::{REPLICATION_STATUS, UNREPLICATED};
use operations::reassignment_plan::{Plan, notes};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::output::{listed, name};
use terminal::session::Session;
use terminal::table::count;
use vltava_client::{ConfigEntry, ConfigResource, ConfigSource, Text, Topic};

/// Change the replication factor of a topic while it is in use.
#[derive(Debug, Args)]
#[command(
    after_help = "New replicas go to the racks and brokers that have the fewest. Replicas that are out of sync are removed \
first. The command waits until the data is copied; after Ctrl-C, run it again to resume.

Examples:
  vltava topic set-replication-factor rivers 3 --dry-run
  vltava topic set-replication-factor rivers 3 --throttle 50MB/s
  vltava topic set-replication-factor --unreplicated 3",
    allow_missing_positional = true
)]
pub struct SetReplicationFactor {
    /// The topic name
    #[arg(required_unless_present = "unreplicated", conflicts_with = "unreplicated")]
    topic: Option<String>,
    /// The new replication factor
    #[arg(value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    factor: u16,
    /// Instead of one topic, all that the health code single_replica names
    #[arg(long)]
    unreplicated: bool,
    #[command(flatten)]
    moving: ReassignOptions,
}

impl SetReplicationFactor {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let (topics, subject, argument) = match self.topic.as_deref() {
            Some(name) => (vec![session.topic(name).await?], name.to_owned(), name),
            None => {
                let topics = unreplicated(session).await?;
                let subject = count(topics.len(), "unreplicated topic");
                (topics, subject, "--unreplicated")
            }
        };
        let (names, factor) = (BTreeSet::from_iter(topics.iter().map(|it| it.name.as_str())), usize::from(self.factor));
        let title = format!("set the replication factor of {subject} to {factor}");
        let refuse = |reason: String| Err(CliError::failed(format!("cannot {title}: {reason}")));
        let snapshot = ClusterSnapshot::take(session).await?;
        if let Some(names) = listed(snapshot.leaderless().iter().filter(|it| names.contains(it.0.as_str())).map(name)) {
            return refuse(format!("no leader for {names}. Start their brokers first"));
        }
        let mut in_sync = BTreeSet::new();
        for topic in &topics {
            for partition in &topic.partitions {
                in_sync.extend(partition.isr.iter().map(|node| (topic.name.as_str(), partition.index.0, node.0)));
            }
        }
        let Some(moves) = resize(&snapshot.uncordoned_input(), &names, factor, &in_sync) else {
            let running = count(snapshot.live_brokers().len() - snapshot.cordoned.len(), "running broker");
            let running = if snapshot.cordoned.is_empty() { running } else { running + " without a cordon" };
            return refuse(format!("the cluster has only {running}. Add brokers, or choose a lower factor"));
        };
        let mut notes = notes(&snapshot);
        if let Some(topic) = topics.first() {
            notes.extend(minimum_note(session, topic, factor).await);
        }
        let resume_command = format!("vltava topic set-replication-factor {argument} {factor}");
        let plan = Plan { title, moves, elect: Vec::new(), notes, resume_command };
        reassignment::run(&plan, session, &snapshot, &self.moving).await
    }
}

/// Only the brokers know which topics were created with one replica on request.
async fn unreplicated(session: &Session) -> Result<Vec<Topic>, CliError> {
    let doing = || session.context("listing the unreplicated topics".to_owned());
    let mut topics = session.client.overview().await.map_err(doing())?.topics;
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let described =
        session.client.topic_configs(&names, &[Text::from_static(REPLICATION_STATUS)]).await.map_err(doing())?;
    let mut found = BTreeSet::new();
    for (name, configs) in described {
        match configs {
            Ok(configs) => found
                .extend((ConfigEntry::value_of(&configs, REPLICATION_STATUS) == Some(UNREPLICATED)).then_some(name)),
            Err(refused) => session.warn(&format!("skipping topic `{name}`: {refused}")),
        }
    }
    topics.retain(|topic| found.contains(&topic.name));
    Ok(topics)
}

/// A default minimum follows the factor, so only an explicit one can be too high.
async fn minimum_note(session: &Session, topic: &Topic, factor: usize) -> Option<String> {
    let configs = session.client.configs(ConfigResource::Topic(topic.name.clone())).await.ok()?;
    let config = configs.iter().find(|it| it.name == "min.insync.replicas" && it.source != ConfigSource::Default)?;
    let min_isr =
        config.value.as_deref()?.parse::<usize>().ok().filter(|min_isr| *min_isr > 1 && *min_isr >= factor)?;
    Some(format!("min.insync.replicas is {min_isr}: writes with acks=all stop when one replica is down"))
}
