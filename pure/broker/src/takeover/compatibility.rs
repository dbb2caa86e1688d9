//! Which clusters this release can run, and which Kafka releases can run them after a rollback.

use super::tiered;
use crate::log_dir::has_metadata_log;
use bytes::Bytes;
use log::DynDisk;
use metadata::config::Settings;
use metadata::feature_support::supported;
pub use metadata::feature_support::{Unsupported, unsupported_feature};
pub use metadata::upgrade::is_vltava;
use metadata::{FeatureLevelRecord, Record};
use std::collections::BTreeMap;

pub const METADATA_VERSION: &str = "metadata.version";

/// The release lines of Kafka that can run beside Vltava, oldest first, each with the feature levels that it was the first to
/// support. Older ones cannot read the voter set in the metadata log.
const RELEASES: [(&str, &[(&str, i16)]); 6] = [
    ("3.9", &[(METADATA_VERSION, 21)]),
    ("4.0", &[(METADATA_VERSION, 22), ("group.version", 1), ("transaction.version", 1)]),
    ("4.1", &[(METADATA_VERSION, 26), ("share.version", 1)]),
    ("4.2", &[(METADATA_VERSION, 28), ("streams.version", 1)]),
    ("4.3", &[(METADATA_VERSION, 30)]),
    ("4.4", &[(METADATA_VERSION, 31), ("share.version", 2)]),
];

/// The type of ZkMigrationStateRecord.
const MIGRATION_STATE_KEY: i16 = 21;
/// The states in which ZooKeeper has no part: NONE and POST_MIGRATION (KIP-866).
const WITHOUT_ZOOKEEPER: [i8; 2] = [0, 3];

/// The Kafka release of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KafkaRelease {
    /// Before 3.9.
    Older,
    Known(&'static str),
    /// It supports a `metadata.version` that this release does not.
    Newer,
}

impl KafkaRelease {
    /// Infers the release from the highest `metadata.version` that a node supports.
    #[must_use]
    pub fn supporting(metadata_version_max: i16) -> KafkaRelease {
        if supported(METADATA_VERSION).is_some_and(|(_, max)| metadata_version_max > max) {
            return KafkaRelease::Newer;
        }
        let level = |name: &str| (name == METADATA_VERSION).then_some(metadata_version_max);
        newest_required(level).map_or(KafkaRelease::Older, |at| KafkaRelease::Known(RELEASES[at].0))
    }
}

/// The Kafka releases that support these finalized levels, oldest first. Never empty.
pub fn kafka_releases(level: impl Fn(&str) -> Option<i16>) -> Vec<&'static str> {
    RELEASES.iter().skip(newest_required(level).unwrap_or(0)).map(|(release, _)| *release).collect()
}

fn newest_required(level: impl Fn(&str) -> Option<i16>) -> Option<usize> {
    let is_reached = |(name, since): &(&str, i16)| level(name).is_some_and(|level| level >= *since);
    RELEASES.iter().rposition(|(_, levels)| levels.iter().any(is_reached))
}

/// Fails unless this release can run a cluster with these finalized levels.
pub fn refuse_features<'a>(finalized: impl IntoIterator<Item = (&'a str, i16)>) -> Result<(), String> {
    let unsupported = finalized.into_iter().filter_map(|(name, level)| unsupported_feature(name, level));
    let problems: Vec<String> = unsupported.map(|Unsupported { problem, fix }| format!("{problem}: {fix}")).collect();
    if problems.is_empty() { Ok(()) } else { Err(format!("{}; nothing was changed", problems.join("; "))) }
}

/// Checks the metadata log of a starting node, without writing anything.
pub(crate) fn check<E>(disks: &[Result<DynDisk, E>], settings: &Settings) -> Result<(), String> {
    let Some(disk) = disks.iter().flatten().find(|disk| has_metadata_log(disk)) else { return Ok(()) };
    let records = quorum::read_at_rest(disk);
    // Log recovery reports a damaged log.
    records.iter().try_for_each(|records| check_records(records))?;
    tiered::check(records, settings)
}

/// Decodes only the records that it needs, since a newer `metadata.version` may have others that cannot be decoded.
pub(crate) fn check_records(records: &[Bytes]) -> Result<(), String> {
    let is_needed = |record: &&Bytes| {
        // The frame version and the record type are varints of one byte each.
        matches!(record[..], [1, key, ..] if [FeatureLevelRecord::KEY, MIGRATION_STATE_KEY].contains(&i16::from(key)))
    };
    let (mut levels, mut is_migrating) = (BTreeMap::new(), false);
    for record in records.iter().filter(is_needed).filter_map(|record| Record::decode(record.clone()).ok()) {
        if let Record::ZkMigrationState(record) = record {
            is_migrating = !WITHOUT_ZOOKEEPER.contains(&record.zk_migration_state);
        } else if let Record::FeatureLevel(record) = record {
            levels.insert(record.name, record.feature_level);
        }
    }
    if is_migrating {
        return Err(
            "the cluster is in the middle of Kafka's migration from ZooKeeper to KRaft, and Vltava would not keep ZooKeeper \
             up to date. Start Kafka on this node, then finalize that migration or revert it; nothing was changed"
                .to_owned(),
        );
    }
    refuse_features(levels.iter().map(|(name, level)| (name.as_str(), *level)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::wire_version;

    fn feature(name: &'static str, feature_level: i16) -> Bytes {
        let record =
            Record::FeatureLevel(FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() });
        record.encode(wire_version(&record))
    }

    fn migration(state: u8) -> Bytes {
        Bytes::from(vec![1, 21, 0, state, 0])
    }

    #[track_caller]
    fn check(records: &[Bytes], expected: &str) {
        let result = check_records(records).err().unwrap_or("accepted".to_owned());
        assert!(result.contains(expected), "{result}");
    }

    #[test]
    fn unsupported_levels_are_refused_despite_undecodable_records() {
        let of_newer_kafka = Bytes::from_static(&[1, 99, 0, 0]);
        check(&[], "accepted");
        check(&[feature(METADATA_VERSION, 7), feature("share.version", 2)], "accepted");
        check(
            &[of_newer_kafka, feature(METADATA_VERSION, 99)],
            "metadata.version=99, but this Vltava release supports 7 to",
        );
        check(&[feature(METADATA_VERSION, 6)], "raise it with `kafka-features upgrade`");
        check(&[feature("share.version", 3)], "install a newer Vltava release");
        check(&[feature("future.version", 1)], "future.version=1, but this Vltava release does not know");
    }

    #[test]
    fn only_the_last_level_of_a_feature_counts() {
        check(&[feature(METADATA_VERSION, 6), feature(METADATA_VERSION, 21)], "accepted");
        check(&[feature("future.version", 1), feature("future.version", 0)], "accepted");
    }

    #[test]
    fn an_unfinished_migration_from_zookeeper_is_refused() {
        check(&[migration(0)], "accepted");
        check(&[migration(2)], "migration from ZooKeeper");
        check(&[migration(2), migration(1)], "migration from ZooKeeper");
        check(&[migration(2), migration(1), migration(3)], "accepted");
    }

    #[test]
    fn the_release_follows_from_the_supported_metadata_version() {
        use KafkaRelease::*;
        let known = ["3.9", "4.0", "4.1", "4.2", "4.3", "4.4"].map(Known);
        assert_eq!([21, 25, 27, 29, 30, 33].map(KafkaRelease::supporting), known);
        assert_eq!([0, 20, 99].map(KafkaRelease::supporting), [Older, Older, Newer]);
    }
}
