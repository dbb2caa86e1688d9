//! Binds listening sockets, accepts connections and assigns them to shards round-robin.

use crate::config::ListenerAccess;
use crate::network::connection_limits::{Endpoint, Permit, RateWindow};
use crate::observability::log_limiter::LogLimiter;
use crate::platform;
use crate::platform::descriptors;
use crate::runtime::mailbox::Mail;
use crate::runtime::shard::ShardDriver;
use broker::ConnId;
use rustix::net::sockopt;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};
use std::os::fd::AsFd;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::net::{TcpSocket, TcpStream};

/// The delay after a persistent accept error, such as too many open files.
const RETRY: Duration = Duration::from_millis(100);

/// The options of a listening socket.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    pub backlog: u32,
    /// None leaves the size to the kernel's autotuning.
    pub receive_buffer_bytes: Option<u32>,
    pub send_buffer_bytes: Option<u32>,
}

/// Opens a listening socket. An empty host means the wildcard address, dual-stack if IPv6 is available.
pub fn bind(host: &str, port: u16, options: SocketOptions) -> io::Result<TcpListener> {
    if host.is_empty() {
        let both = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        return match bind_to(both, options) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => bind_to(([0, 0, 0, 0], port).into(), options),
            other => other,
        };
    }
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let mut last = io::Error::other("the host name resolves to no address");
    for address in (host, port).to_socket_addrs()? {
        match bind_to(address, options) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// A second socket, on ::1 and the port of one on 127.0.0.1, because `localhost` may resolve to either. `None` without IPv6.
pub fn bind_ipv6_loopback(port: u16, options: SocketOptions) -> Option<TcpListener> {
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, port));
    let bound = bind_to(address, options);
    if bound.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
        tracing::warn!("another process listens on {address}, and clients of `localhost` may reach it; use 127.0.0.1");
    }
    bound.ok()
}

