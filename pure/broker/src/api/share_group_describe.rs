//! ShareGroupDescribe 1 (KIP-932).

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::share_group_heartbeat::{authorize, error_of, group_op, reply_of};
use super::{Request, Shard, Step};
use crate::interface::rpc::KAFKA_DEFAULTS_TAG;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::group::share::{self, Command, Described, Reply, by_topic};
use types::{ErrorCode, Text};
use wire::share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
use wire::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ShareGroupDescribeRequest) -> Step {
    if let Some(refused) = refuse_repeats(&request, body.group_ids.iter()) {
        return refused;
    }
    let caller = Caller::of(shard, &request);
    let asks_for_defaults = body.unknown_tagged_fields.get(KAFKA_DEFAULTS_TAG).is_some();
    let op = |group: &Text| {
        let allowed = match asks_for_defaults {
            true => caller.may_on_cluster(shard, Operation::ClusterAction).map_err(Into::into),
            false => authorize(shard, &caller, Operation::Describe, group),
        };
        group_op(shard, group, allowed.map(|()| Command::Describe { group: group.clone() }))
    };
    Step::all(body.group_ids.iter().map(op).collect(), move |shard, outcomes| {
        let mut groups = Vec::with_capacity(outcomes.len());
        for (group_id, outcome) in body.group_ids.into_iter().zip(outcomes) {
            let mut group = match reply_of(outcome) {
                Ok(Reply::Described(described)) if asks_for_defaults => defaults(&described),
                Ok(Reply::Described(described)) => visible(shard, &caller, described_group(shard, described)),
                other => failed(error_of(other)),
            };
            if body.include_authorized_operations && group.error_code.is_ok() {
                group.authorized_operations = caller.operations(shard, ResourceType::Group, &group_id);
            }
            shard.context.metrics.error(request.key, group.error_code);
            groups.push(DescribedGroup { group_id, ..group });
        }
        request.reply(&ShareGroupDescribeResponse { groups, ..Default::default() })
    })
}

fn failed((error_code, error_message): (ErrorCode, Option<Text>)) -> DescribedGroup {
    DescribedGroup { error_code, error_message, ..Default::default() }
}

fn defaults(described: &Described) -> DescribedGroup {
    let mut group = DescribedGroup::default();
    if !described.has_safe_defaults {
        group.unknown_tagged_fields.push(KAFKA_DEFAULTS_TAG, bytes::Bytes::new());
    }
    group
}

fn visible(shard: &Shard, caller: &Caller, group: DescribedGroup) -> DescribedGroup {
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let message = "Describing this group requires Describe on every topic that is assigned in it.";
    match topics.try_for_each(|topic| caller.may(shard, Operation::Describe, ResourceType::Topic, &topic.topic_name)) {
        Ok(()) => group,
        Err(code) => failed((code, Some(Text::from_static(message)))),
    }
}

fn described_group(shard: &Shard, group: Described) -> DescribedGroup {
    let topic = |(topic_id, partitions)| {
        Some(TopicPartitions { topic_id, topic_name: shard.topic_name(topic_id)?, partitions, ..Default::default() })
    };
    let member = |(member_id, member): (Text, share::Member)| Member {
        member_id,
        rack_id: member.subscription.rack,
        member_epoch: member.epoch,
        client_id: member.subscription.client_id,
        client_host: member.subscription.client_host,
        subscribed_topic_names: member.subscription.topics.into_iter().collect(),
        assignment: Assignment {
            topic_partitions: by_topic(&member.assignment).into_iter().filter_map(topic).collect(),
            ..Default::default()
        },
        ..Default::default()
    };
    DescribedGroup {
        group_state: Text::from_static(group.state),
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: Text::from_static(group.assignor),
        members: group.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}
