//! Finds, creates and checks the topic.

use super::replicas::{MIN_IN_SYNC, REPLICAS};
use super::{Connection, Failure, Store};
use crate::api::ApiError;
use crate::api::error::STORE_ERROR;
use std::time::Duration;
use vltava_client::batches::DescribeTopics;
use vltava_client::{
    ConfigResource, ErrorCode, LeaderEpoch, NewTopic, NodeId, PartitionIndex, TopicId, TopicPartition,
};

const WITNESS_TIMEOUT: Duration = Duration::from_millis(300);
/// The largest request's schema, with its key and a checkpoint.
const BATCH_BYTES_MAX: usize = crate::BODY_BYTES_MAX + (1 << 20);

/// The topic's only partition.
#[derive(Clone, Debug)]
pub struct Leader {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub node: NodeId,
    pub epoch: LeaderEpoch,
    pub replicas: Vec<NodeId>,
    pub in_sync_count: usize,
    /// The other in-sync replicas, if no write can be confirmed without one of them or the leader.
    witnesses: Option<Vec<NodeId>>,
}

impl Store {
    /// `None` if the controller confirms that the topic does not exist. A broker may not have learned of it yet.
    pub(super) async fn leader(&self) -> Result<Option<Leader>, Failure> {
        let (client, name) = (self.client(Connection::Reads).await?, self.options.topic.as_str());
        let topic = match client.topic(name).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                let probe = NewTopic {
                    name: name.into(),
                    partitions: Some(1),
                    replication_factor: Some(1),
                    ..NewTopic::default()
                };
                return Ok(client.try_create_topic(probe, true).await.map(|()| None)?);
            }
            described => described?,
        };
        let [partition] = &topic.partitions[..] else {
            let message =
                format!("the topic {name} has {} partitions, but a registry needs exactly one", topic.partitions.len());
            return Err(ApiError::new(STORE_ERROR, message).into());
        };
        let node = partition.leader.ok_or_else(|| Failure::Temporary("it has no leader".to_owned()))?;
        let (epoch, has_half) = (partition.leader_epoch, partition.isr.len() * 2 >= partition.replicas.len());
        let witnesses = has_half.then(|| partition.isr.iter().copied().filter(|replica| *replica != node).collect());
        Ok(Some(Leader {
            partition: (topic.name.clone(), PartitionIndex(0)),
            topic_id: topic.id,
            node,
            epoch,
            replicas: partition.replicas.clone(),
            in_sync_count: partition.isr.len(),
            witnesses,
        }))
    }

    /// A leader that was cut off does not know that it was replaced, and would return an old end of the log. One of its
    /// followers would know. If they cannot all tell, the leader has to commit a record.
    pub(super) async fn confirm_leader(&self, leader: &Leader) -> Result<(), Failure> {
        let (client, request) =
            (self.client(Connection::Reads).await?, DescribeTopics { names: Some(vec![leader.partition.0.clone()]) });
        let Some(witnesses) = &leader.witnesses else { return self.append_noop(leader, None).await };
        for witness in witnesses {
            let Ok(Ok(overview)) = tokio::time::timeout(WITNESS_TIMEOUT, client.request_once(*witness, &request)).await
            else {
                return self.append_noop(leader, None).await;
            };
            if overview.topics.iter().flat_map(|topic| &topic.partitions).any(|it| it.leader_epoch > leader.epoch) {
                return Err(Failure::Temporary("its leader has changed".to_owned()));
            }
        }
        Ok(())
    }

    pub(super) async fn create_topic(&self) -> Result<(), Failure> {
        let client = self.client(Connection::Appends).await?;
        // Brokers that are down count, so that an outage does not decide the topic's durability.
        let replicas = client.describe_cluster().await?.brokers.len().clamp(1, REPLICAS);
        let configs = [
            ("cleanup.policy", "compact".to_owned()),
            ("flush.messages", "1".to_owned()),
            ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ];
        let quorum = (replicas > 1).then(|| (MIN_IN_SYNC.0, MIN_IN_SYNC.1.to_owned()));
        let topic = NewTopic {
            name: self.options.topic.as_str().into(),
            partitions: Some(1),
            replication_factor: i16::try_from(replicas).ok(),
            configs: configs.into_iter().chain(quorum).map(|(name, value)| (name.into(), value.into())).collect(),
            ..NewTopic::default()
        };
        match client.try_create_topic(topic, false).await {
            Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => Ok(()),
            created => Ok(created?),
        }
    }

    pub(super) async fn topic_config(&self, leader: &Leader, name: &str) -> Result<Option<String>, Failure> {
        let client = self.client(Connection::Reads).await?;
        let configs = client.configs_from(leader.node, ConfigResource::Topic(leader.partition.0.clone())).await?;
        Ok(configs.into_iter().find(|config| config.name == name).and_then(|config| config.value))
    }

    /// Why retention could delete what is written, as in a topic that a client created automatically.
    pub(super) async fn retention_risk(&self, leader: &Leader) -> Result<Option<String>, Failure> {
        let (policy, name) = (self.topic_config(leader, "cleanup.policy").await?, &leader.partition.0);
        let remedy = format!("retention would delete schemas from the topic {name}: set its cleanup.policy to compact");
        Ok((policy.as_deref() != Some("compact")).then_some(remedy))
    }
}
