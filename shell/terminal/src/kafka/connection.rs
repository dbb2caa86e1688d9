//! How a Kafka tool connects: its client properties, and waiting for a broker that is still starting.
//!
//! A tool waits for `default.api.timeout.ms`: 60 seconds, or 30 for the tools of one group type. Properties that do not
//! apply to it are ignored with a warning. An unknown `ssl.*`, `sasl.*` or `security.*` property is an error, unless it
//! only tunes the Java client, like `sasl.login.refresh.*`. On the command line, so are `interceptor.classes` and
//! `transaction.two.phase.commit.enable`.

use super::arguments::{Arguments, Properties};
use crate::error::{CliError, Kind};
use crate::profile::BOOTSTRAP;
use crate::session::{BoxedCommand, Connection, Session, boxed};
use std::time::{Duration, Instant};
use vltava_client::{ADMIN, definitions};

const API_TIMEOUT: &str = "default.api.timeout.ms";
/// Kafka's defaults.
const API_TIMEOUT_MS: u64 = 60_000;
const REQUEST_TIMEOUT_MS: u64 = 30_000;
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);

/// Security settings of brokers, which appear when `server.properties` doubles as a client configuration.
const OF_BROKERS: [&str; 9] = [
    "sasl.enabled.mechanisms",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.mechanism.",
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.jwks.",
    "sasl.server.",
    "security.inter.broker.protocol",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
];

/// Security properties that only tune the Java client, and do not decide whom it trusts or who it is.
const JVM_TUNING: [&str; 9] = [
    "sasl.kerberos.kinit.cmd",
    "sasl.kerberos.min.time.before.relogin",
    "sasl.kerberos.ticket.renew.",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "ssl.keymanager.algorithm",
    "ssl.secure.random.implementation",
];
/// Properties that change what Kafka's tool writes or reads. On the command line they reach the client, which refuses them.
const ESSENTIAL: [&str; 2] = ["interceptor.classes", "transaction.two.phase.commit.enable"];

pub struct Connector {
    /// The options that name the cluster.
    target: Connection,
    /// Whether to find the controllers behind the bootstrap servers, instead of the brokers.
    pub to_controllers: bool,
    clients: u8,
    pub properties: Properties,
    /// How long to wait for a first broker, if not `default.api.timeout.ms`.
    pub wait: Option<Duration>,
}

/// Runs a command with an admin client.
pub fn admin(
    given: &Arguments,
    command: impl AsyncFn(&Arguments, &Session) -> Result<(), CliError>,
) -> Result<(), CliError> {
    Connector::new(given, ADMIN)?.run(async |session| command(given, session).await)
}

impl Connector {
    pub fn new(given: &Arguments, clients: u8) -> Result<Connector, CliError> {
        let mut properties = given.properties_file("command-config")?;
        let unused: Vec<String> = properties.keys().filter(|name| !applies(name, clients)).cloned().collect();
        properties.retain(|name, _| !unused.contains(name));
        if !unused.is_empty() {
            // A broken line of a secret can look like a name.
            let is_name = |name: &&str| name.contains('.') && !name.contains(|letter: char| letter.is_uppercase());
            let names: Vec<&str> = unused.iter().map(String::as_str).filter(is_name).collect();
            notice!(
                "warning: {} of the file's properties do not apply to this tool: {}",
                unused.len(),
                names.join(", ")
            );
        }
        for (name, value) in given.properties("command-property") {
            if applies(&name, clients) || ESSENTIAL.contains(&name.as_str()) {
                properties.insert(name, value);
            } else if !name.ends_with("serializer") {
                match misspelling_of(&name, clients) {
                    Some(meant) => notice!("warning: ignoring the unknown property {name}; did you mean {meant}?"),
                    None => notice!("warning: ignoring the property {name}, which does not apply to this tool"),
                }
            }
        }
        // Kafka's tools replace these with the classes for byte arrays.
        properties.retain(|name, _| !name.ends_with("serializer"));
        let named = given.one("bootstrap-server").or(given.one("bootstrap-controller")).map(ToOwned::to_owned);
        let mut names = unused.into_iter().chain(given.properties("command-property").into_keys());
        if named.is_none()
            && !properties.contains_key(BOOTSTRAP)
            && let Some(name) = names.find(|name| is_address(name, clients))
        {
            return Err(
                given.usage(format!("{name} does not select the cluster: use {BOOTSTRAP} or --bootstrap-server"))
            );
        }
        let [profile, confirm] = ["profile", "confirm"].map(|name| given.one(name).map(ToOwned::to_owned));
        let target = Connection { bootstrap_flag: named, profile, confirm, ..Connection::default() };
        Ok(Connector { target, to_controllers: given.has("bootstrap-controller"), clients, properties, wait: None })
    }

