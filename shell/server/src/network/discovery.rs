//! Queries other nodes before startup for the cluster id, and checks that this release can run beside them.

use crate::config::{Address, Config};
use crate::runtime::executor;
use broker::config::METADATA_HOME;
use broker::origin::FORK_OFFSETS;
use broker::remote::rehearsal;
use broker::types::{NodeId, Text};
use broker::upgrade;
use bytes::Bytes;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};
use vltava_client::stores::Secret;
use vltava_client::{AdminConfig, Client, ConfigResource, NodeVersions};

const TIMEOUT: Duration = Duration::from_secs(3);
/// The delay after a round in which no node responded.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a new node waits for the cluster that it joins.
const WAIT_MAX: Duration = Duration::from_secs(60);
const NEW_CLUSTER: &str = "Bootstrap servers only locate a running cluster. To create one, set \
    controller.quorum.voters=ID@HOST:PORT,... (--voters) on all of its controllers";
/// A running node fetches the metadata log at least this often.
const FETCH_INTERVAL_MS_MAX: i64 = 1000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The timeout of checks that must not delay startup, such as the DNS lookup of whether an address is this host's.
const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// `nodes` without this node, which listens on `own`. A single-node Kafka configuration lists the node itself, which
/// leaves no node to join.
pub fn others(nodes: &[Address], own: &[SocketAddr]) -> Vec<Address> {
    nodes.iter().filter(|node| !is_own(node, own)).cloned().collect()
}

/// The addresses that this node is about to bind.
pub fn own_sockets(config: &Config) -> Vec<SocketAddr> {
    let resolve = |Address { host, port }: &Address| {
        (if host.is_empty() { "::" } else { host.as_str() }, *port).to_socket_addrs().into_iter().flatten()
    };
    config.listeners.iter().chain(&config.peer).flat_map(|listener| resolve(&listener.address)).collect()
}

pub fn is_own(node: &Address, own: &[SocketAddr]) -> bool {
    let same_port: Vec<SocketAddr> = own.iter().copied().filter(|socket| socket.port() == node.port).collect();
    if same_port.is_empty() {
        return false;
    }
    let (sender, found) = mpsc::channel();
    let (host, port) = (node.host.clone(), node.port);
    // The thread exits when the lookup ends, even if the receiver has timed out.
    thread::spawn(move || sender.send((host.as_str(), port).to_socket_addrs().map(Vec::from_iter)));
    let Ok(Ok(addresses)) = found.recv_timeout(LOOKUP_MAX) else { return false };
    let is_local = |address: &SocketAddr| {
        let ip = address.ip().to_canonical();
        let listens = same_port.iter().any(|socket| socket.ip().is_unspecified() || socket.ip().to_canonical() == ip);
        // Only an address of this machine can be bound.
        listens && UdpSocket::bind((ip, 0)).is_ok()
    };
    addresses.iter().any(is_local)
}

/// The cluster id from the first node that responds. Waits for one to start. `security` has the client options for TLS
/// and authentication, and is empty if neither is needed.
pub fn cluster_id(nodes: &[Address], security: &[(String, Secret)]) -> Result<Text, String> {
    let mut last = String::new();
    let deadline = Instant::now() + WAIT_MAX;
    while Instant::now() < deadline {
        for node in nodes {
            let is_first = last.is_empty();
            match request_cluster_id(node, security) {
                Ok(id) => return Ok(id),
                Err(why) => last = format!("{node}: {why}"),
            }
            if is_first {
                tracing::warn!("waiting for a bootstrap server to respond: {last}. {NEW_CLUSTER}");
            }
        }
        thread::sleep(PAUSE);
    }
    Err(format!(
        "cannot join the cluster: no node in --join (controller.quorum.bootstrap.servers) responded. Last error: \
         {last}. {NEW_CLUSTER}"
    ))
}

/// The configured voters and bootstrap servers, without this node's own entry among the voters.
pub fn peers(config: &Config) -> Vec<Address> {
    let voters = config.voters.iter().filter(|(id, _)| *id != config.settings.node_id().0);
    voters.map(|(_, address)| address).chain(&config.join).cloned().collect()
}

