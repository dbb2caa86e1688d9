//! `vltava secure`: makes what a broker and its clients need so that nobody comes in without a name: an authority,
//! certificates, an administrator, and the settings that go with them. Files that are there are never changed.

use crate::problem::Problem;
use crate::session::write_out;
use base64ct::{Base64UrlUnpadded, Encoding};
use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use server::acl::OPTIONAL;
use server::config::{Config, Options};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const ADMIN: &str = "admin";
/// For how long certificates are good.
const YEARS: i16 = 10;
/// The name of the listener in Kafka's examples, and what it is called once it is secured.
const RENAMED: (&str, &str) = ("PLAINTEXT", "SASL_SSL");
/// Settings that are written anew; those of a file are left out for them.
const REPLACED: &[&str] = &[
    "advertised.listeners",
    "authorizer.class.name",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "security.inter.broker.protocol",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.truststore.location",
    "ssl.truststore.type",
    "super.users",
];

/// Make a broker that lets nobody in without a name: certificates, an administrator, settings for it and its clients.
#[derive(Debug, Args)]
#[command(
    after_help = "All of it goes into a new folder; what runs and what is there stays as it is. The broker starts with the settings
in that folder, and clients need its client.properties, or client.conf for librdkafka.

Examples:
  vltava secure --host kafka.example.com
  vltava secure --config server.properties --dry-run
  vltava secure --config server.properties --like /mnt/first/secure
  vltava secure --config server.properties --gradually"
)]
pub struct Secure {
    /// The broker's file of settings so far, as for `serve`
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A name or an address that clients reach this broker by; may be repeated [those in its settings, and this machine's]
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// The folder that this made for another node of the cluster: the same authority and administrator
    #[arg(long, value_name = "FOLDER")]
    like: Option<PathBuf>,
    /// The broker's own key and certificates, as PEM, instead of new ones
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// Who has signed them, as PEM: whom clients and other nodes trust
    #[arg(long, value_name = "FILE", requires = "certificate", conflicts_with = "like")]
    authority: Option<PathBuf>,
    /// For a cluster that runs: until a last restart, clients and nodes without a name are let in as before
    #[arg(long)]
    gradually: bool,
    /// Where it all goes
    #[arg(long, value_name = "FOLDER", default_value = "secure")]
    to: PathBuf,
    /// Say what would be written, and write nothing
    #[arg(long)]
    dry_run: bool,
}

/// What all nodes of a cluster have in common.
struct Common {
    certificate: String,
    /// None where somebody else signs.
    key: Option<String>,
    password: String,
}

impl Secure {
    pub fn run(self) -> Result<(), Problem> {
        let options = Options { config: self.config.clone(), ..Options::default() };
        let environment: Vec<(String, String)> = std::env::vars().collect();
        let config = Config::read(&options, &environment).map_err(|wrong| Problem::failed(wrong.join("\nvltava: ")))?;
        let is_secured = |listener: &server::config::Listener| listener.protocol != Default::default();
        if let Some(listener) = config.listeners.iter().find(|listener| is_secured(listener)) {
            return Err(Problem::failed(format!(
                "listener {} speaks {} already: a broker is secured once; `vltava user add` makes users",
                listener.name, listener.protocol
            )));
        }
        let folder = std::path::absolute(&self.to)?;
        if folder.exists() {
            return Err(Problem::failed(format!(
                "{} is there already: name another folder with --to",
                folder.display()
            )));
        }
        let common = self.common()?;
        let hosts = self.hosts(&config);
        let settings = self.settings(&config, &folder, &common)?;
        let address = hosts.first().map_or("localhost", String::as_str);
        let port = config.listeners.first().map_or(9092, |listener| listener.address.port);
        let bootstrap = if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") };
        let authority = folder.join("authority.pem");
        let broker = match &self.certificate {
            None => broker_certificate(&common, &hosts)?,
            Some(path) => self.own_certificate(path, address)?,
        };
        let signs = common.key.iter().map(|key| ("authority.key", key.clone()));
        let files = [
            ("authority.pem", common.certificate.clone()),
            ("broker.pem", broker),
            ("server.properties", settings),
            ("client.properties", java(&bootstrap, &authority, &common.password)),
            ("client.conf", librdkafka(&bootstrap, &authority, &common.password)),
        ];
        if !self.dry_run {
            fs::create_dir_all(&folder)?;
            files.into_iter().chain(signs).try_for_each(|(name, text)| write(&folder.join(name), &text))?;
        }
        write_out(self.report(&folder, &hosts))
    }

