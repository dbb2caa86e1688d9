//! Computes the lag of a group, and formats its description as text or JSON.

use super::lag_age::{self, Ages};
use super::offsets::{GroupOffsets, Positions};
use crate::commands::transaction::format_duration;
use operations::text::task_ids;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use terminal::error::CliError;
use terminal::output::joined;
use terminal::session::Session;
use terminal::table::{Table, fields};
use types::group_by;
use vltava_client::{
    GroupDescription, GroupType, MemberDescription, NodeId, Offset, OffsetSpec, Tasks, Text, TopicPartition,
};

/// A group with its positions and the start and end offsets of its partitions.
pub struct Progress {
    pub group: GroupDescription,
    pub coordinator: NodeId,
    positions: Positions,
    starts: BTreeMap<TopicPartition, Option<Offset>>,
    ends: BTreeMap<TopicPartition, Option<Offset>>,
    ages: Ages,
}

impl Progress {
    pub async fn of(session: &Session, group: GroupDescription) -> Result<Progress, CliError> {
        let positions = GroupOffsets::new(&group.id, group.group_type).read(session).await?;
        let doing = || session.context(format!("computing the lag of group `{}`", group.id));
        let partitions =
            group.members.iter().flat_map(|member| member.assignment.clone()).chain(positions.keys().cloned());
        let partitions: BTreeSet<TopicPartition> = partitions.collect();
        let topics = session.client.overview().await.map_err(doing())?.topics;
        let is_led = |(name, index): &TopicPartition| {
            let topic = topics.iter().find(|topic| topic.name == *name);
            topic.and_then(|topic| topic.partition(*index)).is_some_and(|known| known.leader.is_some())
        };
        let (led, other): (Vec<TopicPartition>, Vec<TopicPartition>) = partitions.into_iter().partition(is_led);
        let starts = session.client.list_offsets(led.clone(), OffsetSpec::Earliest).await.map_err(doing())?;
        let mut ends = session.client.list_offsets(led, OffsetSpec::Latest).await.map_err(doing())?;
        ends.extend(other.into_iter().map(|partition| (partition, None)));
        let coordinator = session.client.coordinator(group.id.as_str()).await.map_err(doing())?;
        Ok(Progress { group, coordinator, positions, starts, ends, ages: Ages::new() })
    }

    /// Adds the age of the lag, which takes a fetch from each partition that has any.
    pub async fn with_ages(self, session: &Session) -> Progress {
        let lagging = self.rows().filter(|(_, [_, _, lag], _)| lag.is_some_and(|lag| lag > 0));
        let unread = lagging.filter_map(|(partition, [offset, end, _], _)| {
            let start = self.starts.get(partition).copied().flatten()?;
            Some((partition.clone(), start.max(Offset(offset?))..Offset(end?)))
        });
        let ages = lag_age::of(session, &unread.collect::<Vec<_>>()).await;
        Progress { ages, ..self }
    }

    /// For each partition: the group's offset, the end offset and the lag, and the members that it is assigned to.
    pub fn rows(&self) -> impl Iterator<Item = (&TopicPartition, [Option<i64>; 3], Vec<&MemberDescription>)> {
        let members = self.group.members.iter();
        let mut owners = group_by(members.flat_map(|member| member.assignment.iter().zip(std::iter::repeat(member))));
        self.ends.iter().map(move |(partition, end)| {
            let position = self.positions.get(partition).copied().unwrap_or_default();
            let start = self.starts.get(partition).copied().flatten();
            let lag = position.remaining(self.is(GroupType::Share), start.map(|it| it.0), end.map(|it| it.0));
            let numbers = [position.offset.map(|offset| offset.0), end.map(|end| end.0), lag];
            (partition, numbers, owners.remove(partition).unwrap_or_default())
        })
    }

    fn is(&self, group_type: GroupType) -> bool {
        self.group.group_type == group_type
    }

    fn lag(&self) -> i64 {
        self.rows().filter_map(|(_, [_, _, lag], _)| lag).sum()
    }

    /// Whether `lag` covers every partition that has records.
    fn is_lag_complete(&self) -> bool {
        self.rows().all(|(_, [_, end, lag], _)| lag.is_some() || end == Some(0))
    }

    fn partitions(&self) -> Table {
        let mut table = Table::new(match self.is(GroupType::Share) {
            true => {
                "topic, >partition, >start_offset=START, >end_offset=END, >lag, +MEMBERS, -members, +LAG AGE, -lag_age_ms"
            }
            false => "topic, >partition, >committed, >end_offset=END, >lag, member, +LAG AGE, -lag_age_ms",
        });
        for (key @ (topic, partition), [offset, end, lag], owners) in self.rows() {
            let age_ms = if lag == Some(0) { Some(0) } else { self.ages.get(key).copied() };
            let age = lag.filter(|lag| *lag > 0).map(|_| age_ms.map_or("unknown".to_owned(), format_duration));
            let (topic, ids) = (topic.as_str(), Vec::from_iter(owners.iter().map(|member| &member.id)));
            table.row(match self.is(GroupType::Share) {
                true => json!([topic, partition.0, offset, end, lag, ids.len(), ids, age, age_ms]),
                false => json!([topic, partition.0, offset, end, lag, ids.first(), age, age_ms]),
            });
        }
        table
    }

