//! Network fault injection: latency, partitions and dropped connections.

use std::time::Duration;
use tokio::sync::watch;

/// Injects faults into one broker's connections. Clones control the same network.
#[derive(Clone, Debug)]
pub struct Network {
    state: watch::Sender<State>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    latency: Duration,
    is_cut: bool,
    refuses: bool,
    /// The calls of `disconnect_all`.
    disconnects: u64,
}

impl Network {
    pub(crate) fn new() -> Network {
        Network { state: watch::Sender::new(State::default()) }
    }

    /// Delays every message that the broker receives or sends, so a round trip takes twice `latency` longer.
    pub fn set_latency(&self, latency: Duration) {
        self.state.send_modify(|state| state.latency = latency);
    }

    /// Simulates a network partition: blocks traffic in both directions, while connections stay open.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.is_cut = true);
    }

    /// Ends a [`Network::cut`] and delivers the blocked messages.
    pub fn heal(&self) {
        self.state.send_modify(|state| state.is_cut = false);
    }

    /// Sets whether new incoming connections are closed immediately.
    pub fn refuse_connections(&self, refuse: bool) {
        self.state.send_modify(|state| state.refuses = refuse);
    }

    /// Closes all current connections to clients and other brokers.
    pub fn disconnect_all(&self) {
        self.state.send_modify(|state| state.disconnects += 1);
    }

    pub(crate) fn refuses(&self) -> bool {
        self.state.borrow().refuses
    }

    /// Waits for as long as the network is cut, and then for its latency.
    pub(crate) async fn pass(&self) {
        let latency = self.until(|state| !state.is_cut).await.latency;
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
    }

    /// Completes at the next `disconnect_all`.
    pub(crate) async fn disconnected(&self) {
        let before = self.state.borrow().disconnects;
        self.until(|state| state.disconnects != before).await;
    }

    async fn until(&self, is_reached: impl FnMut(&State) -> bool) -> State {
        let mut changes = self.state.subscribe();
        *changes.wait_for(is_reached).await.expect("this network is a sender")
    }
}
