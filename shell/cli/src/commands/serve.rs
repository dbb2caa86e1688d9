//! `vltava serve`: runs a node in the foreground until SIGINT or SIGTERM.

use clap::Args;
use server::Server;
use server::config::{Config, Options};
use server::logging;
use std::io::Write;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::{joined, write_out};

const LOOPBACK_HINT: &str = "only this machine can connect. To accept others, run `vltava secure --listen :9092 \
    --host NAME`, or without authentication start with --listen :9092 (listeners=PLAINTEXT://:9092)";

/// Run a broker or controller.
///
/// Without options, it starts a single-node cluster on port 9092 that only this machine can reach. It listens on all
/// interfaces instead if --voters, --join, --peer-listen, advertised.listeners or zookeeper.connect names an address,
/// in a container image, and on a data directory that Kafka or an earlier release created, also after its disk was replaced.
///
/// Settings have Kafka's names. In increasing order of precedence, they come from --config, the environment
/// (VLTAVA_LOG_RETENTION_MS sets log.retention.ms), the flags below, and --set. Only --join overrides --set.
///
/// With VLTAVA_KAFKA_ENV=apache, confluent or bitnami, the KAFKA_* variables of that container image are read too.
#[derive(Debug, Args)]
pub struct Serve {
    /// A configuration file; the same as --config
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    #[command(flatten)]
    node: NodeFlags,
    /// Start without TLS and authentication although the node last ran with them, which exposes its data; needed once
    #[arg(long, env = "VLTAVA_REMOVE_SECURITY")]
    remove_security: bool,
    /// Apply this manifest file or directory before reporting ready; see `vltava apply` [default: VLTAVA_APPLY]
    #[arg(long, value_name = "PATH")]
    apply: Option<PathBuf>,
    /// Print what a start would do with the log directories, and exit
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub struct NodeFlags {
    /// The id of this node (node.id) [default: 1]
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// The client listener (listeners) [default: port 9092, on loopback for a new node]
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// A separate controller listener for other nodes (listeners)
    #[arg(long, value_name = "HOST:PORT")]
    peer_listen: Option<String>,
    /// The voters of a new cluster, or their new addresses after a restore; the same on each node
    /// (controller.quorum.voters)
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    voters: Option<String>,
    /// Join the running cluster at these addresses (controller.quorum.bootstrap.servers)
    #[arg(long, value_name = "HOST:PORT,...")]
    join: Option<String>,
    /// Comma-separated log directories, one per disk (log.dirs) [default: the data directory of the service or user]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// A configuration file in the format of Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a setting; may be repeated
    #[arg(long, alias = "override", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// The log level: error, warn, info, debug, or a filter such as info,server=debug
    #[arg(long, value_name = "LEVEL", env = "VLTAVA_LOG", default_value = "info")]
    pub log_level: String,
    /// The log format: text or json (vltava.log.format) [default: text]
    #[arg(long, value_name = "FORMAT")]
    pub log_format: Option<logging::Format>,
}

impl NodeFlags {
    pub fn options(&self) -> Options {
        Options {
            node_id: self.node_id,
            listen: self.listen.clone(),
            peer_listen: self.peer_listen.clone(),
            has_host: false,
            voters: self.voters.clone(),
            join: self.join.clone(),
            data_dir: self.data_dir.clone(),
            config: self.config.clone(),
            set: self.set.clone(),
        }
    }
}

impl Serve {
    pub fn run(self) -> Result<(), CliError> {
        let mut config = read_config(&self.options()?)?;
        config.removes_security = self.remove_security;
        let manifest = self.apply.clone().or_else(manifest_variable).map(|path| manifest::load(&[path])).transpose()?;
        if self.dry_run {
            return write_out(server::describe_startup(&config).map_err(CliError::failed)?.join("\n") + "\n");
        }
        config.signals = true;
        config.on_waiting = super::systemd::report_waiting;
        server::diagnostics::set_version(crate::VERSION);
        logging::start(&self.node.log_level, self.node.log_format.unwrap_or(config.log_format))
            .map_err(CliError::failed)?;
        if let Some(warning) = terminal::quick_build::WARNING {
            tracing::warn!("{warning}");
        }
        let (is_image, id) = (std::env::var_os("VLTAVA_KAFKA_ENV").is_some(), config.settings.node_id().0);
        config.awaits_zookeeper = is_image;
        if std::env::var_os("VLTAVA_IMAGE_DATA_DIR").is_some() {
            log_container_only_ports(&config);
        }
        let has_loopback_default = config.has_loopback_default;
        let (server, announcements) =
            services::start(config, manifest, env!("CARGO_PKG_VERSION")).map_err(CliError::failed)?;
        let notify_systemd = super::systemd::report_startup(&server);
        let ready = |server: &Server| {
            notify_systemd();
            print_ready(server, announcements.console);
            if is_image {
                print_kafka_ready(id);
            }
            if let Some(line) = announcements.registry {
                let _ = writeln!(std::io::stdout(), "{line}");
            }
            if has_loopback_default {
                let _ = writeln!(std::io::stdout(), "{LOOPBACK_HINT}");
            }
        };
        server.run(ready).map_err(CliError::failed)
    }

