//! An embedded Kafka-compatible broker for integration tests.
//!
//! It runs Vltava's real broker in the test's process, on a free port and an in-memory disk, and starts in
//! milliseconds. Any Kafka client can connect. Tests can advance the clock, kill the broker, and inject disk faults,
//! power loss and network failures.
//!
//! ```
//! use vltava_testing::TestBroker;
//!
//! let broker = TestBroker::start();
//! println!("bootstrap.servers={}", broker.bootstrap_servers());
//! ```
//!
//! This crate provides only the thread, sockets and clock. All requests are handled by the broker's core.

mod clock;
mod cluster;
mod host;
mod network;

pub use broker::log::{ErrorKind, Fault, MemoryDisk, Operation};
pub use clock::Clock;
pub use cluster::TestCluster;
pub use network::Network;

use broker::config::Settings;
use broker::in_memory::{self, Driver};
use broker::types::{NodeId, Text};
use host::{End, Run};
use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

/// How long a restarting broker waits for its port.
const REBIND_TIMEOUT: Duration = Duration::from_secs(5);

/// A builder for a [`TestBroker`] or the brokers of a [`TestCluster`].
#[derive(Clone, Debug, Default)]
pub struct Options {
    settings: Vec<(String, String)>,
    clock: Option<Clock>,
    is_paused: bool,
}

impl Options {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Options {
        Options::default()
    }

    /// Sets a broker configuration, such as `num.partitions`. Unlike in production, `group.initial.rebalance.delay.ms`
    /// and `log.initial.task.delay.ms` default to 0.
    #[must_use]
    pub fn set(mut self, name: &str, value: &str) -> Options {
        self.settings.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Starts the broker with its [clock paused](Clock::pause).
    #[must_use]
    pub fn paused_clock(mut self) -> Options {
        self.is_paused = true;
        self
    }

    /// Starts the broker.
    ///
    /// # Panics
    /// If a setting is unknown or invalid, or no port or thread is available.
    #[must_use]
    pub fn start(self) -> TestBroker {
        let mut broker = TestBroker::prepare(NodeId(1), self);
        broker.restart();
        broker
    }
}

/// An embedded broker. Dropping it stops the broker and discards its data.
#[derive(Debug)]
pub struct TestBroker {
    node: NodeId,
    settings: Vec<(String, String)>,
    /// Id and port of each node of a cluster.
    voters: Vec<(NodeId, u16)>,
    address: SocketAddr,
    /// Bound until the broker first starts, so that no other process takes the port.
    listener: Option<TcpListener>,
    disk: MemoryDisk,
    clock: Clock,
    network: Network,
    run: Option<Run>,
}

impl TestBroker {
    /// Starts a broker with the default [`Options`].
    ///
    /// # Panics
    /// If no port or thread is available.
    #[must_use]
    pub fn start() -> TestBroker {
        Options::new().start()
    }

    fn prepare(node: NodeId, options: Options) -> TestBroker {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("loopback has a free port");
        let seed = RandomState::new().hash_one(node.0);
        TestBroker {
            node,
            settings: options.settings,
            voters: Vec::new(),
            address: listener.local_addr().expect("a bound socket has an address"),
            listener: Some(listener),
            disk: MemoryDisk::new(seed),
            clock: options.clock.unwrap_or_else(|| Clock::new(options.is_paused)),
            network: Network::new(),
            run: None,
        }
    }

    /// Returns the broker's address, for `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap_servers(&self) -> String {
        self.address.to_string()
    }

    /// Returns the broker's clock.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the controls for network faults.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns the in-memory disk. [`MemoryDisk::inject`] makes operations fail, and [`MemoryDisk::set_capacity_bytes`]
    /// limits its size.
    #[must_use]
    pub fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// Returns `false` if the broker was stopped or killed and has not been restarted.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.run.is_some()
    }

    /// Shuts the broker down cleanly, like SIGTERM. Its data is kept.
    pub fn stop(&mut self) {
        self.end(End::Stop);
    }

    /// Kills the broker, like SIGKILL. All written data is kept, even without fsync.
    pub fn kill(&mut self) {
        self.end(End::Kill);
    }

    /// Simulates power loss: kills the broker, and data that was not fsynced can be lost.
    pub fn lose_power(&mut self) {
        self.end(End::Kill);
        self.disk.lose_power();
    }

    fn end(&mut self, how: End) {
        if let Some(run) = self.run.take() {
            run.end(how);
        }
    }

    /// Restarts the broker with the same address and disk. A running broker is killed first.
    ///
    /// # Panics
    /// If a setting is unknown or invalid, the port has been taken, or a disk fault has made the data unusable.
    pub fn restart(&mut self) {
        self.kill();
        let listener = self.listener.take().unwrap_or_else(|| bind_again(self.address));
        let run = self.boot(listener).unwrap_or_else(|reason| panic!("failed to start the broker: {reason}"));
        self.run = Some(run);
    }

    fn boot(&self, listener: TcpListener) -> Result<Run, String> {
        let node = self.node.0.to_string();
        let given = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let ours = [("group.initial.rebalance.delay.ms", "0"), ("log.initial.task.delay.ms", "0")].into_iter();
        let settings = Settings::read(ours.chain(given).chain([("node.id", node.as_str())]));
        let settings = settings.map_err(|errors| errors.join("; "))?;
        let host = self.address.ip().to_string();
        let listeners = vec![in_memory::listener(&host, self.address.port())];
        let start = broker::Start {
            seed: RandomState::new().hash_one(Instant::now()),
            voters: self.voters.iter().map(|(id, port)| (*id, Text::from(host.as_str()), *port)).collect(),
            ..in_memory::standalone(vec![Ok(self.disk.clone())], settings, listeners, self.clock.now())
        };
        let driver = Driver::boot(start, None).map_err(|error| error.to_string())?;
        Run::begin(driver, listener, self.clock.clone(), self.network.clone())
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The kernel may hold a port briefly after it is closed.
fn bind_again(address: SocketAddr) -> TcpListener {
    let end = Instant::now() + REBIND_TIMEOUT;
    loop {
        match TcpListener::bind(address) {
            Ok(listener) => return listener,
            Err(error) => assert!(Instant::now() < end, "failed to rebind the broker's address {address}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
