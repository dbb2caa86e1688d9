//! An inbound connection: reads request frames and writes responses, with backpressure. Does not parse requests.

use crate::network::buffers::PartialFrame;
use crate::network::connection_limits::Permit;
use crate::network::frame_reader::{End, FrameReader, FrameSink, is_peer_gone, lost};
use crate::network::memory::{Account, GUARANTEED_BYTES, NetworkMemory, Pools};
use crate::network::relief::{Cause, Holding, Progress};
use crate::network::send_queue::SendQueue;
use crate::network::waker::TaskWaker;
use crate::platform;
use crate::runtime::shard::{Cost, ShardDriver, TURN_MAX};
use crate::security::tls::{Established, Session};
use broker::types::limits::UNSENT_BYTES_PER_CONNECTION_MAX;
use broker::types::memory::{Lease, Pool};
use broker::{ConnId, Frame};
use bytes::Bytes;
use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

/// A larger request of an unauthenticated client is refused while memory is short.
const UNAUTHENTICATED_SMALL_BYTES: usize = 16 << 10;
/// What an idle connection takes in this process, without and with TLS.
const STATE_BYTES: [usize; 2] = [2 << 10, 8 << 10];
/// The range of what the kernel may hold of a client's responses before it has sent them. Above it, the kernel decides.
const KERNEL_UNSENT_BYTES: std::ops::Range<usize> = 64 << 10..2 << 20;
/// Requests of this size can make the kernel grow a receive buffer to megabytes.
const UPLOAD_BYTES: usize = 16 << 10;
/// Kafka's default `socket.receive.buffer.bytes`.
const FIXED_RECEIVE_BYTES: usize = 100 << 10;
/// A socket is measured after it was given this much to send.
const UNMEASURED_BYTES_MAX: u64 = 16 << 10;

pub struct Connection {
    pub id: ConnId,
    pub peer: SocketAddr,
    stream: TcpStream,
    /// Set if the connection uses TLS.
    session: Option<RefCell<Session>>,
    reader: RefCell<FrameReader>,
    outgoing: RefCell<SendQueue>,
    account: Arc<Account>,
    /// The memory of `outgoing`.
    unsent: RefCell<Lease>,
    state: Lease,
    /// The kernel's memory for the socket, when it was last measured.
    socket: RefCell<Lease>,
    /// How much had been sent by then.
    measured_position: Cell<u64>,
    /// The shard measures it again soon.
    is_watched: Cell<bool>,
    /// Set at its first large request: the permit for the kernel to grow its receive buffer, if there was one.
    tuning: OnceCell<Option<OwnedSemaphorePermit>>,
    /// Of receiving and of sending, while memory is short.
    progress: RefCell<[Option<Progress>; 2]>,
    waker: TaskWaker,
    /// The core has paused reading from this connection.
    paused: Cell<bool>,
    reading: Cell<Reading>,
    cost: Cell<Cost>,
    /// Close once all queued responses are sent.
    closing: Cell<bool>,
    end: RefCell<Option<End>>,
    last_active: Cell<Instant>,
    _permit: Permit,
}

/// What the shell makes a connection wait for before it reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reading {
    Free,
    WaitsForMemory,
    /// It is new or costly, and queued behind the others that are.
    WaitsForTurn,
    HasTurn,
}

/// The outcome of one scheduling turn of a connection.
enum Turn {
    /// More work remains, after yielding to other connections.
    Again,
    End(End),
}

impl Connection {
    /// `connections` is about how many the process has.
    pub fn new(
        id: ConnId,
        peer: SocketAddr,
        stream: TcpStream,
        established: Option<Established>,
        permit: Permit,
        memory: &Arc<NetworkMemory>,
        connections: usize,
    ) -> Rc<Connection> {
        let early = established.as_ref().map_or(&[][..], |established| &established.early);
        let account = Account::of_client(memory);
        let state = memory.budget().charge(Pool::Connections, STATE_BYTES[usize::from(established.is_some())]);
        // Socket buffers count against a container's memory limit, and each could otherwise grow to megabytes.
        let kernel_bytes = memory.budget().bytes() / 32 / connections.max(1);
        if kernel_bytes < KERNEL_UNSENT_BYTES.end {
            platform::limit_unsent_bytes(&stream, Some(kernel_bytes.max(KERNEL_UNSENT_BYTES.start)));
        }
        Rc::new(Connection {
            id,
            peer,
            stream,
            reader: RefCell::new(FrameReader::after(early, &account)),
            session: established.map(|established| RefCell::new(established.session)),
            outgoing: RefCell::default(),
            account,
            unsent: RefCell::new(memory.budget().lease(Pool::Responses)),
            state,
            socket: RefCell::new(memory.budget().lease(Pool::Connections)),
            measured_position: Cell::new(0),
            is_watched: Cell::new(false),
            tuning: OnceCell::new(),
            progress: RefCell::default(),
            waker: TaskWaker::default(),
            paused: Cell::new(false),
            reading: Cell::new(Reading::Free),
            cost: Cell::new(Cost::NEW),
            closing: Cell::new(false),
            end: RefCell::default(),
            last_active: Cell::new(Instant::now()),
            _permit: permit,
        })
    }

