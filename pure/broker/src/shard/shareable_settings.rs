//! Lists a node's settings for a bug report.
//!
//! A value is shown only if it cannot hold a secret: a number, a choice from a fixed set, or a text that is listed
//! here. A new text setting is therefore withheld until someone adds it. Unknown settings are left out.

use metadata::Image;
use metadata::config::{self, ConfigEntry, Kind, Resource, ResourceKind, Settings, Source, Valid};

const WITHHELD: &str = "(withheld)";
/// URLs are absent, because they may have credentials in them.
const SHOWN: &[&str] = &[
    "advertised.listeners",
    "authorizer.class.name",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "group.consumer.assignors",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "max.connections.per.ip.overrides",
    "metadata.log.dir",
    "process.roles",
    "replica.selector.class",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "security.inter.broker.protocol",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.keystore.type",
    "ssl.truststore.type",
    "super.users",
    "vltava.audit.events",
    "vltava.console.listener.name",
    "vltava.http.listen",
    "vltava.rack.networks",
    "vltava.remote.storage.region",
    "vltava.schema.registry.listen",
    "vltava.schema.registry.listener.name",
    "vltava.schema.registry.topic",
];

/// A line for each setting that has a value, under the heading of its source.
pub(super) fn text(image: &Image, settings: &Settings) -> String {
    let resource = Resource::new(ResourceKind::Broker, settings.node_id().0.to_string());
    let mut entries = config::describe(&resource, image, settings, None).unwrap_or_default();
    entries.sort_by(|first, second| first.name.cmp(&second.name));
    let sources = [
        (Source::DynamicBroker, "Dynamic, for this node"),
        (Source::DynamicDefaultBroker, "Dynamic, for all brokers"),
        (Source::StaticBroker, "Static"),
        (Source::Default, "Defaults"),
    ];
    let section = |(source, title)| {
        let lines = entries.iter().filter(|entry| entry.source == source).filter_map(line);
        format!("# {title}\n{}", String::from_iter(lines))
    };
    sources.map(section).join("\n")
}

fn line(entry: &ConfigEntry) -> Option<String> {
    let value = match &entry.value {
        None if entry.source == Source::Default => return None,
        Some(value) if entry.source == Source::Default || is_shown(entry) => value,
        Some(_) | None => WITHHELD,
    };
    Some(format!("{}={}\n", entry.name.escape_debug(), value.escape_debug()))
}

fn is_shown(entry: &ConfigEntry) -> bool {
    let name = config::split_listener(&entry.name).map_or(entry.name.as_str(), |(_, name)| name);
    let is_choice = |valid| matches!(valid, Valid::OneOf(_) | Valid::OneOfIgnoringCase(_) | Valid::ListOf(_));
    // A value with a listener prefix is stored even if it is invalid, so its type proves nothing.
    config::find(ResourceKind::Broker, name).is_some_and(|definition| match definition.kind {
        _ if entry.value.as_ref().is_none_or(|value| definition.parse(value).is_err()) => false,
        Kind::Boolean | Kind::Int | Kind::Short | Kind::Long | Kind::Double => true,
        Kind::String | Kind::List | Kind::Class => is_choice(definition.valid) || SHOWN.contains(&name),
        Kind::Password => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_all_settings_only_the_listed_ones_show_free_text() {
        let names = Vec::from_iter(config::definitions(ResourceKind::Broker).map(|definition| definition.name));
        assert_eq!(Vec::from_iter(SHOWN.iter().filter(|name| !names.contains(name))), [&""; 0]);
        let prefixed = Vec::from_iter(names.iter().map(|name| format!("listener.name.a.{name}")));
        let all = names.iter().copied().chain(prefixed.iter().map(String::as_str));
        let settings = Settings::described(all.map(|name| (Source::StaticBroker, name, "planted")));
        let text = text(&Image::default(), &settings);
        let shown = Vec::from_iter(text.lines().filter_map(|line| line.strip_suffix("=planted")));
        assert!(shown.contains(&"broker.rack") && text.contains("\nssl.key.password=(withheld)\n"), "{text}");
        assert!(shown.iter().all(|name| SHOWN.contains(&name.trim_start_matches("listener.name.a."))), "{shown:?}");
    }
}
