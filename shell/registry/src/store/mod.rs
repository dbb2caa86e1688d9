//! Keeps the catalog in its topic.
//!
//! Nothing follows the topic in the background: a request first reads to its end. Any node may write; `writer` explains
//! why that is safe.

mod config_choice;
mod other_writers;
mod reader;
mod replicas;
mod topic;
mod writer;

pub use reader::Snapshot;
pub use replicas::lacks_replicas;

use crate::api::ApiError;
use crate::api::error::STORE_ERROR;
use crate::options::Options;
use config_choice::ConfigChoice;
use reader::Reader;
use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use vltava_client::{Client, Error};

/// Marks the records of this registry. Other registries ignore headers.
const OWN_HEADER: &[u8] = b"vltava";
const REQUEST_TIMEOUT_MS: u64 = 3000;
/// How long an operation is retried. A leader election takes about a second, and fencing a lost broker nine.
const RETRY_TIME: Duration = Duration::from_secs(12);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

pub struct Store {
    options: Arc<Options>,
    /// A broker handles the requests of a connection in turn, so an append would delay reads.
    clients: [RefCell<Option<Client>>; 2],
    config: Cell<ConfigChoice>,
    reader: Mutex<Reader>,
    /// The number of reads that have started.
    reads: Cell<u64>,
    /// Held during a change, so that those of one node do not compete.
    writer: Mutex<()>,
    replicas_checked_at: Cell<Option<Instant>>,
    published: watch::Sender<Option<Snapshot>>,
}

#[derive(Clone, Copy)]
enum Connection {
    Reads,
    Appends,
}

/// Why an attempt failed.
#[derive(Clone, Debug)]
enum Failure {
    Temporary(String),
    Final(ApiError),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Temporary(error.to_string())
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure::Final(error)
    }
}

impl Store {
    pub fn new(options: Arc<Options>, published: watch::Sender<Option<Snapshot>>) -> Store {
        Store {
            options,
            clients: Default::default(),
            config: Cell::new(ConfigChoice::Preferred),
            reader: Mutex::default(),
            reads: Cell::new(0),
            writer: Mutex::default(),
            replicas_checked_at: Cell::new(None),
            published,
        }
    }

    pub async fn cluster_id(&self) -> Result<Option<String>, ApiError> {
        let describe = async || Ok(self.client(Connection::Reads).await?.overview_of(Vec::new()).await?.cluster_id);
        Ok(self.retry(describe).await?.map(|id| id.to_string()))
    }

    /// The leader validates timestamps against the cluster's time, which this node's clock may contradict.
    pub async fn now_ms(&self) -> i64 {
        self.options.node.cluster_time_ms().await.unwrap_or_else(now_ms)
    }

    async fn client(&self, connection: Connection) -> Result<Client, Error> {
        let slot = &self.clients[connection as usize];
        if let Some(client) = slot.borrow().clone() {
            return Ok(client);
        }
        let mut configs = self.options.node.client_configs()?;
        let mut config = configs.swap_remove(self.config.get().index().min(configs.len() - 1));
        let options = &mut config.options;
        (options.api_timeout_ms, options.request_timeout_ms, options.connect_timeout_ms) =
            (REQUEST_TIMEOUT_MS, REQUEST_TIMEOUT_MS, REQUEST_TIMEOUT_MS);
        (options.client_id, options.allow_auto_create_topics) = ("vltava-schema-registry".to_owned(), false);
        let client = Client::new(config).await?;
        Ok(slot.borrow_mut().get_or_insert(client).clone())
    }

    async fn retry<T>(&self, mut attempt: impl AsyncFnMut() -> Result<T, Failure>) -> Result<T, ApiError> {
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            let config = self.config.get().at(Instant::now());
            self.choose_config(config);
            match attempt().await {
                Ok(done) => return Ok(done),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Temporary(why)) if Instant::now() >= deadline => {
                    // The node's certificate or password may have changed.
                    self.clients.iter().for_each(|client| drop(client.take()));
                    return Err(self.unavailable(why));
                }
                Err(Failure::Temporary(_)) => {
                    self.replace_config(config);
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
            }
        }
    }

    /// Takes the other client configuration if there is one, unless another operation has done so already.
    fn replace_config(&self, failed: ConfigChoice) {
        if self.config.get() == failed && self.options.node.client_configs().is_ok_and(|all| all.len() > 1) {
            self.choose_config(failed.other(Instant::now()));
        }
    }

    fn choose_config(&self, config: ConfigChoice) {
        if self.config.replace(config) != config {
            self.clients.iter().for_each(|client| drop(client.take()));
        }
    }

    fn unavailable(&self, why: impl Display) -> ApiError {
        ApiError::new(STORE_ERROR, format!("the topic {} is unavailable: {why}", self.options.topic))
    }
}

pub fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().ok().and_then(|time| time.as_millis().try_into().ok()).unwrap_or(0)
}
