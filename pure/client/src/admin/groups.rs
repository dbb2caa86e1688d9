//! Requests that find coordinators, list, describe and delete groups, and remove members.

use super::request::{AdminRequest, ApiError, topic_partitions};
use crate::TopicPartition;
use crate::consumer::decode_assignment;
use types::{ErrorCode, NodeId, Text};
use wire::leave_group_request::MemberIdentity;
use wire::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest,
    FindCoordinatorResponse, LeaveGroupRequest, ListGroupsRequest, Request, Response,
};

/// Finds a group's coordinator.
#[derive(Clone, Debug)]
pub struct FindCoordinator(pub Text);

impl AdminRequest for FindCoordinator {
    type Answer = NodeId;

    fn request(&self) -> Request {
        // Older versions use `key`, and newer ones `coordinator_keys`.
        let (key, coordinator_keys) = (self.0.clone(), vec![self.0.clone()]);
        FindCoordinatorRequest { key, key_type: 0, coordinator_keys, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<NodeId, ApiError> {
        let Response::FindCoordinator(response) = response else { return Err(ApiError::foreign()) };
        coordinator(&response)
    }
}

/// Reads the coordinator from a response for one key, in any version.
pub(crate) fn coordinator(response: &FindCoordinatorResponse) -> Result<NodeId, ApiError> {
    ApiError::check(response.error_code, response.error_message.as_ref())?;
    let Some(found) = response.coordinators.first() else { return Ok(NodeId(response.node_id)) };
    ApiError::check(found.error_code, found.error_message.as_ref())?;
    Ok(NodeId(found.node_id))
}

/// Lists the groups that the receiving broker coordinates.
#[derive(Clone, Copy, Debug)]
pub struct ListGroups;

/// A group in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedGroup {
    /// The group id.
    pub id: String,
    /// The state, such as `Stable` or `Empty`.
    pub state: String,
    /// The group type, such as classic or consumer.
    pub kind: String,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: String,
}

impl AdminRequest for ListGroups {
    type Answer = Vec<ListedGroup>;

    fn request(&self) -> Request {
        ListGroupsRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Vec<ListedGroup>, ApiError> {
        let Response::ListGroups(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let group = |known: &wire::list_groups_response::ListedGroup| ListedGroup {
            id: known.group_id.to_string(),
            state: known.group_state.to_string(),
            kind: known.group_type.to_string(),
            protocol_type: known.protocol_type.to_string(),
        };
        Ok(response.groups.iter().map(group).collect())
    }
}

/// Describes a classic group. Sent to its coordinator.
#[derive(Clone, Debug)]
pub struct DescribeGroup(pub Text);

/// The description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group id.
    pub id: String,
    /// The state, such as `Stable` or `Empty`. `Dead` means that the group does not exist.
    pub state: String,
    /// The protocol type, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The selected partition assignor.
    pub assignor: String,
    /// The current members.
    pub members: Vec<GroupMember>,
}

/// The description of a group member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connected from.
    pub host: String,
    /// Its assigned partitions.
    pub assignment: Vec<TopicPartition>,
}

impl AdminRequest for DescribeGroup {
    type Answer = Group;

    fn request(&self) -> Request {
        DescribeGroupsRequest { groups: vec![self.0.clone()], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Group, ApiError> {
        let Response::DescribeGroups(response) = response else { return Err(ApiError::foreign()) };
        let group = response.groups.first().ok_or_else(ApiError::foreign)?;
        ApiError::check(group.error_code, group.error_message.as_ref())?;
        let member = |known: &wire::describe_groups_response::DescribedGroupMember| GroupMember {
            id: known.member_id.to_string(),
            instance_id: known.group_instance_id.as_ref().map(Text::to_string),
            client_id: known.client_id.to_string(),
            host: known.client_host.to_string(),
            assignment: decode_assignment(&known.member_assignment).unwrap_or_default().into_iter().collect(),
        };
        Ok(Group {
            id: group.group_id.to_string(),
            state: group.group_state.to_string(),
            protocol_type: group.protocol_type.to_string(),
            assignor: group.protocol_data.to_string(),
            members: group.members.iter().map(member).collect(),
        })
    }
}

/// Describes a group that uses the consumer protocol (KIP-848). Sent to its coordinator.
#[derive(Clone, Debug)]
pub struct DescribeConsumerGroup(pub Text);

impl AdminRequest for DescribeConsumerGroup {
    type Answer = Group;

    fn request(&self) -> Request {
        ConsumerGroupDescribeRequest { group_ids: vec![self.0.clone()], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Group, ApiError> {
        let Response::ConsumerGroupDescribe(response) = response else { return Err(ApiError::foreign()) };
        let group = response.groups.first().ok_or_else(ApiError::foreign)?;
        ApiError::check(group.error_code, group.error_message.as_ref())?;
        let assigned = |assignment: &wire::consumer_group_describe_response::Assignment| {
            topic_partitions(assignment.topic_partitions.iter().map(|it| (&it.topic_name, &it.partitions))).collect()
        };
        let member = |known: &wire::consumer_group_describe_response::Member| GroupMember {
            id: known.member_id.to_string(),
            instance_id: known.instance_id.as_ref().map(Text::to_string),
            client_id: known.client_id.to_string(),
            host: known.client_host.to_string(),
            assignment: assigned(&known.assignment),
        };
        Ok(Group {
            id: group.group_id.to_string(),
            state: group.group_state.to_string(),
            protocol_type: "consumer".to_owned(),
            assignor: group.assignor_name.to_string(),
            members: group.members.iter().map(member).collect(),
        })
    }
}

/// Removes members from a group, by member id or, for static members, by instance id. They may rejoin.
#[derive(Clone, Debug)]
pub struct RemoveMembers {
    pub group: Text,
    /// The member id, which is empty for a static member, and the instance id.
    pub members: Vec<(Text, Option<Text>)>,
}

impl AdminRequest for RemoveMembers {
    /// The members that could not be removed.
    type Answer = Vec<(String, ApiError)>;

    fn request(&self) -> Request {
        let member = |(member_id, group_instance_id): &(Text, Option<Text>)| MemberIdentity {
            member_id: member_id.clone(),
            group_instance_id: group_instance_id.clone(),
            reason: Some(Text::from_static("removed by an administrator")),
            ..Default::default()
        };
        // Older versions carry only one member.
        let member_id = self.members.first().map_or(Text::default(), |(member_id, _)| member_id.clone());
        let members = self.members.iter().map(member).collect();
        LeaveGroupRequest { group_id: self.group.clone(), member_id, members, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::LeaveGroup(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let failed = response.members.iter().filter_map(|known| {
            let name = known.group_instance_id.as_ref().unwrap_or(&known.member_id).to_string();
            Some((name, ApiError::check(known.error_code, None).err()?))
        });
        Ok(failed.collect())
    }
}

/// Deletes a group and its offsets. Sent to its coordinator.
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub Text);

impl AdminRequest for DeleteGroup {
    type Answer = ();

    fn request(&self) -> Request {
        DeleteGroupsRequest { groups_names: vec![self.0.clone()], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::DeleteGroups(response) = response else { return Err(ApiError::foreign()) };
        let code = response.results.first().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |result| result.error_code);
        ApiError::check(code, None)
    }
}
