//! Finds out whether a list of groups or transactions is complete. Each broker lists only those that it coordinates, so
//! none reports an error for a coordinator partition without a leader.

use crate::error::{Kind, OperationError, is_denial};
use crate::session::AdminSession;
use crate::text::count;

/// Why the list may lack entries. `topic` is the coordinators' internal topic.
pub async fn gap(session: &dyn AdminSession, topic: &str) -> Result<Option<String>, OperationError> {
    let client = session.client();
    // A request that names the topic would be audited as a denial for most users.
    let metadata = session.request("listing topics", client.overview()).await?;
    if let Some(known) = metadata.topics.iter().find(|known| known.name == topic) {
        let is_live = |leader| metadata.brokers.iter().any(|broker| broker.node == leader);
        let offline = known.partitions.iter().filter(|partition| !partition.leader.is_some_and(is_live)).count();
        let why = format!("{topic} has {}; see `vltava doctor`", count(offline, "offline partition"));
        return Ok((offline > 0).then(|| format!("the list is incomplete, because {why}")));
    }
    let roster = session.request("describing the cluster", client.describe_cluster()).await?;
    let Some(fenced) = roster.brokers.iter().find(|it| it.is_fenced) else { return Ok(None) };
    let is_hidden = client.topic(topic).await.is_err_and(|error| error.code().is_some_and(is_denial));
    let why = format!("broker {} is down, and ruling that out needs Describe on {topic}", fenced.broker.node);
    Ok(is_hidden.then(|| format!("the list may be incomplete, because {why}")))
}

/// Warns if the list may lack entries. Fails instead if it is empty, which would read as "there are none".
pub async fn check<T>(session: &dyn AdminSession, topic: &str, listed: &[T]) -> Result<(), OperationError> {
    if listed.is_empty() {
        return require_all(session, topic).await;
    }
    gap(session, topic).await?.inspect(|gap| session.warn(gap));
    Ok(())
}

/// For a caller that draws conclusions from what is not listed.
pub async fn require_all(session: &dyn AdminSession, topic: &str) -> Result<(), OperationError> {
    gap(session, topic).await?.map_or(Ok(()), |message| Err(OperationError { kind: Kind::Unreachable, message }))
}
