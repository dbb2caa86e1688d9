//! Kafka's release versions and their feature levels, with the two subcommands that look them up.

use terminal::error::CliError;
use terminal::kafka::arguments::Arguments;
use terminal::kafka::output::say;

pub const METADATA_VERSION: &str = "metadata.version";
/// The `metadata.version` that eligible leader replicas depend on.
pub const ELIGIBLE_REPLICAS_SINCE: i16 = 23;
pub const ELIGIBLE_REPLICAS: &str = "eligible.leader.replicas.version";

/// The names of the levels of `metadata.version`, from `FIRST` to `LATEST`.
const RELEASES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1",
    "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0",
    "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
];
const FIRST: i16 = 7;
pub const LATEST: i16 = 33;
/// The release of a new cluster, unless another is chosen: 4.3-IV0, so that Kafka 4.3 can run it.
pub const DEFAULT: i16 = 30;

/// Each feature with its default levels, and the `metadata.version` from which each applies.
const FEATURES: [(&str, &[(i16, i16)]); 6] = [
    ("kraft.version", &[(1, 21)]),
    ("transaction.version", &[(2, 24)]),
    ("group.version", &[(1, 22)]),
    (ELIGIBLE_REPLICAS, &[(1, 26)]),
    ("share.version", &[(1, 28), (2, 31)]),
    ("streams.version", &[(1, 29)]),
];

/// The name of a level of `metadata.version`.
pub fn metadata_version(level: i16) -> String {
    let known = (FIRST..).zip(RELEASES).find(|(known, _)| *known == level);
    known.map_or_else(|| level.to_string(), |(_, name)| name.to_owned())
}

/// The `metadata.version` of `4.0-IV1`, `4.0` or `4.0.2`.
pub fn release_level(text: &str) -> Result<i16, CliError> {
    let key = text.split('.').take(2).collect::<Vec<_>>().join(".");
    let matching = (FIRST..).zip(RELEASES).filter(|(_, name)| *name == key || name.split('-').next() == Some(&key));
    let unknown = || CliError::usage(format!("unknown release version `{text}`: use one of {}", RELEASES.join(", ")));
    matching.map(|(level, _)| level).max().ok_or_else(unknown)
}

/// The other features' levels in a release.
pub fn default_levels(release: i16) -> impl Iterator<Item = (&'static str, i16)> {
    FEATURES.into_iter().map(move |(name, steps)| {
        (name, steps.iter().rfind(|(_, since)| release >= *since).map_or(0, |(level, _)| *level))
    })
}

/// Parses `NAME=LEVEL`.
pub fn feature_level(pair: &str) -> Result<(&str, i16), CliError> {
    let invalid = || CliError::usage(format!("--feature {pair} is not NAME=LEVEL"));
    let (name, level) = pair.split_once('=').map(|(name, level)| (name.trim(), level.trim())).ok_or_else(invalid)?;
    let by_release = |_| if name == METADATA_VERSION { release_level(level) } else { Err(invalid()) };
    Ok((name, level.parse().or_else(by_release)?))
}

pub fn version_mapping(given: &Arguments) -> Result<(), CliError> {
    let name = given.one("release-version").map_or_else(|| metadata_version(DEFAULT), ToOwned::to_owned);
    let release = release_level(&name)?;
    say(format!("{METADATA_VERSION}={release} ({name})"))?;
    default_levels(release).try_for_each(|(feature, level)| say(format!("{feature}={level}")))
}

pub fn feature_dependencies(given: &Arguments) -> Result<(), CliError> {
    for pair in given.all("feature") {
        let (name, level) = feature_level(pair)?;
        match (name, level) {
            (METADATA_VERSION, FIRST..=LATEST) => {
                say(format!("{name}={level} ({}) has no dependencies.", metadata_version(level)))?
            }
            (ELIGIBLE_REPLICAS, 1) => {
                let required = ELIGIBLE_REPLICAS_SINCE;
                say(format!("{name}={level} requires:"))?;
                say(format!("    {METADATA_VERSION}={required} ({})", metadata_version(required)))?;
            }
            _ if default_levels(LATEST).any(|(known, highest)| known == name && (0..=highest).contains(&level)) => {
                say(format!("{name}={level} has no dependencies."))?;
            }
            _ => return Err(given.usage(format!("unknown feature or level {pair}; see version-mapping"))),
        }
    }
    Ok(())
}
