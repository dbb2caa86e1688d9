//! Decides whether one node can be stopped now without losing availability.

use super::{BrokerState, Inventory, MIN_ISR, Quorum, listed};
use std::collections::BTreeSet;
use vltava_client::{NodeId, Partition};

/// From the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    #[default]
    Safe,
    Unknown,
    Unsafe,
}

#[derive(Clone, Debug, Default)]
pub struct Assessment {
    pub verdict: Verdict,
    /// Why the verdict is not `Safe`.
    pub reasons: Vec<String>,
    pub warnings: Vec<String>,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Safe => "safe",
            Verdict::Unknown => "unknown",
            Verdict::Unsafe => "unsafe",
        }
    }
}

/// Assesses a node of the inventory.
pub fn assess(inventory: &Inventory, id: NodeId) -> Assessment {
    let mut assessment = Assessment::default();
    if let Err(why) = &inventory.nodes[&id].report {
        assessment.add(Verdict::Unknown, why.clone());
        return assessment;
    }
    assessment.check_quorum(inventory, id);
    assessment.check_brokers(inventory, id);
    assessment.check_partitions(inventory, id);
    assessment
}

/// The voters that have caught up with the leader since `earlier` was described. A lag alone would not do, because the
/// leader keeps reporting the last position of a voter that has stopped.
pub fn caught_up_since(earlier: &vltava_client::Quorum, later: &vltava_client::Quorum) -> BTreeSet<NodeId> {
    let leader = earlier.voters.iter().find(|voter| Some(voter.node) == earlier.leader);
    // Timestamps of different leaders cannot be compared.
    let since = leader.and_then(|leader| leader.last_fetch).filter(|_| earlier.epoch == later.epoch);
    let is_current = |voter: &&vltava_client::QuorumReplica| {
        Some(voter.node) == later.leader || since.is_some() && voter.last_caught_up >= since
    };
    later.voters.iter().filter(is_current).map(|voter| voter.node).collect()
}

impl Assessment {
    fn add(&mut self, verdict: Verdict, reason: String) {
        self.verdict = self.verdict.max(verdict);
        self.reasons.push(reason);
    }

    /// Adds a reason if there are any items to list after it.
    fn add_list(&mut self, verdict: Verdict, reason: &str, items: Option<String>) {
        if let Some(items) = items {
            self.add(verdict, format!("{reason}: {items}"));
        }
    }

    fn check_quorum(&mut self, inventory: &Inventory, id: NodeId) {
        let (voters, caught_up) = match &inventory.quorum {
            Quorum::Kraft { leader: Some(_), voters, caught_up } => (voters, caught_up),
            Quorum::Kraft { leader: None, .. } => {
                return self.add(Verdict::Unsafe, "the cluster has no active controller".to_owned());
            }
            Quorum::ZooKeeper => {
                return self
                    .add(Verdict::Unsafe, "the metadata is in ZooKeeper, and a live migration needs KRaft".to_owned());
            }
            Quorum::Unknown(why) => return self.add(Verdict::Unknown, format!("cannot describe the quorum: {why}")),
        };
        let majority = voters.len() / 2 + 1;
        let (current, lagging): (Vec<NodeId>, Vec<NodeId>) =
            voters.iter().filter(|voter| **voter != id).partition(|voter| caught_up.contains(voter));
        let responds = |voter: &NodeId| inventory.nodes.get(voter).is_some_and(|node| node.report.is_ok());
        let silent: Vec<NodeId> = current.iter().copied().filter(|voter| !responds(voter)).collect();
        let lagging = listed(lagging).map(|ids| format!("voters that have not caught up with the metadata log: {ids}"));
        if current.len() < majority {
            let cause = lagging.unwrap_or_else(|| "it has fewer than three voters".to_owned());
            return self.add(Verdict::Unsafe, format!("the quorum would have no majority; {cause}"));
        }
        self.warnings.extend(lagging);
        if voters.contains(&id) && current.len() - silent.len() < majority {
            self.add_list(
                Verdict::Unknown,
                "the majority depends on voters that could not be inspected",
                listed(silent),
            );
        }
    }

    /// A broker that has just failed is still in the ISRs, so each must respond.
    fn check_brokers(&mut self, inventory: &Inventory, id: NodeId) {
        let in_state = |state| inventory.nodes.iter().filter(move |(_, node)| node.broker == Some(state));
        let fenced = in_state(BrokerState::Fenced).map(|(other, _)| *other).filter(|other| *other != id);
        self.add_list(Verdict::Unsafe, "brokers that are fenced", listed(fenced));
        let silent = in_state(BrokerState::Unfenced).filter(|(_, node)| node.report.is_err());
        self.add_list(Verdict::Unknown, "brokers that could not be inspected", listed(silent.map(|(other, _)| other)));
        let unreadable = in_state(BrokerState::Unfenced)
            .filter_map(|(other, node)| Some((other, node.report.as_ref().ok()?.settings.as_ref().err()?)))
            .next();
        if let Some((other, why)) = unreadable {
            self.add(Verdict::Unknown, format!("cannot read {MIN_ISR} of broker {other}: {why}"));
        }
    }

    fn check_partitions(&mut self, inventory: &Inventory, id: NodeId) {
        let those = |test: &dyn Fn(&Partition, usize) -> bool| {
            listed(
                inventory
                    .partitions()
                    .filter(|(_, partition, min_isr)| test(partition, *min_isr))
                    .map(|(name, ..)| name),
            )
        };
        let offline = those(&|partition, _| partition.leader.is_none());
        self.add_list(Verdict::Unsafe, "offline partitions", offline);
        // A node that is itself out of sync can be stopped, for example to roll it back.
        let is_missing = |partition: &Partition, replica: &NodeId| *replica != id && !partition.isr.contains(replica);
        let under_replicated =
            those(&|partition, _| partition.replicas.iter().any(|replica| is_missing(partition, replica)));
        self.add_list(Verdict::Unsafe, "under-replicated partitions", under_replicated);
        let at_minimum = those(&|partition, min_isr| {
            partition.replicas.len() > 1 && partition.isr.contains(&id) && partition.isr.len() <= min_isr
        });
        self.add_list(Verdict::Unsafe, &format!("partitions that would be below {MIN_ISR}"), at_minimum);
        let single = those(&|partition, _| partition.replicas == [id]);
        self.warnings.extend(single.map(|names| format!("partitions with one replica will be offline: {names}")));
        match &inventory.reassigning {
            Ok(names) => self.add_list(Verdict::Unsafe, "partitions that are being reassigned", listed(names)),
            Err(why) => self.add(Verdict::Unknown, format!("cannot list the reassignments: {why}")),
        }
        for why in inventory.hidden_topics.clone().into_iter().chain(inventory.unreadable_topics()) {
            self.add(Verdict::Unknown, why);
        }
    }
}
