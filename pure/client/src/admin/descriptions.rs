//! Requests that describe a group of any type, with its epochs, assignments and tasks.

use super::groups::{DescribeConsumerGroup, DescribeGroup, GroupMember, ListedGroup};
use super::request::{AdminRequest, ApiError, topic_partitions};
use crate::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, PartitionIndex, Text};
use wire::streams_group_describe_response as streams;
use wire::{Request, Response, ShareGroupDescribeRequest, StreamsGroupDescribeRequest};
use wire::{consumer_group_describe_response as consumer, share_group_describe_response as share};

/// The protocol that a group's members use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum GroupType {
    /// The members compute the assignment. Kafka Connect uses this type too.
    #[default]
    Classic,
    /// A consumer group whose coordinator computes the assignment (KIP-848).
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A streams group (KIP-1071).
    Streams,
}

impl GroupType {
    /// Every type that this client knows.
    pub const ALL: &[GroupType] = &[GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];

    /// The name in the protocol, such as `share`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }

    /// Parses a name in any case.
    #[must_use]
    pub fn parse(name: &str) -> Option<GroupType> {
        GroupType::ALL.iter().copied().find(|known| known.name().eq_ignore_ascii_case(name))
    }
}

impl ListedGroup {
    /// Returns the group's type, or `None` if this client does not know it. Brokers that report no type have only
    /// classic groups.
    #[must_use]
    pub fn group_type(&self) -> Option<GroupType> {
        if self.kind.is_empty() { Some(GroupType::Classic) } else { GroupType::parse(&self.kind) }
    }

    /// Returns the name of the group's type, which for an unknown type is the broker's.
    #[must_use]
    pub fn type_name(&self) -> &str {
        self.group_type().map_or(&self.kind, |group_type| group_type.name())
    }
}

/// The description of a group of any type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group id.
    pub id: String,
    /// The group type.
    pub group_type: GroupType,
    /// The state, such as `Stable`, `Reconciling` or `Empty`.
    pub state: String,
    /// The protocol type, such as `consumer`, `connect`, `share` or `streams`.
    pub protocol_type: String,
    /// The assignor. Empty for a streams group, which does not report it.
    pub assignor: String,
    /// The group epoch. `None` for a classic group.
    pub epoch: Option<i32>,
    /// The group epoch for which the target assignment was computed. `None` for a classic group.
    pub assignment_epoch: Option<i32>,
    /// The topology of a streams group, once a member has sent it.
    pub topology: Option<Topology>,
    /// The current members.
    pub members: Vec<MemberDescription>,
}

/// The description of a member of a group of any type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDescription {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.rack`. Classic groups do not report it.
    pub rack: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connected from.
    pub host: String,
    /// The member epoch. `None` in a classic group.
    pub epoch: Option<i32>,
    /// Whether this member of a consumer or streams group uses the classic protocol, if the broker reports it.
    pub is_classic: Option<bool>,
    /// The topics that it subscribes to, in a consumer or share group.
    pub subscribed_topics: Vec<String>,
    /// The regular expression that it subscribes to, in a consumer group.
    pub subscribed_regex: Option<String>,
    /// Its assigned partitions. In a streams group, these are the source partitions of its active tasks.
    pub assignment: Vec<TopicPartition>,
    /// The assignment that it is converging to, in a consumer or streams group.
    pub target_assignment: Option<Vec<TopicPartition>>,
    /// The process that it runs in, in a streams group.
    pub process_id: Option<String>,
    /// Its tasks, in a streams group.
    pub tasks: Tasks,
    /// The tasks that it is converging to, in a streams group.
    pub target_tasks: Tasks,
}

/// The tasks of a streams group's member: for each role, the partitions by subtopology id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tasks {
    /// Tasks that process records.
    pub active: BTreeMap<String, BTreeSet<PartitionIndex>>,
    /// Tasks that keep a copy of the state.
    pub standby: BTreeMap<String, BTreeSet<PartitionIndex>>,
    /// Tasks that restore their state before they become active.
    pub warmup: BTreeMap<String, BTreeSet<PartitionIndex>>,
}

