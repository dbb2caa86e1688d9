//! The HTTP endpoint: `/metrics` for Prometheus, `/health` for readiness, `/health/live` for liveness, and `/health/can-stop`.
//!
//! Runs on the background thread and requests a snapshot from each shard.

use crate::config::Config;
use crate::network::connection_limits::ConnectionLimiter;
use crate::network::listener;
use crate::observability::extension::{self, Extension, NodeView};
use crate::observability::http_memory::{self, HttpMemory};
use crate::observability::metrics::History;
use crate::observability::metrics_page::{self, Batched, Snapshot};
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::security::tls;
use crate::zookeeper::metadata_store::SharedMetrics;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use base64ct::{Base64, Encoding};
use broker::sasl::Digest;
use broker::types::NodeId;
use broker::{HealthIssue, MetricsSnapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::time::timeout;
use vltava_client::stores::Secret;

/// A shard that takes longer to respond makes the broker unhealthy.
pub(super) const RESPONSE_MAX: Duration = Duration::from_secs(2);
/// A check of whether the node may stop asks the controller twice.
const STOP_CHECK_MAX: Duration = Duration::from_secs(15);
/// The kinds of health issue that every shard reports for its own partitions.
const PARTITION_LISTS: [&str; 4] = ["catching_up", "offline_replicas", "under_min_isr", "under_replicated"];

/// Names the node on `/health`. Where ports are forwarded, a client may reach another node than it expects.
pub const NODE_ID_HEADER: &str = "vltava-node-id";

/// The sources of metrics and health checks.
pub struct Sources {
    pub node: NodeId,
    pub view: NodeView,
    pub connections: Arc<ConnectionLimiter>,
    pub zookeeper: SharedMetrics,
    pub started: Instant,
    pub history: Mutex<History>,
    pub snapshots: Batched<Snapshot>,
}

impl Sources {
    pub fn new(node: NodeId, view: NodeView, connections: Arc<ConnectionLimiter>) -> Arc<Sources> {
        let (zookeeper, history, snapshots) = Default::default();
        Arc::new(Sources { node, view, connections, zookeeper, started: Instant::now(), history, snapshots })
    }
}

/// The bound HTTP socket and its security settings.
pub struct Endpoint {
    pub listener: TcpListener,
    ipv6_loopback: Option<TcpListener>,
    tls: Option<Arc<tls::Server>>,
    password: Option<Secret>,
    /// Further routes, and the addresses of the listeners to build them with.
    pub extension: Option<(Extension, Vec<SocketAddr>)>,
}

/// Binds the HTTP port. A failure is only a warning unless `vltava.http.listen` is set.
pub fn bind(config: &Config) -> Result<Option<Endpoint>, String> {
    let Some(http) = &config.http else { return Ok(None) };
    match listener::bind(&http.address.host, http.address.port, config.sockets) {
        Ok(listener) => {
            let loopback = listener.local_addr().ok().filter(|_| config.has_loopback_default && !http.is_set);
            let ipv6_loopback = loopback.and_then(|at| listener::bind_ipv6_loopback(at.port(), config.sockets));
            let (tls, password) = (http.tls.clone(), http.password.clone());
            Ok(Some(Endpoint { listener, ipv6_loopback, tls, password, extension: None }))
        }
        Err(error) if http.is_set => Err(format!("vltava.http.listen: cannot listen on {}: {error}", http.address)),
        Err(error) => {
            tracing::warn!(
                "/metrics and /health are disabled: cannot listen on {}: {error}; set vltava.http.listen",
                http.address
            );
            Ok(None)
        }
    }
}

/// Serves for as long as the process runs.
pub async fn serve(at: Endpoint, sources: Arc<Sources>) {
    let Endpoint { listener, ipv6_loopback, tls, password, extension } = at;
    let more = extension.map_or_else(Router::new, |(build, addresses)| build(&addresses, sources.view.clone()));
    let budget = sources.view.budget().clone();
    let node = [(NODE_ID_HEADER, sources.node.to_string())];
    let router = Router::new()
        .route("/health", get(|sources: State<Arc<Sources>>| async { (node, health_page(sources).await) }))
        .route("/health/live", get(liveness_page))
        .route("/health/can-stop", get(stop_page))
        .with_state(sources.clone())
        .merge(more)
        .layer(from_fn_with_state(HttpMemory::new(budget.clone()), http_memory::charge))
        .route("/metrics", get(metrics_page::serve).with_state(sources))
        .layer(from_fn_with_state(password, guard));
    let sockets = [listener].into_iter().chain(ipv6_loopback);
    let servers = sockets.map(|socket| extension::serve(socket, tls.clone(), Some(budget.clone()), router.clone()));
    if let Err(error) = futures_util::future::try_join_all(servers).await {
        tracing::error!("the HTTP server for /metrics and /health failed: {error}");
    }
}

/// Serves the probes of a node that waits before its start, for the reason in `issue`. `task` is its pending startup task.
pub async fn serve_waiting(
    at: Endpoint,
    node: NodeId,
    issue: tokio::sync::watch::Receiver<HealthIssue>,
    task: Option<HealthIssue>,
) {
    let not_ready = get(move || {
        let page =
            format!("alive, and not ready:\n{}", lines([issue.borrow().clone()].into_iter().chain(task.clone())));
        std::future::ready(([(NODE_ID_HEADER, node.to_string())], (StatusCode::SERVICE_UNAVAILABLE, page)))
    });
    let router = Router::new()
        .route("/health", not_ready.clone())
        .route("/health/live", get(|| async { "alive\n" }))
        .route("/health/can-stop", not_ready)
        .layer(from_fn_with_state(at.password, guard));
    if let Err(error) = extension::serve(at.listener, at.tls, None, router).await {
        tracing::error!("the HTTP server for /health failed: {error}");
    }
}

/// Rejects requests without the configured password.
async fn guard(State(password): State<Option<Secret>>, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION).and_then(|given| given.to_str().ok());
    if password.is_some_and(|password| !given.is_some_and(|given| has_password(given, password.0.as_bytes()))) {
        let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"vltava\"")];
        return (StatusCode::UNAUTHORIZED, challenge, "authentication required (vltava.http.password)\n")
            .into_response();
    }
    next.run(request).await
}

