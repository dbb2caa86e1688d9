//! Refuses security settings that would not be enforced, and decides which principals count as nodes on each listener.
//!
//! These stop the start:
//!
//! - A controller listener that is missing from `listener.security.protocol.map` while another listener is secured.
//! - A `listener.name.NAME.` prefix for an unknown listener, or its `ssl.client.auth=required` without TLS.
//! - A Java plugin as the principal builder, SSL engine factory, trust manager or a SASL callback handler, other than
//!   Kafka's own.
//! - A custom JAAS login module, or `security.providers` on a node with a TLS or SASL listener.
//!
//! Heartbeats, reads of the metadata log and the other APIs for nodes need `ClusterAction`. Without an authorizer, the
//! listener decides who may use them, once the node has loaded the metadata:
//!
//! - On a controller listener, everyone who may connect, as in Kafka. A PLAINTEXT one beside secured listeners serves
//!   only the controller's APIs, and no records.
//! - On the inter-broker listener, likewise, if it has no SASL and the quorum uses it or both are PLAINTEXT.
//! - On any other, the SASL user that this node authenticates as and `super.users`, but never with a delegation token.
//!
//! That does not stop a hostile user, who can change SCRAM credentials or listener settings and so obtain a node's
//! principal. Those requests cannot be reserved for nodes, because operators use them to rotate the nodes' secrets.

use super::Listener;
use super::listeners::{entries, is_controller, normal};
use super::security::{ListenerSettings, between_brokers, mapped};
use broker::acl::OPTIONAL;
use broker::config::{Settings, split_listener};
use broker::sasl::SaslMechanism;
use broker::types::{SecurityProtocol, Text};
use broker::{ListenerPolicy, PeerListener, Security};
use std::sync::Arc;

const PACKAGE: &str = "org.apache.kafka.common.security.";
const MAP: &str = "listener.security.protocol.map";

