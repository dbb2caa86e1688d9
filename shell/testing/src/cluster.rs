//! A cluster of embedded brokers.

use crate::clock::Clock;
use crate::{Options, TestBroker};
use broker::types::NodeId;
use std::time::{Duration, Instant};

const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Embedded brokers that share one clock. Node ids start at 1, and every node is a quorum voter.
#[derive(Debug)]
pub struct TestCluster {
    /// The brokers in id order. Each can be killed, partitioned and restarted separately.
    pub brokers: Vec<TestBroker>,
}

impl TestCluster {
    /// Starts `count` brokers with the same options, and waits until they form a cluster.
    ///
    /// # Panics
    /// In the same cases as [`Options::start`] and [`TestCluster::wait_until_ready`].
    #[must_use]
    pub fn start(count: u16, options: &Options) -> TestCluster {
        let clock = options.clock.clone().unwrap_or_else(|| Clock::new(options.is_paused));
        let options = Options { clock: Some(clock), ..options.clone() };
        let mut brokers: Vec<TestBroker> =
            (1..=i32::from(count)).map(|id| TestBroker::prepare(NodeId(id), options.clone())).collect();
        let voters: Vec<(NodeId, u16)> = brokers.iter().map(|broker| (broker.node, broker.address.port())).collect();
        for broker in &mut brokers {
            broker.voters.clone_from(&voters);
            broker.restart();
        }
        let cluster = TestCluster { brokers };
        cluster.wait_until_ready();
        cluster
    }

    /// Blocks until every running broker sees as many live brokers as are running.
    ///
    /// # Panics
    /// After 30 seconds of real time, for example because the clock is paused.
    pub fn wait_until_ready(&self) {
        let running = || self.brokers.iter().filter_map(|broker| broker.run.as_ref());
        let (all, end) = (running().count(), Instant::now() + READY_TIMEOUT);
        while !running().all(|run| run.observe().is_some_and(|seen| seen.cluster.brokers == all)) {
            assert!(Instant::now() < end, "the brokers did not form a cluster within {READY_TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns the addresses of all brokers, for `bootstrap.servers`.
    #[must_use]
    pub fn bootstrap_servers(&self) -> String {
        let all: Vec<String> = self.brokers.iter().map(TestBroker::bootstrap_servers).collect();
        all.join(",")
    }
}
