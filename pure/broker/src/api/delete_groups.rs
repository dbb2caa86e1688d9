//! DeleteGroups 0 to 3.
//!
//! 2 is flexible. 3 has an error message, which Kafka sets only if a topology description plugin fails to delete.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::command::{Command, DeleteGroups, Reply};
use std::collections::BTreeSet;
use types::Text;
use wire::delete_groups_response::DeletableGroupResult;
use wire::{DeleteGroupsRequest, DeleteGroupsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, mut body: DeleteGroupsRequest) -> Step {
    let mut seen = BTreeSet::new();
    body.groups_names.retain(|group| seen.insert(group.clone()));
    let caller = Caller::of(shard, &request);
    let delete = |group: &Text| {
        let allowed = caller.may(shard, Operation::Delete, ResourceType::Group, group);
        let groups = vec![group.detached()];
        Groups::shard_op(&shard.context, group, Command::DeleteGroups(DeleteGroups { groups })).where_allowed(allowed)
    };
    let shard_ops = body.groups_names.iter().map(delete).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut results = Vec::with_capacity(outcomes.len());
        for (group_id, outcome) in body.groups_names.into_iter().zip(outcomes) {
            let error_code = match outcome {
                Outcome::Group(Reply::DeleteGroups(deleted)) => deleted.first().map_or_else(Default::default, |d| d.1),
                other => other.into_failure().0,
            };
            shard.context.metrics.error(request.key, error_code);
            results.push(DeletableGroupResult { group_id, error_code, ..Default::default() });
        }
        request.reply(&DeleteGroupsResponse { results, ..Default::default() })
    })
}