    /// Serves the connection until it ends.
    pub async fn run(self: Rc<Connection>, driver: Rc<ShardDriver>) {
        let end = loop {
            let turn = poll_fn(|context| {
                let turn = self.turn(context, &driver);
                if !self.is_watched.get() && self.may_fill_socket() {
                    self.watch(&driver);
                }
                turn
            });
            match turn.await {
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
        driver.ended(&self, end);
    }

    pub fn push(&self, frame: Frame) {
        self.outgoing.borrow_mut().push(frame);
    }

    pub fn set_paused(&self, paused: bool) {
        self.paused.set(paused);
        self.wake();
    }

    /// Closes once the queued responses are sent.
    pub fn close(&self, reason: Option<String>) {
        self.closing.set(true);
        self.end.borrow_mut().get_or_insert(End(reason));
        self.wake();
    }

    /// Closes immediately and drops the queued responses, also those that the kernel holds.
    pub fn abort(&self, reason: Option<String>) {
        if !self.outgoing.take().is_empty() {
            // If this fails, the kernel keeps them until its own timeout.
            let _ = rustix::net::sockopt::set_socket_linger(&self.stream, Some(Duration::ZERO));
        }
        self.close(reason);
    }

    pub fn is_aborted(&self) -> bool {
        self.closing.get() && self.outgoing.borrow().is_empty()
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
            // A peer's disconnect is not worth logging.
            self.close((!is_peer_gone(&error)).then(|| format!("sending failed: {error}")));
        }
        let pool = if !outgoing.is_empty() && self.is_node(driver) { Pool::Replication } else { Pool::Responses };
        self.unsent.borrow_mut().resize_in(pool, outgoing.in_memory());
        if !outgoing.is_empty() && driver.resources.memory.exceeds(Pool::Responses, 3) {
            driver.note_short(Pool::Responses);
        }
        if !self.is_watched.get() && outgoing.position().0 > self.measured_position.get() + UNMEASURED_BYTES_MAX {
            self.watch(driver);
        }
        if !outgoing.is_empty() || self.closing.get() {
            self.wake();
        }
    }

    /// Large buffers fill faster than they can be measured, so only a limited number of connections may have one.
    fn choose_receive_buffer(&self, driver: &ShardDriver) -> Option<OwnedSemaphorePermit> {
        let permit = driver.resources.tuned_sockets.clone().try_acquire_owned().ok();
        if permit.is_none() {
            // If this fails, the kernel keeps tuning it.
            let _ = rustix::net::sockopt::set_socket_recv_buffer_size(&self.stream, FIXED_RECEIVE_BYTES);
        }
        permit
    }

    fn watch(&self, driver: &ShardDriver) {
        self.is_watched.set(true);
        driver.watch_socket(self.id);
    }

    /// Whether bytes can arrive without being read at once.
    fn may_fill_socket(&self) -> bool {
        self.reading.get() != Reading::Free || self.is_mid_request() || !self.may_read()
    }

    /// Charges what the kernel holds for the socket, and counts what has arrived of a request. Returns whether it stays watched.
    pub fn measure(&self, driver: &ShardDriver) -> bool {
        let bytes = platform::socket_bytes(&self.stream);
        self.socket.borrow_mut().resize(bytes);
        self.measured_position.set(self.outgoing.borrow().position().0);
        if let Some((start, new_bytes @ 1..)) = self.reader.borrow_mut().partial().map(PartialFrame::take_uncounted) {
            driver.count_incomplete_request(self.id, start, new_bytes);
        }
        self.is_watched.set(bytes > 0 || self.may_fill_socket());
        self.is_watched.get()
    }

    pub fn is_proven(&self) -> bool {
        self.account.is_proven()
    }

    /// Whether the peer is another node. The core is asked only when that makes a difference.
    fn is_node(&self, driver: &ShardDriver) -> bool {
        if !self.account.is_node() && driver.is_from_node(self.id) {
            self.account.become_node();
            platform::limit_unsent_bytes(&self.stream, None);
        }
        self.account.is_node()
    }

    /// Resumes a connection that waits for memory. False if that is still short.
    pub fn retry_admission(&self, is_overdue: bool) -> bool {
        let resumes = !self.may_read() || self.reader.borrow_mut().admit(&self.account, &self.stream, is_overdue);
        if resumes {
            self.reading.set(Reading::Free);
            self.wake();
        }
        resumes
    }

    pub fn grant_turn(&self) {
        self.reading.set(Reading::HasTurn);
        self.wake();
    }

    /// Reports what the connection holds, and since when it has made no progress with that.
    pub fn sample(&self, driver: &ShardDriver, short: Pools, mut report: impl FnMut(Holding)) {
        let (mut reader, outgoing, now) = (self.reader.borrow_mut(), self.outgoing.borrow(), driver.moment());
        let partial = reader.partial().map(|frame| (frame.charge(), frame.length()));
        let waiting = reader.unsplit_bytes() + self.account.in_progress();
        let holds_frames = partial.is_some() || waiting > GUARANTEED_BYTES || !outgoing.is_empty();
        let [receiving, sending] = &mut *self.progress.borrow_mut();
        if !holds_frames {
            (*receiving, *sending) = (None, None);
        }
        if !holds_frames && !short.has(Pool::Connections) || self.is_aborted() {
            return;
        }
        let is_node = self.is_node(driver);
        let mut report = |holding: Holding| {
            if !is_node || holding.cause == Cause::IncompleteRequest {
                report(holding);
            }
        };
        let idle = now.saturating_duration_since(self.last_active());
        report(Holding { cause: Cause::Open, pool: Pool::Connections, bytes: self.state.bytes(), stalled: idle });
        let stalled = Progress::sample(sending, now, outgoing.position(), 0);
        let mut holds = |cause, (pool, bytes), stalled| report(Holding { cause, pool, bytes, stalled });
        if let bytes @ 1.. = self.socket.borrow().bytes() {
            holds(Cause::SocketBuffers, (Pool::Connections, bytes), idle);
        }
        if !outgoing.is_empty() {
            holds(Cause::UnreadResponses, (Pool::Responses, self.unsent.borrow().bytes()), stalled);
        }
        let cause = if outgoing.is_empty() { Cause::WaitingRequests } else { Cause::UnreadResponses };
        if waiting > GUARANTEED_BYTES {
            holds(cause, (Pool::Requests, waiting), stalled);
        }
        match partial {
            Some((charge, length)) if self.may_read() && self.reading.get() != Reading::WaitsForMemory => {
                // Bytes that wait in the kernel are the client's progress, although this shard has not read them.
                let (queued, (bytes, frames)) = (platform::unread_bytes(&self.stream) as u64, reader.position());
                let stalled = Progress::sample(receiving, now, (bytes + queued, frames), length);
                let is_ours = self.reading.get() != Reading::Free;
                holds(Cause::IncompleteRequest, charge, if is_ours { Duration::ZERO } else { stalled });
            }
            Some((charge @ (_, bytes), _)) if bytes > GUARANTEED_BYTES => {
                *receiving = None;
                holds(cause, charge, stalled.min(idle));
            }
            Some(_) | None => *receiving = None,
        }
    }

    fn turn(self: &Rc<Connection>, context: &mut Context<'_>, driver: &ShardDriver) -> Poll<Turn> {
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
        if self.closing.get() {
            let all_sent = self.outgoing.borrow().is_empty();
            return if all_sent { self.ended() } else { Poll::Pending };
        }
        if !self.has_turn(context, driver) {
            return Poll::Pending;
        }
        let sink = RequestSink { connection: self, driver, served_until: Cell::new(None) };
        let (cost, cpu_before) = (self.cost.get(), self.cost.get().cpu_time());
        let read = self.reader.borrow_mut().read(context, &sink);
        driver.flush();
        if let Some(until) = sink.served_until.get() {
            let cpu_time = cost.cpu_time().zip(cpu_before).map(|(after, before)| after.saturating_sub(before));
            self.cost.set(cost.after(until.saturating_duration_since(driver.moment()), cpu_time));
        }
        match read {
            Poll::Ready(Err(end)) => Poll::Ready(Turn::End(end)),
            // The responses that blocked reading may just have been sent.
            Poll::Ready(Ok(())) if self.may_read() => Poll::Ready(Turn::Again),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Pending,
        }
    }

    /// Whether the connection may read now. Otherwise it is woken when it may.
    fn has_turn(self: &Rc<Connection>, context: &mut Context<'_>, driver: &ShardDriver) -> bool {
        match self.reading.get() {
            Reading::WaitsForMemory | Reading::WaitsForTurn => false,
            Reading::HasTurn => {
                self.reading.set(Reading::Free);
                true
            }
            Reading::Free if !self.cost.get().is_queued() || !self.may_read() => true,
            Reading::Free => {
                let has_work =
                    self.reader.borrow().has_whole_frame() || self.stream.poll_read_ready(context).is_ready();
                if !has_work || self.is_node(driver) {
                    return true;
                }
                self.reading.set(Reading::WaitsForTurn);
                let received_bytes = || rustix::io::ioctl_fionread(&self.stream).unwrap_or(0);
                driver.queue_turn(self, self.cost.get().estimate(received_bytes));
                false
            }
        }
    }

    fn ended(&self) -> Poll<Turn> {
        Poll::Ready(Turn::End(self.end.take().unwrap_or(End(None))))
    }

    fn may_read(&self) -> bool {
        // While memory is short, a client whose socket is full gets no further responses.
        let is_behind = || self.unsent.borrow().bytes() > 0 && self.account.memory().exceeds(Pool::Responses, 2);
        let unsent = self.outgoing.borrow().unsent();
        !self.paused.get()
            && !self.closing.get()
            && unsent <= UNSENT_BYTES_PER_CONNECTION_MAX as u64
            && (unsent == 0 || self.account.is_node() || !is_behind())
    }
}

/// Receives the request frames of a connection for one turn.
struct RequestSink<'a> {
    connection: &'a Rc<Connection>,
    driver: &'a ShardDriver,
    /// When the last request of this turn had been handled.
    served_until: Cell<Option<Instant>>,
}

