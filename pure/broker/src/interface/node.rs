//! This node's identity, listeners and effective settings.

use crate::interface::loggers::Loggers;
use crate::interface::rpc::Address;
use crate::interface::security::{PeerListener, Security};
use metadata::config::Settings;
use metadata::{Broker, Endpoint};
use sasl::{Credential, Digest};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize};
use types::{NodeId, SecurityProtocol, ShardId, Text, Uuid};

/// Where the server listens for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub name: Text,
    /// The advertised host, unless `advertised.listeners` overrides it.
    pub host: Text,
    pub port: u16,
    /// The bound address, if another listener may use the same port at another address.
    pub socket: Option<SocketAddr>,
    pub protocol: SecurityProtocol,
}

impl Listener {
    /// Whether this listener accepted a connection with this local address.
    pub fn is_at(&self, local: SocketAddr) -> bool {
        let has_address = |socket: SocketAddr| {
            let ip = socket.ip().to_canonical();
            ip.is_unspecified() || ip == local.ip().to_canonical()
        };
        self.port == local.port() && self.socket.is_none_or(has_address)
    }
}

/// The properties of this node that are fixed while the process runs.
#[derive(Clone, Debug)]
pub struct Node {
    pub id: NodeId,
    /// From `meta.properties`. The metadata image does not have it.
    pub cluster_id: Text,
    /// Of the log directory with the metadata log.
    pub directory_id: Uuid,
    /// Whether `zookeeper.connect` is set.
    pub(crate) has_zookeeper: bool,
    /// The number of all shards.
    pub shards: u16,
    /// Shard 0 runs only the control plane, and hosts no partitions.
    pub has_control_shard: bool,
    pub listeners: Vec<Listener>,
    /// There is a separate controller listener besides those.
    pub has_controller_listener: bool,
    /// The configured advertised addresses, by listener name. Other listeners advertise the address that the client
    /// connected to.
    pub advertised: BTreeMap<Text, (Text, u16)>,
    /// The name of the inter-broker listener.
    pub inter_broker: Text,
    /// The advertised endpoint of the listener in `controller.listener.names`, if this node has one.
    pub controller_endpoint: Option<metadata::Endpoint>,
    pub rack: Option<Text>,
    /// The client id in requests to other nodes.
    pub peer_name: Text,
    pub loggers: Arc<Loggers>,
    /// The process's memory budget.
    pub memory: Arc<types::memory::Budget>,
    /// How many shards have searched the log directories with their first image.
    pub(crate) opened_shards: Arc<AtomicU16>,
    /// The memory of the followers' fetch sessions on all shards.
    pub(crate) follower_session_bytes: Arc<AtomicUsize>,
    /// A data shard has recently missed a ping.
    pub(crate) has_lagging_shard: Arc<AtomicBool>,
    pub security: Security,
    /// The SCRAM credentials accepted from other nodes, even before the metadata is loaded.
    pub node_credentials: Vec<(Digest, String, Credential)>,
}

impl Node {
    /// The features of its registration.
    pub(crate) fn features(&self, given: &Settings) -> Vec<(Text, i16, i16)> {
        let budget = metadata::footprint::budget_feature(self.memory.bytes());
        metadata::upgrade::local_features(given).chain([budget]).collect()
    }

    /// The shards that host partitions.
    pub(crate) fn data_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (self.first_data_shard().0..self.shards).map(ShardId)
    }

    pub(crate) fn data_shard_count(&self) -> u16 {
        self.shards - self.first_data_shard().0
    }

    /// The first shard that hosts partitions. It also does the periodic I/O of whole log directories, which must not block the control plane.
    pub(crate) fn first_data_shard(&self) -> ShardId {
        ShardId(self.has_control_shard.into())
    }

    /// The client listener that accepts connections at this local address.
    pub(crate) fn listener_at(&self, local: SocketAddr) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.is_at(local))
    }

    /// The name of the client or controller listener at this local address.
    pub(crate) fn listener_name(&self, local: SocketAddr) -> Text {
        let name = self.listener_at(local).map(|listener| &listener.name);
        let name = name.or(self.controller_endpoint.as_ref().map(|endpoint| &endpoint.name));
        name.cloned().unwrap_or(quorum::DEFAULT_LISTENER)
    }

    /// A broker's inter-broker endpoint, or its first if it has no listener of that name.
    pub fn endpoint_of<'a>(&self, broker: &'a Broker) -> Option<&'a Endpoint> {
        broker.endpoint(&self.inter_broker).or(broker.endpoints.first())
    }

    /// The address of that endpoint.
    pub(crate) fn address_of(&self, broker: &Broker) -> Option<Address> {
        let endpoint = self.endpoint_of(broker)?;
        Some(Address { host: endpoint.host.clone(), port: endpoint.port, side: PeerListener::Brokers })
    }

    /// The address of a node of the metadata quorum.
    pub(crate) fn voter_address(&self, endpoint: quorum::Endpoint) -> Address {
        Address { host: endpoint.host, port: endpoint.port, side: self.security.voters }
    }
}

