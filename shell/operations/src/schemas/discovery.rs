//! Finds the registry of a Vltava cluster at its default port, next to a bootstrap server.

use super::authorization::Authorization;
use super::client::RegistryClient;
use super::error::Error;
use super::http::HttpTransport;
use super::settings::{Properties, Settings, Url};
use crate::error::OperationError;
use std::net::IpAddr;
use std::time::Duration;

/// The distance from a broker's client port to that of its registry.
pub const PORT_OFFSET: u16 = 8989;

/// The first registry beside one of the `bootstrap` servers that belongs to this cluster. It is used with the Kafka
/// client's TLS and SASL `properties`, unless those for a registry replace them.
pub async fn discover(
    bootstrap: &[(String, u16)],
    cluster_id: &str,
    properties: &[(String, String)],
    timeout: Duration,
) -> Result<RegistryClient, OperationError> {
    let properties = Properties(properties);
    let is_tls = properties.get("security.protocol").is_some_and(|name| name.to_ascii_uppercase().ends_with("SSL"));
    let mut problems = Vec::new();
    for url in bootstrap.iter().filter_map(|(host, port)| default_url(host, *port, is_tls)) {
        let (settings, is_withheld) = settings(&url, properties, timeout).map_err(OperationError::usage)?;
        let anonymous = RegistryClient::new(HttpTransport::new(Settings { authorization: None, ..settings.clone() }));
        let client = RegistryClient::new(HttpTransport::new(settings));
        // Credentials go to a server of unknown identity only if it asks for them.
        let found = match anonymous.cluster_id().await {
            Err(Error::Refused { status: 401, .. }) if !is_withheld => client.cluster_id().await,
            found => found,
        };
        match found {
            Ok(id) if id != cluster_id => problems.push(format!("the registry at {url} belongs to another cluster")),
            Ok(_) | Err(Error::Refused { status: 401, .. }) if is_withheld => {
                return Err(OperationError::usage(format!(
                    "the schema registry at {url} has no TLS, so it would receive the SCRAM password in the clear: to \
                     allow that, set basic.auth.credentials.source=SASL_INHERIT"
                )));
            }
            Ok(_) => return Ok(client),
            Err(error @ Error::Refused { status: 401 | 403, .. }) => {
                return Err(error.during(&format!("connecting to the schema registry at {url}")));
            }
            Err(error @ Error::Unreachable(_)) => problems.push(error.to_string()),
            Err(error) => problems.push(format!("{url}: {error}")),
        }
    }
    if problems.is_empty() {
        problems.push(format!("the bootstrap port plus {PORT_OFFSET} is not a valid port"));
    }
    let hint = "give the registry's URL with --schema-registry, VLTAVA_SCHEMA_REGISTRY or schema.registry.url";
    Err(Error::Unreachable(format!("{}; {hint}", problems.join("; "))).during("no schema registry found"))
}

fn default_url(host: &str, port: u16, is_tls: bool) -> Option<Url> {
    let (scheme, port) = (if is_tls { "https" } else { "http" }, port.checked_add(PORT_OFFSET)?);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Url::parse(&format!("{scheme}://{host}:{port}")).ok().map(|(url, _)| url)
}

/// Also returns whether the cluster's password is withheld: unlike SCRAM, HTTP would show it to the network.
pub(super) fn settings(url: &Url, properties: Properties<'_>, timeout: Duration) -> Result<(Settings, bool), String> {
    let is_loopback = url.host == "localhost" || url.host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let is_scram = properties.get("sasl.mechanism").is_some_and(|name| name.to_ascii_uppercase().starts_with("SCRAM"));
    let (authorization, is_withheld) = match Authorization::of_registry(properties, None)? {
        Some(own) => (Some(own), false),
        None if is_scram && !url.is_tls && !is_loopback => (None, true),
        None => (Authorization::of_cluster(properties)?, false),
    };
    let tls_prefix = properties.tls_prefix_or_cluster();
    Ok((Settings::build(vec![url.clone()], properties, tls_prefix, authorization, timeout)?, is_withheld))
}
