//! The context of commands that connect to a cluster: common options, runtime, admin client and output format.

use crate::error::{CliError, Kind, suggestion};
use crate::output::{listed, print, write_out};
use crate::profile::Access;
use crate::progress::{self, Unit};
use crate::table::{Table, printable};
use crate::target::Source;
use clap::Args;
use indicatif::ProgressBar;
use operations::error::SECURITY_HINT;
use operations::schemas::is_registry_property;
pub use operations::session::all;
use operations::session::{AdminSession, Frontend, Progress, SHORT_TIMEOUT, STALL_LIMIT};
use serde_json::{Value, json};
use std::fmt::Display;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;
use vltava_client::{ADMIN, AdminConfig, CONSUMER, Client, Discovery, Error, ErrorCode, Topic, definitions};

/// The default request timeout. It leaves time to diagnose a failure within ten seconds.
const REQUEST_TIMEOUT_SECONDS: u64 = 7;

/// Connection and output options.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Common options")]
pub struct Connection {
    /// Comma-separated bootstrap servers [default: bootstrap.servers, VLTAVA_BOOTSTRAP, the profile's, or 127.0.0.1:9092]
    #[arg(id = "bootstrap", long = "bootstrap", short = 'b', value_name = "HOST:PORT")]
    #[arg(global = true, alias = "bootstrap-server")]
    pub bootstrap_flag: Option<String>,
    /// The bootstrap servers, which `gather` chooses unless they are set.
    #[arg(skip)]
    pub bootstrap: String,
    /// Use this profile's cluster [default: VLTAVA_PROFILE, or that of `vltava profile use`]
    #[arg(long, value_name = "NAME", global = true)]
    pub profile: Option<String>,
    /// Confirm a destructive command; fails unless this profile is in use
    #[arg(long, value_name = "PROFILE", global = true)]
    pub confirm: Option<String>,
    /// A Kafka client property, such as security.protocol=SSL; may be repeated
    #[arg(short = 'X', value_name = "NAME=VALUE", value_parser = pair, global = true)]
    pub options: Vec<(String, String)>,
    /// A file of Kafka client properties
    #[arg(long, value_name = "FILE", global = true)]
    pub command_config: Option<PathBuf>,
    /// The request and delivery timeout [default: 7 for requests, 30 for records and deletions]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600), global = true)]
    pub timeout: Option<u64>,
    /// Print machine-readable JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// The bootstrap servers are controller listeners.
    #[arg(skip)]
    pub to_controllers: bool,
    /// Set by `gather`.
    #[arg(skip)]
    pub source: Option<Source>,
}

/// The `--dry-run` option.
#[derive(Clone, Copy, Debug, Args)]
pub struct DryRun {
    /// Show what would be done, without changing anything
    #[arg(long)]
    pub dry_run: bool,
}

/// A connected client and its options.
#[derive(Debug)]
pub struct Session {
    pub client: Client,
    pub connection: Connection,
}

/// A type-erased command, so that the runtime and the connection setup are compiled once instead of once per command.
pub type BoxedCommand<'a> = Box<dyn FnOnce(Rc<Session>) -> CommandFuture<'a> + 'a>;
type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<(), CliError>> + 'a>>;

pub fn boxed<'a>(command: impl AsyncFnOnce(&Session) -> Result<(), CliError> + 'a) -> BoxedCommand<'a> {
    Box::new(|session| Box::pin(async move { command(&session).await }))
}

impl Connection {
    /// Connects and runs a command.
    pub fn run(self, command: impl AsyncFnOnce(&Session) -> Result<(), CliError>) -> Result<(), CliError> {
        self.run_as(ADMIN, command)
    }

    /// As `run`, for requests whose result is needed after the connection has closed.
    pub fn query<T>(self, requests: impl AsyncFnOnce(&Session) -> Result<T, CliError>) -> Result<T, CliError> {
        let mut result = None;
        self.run(async |session| {
            result = Some(requests(session).await?);
            Ok(())
        })?;
        Ok(result.expect("the command has run"))
    }

    /// As `run`, for a command that also acts as these client types and accepts their properties.
    pub fn run_as(
        self,
        clients: u8,
        command: impl AsyncFnOnce(&Session) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        self.run_boxed(clients, boxed(command))
    }

