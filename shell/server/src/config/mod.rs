//! Builds a validated `Config` from the command line, the environment and a Kafka properties file.
//!
//! `broker::config` defines the settings' names, types and defaults. This module handles their sources, and derives
//! listeners and directories from them.

mod address;
mod bootstrap;
mod console;
mod directories;
mod dynamic;
mod enforcement;
mod host_name;
mod image;
mod listener_variables;
mod listeners;
pub(crate) mod loopback;
mod quorum;
pub mod review;
mod schema_registry;
mod secret_arguments;
mod secret_files;
mod security;
mod sources;
mod storage;
mod unused;
mod zookeeper;

pub use address::Address;
pub(crate) use bootstrap::has_metadata;
pub use bootstrap::{BOOTSTRAP_FILE, hash_scram_users};
pub use broker::founding::FORMATTED;
pub use console::{Console, ConsoleListener};
pub use dynamic::{DynamicSecurity, limits};
pub use enforcement::has_authorizer;
pub use image::stands_for_variables;
pub use schema_registry::{RegistryApi, SchemaRegistry};
pub use secret_arguments::hide_secret_arguments;
pub use security::ListenerAccess;
pub use storage::StorageConfig;
pub use zookeeper::ZooKeeper;
pub(crate) use zookeeper::{JAAS, KEYSTORE, Login, TRUSTSTORE, Tls};

use crate::network::connection_limits::ConnectionLimits;
use crate::network::listener::{SocketOptions, primary_address};
use crate::observability::logging::Format;
use crate::security::tls;
use broker::config::Settings;
use broker::types::{SecurityProtocol, is_wildcard};
use broker::{HealthIssue, PeerListener, Security};
use directories::data_dirs;
use security::OutboundSecurity;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use vltava_client::stores::Secret;

/// The default HTTP port is the first listener's port plus this, so that brokers on one host do not conflict.
const HTTP_PORT_STEP: u16 = 10_000;

/// The command-line options, all optional.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub node_id: Option<i32>,
    pub listen: Option<String>,
    pub peer_listen: Option<String>,
    /// Another option names a host for clients, so `listeners` defaults to all interfaces.
    pub has_host: bool,
    pub voters: Option<String>,
    pub join: Option<String>,
    pub data_dir: Option<PathBuf>,
    pub config: Option<PathBuf>,
    /// `key=value` overrides, which have the highest precedence.
    pub set: Vec<String>,
}

/// Everything a broker needs to start.
#[derive(Clone, Debug)]
pub struct Config {
    pub settings: Settings,
    pub listeners: Vec<Listener>,
    /// The only listener is the default one on 127.0.0.1, which also accepts connections on ::1.
    pub has_loopback_default: bool,
    /// The separate controller listener, if there is one.
    pub peer: Option<Listener>,
    /// The initial voters of a new cluster.
    pub voters: Vec<(i32, Address)>,
    /// The bootstrap servers of an existing cluster.
    pub join: Vec<Address>,
    /// `--join` was given, so this node never starts a new cluster, even if it is among the configured voters.
    pub must_join: bool,
    pub data_dirs: Vec<PathBuf>,
    /// The first data directory holds only the metadata log.
    pub metadata_apart: bool,
    /// The ZooKeeper ensemble that holds the metadata, or held it before a migration.
    pub zookeeper: Option<ZooKeeper>,
    /// The node is a dedicated controller with no broker listener.
    pub is_controller_alone: bool,
    /// The credentials for authenticating to other nodes, without the per-process secret.
    pub security: Security,
    /// The TLS configuration for connections to other nodes.
    pub link_tls: BTreeMap<PeerListener, Arc<tls::Client>>,
    /// The current security configuration of each listener.
    pub doors: Arc<DynamicSecurity>,
    /// Client options for querying other nodes at startup.
    pub join_security: Vec<(String, Secret)>,
    /// None if the HTTP endpoint is disabled.
    pub http: Option<Http>,
    /// None if the web console is off.
    pub console: Option<Console>,
    /// None on a dedicated controller.
    pub schema_registry: Option<SchemaRegistry>,
    pub limits: ConnectionLimits,
    pub sockets: SocketOptions,
    pub request_bytes_max: usize,
    pub queued_bytes_max: usize,
    pub idle_max: Option<Duration>,
    /// Defaults to one per core.
    pub shards: Option<u16>,
    /// Whether SIGTERM and SIGINT stop the broker.
    pub signals: bool,
    /// Whether startup waits for ZooKeeper to listen.
    pub awaits_zookeeper: bool,
    /// Called while an empty node keeps waiting for the other voters, before `Server::start` returns.
    pub on_waiting: fn(),
    /// Where the node remembers which file systems have held its data.
    pub state_dir: Option<PathBuf>,
    pub startup_task: crate::StartupTask,
    pub log_format: Format,
    /// Warnings about settings that are ignored or probably mistaken.
    pub notes: Vec<String>,
    /// The notes that are also health warnings.
    pub warnings: Vec<HealthIssue>,
    /// Whether a node that was secured may start without TLS and authentication.
    pub removes_security: bool,
}

