//! CreateTopics 0 to 7.
//!
//! 4 accepts -1 for the defaults (KIP-464), 5 is flexible and returns the topic as it was created (KIP-525), 7 its id
//! (KIP-516).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::Refused;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::config::{ConfigEntry, REMOTE_TOPIC_ID};
use ::metadata::controller::{Command, CreatedTopic, NewTopic, Reply};
use types::{ErrorCode, NodeId, PartitionIndex, Text};
use wire::create_topics_request::CreatableTopic;
use wire::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use wire::{CreateTopicsRequest, CreateTopicsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, mut body: CreateTopicsRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let denied = caller.deny_creations(shard, &mut body.topics, |topic| &topic.name);
    let denial = Refused::new(ErrorCode::TOPIC_AUTHORIZATION_FAILED, "Authorization failed.");
    let mut refused = Vec::from_iter(denied.into_iter().map(|topic| (topic.name, Err(denial.clone()))));
    // The records may be those of a deleted topic that the caller could not read.
    let adopts = |topic: &CreatableTopic| topic.configs.iter().any(|config| config.name == REMOTE_TOPIC_ID);
    if body.topics.iter().any(adopts)
        && let Err(code) = caller.may_on_cluster(shard, Operation::Alter)
    {
        let denial = || Err(Refused::new(code, format!("{REMOTE_TOPIC_ID} requires ALTER on the cluster.")));
        refused.extend(body.topics.extract_if(.., |topic| adopts(topic)).map(|topic| (topic.name, denial())));
    }
    let names: Vec<Text> = body.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = body.topics.into_iter().map(new_topic).collect();
    let create = ShardOp::controller(Command::CreateTopics { topics, validate_only: body.validate_only });
    Step::one(create, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::CreateTopics(results)) => results,
            other => other.refuse_all(names),
        };
        let results = results.into_iter().chain(refused);
        let mut topics: Vec<_> = results.map(|(name, result)| topic_result(name, result)).collect();
        for topic in topics.iter_mut().filter(|topic| topic.error_code.is_ok()) {
            if !caller.sees(shard, Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
                (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, None);
                topic.topic_config_error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED.0;
            }
        }
        request.count_errors(shard, topics.iter().map(|topic| topic.error_code));
        request.reply(&CreateTopicsResponse { topics, ..Default::default() })
    })
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    let assignment = |entry: wire::create_topics_request::CreatableReplicaAssignment| {
        (PartitionIndex(entry.partition_index), entry.broker_ids.into_iter().map(NodeId).collect())
    };
    NewTopic {
        name: topic.name.detached(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.into_iter().map(assignment).collect(),
        configs: topic
            .configs
            .into_iter()
            .map(|config| (config.name.detached(), config.value.as_ref().map(Text::detached)))
            .collect(),
        living_only: false,
    }
}

fn topic_result(name: Text, result: Result<CreatedTopic, Refused>) -> CreatableTopicResult {
    match result {
        Ok(created) => CreatableTopicResult {
            name,
            topic_id: created.id,
            error_message: None,
            num_partitions: created.partitions,
            replication_factor: created.replication_factor,
            configs: Some(created.configs.into_iter().map(config).collect()),
            ..Default::default()
        },
        Err(refused) => CreatableTopicResult {
            name,
            error_code: refused.code,
            error_message: Some(Text::from(refused.message)),
            ..Default::default()
        },
    }
}

fn config(entry: ConfigEntry) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.sensitive,
        ..Default::default()
    }
}