/// Plugin settings, with the classes of Kafka whose behavior is built in.
type Plugin = (&'static str, &'static [&'static str]);
const PRINCIPAL_BUILDER: Plugin = ("principal.builder.class", &["authenticator.DefaultKafkaPrincipalBuilder"]);
const ENGINE_FACTORY: Plugin = ("ssl.engine.factory.class", &["ssl.DefaultSslEngineFactory"]);
const PROVIDERS: Plugin = ("security.providers", &[]);
const TRUST_MANAGER: Plugin = ("ssl.trustmanager.algorithm", &[]);
/// The trust manager algorithms that come with a JVM.
const TRUST_MANAGERS: [&str; 7] = ["PKIX", "SunPKIX", "X509", "X.509", "SunX509", "IbmPKIX", "IbmX509"];
const JWT_VALIDATOR: Plugin =
    ("sasl.oauthbearer.jwt.validator.class", &["oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator"]);
const CALLBACK_HANDLER: Plugin = (
    "sasl.server.callback.handler.class",
    &[
        "authenticator.SaslServerCallbackHandler",
        "plain.internals.PlainServerCallbackHandler",
        "scram.internals.ScramServerCallbackHandler",
        "oauthbearer.OAuthBearerValidatorCallbackHandler",
        "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    ],
);
const LOGIN_HANDLER: Plugin = ("sasl.login.callback.handler.class", &[]);

fn check_plugin((setting, built_in): Plugin, class: Option<String>) -> Result<(), String> {
    let is_built_in = |class: &str| class.strip_prefix(PACKAGE).is_some_and(|name| built_in.contains(&name));
    match class.filter(|class| !class.is_empty() && !is_built_in(class)) {
        None => Ok(()),
        Some(class) => Err(format!(
            "{setting}={class} cannot be enforced, because Java plugins are not supported. Remove it to use the built-in behavior"
        )),
    }
}

pub fn check_listener(settings: &ListenerSettings<'_>, protocol: SecurityProtocol) -> Result<(), String> {
    check_plugin(PRINCIPAL_BUILDER, settings.text(PRINCIPAL_BUILDER.0))?;
    // A provider takes precedence over the JVM's trust managers and SASL servers.
    check_plugin(PROVIDERS, settings.text(PROVIDERS.0).filter(|_| protocol != SecurityProtocol::Plaintext))?;
    if protocol.is_tls() {
        let is_standard = |name: &str| TRUST_MANAGERS.iter().any(|known| known.eq_ignore_ascii_case(name));
        check_plugin(TRUST_MANAGER, settings.text(TRUST_MANAGER.0).filter(|name| !is_standard(name)))?;
        return check_plugin(ENGINE_FACTORY, settings.text(ENGINE_FACTORY.0));
    }
    match settings.of(None, "ssl.client.auth").as_deref() {
        Some("required") => {
            Err(format!("ssl.client.auth=required needs TLS, but its protocol in {MAP} is {}", protocol.name()))
        }
        _ => Ok(()),
    }
}

pub fn check_sasl_classes(settings: &ListenerSettings<'_>, mechanism: SaslMechanism) -> Result<(), String> {
    check_plugin(CALLBACK_HANDLER, settings.of_mechanism(mechanism, CALLBACK_HANDLER.0))?;
    check_plugin(
        JWT_VALIDATOR,
        settings.of_mechanism(mechanism, JWT_VALIDATOR.0).filter(|_| mechanism == SaslMechanism::OAuthBearer),
    )
}

/// For the mechanism that this node itself authenticates with.
pub fn check_login_class(settings: &ListenerSettings<'_>, mechanism: SaslMechanism) -> Result<(), String> {
    check_plugin(LOGIN_HANDLER, settings.of(Some(mechanism), LOGIN_HANDLER.0))
}

/// Whether ACLs are enforced.
pub fn has_authorizer(settings: &Settings) -> bool {
    settings.get(setting!("authorizer.class.name")).is_some_and(|class| !class.is_empty())
}

pub fn has_secured_listener(settings: &Settings) -> bool {
    let listeners = entries(settings.get(setting!("listeners")));
    listeners.iter().filter_map(|(name, _)| mapped(settings, name)).any(|it| it != SecurityProtocol::Plaintext)
}

/// Refuses a setting for a listener that does not exist, and returns a warning for one that has no effect. Brokers and controllers
/// often share a file, so a listener of the protocol map need not be on this node.
pub fn check_prefix(settings: &Settings, listeners: &[&Listener], setting: &str) -> Result<Option<String>, String> {
    let Some((name, rest)) = split_listener(setting) else { return Ok(None) };
    let name = normal(name);
    let own: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
    let is_https = name == "HTTP"
        && settings.get(setting!("vltava.http.listen")).is_some_and(|address| address.starts_with(super::HTTPS));
    if rest.starts_with("max.connections.per.ip") || is_https && rest.starts_with("max.connection") {
        return Ok(Some(format!("{setting} has no effect: set {rest} for the whole broker")));
    }
    if own.contains(&name.as_str()) || is_controller(settings, &name) || is_https {
        return Ok(None);
    }
    let problem = format!("{setting} is for listener {name}, but this node has only {}", own.join(", "));
    let must_match = rest == "ssl.client.auth" && !super::quorum::is_controller_alone(settings);
    if !must_match && settings.has(setting!(MAP)) && mapped(settings, &name).is_some() {
        Ok(Some(problem))
    } else {
        Err(problem)
    }
}

/// As in Kafka, any client of a dedicated controller listener counts as a node. On other listeners only the nodes' own
/// SASL users and `super.users` do, unless nodes use the listener without SASL and so are indistinguishable from its
/// clients.
pub fn assign_policies(
    settings: &Settings,
    listeners: &mut [Listener],
    peer: Option<&mut Listener>,
    security: &Security,
) {
    let is_secured = |listener: &Listener| listener.protocol != SecurityProtocol::Plaintext;
    if !listeners.iter().chain(peer.as_deref()).any(is_secured) {
        return;
    }
    let super_users = settings
        .get(setting!("super.users"))
        .map_or("", |users| users.as_str())
        .split(';')
        .map(|user| Text::from(user.trim()));
    let users = security.badges.values().map(|badge| Text::from(format!("User:{}", badge.username)));
    let nodes: Vec<Text> = users.chain(super_users).collect();
    let shared = between_brokers(settings, listeners).filter(|listener| !listener.protocol.is_sasl());
    // `--join` may name it.
    let shared =
        shared.filter(|listener| peer.as_deref().is_none_or(|peer| !is_secured(peer) && !is_secured(listener)));
    let shared = shared.map(|listener| listener.name.clone());
    let voters = super::quorum::voters(settings).unwrap_or_default();
    let voter_port = voters.iter().find(|(id, _)| *id == settings.node_id().0).map(|(_, address)| address.port);
    let all = listeners.iter_mut().map(|listener| (listener, false)).chain(peer.map(|peer| (peer, true)));
    for (listener, is_peer) in all {
        let name = listener.name.as_str();
        let is_shared = shared.as_deref() == Some(name)
            || voter_port == Some(listener.address.port) && !listener.protocol.is_sasl();
        let is_open = is_peer || is_controller(settings, name) || is_shared || settings.get(setting!(OPTIONAL));
        let overrides = is_secured(listener).then(|| settings.dynamic_security(Some(name)));
        let policy = ListenerPolicy { name: name.into(), overrides, nodes: (!is_open).then(|| nodes.clone()) };
        listener.door.policy = Some(Arc::new(policy));
    }
}

/// A warning if nodes and clients share a TLS listener on which they cannot be told apart.
pub fn shared_listener_warning(settings: &Settings, listeners: &[Listener], security: &Security) -> Option<String> {
    let shared = between_brokers(settings, listeners).filter(|listener| listener.protocol == SecurityProtocol::Ssl)?;
    (security.voters == PeerListener::Brokers && !has_authorizer(settings)).then(|| {
        format!(
            "every client of listener {} can act as a node and read the metadata log: set authorizer.class.name, or give the \
             quorum its own listener",
            shared.name
        )
    })
}
