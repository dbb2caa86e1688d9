//! The listeners of a secured node, and the names under which it is reached.

use super::directory::Properties;
use server::config::{Address, Config, Listener};
use server::setting;
use std::collections::BTreeSet;
use std::net::IpAddr;
use terminal::error::CliError;
use types::is_wildcard;

const REGISTRY_LISTENER: &str = "vltava.schema.registry.listener.name";

pub fn check_host(host: &str) -> Result<(), CliError> {
    let is_name = host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter));
    if is_wildcard(host) || !is_name && host.parse::<IpAddr>().is_err() {
        return Err(CliError::usage(format!(
            "--host {host} cannot be advertised: give a host name or an IP address, without a port"
        )));
    }
    Ok(())
}

/// Never empty. The first is the one that clients connect to.
pub fn certificate_hosts(config: &Config, given: &[String], is_this_machine: bool) -> Vec<String> {
    let mut hosts = given.to_vec();
    hosts.extend(configured(config).into_iter().map(|(_, address)| address.host));
    let listeners = config.listeners.iter().chain(&config.peer);
    let known = listeners.filter(|listener| is_this_machine || !is_wildcard(&listener.address.host));
    hosts.extend(known.map(|listener| listener.bound(([0, 0, 0, 0], 0).into()).host.to_string()));
    let registry = config.schema_registry.iter().filter_map(|registry| registry.api.as_ref()?.as_ref().ok());
    hosts.extend(
        registry.filter(|api| api.is_set && !is_wildcard(&api.address.host)).map(|api| api.address.host.clone()),
    );
    let own = config.voters.iter().filter(|(id, _)| *id == config.settings.node_id().0);
    hosts.extend(own.map(|(_, address)| address.host.clone()));
    hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    let mut seen = BTreeSet::new();
    hosts.retain(|host| !host.is_empty() && seen.insert(host.clone()));
    hosts
}

pub fn bootstrap(config: &Config, host: &str) -> String {
    let mut addresses = advertised(config, host).into_iter().filter(|(name, _)| is_for_clients(config, name));
    let port = addresses.find(|(_, address)| address.host == host).map_or(9092, |(_, address)| address.port);
    Address { host: host.to_owned(), port }.to_string()
}

/// Changes every listener to SASL_SSL.
pub fn secure(settings: &mut Properties, config: &Config, host: Option<&String>, is_gradual: bool) {
    // During a rolling restart, clients find the other brokers by the name of their listener.
    let rename = |name: &str| if name == "PLAINTEXT" && !is_gradual { "SASL_SSL" } else { name }.to_owned();
    let join = |entries: Vec<(String, Address)>| {
        entries.iter().map(|(name, address)| format!("{}://{address}", rename(name))).collect::<Vec<_>>().join(",")
    };
    let all = || config.listeners.iter().chain(&config.peer);
    settings.set("listeners", &join(all().map(|listener| (listener.name.clone(), listener.address.clone())).collect()));
    let advertised = join(host.map_or_else(|| configured(config), |host| advertised(config, host)));
    settings.replace("advertised.listeners", Some(advertised.as_str()).filter(|entries| !entries.is_empty()));
    settings.replace("security.inter.broker.protocol", None);
    settings
        .replace("inter.broker.listener.name", inter_broker(config).map(|listener| rename(&listener.name)).as_deref());
    // A broker connects to the controller listener even if it has none.
    let controllers =
        config.settings.get(setting!("controller.listener.names")).iter().map(|name| name.to_ascii_uppercase());
    if let Some(peer) = config.peer.as_ref().filter(|peer| !controllers.clone().any(|name| name == peer.name)) {
        settings.set("controller.listener.names", &peer.name);
    }
    let names: BTreeSet<String> = all().map(|listener| rename(&listener.name)).chain(controllers).collect();
    let map: Vec<String> = names.iter().map(|name| format!("{name}:SASL_SSL")).collect();
    settings.set("listener.security.protocol.map", &map.join(","));
    if let Some(name) = config.settings.get(setting!(REGISTRY_LISTENER)) {
        settings.replace(REGISTRY_LISTENER, Some(&rename(&name.to_ascii_uppercase())));
    }
    // The HTTP port has no authentication by default.
    if let Some(http) = config.http.as_ref().filter(|http| !http.is_set) {
        settings.set("vltava.http.listen", &format!("127.0.0.1:{}", http.address.port));
    }
}

/// `host` replaces wildcard addresses, and the address of the clients' listener unless it is advertised already.
fn advertised(config: &Config, host: &str) -> Vec<(String, Address)> {
    let mut entries = configured(config);
    let wildcard_peer = config.peer.iter().filter(|peer| is_wildcard(&peer.address.host));
    for listener in config.listeners.iter().chain(wildcard_peer) {
        if !entries.iter().any(|(name, _)| *name == listener.name) {
            entries.push((listener.name.clone(), listener.address.clone()));
        }
    }
    let is_advertised = entries.iter().any(|(name, address)| is_for_clients(config, name) && address.host == host);
    let internal = inter_broker(config).map(|listener| &listener.name);
    let external = config.listeners.iter().map(|listener| &listener.name).find(|name| Some(*name) != internal);
    for (name, address) in &mut entries {
        if is_wildcard(&address.host) || !is_advertised && external.or(internal) == Some(&*name) {
            host.clone_into(&mut address.host);
        }
    }
    entries
}

fn configured(config: &Config) -> Vec<(String, Address)> {
    let entries =
        config.settings.get(setting!("advertised.listeners")).iter().filter_map(|entry| entry.split_once("://"));
    entries.filter_map(|(name, address)| Some((name.to_ascii_uppercase(), Address::parse(address).ok()?))).collect()
}

fn is_for_clients(config: &Config, name: &str) -> bool {
    config.listeners.iter().any(|listener| listener.name == name)
}

fn inter_broker(config: &Config) -> Option<&Listener> {
    let names: Vec<_> = config.listeners.iter().map(|listener| listener.name.as_str().into()).collect();
    config.listeners.get(server::between_brokers(&config.settings, &names)?).filter(|_| !config.is_controller_alone)
}
