//! Resolves the advertised, inter-broker and controller listeners from the configuration.

use crate::boot::{BootError, Start};
use crate::interface::Level;
use crate::interface::node::Listener;
use metadata::config::Settings;
use std::collections::BTreeMap;
use types::Text;

/// The listener name under which Kafka looks up the voters' endpoints, if it is configured.
#[must_use]
pub fn controller_listener(settings: &Settings) -> Option<Text> {
    settings.get(setting!("controller.listener.names")).first().map(|name| Text::from(name.to_uppercase()))
}

/// The address that is advertised to other nodes.
pub(super) fn peer_endpoint(start: &Start, inter_broker: &Text) -> quorum::Endpoint {
    let named = start.listeners.iter().find(|listener| listener.name == *inter_broker);
    let own = start.voters.iter().find(|(id, ..)| *id == start.settings.node_id());
    match (own, start.peer.as_ref().or(named)) {
        (Some((_, host, port)), _) => quorum::Endpoint { host: host.clone(), port: *port },
        (None, Some(listener)) => advertised_controller(&start.settings, &listener.name)
            .unwrap_or_else(|| quorum::Endpoint { host: listener.host.clone(), port: listener.port }),
        (None, None) => quorum::Endpoint { host: Text::from_static("localhost"), port: 0 },
    }
}

pub(super) fn controller_endpoint(start: &Start, inter_broker: &Text) -> Option<metadata::Endpoint> {
    let name = controller_listener(&start.settings)?;
    let listener = start.peer.iter().chain(&start.listeners).find(|listener| listener.name == name)?;
    let quorum::Endpoint { host, port } = peer_endpoint(start, inter_broker);
    Some(metadata::Endpoint { name, host, port, security_protocol: listener.protocol.code() })
}

/// The entry of `advertised.listeners` for this listener, if it is the controller listener.
fn advertised_controller(settings: &Settings, listener: &Text) -> Option<quorum::Endpoint> {
    controller_listener(settings).filter(|name| name == listener)?;
    let mut entries = settings.get(setting!("advertised.listeners")).iter().filter_map(|entry| entry.split_once("://"));
    let (host, port) = entries.find(|(name, _)| name.eq_ignore_ascii_case(listener))?.1.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    Some(quorum::Endpoint { host: Text::from(host.trim_matches(['[', ']'])), port })
}

/// The `advertised.listeners` entries of the client listeners, by name. A single entry applies to a single listener,
/// whatever their names.
pub(super) fn advertised(
    settings: &Settings,
    listeners: &[Listener],
) -> Result<BTreeMap<Text, (Text, u16)>, BootError> {
    let controllers = settings.get(setting!("controller.listener.names"));
    let mut advertised = BTreeMap::new();
    for entry in settings.get(setting!("advertised.listeners")) {
        let bad = || BootError(format!("advertised.listeners: expected NAME://host:port, found {entry}"));
        let (name, address) = entry.split_once("://").unwrap_or(("", entry));
        if controllers.iter().any(|controller| controller.eq_ignore_ascii_case(name)) {
            continue;
        }
        let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(bad());
        }
        advertised.insert(Text::from(name.to_ascii_uppercase()), (Text::from(host), port.parse().map_err(|_| bad())?));
    }
    if let ([only], 1) = (listeners, advertised.len()) {
        advertised = advertised.into_values().map(|address| (only.name.clone(), address)).collect();
    }
    Ok(advertised)
}

/// The name of the inter-broker listener.
pub(super) fn inter_broker(settings: &Settings, listeners: &[Listener], notes: &mut Vec<(Level, String)>) -> Text {
    let names: Vec<Text> = listeners.iter().map(|listener| listener.name.clone()).collect();
    let is_broker = settings.get(setting!("process.roles")).iter().any(|role| *role == "broker");
    let is_missing = |name: &&Text| is_broker && !names.iter().any(|known| known.eq_ignore_ascii_case(name));
    if let Some(name) = settings.get(setting!("inter.broker.listener.name")).filter(is_missing) {
        let text = format!("ignoring inter.broker.listener.name={name}: `listeners` has no listener with that name");
        notes.push((Level::Warn, text));
    }
    between_brokers(settings, &names).map_or(Text::from_static("PLAINTEXT"), |at| names[at].clone())
}

/// The index of the inter-broker listener: the one in `inter.broker.listener.name`, or else the one named after
/// `security.inter.broker.protocol`, or else the first.
#[must_use]
pub fn between_brokers(settings: &Settings, names: &[Text]) -> Option<usize> {
    let wanted = [setting!("inter.broker.listener.name"), setting!("security.inter.broker.protocol")];
    let place = |wanted: &Text| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
    wanted.into_iter().filter_map(|it| settings.get(it)).find_map(place).or((!names.is_empty()).then_some(0))
}
