//! ElectLeaders 0 to 2: preferred and unclean leader election.
//!
//! 1 has unclean elections (KIP-460), 2 is flexible.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step, error_fields};
use ::metadata::Refused;
use ::metadata::acl::Operation;
use ::metadata::controller::{Command, ElectionKind, Reply};
use types::{ErrorCode, PartitionIndex, Text, group_by};
use wire::elect_leaders_request::TopicPartitions;
use wire::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use wire::{ElectLeadersRequest, ElectLeadersResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ElectLeadersRequest) -> Step {
    if let Err(code) = Caller::of(shard, &request).may_on_cluster(shard, Operation::Alter) {
        shard.context.metrics.error(request.key, code);
        return refuse(&request, body, code, &code.to_string());
    }
    let code = if request.version == 0 { 0 } else { body.election_type };
    let Some(kind) = ElectionKind::from_code(code) else {
        let message = format!("unknown election type {code}: expected 0 (preferred) or 1 (unclean)");
        return refuse(&request, body, ErrorCode::INVALID_REQUEST, &message);
    };
    let partitions = body.topic_partitions.map(|topics| {
        let pairs = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.detached(), PartitionIndex(*index))));
        pairs.collect()
    });
    let elect = ShardOp::controller(Command::ElectLeaders { kind, partitions });
    Step::one(elect, move |shard, outcome| {
        let response = match outcome {
            Outcome::Controller(Reply::ElectLeaders(results)) => {
                ElectLeadersResponse { replica_election_results: by_topic(results), ..Default::default() }
            }
            other => ElectLeadersResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

/// Fails the request and each of its partitions with the same error.
fn refuse(request: &Request, body: ElectLeadersRequest, error_code: ErrorCode, message: &str) -> Step {
    let refused = |partition: &i32| PartitionResult {
        partition_id: *partition,
        error_code,
        error_message: Some(Text::from(message)),
        ..Default::default()
    };
    let topic = |topic: TopicPartitions| ReplicaElectionResult {
        partition_result: topic.partitions.iter().map(refused).collect(),
        topic: topic.topic,
        ..Default::default()
    };
    let replica_election_results = body.topic_partitions.into_iter().flatten().map(topic).collect();
    request.reply(&ElectLeadersResponse { error_code, replica_election_results, ..Default::default() })
}

fn by_topic(results: Vec<(Text, PartitionIndex, Result<(), Refused>)>) -> Vec<ReplicaElectionResult> {
    let partitions = results.into_iter().map(|(topic, index, result)| {
        let (error_code, error_message) = error_fields(result);
        (topic, PartitionResult { partition_id: index.0, error_code, error_message, ..Default::default() })
    });
    let topic = |(topic, partition_result)| ReplicaElectionResult { topic, partition_result, ..Default::default() };
    group_by(partitions).into_iter().map(topic).collect()
}
