//! Reads the initial SCRAM users from a directory that Kafka's own `kafka-storage` has formatted.

use super::{RawSetting, SCRAM_USERS, has_metadata_file, hashed_entry};
use std::path::PathBuf;

/// None once the cluster exists: its metadata log then has the users.
pub fn scram_users(directories: &[PathBuf]) -> Result<Option<RawSetting>, String> {
    // A snapshot does not count: formatting a dynamic quorum writes one.
    let has_records = directories.iter().any(|directory| has_metadata_file(directory, &["log"]));
    let found = directories.iter().map(|path| path.join("bootstrap.checkpoint")).find(|path| path.exists());
    let Some(path) = found.filter(|_| !has_records) else { return Ok(None) };
    let place = path.display().to_string();
    let bytes = std::fs::read(&path).map_err(|error| format!("cannot read {place}: {error}"))?;
    let mut entries = Vec::new();
    for user in broker::takeover::bootstrap_checkpoint::scram_users(&bytes)
        .map_err(|why| format!("{place} is corrupt: {why}"))?
    {
        let mechanism = format!("SCRAM-SHA-{}", 256 * i32::from(user.mechanism));
        entries.push(hashed_entry(
            &mechanism,
            &user.name,
            [&user.salt, &user.stored_key, &user.server_key],
            user.iterations.into(),
        ));
    }
    Ok((!entries.is_empty()).then(|| RawSetting { name: SCRAM_USERS.to_owned(), value: entries.join(";"), place }))
}
