//! Prepares a node before its threads start: binds the listeners, locks the log directories, finds the cluster and
//! builds the shards.

use crate::config::{Address, Config, Listener, loopback};
use crate::network::discovery;
use crate::network::former_cluster;
use crate::network::founding;
use crate::network::listener;
use crate::network::memory::NetworkMemory;
use crate::observability::logging;
use crate::observability::watchdog::Watchdog;
use crate::offline::inspect::reimport;
use crate::platform::{self, descriptors};
use crate::remote::{self, Location, ObjectBucket};
use crate::runtime::budget;
use crate::runtime::clock::Clock;
use crate::runtime::restored::Restored;
use crate::security::downgrade::{DowngradeGuard, last_metadata, unenforced_acls};
use crate::security::exposure;
use crate::storage::disk::{DirectoryLock, LOCK, LocalDisk, Root, Unclaimed, modes};
use crate::storage::{mounts, write_back};
use crate::zookeeper::metadata_store;
use broker::founding::{FORMATTED, backed_up_cluster_id};
use broker::log::{Disk, DynDisk};
use broker::remote::{Bucket, rehearsal};
use broker::types::{NodeId, Now, Text};
use broker::{LogFields, Shard};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The memory budget that each shard beyond two needs by default.
const SHARD_BYTES_MIN: usize = 128 << 20;

/// A node that is ready to run.
pub(super) struct Prepared {
    pub node: NodeId,
    /// The separate controller listener, if any, comes last.
    pub listeners: Vec<TcpListener>,
    pub addresses: Vec<SocketAddr>,
    pub peer: Option<SocketAddr>,
    pub data_dirs: Vec<PathBuf>,
    pub metadata_dir: Option<Arc<Root>>,
    pub locks: Vec<DirectoryLock>,
    pub clock: Clock,
    pub shards: Vec<Shard>,
    pub watchdog: Arc<Watchdog>,
}

