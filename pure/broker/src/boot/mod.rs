//! Startup: builds a broker's shards from its log directories and settings.
//!
//! Runs once, before the first input, and may block on the disk. It opens the directories and the metadata log and
//! prepares the broker's registration. Partition logs are loaded later, by jobs.

mod directories;
mod identity;
mod listeners;
mod node_credentials;
pub mod origin;

pub use directories::is_new;
pub use listeners::{between_brokers, controller_listener};

use crate::api::api;
use crate::boot::directories::{Opened, Plan};
use crate::boot::listeners::{advertised, controller_endpoint, inter_broker, peer_endpoint};
use crate::interface::loggers::Loggers;
use crate::interface::node::{Listener, Node};
use crate::interface::security::Security;
use crate::interface::{ActiveController, Level};
use crate::log_dir::{Directory, LastRun, METADATA_DIR, Missing, has_metadata_log};
use crate::membership::broker_lifecycle::Lifecycle;
use crate::membership::controller::ControllerHost;
use crate::membership::metadata_store::{MetadataStore, StoreResources, local_copy};
use crate::membership::{Membership, relocation};
use crate::replicas::CleanerQueue;
use crate::requests::forward_attempts::RepeatedAttempts;
use crate::shard::{Parts, Shard};
use crate::shard_map::ShardMap;
use crate::takeover;
use log::{Disk, DynDisk};
use metadata::config::{METADATA_HOME, Settings};
use metadata::controller::{LastStop, SUPPORTED_FEATURES};
use metadata::{Broker, Endpoint, Image};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use types::memory::{self, Budget};
use types::{NodeId, Now, Rng, ShardId, Text, Uuid};

/// The inputs of a broker's startup.
pub struct Start {
    /// The log directories, or why they are unusable. The one with the metadata log must be usable.
    pub disks: Vec<Result<DynDisk, Missing>>,
    pub settings: Settings,
    /// The number of shards that host partitions.
    pub shards: u16,
    /// Adds a shard without partitions for the quorum, the controller and heartbeats. Otherwise the first shard runs them too.
    pub has_control_shard: bool,
    /// From the operating system's random source. Ids are generated from it.
    pub seed: u64,
    pub now: Now,
    pub listeners: Vec<Listener>,
    /// The listener for other nodes, if it is not the inter-broker listener.
    pub peer: Option<Listener>,
    /// The id, host and port of each initial voter, including this node. Empty if it is the only one.
    pub voters: Vec<(NodeId, Text, u16)>,
    /// An operator has declared the cluster new, so a majority of empty voters founds it. Otherwise all must be empty.
    pub is_formatted: bool,
    /// The addresses of nodes in the cluster to join.
    pub join: Vec<(Text, u16)>,
    /// The id of the cluster to join. Required if the directories are new (see `cluster_id_request`).
    pub join_cluster_id: Option<Text>,
    /// The log levels, which clients can describe and alter.
    pub loggers: Arc<Loggers>,
    /// The first disk holds only the metadata log.
    pub metadata_apart: bool,
    /// The node is a dedicated controller.
    pub is_controller_alone: bool,
    /// The maximum size of a znode, if the metadata is or was in ZooKeeper. If no disk has a metadata log, the cluster
    /// id is `join_cluster_id`.
    pub in_zookeeper: Option<usize>,
    pub security: Security,
}

/// A broker about to run: each shard gets `Input::Started` first.
pub struct Booted {
    pub shards: Vec<Shard>,
    pub node_id: NodeId,
    pub cluster_id: Text,
    /// The configured advertised addresses.
    pub advertised: Vec<(Text, u16)>,
    /// For the operator.
    pub notes: Vec<(Level, String)>,
}

/// Why a broker cannot start, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootError(pub String);

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BootError {}

/// What `boot` would do with the log directories, one line each. Writes nothing.
pub fn describe_startup(start: &Start) -> Result<Vec<String>, BootError> {
    Ok(Plan::new(start, None, &mut Rng::new(start.seed))?.describe())
}