    fn options(&self) -> Result<Options, CliError> {
        if self.file.as_ref().is_some_and(|file| file.to_string_lossy().contains('=') && !file.exists()) {
            return Err(CliError::usage(
                "expected a configuration file, found a setting: put --set before each KEY=VALUE",
            ));
        }
        Ok(Options { config: self.file.clone().or_else(|| self.node.config.clone()), ..self.node.options() })
    }
}

/// An empty value counts as unset, as Compose files pass it.
pub fn manifest_variable() -> Option<PathBuf> {
    std::env::var_os("VLTAVA_APPLY").filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// A published port does not arrive on loopback, and the node cannot see to whom it is published.
fn log_container_only_ports(config: &Config) {
    let is_plain_http = config.http.as_ref().is_some_and(|http| http.tls.is_none());
    if is_plain_http && config.console.as_ref().is_some_and(|console| !console.allow_insecure) {
        tracing::info!(
            "the web console responds only inside this container; to use it from the host, publish its port on 127.0.0.1 \
             and set VLTAVA_CONSOLE_ALLOW_INSECURE=true"
        );
    }
    if let Some(Ok(api)) = config.schema_registry.as_ref().and_then(|registry| registry.api.as_ref())
        && !api.is_set
        // With passwords in plain text, that setting is refused.
        && config.listeners.get(api.listener).is_some_and(|it| !it.protocol.is_sasl() || it.protocol.is_tls())
    {
        tracing::info!(
            "the schema registry listens only inside this container; to use it from the host, publish its port on \
             127.0.0.1 and set VLTAVA_SCHEMA_REGISTRY_LISTEN=:{}",
            api.address.port
        );
    }
}

/// The node's configuration from these options and the environment.
pub fn read_config(options: &Options) -> Result<Config, CliError> {
    let environment = vltava_client::sources::environment();
    Config::read(options, &environment).map_err(|problems| CliError::failed(problems.join("\nvltava: ")))
}

/// A program that started the broker may wait for the first line on standard output.
fn print_ready(server: &Server, console: Option<String>) {
    let addresses = joined(server.addresses(), ", ");
    let data_dir = joined(server.data_dirs().iter().map(|directory| directory.display()), ", ");
    // Standard output may be closed.
    let _ = writeln!(std::io::stdout(), "vltava is ready: clients at {addresses}, data in {data_dir}");
    if let Some(line) = console {
        let _ = writeln!(std::io::stdout(), "{line}");
    }
}

/// Testcontainers and many scripts wait for one of these lines of Kafka.
fn print_kafka_ready(id: i32) {
    let _ = writeln!(
        std::io::stdout(),
        "[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING.\n\
         [KafkaRaftServer nodeId={id}] Kafka Server started\n\
         [KafkaServer id={id}] started (kafka.server.KafkaServer)"
    );
}
