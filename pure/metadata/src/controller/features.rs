//! Features of the cluster, and UpdateFeatures.

use super::elections::{forget_eligible, keep_eligible};
use super::partition_change::ELIGIBLE_REPLICAS;
use super::{FeatureUpdate, UpgradeType, finalize, min_isr};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::Image;
use crate::snapshot::{METADATA_VERSION, feature_record};
use crate::upgrade;
use crate::{GroupProtocol, MetadataVersion, Refused, feature_support};
use std::collections::BTreeSet;

/// The highest level of metadata.version, that of Kafka 4.4.
const METADATA_VERSION_LEVEL: i16 = 33;
/// The feature that allows dynamic changes of the voter set.
const KRAFT_VERSION: &str = "kraft.version";

/// The transaction protocol version (KIP-890). It may be downgraded, because every level reads the stored state.
pub(super) const TRANSACTION_VERSION: &str = "transaction.version";

/// Features with the lowest and highest level that a broker supports.
pub const SUPPORTED_FEATURES: &[(&str, i16, i16)] = &[
    (METADATA_VERSION, 7, METADATA_VERSION_LEVEL),
    (KRAFT_VERSION, 0, 1),
    (ELIGIBLE_REPLICAS, 0, 1),
    (GroupProtocol::Consumer.feature(), 0, 1),
    (GroupProtocol::Share.feature(), 0, 2),
    (GroupProtocol::Streams.feature(), 0, 1),
    (TRANSACTION_VERSION, 0, 2),
    // Kafka's controller accepts a feature that it does not know only if the range includes 0.
    (upgrade::FEATURE, 0, upgrade::LATEST),
];

/// The features that a new cluster enables, with their levels. They are those of Kafka 4.3, so that it can run the cluster.
pub(super) fn initial(settings: &Settings) -> impl Iterator<Item = (&'static str, i16)> {
    let configured = |name: &str| {
        let mut entries = settings.get(setting!("vltava.initial.features")).iter().rev();
        entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')?.parse::<i16>().ok())
    };
    let metadata_version = configured(METADATA_VERSION).unwrap_or(MetadataVersion::INITIAL.0);
    let default = move |name: &str, highest: i16| match GroupProtocol::of_feature(name) {
        Some(protocol) => i16::from(metadata_version >= protocol.default_since()),
        None if name == METADATA_VERSION => metadata_version,
        None => highest,
    };
    let levels = SUPPORTED_FEATURES.iter();
    let levels = levels.map(move |(name, _, highest)| (*name, configured(name).unwrap_or(default(name, *highest))));
    let is_too_old = MetadataVersion(metadata_version) < MetadataVersion::ELIGIBLE_LEADER_REPLICAS;
    levels.filter(move |(name, level)| {
        *level > 0 && *name != upgrade::FEATURE && !(is_too_old && *name == ELIGIBLE_REPLICAS)
    })
}

/// Applies all updates or none.
pub(super) fn update(image: &Image, settings: &Settings, updates: &[FeatureUpdate]) -> Result<Vec<Record>, Refused> {
    let mut seen = BTreeSet::new();
    let mut records = Vec::new();
    for update in updates {
        if !seen.insert(&update.name) {
            return refuse!(INVALID_REQUEST, "The request contains the feature {} more than once.", update.name);
        }
        if update.name == upgrade::FEATURE {
            records.extend(finalize::finalize(image, settings, update.level)?);
        } else if check(image, update)? {
            records.push(feature_record(&update.name.detached(), update.level));
        }
    }
    let before = image.feature(ELIGIBLE_REPLICAS).unwrap_or(0);
    let image = super::after(image, &records);
    let level = image.feature(ELIGIBLE_REPLICAS).unwrap_or(0);
    if level < before {
        records.extend(forget_eligible(&image, settings));
    } else if level > before {
        let since = MetadataVersion::ELIGIBLE_LEADER_REPLICAS;
        if image.metadata_version() < since {
            return refuse!(
                INVALID_UPDATE_VERSION,
                "{ELIGIBLE_REPLICAS}={level} requires {METADATA_VERSION} level {} or higher.",
                since.0
            );
        }
        let unified = min_isr::unify(&image, settings);
        let image = super::after(&image, &unified);
        records.extend(unified);
        records.extend(keep_eligible(&image, &settings.with_dynamic(&image)));
    }
    Ok(records)
}

/// Whether the update changes anything.
fn check(image: &Image, update: &FeatureUpdate) -> Result<bool, Refused> {
    let (name, level) = (&update.name, update.level);
    let all = "No feature was updated.";
    let refuse = |reason: String| {
        refuse!(INVALID_UPDATE_VERSION, "{all} Invalid update version {level} for feature {name}. {reason}")
    };
    let current = image.feature(name).unwrap_or(0);
    if level < 0 {
        return refuse("The level is negative.".to_owned());
    }
    let Some((low, high)) = feature_support::supported(name) else {
        return refuse("Local controller does not support this feature.".to_owned());
    };
    if !(low..=high).contains(&level) {
        return refuse(format!("Local controller only supports versions {low}-{high}"));
    }
    for broker in image.brokers() {
        let (low, high) = broker.feature_range(name).unwrap_or((0, 0));
        if !(low..=high).contains(&level) {
            return refuse(format!("Broker {} only supports versions {low}-{high}", broker.id));
        }
    }
    let upgrades = update.upgrade_type == UpgradeType::Upgrade;
    if level < current && upgrades {
        let reason = "Lowering the level requires a safe or unsafe downgrade, not an upgrade.";
        return refuse(reason.to_owned());
    }
    if level > current && !upgrades {
        return refuse("Can't downgrade to a newer version.".to_owned());
    }
    let may_downgrade =
        [ELIGIBLE_REPLICAS, TRANSACTION_VERSION].contains(&&**name) || GroupProtocol::of_feature(name).is_some();
    if level < current && !may_downgrade {
        // An older level may be unable to represent the existing metadata.
        return refuse!(
            INVALID_UPDATE_VERSION,
            "{all} Unsupported {name} downgrade from {current} to {level}. It could lose metadata."
        );
    }
    Ok(level != current)
}