    fn members(&self) -> Table {
        let columns = match self.group.group_type {
            GroupType::Consumer => "protocol, >epoch, +PARTITIONS, +ASSIGNMENT, +TARGET",
            GroupType::Share => ">epoch, +PARTITIONS, +ASSIGNMENT",
            GroupType::Streams => "process, >epoch, +ACTIVE, +STANDBY, +TARGET ACTIVE, -tasks, -target_tasks",
            _ => "+PARTITIONS",
        };
        let newer = if self.is(GroupType::Classic) { "" } else { ", -rack, -topics, -regex, -target_assignment" };
        let mut table = Table::new(&format!("member, client, host, {columns}, -instance, -assignment{newer}"));
        for member in &self.group.members {
            let mut cells = vec![json!(member.id), json!(member.client_id), json!(member.host)];
            cells.extend(self.cells_of_type(member));
            cells.extend([json!(member.instance_id), partitions_json(&member.assignment)]);
            if !newer.is_empty() {
                cells.extend([json!(member.rack), json!(member.subscribed_topics), json!(member.subscribed_regex)]);
                cells.push(json!(member.target_assignment.as_deref().map(partitions_json)));
            }
            table.row(Value::Array(cells));
        }
        table
    }

    fn cells_of_type(&self, member: &MemberDescription) -> Vec<Value> {
        let (epoch, count) = (json!(member.epoch), json!(member.assignment.len()));
        let text = |partitions: &[TopicPartition]| json!((!partitions.is_empty()).then(|| assignment_text(partitions)));
        match self.group.group_type {
            GroupType::Consumer => {
                let protocol = member.is_classic.map(|is_classic| if is_classic { "classic" } else { "consumer" });
                let target = text(member.target_assignment.as_deref().unwrap_or_default());
                vec![json!(protocol), epoch, count, text(&member.assignment), target]
            }
            GroupType::Share => vec![epoch, count, text(&member.assignment)],
            GroupType::Streams => {
                let [tasks, target] = [&member.tasks, &member.target_tasks].map(tasks_json);
                let [active, standby, next] =
                    [&tasks["active"], &tasks["standby"], &target["active"]].map(Value::clone);
                vec![json!(member.process_id), epoch, active, standby, next, tasks, target]
            }
            _ => vec![count],
        }
    }

    fn subtopologies(&self) -> Table {
        let mut table = Table::new("subtopology, source_topics, repartition_topics, changelog_topics");
        let names = |topics: &[Text]| Value::from_iter(topics.iter().map(Text::as_str));
        for part in self.group.topology.iter().flat_map(|topology| &topology.subtopologies) {
            let (sources, repartitions) = (names(&part.source_topics), names(&part.repartition_source_topics));
            table.row(json!([part.id, sources, repartitions, names(&part.changelog_topics)]));
        }
        table
    }

    /// `type` is the protocol type, not the group type, for compatibility with existing scripts.
    pub fn json(&self) -> Value {
        let group = &self.group;
        let mut json = json!({ "group": group.id, "state": group.state, "type": group.protocol_type,
            "group_type": group.group_type.name(), "assignor": group.assignor, "coordinator": self.coordinator.0,
            "lag": self.lag(), "members": self.members().json(), "partitions": self.partitions().json() });
        if let Some(epoch) = group.epoch {
            json["epoch"] = json!(epoch);
            json["assignment_epoch"] = json!(group.assignment_epoch);
        }
        if let Some(topology) = &group.topology {
            json["topology"] = json!({ "epoch": topology.epoch, "subtopologies": self.subtopologies().json() });
        }
        json
    }

    pub fn text(&self) -> String {
        let Progress { group, coordinator, .. } = self;
        let epochs = group.epoch.zip(group.assignment_epoch);
        let rows = [
            ("group", Some(group.id.clone())),
            ("type", Some(group.group_type.name().to_owned())),
            ("state", Some(group.state.clone())),
            ("epoch", epochs.map(|(epoch, assigned)| format!("{epoch} (target assignment: {assigned})"))),
            ("topology", group.topology.as_ref().map(|topology| format!("epoch {}", topology.epoch))),
            ("assignor", Some(if group.assignor.is_empty() { "-".to_owned() } else { group.assignor.clone() })),
            ("coordinator", Some(coordinator.to_string())),
            ("members", Some(group.members.len().to_string())),
            ("lag", Some(format!("{}{}", if self.is_lag_complete() { "" } else { "at least " }, self.lag()))),
        ];
        let known = Vec::from_iter(rows.into_iter().filter_map(|(name, value)| Some((name, value?))));
        let mut text = fields(13, &known);
        for table in [self.partitions(), self.members(), self.subtopologies()].iter().filter(|table| !table.is_empty())
        {
            text.push_str(&format!("\n{table}"));
        }
        text
    }
}

/// As `lakes:0;rivers:0,1`.
pub fn assignment_text(partitions: &[TopicPartition]) -> String {
    let mut topics: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().insert(partition.0);
    }
    joined(topics.iter().map(|(name, indexes)| format!("{name}:{}", joined(indexes, ","))), ";")
}

fn partitions_json(partitions: &[TopicPartition]) -> Value {
    partitions.iter().map(|(topic, partition)| json!({ "topic": topic.as_str(), "partition": partition.0 })).collect()
}

fn tasks_json(tasks: &Tasks) -> Value {
    let [active, standby, warmup] = [&tasks.active, &tasks.standby, &tasks.warmup].map(task_ids);
    json!({ "active": active, "standby": standby, "warmup": warmup })
}
