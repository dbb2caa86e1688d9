//! Starts a node together with the services that run in its process: the web console, the schema registry and its validation of
//! records, mirror links, and the manifest that it applies at startup.

mod console;
mod mirror_host;
mod mirror_schemas;
mod schema_registry;
mod schema_validation;
mod startup_manifest;

pub use startup_manifest::PENDING as MANIFEST_PENDING;

use manifest::Manifest;
use schema_registry::Hosted;
use server::Server;
use server::config::Config;
use startup_manifest::Applier;

/// Where each service listens, or why it is off, as a line for the user.
pub struct Announcements {
    pub console: Option<String>,
    pub registry: Option<String>,
}

/// `version` is what the registry's API reports.
pub fn start(
    config: Config,
    manifest: Option<Manifest>,
    version: &'static str,
) -> Result<(Server, Announcements), String> {
    let hosted = Hosted::prepare(&config, version)?;
    let (extension, banner) =
        console::prepare(&config, hosted.as_ref().and_then(|hosted| hosted.front.clone())).unzip();
    let validator = || hosted.as_ref().map(|hosted| schema_validation::validator(&hosted.registry));
    let mirror = hosted.as_ref().map(|it| mirror_host::Broker::new(&config, it.registry.clone(), it.node()));
    if manifest.is_some() && hosted.is_none() {
        tracing::warn!(
            "a dedicated controller only checks the syntax of a manifest: give it to the brokers to apply it"
        );
    }
    let applier = manifest
        .zip(hosted.as_ref())
        .map(|(manifest, it)| Applier::new(manifest, &config, it.registry.clone(), it.node()));
    let server = Server::start(config, extension, validator)?;
    let registry = hosted.and_then(|hosted| hosted.start(&server));
    if let Some(mirror) = mirror {
        mirror.start(&server);
    }
    applier.map(Applier::start).transpose().map_err(|error| format!("cannot start a thread: {error}"))?;
    let console = banner.zip(server.http()).map(|(banner, address)| banner.line(address));
    Ok((server, Announcements { console, registry }))
}
