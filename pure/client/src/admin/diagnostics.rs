//! Vltava's own request for a node's part of a bug report.

use super::request::{AdminRequest, ApiError};
use types::NodeId;
use wire::{DescribeDiagnosticsRequest, Request, Response};

/// Describes the receiving node, or another one to which it relays the request.
#[derive(Clone, Copy, Debug)]
pub struct DescribeDiagnostics(pub Option<NodeId>);

/// The state of a node as text, without secrets or records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDiagnostics {
    /// The id of its cluster.
    pub cluster_id: String,
    /// The node itself.
    pub node: NodeId,
    /// The brokers and controllers that it knows.
    pub known_nodes: Vec<NodeId>,
    /// Its release and platform.
    pub version: String,
    /// Its settings by source. A value that could hold a secret is withheld.
    pub settings: String,
    /// A line for each health issue.
    pub health: String,
    /// Its metrics in Prometheus's text format.
    pub metrics: String,
    /// Its most recent log lines.
    pub log: String,
}

impl AdminRequest for DescribeDiagnostics {
    type Answer = NodeDiagnostics;

    fn request(&self) -> Request {
        DescribeDiagnosticsRequest { node_id: self.0.map_or(-1, |node| node.0), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<NodeDiagnostics, ApiError> {
        let Response::DescribeDiagnostics(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(NodeDiagnostics {
            cluster_id: response.cluster_id.to_string(),
            node: NodeId(response.node_id),
            known_nodes: response.known_node_ids.iter().copied().map(NodeId).collect(),
            version: response.version.to_string(),
            settings: text(&response.settings),
            health: text(&response.health),
            metrics: text(&response.metrics),
            log: text(&response.log),
        })
    }
}
