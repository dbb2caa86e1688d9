//! `--reset-offsets` of the group tools, with the CSV files that it exports and imports.

use super::{Family, scopes, streams};
use crate::commands::group::reset::{Scenario, check_group, execute, plan, selected};
use crate::offsets_csv::{self, Offsets, quoted};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::kafka::output::{columns, row};
use terminal::notice;
use terminal::output::write_out;
use terminal::selectors::{moment, span};
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::GroupType;

pub const SCENARIOS: &str = "to-earliest to-latest to-current to-offset to-datetime by-duration shift-by from-file";

pub(super) async fn run(
    given: &Arguments,
    session: &Session,
    family: &Family,
    groups: &BTreeSet<String>,
) -> Result<(), CliError> {
    let invalid = |option: &str, why: String| given.usage(format!("--{option}: {why}"));
    let scenario = Scenario {
        to_earliest: given.has("to-earliest"),
        // With --to-current, a partition without a committed offset uses its end offset.
        to_latest: given.has("to-latest") || given.has("to-current"),
        to_offset: given.number("to-offset")?,
        to_datetime: given.one("to-datetime").map(moment).transpose().map_err(|why| invalid("to-datetime", why))?,
        by_duration: given.one("by-duration").map(span).transpose().map_err(|why| invalid("by-duration", why))?,
        shift_by: given.number("shift-by")?,
        ..Scenario::default()
    };
    let only_group = given.one("group").filter(|_| groups.len() == 1);
    let file = given
        .one("from-file")
        .map(|path| offsets_csv::read(path.as_ref(), |text| offsets_csv::parse(text, only_group)))
        .transpose();
    let mut file = file.map_err(|why| invalid("from-file", why))?.unwrap_or_default();
    if !given.has("execute") && !given.has("dry-run") {
        notice!("warning: this is a dry run; add --execute to reset the offsets");
    }
    let (mut rows, mut problems) = (Vec::new(), Vec::new());
    for group in groups {
        let scenario = Scenario { to: file.remove(&printable(group)).unwrap_or_default(), ..scenario.clone() };
        match reset(given, session, family, group, &scenario).await {
            Ok(offsets) => {
                rows.extend(offsets.iter().map(|((topic, index), offset)| row([group, topic, index, offset])))
            }
            Err(problem) => problems.push(problem),
        }
    }
    if given.has("export") {
        let group = |name: &str| if only_group.is_some() { String::new() } else { quoted(name) + "," };
        write_out(rows.iter().map(|cells| group(&cells[0]) + &cells[1..].join(",") + "\n").collect::<String>() + "\n")?;
    } else if problems.len() < groups.len() {
        let width = Some(if family.types == [GroupType::Streams] { 30 } else { 15 });
        let layout = [("GROUP", width), ("TOPIC", width), ("PARTITION", Some(10)), ("NEW-OFFSET", Some(0))];
        write_out(format!("\n{}", columns(&layout, rows)))?;
    }
    combined(problems)
}

/// One error with the messages of all.
pub fn combined(errors: Vec<CliError>) -> Result<(), CliError> {
    let join = |one: CliError, next: CliError| CliError::failed(format!("{}\n{}", one.message, next.message));
    errors.into_iter().reduce(join).map_or(Ok(()), Err)
}

async fn reset(
    given: &Arguments,
    session: &Session,
    family: &Family,
    id: &str,
    scenario: &Scenario,
) -> Result<Offsets, CliError> {
    if given.has("from-file") && scenario.to.is_empty() {
        return Err(CliError::failed(format!("No reset plan for group {} found", printable(id))));
    }
    let is_share = family.types == [GroupType::Share];
    let group = check_group(session, id, Some(is_share), &mut Vec::new()).await?;
    let (partitions, topics) = match family.types == [GroupType::Streams] {
        true => (
            Some(streams::reset_scope(given, session, id).await?),
            streams::topics_to_delete(given, session, id).await?,
        ),
        false => (selected(session, &scopes(given)?).await?, Vec::new()),
    };
    let mut plan = plan(session, group, partitions, scenario).await?;
    if given.has("to-current") {
        plan.values_mut().for_each(|change| change.to = change.from.unwrap_or(change.to));
    }
    if given.has("execute") {
        execute(session, group, &plan).await?;
        streams::delete_topics(session, topics).await?;
    }
    Ok(plan.into_iter().map(|(partition, change)| (partition, change.to)).collect())
}
