//! Lets the binary add routes to the HTTP port, as it does for the web console, and gives them a view of this node.

use super::http::{RESPONSE_MAX, observe};
use super::http_listener::BoundedListener;
use super::watchdog::Watchdog;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::security::audit::Audit;
use crate::security::tls;
use axum::Router;
use axum::serve::ListenerExt;
use broker::acl::AclIndex;
use broker::types::Text;
use broker::types::memory::Budget;
use broker::{AccessState, HealthIssue, bucket_bound_us};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::{fmt, io};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Builds further routes, given the bound address of each listener. Their requests have a `ConnectInfo<SocketAddr>`.
pub type Extension = Box<dyn FnOnce(&[SocketAddr], NodeView) -> Router + Send>;

/// The state of this node that the Kafka protocol does not expose.
#[derive(Clone)]
pub struct NodeView {
    pub(crate) shards: Vec<Mailbox>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) audit: Audit,
    /// `vltava.audit.events`
    pub(crate) audited: Vec<Text>,
}

impl fmt::Debug for NodeView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeView").finish_non_exhaustive()
    }
}

/// Totals since the node started.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// A histogram of produce requests: each bucket's upper bound in microseconds, if it has one, and its count.
    pub produce_latency: Vec<(Option<u64>, u64)>,
}

impl NodeView {
    /// The process's memory budget.
    #[must_use]
    pub fn budget(&self) -> &Arc<Budget> {
        self.watchdog.memory.budget()
    }

    #[must_use]
    pub fn mirror(&self) -> &crate::mirroring::Port {
        &self.watchdog.mirror
    }

    /// Adds a JSON object to the audit log, with the time.
    pub fn audit(&self, event: serde_json::Value) {
        self.audit.note_object(event);
    }

    /// As `audit`, if `vltava.audit.events` has one of the categories.
    pub fn audit_if_enabled(&self, categories: &[&str], event: serde_json::Value) {
        if self.audited.iter().any(|it| categories.contains(&it.as_str())) {
            self.audit(event);
        }
    }

    /// What `/health` lists.
    pub async fn health_issues(&self) -> Vec<HealthIssue> {
        let mut issues: Vec<HealthIssue> = match observe(&self.shards, false).await {
            Ok(shards) => shards.into_iter().flat_map(|shard| shard.ailments).collect(),
            Err(stuck) => vec![stuck],
        };
        issues.extend(self.watchdog.warnings());
        issues
    }

    /// The cluster's ACLs. `None` if this node has no current metadata, or its first shard does not respond.
    pub async fn acls(&self) -> Option<AclIndex> {
        self.request(|reply| Mail::Acls { reply }).await?
    }

    /// The metadata that authentication on a listener needs, under the same conditions as `acls`.
    pub async fn access(&self, listener: &str) -> Option<AccessState> {
        self.request(|reply| Mail::Access { listener: listener.to_owned(), reply }).await?
    }

    /// The time that this node acts on, in milliseconds since 1970. `None` if its first shard does not respond.
    pub async fn cluster_time_ms(&self) -> Option<i64> {
        self.request(|reply| Mail::Time { reply }).await
    }

    /// The response of the first shard, if it comes in time.
    async fn request<T>(&self, mail: impl FnOnce(oneshot::Sender<T>) -> Mail) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.shards.first()?.send(mail(reply)).ok()?;
        timeout(RESPONSE_MAX, response).await.ok()?.ok()
    }

    /// `None` if a shard does not respond.
    pub async fn traffic(&self) -> Option<Traffic> {
        let mut traffic = Traffic::default();
        for shard in observe(&self.shards, true).await.ok()? {
            traffic.bytes_in += shard.traffic.values().map(|topic| topic.bytes_in).sum::<u64>();
            traffic.bytes_out += shard.traffic.values().map(|topic| topic.bytes_out).sum::<u64>();
            for (_, produce) in shard.keys.iter().filter(|(key, _)| key.to_string() == "Produce") {
                traffic.produce_latency.resize(produce.total.buckets.len(), (None, 0));
                for (index, (sum, count)) in traffic.produce_latency.iter_mut().zip(produce.total.buckets).enumerate() {
                    *sum = (bucket_bound_us(index), sum.1 + count);
                }
            }
        }
        Some(traffic)
    }
}

/// Serves routes without a node, with the connection limits of a node's HTTP port. The listener must be non-blocking.
pub async fn serve_http(listener: TcpListener, router: Router) -> io::Result<()> {
    serve(listener, None, None, router).await
}

pub(super) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<tls::Server>>,
    budget: Option<Arc<Budget>>,
    router: Router,
) -> io::Result<()> {
    // Axum reports the peer address of a custom listener only through this adapter.
    let listener = BoundedListener::new(tokio::net::TcpListener::from_std(listener)?, tls, budget).tap_io(|_| ());
    axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>()).await
}