fn bind_to(address: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    if address.ip() == IpAddr::from(Ipv6Addr::UNSPECIFIED) {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    // Accepted sockets inherit these options, which saves system calls for each connection.
    socket.set_nodelay(true)?;
    platform::keep_alive(&socket)?;
    if let Some(bytes) = options.receive_buffer_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    if let Some(bytes) = options.send_buffer_bytes {
        socket.set_send_buffer_size(bytes)?;
    }
    socket.bind(address)?;
    rustix::net::listen(&socket, i32::try_from(options.backlog).unwrap_or(i32::MAX))?;
    Ok(socket.as_fd().try_clone_to_owned()?.into())
}

/// The source address of this host's default route, found without sending a packet. The loopback address if there is no
/// route.
pub fn primary_address() -> IpAddr {
    // Documentation addresses (RFC 5737, RFC 3849) are unassigned, so the default route leads to them.
    let targets: [(IpAddr, IpAddr); 2] = [
        (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::new(192, 0, 2, 1).into()),
        (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into()),
    ];
    let source_address = |(wildcard, target): (IpAddr, IpAddr)| {
        let socket = UdpSocket::bind((wildcard, 0)).ok()?;
        socket.connect((target, 9)).ok()?;
        socket.local_addr().ok().map(|address| address.ip()).filter(|ip| !ip.is_unspecified())
    };
    targets.into_iter().find_map(source_address).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// An accepted connection, before a shard serves it.
#[derive(Debug)]
pub struct AcceptedConnection {
    pub id: ConnId,
    pub peer: SocketAddr,
    /// The local address that the client connected to.
    pub local: SocketAddr,
    pub permit: Permit,
    pub door: ListenerAccess,
}

/// Decides which shard serves a connection.
#[derive(Clone, Copy, Debug)]
pub struct Placement {
    pub has_control_shard: bool,
    /// The number of the separate controller listener.
    pub controller_listener: Option<usize>,
}

impl Placement {
    /// The control shard serves the controller listener and nothing else, so that no disk or client can delay the quorum.
    fn shard(self, connection: ConnId, listener: usize, shards: usize) -> usize {
        if self.has_control_shard && self.controller_listener == Some(listener) {
            return 0;
        }
        let first = usize::from(self.has_control_shard);
        first + usize::try_from(connection.0 % (shards - first) as u64).unwrap_or(0)
    }
}

/// Accepts connections on the first shard's thread and assigns them to shards.
pub struct Acceptor {
    driver: Rc<ShardDriver>,
    placement: Placement,
    next_id: Cell<u64>,
    log_limiter: RefCell<LogLimiter>,
}

impl Acceptor {
    pub fn new(driver: Rc<ShardDriver>, placement: Placement) -> Rc<Acceptor> {
        Rc::new(Acceptor { driver, placement, next_id: Cell::new(0), log_limiter: RefCell::default() })
    }

    /// Accepts connections for as long as the process runs. The broker identifies the listener by `address`.
    pub async fn run(self: Rc<Acceptor>, listener: TcpListener, number: usize, address: Option<SocketAddr>) {
        let listener = match tokio::net::TcpListener::from_std(listener) {
            Ok(listener) => listener,
            Err(error) => return tracing::error!("cannot accept connections: {error}"),
        };
        let bound = address.filter(|address| !address.ip().is_unspecified());
        let connections = &self.driver.resources.connections;
        let (endpoint, mut window) = (self.driver.resources.doors.endpoint(number), RateWindow::default());
        connections.note_blocked(&endpoint, Duration::ZERO);
        loop {
            while !descriptors::has_room() {
                self.log_accept_error("too many open files");
                tokio::time::sleep(RETRY).await;
            }
            match listener.accept().await {
                Ok((stream, peer)) => {
                    // After the accept, because limits may change and other listeners may fill up while this one waits
                    // for a client.
                    let start = Instant::now();
                    let was_throttled = connections.throttle(&endpoint, &mut window).await;
                    let was_full = connections.room(&endpoint).await;
                    if was_throttled || was_full {
                        connections.note_blocked(&endpoint, start.elapsed());
                    }
                    if was_full {
                        let text =
                            format!("listener {} reached max.connections: new connections had to wait", endpoint.name);
                        self.log_limiter.borrow_mut().warn(Instant::now(), &text);
                    }
                    self.accepted(stream, canonical(peer), bound, number, &endpoint);
                }
                // The client disconnected before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    self.log_accept_error(&error.to_string());
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    fn log_accept_error(&self, reason: &str) {
        let help = "raise the open file limit (ulimit -n) or lower max.connections";
        self.log_limiter.borrow_mut().warn(Instant::now(), &format!("cannot accept connections: {reason}; {help}"));
    }

    fn accepted(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        bound: Option<SocketAddr>,
        number: usize,
        endpoint: &Endpoint,
    ) {
        let permit = match self.driver.resources.connections.admit(peer.ip(), endpoint) {
            Ok(permit) => permit,
            Err(max) => {
                let cause = format!("its IP address has reached max.connections.per.ip ({max})");
                return self.log_limiter.borrow_mut().closed(Instant::now(), peer, &cause);
            }
        };
        // A socket whose peer has already disconnected may have no address.
        let Some(local) = bound.or_else(|| stream.local_addr().ok().map(canonical)) else { return };
        let id = ConnId(self.next_id.get() + 1);
        self.next_id.set(id.0);
        let door = self.driver.resources.doors.at(number);
        self.assign(AcceptedConnection { id, peer, local, permit, door }, stream, number);
    }

    fn assign(&self, arrival: AcceptedConnection, stream: TcpStream, listener: usize) {
        let shards = &self.driver.resources.shards;
        let shard = self.placement.shard(arrival.id, listener, shards.len());
        if shard == 0 {
            return self.driver.open(arrival, stream);
        }
        if let Ok(socket) = stream.into_std() {
            // The shard may have stopped.
            let _ = shards[shard].send(Mail::Accepted { arrival: Box::new(arrival), socket });
        }
    }
}

/// Converts an IPv4-mapped address, which a dual-stack socket reports, to IPv4.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