impl FrameSink for RequestSink<'_> {
    const FRAME: &'static str = "request";

    fn stream(&self) -> &TcpStream {
        &self.connection.stream
    }

    fn session(&self) -> Option<&RefCell<Session>> {
        self.connection.session.as_ref()
    }

    fn account(&self) -> &Arc<Account> {
        &self.connection.account
    }

    fn scratch(&self) -> &RefCell<Vec<u8>> {
        &self.driver.scratch
    }

    fn may_read(&self) -> bool {
        self.connection.may_read() && self.served_until.get().is_none_or(|at| at < self.driver.moment() + TURN_MAX)
    }

    fn wait_for_memory(&self) -> bool {
        if !self.account().is_node() && self.connection.is_node(self.driver) {
            return false;
        }
        self.connection.reading.set(Reading::WaitsForMemory);
        self.driver.wait_for_memory(self.connection);
        true
    }

    fn checked_length(&self, announced: i32) -> Result<usize, End> {
        let unauthenticated = self.driver.unauthenticated_bytes_max(self.connection.id);
        let (max, setting) = match unauthenticated {
            Some(max) if max < self.driver.resources.request_bytes_max => (max, "sasl.server.max.receive.size"),
            Some(_) | None => (self.driver.resources.request_bytes_max, "socket.request.max.bytes"),
        };
        match usize::try_from(announced) {
            Ok(length) if length <= max => {
                if unauthenticated.is_some()
                    && length > UNAUTHENTICATED_SMALL_BYTES
                    && self.driver.resources.memory.exceeds(self.account().pool(), 1)
                {
                    let reason = "large unauthenticated request while memory is low (queued.max.request.bytes)";
                    return Err(End(Some(reason.to_owned())));
                }
                if length >= UPLOAD_BYTES {
                    self.connection.tuning.get_or_init(|| self.connection.choose_receive_buffer(self.driver));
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

    fn take(&self, frame: Bytes) {
        self.driver.received(self.connection.id, frame);
        self.served_until.set(Some(Instant::now()));
    }

    fn on_activity(&self) {
        self.connection.last_active.set(self.driver.moment());
    }
}
