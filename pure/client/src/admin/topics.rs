//! Requests that describe, create and delete topics, add partitions and list eligible leader replicas.

use super::request::{AdminRequest, ApiError, done};
use crate::metadata::{Broker, Metadata, Topic};
use types::{Instant, NodeId, PartitionIndex, Text};
use wire::create_partitions_request::CreatePartitionsTopic;
use wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use wire::delete_topics_request::DeleteTopicState;
use wire::describe_topic_partitions_request::{Cursor, TopicRequest};
use wire::metadata_request::MetadataRequestTopic;
use wire::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeTopicPartitionsRequest, MetadataRequest,
};
use wire::{Request, Response};

/// The cluster and these topics, or all of them. Never creates a topic.
#[derive(Clone, Debug)]
pub struct DescribeTopics {
    pub names: Option<Vec<Text>>,
}

/// Cluster metadata, as one broker reports it.
#[derive(Clone, Debug)]
pub struct Overview {
    /// The cluster id, if reported.
    pub cluster_id: Option<Text>,
    /// The broker for controller requests. With KRaft, this can be any broker.
    pub controller: Option<NodeId>,
    /// The live brokers, sorted by id.
    pub brokers: Vec<Broker>,
    /// The topics, sorted by name. A missing topic has its `error` set.
    pub topics: Vec<Topic>,
}

impl AdminRequest for DescribeTopics {
    type Answer = Overview;

    fn request(&self) -> Request {
        let topic = |name: &Text| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        MetadataRequest {
            topics: self.names.as_ref().map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<Overview, ApiError> {
        let Response::Metadata(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let mut metadata = Metadata::default();
        metadata.update(Instant(0), &response, true);
        Ok(Overview {
            topics: metadata.topics().cloned().collect(),
            cluster_id: metadata.cluster_id,
            controller: metadata.controller,
            brokers: metadata.brokers.into_values().collect(),
        })
    }
}

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// The topic name.
    pub name: Text,
    /// The partition count. Defaults to the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// Defaults to the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Topic configuration overrides, such as `retention.ms`.
    pub configs: Vec<(Text, Text)>,
    /// The replicas of each partition, for manual placement. Leave `partitions` and `replication_factor` unset with it.
    pub assignment: Vec<Vec<NodeId>>,
}

#[derive(Clone, Debug)]
pub struct CreateTopic {
    pub topic: NewTopic,
    /// The timeout on the broker.
    pub timeout_ms: i32,
    /// Validates the request without creating the topic.
    pub validate_only: bool,
}

impl AdminRequest for CreateTopic {
    done!(CreateTopics, topics);

    fn request(&self) -> Request {
        let config = |(name, value): &(Text, Text)| CreatableTopicConfig {
            name: name.clone(),
            value: Some(value.clone()),
            ..Default::default()
        };
        let assignment = |(index, nodes): (usize, &Vec<NodeId>)| CreatableReplicaAssignment {
            partition_index: i32::try_from(index).unwrap_or(i32::MAX),
            broker_ids: nodes.iter().map(|node| node.0).collect(),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: self.topic.name.clone(),
            assignments: self.topic.assignment.iter().enumerate().map(assignment).collect(),
            num_partitions: self.topic.partitions.unwrap_or(-1),
            replication_factor: self.topic.replication_factor.unwrap_or(-1),
            configs: self.topic.configs.iter().map(config).collect(),
            ..Default::default()
        };
        let (timeout_ms, validate_only) = (self.timeout_ms, self.validate_only);
        CreateTopicsRequest { topics: vec![topic], timeout_ms, validate_only, ..Default::default() }.into()
    }
}

#[derive(Clone, Debug)]
pub struct DeleteTopic {
    pub name: Text,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for DeleteTopic {
    done!(DeleteTopics, responses);

    fn request(&self) -> Request {
        // Older versions use `topic_names`, and newer ones `topics`.
        DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: Some(self.name.clone()), ..Default::default() }],
            topic_names: vec![self.name.clone()],
            timeout_ms: self.timeout_ms,
            ..Default::default()
        }
        .into()
    }
}

#[derive(Clone, Debug)]
pub struct CreatePartitions {
    pub topic: Text,
    /// The new total number of partitions.
    pub total: i32,
    /// The timeout on the broker.
    pub timeout_ms: i32,
    /// Validates the request without applying it.
    pub validate_only: bool,
}

impl AdminRequest for CreatePartitions {
    done!(CreatePartitions, results);

    fn request(&self) -> Request {
        let (name, count) = (self.topic.clone(), self.total);
        let topic = CreatePartitionsTopic { name, count, assignments: None, ..Default::default() };
        let (timeout_ms, validate_only) = (self.timeout_ms, self.validate_only);
        CreatePartitionsRequest { topics: vec![topic], timeout_ms, validate_only, ..Default::default() }.into()
    }
}

/// Lists the eligible leader replicas of a topic's partitions (KIP-966).
#[derive(Clone, Debug)]
pub struct DescribeEligible {
    pub topic: Text,
    /// The first partition to describe. A large topic needs several requests.
    pub from: PartitionIndex,
}

/// A partition, its eligible leader replicas (ELR) and its last known ELR.
pub type EligibleLeaderReplicas = (PartitionIndex, Vec<NodeId>, Vec<NodeId>);

impl AdminRequest for DescribeEligible {
    /// One page of partitions, and the first partition of the next page.
    type Answer = (Vec<EligibleLeaderReplicas>, Option<PartitionIndex>);

    fn request(&self) -> Request {
        let topics = vec![TopicRequest { name: self.topic.clone(), ..Default::default() }];
        let cursor = Cursor { topic_name: self.topic.clone(), partition_index: self.from.0, ..Default::default() };
        DescribeTopicPartitionsRequest { topics, cursor: Some(cursor), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeTopicPartitions(response) = response else { return Err(ApiError::foreign()) };
        let topic = response.topics.first().ok_or_else(ApiError::foreign)?;
        ApiError::check(topic.error_code, None)?;
        let nodes = |ids: &Option<Vec<i32>>| ids.iter().flatten().copied().map(NodeId).collect();
        let eligible = topic.partitions.iter().map(|known| {
            (
                PartitionIndex(known.partition_index),
                nodes(&known.eligible_leader_replicas),
                nodes(&known.last_known_elr),
            )
        });
        let next = response.next_cursor.as_ref().map(|cursor| PartitionIndex(cursor.partition_index));
        // A cursor that does not advance would loop forever.
        Ok((eligible.collect(), next.filter(|next| *next > self.from)))
    }
}
