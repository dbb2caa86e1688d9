//! `vltava topic`: creates, lists, alters and deletes topics.

mod describe;
pub mod internal;
mod partitions;
mod recall;
mod replicas;
mod replication_factor;

use super::config::alter_settings;
use clap::Args;
use operations::cluster_snapshot::partitions_by_node;
use serde_json::json;
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::session::{DryRun, Session, all, pair};
use terminal::table::{Table, count};
use vltava_client::{
    ConfigChange, ConfigResource, ErrorCode, NewTopic, NodeId, Offset, OffsetSpec, Partition, Text, Topic as Known,
    TopicPartition,
};

actions! {
    /// Create, list, describe, alter and delete topics.
    Topic {
        Create(Create),
        List(List),
        Describe(describe::Describe),
        Alter(Alter),
        SetReplicationFactor(replication_factor::SetReplicationFactor),
        SetReplicas(replicas::SetReplicas),
        Offsets(partitions::Offsets),
        DeleteRecords(partitions::DeleteRecords),
        Producers(partitions::Producers),
        Recall(recall::Recall),
        Delete(Delete),
    }
}

/// A deletion waits for the uploads to the bucket for half of its timeout.
const DELETION_TIMEOUT_SECONDS: u64 = 30;

impl Topic {
    pub fn with_default_timeout(mut self) -> Topic {
        if matches!(self.action, Action::Delete(_) | Action::DeleteRecords(_)) {
            self.connection.timeout.get_or_insert(DELETION_TIMEOUT_SECONDS);
        }
        self
    }
}

/// Create topics.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava topic create rivers --partitions 12
  vltava topic create latest --config cleanup.policy=compact \\
    --config compression.type=zstd")]
struct Create {
    /// Topic names
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// The number of partitions [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The number of replicas per partition [default: default.replication.factor, or else up to three]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Broker ids for each partition: 1:2,2:3 puts partition 0 on brokers 1 and 2, and partition 1 on 2 and 3
    #[arg(long, value_name = "IDS", value_parser = assignment, conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<Assignment>,
    /// Override a topic setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    config: Vec<(String, String)>,
    /// Skip topics that already exist
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    mode: DryRun,
}

/// The brokers of each partition.
type Assignment = std::sync::Arc<Vec<Vec<NodeId>>>;

/// Parses a replica assignment such as `1:2,2:3`.
pub fn assignment(text: &str) -> Result<Assignment, String> {
    let node = |id: &str| {
        id.trim()
            .parse()
            .map(NodeId)
            .map_err(|_| format!("invalid broker id `{id}`: expected an assignment such as 1:2,2:3"))
    };
    text.split(',').map(|nodes| nodes.split(':').map(node).collect()).collect::<Result<_, _>>().map(Assignment::new)
}

/// List topics.
#[derive(Debug, Args)]
struct List {
    /// Include internal topics
    #[arg(long)]
    internal: bool,
}

/// Change a topic's settings or add partitions.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava topic alter rivers --config retention.ms=3600000 \\
    --delete-config max.message.bytes
  vltava topic alter rivers --partitions 24")]
struct Alter {
    /// The topic name
    topic: String,
    /// Override a topic setting; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    config: Vec<(String, String)>,
    /// Reset a setting to the broker's default; may be repeated
    #[arg(long, value_name = "KEY")]
    delete_config: Vec<String>,
    /// The new total number of partitions; this changes which partition a key maps to
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    #[command(flatten)]
    mode: DryRun,
}

/// Delete topics and their data.
///
/// Deleting or truncating an internal topic or the schema registry's, or changing its cleanup.policy, prints a warning,
/// and asks first on a terminal.
#[derive(Debug, Args)]
struct Delete {
    /// Topic names
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Skip topics that do not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl Create {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        for name in &self.topics {
            let topic = NewTopic {
                name: Text::from(name.as_str()),
                partitions: self.partitions,
                replication_factor: self.replication_factor,
                configs: texts(&self.config),
                assignment: self.replica_assignment.as_ref().map_or(vec![], |nodes| nodes.to_vec()),
            };
            let result = match self.mode.dry_run {
                true => session.client.try_create_topic(topic, true).await,
                false => session.client.create_topic(topic).await,
            };
            let exists = result.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS));
            let created = !(exists && self.if_not_exists);
            if created {
                result.map_err(session.context(format!("creating topic `{name}`")))?;
            }
            if created && self.mode.dry_run {
                session.report_named(self.mode, ["create", "created"], "topic", name.as_str())?;
                continue;
            }
            let known = session.topic(name).await?;
            let (partitions, replicas) = (known.partitions.len(), replication_factor(&known));
            session.print(
                || json!({ "topic": name, "created": created, "partitions": partitions, "replication_factor": replicas }),
                || {
                    let done = if created { "created topic" } else { "already exists: topic" };
                    format!("{done} {name}, {}, {}\n", count(partitions, "partition"), count(replicas, "replica"))
                },
            )?;
        }
        Ok(())
    }
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let overview = session.request("listing topics", session.client.overview()).await?;
        let topics = overview.topics.iter().filter(|topic| self.internal || !topic.is_internal);
        let mut table = Table::new("topic, >partitions, >replication_factor=REPLICAS, -id, -internal");
        for topic in topics {
            let (partitions, replicas) = (topic.partitions.len(), replication_factor(topic));
            let (name, id) = (topic.name.as_str(), topic.id.to_string());
            table.row(json!([name, partitions, replicas, id, topic.is_internal]));
        }
        session.show(&table, "no topics found; create one with `vltava topic create`")
    }
}

