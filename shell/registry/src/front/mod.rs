//! The way into the registry for clients: its HTTP server, and authentication and authorization as on a Kafka listener.

mod audit;
mod authentication;
mod authorization;
mod buffers;
mod connection;
mod guard;
mod host;
mod server;
mod slots;

pub use authorization::SUBJECT_PREFIX;
pub use host::{Access, BoxFuture, Handshake, Host, Stream};
pub use server::Endpoint;

use crate::{Caller, Registry, error_response};
use audit::Audit;
use authentication::{Certificate, Logins, Refusal};
use authorization::User;
use axum::body::Bytes;
use axum::http::{HeaderMap, Request, Response, header};
use metadata::acl::{ANONYMOUS, AclIndex, Authorizer};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;

/// Whether the registry's port uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    Off,
    Required,
    /// While a cluster is being secured, clients without TLS are served as anonymous.
    Optional,
}

pub struct Options {
    pub tls: Tls,
    /// Every request needs a password or a token.
    pub has_sasl: bool,
    pub authorizer: Option<Authorizer>,
    pub host: Arc<dyn Host>,
}

#[derive(Clone)]
pub struct Front(Arc<Shared>);

struct Shared {
    registry: Registry,
    options: Options,
    logins: Arc<Logins>,
    /// The last answer of the host, and when it was asked.
    access: Mutex<Option<(Instant, Option<Arc<Access>>)>>,
}

/// What the connection says about a request's sender.
#[derive(Clone, Debug)]
struct Peer {
    address: IpAddr,
    certificate: Certificate,
    /// It connected without TLS, under `Tls::Optional`.
    is_unsecured: bool,
}

impl Front {
    /// Starts nothing.
    pub fn new(registry: Registry, options: Options) -> Result<Front, String> {
        let logins = Arc::new(Logins::new()?);
        Ok(Front(Arc::new(Shared { registry, options, logins, access: Mutex::default() })))
    }

    /// Authenticates a request by its Authorization header, authorizes it and answers it. It needs a Tokio runtime with timers.
    pub async fn handle(&self, request: Request<Bytes>, peer: IpAddr) -> Response<Bytes> {
        let peer = Peer { address: peer.to_canonical(), certificate: Certificate::Absent, is_unsecured: false };
        match self.admit(request.headers(), &peer).await {
            Ok(caller) => self.0.registry.call(request, caller).await,
            Err(refusal) => refusal.response(),
        }
    }

    async fn admit(&self, headers: &HeaderMap, peer: &Peer) -> Result<Arc<dyn Caller>, Refusal> {
        let Options { tls, has_sasl, authorizer, host } = &self.0.options;
        let audit = Audit { host: host.clone(), address: peer.address };
        if *tls == Tls::Off && !has_sasl && authorizer.is_none() {
            return Ok(Arc::new(User::new(ANONYMOUS, None, AclIndex::default(), audit)));
        }
        let access = self.access().await.ok_or(Refusal::NoMetadata)?;
        let name = match (&peer.certificate, peer.is_unsecured) {
            (_, true) => None,
            (Certificate::Unchecked, _) => return Err(Refusal::NoMetadata),
            (Certificate::Absent, _) if access.requires_certificate => return Err(Refusal::NoCertificate),
            _ if *has_sasl => Some(self.0.logins.authenticate(headers, &access, &audit).await?),
            (Certificate::Verified(name), _) => Some(self.0.logins.certified(name, &audit)),
            (Certificate::Absent, _) => None,
        };
        let principal = name.map_or_else(|| ANONYMOUS.to_owned(), |name| format!("User:{name}"));
        Ok(Arc::new(User::new(&principal, authorizer.clone(), access.image.rules().clone(), audit)))
    }

    /// As of this call or later. Concurrent requests share one query, so that they cannot flood the node's control plane.
    async fn access(&self) -> Option<Arc<Access>> {
        let arrival = Instant::now();
        let mut last = self.0.access.lock().await;
        if let Some((_, access)) = last.as_ref().filter(|(asked_at, _)| *asked_at > arrival) {
            return access.clone();
        }
        let asked_at = Instant::now();
        let access = self.0.options.host.access().await.map(Arc::new);
        *last = Some((asked_at, access.clone()));
        access
    }
}

impl Refusal {
    fn response(self) -> Response<Bytes> {
        let unauthorized = |message, challenges: &[&'static str]| {
            let mut response = error_response(401, 401, message);
            for challenge in challenges {
                response.headers_mut().append(header::WWW_AUTHENTICATE, header::HeaderValue::from_static(challenge));
            }
            response
        };
        match self {
            Refusal::NoMetadata => error_response(
                503,
                50301,
                "This broker has no current metadata, so it cannot check users and ACLs: try again, or use another broker",
            ),
            Refusal::NoCertificate => unauthorized("Unauthorized: a client certificate is required", &[]),
            Refusal::NoCredentials(schemes) => unauthorized(
                "Unauthorized: send a Kafka user's password with basic authentication, or an OAuth bearer token",
                &schemes,
            ),
            Refusal::WrongCredentials(schemes) => unauthorized("Unauthorized: invalid credentials", &schemes),
            Refusal::TooManyAttempts => {
                error_response(429, 42901, "Too many failed authentications from this address: try again in a minute")
            }
        }
    }
}
