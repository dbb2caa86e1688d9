//! Requests that describe the metadata quorum and change its voters (KIP-595, KIP-853).

use super::request::{AdminRequest, ApiError, done};
use std::collections::BTreeMap;
use types::{LeaderEpoch, NodeId, Offset, Text, Timestamp, Uuid};
use wire::describe_quorum_request::{PartitionData, TopicData};
use wire::describe_quorum_response::ReplicaState;
use wire::{AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, Request, Response};

/// The only topic that DescribeQuorum supports.
const METADATA_TOPIC: Text = Text::from_static("__cluster_metadata");

#[derive(Clone, Copy, Debug)]
pub struct DescribeQuorum;

/// The state of the KRaft metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The active controller.
    pub leader: Option<NodeId>,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The high watermark of the metadata log.
    pub high_watermark: Offset,
    /// The voters, including the leader.
    pub voters: Vec<QuorumReplica>,
    /// The nodes that replicate the log without voting.
    pub observers: Vec<QuorumReplica>,
    /// The voters' endpoints, if reported.
    pub listeners: BTreeMap<NodeId, Vec<VoterListener>>,
}

/// The replication state of a voter or observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node id.
    pub node: NodeId,
    /// The id of its metadata directory, or zero if unknown.
    pub directory: Uuid,
    /// Its log end offset, if known.
    pub end: Option<Offset>,
    /// The time of its last fetch, by the leader's clock. For the leader, the time of the response.
    pub last_fetch: Option<Timestamp>,
    /// When it was last caught up with the leader.
    pub last_caught_up: Option<Timestamp>,
}

/// A voter's endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterListener {
    /// The listener name.
    pub name: Text,
    /// The host name or IP address.
    pub host: Text,
    /// The TCP port.
    pub port: u16,
}

impl Quorum {
    /// Returns how many offsets a replica is behind the leader, if known.
    #[must_use]
    pub fn lag(&self, replica: &QuorumReplica) -> Option<i64> {
        let leader = self.voters.iter().find(|voter| Some(voter.node) == self.leader)?;
        Some(leader.end?.minus(replica.end?).max(0))
    }
}

impl AdminRequest for DescribeQuorum {
    type Answer = Quorum;

    fn request(&self) -> Request {
        let partitions = vec![PartitionData { partition_index: 0, ..Default::default() }];
        let topic = TopicData { topic_name: METADATA_TOPIC, partitions, ..Default::default() };
        DescribeQuorumRequest { topics: vec![topic], ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Quorum, ApiError> {
        let Response::DescribeQuorum(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let partition = response.topics.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or_else(ApiError::foreign)?;
        ApiError::check(partition.error_code, partition.error_message.as_ref())?;
        let listener = |known: &wire::describe_quorum_response::Listener| VoterListener {
            name: known.name.detached(),
            host: known.host.detached(),
            port: known.port,
        };
        let node = |known: &wire::describe_quorum_response::Node| {
            (NodeId(known.node_id), known.listeners.iter().map(listener).collect())
        };
        Ok(Quorum {
            leader: Some(NodeId(partition.leader_id)).filter(|node| node.0 >= 0),
            epoch: LeaderEpoch(partition.leader_epoch),
            high_watermark: Offset(partition.high_watermark),
            voters: partition.current_voters.iter().map(replica).collect(),
            observers: partition.observers.iter().map(replica).collect(),
            listeners: response.nodes.iter().map(node).collect(),
        })
    }
}

fn replica(known: &ReplicaState) -> QuorumReplica {
    QuorumReplica {
        node: NodeId(known.replica_id),
        directory: known.replica_directory_id,
        end: Some(Offset(known.log_end_offset)).filter(|offset| offset.0 >= 0),
        last_fetch: Some(Timestamp(known.last_fetch_timestamp)).filter(|at| at.0 >= 0),
        last_caught_up: Some(Timestamp(known.last_caught_up_timestamp)).filter(|at| at.0 >= 0),
    }
}

/// Promotes an observer of the metadata log to a voter.
#[derive(Clone, Debug)]
pub struct AddVoter {
    pub cluster_id: Option<Text>,
    pub node: NodeId,
    pub directory: Uuid,
    pub listeners: Vec<VoterListener>,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

impl AdminRequest for AddVoter {
    done!(AddRaftVoter);

    fn request(&self) -> Request {
        let listener = |known: &VoterListener| wire::add_raft_voter_request::Listener {
            name: known.name.clone(),
            host: known.host.clone(),
            port: known.port,
            ..Default::default()
        };
        AddRaftVoterRequest {
            cluster_id: self.cluster_id.clone(),
            timeout_ms: self.timeout_ms,
            voter_id: self.node.0,
            voter_directory_id: self.directory,
            listeners: self.listeners.iter().map(listener).collect(),
            ..Default::default()
        }
        .into()
    }
}

/// Removes a voter from the quorum.
#[derive(Clone, Debug)]
pub struct RemoveVoter {
    pub cluster_id: Option<Text>,
    pub node: NodeId,
    pub directory: Uuid,
}

impl AdminRequest for RemoveVoter {
    done!(RemoveRaftVoter);

    fn request(&self) -> Request {
        RemoveRaftVoterRequest {
            cluster_id: self.cluster_id.clone(),
            voter_id: self.node.0,
            voter_directory_id: self.directory,
            ..Default::default()
        }
        .into()
    }
}
