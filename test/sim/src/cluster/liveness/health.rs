//! Health must not be clean during an outage, and must not raise an alarm in a sound cluster.

use super::{Liveness, SICK_MS};
use crate::cluster::node;
use types::{Instant, NodeId};
use wire::describe_health_response::DescribedIssue;

/// A node counts as reachable while it has responded to a request that is at most this old.
const FRESH_MS: u64 = 1500;
/// An outage is lasting once a partition has accepted no write for this long.
const LASTING_MS: u64 = 5000;
/// Reports and writes are sampled, so a clean report may precede the first write after an outage.
const CLEAN_MS: u64 = 1500;

/// The health issues that the nodes may report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tolerance {
    Anything,
    Nothing,
    /// All nodes are equally slow, so none is degraded.
    Slowness,
    /// The warnings of planned operations, and anything on the node that restarts.
    Planned {
        restarting: Option<NodeId>,
    },
}

impl Tolerance {
    fn allows(self, reporter: NodeId, issue: &DescribedIssue) -> bool {
        match self {
            Tolerance::Anything => true,
            Tolerance::Nothing => false,
            Tolerance::Slowness => &*issue.kind != "degraded",
            Tolerance::Planned { restarting } => {
                restarting == Some(reporter)
                    || !issue.is_failure && matches!(&*issue.kind, "maintenance" | "catching_up")
            }
        }
    }
}

impl Liveness {
    pub(super) fn check_health(&mut self) {
        let (now, issues) = (self.world.now().at, self.issues());
        if let Some((reporter, issue)) = issues.iter().find(|(node, issue)| !self.tolerance.allows(*node, issue)) {
            panic!("{}: false alarm on node {reporter}: {}: {}", self.situation(), issue.kind, issue.message);
        }
        let observations = self.observations.borrow();
        if !issues.is_empty() || !observations.health.values().any(|(at, _)| self.is_fresh(*at)) {
            self.clean_since = now;
        }
        let is_clean = now >= self.clean_since.plus_ms(CLEAN_MS);
        for ((topic, index), service) in observations.partitions.iter().filter(|_| is_clean) {
            let is_out = service.waiting_since.is_some_and(|since| now >= since.plus_ms(LASTING_MS));
            assert!(
                !is_out || !self.cluster.scenario.oracle.borrow().is_probing,
                "{}: health is clean, but {topic}-{index} has accepted no write for {LASTING_MS} ms ({})",
                self.situation(),
                service.attempt
            );
        }
    }

    /// Requires for two quiet periods that health calls a node that nobody reaches degraded or away.
    pub(super) fn require_still_sick(&mut self, process: usize, since: Instant) {
        self.run_for(since.plus_ms(2 * SICK_MS).ms_since(self.world.now().at));
        let (until, subject) = (self.world.now().at.plus_ms(2 * SICK_MS), format!("broker {} ", node(process)));
        while self.world.now().at < until {
            let issues = self.issues();
            let is_named = |(_, it): &(NodeId, DescribedIssue)| {
                &*it.kind == "brokers_away" || &*it.kind == "degraded" && it.message.starts_with(&subject)
            };
            assert!(issues.iter().any(is_named), "{}: it is called sound: {issues:?}", self.situation());
            self.step();
        }
    }

    pub(super) fn is_fresh(&self, requested_at: Instant) -> bool {
        self.world.now().at <= requested_at.plus_ms(FRESH_MS)
    }

    /// The issues of the reachable nodes.
    pub(super) fn issues(&self) -> Vec<(NodeId, DescribedIssue)> {
        let observations = self.observations.borrow();
        let fresh = observations.health.iter().filter(|(_, (at, _))| self.is_fresh(*at));
        fresh.flat_map(|(node, (_, issues))| issues.iter().map(|issue| (*node, issue.clone()))).collect()
    }

    /// The other nodes that do not name a slow one.
    pub(super) fn unaware_of(&self, slow: NodeId) -> Vec<String> {
        let (issues, text) = (self.issues(), format!("broker {slow} is degraded"));
        let names = |issue: &DescribedIssue| &*issue.kind == "degraded" && issue.message.starts_with(&text);
        let is_aware = |node: NodeId| issues.iter().any(|(reporter, issue)| *reporter == node && names(issue));
        let unaware = self.cluster.nodes().into_iter().filter(|node| *node != slow && !is_aware(*node));
        unaware.map(|node| format!("node {node} does not name it")).collect()
    }

    /// What keeps the cluster from being settled, by the responses to requests since `since`.
    pub(super) fn unsettled(&self, since: Instant) -> Vec<String> {
        let (observations, mut problems) = (self.observations.borrow(), Vec::new());
        let is_current = |at: Instant| at >= since && self.is_fresh(at);
        for node in (0..self.plan.nodes).map(node) {
            let health = observations.health.get(&node).filter(|(at, _)| is_current(*at));
            let metadata = observations.metadata.get(&node).filter(|(at, _)| is_current(*at));
            let (Some((_, issues)), Some((_, metadata))) = (health, metadata) else {
                problems.push(format!("node {node} does not respond"));
                continue;
            };
            problems.extend(issues.iter().map(|issue| format!("node {node}: {}: {}", issue.kind, issue.message)));
            if metadata.brokers.len() < self.plan.nodes {
                problems.push(format!("node {node} lacks a broker"));
            }
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            if let Some(it) = partitions.find(|it| it.leader_id < 0 || it.isr_nodes.len() < it.replica_nodes.len()) {
                problems.push(format!("node {node} lists leader {} and ISR {:?}", it.leader_id, it.isr_nodes));
            }
        }
        problems
    }
}