#[derive(Clone, Debug)]
pub struct Listener {
    pub name: String,
    pub address: Address,
    pub protocol: SecurityProtocol,
    pub door: ListenerAccess,
}

impl Listener {
    /// Whether it has neither TLS nor SASL.
    #[must_use]
    pub fn is_plaintext(&self) -> bool {
        self.protocol == SecurityProtocol::Plaintext
    }

    pub fn bound(&self, address: SocketAddr) -> broker::Listener {
        let host =
            if is_wildcard(&self.address.host) { primary_address().to_string() } else { self.address.host.clone() };
        let (name, port) = (self.name.as_str().into(), address.port());
        broker::Listener { name, host: host.into(), port, socket: Some(address), protocol: self.protocol }
    }
}

/// The endpoint for `/metrics` and `/health`.
#[derive(Clone, Debug)]
pub struct Http {
    pub address: Address,
    /// The address was configured explicitly, so failing to bind it is an error.
    pub is_set: bool,
    pub tls: Option<Arc<tls::Server>>,
    /// Required in every request, if set.
    pub password: Option<Secret>,
}

impl Config {
    /// The names under which browsers may reach the console and the schema registry.
    #[must_use]
    pub fn browser_hosts(&self) -> Vec<String> {
        console::browser_hosts(&self.settings, &self.listeners)
    }

