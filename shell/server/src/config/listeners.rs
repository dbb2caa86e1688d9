//! Validates the listener settings together: unique names and addresses, known protocols, and routable advertised
//! addresses.

use super::address::parse_listener;
use super::quorum::is_controller_alone;
use broker::config::Settings;
use broker::types::Text;

const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
const ADVERTISED: &str = "advertised.listeners";

/// Normalizes a listener name to upper case, as Kafka does.
pub fn normal(name: &str) -> String {
    name.trim().to_ascii_uppercase()
}

/// The name, host and port of each valid entry of a setting. Malformed entries are reported where they are used.
fn entries(list: &[Text]) -> Vec<(String, String, u16)> {
    let parsed = list.iter().filter_map(|entry| parse_listener(entry).ok());
    parsed.map(|(name, address)| (normal(&name), address.host, address.port)).collect()
}

fn names(list: &[Text]) -> Vec<String> {
    list.iter().map(|name| normal(name)).collect()
}

pub fn problems(settings: &Settings) -> Vec<String> {
    let listeners = entries(settings.get(setting!("listeners")));
    let mut problems = protocols(settings);
    problems.extend(duplicate_name("listeners", &listeners));
    for (at, (name, host, port)) in listeners.iter().enumerate().filter(|(_, (_, _, port))| *port != 0) {
        let same = listeners[..at].iter().find(|(_, other, known)| other == host && known == port);
        problems.extend(same.map(|(other, ..)| {
            format!("listeners: {other} and {name} both use {host}:{port}; give each a different port")
        }));
    }
    let controllers = names(settings.get(setting!("controller.listener.names")));
    // Controllers often share their configuration with brokers, whose listeners they do not have.
    let is_broker = !is_controller_alone(settings) || listeners.iter().any(|(name, ..)| !controllers.contains(name));
    problems.extend(advertised(settings, &listeners, is_broker));
    problems.extend(between_brokers(settings, &listeners).filter(|_| is_broker));
    let is_known = |name: &String| controllers.contains(name) || listeners.iter().any(|(known, ..)| known == name);
    let early = names(settings.get(setting!("early.start.listeners"))).into_iter().find(|name| !is_known(name));
    problems.extend(early.map(|name| format!("early.start.listeners contains {name}, which is not in listeners")));
    problems
}

fn protocols(settings: &Settings) -> Vec<String> {
    let name = setting!("listener.security.protocol.map");
    let map = settings.get(name).map_or("", |map| map.as_str());
    let invalid = map.split(',').map(str::trim).filter(|pair| {
        let protocol = pair.rsplit_once(':').map(|(_, protocol)| protocol.trim());
        !pair.is_empty() && !protocol.is_some_and(|protocol| PROTOCOLS.contains(&protocol))
    });
    invalid.map(|pair| format!("{name}: `{pair}` is not NAME:PROTOCOL with one of {}", PROTOCOLS.join(", "))).collect()
}

fn duplicate_name(setting: &str, entries: &[(String, String, u16)]) -> Option<String> {
    let is_duplicate =
        |(at, (name, ..)): &(usize, &(String, String, u16))| entries[..*at].iter().any(|(known, ..)| known == name);
    let (_, (name, ..)) = entries.iter().enumerate().find(is_duplicate)?;
    Some(format!("{setting} contains {name} twice; give each listener a unique name (listener.security.protocol.map)"))
}

fn advertised(settings: &Settings, listeners: &[(String, String, u16)], is_broker: bool) -> Vec<String> {
    let controllers = names(settings.get(setting!("controller.listener.names")));
    let list = settings.get(setting!(ADVERTISED));
    let error = list.iter().filter_map(|entry| parse_listener(entry).err());
    let mut problems: Vec<String> = error.map(|error| format!("{ADVERTISED}: {error}")).collect();
    let advertised_entries = entries(list);
    problems.extend(duplicate_name(ADVERTISED, &advertised_entries));
    for (name, host, port) in &advertised_entries {
        if host == "0.0.0.0" {
            problems.push(format!(
                "{ADVERTISED}: {name}://{host}:{port} is not routable; use a host name or address that clients can \
                 reach"
            ));
        }
        if is_broker && !controllers.contains(name) && !listeners.iter().any(|(known, ..)| known == name) {
            let known: Vec<&str> = listeners.iter().map(|(known, ..)| known.as_str()).collect();
            problems.push(format!("{ADVERTISED} contains {name}, but listeners defines only {}", known.join(", ")));
        }
    }
    if is_broker
        && !advertised_entries.is_empty()
        && advertised_entries.iter().all(|(name, ..)| controllers.contains(name))
    {
        problems.push(format!("{ADVERTISED} has no broker listener; add one that is not in controller.listener.names"));
    }
    problems
}

/// Validates `inter.broker.listener.name`.
fn between_brokers(settings: &Settings, listeners: &[(String, String, u16)]) -> Option<String> {
    let (setting, other) = (setting!("inter.broker.listener.name"), setting!("security.inter.broker.protocol"));
    let name = normal(settings.get(setting)?);
    if settings.has(other) {
        return Some(format!("{setting} and {other} are mutually exclusive; set only one"));
    }
    let is_controllers = names(settings.get(setting!("controller.listener.names"))).contains(&name);
    let is_broker_listener = !is_controllers && listeners.iter().any(|(known, ..)| *known == name);
    (!is_broker_listener).then(|| format!("{setting}={name} must be in listeners and not in controller.listener.names"))
}
