//! Reads and writes the positions of consumer, streams and share groups.

use crate::peer::{Peer, TIMEOUT_MS, name_of};
use crate::{Error, Link, LocalBoxFuture, Name, Result, Spec, checkpoints};
use client::Target;
use client::admin::{
    AdminRequest, AlterShareOffsets, CommittedOffsets, DescribeGroup, DescribeGroupOfType, FindCoordinator, GroupType,
    ListGroups, ListShareOffsets,
};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, NodeId, Offset, Text, group_by};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::{OffsetCommitRequest, Request, Response, link_epoch};

const CONCURRENT_GROUPS: usize = 64;
/// A commit is stored as one batch.
const COMMIT_BYTES_MAX: usize = 256 << 10;
const POSITION_OVERHEAD_BYTES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub offset: Offset,
    /// Kafka Streams keeps its stream time here.
    pub metadata: Text,
}

pub(crate) type Positions = BTreeMap<Name, Position>;

/// A group in one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub id: Text,
    pub is_share: bool,
    pub coordinator: NodeId,
    /// It has never had members, like a group that only a link has committed to.
    pub is_simple: bool,
    /// Empty if it is unknown. Kafka lists it since 2.6.
    state: String,
}

pub(crate) fn is_selected(spec: &Spec, id: &str) -> bool {
    is_selected_by([&spec.groups, &spec.excluded_groups], id)
}

pub(crate) fn is_selected_by([included, excluded]: [&crate::Patterns; 2], id: &str) -> bool {
    included.matches(id) && !excluded.matches(id) && !checkpoints::is_group(id)
}

/// Runs a step for each of many groups, a bounded number at a time.
pub(crate) async fn each<'a, T>(mut steps: impl Iterator<Item = LocalBoxFuture<'a, Result<T>>>) -> Result<Vec<T>> {
    let mut results = Vec::new();
    loop {
        let done = join_all(steps.by_ref().take(CONCURRENT_GROUPS)).await;
        if done.is_empty() {
            return Ok(results);
        }
        results.extend(done.into_iter().collect::<Result<Vec<T>>>()?);
    }
}

/// Reads both forms of OffsetFetch, whose types differ.
macro_rules! read_positions {
    ($topics:expr, $stable:ident, $positions:ident) => {
        for topic in &$topics {
            let is_needed = $stable.is_none_or(|topics| topics.contains(&topic.name));
            for it in
                topic.partitions.iter().filter(|it| is_needed || it.error_code != ErrorCode::UNSTABLE_OFFSET_COMMIT)
            {
                Error::check(it.error_code, None)?;
                let metadata = it.metadata.as_ref().map(Text::detached).unwrap_or_default();
                let position =
                    (it.committed_offset >= 0).then(|| Position { offset: Offset(it.committed_offset), metadata });
                $positions.extend(position.map(|position| (name_of(&topic.name, it.partition_index), position)));
            }
        }
    };
}

impl Peer {
    /// The groups of these coordinators that the link selects.
    pub async fn list_groups(&self, brokers: Vec<NodeId>, spec: &Spec) -> Result<BTreeMap<Text, Group>> {
        let listed = join_all(brokers.iter().map(|node| self.request(Target::Node(*node), ListGroups))).await;
        let mut groups = BTreeMap::new();
        for (coordinator, listed) in brokers.into_iter().zip(listed) {
            for it in
                listed.map_err(|error| error.context(format!("cannot list the groups of broker {coordinator}")))?
            {
                if !is_selected(spec, &it.id) {
                    continue;
                }
                let is_share = it.kind.eq_ignore_ascii_case("share");
                let group = Group {
                    id: it.id.into(),
                    is_share,
                    coordinator,
                    is_simple: it.protocol_type.is_empty(),
                    state: it.state,
                };
                if let Some(twice) = groups.insert(group.id.clone(), group) {
                    return Err(format!("the coordinator of group {:?} is changing", twice.id).into());
                }
            }
        }
        Ok(groups)
    }

    /// As `list_groups`, for a peer of this cluster, whose brokers are in the metadata.
    pub async fn local_groups(&self, spec: &Spec) -> Result<BTreeMap<Text, Group>> {
        let brokers = self.host.image().alive_brokers().map(|broker| broker.id).collect();
        self.list_groups(brokers, spec).await
    }

    pub async fn find_group(&self, id: &Text, is_share: bool) -> Result<Group> {
        let coordinator = self.request(Target::Any, FindCoordinator(id.clone())).await;
        let coordinator = coordinator.map_err(|error| error.context(format!("group {id:?}")))?;
        Ok(Group { id: id.clone(), is_share, coordinator, is_simple: false, state: String::new() })
    }

    pub async fn has_members(&self, group: &Group) -> Result<bool> {
        if !group.state.is_empty() {
            return Ok(!["Empty", "Dead"].iter().any(|state| state.eq_ignore_ascii_case(&group.state)));
        }
        Ok(!self.request(Target::Node(group.coordinator), DescribeGroup(group.id.clone())).await?.members.is_empty())
    }

