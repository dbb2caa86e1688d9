//! Reads the first requests of other nodes before this one has started. They are not authenticated.

use crate::config::{Config, ListenerAccess};
use crate::security::tls::{Failure, Handshakes, Session};
use broker::ConnId;
use bytes::Bytes;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::timeout;

/// A peer sends its first requests at once.
const CONNECTION_MAX: Duration = Duration::from_secs(2);
pub const CONNECTIONS_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 64 << 10;

pub struct Connection {
    pub peer: IpAddr,
    stream: TcpStream,
    session: Option<Session>,
    /// Plaintext that is not a whole request yet.
    received: Vec<u8>,
}

/// Handles the connections to the listeners from number `first` on, until the runtime ends.
/// `listeners` are in the order of `Config::listeners`, followed by the controller listener.
pub fn serve<F: Future<Output = Option<()>> + 'static>(
    config: &Config,
    listeners: &[TcpListener],
    first: usize,
    handle: impl Fn(Connection) -> F + Clone + 'static,
) -> io::Result<()> {
    for (number, listener) in listeners.iter().enumerate().skip(first) {
        let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
        spawn_local(accept(listener, config.doors.at(number), handle.clone()));
    }
    Ok(())
}

async fn accept<F: Future<Output = Option<()>> + 'static>(
    listener: tokio::net::TcpListener,
    access: ListenerAccess,
    handle: impl Fn(Connection) -> F + Clone + 'static,
) {
    let (handshakes, mut connections) = (Rc::new(Handshakes::default()), JoinSet::new());
    for id in (0..).map(ConnId) {
        while connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
        }
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        let (handshakes, access, handle) = (handshakes.clone(), access.clone(), handle.clone());
        connections.spawn_local(timeout(CONNECTION_MAX, async move {
            let established = match &access.tls {
                Some(server) => handshakes.accept_tls(id, server, &stream, access.is_ajar).await.ok()?,
                None => None,
            };
            let (session, received) = established.map(|it| (Some(it.session), it.early)).unwrap_or_default();
            handle(Connection { peer: peer.ip().to_canonical(), stream, session, received }).await
        }));
    }
}

impl Connection {
    /// `None` if that fails, or the connection has TLS.
    pub async fn respond(&mut self, response: &[u8]) -> Option<()> {
        self.session.is_none().then_some(())?;
        self.stream.write_all(response).await.ok()
    }

    /// Without its length prefix.
    pub async fn next_request(&mut self) -> Option<Bytes> {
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
        let Connection { stream, session, received, .. } = self;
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
