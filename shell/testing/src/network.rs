//! Network fault injection: latency, partitions and dropped connections.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Injects faults into one broker's connections. Clones control the same network.
#[derive(Clone, Debug)]
pub struct Network {
    state: Arc<Mutex<State>>,
    changes: watch::Sender<u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    latency: Duration,
    is_cut: bool,
    refuses: bool,
}

impl Network {
    pub(crate) fn new() -> Network {
        Network { state: Arc::default(), changes: watch::Sender::new(0) }
    }

    /// Delays every message that the broker receives or sends, so a round trip takes twice `latency` longer.
    pub fn set_latency(&self, latency: Duration) {
        self.change(|state| state.latency = latency);
    }

    /// Simulates a network partition: blocks traffic in both directions, while connections stay open.
    pub fn cut(&self) {
        self.change(|state| state.is_cut = true);
    }

    /// Ends a [`Network::cut`] and delivers the blocked messages.
    pub fn heal(&self) {
        self.change(|state| state.is_cut = false);
    }

    /// Sets whether new incoming connections are closed immediately.
    pub fn refuse_connections(&self, refuse: bool) {
        self.change(|state| state.refuses = refuse);
    }

    /// Closes all current connections to clients and other brokers.
    pub fn disconnect_all(&self) {
        self.changes.send_modify(|disconnects| *disconnects += 1);
    }

    /// An alias of [`Network::disconnect_all`].
    #[deprecated(note = "renamed to `disconnect_all`")]
    pub fn hang_up(&self) {
        self.disconnect_all();
    }

    fn change(&self, how: impl FnOnce(&mut State)) {
        how(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner));
        self.changes.send_modify(|_| {});
    }

    fn state(&self) -> State {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn refuses(&self) -> bool {
        self.state().refuses
    }

    /// Waits for as long as the network is cut, and then for its latency.
    pub(crate) async fn pass(&self) {
        let mut changes = self.changes.subscribe();
        while self.state().is_cut {
            if changes.changed().await.is_err() {
                return;
            }
        }
        let latency = self.state().latency;
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
    }

    /// Completes at the next `disconnect_all`.
    pub(crate) async fn disconnected(&self) {
        let mut changes = self.changes.subscribe();
        let before = *changes.borrow_and_update();
        // A dropped network counts as disconnected.
        let _ = changes.wait_for(|disconnects| *disconnects != before).await;
    }
}
