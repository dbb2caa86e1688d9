//! The `zookeeper.*` settings of a cluster that stores its metadata in ZooKeeper.

mod security;

use super::security::JaasSource;
use super::sources::RawSetting;
pub use security::{JAAS, KEYSTORE, Login, Security, TRUSTSTORE, Tls};
use std::fmt;
use std::time::Duration;

const CONNECT: &str = "zookeeper.connect";
const SESSION_TIMEOUT: &str = "zookeeper.session.timeout.ms";
/// Kafka's own default.
const SESSION_TIMEOUT_MS: u64 = 18_000;

#[derive(Clone, Debug)]
pub struct ZooKeeper {
    /// `HOST:PORT,HOST:PORT`
    pub servers: String,
    /// The chroot path; empty for the root.
    pub path: String,
    pub session_timeout: Duration,
    /// An error matters only when connecting: a node that has migrated to KRaft does not.
    pub security: Result<Security, String>,
}

impl fmt::Display for ZooKeeper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.servers, self.path)
    }
}

/// Removes the ZooKeeper settings from both lists and parses them. Later entries take precedence.
pub fn take(
    file: &mut Vec<RawSetting>,
    others: &mut Vec<RawSetting>,
    jaas: &JaasSource,
) -> Result<Option<ZooKeeper>, String> {
    let given = |name: &str| file.iter().chain(&*others).rfind(|given| given.name == name);
    let last =
        |name: &str| file.iter().chain(&*others).rfind(|given| given.name == name && !given.value.trim().is_empty());
    let session_timeout_ms = match last(SESSION_TIMEOUT) {
        None => SESSION_TIMEOUT_MS,
        Some(RawSetting { place, value, .. }) => match value.trim().parse() {
            Ok(ms) if ms > 0 => ms,
            _ => return Err(format!("{place}: {SESSION_TIMEOUT}={value} is not a positive number of milliseconds")),
        },
    };
    // Empty values are significant for the security settings.
    let security = security::read(&|name| given(name).map(|given| given.value.trim()), jaas);
    let connect = last(CONNECT).map(|given| given.value.trim().to_owned());
    let is_zookeeper_setting =
        |name: &str| name == CONNECT || name == SESSION_TIMEOUT || connect.is_some() && security::has(name);
    for given in [file, others] {
        given.retain(|given| !is_zookeeper_setting(&given.name));
    }
    Ok(connect.map(|connect| {
        let at = connect.find('/').unwrap_or(connect.len());
        let (servers, path) = (connect[..at].to_owned(), connect[at..].trim_end_matches('/').to_owned());
        ZooKeeper { servers, path, session_timeout: Duration::from_millis(session_timeout_ms), security }
    }))
}
