//! Sends requests to a registry over HTTP or HTTPS, and fails over between its URLs. Redirects are not followed.

use super::authorization::{self, Authorization, Grant};
use super::settings::{Settings, Url};
use super::tls::Tls;
use super::transport::{LocalFuture, Request, Response, Transport, TransportError};
use crate::http::Connection;
use crate::security::endpoint::lifetime;
use hyper::Method;
use hyper::header::{AUTHORIZATION, HeaderValue};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::io::ErrorKind;
use std::time::{Duration, SystemTime};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Enough for the names of several hundred thousand subjects.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The waits before the rounds of a read, while a registry is overloaded or starting.
const BACKOFFS: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(400), Duration::from_millis(1000)];
/// An older connection may have been dropped silently, by a firewall.
const IDLE_MAX: Duration = Duration::from_secs(10);

pub struct HttpTransport {
    settings: Settings,
    /// The index of the URL that responded last.
    preferred: Cell<usize>,
    idle: Cell<Option<Idle>>,
    /// An OAuth token, and when to renew it.
    token: RefCell<Option<(HeaderValue, Instant)>>,
}

struct Idle {
    connection: Connection,
    url_index: usize,
    since: Instant,
}

struct Failure {
    error: TransportError,
    /// The registry may have executed the request.
    was_sent: bool,
}

impl Transport for HttpTransport {
    fn name(&self) -> String {
        self.settings.name()
    }

    fn send(&self, mut request: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
        Box::pin(async move {
            request.headers_mut().extend(self.settings.headers.clone());
            if let Some(authorization) = self.authorization().await? {
                request.headers_mut().insert(AUTHORIZATION, authorization);
            }
            let mut backoffs = BACKOFFS.into_iter().filter(|_| request.method() == Method::GET);
            loop {
                let response = self.send_to_any(&request).await?;
                match backoffs.next().filter(|_| is_temporary(&response)) {
                    Some(backoff) => sleep(backoff).await,
                    None => return Ok(response),
                }
            }
        })
    }
}

impl HttpTransport {
    pub fn new(settings: Settings) -> HttpTransport {
        HttpTransport { settings, preferred: Cell::new(0), idle: Cell::new(None), token: RefCell::new(None) }
    }

    /// A change goes to the next URL only if the previous one cannot have received it.
    async fn send_to_any(&self, request: &Request) -> Result<Response, TransportError> {
        let (urls, is_read) = (&self.settings.urls, request.method() == Method::GET);
        let (first, mut problems, mut refusal) = (self.preferred.get(), Vec::new(), None);
        let mut is_too_large = false;
        for index in (first..urls.len()).chain(0..first) {
            match self.send_to(index, request).await {
                Ok(response) if is_read && is_temporary(&response) => refusal = Some(response),
                Ok(response) => {
                    self.preferred.set(index);
                    return Ok(response);
                }
                Err(Failure { error, was_sent }) => {
                    is_too_large |= error.is_too_large;
                    let why = error.why;
                    problems.push(if urls.len() > 1 { format!("{}: {why}", urls[index]) } else { why });
                    if was_sent && !is_read {
                        problems.push("the request may have been executed".to_owned());
                        break;
                    }
                }
            }
        }
        refusal.ok_or_else(|| TransportError { why: problems.join("; "), is_too_large })
    }

    async fn send_to(&self, url_index: usize, request: &Request) -> Result<Response, Failure> {
        let (url, unsent) =
            (&self.settings.urls[url_index], |why: String| Failure { error: why.into(), was_sent: false });
        let mut request = request.clone();
        let target = format!("{}{}", url.prefix(), request.uri()).parse();
        *request.uri_mut() = target.map_err(|_| unsent("the request's URL is too long".to_owned()))?;
        // The server may be closing an idle connection, so only what can be repeated is sent over one.
        let is_usable = |idle: &Idle| idle.url_index == url_index && idle.since.elapsed() < IDLE_MAX;
        if let Some(mut idle) = self.idle.take().filter(|idle| is_usable(idle) && request.method() == Method::GET)
            && let Ok(response) = self.exchange(&mut idle.connection, url, request.clone()).await
        {
            self.idle.set(Some(Idle { since: Instant::now(), ..idle }));
            return Ok(response);
        }
        let mut connection = self.connect(url, self.settings.tls.as_ref()).await.map_err(unsent)?;
        let response =
            self.exchange(&mut connection, url, request).await.map_err(|error| Failure { error, was_sent: true })?;
        self.idle.set(Some(Idle { connection, url_index, since: Instant::now() }));
        Ok(response)
    }

    async fn connect(&self, url: &Url, tls: Option<&Tls>) -> Result<Connection, String> {
        let connecting = async {
            let stream = TcpStream::connect((url.host.as_str(), url.port)).await.map_err(|error| error.to_string())?;
            // Nagle's algorithm would only delay small requests, so a failure is ignored.
            let _ = stream.set_nodelay(true);
            let connection = match tls.filter(|_| url.is_tls) {
                Some(tls) => Connection::over(url, tls.wrap(&url.host, stream).await?).await,
                None => Connection::over(url, stream).await,
            };
            connection.map_err(|error| error.to_string())
        };
        let limit = self.settings.connect_timeout;
        timeout(limit, connecting).await.map_err(|_| format!("no connection within {} ms", limit.as_millis()))?
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        url: &Url,
        request: Request,
    ) -> Result<Response, TransportError> {
        let limit = self.settings.read_timeout;
        let response = timeout(limit, connection.send(request, RESPONSE_BYTES_MAX)).await;
        let response = response.map_err(|_| format!("no response within {} ms", limit.as_millis()))?;
        response.map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => TransportError {
                why: format!("the response is larger than {} MiB", RESPONSE_BYTES_MAX >> 20),
                is_too_large: true,
            },
            ErrorKind::InvalidData if !url.is_tls => {
                format!("{error}: check the port, and use https:// if the registry uses TLS").into()
            }
            _ => error.to_string().into(),
        })
    }

    async fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let grant = match &self.settings.authorization {
            None => return Ok(None),
            Some(Authorization::Fixed(value)) => return Ok(Some(value.clone())),
            Some(Authorization::TokenFile(path)) => return authorization::read_token(path).map(Some),
            Some(Authorization::Grant(grant)) => grant,
        };
        let cached = self.token.borrow().clone();
        if let Some((token, _)) = cached.filter(|(_, renew_at)| Instant::now() < *renew_at) {
            return Ok(Some(token));
        }
        let fetched = self.fetch_token(grant).await;
        let (token, renew_at) = fetched.map_err(|why| format!("failed to get a token from {}: {why}", grant.url))?;
        self.token.replace(Some((token.clone(), renew_at)));
        Ok(Some(token))
    }

    async fn fetch_token(&self, grant: &Grant) -> Result<(HeaderValue, Instant), String> {
        let requested_at = Instant::now();
        let mut connection = self.connect(&grant.url, self.settings.token_tls.as_ref()).await?;
        let response =
            self.exchange(&mut connection, &grant.url, (*grant.request).clone()).await.map_err(|error| error.why)?;
        if !response.status().is_success() {
            return Err(format!("HTTP {}", response.status()));
        }
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let token = body["access_token"].as_str().ok_or("the response has no access_token")?;
        // As in Kafka, a token is renewed after 80% of its lifetime.
        let lifetime = lifetime(&body["expires_in"], token, SystemTime::now());
        Ok((authorization::header("Bearer", token)?, requested_at + lifetime * 4 / 5))
    }
}

fn is_temporary(response: &Response) -> bool {
    matches!(response.status().as_u16(), 408 | 429 | 500 | 502..=504)
}
