//! The entry point of requests. It serves known ids itself, and hands everything else to the registry's thread.

use crate::api::{self, ApiError, Request};
use crate::import::{Destination, Import};
use crate::store::{Snapshot, lacks_replicas};
use crate::worker::{self, Call, Work, failed};
use crate::{Budget, Caller, Catalog, Options};
use axum::http;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use vltava_client::{Bytes, NodeId};

/// The requests on the registry's thread. Further ones wait.
const CALLS_MAX: usize = 256;
/// A lookup in an older snapshot has it read again, which is how a permanent deletion reaches this node.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a lookup waits for that, unless the snapshot is only just out of date.
const READ_WAIT: Duration = Duration::from_millis(200);
/// A larger schema is not copied on the caller's thread.
const INLINE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
pub struct Registry(Arc<Shared>);

struct Shared {
    options: Arc<Options>,
    published: watch::Sender<Option<Snapshot>>,
    calls: Arc<Semaphore>,
    /// One read at a time runs for lookups.
    reads: Arc<Semaphore>,
    worker: Mutex<Option<mpsc::UnboundedSender<Work>>>,
    /// The parsed schemas of all validators.
    cached_bytes: AtomicUsize,
}

impl Registry {
    /// Starts nothing.
    #[must_use]
    pub fn new(options: Options) -> Registry {
        Registry(Arc::new(Shared {
            options: Arc::new(options),
            published: watch::Sender::new(None),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            reads: Arc::new(Semaphore::new(1)),
            worker: Mutex::default(),
            cached_bytes: AtomicUsize::new(0),
        }))
    }

    pub(crate) fn budget(&self) -> Option<Arc<Budget>> {
        self.0.options.node.budget()
    }

    pub(crate) fn cached_bytes(&self) -> &AtomicUsize {
        &self.0.cached_bytes
    }

    pub async fn call(&self, request: http::Request<Bytes>, caller: Arc<dyn Caller>) -> http::Response<Bytes> {
        self.try_call(request, caller).await.unwrap_or_else(|error| error.response())
    }

    /// Calls `done` on the registry's thread, with a catalog that has every registration that was confirmed before this call.
    /// An error is temporary. The caller bounds the number of calls that wait.
    pub fn refresh(&self, done: Box<dyn FnOnce(Result<Catalog, String>) + Send>) {
        if let Err(Work::Refresh(done)) = self.send(Work::Refresh(done)) {
            done(Err(failed().message));
        }
    }

    /// The current state, for preparing an import.
    pub async fn destination(&self) -> Result<Destination, String> {
        self.run(Work::Destination).await
    }

    /// Returns once everything is stored. If the future is dropped, the import ends after its current batch.
    pub async fn import(&self, import: Import) -> Result<(), String> {
        self.run(|reply| Work::Import(Arc::new(import), reply)).await
    }

    async fn run<T>(&self, work: impl FnOnce(worker::Reply<T>) -> Work) -> Result<T, String> {
        let (reply, response) = oneshot::channel();
        self.send(work(reply)).map_err(|_| failed().message)?;
        response.await.unwrap_or_else(|_| Err(failed())).map_err(|error| error.message)
    }

    /// Adds replicas to the topic if the cluster has grown. Call it periodically, because clients cache schemas, and no request
    /// may come for a long time.
    pub fn check_replicas(&self, image: &metadata::Image, node: NodeId) {
        if lacks_replicas(image, &self.0.options.topic, node)
            && let Ok(permit) = self.0.reads.clone().try_acquire_owned()
        {
            drop(self.send(Work::Read(permit)));
        }
    }

    async fn try_call(
        &self,
        request: http::Request<Bytes>,
        caller: Arc<dyn Caller>,
    ) -> Result<http::Response<Bytes>, ApiError> {
        let request = Request::parse(request)?;
        if let Some(id) = request.route.schema_id()
            && let Some(catalog) = self.recent_catalog().await
            && request.text("format").is_none()
            && catalog.uses(id).next().is_some_and(|(_, version)| version.stored.total_bytes() <= INLINE_BYTES_MAX)
        {
            let decision = api::decide(&catalog, &request, &*caller, &worker::conditions(&self.0.options));
            if decision.result.is_ok() {
                return Ok(decision.respond(&request, &*caller));
            }
        }
        let permit = self.0.calls.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (reply, response) = oneshot::channel();
        self.send(Work::Call(Arc::new(Call { request, caller }), reply, permit)).map_err(|_| failed())?;
        response.await.map_err(|_| failed())
    }

    async fn recent_catalog(&self) -> Option<Catalog> {
        let mut published = self.0.published.subscribe();
        let age = published.borrow().as_ref()?.read_at.elapsed();
        if age > SNAPSHOT_AGE_MAX
            && let Ok(permit) = self.0.reads.clone().try_acquire_owned()
            && self.send(Work::Read(permit)).is_ok()
            && age > 2 * SNAPSHOT_AGE_MAX
        {
            let _ = tokio::time::timeout(READ_WAIT, published.changed()).await;
        }
        published.borrow().as_ref().map(|snapshot| snapshot.catalog.clone())
    }

    fn send(&self, work: Work) -> Result<(), Work> {
        let mut worker = self.0.worker.lock().unwrap_or_else(PoisonError::into_inner);
        if worker.as_ref().is_none_or(mpsc::UnboundedSender::is_closed) {
            let started = worker::start(self.0.options.clone(), self.0.published.clone());
            *worker =
                started.inspect_err(|error| tracing::error!("cannot start the schema registry's thread: {error}")).ok();
        }
        match &*worker {
            Some(worker) => worker.send(work).map_err(|unsent| unsent.0),
            None => Err(work),
        }
    }
}
