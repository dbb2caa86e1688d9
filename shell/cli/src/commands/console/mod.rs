//! `vltava console`: serves the web console for any Kafka cluster.

use clap::Args;
use operations::acl::Cidr;
use operations::schemas::Settings;
use serde_json::json;
use std::net::TcpListener;
use std::time::Duration;
use terminal::error::CliError;
use terminal::output::print;
use terminal::schema_registry;
use terminal::selectors::span;
use terminal::session::Connection;
use terminal::signal::stopped;
use vltava_client::Client;
use web_console::{Access, Cluster, Options, Proxies, Registry};

const MECHANISM: &str = "sasl.mechanism";
const PROTOCOL: &str = "security.protocol";

/// Serve the web console for any Kafka cluster.
///
/// With a SASL mechanism and no credentials in the client properties, users sign in with their own. With credentials or a
/// client certificate, the console acts as that client, and the printed URL contains an access key.
///
/// The URL also has a key if the only credentials are those of the schema registry. All users share those, and their
/// own passwords are never sent there. Unlike a broker's console, this one has no HTTPS, and no charts of bytes or
/// produce latency.
///
/// It knows neither the cluster's principal mapping nor its super users. So if the cluster has an authorizer, it
/// refuses users on other machines as soon as any principal has an ACL that names a host. Those users also need
/// Describe on the cluster, to list the ACLs.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava console --bootstrap kafka.example.com:9092
  vltava console -b kafka.example.com:9093 --read-only \\
    -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512")]
pub struct Console {
    /// The address of the console
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8080")]
    listen: String,
    /// Refuse all changes
    #[arg(long)]
    read_only: bool,
    /// Answer other hosts too, although the console does not use HTTPS
    #[arg(long)]
    allow_insecure: bool,
    /// A host name under which browsers reach the console; may be repeated
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
    /// A reverse proxy whose X-Forwarded-For is believed; may be repeated
    #[arg(long, value_name = "CIDR", value_parser = proxy)]
    proxy: Vec<Cidr>,
    /// The time after which a sign-in expires
    #[arg(long, value_name = "SPAN", default_value = "8h", value_parser = span)]
    session: i64,
    /// The schema registry, for all users [default: schema.registry.url or VLTAVA_SCHEMA_REGISTRY]
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

fn proxy(text: &str) -> Result<Cidr, &'static str> {
    Cidr::parse_or_address(text).ok_or("expected an IP address, or a range such as 10.0.0.0/8")
}

impl Console {
    pub fn run(mut self) -> Result<(), CliError> {
        if !(1000..=30 * 86_400_000).contains(&self.session) {
            return Err(CliError::usage("--session must be between 1s and 30d"));
        }
        self.connection.gather()?;
        if !self.read_only && !self.connection.is_unrestricted() {
            eprintln!("the console is read-only, because the profile's access is {}", self.connection.access().name());
            self.read_only = true;
        }
        let registry = schema_registry::settings(self.schema_registry.as_deref(), &self.connection)?;
        let has_authorization = registry.as_ref().is_some_and(Settings::has_authorization);
        let registry = registry.map(|settings| Registry::External(Box::new(settings)));
        let access = take_access(&mut self.connection.options, has_authorization)?;
        let config = self.connection.admin_config()?;
        let cannot_listen = |error| CliError::failed(format!("--listen: cannot listen on {}: {error}", self.listen));
        let listener = TcpListener::bind(&self.listen).map_err(cannot_listen)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        if !address.ip().is_loopback() && !self.allow_insecure {
            return Err(CliError::usage(format!(
                "--listen {} is reachable from other hosts without HTTPS: use a loopback address, or add --allow-insecure",
                self.listen
            )));
        }
        let mut url = web_console::url(address, false);
        if let Access::Key(key) = &access {
            url += &format!("#/sign-in?key={key}");
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            if !matches!(access, Access::SignIn(_)) {
                let connected = Client::bootstrap(config.clone(), vltava_client::Discovery::Brokers).await;
                connected.map_err(|failed| CliError::of_connecting(&self.connection.bootstrap, &failed))?;
            }
            let router = web_console::router(Options {
                cluster: Ok(Cluster { config: Box::new(move || Ok(config.clone())), access }),
                is_read_only: self.read_only,
                is_https: false,
                allow_insecure: self.allow_insecure,
                hosts: self.host,
                proxies: Proxies(self.proxy),
                session_lifetime: Duration::from_millis(self.session.unsigned_abs()),
                node: None,
                registry: registry.ok_or_else(|| "start it with --schema-registry URL".to_owned()),
                registry_topic: operations::names::SCHEMAS.to_owned(),
            });
            let stop = stopped();
            print(self.connection.json, || json!({ "url": url }), || format!("web console: {url}\n"))?;
            tokio::select! {
                served = server::extension::serve_http(listener, router) => Ok(served?),
                () = stop => Ok(()),
            }
        })
    }
}

/// Chooses how users authenticate. If they sign in, removes SASL from the options: each session adds its own.
fn take_access(options: &mut Vec<(String, String)>, has_registry_authorization: bool) -> Result<Access, CliError> {
    let value = |name: &str| {
        options.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.trim().to_ascii_uppercase())
    };
    let (protocol, mechanism) = (value(PROTOCOL).unwrap_or_default(), value(MECHANISM));
    let has = |prefix: &str| options.iter().any(|(name, _)| name.starts_with(prefix) && name != MECHANISM);
    match (protocol.strip_prefix("SASL_"), mechanism) {
        (Some(transport), Some(mechanism)) if !has("sasl.") && mechanism != "GSSAPI" => {
            let checked = vltava_client::AdminConfig::default().with_credentials(&mechanism, "", "");
            checked.map_err(|error| CliError::usage(format!("{MECHANISM}: {error}")))?;
            options.retain(|(name, _)| name != MECHANISM && name != PROTOCOL);
            options.push((PROTOCOL.to_owned(), transport.to_owned()));
            Ok(Access::SignIn(vec![mechanism]))
        }
        (None, _) if !has("ssl.keystore.") && !has("schema.registry.ssl.keystore.") && !has_registry_authorization => {
            Ok(Access::Anonymous)
        }
        _ => web_console::random_token().map(Access::Key).map_err(CliError::failed),
    }
}
