//! The conventions of `bitnami/kafka`: `KAFKA_CFG_*` variables, their aliases, and the cluster's identity.
//!
//! - `KAFKA_CFG_NAME` is a setting, in which `_` is a dot, except in `SASL_SSL` and `SASL_PLAINTEXT`.
//! - `KAFKA_CLUSTER_ID`, `KAFKA_KRAFT_CLUSTER_ID` and `KAFKA_INITIAL_CONTROLLERS` give the id and voters of a new
//!   cluster.
//! - `VARIABLE_FILE` reads a variable from a file, and `KAFKA_{NODE_ID,BROKER_ID,CONTROLLER_QUORUM_VOTERS}_COMMAND`
//!   takes it from a shell command.
//! - A `server.properties` or `kafka_jaas.conf` replaces the settings or the login modules from the variables. Files
//!   are looked up in `/bitnami/kafka/config`, then in `/opt/bitnami/kafka/config`.

mod security;

pub use security::DEFAULT_MECHANISMS;

use super::{SINGLE_NODE, Translation, read_secret};
use crate::config::bootstrap::{CLUSTER_ID, has_metadata};
use std::path::Path;
use std::process::{Command, Stdio};

const DATA: &str = "/bitnami/kafka/data";
/// Variables that may also be written without `CFG_`.
const ALIASES: &[&str] = &[
    "ADVERTISED_LISTENERS",
    "AUTO_CREATE_TOPICS_ENABLE",
    "BROKER_ID",
    "CONTROLLER_QUORUM_VOTERS",
    "DEFAULT_REPLICATION_FACTOR",
    "DELETE_TOPIC_ENABLE",
    "INTER_BROKER_LISTENER_NAME",
    "LISTENERS",
    "LISTENER_SECURITY_PROTOCOL_MAP",
    "LOG_DIRS",
    "LOG_FLUSH_INTERVAL_MESSAGES",
    "LOG_FLUSH_INTERVAL_MS",
    "LOG_RETENTION_BYTES",
    "LOG_RETENTION_HOURS",
    "LOG_SEGMENT_BYTES",
    "MESSAGE_MAX_BYTES",
    "NODE_ID",
    "NUM_PARTITIONS",
    "OFFSETS_TOPIC_REPLICATION_FACTOR",
    "PROCESS_ROLES",
    "SOCKET_RECEIVE_BUFFER_BYTES",
    "SOCKET_REQUEST_MAX_BYTES",
    "SOCKET_SEND_BUFFER_BYTES",
    "SSL_ENDPOINT_IDENTIFICATION_ALGORITHM",
    "TRANSACTION_STATE_LOG_MIN_ISR",
    "TRANSACTION_STATE_LOG_REPLICATION_FACTOR",
    "ZOOKEEPER_CONNECT",
];
/// Former names, and the current ones.
const RENAMED: [(&str, &str); 5] = [
    ("BROKER_USER", "KAFKA_CLIENT_USERS"),
    ("BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"),
    ("LOGS_DIRS", "KAFKA_CFG_LOG_DIRS"),
    ("MAX_MESSAGE_BYTES", "KAFKA_CFG_MESSAGE_MAX_BYTES"),
    ("SEGMENT_BYTES", "KAFKA_CFG_LOG_SEGMENT_BYTES"),
];

pub fn translate(image: &mut Translation) -> Result<(), String> {
    expand_variables(image)?;
    let jaas = mounted_file(image, "kafka_jaas.conf");
    if let Some(path) = &jaas {
        let options = image.variable("KAFKA_OPTS").unwrap_or_default();
        image.export("KAFKA_OPTS", format!("{options} -Djava.security.auth.login.config={path}"));
    }
    if let Some(path) = mounted_file(image, "server.properties") {
        image.mount(&path)?;
        image.warnings.push(format!("{path} is mounted, so KAFKA_CFG_* variables are not read"));
        image.set_default("log.dir", "/tmp/kafka-logs");
    } else {
        image.import(setting_name)?;
        check_unprefixed(image)?;
        for (name, value) in SINGLE_NODE.into_iter().chain([("log.dirs", DATA), ("listeners", "PLAINTEXT://:9092")]) {
            image.set_default(name, value);
        }
        security::configure(image, jaas.is_some())?;
    }
    find_mounted_stores(image);
    identity(image);
    Ok(())
}

