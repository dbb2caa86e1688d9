//! The identity, initial voters and timeouts of a quorum node.

use crate::message::Endpoint;
use crate::voters::Voter;
use types::{NodeId, Text, Uuid};

#[derive(Clone, Debug)]
pub struct Config {
    pub node: NodeId,
    /// The id of the metadata log directory.
    pub directory: Uuid,
    pub cluster_id: Text,
    /// This node's controller endpoint.
    pub endpoint: Endpoint,
    /// The first of `controller.listener.names`. Without it the name in the log is kept.
    pub listener: Option<Text>,
    /// The voters, unless the log names them. Their addresses also apply after a relocation.
    pub voters: Vec<Voter>,
    /// An operator has declared the cluster new, so a majority of empty voters founds it. Otherwise all must be empty.
    pub is_formatted: bool,
    /// This node is an observer that is registered at other addresses than it has now.
    pub has_moved: bool,
    /// The servers to ask for the leader if no voters are known.
    pub bootstrap: Vec<Endpoint>,
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max_ms: u64,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff_ms: u64,
    /// How long the leader holds a fetch without new data.
    pub fetch_max_wait_ms: u64,
    pub fetch_bytes_max: u32,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u32,
}

impl Config {
    /// Default timeouts, with no voters or bootstrap servers.
    #[must_use]
    pub fn new(node: NodeId, directory: Uuid, cluster_id: Text, endpoint: Endpoint) -> Config {
        Config {
            node,
            directory,
            cluster_id,
            endpoint,
            listener: None,
            voters: Vec::new(),
            is_formatted: false,
            has_moved: false,
            bootstrap: Vec::new(),
            election_timeout_ms: 1000,
            fetch_timeout_ms: 2000,
            election_backoff_max_ms: 1000,
            request_timeout_ms: 1000,
            retry_backoff_ms: 50,
            fetch_max_wait_ms: 500,
            fetch_bytes_max: 1 << 20,
            segment_bytes: 64 << 20,
        }
    }

    /// How long a fetch may wait at the leader. A response must arrive well within the fetch timeout, or an idle follower would
    /// lose its leader.
    pub(crate) fn fetch_wait_ms(&self) -> u64 {
        types::mark!("fetch-timeout-limits-wait", self.fetch_timeout_ms / 2 < self.fetch_max_wait_ms);
        self.fetch_max_wait_ms.min(self.fetch_timeout_ms / 2).max(1)
    }
}
