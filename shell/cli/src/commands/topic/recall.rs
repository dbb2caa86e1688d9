//! `vltava topic recall`: disables tiering, and waits until every replica has all records on its disk again.

use clap::Args;
use operations::cluster_snapshot::partitions_by_node;
use std::collections::BTreeSet;
use std::time::Duration;
use terminal::error::CliError;
use terminal::output::grouped;
use terminal::session::{DryRun, Session};
use terminal::table::count;
use vltava_client::{ConfigChange, ConfigEntry, ConfigResource, NodeId, Text, Topic, TopicPartition};

const ENABLE: &str = "remote.storage.enable";
const RECALL: &str = "vltava.remote.recall.on.disable";
const DELETE: &str = "remote.log.delete.on.disable";
const POLL: Duration = Duration::from_millis(500);
const POLLS_PER_REPORT: u64 = 20;

/// Disable tiered storage for topics, and download their remote records to every replica.
///
/// A broker that restarts begins its download again. A rollback to Kafka is refused until the recall is complete.
#[derive(Debug, Args)]
#[command(after_help = "Each replica needs disk space for the whole partition. The topics stay readable and
writable. If this command is interrupted, the brokers continue; run it again to wait.

Examples:
  vltava topic recall rivers
  vltava topic recall --all")]
pub struct Recall {
    /// Topic names
    #[arg(required_unless_present = "all", conflicts_with = "all", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Every topic, as before a rollback to Kafka
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl Recall {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut topics = Vec::new();
        for name in &self.topics {
            topics.push(session.topic(name).await?);
        }
        if self.all {
            topics = session.request("listing topics", session.client.overview()).await?.topics;
        }
        let mut tiered = BTreeSet::new();
        for topic in &topics {
            tiered.extend(self.disable(session, &topic.name).await?.then(|| topic.name.clone()));
        }
        if !self.mode.dry_run {
            wait_until_local(session, &topics).await?;
            // This config has kept the objects in the bucket until now, and Kafka does not know it.
            for name in &tiered {
                let changes = vec![(Text::from_static(RECALL), ConfigChange::Delete)];
                let altered = session.client.alter_configs(ConfigResource::Topic(name.clone()), changes, false);
                session.request(format!("completing the recall of topic `{name}`"), altered).await?;
            }
        }
        for topic in topics.iter().filter(|topic| !self.all || tiered.contains(&topic.name)) {
            session.report_named(self.mode, ["recall", "recalled"], "topic", topic.name.as_str())?;
        }
        Ok(())
    }

    /// Returns whether the topic was tiered, or its recall was interrupted.
    async fn disable(&self, session: &Session, name: &Text) -> Result<bool, CliError> {
        let (resource, doing) =
            (ConfigResource::Topic(name.clone()), format!("disabling tiered storage for topic `{name}`"));
        let configs = session.request(doing.clone(), session.client.configs(resource.clone())).await?;
        let is_true =
            |name: &str| ConfigEntry::value_of(&configs, name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let delete = |name| (Text::from_static(name), ConfigChange::Delete);
        if is_true(ENABLE) {
            let recall = (Text::from_static(RECALL), ConfigChange::Set(Text::from_static("true")));
            let changes = vec![delete(ENABLE), delete(DELETE), recall];
            session.request(doing, session.client.alter_configs(resource, changes, self.mode.dry_run)).await?;
        }
        Ok(is_true(ENABLE) || is_true(RECALL))
    }
}

async fn wait_until_local(session: &Session, topics: &[Topic]) -> Result<(), CliError> {
    let hosted = partitions_by_node(topics, |partition| partition.replicas.as_slice());
    for (node, partitions) in &hosted {
        for poll in 0.. {
            match remaining(session, *node, partitions).await? {
                None => break,
                Some(what) if poll % POLLS_PER_REPORT == 1 && !session.connection.json => {
                    eprintln!("waiting: broker {node} {what}")
                }
                Some(_) => {}
            }
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

/// What a broker still lacks. A replica of a topic without tiering reports its remote records as lag.
async fn remaining(session: &Session, node: NodeId, partitions: &[TopicPartition]) -> Result<Option<String>, CliError> {
    let doing = || format!("checking the replicas of broker {node}, which must be running");
    let names: BTreeSet<&Text> = partitions.iter().map(|(topic, _)| topic).collect();
    for name in names {
        let configs =
            session.request(doing(), session.client.configs_from(node, ConfigResource::Topic(name.clone()))).await?;
        if ConfigEntry::value_of(&configs, ENABLE) == Some("true") {
            return Ok(Some(format!("has not seen the change of topic {name} yet")));
        }
    }
    let directories = session.request(doing(), session.client.log_dirs(node, Some(partitions.to_vec()))).await?;
    let replicas = directories.iter().flat_map(|directory| &directory.replicas).filter(|replica| !replica.is_future);
    let (online, records) = replicas
        .fold((0, 0), |(count, records), replica| (count + 1, records + replica.offset_lag.max(0).unsigned_abs()));
    Ok(match (partitions.len().saturating_sub(online), records) {
        (0, 0) => None,
        (0, _) => Some(format!("has {} left to download", count(grouped(records), "record"))),
        (missing, _) => Some(format!("has {} offline or still loading", count(missing, "replica"))),
    })
}
