//! `vltava bucket deleted` and `purge`: the topics and records that the bucket keeps for the grace period.

use super::{Source, time};
use crate::error::CliError;
use crate::output::write_out;
use crate::session::DryRun;
use crate::table::{Table, printable};
use clap::Args;
use serde_json::{Value, json};
use server::restore::{Depth, Restore, StoredPartition, StoredTopic, TopicState};

/// List the deleted topics and records that the bucket still has.
#[derive(Debug, Args)]
pub struct Deleted {
    #[command(flatten)]
    source: Source,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Erase a deleted topic, or a topic's removed records, from the bucket now.
#[derive(Debug, Args)]
pub struct Purge {
    /// The name or id of the topic; a name covers its deleted predecessors too
    #[arg(value_name = "TOPIC", allow_hyphen_values = true)]
    topic: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    mode: DryRun,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Deleted {
    pub fn run(&self) -> Result<(), CliError> {
        let plan = self.source.open(&[], Depth::Listing)?;
        let mut table =
            Table::new("topic, id, state, deleted_at=DELETED, >partitions, >offsets, >removed_offsets=REMOVED");
        for topic in plan.stored_topics().map_err(CliError::failed)? {
            let partitions = plan.stored_partitions(&topic).map_err(CliError::failed)?;
            let (state, at) = match topic.state {
                TopicState::Live if !partitions.iter().any(StoredPartition::has_removed) => continue,
                TopicState::Live => ("live", None),
                TopicState::Deleted { at } => ("deleted", Some(time(at))),
                TopicState::Unknown => ("unknown", None),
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
        write_out(match (self.json, table.is_empty()) {
            (true, _) => format!("{}\n", table.json()),
            (false, true) => "the bucket has no deleted topics or records\n".to_owned(),
            (false, false) => table.to_string(),
        })
    }
}

impl Purge {
    pub fn run(&self) -> Result<(), CliError> {
        let plan = self.source.open(&[], Depth::Listing)?;
        let (verb, mut entries, mut text) =
            (if self.mode.dry_run { "would purge" } else { "purged" }, Vec::new(), String::new());
        // A refused command must not have erased anything.
        let mut purges = Vec::new();
        for topic in find(&plan, &self.topic)? {
            if topic.id.to_string() != self.topic && plan.is_unknown_copy(&topic).map_err(CliError::failed)? {
                return Err(CliError::failed(format!(
                    "nothing was erased: {} is an undeleted copy of that name that the last metadata backup lacks. If you have \
                     just undeleted it, repeat the purge in 30 s; if no topic has that id, purge it by the id first",
                    topic.id
                )));
            }
            purges.extend(plan.plan_purge(&topic).map_err(CliError::failed)?.map(|purge| (topic, purge)));
        }
        for (topic, purge) in purges {
            if !self.mode.dry_run {
                plan.apply_purge(&purge).map_err(CliError::failed)?;
            }
            let (name, id, is_live) = (printable(&topic.name), topic.id.to_string(), topic.state == TopicState::Live);
            let partitions =
                if is_live { plan.stored_partitions(&topic).map_err(CliError::failed)? } else { Vec::new() };
            let remaining: i64 = partitions.iter().map(|it| it.offsets.end.minus(it.first_offset)).sum();
            text += &match is_live {
                false => format!("{verb} topic {name} ({id})\n"),
                true => format!(
                    "{verb} only the removed segments of topic {name} ({id}), which exists in the metadata backup of \
                     {}. The bucket still has {remaining} of its offsets. If you have just deleted them, repeat the \
                     purge in 30 s\n",
                    time(plan.backed_up_at)
                ),
            };
            entries.push(json!({
                "topic": topic.name.as_str(),
                "id": id,
                "live": is_live,
                "remaining_offsets": remaining,
                "dry_run": self.mode.dry_run,
            }));
        }
        if entries.is_empty() {
            return Err(CliError::failed(format!(
                "nothing was erased: in the bucket, topic `{}` exists and has no removed segments. A deletion takes up to 30 s to arrive",
                self.topic
            )));
        }
        write_out(if self.json { format!("{}\n", Value::from(entries)) } else { text })
    }
}

/// The topics with this name or id; at least one.
pub(super) fn find(plan: &Restore, wanted: &str) -> Result<Vec<StoredTopic>, CliError> {
    let mut topics = plan.stored_topics().map_err(CliError::failed)?;
    topics.retain(|topic| topic.name == wanted || topic.id.to_string() == wanted);
    match topics.is_empty() {
        false => Ok(topics),
        true => Err(CliError::failed(format!(
            "the bucket has no objects of topic `{wanted}`: none were uploaded, or vltava.remote.deletion.grace.ms has passed"
        ))),
    }
}
