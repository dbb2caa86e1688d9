//! Downloads a small file over HTTPS, such as a JWKS.

use super::ssl_options::Options;
use super::tls::Tls;
use crate::connector::Dialer;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::header::HOST;
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use std::io::Error;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Blocks until the response has arrived. `tls` has the trust store, and `http://` needs `allows_http`.
pub fn get(url: &str, tls: &Options, allows_http: bool, bytes_max: usize) -> Result<Vec<u8>, String> {
    // The caller's thread may be running an async runtime, in which no other can start.
    let fetched = std::thread::scope(|scope| scope.spawn(|| fetch(url, tls, allows_http, bytes_max)).join());
    fetched.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn fetch(url: &str, tls: &Options, allows_http: bool, bytes_max: usize) -> Result<Vec<u8>, String> {
    let uri: Uri = url.parse().map_err(|_| "invalid URL".to_owned())?;
    let (host, tls, default_port) = match (uri.scheme_str(), uri.host()) {
        (Some("https"), Some(host)) => (host, Some(Arc::new(Tls::new(tls.clone())?)), 443),
        (Some("http"), Some(host)) if allows_http => (host, None, 80),
        _ => return Err("expected https://HOST:PORT/PATH or file:///PATH".to_owned()),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let fetching = async {
        let dialer = Dialer { tls, ..Dialer::default() };
        let stream = dialer.dial(host.trim_matches(['[', ']']), uri.port_u16().unwrap_or(default_port)).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(Error::other)?;
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let authority = uri.authority().map_or(host, |authority| authority.as_str());
        let request = Request::get(path).header(HOST, authority).body(Empty::<Bytes>::new()).map_err(Error::other)?;
        let exchange = async move {
            let response = sender.send_request(request).await.map_err(Error::other)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), bytes_max).collect().await.map_err(Error::other)?;
            if status.is_success() { Ok(body.to_bytes().to_vec()) } else { Err(Error::other(status.to_string())) }
        };
        // The connection future ends when the sender is dropped.
        tokio::join!(connection, exchange).1
    };
    let fetched =
        runtime.map_err(|error| error.to_string())?.block_on(async { tokio::time::timeout(TIMEOUT, fetching).await });
    fetched.map_err(|_| "the request timed out".to_owned())?.map_err(|error| error.to_string())
}