/// The topology of a streams group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topology {
    /// The topology epoch.
    pub epoch: i32,
    /// The subtopologies. May be empty while source topics are missing.
    pub subtopologies: Vec<Subtopology>,
}

/// A part of a topology, which has one task for each partition of its source topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtopology {
    /// The subtopology id.
    pub id: String,
    /// The input topics of the application that it reads.
    pub source_topics: Vec<Text>,
    /// The internal repartition topics that it reads.
    pub repartition_source_topics: Vec<Text>,
    /// The changelog topics of its state stores.
    pub changelog_topics: Vec<Text>,
}

/// Describes a group. Fails with `GROUP_ID_NOT_FOUND` unless it is of this type.
#[derive(Clone, Debug)]
pub struct DescribeGroupOfType(pub GroupType, pub Text);

impl AdminRequest for DescribeGroupOfType {
    type Answer = GroupDescription;

    fn request(&self) -> Request {
        let group_ids = vec![self.1.clone()];
        match self.0 {
            GroupType::Classic => DescribeGroup(self.1.clone()).request(),
            GroupType::Consumer => DescribeConsumerGroup(self.1.clone()).request(),
            GroupType::Share => ShareGroupDescribeRequest { group_ids, ..Default::default() }.into(),
            GroupType::Streams => StreamsGroupDescribeRequest { group_ids, ..Default::default() }.into(),
        }
    }

    fn read(&self, response: Response) -> Result<GroupDescription, ApiError> {
        match response {
            Response::ConsumerGroupDescribe(response) => consumer_group(only(&response.groups)?),
            Response::ShareGroupDescribe(response) => share_group(only(&response.groups)?),
            Response::StreamsGroupDescribe(response) => streams_group(only(&response.groups)?),
            response => classic_group(&self.1, response),
        }
    }
}

fn only<T>(groups: &[T]) -> Result<&T, ApiError> {
    groups.first().ok_or_else(ApiError::foreign)
}

/// The fields that the responses of the three newer types have in common.
macro_rules! described {
    ($group:ident, $type:ident, $member:expr) => {
        GroupDescription {
            id: $group.group_id.to_string(),
            group_type: GroupType::$type,
            state: $group.group_state.to_string(),
            protocol_type: GroupType::$type.name().to_owned(),
            epoch: Some($group.group_epoch),
            assignment_epoch: Some($group.assignment_epoch),
            members: $group.members.iter().map($member).collect(),
            ..GroupDescription::default()
        }
    };
    ($member:ident) => {
        MemberDescription {
            id: $member.member_id.to_string(),
            rack: $member.rack_id.as_ref().map(Text::to_string),
            client_id: $member.client_id.to_string(),
            host: $member.client_host.to_string(),
            epoch: Some($member.member_epoch),
            ..MemberDescription::default()
        }
    };
}

fn classic_group(id: &Text, response: Response) -> Result<GroupDescription, ApiError> {
    let group = DescribeGroup(id.clone()).read(response)?;
    // Before DescribeGroups version 6, this state stands for the error.
    if group.state == "Dead" {
        return Err(ApiError { code: ErrorCode::GROUP_ID_NOT_FOUND, message: None });
    }
    let member = |GroupMember { id, instance_id, client_id, host, assignment }| MemberDescription {
        id,
        instance_id,
        client_id,
        host,
        assignment,
        ..MemberDescription::default()
    };
    Ok(GroupDescription {
        id: group.id,
        state: group.state,
        protocol_type: group.protocol_type,
        assignor: group.assignor,
        members: group.members.into_iter().map(member).collect(),
        ..GroupDescription::default()
    })
}

