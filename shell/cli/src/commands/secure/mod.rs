//! `vltava secure`: generates a CA, certificates, credentials and a configuration that requires TLS and authentication.

mod certificates;
mod credentials;
mod directory;
mod listeners;
mod rotate;

use super::serve::{NodeFlags, read_config};
use certificates::Authority;
use clap::{Args, Subcommand};
use credentials::{ADMIN, INITIAL_ADMIN, JAAS, NodeCredentials, SUPER_USERS};
use directory::{CA, CA_KEY, CERTIFICATE, Directory, JAVA_CLIENT, LIBRDKAFKA_CLIENT, Properties, SERVER, read};
use server::acl::OPTIONAL;
use server::config::{Config, Options};
use server::logging::Format;
use server::setting;
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::output::{shell_words, write_out};

/// Generate a CA, certificates, credentials and a configuration that requires TLS and authentication.
///
/// Give it the flags that the node is started with. They become part of the generated configuration.
///
/// It configures two super users. The nodes authenticate as `vltava-nodes-1`, which exists only in their configuration
/// files. You authenticate as `admin`, an ordinary SCRAM user that the controller creates once. If the cluster already
/// has a user `admin`, it keeps its password.
///
/// The first --host is advertised on every listener with a wildcard address. If no listener advertises it yet, it is
/// also advertised on the first listener besides the inter-broker one. The HTTP port is bound to loopback, unless
/// vltava.http.listen is set. A new node without `listeners` leaves loopback only with --host or --install-dir.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Everything is written to a new directory. Start the broker with its server.properties. The administrator \
connects with its client.properties, or client.conf for librdkafka.

Examples:
  vltava secure --host kafka.example.com
  vltava secure --config server.properties --dry-run
  vltava secure --config server.properties --like /mnt/first/secure
  vltava secure --config server.properties --gradually"
)]
pub struct Secure {
    #[command(subcommand)]
    action: Option<Action>,
    /// A name or address for the certificate; may be repeated. The first is advertised to clients
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Use the CA and the credentials of this generated directory. The CA key is not copied
    #[arg(long, value_name = "DIR")]
    like: Option<PathBuf>,
    /// Use this PEM file with the broker's key and certificate chain instead of generating one
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// The PEM certificate of the CA that signed it
    #[arg(long, value_name = "FILE", requires = "certificate", conflicts_with = "like")]
    authority: Option<PathBuf>,
    /// For a running cluster: also accept plaintext clients and nodes until a final rolling restart
    #[arg(long)]
    gradually: bool,
    /// The directory to create
    #[arg(long, value_name = "DIR", default_value = "secure")]
    to: PathBuf,
    /// The absolute path to which you will copy the files, if the node is another machine
    #[arg(long, value_name = "DIR")]
    install_dir: Option<PathBuf>,
    /// Only list what would be written
    #[arg(long)]
    dry_run: bool,
    #[command(flatten, next_help_heading = "Node options (as for serve)")]
    node: NodeFlags,
}

#[derive(Debug, Subcommand)]
enum Action {
    #[command(subcommand)]
    Rotate(rotate::Rotate),
}

/// What all nodes of a cluster share.
struct Shared {
    trusted: String,
    /// None if certificates come from another CA.
    authority: Option<Authority>,
    admin_password: String,
    /// The settings with the credentials of the nodes and the administrator.
    settings: Properties,
}

impl Secure {
    pub fn run(self) -> Result<(), CliError> {
        if let Some(Action::Rotate(rotate)) = self.action {
            return rotate.run();
        }
        // The directories of a node on another machine do not show where it listens.
        let options = Options { has_host: !self.hosts.is_empty() || self.install_dir.is_some(), ..self.node.options() };
        let config = read_config(&options)?;
        let directory = Directory(std::path::absolute(&self.to)?);
        self.check(&config, &directory)?;
        let installed = self.install_dir.as_ref().unwrap_or(&directory.0);
        let shared = self.shared()?;
        let hosts = listeners::certificate_hosts(&config, &self.hosts, self.install_dir.is_none());
        let bootstrap = listeners::bootstrap(&config, &hosts[0]);
        let certificate = match (&self.certificate, &shared.authority) {
            (Some(path), _) => self.own_certificate(path, &hosts[0])?,
            (None, Some(authority)) => authority.issue(&hosts)?,
            (None, None) => return Err(CliError::usage("--authority needs --certificate")),
        };
        let (java, librdkafka) = credentials::clients(&bootstrap, &installed.join(CA), &shared.admin_password);
        let names = if self.certificate.is_none() { format!(", for {}", hosts.join(", ")) } else { String::new() };
        let about_certificate = format!("its key and certificate{names}");
        let mut files = vec![
            (
                SERVER,
                self.settings(&options, &config, installed, &shared)?,
                "the broker's configuration: TLS, SCRAM and ACLs",
            ),
            (CERTIFICATE, certificate, about_certificate.as_str()),
            (CA, shared.trusted, "the CA certificate, for nodes and clients"),
            (JAVA_CLIENT, java, "the administrator's configuration for Java and vltava"),
            (LIBRDKAFKA_CLIENT, librdkafka, "the same for librdkafka (kcat -F)"),
        ];
        if let Some(authority) = shared.authority.filter(|_| self.like.is_none()) {
            files.push((CA_KEY, authority.key, "the CA key, for --like and rotation; no broker needs it"));
        }
        if !self.dry_run {
            std::fs::create_dir_all(&directory.0)?;
            files.iter().try_for_each(|(name, text, _)| directory.write(name, text))?;
        }
        let warnings = warnings(&config, &shared.settings);
        let list: String = files.iter().map(|(name, _, about)| format!("  {name:<19}{about}\n")).collect();
        let verb = if self.dry_run { "would be written" } else { "was written" };
        write_out(format!(
            "{directory} {verb}:\n{list}\n{warnings}{}",
            self.next_steps(&options, &directory.0, installed)
        ))
    }