    /// Reads and validates all sources. Each error names the setting or its source.
    pub fn read(options: &Options, environment: &[(String, String)]) -> Result<Config, Vec<String>> {
        let image = image::translate(options, environment).map_err(|problem| vec![problem])?;
        let environment = image.environment.as_slice();
        let sources::Gathered { settings: mut given, of_listeners, providers, foreign, zookeeper, file } =
            sources::gather(|_| true, options, image.settings, environment)?;
        let displaced = directories::displace_defaults(&mut given, environment);
        image::drop_outdated_defaults(&mut given);
        let replaced = unused::replaced_from_outside(&file, &given);
        let settings = settings(given, options, environment, zookeeper.is_some())?;
        let settings = settings.with_listener_values(of_listeners.values());
        let mut notes: Vec<String> =
            unused::inactive(&settings, &foreign, |_| true).into_iter().chain(replaced).collect();
        let is_in_file = |name: &str| file.iter().any(|line| line.name == name || line.place == name);
        let mut unused_in_file = Vec::from_iter(unused::inactive(&settings, &foreign, is_in_file));
        notes.extend(image.warnings);
        notes.extend(quorum::role_warning(&settings));
        let flush_messages = setting!("log.flush.interval.messages");
        if settings.has(flush_messages) && settings.get(flush_messages) != 1 {
            notes.push(
                "log.flush.interval.messages turns off the wait for the disk, so a power loss can lose acknowledged \
                 records; remove it unless you intend that"
                    .to_owned(),
            );
        }
        let (mut listeners, mut controllers) = listeners(&settings).map_err(|problem| vec![problem])?;
        let has_none_for_clients =
            listeners.is_empty() || !settings.has(setting!("listeners")) && options.peer_listen.is_some();
        let has_only_controller_role = quorum::is_controller_alone(&settings);
        let is_controller_alone = has_only_controller_role && has_none_for_clients;
        if is_controller_alone {
            listeners = std::mem::take(&mut controllers);
        } else if listeners.is_empty() {
            return Err(vec![
                "listeners has no broker listener; add one that is not in controller.listener.names".to_owned(),
            ]);
        } else if has_only_controller_role {
            notes.push(format!(
                "process.roles is `controller`, but {} is a broker listener, so this node is also a broker; for a \
                 dedicated controller, keep only controller.listener.names in listeners, or pass --peer-listen \
                 without --listen",
                listeners[0].name
            ));
        }
        // The controller listener uses the inter-broker protocol, unless the protocol map has an entry for it.
        let inter_broker_protocol = security::between_brokers(&settings, &listeners).map(|listener| listener.protocol);
        let peer_protocol =
            |name: &str| security::mapped(&settings, name).or(inter_broker_protocol).unwrap_or_default();
        let mut peer = quorum::peer(options, controllers, peer_protocol).map_err(|problem| vec![problem])?;
        if listeners.is_empty() {
            listeners.extend(peer.take());
        }
        let all: Vec<&Listener> = listeners.iter().chain(&peer).collect();
        for name in of_listeners.values().keys() {
            let note = enforcement::check_prefix(&settings, &all, name).map_err(|problem| vec![problem])?;
            unused_in_file.extend(note.clone().filter(|_| is_in_file(name)));
            notes.extend(note);
        }
        let outward = security::secure(&settings, &of_listeners, &mut listeners, peer.as_mut())?;
        let OutboundSecurity { security, link_tls, join_security, .. } = outward.clone();
        if settings.get(setting!("vltava.security.ignore.dynamic")) {
            notes.push(
                "dynamic TLS and SASL settings are not enforced until vltava.security.ignore.dynamic is removed"
                    .to_owned(),
            );
        }
        notes.extend(enforcement::shared_listener_warning(&settings, &listeners, &security));
        let http = http(&settings, &of_listeners, &listeners).map_err(|problem| vec![problem])?;
        let console = console::read(&settings, &of_listeners, &listeners, is_controller_alone);
        let console = console.map_err(|problem| vec![problem])?;
        let schema_registry =
            (!is_controller_alone).then(|| schema_registry::read(&settings, &of_listeners, &listeners));
        let schema_registry = schema_registry.transpose().map_err(|problem| vec![problem])?;
        let secured = dynamic::SecuritySnapshot {
            overrides: BTreeMap::new(),
            listeners: listeners.clone(),
            peer: peer.clone(),
            outward,
        };
        let doors = Arc::new(DynamicSecurity::new(of_listeners, providers, secured));
        let voters = quorum::voters(&settings)?;
        let join = quorum::join(&settings)?;
        notes.extend(quorum::misplaced(&settings, &voters, listeners.iter().chain(&peer)));
        let (data_dirs, metadata_apart) = data_dirs(&settings, environment).map_err(|problem| vec![problem])?;
        directories::refuse_abandoning(&displaced, &data_dirs).map_err(|problem| vec![problem])?;
        let mut config = Config {
            listeners,
            has_loopback_default: loopback::is_default(&settings, options),
            peer,
            voters,
            join,
            must_join: options.join.is_some(),
            data_dirs,
            metadata_apart,
            zookeeper,
            is_controller_alone,
            security,
            link_tls,
            doors,
            join_security,
            http,
            console,
            schema_registry,
            limits: limits(&settings).map_err(|problem| vec![problem])?,
            sockets: sockets(&settings),
            request_bytes_max: bytes(&settings, setting!("socket.request.max.bytes")).unwrap_or(usize::MAX),
            queued_bytes_max: bytes(&settings, setting!("queued.max.request.bytes")).unwrap_or(usize::MAX),
            idle_max: u64::try_from(settings.get(setting!("connections.max.idle.ms"))).ok().map(Duration::from_millis),
            shards: u16::try_from(settings.get(setting!("vltava.shards"))).ok().filter(|shards| *shards > 0),
            signals: false,
            awaits_zookeeper: false,
            on_waiting: || {},
            state_dir: directories::state_dir(environment),
            startup_task: crate::StartupTask::default(),
            log_format: log_format(&settings).map_err(|problem| vec![problem])?,
            notes,
            warnings: unused_in_file.into_iter().map(unused::warning).collect(),
            removes_security: false,
            settings,
        };
        config.warn(unused::repeated(&file));
        // A container has no other users, and Kubernetes mounts secrets with mode 0644.
        if let Some(path) = options.config.as_ref().filter(|_| !is_container(environment)) {
            config.warn(secret_files::readable(path, &file));
        }
        Ok(config)
    }

