//! Whether this release can run a finalized feature level.

use crate::controller::SUPPORTED_FEATURES;

/// A finalized feature level that this release cannot run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported {
    pub problem: String,
    pub fix: String,
}

/// Checks one finalized level. Level 0 means that the feature is disabled.
#[must_use]
pub fn unsupported_feature(name: &str, level: i16) -> Option<Unsupported> {
    let range = supported(name);
    if level == 0 || range.is_some_and(|(min, max)| (min..=max).contains(&level)) {
        return None;
    }
    let support =
        range.map_or("does not know this feature".to_owned(), |(min, max)| format!("supports {min} to {max}"));
    let fix = match range {
        Some((min, _)) if level < min => "with Kafka running, raise it with `kafka-features upgrade`",
        Some(_) | None => {
            "install a newer Vltava release, or lower it with `kafka-features downgrade` if Kafka permits that"
        }
    };
    let problem = format!("the cluster has finalized {name}={level}, but this Vltava release {support}");
    Some(Unsupported { problem, fix: fix.to_owned() })
}

/// The lowest and highest level of a feature that this release supports.
#[must_use]
pub fn supported(feature: &str) -> Option<(i16, i16)> {
    SUPPORTED_FEATURES.iter().find(|(name, ..)| *name == feature).map(|(_, min, max)| (*min, *max))
}