/// Whether an Authorization header has the password, as a bearer token or for any user name. Comparing MACs prevents
/// timing attacks.
fn has_password(given: &str, password: &[u8]) -> bool {
    let Some((scheme, given)) = given.split_once(' ') else { return false };
    let given = match scheme.to_ascii_lowercase().as_str() {
        "bearer" => given.trim().as_bytes().to_vec(),
        "basic" => match Base64::decode_vec(given.trim()) {
            Ok(pair) => pair.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default().to_vec(),
            Err(_) => return false,
        },
        _ => return false,
    };
    Digest::Sha256.mac(password, &given) == Digest::Sha256.mac(password, password)
}

/// Readiness: lists the failed checks, then the warnings.
pub(super) async fn health_page(State(sources): State<Arc<Sources>>) -> (StatusCode, String) {
    let known = merge_partition_lists(sources.view.health_issues().await).into_iter();
    let (failures, warnings): (Vec<HealthIssue>, Vec<HealthIssue>) = known.partition(|issue| issue.hinders);
    let (status, title) = match (failures.is_empty(), warnings.is_empty()) {
        (true, true) => (StatusCode::OK, "healthy\n"),
        (true, false) => (StatusCode::OK, "ready, with warnings:\n"),
        (false, _) => (StatusCode::SERVICE_UNAVAILABLE, "alive, and not ready:\n"),
    };
    (status, title.to_owned() + &lines(failures) + &lines(warnings))
}

/// Each shard lists only its own partitions, as `heading: partitions` or `heading: partitions. advice`. Joins the lists
/// that have the same heading and advice, so that a problem takes one line however many shards have it.
fn merge_partition_lists(issues: Vec<HealthIssue>) -> Vec<HealthIssue> {
    let mut merged = Vec::new();
    let mut lists: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for issue in &issues {
        match issue.text.split_once(": ").filter(|_| PARTITION_LISTS.contains(&issue.kind)) {
            Some((heading, rest)) => {
                let (partitions, advice) = rest.split_at(rest.find(". ").unwrap_or(rest.len()));
                lists.entry((issue.kind, issue.hinders, heading, advice)).or_default().push(partitions);
            }
            None => merged.push(issue.clone()),
        }
    }
    for ((kind, hinders, heading, advice), partitions) in lists {
        merged.push(HealthIssue { kind, hinders, text: format!("{heading}: {}{advice}", partitions.join(", ")) });
    }
    merged
}

