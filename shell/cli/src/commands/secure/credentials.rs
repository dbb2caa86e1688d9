//! The SCRAM credentials of the nodes and the administrator, as settings.
//!
//! The nodes' user exists only in their configuration, because they authenticate before they have any metadata. The
//! administrator is an ordinary user in the metadata, which the controller creates once.

use super::directory::{Directory, Properties, SERVER};
use base64ct::{Base64UrlUnpadded, Encoding};
use std::path::Path;
use terminal::error::CliError;
use vltava_client::sources::JaasFile;
use vltava_client::stores::Jaas;

pub const ADMIN: &str = "admin";
pub const JAAS: &str = "sasl.jaas.config";
pub const ALTERNATE: &str = "vltava.security.node.alternate";
pub const SUPER_USERS: &str = "super.users";
pub const INITIAL_ADMIN: &str = "vltava.security.initial.admin";
/// Followed by a generation. SCRAM has one password for each user, so a rotation needs a new name.
const NODE_USER: &str = "vltava-nodes-";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub user: String,
    pub password: String,
}

impl Credential {
    pub fn generate(generation: u32) -> Result<Credential, CliError> {
        Ok(Credential { user: format!("{NODE_USER}{generation}"), password: new_password()? })
    }

    /// 0 for `admin`, which nodes that were configured by release 0.2 use.
    pub fn generation(&self) -> u32 {
        self.user.strip_prefix(NODE_USER).and_then(|number| number.parse().ok()).unwrap_or(0)
    }
}

/// A node authenticates with `current` and accepts both.
pub struct NodeCredentials {
    pub current: Credential,
    pub alternate: Option<Credential>,
}

impl NodeCredentials {
    pub fn generate() -> Result<NodeCredentials, CliError> {
        Ok(NodeCredentials { current: Credential::generate(1)?, alternate: None })
    }

    pub fn load(settings: &Properties, directory: &Directory) -> Result<NodeCredentials, CliError> {
        NodeCredentials::parse(settings).ok_or_else(|| {
            CliError::failed(format!("{directory}/{SERVER} has no {JAAS} with a username and a password"))
        })
    }

    fn parse(settings: &Properties) -> Option<NodeCredentials> {
        let mut options = Jaas::parse(&settings.get(JAAS)?, SCRAM_MODULE).ok()?.options;
        let current = Credential { user: options.remove("username")?, password: options.remove("password")? };
        let alternate = settings.get(ALTERNATE).unwrap_or_default();
        let alternate = alternate
            .split_once(':')
            .map(|(user, password)| Credential { user: user.into(), password: password.into() });
        Some(NodeCredentials { current, alternate })
    }

    pub fn all(&self) -> impl Iterator<Item = &Credential> {
        std::iter::once(&self.current).chain(&self.alternate)
    }

    pub fn store(&self, settings: &mut Properties) {
        settings.set(JAAS, &jaas(&self.current.user, &self.current.password));
        let alternate = self.alternate.as_ref().map(|Credential { user, password }| format!("{user}:{password}"));
        settings.replace(ALTERNATE, alternate.as_deref());
        let (users, prefix) = (settings.get(SUPER_USERS).unwrap_or_default(), format!("User:{NODE_USER}"));
        let others = users.split(';').map(str::trim).filter(|user| !user.is_empty() && !user.starts_with(&prefix));
        let nodes = self.all().filter(|node| node.generation() > 0).map(|node| format!("User:{}", node.user));
        settings.set(SUPER_USERS, &others.map(str::to_owned).chain(nodes).collect::<Vec<_>>().join(";"));
    }
}

pub fn add_initial_admin(settings: &mut Properties, password: &str) -> Result<(), CliError> {
    let hashed = server::config::hash_scram_users(&format!("SCRAM-SHA-512=[name={ADMIN},password={password}]"));
    settings.set(INITIAL_ADMIN, &hashed.map_err(|why| CliError::failed(format!("cannot set {INITIAL_ADMIN}: {why}")))?);
    Ok(())
}

pub fn new_password() -> Result<String, CliError> {
    let mut secret = [0; 24];
    getrandom::fill(&mut secret).map_err(|error| CliError::failed(format!("cannot generate a password: {error}")))?;
    Ok(Base64UrlUnpadded::encode_string(&secret))
}

pub fn jaas(user: &str, password: &str) -> String {
    format!("{SCRAM_MODULE} required username={} password={};", JaasFile::quote(user), JaasFile::quote(password))
}

/// The administrator's configuration for Java and for librdkafka.
pub fn clients(bootstrap: &str, authority: &Path, password: &str) -> (String, String) {
    let common = format!("bootstrap.servers={bootstrap}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n");
    let authority = authority.to_string_lossy();
    let librdkafka = format!("{common}sasl.username={ADMIN}\nsasl.password={password}\nssl.ca.location={authority}\n");
    let mut java = Properties(common);
    java.set_for_java(JAAS, &jaas(ADMIN, password));
    java.set("ssl.truststore.type", "PEM");
    java.set_for_java("ssl.truststore.location", &authority);
    (java.0, librdkafka)
}
