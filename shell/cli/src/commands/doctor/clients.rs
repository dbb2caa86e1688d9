//! Reports the clients that misbehave, and their traffic between racks.

use super::advice::Finding;
use operations::usage::{ClusterUsage, LONG_WINDOW, offenders};
use terminal::session::{Session, all};
use vltava_client::NodeId;

/// The health issues of a broker that more traffic makes worse.
const OVERLOAD: [&str; 3] = ["congested_disk", "slow_replication", "memory_pressure"];

/// Empty if the brokers do not report their usage, or not to this principal.
pub async fn examine(session: &Session, brokers: &[NodeId]) -> Vec<Finding> {
    let Ok(usage) = ClusterUsage::of_brokers(session, brokers, LONG_WINDOW).await else { return Vec::new() };
    let (mut found, dominant) = (offenders::faulty(&usage), offenders::dominant(&usage));
    if !dominant.is_empty() && is_overloaded(session, brokers).await {
        found.extend(dominant);
    }
    found.extend(usage.racks.advice());
    let finding = |offenders::Finding { about, what, fix, is_problem }| {
        if is_problem { Finding::problem(about, what).fix(fix) } else { Finding::note(about, what).fix(fix) }
    };
    found.into_iter().map(finding).collect()
}

async fn is_overloaded(session: &Session, brokers: &[NodeId]) -> bool {
    let issues = all(brokers.iter().map(|node| session.with_short_timeout(session.client.health_issues(*node)))).await;
    issues.iter().flatten().flatten().any(|issue| OVERLOAD.contains(&issue.kind.as_str()))
}
