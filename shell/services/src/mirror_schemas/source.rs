//! Requests to the source's registry: rate limits, pages and error messages.

use futures_util::{StreamExt, TryStreamExt, stream};
pub use operations::schemas::percent_encoded as encoded;
use operations::schemas::{Error, RegistryClient};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

const CONNECTIONS: usize = 4;
const PAGE_ENTRIES: usize = 500;
/// So many of the largest schemas fit into a response.
const SMALL_PAGE_ENTRIES: usize = 8;
const PAGES_MAX: usize = 20_000;
const ENTRIES_MAX: usize = 1_000_000;
/// After the transport's own, shorter retries.
const RATE_LIMIT_BACKOFFS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(5)];

pub struct Source {
    /// Each keeps one connection. A request holds a reference to its client.
    clients: [Rc<RegistryClient>; CONNECTIONS],
}

impl Source {
    pub fn new(client: impl Fn() -> RegistryClient) -> Source {
        Source { clients: std::array::from_fn(|_| Rc::new(client())) }
    }

    /// `None` if the resource does not exist.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, String> {
        self.request(path).await.map_err(|error| self.explain(path, &error))
    }

    async fn request<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        let client = self.clients.iter().min_by_key(|it| Rc::strong_count(it)).expect("there are clients").clone();
        let mut backoffs = RATE_LIMIT_BACKOFFS.into_iter();
        loop {
            match (client.resource(path).await, backoffs.next()) {
                (Err(Error::Refused { status: 429, .. }), Some(backoff)) => tokio::time::sleep(backoff).await,
                (result, _) => return result,
            }
        }
    }

    /// Passes every entry of a listing to `visit` at least once, and returns the keys that it returned.
    /// `None` if the registry does not offer the listing. `path` has a query.
    ///
    /// A registry may cap `limit`, or ignore it and `offset`. Pages overlap by one entry, because a deletion between two
    /// requests would otherwise hide an entry.
    pub async fn list<K: Ord + Clone>(
        &self,
        path: &str,
        mut visit: impl FnMut(&str) -> Result<K, String>,
    ) -> Result<Option<BTreeSet<K>>, String> {
        let (mut seen, mut previous, mut offset, mut limit) = (BTreeSet::new(), Vec::new(), 0_usize, PAGE_ENTRIES);
        for _ in 0..PAGES_MAX {
            let page: Vec<Box<RawValue>> = match self.request(&format!("{path}&offset={offset}&limit={limit}")).await {
                Ok(Some(page)) => page,
                Ok(None) | Err(Error::Refused { status: 405 | 501, .. }) => return Ok(None),
                Err(error) if limit > SMALL_PAGE_ENTRIES && error.is_too_large() => {
                    limit = SMALL_PAGE_ENTRIES;
                    continue;
                }
                Err(error) => return Err(self.explain(path, &error)),
            };
            let keys = page.iter().map(|entry| visit(entry.get())).collect::<Result<Vec<K>, String>>()?;
            if offset > 0 && keys.first().is_none_or(|first| !seen.contains(first)) {
                (offset, previous) = (offset.saturating_sub(limit), Vec::new());
                continue;
            }
            seen.extend(keys.iter().cloned());
            match keys.len() {
                _ if seen.len() > ENTRIES_MAX => break,
                0 | 1 => return Ok(Some(seen)),
                count if keys != previous => offset += count - 1,
                count if count == limit => limit *= 2,
                _ => return Ok(Some(seen)),
            }
            previous = keys;
        }
        Err(format!("{} lists more than {ENTRIES_MAX} entries or {PAGES_MAX} pages for {path}", self.name()))
    }

    pub fn name(&self) -> String {
        self.clients[0].name()
    }

    fn explain(&self, path: &str, error: &Error) -> String {
        let Error::Refused { status, message, .. } = error else { return error.to_string() };
        let advice = match status {
            401 => ": check basic.auth.user.info or bearer.auth.* in the source's file",
            403 => ": allow the link to read all subjects and their compatibility settings",
            _ => "",
        };
        format!("{} returned {message} for {}{advice}", self.name(), path.split('?').next().unwrap_or(path))
    }
}

/// Runs one future for each connection at a time, and returns their results in any order.
pub async fn concurrently<T>(
    futures: impl Iterator<Item = impl Future<Output = Result<T, String>>>,
) -> Result<Vec<T>, String> {
    stream::iter(futures).buffer_unordered(CONNECTIONS).try_collect().await
}
