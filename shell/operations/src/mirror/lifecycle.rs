//! Creates, changes, pauses and removes links.

use super::{CHECKPOINT_GROUP_PREFIX, LinkStatus, POLL_INTERVAL, Phase, Spec};
use super::{await_applied, change, describe, failure, is_read_only, send, statuses};
use crate::error::{OperationError, ignoring};
use crate::session::{AdminSession, all};
use crate::text::listed;
use ::mirror::requests::{Action, Change, Query};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::{Error, ErrorCode, Target};

/// How long brokers may take to show a change.
const METADATA_WAIT: Duration = Duration::from_secs(10);
const SOURCE_WAIT: Duration = Duration::from_secs(5);

/// The spec has the cluster id from its check.
pub async fn create(
    session: &dyn AdminSession,
    link: &str,
    spec: &Spec,
    validate_only: bool,
) -> Result<(), OperationError> {
    let change = Change { validate_only, ..change(link, Action::Create(spec.clone())) };
    store(session, change, spec).await.map_err(failure(session, &format!("creating link `{link}`")))
}

/// Fails if the link has changed since `status`.
pub async fn alter(
    session: &dyn AdminSession,
    status: &LinkStatus,
    spec: &Spec,
    validate_only: bool,
) -> Result<(), OperationError> {
    let link = &status.name;
    let change = Change { validate_only, epoch: Some(status.epoch), ..change(link, Action::Alter(spec.clone())) };
    store(session, change, spec).await.map_err(failure(session, &format!("altering link `{link}`")))
}

async fn store(session: &dyn AdminSession, change: Change, spec: &Spec) -> Result<(), Error> {
    let (link, validate_only) = (change.link.clone(), change.validate_only);
    let epoch = match send(session, change).await {
        sent if validate_only => return sent.map(drop),
        // The retry of a request whose response was lost finds its own change.
        Err(error)
            if matches!(error.code(), Some(ErrorCode::DUPLICATE_RESOURCE | ErrorCode::INVALID_UPDATE_VERSION)) =>
        {
            let settings = spec.to_string();
            let is_same = |status: &LinkStatus| status.settings == settings;
            let is_stored = await_brokers(session, &link, &|status| status.is_some_and(is_same)).await
                || statuses(session.client(), Some(&link)).await?.iter().any(is_same);
            return if is_stored { Ok(()) } else { Err(error) };
        }
        sent => sent?,
    };
    await_applied(session, &link, epoch).await;
    Ok(())
}

/// Waits briefly until every broker knows these topics of a link, and returns whether they do.
pub async fn await_topics(session: &dyn AdminSession, link: &str, topics: &[String]) -> bool {
    let has_all = |status: Option<&LinkStatus>| {
        let existing = status.into_iter().flat_map(|it| &it.topics).filter(|it| it.partitions > 0);
        let existing = BTreeSet::from_iter(existing.map(|it| &it.name));
        topics.iter().all(|topic| existing.contains(topic))
    };
    await_brokers(session, link, &has_all).await
}

