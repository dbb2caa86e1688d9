//! What the program that serves the console tells it.

use crate::Proxies;
use operations::schemas::{Request, Response, Settings};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use vltava_client::{AdminConfig, Error};

/// A future that stays on the console's thread.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

pub struct Options {
    /// Or why the console cannot be used, which it then responds with.
    pub cluster: Result<Cluster, String>,
    pub is_read_only: bool,
    pub is_https: bool,
    /// Answer other hosts even without sign-in or without HTTPS.
    pub allow_insecure: bool,
    /// The host names that requests may use, besides `localhost` and IP addresses.
    pub hosts: Vec<String>,
    pub proxies: Proxies,
    pub session_lifetime: Duration,
    /// The broker that serves the console, if one does.
    pub node: Option<Box<dyn LocalNode>>,
    /// Or why there is none.
    pub registry: Result<Registry, String>,
    /// The topic that holds the schemas. The console treats it as internal, although brokers do not report it so.
    pub registry_topic: String,
}

/// The schema registry. No request can choose another.
#[derive(Clone)]
pub enum Registry {
    /// That of the broker that serves the console. It gets each user's credentials.
    Local(Arc<dyn LocalRegistry>),
    /// All users share the credentials in these settings.
    External(Box<Settings>),
}

pub trait LocalRegistry: Send + Sync {
    /// Authenticates the request by its Authorization header. `peer` is the browser's address.
    fn handle(&self, request: Request, peer: IpAddr) -> LocalFuture<'_, Response>;
}

pub struct Cluster {
    /// The bootstrap servers and TLS settings. It may read files, so it is called on the console's thread.
    pub config: Box<dyn Fn() -> Result<AdminConfig, Error> + Send + Sync>,
    pub access: Access,
}

/// How a user gets a session.
pub enum Access {
    /// The cluster does not authenticate its clients.
    Anonymous,
    /// With the cluster's own credentials, by one of these SASL mechanisms.
    SignIn(Vec<String>),
    /// With this key. The credentials are part of the client configuration.
    Key(String),
}

/// The state of the local broker that the Kafka protocol does not expose. Its health and traffic are shown to users who may
/// describe the cluster.
pub trait LocalNode: Send + Sync {
    fn id(&self) -> i32;
    fn health_issues(&self) -> LocalFuture<'_, Vec<HealthIssue>>;
    fn traffic(&self) -> LocalFuture<'_, Option<Traffic>>;
    /// Adds an event to the audit log, if `vltava.audit.events` has one of the categories.
    fn audit(&self, categories: &[&str], event: serde_json::Value);
    /// Without them, the console lists the ACLs as the signed-in user.
    fn acls(&self) -> Option<&dyn LocalAcls> {
        None
    }
    /// The part of the broker's memory budget that is for HTTP.
    fn memory_bytes(&self) -> usize {
        usize::MAX
    }
    /// Counts bytes against that part until the result is dropped.
    fn charge_memory(&self, _bytes: usize) -> Box<dyn Send> {
        Box::new(())
    }
}

/// What the local broker knows about host-specific ACLs, whatever the user may describe.
pub trait LocalAcls {
    /// The principal that an OAUTHBEARER token authenticates as, if the token is valid.
    fn token_principal(&self, token: &str) -> Option<String>;
    /// Whether host-specific ACLs could give the principal more at another address than at this one. What is unknown could
    /// be any. `None` while the broker has no current metadata.
    fn restricts<'a>(&'a self, principal: Option<&'a str>, address: Option<IpAddr>) -> LocalFuture<'a, Option<bool>>;
}

/// A line of `/health`.
pub struct HealthIssue {
    pub kind: &'static str,
    pub text: String,
    /// It makes the broker not ready.
    pub is_failure: bool,
}

/// Totals since the broker started.
pub struct Traffic {
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Each bucket's upper bound in microseconds, if it has one, and its count.
    pub produce_latency: Vec<(Option<u64>, u64)>,
}
