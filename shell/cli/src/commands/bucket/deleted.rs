//! `vltava bucket deleted`: the topics and records that the bucket keeps for the grace period.

use super::source::overview;
use super::{Source, time};
use clap::Args;
use serde_json::json;
use server::restore::{Depth, Restore, StoredPartition, StoredTopic, TopicState};
use std::collections::BTreeMap;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::{listed, print};
use terminal::session::{Connection, Session};
use terminal::table::{Table, printable};
use vltava_client::{ErrorCode, TopicId};

/// List the deleted topics and records that the bucket still has.
///
/// REMOVED counts the offsets that retention or `delete-records` has removed. A topic that still exists is listed as
/// live if it has such offsets. The state unknown means that a restore has left the topic out, or that an undelete has
/// not finished.
#[derive(Debug, Args)]
#[command(after_help = "A deletion takes up to 30 s to reach the bucket. With --bootstrap or --command-config, \
topics that the cluster has just deleted are listed too, as pending.")]
pub struct Deleted {
    #[command(flatten)]
    source: Source,
    /// Also check this cluster for deletions that the bucket lacks
    #[arg(long, short, value_name = "HOST:PORT", alias = "bootstrap-server")]
    bootstrap: Option<String>,
    /// The same, with this file of Kafka client properties
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The same, with the cluster of this profile
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Whether the cluster has a topic, as far as it has told.
type Existence = BTreeMap<TopicId, bool>;

impl Deleted {
    pub fn run(&self) -> Result<(), CliError> {
        let plan = self.source.open(&[], Depth::Listing)?;
        let topics = plan.stored_topics().map_err(CliError::failed)?;
        let mut existence = Existence::new();
        if let Some(connection) = self.connection() {
            existence = connection.query(async |session| look_up(session, &plan, &topics).await)?;
        }
        // Outside the session, because requests to the bucket block on a runtime of their own.
        self.print(&plan, &topics, &existence)
    }

    /// The variable alone does not make the command connect: it must work while the cluster is down.
    fn connection(&self) -> Option<Connection> {
        (self.bootstrap.is_some() || self.command_config.is_some() || self.profile.is_some()).then(|| Connection {
            bootstrap_flag: self.bootstrap.clone(),
            command_config: self.command_config.clone(),
            profile: self.profile.clone(),
            ..Connection::default()
        })
    }

    fn print(&self, plan: &Restore, topics: &[StoredTopic], existence: &Existence) -> Result<(), CliError> {
        let mut table =
            Table::new("topic, id, state, deleted_at=DELETED, >partitions, >offsets, >removed_offsets=REMOVED");
        let mut unconfirmed = Vec::new();
        for topic in topics {
            let partitions = plan.stored_partitions(topic).map_err(CliError::failed)?;
            let exists = existence.get(&topic.id).copied();
            let is_new =
                topic.state == TopicState::Unknown && plan.is_newer_than_backup(topic).map_err(CliError::failed)?;
            if is_new && exists.is_none() {
                unconfirmed.push(topic.name.to_string());
            }
            let (state, at) = match topic.state {
                TopicState::Deleted { at } => ("deleted", Some(time(at))),
                TopicState::Unknown if !is_new && exists != Some(true) => ("unknown", None),
                TopicState::Live | TopicState::Unknown if exists == Some(false) => ("pending", None),
                TopicState::Live | TopicState::Unknown if !partitions.iter().any(StoredPartition::has_removed) => {
                    continue;
                }
                TopicState::Live | TopicState::Unknown => ("live", None),
            };
            let offsets: i64 = partitions.iter().map(|it| it.offsets.end.minus(it.offsets.start)).sum();
            let lost: i64 =
                partitions.iter().flat_map(StoredPartition::never_uploaded).map(|gap| gap.end.minus(gap.start)).sum();
            let removed = partitions.iter().map(|it| it.offsets.start.minus(it.first_offset)).sum::<i64>() - lost;
            table.row(json!([
                topic.name.as_str(),
                topic.id.to_string(),
                state,
                at,
                partitions.len(),
                offsets,
                removed
            ]));
        }
        print(self.json, || table.json(), || table.text_or("the bucket has no deleted topics or records\n"))?;
        if let Some(names) = listed(unconfirmed) {
            eprintln!(
                "note: these topics are newer than the last metadata backup, and count as live: {}. Add --bootstrap to check \
                 that the cluster still has them",
                printable(&names)
            );
        }
        if !self.json {
            let at = time(plan.backed_up_at);
            eprintln!("note: a deletion takes up to 30 s to reach the bucket, whose last metadata backup is of {at}");
        }
        Ok(())
    }
}

/// Checks which of the topics without a recorded deletion the cluster has.
async fn look_up(session: &Session, plan: &Restore, topics: &[StoredTopic]) -> Result<Existence, CliError> {
    let mut existence = Existence::from_iter(overview(session, plan).await?.topics.iter().map(|it| (it.id, true)));
    for topic in topics {
        if existence.contains_key(&topic.id)
            || topic.name.is_empty()
            || matches!(topic.state, TopicState::Deleted { .. })
        {
            continue;
        }
        // The list also lacks the topics that this user may not describe.
        let exists = match session.client.topic(topic.name.as_str()).await {
            Ok(current) => current.id == topic.id,
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => false,
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => continue,
            Err(error) => return Err(session.context(format!("describing topic `{}`", topic.name))(error)),
        };
        existence.insert(topic.id, exists);
    }
    Ok(existence)
}

/// The topics with this name or id; at least one.
pub(super) fn select(mut topics: Vec<StoredTopic>, wanted: &str) -> Result<Vec<StoredTopic>, CliError> {
    topics.retain(|topic| topic.name == wanted || topic.id.to_string() == wanted);
    match topics.is_empty() {
        false => Ok(topics),
        true => Err(CliError::failed(format!(
            "the bucket has no objects of topic `{wanted}`: none were uploaded, or vltava.remote.deletion.grace.ms has passed"
        ))),
    }
}
