//! The rules of `vltava doctor` and the console's overview. A front end gathers [`Evidence`], and no rule does I/O.
//!
//! No rule advises removing a voter, a broker or a partition: no silence, however long, shows that a node will not return.
//!
//! A replica that a reassignment is adding does not make its partition under-replicated.

mod addresses;
mod evidence;
mod internal_topics;
mod issues;
mod nodes;
#[cfg(test)]
mod tests;
mod workload;

pub use evidence::{Cluster, Evidence, Fault, Issue, Node, Probe, Workload};

/// A cause, with what follows from it. Its text may come from any client, so a front end must escape it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// Otherwise it is a note.
    pub is_problem: bool,
    pub about: String,
    /// Continues `about` to a headline, such as `is down`.
    pub state: String,
    pub what: String,
    pub effects: Vec<String>,
    pub setting: Option<&'static str>,
    pub fix: Option<String>,
}

impl Finding {
    fn new(is_problem: bool, about: impl Into<String>, what: impl Into<String>) -> Finding {
        Finding { is_problem, about: about.into(), what: what.into(), ..Finding::default() }
    }

    fn state(self, state: impl Into<String>) -> Finding {
        Finding { state: state.into(), ..self }
    }

    fn fix(self, fix: impl Into<String>) -> Finding {
        Finding { fix: Some(fix.into()), ..self }
    }

    fn absorb(&mut self, other: Finding) {
        self.effects.push(format!("{}: {}", other.about, other.what));
        self.effects.extend(other.effects.iter().map(|effect| format!("{}: {effect}", other.about)));
    }
}

const PROBLEM: bool = true;
const NOTE: bool = false;

/// Problems come first, and among them the quorum and the nodes.
pub fn diagnose(evidence: &Evidence) -> Vec<Finding> {
    let mut findings = Vec::from_iter(evidence.cluster.iter().flat_map(|cluster| nodes::findings(evidence, cluster)));
    findings.extend(addresses::findings(evidence));
    findings.extend(evidence.failure.iter().map(|why| Finding::new(PROBLEM, "the cluster", why)));
    findings.extend(evidence.unchecked.iter().map(|(about, why)| Finding::new(NOTE, about, why)));
    if let (Some(cluster), Some(workload)) = (&evidence.cluster, &evidence.workload) {
        findings.extend(internal_topics::findings(cluster, workload));
        findings.extend(workload::findings(cluster, workload));
    }
    findings.sort_by_key(|finding| !finding.is_problem);
    findings
}
