//! `vltava group`: lists, describes and deletes groups of all types, their members and their offsets.
//!
//! With `--json`, `group_type` is `classic`, `consumer`, `share` or `streams`, and `type` is the protocol type, such as
//! `consumer` or `connect`. The partitions of a share group have `start_offset` and `members` instead of `committed`
//! and `member`. Its offsets can be deleted only for whole topics. `remove-members` works only for classic and consumer
//! groups.

pub mod dead_letters;
mod lag_age;
pub mod progress;
pub mod reset;

use super::topic::known_offsets;
use clap::Args;
use offsets::{GroupOffsets, Positions, assignments_of, positions_of};
pub use operations::group_offsets as offsets;
use operations::session::AdminSession;
use progress::Progress;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use terminal::error::{CliError, suggestion};
use terminal::output::{listed, name, some};
use terminal::selectors::{PartitionSelector, selected_partitions};
use terminal::session::{DryRun, Session};
use terminal::table::{Table, count};
use vltava_client::{ErrorCode, GroupDescription, GroupType, ListedGroup, OffsetSpec, Text, TopicPartition};

actions! {
    /// Manage consumer, share and streams groups.
    Group {
        List(List),
        Describe(Describe),
        ResetOffsets(reset::Reset),
        DeleteOffsets(DeleteOffsets),
        RemoveMembers(RemoveMembers),
        Delete(Delete),
        DeadLetters(dead_letters::DeadLetters),
    }
}

/// List groups with their state and total lag.
#[derive(Debug, Args)]
struct List {
    /// Filter by state, such as Stable or Empty; may be repeated
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    state: Vec<String>,
    /// Filter by group type: classic, consumer, share or streams; may be repeated
    #[arg(long, value_name = "TYPE", value_delimiter = ',')]
    r#type: Vec<String>,
}

/// Show members, assignments, offsets and lag.
///
/// Except for classic groups, it also shows epochs. For a consumer group it adds each member's protocol and target
/// assignment, for a share group the number of members on each partition, and for a streams group the topology and each
/// member's process and tasks.
///
/// With --json, group_type is classic, consumer, share or streams, and type is the protocol type, such as consumer or
/// connect. The partitions of a share group have start_offset and members instead of committed and member.
#[derive(Debug, Args)]
#[command(
    after_help = "COMMITTED is the offset at which the group resumes, END is the partition's end offset, and LAG \
is the difference, without deleted records. A share group has START instead: all earlier records are complete, and LAG \
counts the later ones that are not. LAG AGE is the age of the first unread record; it needs Read on the topic. \
Tasks of a streams group are written SUBTOPOLOGY_PARTITION.

Examples:
  vltava group describe readers
  vltava group describe readers --json"
)]
struct Describe {
    /// Group ids
    #[arg(required_unless_present = "all", value_name = "GROUP")]
    groups: Vec<String>,
    /// All groups
    #[arg(long, conflicts_with = "groups")]
    all: bool,
}

/// Delete a group's offsets for topics that it is not subscribed to.
///
/// A share group must have no members, and its offsets are deleted for whole topics.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava group delete-offsets readers rivers --dry-run
  vltava group delete-offsets readers rivers:0,2")]
struct DeleteOffsets {
    /// The group id
    group: String,
    /// Topics or partitions, such as rivers or rivers:0,4-6
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    scopes: Vec<PartitionSelector>,
    #[command(flatten)]
    mode: DryRun,
}

/// Remove members from a consumer group; running consumers will rejoin.
#[derive(Debug, Args)]
struct RemoveMembers {
    /// The group id
    group: String,
    /// Member ids
    #[arg(required_unless_present_any = ["instance", "all"], value_name = "MEMBER")]
    members: Vec<String>,
    /// The group.instance.id of a static member; may be repeated
    #[arg(long, value_name = "ID")]
    instance: Vec<String>,
    /// All members
    #[arg(long, conflicts_with_all = ["members", "instance"])]
    all: bool,
    #[command(flatten)]
    mode: DryRun,
}

/// Delete empty groups and their offsets.
#[derive(Debug, Args)]
struct Delete {
    /// Group ids
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    mode: DryRun,
}

/// The groups in one of these states and of one of these types. An empty filter matches all.
pub async fn groups(session: &Session, states: &[String], kinds: &[String]) -> Result<Vec<ListedGroup>, CliError> {
    let is_among =
        |given: &[String], is: &str| given.is_empty() || given.iter().any(|one| one.eq_ignore_ascii_case(is));
    let mut groups = session.request("listing groups", session.client.groups()).await?;
    groups.retain(|group| is_among(states, &group.state) && is_among(kinds, group.type_name()));
    operations::coordinators::check(session, operations::names::CONSUMER_OFFSETS, &groups).await?;
    Ok(groups)
}