/// The cluster id of the peers that are running, if this node needs it and any is. Call it before binding the listeners: nodes that start together would
/// otherwise wait for each other's responses.
pub fn running_cluster_id(config: &Config) -> Result<Option<Text>, String> {
    let security = config.join_security.clone();
    if has_metadata_log(config) {
        // Only a check, which must not delay a restart.
        let nodes = if config.must_join { config.join.clone() } else { Vec::new() };
        return Ok(in_parallel(nodes, LOOKUP_MAX, move |node| request_cluster_id(node, &security).ok()).pop());
    }
    if config.voters.len() < 2 {
        return Ok(None);
    }
    let found = in_parallel(peers(config), 2 * TIMEOUT, move |node| {
        Some((node.clone(), request_cluster_id(node, &security).ok()?))
    });
    let Some((first, id)) = found.first() else { return Ok(None) };
    match found.iter().find(|(_, other)| other != id) {
        // A node that joins does not vote until it has caught up, so the first voters must not join each other.
        None if config.settings.get(setting!("vltava.cluster.id")) == Some(id) && !has_metadata(config, &found) => {
            Ok(None)
        }
        None => Ok(Some(id.clone())),
        Some((second, other)) => Err(format!(
            "cannot tell which cluster to join: {first} belongs to {id}, but {second} to {other}. Check --voters \
             (controller.quorum.voters)"
        )),
    }
}

/// Whether one of these nodes has committed metadata.
fn has_metadata(config: &Config, nodes: &[(Address, Text)]) -> bool {
    let security = config.join_security.clone();
    let probe = move |node: &Address| {
        let found = node_versions(node, &security)?.features;
        found.features.get("metadata.version").map(|feature| feature.level > 0)
    };
    in_parallel(nodes.iter().map(|(node, _)| node.clone()).collect(), 2 * TIMEOUT, probe).contains(&true)
}

/// Refuses to start beside a Kafka release that is too old, before anything is written. Peers that need TLS, or start later, are
/// checked when the quorum connects to them.
pub fn refuse_outdated_controllers(config: &Config) -> Result<(), String> {
    if config.link_tls.contains_key(&config.security.voters) {
        return Ok(());
    }
    let refusal = |node: &Address| {
        let response = exchange(&mut connect(node).ok()?, &broker::api_versions_request()).ok()?;
        broker::refuse_outdated_controller(&node.to_string(), response).err()
    };
    in_parallel(peers(config), LOOKUP_MAX, refusal).pop().map_or(Ok(()), Err)
}

/// Refuses to start beside a Vltava release that is too old, before anything is written.
pub fn refuse_outdated_peers(config: &Config) -> Result<(), String> {
    let security = config.join_security.clone();
    let refusal = move |node: &Address| {
        // A client would retry a refused connection until its timeout.
        connect(node).ok()?;
        let versions = node_versions(node, &security)?;
        let feature_max = |name: &str| versions.features.features.get(name).map(|feature| feature.supported.1);
        let format = versions.features.features.get(upgrade::FEATURE).map(|it| it.level).filter(|it| *it > 0);
        upgrade::check_peer(&node.to_string(), feature_max, format).err()
    };
    in_parallel(peers(config), LOOKUP_MAX, refusal).pop().map_or(Ok(()), |refused| Err(refused.message))
}

/// Refuses to join a cluster that this release cannot run. A node that has a metadata log checks that instead.
pub fn refuse_unsupported_cluster(config: &Config) -> Result<(), String> {
    if has_metadata_log(config) {
        return Ok(());
    }
    let security = config.join_security.clone();
    let refusal = move |node: &Address| {
        let versions = node_versions(node, &security)?;
        if versions.is_zookeeper_broker || versions.is_migrating_from_zookeeper {
            return Some(format!(
                "{node} runs Apache Kafka with ZooKeeper, which Vltava cannot join. Finish the migration to KRaft, or stop all \
                 brokers and run `vltava takeover`"
            ));
        }
        let levels = versions.features.features.iter().map(|(name, feature)| (name.as_str(), feature.level));
        broker::takeover::refuse_features(levels).err()
    };
    in_parallel(peers(config), TIMEOUT, refusal).pop().map_or(Ok(()), Err)
}

/// Refuses a broker that is about to use ZooKeeper, if the cluster of its bootstrap servers does not. The broker would otherwise
/// start a second cluster, which after a restore has the same id and bucket.
pub fn refuse_joining_from_zookeeper(config: &Config, own: &[SocketAddr]) -> Result<(), String> {
    let (nodes, security) = (others(&config.join, own), config.join_security.clone());
    let has_only_quorum = move |node: &Address| {
        let defaults = with_client(node, &security, async |client, _| {
            client.quorum().await?;
            client.configs(ConfigResource::Broker(Text::default())).await
        });
        // A cluster that has moved its metadata from ZooKeeper is still found through it.
        defaults.ok()?.iter().all(|it| it.name != METADATA_HOME).then(|| node.clone())
    };
    if let Some(node) = in_parallel(nodes, 2 * TIMEOUT, has_only_quorum).pop() {
        return Err(format!(
            "cannot join {node}: its cluster has its metadata in a quorum, but this node has zookeeper.connect. Remove that setting"
        ));
    }
    if config.must_join {
        tracing::warn!("--join has no effect, because this broker finds its cluster through zookeeper.connect");
    }
    Ok(())
}

