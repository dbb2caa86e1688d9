//! Makes voters behave towards the others as Apache Kafka's do, where that differs from Vltava.

use quorum::{Call, Response};
use std::collections::{BTreeMap, BTreeSet};
use types::{LeaderEpoch, NodeId};

#[derive(Default)]
pub struct KafkaVoters {
    pub nodes: BTreeSet<NodeId>,
    /// They run Kafka 3.9.
    pub lack_pre_vote: bool,
    pub leaders: BTreeMap<LeaderEpoch, NodeId>,
}

impl KafkaVoters {
    /// Whether the request cannot be sent to this node. Among Kafka's own voters the simulation keeps the pre-vote.
    pub fn is_unsupported(&self, from: NodeId, to: NodeId, call: &Call) -> bool {
        let is_pre_vote = matches!(call, Call::Vote(vote) if vote.pre_vote);
        self.lack_pre_vote && is_pre_vote && self.nodes.contains(&to) && !self.nodes.contains(&from)
    }

    /// Kafka remembers an epoch's leader until the next epoch, also while granting a pre-vote and after resigning itself.
    /// A follower of Kafka 3.9 starts that epoch as soon as it misses the leader.
    pub fn rewrite(&self, from: NodeId, to: NodeId, response: &mut Response) {
        let view = match response {
            Response::Vote(vote) => &mut vote.leader,
            Response::Fetch(fetch) => &mut fetch.leader,
            _ => return,
        };
        if self.nodes.contains(&from) && !self.nodes.contains(&to) && view.leader.is_none() {
            view.leader =
                self.leaders.get(&view.epoch).copied().filter(|leader| !self.lack_pre_vote || *leader == from);
        }
    }
}