impl List {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let groups = groups(session, &self.state, &self.r#type).await?;
        let lags = lags(session, &groups).await?;
        let mut table = Table::new("group, state, protocol, >lag, -type, -group_type");
        for (group, lag) in groups.iter().zip(lags) {
            table.row(json!([group.id, group.state, group.kind, lag, group.protocol_type, group.type_name()]));
        }
        session.show(&table, "no groups found")
    }
}

/// The total lag of each group, unless a part of it is not known in time.
async fn lags(session: &Session, groups: &[ListedGroup]) -> Result<Vec<Option<i64>>, CliError> {
    let listed = Vec::from_iter(groups);
    let (positions, assignments) = tokio::join!(positions_of(session, groups), assignments_of(session, &listed));
    let topics = session.request("listing topics", session.client.overview()).await?.topics;
    let partitions = positions.iter().flat_map(Positions::keys).chain(assignments.iter().flatten());
    let consumed: BTreeSet<&Text> = partitions.map(|(topic, _)| topic).collect();
    let (mut starts, mut ends) = (BTreeMap::new(), BTreeMap::new());
    for topic in topics.iter().filter(|topic| consumed.contains(&topic.name)) {
        let list = |at| known_offsets(session, topic, at);
        let (earliest, latest) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));
        starts.extend(earliest);
        ends.extend(latest);
    }
    for ((group, positions), assigned) in groups.iter().zip(&positions).zip(&assignments) {
        let has_records = |partition| ends.get(partition).copied().flatten().is_some_and(|end| end.0 > 0);
        if !positions.is_empty() && assigned.iter().any(|it| !positions.contains_key(it) && has_records(it)) {
            session.warn(&format!("the lag of group `{}` leaves out assigned partitions without a commit", group.id));
        }
    }
    let lag = |(group, positions): (&ListedGroup, &Positions)| {
        let is_share = GroupOffsets::of_listed(group).is_share;
        let each = positions.iter().map(|(partition, position)| {
            let [start, end] = [&starts, &ends].map(|offsets| offsets.get(partition).copied().flatten().map(|it| it.0));
            position.remaining(is_share, start, end)
        });
        each.sum::<Option<i64>>().filter(|_| !positions.is_empty())
    };
    Ok(groups.iter().zip(&positions).map(lag).collect())
}

impl Describe {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let mut names = self.groups.clone();
        if self.all {
            names = groups(session, &[], &[]).await?.into_iter().map(|group| group.id).collect();
        }
        for (index, name) in names.iter().enumerate() {
            let progress = Progress::of(session, group(session, name).await?).await?.with_ages(session).await;
            let gap = if index > 0 { "\n" } else { "" };
            session.print(|| progress.json(), || format!("{gap}{}", progress.text()))?;
        }
        Ok(())
    }
}

impl DeleteOffsets {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let group_type = match session.client.describe_group(self.group.as_str()).await {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => GroupType::Classic,
            result => result.map_err(session.context(format!("describing group `{}`", self.group)))?.group_type,
        };
        let group = GroupOffsets::new(&self.group, group_type);
        if group.is_share && self.scopes.iter().any(|scope| !scope.partitions.is_empty()) {
            return Err(CliError::usage("the offsets of a share group can be deleted only for whole topics"));
        }
        let positions = group.read(session).await?;
        let mut partitions = selected_partitions(session, &self.scopes).await?;
        partitions.retain(|partition| positions.contains_key(partition));
        let names: Vec<String> = partitions.iter().map(name).collect();
        if !self.mode.dry_run && !partitions.is_empty() {
            delete_offsets(session, group, partitions).await?;
        }
        let what = format!("{} of group {}: {}", count(names.len(), "offset"), self.group, some(names.iter().cloned()));
        let json = json!({ "group": self.group, "partitions": names });
        session.report_change(self.mode, ["delete", "deleted"], what.trim_end_matches(": "), json)
    }
}