    fn check(&self, config: &Config, directory: &Directory) -> Result<(), CliError> {
        if let Some(listener) = config.listeners.iter().find(|listener| listener.protocol != Default::default()) {
            return Err(CliError::failed(format!(
                "listener {} already uses {}: `vltava user add` creates users, and `vltava secure rotate` replaces secrets",
                listener.name, listener.protocol
            )));
        }
        if directory.0.exists() {
            return Err(CliError::failed(format!("{directory} already exists: name another directory with --to")));
        }
        if self.install_dir.as_ref().is_some_and(|path| path.is_relative()) {
            return Err(CliError::usage("--install-dir must be an absolute path"));
        }
        self.hosts.first().map_or(Ok(()), |host| listeners::check_host(host))
    }

    fn next_steps(&self, options: &Options, written: &Path, installed: &Path) -> String {
        // These two flags have no exact equivalent in the file.
        let join = options.join.iter().flat_map(|nodes| ["--join", nodes]);
        let level = (self.node.log_level != "info").then_some(["--log-level", &self.node.log_level]);
        let words = ["vltava", "serve", "--config", &installed.join(SERVER).to_string_lossy()].map(str::to_owned);
        let serve = shell_words(&words, &join.chain(level.into_iter().flatten()).collect::<Vec<_>>());
        let start = match self.gradually {
            true => format!(
                "1. Do the same for each node, with --like {}.\n\
                 2. Do a rolling restart, each node with its own\n     {serve}\n\
                 3. Give clients a user and the new settings; /health and the log list those that have none.\n\
                 4. Remove {OPTIONAL} from each {SERVER}, and do another rolling restart.\n",
                self.like.as_ref().unwrap_or(&self.to).display()
            ),
            false => format!("Start the broker, or restart it if it is running, with\n  {serve}\n"),
        };
        let copy = match written == installed {
            true => String::new(),
            false => format!(
                "Copy {SERVER}, {CERTIFICATE} and {CA} to {0} on the node, readable only by the broker's user.\n\
                 Copy {CA} to {0} on this machine too, where {JAVA_CLIENT} expects it.\n",
                installed.display()
            ),
        };
        let client = shell_words(&[], &["--command-config", &written.join(JAVA_CLIENT).to_string_lossy()]);
        format!(
            "{copy}{start}Create users and ACLs as {ADMIN}:\n  vltava user add alice {client}\n  \
             vltava acl allow alice --consume orders --group orders {client}\n"
        )
    }

    /// The given certificate, if clients will accept it.
    fn own_certificate(&self, path: &Path, host: &str) -> Result<String, CliError> {
        let authority = self.authority.clone().or_else(|| Some(self.like.as_ref()?.join(CA)));
        let authority =
            authority.ok_or_else(|| CliError::failed("--certificate needs --authority, the CA that signed it"))?;
        certificates::verify(path, &authority, host)?;
        read(path)
    }

    fn shared(&self) -> Result<Shared, CliError> {
        if let Some(like) = self.like.clone().map(Directory) {
            return self.shared_with(&like);
        }
        let (trusted, authority) = match &self.authority {
            Some(path) => (read(path)?, None),
            None => Authority::generate().map(|authority| (authority.certificate.clone(), Some(authority)))?,
        };
        let (admin_password, mut settings) = (credentials::new_password()?, Properties::default());
        settings.set(SUPER_USERS, &format!("User:{ADMIN}"));
        NodeCredentials::generate()?.store(&mut settings);
        credentials::add_initial_admin(&mut settings, &admin_password)?;
        Ok(Shared { trusted, authority, admin_password, settings })
    }

