//! Settings that apply when a cluster is created: what `kafka-storage format` has stored, and the first SCRAM users.

mod checkpoint;

use super::sources::{RawSetting, from_file};
use base64ct::{Base64, Encoding};
use broker::sasl::{Credential, SaslMechanism};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The properties file that `kafka-storage format` leaves in a data directory.
pub const BOOTSTRAP_FILE: &str = ".vltava_bootstrap.properties";
pub const CLUSTER_ID: &str = "vltava.cluster.id";
pub const SCRAM_USERS: &str = "vltava.initial.scram.users";
const FIELDS: [&str; 7] = ["name", "password", "saltedpassword", "salt", "iterations", "stored_key", "server_key"];

/// Adds the stored settings with the lowest precedence, and replaces the users' passwords with SCRAM keys.
pub fn complete(given: &mut Vec<RawSetting>, directories: &[PathBuf]) -> Result<(), String> {
    if let Some(path) = directories.iter().map(|path| path.join(BOOTSTRAP_FILE)).find(|path| path.exists()) {
        let mut stored = from_file(&path)?;
        // Once the metadata log has records, it lists the voters, which may have changed.
        if directories.iter().any(|path| has_metadata(path)) {
            stored.retain(|given| given.name != "controller.quorum.voters");
        }
        given.splice(0..0, stored);
    }
    given.splice(0..0, checkpoint::scram_users(directories)?);
    for RawSetting { name, value, place } in given {
        if name == SCRAM_USERS || name == "vltava.security.initial.admin" {
            *value = hash_scram_users(value).map_err(|why| format!("{place}: {name}: {why}"))?;
        } else if name == CLUSTER_ID && (value.len() > 255 || value.contains(char::is_control)) {
            return Err(format!("{place}: the cluster id must be one line of at most 255 bytes"));
        }
    }
    Ok(())
}

/// Without `broker.id`, Kafka in ZooKeeper mode generates one and keeps it in `meta.properties`.
pub fn keep_generated_broker_id(given: &mut Vec<RawSetting>, directories: &[PathBuf]) {
    let is_id = |given: &RawSetting| ["broker.id", "node.id"].contains(&given.name.as_str()) && given.value != "-1";
    if !given.iter().any(is_id) {
        // A file that cannot be read is reported when its directory is opened.
        let mut stored = directories.iter().flat_map(|path| from_file(&path.join("meta.properties"))).flatten();
        given.extend(stored.find(is_id).map(|id| RawSetting { name: "broker.id".to_owned(), ..id }));
    }
}

/// Whether a data directory has a metadata log that is not empty.
pub fn has_metadata(directory: &Path) -> bool {
    has_metadata_file(directory, &["log", "checkpoint"])
}

/// Whether the metadata log has a file with one of these extensions that is not empty.
fn has_metadata_file(directory: &Path, extensions: &[&str]) -> bool {
    let mut files = directory.join("__cluster_metadata-0").read_dir().into_iter().flatten().flatten();
    files.any(|file| {
        file.path().extension().is_some_and(|extension| extensions.iter().any(|wanted| extension == *wanted))
            && file.metadata().is_ok_and(|metadata| metadata.len() > 0)
    })
}

/// Converts arguments of `kafka-storage format --add-scram`, separated by semicolons, to a form without passwords.
pub fn hash_scram_users(entries: &str) -> Result<String, String> {
    if entries.trim().is_empty() {
        return Ok(String::new());
    }
    let entries = entries.trim().strip_suffix(']').ok_or("the last entry does not end with `]`")?;
    let hashed =
        entries.split("];").zip(1..).map(|(entry, number)| hash(entry).map_err(|why| format!("entry {number}: {why}")));
    Ok(hashed.collect::<Result<Vec<_>, _>>()?.join(";"))
}

/// The errors are constant, so they cannot hold a password.
fn hash(entry: &str) -> Result<String, &'static str> {
    let syntax = "expected SCRAM-SHA-256=[name=NAME,password=PASSWORD] or the same with SCRAM-SHA-512; a value cannot contain a comma";
    let (mechanism, list) = entry.trim_start().split_once("=[").ok_or(syntax)?;
    let digest = SaslMechanism::named(mechanism).and_then(SaslMechanism::digest).ok_or(syntax)?;
    let mut fields = BTreeMap::new();
    for field in list.split(',') {
        let (name, value) = field.split_once('=').ok_or(syntax)?;
        let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
        if !FIELDS.contains(&name) || value.is_empty() || fields.insert(name, value).is_some() {
            return Err(syntax);
        }
    }
    let name = fields
        .get("name")
        .filter(|name| !name.contains([';', '"']))
        .ok_or("it needs a name without semicolons and quotes")?;
    let iterations = fields.get("iterations").map_or(Some(4096), |count| count.parse().ok());
    let iterations =
        iterations.filter(|count| (4096..=16_384).contains(count)).ok_or("iterations must be 4096 to 16384")?;
    let bytes =
        |name: &str| Base64::decode_vec(fields.get(name).ok_or(syntax)?).map_err(|_| "a salt or key is not Base64");
    let key =
        |name: &str| Some(bytes(name)?).filter(|key| key.len() == digest.length()).ok_or("a key has the wrong length");
    let credential = match fields.get("password") {
        Some(password) => {
            let salt = if fields.contains_key("salt") { bytes("salt")? } else { random_salt()? };
            Credential::of_password(digest, password, salt, iterations)
        }
        None if fields.contains_key("saltedpassword") => {
            Credential::of_salted(digest, &key("saltedpassword")?, bytes("salt")?, iterations)
        }
        None => Credential {
            salt: bytes("salt")?,
            iterations,
            stored_key: key("stored_key")?,
            server_key: key("server_key")?,
        },
    };
    Ok(hashed_entry(
        mechanism,
        name,
        [&credential.salt, &credential.stored_key, &credential.server_key],
        iterations.into(),
    ))
}

/// An entry without a password. `keys` are the salt, the stored key and the server key.
fn hashed_entry(mechanism: &str, name: &str, keys: [&[u8]; 3], iterations: i64) -> String {
    let [salt, stored, server] = keys.map(Base64::encode_string);
    format!("{mechanism}=[name={name},salt={salt},stored_key={stored},server_key={server},iterations={iterations}]")
}

fn random_salt() -> Result<Vec<u8>, &'static str> {
    let mut salt = vec![0; 24];
    getrandom::fill(&mut salt).map_err(|_| "the operating system gave no random bytes for the salt")?;
    Ok(salt)
}
