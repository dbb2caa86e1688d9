//! The `vltava topic` subcommands that act on partition logs: `offsets`, `delete-records` and `producers`.

use clap::Args;
use serde_json::json;
use terminal::error::CliError;
use terminal::selectors::{PartitionSelector, moment, selected_partitions};
use terminal::session::{DryRun, Session};
use terminal::table::Table;
use vltava_client::{Offset, OffsetSpec, TopicPartition};

/// Show the latest or earliest offsets, or those at a timestamp.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava topic offsets rivers
  vltava topic offsets rivers:0,1 lakes --time earliest
  vltava topic offsets rivers --time 2026-11-26T10:00")]
pub struct Offsets {
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    /// earliest, latest, max-timestamp, earliest-local, latest-tiered, or a time: 2026-11-26T10:00 (UTC), epoch
    /// milliseconds, or -90m
    #[arg(long, value_name = "TIME", default_value = "latest", value_parser = offset_at, allow_hyphen_values = true)]
    time: OffsetSpec,
}

/// Delete the oldest records of partitions.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava topic delete-records rivers:0 --before 1000 --dry-run
  vltava topic delete-records rivers --all")]
pub struct DeleteRecords {
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    /// Delete all records below this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..), required_unless_present = "all")]
    before: Option<i64>,
    /// Delete all records below the high watermark
    #[arg(long, conflicts_with = "before")]
    all: bool,
    #[command(flatten)]
    mode: DryRun,
}

/// List the active idempotent and transactional producers.
#[derive(Debug, Args)]
pub struct Producers {
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
}

/// Parses a named offset or a time.
pub fn offset_at(text: &str) -> Result<OffsetSpec, String> {
    Ok(match text {
        "earliest" | "-2" => OffsetSpec::Earliest,
        "latest" | "-1" => OffsetSpec::Latest,
        "max-timestamp" | "-3" => OffsetSpec::MaxTimestamp,
        "earliest-local" | "-4" => OffsetSpec::EarliestLocal,
        "latest-tiered" | "-5" => OffsetSpec::LatestTiered,
        other => OffsetSpec::Time(moment(other)?),
    })
}

impl Offsets {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let partitions = selected_partitions(session, &self.scopes).await?;
        let found = session.request("listing offsets", session.client.list_offsets(partitions, self.time)).await?;
        let mut table = Table::new("topic, >partition, >offset");
        for ((topic, partition), offset) in &found {
            table.row(json!([topic.as_str(), partition.0, offset.map(|offset| offset.0)]));
        }
        session.show(&table, "no partitions found")
    }
}

impl DeleteRecords {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let partitions = selected_partitions(session, &self.scopes).await?;
        let doing = || session.context("deleting records");
        let starts = session.client.list_offsets(partitions.clone(), OffsetSpec::Earliest).await.map_err(doing())?;
        let mut after = session.client.list_offsets(partitions, OffsetSpec::Latest).await.map_err(doing())?;
        if let Some(before) = self.before.map(Offset) {
            let short = after.iter().find_map(|(partition, end)| Some((partition, end.filter(|end| *end < before)?)));
            if let Some((partition, end)) = short {
                let name = terminal::output::name(partition);
                return Err(CliError::failed(format!(
                    "--before {before} is out of range: the end offset of {name} is {end}"
                )));
            }
            let left = |(partition, start): (&TopicPartition, &Option<Offset>)| {
                (partition.clone(), start.map(|start| start.max(before)))
            };
            after = starts.iter().map(left).collect();
        }
        let topics = self.scopes.iter().map(|scope| scope.topic.as_str()).collect();
        super::internal::confirm_loss(session, topics, "truncating it", self.mode.dry_run).await?;
        if !self.mode.dry_run {
            // Explicit offsets make the request safe to repeat.
            let before =
                after.iter().map(|(partition, end)| (partition.clone(), self.before.map(Offset).or(*end))).collect();
            let results = session.client.delete_records(before).await.map_err(doing())?;
            let done = terminal::error::all_done("failed to delete records", results)?;
            after = done.into_iter().map(|(partition, start)| (partition, Some(start))).collect();
        }
        let title = if self.mode.dry_run { "WOULD DELETE" } else { "DELETED" };
        let mut table = Table::new(&format!("topic, >partition, >start_offset=START, >offsets={title}, -deleted"));
        for (partition, start) in &starts {
            let start = start.unwrap_or(Offset(0));
            let now = after.get(partition).copied().flatten().unwrap_or(start);
            table.row(json!([partition.0.as_str(), partition.1.0, now.0, now.minus(start), !self.mode.dry_run]));
        }
        session.show(&table, "no partitions found")
    }
}

impl Producers {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let partitions = selected_partitions(session, &self.scopes).await?;
        let results = session.request("describing producers", session.client.producers(partitions)).await?;
        let results = terminal::error::all_done("failed to describe producers", results)?;
        let mut table = Table::new(
            "topic, >partition, >producer_id=PRODUCER, >epoch, >last_sequence=SEQUENCE, \
             -last_timestamp, +LAST WRITE, >transaction_start=TRANSACTION",
        );
        for ((topic, partition), producer) in
            results.iter().flat_map(|(topic_partition, all)| all.iter().map(move |one| (topic_partition, one)))
        {
            let (since, at) = (producer.transaction_start.map(|offset| offset.0), producer.last_timestamp.0);
            let (topic, id, epoch) = (topic.as_str(), producer.id, producer.epoch);
            let moment = jiff::Timestamp::from_millisecond(at).map_or(at.to_string(), |at| at.to_string());
            table.row(json!([topic, partition.0, id, epoch, producer.last_sequence, at, moment, since]));
        }
        session.show(&table, "no active producers found")
    }
}
