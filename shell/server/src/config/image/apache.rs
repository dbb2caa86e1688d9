//! The conventions of `apache/kafka` and `confluentinc/cp-kafka`, which differ only in their defaults and paths.
//!
//! - `KAFKA_NAME` is a setting, in which `_` is a dot, `__` an underscore and `___` a hyphen.
//! - `KAFKA_ADVERTISED_LISTENERS` also gives `listeners`, on all addresses, if that is not set.
//! - `CLUSTER_ID` is `vltava.cluster.id`.
//! - `KAFKA_SSL_{KEYSTORE,TRUSTSTORE}_FILENAME` names a store in `/etc/kafka/secrets`, and
//!   `KAFKA_SSL_{KEY,KEYSTORE,TRUSTSTORE}_CREDENTIALS` a file there that holds its password.
//! - `apache` also reads `/mnt/shared/config/server.properties`, which the variables override.

use super::{SINGLE_NODE, Translation, read_secret};
use crate::config::address::parse_listener;
use crate::config::bootstrap::CLUSTER_ID;
use crate::config::listener_variables::ListenerNames;
use broker::config::LISTENER_PREFIX;
use std::path::Path;

const CONFLUENT_FILE: &str = "/etc/kafka/kafka.properties";
const VARIABLES_LINE: &str = "# The variables apply first";
const SECRETS: &str = "/etc/kafka/secrets";
/// Variables that name a file in `SECRETS`: a store, or a file with a password.
const SECRET_FILES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];
/// What `apache/kafka` runs with if it is given no setting at all.
const UNCONFIGURED: [(&str, &str); 4] = [
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ("controller.quorum.voters", "1@localhost:9093"),
    ("log.dirs", "/tmp/kraft-combined-logs"),
];
const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

pub fn translate(image: &mut Translation) -> Result<(), String> {
    image.mount("/mnt/shared/config/server.properties")?;
    variables(image)?;
    if image.file.is_empty() && image.settings.iter().all(|given| given.name == CLUSTER_ID) {
        for (name, value) in UNCONFIGURED.into_iter().chain(SINGLE_NODE) {
            image.set_default(name, value);
        }
    }
    image.set_default("log.dir", "/tmp/kafka-logs");
    if image.setting("zookeeper.connect").is_none() {
        image.set_default(CLUSTER_ID, DEFAULT_CLUSTER_ID);
    }
    Ok(())
}

pub fn translate_confluent(image: &mut Translation) -> Result<(), String> {
    variables(image)?;
    if stands_for_variables(Path::new(CONFLUENT_FILE)) {
        image.mount(CONFLUENT_FILE)?;
    }
    image.set_default("log.dirs", "/var/lib/kafka/data");
    Ok(())
}

/// Confluent's `configure` writes the variables to a file, to which callers append settings. Ours writes one line instead.
pub fn stands_for_variables(file: &Path) -> bool {
    file.is_file() && std::fs::read(file).is_ok_and(|text| text.starts_with(VARIABLES_LINE.as_bytes()))
}

fn variables(image: &mut Translation) -> Result<(), String> {
    // Otherwise the broker would start with none of the file's listeners and security settings.
    let has_role = |prefix: &str| {
        ["PROCESS_ROLES", "ZOOKEEPER_CONNECT", "LISTENERS"]
            .iter()
            .any(|name| image.variable(&format!("{prefix}{name}")).is_some())
    };
    if has_role("KAFKA_CFG_") && !has_role("KAFKA_") {
        return Err("KAFKA_CFG_* variables need the bitnami image, or VLTAVA_KAFKA_ENV=bitnami".to_owned());
    }
    image.import(setting_name)?;
    let has_default = |name: &str| name.ends_with("listeners") || name == "log.dirs";
    image.settings.retain(|given| !(has_default(&given.name) && given.value.is_empty()));
    skip_listener_secret_files(image);
    let advertised = image.variable("KAFKA_ADVERTISED_LISTENERS").unwrap_or_default();
    let entries = advertised.split(',').filter_map(|entry| parse_listener(entry.trim()).ok());
    let listeners: Vec<String> = entries.map(|(name, address)| format!("{name}://0.0.0.0:{}", address.port)).collect();
    if !listeners.is_empty() {
        image.set_default("listeners", &listeners.join(","));
    }
    for (variable, name) in SECRET_FILES {
        // Where the images do not read a variable, it must not replace the setting that is in effect there.
        let verifies_clients = image.variable("KAFKA_SSL_CLIENT_AUTH").is_some_and(|mode| mode.starts_with("requ"));
        let overrides = advertised.contains("SSL://") && (verifies_clients || !name.contains("truststore"));
        let Some(file) = image.variable(variable).filter(|_| overrides || image.setting(name).is_none()) else {
            continue;
        };
        let path = format!("{SECRETS}/{file}");
        let value = if name.ends_with(".password") { read_secret(&path, variable)? } else { path };
        image.set(name, &value, variable);
    }
    if let Some(id) = image.variable("CLUSTER_ID").filter(|_| image.setting("zookeeper.connect").is_none()) {
        image.set(CLUSTER_ID, &id, "CLUSTER_ID");
    }
    Ok(())
}

/// The images ignore the per-listener forms of `SECRET_FILES`, which Confluent's examples set beside the real settings.
/// Without a per-listener store they stay and are refused, because the listener would use another store than was meant.
fn skip_listener_secret_files(image: &mut Translation) {
    let listeners = ListenerNames::of(image.file.iter().chain(&image.settings));
    for (variable, _) in image.environment.clone() {
        let Some(name) = setting_name(&variable).filter(|name| name.starts_with(LISTENER_PREFIX)) else { continue };
        let Some(store) = name.strip_suffix(".filename").or(name.strip_suffix(".credentials")) else { continue };
        let location = format!("{store}.location").replace(".key.location", ".keystore.location");
        let location = listeners.resolve(&location).map_or(location, |resolved| resolved.name);
        if image.setting(&location).is_some() {
            image.settings.retain(|given| given.name != name);
            image.unused.push(variable);
        }
    }
}

/// One underscore is a dot, two are an underscore, and three are a hyphen.
fn setting_name(variable: &str) -> Option<String> {
    let is_special = variable == "KAFKA_OPTS" || SECRET_FILES.iter().any(|(known, _)| *known == variable);
    let name = variable.strip_prefix("KAFKA_").filter(|_| !is_special)?;
    Some(name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}
