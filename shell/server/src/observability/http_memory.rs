//! Charges HTTP responses to the memory budget until they are sent.
//!
//! While that memory is short, a scrape waits for up to 3 s, other responses above 32 KiB get status 503, and a client
//! that reads nothing for a second is closed. While all 64 connections are open, so is an idle one.

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker::types::memory::{Budget, Lease, Pool, SETTING};
use std::sync::Arc;

/// A smaller response is always sent: a health check, or the result of a change that has already been made.
const GUARANTEED_BYTES: u64 = 32 << 10;

pub struct HttpMemory {
    budget: Arc<Budget>,
    /// Each admitted response holds a reference.
    responses: Arc<()>,
}

impl HttpMemory {
    pub fn new(budget: Arc<Budget>) -> Arc<HttpMemory> {
        Arc::new(HttpMemory { budget, responses: Arc::default() })
    }

    fn admit(&self, bytes: Bytes) -> Result<Bytes, String> {
        // One response is sent whatever its size, also beside the console's searches.
        if bytes.len() > self.budget.free(Pool::Http) && Arc::strong_count(&self.responses) > 1 {
            return Err(refusal(&self.budget));
        }
        Ok(charged(&self.budget, bytes, Some(self.responses.clone())))
    }
}

/// Counting a refusal makes the listener close the connections that do not read their responses.
pub fn refusal(budget: &Budget) -> String {
    budget.count_refusal(Pool::Http);
    format!("the memory for HTTP responses is in use; retry, or raise {SETTING}\n")
}

pub fn unavailable(why: String) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], why).into_response()
}

/// A streamed response is passed on, because its handler charges what it holds.
pub async fn charge(State(memory): State<Arc<HttpMemory>>, request: Request, next: Next) -> Response {
    let response = next.run(request).await;
    if response.body().size_hint().exact().is_none_or(|length| length <= GUARANTEED_BYTES) {
        return response;
    }
    let (head, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, usize::MAX).await.map_err(|error| format!("{error}\n"));
    bytes
        .and_then(|bytes| memory.admit(bytes))
        .map_or_else(unavailable, |it| Response::from_parts(head, Body::from(it)))
}

pub fn charged(budget: &Arc<Budget>, bytes: Bytes, response: Option<Arc<()>>) -> Bytes {
    Bytes::from_owner(Charged { _lease: budget.charge(Pool::Http, bytes.len()), bytes, _response: response })
}

struct Charged {
    bytes: Bytes,
    _lease: Lease,
    _response: Option<Arc<()>>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_charged_until_it_is_dropped() {
        let memory = HttpMemory::new(Budget::with_limits(0, |_| 300_000));
        let pages = [(); 3].map(|()| memory.admit(vec![0; 120_000].into()));
        assert_eq!(
            (pages.each_ref().map(Result::is_ok), memory.budget.used(Pool::Http)),
            ([true, true, false], 240_000)
        );
        drop(pages);
        assert!(memory.admit(vec![0; 400_000].into()).is_ok());
        assert_eq!(memory.budget.used(Pool::Http), 0);
    }
}
