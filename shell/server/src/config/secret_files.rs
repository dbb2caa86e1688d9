//! Finds the files with passwords or private keys that every user of the machine can read.

use super::sources::RawSetting;
use broker::HealthIssue;
use broker::config::{ResourceKind, find, split_listener};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The ends of the settings that name such a file.
const LOCATIONS: [&str; 2] = ["ssl.keystore.location", "vltava.sasl.jaas.file"];
/// Kafka hides these like passwords.
const PUBLIC: [&str; 2] = ["ssl.keystore.certificate.chain", "ssl.truststore.certificates"];

/// Checks the configuration file and those that it names. The placeholders in `lines` are not resolved.
pub fn readable(file: &Path, lines: &[RawSetting]) -> Vec<HealthIssue> {
    let paths: BTreeSet<PathBuf> = lines.iter().flat_map(|line| holders(file, line)).collect();
    let warning = |path: &PathBuf| {
        let text = format!(
            "{} holds a password or a private key, and every user of this machine can read it. Restrict it to the node's \
             user (chown, chmod 600), and restart the node",
            path.display()
        );
        HealthIssue::note("readable_secret", text)
    };
    paths.iter().filter(|path| is_world_readable(path)).map(warning).collect()
}

/// The files that hold this setting's secret, if it has one.
fn holders(file: &Path, RawSetting { name, value, .. }: &RawSetting) -> Vec<PathBuf> {
    if LOCATIONS.iter().any(|end| name.ends_with(end)) {
        return vec![value.into()];
    }
    if !is_secret(name, value) {
        return Vec::new();
    }
    if !value.contains("${") {
        return vec![file.to_owned()];
    }
    let of_placeholder = |rest: &str| {
        let (_provider, place) = rest.split_once('}')?.0.split_once(':')?;
        let (path, key) = place.split_once(':').map(|(path, key)| (Path::new(path), key))?;
        Some(if path.is_dir() { path.join(key) } else { path.to_owned() })
    };
    value.split("${").skip(1).filter_map(of_placeholder).collect()
}

fn is_secret(name: &str, value: &str) -> bool {
    if name.ends_with("sasl.jaas.config") {
        return ["password", "user_", "Secret", "${"].iter().any(|option| value.contains(option));
    }
    let name = split_listener(name).map_or(name, |(_, rest)| rest);
    let is_sensitive = find(ResourceKind::Broker, name).map_or(name.ends_with(".password"), |it| it.is_sensitive());
    is_sensitive && !value.is_empty() && !PUBLIC.contains(&name)
}

/// A private directory on the way protects a file of any mode.
fn is_world_readable(path: &Path) -> bool {
    let allows = |path: &Path, bit: u32| path.metadata().is_ok_and(|it| it.permissions().mode() & bit != 0);
    path.canonicalize().is_ok_and(|path| allows(&path, 0o004) && path.ancestors().skip(1).all(|it| allows(it, 0o001)))
}