pub(super) fn prepare(config: &mut Config) -> Result<Prepared, String> {
    descriptors::raise_limit();
    let budget = budget::create(&config.settings)?;
    let location = Location::of(&config.settings)?;
    let bucket_dir = location.as_ref().and_then(Location::directory).map(Path::to_path_buf);
    mounts::refuse_unmounted(config)?;
    let mut restored = Restored::find(config)?;
    if let Some(restored) = &restored {
        restored.supersede(config);
    }
    if let Some(zookeeper) = config.zookeeper.as_ref().filter(|_| config.awaits_zookeeper) {
        discovery::wait_for_zookeeper(&zookeeper.servers);
    }
    discovery::refuse_outdated_controllers(config)?;
    discovery::refuse_outdated_peers(config)?;
    discovery::refuse_unsupported_cluster(config)?;
    discovery::refuse_running_node_id(config)?;
    let running_id = discovery::running_cluster_id(config)?;
    let listeners = config.listeners.iter().map(|it| bind(it, "--listen", config)).collect::<Result<Vec<_>, _>>()?;
    let addresses: Vec<SocketAddr> = listeners.iter().filter_map(|listener| listener.local_addr().ok()).collect();
    let peer_listener = config.peer.as_ref().map(|peer| bind(peer, "--peer-listen", config)).transpose()?;
    let peer = peer_listener.as_ref().and_then(|listener| listener.local_addr().ok());
    let listeners: Vec<TcpListener> = listeners.into_iter().chain(peer_listener).collect();
    let disks = config.data_dirs.iter().map(|path| claim(path)).collect::<Result<Vec<_>, String>>()?;
    let data_dirs = disks.iter().zip(&config.data_dirs).map(|(disk, given)| {
        disk.as_ref().map_or_else(|_| given.clone(), |disk| LocalDisk::of(disk).root().to_owned())
    });
    let data_dirs = data_dirs.collect();
    let present: Vec<DynDisk> = disks.iter().flatten().cloned().collect();
    limit_dirty_bytes(config, &present);
    let bucket =
        location.map(|location| open_bucket(config, location, &present, broker::is_new(&disks))).transpose()?;
    let import = reimport::refuse_stale(config, &present)?;
    apply_stored_security(config, &present)?;
    let has_metadata = broker::has_metadata(&present);
    let zookeeper = config.zookeeper.as_ref().filter(|_| !has_metadata);
    if zookeeper.is_some() && broker::is_new(&disks) {
        discovery::refuse_joining_from_zookeeper(config, &addresses)?;
    }
    let zookeeper_id = zookeeper.map(|to| metadata_store::prepare(to, &config.settings)).transpose()?;
    zookeeper.map_or(Ok(()), |to| DowngradeGuard::new(config).check_zookeeper(to))?;
    let clock = Clock::start();
    let shards = config.shards.unwrap_or_else(|| default_shards(platform::cores(), budget.bytes()));
    let (mut join, join_cluster_id) = find_cluster(config, &listeners, broker::is_new(&disks), zookeeper_id)?;
    let mut join_cluster_id = join_cluster_id.or(running_id);
    if join_cluster_id.is_none() && broker::is_new(&disks) && must_agree_on_id(config, bucket.as_deref())? {
        join_cluster_id = Some(founding::cluster_id(config, &listeners)?);
    }
    if restored.is_none()
        && broker::is_new(&disks)
        && let Some(id) = join_cluster_id.as_ref().filter(|id| rehearsal::source(id).is_some())
    {
        let servers = if join.is_empty() { discovery::peers(config) } else { join };
        restored.insert(Restored::join(config, id, servers)?).supersede(config);
        join = config.join.clone();
    }
    if let Some(restored) = &restored {
        bucket.iter().try_for_each(|bucket| restored.check_advertised(config, &**bucket))?;
        restored.persist(&present)?;
    }
    broker::takeover::reimport::fence_zookeeper_mode(&present, import)?;
    let start = broker::Start {
        shards,
        has_control_shard: has_control_shard(config),
        listeners: config.bound(&addresses),
        peer: config.peer.as_ref().zip(peer).map(|(listener, address)| listener.bound(address)),
        is_formatted: take_format_marker(&present)? && broker::is_new(&disks),
        join_cluster_id,
        loggers: logging::loggers(),
        security: broker::Security {
            secret: secret()?,
            validator: Some(Arc::new(DowngradeGuard::new(config))),
            ..config.doors.current().outward.security.clone()
        },
        ..start_parameters(config, disks, &join, clock.now())
    };
    let layout = broker::remote::Layout::within(budget.portion(broker::types::memory::Pool::Bucket));
    let storage = bucket.clone().map(|bucket| broker::remote::Storage::new(bucket, layout));
    loopback::mark(config, &present)?;
    let booted = broker::boot(start, storage, Arc::clone(&budget));
    let mut booted = booted.inspect_err(|_| loopback::unmark_unused(&present)).map_err(|error| error.to_string())?;
    mounts::remember(config, loopback::is_open(config));
    close_directories(config, &present, bucket_dir.as_deref(), &booted.cluster_id);
    config.warn(exposure::warning(config, addresses.iter().copied().chain(peer)));
    booted.shards[0].set_configuration_warnings(config.warnings.clone());
    for note in &config.notes {
        tracing::warn!("{note}");
    }
    for (level, text) in booted.notes {
        logging::log(level, &text, &LogFields::default());
    }
    let watchdog = Arc::new(Watchdog {
        latencies: present.iter().map(|disk| LocalDisk::of(disk).latency().clone()).collect(),
        advertised: booted.advertised.iter().map(|(host, port)| (host.to_string(), *port)).collect(),
        unreachable: Default::default(),
        tls_listeners: super::background::tls_listeners(config),
        bucket,
        memory: NetworkMemory::new(budget, config.queued_bytes_max),
        mirror: Arc::default(),
        startup_task: config.startup_task.clone(),
    });
    let locks = present.iter().map(LocalDisk::of).map(LocalDisk::lock).collect();
    let with_metadata = present.iter().find(|disk| broker::has_metadata(std::slice::from_ref(*disk)));
    let metadata_dir = with_metadata.or(present.first()).map(LocalDisk::of).map(LocalDisk::identity);
    Ok(Prepared {
        node: booted.node_id,
        listeners,
        addresses,
        peer,
        data_dirs,
        metadata_dir,
        locks,
        clock,
        shards: booted.shards,
        watchdog,
    })
}

