//! Connects a node to its mirror worker, which the binary runs: metadata and queries go to the worker, and metrics come back.

use broker::HealthIssue;
pub use broker::Image;
use bytes::Bytes;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};

const QUERY_MAX: Duration = Duration::from_secs(60);
/// A worker whose report is older than this is stuck.
const REPORT_AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct Port {
    image: watch::Sender<Arc<Image>>,
    /// The shard limits the number of queries.
    queries: OnceLock<mpsc::UnboundedSender<Query>>,
    report: Mutex<Option<(Instant, Report)>>,
}

/// What a worker receives.
pub struct Inbox {
    /// Empty until the node has caught up with the controller. Only an image with a link counts as a change.
    pub image: watch::Receiver<Arc<Image>>,
    pub queries: mpsc::UnboundedReceiver<Query>,
}

#[derive(Debug)]
pub struct Query {
    pub json: Bytes,
    pub may_alter: bool,
    /// Closes when the query times out. Dropping it fails the query.
    pub reply: oneshot::Sender<Result<Bytes, String>>,
}

#[derive(Debug, Default)]
pub struct Report {
    pub links: Vec<LinkMetrics>,
    /// The kind and the text of each health warning.
    pub warnings: Vec<(&'static str, String)>,
}

/// Covers the partitions that this broker leads.
#[derive(Clone, Debug, Default)]
pub struct LinkMetrics {
    pub name: String,
    pub is_paused: bool,
    pub lag_ms: Option<u64>,
    pub lag_offsets: u64,
    pub remaining_ms: Option<u64>,
    pub safe_point_age_ms: Option<u64>,
    pub copied_bytes: u64,
    /// By state.
    pub partitions: Vec<(&'static str, usize)>,
}

impl Port {
    /// `None` if the node has a worker already.
    pub fn attach(&self) -> Option<Inbox> {
        let (sender, queries) = mpsc::unbounded_channel();
        self.queries.set(sender).ok()?;
        Some(Inbox { image: self.image.subscribe(), queries })
    }

    /// Replaces the last report. One with links must be renewed every few seconds.
    pub fn report(&self, report: Report) {
        *self.report.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), report));
    }

    pub(crate) fn publish(&self, image: &Arc<Image>) {
        self.image.send_if_modified(|published| {
            published.clone_from(image);
            image.links().next().is_some()
        });
    }

    pub(crate) async fn query(&self, json: Bytes, may_alter: bool) -> Result<Bytes, String> {
        let (reply, response) = oneshot::channel();
        let sent = self.queries.get().and_then(|queries| queries.send(Query { json, may_alter, reply }).ok());
        sent.ok_or("this node does not run mirror links")?;
        match tokio::time::timeout(QUERY_MAX, response).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err("the mirror worker failed: see the broker's log".to_owned()),
            Err(_) => Err(format!("the mirror worker did not finish the query in {} s", QUERY_MAX.as_secs())),
        }
    }

    pub(crate) fn metrics(&self) -> Vec<LinkMetrics> {
        let report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.as_ref().map(|(_, report)| report.links.clone()).unwrap_or_default()
    }

    pub(crate) fn warnings(&self, now: Instant) -> Vec<HealthIssue> {
        let Some((at, report)) = &*self.report.lock().unwrap_or_else(PoisonError::into_inner) else {
            return Vec::new();
        };
        let age = now.saturating_duration_since(*at);
        let stuck = (age > REPORT_AGE_MAX && !report.links.is_empty()).then(|| {
            let text = format!("the mirror worker has not responded for {} s. Restart this broker", age.as_secs());
            ("mirror_worker", text)
        });
        report.warnings.iter().cloned().chain(stuck).map(|(kind, text)| HealthIssue::note(kind, text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_query_fails_without_a_worker_or_when_the_worker_drops_it() {
        let port = Port::default();
        assert!(port.query(Bytes::new(), false).await.is_err_and(|why| why.contains("does not run mirror links")));
        let mut inbox = port.attach().expect("it is the first worker");
        tokio::spawn(async move { drop(inbox.queries.recv().await) });
        assert!(port.query(Bytes::new(), false).await.is_err_and(|why| why.contains("the mirror worker failed")));
    }

    #[test]
    fn an_old_report_is_a_warning_only_if_it_has_links() {
        let (port, later) = (Port::default(), Instant::now() + 10 * REPORT_AGE_MAX);
        port.report(Report::default());
        assert!(port.warnings(later).is_empty());
        port.report(Report { links: vec![LinkMetrics::default()], warnings: Vec::new() });
        assert!(port.warnings(Instant::now()).is_empty());
        assert!(matches!(port.warnings(later)[..], [HealthIssue { kind: "mirror_worker", hinders: false, .. }]));
    }
}
