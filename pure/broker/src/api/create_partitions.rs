//! CreatePartitions 0 to 3: adds partitions to topics (KIP-195).
//!
//! 2 is flexible, 3 can be throttled by a quota (KIP-599).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::Refused;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::controller::{Command, NewPartitions, Reply};
use types::{ErrorCode, NodeId, Text};
use wire::create_partitions_request::CreatePartitionsTopic;
use wire::create_partitions_response::CreatePartitionsTopicResult;
use wire::{CreatePartitionsRequest, CreatePartitionsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, mut body: CreatePartitionsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let is_denied = |name: &Text| caller.may(shard, Operation::Alter, ResourceType::Topic, name).is_err();
    let denial = Refused::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, "The topic authorization is failed.");
    let denied = body.topics.extract_if(.., |topic| is_denied(&topic.name));
    let refused = Vec::from_iter(denied.map(|topic| (topic.name, Err(denial.clone()))));
    let names: Vec<Text> = body.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = body.topics.into_iter().map(new_partitions).collect();
    let create = ShardOp::controller(Command::CreatePartitions { topics, validate_only: body.validate_only });
    Step::one(create, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::CreatePartitions(results)) => results,
            other => other.refuse_all(names),
        };
        let topic_result = |(name, result)| {
            let (error_code, error_message) = request.counted_error(shard, result);
            CreatePartitionsTopicResult { name, error_code, error_message, ..Default::default() }
        };
        let results = results.into_iter().chain(refused).map(topic_result).collect();
        request.reply(&CreatePartitionsResponse { results, ..Default::default() })
    })
}

fn new_partitions(topic: CreatePartitionsTopic) -> NewPartitions {
    let nodes = |assignment: wire::create_partitions_request::CreatePartitionsAssignment| {
        assignment.broker_ids.into_iter().map(NodeId).collect()
    };
    NewPartitions {
        topic: topic.name.detached(),
        count: topic.count,
        assignments: topic.assignments.map(|assignments| assignments.into_iter().map(nodes).collect()),
    }
}
