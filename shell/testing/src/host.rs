//! Runs a broker with one shard on its own thread and performs its network I/O, from start until stop or kill.

use crate::clock::Clock;
use crate::network::Network;
use broker::in_memory::{Driver, Event};
use broker::{ConnId, Input, Level, LinkId, MetricsSnapshot, Ticket};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{Notify, mpsc, watch};

/// The default of `socket.request.max.bytes`, which also limits responses from other nodes.
const FRAME_BYTES_MAX: u64 = 100 << 20;
/// Longer than any test runs.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

/// How a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// A clean shutdown, as by SIGTERM.
    Stop,
    /// An immediate exit, as by SIGKILL.
    Kill,
}

/// A command from the test to the broker's thread.
enum Command {
    End(End),
    Observe(SyncSender<Box<MetricsSnapshot>>),
}

/// A handle to a broker's thread.
#[derive(Debug)]
pub struct Run {
    thread: std::thread::JoinHandle<()>,
    commands: mpsc::UnboundedSender<Command>,
}

impl Run {
    pub fn begin(driver: Driver, listener: TcpListener, clock: Clock, network: Network) -> Result<Run, String> {
        let (commands, receiver) = mpsc::unbounded_channel();
        let builder = std::thread::Builder::new().name("test-broker".into());
        let thread = builder.spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
            let runtime = runtime.expect("a runtime can be created");
            runtime.block_on(async {
                listener.set_nonblocking(true).expect("a listener supports non-blocking mode");
                let listener = tokio::net::TcpListener::from_std(listener).expect("the runtime accepts the listener");
                Rc::new(Host::new(driver, clock, network)).run(listener, receiver).await;
            });
        });
        Ok(Run { thread: thread.map_err(|error| format!("cannot start a thread: {error}"))?, commands })
    }

    /// The broker's metrics; `None` if it has exited.
    pub fn observe(&self) -> Option<Box<MetricsSnapshot>> {
        let (reply, result) = std::sync::mpsc::sync_channel(1);
        self.commands.send(Command::Observe(reply)).ok()?;
        result.recv().ok()
    }

    /// Stops the broker, and returns once all its connections are closed.
    pub fn end(self, how: End) {
        // Fails only if the thread has already exited. Its panic is propagated below.
        let _ = self.commands.send(Command::End(how));
        if let Err(panic) = self.thread.join()
            && !std::thread::panicking()
        {
            std::panic::resume_unwind(panic);
        }
    }
}

/// The send queue of a connection or a link.
type SendQueue = mpsc::UnboundedSender<Bytes>;

/// A pending connection to another node.
struct Dial {
    link: LinkId,
    host: String,
    port: u16,
    queued: mpsc::UnboundedReceiver<Bytes>,
}

struct Connection {
    send_queue: SendQueue,
    paused: watch::Sender<bool>,
}

struct Host {
    driver: RefCell<Driver>,
    connections: RefCell<HashMap<ConnId, Connection>>,
    links: RefCell<HashMap<LinkId, SendQueue>>,
    dials: RefCell<Vec<Dial>>,
    /// The pending requests for metrics, in order.
    observers: RefCell<VecDeque<SyncSender<Box<MetricsSnapshot>>>>,
    clock: Clock,
    network: Network,
    /// An input was handled, so the next wake-up time may have changed.
    handled: Notify,
    stopped: Notify,
}

impl Host {
    fn new(driver: Driver, clock: Clock, network: Network) -> Host {
        Host {
            driver: RefCell::new(driver),
            connections: RefCell::default(),
            links: RefCell::default(),
            dials: RefCell::default(),
            observers: RefCell::default(),
            clock,
            network,
            handled: Notify::new(),
            stopped: Notify::new(),
        }
    }

    async fn run(self: Rc<Host>, listener: tokio::net::TcpListener, mut commands: mpsc::UnboundedReceiver<Command>) {
        self.input(Input::Started);
        tokio::task::spawn_local(self.clone().accept(listener));
        let mut changes = self.clock.watch();
        loop {
            for dial in self.dials.take() {
                tokio::task::spawn_local(self.clone().link(dial));
            }
            let wake = self.driver.borrow().next_wake();
            let wait = wake.and_then(|(at, _)| self.clock.until(at)).unwrap_or(IDLE_TIMEOUT);
            tokio::select! {
                command = commands.recv() => match command {
                    Some(Command::End(End::Stop)) => self.input(Input::Stop),
                    Some(Command::End(End::Kill)) | None => return,
                    Some(Command::Observe(reply)) => {
                        self.observers.borrow_mut().push_back(reply);
                        self.input(Input::Observe { ticket: Ticket(0) });
                    }
                },
                () = self.stopped.notified() => return,
                () = self.handled.notified() => {}
                _ = changes.changed() => {}
                () = tokio::time::sleep(wait) => self.input(Input::Wake),
            }
        }
    }

    /// Handles an input and all the inputs that it causes.
    fn input(&self, input: Input) {
        let mut driver = self.driver.borrow_mut();
        driver.push(0, input);
        while let Some((_, events)) = driver.step(self.clock.now()) {
            events.into_iter().for_each(|event| self.on_event(event));
        }
        self.handled.notify_one();
    }

