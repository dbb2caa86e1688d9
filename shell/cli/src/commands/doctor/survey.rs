//! Finds the nodes, asks each for its own state, and reads the cluster's from the one with the newest metadata.

use super::probe::Prober;
use super::{health, workload};
use operations::conditions::Conditions;
use operations::diagnosis::{Cluster, Evidence, Fault, Node};
use operations::health::{Health, confirm_voters, leader_time, moves};
use std::collections::BTreeMap;
use terminal::error::CliError;
use terminal::session::{Session, all};
use vltava_client::{ClusterDescription, Quorum, Timestamp};

/// Keeps what it has gathered if it fails.
pub async fn gather(prober: &Prober<'_>, bootstrap: &[(String, u16)], found: &mut Evidence) -> Result<(), CliError> {
    found.bootstrap = all(bootstrap.iter().map(|(host, port)| prober.probe(host, *port, None))).await;
    let waiting = found.bootstrap.iter().find(|probe| probe.fault() == Some(Fault::NoMetadata));
    if let Some(waiting) = waiting.filter(|_| found.bootstrap.iter().all(|probe| probe.failure.is_some())) {
        let voters = prober.voters_of(waiting).await.unwrap_or_default();
        let others = voters.iter().filter(|voter| !bootstrap.contains(voter));
        found.voters = all(others.map(|(host, port)| prober.probe(host, *port, None))).await;
        // A controller listener need not serve clients.
        found.voters.retain(|probe| !matches!(probe.fault(), Some(Fault::Protocol | Fault::Security | Fault::Denied)));
    }
    // The second round asks a broker that the first has found, and sees how the cluster has reacted meanwhile.
    probe_brokers(prober, found).await?;
    let Some((session, roster)) = probe_brokers(prober, found).await? else { return Ok(()) };
    let requests = roster.brokers.iter().map(async |it| {
        let mut node = Node { is_fenced: it.is_fenced, ..Node::default() };
        let probe = found.brokers.get(&it.broker.node).filter(|it| it.cluster_id.as_ref() == Some(&roster.cluster_id));
        let Some(own) = probe.and_then(|probe| prober.direct(probe)) else { return ((it.broker.node, node), None) };
        let unchecked = health::read(&own, &it.broker, &mut node, prober.time_limit).await.err();
        ((it.broker.node, node), unchecked.map(|why| (format!("broker {}", it.broker.node), why)))
    });
    let (nodes, unchecked): (BTreeMap<_, _>, Vec<_>) = all(requests).await.into_iter().unzip();
    found.unchecked.extend(unchecked.into_iter().flatten());
    let reached = Vec::from_iter(nodes.iter().filter(|(_, it)| it.responds && !it.is_fenced).map(|(id, _)| *id));
    // A request for a controller that does not exist would hold up the connection until it times out.
    let (has_controller, before) = (Node::any_has_controller(&nodes) != Some(false), session.client.wall());
    let quorum = if has_controller { Some(session.client.quorum().await) } else { None };
    let skew_ms = quorum.iter().flatten().find_map(|quorum| clock_skew_ms(quorum, before, session.client.wall()));
    let quorum = match quorum {
        Some(Ok(first)) => Some(confirm_voters(&session, first).await),
        other => other,
    };
    let has_controller = !matches!(quorum, None | Some(Err(vltava_client::Error::TimedOut { .. })));
    // Listed before and after the metadata, because a move may start or end in between.
    let mut moving = if has_controller { moves(&session).await } else { BTreeMap::new() };
    let metadata = session.request("describing the cluster", session.client.overview()).await?;
    moving.extend(if has_controller { moves(&session).await } else { BTreeMap::new() });
    let health = Health::best_effort(&session, &metadata).await.0.during(moving, &metadata);
    let conditions = Conditions::read(&session, &reached.iter().copied().collect()).await;
    let cluster = found.cluster.insert(Cluster { metadata, nodes, conditions, quorum, health });
    if has_controller && !reached.is_empty() {
        let workload = workload::gather(&session, cluster, &roster, &reached, &mut found.unchecked).await;
        found.workload.insert(workload).clock_skew_ms = skew_ms.unwrap_or(0);
    }
    Ok(())
}

/// Probes the brokers, also the fenced ones, that the best node so far knows. `None` if no node has responded.
async fn probe_brokers(
    via: &Prober<'_>,
    found: &mut Evidence,
) -> Result<Option<(Session, ClusterDescription)>, CliError> {
    let known = Vec::from_iter(found.bootstrap.iter().chain(&found.voters).chain(found.brokers.values()));
    let Some(session) = via.connect_to_best(&known).await? else { return Ok(None) };
    let roster = session.request("describing the cluster", session.client.describe_cluster()).await?;
    let probes = roster.brokers.iter().map(|it| &it.broker).filter(|it| !it.host.is_empty()).map(async |it| {
        // An address that has failed is not waited for again.
        let failed = found.bootstrap.iter().chain(&found.voters).filter(|probe| probe.failure.is_some());
        match failed.chain(found.brokers.get(&it.node)).find(|probe| probe.host == it.host && probe.port == it.port) {
            Some(probe) => (it.node, probe.clone()),
            None => (it.node, via.probe(&it.host, it.port, Some(it.node)).await),
        }
    });
    found.brokers = all(probes).await.into_iter().collect();
    Ok(Some((session, roster)))
}

/// The leader's own last fetch time is the time of its response.
fn clock_skew_ms(quorum: &Quorum, before: Timestamp, after: Timestamp) -> Option<i64> {
    let now = leader_time(quorum)?;
    Some(if now < before { now.0 - before.0 } else { (now.0 - after.0).max(0) })
}
