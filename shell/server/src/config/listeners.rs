//! Validates the listener settings together: unique names and addresses, known protocols, and routable advertised
//! addresses.

use super::address::{Address, parse_listener};
use super::quorum::is_controller_alone;
use broker::config::Settings;
use broker::types::{SecurityProtocol, Text};

const ADVERTISED: &str = "advertised.listeners";

/// Normalizes a listener name to upper case, as Kafka does.
pub fn normal(name: &str) -> String {
    name.trim().to_ascii_uppercase()
}

/// The name and address of each valid entry of a setting. Malformed entries are reported where they are used.
pub fn entries(list: &[Text]) -> Vec<(String, Address)> {
    let parsed = list.iter().filter_map(|entry| parse_listener(entry).ok());
    parsed.map(|(name, address)| (normal(&name), address)).collect()
}

/// The entries of `advertised.listeners`.
pub fn advertised(settings: &Settings) -> impl Iterator<Item = (String, Address)> {
    entries(settings.get(setting!(ADVERTISED))).into_iter()
}

/// Whether `controller.listener.names` has this normalized name.
pub fn is_controller(settings: &Settings, name: &str) -> bool {
    settings.get(setting!("controller.listener.names")).iter().any(|known| normal(known) == name)
}

fn has(entries: &[(String, Address)], name: &str) -> bool {
    entries.iter().any(|(known, _)| known == name)
}

pub fn problems(settings: &Settings) -> Vec<String> {
    let listeners = entries(settings.get(setting!("listeners")));
    let mut problems = protocols(settings);
    problems.extend(duplicate_name("listeners", &listeners));
    for (at, (name, address)) in listeners.iter().enumerate().filter(|(_, (_, address))| address.port != 0) {
        if let Some((other, Address { host, port })) = listeners[..at].iter().find(|(_, known)| known == address) {
            problems.push(format!("listeners: {other} and {name} both use {host}:{port}; give each a different port"));
        }
    }
    // Controllers often share their configuration with brokers, whose listeners they do not have.
    let is_broker = !is_controller_alone(settings) || listeners.iter().any(|(name, _)| !is_controller(settings, name));
    problems.extend(advertised_problems(settings, &listeners, is_broker));
    problems.extend(between_brokers(settings, &listeners).filter(|_| is_broker));
    let mut early = settings.get(setting!("early.start.listeners")).iter().map(|name| normal(name));
    let unknown = early.find(|name| !is_controller(settings, name) && !has(&listeners, name));
    problems.extend(unknown.map(|name| format!("early.start.listeners contains {name}, which is not in listeners")));
    problems
}

fn protocols(settings: &Settings) -> Vec<String> {
    let name = setting!("listener.security.protocol.map");
    let map = settings.get(name).map_or("", |map| map.as_str());
    let protocol = |pair: &str| SecurityProtocol::named(pair.rsplit_once(':')?.1.trim());
    let invalid = map.split(',').map(str::trim).filter(|pair| !pair.is_empty() && protocol(pair).is_none());
    let known = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
    invalid.map(|pair| format!("{name}: `{pair}` is not NAME:PROTOCOL with one of {known}")).collect()
}

fn duplicate_name(setting: &str, entries: &[(String, Address)]) -> Option<String> {
    let (_, (name, _)) = entries.iter().enumerate().find(|(at, (name, _))| has(&entries[..*at], name))?;
    Some(format!("{setting} contains {name} twice; give each listener a unique name (listener.security.protocol.map)"))
}

fn advertised_problems(settings: &Settings, listeners: &[(String, Address)], is_broker: bool) -> Vec<String> {
    let list = settings.get(setting!(ADVERTISED));
    let error = list.iter().filter_map(|entry| parse_listener(entry).err());
    let mut problems: Vec<String> = error.map(|error| format!("{ADVERTISED}: {error}")).collect();
    let advertised = entries(list);
    problems.extend(duplicate_name(ADVERTISED, &advertised));
    for (name, address) in &advertised {
        if address.host == "0.0.0.0" {
            problems.push(format!(
                "{ADVERTISED}: {name}://{address} is not routable; use a host name or address that clients can reach"
            ));
        }
        if is_broker && !is_controller(settings, name) && !has(listeners, name) {
            let known: Vec<&str> = listeners.iter().map(|(known, _)| known.as_str()).collect();
            problems.push(format!("{ADVERTISED} contains {name}, but listeners defines only {}", known.join(", ")));
        }
    }
    if is_broker && !advertised.is_empty() && advertised.iter().all(|(name, _)| is_controller(settings, name)) {
        problems.push(format!("{ADVERTISED} has no broker listener; add one that is not in controller.listener.names"));
    }
    problems
}

/// Validates `inter.broker.listener.name`.
fn between_brokers(settings: &Settings, listeners: &[(String, Address)]) -> Option<String> {
    let (setting, other) = (setting!("inter.broker.listener.name"), setting!("security.inter.broker.protocol"));
    let name = normal(settings.get(setting)?);
    if settings.has(other) {
        return Some(format!("{setting} and {other} are mutually exclusive; set only one"));
    }
    let is_broker_listener = !is_controller(settings, &name) && has(listeners, &name);
    (!is_broker_listener).then(|| format!("{setting}={name} must be in listeners and not in controller.listener.names"))
}