/// Compose starts ZooKeeper and the broker together. If no server listens in time, the start reports it.
pub fn wait_for_zookeeper(servers: &str) {
    let accepts = |address: SocketAddr| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok();
    let is_listening = |server: &str| {
        let addresses = server.to_socket_addrs().or_else(|_| (server, 2181).to_socket_addrs());
        addresses.into_iter().flatten().any(accepts)
    };
    tracing::info!("waiting for ZooKeeper at {servers}");
    let deadline = Instant::now() + WAIT_MAX;
    while !servers.split(',').map(str::trim).any(is_listening) && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(200));
    }
}

/// The id of these nodes' cluster, if it was restored or recovered, and so has other voters than it was configured with.
pub fn restored_cluster_id(config: &Config, nodes: Vec<Address>) -> Option<Text> {
    let (security, voters) = (config.join_security.clone(), config.voters.clone());
    let has_zookeeper = config.zookeeper.is_some();
    let probe = move |node: &Address| {
        let id = request_cluster_id(node, &security).ok()?;
        if rehearsal::source(&id).is_some() {
            return Some(id);
        }
        // A listed voter may need this node's vote before it has any metadata.
        let wait = if voters.iter().any(|(_, voter)| voter == node) { Duration::ZERO } else { 2 * TIMEOUT };
        let defaults = || {
            with_client(node, &security, async |client, _| {
                client.configs(ConfigResource::Broker(Text::default())).await
            })
        };
        let needs_zookeeper = || has_zookeeper && defaults().iter().flatten().any(|it| it.name == METADATA_HOME);
        (has_forked_quorum(node, &security, wait) && !needs_zookeeper()).then_some(id)
    };
    in_parallel(nodes, 5 * TIMEOUT, probe).pop()
}

/// The epoch of the finalized features is the metadata offset, which skips ahead at a fork. A starting node has `wait` to learn it.
fn has_forked_quorum(node: &Address, security: &[(String, Secret)], wait: Duration) -> bool {
    let deadline = Instant::now() + wait;
    loop {
        if let Some(found) = node_versions(node, security).map(|versions| versions.features)
            && let Some(offset) = found.epoch.filter(|offset| *offset >= 0)
        {
            return offset >= FORK_OFFSETS && found.features.get("kraft.version").is_some_and(|it| it.level > 0);
        }
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(PAUSE);
    }
}

/// Those of the nodes that respond with this cluster id.
pub fn members(config: &Config, nodes: Vec<Address>, cluster_id: &str) -> Vec<Address> {
    let (security, id) = (config.join_security.clone(), cluster_id.to_owned());
    in_parallel(nodes, 2 * TIMEOUT, move |node| {
        (*request_cluster_id(node, &security).ok()? == *id).then(|| node.clone())
    })
}

/// Refuses a new node whose id a running node has. It would wait, and take that node's place and vote at its next restart.
pub fn refuse_running_node_id(config: &Config) -> Result<(), String> {
    if has_metadata_log(config) || config.zookeeper.is_some() {
        return Ok(());
    }
    let (me, security) = (config.settings.node_id(), config.join_security.clone());
    let probe = move |node: &Address| {
        let earlier = recent_fetch(node, &security, me)?;
        // A node that was just killed has a recent fetch too, and the leader may still be holding its last one.
        thread::sleep(Duration::from_millis(2 * FETCH_INTERVAL_MS_MAX.unsigned_abs()));
        recent_fetch(node, &security, me).filter(|later| later.saturating_sub(earlier) > FETCH_INTERVAL_MS_MAX)?;
        request_cluster_id(node, &security).ok()
    };
    in_parallel(peers(config), 2 * TIMEOUT, probe).pop().map_or(Ok(()), |cluster_id| {
        Err(format!(
            "node {me} of cluster {cluster_id} is already running; nothing was changed. Choose another --node-id, or stop that \
             node to replace it. To join a restored cluster instead, name one of its nodes in --join"
        ))
    })
}

/// When the node `id` last fetched the metadata log, by the leader's clock, unless it is silent.
fn recent_fetch(node: &Address, security: &[(String, Secret)], id: NodeId) -> Option<i64> {
    connect(node).ok()?;
    // A cluster that is still forming has no leader to respond.
    let described = with_client(node, security, async |client, versions| match versions.features.epoch {
        Some(0..) => client.quorum().await.map(Some),
        Some(_) | None => Ok(None),
    });
    let quorum = described.ok()??;
    let last_fetch = |id: NodeId| {
        let replicas = quorum.voters.iter().chain(&quorum.observers).filter(|replica| replica.node == id);
        replicas.filter_map(|replica| Some(replica.last_fetch?.0)).max()
    };
    let now = last_fetch(quorum.leader?)?;
    last_fetch(id).filter(|at| now.saturating_sub(*at) < 3 * FETCH_INTERVAL_MS_MAX)
}