    pub fn run_boxed(mut self, clients: u8, command: BoxedCommand<'_>) -> Result<(), CliError> {
        self.gather()?;
        if clients & CONSUMER != 0 && self.access() == Access::ReadOnly {
            const AUTO_CREATE: &str = "allow.auto.create.topics";
            self.options.retain(|(name, _)| name != AUTO_CREATE);
            self.options.push((AUTO_CREATE.to_owned(), "false".to_owned()));
        }
        let is_other = |name: &str| {
            let is_of = |clients| definitions(clients).any(|known| known.name == name);
            is_of(clients) && !is_of(ADMIN)
        };
        let own = self.options.iter().filter(|(name, _)| !is_other(name)).cloned().collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let config = self.cli_config(own).map_err(|error| CliError::of("connecting", &self.bootstrap, &error))?;
            let discovery = if self.to_controllers { Discovery::Controllers } else { Discovery::Brokers };
            let client = Client::bootstrap(config, discovery).await;
            let client = client.map_err(|failed| CliError::of_connecting(&self.bootstrap, &failed))?;
            let session = Rc::new(Session { client, connection: self });
            match command(session.clone()).await {
                Err(problem) if problem.kind == Kind::Unreachable => Err(session.diagnosed(problem).await),
                done => done,
            }
        })
    }

    /// The configuration of further admin clients. Call `gather` first.
    pub fn admin_config(&self) -> Result<AdminConfig, CliError> {
        self.cli_config(self.options.clone()).map_err(|error| CliError::of("connecting", &self.bootstrap, &error))
    }

    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.unwrap_or(REQUEST_TIMEOUT_SECONDS))
    }

    /// Leaves out a schema registry's properties, so that one file serves all commands.
    fn cli_config(&self, mut options: Vec<(String, String)>) -> Result<AdminConfig, Error> {
        options.retain(|(name, _)| !is_registry_property(name));
        self.config("vltava-cli", self.timeout.unwrap_or(REQUEST_TIMEOUT_SECONDS) * 1000, options)
    }

    /// The admin configuration for these options, with `client_id` and `timeout_ms` as defaults.
    pub fn config(
        &self,
        client_id: &str,
        timeout_ms: u64,
        options: Vec<(String, String)>,
    ) -> Result<AdminConfig, Error> {
        vltava_client::addresses(&self.bootstrap)?;
        let (timeout, setup) = (timeout_ms.to_string(), timeout_ms.min(10_000).to_string());
        let defaults = [
            ("client.id", client_id),
            ("request.timeout.ms", &timeout),
            ("default.api.timeout.ms", &timeout),
            ("socket.connection.setup.timeout.ms", &setup),
        ];
        let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let servers = ("bootstrap.servers".to_owned(), self.bootstrap.clone());
        AdminConfig::from_map(defaults.into_iter().chain(options).chain([servers]))
    }

    /// Whether an option was given.
    pub fn given(&self, name: &str) -> bool {
        self.options.iter().any(|(known, _)| known == name)
    }

    /// The given properties that apply to these client types.
    pub fn of(&self, clients: u8) -> Vec<(&str, &str)> {
        let mut names: Vec<&str> = definitions(clients).map(|known| known.name).collect();
        // These are incomplete without the address and the login handler. Producers and consumers authenticate as the session's client does.
        if vltava_client::sources::selects_msk_iam(&self.options) {
            names.retain(|name| !["security.", "ssl.", "sasl."].iter().any(|prefix| name.starts_with(prefix)));
        }
        let options = self.options.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        options.filter(|(name, _)| names.contains(name)).collect()
    }
}

impl AdminSession for Session {
    fn client(&self) -> &Client {
        &self.client
    }

    fn bootstrap(&self) -> &str {
        &self.connection.bootstrap
    }

    fn stall_limit(&self) -> Duration {
        self.connection.timeout.map_or(STALL_LIMIT, Duration::from_secs)
    }

    fn frontend(&self) -> Frontend {
        Frontend::CommandLine
    }

    fn warn(&self, warning: &str) {
        eprintln!("warning: {}", printable(warning));
    }

    fn progress(&self, total: Option<u64>, unit: Unit) -> Box<dyn Progress> {
        Box::new(progress::Bar(self.bar(total, unit)))
    }

    fn stopped(&self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(crate::signal::stopped())
    }
}

/// For `context`, `request` and `with_short_timeout`.
impl std::ops::Deref for Session {
    type Target = dyn AdminSession;

    fn deref(&self) -> &Self::Target {
        self
    }
}