    pub(crate) fn warn(&mut self, warnings: impl IntoIterator<Item = HealthIssue>) {
        for warning in warnings {
            self.notes.push(warning.text.clone());
            self.warnings.push(warning);
        }
    }

    pub(crate) fn initial_voters(&self) -> Vec<(broker::types::NodeId, broker::types::Text, u16)> {
        self.voters.iter().map(|(id, at)| (broker::types::NodeId(*id), at.host.as_str().into(), at.port)).collect()
    }

    /// Also removes the warning about the former list.
    pub(crate) fn replace_voters(&mut self, voters: Vec<(i32, Address)>) {
        let misplaced = quorum::misplaced(&self.settings, &self.voters, self.listeners.iter().chain(&self.peer));
        self.notes.retain(|note| Some(note) != misplaced.as_ref());
        self.voters = voters;
    }

    /// The addresses in `advertised.listeners`.
    pub(crate) fn advertised(&self) -> impl Iterator<Item = Address> {
        listeners::advertised(&self.settings).map(|(_, address)| address)
    }

    /// The listeners as other nodes reach them: with their bound ports, and with this host's primary address in place
    /// of a wildcard address.
    #[must_use]
    pub fn bound(&self, addresses: &[SocketAddr]) -> Vec<broker::Listener> {
        self.listeners.iter().zip(addresses).map(|(listener, address)| listener.bound(*address)).collect()
    }
}

fn is_container(environment: &[(String, String)]) -> bool {
    environment.iter().any(|(name, _)| name == "VLTAVA_KAFKA_ENV" || name == "VLTAVA_IMAGE_DATA_DIR")
}

/// The settings, completed with what the data directory and the host contribute. Fails if the listeners are inconsistent.
fn settings(
    mut given: Vec<sources::RawSetting>,
    options: &Options,
    environment: &[(String, String)],
    has_zookeeper: bool,
) -> Result<Settings, Vec<String>> {
    let directories =
        data_dirs(&sources::parse(&given)?, environment).map(|(directories, _)| directories).unwrap_or_default();
    bootstrap::complete(&mut given, &directories).map_err(|problem| vec![problem])?;
    if has_zookeeper {
        bootstrap::keep_generated_broker_id(&mut given, &directories);
    }
    // Other brokers find a node through ZooKeeper, and a container's published port does not arrive on loopback.
    if !has_zookeeper && !is_container(environment) {
        loopback::set_default(&mut given, options, &directories, directories::state_dir(environment).as_deref());
    }
    for given in &mut given {
        match given.name.as_str() {
            "advertised.listeners" => given.value = host_name::fill_empty_hosts(&given.value),
            // Kafka ignores the case of both listener names and protocols.
            "listener.security.protocol.map" => given.value.make_ascii_uppercase(),
            _ => {}
        }
    }
    let settings = sources::parse(&given)?;
    let problems = listeners::problems(&settings);
    if problems.is_empty() { Ok(settings) } else { Err(problems) }
}

