//! CreatePartitions 0 to 3: adds partitions to topics (KIP-195).
//!
//! 2 is flexible, 3 can be throttled by a quota (KIP-599).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields};
use ::metadata::Refused;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::controller::{Command, NewPartitions, Reply};
use types::{NodeId, Text};
use wire::create_partitions_request::CreatePartitionsTopic;
use wire::create_partitions_response::CreatePartitionsTopicResult;
use wire::{CreatePartitionsRequest, CreatePartitionsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, mut body: CreatePartitionsRequest) -> Step {
    let (caller, mut refused) = (Caller::of(shard, &request), Vec::new());
    body.topics.retain(|topic| {
        let may = caller.may(shard, Operation::Alter, ResourceType::Topic, &topic.name);
        refused.extend(
            may.err().map(|code| (topic.name.clone(), Err(Refused::new(code, "The topic authorization is failed.")))),
        );
        may.is_ok()
    });
    let names: Vec<Text> = body.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = body.topics.into_iter().map(new_partitions).collect();
    let create = ShardOp::controller(Command::CreatePartitions { topics, validate_only: body.validate_only });
    Step::one(create, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::CreatePartitions(results)) => results,
            other => other.refuse_all(names),
        };
        let topic_result = |(name, result)| {
            let (error_code, error_message) = error_fields(result);
            shard.context.metrics.error(request.key, error_code);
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
