//! The handle of a running node: starts its threads, waits for readiness and shuts it down.

use crate::config::Config;
use crate::network::connection_limits::ConnectionLimiter;
use crate::network::listener::{Placement, bind_ipv6_loopback};
use crate::observability::diagnostics;
use crate::observability::extension::{Extension, NodeView};
use crate::observability::http;
use crate::runtime::background::{BackgroundThread, Task, ZooKeeperTask};
use crate::runtime::mailbox::Mail;
use crate::runtime::shard::{Resources, SharedShard};
use crate::runtime::shard_thread::{Event, Frontend, ShardThread};
use crate::runtime::{executor, startup, ticker};
use crate::security::audit::Audit;
use crate::storage::disk::DirectoryLock;
use broker::types::ShardId;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc as threads};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The shutdown timeout, including the controlled shutdown that moves leadership to other brokers.
const STOP_MAX: Duration = Duration::from_secs(10);

/// How often a starting node checks whether it is ready.
const READY_POLL_MIN: Duration = Duration::from_millis(10);
const READY_POLL_MAX: Duration = Duration::from_millis(100);

/// A running node.
#[derive(Debug)]
pub struct Server {
    data_dirs: Vec<PathBuf>,
    locks: Vec<DirectoryLock>,
    addresses: Vec<SocketAddr>,
    peer: Option<SocketAddr>,
    http: Option<SocketAddr>,
    /// Exits after the first shard.
    background: JoinHandle<()>,
    events: threads::Receiver<Event>,
    view: NodeView,
    tasks: mpsc::UnboundedSender<Task>,
    /// How long the node may try to reserve its stop before the shutdown begins.
    reservation_max: Duration,
}

impl Server {
    /// Starts a node. On return it is listening, and a single-node cluster also serves requests.
    ///
    /// `extension` adds routes to the HTTP port.
    /// `validator` is called for each shard; one without a validator rejects the records of validated topics.
    pub fn start(
        mut config: Config,
        extension: Option<Extension>,
        validator: impl Fn() -> Option<Box<dyn broker::schemas::Validator>>,
    ) -> Result<Server, String> {
        let mut prepared = startup::prepare(&mut config)?;
        for (shard, validator) in prepared.shards.iter_mut().zip(std::iter::from_fn(validator)) {
            shard.set_schema_validator(validator);
        }
        Server::spawn_threads(config, extension, prepared)
    }

    fn spawn_threads(
        config: Config,
        extension: Option<Extension>,
        prepared: startup::Prepared,
    ) -> Result<Server, String> {
        let startup::Prepared { listeners, addresses, peer, clock, shards, .. } = prepared;
        let has_control_shard = startup::has_control_shard(&config);
        let reservation_max =
            Duration::from_millis(config.settings.get(setting!(broker::MAINTENANCE_WAIT)).unsigned_abs());
        let placement = Placement { has_control_shard, controller_listener: peer.is_some().then_some(addresses.len()) };
        let mut http = http::bind(&config)?;
        let withholds_pages = diagnostics::withholds_pages(&config);
        let log = config.settings.get(setting!(broker::AUDIT_LOG)).map_or("", |log| log.as_str());
        let audit = Audit::open(log)?;
        if let Some(endpoint) = &mut http {
            endpoint.extension = extension.map(|extension| (extension, addresses.clone()));
        }
        let http_address = http.as_ref().and_then(|endpoint| endpoint.listener.local_addr().ok());
        let (mailboxes, mails): (Vec<_>, Vec<_>) = shards.iter().map(|_| mpsc::unbounded_channel()).unzip();
        let (zookeeper_task, mut zookeeper) = config.zookeeper.map(ZooKeeperTask::new).unzip();
        let audited = config.settings.get(setting!("vltava.audit.events")).to_vec();
        let view = NodeView { shards: mailboxes.clone(), watchdog: prepared.watchdog, audit: audit.clone(), audited };
        let (tasks, spawned_tasks) = mpsc::unbounded_channel();
        let (diagnose, tickets) = mpsc::unbounded_channel();
        let data_shards = usize::from(has_control_shard)..shards.len();
        let borrows = |index| has_control_shard && data_shards.len() > 1 && data_shards.contains(&index);
        let resources = Resources {
            shared: shards.into_iter().enumerate().map(|(index, it)| SharedShard::new(it, borrows(index))).collect(),
            diagnose,
            mirror: view.watchdog.mirror.clone(),
            zookeeper: None,
            clock,
            tuned_sockets: super::budget::tuned_sockets(view.budget(), config.sockets.receive_buffer_bytes),
            memory: view.watchdog.memory.clone(),
            request_bytes_max: config.request_bytes_max,
            idle_max: config.idle_max,
            connections: ConnectionLimiter::new(config.limits),
            shards: mailboxes.clone(),
            doors: config.doors.clone(),
            audit,
            job_pools: crate::runtime::shard::SharedPools::new(view.budget().clone()),
        };
        let loopback = addresses.first().filter(|_| config.has_loopback_default);
        let ipv6_loopback = loopback.and_then(|address| bind_ipv6_loopback(address.port(), config.sockets));
        let mut frontend = Some(Frontend { listeners, ipv6_loopback, placement, signals: config.signals });
        let (sender, events) = threads::channel();
        let background = BackgroundThread {
            sources: http::Sources::new(prepared.node, view.clone(), resources.connections.clone()),
            metadata_dir: prepared.metadata_dir,
            http,
            zookeeper_task,
            doors: config.doors,
            tasks: spawned_tasks,
            diagnoses: diagnostics::Requests { tickets, withholds_pages },
        };
        let background = executor::spawn_thread("background", move || background.run())?;
        if resources.shared.iter().any(|shard| shard.borrows) {
            let (shards, mailboxes) = (Arc::downgrade(&resources.shared), mailboxes.clone());
            executor::spawn_thread("ticker", move || ticker::run(&shards, &mailboxes, clock))?;
        }
        for (index, mail) in mails.into_iter().enumerate() {
            let me = ShardId(u16::try_from(index).expect("the shard count is a u16"));
            let resources = Resources { zookeeper: zookeeper.take(), ..resources.clone() };
            let thread = ShardThread { me, mail, resources, frontend: frontend.take(), events: sender.clone() };
            let name = if has_control_shard && index == 0 { "control".to_owned() } else { format!("shard-{index}") };
            executor::spawn_thread(&name, move || thread.run())?;
        }
        Ok(Server {
            data_dirs: prepared.data_dirs,
            locks: prepared.locks,
            addresses,
            peer,
            http: http_address,
            background,
            events,
            reservation_max,
            view,
            tasks,
        })
    }

