//! Manages mirror links. Only brokers contact a link's source, so no tool needs its credentials.

mod check;
mod failback;
mod lifecycle;
mod promotion;
mod summary;
mod verify;

pub use ::mirror::check::{Finding, Report};
pub use ::mirror::status::{
    DivergedTopic, FailoverPlan, LinkStatus, PartitionLoss, PartitionState, PartitionStatus, SampleCheck,
};
pub use ::mirror::verify::{Outcome, Progress};
pub use ::mirror::{Patterns, Phase, Promotion, Source, Spec};
pub use check::{check, check_change, omits_schemas, probe_source};
pub use failback::{plan_set_aside, set_aside};
pub use lifecycle::{alter, await_topics, create, remove, set_paused};
pub use promotion::{plan_failover, plan_promotion, promote, redeliveries};
pub use summary::{Summary, is_read_only};
pub use verify::verify;

use crate::error::{OperationError, suggestion};
use crate::session::AdminSession;
use ::mirror::requests::{Action, Alter, Change, Query};
use ::mirror::status::TopicStatus;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::{Client, Error, Target};

/// For queries that contact the source.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// A broker waits 3 s for the others.
const STATUS_TIMEOUT: Duration = Duration::from_secs(7);
/// An unresponsive broker is fenced by then.
const APPLY_WAIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CHECKPOINT_GROUP_PREFIX: &str = "__vltava_mirror.";

/// Whether a link stores its checkpoints in this group, which has no consumers and therefore no lag.
pub fn is_checkpoint_group(id: &str) -> bool {
    id.starts_with(CHECKPOINT_GROUP_PREFIX)
}

/// The status of all links, or of the named one, from all brokers.
pub async fn statuses(client: &Client, link: Option<&str>) -> Result<Vec<LinkStatus>, Error> {
    let query = Query::Links { link: link.map(str::to_owned) };
    // A command that acts on a link waits out a broker that is being fenced.
    let timeout = if link.is_some() { STATUS_TIMEOUT + APPLY_WAIT } else { STATUS_TIMEOUT };
    client.call_admin(Target::Any, query.expecting(), timeout).await
}

/// The link of each topic that is not promoted yet.
pub async fn read_only_topics(client: &Client) -> BTreeMap<String, String> {
    let of_link =
        |link: LinkStatus| link.topics.into_iter().filter(is_read_only).map(move |it| (it.name, link.name.clone()));
    outlines(client).await.into_iter().flat_map(of_link).collect()
}

/// The links and their topics from one broker, which is cheap. Empty if the cluster does not show any.
async fn outlines(client: &Client) -> Vec<LinkStatus> {
    let query = Query::Local { link: None }.expecting();
    client.call_admin(Target::Any, query, crate::session::SHORT_TIMEOUT).await.unwrap_or_default()
}

pub async fn list(session: &dyn AdminSession) -> Result<Vec<LinkStatus>, OperationError> {
    statuses(session.client(), None).await.map_err(failure(session, "listing mirror links"))
}

pub async fn describe(session: &dyn AdminSession, link: &str) -> Result<LinkStatus, OperationError> {
    let found = statuses(session.client(), Some(link)).await;
    if let Some(status) = found.map_err(failure(session, &format!("describing link `{link}`")))?.pop() {
        return Ok(status);
    }
    let known = outlines(session.client()).await;
    let hint = suggestion(link, known.iter().map(|it| it.name.as_str()), "see `vltava mirror list`");
    Err(OperationError::missing(format!("mirror link `{link}` does not exist: {hint}")))
}

pub fn spec_of(status: &LinkStatus) -> Result<Spec, OperationError> {
    Spec::parse(&status.settings).map_err(|why| {
        OperationError::failed(format!("cannot read the link's settings ({why}): use the brokers' version of vltava"))
    })
}

/// The named topics of a link, or all.
fn select<'a>(status: &'a LinkStatus, named: &[String]) -> Result<Vec<&'a TopicStatus>, OperationError> {
    let link = &status.name;
    if let Some(name) = named.iter().find(|name| status.topics.iter().all(|it| it.name != **name)) {
        let message = format!("link `{link}` has no topic `{name}`: see `vltava mirror describe {link}`");
        return Err(OperationError::missing(message));
    }
    Ok(status.topics.iter().filter(|it| named.is_empty() || named.contains(&it.name)).collect())
}

async fn query<T: DeserializeOwned>(session: &dyn AdminSession, target: Target, query: Query) -> Result<T, Error> {
    session.client().call_admin(target, query.expecting(), QUERY_TIMEOUT).await
}

fn change(link: &str, action: Action) -> Change {
    Change { link: link.into(), epoch: None, action, validate_only: false }
}

/// Returns the link's new epoch. The client sends the change again if its response is lost.
async fn send(session: &dyn AdminSession, change: Change) -> Result<i64, Error> {
    Ok(session.client().call_admin(Target::Any, Alter(change), session.stall_limit()).await?.epoch)
}

/// Waits until every broker has applied a committed change, or warns. Returns the last status that includes the change.
async fn await_applied(session: &dyn AdminSession, link: &str, epoch: i64) -> Option<LinkStatus> {
    let (deadline, mut last) = (Instant::now() + APPLY_WAIT, None);
    while Instant::now() < deadline {
        let status = statuses(session.client(), Some(link)).await.ok().and_then(|mut all| all.pop());
        last = status.filter(|it| it.epoch >= epoch).or(last);
        if last.as_ref().is_some_and(|it| it.applied_epoch >= epoch && it.unreachable.is_empty()) {
            return last;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    session.warn("the change is stored, but not every broker has applied it yet: see `vltava doctor`");
    last
}

/// For `map_err`. A worker's error has no code of its own, so only its message is shown.
fn failure<'a>(session: &'a dyn AdminSession, doing: &'a str) -> impl Fn(Error) -> OperationError + 'a {
    move |error| match (worker_message(&error), &error) {
        (Some(message), _) => OperationError::failed(crate::text::printable(&format!("{doing}: {message}"))),
        (None, Error::Unsupported) => OperationError::failed(format!(
            "the cluster at {} does not support mirror links: it runs Apache Kafka or an older Vltava. Pass the Vltava \
             cluster that receives the copy as --bootstrap, and upgrade it if needed",
            session.bootstrap()
        )),
        (None, _) => OperationError::of(doing, session.bootstrap(), &error),
    }
}

fn worker_message(error: &Error) -> Option<&str> {
    let Error::Refused(refused) = error else { return None };
    refused.message.as_deref().filter(|_| refused.code == vltava_client::ErrorCode::INVALID_REQUEST)
}