    fn shared_with(&self, like: &Directory) -> Result<Shared, CliError> {
        let trusted = like.read(CA)?;
        let authority = match &self.certificate {
            Some(_) => None,
            None if like.has(CA_KEY) => Some(Authority { certificate: trusted.clone(), key: like.read(CA_KEY)? }),
            None => {
                return Err(CliError::failed(format!(
                    "--like: {like} has no {CA_KEY}: name the directory of the first node, or give --certificate"
                )));
            }
        };
        let settings = like.properties(SERVER)?;
        NodeCredentials::load(&settings, like)?;
        let admin_password = like.properties(LIBRDKAFKA_CLIENT)?.get("sasl.password");
        let missing = || CliError::failed(format!("--like: {like}/{LIBRDKAFKA_CLIENT} has no sasl.password"));
        Ok(Shared { trusted, authority, admin_password: admin_password.ok_or_else(missing)?, settings })
    }

    /// The node's configuration with its flags, and with the security settings replaced.
    fn settings(
        &self,
        options: &Options,
        config: &Config,
        installed: &Path,
        shared: &Shared,
    ) -> Result<String, CliError> {
        let mut settings = self.given(options, config)?;
        listeners::secure(&mut settings, config, self.hosts.first(), self.gradually);
        let path = |name: &str| installed.join(name).display().to_string();
        let fixed = [
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
            ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &path(CERTIFICATE)),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &path(CA)),
            ("authorizer.class.name", server::acl::CLASS),
        ]
        .map(|(name, value)| (name, Some(value.to_owned())));
        let secrets =
            [JAAS, credentials::ALTERNATE, SUPER_USERS, INITIAL_ADMIN].map(|name| (name, shared.settings.get(name)));
        for (name, value) in fixed.into_iter().chain(secrets) {
            if sets(options).any(|(given, other)| given == name && value.as_deref() != Some(other)) {
                return Err(CliError::usage(format!(
                    "--set {name}: this setting is generated; edit {SERVER} afterwards"
                )));
            }
            settings.replace(name, value.as_deref());
        }
        settings.replace(OPTIONAL, self.gradually.then_some("true"));
        Ok(settings.0)
    }

    /// Placeholders stay unresolved.
    fn given(&self, options: &Options, config: &Config) -> Result<Properties, CliError> {
        let text = options.config.as_deref().map(vltava_client::sources::read_properties_text).transpose();
        let mut settings =
            Properties(text.map_err(CliError::failed)?.unwrap_or_default() + "\n\n# Written by `vltava secure`.\n");
        if options.config.is_none() || options.node_id.is_some() {
            settings.set("node.id", &config.settings.node_id().to_string());
        }
        if options.config.is_none() || options.data_dir.is_some() {
            let directories = config.data_dirs.iter().skip(config.metadata_apart.into());
            settings.set("log.dirs", &directories.map(|path| path.to_string_lossy()).collect::<Vec<_>>().join(","));
        }
        let quorum =
            [("controller.quorum.voters", &options.voters), ("controller.quorum.bootstrap.servers", &options.join)];
        let quorum = quorum.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
        let format = self
            .node
            .log_format
            .map(|format| ("vltava.log.format", if format == Format::Json { "json" } else { "text" }));
        quorum.chain(sets(options)).chain(format).for_each(|(name, value)| settings.set(name, value));
        Ok(settings)
    }
}

/// Warnings about the node's previous authorization settings.
fn warnings(config: &Config, generated: &Properties) -> String {
    const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
    let kept = generated.get(SUPER_USERS).unwrap_or_default();
    let before =
        config.settings.get(setting!(SUPER_USERS)).map_or("", |users| users.as_str()).split(';').map(str::trim);
    let dropped = before.filter(|user| !user.is_empty() && !kept.split(';').any(|known| known.trim() == *user));
    let mut warnings: Vec<String> =
        dropped.map(|user| format!("Warning: {user} is no longer in {SUPER_USERS}.\n")).collect();
    if config.settings.get(setting!(ALLOW_EVERYONE)) {
        warnings.push(format!(
            "Warning: with {ALLOW_EVERYONE}=true, every user can change ACLs and the password of {ADMIN} until the cluster \
             resource has an ACL. Remove the setting from {SERVER}.\n"
        ));
    }
    warnings.concat()
}

fn sets(options: &Options) -> impl Iterator<Item = (&str, &str)> {
    options.set.iter().filter_map(|set| set.split_once('=')).map(|(name, value)| (name.trim(), value.trim()))
}