/// The offsets from the partition leaders that respond in time.
pub async fn known_offsets(
    session: &Session,
    topic: &Known,
    at: OffsetSpec,
) -> BTreeMap<TopicPartition, Option<Offset>> {
    let led = partitions_by_node([topic], |partition| partition.leader.as_slice());
    let requests =
        led.into_values().map(|partitions| session.with_short_timeout(session.client.list_offsets(partitions, at)));
    all(requests).await.into_iter().flatten().flatten().collect()
}

impl Alter {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        if self.config.is_empty() && self.delete_config.is_empty() && self.partitions.is_none() {
            return Err(CliError::usage("nothing to alter: specify --config, --delete-config or --partitions"));
        }
        let topic = session.topic(&self.topic).await?;
        let doing = || session.context(format!("altering topic `{}`", self.topic));
        let is_dry_run = self.mode.dry_run;
        // Alter the settings first: they are rejected atomically, whereas added partitions cannot be removed.
        if !self.config.is_empty() || !self.delete_config.is_empty() {
            let set = texts(&self.config).into_iter().map(|(name, value)| (name, ConfigChange::Set(value)));
            let delete = self.delete_config.iter().map(|name| (Text::from(name.as_str()), ConfigChange::Delete));
            let (resource, changes) = (ConfigResource::Topic(topic.name.clone()), set.chain(delete).collect());
            alter_settings(session, &resource, changes, is_dry_run).await?;
        }
        if let Some(total) = self.partitions {
            if topic.is_internal && usize::try_from(total).is_ok_and(|total| total > topic.partitions.len()) {
                session.warn(&format!(
                    "topic `{}` is internal: adding partitions changes the coordinators, which loses {}",
                    topic.name,
                    internal::state(&topic.name)
                ));
            }
            session.client.create_partitions(topic.name.clone(), total, is_dry_run).await.map_err(doing())?;
        }
        session.report_named(self.mode, ["alter", "altered"], "topic", self.topic.as_str())
    }
}

const PROTECTION: &str = "vltava.deletion.protection";

/// The setting that protects a topic. DeleteTopics has no dry run, so a caller who may not read it learns of it only from the deletion.
async fn protection(session: &Session, topic: &str) -> Option<&'static str> {
    let configs = session.client.configs(ConfigResource::Topic(topic.into())).await.ok()?;
    if configs.iter().any(|it| it.name == PROTECTION && it.value.as_deref() == Some("true")) {
        return Some(PROTECTION);
    }
    internal::is_protected(session, topic).await.then_some(internal::PROTECTION)
}

impl Delete {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let names = self.topics.iter().map(String::as_str).collect();
        internal::confirm_loss(session, names, "deleting it", self.mode.dry_run).await?;
        for name in &self.topics {
            internal::warn_of_dead_letters(session, name).await;
            let done = match self.mode.dry_run {
                true => session.client.topic(name.as_str()).await.map(drop),
                false => session.client.delete_topic(name.as_str()).await,
            };
            let is_missing =
                done.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
            if is_missing && !self.if_exists {
                // Fails with an error that suggests a similar name.
                session.topic(name).await?;
            }
            if !is_missing {
                done.map_err(session.context(format!("deleting topic `{name}`")))?;
            }
            if self.mode.dry_run
                && let Some(setting) = protection(session, name).await
            {
                return Err(CliError::failed(format!("topic `{name}` cannot be deleted while {setting} is true")));
            }
            if is_missing {
                let text = || format!("topic {name} does not exist\n");
                session.print(|| json!({ "topic": name, "deleted": false }), text)?;
            } else {
                session.report_named(self.mode, ["delete", "deleted"], "topic", name.as_str())?;
            }
        }
        Ok(())
    }
}

fn topic_partition(topic: &Known, partition: &Partition) -> TopicPartition {
    (topic.name.clone(), partition.index)
}

pub fn texts(pairs: &[(String, String)]) -> Vec<(Text, Text)> {
    pairs.iter().map(|(name, value)| (Text::from(name.as_str()), Text::from(value.as_str()))).collect()
}

pub fn replication_factor(topic: &Known) -> usize {
    topic.partitions.first().map_or(0, |partition| partition.replicas.len())
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_invalid_assignment_names_the_broker_id() {
        assert!(super::assignment("1:x").is_err_and(|error| error.starts_with("invalid broker id `x`")));
    }
}
