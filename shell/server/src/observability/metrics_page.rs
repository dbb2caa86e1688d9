//! Serves `/metrics` within the memory budget.
//!
//! Concurrent scrapes share one snapshot of the shards, which is charged before it is taken. The page is several times larger, so
//! each scrape encodes it in chunks, as fast as its client reads them.

use super::http::{RESPONSE_MAX, Sources, lines, observe};
use super::http_memory::{charged, refusal, unavailable};
use super::metrics::{self, Process, Scrape};
use crate::platform;
use crate::runtime::clock;
use crate::security::tls;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use broker::types::memory::{Budget, Lease, Pool};
use futures_util::{StreamExt, stream};
use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell, mpsc};
use tokio::time::timeout;

const PROMETHEUS_TEXT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// A smaller page is sent whole, with its length.
const CHUNK_BYTES: usize = 1 << 20;
/// One is being encoded, one is queued and one is being sent.
const CHUNKS_MAX: usize = 3;
/// How long a scrape waits for memory, because Prometheus would report the node as down. The listener closes the connections that
/// do not read their responses sooner.
const WAIT_MAX: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(50);

/// A scrape and its memory, or why there is none.
pub type Snapshot = Result<(Arc<Scrape>, Arc<Lease>), String>;

/// Gives one value to all callers that arrive while the previous one is being made. None gets a value older than its call.
pub struct Batched<T> {
    making: Mutex<()>,
    next: std::sync::Mutex<Weak<OnceCell<T>>>,
}

impl<T> Default for Batched<T> {
    fn default() -> Self {
        Batched { making: Mutex::default(), next: std::sync::Mutex::default() }
    }
}

impl<T: Clone> Batched<T> {
    async fn get(&self, make: impl Future<Output = T>) -> T {
        let next = || self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let value = next().upgrade().unwrap_or_default();
        *next() = Arc::downgrade(&value);
        let make = async || {
            let _making = self.making.lock().await;
            *next() = Weak::new();
            make.await
        };
        value.get_or_init(make).await.clone()
    }
}

pub(super) async fn serve(State(sources): State<Arc<Sources>>) -> Response {
    match body(&sources).await {
        Ok(body) => ([(header::CONTENT_TYPE, PROMETHEUS_TEXT)], body).into_response(),
        Err(why) => unavailable(why),
    }
}

async fn body(sources: &Sources) -> Result<Body, String> {
    let (budget, (scrape, scrape_memory)) = (sources.view.budget(), snapshot(sources).await?);
    // The samples of a metric with one for each partition are held at once.
    let buffer_bytes = CHUNKS_MAX * CHUNK_BYTES + budget.used(Pool::Partitions) / 16;
    let memory = lease(budget, buffer_bytes, scrape_memory.bytes()).await?;
    let (sender, mut rest) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        // The client may have gone.
        let _ = send_chunks(scrape, &sender);
        drop(scrape_memory);
    });
    let first = rest.recv().await.ok_or("encoding the metrics failed\n")?;
    if first.len() < CHUNK_BYTES {
        return Ok(Body::from(charged(budget, first, None)));
    }
    let chunks = stream::iter([first]).chain(stream::poll_fn(move |context| rest.poll_recv(context)));
    Ok(Body::from_stream(chunks.map(move |chunk| {
        // The body owns the lease until it is dropped.
        let _memory = &memory;
        Ok::<Bytes, Infallible>(chunk)
    })))
}

fn send_chunks(scrape: Arc<Scrape>, sender: &mpsc::Sender<Bytes>) -> fmt::Result {
    let send = |chunk: String| sender.blocking_send(chunk.into()).map_err(|_| fmt::Error);
    let mut chunk = String::new();
    metrics::visit_lines(scrape, &mut |line| {
        chunk.push_str(line);
        if chunk.len() < CHUNK_BYTES { Ok(()) } else { send(std::mem::take(&mut chunk)) }
    })?;
    send(chunk)
}

/// Waits until the bytes fit, or little is in use beside the scrape's `own` bytes. Metrics matter most when memory is short.
async fn lease(budget: &Arc<Budget>, bytes: usize, own: usize) -> Result<Lease, String> {
    let mut wait = WAIT_MAX;
    while bytes > budget.free(Pool::Http) && budget.used(Pool::Http) > own + budget.portion(Pool::Http) / 2 {
        let refusal = refusal(budget);
        wait = wait.checked_sub(RETRY).ok_or(refusal)?;
        tokio::time::sleep(RETRY).await;
    }
    Ok(budget.charge(Pool::Http, bytes))
}

pub(super) async fn snapshot(sources: &Sources) -> Snapshot {
    sources.snapshots.get(take_snapshot(sources)).await
}

async fn take_snapshot(sources: &Sources) -> Snapshot {
    let (budget, watchdog) = (sources.view.budget(), &sources.view.watchdog);
    // It has a copy of every committed offset, and the figures of every partition.
    let used = |pool| budget.used(pool);
    let memory = lease(budget, used(Pool::Groups) / 2 + used(Pool::Partitions) / 8, 0).await?;
    // Metrics of only some shards would look like counter resets.
    let failure = |stuck| lines(watchdog.warnings().into_iter().chain([stuck]));
    let mut shards = observe(&sources.view.shards, true).await.map_err(failure)?;
    shards[0].ailments.extend(watchdog.warnings());
    let uptime = sources.started.elapsed();
    let stray_bytes = directory_bytes(shards.iter().flat_map(|shard| shard.strays.clone()).collect()).await;
    let unread = sources.history.lock().unwrap_or_else(PoisonError::into_inner).unread.clone();
    let log_dirs = watchdog.latencies.iter().map(|disk| disk.root().to_owned()).collect();
    unread.refresh(&shards, log_dirs).await;
    let mut history = sources.history.lock().unwrap_or_else(PoisonError::into_inner);
    let process = Process {
        memory: watchdog.memory.clone(),
        now: clock::wall(),
        disks: watchdog.latencies.clone(),
        usage: platform::usage(),
        tls: tls::certificates(&watchdog.tls_listeners),
        bucket: watchdog.bucket.clone(),
        links: watchdog.mirror.metrics(),
        uptime,
        stray_bytes,
        acceptors_blocked: sources.connections.blocked(),
        zookeeper: sources.zookeeper.get(),
    };
    Ok((Arc::new(Scrape::new(shards, process, &mut history)), Arc::new(memory)))
}

/// The size of the files in these directories. `None` if the disk is too slow.
async fn directory_bytes(paths: Vec<String>) -> Option<u64> {
    if paths.is_empty() {
        return Some(0);
    }
    let sum = tokio::task::spawn_blocking(move || {
        let files = paths.iter().flat_map(std::fs::read_dir).flatten().flatten();
        files.flat_map(|file| file.metadata()).map(|file| file.len()).sum()
    });
    timeout(RESPONSE_MAX, sum).await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU8, Ordering};

    #[tokio::test]
    async fn scrapes_share_a_snapshot_that_began_after_them() {
        let (batched, made) = (Batched::default(), AtomicU8::new(0));
        let make = async || {
            let number = made.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            number
        };
        assert_eq!(tokio::join!(biased; batched.get(make()), batched.get(make()), batched.get(make())), (0, 1, 1));
    }
}
