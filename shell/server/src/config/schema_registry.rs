//! The settings of the schema registry, and the choice of the listener whose security it uses.

use super::console::{candidates, http_mechanisms, named_listener};
use super::listeners::advertised;
use super::security::{self, ListenerOverrides};
use super::{Address, Listener};
use broker::config::Settings;
use broker::types::is_loopback;
use std::time::Duration;

const LISTEN: &str = "vltava.schema.registry.listen";
const LISTENER: &str = "vltava.schema.registry.listener.name";
const ALLOW_INSECURE: &str = "vltava.schema.registry.allow.insecure";
const TOPIC: &str = "vltava.schema.registry.topic";
/// The default port is the first listener's plus this: 18081 for 9092. Another registry on the host may own 8081.
const PORT_STEP: u16 = 8989;

#[derive(Clone, Debug)]
pub struct SchemaRegistry {
    pub topic: String,
    pub compatibility: String,
    /// The index in `Config::listeners` of the listener through which the registry reaches the cluster.
    pub inter_broker: usize,
    /// That listener's entry in `advertised.listeners`.
    pub advertised: Option<Address>,
    /// `None` if the API is off. The error says why it is unavailable.
    pub api: Option<Result<RegistryApi, String>>,
}

#[derive(Clone, Debug)]
pub struct RegistryApi {
    pub address: Address,
    /// The address was configured explicitly, so failing to bind it is an error.
    pub is_set: bool,
    /// The index in `Config::listeners` of the listener whose TLS and authentication apply.
    pub listener: usize,
    pub connections_max: usize,
    pub idle_max: Duration,
}

/// For a broker, whose `listeners` are not empty.
pub(super) fn read(
    settings: &Settings,
    own: &ListenerOverrides,
    listeners: &[Listener],
) -> Result<SchemaRegistry, String> {
    let text =
        |setting| settings.get::<Option<broker::types::Text>>(setting).map(ToString::to_string).unwrap_or_default();
    let topic = text(setting!(TOPIC));
    broker::names::validate_topic(&topic).map_err(|refused| format!("{TOPIC}: {}", refused.message))?;
    if broker::names::is_internal(&topic) {
        return Err(format!("{TOPIC}: {topic} belongs to a coordinator; choose another name"));
    }
    let name = security::between_brokers(settings, listeners).map(|listener| &listener.name);
    let inter_broker = listeners.iter().position(|listener| Some(&listener.name) == name).unwrap_or_default();
    let advertised = advertised(settings).find(|(name, _)| *name == listeners[inter_broker].name);
    let api = match settings.get(setting!(LISTEN)).map(|text| text.as_str()) {
        // `none` turns off the HTTP port.
        Some("off" | "none") => None,
        Some(text) => {
            let address = Address::parse(text).map_err(|why| format!("{LISTEN}: {why}"))?;
            let listener = choose(settings, own, listeners, inter_broker)?.map_err(|why| format!("{LISTEN}: {why}"))?;
            check_encryption(settings, &address, &listeners[listener])?;
            Some(Ok(api(settings, address, listener)))
        }
        None => {
            let listener = choose(settings, own, listeners, inter_broker)?;
            Some(listener.and_then(|listener| Ok(api(settings, default_address(&listeners[0])?, listener))))
        }
    };
    Ok(SchemaRegistry {
        topic,
        compatibility: text(setting!("vltava.schema.registry.compatibility")),
        inter_broker,
        advertised: advertised.map(|(_, address)| address),
        api,
    })
}

fn api(settings: &Settings, address: Address, listener: usize) -> RegistryApi {
    RegistryApi {
        address,
        is_set: settings.get(setting!(LISTEN)).is_some(),
        listener,
        connections_max: usize::try_from(settings.get(setting!("vltava.schema.registry.connections.max"))).unwrap_or(1),
        idle_max: Duration::from_millis(settings.get(setting!("vltava.schema.registry.idle.ms")).unsigned_abs()),
    }
}

fn default_address(first: &Listener) -> Result<Address, String> {
    let port = first.address.port_plus(PORT_STEP);
    let port = port.ok_or_else(|| format!("{} plus {PORT_STEP} is not a port; set {LISTEN}", first.address.port))?;
    Ok(Address { host: "127.0.0.1".to_owned(), port })
}