/// One line per issue, without the duplicates that several shards report.
pub(super) fn lines(issues: impl IntoIterator<Item = HealthIssue>) -> String {
    let line = |issue: HealthIssue| format!("{}: {}\n", issue.kind, issue.text);
    issues.into_iter().map(line).collect::<BTreeSet<String>>().into_iter().collect()
}

/// Liveness: fails only if a shard is unresponsive, because a restart cannot fix external problems.
async fn liveness_page(State(sources): State<Arc<Sources>>) -> impl IntoResponse {
    match observe(&sources.view.shards, false).await {
        Ok(_) => (StatusCode::OK, String::from("alive\n")),
        Err(stuck) => (StatusCode::SERVICE_UNAVAILABLE, stuck.text + "\n"),
    }
}

/// 200 if this node may stop now. The query `allow-downtime` accepts the reasons that no waiting removes.
async fn stop_page(State(sources): State<Arc<Sources>>, request: Request) -> impl IntoResponse {
    let allows_downtime = match request.uri().query().unwrap_or_default() {
        "" => false,
        "allow-downtime" => true,
        _ => return (StatusCode::BAD_REQUEST, "the only query is `allow-downtime`\n".to_owned()),
    };
    let (reply, response) = oneshot::channel();
    // If the shard is gone, so is `reply`.
    drop(sources.view.shards[0].send(Mail::CheckStop { reply }));
    let reasons = match timeout(STOP_CHECK_MAX, response).await {
        Ok(Ok(observed)) => observed.ailments,
        Ok(Err(_)) | Err(_) => vec![HealthIssue::hinders("stuck", "a shard or the controller did not respond")],
    };
    match reasons.iter().any(|reason| reason.hinders || !allows_downtime) {
        true => (StatusCode::SERVICE_UNAVAILABLE, "no:\n".to_owned() + &lines(reasons)),
        false => (StatusCode::OK, "yes\n".to_owned() + &lines(reasons)),
    }
}

/// A snapshot of each shard. Fails if one does not respond in time.
pub(super) async fn observe(shards: &[Mailbox], with_metrics: bool) -> Result<Vec<MetricsSnapshot>, HealthIssue> {
    let stuck =
        || HealthIssue::hinders("stuck", format!("a shard did not respond within {} ms", RESPONSE_MAX.as_millis()));
    let mut responses = Vec::new();
    for shard in shards {
        let (reply, response) = oneshot::channel();
        shard.send(Mail::Observe { reply, with_metrics }).map_err(|_| stuck())?;
        responses.push(response);
    }
    let mut observations = Vec::new();
    for response in responses {
        let observed = timeout(RESPONSE_MAX, response).await.ok().and_then(Result::ok);
        observations.push(*observed.ok_or_else(stuck)?);
    }
    Ok(observations)
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn a_problem_of_several_shards_takes_one_line() {
        let issues = vec![
            HealthIssue::note("under_replicated", "under-replicated partitions: a-0, a.b-2"),
            HealthIssue::hinders("under_min_isr", "partitions that reject acks=all: a-0. Start their brokers"),
            HealthIssue::hinders("offline_replicas", "offline replicas: b-0"),
            HealthIssue::note("slow_disk", "slow: /one"),
            HealthIssue::note("under_replicated", "under-replicated partitions: a-1"),
            HealthIssue::hinders("under_min_isr", "partitions that reject acks=all: a-1. Start their brokers"),
            HealthIssue::hinders("offline_replicas", "replicas that do not serve: b-1"),
            HealthIssue::note("slow_disk", "slow: /two"),
        ];
        expect![[r#"
            offline_replicas: offline replicas: b-0
            offline_replicas: replicas that do not serve: b-1
            slow_disk: slow: /one
            slow_disk: slow: /two
            under_min_isr: partitions that reject acks=all: a-0, a-1. Start their brokers
            under_replicated: under-replicated partitions: a-0, a.b-2, a-1
        "#]]
        .assert_eq(&lines(merge_partition_lists(issues)));
    }

    #[test]
    fn password_is_accepted_as_basic_auth_or_bearer_token() {
        for given in ["Bearer a:b", "bearer  a:b", "Basic dXNlcjphOmI=", "basic OmE6Yg=="] {
            assert!(has_password(given, b"a:b"), "{given}");
        }
        for given in ["Bearer a", "Bearer", "", "Basic dXNlcg==", "Basic !", "Digest a:b", "Basic dXNlcjph"] {
            assert!(!has_password(given, b"a:b"), "{given}");
        }
    }
}
