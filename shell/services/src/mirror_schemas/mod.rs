//! Copies the schemas of a mirror link's source into this broker's registry.
//!
//! This module reads the source's REST API, and `registry::import` decides what to store.

mod configs;
mod listing;
mod source;
#[cfg(test)]
mod tests;

use configs::Schedule;
use listing::Listing;
use mirror::{LocalBoxFuture, SchemaSummary};
use operations::schemas::{HttpTransport, RegistryClient, Settings};
use registry::Registry;
use registry::import::Import;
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
        is_dry_run: bool,
    ) -> LocalBoxFuture<'static, mirror::Result<Option<SchemaSummary>>> {
        let registry = self.registry.clone();
        let session = if is_dry_run { Rc::default() } else { self.session.clone() };
        Box::pin(async move {
            let mut session = session.lock().await;
            *session = Session::renew(session.take(), properties)?;
            let Some(session) = &mut *session else { return Ok(None) };
            Ok(Some(session.copy(&registry, is_dry_run).await?))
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

    async fn copy(&mut self, registry: &Registry, is_dry_run: bool) -> Result<SchemaSummary, String> {
        let destination = registry.destination().await?;
        self.listing.refresh(&self.source, &destination).await?;
        let versions = self.listing.versions.values().cloned().collect();
        registry.import(Import { versions, configs: Vec::new(), is_dry_run }).await?;

        let due = self.configs.due(self.listing.versions.values(), destination.promotion);
        // A dry run only checks the permission.
        for scopes in due.chunks(configs::BATCH).take(if is_dry_run { 1 } else { usize::MAX }) {
            let configs = configs::read(&self.source, scopes).await?;
            registry.import(Import { versions: Vec::new(), configs, is_dry_run }).await?;
            self.configs.mark_copied(scopes);
        }
        Ok(SchemaSummary { subjects: self.listing.subjects().len(), versions: self.listing.versions.len() })
    }
}
