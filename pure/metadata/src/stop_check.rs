//! The rules for whether a node may stop now without harming a partition or the quorum. Brokers apply them to their image, and
//! the command line to what Kafka's APIs describe.

use crate::Image;
use crate::config::{Settings, TopicConfig};
use std::collections::BTreeMap;
use types::{NodeId, PartitionIndex, TopicPartition};

/// The kind of the last objection, if a maintenance was renewed despite the others.
pub const RENEWED: &str = "renewed";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// Its election may need this replica.
    Leaderless,
    /// It is being reassigned.
    Moving,
    /// This replica is in sync, and another is not.
    UnderReplicated,
    /// This replica is online, and not in sync yet.
    CatchingUp,
    /// It has no more replicas than `min.insync.replicas`, so waiting does not help.
    TooFewReplicas,
}

/// A reason against stopping a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objection {
    /// A stable identifier, which [`crate::health`] defines.
    pub kind: &'static str,
    pub text: String,
    /// Waiting can help.
    pub is_temporary: bool,
}

/// What the rules need to know of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Replication<'a> {
    pub replicas: &'a [NodeId],
    pub isr: &'a [NodeId],
    pub has_leader: bool,
    pub is_reassigning: bool,
    pub min_isr: usize,
}

impl Risk {
    /// `partitions` names those that have this risk.
    #[must_use]
    pub fn objection(self, partitions: &str) -> Objection {
        let (kind, what) = match self {
            Risk::Leaderless => ("leaderless", "partitions have no leader, and may need its replica"),
            Risk::Moving => ("moving", "partitions are being reassigned"),
            Risk::UnderReplicated => ("under_replicated", "another replica is out of sync or does not respond"),
            Risk::CatchingUp => ("catching_up", "its replicas are not in sync yet"),
            Risk::TooFewReplicas => (
                "too_few_replicas",
                "partitions would be unavailable, having no more replicas than min.insync.replicas",
            ),
        };
        Objection { kind, text: format!("{what}: {partitions}"), is_temporary: self != Risk::TooFewReplicas }
    }
}

impl Objection {
    #[must_use]
    pub fn no_controller() -> Objection {
        let text = "there is no active controller, or it does not respond".to_owned();
        Objection { kind: "no_controller", text, is_temporary: true }
    }

    /// Another operator has reserved a stop.
    #[must_use]
    pub fn maintenance(node: NodeId) -> Objection {
        let text = format!(
            "node {node} is in maintenance, until it has restarted and caught up or you run `vltava broker maintenance end {node}`"
        );
        Objection { kind: "maintenance", text, is_temporary: true }
    }

    /// `None` if the node has no vote, or the other running voters are a majority.
    #[must_use]
    pub fn of_quorum(node: NodeId, voters: &[NodeId], is_running: &dyn Fn(NodeId) -> bool) -> Option<Objection> {
        let down: Vec<String> =
            voters.iter().filter(|it| **it != node && !is_running(**it)).map(ToString::to_string).collect();
        if !voters.contains(&node) || 2 * (voters.len() - 1 - down.len()) > voters.len() {
            return None;
        }
        if down.is_empty() {
            let text = "the quorum would be unavailable, having fewer than three voters".to_owned();
            return Some(Objection { kind: "too_few_voters", text, is_temporary: false });
        }
        let text =
            format!("the quorum would lose its majority, because these voters are down or behind: {}", down.join(", "));
        Some(Objection { kind: "quorum_degraded", text, is_temporary: true })
    }
}

impl Replication<'_> {
    #[must_use]
    pub fn risk(&self, node: NodeId, is_running: &dyn Fn(NodeId) -> bool) -> Option<Risk> {
        let is_in_sync = |id: &NodeId| self.isr.contains(id) && is_running(*id);
        if !self.replicas.contains(&node) {
            None
        } else if !self.has_leader {
            Some(Risk::Leaderless)
        } else if self.is_reassigning {
            Some(Risk::Moving)
        } else if !self.isr.contains(&node) {
            Some(Risk::CatchingUp)
        } else if !self.replicas.iter().filter(|id| **id != node).all(is_in_sync) {
            Some(Risk::UnderReplicated)
        } else {
            (self.replicas.len() <= self.min_isr).then_some(Risk::TooFewReplicas)
        }
    }
}

/// Empty for a broker that is down. One that was demoted out of an ISR does not wait to rejoin it. `is_running` may know of a failure before the image does.
#[must_use]
pub fn risks(
    image: &Image,
    settings: &Settings,
    node: NodeId,
    is_running: &dyn Fn(NodeId) -> bool,
) -> BTreeMap<Risk, Vec<TopicPartition>> {
    let mut found = BTreeMap::<Risk, Vec<TopicPartition>>::new();
    if image.broker(node).is_none_or(|broker| broker.fenced) {
        return found;
    }
    let is_alive = |id| is_running(id) && !image.lags(id) && image.broker(id).is_some_and(|it| it.is_alive());
    for topic in image.topics_of(node) {
        let set = image.topic_overrides(&topic.name);
        let min_isr = usize::try_from(TopicConfig::min_insync_replicas(settings, set)).unwrap_or(1);
        for (partition, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let (has_leader, is_reassigning) = (state.leader.is_some(), state.is_reassigning());
            let replication =
                Replication { replicas: &state.replicas, isr: &state.isr, has_leader, is_reassigning, min_isr };
            let is_spared = || {
                image.lags(node)
                    && !state.isr.contains(&node)
                    && !image.needs_lagging_replicas(state, min_isr)
                    && state.isr.iter().all(|id| is_alive(*id))
            };
            if let Some(risk) = replication.risk(node, &is_alive)
                && !is_spared()
                && !image.offline_replicas(state).contains(&node)
            {
                found.entry(risk).or_default().push(TopicPartition { topic: topic.id, partition });
            }
        }
    }
    found
}
