//! Rules for the health issues that brokers report. The broker's message has the details and the remedy.

use super::nodes::Causes;
use super::{Cluster, Evidence, Finding, Issue};
use crate::text::some;
use metadata::health::{self, Trait};
use std::collections::{BTreeMap, BTreeSet};

/// Adds to the causes what belongs to them, and returns the rest, once for all brokers that report it.
pub(super) fn findings(
    evidence: &Evidence,
    cluster: &Cluster,
    causes: &mut Causes,
    lacks_quorum: bool,
) -> Vec<Finding> {
    let mut reporters = BTreeMap::<&Issue, Vec<String>>::new();
    for (id, node) in &cluster.nodes {
        let led = cluster.quorum().filter(|quorum| quorum.leader == Some(*id));
        let misses_voter = led.is_some_and(|it| it.voters.iter().any(|voter| crate::health::is_silent(it, voter)));
        for issue in BTreeSet::from_iter(node.issues.iter().flatten()) {
            let is_covered = match (issue.kind.as_str(), &evidence.workload) {
                ("quorum_degraded", _) if misses_voter => true,
                ("failed_directory", _) => node.dirs.iter().any(|dir| !dir.error.is_ok()),
                ("open_transactions", Some(workload)) => !workload.old_transactions.is_empty(),
                (_, Some(_)) if issue.has(Trait::SummarizedByWorkload) => true,
                _ => issue.has(Trait::Summarized) || lacks_quorum && issue.has(Trait::Membership),
            };
            let is_awaited = |other| {
                issue.is("slow_replication election_waiting")
                    && issue.text.replace(',', " ").contains(&format!("broker {other} "))
                    || issue.is("advertised_address") && issue.text.starts_with(&format!("broker {other} "))
            };
            let awaited = causes.keys().copied().find(|other| is_awaited(*other));
            match awaited.or(issue.has(Trait::Membership).then_some(*id)).and_then(|owner| causes.get_mut(&owner)) {
                _ if is_covered => {}
                Some(cause) => cause.effects.push(format!("broker {id} reports: {}", issue.text)),
                None if issue.has(Trait::Membership) && issue.is_failure => {
                    causes.insert(*id, issue.finding(format!("broker {id}")));
                }
                None => reporters.entry(issue).or_default().push(format!("broker {id}")),
            }
        }
    }
    reporters.into_iter().map(|(issue, brokers)| issue.finding(some(brokers.into_iter()))).collect()
}

impl Issue {
    /// Whether its kind is one of these words.
    pub fn is(&self, kinds: &str) -> bool {
        kinds.split(' ').any(|kind| kind == self.kind)
    }

    /// Whether DescribeHealth may lack it, so that it has to be read from `/health`.
    #[must_use]
    pub fn is_http_only(&self) -> bool {
        self.has(Trait::HttpOnly)
    }

    pub(super) fn has(&self, wanted: Trait) -> bool {
        health::has(&self.kind, wanted)
    }

    fn finding(&self, about: String) -> Finding {
        let finding = Finding::new(self.is_failure || self.has(Trait::Severe), about, &self.text);
        finding.state(format!("({})", self.kind.replace('_', " "))).fix(match self.kind.starts_with("remote_") {
            true => "see the warnings in docs/tiered-storage.md".to_owned(),
            false => format!("see `{}` in docs/health-checks.md", self.kind),
        })
    }
}
