//! Chooses the data directories, and refuses a choice that would leave this node's data behind.
//!
//! Older releases let a package's default directory override the configured one. Such a node has its data in the default.

use super::sources::RawSetting;
use crate::platform;
use broker::MetaProperties;
use broker::config::Settings;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// Set by an image. It replaces the platform's default, so every setting overrides it.
pub const IMAGE_DEFAULT: &str = "VLTAVA_IMAGE_DATA_DIR";

/// The data directories, and whether the first one holds only the metadata log.
pub fn data_dirs(settings: &Settings, environment: &[(String, String)]) -> Result<(Vec<PathBuf>, bool), String> {
    let default = || variable(environment, IMAGE_DEFAULT).map(Path::to_owned).or_else(|| platform_default(environment));
    let mut directories = configured(settings)
        .or_else(|| default().map(|only| vec![only]))
        .ok_or("no default data directory: HOME is not set to an absolute path; pass --data-dir")?;
    let metadata = settings.get(setting!("metadata.log.dir")).filter(|path| !path.is_empty());
    let apart = metadata.map(|path| PathBuf::from(path.as_str())).filter(|path| !directories.contains(path));
    let is_apart = apart.is_some();
    directories.splice(0..0, apart);
    Ok((directories, is_apart))
}

fn configured(settings: &Settings) -> Option<Vec<PathBuf>> {
    let set = [settings.get(setting!("log.dirs")), settings.get(setting!("log.dir"))]
        .into_iter()
        .find(|list| !list.is_empty())?;
    Some(set.iter().map(|path| PathBuf::from(path.as_str())).collect())
}

/// The place for service or user data, which is never under /tmp.
fn platform_default(environment: &[(String, String)]) -> Option<PathBuf> {
    platform::data_dir(variable(environment, "XDG_DATA_HOME"), variable(environment, "HOME"))
}

/// The place for what the node must remember outside its data directories.
pub fn state_dir(environment: &[(String, String)]) -> Option<PathBuf> {
    let of_user = || Some(variable(environment, "HOME")?.join(".local/state"));
    Some(variable(environment, "XDG_STATE_HOME").map(Path::to_owned).or_else(of_user)?.join("vltava"))
}

fn variable<'a>(environment: &'a [(String, String)], name: &str) -> Option<&'a Path> {
    let found = environment.iter().find(|(variable, _)| variable == name);
    found.map(|(_, value)| Path::new(value)).filter(|path| path.is_absolute())
}

/// `log.dirs` outranks `log.dir`, which must not let a package's value outrank the user's. Removes `log.dirs` where it would, and
/// returns the directories in which the node may therefore have its data.
pub fn displace_defaults(given: &mut Vec<RawSetting>, environment: &[(String, String)]) -> Vec<PathBuf> {
    let last = |name: &str| given.iter().rfind(|it| it.name == name);
    let mut displaced = Vec::from_iter(variable(environment, IMAGE_DEFAULT).map(Path::to_owned));
    match (last("log.dirs"), last("log.dir")) {
        // Nothing has ever overridden a flag.
        (Some(plural), _) if plural.is_flag() => displaced.clear(),
        (Some(plural), Some(singular)) if outranks(singular, plural) => {
            displaced.extend(plural.value.split(',').map(|path| PathBuf::from(path.trim())));
            given.retain(|it| it.name != "log.dirs");
        }
        (None, None) if !displaced.is_empty() => displaced.extend(platform_default(environment)),
        (Some(_) | None, _) => {}
    }
    displaced
}

/// Among the sources that Kafka and its images also read, `log.dirs` wins as it does there: a volume of theirs has its data in it.
fn outranks(singular: &RawSetting, plural: &RawSetting) -> bool {
    singular.is_variable("VLTAVA_") && !plural.is_variable("VLTAVA_")
        || plural.is_image_default() && !singular.is_image_default() && !singular.is_variable("KAFKA_")
}

/// Fails if a displaced directory holds a node's data, unless one of `used` is that directory or a current copy of it.
pub fn refuse_abandoning(displaced: &[PathBuf], used: &[PathBuf]) -> Result<(), String> {
    let identity = |path: &PathBuf| {
        let properties = crate::read_meta_properties(path).ok()??;
        Some((properties.cluster_id().map(str::to_owned), properties.node_id(), properties.directory_id()))
    };
    let is_used = |path: &PathBuf| {
        let is_copy = |copy: &PathBuf| {
            identity(copy) == identity(path) && last_write(copy).map(latest_possible) >= last_write(path)
        };
        used.contains(path) || identity(path).is_some() && used.iter().any(is_copy)
    };
    let has_data = |path: &PathBuf| path.join(MetaProperties::FILE).exists() || super::has_metadata(path);
    let Some(former) = displaced.iter().find(|path| has_data(path) && !is_used(path)) else { return Ok(()) };
    let (former, used) = (former.display(), Vec::from_iter(used.iter().map(|it| it.display().to_string())).join(","));
    Err(format!(
        "{former} holds a node's data, but the settings name {used}, which does not have all of it; nothing was changed. Older \
         releases used {former} with these settings. Stop the old node and copy its contents there, including hidden files, or set \
         VLTAVA_LOG_DIRS={former}. To start without that data, pass --data-dir {used}"
    ))
}

/// An archive or a file system may have cut a time to whole seconds, or to a smaller unit.
fn latest_possible(time: Duration) -> Duration {
    let unit_ns =
        [1_000_000_000, 1_000_000, 1000, 100].into_iter().find(|unit| time.subsec_nanos().is_multiple_of(*unit));
    time + Duration::new(0, unit_ns.map_or(0, |unit| unit - 1))
}

/// When a segment was last written, since 1970.
fn last_write(directory: &Path) -> Option<Duration> {
    let entries = |path: PathBuf| std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let segments =
        entries(directory.to_owned()).flat_map(entries).filter(|it| it.extension().is_some_and(|it| it == "log"));
    let newest = segments.filter_map(|path| path.metadata().ok()?.modified().ok()).max()?;
    newest.duration_since(UNIX_EPOCH).ok()
}
