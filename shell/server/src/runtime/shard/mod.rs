//! Drives one shard: passes it inputs from its connections, timer and mailbox, and executes its outputs.
//!
//! The driver belongs to one thread, so it uses cells instead of locks. Other threads send it `Mail`, and may borrow its shard
//! while that is idle; see [`messages`].

mod connections;
mod job_queue;
mod jobs;
mod messages;
mod mirror;
mod outputs;
mod pressure;
mod timer;
mod turns;

use crate::config;
use crate::network::buffers;
use crate::network::connection::Connection;
use crate::network::connection_limits::ConnectionLimiter;
use crate::network::memory::NetworkMemory;
use crate::network::peers::{self, Links};
use crate::observability::log_limiter::LogLimiter;
use crate::runtime::clock::Clock;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::mirroring;
use crate::security::audit::Audit;
use crate::security::tls::Handshakes;
use crate::zookeeper::metadata_store;
use broker::types::limits::LINK_RESPONSE_EXTRA_BYTES;
use broker::types::{HashMap, ShardId};
use broker::{ConnId, Image, Input, MetricsSnapshot, Ticket};
pub use job_queue::JobMemory;
use jobs::JobPools;
pub use jobs::SharedPools;
pub use messages::SharedShard;
use messages::{Core, PendingShards};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Sleep;
pub use turns::Cost;

/// The most bytes that one receive call reads when no large request is expected.
const SCRATCH_BYTES: usize = 64 << 10;
/// The free buffers of all shards take at most this fraction of the memory budget.
const FREE_BUFFERS_DIVISOR: usize = 32;
/// After this long, a connection or the mailbox starts no further work before the others have had a turn.
pub const TURN_MAX: Duration = Duration::from_millis(1);
/// The number of messages that are handled between flushes.
const MAIL_PER_TURN: usize = 64;

/// The channel to the ZooKeeper task.
#[derive(Clone, Debug)]
pub struct ZooKeeperHandle {
    /// Notified to open a session.
    pub connect: Arc<Notify>,
    pub requests: mpsc::UnboundedSender<metadata_store::Request>,
}

