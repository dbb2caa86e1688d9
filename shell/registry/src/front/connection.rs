//! Serves one connection: its TLS handshake and its HTTP requests.

use super::audit::Audit;
use super::authentication::Certificate;
use super::buffers::{self, Buffers};
use super::slots::Slot;
use super::{Front, Peer, Stream, Tls, guard};
use crate::error_response;
use axum::body::Bytes;
use axum::http::header::{self, HeaderValue};
use axum::http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

pub const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// For receiving a body, and for sending one.
const TRANSFER_MAX: Duration = Duration::from_secs(30);
/// Longer than any timeout within the registry.
const ANSWER_MAX: Duration = Duration::from_secs(120);
/// The request line and the headers, which may hold a large token.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// What all connections share.
pub struct Context {
    pub front: Front,
    pub hosts: guard::Hosts,
    pub idle_max: Duration,
    pub buffers: Buffers,
}

struct Connection {
    context: Arc<Context>,
    peer: Peer,
    has_tls: bool,
    slot: Arc<Slot>,
}

/// Starts the idle time once a response has been written.
struct Sending(Arc<Connection>);

impl Drop for Sending {
    fn drop(&mut self) {
        self.0.slot.set_idle(self.0.context.idle_max);
    }
}

pub async fn serve(context: Arc<Context>, stream: TcpStream, address: IpAddr, slot: Arc<Slot>) {
    let exchange = async {
        let (stream, peer) = secure(&context.front, stream, address).await?;
        let has_tls = context.front.0.options.tls != Tls::Off && !peer.is_unsecured;
        slot.set_idle(context.idle_max);
        let connection = Arc::new(Connection { context, peer, has_tls, slot: slot.clone() });
        let service = service_fn(move |request| connection.clone().respond(request));
        let mut builder = http1::Builder::new();
        // Without vectored writes, hyper would copy a response out of the memory that is counted.
        builder.max_buf_size(HEAD_BYTES_MAX).writev(true).header_read_timeout(None::<Duration>);
        let served = builder.serve_connection(TokioIo::new(stream), service);
        served.await.ok()
    };
    tokio::select! {
        _ = exchange => {}
        () = slot.expired() => {}
    }
}

/// `None` if the handshake fails.
async fn secure(front: &Front, stream: TcpStream, address: IpAddr) -> Option<(Box<dyn Stream>, Peer)> {
    let options = &front.0.options;
    let mut peer = Peer { address, certificate: Certificate::Absent, is_unsecured: false };
    if options.tls == Tls::Off {
        return Some((Box::new(stream), peer));
    }
    let mut first = [0];
    stream.peek(&mut first).await.ok().filter(|count| *count > 0)?;
    if options.tls == Tls::Optional && first[0] != TLS_HANDSHAKE {
        return Some((Box::new(stream), Peer { is_unsecured: true, ..peer }));
    }
    let is_current = front.access().await.is_some();
    match options.host.accept_tls(stream).await {
        Ok((stream, name)) => {
            if let Some(name) = name {
                peer.certificate = if is_current { Certificate::Verified(name) } else { Certificate::Unchecked };
            }
            Some((stream, peer))
        }
        Err(reason) => {
            front.0.logins.note_failure("SSL", &reason?, &Audit { host: options.host.clone(), address });
            None
        }
    }
}

impl Connection {
    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        self.slot.set_busy(ANSWER_MAX);
        let mut response = self.answer(request).await;
        let headers = response.headers_mut();
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if self.peer.certificate == Certificate::Unchecked {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        // A client that does not read must not keep others out.
        self.slot.set_idle(TRANSFER_MAX);
        Ok(self.context.buffers.hold(response, Sending(self.clone())).map(Full::new))
    }

    /// Only an authenticated client's body is stored.
    async fn answer(&self, request: Request<Incoming>) -> Response<Bytes> {
        let (head, mut body) = request.into_parts();
        // A certificate for the page's host name is beyond DNS rebinding.
        let hosts = (!self.has_tls).then_some(&self.context.hosts);
        let admitted = match guard::check(&head.headers, hosts) {
            Ok(()) => self.context.front.admit(&head.headers, &self.peer).await.map_err(|refusal| refusal.response()),
            Err(reason) => Err(error_response(403, 40301, reason)),
        };
        self.slot.set_idle(TRANSFER_MAX);
        let refusal = match admitted {
            Ok(caller) => match self.context.buffers.read(&mut body).await {
                Ok(bytes) => {
                    self.slot.set_busy(ANSWER_MAX);
                    return self.context.front.0.registry.call(Request::from_parts(head, bytes), caller).await;
                }
                Err(error) => error.response(),
            },
            Err(refusal) => refusal,
        };
        // Such a client sends the body only if it is asked to.
        if !head.headers.contains_key(header::EXPECT) {
            buffers::discard(&mut body).await;
        }
        refusal
    }
}
