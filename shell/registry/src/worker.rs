//! The registry's thread: brings the catalog up to date for each request, and stores its changes.

use crate::api::error::STORE_ERROR;
use crate::api::{self, ApiError, Conditions, Decision, Request, Route};
use crate::import::{self, Destination, Import};
use crate::store::{Snapshot, Store, now_ms};
use crate::{Caller, Catalog, History, Options, memory};
use axum::http::Response;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use types::memory::Lease;
use vltava_client::Bytes;

/// They parse and compare schemas, so that a large one does not delay the reads of the topic.
const DECIDING_THREADS: usize = 2;

pub type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

pub struct Call {
    pub request: Request,
    pub caller: Arc<dyn Caller>,
}

pub enum Work {
    Call(Arc<Call>, oneshot::Sender<Response<Bytes>>, OwnedSemaphorePermit),
    /// Updates the published snapshot.
    Read(OwnedSemaphorePermit),
    Refresh(Box<dyn FnOnce(Result<Catalog, String>) + Send>),
    Destination(Reply<Destination>),
    Import(Arc<Import>, Reply<()>),
}

struct Worker {
    options: Arc<Options>,
    store: Store,
    published: watch::Receiver<Option<Snapshot>>,
    deciding: Semaphore,
    /// The catalog's memory.
    lease: RefCell<Option<Lease>>,
}

/// The thread ends when the sender is dropped.
pub fn start(
    options: Arc<Options>,
    published: watch::Sender<Option<Snapshot>>,
) -> std::io::Result<mpsc::UnboundedSender<Work>> {
    let (sender, mut queue) = mpsc::unbounded_channel();
    let run = move || {
        let mut builder = Builder::new_current_thread();
        builder.enable_io().enable_time().thread_name("registry-work");
        let runtime = match builder.build_local(LocalOptions::default()) {
            Ok(runtime) => runtime,
            Err(error) => return tracing::error!("cannot start the runtime of the schema registry: {error}"),
        };
        let worker = Rc::new(Worker {
            published: published.subscribe(),
            store: Store::new(options.clone(), published),
            options,
            deciding: Semaphore::new(DECIDING_THREADS),
            lease: RefCell::default(),
        });
        runtime.block_on(async {
            while let Some(work) = queue.recv().await {
                tokio::task::spawn_local(worker.clone().run(work));
            }
        });
    };
    std::thread::Builder::new().name("registry".to_owned()).spawn(run)?;
    Ok(sender)
}

pub fn conditions(options: &Options) -> Conditions {
    Conditions {
        default_compatibility: options.default_compatibility,
        version: options.node.version(),
        now_ms: now_ms(),
        history: History::default(),
        cluster_id: None,
        is_read_only: false,
    }
}

pub fn failed() -> ApiError {
    ApiError::new(500, "the registry failed to handle the request: see the log")
}

impl Worker {
    async fn run(self: Rc<Worker>, work: Work) {
        match work {
            Work::Call(call, reply, permit) => {
                let decision = self.call(&call).await.unwrap_or_else(Decision::failed);
                // The client may have gone.
                let _ = reply.send(decision.respond(&call.request, &*call.caller));
                drop(permit);
            }
            Work::Read(_permit) => drop(self.store.read().await),
            Work::Refresh(done) => done(self.store.read().await.map(|it| it.catalog).map_err(|it| it.message)),
            Work::Destination(reply) => drop(reply.send(self.destination().await)),
            Work::Import(import, reply) => {
                let result = self.import(&import, &reply).await;
                drop(reply.send(result));
            }
        }
        self.charge();
        self.store.maintain_replicas().await;
    }