impl Session {
    /// Adds the likely cause to a timeout: unreachable brokers, or no active controller.
    async fn diagnosed(&self, mut problem: CliError) -> CliError {
        if self.client.last_cause().may_lack_security() {
            problem.message = format!("{}; {SECURITY_HINT}", problem.message);
        }
        let Ok(overview) = self.with_short_timeout(self.client.overview()).await else { return problem };
        let dialed = overview.brokers.iter().map(|broker| async {
            let address = (broker.host.as_str(), broker.port);
            tokio::time::timeout(SHORT_TIMEOUT, TcpStream::connect(address)).await.is_ok_and(|dialed| dialed.is_ok())
        });
        let dialed = all(dialed).await;
        let unresponsive = overview.brokers.iter().zip(dialed).filter(|(_, is_reachable)| !is_reachable);
        let unresponsive =
            unresponsive.map(|(known, _)| format!("broker {} at {}:{}", known.node, known.host, known.port));
        if let Some(brokers) = listed(unresponsive) {
            problem.message += &format!(
                "; cannot connect to {brokers}: check that each is running and that its advertised.listeners is reachable \
                 from this machine"
            );
        }
        let quorum = self.with_short_timeout(self.client.quorum()).await;
        let lacks_controller = match quorum {
            Ok(quorum) => quorum.leader.is_none(),
            Err(error) => matches!(error, Error::TimedOut { .. }),
        };
        if lacks_controller {
            problem.message += "; the cluster has no active controller: a majority of the voters (or ZooKeeper, if used) must be \
             running";
        }
        problem
    }

    /// Describes a topic. The error for a missing one suggests a similar name.
    pub async fn topic(&self, name: &str) -> Result<Topic, CliError> {
        let failed = match self.client.topic(name).await {
            Ok(topic) => return Ok(topic),
            Err(error) => error,
        };
        if !matches!(failed.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION)) {
            return Err(self.context(format!("describing topic `{name}`"))(failed));
        }
        let overview = self.client.overview().await.map_err(self.context("listing topics"))?;
        let advice = match operations::names::is_internal(name) {
            true => "it is created on first use; see `vltava topic list --internal`",
            false => &format!("see `vltava topic list`, or run `vltava topic create {name}`"),
        };
        let hint = suggestion(name, overview.topics.iter().map(|topic| topic.name.as_str()), advice);
        Err(CliError::missing(format!("topic `{name}` does not exist: {hint}")))
    }

    /// Prints the JSON value with `--json`, and otherwise the text.
    pub fn print(&self, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) -> Result<(), CliError> {
        print(self.connection.json, json, text)
    }

    /// Prints text that has no counterpart in JSON, and so nothing with `--json`.
    pub fn print_text(&self, text: &str) -> Result<(), CliError> {
        if self.connection.json { Ok(()) } else { write_out(text) }
    }

    /// Prints a table, or the message `empty` if it has no rows.
    pub fn show(&self, table: &Table, empty: &str) -> Result<(), CliError> {
        self.print(|| table.json(), || table.text_or(&format!("{empty}\n")))
    }

    /// Prints the result of a change or its dry run, given verbs such as `["delete", "deleted"]`.
    pub fn report_change(
        &self,
        mode: DryRun,
        [verb, done]: [&str; 2],
        what: &str,
        mut json: Value,
    ) -> Result<(), CliError> {
        json[done] = Value::Bool(!mode.dry_run);
        let what = printable(what);
        let text = || if mode.dry_run { format!("would {verb} {what}\n") } else { format!("{done} {what}\n") };
        self.print(|| json, text)
    }

    /// As `report_change`, for one named thing: `topic rivers` in text, and `{"topic": "rivers"}` in JSON.
    pub fn report_named(
        &self,
        mode: DryRun,
        verbs: [&str; 2],
        kind: &str,
        name: impl Display + Into<Value>,
    ) -> Result<(), CliError> {
        let what = format!("{kind} {name}");
        let name: Value = name.into();
        self.report_change(mode, verbs, &what, json!({ kind: name }))
    }

    /// A progress bar on standard error, hidden unless that is a terminal.
    pub fn bar(&self, total: Option<u64>, unit: Unit) -> ProgressBar {
        if self.connection.json || !std::io::stderr().is_terminal() {
            return ProgressBar::hidden();
        }
        progress::bar(total, unit)
    }
}

/// Parses `KEY=VALUE`.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    if name.is_empty() { Err("expected KEY=VALUE".to_owned()) } else { Ok((name.to_owned(), value.to_owned())) }
}
