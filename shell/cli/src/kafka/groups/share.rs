//! `kafka-share-groups`: lists, describes and deletes share groups and their start offsets.

use super::{SHARE, StateTable, connect, delete_group, only_group, or_dash, reset, status};
use crate::commands::group::progress::assignment_text;
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::output::{columns, row};
use terminal::notice;
use terminal::output::{name, write_out};
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{GroupDescription, Text};

const SCENARIOS: &str = "to-earliest to-latest to-datetime";

const STATE: StateTable =
    StateTable { gap: "  ", assignor: None, state: 15, epoch: 12, target: ("ASSIGNMENT-EPOCH", 17) };

pub const TOOL: Tool = Tool {
    name: "kafka-share-groups",
    about: "Manage share groups and their start offsets",
    syntax: Syntax::Jopt,
    actions: "list describe delete reset-offsets delete-offsets",
    options: "group+ all-groups state? members offsets verbose topic+ all-topics to-earliest to-latest to-datetime= \
        execute dry-run timeout=",
    rules: &[
        Needs("describe delete", "group all-groups"),
        Excludes("group", "all-groups list"),
        Needs("members offsets verbose", "describe"),
        Needs("state", "describe list"),
        AtMostOne("members offsets state"),
        Needs("topic", "reset-offsets delete-offsets"),
        Needs("reset-offsets delete-offsets", "group"),
        Needs("delete-offsets", "topic"),
        Excludes("dry-run", "execute delete delete-offsets"),
        Needs("reset-offsets", "execute dry-run"),
        Needs("reset-offsets", SCENARIOS),
        AtMostOne(SCENARIOS),
        Needs("reset-offsets", "topic all-topics"),
        AtMostOne("topic all-topics"),
    ],
    run: |given| connect(given, async |session| run(given, session).await),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let names = SHARE.selected(given, session).await?;
    match given.action() {
        "list" => SHARE.list(given, session).await,
        "describe" => describe(given, session, &names).await,
        "delete" => {
            let mut results = Vec::new();
            for name in &names {
                // DeleteGroups deletes a group of any type.
                let deletion = async { delete_group(session, &SHARE.describe(session, name).await?.id).await };
                results.push((name, deletion.await));
            }
            SHARE.report_deletions(&results)
        }
        "reset-offsets" => {
            only_group(given)?;
            reset::run(given, session, &SHARE, &names).await
        }
        _ => delete_offsets(given, session, only_group(given)?).await,
    }
}

async fn describe(given: &Arguments, session: &Session, names: &BTreeSet<String>) -> Result<(), CliError> {
    for name in names {
        let (group, is_verbose) = (SHARE.describe(session, name).await?, given.has("verbose"));
        let view = given.among("state members").next();
        if view.is_some() && group.state == "Empty" {
            notice!("\nShare group '{}' has no active members.", printable(name));
        }
        write_out(match view {
            Some("state") => format!("\n{}", STATE.text(session, &group, is_verbose).await?),
            Some(_) => members(group, is_verbose),
            None => offsets(session, name, is_verbose).await?,
        })?;
    }
    Ok(())
}

fn members(mut group: GroupDescription, is_verbose: bool) -> String {
    group.members.sort_by(|one, other| one.id.cmp(&other.id));
    let mut rows = Vec::new();
    for member in &group.members {
        let (count, epoch) = (member.assignment.len(), or_dash(member.epoch));
        let assignment = assignment_text(&member.assignment);
        rows.push(row([&group.id, &member.id, &member.host, &member.client_id, &count, &epoch, &assignment]));
    }
    let layout = [
        ("GROUP", Some(15)),
        ("CONSUMER-ID", Some(15)),
        ("HOST", Some(15)),
        ("CLIENT-ID", Some(15)),
        ("#PARTITIONS", Some(12)),
        ("MEMBER-EPOCH", is_verbose.then_some(13)),
        ("ASSIGNMENT", Some(0)),
    ];
    if rows.is_empty() { String::new() } else { format!("\n{}", columns(&layout, rows)) }
}

async fn offsets(session: &Session, group: &str, is_verbose: bool) -> Result<String, CliError> {
    let doing = format!("fetching the offsets of group `{group}`");
    let mut rows = Vec::new();
    for (partition, result) in session.request(doing, session.client.share_offsets(group)).await? {
        match result {
            Ok(offset) => {
                let offset = if offset.start_offset.is_some() { offset } else { Default::default() };
                let (epoch, start) = (or_dash(offset.leader_epoch), or_dash(offset.start_offset));
                rows.push(row([&group, &partition.0, &partition.1, &epoch, &start, &or_dash(offset.lag)]));
            }
            Err(why) => notice!("warning: {}", printable(&format!("skipping {}: {why}", name(&partition)))),
        }
    }
    if rows.is_empty() {
        return Ok(format!("\nShare group '{}' has no offset information.\n", printable(group)));
    }
    let layout = [
        ("GROUP", Some(15)),
        ("TOPIC", Some(15)),
        ("PARTITION", Some(10)),
        ("LEADER-EPOCH", is_verbose.then_some(13)),
        ("START-OFFSET", Some(13)),
        ("LAG", Some(0)),
    ];
    Ok(format!("\n{}", columns(&layout, rows)))
}

async fn delete_offsets(given: &Arguments, session: &Session, group: &str) -> Result<(), CliError> {
    let topics = given.all("topic").collect::<BTreeSet<_>>().into_iter().map(Text::from).collect();
    let doing = format!("deleting offsets of group `{group}`");
    let results = session.request(doing, session.client.delete_share_offsets(group, topics)).await?;
    let rows = results.iter().map(|(topic, result)| row([topic, &status(result)])).collect();
    write_out(format!("\n{}", columns(&[("TOPIC", Some(15)), ("STATUS", Some(0))], rows)))?;
    match results.values().filter(|result| result.is_err()).count() {
        0 => Ok(()),
        failed => Err(CliError::failed(format!("the offsets of {failed} of these topics were not deleted"))),
    }
}
