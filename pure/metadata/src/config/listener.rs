//! Names of settings for one listener: `listener.name.NAME.SETTING` and `listener.name.NAME.MECHANISM.SETTING`.

use super::{Definition, ResourceKind, find};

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

/// The definition behind a name, which for a broker's security settings may have a listener prefix.
pub(super) fn definition(kind: ResourceKind, name: &str) -> Option<&'static Definition> {
    match split_listener(name).filter(|_| kind == ResourceKind::Broker && is_security(name)) {
        Some((_, rest)) => find(kind, rest).or_else(|| find(kind, rest.split_once('.')?.1)),
        None => find(kind, name),
    }
}
