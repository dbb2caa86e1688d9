//! Finds out how far a broker has read the requests of `acks=0`, which get no response.
//!
//! A barrier is an ApiVersions request behind them. A broker handles a connection's requests in order, so its response
//! shows that they have all arrived. Barriers count as requests in flight. The bytes before them may still wait for
//! a socket, and are limited to a part of `buffer.memory`.

use super::Producer;
use crate::LinkId;
use crate::cluster::{Call, Cluster, Target};
use crate::connection::api_versions_request;
use std::collections::BTreeMap;
use types::{Instant, NodeId, Now};

/// The bytes of batches after which a barrier follows.
const INTERVAL_BYTES: usize = 1 << 20;
/// A broker's window is `buffer.memory` divided by this.
const WINDOW_DIVISOR: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// Each broker's connection, and the bytes that were sent on it since its last barrier.
    unconfirmed: BTreeMap<NodeId, (LinkId, usize)>,
    /// Each barrier's broker, and the bytes that it confirms.
    in_flight: BTreeMap<Call, (NodeId, usize)>,
    /// Sending to a broker stops while its barriers cover this much.
    window_bytes: usize,
    /// Whether a connection has ended with requests that no barrier confirmed.
    has_failed: bool,
}

impl Barriers {
    pub(super) fn new(buffer_bytes: usize) -> Barriers {
        Barriers { window_bytes: (buffer_bytes / WINDOW_DIVISOR).max(1), ..Barriers::default() }
    }

    /// The most bytes of a request or between barriers, so that one half of the window fills while the other is confirmed.
    pub(super) fn step_bytes(&self) -> usize {
        self.window_bytes / 2
    }

    pub(super) fn has_room(&self, node: NodeId) -> bool {
        let covered = self.in_flight.values().filter(|(to, _)| *to == node).map(|(_, bytes)| bytes);
        covered.sum::<usize>() < self.window_bytes
    }

    pub(super) fn on_sent(&mut self, now: Instant, cluster: &mut Cluster, node: NodeId, bytes: usize) {
        let Some(link) = cluster.link(node) else { return };
        let (known, earlier) = self.unconfirmed.remove(&node).unwrap_or((link, 0));
        self.has_failed |= known != link;
        let earlier = if known == link { earlier } else { 0 };
        if earlier + bytes < INTERVAL_BYTES.min(self.step_bytes()) {
            self.unconfirmed.insert(node, (link, earlier + bytes));
        } else {
            self.send(now, cluster, node, earlier + bytes);
        }
    }

    /// A failure ends a barrier too, because `acks=0` never resends.
    pub(super) fn on_result(&mut self, call: Call, has_response: bool) {
        self.has_failed |= self.in_flight.remove(&call).is_some() && !has_response;
    }

    fn send(&mut self, now: Instant, cluster: &mut Cluster, node: NodeId, bytes: usize) {
        self.in_flight.insert(cluster.call(now, Target::Node(node), api_versions_request()), (node, bytes));
    }
}

impl<T: Default> Producer<T> {
    /// Asks the brokers to confirm that they have read the requests sent so far. Returns the last barrier to wait for,
    /// and `None` if there is none, as always unless `acks=0`.
    pub fn confirm_sent(&mut self, now: Now) -> Option<Call> {
        for (node, (link, bytes)) in std::mem::take(&mut self.barriers.unconfirmed) {
            // Another connection says nothing about the one that has closed.
            if self.cluster.link(node) == Some(link) {
                self.barriers.send(now.at, &mut self.cluster, node, bytes);
            } else {
                self.barriers.has_failed = true;
            }
        }
        self.barriers.in_flight.keys().next_back().copied()
    }

    /// Whether a connection has ended before its broker confirmed the records that were delivered on it.
    #[must_use]
    pub fn may_have_lost_records(&self) -> bool {
        self.barriers.has_failed
    }

    /// The oldest barrier that has neither a response nor a failure. Barriers are ordered by the time they were sent.
    #[must_use]
    pub fn oldest_barrier(&self) -> Option<Call> {
        self.barriers.in_flight.keys().next().copied()
    }
}
