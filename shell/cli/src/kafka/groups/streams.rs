//! `kafka-streams-groups`: lists, describes and deletes streams groups, their offsets and their internal topics.
//!
//! Unlike in Kafka's tool, `--delete-internal-topic` accepts only topics that are named like internal topics of the
//! group, no topic is deleted after a failed reset, and `--input-topic` is refused with `--all-input-topics`.

use super::reset::{self, SCENARIOS};
use super::{STREAMS, StateTable, connect, delete_group, delete_offsets, only_group, or_dash, scopes};
use crate::commands::group::offsets::GroupOffsets;
use crate::commands::group::progress::Progress;
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::output::{columns, joined, row, say};
use terminal::notice;
use terminal::output::{name, write_out};
use terminal::selectors::selected_partitions;
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{ErrorCode, GroupDescription, OffsetSpec, Subtopology, Tasks, Text, TopicPartition};

const STATE: StateTable =
    StateTable { gap: " ", assignor: None, state: 25, epoch: 15, target: ("TARGET-ASSIGNMENT-EPOCH", 25) };

pub const TOOL: Tool = Tool {
    name: "kafka-streams-groups",
    about: "Manage streams groups and their offsets",
    syntax: Syntax::Jopt,
    actions: "list describe delete reset-offsets delete-offsets",
    options: "group+ all-groups state? members offsets verbose input-topic+ all-input-topics to-earliest to-latest \
        to-current to-offset= to-datetime= by-duration= shift-by= from-file= execute dry-run export \
        delete-internal-topic+ delete-all-internal-topics timeout=",
    rules: &[
        Needs("describe delete reset-offsets", "group all-groups"),
        Excludes("group", "all-groups list"),
        Needs("members offsets verbose", "describe"),
        Needs("state", "describe list"),
        AtMostOne("members offsets state"),
        Needs("input-topic all-input-topics", "reset-offsets delete-offsets"),
        AtMostOne("input-topic all-input-topics"),
        Needs("delete-offsets", "group"),
        Needs("delete-offsets", "input-topic all-input-topics"),
        Needs("execute dry-run", "reset-offsets"),
        AtMostOne("execute dry-run"),
        Needs("reset-offsets", "execute dry-run"),
        Needs("reset-offsets", SCENARIOS),
        AtMostOne(SCENARIOS),
        Needs("reset-offsets", "input-topic all-input-topics from-file"),
        Needs("delete-internal-topic", "execute"),
        Needs("delete-all-internal-topics", "execute delete"),
    ],
    run: |given| connect(given, async |session| run(given, session).await),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let names = STREAMS.selected(given, session).await?;
    match given.action() {
        "list" => STREAMS.list(given, session).await,
        "describe" => describe(given, session, &names).await,
        "delete" => delete(given, session, &names).await,
        "reset-offsets" => {
            let is_foreign = |topic: &&str| !names.iter().any(|group| types::streams_topics::is_internal(topic, group));
            if let Some(topic) = given.all("delete-internal-topic").find(is_foreign) {
                return Err(given.usage(format!("`{topic}` is not named like an internal topic of the group")));
            }
            reset::run(given, session, &STREAMS, &names).await
        }
        _ => {
            let name = only_group(given)?;
            let partitions = match given.has("all-input-topics") {
                true => committed_inputs(session, name).await?,
                false => selected_partitions(session, &scopes(given)?).await?,
            };
            delete_offsets(session, name, partitions).await
        }
    }
}

async fn describe(given: &Arguments, session: &Session, names: &BTreeSet<String>) -> Result<(), CliError> {
    for name in names {
        let (group, is_verbose) = (STREAMS.describe(session, name).await?, given.has("verbose"));
        let empty = format!("Streams group '{}' has no active members.", printable(name));
        match given.among("state members").next() {
            // Kafka's tool prints this to standard output, and succeeds.
            Some("state") if group.members.is_empty() => {
                write_out(format!("\nError: {empty}\n{}", STATE.text(session, &group, is_verbose).await?))?;
            }
            Some("state") => write_out(STATE.text(session, &group, is_verbose).await?)?,
            _ if group.members.is_empty() => notice!("{empty} `vltava group describe` shows its offsets."),
            Some(_) => write_out(members(&group, is_verbose))?,
            None => write_out(offsets(session, group, is_verbose).await?)?,
        }
    }
    Ok(())
}

