//! DescribeGroups 0 to 6.
//!
//! 3 has authorised operations (KIP-430), 4 static members (KIP-345), 5 is flexible, 6 returns GROUP_ID_NOT_FOUND
//! (KIP-1043).

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::command::{Command, DescribeGroups, Described, DescribedMember, Reply};
use types::Text;
use wire::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use wire::{DescribeGroupsRequest, DescribeGroupsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeGroupsRequest) -> Step {
    if let Some(refused) = refuse_repeats(&request, body.groups.iter()) {
        return refused;
    }
    let knows_group_id_not_found = request.version >= 6;
    let caller = Caller::of(shard, &request);
    let describe = |group: &Text| {
        let allowed = caller.may(shard, Operation::Describe, ResourceType::Group, group);
        let groups = vec![group.detached()];
        let command = Command::DescribeGroups(DescribeGroups { groups, knows_group_id_not_found });
        Groups::shard_op(&shard.context, group, command).where_allowed(allowed)
    };
    let shard_ops = body.groups.iter().map(describe).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut groups = Vec::with_capacity(outcomes.len());
        for (group_id, outcome) in body.groups.into_iter().zip(outcomes) {
            match outcome {
                Outcome::Group(Reply::DescribeGroups(described)) => {
                    groups.extend(described.into_iter().map(described_group));
                }
                other => {
                    let (error_code, message) = other.into_failure();
                    let error_message = Some(Text::from(message));
                    groups.push(DescribedGroup { error_code, error_message, group_id, ..Default::default() });
                }
            }
        }
        if body.include_authorized_operations {
            for group in groups.iter_mut().filter(|group| group.error_code.is_ok()) {
                group.authorized_operations = caller.operations(shard, ResourceType::Group, &group.group_id);
            }
        }
        request.count_errors(shard, groups.iter().map(|group| group.error_code));
        request.reply(&DescribeGroupsResponse { groups, ..Default::default() })
    })
}

fn described_group(group: Described) -> DescribedGroup {
    let member = |member: DescribedMember| DescribedGroupMember {
        member_id: member.member,
        group_instance_id: member.instance,
        client_id: member.client_id,
        client_host: member.client_host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
        ..Default::default()
    };
    DescribedGroup {
        error_code: group.error,
        error_message: group.message.map(Text::from),
        group_id: group.group,
        group_state: Text::from_static(group.state),
        protocol_type: group.protocol_type,
        protocol_data: group.protocol,
        members: group.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}
