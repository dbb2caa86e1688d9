//! What a front end has observed. It leaves out what it cannot observe.

use crate::{conditions::Conditions, health::Health, mirror::Summary, racks::LeaderRacks, usage::ClusterUsage};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use vltava_client::{
    ClusterPlan, ConfigEntry, Error, HealthIssue, LogDir, NodeId, Overview, Quorum, Text, TopicPartition,
};

#[derive(Default)]
pub struct Evidence {
    pub bootstrap: Vec<Probe>,
    /// The voters that a node without metadata is configured with.
    pub voters: Vec<Probe>,
    pub brokers: BTreeMap<NodeId, Probe>,
    /// The probes used neither TLS nor SASL.
    pub is_plaintext: bool,
    pub cluster: Option<Cluster>,
    /// Why `cluster` is missing although a node responded.
    pub failure: Option<String>,
    pub workload: Option<Workload>,
    /// What could not be checked, and why.
    pub unchecked: Vec<(String, String)>,
}

/// The result of connecting to one address.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    pub host: String,
    pub port: u16,
    pub addresses: Vec<SocketAddr>,
    /// The resolved addresses that did not accept a connection, whether or not another one did.
    pub dead: Vec<(SocketAddr, String)>,
    pub cluster_id: Option<Text>,
    pub failure: Option<(Fault, String)>,
    /// The durations of the DNS lookup, the TCP connect and the first request, as far as they succeeded.
    pub took: [Option<Duration>; 3],
}

/// The step at which a probe failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Name,
    Refused,
    /// The TCP connection timed out, or there is no route.
    Unreachable,
    Protocol,
    /// As `Protocol`, in a way that suggests missing TLS or SASL settings.
    Security,
    /// The port is open, but ApiVersions got no response.
    Silent,
    /// Authentication or the TLS handshake failed.
    Denied,
    /// Only Metadata got no response, as from a node that has reached no controller since it started.
    NoMetadata,
    OtherNode,
}

impl Probe {
    pub fn address(&self) -> String {
        vltava_client::host_and_port(&self.host, self.port)
    }

    pub fn fault(&self) -> Option<Fault> {
        self.failure.as_ref().map(|(fault, _)| *fault)
    }

    pub(super) fn is_loopback(&self) -> bool {
        !self.addresses.is_empty() && self.addresses.iter().all(|address| address.ip().is_loopback())
    }
}

pub struct Cluster {
    pub metadata: Overview,
    /// The registered brokers.
    pub nodes: BTreeMap<NodeId, Node>,
    pub conditions: Conditions,
    /// `None` if it was not requested.
    pub quorum: Option<Result<Quorum, Error>>,
    pub health: Health,
}

impl Cluster {
    pub fn quorum(&self) -> Option<&Quorum> {
        self.quorum.as_ref()?.as_ref().ok()
    }
}

#[derive(Default)]
pub struct Node {
    pub is_fenced: bool,
    pub responds: bool,
    /// `None` if it did not report them.
    pub issues: Option<Vec<Issue>>,
    pub dirs: Vec<LogDir>,
    pub configs: Vec<ConfigEntry>,
}

impl Node {
    /// Whether any of these nodes reaches a controller. `None` if none has reported its health.
    pub fn any_has_controller(nodes: &BTreeMap<NodeId, Node>) -> Option<bool> {
        nodes.values().filter_map(|node| Some(node.issues.as_ref()?.iter().all(|it| it.kind != "no_controller"))).max()
    }
}

/// A line of a node's `/health`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Issue {
    pub kind: String,
    pub text: String,
    pub is_failure: bool,
}

impl From<HealthIssue> for Issue {
    fn from(it: HealthIssue) -> Issue {
        Issue { kind: it.kind, text: it.message, is_failure: it.is_failure }
    }
}

/// What takes too many requests for a page that refreshes itself.
#[derive(Default)]
pub struct Workload {
    /// How far the active controller's clock is ahead of this machine's.
    pub clock_skew_ms: i64,
    /// Only of a controller that cannot be asked for its health.
    pub plan: Option<ClusterPlan>,
    /// The settings in `TOPIC_CONFIGS`.
    pub topic_configs: BTreeMap<Text, Vec<ConfigEntry>>,
    /// The offsets topic and the schema registry's, if the cluster has confirmed that they do not exist.
    pub absent_topics: Vec<String>,
    pub usage: Option<ClusterUsage>,
    pub leader_racks: LeaderRacks,
    pub links: Vec<Summary>,
    /// Those that have been open for `OPEN_MINUTES_MAX`.
    pub old_transactions: Vec<String>,
    pub unready_groups: Vec<String>,
    /// For each group, the number of records that were deleted ahead of it.
    pub missed: BTreeMap<String, BTreeMap<TopicPartition, i64>>,
    /// For each consumer group, the partitions that end before its committed offset.
    pub beyond_end: BTreeMap<String, Vec<TopicPartition>>,
}

impl Workload {
    pub const OPEN_MINUTES_MAX: i64 = 10;
    pub const TOPIC_CONFIGS: &str = "cleanup.policy retention.ms retention.bytes confluent.key.schema.validation \
        confluent.value.schema.validation vltava.key.schema.validation.payload vltava.value.schema.validation.payload";
}
