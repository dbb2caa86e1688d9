//! The admin client: connects to a cluster and creates producers and consumers.
//!
//! Child modules hold the operations, including those that span several brokers. Responses are decoded by the engine.

mod batches;
mod calls;
mod cluster;
mod configs;
mod groups;
mod nodes;
mod records;
mod share_groups;
mod tools;
mod topics;
mod transactions;
mod users;

use crate::clock::{Clock, seed};
use crate::connection::{Cause, address};
use crate::connector::Dialer;
use crate::consumer::Consumer;
use crate::driver::{Engine, Owner, Shared, forward};
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::options::AdminConfig;
use crate::producer::Producer;
use client::admin::Response;
use client::{Admin, ConsumerOptions, Discovery, Failure, Now, Options, ProducerOptions};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The backoff after a retriable error.
pub(crate) const RETRY_WAIT: Duration = Duration::from_millis(100);

/// The admin client, which can also create producers and consumers. Clones are cheap and share connections.
///
/// Each request is retried for up to `default.api.timeout.ms` (default 60 s), and then fails with [`Error::TimedOut`]
/// or the last retriable error. A request that the broker rejects fails with [`Error::Refused`].
#[derive(Clone, Debug)]
pub struct Client {
    shared: Shared<AdminState>,
    options: Options,
    dialer: Dialer,
    clock: Clock,
}

/// A failure to connect, with the cause for which [`Error`] has no field. Not part of this crate's stable API.
#[doc(hidden)]
#[derive(Debug)]
pub struct ConnectError {
    pub error: Error,
    pub cause: Cause,
}

impl From<Error> for ConnectError {
    fn from(error: Error) -> ConnectError {
        ConnectError { error, cause: Cause::Other }
    }
}

impl Client {
    /// Connects with default options. `bootstrap` has the form `HOST:PORT,HOST:PORT`.
    ///
    /// # Errors
    /// [`Error::BadAddress`] if it is malformed, or [`Error::Unreachable`] if every address fails.
    pub async fn connect(bootstrap: &str) -> Result<Client, Error> {
        Client::with_options(Options { bootstrap: addresses(bootstrap)?, ..Options::default() }).await
    }

    /// Connects with typed options. `options.seed` is replaced with a random value.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if every bootstrap address fails, or none responds within the connection timeout.
    pub async fn with_options(options: Options) -> Result<Client, Error> {
        Client::new(options.into()).await
    }

    /// Connects with a full configuration, which may include TLS and SASL.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if no bootstrap broker responds, [`Error::Authentication`] if TLS or SASL authentication
    /// fails, or [`Error::BadOption`] if `bootstrap.servers` is empty.
    pub async fn new(config: AdminConfig) -> Result<Client, Error> {
        Client::bootstrap(config, Discovery::Brokers).await.map_err(|failed| failed.error)
    }

    /// As `new`, but connects on first use, and does its I/O on the current Tokio runtime.
    #[doc(hidden)]
    pub fn lazy(config: AdminConfig) -> Result<Client, Error> {
        let (options, dialer) = config.ready()?;
        Ok(Client::start(options, dialer, IoThread::current()))
    }

    /// As `new` or `to_controllers`, with the cause of a failure.
    #[doc(hidden)]
    pub async fn bootstrap(config: AdminConfig, discovery: Discovery) -> Result<Client, ConnectError> {
        let (options, dialer) = config.ready()?;
        let (reply, receiver) = oneshot::channel();
        let left = options.bootstrap.iter().map(|(host, port)| address(host, *port)).collect();
        let bootstrap = Bootstrap { left, problems: Vec::new(), cause: Cause::Other, reply };
        let client = Client::start_with(options, dialer, IoThread::for_admin()?, discovery, Some(bootstrap));
        let timeout = Duration::from_millis(client.options.connect_timeout_ms);
        let Some(result) = client.shared.within(timeout, receiver).await else {
            let silent = client.options.bootstrap.iter().map(|(host, port)| format!("{host}:{port}: no response"));
            let problems = client.shared.last_problem().map_or_else(|| silent.collect(), |problem| vec![problem]);
            return Err(ConnectError { error: Error::Unreachable { problems }, cause: client.shared.last_cause() });
        };
        result.map_err(|_| Error::Closed)??;
        Ok(client)
    }

    /// Starts the driver, which connects lazily.
    pub(crate) fn start(options: Options, dialer: Dialer, thread: Arc<IoThread>) -> Client {
        Client::start_with(options, dialer, thread, Discovery::Brokers, None)
    }

    fn start_with(
        options: Options,
        dialer: Dialer,
        thread: Arc<IoThread>,
        discovery: Discovery,
        bootstrap: Option<Bootstrap>,
    ) -> Client {
        let clock = Clock::start();
        let mut engine = Admin::with_discovery(options.clone(), discovery);
        if bootstrap.is_some() {
            engine.cluster.learn(clock.now().at);
        }
        let state = AdminState { engine, open: HashMap::new(), bootstrap };
        Client { shared: Owner::start(state, clock, dialer.clone(), thread), options, dialer, clock }
    }