    fn report(&self, folder: &Path, hosts: &[String]) -> String {
        let shown = folder.display();
        let who = match self.gradually {
            true => format!("{ADMIN} makes users and their rights"),
            false => format!("Then nobody comes in but {ADMIN}, who makes users and their rights"),
        };
        // Who brought a certificate has others made elsewhere, too.
        let (whose, key) = match self.certificate {
            Some(_) => (String::new(), ""),
            None => (
                format!(", for {}", hosts.join(", ")),
                "\x20 authority.key      signs certificates of more nodes; keep it where nobody else reads it\n",
            ),
        };
        let next = if self.gradually {
            format!(
                "1. Do the same for each node, with --like {shown}.\n\
                 2. Restart one node after the other, each with its own\n     vltava serve --config {shown}/server.properties\n\
                 3. Give clients a user and its settings; /health and the log name those that come without.\n\
                 4. Take {OPTIONAL} out of each server.properties, and restart one node after the other.\n"
            )
        } else {
            format!("Stop the broker, and start it with\n  vltava serve --config {shown}/server.properties\n")
        };
        let would = if self.dry_run { "would be written" } else { "is written" };
        format!(
            "{shown} {would}:\n\
             \x20 server.properties  the broker's settings: listeners over TLS, logins by SCRAM, access rules\n\
             \x20 broker.pem         its certificate{whose}\n\
             \x20 authority.pem      for clients: whom they trust\n\
             {key}\
             \x20 client.properties  for Java and vltava: the administrator's\n\
             \x20 client.conf        the same for librdkafka (kcat -F)\n\n\
             {next}\
             {who}:\n\
             \x20 vltava user add alice --command-config {shown}/client.properties\n\
             \x20 vltava acl allow alice --consume orders --group orders --command-config {shown}/client.properties\n",
        )
    }

    /// One that somebody brought, if clients will take it.
    fn own_certificate(&self, path: &Path, host: &str) -> Result<String, Problem> {
        let authority = match (&self.authority, &self.like) {
            (Some(authority), _) => authority.clone(),
            (None, Some(like)) => like.join("authority.pem"),
            (None, None) => return Err(Problem::failed("--certificate needs --authority: who has signed it")),
        };
        let text = |path: &Path| path.display().to_string();
        server::try_certificate(&text(path), &text(&authority), host)
            .map_err(|why| Problem::failed(format!("{} for {host}: {why}", path.display())))?;
        Ok(fs::read_to_string(path)?)
    }

    fn common(&self) -> Result<Common, Problem> {
        let Some(like) = &self.like else {
            let Some(authority) = &self.authority else { return new_authority() };
            let certificate = fs::read_to_string(authority)
                .map_err(|error| Problem::failed(format!("--authority: {}: {error}", authority.display())))?;
            return Ok(Common { certificate, key: None, password: new_password()? });
        };
        let read = |name: &str| {
            let path = like.join(name);
            fs::read_to_string(&path).map_err(|error| Problem::failed(format!("--like: {}: {error}", path.display())))
        };
        let client = read("client.conf")?;
        let password = client.lines().find_map(|line| line.strip_prefix("sasl.password="));
        let password = password.ok_or_else(|| Problem::failed("--like: client.conf there has no sasl.password"))?;
        if self.certificate.is_none() && !like.join("authority.key").exists() {
            return Err(Problem::failed(format!(
                "--like: {} has no authority.key to sign with: give this node's own with --certificate",
                like.display()
            )));
        }
        let key = if self.certificate.is_some() { None } else { Some(read("authority.key")?) };
        Ok(Common { certificate: read("authority.pem")?, key, password: password.to_owned() })
    }

    /// The names that the broker's certificate is for, the one that clients are told first.
    fn hosts(&self, config: &Config) -> Vec<String> {
        let mut hosts = self.hosts.clone();
        let advertised = config.settings.list("advertised.listeners").iter();
        let advertised = advertised.filter_map(|entry| Some(entry.split_once("://")?.1.rsplit_once(':')?.0.to_owned()));
        hosts.extend(advertised.map(|host| host.trim_matches(['[', ']']).to_owned()));
        let sockets: Vec<SocketAddr> =
            config.listeners.iter().map(|listener| ([0, 0, 0, 0], listener.address.port).into()).collect();
        hosts.extend(config.bound(&sockets).iter().map(|listener| listener.host.to_string()));
        hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        let mut seen = BTreeSet::new();
        hosts.retain(|host| !host.is_empty() && seen.insert(host.clone()));
        hosts
    }

