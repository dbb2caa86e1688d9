//! `kafka-consumer-groups`: lists, describes and deletes groups and their offsets.

use super::reset::{self, SCENARIOS};
use super::{
    CONSUMER, StateTable, choices, connect, delete_group, delete_offsets, only_group, or_dash, scopes, type_title,
};
use crate::commands::group::progress::{Progress, assignment_text};
use std::collections::{BTreeMap, BTreeSet};
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::output::{columns, row, say};
use terminal::notice;
use terminal::output::write_out;
use terminal::selectors::selected_partitions;
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::GroupDescription;

const STATE: StateTable =
    StateTable { gap: "  ", assignor: Some(20), state: 20, epoch: 15, target: ("TARGET-ASSIGNMENT-EPOCH", 25) };

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    about: "Manage consumer groups and their offsets",
    syntax: Syntax::Jopt,
    actions: "list describe delete reset-offsets delete-offsets validate-regex=",
    options: "group+ all-groups state? type? members offsets verbose topic+ all-topics to-earliest to-latest to-current \
        to-offset= to-datetime= by-duration= shift-by= from-file= execute dry-run export timeout=",
    rules: &[
        Needs("describe delete reset-offsets", "group all-groups"),
        Excludes("group", "all-groups list"),
        Needs("members offsets verbose", "describe"),
        Needs("state", "describe list"),
        Needs("type", "list"),
        AtMostOne("members offsets state"),
        Needs("topic", "reset-offsets delete-offsets"),
        Needs("delete-offsets", "group"),
        Needs("delete-offsets", "topic"),
        Excludes("dry-run", "execute delete delete-offsets"),
        Needs("reset-offsets", SCENARIOS),
        AtMostOne(SCENARIOS),
        Needs("reset-offsets", "topic all-topics from-file"),
        AtMostOne("topic all-topics"),
    ],
    run,
};

fn run(given: &Arguments) -> Result<(), CliError> {
    if let Some(pattern) = given.one("validate-regex") {
        let verdict =
            regex_lite::Regex::new(pattern).map_or_else(|why| format!("invalid: {why}"), |_| "valid".to_owned());
        return say(format!("The regular expression `{pattern}` is {verdict}."));
    }
    connect(given, async |session| {
        if given.has("list") {
            return list(given, session).await;
        }
        let names = CONSUMER.selected(given, session).await?;
        match given.action() {
            "describe" => describe(given, session, &names).await,
            "reset-offsets" => reset::run(given, session, &CONSUMER, &names).await,
            "delete" => {
                let mut results = Vec::new();
                for name in &names {
                    results.push((name, delete_group(session, name).await));
                }
                CONSUMER.report_deletions(&results)
            }
            _ => {
                delete_offsets(session, only_group(given)?, selected_partitions(session, &scopes(given)?).await?).await
            }
        }
    })
}

async fn list(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let (states, types) = (choices(given, "state", CONSUMER.states)?, choices(given, "type", "Classic, Consumer")?);
    let listed = CONSUMER.groups(session, &states, &types).await?;
    if !given.has("state") && !given.has("type") {
        return listed.iter().try_for_each(|group| say(&group.id));
    }
    let width = listed.iter().map(|group| group.id.chars().count()).fold(15, usize::max) + 10;
    let layout = [
        ("GROUP", Some(width)),
        ("TYPE", given.has("type").then_some(20)),
        ("STATE", given.has("state").then_some(20)),
    ];
    write_out(columns(&layout, listed.iter().map(|group| row([&group.id, &type_title(group), &group.state])).collect()))
}

async fn describe(given: &Arguments, session: &Session, names: &BTreeSet<String>) -> Result<(), CliError> {
    for name in names {
        let (group, is_verbose) = (CONSUMER.describe(session, name).await?, given.has("verbose"));
        match group.state.as_str() {
            "Stable" => {}
            "Empty" => notice!("\nConsumer group '{}' has no active members.", printable(name)),
            _ => notice!("\nWarning: Consumer group '{}' is rebalancing.", printable(name)),
        }
        write_out(match given.among("state members").next() {
            Some("state") => format!("\n{}", STATE.text(session, &group, is_verbose).await?),
            Some(_) => members(&group, is_verbose),
            None => offsets(session, group, is_verbose).await?,
        })?;
    }
    Ok(())
}

