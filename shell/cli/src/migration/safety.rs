//! Turns the reasons of the stop check into a node's verdict, and adds what a migration needs: KRaft, and all brokers running.

use super::{BrokerState, Inventory, MIN_ISR, Quorum, listed};
use operations::stop_check::Reason;
use vltava_client::NodeId;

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

/// Assesses a node of the inventory. `checked` is the result of the stop check for all nodes.
pub fn assess(inventory: &Inventory, checked: &Result<Vec<Reason>, String>, id: NodeId) -> Assessment {
    let mut assessment = Assessment::default();
    match &inventory.nodes[&id].report {
        Ok(report) => assessment.warnings.extend(report.refused_clients.iter().cloned()),
        Err(why) => {
            assessment.add(Verdict::Unknown, why.clone());
            return assessment;
        }
    }
    assessment.check_quorum(inventory, id);
    assessment.check_brokers(inventory, id);
    match checked {
        Ok(reasons) => reasons.iter().filter(|it| it.node == id).for_each(|it| assessment.add_reason(inventory, it)),
        Err(why) => assessment.add(Verdict::Unknown, why.clone()),
    }
    for why in inventory.hidden_topics.clone().into_iter().chain(inventory.unreadable_topics()) {
        assessment.add(Verdict::Unknown, why);
    }
    assessment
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

    fn add_reason(&mut self, inventory: &Inventory, reason: &Reason) {
        match reason.kind.as_str() {
            // A node that cannot catch up must be able to roll back.
            "catching_up" => self.warnings.push(reason.message.clone()),
            "too_few_replicas" => self.add_downtime(inventory, reason),
            "unreachable" => self.add(Verdict::Unknown, reason.message.clone()),
            _ => self.add(Verdict::Unsafe, reason.message.clone()),
        }
    }

    /// As in `migrate check`, the downtime of partitions with one replica is only a warning.
    fn add_downtime(&mut self, inventory: &Inventory, reason: &Reason) {
        let own = || inventory.partitions().filter(|(_, partition, _)| partition.replicas.contains(&reason.node));
        let single = own().filter(|(_, partition, _)| partition.replicas.len() == 1);
        let single = listed(single.map(|(topic, partition, _)| format!("{topic}-{}", partition.index)));
        if single.is_none() || own().any(|(_, partition, min_isr)| (2..=min_isr).contains(&partition.replicas.len())) {
            self.add(Verdict::Unsafe, reason.message.clone());
        }
        self.warnings.extend(single.map(|names| format!("partitions with one replica will be offline: {names}")));
    }

    fn check_quorum(&mut self, inventory: &Inventory, id: NodeId) {
        match &inventory.quorum {
            Quorum::Kraft { voters, .. } if voters.contains(&id) => {
                let is_silent = |voter: &&NodeId| inventory.nodes.get(voter).is_none_or(|node| node.report.is_err());
                let silent: Vec<&NodeId> = voters.iter().filter(is_silent).collect();
                if 2 * (voters.len() - 1 - silent.len()) <= voters.len() {
                    let reason = "the majority depends on voters that could not be inspected";
                    self.add_list(Verdict::Unknown, reason, listed(silent));
                }
            }
            Quorum::Kraft { .. } => {}
            Quorum::ZooKeeper => {
                self.add(Verdict::Unsafe, "the metadata is in ZooKeeper, and a live migration needs KRaft".to_owned());
            }
            Quorum::Unknown(why) => self.add(Verdict::Unknown, format!("cannot describe the quorum: {why}")),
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
}