    /// Sets each property whose option was given.
    pub fn map_options(&mut self, given: &Arguments, pairs: &[(&str, &str)]) {
        for (option, property) in pairs {
            if let Some(value) = given.one(option) {
                self.set(property, value);
            }
        }
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.properties.insert(name.to_owned(), value.to_owned());
    }

    pub fn set_default(&mut self, name: &str, value: &str) {
        self.properties.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }

    pub fn duration(&self, name: &str) -> Option<Duration> {
        milliseconds(self.properties.get(name)?)
    }

    /// Connects and runs the command once. Init scripts rely on the tools to block until the broker is up.
    pub fn run(self, command: impl AsyncFnOnce(&Session) -> Result<(), CliError>) -> Result<(), CliError> {
        self.run_boxed(boxed(command))
    }

    fn run_boxed(self, command: BoxedCommand<'_>) -> Result<(), CliError> {
        let options = self.properties.into_iter().collect();
        let mut connection = Connection { to_controllers: self.to_controllers, options, ..self.target };
        connection.gather()?;
        for (name, ms) in [(API_TIMEOUT, API_TIMEOUT_MS), ("request.timeout.ms", REQUEST_TIMEOUT_MS)] {
            if !connection.given(name) {
                connection.options.push((name.to_owned(), ms.to_string()));
            }
        }
        let timeout = connection.options.iter().find(|(name, _)| name == API_TIMEOUT);
        let wait = self.wait.or_else(|| milliseconds(&timeout?.1)).unwrap_or_default();
        connection.bootstrap = without_listener_names(&connection.bootstrap);
        let (started, mut command, mut has_warned) = (Instant::now(), Some(command), false);
        loop {
            let attempt: BoxedCommand<'_> =
                Box::new(|session| command.take().expect("the loop ends once the command has run")(session));
            let result = connection.clone().run_boxed(self.clients, attempt);
            let is_unreachable = result.as_ref().is_err_and(|problem| problem.kind == Kind::Unreachable);
            if !is_unreachable || command.is_none() || started.elapsed() >= wait {
                return result;
            }
            if !std::mem::replace(&mut has_warned, true) {
                notice!("waiting up to {wait:?} for a broker at {}", connection.bootstrap);
            }
            std::thread::sleep(RECONNECT_PAUSE);
        }
    }
}

fn milliseconds(text: &str) -> Option<Duration> {
    text.trim().parse().ok().map(Duration::from_millis)
}

/// Whether a property is passed to the client. An unknown or misspelled security property is, so that it is refused.
fn applies(name: &str, clients: u8) -> bool {
    definitions(clients | ADMIN).any(|known| known.name == name)
        || is_security(name)
        || misspelling_of(name, clients).is_some_and(is_security)
}

/// Whether a property was meant to name the cluster, so that ignoring it would select another.
fn is_address(name: &str, clients: u8) -> bool {
    ["bootstrap.controllers", "metadata.broker.list"].contains(&name)
        || misspelling_of(name, clients) == Some(BOOTSTRAP)
}

fn is_security(name: &str) -> bool {
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    begins(&["config.providers", "sasl.", "security.", "ssl."]) && !begins(&OF_BROKERS) && !begins(&JVM_TUNING)
}

fn misspelling_of(name: &str, clients: u8) -> Option<&'static str> {
    vltava_client::sources::misspelling_of(name, definitions(clients | ADMIN).map(|known| known.name))
}

/// Kafka's clients accept `PLAINTEXT://host:9092`, `:9092` and empty entries.
fn without_listener_names(bootstrap: &str) -> String {
    let entries =
        bootstrap.split(',').map(|entry| entry.split_once("://").map_or(entry, |(_, address)| address).trim());
    let with_host = |entry: &str| match entry.rfind(':') {
        Some(0) => format!("localhost{entry}"),
        _ => entry.to_owned(),
    };
    entries.filter(|entry| !entry.is_empty()).map(with_host).collect::<Vec<_>>().join(",")
}
