//! Decides the cluster's format: for a new cluster, for the data of an older release, at the end of a live migration, and
//! on request.

use super::features::TRANSACTION_VERSION;
use crate::api_error::refuse;
use crate::config::Settings;
use crate::mixed_cluster::{FORMAT_BESIDE_KAFKA, KAFKA_CONTROLLER_MARKER};
use crate::snapshot::feature_record;
use crate::upgrade::{FEATURE, PREVIOUS, format_record, local_format, migrates, stored_format};
use crate::{Broker, GroupProtocol, Image, Record, Refused};
use types::{NodeId, Text};

/// The last format that lacked consumer, share and streams groups. Its release, and the one before, stored no number.
const UNNUMBERED: i16 = 2;

/// Stores the format when the first broker of this release registers.
///
/// A cluster that is new or was Kafka's has no release to roll back to, so it gets the highest format that the broker and
/// this controller support. The data of an older release is migrated to the previous format, and then finalized as usual.
pub(super) fn on_registration(image: &Image, settings: &Settings, broker: &Broker) -> Vec<Record> {
    if !broker.is_vltava() {
        return Vec::new();
    }
    let highest = broker.supported_format().min(local_format(settings));
    if !image.has_run_vltava() {
        return vec![format_record(highest)];
    }
    let Some(old) = old_format(image, highest).filter(|_| migrates(broker, settings)) else { return Vec::new() };
    let features = missing_features(image).filter(|_| old <= UNNUMBERED);
    features.chain([format_record(PREVIOUS)]).collect()
}

/// The format of a cluster that an older release has left. A live migration has none, and ends by [`end_migration`].
fn old_format(image: &Image, highest: i16) -> Option<i16> {
    let has_marker = image.brokers().any(|it| it.feature_max(KAFKA_CONTROLLER_MARKER.0).is_some());
    // A fenced Kafka broker may be left over from an offline migration.
    let is_kafka_running = has_marker || image.kafka_brokers().any(|it| !it.fenced);
    match stored_format(image) {
        Some(PREVIOUS..) => None,
        Some(FORMAT_BESIDE_KAFKA) if is_kafka_running => None,
        Some(format) => Some(format),
        None if image.brokers().any(|it| it.is_vltava() && it.supported_format() == 0) => Some(UNNUMBERED),
        None if is_kafka_running || image.brokers().any(|it| it.supported_format() >= highest) => None,
        None => Some(UNNUMBERED),
    }
}

/// Enables the features that the old release lacked, and that a new cluster with this `metadata.version` has.
fn missing_features(image: &Image) -> impl Iterator<Item = Record> {
    let groups = GroupProtocol::ALL.into_iter().filter(|it| image.metadata_version().0 >= it.default_since());
    let lacked_transactions =
        image.brokers().any(|it| it.is_vltava() && it.feature_max(TRANSACTION_VERSION) == Some(0));
    let all = groups.map(|it| (it.feature(), 1)).chain(lacked_transactions.then_some((TRANSACTION_VERSION, 2)));
    all.filter(|(name, _)| image.feature(name).unwrap_or(0) == 0)
        .map(|(name, level)| feature_record(&Text::from_static(name), level))
}

/// Makes the cluster native once its last Kafka node has gone. There is no release to roll back to, so nobody is asked.
pub(super) fn end_migration(image: &Image, settings: &Settings, voters: &[NodeId]) -> Option<Record> {
    // Other old formats wait for `on_registration`. This one may also be that of a migration that an earlier release began.
    let is_migration = || old_format(image, local_format(settings)).is_none_or(|old| old == FORMAT_BESIDE_KAFKA);
    if image.is_native() || !image.has_run_vltava() || !is_migration() {
        return None;
    }
    image.common_format(settings, voters).filter(|format| *format >= PREVIOUS).map(format_record)
}

/// Raises the format at the operator's request. The caller has checked the voters that are not brokers.
pub(super) fn finalize(image: &Image, settings: &Settings, format: i16) -> Result<Option<Record>, Refused> {
    let current = image.format();
    if format < current {
        return refuse!(
            INVALID_UPDATE_VERSION,
            "Cannot lower {FEATURE} from {current} to {format}: the logs may hold records that older releases cannot read."
        );
    }
    if stored_format(image) == Some(format) {
        return Ok(None);
    }
    let blocker = |broker: &Broker| match (broker.id, broker.supported_format()) {
        (id, _) if !broker.is_vltava() => Some(format!("broker {id} runs Apache Kafka")),
        (id, supported) if supported < format => Some(format!("broker {id} is not upgraded")),
        // Its registration is that of its last run, and it may have been stopped for a rollback.
        (id, _) => (!broker.is_alive()).then(|| format!("broker {id} is not running")),
    };
    let mut blockers: Vec<String> = image.brokers().filter_map(blocker).collect();
    if blockers.is_empty() && local_format(settings) < format {
        blockers.push(format!("controller {} supports only {}", settings.node_id(), local_format(settings)));
    }
    if !blockers.is_empty() {
        return refuse!(
            INVALID_UPDATE_VERSION,
            "Cannot finalize {FEATURE} {format}: {}. Upgrade and start every node; remove a broker that was decommissioned with \
             `vltava broker unregister`.",
            blockers.join(", ")
        );
    }
    Ok(Some(format_record(format)))
}
