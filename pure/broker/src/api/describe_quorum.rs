//! DescribeQuorum 0 to 2: the metadata quorum's leader and the progress of its replicas.
//!
//! 1 has the replicas' fetch timestamps (KIP-836), 2 names directories and endpoints (KIP-853).

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::raft::METADATA_NAME;
use quorum::{Description, Endpoint, ReplicaView};
use types::{ErrorCode, NodeId, Text};
use wire::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use wire::{DescribeQuorumRequest, DescribeQuorumResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: DescribeQuorumRequest) -> Step {
    let is_metadata = matches!(
        &body.topics[..],
        [topic] if *topic.topic_name == *METADATA_NAME
            && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0)
    );
    if !is_metadata {
        return request.reply(&unknown(body));
    }
    Step::one(ShardOp::DescribeQuorum, move |shard, outcome| {
        let response = match outcome {
            Outcome::QuorumView(Some(view)) => response(*view),
            Outcome::QuorumView(None) => {
                DescribeQuorumResponse { error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER, ..Default::default() }
            }
            other => DescribeQuorumResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

/// The response to a request for anything but the metadata partition: each named partition is unknown.
fn unknown(body: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let message = format!("only partition 0 of {METADATA_NAME} has a quorum");
    let topic = |topic: wire::describe_quorum_request::TopicData| TopicData {
        topic_name: topic.topic_name,
        partitions: (topic.partitions.iter())
            .map(|partition| PartitionData {
                partition_index: partition.partition_index,
                error_code,
                error_message: Some(Text::from(message.as_str())),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    };
    DescribeQuorumResponse { topics: body.topics.into_iter().map(topic).collect(), ..Default::default() }
}

fn response(view: Description) -> DescribeQuorumResponse {
    let replica = |replica: &ReplicaView| ReplicaState {
        replica_id: replica.id.0,
        replica_directory_id: replica.directory,
        log_end_offset: replica.log_end_offset.0,
        last_fetch_timestamp: replica.last_fetch.0,
        last_caught_up_timestamp: replica.last_caught_up.0,
        ..Default::default()
    };
    let node = |(id, endpoint): (NodeId, Endpoint)| Node {
        node_id: id.0,
        listeners: vec![Listener {
            name: view.listener.clone(),
            host: endpoint.host,
            port: endpoint.port,
            ..Default::default()
        }],
        ..Default::default()
    };
    let partition = PartitionData {
        partition_index: 0,
        leader_id: view.leader.0,
        leader_epoch: view.epoch.0,
        high_watermark: view.high_watermark.0,
        current_voters: view.voters.iter().map(replica).collect(),
        observers: view.observers.iter().map(replica).collect(),
        ..Default::default()
    };
    let topic = TopicData { topic_name: METADATA_NAME, partitions: vec![partition], ..Default::default() };
    DescribeQuorumResponse {
        topics: vec![topic],
        nodes: view.nodes.into_iter().map(node).collect(),
        ..Default::default()
    }
}
