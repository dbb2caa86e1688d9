//! Fetches and caches OAuth tokens with the client credentials grant.

use super::tls::Tls;
use super::{Backoff, Secret};
use crate::connector::Dialer;
use crate::http::{Connection, Request, Url, token_request};
use base64ct::{Base64, Encoding};
use serde_json::Value;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The maximum size of a token response.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// `sasl.oauthbearer.token.endpoint.url`
pub struct Endpoint {
    /// The URL as it was given.
    name: String,
    url: Url,
    request: Request,
    dialer: Dialer,
    backoff: Backoff,
    cached: Mutex<Option<CachedToken>>,
}

/// The last token.
struct CachedToken {
    token: String,
    /// When to refresh the token, and until when it stays usable if the refresh fails.
    fresh_until: Instant,
    good_until: Instant,
}

impl Endpoint {
    pub fn new(
        url: &str,
        id: String,
        secret: Secret,
        scope: String,
        tls: Option<Arc<Tls>>,
        backoff: Backoff,
    ) -> std::result::Result<Endpoint, String> {
        const NAME: &str = "sasl.oauthbearer.token.endpoint.url";
        let invalid = || format!("{NAME}={url}: expected https://HOST:PORT/PATH or file:///PATH");
        let (name, (url, _)) = (url.to_owned(), Url::parse(url).ok_or_else(invalid)?);
        let tls = url.is_tls.then(|| tls.ok_or_else(invalid)).transpose()?;
        if id.is_empty() || secret.0.is_empty() {
            let names =
                "sasl.oauthbearer.client.credentials.client.id and sasl.oauthbearer.client.credentials.client.secret";
            return Err(format!("{NAME} requires {names}: set them"));
        }
        let client = format!("Basic {}", Base64::encode_string(format!("{id}:{}", secret.0).as_bytes()));
        let request = token_request(&url, client.as_bytes(), &scope).map_err(|_| invalid())?;
        let dialer = Dialer { tls, ..Dialer::default() };
        Ok(Endpoint { name, url, request, dialer, backoff, cached: Mutex::default() })
    }

    /// The cached token, or a new one. Concurrent callers share one request.
    pub async fn token(&self) -> Result<String> {
        let mut cached = self.cached.lock().await;
        if let Some(last) = cached.as_ref().filter(|last| Instant::now() < last.fresh_until) {
            return Ok(last.token.clone());
        }
        let requested_at = Instant::now();
        let describe =
            |error: Error| Error::new(error.kind(), format!("failed to get a token from {}: {error}", self.name));
        let response = match (self.fetch_with_retries().await, cached.as_ref()) {
            (Err(_), Some(last)) if Instant::now() < last.good_until => return Ok(last.token.clone()),
            (response, _) => response.map_err(describe)?,
        };
        let token = response["access_token"]
            .as_str()
            .ok_or_else(|| describe(Error::other("the response has no access_token")))?;
        // As in Kafka, a token is refreshed after 80% of its lifetime.
        let seconds = response["expires_in"].as_u64().unwrap_or(0).min(86_400 * 365);
        let (token, lifetime) = (token.to_owned(), Duration::from_secs(seconds));
        *cached = Some(CachedToken {
            token: token.clone(),
            fresh_until: requested_at + lifetime * 4 / 5,
            good_until: requested_at + lifetime,
        });
        Ok(token)
    }

    /// Retries after transient server and network errors.
    async fn fetch_with_retries(&self) -> Result<Value> {
        let give_up = Instant::now() + Duration::from_millis(self.backoff.most_ms);
        let mut wait = Duration::from_millis(self.backoff.first_ms);
        loop {
            let response = self.fetch().await;
            let left = give_up.saturating_duration_since(Instant::now()).min(wait);
            match response {
                Err(error) if error.kind() != ErrorKind::PermissionDenied && !left.is_zero() => {
                    tracing::warn!("failed to get a token from {}, retrying: {error}", self.name);
                }
                response => return response,
            }
            tokio::time::sleep(left).await;
            wait = wait.saturating_mul(2);
        }
    }

    async fn fetch(&self) -> Result<Value> {
        let mut connection = Connection::open(&self.url, &self.dialer).await?;
        let response = connection.send(self.request.clone(), RESPONSE_BYTES_MAX).await?;
        let (status, body) = (response.status(), response.into_body());
        if !status.is_success() {
            // Timeouts, rate limits and server errors are transient.
            let is_retriable = matches!(status.as_u16(), 408 | 425 | 429) || !status.is_client_error();
            let kind = if is_retriable { ErrorKind::Other } else { ErrorKind::PermissionDenied };
            let excerpt: String = String::from_utf8_lossy(&body).chars().take(300).collect();
            return Err(Error::new(kind, format!("HTTP {status}: {excerpt}")));
        }
        serde_json::from_slice(&body).map_err(|error| Error::other(format!("the response is not valid JSON: {error}")))
    }
}
