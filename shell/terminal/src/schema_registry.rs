//! Chooses the schema registry of a command: the one that the user names, or else the cluster's own.

use crate::error::CliError;
use crate::session::{Connection, Session};
use crate::target::{BOOTSTRAP_VARIABLE, variable};
use operations::schemas::{
    Codec, HttpTransport, RegistryClient, SchemaId, Settings, URL_PROPERTY, configured_addresses, discover_or,
    parse_uuid,
};

const VARIABLE: &str = "VLTAVA_SCHEMA_REGISTRY";
pub const URL_HELP: &str =
    "The schema registry [default: schema.registry.url, VLTAVA_SCHEMA_REGISTRY, or the cluster's own]";

/// The registry of the flag `url`, the properties or the environment. Call `Connection::gather` first.
pub fn named(url: Option<&str>, connection: &Connection) -> Result<Option<RegistryClient>, CliError> {
    Ok(settings(url, connection)?.map(|settings| RegistryClient::new(HttpTransport::new(settings))))
}

/// As `named`, for a client that is made on another thread.
pub fn settings(url: Option<&str>, connection: &Connection) -> Result<Option<Settings>, CliError> {
    let mut options = connection.options.clone();
    if let Some(profile) = connection.chosen_profile() {
        let own = profile.property(URL_PROPERTY);
        // The profile's credentials are not for a registry that the command line names.
        if url.map_or(own.is_none() && connection.given(URL_PROPERTY), |url| own != Some(url)) {
            options.retain(|(name, _)| profile.property(name).is_none());
        }
    }
    // Not left to clap, for which the variable would be a flag that requires others.
    let mut inherited = variable(VARIABLE).filter(|_| url.is_none() && !connection.given(URL_PROPERTY));
    // A script may name its cluster on the command line, and only the registry in the environment.
    let has_other_owner = variable(BOOTSTRAP_VARIABLE).is_some() || connection.chosen_profile().is_some();
    if inherited.take_if(|_| has_other_owner && !connection.is_cluster_of_environment()).is_some() {
        crate::notice!(
            "warning: ignoring {VARIABLE}, which applies only to the cluster of {BOOTSTRAP_VARIABLE}: use --schema-registry"
        );
    } else if inherited.is_some() && !connection.is_cluster_of_environment() {
        crate::notice!(
            "warning: using the registry of {VARIABLE}, which may not be that of cluster {}",
            connection.bootstrap
        );
    }
    Settings::new(url.or(inherited.as_deref()), &options, connection.request_timeout()).map_err(CliError::usage)
}

pub async fn of_cluster(session: &Session) -> Result<RegistryClient, CliError> {
    let connection = &session.connection;
    let bootstrap = vltava_client::addresses(&connection.bootstrap).map_err(session.context("connecting"))?;
    let cluster = session.request("describing the cluster", session.client.describe_cluster()).await?;
    let configured = configured_addresses(&session.client, &cluster, &bootstrap);
    discover_or(&bootstrap, configured, &cluster.cluster_id, &connection.options, connection.request_timeout()).await
}

pub async fn codec(session: &Session, url: Option<&str>, context: Option<&str>) -> Result<Codec, CliError> {
    let codec = Codec::new(match named(url, &session.connection)? {
        Some(registry) => registry,
        None => of_cluster(session).await?,
    });
    Ok(match context {
        Some(context) => codec.in_context(context),
        None => codec,
    })
}

pub fn schema_id(text: &str) -> Result<SchemaId, String> {
    let id = text.parse().ok().filter(|id| *id >= 0).map(SchemaId::Id);
    id.or_else(|| parse_uuid(text).map(SchemaId::Guid)).ok_or_else(|| "expected a schema id or a GUID".to_owned())
}
