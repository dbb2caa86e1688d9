//! Outbound connections to other nodes (links): sends request frames and delivers complete response frames.
//!
//! A link runs on its shard's thread and does not parse frames. It closes once, with a reason, and the core decides
//! whether to reconnect.

use crate::network::dns::resolve;
use crate::network::frame_reader::{End, FrameReader, FrameSink};
use crate::network::memory::{Account, NetworkMemory};
use crate::network::send_queue::SendQueue;
use crate::network::waker::TaskWaker;
use crate::platform;
use crate::platform::descriptors::Descriptor;
use crate::security::tls::{self, Session};
use broker::sasl::Credentials;
use broker::types::limits::UNSENT_BYTES_PER_LINK_MAX;
use broker::types::{HashMap, Text};
use broker::{Frame, Input, LinkId};
use bytes::Bytes;
use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use vltava_client::kerberos::Initiator;

/// The connection timeout, including the DNS lookup.
const DIAL_MAX: Duration = Duration::from_secs(2);
/// How long a link waits for the KDC: less than a request's timeout, so that the cause is logged. A ticket that arrives later is
/// cached for the next link.
const TICKET_WAIT_MAX: Duration = Duration::from_secs(1);

/// Receives the events of links and provides their buffers.
pub trait LinkOwner {
    fn deliver(&self, input: Input);
    /// Sends the frames queued during this turn.
    fn end_turn(&self);
    fn memory(&self) -> &Arc<NetworkMemory>;
    fn scratch(&self) -> &RefCell<Vec<u8>>;
    fn response_bytes_max(&self) -> usize;
}

/// The links of one shard.
#[derive(Default)]
pub struct Links {
    open: RefCell<HashMap<LinkId, (Rc<Link>, AbortHandle)>>,
    /// Links with queued requests.
    dirty: RefCell<Vec<Rc<Link>>>,
}

impl Links {
    /// Must be called in the runtime of the shard's thread.
    pub fn dial<H: LinkOwner + 'static>(self: &Rc<Links>, id: LinkId, to: Destination, owner: Rc<H>) {
        let link = Rc::new(Link {
            id,
            transport: OnceCell::new(),
            _descriptor: Descriptor::by_connection(),
            account: Account::of_link(owner.memory()),
            reader: RefCell::default(),
            outgoing: RefCell::default(),
            waker: TaskWaker::default(),
            is_closed: Cell::new(false),
            failure: RefCell::default(),
        });
        let task = Rc::clone(self).run(Rc::clone(&link), to, owner);
        let handle = tokio::task::spawn_local(task).abort_handle();
        self.open.borrow_mut().insert(id, (link, handle));
    }

    /// Queues a request for the next `flush`.
    pub fn send(&self, id: LinkId, frame: Bytes) {
        if let Some((link, _)) = self.open.borrow().get(&id) {
            link.push(frame);
            self.dirty.borrow_mut().push(Rc::clone(link));
        }
    }

    /// Closes a link without sending `LinkClosed` to its owner.
    pub fn hang_up(&self, id: LinkId) {
        if let Some((link, task)) = self.open.borrow_mut().remove(&id) {
            // The link's own task may be delivering a response right now: the flag stops it before the next one.
            link.is_closed.set(true);
            task.abort();
        }
    }

    /// Sends the requests that were queued since the last flush.
    pub fn flush(&self) {
        for link in self.dirty.borrow_mut().drain(..) {
            link.flush();
        }
    }

    async fn run<H: LinkOwner>(self: Rc<Links>, link: Rc<Link>, to: Destination, owner: Rc<H>) {
        let reason = match timeout(DIAL_MAX, to.establish()).await {
            Ok(Ok(transport)) => {
                if let Some(initiator) = to.kerberos.as_ref().filter(|_| !transport.is_open) {
                    owner.deliver(Input::LinkCredentials {
                        link: link.id,
                        credentials: ticket(initiator, &to.host).await,
                    });
                }
                link.serve(transport, &*owner).await
            }
            Ok(Err(reason)) => reason,
            Err(_) => format!("the connection to {}:{} timed out after {} s", to.host, to.port, DIAL_MAX.as_secs()),
        };
        if !link.is_closed.replace(true) {
            self.open.borrow_mut().remove(&link.id);
            owner.deliver(Input::LinkClosed { link: link.id, reason });
            owner.end_turn();
        }
    }
}