    fn on_event(&self, event: Event) {
        match event {
            Event::Response { connection, frame: Ok(frame) } => {
                if let Some(connection) = self.connections.borrow().get(&connection) {
                    // Fails only if the connection has ended, which its task reports.
                    let _ = connection.send_queue.send(frame);
                }
            }
            // As when sendfile fails in the server: a partial response is useless.
            Event::Response { connection, frame: Err(error) } => {
                tracing::warn!("failed to read response data from disk: {error}");
                self.connections.borrow_mut().remove(&connection);
            }
            // Earlier responses are already queued. The writer drains the queue, and then the reader ends too.
            Event::Close { connection, reason } => {
                if let Some(reason) = reason {
                    tracing::info!("closing connection: {reason}");
                }
                self.connections.borrow_mut().remove(&connection);
            }
            Event::SetPaused { connection, is_paused } => {
                if let Some(connection) = self.connections.borrow().get(&connection) {
                    connection.paused.send_replace(is_paused);
                }
            }
            Event::Dial { link, host, port } => {
                let (send_queue, queued) = mpsc::unbounded_channel();
                self.links.borrow_mut().insert(link, send_queue);
                self.dials.borrow_mut().push(Dial { link, host: host.to_string(), port, queued });
            }
            Event::Request { link, frame } => {
                if let Some(send_queue) = self.links.borrow().get(&link) {
                    // Fails only if the link has closed, which its task reports.
                    let _ = send_queue.send(frame);
                }
            }
            Event::Hangup { link } => drop(self.links.borrow_mut().remove(&link)),
            Event::Log { level, text } => log(level, &text),
            Event::Metrics(metrics) => {
                if let Some(reply) = self.observers.borrow_mut().pop_front() {
                    // The caller may have stopped waiting.
                    let _ = reply.send(metrics);
                }
            }
            Event::Audit(_) => {}
            Event::Stopped => self.stopped.notify_one(),
        }
    }

    async fn accept(self: Rc<Host>, listener: tokio::net::TcpListener) {
        let mut next = 0;
        loop {
            let Ok((socket, peer)) = listener.accept().await else {
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            };
            let Ok(local) = socket.local_addr() else { continue };
            if !self.network.refuses() {
                next += 1;
                tokio::task::spawn_local(self.clone().serve(ConnId(next), socket, peer, local));
            }
        }
    }

    async fn serve(self: Rc<Host>, id: ConnId, socket: TcpStream, peer: SocketAddr, local: SocketAddr) {
        let _ = socket.set_nodelay(true);
        let (send_queue, queued) = mpsc::unbounded_channel();
        let (paused, mut pauses) = watch::channel(false);
        self.connections.borrow_mut().insert(id, Connection { send_queue, paused });
        self.input(Input::Opened { connection: id, peer, local, entrance: Default::default() });
        let (mut from, to) = socket.into_split();
        let reading = async {
            // An error means that the shard has closed the connection. Queued responses are still sent.
            while pauses.wait_for(|paused| !paused).await.is_ok() {
                let Some(frame) = receive(&mut from).await else { return };
                self.network.pass().await;
                self.input(Input::Received { connection: id, frame });
            }
            std::future::pending::<()>().await;
        };
        self.transfer(reading, to, queued).await;
        self.connections.borrow_mut().remove(&id);
        self.input(Input::Closed { connection: id });
    }

    async fn link(self: Rc<Host>, Dial { link, host, port, queued }: Dial) {
        let dialed = tokio::time::timeout(Duration::from_secs(2), TcpStream::connect((host.as_str(), port))).await;
        let reason = match dialed {
            Ok(Ok(socket)) => match socket.local_addr() {
                Ok(local) => {
                    let _ = socket.set_nodelay(true);
                    self.input(Input::LinkOpened { link, local, is_open: false });
                    let (mut from, to) = socket.into_split();
                    let reading = async {
                        while let Some(frame) = receive(&mut from).await {
                            self.network.pass().await;
                            if self.links.borrow().contains_key(&link) {
                                self.input(Input::LinkReceived { link, frame });
                            }
                        }
                    };
                    self.transfer(reading, to, queued).await;
                    "the peer closed the connection".to_owned()
                }
                Err(error) => error.to_string(),
            },
            Ok(Err(error)) => format!("{host}:{port}: {error}"),
            Err(_) => format!("timed out connecting to {host}:{port}"),
        };
        // A link that the shard closed itself is not reported.
        if self.links.borrow_mut().remove(&link).is_some() {
            self.input(Input::LinkClosed { link, reason });
        }
    }

    /// Reads and writes until the peer, the shard or the test closes the connection.
    async fn transfer(
        &self,
        reading: impl Future<Output = ()>,
        mut to: impl AsyncWrite + Unpin,
        mut queued: mpsc::UnboundedReceiver<Bytes>,
    ) {
        let writing = async {
            while let Some(bytes) = queued.recv().await {
                self.network.pass().await;
                if to.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = reading => {}
            () = writing => {}
            () = self.network.disconnected() => {}
        }
    }
}

/// Reads one frame, without its length prefix. `None` if the connection has ended or the length is invalid.
async fn receive(from: &mut (impl AsyncRead + Unpin)) -> Option<Bytes> {
    let length = u64::try_from(from.read_i32().await.ok()?).ok().filter(|length| *length <= FRAME_BYTES_MAX)?;
    let mut frame = Vec::new();
    // Allocates for the bytes that arrive, not for the announced length.
    from.take(length).read_to_end(&mut frame).await.ok()?;
    (frame.len() as u64 == length).then(|| frame.into())
}

fn log(level: Level, text: &str) {
    match level {
        Level::Debug => tracing::debug!("{text}"),
        Level::Info => tracing::info!("{text}"),
        Level::Warn => tracing::warn!("{text}"),
        Level::Error => tracing::error!("{text}"),
    }
}