    #[must_use]
    pub fn data_dirs(&self) -> &[PathBuf] {
        &self.data_dirs
    }

    /// The bound address of each listener in `Config::listeners`.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The bound address of the separate controller listener, if there is one.
    #[must_use]
    pub fn peer(&self) -> Option<SocketAddr> {
        self.peer
    }

    /// The bound address of `/metrics` and `/health`, if they are enabled.
    #[must_use]
    pub fn http(&self) -> Option<SocketAddr> {
        self.http
    }

    #[must_use]
    pub fn view(&self) -> NodeView {
        self.view.clone()
    }

    /// Runs a task on the background thread. It must do little work, because that thread also answers `/health`.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // The node may have stopped.
        let _ = self.tasks.send(Box::pin(task));
    }

    /// Waits for a shutdown signal, then stops the node.
    ///
    /// `ready` is called once the startup task has finished, and the node knows a controller and, if it is a broker, is unfenced.
    pub fn run(self, ready: impl FnOnce(&Server)) -> Result<(), String> {
        let mut pause = READY_POLL_MIN;
        let event = loop {
            if self.is_ready() {
                ready(&self);
                break self.events.recv().map_err(threads::RecvTimeoutError::from);
            }
            if pause == READY_POLL_MIN {
                tracing::info!("listening; waiting for a controller and for this node's registration");
            }
            match self.events.recv_timeout(pause) {
                Err(threads::RecvTimeoutError::Timeout) => pause = READY_POLL_MAX.min(2 * pause),
                event => break event,
            }
        };
        match event {
            Ok(Event::Signal(name)) => {
                tracing::info!("stopping: {name}");
                self.stop_threads()
            }
            Ok(Event::Died(shard)) => Err(died(shard)),
            Ok(Event::Stopped) | Err(_) => Ok(()),
        }
    }

    fn is_ready(&self) -> bool {
        let (reply, observed) = tokio::sync::oneshot::channel();
        let prevents_readiness =
            |issue: &broker::HealthIssue| matches!(issue.kind, "no_controller" | "fenced" | "stopping");
        self.view.watchdog.startup_task.issue().is_none_or(|issue| !issue.hinders)
            && self.view.shards[0].send(Mail::Observe { reply, with_metrics: false }).is_ok()
            && observed.blocking_recv().is_ok_and(|observed| !observed.ailments.iter().any(prevents_readiness))
    }

    /// Shuts the node down and releases its log directories. Fails if a shard fails or does not stop in time.
    pub fn stop(mut self) -> Result<(), String> {
        let locks = std::mem::take(&mut self.locks);
        self.stop_threads()?;
        // A job that outlives its shard, such as an fsync, still holds the lock.
        let end = Instant::now() + STOP_MAX;
        while locks.iter().any(DirectoryLock::is_held) {
            if Instant::now() >= end {
                return Err("shutdown timed out with a log directory still in use by background I/O".to_owned());
            }
            thread::sleep(READY_POLL_MIN);
        }
        Ok(())
    }

    /// Enough for a process that exits afterwards.
    fn stop_threads(self) -> Result<(), String> {
        for mailbox in &self.view.shards {
            // The shard may have exited already.
            let _ = mailbox.send(Mail::Stop);
        }
        let end = Instant::now() + self.reservation_max + STOP_MAX;
        let mut waiting = self.view.shards.len();
        while waiting > 0 {
            match self.events.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(Event::Stopped) => waiting -= 1,
                Ok(Event::Signal(_)) => {}
                Ok(Event::Died(shard)) => return Err(died(shard)),
                Err(_) => {
                    return Err(format!(
                        "shutdown timed out with {waiting} shards still running; the next start will recover their \
                         logs"
                    ));
                }
            }
        }
        // Joining it also releases the HTTP port.
        let _ = self.background.join();
        Ok(())
    }
}

fn died(shard: ShardId) -> String {
    format!(
        "shard {shard} failed: see the errors above. The next start will recover the logs, as after an unclean \
         shutdown"
    )
}
