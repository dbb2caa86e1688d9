//! Keeps a ticket-granting ticket (TGT) valid and starts security contexts with it.
//!
//! The library blocks while it waits for a KDC. Such calls run on their own threads, at most one for each broker host, and not
//! on the runtime's blocking pool, where they would hold up disk work and shutdown.
//!
//! The TGT is renewed by a new login if there is a keytab, and otherwise like `kinit -R`. A service ticket is requested
//! for `SERVICE/HOST`. If the KDC does not know that name, the host is canonicalized as `krb5.conf` says; for an IP
//! address the order is reversed. The broker must prove its identity to the client.

use super::gss::{Credential, Name};
use super::krb5::{Krb5, MemoryCache};
use super::library::Error;
use super::{LoginOptions, Renewal};
use crate::panics::lock;
use client::Credentials;
use client::gssapi::Initiated;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};
use tokio::sync::{Mutex as AsyncMutex, oneshot};

/// The shortest time between two renewals, and between a failed login and the next.
const BACKOFF: Duration = Duration::from_secs(1);
/// The pause before the next attempt for a host whose ticket could not be obtained.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const REMEMBERED_HOSTS_MAX: usize = 1024;

pub struct Initiator {
    shared: Arc<Shared>,
    /// The hosts with a call in progress.
    hosts: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>>,
    /// Dropping it stops the renewal thread.
    _stop: Sender<()>,
}

struct Shared {
    options: LoginOptions,
    renewal: Renewal,
    /// Never locked during a request to the KDC, so that a slow renewal delays no connection.
    cache: Mutex<Option<Arc<Cache>>>,
    /// Locked during a login.
    last_failure: Mutex<Option<(Instant, Error)>>,
    /// Hosts that the KDC knows only by their second-choice name, under which their tickets are cached.
    aliases: Mutex<BTreeSet<String>>,
    /// The first login takes it to start the renewal thread.
    stop: Mutex<Option<Receiver<()>>>,
}

/// Where the TGT and the service tickets are.
enum Cache {
    /// Filled by `kinit`.
    External(String),
    /// Filled from the keytab.
    Private(MemoryCache),
}

impl Initiator {
    /// Contacts no KDC before the first connection.
    pub fn new(options: LoginOptions, renewal: Renewal) -> Result<Initiator, String> {
        if options.service.is_empty() {
            return Err("GSSAPI needs sasl.kerberos.service.name: set it to the first part of the brokers' principals, usually kafka".to_owned());
        }
        if !options.is_initiator {
            return Err("Krb5LoginModule cannot open connections with isInitiator=false: remove that option".to_owned());
        }
        Krb5::new()?;
        let (sender, receiver) = mpsc::channel();
        let stop = Mutex::new(Some(receiver));
        let shared = Shared {
            options,
            renewal,
            cache: Mutex::default(),
            last_failure: Mutex::default(),
            aliases: Mutex::default(),
            stop,
        };
        Ok(Initiator { shared: Arc::new(shared), hosts: Mutex::default(), _stop: sender })
    }

    #[must_use]
    pub fn has_same_login(&self, other: &Initiator) -> bool {
        self.shared.options == other.shared.options
    }

    #[must_use]
    pub fn has_same_settings(&self, other: &Initiator) -> bool {
        self.has_same_login(other) && self.shared.renewal == other.shared.renewal
    }

    /// Credentials for one authentication to a broker. The error is `PermissionDenied` unless a retry may succeed.
    pub async fn credentials(&self, host: &str) -> io::Result<Credentials> {
        let turn = self.host_lock(host).lock_owned().await;
        let (shared, host, (sender, receiver)) = (self.shared.clone(), host.to_owned(), oneshot::channel());
        thread::Builder::new().name("kerberos-ticket".to_owned()).spawn(move || {
            let initiated = shared.initiate(&host);
            let backoff = if initiated.is_ok() { Duration::ZERO } else { RETRY_BACKOFF };
            // If the caller has timed out, its next attempt finds the ticket in the cache.
            let _ = sender.send(initiated);
            thread::sleep(backoff);
            drop(turn);
        })?;
        receiver.await.map_err(io::Error::other)?.map(Credentials::Kerberos).map_err(|error| {
            let kind = if error.is_transient { io::ErrorKind::TimedOut } else { io::ErrorKind::PermissionDenied };
            io::Error::new(kind, error.message)
        })
    }

