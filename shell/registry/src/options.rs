//! What the node that hosts the registry tells it.

use crate::{Budget, Compatibility};
use metadata::mirror::Phase;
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

    /// Fails while the node has no current metadata.
    fn history(&self) -> LocalFuture<'_, Result<History, String>> {
        Box::pin(async { Ok(History { restored_at_ms: self.restored_at_ms().await?, ..History::default() }) })
    }

    /// The process's memory budget, once the node runs. Without one, the registry's total size has no limit. Any thread may call it.
    fn budget(&self) -> Option<Arc<Budget>> {
        None
    }

    /// The time that the cluster's nodes agree on, in milliseconds since 1970. Without it, the system clock applies.
    fn cluster_time_ms(&self) -> LocalFuture<'_, Option<i64>> {
        Box::pin(async { None })
    }

    /// The version of the binary, for `/v1/metadata/version`.
    fn version(&self) -> &'static str {
        env!("CARGO_PKG_VERSION")
    }
}

/// The events after which the topic may lack ids that were issued.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) replacements: i64,
    /// It reveals a copy that the controller has not counted, because it is older or does not know the topic's name.
    pub(crate) topic_id: Option<String>,
    pub restored_at_ms: Option<i64>,
    /// The mirror link whose source issues the ids. It is from the same image as `replacements`, which a failover raises,
    /// so no id is issued between the end of the link and the skip.
    pub(crate) link: Option<String>,
    /// That link's epoch, during a planned promotion.
    pub(crate) promotion: Option<i64>,
}

impl History {
    #[must_use]
    pub fn of(image: &metadata::Image) -> History {
        let restored_at_ms = image.restored_at().map(|time| time.0);
        let link = image.schema_link();
        let finishing = link.filter(|link| image.link_topics(&link.name).any(|(_, it)| it.phase == Phase::Finishing));
        History {
            replacements: image.registry_topic_replacements(),
            topic_id: None,
            restored_at_ms,
            link: link.map(|link| link.name.to_string()),
            promotion: finishing.map(|link| link.epoch),
        }
    }
}