/// The address and security settings of another node.
pub struct Destination {
    pub host: Text,
    pub port: u16,
    /// The TLS configuration, if the listener uses TLS.
    pub tls: Option<Arc<tls::Client>>,
    pub kerberos: Option<Arc<Initiator>>,
}

/// An established connection.
struct Transport {
    stream: TcpStream,
    session: Option<RefCell<Session>>,
    /// The bytes that arrived right after the handshake.
    early: Vec<u8>,
    /// TLS was optional and the peer does not use it, so authentication is skipped too.
    is_open: bool,
}

impl Destination {
    async fn establish(&self) -> Result<Transport, String> {
        let stream = dial(&self.host, self.port).await?;
        let plain = |stream, is_open| Transport { stream, session: None, early: Vec::new(), is_open };
        let Some(client) = &self.tls else { return Ok(plain(stream, false)) };
        match tls::connect_tls(client, &self.host, &stream).await {
            Ok((session, early)) => {
                Ok(Transport { stream, session: Some(RefCell::new(session)), early, is_open: false })
            }
            Err((_, true)) if client.is_optional => Ok(plain(dial(&self.host, self.port).await?, true)),
            Err((why, _)) => Err(format!("{}:{}: {why}", self.host, self.port)),
        }
    }
}

struct Link {
    id: LinkId,
    /// Set once the connection is established.
    transport: OnceCell<Transport>,
    _descriptor: Descriptor,
    account: Arc<Account>,
    reader: RefCell<FrameReader>,
    outgoing: RefCell<SendQueue>,
    waker: TaskWaker,
    /// The owner receives no further events of this link.
    is_closed: Cell<bool>,
    /// The error that ends the link on its next turn.
    failure: RefCell<Option<String>>,
}

impl Link {
    /// Serves the link until it closes, and returns the reason.
    async fn serve<H: LinkOwner>(&self, mut transport: Transport, owner: &H) -> String {
        let local = match transport.stream.local_addr() {
            Ok(local) => local,
            Err(error) => return format!("the connection failed: {error}"),
        };
        self.reader.replace(FrameReader::after(&std::mem::take(&mut transport.early), &self.account));
        let is_open = transport.is_open;
        assert!(self.transport.set(transport).is_ok(), "a link is dialed once");
        owner.deliver(Input::LinkOpened { link: self.id, local, is_open });
        owner.end_turn();
        loop {
            match poll_fn(|context| self.turn(context, owner)).await {
                Ok(()) => tokio::task::yield_now().await,
                Err(reason) => return reason,
            }
        }
    }

    fn push(&self, frame: Bytes) {
        let mut outgoing = self.outgoing.borrow_mut();
        // Checked before the frame is added, so that one large request can always be sent.
        if outgoing.in_memory() > UNSENT_BYTES_PER_LINK_MAX {
            drop(outgoing);
            return self.fail(format!("the peer is not reading: over {UNSENT_BYTES_PER_LINK_MAX} bytes are queued"));
        }
        outgoing.push(Frame::of(frame));
    }

    /// Sends as much as the socket accepts. The link's task sends the rest.
    fn flush(&self) {
        let Some(transport) = self.transport.get() else { return };
        let sent = self.outgoing.borrow_mut().send(&transport.stream, transport.session.as_ref());
        match sent {
            Ok(()) if self.outgoing.borrow().is_empty() => {}
            Ok(()) => self.waker.wake(),
            Err(error) => self.fail(format!("sending failed: {error}")),
        }
    }

