//! Fetches and caches OAuth tokens with the client credentials grant.

use super::tls::Tls;
use super::{Backoff, Secret};
use crate::connector::Dialer;
use crate::http::{Connection, Request, Url, token_request};
use crate::panics::lock;
use base64ct::{Base64, Base64UrlUnpadded, Encoding};
use serde_json::Value;
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// The maximum size of a token response.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// How long an authentication waits for a new token although the old one is valid. A session ends with its token.
const REFRESH_WAIT_MAX: Duration = Duration::from_secs(1);
/// When a refresh is given up, so that the next authentication starts another.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);
/// For a token that does not state its lifetime.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(60);
const LIFETIME_MAX: Duration = Duration::from_hours(24 * 365);

/// `sasl.oauthbearer.token.endpoint.url`
pub struct Endpoint {
    /// The URL as it was given.
    name: String,
    url: Url,
    request: Request,
    dialer: Dialer,
    backoff: Backoff,
    cached: Mutex<Option<CachedToken>>,
    /// Held while a token is requested.
    request_lock: Arc<tokio::sync::Mutex<()>>,
}

/// The last token.
#[derive(Clone)]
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
        Ok(Endpoint { name, url, request, dialer, backoff, cached: Mutex::default(), request_lock: Arc::default() })
    }

    /// The cached token, or a new one. Concurrent callers share one request, and a valid token does not wait for its end.
    pub async fn token(self: &Arc<Self>) -> Result<String> {
        if let Some(last) = self.valid().filter(|last| last.fresh_until <= Instant::now())
            && let Ok(request) = self.request_lock.clone().try_lock_owned()
        {
            // The refresh outlives the connection that has started it.
            let refresh = tokio::spawn(self.clone().refresh(request, last.good_until));
            let left = last.good_until.saturating_duration_since(Instant::now());
            drop(tokio::time::timeout(REFRESH_WAIT_MAX.min(left / 2), refresh).await);
        }
        if let Some(last) = self.valid() {
            return Ok(last.token);
        }
        let _request = self.request_lock.lock().await;
        match self.valid() {
            Some(last) => Ok(last.token),
            None => self.renew().await,
        }
    }

    fn valid(&self) -> Option<CachedToken> {
        lock(&self.cached).clone().filter(|last| Instant::now() < last.good_until)
    }

    /// Ends when the old token expires, so that a request that hangs does not hold up the callers who need a new one.
    async fn refresh(self: Arc<Self>, _request: OwnedMutexGuard<()>, good_until: Instant) {
        let deadline = good_until.min(Instant::now() + REFRESH_TIMEOUT);
        let why = match tokio::time::timeout_at(deadline, self.renew()).await {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("failed to get a token from {}: no response", self.name),
        };
        tracing::warn!("{why}; using the previous token until it expires");
    }

    async fn renew(&self) -> Result<String> {
        let requested_at = Instant::now();
        let describe =
            |error: Error| Error::new(error.kind(), format!("failed to get a token from {}: {error}", self.name));
        let response = self.fetch_with_retries().await.map_err(describe)?;
        let token = response["access_token"]
            .as_str()
            .ok_or_else(|| describe(Error::other("the response has no access_token")))?;
        let lifetime = lifetime(&response["expires_in"], token, SystemTime::now());
        *lock(&self.cached) = Some(CachedToken {
            token: token.to_owned(),
            // As in Kafka, a token is refreshed after 80% of its lifetime.
            fresh_until: requested_at + lifetime * 4 / 5,
            good_until: requested_at + lifetime,
        });
        Ok(token.to_owned())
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

/// `expires_in` is optional (RFC 6749), and some providers send it as a string. It is preferred to the `exp` of a JWT,
/// because it does not depend on this machine's clock.
pub(crate) fn lifetime(expires_in: &Value, token: &str, now: SystemTime) -> Duration {
    let until_exp = || {
        let claims = Base64UrlUnpadded::decode_vec(token.split('.').nth(1)?.trim_end_matches('=')).ok()?;
        let exp = seconds(&serde_json::from_slice::<Value>(&claims).ok()?["exp"])?;
        Some(exp.saturating_sub(now.duration_since(SystemTime::UNIX_EPOCH).ok()?))
    };
    seconds(expires_in).or_else(until_exp).unwrap_or(LIFETIME_DEFAULT).min(LIFETIME_MAX)
}

fn seconds(value: &Value) -> Option<Duration> {
    let seconds = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    #[test]
    fn the_lifetime_comes_from_the_response_or_the_token() {
        let jwt = |claims: Value| format!("e30.{}.", Base64UrlUnpadded::encode_string(claims.to_string().as_bytes()));
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1000);
        for (expires_in, token, expected) in [
            (json!(3600), jwt(json!({ "exp": 1500 })), 3600),
            (json!("3600"), "opaque".to_owned(), 3600),
            (json!(3599.5), "opaque".to_owned(), 3599),
            (json!(u64::MAX >> 1), "opaque".to_owned(), LIFETIME_MAX.as_secs()),
            (Value::Null, jwt(json!({ "exp": 1500 })), 500),
            (json!("soon"), jwt(json!({ "exp": 1500 })), 500),
            (Value::Null, jwt(json!({ "exp": 900 })), 0),
            (Value::Null, jwt(json!({ "sub": "me" })), 60),
            (json!(-1), "not.a.jwt".to_owned(), 60),
        ] {
            assert_eq!(lifetime(&expires_in, &token, now).as_secs(), expected, "{expires_in} {token}");
        }
    }

    async fn provider() -> (TcpListener, Arc<Endpoint>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        let url = format!("http://{}/token", listener.local_addr().expect("it is bound"));
        let endpoint = Endpoint::new(&url, "me".into(), Secret("s".into()), "read".into(), None, Backoff::default());
        (listener, Arc::new(endpoint.expect("it is valid")))
    }

    async fn respond(mut stream: TcpStream, body: &str) {
        let mut received = Vec::new();
        while !received.ends_with(b"read") {
            assert!(stream.read_buf(&mut received).await.expect("it can be read") > 0, "a request ends with its scope");
        }
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.expect("it can be written");
    }

    async fn token(endpoint: &Arc<Endpoint>) -> String {
        let token = tokio::time::timeout(Duration::from_secs(60), endpoint.token()).await;
        token.expect("it does not wait for the provider").expect("there is a token")
    }

    #[tokio::test]
    async fn a_token_is_cached_without_a_numeric_expires_in() {
        for body in [r#"{"access_token":"t","expires_in":"3600"}"#, r#"{"access_token":"t"}"#] {
            let (listener, endpoint) = provider().await;
            let once = async move { respond(listener.accept().await.expect("a client connects").0, body).await };
            assert_eq!(tokio::join!(token(&endpoint), once).0, "t");
            assert_eq!(token(&endpoint).await, "t");
        }
    }

    #[tokio::test]
    async fn a_valid_token_is_used_while_the_provider_hangs() {
        let (listener, endpoint) = provider().await;
        let (fresh_until, good_until) = (Instant::now(), Instant::now() + Duration::from_secs(3600));
        *lock(&endpoint.cached) = Some(CachedToken { token: "old".to_owned(), fresh_until, good_until });
        assert_eq!([token(&endpoint).await, token(&endpoint).await], ["old", "old"]);
        // The refresh has continued without a caller.
        let (hanging, _) = listener.accept().await.expect("a client connects");
        respond(hanging, r#"{"access_token":"new","expires_in":3600}"#).await;
        drop(endpoint.request_lock.lock().await);
        assert_eq!(token(&endpoint).await, "new");
    }

    #[tokio::test]
    async fn an_expired_token_is_not_used() {
        let (listener, endpoint) = provider().await;
        let now = Instant::now();
        *lock(&endpoint.cached) = Some(CachedToken { token: "old".to_owned(), fresh_until: now, good_until: now });
        let body = r#"{"access_token":"new"}"#;
        let once = async move { respond(listener.accept().await.expect("a client connects").0, body).await };
        assert_eq!(tokio::join!(token(&endpoint), once).0, "new");
    }
}
