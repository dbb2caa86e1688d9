//! Copies the schemas of a mirror link's source into this broker's registry.
//!
//! This module reads the source's REST API, and `registry::import` decides what to store.
//!
//! A link copies all subjects and contexts that its principal may read, whatever its topic filter. Versions keep their
//! ids, GUIDs, numbers, references and soft deletions. Modes, unsupported configuration fields, and the configurations
//! of subjects without versions (such as aliases) are not copied.
//!
//! - Registering a copied version here returns its id. A new one fails with error 42205 until all the link's topics are
//!   promoted, or the link is removed.
//! - If an id or a version has another schema here, the link names it and reaches no safe point, but copies the other
//!   versions. Save the local version, which may be the only copy, and delete it permanently. A reversed link moves it
//!   aside, unless its id conflicts or another version refers to it.
//! - A version that the source deletes permanently is soft-deleted here. If the whole subject is gone, it stays as it
//!   was last copied.
//! - A planned promotion reads all versions and configurations again, and new ids continue after the highest one. After
//!   a failover, or a removal before the promotion, new ids skip 1,000,000, because mirrored records may use ids that
//!   were not copied.
//!
//! The source is checked for each safe point, and when a record names a new schema. Each check reads the configurations
//! of new subjects, and ten others in turn.

mod configs;
mod listing;
mod source;
#[cfg(test)]
mod tests;

use configs::Schedule;
use listing::Listing;
use mirror::{LocalBoxFuture, SchemaId, SchemaIds, SchemaSummary, Spec};
use operations::schemas::{HttpTransport, RegistryClient, Settings};
use registry::Registry;
use registry::import::{Import, SourceConfig, SourceVersion};
use source::Source;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const TIMEOUT: Duration = Duration::from_secs(15);
/// After this time the key and trust stores are loaded again.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub struct SchemaCopier {
    registry: Registry,
    /// One link at a time copies schemas.
    session: Rc<Mutex<Option<Session>>>,
}

/// What is known of a source from earlier calls.
struct Session {
    properties: Vec<(String, String)>,
    source: Source,
    connected_at: Instant,
    listing: Listing,
    configs: Schedule,
}

impl SchemaCopier {
    pub fn new(registry: Registry) -> SchemaCopier {
        SchemaCopier { registry, session: Rc::default() }
    }

    /// See `mirror::Host::copy_schemas`. `properties` are from the source's file, with config providers resolved.
    pub fn copy(
        &self,
        properties: Vec<(String, String)>,
        spec: &Spec,
        is_dry_run: bool,
    ) -> LocalBoxFuture<'static, mirror::Result<Option<SchemaSummary>>> {
        let (registry, is_reverse) = (self.registry.clone(), spec.is_reverse);
        let session = if is_dry_run { Rc::default() } else { self.session.clone() };
        Box::pin(async move {
            let mut session = session.lock().await;
            *session = Session::renew(session.take(), properties)?;
            let Some(session) = &mut *session else { return Ok(None) };
            let import = |versions, configs| Import { versions, configs, is_dry_run, is_reverse };
            Ok(Some(session.copy(&registry, &import, is_dry_run).await?))
        })
    }

    /// See `mirror::Host::schema_ids`.
    pub fn ids(&self, topics: Vec<String>) -> LocalBoxFuture<'static, mirror::Result<SchemaIds>> {
        let registry = self.registry.clone();
        Box::pin(async move {
            let destination = registry.destination().await?;
            let of_topic = |topic: &String| {
                let ids = destination
                    .ids_of(topic)
                    .flat_map(|(id, guid)| [SchemaId::Id(id), SchemaId::Guid(guid.into_bytes())]);
                (topic.clone(), ids.collect())
            };
            Ok(topics.iter().map(of_topic).collect())
        })
    }
}

impl Session {
    fn renew(previous: Option<Session>, properties: Vec<(String, String)>) -> Result<Option<Session>, String> {
        let previous = previous.filter(|it| it.properties == properties);
        if previous.as_ref().is_some_and(|it| it.connected_at.elapsed() < CLIENT_AGE_MAX) {
            return Ok(previous);
        }
        let Some(settings) = Settings::new(None, &properties, TIMEOUT)? else { return Ok(None) };
        let source = Source::new(|| RegistryClient::new(HttpTransport::new(settings.clone())));
        let (listing, configs) = previous.map(|it| (it.listing, it.configs)).unwrap_or_default();
        Ok(Some(Session { properties, source, connected_at: Instant::now(), listing, configs }))
    }

    async fn copy(
        &mut self,
        registry: &Registry,
        import: &dyn Fn(Vec<SourceVersion>, Vec<SourceConfig>) -> Import,
        is_dry_run: bool,
    ) -> Result<SchemaSummary, String> {
        let destination = registry.destination().await?;
        self.listing.refresh(&self.source, &destination).await?;
        let versions = self.listing.versions.values().cloned().collect();
        registry.import(import(versions, Vec::new())).await?;

        let due = self.configs.due(self.listing.versions.values(), destination.promotion);
        // A dry run only checks the permission.
        for scopes in due.chunks(configs::BATCH).take(if is_dry_run { 1 } else { usize::MAX }) {
            let configs = configs::read(&self.source, scopes).await?;
            registry.import(import(Vec::new(), configs)).await?;
            self.configs.mark_copied(scopes);
        }
        Ok(SchemaSummary { subjects: self.listing.subjects().len(), versions: self.listing.versions.len() })
    }
}
