//! `vltava group reset-offsets`: plans new offsets for an empty group, and commits them with `--execute`.

use super::occupied;
use super::offsets::GroupOffsets;
use crate::offsets_csv;
use clap::Args;
use operations::offset_reset::{self, Target};
pub use operations::offset_reset::{Plan, execute};
use operations::session::AdminSession;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use terminal::error::{CliError, nearest};
use terminal::output::listed;
use terminal::selectors::{PartitionSelector, moment, selected_partitions, span};
use terminal::session::Session;
use terminal::table::{Table, count};
use vltava_client::{ErrorCode, GroupType, Offset, PartitionIndex, Text, Timestamp, TopicPartition};

/// Reset the offsets of a group without active members.
///
/// Without --execute, this is a dry run. An offset that is out of range is replaced by the earliest or latest one.
/// For a share group, this sets the start offsets, and discards the delivery counts and acknowledgements.
#[derive(Debug, Args)]
#[command(after_help = "--from-file reads lines of `topic,partition,offset`, as written by --backup and by \
kafka-consumer-groups --export.

Examples:
  vltava group reset-offsets readers rivers --to-earliest
  vltava group reset-offsets readers rivers:0,2 --shift-by -100 --execute
  vltava group reset-offsets readers --to rivers:0=1200 --to rivers:1=1187 \\
    --execute
  vltava group reset-offsets readers --all-topics \\
    --to-datetime 2026-11-26T10:00 --backup before.csv --execute
  vltava group reset-offsets readers --from-file before.csv --execute
  vltava group reset-offsets workers rivers --type share --to-earliest")]
#[command(override_usage = "vltava group reset-offsets [OPTIONS] <SCENARIO> <GROUP>\n       [TOPIC[:PARTITIONS]]...")]
pub struct Reset {
    /// The group id
    group: String,
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(value_name = "TOPIC[:PARTITIONS]", required_unless_present_any = ["all_topics", "from_file", "to"])]
    scopes: Vec<PartitionSelector>,
    /// All partitions for which the group has offsets
    #[arg(long, conflicts_with = "scopes")]
    all_topics: bool,
    #[command(flatten)]
    scenario: Scenario,
    /// The type of group to create if it does not exist [default: consumer]
    #[arg(long, value_name = "TYPE", value_parser = ["consumer", "share"])]
    r#type: Option<String>,
    /// Commit the new offsets
    #[arg(long)]
    execute: bool,
    /// Only show the plan (the default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Save the current offsets to this CSV file first
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
}

/// How the new offsets are chosen.
#[derive(Clone, Debug, Default, Args)]
#[group(required = true, multiple = false)]
pub struct Scenario {
    /// Reset to the earliest offset
    #[arg(long, help_heading = HEADING)]
    pub to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long, help_heading = HEADING)]
    pub to_latest: bool,
    /// Commit the current offsets again, correcting any that are out of range
    #[arg(long, help_heading = HEADING)]
    pub to_current: bool,
    /// Reset to this offset
    #[arg(long, help_heading = HEADING, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub to_offset: Option<i64>,
    /// Reset to a time: 2026-11-26T10:00:00.000 (UTC unless it has an offset), epoch milliseconds, or -90m
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = moment, allow_hyphen_values = true)]
    pub to_datetime: Option<Timestamp>,
    /// Reset to this long ago, such as 90m, 7d or PT90M
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = span)]
    pub by_duration: Option<i64>,
    /// Shift the current offsets by N, which may be negative
    #[arg(long, help_heading = HEADING, value_name = "N", allow_negative_numbers = true)]
    pub shift_by: Option<i64>,
    /// Reset one partition to an offset; may be repeated
    #[arg(long, help_heading = HEADING, value_name = "TOPIC:PARTITION=OFFSET", value_parser = place, conflicts_with_all = ["scopes", "all_topics"])]
    pub to: Vec<(TopicPartition, Offset)>,
    /// Reset to the offsets in this CSV file
    #[arg(long, help_heading = HEADING, value_name = "FILE", conflicts_with_all = ["scopes", "all_topics"])]
    pub from_file: Option<PathBuf>,
}

const HEADING: &str = "Scenario (exactly one)";

/// Parses `rivers:0=1200`.
fn place(text: &str) -> Result<(TopicPartition, Offset), String> {
    let read = || {
        let (topic_partition, offset) = text.rsplit_once('=')?;
        let (topic, partition) = topic_partition.rsplit_once(':')?;
        let (partition, offset): (i32, i64) = (partition.parse().ok()?, offset.parse().ok()?);
        let is_valid = !topic.is_empty() && partition >= 0 && offset >= 0;
        is_valid.then(|| ((Text::from(topic), PartitionIndex(partition)), Offset(offset)))
    };
    read().ok_or_else(|| "expected TOPIC:PARTITION=OFFSET, such as rivers:0=1200".to_owned())
}