async fn delete_offsets(
    session: &Session,
    group: GroupOffsets<'_>,
    partitions: Vec<TopicPartition>,
) -> Result<(), CliError> {
    let doing = format!("deleting offsets of group `{}`", group.id);
    let results = if group.is_share {
        let topics = BTreeSet::from_iter(partitions.iter().map(|(topic, _)| topic.clone())).into_iter().collect();
        let results = session.request(doing, session.client.delete_share_offsets(group.id, topics)).await?;
        partitions
            .into_iter()
            .filter_map(|partition| Some((partition.clone(), results.get(&partition.0)?.clone())))
            .collect()
    } else {
        session.request(doing, session.client.delete_offsets(group.id, partitions)).await?
    };
    terminal::error::all_done("failed to delete offsets", results).map(drop)
}

impl RemoveMembers {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let known = group(session, &self.group).await?;
        if !can_remove_members(&known) {
            return Err(CliError::failed(format!(
                "members cannot be removed from the {} group `{}`: stop them, and wait for their session timeout",
                known.group_type.name(),
                self.group
            )));
        }
        let given = self.members.iter().chain(&self.instance);
        let mut members = Vec::new();
        for name in given {
            let found =
                known.members.iter().find(|member| member.id == *name || member.instance_id.as_ref() == Some(name));
            members.push(found.ok_or_else(|| {
                CliError::missing(format!(
                    "group `{}` has no member `{name}`: see `vltava group describe {}`",
                    self.group, self.group
                ))
            })?);
        }
        if self.all {
            members = known.members.iter().collect();
        }
        let ids: Vec<&String> =
            members.iter().map(|member| member.instance_id.as_ref().unwrap_or(&member.id)).collect();
        if !self.mode.dry_run && !members.is_empty() {
            let text = |name: &String| Text::from(name.as_str());
            let removed = members.iter().map(|member| match &member.instance_id {
                Some(instance) => (Text::default(), Some(text(instance))),
                None => (text(&member.id), None),
            });
            let doing = format!("removing members of group `{}`", self.group);
            let request = session.client.remove_members(self.group.as_str(), removed.collect());
            let failed = session.request(doing, request).await?;
            if let Some(names) = listed(failed.iter().map(|(name, why)| format!("{name} ({why})"))) {
                return Err(CliError::failed(format!("failed to remove members: {names}")));
            }
        }
        let what = format!("{} of group {}", count(ids.len(), "member"), self.group);
        let json = json!({ "group": self.group, "members": ids });
        session.report_change(self.mode, ["remove", "removed"], &what, json)
    }
}

impl Delete {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        for name in &self.groups {
            if self.mode.dry_run {
                let known = group(session, name).await?;
                if !known.members.is_empty() {
                    return Err(occupied(&known));
                }
            } else {
                match session.client.delete_group(name.as_str()).await {
                    Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                        return Err(missing(session, name).await?);
                    }
                    done => done.map_err(session.context(format!("deleting group `{name}`")))?,
                }
            }
            session.report_named(self.mode, ["delete", "deleted"], "group", name.as_str())?;
        }
        Ok(())
    }
}

/// Describes a group of any type. The error for a missing group suggests a similar name.
async fn group(session: &Session, name: &str) -> Result<GroupDescription, CliError> {
    group_of_type(session, name, GroupType::ALL).await
}

pub async fn group_of_type(session: &Session, name: &str, types: &[GroupType]) -> Result<GroupDescription, CliError> {
    match session.client.describe_group_of_type(name, types).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => Err(missing(session, name).await?),
        done => done.map_err(session.context(format!("describing group `{name}`"))),
    }
}

/// The error for a change that requires an empty group.
fn occupied(group: &GroupDescription) -> CliError {
    let (id, members) = (&group.id, count(group.members.len(), "member"));
    let alternative = match can_remove_members(group) {
        true => format!(", or run `vltava group remove-members {id} --all`"),
        false => String::new(),
    };
    CliError::failed(format!("group `{id}` has {members}: stop its consumers first{alternative}"))
}

/// The coordinator accepts LeaveGroup only for these types.
fn can_remove_members(group: &GroupDescription) -> bool {
    matches!(group.group_type, GroupType::Classic | GroupType::Consumer)
}

fn wrong_type(group: &str, group_type: &str) -> CliError {
    CliError::missing(format!("group `{group}` is a {group_type} group: see `vltava group list`"))
}

/// The error for a group that was not found, which suggests a similar name.
async fn missing(session: &Session, group: &str) -> Result<CliError, CliError> {
    let groups = session.request("listing groups", session.client.groups()).await?;
    if let Some(other) = groups.iter().find(|other| other.id == group) {
        return Ok(wrong_type(group, other.type_name()));
    }
    let hint = suggestion(group, groups.iter().map(|known| known.id.as_str()), "see `vltava group list`");
    Ok(CliError::missing(format!("group `{group}` does not exist: {hint}")))
}
