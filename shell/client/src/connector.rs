//! Opens connections: DNS resolution, socket options, the TLS handshake and SASL credential lookup.

use crate::security::{Login, Tls};
use client::Credentials;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;

pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// A plaintext or TLS connection.
pub type Stream = Box<dyn Duplex>;

#[derive(Clone, Debug, Default)]
pub struct Dialer {
    /// `send.buffer.bytes`, or None for the OS default.
    pub send_buffer_bytes: Option<u32>,
    /// `receive.buffer.bytes`, or None for the OS default.
    pub receive_buffer_bytes: Option<u32>,
    pub tcp: Tcp,
    /// Whether a connection that its broker closes is not logged: librdkafka's `log.connection.close=false`.
    pub hides_disconnects: bool,
    /// The TLS connector, if TLS is enabled.
    pub tls: Option<Arc<Tls>>,
    /// The SASL credentials, if SASL is enabled.
    pub login: Option<Arc<Login>>,
    /// An advertised address, and the one to connect to instead.
    pub redirect: Option<((String, u16), SocketAddr)>,
    /// Rotates which of a host's addresses is tried first.
    pub turn: Arc<AtomicUsize>,
}

#[derive(Clone, Copy, Debug)]
pub struct Tcp {
    pub keepalive: bool,
    pub nodelay: bool,
    pub family: Family,
}

impl Default for Tcp {
    fn default() -> Tcp {
        Tcp { keepalive: true, nodelay: true, family: Family::Any }
    }
}

/// librdkafka's `broker.address.family`.
#[derive(Clone, Copy, Debug)]
pub enum Family {
    Any,
    V4,
    V6,
}

impl Family {
    fn select(self, mut addresses: Vec<SocketAddr>) -> Result<Vec<SocketAddr>> {
        match self {
            Family::Any => return Ok(addresses),
            Family::V4 => addresses.retain(SocketAddr::is_ipv4),
            Family::V6 => addresses.retain(SocketAddr::is_ipv6),
        }
        if addresses.is_empty() {
            return Err(Error::new(ErrorKind::NotFound, "the host has no address in broker.address.family"));
        }
        Ok(addresses)
    }
}

/// How long a connection attempt runs before the next address is tried in parallel.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// A pending lookup of credentials.
pub type Identifying = Pin<Box<dyn Future<Output = Result<Credentials>> + Send>>;

impl Dialer {
    /// Connects to a host. Each connection starts with a different one of its addresses, so that an address that
    /// accepts connections but never responds is not the only one tried.
    pub async fn dial(&self, host: &str, port: u16) -> Result<Stream> {
        let mut addresses: Vec<SocketAddr> = match &self.redirect {
            Some((from, to)) if (from.0.as_str(), from.1) == (host, port) => vec![*to],
            Some(_) | None => self.tcp.family.select(lookup_host((host, port)).await?.collect())?,
        };
        if addresses.len() > 1 {
            let turn = self.turn.fetch_add(1, Ordering::Relaxed) % addresses.len();
            addresses.rotate_left(turn);
        }
        let stream = self.connect(addresses).await?;
        // Nagle's algorithm would only delay small requests, so a failure is ignored.
        let _ = stream.set_nodelay(self.tcp.nodelay);
        match &self.tls {
            Some(tls) => Ok(Box::new(tls.wrap(host, stream).await?)),
            None => Ok(Box::new(stream)),
        }
    }

    /// Tries the addresses in order, with staggered parallel attempts, until one accepts the connection.
    async fn connect(&self, addresses: Vec<SocketAddr>) -> Result<TcpStream> {
        let (mut left, mut attempts) = (addresses.into_iter(), JoinSet::new());
        let mut failed = Error::new(ErrorKind::NotFound, "the host name resolves to no address");
        loop {
            match left.next().map(|address| self.socket(address).map(|socket| socket.connect(address))) {
                Some(Ok(connecting)) => drop(attempts.spawn(connecting)),
                Some(Err(error)) => failed = error,
                None if attempts.is_empty() => return Err(failed),
                None => {}
            }
            let wait = if left.len() > 0 { ATTEMPT_DELAY } else { Duration::MAX };
            match tokio::time::timeout(wait, attempts.join_next()).await {
                Ok(Some(Ok(Ok(stream)))) => return Ok(stream),
                Ok(Some(Ok(Err(error)))) => failed = error,
                // Continue with the next address.
                Ok(Some(Err(_)) | None) | Err(_) => {}
            }
        }
    }

    fn socket(&self, address: SocketAddr) -> Result<TcpSocket> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_keepalive(self.tcp.keepalive)?;
        if let Some(bytes) = self.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        Ok(socket)
    }

    pub fn identify(&self, host: &str) -> Identifying {
        let (login, host) = (self.login.clone(), host.to_owned());
        Box::pin(async move {
            let login =
                login.ok_or_else(|| Error::new(ErrorKind::PermissionDenied, "no SASL credentials are configured"))?;
            login.credentials(&host).await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AdminConfig;
    use std::time::Instant;

    #[test]
    fn keepalive_is_on_unless_it_is_disabled() {
        for (option, expected) in [(None, true), (Some(("socket.keepalive.enable", "false")), false)] {
            for config in [AdminConfig::from_map(option), AdminConfig::from_librdkafka(option)] {
                let socket = config.expect("it is valid").dialer.socket(([127, 0, 0, 1], 0).into());
                assert_eq!(socket.and_then(|socket| socket.keepalive()).ok(), Some(expected));
            }
        }
    }

    #[tokio::test]
    async fn only_the_chosen_address_family_is_dialed() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let port = listener.local_addr().expect("it is bound").port();
        for (family, connects) in [("any", true), ("v4", true), ("v6", false)] {
            let config = AdminConfig::from_librdkafka([("broker.address.family", family)]).expect("it is valid");
            assert_eq!(config.dialer.dial("127.0.0.1", port).await.is_ok(), connects, "{family}");
        }
    }

    #[tokio::test]
    async fn unresponsive_and_closed_addresses_are_skipped() {
        let bind = || {
            let socket = TcpSocket::new_v4().expect("there are sockets");
            socket.bind(([127, 0, 0, 1], 0).into()).expect("there is a free port");
            let listener = socket.listen(1).expect("it is bound");
            (listener.local_addr().expect("it is bound"), listener)
        };
        let ((unresponsive, _kept), (refusing, closed), (good, _open)) = (bind(), bind(), bind());
        drop(closed);
        // Once the backlog of a listener that never accepts is full, new connections hang.
        let mut waiting = Vec::new();
        while let Ok(taken) = tokio::time::timeout(Duration::from_millis(200), TcpStream::connect(unresponsive)).await {
            waiting.push(taken.expect("it is taken, or waits"));
            assert!(waiting.len() < 100, "the queue is not full");
        }
        let (dialer, started) = (Dialer::default(), Instant::now());
        let stream = dialer.connect(vec![unresponsive, refusing, good]).await.expect("one of them accepts it");
        assert_eq!(stream.peer_addr().expect("it is connected"), good);
        assert!(started.elapsed() < Duration::from_secs(2), "{:?}", started.elapsed());
        let refused = dialer.connect(vec![refusing]).await.expect_err("nothing listens at the address");
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    }
}
