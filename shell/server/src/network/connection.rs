//! An inbound connection: reads request frames and writes responses, with backpressure. Does not parse requests.

use crate::network::buffers::{PartialFrame, RequestMemory};
use crate::network::connection_limits::Permit;
use crate::network::frame_reader::{End, FrameReader, FrameSink, is_peer_gone, lost};
use crate::network::send_queue::SendQueue;
use crate::network::waker::TaskWaker;
use crate::platform;
use crate::runtime::shard::ShardDriver;
use crate::security::tls::{Established, Session};
use crate::storage::file::LocalFile;
use broker::types::limits::UNSENT_BYTES_PER_CONNECTION_MAX;
use broker::{ConnId, Frame};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// A larger request of an unauthenticated client is refused while memory is short.
const UNAUTHENTICATED_SMALL_BYTES: usize = 16 << 10;
/// How long a client may leave large responses unread while memory is exhausted.
const UNREAD_MAX: Duration = Duration::from_secs(5);

pub struct Connection {
    pub id: ConnId,
    pub peer: SocketAddr,
    stream: TcpStream,
    /// Set if the connection uses TLS.
    session: Option<RefCell<Session>>,
    reader: RefCell<FrameReader>,
    outgoing: RefCell<SendQueue>,
    /// The bytes of `outgoing` that are charged to `RequestMemory`.
    charged: Cell<usize>,
    waker: TaskWaker,
    /// The core has paused reading from this connection.
    paused: Cell<bool>,
    /// Close once all queued responses are sent.
    closing: Cell<bool>,
    end: RefCell<Option<End>>,
    last_active: Cell<Instant>,
    _permit: Permit,
}

/// The outcome of one scheduling turn of a connection.
enum Turn {
    /// More work remains, after yielding to other connections.
    Again,
    End(End),
}

impl Connection {
    pub fn new(
        (id, peer): (ConnId, SocketAddr),
        stream: TcpStream,
        established: Option<Established>,
        permit: Permit,
        memory: &Arc<RequestMemory>,
    ) -> Rc<Connection> {
        let early = established.as_ref().map_or(&[][..], |established| &established.early);
        Rc::new(Connection {
            id,
            peer,
            stream,
            reader: RefCell::new(FrameReader::after(early, memory)),
            session: established.map(|established| RefCell::new(established.session)),
            outgoing: RefCell::default(),
            charged: Cell::new(0),
            waker: TaskWaker::default(),
            paused: Cell::new(false),
            closing: Cell::new(false),
            end: RefCell::default(),
            last_active: Cell::new(Instant::now()),
            _permit: permit,
        })
    }

    /// Serves the connection until it ends.
    pub async fn run(self: Rc<Connection>, driver: Rc<ShardDriver>) {
        let end = loop {
            match poll_fn(|context| self.turn(context, &driver)).await {
                Turn::Again => tokio::task::yield_now().await,
                Turn::End(end) => break end,
            }
        };
        if let Some(session) = &self.session
            && self.outgoing.borrow().is_empty()
        {
            let mut session = session.borrow_mut();
            // `close_notify` is best effort: the peer may have disconnected.
            let _ = match session.uses_ktls() {
                true => platform::send_close_notify(&self.stream),
                false => self.stream.try_write(&session.close_notify_alert()).map(|_| ()),
            };
        }
        driver.memory.recharge_unsent(self.charged.take(), 0);
        driver.memory.finished(self.id.0);
        driver.ended(&self, end);
    }

    pub fn push(&self, frame: Frame<LocalFile>) {
        self.outgoing.borrow_mut().push(frame);
    }

    pub fn set_paused(&self, paused: bool) {
        self.paused.set(paused);
        if !paused {
            self.wake();
        }
    }

    /// Closes once the queued responses are sent.
    pub fn close(&self, reason: Option<String>) {
        self.closing.set(true);
        self.end.borrow_mut().get_or_insert(End(reason));
        self.wake();
    }

    /// Closes immediately and drops the queued responses.
    pub fn abort(&self, reason: Option<String>) {
        *self.outgoing.borrow_mut() = SendQueue::default();
        self.close(reason);
    }

    pub fn wake(&self) {
        self.waker.wake();
    }

    pub fn last_active(&self) -> Instant {
        self.last_active.get()
    }

    /// Whether a request is partially received.
    pub fn is_mid_request(&self) -> bool {
        self.reader.borrow().is_mid_frame()
    }

    /// Sends as much as the socket accepts. The connection's task sends the rest.
    pub fn flush(&self, driver: &ShardDriver) {
        let mut outgoing = self.outgoing.borrow_mut();
        if outgoing.is_empty() {
            return;
        }
        self.last_active.set(driver.moment());
        if let Err(error) = outgoing.send(&self.stream, self.session.as_ref()) {
            *outgoing = SendQueue::default();
            self.closing.set(true);
            // A peer's disconnect is not worth logging.
            let reason = (!is_peer_gone(&error)).then(|| format!("sending failed: {error}"));
            self.end.borrow_mut().get_or_insert(End(reason));
        }
        driver.memory.recharge_unsent(self.charged.replace(outgoing.in_memory()), outgoing.in_memory());
        if !outgoing.is_empty() || self.closing.get() {
            self.wake();
        }
    }

