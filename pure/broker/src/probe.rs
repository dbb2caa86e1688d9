//! Requests that identify a peer: its cluster id, whether it runs Kafka, and whether it already belongs to a cluster.

use crate::interface::rpc::decode_response;
use bytes::Bytes;
use metadata::upgrade;
use types::codec::Reader;
use types::{ErrorCode, NodeId, Text};
use wire::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, BeginQuorumEpochRequest, Call, DescribeClusterRequest,
    RequestHeader,
};

const API_VERSIONS_VERSION: i16 = 0;
/// The first with an endpoint type.
const DESCRIBE_CLUSTER_VERSION: i16 = 1;
/// The first with the leader's endpoints.
const BEGIN_QUORUM_EPOCH_VERSION: i16 = 1;
/// The first version of ApiVersions that lists features whose minimum is 0.
pub(crate) const FEATURES_VERSION: i16 = 4;
const CLIENT_ID: Text = Text::from_static("vltava-join");
/// The client ids of a Vltava node and of Kafka's quorum client. A node uses them only once it has a cluster id.
const MEMBER_PREFIXES: [&str; 2] = ["vltava-node-", "raft-client-"];
const EMPTY_NODE_PREFIX: &str = "vltava-empty-";

/// What a node that has no cluster yet learns from the request of one that has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberRequest {
    /// The sender continues after this response, which has its length prefix.
    Handshake(Bytes),
    /// The sender leads its quorum at this host and port.
    Leader(Text, u16),
    Other,
}

/// Reads a request without its length prefix. `None` unless it is from a member of a cluster.
#[must_use]
pub fn read_member_request(frame: Bytes) -> Option<MemberRequest> {
    let mut reader = Reader::new(frame);
    let (key, header) = RequestHeader::read(&mut reader).ok()?;
    header.client_id.as_ref().filter(|id| MEMBER_PREFIXES.iter().any(|prefix| id.starts_with(prefix)))?;
    let version = header.request_api_version;
    if key == ApiKey::ApiVersions && version == API_VERSIONS_VERSION {
        // A node keeps its own version of an API that is not listed.
        let response = wire::encode_response(header.correlation_id, version, &ApiVersionsResponse::default());
        return Some(MemberRequest::Handshake(response.buffer.freeze()));
    }
    let is_begin = key == ApiKey::BeginQuorumEpoch && version == BEGIN_QUORUM_EPOCH_VERSION;
    let begin = is_begin.then(|| <BeginQuorumEpochRequest as Call>::decode(&mut reader, version).ok()).flatten();
    let endpoint = begin.and_then(|begin| begin.leader_endpoints.into_iter().next());
    Some(endpoint.map_or(MemberRequest::Other, |at| MemberRequest::Leader(at.host.detached(), at.port)))
}

/// The client id with which a node shows that it has no cluster yet.
#[must_use]
pub fn empty_node_client_id(node: NodeId) -> String {
    format!("{EMPTY_NODE_PREFIX}{node}")
}

/// The sender of a request without its length prefix, if that node has no cluster yet.
#[must_use]
pub fn read_empty_node(frame: Bytes) -> Option<NodeId> {
    let (_, header) = RequestHeader::read(&mut Reader::new(frame)).ok()?;
    header.client_id?.strip_prefix(EMPTY_NODE_PREFIX)?.parse().ok().map(NodeId)
}

/// A DescribeCluster request, with its length prefix. Kafka rejects it unless `of_controllers` matches the kind of listener.
#[must_use]
pub fn cluster_id_request(of_controllers: bool) -> Bytes {
    let request = DescribeClusterRequest { endpoint_type: 1 + i8::from(of_controllers), ..Default::default() };
    wire::encode_request(0, Some(&CLIENT_ID), DESCRIBE_CLUSTER_VERSION, &request)
}

/// The cluster id in the response, which comes without its length prefix.
pub fn read_cluster_id(response: Bytes) -> Result<Text, String> {
    let response = decode::<DescribeClusterRequest>(response, DESCRIBE_CLUSTER_VERSION)?;
    match response.error_code {
        ErrorCode::NONE => Ok(response.cluster_id.detached()),
        code => Err(format!("DescribeCluster failed with {code}")),
    }
}

/// An ApiVersions request, with its length prefix.
#[must_use]
pub fn api_versions_request() -> Bytes {
    wire::encode_request(0, Some(&CLIENT_ID), API_VERSIONS_VERSION, &ApiVersionsRequest::default())
}

/// Fails if the controller at `address` that sent this ApiVersions response runs a Kafka release before 3.9.
pub fn refuse_outdated_controller(address: &str, response: Bytes) -> Result<(), String> {
    let apis = decode::<ApiVersionsRequest>(response, API_VERSIONS_VERSION).map(|response| response.api_keys);
    match apis.iter().flatten().any(|api| api.api_key == ApiKey::Vote.number() && api.max_version == 0) {
        true => Err(outdated_kafka(&format!("{address} supports only version 0 of Vote"))),
        false => Ok(()),
    }
}

pub(crate) fn feature_max(response: &ApiVersionsResponse, name: &str) -> Option<i16> {
    response.supported_features.iter().find(|feature| feature.name == name).map(|feature| feature.max_version)
}

/// A response without the controller's APIs is an error or comes from another kind of listener, and proves nothing.
pub(crate) fn is_kafka_controller(response: &ApiVersionsResponse) -> bool {
    response.api_keys.iter().any(|api| api.api_key == ApiKey::BrokerRegistration.number())
        && !upgrade::is_vltava(|name| feature_max(response, name))
}

pub(crate) fn outdated_kafka(evidence: &str) -> String {
    format!(
        "a controller runs Apache Kafka 3.8 or older ({evidence}), and Vltava can only run beside Kafka 3.9 or newer. Upgrade \
         Kafka first, or stop all Kafka nodes before starting the first Vltava node"
    )
}

fn decode<C: Call>(response: Bytes, version: i16) -> Result<C::Response, String> {
    decode_response::<C>(response, version).map_err(|error| error.to_string())
}