/// The size of the memory budget, unless it is chosen automatically.
#[must_use]
pub fn configured_budget_bytes(settings: &Settings) -> Option<usize> {
    usize::try_from(settings.get(setting!(memory::SETTING))).ok().filter(|bytes| *bytes > 0)
}

/// The budget of a broker whose caller does not know the machine's memory.
#[must_use]
pub fn embedded_budget(settings: &Settings) -> Arc<Budget> {
    Budget::new(configured_budget_bytes(settings).unwrap_or(memory::EMBEDDED_BUDGET_BYTES))
}

/// Builds the shards of a broker. `storage` is the bucket that `vltava.remote.storage.url` names. Other parts of the process
/// may draw on `memory` too.
pub fn boot(start: Start, storage: Option<Arc<remote::Storage>>, memory: Arc<Budget>) -> Result<Booted, BootError> {
    let mut rng = Rng::new(start.seed);
    let (settings, now) = (start.settings.clone(), start.now);
    if settings.has(setting!(METADATA_HOME)) {
        return Err(BootError(format!(
            "{METADATA_HOME} cannot be set in a node's configuration: remove it, and run `vltava \
             cluster move-metadata` against the running cluster"
        )));
    }
    if metadata::remote_storage::is_configured(&settings) != storage.is_some() {
        return Err(BootError(format!("this broker cannot use {}", metadata::remote_storage::URL)));
    }
    // Only the first start of a new or restored node reads the bucket here.
    let retrying = storage.as_ref().and_then(|storage| storage.bucket.with_retries());
    let bucket = retrying.as_deref().or(storage.as_ref().map(|storage| &*storage.bucket));
    let plan = Plan::new(&start, bucket, &mut rng)?;
    let Opened { owner, directories, last_stop, mut notes } = plan.apply(first_journal_token(&start))?;
    let directories = Arc::new(directories);
    let inter_broker = inter_broker(&settings, &start.listeners, &mut notes);
    let LastRun { trust, stop, .. } = directories[METADATA_DIR].last_run;
    let disk = directories[METADATA_DIR].disk.clone().expect("the metadata directory is online");
    let shards = start.shards.max(1).saturating_add(start.has_control_shard.into());
    let node = Node {
        memory,
        opened_shards: Arc::default(),
        follower_session_bytes: Arc::default(),
        has_lagging_shard: Arc::default(),
        id: owner.node_id,
        cluster_id: owner.cluster_id.clone(),
        directory_id: directories[METADATA_DIR].id,
        shards,
        has_control_shard: start.has_control_shard,
        advertised: if start.is_controller_alone { BTreeMap::new() } else { advertised(&settings, &start.listeners)? },
        controller_endpoint: controller_endpoint(&start, &inter_broker),
        inter_broker,
        rack: settings.get(setting!("broker.rack")).filter(|rack| !rack.is_empty()).cloned(),
        peer_name: Text::from(format!("vltava-node-{}", owner.node_id)),
        listeners: start.listeners.clone(),
        has_zookeeper: start.in_zookeeper.is_some(),
        has_controller_listener: start.peer.is_some(),
        loggers: start.loggers.clone(),
        node_credentials: node_credentials::accepted(&start.security, &start.settings)?,
        security: start.security.clone(),
    };
    let broker = registration(&node, &directories, &mut rng);
    let metadata = |reason| BootError(format!("failed to load the metadata log in {}: {reason}", disk.describe("")));
    let zookeeper_log = start.in_zookeeper.map(|node_bytes| zookeeper_log::Config {
        node: node.id,
        directory: node.directory_id,
        endpoint: peer_endpoint(&start, &node.inter_broker),
        registration: metadata::zookeeper::registration(&broker, now.wall),
        run: broker.incarnation,
        node_bytes,
    });
    let is_observer = !start.voters.is_empty() && start.voters.iter().all(|(id, ..)| *id != node.id);
    let has_moved = is_observer && stored_image(&disk).is_some_and(|image| relocation::has_moved(&image, &broker));
    let resources = StoreResources {
        disk: disk.clone(),
        quorum: quorum::Config { has_moved, ..quorum_config(&start, &node) },
        zookeeper_log,
    };
    let quorum_rng = Rng::new(rng.next_u64());
    let store = MetadataStore::open(resources, has_metadata_log(&disk), now, trust, quorum_rng).map_err(metadata)?;
    let mut controller_host =
        ControllerHost::new(store, node.id, (!start.is_controller_alone).then_some(broker.incarnation));
    let lifecycle = || Lifecycle::new(broker, last_stop, directories.clone());
    let mut lifecycle = (!start.is_controller_alone).then(lifecycle);
    let mut messages = Vec::new();
    let leads = controller_host.start_single_voter(now, &settings, &mut messages).map_err(metadata)?;
    if leads && let Some(validator) = &start.security.validator {
        validator.validate_recovered(controller_host.image()).map_err(BootError)?;
    }
    let is_restored = controller_host.image().is_newly_restored();
    if is_restored {
        takeover::check_restored(&node.cluster_id, bucket).map_err(BootError)?;
    }
    if leads {
        controller_host
            .fence_after_relocation(now, lifecycle.as_ref().map(|lifecycle| &lifecycle.broker), &mut rng)
            .map_err(metadata)?;
        controller_host.start_single_voter(now, &settings, &mut messages).map_err(metadata)?;
    }
    // With older data, the other brokers may still run an old release. `release_check` finds out, which takes requests.
    let image = controller_host.image();
    let has_peers = image.brokers().any(|it| it.id != node.id && it.is_vltava() && !it.fenced);
    let alone = leads && !(has_peers && image.may_have_old_nodes());
    if alone && let Some(lifecycle) = &mut lifecycle {
        let mut registration = lifecycle.registration_alone();
        registration.broker.features = node.features(&settings);
        let epoch = controller_host.register_alone(now, &settings, registration, &mut rng).map_err(metadata)?;
        lifecycle.registered_alone(epoch);
    }
    notes.extend(messages.into_iter().map(|text| (Level::Info, text)));
    if stop == LastStop::PowerLost && !is_restored && controller_host.image().topic_count() > 0 {
        notes.push((Level::Warn, "unclean shutdown detected: recovering logs from their recovery points".into()));
    }
    let image = Arc::new(if alone { controller_host.initial_image() } else { Image::default() });
    let active_controller =
        leads.then(|| ActiveController { holder: node.id, epoch: controller_host.store.epoch().0, address: None });
    let shard_map = Arc::new(ShardMap::new(node.id, node.data_shard_count(), &image));
    let cleaner_queue = Arc::new(CleanerQueue::new(Arc::clone(&node.memory), node.shards));
    let repeated_attempts = Arc::new(RepeatedAttempts::new());
    let node = Arc::new(node);
    let mut front = Some((Box::new(controller_host), lifecycle.map(Box::new)));
    let shards = (0..node.shards).map(|number| {
        Shard::new(Parts {
            api: api(),
            me: ShardId(number),
            now,
            node: node.clone(),
            image: image.clone(),
            shard_map: shard_map.clone(),
            cleaner_queue: cleaner_queue.clone(),
            repeated_attempts: repeated_attempts.clone(),
            membership: Membership::new(active_controller.clone(), alone, front.take()),
            given: settings.clone(),
            directories: directories.clone(),
            seed: rng.next_u64(),
            storage: storage.clone(),
        })
    });
    let advertised = node.advertised.values().cloned().collect();
    let shards = shards.collect();
    Ok(Booted { shards, node_id: owner.node_id, cluster_id: owner.cluster_id, advertised, notes })
}