fn members(group: &GroupDescription, is_verbose: bool) -> String {
    let epochs = [group.assignment_epoch, group.topology.as_ref().map(|topology| topology.epoch)].map(or_dash);
    let mut rows = Vec::new();
    for member in &group.members {
        let protocol = if member.is_classic == Some(true) { "classic" } else { "streams" };
        let target = if is_verbose { tasks(&member.target_tasks, "TARGET-") } else { String::new() };
        let (epoch, process) = (or_dash(member.epoch), or_dash(member.process_id.as_ref()));
        let identity = row([&group.id, &epochs[0], &epochs[1], &member.id, &protocol, &epoch, &process]);
        rows.push([identity, row([&member.client_id, &(tasks(&member.tasks, "") + &target)])].concat());
    }
    let layout = [
        ("GROUP", Some(15)),
        ("TARGET-ASSIGNMENT-EPOCH", is_verbose.then_some(25)),
        ("TOPOLOGY-EPOCH", is_verbose.then_some(14)),
        ("MEMBER", Some(15)),
        ("MEMBER-PROTOCOL", is_verbose.then_some(15)),
        ("MEMBER-EPOCH", is_verbose.then_some(15)),
        ("PROCESS", Some(15)),
        ("CLIENT-ID", Some(15)),
        ("ASSIGNMENTS", Some(0)),
    ];
    columns(&layout, rows)
}

/// As `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `.
fn tasks(tasks: &Tasks, prefix: &str) -> String {
    let mut text = String::new();
    for (role, ids) in [("ACTIVE", &tasks.active), ("STANDBY", &tasks.standby), ("WARMUP", &tasks.warmup)] {
        if !ids.is_empty() {
            let ids = joined(ids.iter().map(|(id, partitions)| format!("{id}:[{}]; ", joined(partitions, ","))), "");
            text += &format!("{prefix}{role}: {ids}");
        }
    }
    text
}

/// Covers the partitions of active tasks. Without a committed offset, the lag counts from the log start offset.
async fn offsets(session: &Session, group: GroupDescription, is_verbose: bool) -> Result<String, CliError> {
    let epochs = session.request("fetching offsets", session.client.committed_epochs(group.id.as_str().into())).await?;
    let progress = Progress::of(session, group).await?;
    let assigned: Vec<_> = progress.rows().filter(|(.., owners)| !owners.is_empty()).collect();
    let uncommitted = assigned.iter().filter(|(_, [committed, end, _], _)| committed.is_none() && end.is_some());
    let starts =
        session.client.list_offsets(uncommitted.map(|(partition, ..)| (*partition).clone()), OffsetSpec::Earliest);
    let starts = session.request("listing offsets", starts).await?;
    let mut rows = Vec::new();
    for (partition @ (topic, index), [committed, end, _], _) in assigned {
        let from = committed.or_else(|| Some((*starts.get(partition)?)?.0));
        let [committed, end, lag] =
            [committed, end, end.zip(from).map(|(end, from)| end.saturating_sub(from))].map(or_dash);
        rows.push(row([&progress.group.id, topic, index, &committed, &or_dash(epochs.get(partition)), &end, &lag]));
    }
    let layout = [
        ("GROUP", Some(15)),
        ("TOPIC", Some(15)),
        ("PARTITION", Some(10)),
        ("CURRENT-OFFSET", is_verbose.then_some(15)),
        ("LEADER-EPOCH", is_verbose.then_some(15)),
        ("LOG-END-OFFSET", is_verbose.then_some(15)),
        ("OFFSET-LAG", Some(0)),
    ];
    Ok(columns(&layout, rows))
}