    /// The settings so far, with those of security in place of what they had.
    fn settings(&self, config: &Config, folder: &Path, common: &Common) -> Result<String, Problem> {
        let mut text = String::new();
        if let Some(path) = &self.config {
            let kept = vltava_client::sources::read_properties_text(path).map_err(Problem::failed)?;
            let name = |line: &str| line.trim_start().split(['=', ':', ' ']).next().unwrap_or_default().to_owned();
            let mut is_continued = false;
            for line in kept.lines() {
                let goes = is_continued || REPLACED.contains(&name(line).as_str());
                // A value may go on in the next line.
                is_continued = goes && line.ends_with('\\');
                if !goes {
                    let _ = writeln!(text, "{line}");
                }
            }
        } else {
            let folders: Vec<String> = config.data_dirs.iter().map(|path| path.display().to_string()).collect();
            let _ = writeln!(text, "node.id={}\nlog.dirs={}", config.settings.node_id(), folders.join(","));
        }
        // While nodes differ, clients find them by the name of the listener that they came through.
        let renamed = |name: &str| if name == RENAMED.0 && !self.gradually { RENAMED.1 } else { name }.to_owned();
        let entries = |setting: &str| {
            let rename = |entry: &str| match entry.split_once("://") {
                Some((name, address)) => format!("{}://{address}", renamed(name)),
                None => entry.to_owned(),
            };
            config.settings.list(setting).iter().map(|entry| rename(entry)).collect::<Vec<_>>().join(",")
        };
        // A broker has to know what controllers speak, though it be none.
        let controllers = config.settings.list("controller.listener.names").iter().map(|name| name.to_string());
        let names: BTreeSet<String> = config
            .listeners
            .iter()
            .chain(&config.peer)
            .map(|listener| renamed(&listener.name))
            .chain(controllers)
            .collect();
        let between = config.listeners.iter().map(|listener| listener.name.as_str().into()).collect::<Vec<_>>();
        let between = server::between_brokers(&config.settings, &between).map(|at| renamed(&config.listeners[at].name));
        let map: Vec<String> = names.iter().map(|name| format!("{name}:SASL_SSL")).collect();
        let _ = writeln!(text, "\n# Written by `vltava secure`.\nlisteners={}", entries("listeners"));
        if config.settings.is_set("advertised.listeners") {
            let _ = writeln!(text, "advertised.listeners={}", entries("advertised.listeners"));
        }
        if let Some(between) = between {
            let _ = writeln!(text, "inter.broker.listener.name={between}");
        }
        // Metrics ask nobody for a name.
        if let Some(http) = config.http.as_ref().filter(|http| !http.is_set) {
            let _ = writeln!(text, "vltava.http.listen=127.0.0.1:{}", http.address.port);
        }
        let at = |name: &str| folder.join(name).display().to_string();
        let _ = write!(
            text,
            "listener.security.protocol.map={}\n\
             sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
             # Nodes log in at each other as this user, who is there before any other.\n\
             sasl.jaas.config={SCRAM} required username=\"{ADMIN}\" password=\"{}\";\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:{ADMIN}\n",
            map.join(","),
            common.password,
            at("broker.pem"),
            at("authority.pem"),
        );
        if self.gradually {
            let _ = write!(text, "# Without this line nobody comes in without a name.\n{OPTIONAL}=true\n");
        }
        Ok(text)
    }
}

fn failed(error: impl std::fmt::Display) -> Problem {
    Problem::failed(format!("no certificate can be made: {error}"))
}

/// A certificate's content but for its names.
fn lasting(names: Vec<String>, common_name: &str) -> Result<CertificateParams, Problem> {
    let mut params = CertificateParams::new(names).map_err(failed)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    let today = jiff::tz::TimeZone::UTC.to_datetime(jiff::Timestamp::now()).date();
    let month = |date: jiff::civil::Date| u8::try_from(date.month()).unwrap_or(1);
    // Clocks differ: it is good since yesterday. A day that every month has.
    let (begin, day) = (today.yesterday().map_err(failed)?, 1);
    params.not_before = rcgen::date_time_ymd(begin.year().into(), month(begin), u8::try_from(begin.day()).unwrap_or(1));
    params.not_after = rcgen::date_time_ymd((today.year() + YEARS).into(), month(today), day);
    Ok(params)
}

fn new_authority() -> Result<Common, Problem> {
    let mut params = lasting(Vec::new(), "Vltava authority")?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = params.self_signed(&key).map_err(failed)?.pem();
    Ok(Common { certificate, key: Some(key.serialize_pem()), password: new_password()? })
}

fn new_password() -> Result<String, Problem> {
    let mut secret = [0; 24];
    getrandom::fill(&mut secret).map_err(failed)?;
    Ok(Base64UrlUnpadded::encode_string(&secret))
}

/// The broker's key and certificate. Nodes show it to each other as well.
fn broker_certificate(common: &Common, hosts: &[String]) -> Result<String, Problem> {
    let key = common.key.as_ref().ok_or_else(|| failed("there is no authority.key"))?;
    let issuer = KeyPair::from_pem(key).map_err(failed)?;
    let issuer = Issuer::from_ca_cert_pem(&common.certificate, issuer).map_err(failed)?;
    let mut params = lasting(hosts.to_vec(), hosts.first().map_or("vltava", String::as_str))?;
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate().map_err(failed)?;
    let certificate = params.signed_by(&key, &issuer).map_err(failed)?;
    Ok(format!("{}{}", key.serialize_pem(), certificate.pem()))
}

fn java(bootstrap: &str, authority: &Path, password: &str) -> String {
    format!(
        "bootstrap.servers={bootstrap}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config={SCRAM} required username=\"{ADMIN}\" password=\"{password}\";\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        authority.display()
    )
}

fn librdkafka(bootstrap: &str, authority: &Path, password: &str) -> String {
    format!(
        "bootstrap.servers={bootstrap}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.username={ADMIN}\nsasl.password={password}\nssl.ca.location={}\n",
        authority.display()
    )
}

/// For its owner's eyes alone: nearly each of them has a secret.
fn write(path: &Path, text: &str) -> Result<(), Problem> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    Ok(file.write_all(text.as_bytes())?)
}
