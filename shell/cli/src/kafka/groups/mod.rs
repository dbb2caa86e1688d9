//! The four group tools. This module has `kafka-groups`, and what the tools for each group type share.
//!
//! Unlike Kafka's, `kafka-consumer-groups` and `kafka-share-groups` refuse `--dry-run` with `--delete` and
//! `--delete-offsets`, and `--topic` with `--all-topics`.

pub mod consumer;
mod reset;
pub mod share;
pub mod streams;

use crate::commands::group::{group_of_type, groups};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::{Connector, admin};
use terminal::kafka::output::{columns, joined, row, say};
use terminal::output::write_out;
use terminal::selectors::PartitionSelector;
use terminal::session::Session;
use terminal::table::printable;
use vltava_client::{ADMIN, ApiError, GroupDescription, GroupType, ListedGroup, TopicPartition};

pub const TOOL: Tool = Tool {
    name: "kafka-groups",
    about: "List groups of all types",
    syntax: Syntax::Jopt,
    actions: "list",
    options: "group-type= protocol= consumer share streams",
    rules: &[AtMostOne("consumer share streams"), Excludes("consumer share streams", "group-type protocol")],
    run: |given| {
        let invalid = || given.usage("--group-type must be classic, consumer, share or streams");
        let named = given.one("group-type").map(|name| GroupType::parse(name).ok_or_else(invalid)).transpose()?;
        let wanted = named.or(given.among("share streams").next().and_then(GroupType::parse));
        admin(given, async |given, session| list_all(given, session, wanted).await)
    },
};

async fn list_all(given: &Arguments, session: &Session, wanted: Option<GroupType>) -> Result<(), CliError> {
    let mut listed = groups(session, &[], &[]).await?;
    listed.retain(|group| {
        wanted.is_none_or(|wanted| group.group_type() == Some(wanted))
            && given.one("protocol").is_none_or(|protocol| protocol == group.protocol_type)
            && (!given.has("consumer") || CONSUMER.includes(group))
    });
    let type_name = |group: &ListedGroup| if group.kind.is_empty() { String::new() } else { type_title(group) };
    let rows: Vec<_> = listed.iter().map(|group| row([&group.id, &type_name(group), &group.protocol_type])).collect();
    let width = Some(rows.iter().flatten().map(|cell| printable(cell).chars().count()).fold(20, usize::max));
    write_out(columns(&[("GROUP", width), ("TYPE", width), ("PROTOCOL", width)], rows))
}

/// As `Classic` or `Share`.
fn type_title(group: &ListedGroup) -> String {
    let name = GroupType::parse(&group.kind).map_or("unknown", GroupType::name);
    name[..1].to_uppercase() + &name[1..]
}

/// The groups that one tool manages.
struct Family {
    noun: &'static str,
    types: &'static [GroupType],
    states: &'static str,
}

const CONSUMER: Family = Family {
    noun: "consumer",
    types: &[GroupType::Classic, GroupType::Consumer],
    states: "PreparingRebalance, CompletingRebalance, Stable, Dead, Empty, Assigning, Reconciling",
};
const SHARE: Family = Family { noun: "share", types: &[GroupType::Share], states: "Stable, Dead, Empty" };
const STREAMS: Family = Family {
    noun: "streams",
    types: &[GroupType::Streams],
    states: "Stable, Dead, Empty, Assigning, Reconciling, NotReady",
};

impl Family {
    /// Leaves out the classic groups of Kafka Connect, Schema Registry and other protocols.
    fn includes(&self, group: &ListedGroup) -> bool {
        group.group_type().is_some_and(|group_type| {
            let is_foreign =
                group_type == GroupType::Classic && !["", "consumer"].contains(&group.protocol_type.as_str());
            self.types.contains(&group_type) && !is_foreign
        })
    }