fn setting_name(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_CFG_")?.to_ascii_lowercase().replace('_', ".");
    Some(name.replace("sasl.ssl", "sasl_ssl").replace("sasl.plaintext", "sasl_plaintext"))
}

/// Resolves `NAME_FILE`, `NAME_COMMAND` and the aliases.
fn expand_variables(image: &mut Translation) -> Result<(), String> {
    for (variable, value) in image.environment.clone() {
        let Some(name) = variable.strip_prefix("KAFKA_").filter(|_| !value.is_empty()) else { continue };
        let is_path = name.ends_with("TRUSTSTORE_FILE") || name.ends_with("JAAS_FILE") || name == "CONF_FILE";
        if let Some(target) = variable.strip_suffix("_FILE").filter(|_| !is_path) {
            image.export(target, read_secret(&value, &variable)?);
            image.environment.retain(|(known, _)| *known != variable);
        } else if let Some((_, current)) = RENAMED.iter().find(|(former, _)| *former == name) {
            image.export(current, value);
        } else if ALIASES.contains(&name) {
            image.export(&format!("KAFKA_CFG_{name}"), value);
        }
    }
    for name in ["NODE_ID", "BROKER_ID", "CONTROLLER_QUORUM_VOTERS"] {
        let variable = format!("KAFKA_{name}_COMMAND");
        let Some(command) = image.variable(&variable).or_else(|| image.variable(&format!("{name}_COMMAND"))) else {
            continue;
        };
        let output = Command::new("bash").args(["-c", &command]).stderr(Stdio::inherit()).output();
        let output = output.map_err(|error| format!("{variable}: cannot run bash: {error}"))?;
        if !output.status.success() {
            return Err(format!("{variable} failed with {}", output.status));
        }
        image.export(&format!("KAFKA_CFG_{name}"), String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    Ok(())
}

/// The image does not read a setting without `CFG_` unless it has an alias. For a security setting, that stops the start.
fn check_unprefixed(image: &mut Translation) -> Result<(), String> {
    for (variable, _) in image.environment.clone() {
        let Some(rest) = variable.strip_prefix("KAFKA_") else { continue };
        let name = rest.to_ascii_lowercase().replace('_', ".");
        if !super::is_setting(&name) || image.setting(&name).is_some() {
            continue;
        }
        if super::is_security(&name) {
            return Err(format!("{variable} would not be enforced: in the bitnami image it is KAFKA_CFG_{rest}"));
        }
        image.unused.push(variable);
    }
    Ok(())
}

/// The path of a file in one of the two configuration directories. One that cannot be checked counts, so that reading it fails.
fn mounted_file(image: &Translation, name: &str) -> Option<String> {
    let mounted = image.variable("KAFKA_MOUNTED_CONF_DIR").unwrap_or_else(|| "/bitnami/kafka/config".to_owned());
    let paths = [format!("{mounted}/{name}"), format!("/opt/bitnami/kafka/config/{name}")];
    paths.into_iter().find(|path| Path::new(path).try_exists().unwrap_or(true))
}

/// The image copies the mounted directory into its own, and settings may name the copy.
fn find_mounted_stores(image: &mut Translation) {
    let mut settings = std::mem::take(&mut image.settings);
    for given in &mut settings {
        if let Some(path) =
            given.value.strip_prefix("/opt/bitnami/kafka/config/").and_then(|name| mounted_file(image, name))
        {
            given.value = path;
        }
    }
    image.settings = settings;
}

/// The cluster id and the initial controllers only apply to a new data directory.
fn identity(image: &mut Translation) {
    let directories =
        ["metadata.log.dir", "log.dirs", "log.dir"].iter().find_map(|name| image.setting(name)).unwrap_or_default();
    if image.setting("zookeeper.connect").is_some() || directories.split(',').any(|path| has_metadata(Path::new(path)))
    {
        return;
    }
    if let Some(id) = image.variable("KAFKA_CLUSTER_ID").or_else(|| image.variable("KAFKA_KRAFT_CLUSTER_ID")) {
        image.set_default(CLUSTER_ID, &id);
    }
    if let Some(controllers) = image.variable("KAFKA_INITIAL_CONTROLLERS") {
        // ID@HOST:PORT:DIRECTORY. Voters learn each other's directory ids when they connect.
        let voters: Vec<&str> =
            controllers.split(',').map(|entry| entry.rsplit_once(':').map_or(entry, |(voter, _)| voter)).collect();
        image.set_default("controller.quorum.voters", &voters.join(","));
    }
}