/// The parameters that follow from the configuration, with one shard, no listeners and no security.
pub(crate) fn start_parameters(
    config: &Config,
    disks: Vec<Result<DynDisk, broker::Missing>>,
    join: &[Address],
    now: Now,
) -> broker::Start {
    broker::Start {
        disks,
        settings: config.settings.clone(),
        shards: 1,
        has_control_shard: false,
        seed: super::random_seed(),
        now,
        listeners: Vec::new(),
        peer: None,
        voters: config.initial_voters(),
        is_formatted: false,
        join: join.iter().map(|at| (at.host.as_str().into(), at.port)).collect(),
        join_cluster_id: None,
        loggers: Default::default(),
        metadata_apart: config.metadata_apart,
        is_controller_alone: config.is_controller_alone,
        in_zookeeper: config.zookeeper.is_some().then_some(broker::zookeeper_log::NODE_BYTES_MAX),
        security: Default::default(),
    }
}

fn open_bucket(
    config: &Config,
    location: Location,
    disks: &[DynDisk],
    is_new: bool,
) -> Result<Arc<ObjectBucket>, String> {
    if let Some(directory) = location.directory() {
        let absolute = |path: &Path| {
            path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
        };
        if let Some(data_dir) =
            config.data_dirs.iter().find(|data_dir| absolute(directory).starts_with(absolute(data_dir)))
        {
            return Err(format!("vltava.remote.storage.url must be outside the data directory {}", data_dir.display()));
        }
        if !directory.exists() && broker::takeover::has_used_bucket(disks) {
            return Err(format!(
                "vltava.remote.storage.url: the directory {} does not exist, but this cluster has uploaded to a bucket before. \
                 Correct the URL or mount the directory; create it only if no record is in the bucket alone",
                absolute(directory).display()
            ));
        }
    }
    location.create_directory()?;
    let is_read_only = config.settings.get(setting!(broker::remote_storage::READ_ONLY));
    let bucket = Arc::new(ObjectBucket::open(location)?);
    remote::check_access(&bucket, is_new, is_read_only)?;
    Ok(bucket)
}

/// Call it only once the start is validated: a refused one may have named the wrong directory.
fn close_directories(config: &Config, disks: &[DynDisk], bucket_dir: Option<&Path>, cluster_id: &str) {
    disks.iter().map(LocalDisk::of).map(LocalDisk::root).for_each(modes::close_log_directory);
    let is_read_only = config.settings.get(setting!(broker::remote_storage::READ_ONLY));
    if let Some(bucket_dir) = bucket_dir.filter(|_| !is_read_only) {
        modes::close_in_bucket(bucket_dir, cluster_id);
    }
}

/// The bootstrap servers to join, and the cluster id if it comes from them or from ZooKeeper.
fn find_cluster(
    config: &Config,
    listeners: &[TcpListener],
    is_new: bool,
    zookeeper_id: Option<Text>,
) -> Result<(Vec<Address>, Option<Text>), String> {
    let may_create_cluster = config.voters.len() > 1 && !config.must_join && is_new;
    let sockets: Vec<SocketAddr> = listeners.iter().filter_map(|listener| listener.local_addr().ok()).collect();
    let mut join = if may_create_cluster { Vec::new() } else { discovery::others(&config.join, &sockets) };
    if is_new && join.is_empty() && former_cluster::may_exist(config, mounts::has_held_data(config)) {
        join.extend(former_cluster::find(config, listeners)?);
    }
    // Several voters agree on the id later, unless one of them is running. A single voter has generated it.
    let nodes = match config.voters.as_slice() {
        [(id, address)] if *id != config.settings.node_id().0 => vec![address.clone()],
        _ => join.clone(),
    };
    let cluster_id = match zookeeper_id {
        None if is_new && !nodes.is_empty() => Some(discovery::cluster_id(&nodes, &config.join_security)?),
        id => id,
    };
    Ok((join, cluster_id))
}

/// Whether a new node has several voters, and neither its settings nor the bucket name their cluster.
fn must_agree_on_id(config: &Config, bucket: Option<&ObjectBucket>) -> Result<bool, String> {
    if config.voters.len() < 2 || config.settings.get(setting!("vltava.cluster.id")).is_some_and(|id| !id.is_empty()) {
        return Ok(false);
    }
    let Some(bucket) = bucket else { return Ok(true) };
    let retrying = bucket.with_retries();
    Ok(backed_up_cluster_id(&config.initial_voters(), retrying.as_deref().unwrap_or(bucket))?.is_none())
}

/// Whether `kafka-storage format` has declared the cluster new. That holds for one start: `rm DIR/*` keeps hidden files.
fn take_format_marker(disks: &[DynDisk]) -> Result<bool, String> {
    let marked = Vec::from_iter(disks.iter().filter(|disk| disk.exists(FORMATTED)));
    for disk in &marked {
        disk.remove(FORMATTED).and_then(|()| disk.sync_folder("")).map_err(|error| error.message)?;
    }
    Ok(!marked.is_empty())
}