    /// Closes the link on its next turn, because the shard cannot take an input during this call.
    fn fail(&self, reason: String) {
        *self.outgoing.borrow_mut() = SendQueue::default();
        self.failure.borrow_mut().get_or_insert(reason);
        self.waker.wake();
    }

    /// Sends and reads. Ready with `Ok` to yield to other tasks, or with the reason why the link closed.
    fn turn<H: LinkOwner>(&self, context: &mut Context<'_>, owner: &H) -> Poll<Result<(), String>> {
        self.waker.register(context.waker());
        let transport = self.transport.get().expect("it is served once it stands");
        while !self.outgoing.borrow().is_empty() {
            match transport.stream.poll_write_ready(context) {
                Poll::Ready(Ok(())) => self.flush(),
                Poll::Ready(Err(error)) => self.fail(format!("the connection failed: {error}")),
                Poll::Pending => break,
            }
            if transport.session.is_some() && !self.outgoing.borrow().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
        let read = match &*self.failure.borrow() {
            Some(reason) => return Poll::Ready(Err(reason.clone())),
            None => self.reader.borrow_mut().read(context, &ResponseSink { link: self, transport, owner }),
        };
        owner.end_turn();
        read.map_err(|End(reason)| reason.unwrap_or_else(|| "connection closed by the peer".into()))
    }
}

/// Receives the response frames of a link.
struct ResponseSink<'a, H> {
    link: &'a Link,
    transport: &'a Transport,
    owner: &'a H,
}

impl<H: LinkOwner> FrameSink for ResponseSink<'_, H> {
    const FRAME: &'static str = "response";

    fn stream(&self) -> &TcpStream {
        &self.transport.stream
    }

    fn session(&self) -> Option<&RefCell<Session>> {
        self.transport.session.as_ref()
    }

    fn account(&self) -> &Arc<Account> {
        &self.link.account
    }

    fn scratch(&self) -> &RefCell<Vec<u8>> {
        self.owner.scratch()
    }

    fn may_read(&self) -> bool {
        !self.link.is_closed.get()
    }

    fn wait_for_memory(&self) -> bool {
        false
    }

    fn checked_length(&self, announced: i32) -> Result<usize, End> {
        let max = self.owner.response_bytes_max();
        match usize::try_from(announced) {
            Ok(length) if length <= max => Ok(length),
            Ok(length) => Err(End(Some(format!(
                "a response of {length} bytes exceeds the limit of {max} derived from socket.request.max.bytes"
            )))),
            Err(_) => Err(End(Some(format!("invalid response length {announced}")))),
        }
    }

    fn take(&self, frame: Bytes) {
        self.owner.deliver(Input::LinkReceived { link: self.link.id, frame });
    }

    fn on_activity(&self) {}
}

async fn ticket(initiator: &Initiator, host: &str) -> Result<Credentials, String> {
    match timeout(TICKET_WAIT_MAX, initiator.credentials(host)).await {
        Ok(credentials) => credentials.map_err(|error| error.to_string()),
        Err(_) => {
            Err(format!("the KDC issued no ticket within {} s: check kdc in krb5.conf", TICKET_WAIT_MAX.as_secs()))
        }
    }
}

/// Tries the addresses of a host in order, each for an equal share of the timeout.
async fn dial(host: &str, port: u16) -> Result<TcpStream, String> {
    let addresses = resolve(host, port).await.map_err(|error| format!("cannot resolve {host}: {error}"))?;
    let share = DIAL_MAX / u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
    let mut reason = format!("{host} resolves to no address");
    for address in addresses {
        reason = match timeout(share, connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => format!("cannot connect to {host} at {address}: {error}"),
            Err(_) => format!("the connection to {host} at {address} timed out after {} ms", share.as_millis()),
        };
    }
    Err(reason)
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_nodelay(true)?;
    platform::detect_dead_peer(&socket)?;
    let stream = socket.connect(address).await?;
    // If nothing listens on a local port, TCP may connect a socket to itself.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

#[cfg(test)]
mod tests;