    async fn call(&self, call: &Arc<Call>) -> Result<Decision, ApiError> {
        let decide = async |catalog: Catalog, conditions: Conditions| {
            let call = call.clone();
            self.decide(catalog, move |catalog| api::decide(catalog, &call.request, &*call.caller, &conditions)).await
        };
        let (route, mut conditions) = (&call.request.route, conditions(&self.options));
        if *route == Route::ClusterId {
            conditions.cluster_id = self.store.cluster_id().await?;
            return decide(Catalog::default(), conditions).await;
        }
        // A known id is served even while the topic is unavailable.
        let published = route.schema_id().and_then(|_| self.published.borrow().clone());
        if let Some(snapshot) = published {
            let decision = decide(snapshot.catalog, conditions.clone()).await?;
            if decision.result.is_ok() {
                return Ok(decision);
            }
        }
        let snapshot = self.store.read().await?;
        if matches!(route, Route::Mode(_)) {
            conditions.is_read_only = self.store.is_read_only(&snapshot).await?;
        }
        // A request that is refused, or that changes nothing, creates no topic and waits for no writer.
        let first = decide(snapshot.catalog, conditions).await?;
        if first.changes.is_empty() {
            return Ok(first);
        }
        let decide_again =
            async |snapshot: &Snapshot| decide(snapshot.catalog.clone(), self.write_conditions(snapshot).await?).await;
        Ok(self.store.write(decide_again).await.unwrap_or_else(|error| first.not_stored(error)))
    }

    async fn destination(&self) -> Result<Destination, ApiError> {
        let snapshot = self.store.read().await?;
        let promotion = self.write_conditions(&snapshot).await?.history.promotion;
        let room_bytes = self.options.node.budget().map(|budget| budget.max(memory::POOL).into());
        Ok(Destination { catalog: snapshot.catalog, room_bytes, promotion })
    }

    async fn import(&self, import: &Arc<Import>, reply: &Reply<()>) -> Result<(), ApiError> {
        let decide = async |snapshot: &Snapshot| {
            let (import, conditions) = (import.clone(), self.write_conditions(snapshot).await?);
            self.decide(snapshot.catalog.clone(), move |catalog| import::decide(catalog, &import, &conditions)).await
        };
        let snapshot = self.store.read().await?;
        let mut decision = decide(&snapshot).await?;
        if import.is_dry_run && self.store.is_read_only(&snapshot).await? {
            let why = format!("another registry writes to {} in this cluster, or it is damaged", self.options.topic);
            return Err(ApiError::not_permitted(why));
        }
        while !(import.is_dry_run || decision.changes.is_empty() || reply.is_closed()) {
            decision = self.store.write(&decide).await?;
        }
        decision.result.map(drop)
    }

    async fn write_conditions(&self, snapshot: &Snapshot) -> Result<Conditions, ApiError> {
        let history = self.options.node.history().await.map_err(|why| ApiError::new(STORE_ERROR, why))?;
        let history = History { topic_id: snapshot.topic_id(), ..history };
        Ok(Conditions { history, now_ms: self.store.now_ms().await, ..conditions(&self.options) })
    }

    async fn decide(
        &self,
        catalog: Catalog,
        decide: impl FnOnce(&Catalog) -> Decision + Send + 'static,
    ) -> Result<Decision, ApiError> {
        let _turn = self.deciding.acquire().await.expect("the semaphore is never closed");
        self.charge();
        let budget = self.options.node.budget();
        let decided = tokio::task::spawn_blocking(move || {
            let decision = decide(&catalog);
            match budget.map_or(Ok(()), |budget| memory::admit(&budget, &catalog, &decision.changes)) {
                Ok(()) => decision,
                Err(error) => decision.refused(error),
            }
        });
        decided.await.map_err(|_| failed())
    }

    fn charge(&self) {
        let bytes = self.published.borrow().as_ref().map_or(0, |snapshot| snapshot.catalog.memory_bytes());
        if let Some(budget) = self.options.node.budget() {
            self.lease.borrow_mut().get_or_insert_with(|| budget.lease(memory::POOL)).resize(bytes);
        }
    }
}