async fn offsets(session: &Session, group: GroupDescription, is_verbose: bool) -> Result<String, CliError> {
    let mut epochs = BTreeMap::new();
    if is_verbose {
        epochs = session.request("fetching offsets", session.client.committed_epochs(group.id.as_str().into())).await?;
    }
    let progress = Progress::of(session, group).await?;
    let mut partitions: Vec<_> =
        progress.rows().map(|(partition, numbers, owners)| (partition, numbers, owners.first().copied())).collect();
    // By member, the busiest first, and unassigned partitions last.
    partitions
        .sort_by_key(|(_, _, member)| std::cmp::Reverse(member.map(|member| (member.assignment.len(), &member.id))));
    let mut rows = Vec::new();
    for (partition @ (topic, index), [committed, end, _], member) in partitions {
        let lag = end.zip(committed).map(|(end, committed)| end.saturating_sub(committed));
        let numbers = [epochs.get(partition).map(|epoch| i64::from(epoch.0)), committed, end, lag];
        let [epoch, committed, end, lag] = numbers.map(or_dash);
        let [id, host, client] = member.map_or(["-"; 3], |member| [&member.id, &member.host, &member.client_id]);
        rows.push(row([&progress.group.id, topic, index, &epoch, &committed, &end, &lag, &id, &host, &client]));
    }
    let layout = [
        ("GROUP", Some(15)),
        ("TOPIC", Some(15)),
        ("PARTITION", Some(10)),
        ("LEADER-EPOCH", is_verbose.then_some(15)),
        ("CURRENT-OFFSET", Some(15)),
        ("LOG-END-OFFSET", Some(15)),
        ("LAG", Some(15)),
        ("CONSUMER-ID", Some(15)),
        ("HOST", Some(15)),
        ("CLIENT-ID", Some(0)),
    ];
    Ok(if rows.is_empty() { String::new() } else { format!("\n{}", columns(&layout, rows)) })
}

fn members(group: &GroupDescription, is_verbose: bool) -> String {
    let mut rows = Vec::new();
    for member in &group.members {
        let (instance, count) = (member.instance_id.as_deref().unwrap_or(""), member.assignment.len());
        let identity = row([&group.id, &member.id, &instance, &member.host, &member.client_id, &count]);
        let current = [or_dash(member.epoch), or_dash(Some(assignment_text(&member.assignment)))];
        let target =
            [or_dash(group.assignment_epoch), or_dash(member.target_assignment.as_deref().map(assignment_text))];
        let upgraded = or_dash(member.is_classic.map(|is_classic| !is_classic));
        rows.push(identity.into_iter().chain(current).chain(target).chain([upgraded]).collect());
    }
    let has = |is_classic| group.members.iter().any(|member| member.is_classic == Some(is_classic));
    let layout = [
        ("GROUP", Some(15)),
        ("CONSUMER-ID", Some(15)),
        ("GROUP-INSTANCE-ID", group.members.iter().any(|member| member.instance_id.is_some()).then_some(17)),
        ("HOST", Some(15)),
        ("CLIENT-ID", Some(15)),
        ("#PARTITIONS", Some(15)),
        ("CURRENT-EPOCH", is_verbose.then_some(15)),
        ("CURRENT-ASSIGNMENT", is_verbose.then_some(20)),
        ("TARGET-EPOCH", is_verbose.then_some(15)),
        ("TARGET-ASSIGNMENT", is_verbose.then_some(20)),
        ("UPGRADED", (is_verbose && has(true) && has(false)).then_some(0)),
    ];
    format!("\n{}", columns(&layout, rows))
}