    fn host_lock(&self, host: &str) -> Arc<AsyncMutex<()>> {
        let mut hosts = lock(&self.hosts);
        hosts.retain(|_, turn| turn.strong_count() > 0);
        let turn = hosts.get(host).and_then(Weak::upgrade).unwrap_or_default();
        hosts.insert(host.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

impl fmt::Debug for Initiator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Initiator").field(&self.shared.options).field(&self.shared.renewal).finish()
    }
}

impl Shared {
    fn initiate(self: &Arc<Shared>, host: &str) -> Result<Initiated, Error> {
        let (_cache, credential) = self.current().map_or_else(|| self.login(), Ok)?;
        let service = &self.options.service;
        // Like Java, prefer a host name as it is advertised, and look up the name of an address.
        let mut names =
            [Name::principal(&Krb5::new()?.service_principal(service, host)?)?, Name::host_based(service, host)?];
        if host.parse::<IpAddr>().is_ok() != lock(&self.aliases).contains(host) {
            names.reverse();
        }
        let [preferred, fallback] = names;
        let initiated = match credential.initiate(preferred) {
            Err(error) if !error.is_transient => {
                credential.initiate(fallback).inspect(|_| self.swap_names(host)).map_err(|_| error)
            }
            initiated => initiated,
        };
        initiated.map_err(|error| error.context(&format!("cannot get a Kerberos ticket for {service}/{host}")))
    }

    fn swap_names(&self, host: &str) {
        let mut aliases = lock(&self.aliases);
        if !aliases.remove(host) && aliases.len() < REMEMBERED_HOSTS_MAX {
            aliases.insert(host.to_owned());
        }
    }

    /// None before the first login and once the TGT has expired.
    fn current(&self) -> Option<(Arc<Cache>, Credential)> {
        let cache = lock(&self.cache).clone()?;
        self.open(cache).ok()
    }

    fn open(&self, cache: Arc<Cache>) -> Result<(Arc<Cache>, Credential), Error> {
        let (Cache::External(name) | Cache::Private(MemoryCache { name })) = &*cache;
        let credential = Credential::from_cache(name, self.options.principal.as_deref())?;
        Ok((cache, credential))
    }

    fn login(self: &Arc<Shared>) -> Result<(Arc<Cache>, Credential), Error> {
        let mut last_failure = lock(&self.last_failure);
        if let Some(current) = self.current() {
            return Ok(current);
        }
        if let Some((_, error)) = last_failure.as_ref().filter(|(at, _)| at.elapsed() < BACKOFF) {
            return Err(error.clone());
        }
        let current = match self.options.uses_cache.then(|| self.login_with_cache()) {
            Some(result) if result.is_ok() || !self.options.uses_keytab => result,
            Some(_) | None => self.login_with_keytab(),
        };
        let current = current.inspect_err(|error| *last_failure = Some((Instant::now(), error.clone())))?;
        if let Some(stop) = lock(&self.stop).take() {
            let (shared, thread) = (self.clone(), thread::Builder::new().name("kerberos-renew".to_owned()));
            if let Err(error) = thread.spawn(move || shared.keep_renewing(&stop)) {
                tracing::warn!(
                    "Kerberos tickets will not be renewed before they expire: cannot start a thread: {error}"
                );
            }
        }
        Ok(current)
    }

    fn login_with_cache(&self) -> Result<(Arc<Cache>, Credential), Error> {
        let name = self.options.cache.clone().unwrap_or(Krb5::new()?.default_cache());
        let problem = format!("no valid Kerberos ticket in {name} (run kinit)");
        self.install(Cache::External(name)).map_err(|error| error.context(&problem))
    }

    fn login_with_keytab(&self) -> Result<(Arc<Cache>, Credential), Error> {
        let (principal, keytab) =
            (self.options.principal.as_deref().unwrap_or_default(), self.options.keytab.as_deref());
        let cache = Krb5::new()?.login(principal, keytab).map_err(|error| {
            error.context(&format!(
                "Kerberos login as {principal} with {} failed",
                keytab.unwrap_or("the default keytab")
            ))
        })?;
        self.install(Cache::Private(cache))
    }

    fn install(&self, cache: Cache) -> Result<(Arc<Cache>, Credential), Error> {
        self.open(Arc::new(cache)).inspect(|(cache, _)| *lock(&self.cache) = Some(cache.clone()))
    }

    fn keep_renewing(&self, stop: &Receiver<()>) {
        loop {
            let lifetime = self.current().map_or(Duration::ZERO, |(_, credential)| credential.lifetime);
            let random = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
            let delay = self.renewal.delay(lifetime, random).max(BACKOFF);
            let principal = self.options.principal.as_deref().unwrap_or("the ticket cache");
            tracing::info!(
                "the Kerberos ticket of {principal} expires in {} s; next renewal in {} ms",
                lifetime.as_secs(),
                delay.as_millis()
            );
            if stop.recv_timeout(delay) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            if let Err(error) = self.renew() {
                tracing::warn!("cannot renew the Kerberos ticket of {principal}: {}", error.message);
            }
        }
    }

    fn renew(&self) -> Result<(), Error> {
        let cache = lock(&self.cache).clone();
        match cache.as_deref() {
            Some(Cache::External(name)) if !self.options.uses_keytab => Krb5::new()?.renew(name),
            Some(Cache::External(_) | Cache::Private(_)) | None => self.login_with_keytab().map(drop),
        }
    }
}
