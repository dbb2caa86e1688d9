//! One user's session, and its connections to the cluster.

use super::Denials;
use crate::error::{ApiError, Doing};
use axum::http::HeaderValue;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use vltava_client::{AdminConfig, Client, Consumer, Error};

/// After this, the next request authenticates again. That ends the sessions of a removed user or a changed password, and
/// an idle session holds no connection.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(60);
/// For each Kafka request with its retries, unless the configuration has a shorter one.
const REQUEST_TIMEOUT_MS: u64 = 7000;

#[derive(Default)]
pub struct Identity {
    /// The name given at sign-in. A token has none.
    pub user: Option<String>,
    /// What ACLs are matched against, such as `User:alice`, if it is known.
    pub principal: Option<String>,
    /// Who the session's jobs and slots belong to: a name that the cluster has verified, or a token's fingerprint.
    pub owner: Option<String>,
    /// The user's password or token, for the broker's own schema registry.
    pub authorization: Option<HeaderValue>,
}

pub struct Session {
    config: AdminConfig,
    pub identity: Identity,
    pub expires_at: Option<Instant>,
    is_ended: watch::Sender<bool>,
    connection: Mutex<Option<Rc<Connection>>>,
    /// The brokers seen last, in case the bootstrap servers are down.
    brokers: RefCell<Vec<(String, u16)>>,
}

pub struct Connection {
    pub client: Client,
    pub bootstrap: String,
    pub denials: Denials,
    /// Reads the timestamps for the lag in seconds, without connecting again for each refresh.
    pub lag_consumer: Cell<Option<Consumer>>,
    /// When DescribeAcls last showed no host-specific ACL.
    pub no_host_acls_at: Cell<Option<Instant>>,
}

impl Session {
    pub fn new(mut config: AdminConfig, identity: Identity, lifetime: Option<Duration>) -> Rc<Session> {
        let (options, defaults) = (&mut config.options, vltava_client::Options::default());
        if options.api_timeout_ms == defaults.api_timeout_ms {
            (options.api_timeout_ms, options.request_timeout_ms, options.connect_timeout_ms) =
                (REQUEST_TIMEOUT_MS, REQUEST_TIMEOUT_MS, REQUEST_TIMEOUT_MS);
        }
        if ["vltava", "vltava-cli"].contains(&options.client_id.as_str()) {
            "vltava-console".clone_into(&mut options.client_id);
        }
        options.allow_auto_create_topics = false;
        options.fetch_offsets_with_names();
        Rc::new(Session {
            config,
            identity,
            expires_at: lifetime.map(|lifetime| Instant::now() + lifetime),
            is_ended: watch::Sender::default(),
            connection: Mutex::default(),
            brokers: RefCell::default(),
        })
    }

    pub fn owner(&self) -> Option<String> {
        self.identity.owner.clone()
    }

    pub fn end(&self) {
        self.is_ended.send_replace(true);
    }

    pub fn has_ended(&self) -> bool {
        *self.is_ended.borrow() || self.expires_at.is_some_and(|at| at <= Instant::now())
    }

    /// Completes at sign-out or expiry.
    pub async fn ended(&self) {
        let Some(expires_at) = self.expires_at else { return std::future::pending().await };
        let _ = tokio::time::timeout_at(expires_at, self.is_ended.subscribe().wait_for(|is_ended| *is_ended)).await;
    }

    pub async fn connection(self: &Rc<Session>) -> Result<Rc<Connection>, ApiError> {
        let mut current = self.connection.lock().await;
        if let Some(connection) = &*current {
            return Ok(connection.clone());
        }
        let connected = self.connect().await;
        if let Err(Error::Authentication(why)) = &connected {
            if self.expires_at.is_none() {
                return Err(ApiError::unavailable(format!(
                    "the cluster does not accept the console's connection: {why}"
                )));
            }
            self.end();
        }
        let connection = Rc::new(connected.doing("connecting to the cluster")?);
        let session = Rc::downgrade(self);
        tokio::task::spawn_local(async move {
            tokio::time::sleep(CONNECTION_LIFETIME).await;
            if let Some(session) = session.upgrade() {
                session.connection.lock().await.take();
            }
        });
        Ok(current.insert(connection).clone())
    }

    async fn connect(&self) -> Result<Connection, Error> {
        let mut config = self.config.clone();
        let given = config.options.bootstrap.clone();
        let client = match Client::new(config.clone()).await {
            Err(Error::Unreachable { .. }) if !self.brokers.borrow().is_empty() => {
                config.options.bootstrap = self.brokers.borrow().clone();
                Client::new(config).await?
            }
            connected => connected?,
        };
        let brokers = client.overview_of(Vec::new()).await?.brokers;
        self.brokers.replace(brokers.into_iter().map(|broker| (broker.host, broker.port)).collect());
        let bootstrap = Vec::from_iter(given.iter().map(|(host, port)| format!("{host}:{port}"))).join(",");
        Ok(Connection {
            client,
            bootstrap,
            denials: Denials::default(),
            lag_consumer: Cell::new(None),
            no_host_acls_at: Cell::new(None),
        })
    }
}