fn consumer_group(group: &consumer::DescribedGroup) -> Result<GroupDescription, ApiError> {
    ApiError::check(group.error_code, group.error_message.as_ref())?;
    let assigned = |assignment: &consumer::Assignment| {
        partitions(assignment.topic_partitions.iter().map(|topic| (&topic.topic_name, &topic.partitions)))
    };
    let member = |member: &consumer::Member| MemberDescription {
        instance_id: member.instance_id.as_ref().map(Text::to_string),
        is_classic: (member.member_type >= 0).then_some(member.member_type == 0),
        subscribed_topics: member.subscribed_topic_names.iter().map(Text::to_string).collect(),
        subscribed_regex: member.subscribed_topic_regex.as_ref().filter(|regex| !regex.is_empty()).map(Text::to_string),
        assignment: assigned(&member.assignment),
        target_assignment: Some(assigned(&member.target_assignment)),
        ..described!(member)
    };
    Ok(GroupDescription { assignor: group.assignor_name.to_string(), ..described!(group, Consumer, member) })
}

fn share_group(group: &share::DescribedGroup) -> Result<GroupDescription, ApiError> {
    ApiError::check(group.error_code, group.error_message.as_ref())?;
    let member = |member: &share::Member| MemberDescription {
        subscribed_topics: member.subscribed_topic_names.iter().map(Text::to_string).collect(),
        assignment: partitions(
            member.assignment.topic_partitions.iter().map(|topic| (&topic.topic_name, &topic.partitions)),
        ),
        ..described!(member)
    };
    Ok(GroupDescription { assignor: group.assignor_name.to_string(), ..described!(group, Share, member) })
}

fn streams_group(group: &streams::DescribedGroup) -> Result<GroupDescription, ApiError> {
    ApiError::check(group.error_code, group.error_message.as_ref())?;
    let topology = group.topology.as_ref().map(|topology| Topology {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.iter().flatten().map(subtopology).collect(),
    });
    let subtopologies = topology.iter().flat_map(|topology| &topology.subtopologies);
    let by_id: BTreeMap<&str, &Subtopology> = subtopologies.map(|part| (part.id.as_str(), part)).collect();
    let assigned = |assignment: &streams::Assignment| {
        let known =
            assignment.active_tasks.iter().filter_map(|ids| Some((by_id.get(ids.subtopology_id.as_str())?, ids)));
        partitions(known.flat_map(|(part, ids)| {
            part.source_topics.iter().chain(&part.repartition_source_topics).map(|topic| (topic, &ids.partitions))
        }))
    };
    let member = |member: &streams::Member| MemberDescription {
        instance_id: member.instance_id.as_ref().map(Text::to_string),
        is_classic: Some(member.is_classic),
        assignment: assigned(&member.assignment),
        target_assignment: Some(assigned(&member.target_assignment)),
        process_id: Some(member.process_id.to_string()),
        tasks: tasks(&member.assignment),
        target_tasks: tasks(&member.target_assignment),
        ..described!(member)
    };
    let described = described!(group, Streams, member);
    Ok(GroupDescription { topology, ..described })
}

fn subtopology(part: &streams::Subtopology) -> Subtopology {
    let names = |topics: &[streams::TopicInfo]| topics.iter().map(|topic| topic.name.detached()).collect();
    Subtopology {
        id: part.subtopology_id.to_string(),
        source_topics: part.source_topics.iter().map(Text::detached).collect(),
        repartition_source_topics: names(&part.repartition_source_topics),
        changelog_topics: names(&part.state_changelog_topics),
    }
}

fn tasks(assignment: &streams::Assignment) -> Tasks {
    let by_subtopology = |all: &[streams::TaskIds]| {
        let entry = |ids: &streams::TaskIds| {
            (ids.subtopology_id.to_string(), ids.partitions.iter().copied().map(PartitionIndex).collect())
        };
        all.iter().map(entry).collect()
    };
    Tasks {
        active: by_subtopology(&assignment.active_tasks),
        standby: by_subtopology(&assignment.standby_tasks),
        warmup: by_subtopology(&assignment.warmup_tasks),
    }
}

/// Flattens and sorts the partitions of several topics.
fn partitions<'a>(topics: impl Iterator<Item = (&'a Text, &'a Vec<i32>)>) -> Vec<TopicPartition> {
    topic_partitions(topics).collect::<BTreeSet<_>>().into_iter().collect()
}