/// Clients must not be able to guess it. A record could otherwise pass for a frame of the journal, once the frame around it is overwritten.
fn first_journal_token(start: &Start) -> u64 {
    let mac = sasl::Digest::Sha256.mac(&start.security.secret, &start.seed.to_be_bytes());
    u64::from_be_bytes(*mac.first_chunk().expect("it has 32 bytes"))
}

fn quorum_config(start: &Start, node: &Node) -> quorum::Config {
    let ms = |setting| start.settings.unsigned(setting).max(1);
    let mut config = quorum::Config::new(
        node.id,
        node.directory_id,
        node.cluster_id.clone(),
        peer_endpoint(start, &node.inter_broker),
    );
    let voter = |(id, host, port): &(NodeId, Text, u16)| quorum::Voter {
        id: *id,
        directory: if *id == node.id { node.directory_id } else { Uuid::ZERO },
        endpoint: quorum::Endpoint { host: host.clone(), port: *port },
    };
    config.listener = controller_listener(&start.settings);
    config.is_formatted = start.is_formatted;
    // A rehearsal's voters are always in its log, and the configured ones may be its source's.
    if remote::rehearsal::source(&node.cluster_id).is_none() {
        config.voters = start.voters.iter().map(voter).collect();
    }
    if config.voters.is_empty() && start.join.is_empty() {
        let endpoint = config.endpoint.clone();
        config.voters = vec![quorum::Voter { id: node.id, directory: node.directory_id, endpoint }];
    }
    config.bootstrap =
        start.join.iter().map(|(host, port)| quorum::Endpoint { host: host.clone(), port: *port }).collect();
    config.election_timeout_ms = ms(setting!("controller.quorum.election.timeout.ms"));
    config.fetch_timeout_ms = ms(setting!("controller.quorum.fetch.timeout.ms"));
    config.election_backoff_max_ms = ms(setting!("controller.quorum.election.backoff.max.ms"));
    config.request_timeout_ms = ms(setting!("controller.quorum.request.timeout.ms"));
    config.retry_backoff_ms = ms(setting!("controller.quorum.retry.backoff.ms"));
    config.fetch_bytes_max = u32::try_from(ms(setting!("controller.quorum.fetch.max.bytes"))).unwrap_or(u32::MAX);
    config.segment_bytes = u32::try_from(ms(setting!("metadata.log.segment.bytes"))).unwrap_or(u32::MAX);
    config
}