    fn turn(&self, context: &mut Context<'_>, driver: &ShardDriver) -> Poll<Turn> {
        self.waker.register(context.waker());
        driver.update_time();
        while !self.outgoing.borrow().is_empty() {
            match self.stream.poll_write_ready(context) {
                Poll::Ready(Ok(())) => self.flush(driver),
                Poll::Ready(Err(error)) => return Poll::Ready(Turn::End(lost(&error))),
                Poll::Pending => break,
            }
            // Encryption is slow, so yield to other connections.
            if self.session.is_some() && !self.outgoing.borrow().is_empty() {
                return Poll::Ready(Turn::Again);
            }
        }
        if self.charged.get() > UNSENT_BYTES_PER_CONNECTION_MAX {
            if !driver.memory.has_room() && driver.moment().saturating_duration_since(self.last_active()) > UNREAD_MAX {
                let reason =
                    "the client stopped reading responses while memory was exhausted (queued.max.request.bytes)";
                return Poll::Ready(Turn::End(End(Some(reason.to_owned()))));
            }
            driver.stall(self.id);
        }
        if self.closing.get() {
            let all_sent = self.outgoing.borrow().is_empty();
            return if all_sent { self.ended() } else { Poll::Pending };
        }
        let read = self.reader.borrow_mut().read(context, &RequestSink { connection: self, driver });
        driver.flush();
        match read {
            Poll::Ready(Err(end)) => Poll::Ready(Turn::End(end)),
            // The responses that blocked reading may just have been sent.
            Poll::Ready(Ok(())) if self.may_read() => Poll::Ready(Turn::Again),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Pending,
        }
    }

    fn ended(&self) -> Poll<Turn> {
        Poll::Ready(Turn::End(self.end.take().unwrap_or(End(None))))
    }

    fn may_read(&self) -> bool {
        let unsent = self.outgoing.borrow().unsent();
        !self.paused.get() && !self.closing.get() && unsent <= UNSENT_BYTES_PER_CONNECTION_MAX as u64
    }
}

/// Receives the request frames of a connection.
struct RequestSink<'a> {
    connection: &'a Connection,
    driver: &'a ShardDriver,
}

impl FrameSink for RequestSink<'_> {
    const FRAME: &'static str = "request";

    fn stream(&self) -> &TcpStream {
        &self.connection.stream
    }

    fn session(&self) -> Option<&RefCell<Session>> {
        self.connection.session.as_ref()
    }

    fn memory(&self) -> &Arc<RequestMemory> {
        &self.driver.memory
    }

    fn scratch(&self) -> &RefCell<Vec<u8>> {
        &self.driver.scratch
    }

    fn may_read(&self) -> bool {
        self.connection.may_read()
    }

    fn has_memory(&self, incoming: Option<&PartialFrame>) -> bool {
        let has_memory = self.driver.memory.may_read(self.connection.id.0, incoming);
        if !has_memory {
            self.driver.stall(self.connection.id);
        }
        has_memory
    }

    fn checked_length(&self, announced: i32) -> Result<usize, End> {
        let unauthenticated = self.driver.unauthenticated_bytes_max(self.connection.id);
        let (max, setting) = match unauthenticated {
            Some(max) if max < self.driver.request_bytes_max => (max, "sasl.server.max.receive.size"),
            Some(_) | None => (self.driver.request_bytes_max, "socket.request.max.bytes"),
        };
        match usize::try_from(announced) {
            Ok(length) if length <= max => {
                if unauthenticated.is_some()
                    && length > UNAUTHENTICATED_SMALL_BYTES
                    && !self.driver.memory.has_reserve()
                {
                    let reason = "large unauthenticated request while memory is low (queued.max.request.bytes)";
                    return Err(End(Some(reason.to_owned())));
                }
                Ok(length)
            }
            // The first bytes of a TLS handshake record.
            Ok(_) if announced >> 8 == 0x16_03_01 || announced >> 8 == 0x16_03_03 => Err(End(Some(
                "TLS handshake on a listener without TLS: the client needs security.protocol=PLAINTEXT or \
                 SASL_PLAINTEXT"
                    .to_owned(),
            ))),
            Ok(length) => Err(End(Some(format!(
                "a request of {length} bytes is larger than {setting} ({max}); the client may be using another \
                 protocol, such as HTTP"
            )))),
            Err(_) => Err(End(Some(format!("invalid request length {announced}")))),
        }
    }

    /// The size of the connection's previous request. An unauthenticated request is charged in full, so that
    /// `checked_length` sees it.
    fn trusted_bytes(&self, length: usize, last_length: usize) -> usize {
        let bytes = self.driver.unauthenticated_bytes_max(self.connection.id).map_or(last_length, |_| length);
        if self.driver.memory.has_room_for(bytes) { bytes } else { 0 }
    }

    fn take(&self, frame: Bytes) {
        self.driver.memory.finished(self.connection.id.0);
        self.driver.received(self.connection.id, frame);
    }

    fn on_activity(&self) {
        self.connection.last_active.set(self.driver.moment());
    }
}
