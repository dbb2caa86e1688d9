//! The first SCRAM users of a directory that Kafka's own `kafka-storage` has formatted.

use super::{Given, SCRAM_USERS};
use base64ct::{Base64, Encoding};
use std::path::PathBuf;

/// None once the cluster exists: its metadata log then has the users.
pub fn scram_users(directories: &[PathBuf]) -> Result<Option<Given>, String> {
    let logs = directories.iter().filter_map(|path| path.join("__cluster_metadata-0").read_dir().ok());
    let has_records = logs.flatten().flatten().any(|file| {
        file.path().extension().is_some_and(|end| end == "log") && file.metadata().is_ok_and(|file| file.len() > 0)
    });
    let found = directories.iter().map(|path| path.join("bootstrap.checkpoint")).find(|path| path.exists());
    let Some(path) = found.filter(|_| !has_records) else { return Ok(None) };
    let place = path.display().to_string();
    let bytes = std::fs::read(&path).map_err(|error| format!("cannot read {place}: {error}"))?;
    let mut entries = Vec::new();
    for user in broker::takeover::formatted::scram_users(&bytes).map_err(|why| format!("{place} is corrupt: {why}"))? {
        let (bits, name, iterations) = (256 * i32::from(user.mechanism), user.name, user.iterations);
        let [salt, stored, server] =
            [user.salt, user.stored_key, user.server_key].map(|key| Base64::encode_string(&key));
        entries.push(format!(
            "SCRAM-SHA-{bits}=[name={name},salt={salt},stored_key={stored},server_key={server},iterations={iterations}]"
        ));
    }
    Ok((!entries.is_empty()).then(|| Given { name: SCRAM_USERS.to_owned(), value: entries.join(";"), place }))
}
