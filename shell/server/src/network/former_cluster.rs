//! Keeps a node that has lost its disk from creating a second cluster.
//!
//! A new node whose bootstrap servers name only itself is either the first of its cluster, or that node on an empty disk.
//! In the second case its peers keep connecting to it, so it listens for them before it writes anything.
//!
//! It listens for 1.5 times `controller.quorum.fetch.timeout.ms`, unless the bootstrap servers are only loopback
//! addresses.
//!
//! | Who connects | The node |
//! |---|---|
//! | No node of a cluster | Creates a cluster |
//! | The active controller, without TLS or SASL | Joins that cluster as a replacement |
//! | A node over TLS or SASL, or a cluster without an active controller | Exits |
//!
//! It therefore creates a second cluster if its peers are down, or if it was no longer a voter. The health check
//! `foreign_cluster` reports that later. It compares cluster ids, so it misses a node whose `vltava.cluster.id` is set.

use crate::config::{Address, Config, ListenerAccess};
use crate::runtime::executor;
use crate::security::tls::{Failure, Handshakes, Session};
use broker::types::is_loopback;
use broker::{ConnId, MemberRequest};
use bytes::Bytes;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{Instant, timeout, timeout_at};

/// The time for the peers to elect a leader, in units of the time that is spent listening for them.
const ELECTION_WAITS: u32 = 4;
/// A peer sends its first requests at once.
const CONNECTION_MAX: Duration = Duration::from_secs(2);
const CONNECTIONS_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// A request from a member of a cluster: where it came from, and the leader's address if it has that.
type Contact = (IpAddr, Option<Address>);

/// Whether a new node with no other node to join must first check for a former cluster. Kafka's sample configuration
/// lists the node itself on the loopback interface, where other hosts cannot reach it, and starts without the delay.
pub fn may_exist(config: &Config) -> bool {
    let joins_other_host = config.join.iter().any(|at| !is_loopback(&at.host));
    config.voters.is_empty() && config.zookeeper.is_none() && (config.must_join || joins_other_host)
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
        for (number, listener) in listeners.iter().enumerate().skip(first) {
            let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
            spawn_local(accept(listener, config.doors.at(number), sender.clone()));
        }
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
         names only this node, but a node of an existing cluster is connecting from {peer}. Mount this node's disk, or \
         add another node of that cluster to --join.{recovery} To create a new cluster regardless, remove --join"
    )
}

async fn accept(listener: tokio::net::TcpListener, access: ListenerAccess, contacts: mpsc::Sender<Contact>) {
    let (handshakes, mut connections) = (Rc::new(Handshakes::default()), JoinSet::new());
    for id in (0..).map(ConnId) {
        while connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        let (handshakes, access, contacts) = (handshakes.clone(), access.clone(), contacts.clone());
        connections.spawn_local(timeout(CONNECTION_MAX, async move {
            let established = match &access.tls {
                Some(server) => handshakes.accept_tls(id, server, &stream, access.is_ajar).await.ok()?,
                None => None,
            };
            let (session, received) = established.map(|it| (Some(it.session), it.early)).unwrap_or_default();
            Connection { stream, session, received }.report(peer.ip().to_canonical(), &contacts).await
        }));
    }
}

struct Connection {
    stream: TcpStream,
    session: Option<Session>,
    /// Plaintext that is not a whole request yet.
    received: Vec<u8>,
}

impl Connection {
    /// Reports the requests of a member. Any other client is disconnected, and retries.
    async fn report(mut self, peer: IpAddr, contacts: &mpsc::Sender<Contact>) -> Option<()> {
        loop {
            let request = broker::read_member_request(self.next_request().await?)?;
            let leader = match &request {
                MemberRequest::Leader(host, port) => Some(Address { host: host.to_string(), port: *port }),
                MemberRequest::Handshake(_) | MemberRequest::Other => None,
            };
            contacts.send((peer, leader)).await.ok()?;
            match request {
                MemberRequest::Handshake(response) if self.session.is_none() => {
                    self.stream.write_all(&response).await.ok()?;
                }
                MemberRequest::Handshake(_) | MemberRequest::Leader(..) | MemberRequest::Other => return Some(()),
            }
        }
    }

    async fn next_request(&mut self) -> Option<Bytes> {
        loop {
            if let Some((prefix, rest)) = self.received.split_first_chunk() {
                let length = usize::try_from(i32::from_be_bytes(*prefix)).ok().filter(|it| *it <= REQUEST_BYTES_MAX)?;
                if let Some(request) = rest.get(..length).map(Bytes::copy_from_slice) {
                    self.received.drain(..size_of::<i32>() + length);
                    return Some(request);
                }
            }
            self.receive().await?;
        }
    }

    /// `None` once the connection has ended.
    async fn receive(&mut self) -> Option<()> {
        let Connection { stream, session, received } = self;
        let Some(session) = session else { return (stream.read_buf(received).await.ok()? > 0).then_some(()) };
        stream.readable().await.ok()?;
        let read = |space: &mut [u8]| match stream.try_read(space) {
            Ok(0) => Err(Failure::Gone { has_sent: true }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            result => Ok(result?),
        };
        let take = |plaintext: &[u8]| {
            received.extend_from_slice(plaintext);
            Ok(())
        };
        session.open(read, take).ok().map(drop)
    }
}
