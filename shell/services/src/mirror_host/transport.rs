//! Sends the worker's requests through the admin client.

use mirror::{LocalBoxFuture, Transport};
use server::diagnostics::without_url_secrets;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use vltava_client::batches::DescribeTopics;
use vltava_client::{AdminConfig, AdminRequest, Cause, Client, Error, ErrorCode, Request, Response, Target};

/// How long a broker is contacted in plaintext before TLS is tried again.
const FALLBACK_MAX: Duration = Duration::from_secs(10);
/// A request for any broker may try each of a pool's connections.
const RECONNECTS_MAX: usize = 32;
/// The pause after a source has turned a new connection away. MSK's smallest brokers accept four a second.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub enum Pool {
    Source(Client),
    Local(Client),
    /// While this cluster is being secured, the brokers that have not restarted yet have no TLS.
    Mixed(Client, Rc<Fallback>),
}

pub struct Fallback {
    config: AdminConfig,
    clients: RefCell<Vec<(Target, Client)>>,
}

impl Transport for Pool {
    fn call(
        &self,
        target: Target,
        request: Request,
        timeout_ms: u64,
    ) -> LocalBoxFuture<'static, mirror::Result<Response>> {
        let (pool, call) = (self.clone(), Call { target, request, timeout_ms, started: Instant::now() });
        Box::pin(async move {
            pool.send(call).await.map_err(|error| {
                let is_unsupported = error == Error::Unsupported;
                let code = if is_unsupported { ErrorCode::UNSUPPORTED_VERSION } else { ErrorCode::NETWORK_EXCEPTION };
                mirror::Error::new(code, without_url_secrets(&error.to_string()))
            })
        })
    }
}

impl Pool {
    pub fn local(client: Client, plaintext: Option<AdminConfig>) -> Pool {
        match plaintext {
            Some(config) => Pool::Mixed(client, Rc::new(Fallback { config, clients: RefCell::default() })),
            None => Pool::Local(client),
        }
    }

    /// A request times out early if its connection closes before it is sent.
    async fn send(self, call: Call) -> Result<Response, Error> {
        match self {
            Pool::Local(client) => call.send(&client).await,
            Pool::Source(client) => call.send_reconnecting(&client).await,
            Pool::Mixed(_, fallback) if let Some(client) = fallback.current(call.target) => call.send(&client).await,
            Pool::Mixed(client, fallback) => match call.clone().send(&client).await {
                Err(Error::TimedOut { .. } | Error::Authentication(_)) if call.is_early() => fallback.begin(call).await,
                result => result,
            },
        }
    }
}

impl Fallback {
    fn current(&self, target: Target) -> Option<Client> {
        self.clients.borrow().iter().find(|(known, _)| *known == target).map(|(_, client)| client.clone())
    }

    async fn begin(self: Rc<Fallback>, call: Call) -> Result<Response, Error> {
        let (client, target) = (Client::lazy(self.config.clone())?, call.target);
        // A new client knows no broker.
        client.call_raw(Target::Any, DescribeTopics { names: Some(Vec::new()) }.request(), call.left_ms()).await?;
        let response = call.send(&client).await?;
        self.clients.borrow_mut().push((target, client));
        tokio::task::spawn_local(async move {
            tokio::time::sleep(FALLBACK_MAX).await;
            self.clients.borrow_mut().retain(|(known, _)| *known != target);
        });
        Ok(response)
    }
}

/// Whether the source may have ended a new connection because it gets too many. The request was not sent.
fn is_turned_away(client: &Client, error: &Error, cause: Cause) -> bool {
    match error {
        Error::Authentication(_) => client.was_rate_limited(),
        Error::TimedOut { .. } => matches!(cause, Cause::ClosedByPeer { .. }),
        _ => false,
    }
}

#[derive(Clone)]
struct Call {
    target: Target,
    request: Request,
    timeout_ms: u64,
    started: Instant,
}

impl Call {
    async fn send(self, client: &Client) -> Result<Response, Error> {
        let left_ms = self.left_ms();
        client.call_raw(self.target, self.request, left_ms).await
    }

    /// MSK may reject the reauthentication of each connection, and accept a new one. Rejecting that is `Error::Authentication`.
    async fn send_reconnecting(self, client: &Client) -> Result<Response, Error> {
        for _ in 0..RECONNECTS_MAX {
            let result = self.clone().send(client).await;
            let cause = client.last_cause();
            match result {
                Err(Error::TimedOut { .. }) if self.is_early() && cause == Cause::ReauthenticationRejected => {}
                Err(error) if is_turned_away(client, &error, cause) && self.left_ms() > self.timeout_ms / 4 => {
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                }
                result => return result,
            }
        }
        self.send(client).await
    }

    fn left_ms(&self) -> u64 {
        self.timeout_ms.saturating_sub(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn is_early(&self) -> bool {
        self.left_ms() > self.timeout_ms / 2
    }
}