/// This broker's settings with its dynamic configs applied.
#[derive(Clone, Debug)]
pub(crate) struct EffectiveSettings {
    pub values: Settings,
    pub fetch: FetchSettings,
}

/// Those that every fetch reads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchSettings {
    pub max_bytes: u64,
    pub replica_min_bytes: u64,
    pub replica_max_bytes: u64,
    pub replica_response_max_bytes: u64,
    pub replica_wait_max_ms: u64,
}

impl std::ops::Deref for EffectiveSettings {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.values
    }
}

impl EffectiveSettings {
    pub fn new(values: Settings) -> EffectiveSettings {
        let fetch = FetchSettings {
            max_bytes: values.unsigned(setting!("fetch.max.bytes")),
            replica_min_bytes: values.unsigned(setting!("replica.fetch.min.bytes")),
            replica_max_bytes: values.unsigned(setting!("replica.fetch.max.bytes")),
            replica_response_max_bytes: values.unsigned(setting!("replica.fetch.response.max.bytes")),
            replica_wait_max_ms: values.unsigned(setting!("replica.fetch.wait.max.ms")),
        };
        EffectiveSettings { values, fetch }
    }

    pub fn describe_partitions_max(&self) -> usize {
        usize::try_from(self.unsigned(setting!("max.request.partition.size.limit"))).unwrap_or(usize::MAX)
    }

    /// The interval of the checks that concern a whole shard.
    pub fn maintenance_ms(&self) -> u64 {
        self.unsigned(setting!("log.retention.check.interval.ms"))
            .min(self.unsigned(setting!("log.cleaner.backoff.ms")))
            .max(1)
    }

    pub fn group_config(&self) -> coordinator::group::Config {
        let int = |setting| i32::try_from(self.get::<i64>(setting)).unwrap_or(i32::MAX);
        coordinator::group::Config {
            session_timeout_min_ms: int(setting!("group.min.session.timeout.ms")),
            session_timeout_max_ms: int(setting!("group.max.session.timeout.ms")),
            initial_rebalance_delay_ms: self.unsigned(setting!("group.initial.rebalance.delay.ms")),
            max_size: usize::try_from(self.unsigned(setting!("group.max.size"))).unwrap_or(usize::MAX),
            offset_metadata_bytes_max: usize::try_from(self.unsigned(setting!("offset.metadata.max.bytes")))
                .unwrap_or(usize::MAX),
            offsets_retention_ms: self.get(setting!("offsets.retention.minutes")).saturating_mul(60_000),
            keeps_overdue_offsets: !self.values.has(setting!("offsets.retention.minutes")),
            offsets_retention_check_interval_ms: self.unsigned(setting!("offsets.retention.check.interval.ms")).max(1),
            fast_rebalance: self.get(setting!("vltava.group.fast.rebalance.enable")),
            ..coordinator::group::Config::default()
        }
    }

    /// Leaves the fields that depend on feature levels at their defaults.
    pub fn transaction_config(&self) -> coordinator::transaction::Config {
        coordinator::transaction::Config {
            timeout_max_ms: i32::try_from(self.get(setting!("transaction.max.timeout.ms"))).unwrap_or(i32::MAX),
            abort_interval_ms: self
                .unsigned(setting!("transaction.abort.timed.out.transaction.cleanup.interval.ms"))
                .max(1),
            expiration_ms: self.get(setting!("transactional.id.expiration.ms")),
            expiration_interval_ms: self
                .unsigned(setting!("transaction.remove.expired.transaction.cleanup.interval.ms"))
                .max(1),
            ..coordinator::transaction::Config::default()
        }
    }

    /// The interval of the checkpoints of recovery points and log start offsets, which are written together.
    pub fn checkpoint_ms(&self) -> u64 {
        let starts = self.unsigned(setting!("log.flush.start.offset.checkpoint.interval.ms"));
        self.unsigned(setting!("log.flush.offset.checkpoint.interval.ms")).min(starts).max(1)
    }

    pub fn telemetry_max_bytes(&self) -> i32 {
        i32::try_from(self.get(setting!("telemetry.max.bytes"))).unwrap_or(i32::MAX)
    }
}