fn has_metadata_log(config: &Config) -> bool {
    config.data_dirs.iter().any(|path| path.join("__cluster_metadata-0").exists())
}

/// Those of the addresses that accept connections.
pub fn listening(nodes: Vec<Address>) -> Vec<Address> {
    in_parallel(nodes, TIMEOUT, |node| connect(node).ok().map(|_| node.clone()))
}

/// The results that arrive within `limit`. A thread that takes longer ends by its own timeouts.
fn in_parallel<T: Send + 'static>(
    nodes: Vec<Address>,
    limit: Duration,
    probe: impl Fn(&Address) -> Option<T> + Clone + Send + 'static,
) -> Vec<T> {
    let (sender, results) = mpsc::channel();
    for node in nodes {
        let (sender, probe) = (sender.clone(), probe.clone());
        thread::spawn(move || drop(sender.send(probe(&node))));
    }
    drop(sender);
    let end = Instant::now() + limit;
    std::iter::from_fn(|| results.recv_timeout(end.saturating_duration_since(Instant::now())).ok()).flatten().collect()
}

/// One attempt, with this client id.
pub fn cluster_id_for(client_id: &str, node: &Address, security: &[(String, Secret)]) -> Result<Text, String> {
    connect(node)?;
    with_named_client(client_id, node, security, async |client, _| client.cluster_id().await)
}

fn with_client<T>(
    node: &Address,
    security: &[(String, Secret)],
    request: impl AsyncFnOnce(&Client, NodeVersions) -> Result<T, vltava_client::Error>,
) -> Result<T, String> {
    with_named_client("vltava-join", node, security, request)
}

fn with_named_client<T>(
    client_id: &str,
    node: &Address,
    security: &[(String, Secret)],
    request: impl AsyncFnOnce(&Client, NodeVersions) -> Result<T, vltava_client::Error>,
) -> Result<T, String> {
    let address = node.to_string();
    let own = [("bootstrap.servers", address.as_str()), ("client.id", client_id), ("default.api.timeout.ms", "5000")];
    let options = security.iter().map(|(name, value)| (name.as_str(), value.0.as_str())).chain(own);
    let config = AdminConfig::from_map(options).map_err(|error| error.to_string())?;
    executor::block_on(async {
        let (client, versions) = Client::direct(config).await.map_err(|error| error.to_string())?;
        request(&client, versions).await.map_err(|error| error.to_string())
    })
}

fn request_cluster_id(node: &Address, security: &[(String, Secret)]) -> Result<Text, String> {
    // A client would retry a refused connection until its timeout.
    let mut stream = connect(node)?;
    if security.is_empty() {
        let response = exchange(&mut stream, &broker::cluster_id_request(false))?;
        let as_controller = |_| broker::read_cluster_id(exchange(&mut stream, &broker::cluster_id_request(true))?);
        return broker::read_cluster_id(response).or_else(as_controller);
    }
    drop(stream);
    with_client(node, security, async |client, _| client.cluster_id().await)
}

fn connect(node: &Address) -> Result<TcpStream, String> {
    let mut last = "the host name resolves to no address".to_owned();
    for address in (node.host.as_str(), node.port).to_socket_addrs().map_err(|error| error.to_string())? {
        match TcpStream::connect_timeout(&address, TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

fn exchange(stream: &mut TcpStream, request: &[u8]) -> Result<Bytes, String> {
    let text = |error: std::io::Error| error.to_string();
    stream.set_read_timeout(Some(TIMEOUT)).map_err(text)?;
    stream.write_all(request).map_err(text)?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(|error| match error.kind() {
        std::io::ErrorKind::WouldBlock => "no response; that node may also be waiting to join".to_owned(),
        _ => error.to_string(),
    })?;
    let length = usize::try_from(i32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length > RESPONSE_BYTES_MAX {
        return Err("the response is not in the Kafka protocol; check the port and security protocol".to_owned());
    }
    let mut response = vec![0; length];
    stream.read_exact(&mut response).map_err(text)?;
    Ok(Bytes::from(response))
}

fn node_versions(node: &Address, security: &[(String, Secret)]) -> Option<NodeVersions> {
    with_client(node, security, async |_, versions| Ok(versions)).ok()
}
