//! A client of the source or of this cluster. It never retries: its callers repeat a whole step.

mod cleaned_tail;
mod logs;
mod topology;

pub(crate) use cleaned_tail::Probe;
pub(crate) use logs::{Append, EARLIEST, Fetched, LATEST, LocalLog, fetch_topics, records_of};
pub(crate) use topology::{Route, Topology, local_routes, partitions_of};

use crate::requests::{Action, Alter, Altered, Change};
use crate::{Endpoint, Error, Host, Link, LocalBoxFuture, Result, Source, Spec, Transport};
use client::Target;
use client::admin::{AdminRequest, DescribeTopics, Overview};
use futures_util::FutureExt;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use types::{ErrorCode, Instant, Text};
use wire::{Request, Response};

pub(crate) const TIMEOUT_MS: u64 = 10_000;
/// After a failure, an older pool is replaced, so that changed credentials take effect.
const POOL_AGE_MS_MIN: u64 = 5_000;

pub(crate) struct Peer {
    pub host: Rc<dyn Host>,
    source: Option<Source>,
    /// Empty if any cluster will do.
    cluster_id: String,
    known: Rc<RefCell<Vec<(String, u16)>>>,
    pool: RefCell<Option<Rc<Pool>>>,
    /// Spreads metadata requests over the brokers.
    turn: Cell<usize>,
}

struct Pool {
    transport: Rc<dyn Transport>,
    opened_at: Instant,
    knows_brokers: Cell<bool>,
}

impl Peer {
    pub fn local(host: &Rc<dyn Host>) -> Peer {
        let (cluster_id, known, pool, turn) = Default::default();
        Peer { host: host.clone(), source: None, cluster_id, known, pool, turn }
    }

    pub fn source(host: &Rc<dyn Host>, spec: &Spec) -> Peer {
        Peer { source: Some(spec.source.clone()), cluster_id: spec.cluster_id.clone(), ..Peer::local(host) }
    }

    /// A client of the same cluster with its own connections.
    pub fn sibling(&self) -> Peer {
        let (source, cluster_id, known) = (self.source.clone(), self.cluster_id.clone(), self.known.clone());
        Peer { source, cluster_id, known, ..Peer::local(&self.host) }
    }

    pub async fn request<R: AdminRequest>(&self, target: Target, request: R) -> Result<R::Answer> {
        Ok(request.read(self.call(target, request.request(), TIMEOUT_MS).await?)?)
    }

    pub fn call(&self, target: Target, request: Request, timeout_ms: u64) -> LocalBoxFuture<'_, Result<Response>> {
        async move {
            let pool = self.pool()?;
            let result = async {
                if !pool.knows_brokers.get() {
                    let brokers = DescribeTopics { names: Some(Vec::new()) };
                    let response = pool.transport.call(Target::Any, brokers.request(), TIMEOUT_MS).await?;
                    self.identify(&brokers.read(response)?)?;
                    pool.knows_brokers.set(true);
                }
                pool.transport.call(target, request, timeout_ms).await
            };
            result.await.inspect_err(|error| {
                let is_old = self.host.now().at.ms_since(pool.opened_at) >= POOL_AGE_MS_MIN;
                if is_old && error.code != ErrorCode::UNSUPPORTED_VERSION {
                    self.pool.borrow_mut().take_if(|current| Rc::ptr_eq(current, &pool));
                }
            })
        }
        .boxed_local()
    }

    /// Changes a link, unless it has changed since.
    pub async fn alter(&self, link: &Link, action: Action) -> Result<Altered> {
        let change = Change { link: link.name.clone(), epoch: Some(link.epoch), action, validate_only: false };
        self.request(Target::Node(self.host.node()), Alter(change)).await
    }

    fn pool(&self) -> Result<Rc<Pool>> {
        if let Some(pool) = &*self.pool.borrow() {
            return Ok(pool.clone());
        }
        let transport =
            self.host.connect(&Endpoint { source: self.source.clone(), known: self.known.borrow().clone() })?;
        let pool = Pool { transport, opened_at: self.host.now().at, knows_brokers: Cell::new(false) };
        Ok(self.pool.borrow_mut().insert(Rc::new(pool)).clone())
    }

    /// Refuses the metadata of another cluster than the link's.
    fn identify(&self, overview: &Overview) -> Result<()> {
        let found = overview.cluster_id.as_deref().unwrap_or_default();
        if !self.cluster_id.is_empty() && found != self.cluster_id {
            self.pool.take();
            self.known.take();
            let message = format!("the source's address leads to cluster {found} instead of {}", self.cluster_id);
            return Err(Error::new(ErrorCode::INCONSISTENT_CLUSTER_ID, message));
        }
        if !overview.brokers.is_empty() {
            self.known.replace(overview.brokers.iter().map(|it| (it.host.clone(), it.port)).collect());
        }
        Ok(())
    }
}

pub(crate) fn name_of(topic: &Text, index: i32) -> crate::Name {
    (topic.detached(), types::PartitionIndex(index))
}
