//! Charges HTTP responses to the memory budget until they are sent, and lets concurrent scrapes share one page.

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::response::Parts;
use axum::http::{Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker::types::memory::{Budget, Lease, Pool, SETTING};
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Mutex, OnceCell};

/// A smaller response is always sent: a health check, or the result of a change that has already been made.
const GUARANTEED_BYTES: usize = 32 << 10;
/// How long a scrape waits for memory, because Prometheus would report the node as down. The listener closes the connections that
/// do not read their responses sooner.
const SCRAPE_WAIT_MAX: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(50);

/// A response that is complete and charged, or why there is none.
type Page = Result<(Parts, Bytes), String>;

pub struct HttpMemory {
    budget: Arc<Budget>,
    /// Held while `/metrics` is built and waits for memory, so that only one such page exists outside the pool.
    scraping: Mutex<()>,
    /// The page for the scrapes that have arrived since the last one began. None of them gets values older than its request.
    next_scrape: std::sync::Mutex<Weak<OnceCell<Page>>>,
    /// Each charged response holds a reference.
    responses: Arc<()>,
}

impl HttpMemory {
    pub fn new(budget: Arc<Budget>) -> Arc<HttpMemory> {
        let (scraping, next_scrape) = Default::default();
        Arc::new(HttpMemory { budget, scraping, next_scrape, responses: Arc::default() })
    }

    async fn scrape(&self, build: impl Future<Output = Response>) -> Page {
        let next_scrape = || self.next_scrape.lock().unwrap_or_else(PoisonError::into_inner);
        let page = next_scrape().upgrade().unwrap_or_default();
        *next_scrape() = Arc::downgrade(&page);
        let build = async || {
            let _scraping = self.scraping.lock().await;
            *next_scrape() = Weak::new();
            self.charged(build.await, SCRAPE_WAIT_MAX).await
        };
        page.get_or_init(build).await.clone()
    }

    async fn charged(&self, response: Response, mut wait: Duration) -> Page {
        let (head, body) = response.into_parts();
        let bytes = axum::body::to_bytes(body, usize::MAX).await.map_err(|error| format!("{error}\n"))?;
        // One response is sent whatever its size, also beside the console's searches.
        while bytes.len() > self.budget.free(Pool::Http).max(GUARANTEED_BYTES) && Arc::strong_count(&self.responses) > 1
        {
            self.budget.count_refusal(Pool::Http);
            let refusal = || format!("the memory for HTTP responses is in use; retry, or raise {SETTING}\n");
            wait = wait.checked_sub(RETRY).ok_or_else(refusal)?;
            tokio::time::sleep(RETRY).await;
        }
        let lease = self.budget.charge(Pool::Http, bytes.len());
        Ok((head, Bytes::from_owner(Charged { bytes, _lease: lease, _response: self.responses.clone() })))
    }
}

/// A streamed response is passed on, because its handler charges what it holds.
pub async fn charge(State(memory): State<Arc<HttpMemory>>, request: Request, next: Next) -> Response {
    let page = if request.method() == Method::GET && request.uri().path() == "/metrics" {
        memory.scrape(next.run(request)).await
    } else {
        let response = next.run(request).await;
        if response.body().size_hint().exact().is_none_or(|length| length <= GUARANTEED_BYTES as u64) {
            return response;
        }
        memory.charged(response, Duration::ZERO).await
    };
    match page {
        Ok((head, bytes)) => Response::from_parts(head, Body::from(bytes)),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], why).into_response(),
    }
}

struct Charged {
    bytes: Bytes,
    _lease: Lease,
    _response: Arc<()>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU8, Ordering};

    #[tokio::test]
    async fn scrapes_share_a_page_that_began_after_them_and_is_charged_until_it_is_dropped() {
        let (memory, built) = (HttpMemory::new(Budget::new(10_000_000)), AtomicU8::new(0));
        let build = async || {
            let number = built.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            vec![number; 120_000].into_response()
        };
        let pages = tokio::join!(biased; memory.scrape(build()), memory.scrape(build()), memory.scrape(build()));
        let pages = <[Page; 3]>::from(pages).map(|page| page.expect("there is room for two").1);
        assert_eq!((pages.each_ref().map(|page| page[0]), memory.budget.used(Pool::Http)), ([0, 1, 1], 240_000));
        assert!(memory.charged(build().await, Duration::ZERO).await.is_err());
        drop(pages);
        assert!(memory.charged(vec![0; 400_000].into_response(), Duration::ZERO).await.is_ok());
        assert_eq!(memory.budget.used(Pool::Http), 0);
    }
}
