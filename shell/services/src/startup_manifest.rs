//! Applies the manifest of `vltava serve --apply`, and keeps the broker from being ready until then.
//!
//! Brokers do not coordinate: each plans again until nothing is left, which also resolves a race with another.
//!
//! A broker acts as its inter-broker principal, and keeps retrying, for example until there are enough brokers for a
//! replication factor. It skips what `vltava apply` would refuse, other than the risk `exposure`, together with the
//! changes that depend on it. New topics get a skipped default of retention as their own setting. ACLs that would lock
//! out the nodes keep the broker from being ready.

use manifest::{Allowance, Caller, Cluster, Manifest, Options, Risk};
use operations::error::OperationError;
use operations::schemas::{LocalFuture, RegistryClient, Request, Response, Transport, TransportError};
use operations::text::{listed, some};
use registry::{Action, AuditEvent, Registry, Resource};
use server::StartupTask;
use server::config::Config;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vltava_client::{Client, NodeId};

/// The kind of the failed health check.
pub const PENDING: &str = "manifest_pending";
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Failures are normal while a cluster forms, so the first is logged only after this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

pub struct Applier {
    manifest: Manifest,
    task: StartupTask,
    id: NodeId,
    registry: Registry,
    identity: Arc<dyn registry::Node>,
}

enum Round {
    Changed,
    /// Only these refused changes are left.
    Settled(Vec<String>),
}

impl Applier {
    /// Call it before the node starts.
    pub fn new(manifest: Manifest, config: &Config, registry: Registry, identity: Arc<dyn registry::Node>) -> Applier {
        let task = config.startup_task.clone();
        task.set_pending(PENDING, "the manifest is being applied".to_owned());
        Applier { manifest, task, id: config.settings.node_id(), registry, identity }
    }

    pub fn start(self) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("manifest".to_owned()).spawn(move || runtime.block_on(self.run())).map(drop)
    }

    async fn run(self) {
        let (mut pause, mut failures, mut warned_at, mut previous) = (PAUSE_MIN, 0, Instant::now(), Vec::new());
        loop {
            match self.round(failures).await {
                // A refusal counts once it repeats: a snapshot can show half of another broker's change.
                Ok(Round::Settled(refusals)) if refusals.is_empty() || refusals == previous => {
                    return self.finish(refusals);
                }
                Ok(Round::Settled(refusals)) => previous = refusals,
                Ok(Round::Changed) => {}
                Err(error) => {
                    failures += 1;
                    let text = format!("cannot apply the manifest yet: {}", error.message);
                    if warned_at.elapsed() >= WARNING_INTERVAL {
                        tracing::warn!("{text}");
                        warned_at = Instant::now();
                    }
                    self.task.set_pending(PENDING, text);
                }
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 3 / 2);
        }
    }

    async fn round(&self, failures: usize) -> Result<Round, OperationError> {
        let failed =
            |error: vltava_client::Error| OperationError::failed(format!("connecting to this broker: {error}"));
        let mut configs = self.identity.client_configs().map_err(failed)?;
        // There is a second one while the cluster is being secured.
        let config = configs.swap_remove(failures % configs.len());
        let cluster = Cluster {
            client: Client::new(config).await.map_err(failed)?,
            bootstrap: "the inter-broker listener".to_owned(),
            registry: Some(RegistryClient::new(InProcess(self.registry.clone()))),
            caller: Caller::Node,
            node: Some(self.id),
            timeout: TIMEOUT,
        };
        // Without pruning, only a grant that the manifest spells out has this risk.
        let options = Options { allow: vec![Allowance::all(Risk::Exposure)], ..Options::default() };
        let mut plan = cluster.plan(&self.manifest, &options).await?;
        // An outdated manifest must not keep a restarted cluster down.
        let refusals = plan.skip_refused();
        if plan.is_empty() {
            return Ok(Round::Settled(refusals));
        }
        cluster.validate(&plan).await?;
        cluster.execute(&plan).await?;
        tracing::info!("applied the manifest: {}", some(plan.lines()));
        Ok(Round::Changed)
    }

    fn finish(&self, refusals: Vec<String>) {
        let Some(refusals) = listed(refusals) else {
            tracing::info!("the cluster matches the manifest");
            return self.task.finish(None);
        };
        let text = format!("changes were skipped at startup, and are left to `vltava apply`: {refusals}");
        tracing::warn!("{text}");
        self.task.finish(Some(("manifest_skipped", text)));
    }
}

/// Reaches the registry even if its port is off.
struct InProcess(Registry);

impl Transport for InProcess {
    fn name(&self) -> String {
        "this broker".to_owned()
    }

    fn send(&self, request: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
        Box::pin(async { Ok(self.0.call(request, Arc::new(ThisNode)).await) })
    }
}

/// The node writes the registry's topic itself, so no ACL on a subject restricts it.
struct ThisNode;

impl registry::Caller for ThisNode {
    fn is_allowed(&self, _: Action, _: Resource<'_>) -> bool {
        true
    }

    fn is_forbidden(&self, _: &str) -> bool {
        false
    }

    fn audit(&self, event: AuditEvent<'_>) {
        tracing::info!("schema registry request for the manifest: {} {}: {}", event.method, event.path, event.status);
    }
}
