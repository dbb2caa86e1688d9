//! What the node that hosts the registry tells it.

use crate::Compatibility;
use std::pin::Pin;
use std::sync::Arc;
use vltava_client::{AdminConfig, Error};

/// A future that stays on the registry's thread.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

pub struct Options {
    pub topic: String,
    /// The level until one is set through the API.
    pub default_compatibility: Compatibility,
    pub node: Arc<dyn Node>,
}

/// It is called on the registry's thread.
pub trait Node: Send + Sync {
    /// The node's own identity, and possibly a second one to use for a while after a failure.
    fn client_configs(&self) -> Result<Vec<AdminConfig>, Error>;
    /// When the cluster was last restored from a bucket, in milliseconds since 1970. Fails while the node has no current metadata.
    fn restored_at_ms(&self) -> LocalFuture<'_, Result<Option<i64>, String>>;
}
