//! Finds the registry of a Vltava cluster: at its default port next to a bootstrap server, or where the brokers' settings put it.

use super::{During, Error, HttpTransport, Properties, RegistryClient, Settings, parse_url};
use crate::error::OperationError;
use std::time::Duration;
use vltava_client::http::Url;
use vltava_client::{Client, ClusterDescription, ConfigEntry, ConfigResource, host_and_port, is_loopback, is_wildcard};

/// The distance from a broker's client port to that of its registry.
pub const PORT_OFFSET: u16 = 8989;
/// The brokers whose settings are read.
const BROKERS_MAX: usize = 5;

/// The first registry beside one of the `bootstrap` servers that belongs to this cluster. It is used with the Kafka
/// client's TLS and SASL `properties`, unless those for a registry replace them.
pub async fn discover(
    bootstrap: &[(String, u16)],
    cluster_id: &str,
    properties: &[(String, String)],
    timeout: Duration,
) -> Result<RegistryClient, OperationError> {
    discover_or(bootstrap, async { Vec::new() }, cluster_id, properties, timeout).await
}

/// As `discover`, and then tries the registries at the addresses `others`.
pub async fn discover_or(
    bootstrap: &[(String, u16)],
    others: impl Future<Output = Vec<(String, u16)>>,
    cluster_id: &str,
    properties: &[(String, String)],
    timeout: Duration,
) -> Result<RegistryClient, OperationError> {
    let mut search =
        Search { cluster_id, properties: Properties(properties), timeout, tried: Vec::new(), problems: Vec::new() };
    let defaults = bootstrap.iter().filter_map(|(host, port)| Some((host.clone(), port.checked_add(PORT_OFFSET)?)));
    if let Some(client) = search.first_of(defaults.collect()).await? {
        return Ok(client);
    }
    if let Some(client) = search.first_of(others.await).await? {
        return Ok(client);
    }
    if search.problems.is_empty() {
        search.problems.push(format!("the bootstrap port plus {PORT_OFFSET} is not a valid port"));
    }
    let hint = "give the registry's URL with --schema-registry, VLTAVA_SCHEMA_REGISTRY or schema.registry.url";
    Err(Error::Unreachable(format!("{}; {hint}", search.problems.join("; "))).during("no schema registry found"))
}

/// The addresses of the brokers' registries. There are none for a user who may not describe the brokers' configs.
pub async fn configured_addresses(
    client: &Client,
    cluster: &ClusterDescription,
    bootstrap: &[(String, u16)],
) -> Vec<(String, u16)> {
    let mut brokers = Vec::from_iter(cluster.brokers.iter().filter(|it| !it.is_fenced).map(|it| &it.broker));
    brokers.sort_by_key(|broker| !bootstrap.contains(&(broker.host.clone(), broker.port)));
    let mut addresses = Vec::new();
    for broker in brokers.into_iter().take(BROKERS_MAX) {
        let resource = ConfigResource::broker(broker.node);
        let Ok(configs) = client.configs_from(broker.node, resource).await else { continue };
        let setting = |name: &str| ConfigEntry::value_of(&configs, name);
        let Some((host, port)) = listen_address(setting("vltava.schema.registry.listen"), setting("listeners")) else {
            continue;
        };
        // The broker's loopback address is not this machine's, where another server could ask for the credentials.
        let own = (!is_wildcard(host) && (!is_loopback(host) || is_loopback(&broker.host))).then_some(host);
        let hosts = own.into_iter().chain([&*broker.host]).chain(bootstrap.first().map(|(host, _)| &**host));
        addresses.extend(hosts.map(|host| (host.to_owned(), port)));
    }
    addresses
}

fn listen_address<'a>(listen: Option<&'a str>, listeners: Option<&'a str>) -> Option<(&'a str, u16)> {
    let (host, port) = listen.or_else(|| listeners?.split(',').next())?.trim().rsplit_once(':')?;
    let port = port.parse::<u16>().ok().filter(|port| *port != 0)?;
    Some(if listen.is_some() { (host.trim_matches(['[', ']']), port) } else { ("", port.checked_add(PORT_OFFSET)?) })
}

struct Search<'a> {
    cluster_id: &'a str,
    properties: Properties<'a>,
    timeout: Duration,
    tried: Vec<(String, u16)>,
    problems: Vec<String>,
}

impl Search<'_> {
    async fn first_of(&mut self, addresses: Vec<(String, u16)>) -> Result<Option<RegistryClient>, OperationError> {
        let protocol = self.properties.get("security.protocol");
        let is_tls = protocol.is_some_and(|name| name.to_ascii_uppercase().ends_with("SSL"));
        for address in addresses {
            let Some(url) = url(&address.0, address.1, is_tls).filter(|_| !self.tried.contains(&address)) else {
                continue;
            };
            self.tried.push(address);
            if let Some(client) = self.probe(url).await? {
                return Ok(Some(client));
            }
        }
        Ok(None)
    }

    async fn probe(&mut self, url: Url) -> Result<Option<RegistryClient>, OperationError> {
        let Search { cluster_id, properties, timeout, ref mut problems, .. } = *self;
        let (settings, is_withheld) = Settings::of_cluster(&url, properties, timeout).map_err(OperationError::usage)?;
        let anonymous = RegistryClient::new(HttpTransport::new(settings.without_authorization()));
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
            Ok(_) => return Ok(Some(client)),
            Err(error @ Error::Refused { status: 401 | 403, .. }) => {
                return Err(error.during(&format!("connecting to the schema registry at {url}")));
            }
            Err(error @ (Error::Unreachable(_) | Error::TooLarge(_))) => problems.push(error.to_string()),
            Err(error) => problems.push(format!("{url}: {error}")),
        }
        Ok(None)
    }
}

fn url(host: &str, port: u16, is_tls: bool) -> Option<Url> {
    let scheme = if is_tls { "https" } else { "http" };
    parse_url(&format!("{scheme}://{}", host_and_port(host, port))).ok().map(|(url, _)| url)
}
