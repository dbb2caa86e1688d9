//! ListGroups 0 to 5.
//!
//! 3 is flexible, 4 filters by state (KIP-518), 5 by type (KIP-848).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::CONSUMER_OFFSETS;
use coordinator::group::command::{Command, ListGroups, Reply};
use types::{ErrorCode, PartitionIndex, Text};
use wire::list_groups_response::ListedGroup;
use wire::{ListGroupsRequest, ListGroupsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ListGroupsRequest) -> Step {
    let filter = ListGroups {
        states: body.states_filter.iter().map(Text::detached).collect(),
        types: body.types_filter.iter().map(Text::detached).collect(),
    };
    let partitions = shard.context.image.topic_by_name(CONSUMER_OFFSETS).map_or(0, |topic| topic.partition_count());
    let shard_ops = (0..partitions)
        .map(PartitionIndex)
        .map(|partition| ShardOp::Group {
            partition,
            command: Box::new(Command::ListGroups(filter.clone())),
            verified: None,
        })
        .collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut groups = Vec::new();
        let mut error_code = ErrorCode::NONE;
        for outcome in outcomes {
            match outcome {
                Outcome::Group(Reply::ListGroups(found)) => groups.extend(found.into_iter().map(listed)),
                other => match other.into_failure().0 {
                    // Some other broker lists the groups of that partition.
                    ErrorCode::NOT_COORDINATOR => {}
                    code => error_code = code,
                },
            }
        }
        let caller = Caller::of(shard, &request);
        if !caller.runs(shard, Operation::Describe) {
            let is_seen =
                |group: &ListedGroup| caller.sees(shard, Operation::Describe, ResourceType::Group, &group.group_id);
            groups.retain(is_seen);
        }
        if !error_code.is_ok() {
            // A partial list would look complete.
            groups.clear();
        }
        request.reply_counted(shard, error_code, &ListGroupsResponse { error_code, groups, ..Default::default() })
    })
}

fn listed(group: coordinator::group::command::Listed) -> ListedGroup {
    ListedGroup {
        group_id: group.group,
        protocol_type: group.protocol_type,
        group_state: Text::from_static(group.state),
        group_type: Text::from_static(group.group_type),
        ..Default::default()
    }
}
