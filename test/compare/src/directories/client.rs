//! A blocking client that routes each request to its leader or coordinator and retries transient errors.

use super::layout::Layout;
use super::{DEADLINE, Result, wait_for};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::io::{Read, Write};
use std::net::TcpStream;
use types::codec::Reader;
use types::{ErrorCode, Text};
use wire::metadata_request::MetadataRequestTopic;
use wire::{Call, ElectLeadersRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse, ResponseHeader};

const RESPONSE_BYTES_MAX: usize = 64 << 20;
pub const REQUEST_TIMEOUT_MS: i32 = 60_000;

const TRANSIENT: [ErrorCode; 13] = [
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::REPLICA_NOT_AVAILABLE,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::CONCURRENT_TRANSACTIONS,
    // Returned while an overloaded broker is fenced.
    ErrorCode::INVALID_REPLICA_ASSIGNMENT,
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: Text,
    pub index: i32,
}

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    Any,
    Node(i32),
    Leader(&'a Partition),
    Group(&'a Text),
    Transaction(&'a Text),
}

pub struct Client<'a> {
    pub layout: &'a Layout,
    connections: BTreeMap<i32, TcpStream>,
}

impl<'a> Client<'a> {
    pub fn new(layout: &'a Layout) -> Client<'a> {
        Client { layout, connections: BTreeMap::new() }
    }

    /// Sends a request that must succeed.
    pub fn call<C: Call<Response: Debug>>(&mut self, to: Target, version: i16, request: &C) -> Result<C::Response> {
        let response = self.attempt(to, version, request)?;
        if errors(&response).is_empty() { Ok(response) } else { Err(format!("{to:?} returned {response:?}")) }
    }

    /// Returns the first response without a transient error.
    pub fn attempt<C: Call<Response: Debug>>(&mut self, to: Target, version: i16, request: &C) -> Result<C::Response> {
        self.attempt_with(to, version, request, |response| errors(response))
    }

    /// As `attempt`, with a function that names the response's errors.
    pub fn attempt_with<C: Call>(
        &mut self,
        to: Target,
        version: i16,
        request: &C,
        errors: impl Fn(&C::Response) -> Vec<String>,
    ) -> Result<C::Response> {
        let mut last = Vec::new();
        let response = wait_for("a final response", || {
            let Some(node) = self.route(to)? else { return Ok(None) };
            let response = self.send(node, version, request)?;
            last = errors(&response);
            let is_transient = !last.is_empty() && TRANSIENT.iter().any(|code| last.contains(&format!("{code:?}")));
            Ok((!is_transient).then_some(response))
        });
        response.map_err(|error| format!("{} to {to:?}: {error}; last errors: {last:?}", C::KEY))
    }

    fn route(&mut self, to: Target) -> Result<Option<i32>> {
        let node = match to {
            Target::Any => Some(1),
            Target::Node(node) => Some(node),
            Target::Leader(_) if self.layout.node_count == 1 => Some(1),
            Target::Leader(wanted) => {
                let topics = self.metadata(1, Some(&wanted.topic))?.topics;
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                partitions.find(|one| one.partition_index == wanted.index).map(|one| one.leader_id)
            }
            Target::Group(key) | Target::Transaction(key) => {
                let key_type = i8::from(matches!(to, Target::Transaction(_)));
                let found = self.send(1, 3, &message!(FindCoordinatorRequest { key: key.clone(), key_type }))?;
                found.error_code.is_ok().then_some(found.node_id)
            }
        };
        Ok(node.filter(|node| self.layout.nodes().any(|known| known == *node)))
    }

    fn send<C: Call>(&mut self, node: i32, version: i16, request: &C) -> Result<C::Response> {
        let frame = wire::encode_request(0, Some(&Text::from("directories")), version, request);
        let response = self.exchange(node, &frame).map_err(|error| format!("{} to node {node}: {error}", C::KEY))?;
        let mut reader = Reader::new(response);
        ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version))
            .and_then(|_| C::decode_response(&mut reader, version))
            .map_err(|error| format!("malformed {} response from node {node}: {error}", C::KEY))
    }

    fn exchange(&mut self, node: i32, frame: &[u8]) -> std::result::Result<Bytes, Box<dyn Error>> {
        let mut stream = match self.connections.remove(&node) {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(self.layout.address(node))?;
                stream.set_nodelay(true)?;
                stream.set_read_timeout(Some(DEADLINE))?;
                stream.set_write_timeout(Some(DEADLINE))?;
                stream
            }
        };
        stream.write_all(frame)?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let length = wire::announced_length(&length, RESPONSE_BYTES_MAX).map_err(|_| "the response is too large")?;
        let mut response = vec![0; length.unwrap_or_default()];
        stream.read_exact(&mut response)?;
        self.connections.insert(node, stream);
        Ok(response.into())
    }

    /// One node's metadata of one topic, or of all.
    pub fn metadata(&mut self, node: i32, topic: Option<&Text>) -> Result<MetadataResponse> {
        let topics = topic.map(|name| vec![message!(MetadataRequestTopic { name: Some(name.clone()) })]);
        self.send(node, 12, &message!(MetadataRequest { topics, allow_auto_topic_creation: false }))
    }

    /// Waits until every broker is registered, every replica is in sync and every preferred replica leads. Replicas
    /// are compacted independently, so two observations must read the same ones.
    pub fn wait_until_ready(&mut self) -> Result<()> {
        let mut pending = Vec::new();
        let ready = wait_for("the cluster to be ready", || {
            pending.clear();
            for node in self.layout.nodes() {
                pending.extend(self.not_ready(node)?);
            }
            Ok(pending.is_empty().then_some(()))
        });
        ready.map_err(|error| format!("{error}: {}", pending.join("; ")))
    }

    fn not_ready(&mut self, node: i32) -> Result<Vec<String>> {
        let metadata = self.metadata(node, None)?;
        if metadata.brokers.len() != usize::from(self.layout.node_count) {
            return Ok(vec![format!("node {node} lists {} brokers", metadata.brokers.len())]);
        }
        let (mut pending, mut needs_election) = (Vec::new(), false);
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            for one in topic.partitions {
                let (index, leader, isr) = (one.partition_index, one.leader_id, one.isr_nodes);
                let is_in_sync = isr.len() == one.replica_nodes.len();
                if !is_in_sync || one.replica_nodes.first() != Some(&leader) {
                    needs_election |= is_in_sync && leader >= 0;
                    pending.push(format!("{name}-{index} has leader {leader}, ISR {isr:?} of {:?}", one.replica_nodes));
                }
            }
        }
        if needs_election {
            self.send(node, 2, &message!(ElectLeadersRequest { topic_partitions: None }))?;
        }
        Ok(pending)
    }
}

/// The names of the errors at any depth of a response.
pub fn errors(response: &dyn Debug) -> Vec<String> {
    let text = format!("{response:?}");
    let values = text.split("error_code: ").skip(1).filter_map(|rest| rest.split([',', ' ']).next());
    // A few error fields are plain integers.
    let name = |value: &str| value.parse().map_or_else(|_| value.to_owned(), |code| format!("{:?}", ErrorCode(code)));
    values.map(name).filter(|name| name != "NONE").collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::create_topics_response::CreatableTopicResult;

    #[test]
    fn nested_and_integer_error_fields_are_found() {
        let failed =
            message!(CreatableTopicResult { error_code: ErrorCode::NOT_CONTROLLER, topic_config_error_code: 7 });
        assert_eq!(errors(&[CreatableTopicResult::default(), failed]), ["NOT_CONTROLLER", "REQUEST_TIMED_OUT"]);
    }
}
