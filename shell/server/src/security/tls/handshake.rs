//! Runs TLS handshakes before a shard sees the connection, with limits on their duration and number.

use super::session::Session;
use super::{Client, Server, errors};
use crate::network::frame_reader::is_peer_gone;
use broker::ConnId;
use broker::types::Text;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::UnbufferedServerConnection;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use vltava_client::stores::Certificate;

/// How long a client's handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The most concurrent handshakes on one shard. A healthy one finishes quickly, so above this the oldest is aborted.
const AT_ONCE_MAX: usize = 1000;
/// The content type of a TLS handshake record, which is its first byte.
const HANDSHAKE: u8 = 22;

/// A connection that has completed its handshake.
pub struct Established {
    pub session: Session,
    /// The plaintext that arrived right after the handshake.
    pub early: Vec<u8>,
    /// The principal name from the client certificate.
    pub certified: Option<Text>,
}

/// The cause of a failed handshake.
#[derive(Debug)]
pub enum Failure {
    Tls(rustls::Error),
    /// The peer's first byte is not that of a TLS handshake.
    NoTls,
    Connection(io::Error),
    /// The peer disconnected.
    Gone {
        has_sent: bool,
    },
}

impl From<rustls::Error> for Failure {
    fn from(error: rustls::Error) -> Failure {
        Failure::Tls(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Connection(error)
    }
}

/// The handshakes in progress on one shard.
#[derive(Default)]
pub struct Handshakes(RefCell<BTreeMap<ConnId, Rc<Notify>>>);

impl Handshakes {
    /// Runs the server side of a handshake. None if TLS is optional and the client does not use it. An error has a
    /// message if it is worth logging.
    pub async fn accept_tls(
        &self,
        id: ConnId,
        server: &Server,
        stream: &TcpStream,
        is_optional: bool,
    ) -> Result<Option<Established>, Option<String>> {
        let aborted = Rc::new(Notify::new());
        self.0.borrow_mut().insert(id, Rc::clone(&aborted));
        if self.0.borrow().len() > AT_ONCE_MAX
            && let Some((_, oldest)) = self.0.borrow_mut().pop_first()
        {
            oldest.notify_one();
        }
        let result = tokio::select! {
            result = timeout(HANDSHAKE_MAX, accept_tls(server, stream, is_optional)) => result.unwrap_or_else(|_| {
                Err(Some(format!("the TLS handshake timed out after {} s", HANDSHAKE_MAX.as_secs())))
            }),
            () = aborted.notified() => {
                Err(Some(format!("the TLS handshake was aborted because {AT_ONCE_MAX} newer ones are in progress")))
            }
        };
        self.0.borrow_mut().remove(&id);
        // A port probe does not count as a failed handshake.
        if !matches!(result, Ok(None) | Err(None)) {
            server.count(result.is_ok());
        }
        result
    }
}

async fn accept_tls(
    server: &Server,
    stream: &TcpStream,
    is_optional: bool,
) -> Result<Option<Established>, Option<String>> {
    let mut first = [0];
    // A read error occurs again in the handshake below.
    if is_optional && matches!(stream.peek(&mut first).await, Ok(1)) && first[0] != HANDSHAKE {
        return Ok(None);
    }
    let connection =
        UnbufferedServerConnection::new(server.config()).map_err(|error| Some(errors::of_client(&error)))?;
    let mut session = Session::of_server(connection);
    session.may_use_ktls = server.uses_ktls;
    let early = complete_handshake(&mut session, stream).await.map_err(|failure| errors::refused(&failure))?;
    let certified = server.certified(session.peer().and_then(Certificate::read))?.map(Text::from);
    Ok(Some(Established { session, early, certified }))
}

impl Server {
    /// Runs a handshake for a protocol other than Kafka's. Returns the stream, and the principal name from the client
    /// certificate. An error has a message if it is worth logging.
    pub async fn accept(&self, stream: TcpStream) -> Result<(TlsStream<TcpStream>, Option<String>), Option<String>> {
        let accepted = TlsAcceptor::from(self.config()).accept(stream).await;
        let stream = accepted.map_err(|error| error.get_ref()?.downcast_ref().map(errors::of_client))?;
        let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let certified = self.certified(leaf.and_then(Certificate::read))?;
        Ok((stream, certified))
    }

    fn certified(&self, certificate: Option<Certificate<'_>>) -> Result<Option<String>, String> {
        let Some(certificate) = certificate else { return Ok(None) };
        // The certificate of a resumed session was not verified again.
        certificate.check_time(UnixTime::now()).map_err(|error| errors::of_client(&error.into()))?;
        self.user(&certificate).map(Some)
    }
}

/// Runs the client side of a handshake with another node, whose certificate must match `host`. An error includes
/// whether the peer appears not to use TLS.
pub async fn connect_tls(
    client: &Client,
    host: &str,
    stream: &TcpStream,
) -> Result<(Session, Vec<u8>), (String, bool)> {
    let name =
        ServerName::try_from(host.to_owned()).map_err(|_| (format!("{host} is not a valid TLS server name"), false))?;
    let failed = |failure: Failure| {
        let lacks_tls = match &failure {
            Failure::NoTls | Failure::Gone { has_sent: false } => true,
            // The peer closed the connection with data unread.
            Failure::Connection(error) => is_peer_gone(error),
            Failure::Gone { has_sent: true } | Failure::Tls(_) => false,
        };
        (errors::of_node(failure), lacks_tls)
    };
    let connection = UnbufferedClientConnection::new(client.config(), name).map_err(|error| failed(error.into()))?;
    let mut session = Session::of_client(connection);
    let early = complete_handshake(&mut session, stream).await.map_err(failed)?;
    Ok((session, early))
}

/// Drives the handshake to completion. Returns the plaintext that arrived right after it.
async fn complete_handshake(session: &mut Session, stream: &TcpStream) -> Result<Vec<u8>, Failure> {
    let (mut early, mut has_sent) = (Vec::new(), false);
    session.begin()?;
    loop {
        let mut own = session.own();
        while !own.is_empty() {
            stream.writable().await?;
            let sent = wait(stream.try_write(&own))?;
            drop(own.split_to(sent));
        }
        if !session.is_handshaking() {
            return Ok(early);
        }
        stream.readable().await?;
        let receive = |space: &mut [u8]| match stream.try_read(space) {
            Ok(0) => Err(Failure::Gone { has_sent }),
            Ok(_) if !has_sent && space[0] != HANDSHAKE => Err(Failure::NoTls),
            result => wait(result),
        };
        let received = session.open(receive, |piece| {
            early.extend_from_slice(piece);
            Ok(())
        });
        has_sent |= matches!(received, Ok(1..));
        if let Err(failure) = received {
            // Sending the alert is best effort.
            let _ = stream.try_write(&session.own());
            return Err(failure);
        }
    }
}

/// The result of a non-blocking call, with `WouldBlock` as 0 bytes.
fn wait(done: io::Result<usize>) -> Result<usize, Failure> {
    match done {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        done => Ok(done?),
    }
}
