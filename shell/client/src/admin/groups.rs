//! Administration of groups and their committed offsets.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{ErrorCode, NodeId, Offset, OffsetAndMetadata, Target, Text, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl Client {
    /// Lists all groups in the cluster, sorted by id.
    pub async fn groups(&self) -> Result<Vec<ListedGroup>, Error> {
        let mut groups = BTreeSet::new();
        for broker in self.overview().await?.brokers {
            groups.extend(self.groups_on(broker.node).await?);
        }
        Ok(groups.into_iter().collect())
    }

    /// Lists the groups of these types, sorted by id.
    pub async fn groups_of_type(&self, types: &[GroupType]) -> Result<Vec<ListedGroup>, Error> {
        // Brokers before Kafka 3.8 cannot filter by type.
        let mut groups = self.groups().await?;
        groups.retain(|group| group.group_type().is_some_and(|group_type| types.contains(&group_type)));
        Ok(groups)
    }

    /// Describes a group of any type.
    ///
    /// # Errors
    /// [`Error::Refused`] with `GROUP_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_group(&self, id: impl Into<Text>) -> Result<GroupDescription, Error> {
        self.describe_group_of_type(id, GroupType::ALL).await
    }

    /// Describes a group that has one of these types, with one request for each type that it tries.
    ///
    /// # Errors
    /// [`Error::Refused`] with `GROUP_ID_NOT_FOUND` if it does not exist or has another type. That is also the result
    /// for a type that the cluster does not support.
    pub async fn describe_group_of_type(
        &self,
        id: impl Into<Text>,
        types: &[GroupType],
    ) -> Result<GroupDescription, Error> {
        let id = id.into();
        for group_type in types {
            match self.call_coordinator(&id, DescribeGroupOfType(*group_type, id.clone())).await {
                Err(Error::Unsupported) => {}
                Err(Error::Refused(ApiError {
                    code: ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNSUPPORTED_VERSION,
                    ..
                })) => {}
                result => return result,
            }
        }
        Err(Error::of_code(ErrorCode::GROUP_ID_NOT_FOUND))
    }

    /// Describes a classic or KIP-848 group and its members. [`Client::describe_group`] covers all types.
    ///
    /// # Errors
    /// [`Error::Refused`] with `GROUP_ID_NOT_FOUND` if it does not exist.
    pub async fn group(&self, id: impl Into<Text>) -> Result<Group, Error> {
        let id = id.into();
        let unknown = Error::of_code(ErrorCode::GROUP_ID_NOT_FOUND);
        match self.call_coordinator(&id, DescribeGroup(id.clone())).await {
            // Older brokers report an unknown group as `Dead`, without an error code.
            Ok(group) if group.state != "Dead" => return Ok(group),
            Err(error) if error.code() != unknown.code() => return Err(error),
            Ok(_) | Err(_) => {}
        }
        match self.call_coordinator(&id, DescribeConsumerGroup(id.clone())).await {
            // Kafka 3.9 with ZooKeeper advertises the request, but does not serve it.
            Err(error) if error.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => Err(unknown),
            Err(Error::Unsupported) => Err(unknown),
            other => other,
        }
    }

    /// Returns a group's committed offsets for partitions that still exist. Classic, consumer and streams groups commit
    /// offsets; for share groups, see [`Client::share_offsets`].
    pub async fn committed_offsets(&self, group: impl Into<Text>) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let commits = self.commits_of(group.into(), false).await?;
        Ok(commits.into_iter().map(|(partition, commit)| (partition, commit.offset)).collect())
    }

    /// With `is_stable`, waits for transactions with pending offset commits to complete.
    pub(crate) async fn commits_of(
        &self,
        group: Text,
        is_stable: bool,
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, Error> {
        let known = self.overview().await?.topics;
        let topics = known.iter().map(|topic| (topic.id, topic.name.clone())).collect();
        let request = CommittedWithMetadata(CommittedOffsets { group: group.clone(), is_stable, topics });
        let mut offsets = self.call_coordinator(&group, request).await?;
        offsets.retain(|partition, _| {
            known.iter().any(|topic| topic.name == partition.0 && topic.partition(partition.1).is_some())
        });
        Ok(offsets)
    }

    /// Sets the committed offsets of an empty group.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UNKNOWN_MEMBER_ID` if the group has members.
    pub async fn alter_offsets(
        &self,
        group: impl Into<Text>,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), Error> {
        let group = group.into();
        let topics = self.overview().await?.topics.into_iter().map(|topic| (topic.name, topic.id)).collect();
        self.call_coordinator(&group.clone(), AlterOffsets { group, offsets, topics }).await
    }

    /// Deletes committed offsets of topics that the group does not subscribe to. Returns a result for each partition.
    pub async fn delete_offsets(
        &self,
        group: impl Into<Text>,
        partitions: Vec<TopicPartition>,
    ) -> Result<PartitionResults<()>, Error> {
        let group = group.into();
        self.call_coordinator(&group.clone(), DeleteOffsets { group, partitions }).await
    }

    /// Removes group members, each given as a member id (empty for a static member) and an instance id. They may
    /// rejoin.
    ///
    /// Returns the members that could not be removed.
    pub async fn remove_members(
        &self,
        group: impl Into<Text>,
        members: Vec<(Text, Option<Text>)>,
    ) -> Result<Vec<(String, ApiError)>, Error> {
        let group = group.into();
        self.call_coordinator(&group.clone(), RemoveMembers { group, members }).await
    }

    /// Returns a group's coordinator.
    pub async fn coordinator(&self, group: impl Into<Text>) -> Result<NodeId, Error> {
        self.call(Target::Any, FindCoordinator(group.into())).await
    }

    /// Deletes a group of any type and its offsets.
    ///
    /// # Errors
    /// [`Error::Refused`] with `NON_EMPTY_GROUP` while it has members, or `GROUP_ID_NOT_FOUND`.
    pub async fn delete_group(&self, id: impl Into<Text>) -> Result<(), Error> {
        let id = id.into();
        self.call_coordinator(&id, DeleteGroup(id.clone())).await
    }
}
