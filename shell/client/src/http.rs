//! The HTTP/1.1 client for OAuth tokens, signing keys, schema registries and health probes. It follows no redirect and uses no
//! proxy, so credentials go only to the configured host. Shared with Vltava's broker and tools; not part of this crate's stable API.
//!
//! It is built on hyper, because reqwest would add dozens of crates to an application's default build.

use crate::connector::{Dialer, Duplex};
use crate::security::Tls;
use crate::security::ssl_options::Options;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::Uri;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;

/// Its URI has only a path and a query.
pub type Request = hyper::Request<Bytes>;
pub type Response = hyper::Response<Bytes>;

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// A URL without its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    pub is_tls: bool,
    pub host: String,
    pub port: u16,
    pub authority: String,
    /// The path and query.
    pub target: String,
}

impl Url {
    /// Also returns its `USER:PASSWORD`, still percent-encoded.
    pub fn parse(text: &str) -> Option<(Url, Option<String>)> {
        let uri: Uri = text.parse().ok()?;
        let (is_tls, default_port) = match uri.scheme_str()?.to_ascii_lowercase().as_str() {
            "https" => (true, 443),
            "http" => (false, 80),
            _ => return None,
        };
        let whole = uri.authority()?.as_str();
        let (user_info, authority) = whole.rsplit_once('@').map_or((None, whole), |(user, rest)| (Some(user), rest));
        let host = uri.host().filter(|host| !host.is_empty())?;
        let port = if authority == host { default_port } else { uri.port_u16()? };
        let (host, authority) = (host.trim_matches(['[', ']']).to_owned(), authority.to_owned());
        let target = uri.path_and_query().map_or("/", |target| target.as_str()).to_owned();
        Some((Url { is_tls, host, port, authority, target }, user_info.map(str::to_owned)))
    }

    /// What precedes the paths of an API at this URL.
    pub fn prefix(&self) -> &str {
        self.target.split('?').next().unwrap_or_default().trim_end_matches('/')
    }
}

/// Leaves out the query, which may have a secret.
impl std::fmt::Display for Url {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}://{}{}", if self.is_tls { "https" } else { "http" }, self.authority, self.prefix())
    }
}

/// A connection for one request at a time. It has no time limit of its own, and is closed on drop.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    authority: HeaderValue,
}

impl Connection {
    pub(crate) async fn open(url: &Url, dialer: &Dialer) -> Result<Connection> {
        Connection::over(url, dialer.dial(&url.host, url.port).await?).await
    }

    /// `stream` is connected to the URL's host, with TLS if the URL needs it.
    pub async fn over(url: &Url, stream: impl Duplex + 'static) -> Result<Connection> {
        let authority = HeaderValue::from_str(&url.authority).map_err(Error::other)?;
        let (sender, driver) = handshake(TokioIo::new(Box::new(stream) as Box<dyn Duplex>)).await.map_err(not_http)?;
        // It ends when the sender is dropped, and its errors reach the request.
        tokio::spawn(driver);
        Ok(Connection { sender, authority })
    }

    /// Returns the response, whatever its status. Fails with `InvalidData` if the peer sends no HTTP header, and with
    /// `FileTooLarge` if the body exceeds `bytes_max`.
    pub async fn send(&mut self, mut request: Request, bytes_max: usize) -> Result<Response> {
        request.headers_mut().insert(HOST, self.authority.clone());
        self.sender.ready().await.map_err(not_http)?;
        let (head, body) = self.sender.send_request(request.map(Full::new)).await.map_err(not_http)?.into_parts();
        let body = Limited::new(body, bytes_max).collect().await.map_err(|error| {
            Error::new(if error.is::<LengthLimitError>() { ErrorKind::FileTooLarge } else { ErrorKind::Other }, error)
        })?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

fn not_http(error: hyper::Error) -> Error {
    let cause = std::error::Error::source(&error).map(|cause| format!(" ({cause})")).unwrap_or_default();
    Error::new(ErrorKind::InvalidData, format!("{error}{cause}"))
}

/// The request of OAuth's client credentials grant. `client` is the Authorization header, and `scope` may be empty.
pub fn token_request(url: &Url, client: &[u8], scope: &str) -> Result<Request> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    let parameter = if scope.is_empty() { "" } else { "&scope=" };
    let body = format!("grant_type=client_credentials{parameter}{}", utf8_percent_encode(scope, RESERVED));
    let mut client = HeaderValue::from_bytes(client).map_err(Error::other)?;
    client.set_sensitive(true);
    let request = hyper::Request::post(&url.target).header(AUTHORIZATION, client).header(ACCEPT, "application/json");
    request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(body.into()).map_err(Error::other)
}

/// A GET request on a connection of its own.
pub struct Get<'a> {
    pub url: &'a str,
    /// The stores for `https://`. Without them, the URL must have `http://`.
    pub tls: Option<&'a Options>,
    pub authorization: Option<&'a str>,
    pub bytes_max: usize,
    pub timeout: Duration,
}

impl Get<'_> {
    /// Returns the response, whatever its status.
    pub async fn send(&self) -> Result<Response> {
        let (url, _) = Url::parse(self.url).ok_or_else(|| Error::other("invalid URL"))?;
        let tls = url.is_tls.then(|| Tls::new(self.tls.ok_or("expected http://")?.clone()).map(Arc::new));
        let dialer = Dialer { tls: tls.transpose().map_err(Error::other)?, ..Dialer::default() };
        let request = hyper::Request::get(&url.target);
        let request = self.authorization.iter().fold(request, |request, value| request.header(AUTHORIZATION, *value));
        let request = request.body(Bytes::new()).map_err(Error::other)?;
        let exchange = async { Connection::open(&url, &dialer).await?.send(request, self.bytes_max).await };
        let response = tokio::time::timeout(self.timeout, exchange).await;
        response.map_err(|_| Error::new(ErrorKind::TimedOut, "the request timed out"))?
    }

    pub fn send_blocking(&self) -> Result<Response> {
        let send = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(self.send());
        // The caller's thread may be running an async runtime, in which no other can start.
        std::thread::scope(|scope| scope.spawn(send).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Blocks until a small file, such as a JWKS, has arrived. `tls` has the trust store, and `http://` needs `allows_http`.
pub fn download(url: &str, tls: &Options, allows_http: bool, bytes_max: usize) -> std::result::Result<Vec<u8>, String> {
    if !Url::parse(url).is_some_and(|(url, _)| url.is_tls || allows_http) {
        return Err("expected https://HOST:PORT/PATH or file:///PATH".to_owned());
    }
    let get = Get { url, tls: Some(tls), authorization: None, bytes_max, timeout: DOWNLOAD_TIMEOUT };
    let response = get.send_blocking().map_err(|error| error.to_string())?;
    if response.status().is_success() { Ok(response.into_body().into()) } else { Err(response.status().to_string()) }
}
