//! A bounded cache of what the registry has returned. Callers that miss the same key share one lookup.

use super::rest::{CACHE_BYTES_MAX, Cache, ENTRY_BYTES, Error, RegistryClient};
use super::worker::Worker;
use crate::panics::{self, lock};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The lookups that run or wait.
const PENDING_MAX: usize = 1024;
/// How long a missing or invalid schema is remembered. It is short, because a replica of a registry may lag.
const MISS_LIFETIME: Duration = Duration::from_secs(1);
/// The wait between a failed lookup and the next, so that callers who retry at once do not flood the registry.
const BACKOFF: Duration = Duration::from_millis(500);

pub trait Cached: Send + Sync + 'static {
    fn memory_bytes(&self) -> usize;
}

type Outcome<V> = Result<Arc<V>, Error>;
type Pending<V> = watch::Receiver<Option<Outcome<V>>>;

pub struct Lookups<K, V> {
    worker: Worker,
    state: Arc<Mutex<State<K, V>>>,
}

struct State<K, V> {
    cache: Cache<K, Entry<V>>,
    pending: BTreeMap<K, Pending<V>>,
    /// After this time a value is fetched again. It is used until that succeeds.
    lifetime: Option<Duration>,
    failed_at: Option<Instant>,
}

struct Entry<V> {
    outcome: Outcome<V>,
    until: Option<Instant>,
}

pub enum Lookup<V> {
    Done(Outcome<V>),
    Pending(Pending<V>),
}

/// Whether the registry has responded that a schema is missing, or with one that is unusable.
pub fn is_definite(error: &Error) -> bool {
    error.is_missing() || matches!(error, Error::Invalid(_))
}

impl<K: Ord + Clone + Send + 'static, V: Cached> Lookups<K, V> {
    pub fn new(worker: Worker, lifetime: Option<Duration>) -> Self {
        let state = State { cache: Cache::new(CACHE_BYTES_MAX), pending: BTreeMap::new(), lifetime, failed_at: None };
        Lookups { worker, state: Arc::new(Mutex::new(state)) }
    }

    /// `prepare` is called only if a lookup starts.
    pub fn get<F>(&self, key: K, prepare: impl FnOnce() -> F) -> Lookup<V>
    where
        F: AsyncFnOnce(RegistryClient) -> Result<V, Error> + Send + 'static,
    {
        let mut state = lock(&self.state);
        let expired = match state.cache.get(&key) {
            Some(entry) if entry.until.is_none_or(|until| Instant::now() < until) => {
                return Lookup::Done(entry.outcome.clone());
            }
            entry => entry.and_then(|entry| entry.outcome.clone().ok()),
        };
        let lookup = match state.pending.get(&key) {
            Some(pending) => Lookup::Pending(pending.clone()),
            None if state.pending.len() >= PENDING_MAX => Lookup::Done(Err(Error::Unreachable(format!(
                "{PENDING_MAX} lookups are waiting for the schema registry"
            )))),
            None => Lookup::Pending(self.start(&mut state, key, prepare())),
        };
        expired.map_or(lookup, |value| Lookup::Done(Ok(value)))
    }

    fn start(
        &self,
        state: &mut State<K, V>,
        key: K,
        fetch: impl AsyncFnOnce(RegistryClient) -> Result<V, Error> + Send + 'static,
    ) -> Pending<V> {
        let (done, pending) = watch::channel(None);
        state.pending.insert(key.clone(), pending.clone());
        let (shared, not_before) = (self.state.clone(), state.failed_at.map(|failed_at| failed_at + BACKOFF));
        self.worker.run(async move |client| {
            if let Some(not_before) = not_before {
                tokio::time::sleep_until(not_before).await;
            }
            let panicked = |panic| Err(Error::Unreachable(format!("a lookup panicked: {}", panics::message(&panic))));
            let outcome = panics::catch_async(fetch(client)).await.unwrap_or_else(panicked).map(Arc::new);
            lock(&shared).finish(key, &outcome);
            done.send_replace(Some(outcome));
        });
        pending
    }
}

impl<K: Ord + Clone, V: Cached> State<K, V> {
    fn finish(&mut self, key: K, outcome: &Outcome<V>) {
        self.pending.remove(&key);
        let (lifetime, bytes) = match outcome {
            Ok(value) => (self.lifetime, value.memory_bytes()),
            Err(error) if is_definite(error) => (Some(MISS_LIFETIME), error.to_string().len()),
            Err(_) => return self.failed_at = Some(Instant::now()),
        };
        let until = lifetime.map(|lifetime| Instant::now() + lifetime);
        self.cache.insert(key, Entry { outcome: outcome.clone(), until }, ENTRY_BYTES + bytes);
    }
}

impl<V> Lookup<V> {
    pub async fn outcome(self) -> Outcome<V> {
        match self {
            Lookup::Done(outcome) => outcome,
            // In a box, the wait does not enlarge the future of every record.
            Lookup::Pending(mut pending) => {
                let done = Box::pin(async move { pending.wait_for(Option::is_some).await.ok()?.clone() }).await;
                done.unwrap_or_else(|| {
                    Err(Error::Unreachable("the schema registry client's thread has ended".to_owned()))
                })
            }
        }
    }
}
