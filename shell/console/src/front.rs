//! The entry point of every request: applies the guards, serves assets, and hands API calls to the console's thread.

use crate::error::ApiError;
use crate::options::Options;
use crate::worker::{self, Work};
use crate::{api, assets, guard};
use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{Semaphore, mpsc, oneshot};

/// With the streams, this leaves a third of the HTTP port's connections to `/metrics` and `/health`.
const CALLS_MAX: usize = 32;
const HEADERS: [(&str, &str); 9] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
    // Otherwise nginx holds back the events of a stream.
    ("x-accel-buffering", "no"),
    // The port has few connections and closes each at a fixed age. Idle ones would crowd out health checks, and a request on an old one would be cut off.
    ("connection", "close"),
];

struct Front {
    options: Arc<Options>,
    calls: Arc<Semaphore>,
    worker: Mutex<Option<mpsc::Sender<Work>>>,
}

/// Handles every path that has no other route. Requests must have a `ConnectInfo<SocketAddr>`.
pub fn router(options: Options) -> Router {
    let front =
        Front { options: Arc::new(options), calls: Arc::new(Semaphore::new(CALLS_MAX)), worker: Mutex::default() };
    Router::new().fallback(handle).with_state(Arc::new(front))
}

/// The URL of a console that is bound to this address, for a browser on the same machine.
pub fn url(mut address: SocketAddr, is_https: bool) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    format!("{}://{address}/", if is_https { "https" } else { "http" })
}

async fn handle(
    State(front): State<Arc<Front>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Response {
    let is_api = request.uri().path().starts_with(api::PREFIX);
    let mut response = match front.respond(peer.ip().to_canonical(), request, is_api).await {
        Ok(response) => response,
        Err(error) if is_api => error.response(),
        Err(error) => (error.status, error.message + "\n").into_response(),
    };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

impl Front {
    async fn respond(&self, peer: IpAddr, request: Request, is_api: bool) -> Result<Response, ApiError> {
        if !is_api {
            let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
            let asset =
                assets::find(request.uri().path()).filter(|_| is_get).ok_or_else(|| ApiError::missing("not found"))?;
            guard::check_client(&self.options, peer, &request)?;
            return Ok(asset);
        }
        let location = guard::check_client(&self.options, peer, &request)?;
        guard::check_origin(&self.options, request.method(), request.headers())?;
        let permit = self.calls.clone().try_acquire_owned();
        let permit = permit
            .map_err(|_| ApiError::busy(format!("the console is already handling {CALLS_MAX} requests: try again")))?;
        let peer = location.address(peer);
        let (reply, response) = oneshot::channel();
        let failed = || ApiError::unavailable("the console failed to handle the request: see the log");
        self.worker()?.try_send(Work { request, peer, location, reply, permit }).map_err(|_| failed())?;
        response.await.map_err(|_| failed())
    }

    fn worker(&self) -> Result<mpsc::Sender<Work>, ApiError> {
        let mut worker = self.worker.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(running) = worker.as_ref().filter(|running| !running.is_closed()) {
            return Ok(running.clone());
        }
        let (sender, receiver) = mpsc::channel(CALLS_MAX);
        worker::start(self.options.clone(), receiver)
            .map_err(|error| ApiError::unavailable(format!("cannot start the console's thread: {error}")))?;
        Ok(worker.insert(sender).clone())
    }
}
