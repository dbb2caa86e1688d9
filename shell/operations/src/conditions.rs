//! Reads which nodes the controller has demoted or put into maintenance.

use crate::session::{AdminSession, all};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{NodeCondition, NodeId};

pub const DEGRADED: &str = "degraded";
pub const MAINTENANCE: &str = "maintenance";
/// Every broker knows all conditions, but a sick one may not respond, or not know of its own demotion.
const SOURCES_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Conditions {
    /// `None` if no broker reported them: Kafka and older releases cannot.
    nodes: Option<BTreeMap<NodeId, NodeCondition>>,
}

impl Conditions {
    /// Requests them from some of these brokers, with a short timeout.
    pub async fn read(session: &dyn AdminSession, brokers: &BTreeSet<NodeId>) -> Conditions {
        let requests = brokers.iter().take(SOURCES_MAX).map(|via| session.client().node_conditions(*via));
        let responses = all(requests.map(|request| session.with_short_timeout(request))).await;
        let reported = responses.into_iter().flatten().reduce(|one, other| [one, other].concat());
        Conditions { nodes: reported.map(|nodes| nodes.into_iter().map(|it| (it.node, it)).collect()) }
    }

    pub fn get(&self, node: NodeId) -> Option<&NodeCondition> {
        self.nodes.as_ref()?.get(&node)
    }

    /// The nodes in this condition.
    pub fn nodes(&self, condition: &str) -> BTreeSet<NodeId> {
        self.iter().filter(|it| it.condition == condition).map(|it| it.node).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = &NodeCondition> {
        self.nodes.iter().flat_map(BTreeMap::values)
    }

    /// `sound`, `degraded`, `maintenance` or `down`, if it is known.
    pub fn name(&self, node: NodeId, is_fenced: bool) -> Option<&str> {
        let otherwise = if is_fenced { "down" } else { "sound" };
        Some(self.nodes.as_ref()?.get(&node).map_or(otherwise, |it| &it.condition))
    }
}
