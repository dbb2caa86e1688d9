//! Requests for partition reassignment, leader election and log directory moves (KIP-455, KIP-460, KIP-113).

use super::request::{AdminRequest, ApiError, PartitionResults, by_topic, each, indexes_by_topic, to_topic_partition};
use crate::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, Text};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::elect_leaders_request::TopicPartitions;
use wire::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest, Request, Response,
};

/// Starts or cancels partition reassignments.
#[derive(Clone, Debug)]
pub struct AlterReassignments {
    /// The target replicas of each partition, preferred leader first. `None` cancels a reassignment in progress.
    pub targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>>,
    /// If false, a partition whose target has another replication factor is refused. Kafka before 4.1 ignores this.
    pub allow_replication_factor_change: bool,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for AlterReassignments {
    /// The partitions that failed.
    type Answer = Vec<(TopicPartition, ApiError)>;

    fn request(&self) -> Request {
        let partitions = self.targets.iter().map(|((name, index), target)| {
            let replicas = target.as_ref().map(|nodes| nodes.iter().map(|node| node.0).collect());
            (name, ReassignablePartition { partition_index: index.0, replicas, ..Default::default() })
        });
        let topic = |(name, partitions)| ReassignableTopic { name, partitions, ..Default::default() };
        let topics = by_topic(partitions).map(topic).collect();
        let (timeout_ms, allow_replication_factor_change) = (self.timeout_ms, self.allow_replication_factor_change);
        AlterPartitionReassignmentsRequest { timeout_ms, allow_replication_factor_change, topics, ..Default::default() }
            .into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::AlterPartitionReassignments(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let each = each!(response.responses, name, partitions, partition_index, |known| {
            ApiError::check(known.error_code, known.error_message.as_ref())
        });
        Ok(each.into_iter().filter_map(|(partition, result)| Some((partition, result.err()?))).collect())
    }
}

/// Lists the reassignments in progress.
#[derive(Clone, Debug)]
pub struct ListReassignments {
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

/// A partition reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// All current replicas, including those being added and removed.
    pub replicas: Vec<NodeId>,
    /// The replicas being added.
    pub adding: Vec<NodeId>,
    /// The replicas being removed.
    pub removing: Vec<NodeId>,
}

impl Reassignment {
    /// Returns the replicas after the reassignment completes.
    #[must_use]
    pub fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().copied().filter(|node| !self.removing.contains(node)).collect()
    }
}

impl AdminRequest for ListReassignments {
    type Answer = BTreeMap<TopicPartition, Reassignment>;

    fn request(&self) -> Request {
        ListPartitionReassignmentsRequest { timeout_ms: self.timeout_ms, topics: None, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ListPartitionReassignments(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let moves = each!(response.topics, name, partitions, partition_index, |known| Reassignment {
            replicas: nodes(&known.replicas),
            adding: nodes(&known.adding_replicas),
            removing: nodes(&known.removing_replicas),
        });
        Ok(moves.into_iter().collect())
    }
}

/// Elects the preferred leaders that are in sync or, if `unclean`, any live replica of a leaderless partition, which
/// may lose records.
#[derive(Clone, Debug)]
pub struct ElectLeaders {
    pub unclean: bool,
    /// The topic partitions. `None` selects all.
    pub partitions: Option<Vec<TopicPartition>>,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for ElectLeaders {
    /// The result for each partition. One that needs no election fails with `ELECTION_NOT_NEEDED`.
    type Answer = PartitionResults<()>;

    fn request(&self) -> Request {
        let topic = |(topic, partitions): (Text, Vec<i32>)| TopicPartitions { topic, partitions, ..Default::default() };
        let topic_partitions =
            self.partitions.as_ref().map(|partitions| indexes_by_topic(partitions).map(topic).collect());
        let (election_type, timeout_ms) = (i8::from(self.unclean), self.timeout_ms);
        ElectLeadersRequest { election_type, topic_partitions, timeout_ms, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ElectLeaders(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        Ok(each!(response.replica_election_results, topic, partition_result, partition_id, |known| {
            ApiError::check(known.error_code, known.error_message.as_ref())
        }))
    }
}

/// Moves replicas to other log directories of the receiving broker.
#[derive(Clone, Debug)]
pub struct AlterReplicaLogDirs(pub BTreeMap<TopicPartition, String>);

impl AdminRequest for AlterReplicaLogDirs {
    type Answer = PartitionResults<()>;

    fn request(&self) -> Request {
        let dirs: BTreeSet<&String> = self.0.values().collect();
        let topic = |(name, partitions)| AlterReplicaLogDirTopic { name, partitions, ..Default::default() };
        let dir = |path: &String| {
            let topic_partitions = self.0.iter().filter(|(_, to)| *to == path).map(|(partition, _)| partition);
            let topics = indexes_by_topic(topic_partitions).map(topic).collect();
            AlterReplicaLogDir { path: Text::from(path.as_str()), topics, ..Default::default() }
        };
        AlterReplicaLogDirsRequest { dirs: dirs.into_iter().map(dir).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::AlterReplicaLogDirs(response) = response else { return Err(ApiError::foreign()) };
        Ok(each!(response.results, topic_name, partitions, partition_index, |known| {
            ApiError::check(known.error_code, None)
        }))
    }
}