/// The process-wide resources and limits that a shard driver uses.
#[derive(Clone)]
pub struct Resources {
    pub clock: Clock,
    pub memory: Arc<NetworkMemory>,
    /// A permit for each connection whose receive buffer the kernel may grow.
    pub tuned_sockets: Arc<tokio::sync::Semaphore>,
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`, or None if idle connections are never closed.
    pub idle_max: Option<Duration>,
    pub connections: Arc<ConnectionLimiter>,
    /// The mailboxes of all shards, including this one.
    pub shards: Vec<Mailbox>,
    pub shared: Arc<[SharedShard]>,
    /// Set for the first shard if `zookeeper.connect` is configured.
    pub zookeeper: Option<ZooKeeperHandle>,
    pub audit: Audit,
    /// Asks the background thread for the diagnostics of a bug report.
    pub diagnose: mpsc::UnboundedSender<Ticket>,
    pub mirror: Arc<mirroring::Port>,
    pub job_pools: SharedPools,
    pub doors: Arc<config::DynamicSecurity>,
}

/// Performs the I/O of a shard.
pub struct ShardDriver {
    me: ShardId,
    /// Passed to the tasks of connections to other nodes.
    itself: Weak<ShardDriver>,
    pending_shards: PendingShards,
    connections: RefCell<HashMap<ConnId, Rc<Connection>>>,
    links: Rc<Links>,
    handshakes: Handshakes,
    jobs: RefCell<JobPools>,
    /// The mailbox has used up its turn, or the shard has sent itself a message to let its connections have one first.
    must_yield: Cell<bool>,
    /// Connections with queued responses.
    dirty: RefCell<Vec<Rc<Connection>>>,
    /// Connections that wait for memory.
    waiting: RefCell<Vec<pressure::Waiting>>,
    /// Connections whose sockets may hold memory in the kernel.
    watched: RefCell<Vec<ConnId>>,
    next_measurement: Cell<Option<Instant>>,
    turns: turns::Turns,
    observers: RefCell<BTreeMap<u64, oneshot::Sender<Box<MetricsSnapshot>>>>,
    next_observer: Cell<u64>,
    /// The last image that the mirror worker was given.
    published_image: RefCell<Option<Arc<Image>>>,
    log_limiter: RefCell<LogLimiter>,
    timer: RefCell<Pin<Box<Sleep>>>,
    armed: Cell<Instant>,
    next_sweep: Cell<Instant>,
    moment: Cell<Instant>,
    stopped: Notify,
    /// The shard has failed and receives no more inputs.
    has_failed: Cell<bool>,
    zookeeper: RefCell<Option<ZooKeeperHandle>>,
    pub resources: Resources,
    pub scratch: RefCell<Vec<u8>>,
}

impl ShardDriver {
    /// Must be called in the runtime of its thread.
    pub fn new(me: ShardId, mut resources: Resources) -> Rc<ShardDriver> {
        let now = Instant::now();
        buffers::keep_free_buffers(resources.memory.budget().bytes() / FREE_BUFFERS_DIVISOR / resources.shards.len());
        Rc::new_cyclic(|itself| ShardDriver {
            me,
            itself: itself.clone(),
            pending_shards: PendingShards::default(),
            connections: RefCell::default(),
            links: Rc::default(),
            handshakes: Handshakes::default(),
            jobs: RefCell::new(JobPools::new(resources.job_pools.clone())),
            must_yield: Cell::new(false),
            dirty: RefCell::default(),
            waiting: RefCell::default(),
            watched: RefCell::default(),
            next_measurement: Cell::new(None),
            turns: turns::Turns::default(),
            observers: RefCell::default(),
            next_observer: Cell::new(0),
            published_image: RefCell::default(),
            log_limiter: RefCell::default(),
            timer: RefCell::new(Box::pin(tokio::time::sleep_until(now.into()))),
            armed: Cell::new(now),
            next_sweep: Cell::new(now),
            moment: Cell::new(now),
            stopped: Notify::new(),
            has_failed: Cell::new(false),
            zookeeper: RefCell::new(resources.zookeeper.take()),
            scratch: RefCell::new(vec![0; SCRATCH_BYTES]),
            resources,
        })
    }

    /// Runs until the shard stops. Returns false if it failed.
    pub async fn run(self: Rc<ShardDriver>, mail: mpsc::UnboundedReceiver<Mail>) -> bool {
        self.input(Input::Started);
        self.flush();
        tokio::task::spawn_local(Rc::clone(&self).run_timer());
        tokio::task::spawn_local(Rc::clone(&self).run_queued_turns());
        tokio::task::spawn_local(Rc::clone(&self).run_mailbox(mail));
        self.stopped.notified().await;
        self.core().armed = None;
        !self.has_failed.get()
    }

    /// Stops this shard, and with it the process: continuing could lose acknowledged data.
    fn fail(&self) {
        self.has_failed.set(true);
        self.stopped.notify_one();
    }

    /// Passes one input to the shard and executes its outputs. Responses are sent by the next `flush`.
    fn input(&self, input: Input) {
        self.input_to(&mut self.core(), input);
    }

    fn input_to(&self, core: &mut Core, input: Input) {
        if !core.outbox.outputs.is_empty() {
            self.finish_input(core);
        }
        if !self.has_failed.get() {
            self.handle(core, input);
            self.finish_input(core);
        }
    }

    fn handle(&self, Core { shard, outbox, .. }: &mut Core, input: Input) {
        // Tokio would catch a panic with the task that delivered the input, but the shard must not continue after one.
        let _guard = FailOnPanic(self);
        shard.handle(self.resources.clock.now(), input, outbox);
        if shard.counts_time() {
            shard.spent(self.resources.clock.now(), outbox);
        }
    }

    /// Executes the outputs of this thread's own shard, and sets its timer.
    fn finish_input(&self, core: &mut Core) {
        if self.has_failed.get() {
            return;
        }
        let _guard = FailOnPanic(self);
        if self.me == ShardId(0) {
            self.publish_image(&core.shard);
        }
        for output in core.outbox.outputs.drain(..) {
            self.execute(output);
        }
        if let Some(wake) = self.own_wake(core) {
            self.arm(wake);
        }
        core.armed = (!self.has_failed.get()).then(|| self.armed.get());
    }

    /// Calls `act` on a connection, if it is still open.
    fn with(&self, id: ConnId, act: impl FnOnce(&Rc<Connection>)) {
        if let Some(connection) = self.connections.borrow().get(&id) {
            act(connection);
        }
    }

    /// Ends a turn: sends the queued frames, and delivers the messages to shards.
    pub fn flush(&self) {
        self.send_frames();
        if self.run_pending_shards() {
            self.send_frames();
        }
    }

    fn send_frames(&self) {
        self.links.flush();
        if self.dirty.borrow().is_empty() {
            return;
        }
        // Sending passes no input to the shard, so no connection becomes dirty meanwhile.
        for connection in self.dirty.borrow_mut().drain(..) {
            connection.flush(self);
        }
    }

    async fn run_mailbox(self: Rc<ShardDriver>, mut mail: mpsc::UnboundedReceiver<Mail>) {
        while let Some(first) = mail.recv().await {
            self.update_time();
            self.on_mail(first);
            for _ in (1..MAIL_PER_TURN).take_while(|_| !self.must_yield.get()) {
                let Ok(next) = mail.try_recv() else { break };
                self.on_mail(next);
                self.must_yield.set(self.must_yield.get() || self.moment().elapsed() >= TURN_MAX);
            }
            self.flush();
            self.turns.has_mail.set(!mail.is_empty());
            if self.must_yield.take() {
                tokio::task::yield_now().await;
            }
        }
    }

    fn on_mail(self: &Rc<ShardDriver>, mail: Mail) {
        match mail {
            Mail::Accepted { arrival, socket } => match tokio::net::TcpStream::from_std(socket) {
                Ok(stream) => self.open(*arrival, stream),
                Err(error) => tracing::error!("cannot serve the connection from {}: {error}", arrival.peer),
            },
            Mail::Messages => self.take_messages(),
            Mail::Tick(shards) => self.tick(&shards),
            Mail::JobDone { ticket, done, memory } => {
                self.input(Input::JobDone { ticket, done });
                drop(memory);
            }
            Mail::Fatal => self.fail(),
            Mail::Observe { reply, with_metrics } => {
                let ticket = self.add_observer(reply);
                self.input(if with_metrics { Input::Observe { ticket } } else { Input::ObserveHealth { ticket } });
            }
            Mail::CheckStop { reply } => self.input(Input::CheckStop { ticket: self.add_observer(reply) }),
            Mail::Diagnosed { ticket, diagnostics } => self.input(Input::Diagnosed { ticket, diagnostics }),
            Mail::MirrorReport { ticket, report } => self.input(Input::MirrorReport { ticket, report }),
            // The requester may have timed out.
            Mail::Acls { reply } => drop(reply.send(self.core().shard.current_acls().cloned())),
            Mail::Access { listener, reply } => drop(reply.send(self.core().shard.current_access(&listener))),
            Mail::Time { reply } => {
                // Only an input advances the shard's time.
                self.input(Input::Wake);
                let _ = reply.send(self.core().shard.cluster_time().0);
            }
            Mail::ZooKeeper(event) => self.input(Input::ZooKeeper(event)),
            Mail::Relieve(short) => self.relieve(short),
            Mail::Stop => self.input(Input::Stop),
        }
    }

    fn add_observer(&self, reply: tokio::sync::oneshot::Sender<Box<broker::MetricsSnapshot>>) -> Ticket {
        let ticket = self.next_observer.replace(self.next_observer.get() + 1);
        self.observers.borrow_mut().insert(ticket, reply);
        Ticket(ticket)
    }
}

impl peers::LinkOwner for ShardDriver {
    fn deliver(&self, input: Input) {
        self.update_time();
        self.input(input);
    }

    fn end_turn(&self) {
        self.flush();
    }

    fn memory(&self) -> &Arc<NetworkMemory> {
        &self.resources.memory
    }

    fn scratch(&self) -> &RefCell<Vec<u8>> {
        &self.scratch
    }

    /// Any batch that fits in a produce request must fit in a fetch response to a follower.
    fn response_bytes_max(&self) -> usize {
        self.resources.request_bytes_max.saturating_add(LINK_RESPONSE_EXTRA_BYTES)
    }
}

struct FailOnPanic<'a>(&'a ShardDriver);

impl Drop for FailOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail();
        }
    }
}