/// The outer error is a mistake in the settings. The inner one says why no listener is usable.
fn choose(
    settings: &Settings,
    own: &ListenerOverrides,
    listeners: &[Listener],
    inter_broker: usize,
) -> Result<Result<usize, String>, String> {
    let kerberos_only = |listener: &Listener| {
        format!(
            "listener {} authenticates only with Kerberos, which the schema registry does not support: enable SCRAM, PLAIN or \
             OAUTHBEARER on a listener",
            listener.name
        )
    };
    let is_usable = |listener: &Listener| !listener.protocol.is_sasl() || !http_mechanisms(listener).is_empty();
    if let Some(index) = named_listener(settings, setting!(LISTENER), listeners)? {
        return match is_usable(&listeners[index]) {
            true => Ok(Ok(index)),
            false => Err(format!("{LISTENER}: {}", kerberos_only(&listeners[index]))),
        };
    }
    let mut indexes = candidates(settings, own, listeners);
    // The console passes on its user's password, so prefer the client listener that it has chosen.
    if listeners.iter().any(|listener| listener.protocol.is_sasl()) {
        indexes.sort_by_key(|index| (*index == inter_broker, !listeners[*index].protocol.is_sasl()));
    }
    let usable = indexes.iter().copied().find(|index| is_usable(&listeners[*index]));
    Ok(usable.ok_or_else(|| kerberos_only(&listeners[indexes.first().copied().unwrap_or_default()])))
}

fn check_encryption(settings: &Settings, address: &Address, listener: &Listener) -> Result<(), String> {
    if is_loopback(&address.host)
        || !listener.protocol.is_sasl()
        || listener.protocol.is_tls()
        || settings.get(setting!(ALLOW_INSECURE))
    {
        return Ok(());
    }
    Err(format!(
        "{LISTEN}={address} would receive passwords without encryption, because listener {} has no TLS: use a SASL_SSL \
         listener or a loopback address, or accept the risk with {ALLOW_INSECURE}=true",
        listener.name
    ))
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Options};
    use broker::ListenerSecurity;
    use broker::sasl::SaslMechanism;
    use std::sync::Arc;

    const LISTENERS: &str = "listeners=OPEN://127.0.0.1:9092,FIRST://127.0.0.1:9093,SECOND://127.0.0.1:9094 \
        listener.security.protocol.map=OPEN:PLAINTEXT,FIRST:SASL_PLAINTEXT,SECOND:SASL_PLAINTEXT \
        inter.broker.listener.name=OPEN sasl.enabled.mechanisms=SCRAM-SHA-512 log.dirs=/data";

    /// The registry's address and listener, if the listeners named in `kerberos` have only that mechanism.
    fn check(kerberos: &str, setting: &str) -> String {
        let read = |text: String| {
            let set = text.split_whitespace().map(str::to_owned).collect();
            Config::read(&Options { set, ..Options::default() }, &[]).expect("valid settings")
        };
        let Config { settings, mut listeners, .. } = read(format!("{LISTENERS} {setting}"));
        for listener in listeners.iter_mut().filter(|listener| kerberos.contains(&listener.name)) {
            let mechanisms = vec![(SaslMechanism::Gssapi, None)];
            listener.door.gate = Some(Arc::new(ListenerSecurity { mechanisms, ..ListenerSecurity::default() }));
        }
        match super::read(&settings, &Default::default(), &listeners).map(|registry| registry.api.expect("it is on")) {
            Ok(Ok(api)) => format!("{} {}", api.address, listeners[api.listener].name),
            Ok(Err(why)) => format!("off: {why}"),
            Err(why) => format!("refused: {why}"),
        }
    }

    #[test]
    fn a_kerberos_listener_is_passed_over_but_never_for_an_open_one() {
        assert_eq!(check("", ""), "127.0.0.1:18081 FIRST");
        assert_eq!(check("FIRST", ""), "127.0.0.1:18081 SECOND");
        assert!(check("FIRST SECOND", "").starts_with("off: listener FIRST authenticates only with Kerberos"));
        assert!(check("FIRST SECOND", "vltava.schema.registry.listen=localhost:1").starts_with("refused: "));
        assert!(check("FIRST", "vltava.schema.registry.listener.name=first").starts_with("refused: "));
    }
}
