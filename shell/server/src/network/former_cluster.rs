//! Keeps a node that has lost its disk from creating a second cluster.
//!
//! A new node whose bootstrap servers name only itself is either the first of its cluster, or that node on an empty disk.
//! In the second case its peers keep connecting to it, so it listens for them before it writes anything.
//!
//! It listens for 1.5 times `controller.quorum.fetch.timeout.ms`, unless the bootstrap servers are only loopback
//! addresses. A node without bootstrap servers listens too if its directory has held a node's data before (`mounts`).
//!
//! | Who connects | The node |
//! |---|---|
//! | No node of a cluster | Creates a cluster |
//! | The active controller, without TLS or SASL | Joins that cluster as a replacement |
//! | A node over TLS or SASL, or a cluster without an active controller | Exits |
//!
//! It therefore creates a second cluster if its peers are down, or if it was no longer a voter. The health check
//! `foreign_cluster` reports that later. It compares cluster ids, so it misses a node whose `vltava.cluster.id` is set.

use crate::config::{Address, Config};
use crate::network::early_connections::{self, CONNECTIONS_MAX, Connection};
use crate::runtime::executor;
use broker::MemberRequest;
use broker::types::is_loopback;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

/// The time for the peers to elect a leader, in units of the time that is spent listening for them.
const ELECTION_WAITS: u32 = 4;

/// A request from a member of a cluster: where it came from, and the leader's address if it has that.
type Contact = (IpAddr, Option<Address>);

/// Whether a new node with no other node to join must first check for a former cluster. Kafka's sample configuration
/// lists the node itself on the loopback interface, where other hosts cannot reach it, and starts without the delay.
pub fn may_exist(config: &Config, has_held_data: bool) -> bool {
    let joins_other_host = config.join.iter().any(|at| !is_loopback(&at.host));
    config.voters.is_empty() && config.zookeeper.is_none() && (config.must_join || joins_other_host || has_held_data)
}

/// The leader of the cluster that expects this node, or `None` if there is no sign of one. Fails if there is one that
/// cannot be joined safely. `listeners` are in the order of `Config::listeners`, followed by the controller listener.
pub fn find(config: &Config, listeners: &[TcpListener]) -> Result<Option<Address>, String> {
    // A leader contacts a silent voter twice in each fetch timeout, and the other nodes more often.
    let fetch_timeout_ms =
        u64::try_from(config.settings.get(setting!("controller.quorum.fetch.timeout.ms"))).unwrap_or(0);
    let wait = Duration::from_millis(fetch_timeout_ms) * 3 / 2;
    tracing::info!("checking for {wait:?} that no cluster expects this node, before it creates a new one");
    // No request is authenticated here, so a secured node must not send its credentials to an address that one names.
    let may_join = config.join_security.is_empty();
    let first = if config.peer.is_some() { config.listeners.len() } else { 0 };
    let listen = async {
        let (sender, mut contacts) = mpsc::channel(CONNECTIONS_MAX);
        early_connections::serve(config, listeners, first, move |connection| report(connection, sender.clone()))?;
        let Ok(Some((peer, mut leader))) = timeout(wait, contacts.recv()).await else { return Ok(None) };
        let deadline = Instant::now() + wait * ELECTION_WAITS;
        while may_join
            && leader.is_none()
            && let Ok(Some((_, named))) = timeout_at(deadline, contacts.recv()).await
        {
            leader = named;
        }
        io::Result::Ok(Some((peer, leader.filter(|_| may_join))))
    };
    let found = executor::new().and_then(|runtime| runtime.block_on(listen));
    match found.map_err(|error| format!("cannot listen for the nodes of an existing cluster: {error}"))? {
        None => Ok(None),
        Some((_, Some(leader))) => {
            tracing::warn!("this node's data directory is empty, but its cluster exists; joining it through {leader}");
            Ok(Some(leader))
        }
        Some((peer, None)) => Err(refusal(peer, may_join)),
    }
}

fn refusal(peer: IpAddr, is_leaderless: bool) -> String {
    let recovery = match is_leaderless {
        true => {
            " That cluster named no leader: if it has lost its majority, recover it first (docs/disaster-recovery.md)."
        }
        false => "",
    };
    format!(
        "refusing to create a new cluster: the data directory is empty and --join (controller.quorum.bootstrap.servers) \
         names no other node, but a node of an existing cluster is connecting from {peer}. Mount this node's disk, or \
         add another node of that cluster to --join.{recovery} To create a new cluster regardless, stop that node"
    )
}

/// Reports the requests of a member. Any other client is disconnected, and retries.
async fn report(mut connection: Connection, contacts: mpsc::Sender<Contact>) -> Option<()> {
    loop {
        let request = broker::read_member_request(connection.next_request().await?)?;
        let leader = match &request {
            MemberRequest::Leader(host, port) => Some(Address { host: host.to_string(), port: *port }),
            MemberRequest::Handshake(_) | MemberRequest::Other => None,
        };
        contacts.send((connection.peer, leader)).await.ok()?;
        let MemberRequest::Handshake(response) = request else { return Some(()) };
        connection.respond(&response).await?;
    }
}