async fn delete(given: &Arguments, session: &Session, names: &BTreeSet<String>) -> Result<(), CliError> {
    let (mut results, mut orphaned) = (Vec::new(), Vec::new());
    for name in names {
        let deletion = async {
            // The topology is deleted with the group.
            let group = STREAMS.describe(session, name).await?;
            delete_group(session, name).await?;
            orphaned.extend(given.has("delete-all-internal-topics").then(|| (name, internal_topics(&group))));
            Ok(())
        };
        results.push((name, deletion.await));
    }
    orphaned.retain(|(_, topics)| !topics.is_empty());
    // Before any output: a closed pipe ends the process.
    let topics = delete_topics(session, orphaned.iter().flat_map(|(_, topics)| topics.clone()).collect()).await;
    let groups = STREAMS.report_deletions(&results);
    if topics.is_ok() && !orphaned.is_empty() {
        let names = joined(orphaned.iter().map(|(name, _)| format!("'{name}'")), ", ");
        // Kafka's exact text: scripts parse this output.
        say(format!("Deletion of associated internal topics of the streams groups ({names}) was successful."))?;
    }
    reset::combined(groups.err().into_iter().chain(topics.err()).collect())
}

fn subtopologies(group: &GroupDescription) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| &topology.subtopologies)
}

fn input_topics(group: &GroupDescription) -> BTreeSet<&Text> {
    subtopologies(group).flat_map(|part| &part.source_topics).collect()
}

/// The partitions of the application's input topics for which the group has committed offsets.
async fn committed_inputs(session: &Session, name: &str) -> Result<Vec<TopicPartition>, CliError> {
    let group = STREAMS.describe(session, name).await?;
    let (inputs, committed) = (input_topics(&group), GroupOffsets::new(name, group.group_type).read(session).await?);
    Ok(committed.into_keys().filter(|(topic, _)| inputs.contains(topic)).collect())
}

/// The partitions that `--reset-offsets` may change, all of which have committed offsets.
pub(super) async fn reset_scope(
    given: &Arguments,
    session: &Session,
    group: &str,
) -> Result<Vec<TopicPartition>, CliError> {
    if given.has("all-input-topics") {
        return committed_inputs(session, group).await;
    }
    let named = selected_partitions(session, &scopes(given)?).await?;
    let committed = GroupOffsets { id: group, is_share: false }.read(session).await?;
    match named.iter().find(|partition| !committed.contains_key(partition)) {
        Some(partition) => {
            Err(CliError::failed(format!("group `{group}` has no committed offset for {}", name(partition))))
        }
        None => Ok(named),
    }
}

/// The internal topics that `--reset-offsets` deletes.
pub(super) async fn topics_to_delete(given: &Arguments, session: &Session, group: &str) -> Result<Vec<Text>, CliError> {
    if given.has("delete-all-internal-topics") {
        return Ok(internal_topics(&STREAMS.describe(session, group).await?));
    }
    let mut topics = Vec::new();
    for topic in given.all("delete-internal-topic").filter(|topic| types::streams_topics::is_internal(topic, group)) {
        topics.push(session.topic(topic).await?.name);
    }
    Ok(topics)
}

/// A topology can name any topic as a changelog, so only those with the names that Kafka Streams generates count.
fn internal_topics(group: &GroupDescription) -> Vec<Text> {
    let inputs = input_topics(group);
    let named =
        subtopologies(group).flat_map(|part| part.repartition_source_topics.iter().chain(&part.changelog_topics));
    let (internal, kept): (BTreeSet<&Text>, _) = named
        .filter(|topic| !inputs.contains(topic))
        .partition(|topic| types::streams_topics::is_internal(topic, &group.id));
    for topic in kept {
        notice!("warning: keeping the topic {}, which is not named like an internal topic", printable(topic));
    }
    internal.into_iter().cloned().collect()
}

/// Tries every topic. One that does not exist counts as deleted.
pub(super) async fn delete_topics(session: &Session, topics: Vec<Text>) -> Result<(), CliError> {
    let mut failures = Vec::new();
    for topic in topics {
        let error = session.client.delete_topic(topic.clone()).await.err();
        let error = error.filter(|error| error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        failures.extend(error.map(session.context(format!("deleting the internal topic `{topic}`"))));
    }
    reset::combined(failures)
}