impl Reset {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut notes = Vec::new();
        let is_share = self.r#type.as_ref().map(|name| name == "share");
        let group = check_group(session, &self.group, is_share, &mut notes).await?;
        let plan = plan(session, group, selected(session, &self.scopes).await?, &self.scenario).await?;
        if let Some(file) = &self.backup {
            let lines = plan
                .iter()
                .filter_map(|(partition, change)| Some(format!("{},{},{}\n", partition.0, partition.1, change.from?)));
            std::fs::write(file, lines.collect::<String>())
                .map_err(|error| CliError::failed(format!("--backup {}: {error}", file.display())))?;
        }
        if self.execute {
            execute(session, group, &plan).await?;
        }
        self.print(session, &plan, &notes)
    }

    fn print(&self, session: &Session, plan: &Plan, notes: &[String]) -> Result<(), CliError> {
        let mut table = Table::new("topic, >partition, >from, >to, >lag, -clamped, +NOTE");
        for ((topic, partition), change) in plan {
            let note = match (change.is_clamped, change.from) {
                (true, _) => "clamped to the valid range",
                (false, Some(from)) if from == change.to => "unchanged",
                (false, _) => "",
            };
            let (from, lag) = (change.from.map(|offset| offset.0), change.end.minus(change.to));
            table.row(json!([topic.as_str(), partition.0, from, change.to.0, lag, change.is_clamped, note]));
        }
        let text = || {
            let notes: String = notes.iter().map(|note| format!("note: {note}\n")).collect();
            let (offsets, group) = (count(plan.len(), "offset"), &self.group);
            let end = match (plan.is_empty(), self.execute) {
                (true, _) => format!("no offsets to reset for group {group}: specify topics"),
                (false, true) => format!("set {offsets} of group {group}"),
                (false, false) => format!("dry run: add --execute to set {offsets}"),
            };
            format!("{notes}{}{end}\n", table.text_or(""))
        };
        let json = || json!({ "group": self.group, "done": self.execute, "notes": notes, "partitions": table.json() });
        session.print(json, text)
    }
}

/// Checks that the group has no members and, if `is_share` is given, that its type matches.
pub async fn check_group<'a>(
    session: &Session,
    id: &'a str,
    is_share: Option<bool>,
    notes: &mut Vec<String>,
) -> Result<GroupOffsets<'a>, CliError> {
    match session.client.describe_group(id).await {
        Ok(known) if is_share.is_some_and(|is_share| is_share != (known.group_type == GroupType::Share)) => {
            Err(super::wrong_type(id, known.group_type.name()))
        }
        Ok(known) if !known.members.is_empty() => Err(occupied(&known)),
        Ok(known) => Ok(GroupOffsets::new(id, known.group_type)),
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
            let known = session.request("listing groups", session.client.groups()).await?;
            let suggestion = nearest(id, known.iter().map(|known| known.id.as_str()));
            let suggestion = suggestion.map_or(String::new(), |suggestion| format!("; did you mean `{suggestion}`?"));
            notes.push(format!("group `{id}` does not exist; setting offsets creates it{suggestion}"));
            Ok(GroupOffsets { id, is_share: is_share.unwrap_or(false) })
        }
        Err(error) => Err(session.context(format!("describing group `{id}`"))(error)),
    }
}

/// The partitions that were named, if any were.
pub async fn selected(
    session: &Session,
    scopes: &[PartitionSelector],
) -> Result<Option<Vec<TopicPartition>>, CliError> {
    if scopes.is_empty() { Ok(None) } else { selected_partitions(session, scopes).await.map(Some) }
}

/// Plans the reset of the selected partitions, or else of all in which the group has a position.
pub async fn plan(
    session: &Session,
    group: GroupOffsets<'_>,
    selected: Option<Vec<TopicPartition>>,
    scenario: &Scenario,
) -> Result<Plan, CliError> {
    let target = match scenario {
        Scenario { from_file: Some(file), .. } => Target::Offsets(read_file(session, file, group.id)?),
        Scenario { to, .. } if !to.is_empty() => Target::Offsets(to.iter().cloned().collect()),
        Scenario { to_earliest: true, .. } => Target::Earliest,
        Scenario { to_latest: true, .. } => Target::Latest,
        Scenario { to_offset: Some(offset), .. } => Target::Offset(Offset(*offset)),
        Scenario { to_datetime: Some(time), .. } => Target::Time(*time),
        Scenario { by_duration: Some(ms), .. } => {
            Target::Time(Timestamp(session.client.wall().0.saturating_sub(*ms).max(0)))
        }
        Scenario { shift_by: Some(by), .. } => Target::Shift(*by),
        Scenario { .. } => Target::Current,
    };
    offset_reset::plan(session, group, selected, &target).await
}

/// Skips the lines of other groups.
fn read_file(session: &Session, file: &Path, group: &str) -> Result<BTreeMap<TopicPartition, Offset>, CliError> {
    let parse = |text: &str| Ok((offsets_csv::parse_group(text, group)?, offsets_csv::skipped_groups(text, group)));
    let (offsets, skipped) =
        offsets_csv::read(file, parse).map_err(|why| CliError::usage(format!("--from-file {why}")))?;
    if let Some(skipped) = listed(skipped) {
        session.warn(&format!("skipping the lines with four fields that name other groups: {skipped}"));
    }
    Ok(offsets.into_iter().collect())
}
