//! What a worker needs from the broker that runs it.

use crate::{LocalBoxFuture, Result, SchemaIds, Source, Spec};
use client::{Options, Target};
use futures_util::future::{AbortHandle, FutureExt, abortable};
use metadata::Image;
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::sync::Arc;
use types::memory::Budget;
use types::{Instant, NodeId, Now};
use wire::{ApiKey, Request, Response};

pub trait Host {
    fn node(&self) -> NodeId;

    /// The broker's latest metadata. It is the same `Arc` while nothing changes.
    fn image(&self) -> Arc<Image>;

    fn budget(&self) -> Arc<Budget>;

    /// The broker's `socket.request.max.bytes`.
    fn request_bytes_max(&self) -> usize;

    /// The wall clock is the one that the cluster's nodes agree on.
    fn now(&self) -> Now;

    fn sleep_until(&self, at: Instant) -> LocalBoxFuture<'static, ()>;

    /// Runs a task on the worker's thread.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);

    /// Creates a pool that connects on first use, with options that [`Endpoint::adjust`] has changed. It reads a source's file
    /// again each time.
    fn connect(&self, endpoint: &Endpoint) -> Result<Rc<dyn Transport>>;

    /// Copies the schemas that the source's registry has now, with their ids, or with `is_dry_run` checks that it could.
    /// Returns `None` if the source names no registry. The future may be dropped at any point.
    fn copy_schemas(&self, spec: &Spec, is_dry_run: bool) -> LocalBoxFuture<'static, Result<Option<SchemaSummary>>>;

    /// The schemas in the subjects of these topics here.
    fn schema_ids(&self, topics: Vec<String>) -> LocalBoxFuture<'static, Result<SchemaIds>>;

    fn log(&self, is_warning: bool, line: &str);
}

/// A pool of connections to one cluster, which close when it is dropped.
pub trait Transport {
    /// Sends a request without retries. Fails with `UNSUPPORTED_VERSION` if the broker lacks the API, and otherwise with
    /// `NETWORK_EXCEPTION` and the connection's last problem.
    fn call(&self, target: Target, request: Request, timeout_ms: u64) -> LocalBoxFuture<'static, Result<Response>>;
}

#[derive(Clone, Debug)]
pub struct Endpoint {
    /// `None` is the broker's own cluster, with its inter-broker identity.
    pub source: Option<Source>,
    /// The brokers that an earlier pool has discovered.
    pub(crate) known: Vec<(String, u16)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaSummary {
    pub subjects: usize,
    pub versions: usize,
}

impl Endpoint {
    pub fn adjust(&self, options: &mut Options) {
        options.allow_auto_create_topics = false;
        options.fetch_offsets_with_names();
        if options.client_id == Options::default().client_id {
            "vltava-mirror".clone_into(&mut options.client_id);
        }
        match self.source {
            // The configured server may be down by now.
            Some(_) => {
                let discovered =
                    Vec::from_iter(self.known.iter().filter(|it| !options.bootstrap.contains(it)).cloned());
                options.bootstrap.extend(discovered);
            }
            // Later versions may be redirected to a follower.
            None => drop(options.version_caps.insert(ApiKey::Fetch, 10)),
        }
    }
}

impl dyn Host {
    pub(crate) fn sleep(&self, ms: u64) -> LocalBoxFuture<'static, ()> {
        self.sleep_until(self.now().at.plus_ms(ms))
    }

    pub(crate) fn start(&self, task: impl Future<Output = ()> + 'static) -> Task {
        let (task, handle) = abortable(task.boxed_local());
        self.spawn(task.map(drop).boxed_local());
        Task(handle)
    }
}

/// Cancels its task when it is dropped.
pub(crate) struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