fn bind(Listener { address, .. }: &Listener, flag: &str, config: &Config) -> Result<TcpListener, String> {
    listener::bind(&address.host, address.port, config.sockets).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => {
            let port = address.port;
            match locked_directory(config) {
                Some(holder) => format!(
                    "port {port} is already in use, and {holder}; stop it, or choose another --data-dir and {flag} HOST:PORT"
                ),
                None => format!("port {port} is already in use; choose another with {flag} HOST:PORT (or `listeners`)"),
            }
        }
        _ => format!("cannot listen on {address} ({flag}, or `listeners`): {error}"),
    })
}

/// Which process has locked one of the log directories, if any. It usually has the port too.
fn locked_directory(config: &Config) -> Option<String> {
    config.data_dirs.iter().filter(|path| path.join(LOCK).exists()).find_map(|path| match LocalDisk::claim(path) {
        Err(Unclaimed::Taken(reason)) => Some(reason),
        Ok(_) | Err(Unclaimed::Unusable(_)) => None,
    })
}

/// Locks a log directory. Only a lock held by another process is an error: the broker handles failed directories.
fn claim(path: &Path) -> Result<Result<DynDisk, broker::Missing>, String> {
    match LocalDisk::claim(path) {
        Ok(disk) => Ok(Ok(DynDisk::new(&disk.made_private()))),
        Err(Unclaimed::Taken(reason)) => Err(format!("{reason}; stop it, or choose another --data-dir")),
        Err(Unclaimed::Unusable(reason)) => {
            // The canonical path that the directory would have if it existed.
            let parent_and_name = path.parent().zip(path.file_name());
            let full = parent_and_name.and_then(|(parent, name)| Some(parent.canonicalize().ok()?.join(name)));
            let full = full.or_else(|| std::path::absolute(path).ok()).unwrap_or_else(|| path.to_owned());
            Ok(Err(broker::Missing { path: full.display().to_string().into(), reason }))
        }
    }
}

fn limit_dirty_bytes(config: &Config, disks: &[DynDisk]) {
    let configured = u64::try_from(config.settings.get(setting!(write_back::SETTING))).unwrap_or(0);
    let limit = write_back::Limit::of(configured, disks.len().saturating_sub(config.metadata_apart.into()));
    disks.iter().for_each(|disk| LocalDisk::of(disk).limit_dirty_bytes(limit));
}

/// The first connections, also those to other nodes, already need the dynamic key and trust stores.
fn apply_stored_security(config: &mut Config, disks: &[DynDisk]) -> Result<(), String> {
    if let Some(image) = last_metadata(disks) {
        DowngradeGuard::new(config).check(&image)?;
        config.warn(unenforced_acls(config, &image));
        // Settings in ZooKeeper may have been corrected since the copy was made, so they apply once the node has read them there.
        if broker::has_metadata(disks) && config.listeners.iter().any(|listener| listener.door.policy.is_some()) {
            config.doors.submit(config.settings.with_dynamic(&image));
        }
    }
    config.doors.apply().map_err(|why| {
        format!(
            "cannot apply this broker's dynamic security settings (set with kafka-configs): {why}. To delete or \
             correct them, start once with vltava.security.ignore.dynamic=true"
        )
    })
}

/// A dedicated controller has no partitions that could delay its control plane.
pub(super) fn has_control_shard(config: &Config) -> bool {
    !config.is_controller_alone
}

/// One data shard for each core that this process may use. A small container without a CPU limit may see a whole large machine,
/// and would divide its memory into useless shares.
fn default_shards(cores: usize, budget_bytes: usize) -> u16 {
    u16::try_from(cores.min((budget_bytes / SHARD_BYTES_MIN).max(2))).unwrap_or(u16::MAX)
}

/// A random secret for the lifetime of this process.
fn secret() -> Result<Vec<u8>, String> {
    let mut secret = vec![0; 32];
    getrandom::fill(&mut secret).map_err(|error| format!("cannot generate random bytes: {error}"))?;
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_container_on_a_large_machine_gets_few_shards() {
        let shapes = [(64, 64), (64, 512), (64, 32_768), (1, 32_768)];
        assert_eq!(shapes.map(|(cores, mib)| default_shards(cores, mib << 20)), [2, 4, 64, 1]);
    }
}
