//! Finds out how far a broker has read the requests of `acks=0`, which get no response.
//!
//! A barrier is an ApiVersions request behind them. A broker handles a connection's requests in order, so its response
//! shows that they have all arrived. Barriers count as requests in flight, which bounds the bytes that wait for a socket.

use super::Producer;
use crate::LinkId;
use crate::cluster::{Call, Cluster, Target};
use crate::connection::api_versions_request;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, NodeId, Now};

/// The bytes of batches after which a barrier follows.
const INTERVAL_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// Each broker's connection, and the bytes that were sent on it since its last barrier.
    unconfirmed: BTreeMap<NodeId, (LinkId, usize)>,
    in_flight: BTreeSet<Call>,
    /// Whether a connection has ended with requests that no barrier confirmed.
    has_failed: bool,
}

impl Barriers {
    pub(super) fn on_sent(&mut self, now: Instant, cluster: &mut Cluster, node: NodeId, bytes: usize) {
        let Some(link) = cluster.link(node) else { return };
        let (known, earlier) = self.unconfirmed.remove(&node).unwrap_or((link, 0));
        self.has_failed |= known != link;
        let earlier = if known == link { earlier } else { 0 };
        if earlier + bytes < INTERVAL_BYTES {
            self.unconfirmed.insert(node, (link, earlier + bytes));
        } else {
            self.send(now, cluster, node);
        }
    }

    /// A failure ends a barrier too, because `acks=0` never resends.
    pub(super) fn on_result(&mut self, call: Call, has_response: bool) {
        self.has_failed |= self.in_flight.remove(&call) && !has_response;
    }

    fn send(&mut self, now: Instant, cluster: &mut Cluster, node: NodeId) {
        self.in_flight.insert(cluster.call(now, Target::Node(node), api_versions_request()));
    }
}

impl<T: Default> Producer<T> {
    /// Asks the brokers to confirm that they have read the requests sent so far. Returns the last barrier to wait for,
    /// and `None` if there is none, as always unless `acks=0`.
    pub fn confirm_sent(&mut self, now: Now) -> Option<Call> {
        for (node, (link, _)) in std::mem::take(&mut self.barriers.unconfirmed) {
            // Another connection says nothing about the one that has closed.
            if self.cluster.link(node) == Some(link) {
                self.barriers.send(now.at, &mut self.cluster, node);
            } else {
                self.barriers.has_failed = true;
            }
        }
        self.barriers.in_flight.last().copied()
    }

    /// Whether a connection has ended before its broker confirmed the records that were delivered on it.
    #[must_use]
    pub fn may_have_lost_records(&self) -> bool {
        self.barriers.has_failed
    }

    /// The oldest barrier that has neither a response nor a failure. Barriers are ordered by the time they were sent.
    #[must_use]
    pub fn oldest_barrier(&self) -> Option<Call> {
        self.barriers.in_flight.first().copied()
    }
}
