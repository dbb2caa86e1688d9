//! Finds the listener and the SASL mechanism in the name of a variable, where `_` may stand for `.`, `_` or `-`.
//!
//! For a listener named `HOST_SASL`, `LISTENER_NAME_HOST_SASL_SCRAM_SHA_512_SASL_JAAS_CONFIG` is
//! `listener.name.host_sasl.scram-sha-512.sasl.jaas.config`.

use super::sources::RawSetting;
use broker::config::{LISTENER_PREFIX, ResourceKind, find};
use broker::sasl::SaslMechanism;

const NAMING_SETTINGS: [&str; 4] =
    ["listeners", "advertised.listeners", "listener.security.protocol.map", "controller.listener.names"];

/// The names of the configured listeners in lower case, longest first.
pub struct ListenerNames(Vec<String>);

pub struct Resolved {
    /// In lower case.
    pub listener: String,
    /// With the listener's prefix.
    pub name: String,
    /// The broker-wide setting that it overrides.
    pub general: String,
}

impl ListenerNames {
    pub fn of<'a>(settings: impl Iterator<Item = &'a RawSetting>) -> ListenerNames {
        let lists = settings.filter(|it| NAMING_SETTINGS.contains(&it.name.as_str()));
        let configured = lists.flat_map(|it| it.value.split(',')).filter_map(|entry| entry.split(':').next());
        let all = configured.chain(["SASL_PLAINTEXT", "SASL_SSL"]);
        let mut names = Vec::from_iter(all.map(|name| name.trim().to_ascii_lowercase()));
        names.sort_by_key(|name| std::cmp::Reverse(name.len()));
        ListenerNames(names)
    }

    /// `None` if the name is right as it is, or fits no listener.
    pub fn resolve(&self, name: &str) -> Option<Resolved> {
        let rest = dotted(name.strip_prefix(LISTENER_PREFIX)?);
        let readings = Vec::from_iter(self.0.iter().filter_map(|listener| read(&rest, listener)));
        if readings.iter().any(|reading| reading.name == name) {
            return None;
        }
        readings.into_iter().next()
    }
}

fn read(rest: &str, listener: &str) -> Option<Resolved> {
    let rest = after(rest, listener)?;
    let of_mechanism = SaslMechanism::ALL.into_iter().find_map(|mechanism| {
        let mechanism = mechanism.name().to_ascii_lowercase();
        let general =
            after(rest, &mechanism).filter(|it| !it.starts_with("ssl.") && *it != "sasl.enabled.mechanisms")?;
        Some((format!("{mechanism}."), general))
    });
    let (mechanism, general) = of_mechanism.unwrap_or((String::new(), rest));
    let name = format!("{LISTENER_PREFIX}{listener}.{mechanism}{general}");
    find(ResourceKind::Broker, general).map(|_| Resolved {
        listener: listener.to_owned(),
        name,
        general: general.to_owned(),
    })
}

fn after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.strip_prefix(dotted(start).as_str())?.strip_prefix('.')
}

fn dotted(name: &str) -> String {
    Vec::from_iter(name.split(['.', '_', '-']).filter(|part| !part.is_empty())).join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configured_listeners_decide_where_a_name_ends() {
        let value = "HOST://:1, HOST_SASL://:2,HOST_PLAIN://:3,on-host://:4,SASL://:5".to_owned();
        let names = ListenerNames::of([RawSetting { name: "listeners".into(), value, place: String::new() }].iter());
        for (given, expected) in [
            ("host.sasl.sasl.enabled.mechanisms", Some("host_sasl.sasl.enabled.mechanisms")),
            ("host.plain.sasl.enabled.mechanisms", Some("host_plain.sasl.enabled.mechanisms")),
            ("host.sasl.scram.sha.512.sasl.jaas.config", Some("host_sasl.scram-sha-512.sasl.jaas.config")),
            ("host.scram_.sha_.256.sasl.jaas.config", Some("host.scram-sha-256.sasl.jaas.config")),
            ("on.host.max.connections", Some("on-host.max.connections")),
            ("sasl.ssl.ssl.client.auth", Some("sasl_ssl.ssl.client.auth")),
            ("host.sasl_ssl.client.auth", Some("host_sasl.ssl.client.auth")),
            ("sasl.ssl.client.auth", None),
            ("host.sasl.enabled.mechanisms", None),
            ("host.plain.sasl.jaas.config", None),
            ("other.sasl.sasl.enabled.mechanisms", None),
        ] {
            let resolved = names.resolve(&format!("{LISTENER_PREFIX}{given}")).map(|it| it.name);
            assert_eq!(resolved, expected.map(|it| format!("{LISTENER_PREFIX}{it}")), "{given}");
        }
    }
}