    async fn groups(
        &self,
        session: &Session,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<ListedGroup>, CliError> {
        let mut listed = groups(session, states, types).await?;
        listed.retain(|group| self.includes(group));
        Ok(listed)
    }

    /// What `--group` and `--all-groups` select.
    async fn selected(&self, given: &Arguments, session: &Session) -> Result<BTreeSet<String>, CliError> {
        let mut names: BTreeSet<String> = given.all("group").map(ToOwned::to_owned).collect();
        if given.has("all-groups") {
            names.extend(self.groups(session, &[], &[]).await?.into_iter().map(|group| group.id));
        }
        Ok(names)
    }

    async fn describe(&self, session: &Session, name: &str) -> Result<GroupDescription, CliError> {
        group_of_type(session, name, self.types).await
    }

    /// `--list` for share and streams groups.
    async fn list(&self, given: &Arguments, session: &Session) -> Result<(), CliError> {
        let listed = self.groups(session, &choices(given, "state", self.states)?, &[]).await?;
        if !given.has("state") {
            return listed.iter().try_for_each(|group| say(&group.id));
        }
        let rows = listed.iter().map(|group| row([&group.id, &group.state])).collect();
        write_out(columns(&[("GROUP", Some(15)), ("STATE", Some(0))], rows))
    }

    /// Reports the results of `--delete`, and fails if any of them is an error.
    fn report_deletions(&self, results: &[(&String, Result<(), CliError>)]) -> Result<(), CliError> {
        let noun = self.noun;
        let deleted =
            joined(results.iter().filter(|(_, result)| result.is_ok()).map(|(name, _)| format!("'{name}'")), ", ");
        let failure = |(name, result): &(&String, Result<(), CliError>)| {
            Some(format!("* Group '{}' could not be deleted: {}", printable(name), result.as_ref().err()?.message))
        };
        let failures = joined(results.iter().filter_map(failure), "\n");
        if failures.is_empty() {
            return say(format!("Deletion of requested {noun} groups ({deleted}) was successful."));
        }
        if !deleted.is_empty() {
            say(format!("These {noun} groups were deleted successfully: {deleted}"))?;
        }
        Err(CliError::failed(format!("Error: Deletion of some {noun} groups failed:\n{failures}")))
    }
}

/// Connects, with `--timeout` as the limit of each call.
fn connect(given: &Arguments, command: impl AsyncFnOnce(&Session) -> Result<(), CliError>) -> Result<(), CliError> {
    if given.has("describe") && given.one("state").is_some() {
        return Err(given.usage("--state takes no value with --describe"));
    }
    let mut connector = Connector::new(given, ADMIN)?;
    connector.set_default("default.api.timeout.ms", "30000");
    connector.map_options(given, &[("timeout", "default.api.timeout.ms")]);
    connector.run(command)
}

/// The values of an option that takes a list, checked against the valid ones.
fn choices(given: &Arguments, option: &str, valid: &str) -> Result<Vec<String>, CliError> {
    let check = |value: &str| valid.split(", ").find(|known| known.eq_ignore_ascii_case(value)).map(ToOwned::to_owned);
    let values: Option<_> = given.list(option).into_iter().map(check).collect();
    values.ok_or_else(|| given.usage(format!("--{option} takes a list of {valid}")))
}

/// The `--group` of an action that takes only one.
fn only_group(given: &Arguments) -> Result<&str, CliError> {
    if given.all("group").collect::<BTreeSet<_>>().len() > 1 {
        return Err(given.usage(format!("--{} takes one --group", given.action())));
    }
    given.need("group")
}

/// What `--topic` or `--input-topic` names: `rivers` or `rivers:0,1`.
fn scopes(given: &Arguments) -> Result<Vec<PartitionSelector>, CliError> {
    let option = given.among("topic input-topic").next().unwrap_or_default();
    let scopes = given.all(option).map(str::parse).collect::<Result<_, String>>();
    scopes.map_err(|why| given.usage(format!("--{option}: {why}")))
}

/// The address and id of a group's coordinator, with `gap` between them.
async fn coordinator(session: &Session, group: &GroupDescription, gap: &str) -> Result<String, CliError> {
    let node = session.request("finding the coordinator", session.client.coordinator(group.id.as_str())).await?;
    let brokers = session.request("listing brokers", session.client.overview()).await?.brokers;
    let broker = brokers.iter().find(|broker| broker.node == node);
    Ok(broker.map_or(String::new(), |broker| format!("{}:{}{gap}({node})", broker.host, broker.port)))
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".to_owned())
}

async fn delete_group(session: &Session, name: &str) -> Result<(), CliError> {
    session.request("deleting the group", session.client.delete_group(name)).await
}

/// `--delete-offsets` for consumer and streams groups.
async fn delete_offsets(session: &Session, name: &str, partitions: Vec<TopicPartition>) -> Result<(), CliError> {
    let results = session
        .request(format!("deleting offsets of group `{name}`"), session.client.delete_offsets(name, partitions))
        .await?;
    let failed = results.iter().filter(|(_, result)| result.is_err()).count();
    match failed {
        0 => say(format!("Request succeeded for deleting offsets from group {name}."))?,
        // Kafka's exact text: scripts parse this output.
        _ => write_out("\nError: Encountered some partition-level error, see the follow-up details.\n")?,
    }
    let rows = results.iter().map(|((topic, partition), result)| row([topic, partition, &status(result)])).collect();
    write_out(format!("\n{}", columns(&[("TOPIC", Some(15)), ("PARTITION", Some(10)), ("STATUS", Some(15))], rows)))?;
    if failed == 0 { Ok(()) } else { Err(CliError::failed(format!("{failed} offsets were not deleted"))) }
}

/// The STATUS column of `--delete-offsets`.
fn status(result: &Result<(), ApiError>) -> String {
    result.as_ref().map_or_else(|why| format!("Error: {why}"), |()| "Successful".to_owned())
}

/// How the table of `--describe --state` differs between Kafka's tools. The numbers are minimum widths.
struct StateTable {
    /// What separates the coordinator's address from its id.
    gap: &'static str,
    assignor: Option<usize>,
    state: usize,
    epoch: usize,
    target: (&'static str, usize),
}

impl StateTable {
    async fn text(&self, session: &Session, group: &GroupDescription, is_verbose: bool) -> Result<String, CliError> {
        let layout = [
            ("GROUP", Some(15)),
            ("COORDINATOR (ID)", Some(25)),
            ("ASSIGNMENT-STRATEGY", self.assignor),
            ("STATE", Some(self.state)),
            ("GROUP-EPOCH", is_verbose.then_some(self.epoch)),
            (self.target.0, is_verbose.then_some(self.target.1)),
            ("#MEMBERS", Some(0)),
        ];
        let (coordinator, assignor) = (coordinator(session, group, self.gap).await?, or_dash(Some(&group.assignor)));
        let [epoch, target] = [group.epoch, group.assignment_epoch].map(or_dash);
        let cells = row([&group.id, &coordinator, &assignor, &group.state, &epoch, &target, &group.members.len()]);
        Ok(columns(&layout, vec![cells]))
    }
}
