//! Converts between the quorum's messages and Kafka's Raft RPCs. These list topics and partitions, which here is always
//! the one partition of the metadata log.

mod epochs;
mod fetch;
pub(crate) mod progress;
mod snapshot;
mod vote;
mod voters;

use quorum::{Call, Endpoint, LeaderView, Response};
use types::codec::TaggedFields;
use types::{LeaderEpoch, NodeId, Text, Uuid};

/// Kafka's fixed name and id of the metadata log.
pub(crate) const METADATA_TOPIC: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
pub(crate) const METADATA_NAME: Text = Text::from_static(metadata::names::CLUSTER_METADATA);

/// A request that carries a cluster id and tagged fields.
pub(crate) trait InCluster: wire::Call {
    fn cluster_id(&self) -> Option<Text>;
    fn tagged_fields(&self) -> &TaggedFields;
    fn tagged_fields_of(response: &mut Self::Response) -> &mut TaggedFields;
}

macro_rules! in_cluster {
    ($($request:ident)*) => {
        $(impl InCluster for wire::$request {
            fn cluster_id(&self) -> Option<Text> {
                self.cluster_id.clone()
            }

            fn tagged_fields(&self) -> &TaggedFields {
                &self.unknown_tagged_fields
            }

            fn tagged_fields_of(response: &mut Self::Response) -> &mut TaggedFields {
                &mut response.unknown_tagged_fields
            }
        })*
    };
}

in_cluster!(VoteRequest BeginQuorumEpochRequest EndQuorumEpochRequest FetchRequest FetchSnapshotRequest);
in_cluster!(AddRaftVoterRequest RemoveRaftVoterRequest UpdateRaftVoterRequest);

/// A wire request that is a call to the quorum.
pub(crate) trait Rpc: wire::Call + InCluster {
    /// The preferred version.
    const VERSION: i16;
    /// Whether this is a pre-vote, which an older version would turn into a vote.
    fn is_pre_vote(&self) -> bool {
        false
    }
    /// `None` if the request does not name the metadata log.
    fn call(&self) -> Option<Call>;
    /// Converts the quorum's response to the wire message.
    fn to_wire(&self, response: Response) -> Self::Response;
    /// Converts another node's wire response for the quorum. The default is for requests that the quorum never sends.
    fn read(_: Self::Response) -> Option<Response> {
        None
    }
}

fn leader_view(id: i32, epoch: i32, endpoint: Option<(Text, u16)>) -> LeaderView {
    LeaderView {
        leader: (id >= 0).then_some(NodeId(id)),
        epoch: LeaderEpoch(epoch),
        endpoint: endpoint.map(|(host, port)| Endpoint { host: host.detached(), port }),
    }
}

/// The leader's endpoint in a wire response.
macro_rules! node_endpoints {
    ($leader:expr, $node:ident) => {{
        let (leader, endpoint) = (&$leader, $leader.endpoint.as_ref());
        let node = endpoint.map(|at| $node {
            node_id: leader_id(leader),
            host: at.host.clone(),
            port: at.port.into(),
            ..Default::default()
        });
        node.into_iter().collect()
    }};
}
use node_endpoints;

fn leader_id(view: &LeaderView) -> i32 {
    view.leader.map_or(-1, |leader| leader.0)
}

pub(crate) use epochs::{begin_request, end_request};
pub(crate) use fetch::{fetch_request, is_of_metadata};
pub(crate) use snapshot::snapshot_request;
pub(crate) use vote::vote_request;
pub(crate) use voters::update_request;

pub(crate) fn describe_request() -> wire::DescribeQuorumRequest {
    use wire::describe_quorum_request::{PartitionData, TopicData};
    let topic =
        TopicData { topic_name: METADATA_NAME, partitions: vec![PartitionData::default()], ..Default::default() };
    wire::DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}