fn registration(node: &Node, directories: &[Directory], rng: &mut Rng) -> Broker {
    let endpoint = |listener: &Listener| {
        let bound = || (listener.host.clone(), listener.port);
        let (host, port) = node.advertised.get(&listener.name).cloned().unwrap_or_else(bound);
        Endpoint { name: listener.name.clone(), host, port, security_protocol: listener.protocol.code() }
    };
    Broker {
        id: node.id,
        epoch: -1,
        incarnation: Uuid::random(rng),
        endpoints: node.listeners.iter().map(endpoint).collect(),
        features: SUPPORTED_FEATURES.iter().map(|(name, min, max)| (Text::from_static(name), *min, *max)).collect(),
        rack: node.rack.clone(),
        fenced: true,
        in_controlled_shutdown: false,
        directories: directories
            .iter()
            .filter(|known| known.takes_replicas && !known.id.is_zero())
            .map(|known| known.id)
            .collect(),
        cordoned_directories: Vec::new(),
    }
}

/// The settings under the dynamic configs in this node's metadata log, for the listeners that start before it is replayed. A log
/// that cannot be read is left to `boot`, which recovers or reports it.
#[must_use]
pub fn stored_settings(disks: &[DynDisk], given: &Settings) -> Option<Settings> {
    Some(given.with_dynamic(&stored_metadata(disks)?))
}

/// The metadata in a stopped node's log. `None` if it has no log, or one that cannot be read.
#[must_use]
pub fn stored_metadata(disks: &[DynDisk]) -> Option<Image> {
    stored_image(disks.iter().find(|disk| has_metadata_log(disk))?)
}

/// A stopped node's copy of the metadata in ZooKeeper. `None` if it has no copy, or one that cannot be read.
#[must_use]
pub fn copied_metadata(disks: &[DynDisk]) -> Option<Image> {
    let copy = disks.iter().find_map(|disk| local_copy::read(disk).ok()?)?;
    takeover::image_of(copy.records).ok()
}

/// The metadata in a dump of Vltava's znodes. `None` if it cannot be read.
#[must_use]
pub fn metadata_in_zookeeper(tree: &zookeeper_log::Tree) -> Option<Image> {
    takeover::image_of(zookeeper_log::read_at_rest(tree).ok()?).ok()
}

fn stored_image(metadata_dir: &DynDisk) -> Option<Image> {
    takeover::image_of(quorum::read_at_rest(metadata_dir).ok()?).ok()
}
