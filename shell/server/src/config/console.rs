//! The settings of the web console, and the choice of the listener through which it reaches the cluster.
//!
//! The console never gets this node's credentials or key store: it acts as the signed-in user, or anonymously.

use super::Listener;
use super::listeners::{advertised, normal};
use super::security::{self, ListenerOverrides, ListenerSettings};
use broker::acl::Cidr;
use broker::config::Settings;
use broker::sasl::{SaslMechanism, TokenValidator};
use broker::types::{SecurityProtocol, Text};
use std::sync::Arc;
use std::time::Duration;
use vltava_client::stores::Secret;

const HOSTS: &str = "vltava.console.hosts";
const LISTENER: &str = "vltava.console.listener.name";
/// What a client needs to verify the brokers.
const TRUST_SETTINGS: [&str; 5] = [
    "ssl.endpoint.identification.algorithm",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

#[derive(Clone, Debug)]
pub struct Console {
    pub is_read_only: bool,
    pub allow_insecure: bool,
    /// The host names that requests may use.
    pub hosts: Vec<String>,
    pub proxies: Vec<Cidr>,
    pub session_lifetime: Duration,
    /// The error says why no listener is usable.
    pub listener: Result<ConsoleListener, String>,
}

/// How the console connects to the cluster.
#[derive(Clone, Debug)]
pub struct ConsoleListener {
    /// Its index in `Config::listeners`.
    pub index: usize,
    /// Its entry in `advertised.listeners`.
    pub advertised: Option<super::Address>,
    /// Client options for TLS.
    pub options: Vec<(String, Secret)>,
    /// The SASL mechanisms to sign in with. Empty if the listener does not authenticate.
    pub mechanisms: Vec<&'static str>,
    token_validator: Option<Arc<dyn TokenValidator>>,
}

impl ConsoleListener {
    /// The principal that the listener gives to an OAUTHBEARER token, if it accepts the token.
    #[must_use]
    pub fn token_principal(&self, token: &str) -> Option<String> {
        Some(format!("User:{}", self.token_validator.as_ref()?.judge(token).ok()?.name))
    }
}

/// The names under which browsers may reach this node.
pub(super) fn browser_hosts(settings: &Settings, listeners: &[Listener]) -> Vec<String> {
    let mut hosts: Vec<String> = settings.get(setting!(HOSTS)).iter().map(ToString::to_string).collect();
    hosts.extend(listeners.iter().map(|listener| listener.address.host.clone()));
    hosts.extend(advertised(settings).map(|(_, address)| address.host));
    hosts.retain(|host| !host.is_empty());
    hosts
}

/// `None` if the console is off.
pub(super) fn read(
    settings: &Settings,
    own: &ListenerOverrides,
    listeners: &[Listener],
    is_controller_alone: bool,
) -> Result<Option<Console>, String> {
    // The schema registry uses these hosts too.
    let configured = settings.get(setting!(HOSTS));
    if let Some(host) =
        configured.iter().find(|host| !host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)))
    {
        return Err(format!("{HOSTS}: `{host}` is not a host name; omit the scheme, the port and wildcards"));
    }
    let mode = settings.get(setting!("vltava.console.mode")).map_or("off", |mode| mode.as_str());
    if mode == "off" {
        return Ok(None);
    }
    let hosts = browser_hosts(settings, listeners);
    let listener = match is_controller_alone {
        true => Err("this node is a dedicated controller: open the console of a broker".to_owned()),
        false => {
            let usable = |index| usable(settings, own, listeners, index);
            match named_listener(settings, setting!(LISTENER), listeners)? {
                Some(index) => Ok(usable(index).map_err(|why| format!("{LISTENER}: {why}"))?),
                None => {
                    let tried: Vec<_> = candidates(settings, own, listeners).into_iter().map(usable).collect();
                    let best = tried.iter().find(|result| result.is_ok()).or(tried.first());
                    best.cloned().unwrap_or_else(|| Err("this node has no broker listener".to_owned()))
                }
            }
        }
    };
    let proxies = settings.get(setting!("vltava.console.proxies")).iter().map(|text| {
        Cidr::parse_or_address(text)
            .ok_or_else(|| format!("vltava.console.proxies: `{text}` is not an IP address or a CIDR range"))
    });
    Ok(Some(Console {
        proxies: proxies.collect::<Result<_, _>>()?,
        is_read_only: mode == "read-only",
        allow_insecure: settings.get(setting!("vltava.console.allow.insecure")),
        hosts,
        session_lifetime: Duration::from_millis(settings.get(setting!("vltava.console.session.ms")).unsigned_abs()),
        listener,
    }))
}