/// Only `vltava.http.password`, for a probe that lacks the node's flags.
pub fn http_password(options: &Options, environment: &[(String, String)]) -> Result<Option<Secret>, Vec<String>> {
    let mut gathered = sources::gather(|name| name == "vltava.http.password", options, Vec::new(), environment)?;
    Ok(gathered.settings.pop().map(|given| Secret(given.value.trim().to_owned())))
}

/// The listeners for clients, and those of `controller.listener.names`.
fn listeners(settings: &Settings) -> Result<(Vec<Listener>, Vec<Listener>), String> {
    let (mut clients, mut controllers) = (Vec::new(), Vec::new());
    for entry in settings.get(setting!("listeners")) {
        let (name, address) = address::parse_listener(entry).map_err(|error| format!("listeners: {error}"))?;
        let name = listeners::normal(&name);
        let is_controller = listeners::is_controller(settings, &name);
        let protocol = security::protocol(settings, &name, is_controller)?;
        let listener = Listener { name, address, protocol, door: ListenerAccess::default() };
        if is_controller { controllers.push(listener) } else { clients.push(listener) }
    }
    Ok((clients, controllers))
}

/// The prefix of an address that is served over TLS.
const HTTPS: &str = "https://";

fn http(
    settings: &Settings,
    own: &security::ListenerOverrides,
    listeners: &[Listener],
) -> Result<Option<Http>, String> {
    let password = settings.get(setting!("vltava.http.password")).map(|text| Secret(text.to_string()));
    if password.as_ref().is_some_and(|password| password.0.is_empty()) {
        return Err("vltava.http.password is empty: set a password or remove the setting".to_owned());
    }
    match settings.get(setting!("vltava.http.listen")).map(|text| text.as_str()) {
        Some("none") => Ok(None),
        Some(text) => {
            let error = |error| format!("vltava.http.listen: {error}");
            let https_address = text.strip_prefix(HTTPS);
            let address = Address::parse(https_address.unwrap_or(text)).map_err(error)?;
            let values = security::ListenerSettings::new(settings, own, "HTTP");
            let access =
                https_address.map(|_| security::door(&values, SecurityProtocol::Ssl, &ListenerAccess::default()));
            let tls = access.transpose().map_err(error)?.and_then(|access| access.tls);
            Ok(Some(Http { address, is_set: true, tls, password }))
        }
        None => {
            let Some(first) = listeners.first() else { return Ok(None) };
            let (host, port) = (first.address.host.clone(), first.address.port_plus(HTTP_PORT_STEP));
            Ok(port.map(|port| Http { address: Address { host, port }, is_set: false, tls: None, password }))
        }
    }
}

fn sockets(settings: &Settings) -> SocketOptions {
    let size = |setting| u32::try_from(settings.get::<i64>(setting)).ok().filter(|size| *size > 0);
    SocketOptions {
        backlog: size(setting!("socket.listen.backlog.size")).unwrap_or(1024),
        receive_buffer_bytes: size(setting!("socket.receive.buffer.bytes")),
        send_buffer_bytes: size(setting!("socket.send.buffer.bytes")),
    }
}

fn log_format(settings: &Settings) -> Result<Format, String> {
    let text = settings.get(setting!("vltava.log.format")).map_or("text", |text| text.as_str());
    text.parse().map_err(|error| format!("vltava.log.format: {error}"))
}

/// Reads a non-negative limit. `None` for -1, which means unlimited.
fn bytes(settings: &Settings, setting: broker::Setting<i64>) -> Option<usize> {
    usize::try_from(settings.get(setting)).ok()
}
