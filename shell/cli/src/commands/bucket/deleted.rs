//! `vltava bucket deleted`: the topics and records that the bucket keeps for the grace period.

use super::{Source, time};
use crate::error::CliError;
use crate::output::write_out;
use crate::table::Table;
use clap::Args;
use serde_json::json;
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

/// The topics with this name or id; at least one.
pub(super) fn find(plan: &Restore, wanted: &str) -> Result<Vec<StoredTopic>, CliError> {
    select(plan.stored_topics().map_err(CliError::failed)?, wanted)
}

pub(super) fn select(mut topics: Vec<StoredTopic>, wanted: &str) -> Result<Vec<StoredTopic>, CliError> {
    topics.retain(|topic| topic.name == wanted || topic.id.to_string() == wanted);
    match topics.is_empty() {
        false => Ok(topics),
        true => Err(CliError::failed(format!(
            "the bucket has no objects of topic `{wanted}`: none were uploaded, or vltava.remote.deletion.grace.ms has passed"
        ))),
    }
}
