//! The simulated network's messages in flight.

use quorum::{Request, Response};
use std::collections::BTreeSet;
use types::{NodeId, Rng};

/// A node id and its start count.
pub type Incarnation = (NodeId, u64);

#[derive(Clone)]
pub enum Message {
    /// The token is assigned by the network.
    Request {
        token: u64,
        request: Request,
    },
    Response {
        token: u64,
        response: Response,
        progress_report: Option<bytes::Bytes>,
    },
    Failed {
        token: u64,
    },
    Unsupported {
        token: u64,
    },
    LinkClosed {
        node: NodeId,
    },
}

pub struct Network {
    /// One in this many messages is lost; 0 loses none.
    pub loss: u64,
    pub repeats: u64,
    pub delay_us_max: u64,
    /// Messages from the first node to the second are dropped.
    pub cut: BTreeSet<(NodeId, NodeId)>,
}

impl Network {
    pub fn new() -> Network {
        Network { loss: 0, repeats: 0, delay_us_max: 1000, cut: BTreeSet::new() }
    }

    /// The delivery delays of a message in microseconds: none, one or two.
    pub fn arrivals(&self, rng: &mut Rng, from: NodeId, to: NodeId) -> Vec<u64> {
        if self.cut.contains(&(from, to)) || self.loss > 0 && rng.one_in(self.loss) {
            return Vec::new();
        }
        let mut arrivals = vec![100 + rng.below(self.delay_us_max)];
        if self.repeats > 0 && rng.one_in(self.repeats) {
            arrivals.push(100 + rng.below(self.delay_us_max * 20));
        }
        arrivals
    }
}