/// The index of the listener that the setting names, if it is set.
pub(super) fn named_listener(
    settings: &Settings,
    setting: broker::Setting<Option<Text>>,
    listeners: &[Listener],
) -> Result<Option<usize>, String> {
    let Some(name) = settings.get(setting).map(|name| normal(name)) else { return Ok(None) };
    let index = listeners.iter().position(|listener| listener.name == name);
    index.map(Some).ok_or_else(|| format!("{setting}={name} is not one of this broker's listeners"))
}

/// The names of the listener's SASL mechanisms that an HTTP client can use: all but Kerberos.
pub(super) fn http_mechanisms(listener: &Listener) -> Vec<&'static str> {
    let offered = listener.door.gate.iter().flat_map(|gate| &gate.mechanisms).map(|(mechanism, _)| *mechanism);
    offered.filter(|mechanism| *mechanism != SaslMechanism::Gssapi).map(SaslMechanism::name).collect()
}

/// If any listener authenticates, only those that do, so that an open internal listener does not bypass sign-in.
pub(super) fn candidates(settings: &Settings, own: &ListenerOverrides, listeners: &[Listener]) -> Vec<usize> {
    let authenticates = |listener: &Listener| {
        listener.protocol.is_sasl()
            || client_auth(&ListenerSettings::new(settings, own, &listener.name), listener) != "none"
    };
    let is_secured = listeners.iter().any(authenticates);
    let inter_broker = security::between_brokers(settings, listeners).map(|listener| &listener.name);
    let mut indexes: Vec<usize> =
        (0..listeners.len()).filter(|index| !is_secured || authenticates(&listeners[*index])).collect();
    // Users have their accounts on the client listeners. Without accounts, the inter-broker listener is the one that a broker is sure to reach.
    indexes.sort_by_key(|index| (Some(&listeners[*index].name) == inter_broker) == is_secured);
    indexes
}

fn usable(
    settings: &Settings,
    own: &ListenerOverrides,
    listeners: &[Listener],
    index: usize,
) -> Result<ConsoleListener, String> {
    let listener = &listeners[index];
    let values = ListenerSettings::new(settings, own, &listener.name);
    let refuse = |what: &str| {
        format!(
            "listener {} {what}, which a browser cannot provide: run `vltava console` with your client properties instead",
            listener.name
        )
    };
    let client_auth = client_auth(&values, listener);
    if client_auth == "required" || client_auth == "requested" && !listener.protocol.is_sasl() {
        return Err(refuse("authenticates with client certificates"));
    }
    let mechanisms = http_mechanisms(listener);
    if listener.protocol.is_sasl() && mechanisms.is_empty() {
        return Err(refuse("authenticates with Kerberos tickets"));
    }
    let mut options = Vec::new();
    if listener.protocol.is_tls() {
        options.push(("security.protocol".to_owned(), Secret(SecurityProtocol::Ssl.name().to_owned())));
        options.extend(values.client_options(&TRUST_SETTINGS));
    }
    let advertised = advertised(settings).find(|(name, _)| *name == listener.name).map(|(_, address)| address);
    let token_validator = listener.door.gate.as_ref().and_then(|gate| gate.judge.clone());
    Ok(ConsoleListener { index, advertised, options, mechanisms, token_validator })
}

/// `required`, `requested` or `none`. A SASL listener takes only its own `ssl.client.auth`.
fn client_auth(values: &ListenerSettings<'_>, listener: &Listener) -> String {
    let value =
        if listener.protocol.is_sasl() { values.of(None, "ssl.client.auth") } else { values.text("ssl.client.auth") };
    value.filter(|_| listener.protocol.is_tls()).map_or("none".to_owned(), |value| value.to_ascii_lowercase())
}