    /// Creates a producer with its own connections. It uses this client's security settings and replaces
    /// `options.cluster` with this client's, except for `allow_auto_create_topics`.
    #[must_use]
    pub fn producer(&self, mut options: ProducerOptions) -> Producer {
        options.cluster = self.derived_options(options.cluster.allow_auto_create_topics);
        Producer::start(options, self.clock, self.dialer.clone(), self.derived_thread(Producer::THREAD))
    }

    /// Creates a consumer with its own connections. It inherits the same settings as a [producer](Client::producer).
    #[must_use]
    pub fn consumer(&self, mut options: ConsumerOptions) -> Consumer {
        options.cluster = self.derived_options(options.cluster.allow_auto_create_topics);
        Consumer::start(options, self.clone(), self.derived_thread(Consumer::THREAD))
    }

    /// A thread for a derived client, whose constructor cannot fail.
    fn derived_thread(&self, name: &str) -> Arc<IoThread> {
        IoThread::start(name).unwrap_or_else(|error| {
            tracing::warn!(%error, "sharing the admin client's I/O thread");
            self.shared.thread()
        })
    }

    /// The clock and connection settings that a derived client shares.
    pub(crate) fn parts(&self) -> (Clock, Dialer) {
        (self.clock, self.dialer.clone())
    }

    /// The connection options of a derived client, with a seed of its own.
    pub(crate) fn derived_options(&self, allow_auto_create_topics: bool) -> Options {
        Options { seed: seed(), allow_auto_create_topics, ..self.options.clone() }
    }

    pub(crate) fn timeout_ms(&self) -> i32 {
        i32::try_from(self.options.request_timeout_ms).unwrap_or(i32::MAX)
    }
}

/// Parses a `bootstrap.servers` value, such as `kafka:9092,[::1]:9092`, into hosts and ports.
///
/// # Errors
/// [`Error::BadAddress`] if an entry is malformed.
pub fn addresses(text: &str) -> Result<Vec<(String, u16)>, Error> {
    let one = |part: &str| {
        let (host, port) = part.trim().rsplit_once(':')?;
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = bare.unwrap_or(host);
        let is_host = !host.is_empty() && !host.contains('/') && (bare.is_some() || !host.contains(':'));
        let port = port.parse().ok().filter(|port| *port != 0)?;
        is_host.then(|| (host.to_owned(), port))
    };
    text.split(',').map(one).collect::<Option<Vec<_>>>().ok_or_else(|| Error::BadAddress(text.to_owned()))
}

/// A caller that waits for the first metadata response.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    /// Addresses that have not failed yet.
    left: BTreeSet<String>,
    /// How the others have failed.
    problems: Vec<String>,
    /// The cause of one that suggests missing security settings, if any does.
    cause: Cause,
    reply: oneshot::Sender<Result<(), ConnectError>>,
}

struct AdminState {
    engine: Admin,
    open: HashMap<u64, oneshot::Sender<Result<Response, Failure>>>,
    bootstrap: Option<Bootstrap>,
}

impl Engine for AdminState {
    type Completions = ();
    const WORKS_IN_BACKGROUND: bool = false;

    forward!(now => now.at);

    fn settle(&mut self, _now: Now, _completions: &mut ()) {
        while let Some((task, result)) = self.engine.poll() {
            if let Some(reply) = self.open.remove(&task) {
                // The caller may have stopped waiting.
                let _ = reply.send(result);
            }
        }
        let is_known = self.engine.cluster.metadata_epoch() > 0;
        if is_known && let Some(bootstrap) = self.bootstrap.take() {
            let _ = bootstrap.reply.send(Ok(()));
        } else if let Some(refused) = self.engine.cluster.discovery_error().filter(|refused| !refused.is_retriable())
            && let Some(bootstrap) = self.bootstrap.take()
        {
            let _ = bootstrap.reply.send(Err(Error::Refused(refused.clone()).into()));
        } else if let Some(bootstrap) = self.bootstrap.take_if(|bootstrap| bootstrap.left.is_empty()) {
            let Bootstrap { problems, cause, reply, .. } = bootstrap;
            let _ = reply.send(Err(ConnectError { error: Error::Unreachable { problems }, cause }));
        }
    }

    fn on_problem(&mut self, address: &str, problem: &str, cause: Cause) {
        if let Some(bootstrap) = self.bootstrap.take_if(|_| cause == Cause::Denied) {
            let _ = bootstrap.reply.send(Err(ConnectError { error: Error::Authentication(problem.to_owned()), cause }));
        }
        let Some(bootstrap) = &mut self.bootstrap else { return };
        if bootstrap.left.remove(address) {
            bootstrap.problems.push(problem.to_owned());
        }
        if cause.may_lack_security() {
            bootstrap.cause = cause;
        }
    }

    fn abandon(&mut self, _now: Now) {}

    fn is_done(&self) -> bool {
        true
    }

    fn end(&mut self, _completions: &mut ()) {
        self.open.clear();
        self.bootstrap = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_bootstrap_addresses() {
        let good = addresses("a:1, [::1]:9092").expect("both are addresses");
        assert_eq!(good, [("a".to_owned(), 1), ("::1".to_owned(), 9092)]);
        for bad in ["", "a", "a:", ":1", "a:0", "a:70000", "::1:9092", "http://a:1", "a:1,"] {
            assert_eq!(addresses(bad), Err(Error::BadAddress(bad.to_owned())), "{bad}");
        }
    }
}
