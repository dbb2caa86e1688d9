//! Fetches and caches OAuth tokens with the client credentials grant.

use super::tls::Tls;
use super::{Backoff, Secret};
use crate::connector::Dialer;
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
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
    url: String,
    host: String,
    port: u16,
    authority: String,
    path: String,
    /// The value of the Authorization header.
    authorization: Secret,
    body: String,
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
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let tls = match uri.scheme_str() {
            Some("https") => Some(tls.ok_or_else(invalid)?),
            Some("http") => None,
            _ => return Err(invalid()),
        };
        let (host, authority) = (uri.host().ok_or_else(invalid)?, uri.authority().ok_or_else(invalid)?.to_string());
        if id.is_empty() || secret.0.is_empty() {
            let names =
                "sasl.oauthbearer.client.credentials.client.id and sasl.oauthbearer.client.credentials.client.secret";
            return Err(format!("{NAME} requires {names}: set them"));
        }
        let mut body = "grant_type=client_credentials".to_owned();
        if !scope.is_empty() {
            body.push_str("&scope=");
            body.extend(scope.bytes().map(|byte| match byte {
                b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
                other => format!("%{other:02X}"),
            }));
        }
        Ok(Endpoint {
            url: url.to_owned(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 }),
            authority,
            path: uri.path_and_query().map_or("/", |path| path.as_str()).to_owned(),
            authorization: Secret(format!("Basic {}", Base64::encode_string(format!("{id}:{}", secret.0).as_bytes()))),
            body,
            dialer: Dialer { tls, ..Dialer::default() },
            backoff,
            cached: Mutex::default(),
        })
    }

    /// The cached token, or a new one. Concurrent callers share one request.
    pub async fn token(&self) -> Result<String> {
        let mut cached = self.cached.lock().await;
        if let Some(last) = cached.as_ref().filter(|last| Instant::now() < last.fresh_until) {
            return Ok(last.token.clone());
        }
        let requested_at = Instant::now();
        let describe =
            |error: Error| Error::new(error.kind(), format!("failed to get a token from {}: {error}", self.url));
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
                    tracing::warn!("failed to get a token from {}, retrying: {error}", self.url);
                }
                response => return response,
            }
            tokio::time::sleep(left).await;
            wait = wait.saturating_mul(2);
        }
    }

    async fn fetch(&self) -> Result<Value> {
        let stream = self.dialer.dial(&self.host, self.port).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(Error::other)?;
        let request = Request::post(&self.path)
            .header(HOST, &self.authority)
            .header(AUTHORIZATION, &self.authorization.0)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json")
            .body(Full::new(Bytes::from(self.body.clone())))
            .map_err(Error::other)?;
        let exchange = async move {
            let response = sender.send_request(request).await.map_err(Error::other)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.map_err(Error::other)?;
            Ok::<_, Error>((status, body.to_bytes()))
        };
        // The connection future ends when the sender is dropped.
        let (_, exchange) = tokio::join!(connection, exchange);
        let (status, body) = exchange?;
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
