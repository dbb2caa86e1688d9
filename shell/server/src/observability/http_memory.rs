//! Charges HTTP responses to the memory budget until they are sent.

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker::types::memory::{Budget, Lease, Pool, SETTING};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};

/// A smaller response is always sent: a health check, or the result of a change that has already been made.
const GUARANTEED_BYTES: usize = 32 << 10;
/// How long a response waits for memory. The listener closes the connections that do not read theirs sooner.
const WAIT_MAX: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(50);

pub struct HttpMemory {
    budget: Arc<Budget>,
    /// Held while `/metrics` is built and waits for memory, so that only one such page exists outside the pool.
    scraping: Mutex<()>,
    /// Each charged response holds a reference.
    responses: Arc<()>,
}

impl HttpMemory {
    pub fn new(budget: Arc<Budget>) -> Arc<HttpMemory> {
        Arc::new(HttpMemory { budget, scraping: Mutex::default(), responses: Arc::default() })
    }

    /// A scrape waits, because Prometheus would report the node as down. Other clients can retry.
    async fn lease(&self, bytes: usize, scraping: Option<MutexGuard<'_, ()>>) -> Option<(Lease, Arc<()>)> {
        let mut left = if scraping.is_some() { WAIT_MAX } else { Duration::ZERO };
        loop {
            // One response is sent whatever its size, also beside the console's searches.
            if bytes <= self.budget.free(Pool::Http) || Arc::strong_count(&self.responses) == 1 {
                return Some((self.budget.charge(Pool::Http, bytes), self.responses.clone()));
            }
            self.budget.count_refusal(Pool::Http);
            left = left.checked_sub(RETRY)?;
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// A streamed response is passed on, because its handler charges what it holds.
pub async fn charge(State(memory): State<Arc<HttpMemory>>, request: Request, next: Next) -> Response {
    let scraping = if request.uri().path() == "/metrics" { Some(memory.scraping.lock().await) } else { None };
    let response = next.run(request).await;
    let length = response.body().size_hint().exact().and_then(|length| usize::try_from(length).ok());
    let Some(length) = length.filter(|length| *length > GUARANTEED_BYTES) else { return response };
    let Some(lease) = memory.lease(length, scraping).await else {
        let text = format!("the memory for HTTP responses is in use; retry, or raise {SETTING}\n");
        return (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], text).into_response();
    };
    let (head, body) = response.into_parts();
    match axum::body::to_bytes(body, length).await {
        Ok(bytes) => Response::from_parts(head, Body::from(Bytes::from_owner(Charged { bytes, _lease: lease }))),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

struct Charged {
    bytes: Bytes,
    _lease: (Lease, Arc<()>),
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