    /// Whether a member is assigned one of the topics, which it may be without having committed an offset.
    pub async fn is_reading(&self, group: &Group, is_wanted: &dyn Fn(&str) -> bool) -> Result<bool> {
        if !self.has_members(group).await? {
            return Ok(false);
        }
        for group_type in GroupType::ALL {
            match self
                .request(Target::Node(group.coordinator), DescribeGroupOfType(*group_type, group.id.clone()))
                .await
            {
                Err(error) if [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION].contains(&error.code) => {
                }
                described => {
                    return Ok(described?
                        .members
                        .iter()
                        .flat_map(|it| &it.assignment)
                        .any(|(topic, _)| is_wanted(topic)));
                }
            }
        }
        Ok(false)
    }

    /// With `stable`, it fails while a transaction commits offsets in those topics, and omits such offsets in others.
    pub async fn positions(&self, group: &Group, stable: Option<&BTreeSet<Text>>) -> Result<Positions> {
        match self.read_positions(group, stable).await {
            Err(error) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => Ok(Positions::new()),
            read => read.map_err(|error| error.context(format!("cannot read the offsets of group {:?}", group.id))),
        }
    }

    async fn read_positions(&self, group: &Group, stable: Option<&BTreeSet<Text>>) -> Result<Positions> {
        let (target, mut positions) = (Target::Node(group.coordinator), Positions::new());
        if group.is_share {
            for (name, state) in self.request(target, ListShareOffsets(group.id.clone())).await? {
                positions
                    .extend(state?.start_offset.map(|offset| (name, Position { offset, metadata: Text::default() })));
            }
            return Ok(positions);
        }
        let request =
            CommittedOffsets { group: group.id.clone(), is_stable: stable.is_some(), topics: BTreeMap::new() }
                .request();
        let Response::OffsetFetch(response) = self.call(target, request, TIMEOUT_MS).await? else {
            return Err(Error::unexpected());
        };
        Error::check(response.error_code, None)?;
        read_positions!(response.topics, stable, positions);
        for group in &response.groups {
            Error::check(group.error_code, None)?;
            read_positions!(group.topics, stable, positions);
        }
        Ok(positions)
    }

    /// The broker refuses it if the group has members, or if the link has changed.
    pub async fn commit(&self, link: &Link, group: &Group, positions: Positions) -> Result<()> {
        let mut bytes = 0;
        let chunks = group_by(positions.into_iter().map(|(name, position)| {
            bytes += POSITION_OVERHEAD_BYTES + group.id.len() + name.0.len() + position.metadata.len();
            (bytes / COMMIT_BYTES_MAX, (name, position))
        }));
        for chunk in chunks.into_values() {
            match group.is_share {
                true => self.alter_share_offsets(link, group, chunk).await?,
                false => self.commit_offsets(link, group, chunk).await?,
            }
        }
        Ok(())
    }

    async fn commit_offsets(&self, link: &Link, group: &Group, positions: Vec<(Name, Position)>) -> Result<()> {
        let partitions = positions.into_iter().map(|((topic, index), Position { offset, metadata })| {
            let partition = OffsetCommitRequestPartition {
                partition_index: index.0,
                committed_offset: offset.0,
                // The source's epoch may be higher than this cluster's, and a Java consumer would then wait for it.
                committed_leader_epoch: -1,
                committed_metadata: Some(metadata),
                ..Default::default()
            };
            (topic, partition)
        });
        let topics = group_by(partitions).into_iter();
        let request = OffsetCommitRequest {
            group_id: group.id.clone(),
            topics: topics
                .map(|(name, partitions)| OffsetCommitRequestTopic { name, partitions, ..Default::default() })
                .collect(),
            unknown_tagged_fields: link_epoch::fields(link.epoch),
            ..Default::default()
        };
        let Response::OffsetCommit(response) =
            self.call(Target::Node(group.coordinator), request.into(), TIMEOUT_MS).await?
        else {
            return Err(Error::unexpected());
        };
        response.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|it| Error::check(it.error_code, None))
    }

    async fn alter_share_offsets(&self, link: &Link, group: &Group, positions: Vec<(Name, Position)>) -> Result<()> {
        let offsets = positions.into_iter().map(|(name, position)| (name, position.offset)).collect();
        let alter = AlterShareOffsets { group: group.id.clone(), offsets };
        let mut request = alter.request();
        if let Request::AlterShareGroupOffsets(request) = &mut request {
            request.unknown_tagged_fields = link_epoch::fields(link.epoch);
        }
        let results = alter.read(self.call(Target::Node(group.coordinator), request, TIMEOUT_MS).await?)?;
        Ok(results.into_iter().try_for_each(|(_, result)| result)?)
    }
}
