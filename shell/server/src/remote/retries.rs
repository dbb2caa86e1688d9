//! Retries the requests of a command through throttling and short outages. Unlike a broker, it has no later attempt.
//!
//! This is below the library, so that a listing continues at its page, and all requests share the decision to give up. Every request
//! is idempotent, because an object never changes.
//!
//! A request is retried for five minutes, unless the endpoint has never responded. The first start of a new or restored
//! node does the same.

use super::archive::ColdObjects;
use super::timeouts::Timeouts;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A signature is valid for 15 minutes.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(300);
/// An upload on a slow link needs these to reach its full timeout.
const ATTEMPTS_MIN: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
const NOTICE_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(super) struct Retries {
    pub time: Duration,
    pub cold: Arc<ColdObjects>,
}

/// Without retries, it is a broker's.
#[derive(Debug)]
pub(super) struct Connector(pub Option<Retries>);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = Timeouts::DEFAULT.connect(options)?;
        let Some(retries) = self.0.clone() else { return Ok(client) };
        let (has_responded, has_notified, has_given_up) = Default::default();
        Ok(HttpClient::new(Retrying { client, retries, has_responded, has_notified, has_given_up }))
    }
}

#[derive(Debug)]
struct Retrying {
    client: HttpClient,
    retries: Retries,
    /// Until then, a failed connection is more likely a wrong endpoint than an outage.
    has_responded: AtomicBool,
    has_notified: AtomicBool,
    has_given_up: AtomicBool,
}

#[async_trait::async_trait]
impl HttpService for Retrying {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (started, mut pause, mut attempts) = (Instant::now(), FIRST_PAUSE, 0);
        loop {
            let result = match self.attempt(request.clone()).await {
                Ok((response, false)) => return Ok(response),
                failed => failed.map(|(response, _)| response),
            };
            attempts += 1;
            self.has_given_up.fetch_or(attempts >= ATTEMPTS_MIN && started.elapsed() >= self.retries.time, Relaxed);
            if self.has_given_up.load(Relaxed) || !self.has_responded.load(Relaxed) {
                return result;
            }
            let cause = result.map_or_else(|error| error.to_string(), |response| response.status().to_string());
            if started.elapsed() >= NOTICE_AFTER && !self.has_notified.swap(true, Relaxed) {
                eprintln!(
                    "note: requests to the bucket fail ({cause}); retrying each for up to {} s",
                    self.retries.time.as_secs()
                );
            }
            // The jitter keeps parallel requests from returning together.
            tokio::time::sleep(pause * (50 + getrandom::u32().unwrap_or(0) % 100) / 100).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }
}

impl Retrying {
    /// Also returns whether the response is a transient error. The library resumes the download of an object, but of nothing else.
    async fn attempt(&self, request: HttpRequest) -> Result<(HttpResponse, bool), HttpError> {
        let mut query = request.uri().query().unwrap_or_default().split('&');
        let is_listing = query.any(|it| ["list-type=2", "comp=list", "versions="].contains(&it));
        let has_body = request.body().content_length() > 0;
        let response = self.client.execute(request).await?;
        self.has_responded.store(true, Relaxed);
        let is_transient = matches!(response.status().as_u16(), 408 | 429 | 500 | 502..=504);
        if is_transient || !(is_listing || has_body) {
            return Ok((response, is_transient));
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        if is_listing {
            self.retries.cold.note_listing(&body);
        }
        let is_transient = has_body && super::errors::has_transient_code(&String::from_utf8_lossy(&body));
        Ok((HttpResponse::from_parts(head, body.into()), is_transient))
    }
}
