//! Names of settings for one listener: `listener.name.NAME.SETTING` and `listener.name.NAME.MECHANISM.SETTING`.

use super::{Definition, ResourceKind, Settings, Source, find};
use std::collections::BTreeMap;
use types::Text;

pub const LISTENER_PREFIX: &str = "listener.name.";

/// The listener that a name is for, and the rest of the name.
#[must_use]
pub fn split_listener(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(LISTENER_PREFIX)?.split_once('.')
}

/// Whether a setting, with or without a listener prefix, affects encryption or authentication.
pub(super) fn is_security(name: &str) -> bool {
    let name = split_listener(name).map_or(name, |(_, rest)| rest);
    name.starts_with("ssl.") || name.contains("sasl.") || name == "principal.builder.class"
}

/// Whether a setting, with or without a listener prefix, is a connection limit that a listener can have.
pub(super) fn is_limit(name: &str) -> bool {
    matches!(split_listener(name).map_or(name, |(_, rest)| rest), "max.connections" | "max.connection.creation.rate")
}

impl Settings {
    /// The effective value of a connection limit for each listener that has its own, by the listener's name in capitals.
    #[must_use]
    pub fn listener_limits(&self, setting: &str) -> BTreeMap<String, usize> {
        let mut limits = BTreeMap::new();
        for (_, name, value) in self.listener_values() {
            if let (Some((listener, _)), Ok(limit)) =
                (split_listener(name).filter(|(_, rest)| *rest == setting), value.parse())
            {
                limits.entry(listener.to_ascii_uppercase()).or_insert(limit);
            }
        }
        limits
    }

    /// The names of the listener limits that are set dynamically for this broker alone.
    pub fn own_listener_limits(&self) -> impl Iterator<Item = &Text> {
        self.listener_values()
            .filter(|(source, name, _)| *source == Source::DynamicBroker && is_limit(name))
            .map(|(_, name, _)| name)
    }
}

/// The definition behind a name, which for a broker's security settings and limits may have a listener prefix.
pub(super) fn definition(kind: ResourceKind, name: &str) -> Option<&'static Definition> {
    match split_listener(name).filter(|_| kind == ResourceKind::Broker && (is_security(name) || is_limit(name))) {
        Some((_, rest)) => find(kind, rest).or_else(|| find(kind, rest.split_once('.')?.1)),
        None => find(kind, name),
    }
}
