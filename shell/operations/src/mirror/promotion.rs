//! Starts promotions and failovers, which the brokers carry out, and waits for them.

use super::{FailoverPlan, LinkStatus, POLL_INTERVAL, Phase, Promotion, QUERY_TIMEOUT};
use super::{await_applied, change, describe, failure, query, select, send};
use crate::error::{Kind, OperationError};
use crate::session::{AdminSession, Progress, Unit};
use crate::text::{listed, printable};
use ::mirror::requests::{Action, Query};
use ::mirror::status::Redelivery;
use std::collections::BTreeSet;
use tokio::time::Instant;
use vltava_client::Target;

/// The reasons for which a planned promotion would be refused now. No topics means all.
pub async fn plan_promotion(
    session: &dyn AdminSession,
    status: &LinkStatus,
    topics: &[String],
) -> Result<Vec<String>, OperationError> {
    if select(status, topics)?.is_empty() {
        return Ok(vec!["the link has no topics yet".to_owned()]);
    }
    let plan = Query::PlanPromotion { link: status.name.clone(), topics: topics.to_vec() };
    query(session, Target::Any, plan).await.map_err(failure(session, "checking the promotion"))
}

/// What the source's share groups would receive again after a planned promotion.
pub async fn redeliveries(
    session: &dyn AdminSession,
    link: &str,
    topics: &[String],
) -> Result<Vec<Redelivery>, OperationError> {
    let request = Query::Redeliveries { link: link.to_owned(), topics: topics.to_vec() };
    query(session, Target::Any, request).await.map_err(failure(session, "checking the source's share groups"))
}

pub async fn plan_failover(
    session: &dyn AdminSession,
    status: &LinkStatus,
    topics: &[String],
) -> Result<FailoverPlan, OperationError> {
    select(status, topics)?;
    let plan = Query::PlanFailover { link: status.name.clone(), topics: topics.to_vec() };
    query(session, Target::Any, plan).await.map_err(failure(session, "planning the failover"))
}

/// Returns the topics once every broker accepts writes to them. A second call joins the promotion that is under way.
pub async fn promote(
    session: &dyn AdminSession,
    status: &LinkStatus,
    topics: &[String],
    promotion: Promotion,
) -> Result<Vec<String>, OperationError> {
    select(status, topics)?;
    let (link, named) = (&status.name, topics.iter().map(|it| it.as_str().into()).collect());
    let action = match promotion {
        Promotion::Planned => Action::Promote(named),
        Promotion::Failover => Action::Failover(named),
    };
    let epoch = send(session, change(link, action)).await.map_err(failure(session, &format!("promoting `{link}`")))?;
    let progress = session.progress(None, Unit::Items);
    let promoted = await_promoted(session, link, epoch, topics, &*progress).await;
    progress.finish();
    let status = promoted?;
    await_applied(session, link, status.epoch).await;
    let promoted = select(&status, topics)?;
    let inexact = promoted.iter().filter(|it| it.phase == Phase::Promoted(Promotion::Failover).name());
    if let Some(names) = listed(inexact.map(|it| &it.name)).filter(|_| promotion == Promotion::Planned) {
        session.warn(&format!("these topics were promoted by a failover, and may lack records: {names}"));
    }
    Ok(promoted.iter().filter(|it| it.partitions > 0).map(|it| it.name.clone()).collect())
}

async fn await_promoted(
    session: &dyn AdminSession,
    link: &str,
    epoch: i64,
    topics: &[String],
    progress: &dyn Progress,
) -> Result<LinkStatus, OperationError> {
    let (mut reported_at, mut warned) = (Instant::now(), BTreeSet::new());
    loop {
        // The status of a large link is costly, so slow responses are requested less often.
        let started = Instant::now();
        match describe(session, link).await {
            Ok(status) if status.epoch < epoch => {}
            Ok(status) => {
                if is_promoted(&status, topics, progress)? {
                    return Ok(status);
                }
                let problems = status.supervisor.into_iter().flat_map(|it| it.problems);
                problems.filter(|it| warned.insert(it.clone())).for_each(|it| progress.warn(&it));
                reported_at = Instant::now();
            }
            Err(error) if error.kind == Kind::Missing => return Err(error),
            Err(_) if reported_at.elapsed() < QUERY_TIMEOUT => {}
            Err(error) => {
                let hint = "the promotion continues: run the command again to wait for it";
                return Err(error.map_message(|why| format!("{why}; {hint}")));
            }
        }
        tokio::time::sleep((started.elapsed() * 4).clamp(POLL_INTERVAL, POLL_INTERVAL * 5)).await;
    }
}

fn is_promoted(status: &LinkStatus, topics: &[String], progress: &dyn Progress) -> Result<bool, OperationError> {
    let phases = Vec::from_iter(select(status, topics)?.iter().map(|it| Phase::named(&it.phase)));
    if phases.contains(&Some(Phase::Mirroring)) {
        let reason = printable(status.refusal.as_deref().unwrap_or("the link was changed meanwhile"));
        return Err(OperationError::failed(format!(
            "the promotion was refused, and the topics stay mirrors: {reason}"
        )));
    }
    let done = phases.iter().filter(|phase| matches!(phase, Some(Phase::Promoted(_)))).count();
    progress.set_position(done as u64);
    progress.set_message(format!("of {} topics promoted", phases.len()));
    Ok(done == phases.len())
}
