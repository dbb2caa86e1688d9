//! Has the brokers check a link's source.

use super::{Finding, Patterns, Report, Spec, failure, query, worker_message};
use crate::error::OperationError;
use crate::session::{AdminSession, all};
use ::mirror::requests::{MayAlter, Query};
use std::time::Duration;
use vltava_client::Target;

/// A failover must not wait long for a dead source.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// One broker checks everything, and then each checks that it reaches the same cluster. The report has no cluster id if the
/// source is unavailable.
pub async fn check(session: &dyn AdminSession, link: &str, spec: &Spec) -> Result<Report, OperationError> {
    let whole = Query::Check { link: link.to_owned(), settings: spec.to_string() };
    let mut report = Report::default();
    match query(session, Target::Any, whole).await {
        Ok(checked) => report = checked,
        Err(error) => match worker_message(&error) {
            Some(message) => report.problem("source", None, message),
            None => return Err(failure(session, "checking the source")(error)),
        },
    }
    if !report.problems.iter().any(is_about_source) {
        check_brokers(session, link, spec, &mut report).await?;
    }
    Ok(report)
}

async fn check_brokers(
    session: &dyn AdminSession,
    link: &str,
    spec: &Spec,
    report: &mut Report,
) -> Result<(), OperationError> {
    let brokers = session.request("listing brokers", session.client().overview_of(Vec::new())).await?.brokers;
    let probe = probe(link, &Spec { cluster_id: report.cluster_id.clone(), ..spec.clone() });
    let probes = brokers.iter().map(|it| query::<Report>(session, Target::Node(it.node), probe.clone()));
    for (broker, probed) in brokers.iter().zip(all(probes).await) {
        let messages = match probed {
            Ok(probed) => probed.problems.into_iter().map(|it| it.message).collect(),
            Err(error) => vec![worker_message(&error).map_or_else(|| error.to_string(), str::to_owned)],
        };
        messages.iter().for_each(|it| report.problem("source", None, format!("on broker {} here: {it}", broker.node)));
    }
    Ok(())
}

/// As `check`, but a problem that the link already has, such as a source that is down, is only a warning. Returns `None` if the
/// change needs no check.
pub async fn check_change(
    session: &dyn AdminSession,
    link: &str,
    old: &Spec,
    new: &Spec,
) -> Result<Option<Report>, OperationError> {
    let Spec { bytes_per_second_max, connections, quiet_ms, .. } = new.clone();
    if *new == (Spec { bytes_per_second_max, connections, quiet_ms, ..old.clone() }) {
        return Ok(None);
    }
    let mut report = check(session, link, new).await?;
    let known = match old.source == new.source {
        true if report.problems.iter().all(is_about_source) => report.problems.clone(),
        false if !report.cluster_id.is_empty() && report.cluster_id != old.cluster_id => Vec::new(),
        _ if report.problems.is_empty() => Vec::new(),
        _ => check(session, link, old).await?.problems,
    };
    let is_known = |found: &mut Finding| {
        let same = || known.iter().filter(|it| it.check == found.check);
        same().next().is_some() && found.topics.iter().all(|topic| same().any(|it| it.topics.contains(topic)))
    };
    report.warnings.extend(report.problems.extract_if(.., is_known));
    Ok(Some(report))
}

/// Whether the source responds in time. `None` unless the caller is known to be authorized to probe it.
pub async fn probe_source(session: &dyn AdminSession, link: &str, spec: &Spec) -> Option<bool> {
    let client = session.client();
    match client.call_admin(Target::Any, probe(link, spec).expecting::<Report>(), PROBE_TIMEOUT).await {
        Ok(report) => Some(report.cluster_id == spec.cluster_id),
        Err(error) if worker_message(&error).is_some() => {
            let is_allowed = client.call_admin(Target::Any, MayAlter, PROBE_TIMEOUT).await == Ok(true);
            is_allowed.then_some(false)
        }
        Err(_) => Some(false),
    }
}

/// Whether the source's file names a registry that the link does not copy. It may have been added after the link's creation.
pub async fn omits_schemas(session: &dyn AdminSession, link: &str, spec: &Spec) -> bool {
    if spec.copies_schemas || matches!(spec.source, super::Source::Address(_)) {
        return false;
    }
    let settings = Spec { topics: Patterns::default(), copies_schemas: true, ..spec.clone() }.to_string();
    let probed = query::<Report>(session, Target::Any, Query::Check { link: link.to_owned(), settings }).await;
    probed.is_ok_and(|report| report.schemas.is_some())
}

/// Without a topic pattern, a broker checks only its connections.
fn probe(link: &str, spec: &Spec) -> Query {
    let spec = Spec { topics: Patterns::default(), copies_schemas: false, ..spec.clone() };
    Query::Check { link: link.to_owned(), settings: spec.to_string() }
}

fn is_about_source(finding: &Finding) -> bool {
    finding.check == "source"
}
