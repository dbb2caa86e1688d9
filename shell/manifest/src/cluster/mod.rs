//! Reads and changes a cluster, through Kafka's protocol and the registry's REST API only.

mod batches;
mod execution;
mod export;
mod inspection;
mod registry;

pub use export::Export;

use crate::model::Manifest;
use crate::plan::{Options, Plan};
use crate::snapshot::Caller;
use operations::error::{Kind, OperationError};
use operations::schemas::RegistryClient;
use operations::text::some;
use std::time::{Duration, Instant};
use vltava_client::{Client, Error, NodeId};

const VERIFY_INTERVAL: Duration = Duration::from_millis(200);

type Result<T> = std::result::Result<T, OperationError>;

pub struct Cluster {
    pub client: Client,
    /// For error messages.
    pub bootstrap: String,
    pub registry: Option<RegistryClient>,
    pub caller: Caller,
    /// The broker that is read, or the one with the lowest id.
    pub node: Option<NodeId>,
    /// For each request, and for the next change to become visible.
    pub timeout: Duration,
}

impl Cluster {
    /// Only reads.
    pub async fn plan(&self, manifest: &Manifest, options: &Options) -> Result<Plan> {
        options.check(manifest)?;
        let mut plan = Plan::new(manifest, &self.snapshot(manifest, options).await?, options);
        self.check_subjects(&mut plan).await?;
        Ok(plan)
    }

    /// Waits until the cluster matches the manifest. Brokers learn of changes asynchronously, and another client may
    /// have made different ones. The error is [`Kind::Unknown`] if the result cannot be read.
    pub async fn verify(&self, manifest: &Manifest, options: &Options) -> Result<()> {
        let options = Options { resets_passwords: false, ..options.clone() };
        let (mut deadline, mut fewest) = (Instant::now() + self.timeout, usize::MAX);
        loop {
            let started = Instant::now();
            let plan = match self.plan(manifest, &options).await {
                Ok(plan) => plan,
                // The broker may have a new denial, but not yet the grants that were created after it.
                Err(error) if error.kind == Kind::Denied && started < deadline => {
                    tokio::time::sleep(VERIFY_INTERVAL).await;
                    continue;
                }
                Err(error) => {
                    return Err(OperationError::unknown(format!("cannot verify the result: {}", error.message)));
                }
            };
            if plan.is_empty() {
                return Ok(());
            }
            // Kafka lists a batch of topics only after it has created the logs of the previous ones.
            if plan.len() < fewest {
                (deadline, fewest) = (Instant::now() + self.timeout, plan.len());
            } else if started >= deadline {
                return Err(OperationError::failed(format!("the cluster still differs: {}", some(plan.lines()))));
            }
            tokio::time::sleep(VERIFY_INTERVAL.max(started.elapsed())).await;
        }
    }

    fn context<'a>(&'a self, doing: &'a str) -> impl Fn(Error) -> OperationError + 'a {
        move |error| OperationError::of(doing, &self.bootstrap, &error)
    }
}