/// Returns whether each broker's own view of a link has met the condition in time.
async fn await_brokers(session: &dyn AdminSession, link: &str, holds: &dyn Fn(Option<&LinkStatus>) -> bool) -> bool {
    let (client, deadline) = (session.client(), Instant::now() + METADATA_WAIT);
    let Ok(overview) = client.overview_of(Vec::new()).await else { return false };
    let waits = overview.brokers.iter().map(async |broker| {
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            let query = Query::Local { link: Some(link.to_owned()) }.expecting::<Vec<LinkStatus>>();
            if client.call_admin(Target::Node(broker.node), query, left).await.is_ok_and(|it| holds(it.first())) {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    });
    !all(waits).await.contains(&false)
}

/// Returns the status after the change, if a broker has reported it.
pub async fn set_paused(
    session: &dyn AdminSession,
    link: &str,
    is_paused: bool,
) -> Result<Option<LinkStatus>, OperationError> {
    describe(session, link).await?;
    let (action, doing) = if is_paused { (Action::Pause, "pausing") } else { (Action::Resume, "resuming") };
    let epoch =
        send(session, change(link, action)).await.map_err(failure(session, &format!("{doing} link `{link}`")))?;
    Ok(await_applied(session, link, epoch).await)
}

/// Returns the topics that it has deleted. Promoted topics always stay.
pub async fn remove(
    session: &dyn AdminSession,
    link: &str,
    deletes_topics: bool,
) -> Result<Vec<String>, OperationError> {
    refuse_deleting_originals(&describe(session, link).await?)?;
    refuse_during_failback(session, link).await?;
    let deleted = if deletes_topics { delete_mirrors(session, link).await? } else { Vec::new() };
    let removed = send(session, change(link, Action::Remove)).await.map(drop);
    ignoring(ErrorCode::RESOURCE_NOT_FOUND, removed).map_err(failure(session, &format!("removing link `{link}`")))?;
    // A broker that still has the link could store checkpoints again.
    await_brokers(session, link, &|status| status.is_none()).await;
    let group = format!("{CHECKPOINT_GROUP_PREFIX}{link}");
    if let Err(error) = ignoring(ErrorCode::GROUP_ID_NOT_FOUND, session.client().delete_group(group.as_str()).await) {
        session.warn(&format!("cannot delete the link's checkpoints ({error}): run `vltava group delete {group}`"));
    }
    Ok(deleted)
}

/// The topics of a reversed link are not always mere copies.
fn refuse_deleting_originals(status: &LinkStatus) -> Result<(), OperationError> {
    let keeps_history = Spec::parse(&status.settings).is_ok_and(|spec| spec.keeps_history());
    let originals = status.topics.iter().filter(|it| is_read_only(it) && (it.is_diverged || keeps_history));
    let Some(names) = listed(originals.map(|it| &it.name)) else { return Ok(()) };
    let keep = if keeps_history { "promote" } else { "set-aside" };
    Err(OperationError::failed(format!(
        "these topics may have records that only this cluster has: {names}. Run `vltava mirror {keep}` first, or pause the link \
         and delete them by name"
    )))
}

/// A source that does not respond may be gone for good, and can still export its records if it returns.
async fn refuse_during_failback(session: &dyn AdminSession, link: &str) -> Result<(), OperationError> {
    let query = Query::FailingBack { link: link.to_owned() }.expecting::<Vec<String>>();
    let topics = session.client().call_admin(Target::Any, query, SOURCE_WAIT).await.unwrap_or_default();
    let Some(topics) = listed(topics) else { return Ok(()) };
    Err(OperationError::failed(format!(
        "the source needs link `{link}` to find its diverged records in {topics}: run `vltava mirror set-aside` there first"
    )))
}

async fn delete_mirrors(session: &dyn AdminSession, link: &str) -> Result<Vec<String>, OperationError> {
    // A running link would create them again.
    let status = set_paused(session, link, true).await?;
    let status = status.ok_or_else(|| OperationError::failed("no broker has confirmed the pause: try again"))?;
    let mirrors = Vec::from_iter(status.topics.iter().filter(|it| is_read_only(it)));
    if let Some(topic) = mirrors.iter().find(|it| it.phase != Phase::Mirroring.name()) {
        return Err(OperationError::failed(format!(
            "topic `{}` is being promoted: wait for that, and try again. The link is paused, and nothing was deleted",
            topic.name
        )));
    }
    for topic in &mirrors {
        let deleted = session.client().delete_topic(topic.name.as_str()).await;
        let doing = format!("deleting topic `{}` of the paused link", topic.name);
        ignoring(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, deleted).map_err(session.context(doing))?;
    }
    Ok(mirrors.iter().map(|it| it.name.clone()).collect())
}
