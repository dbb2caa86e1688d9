//! Decides the cluster's finalized upgrade level: for a new cluster, for one that stored none, at the end of a live
//! migration, and on request.

use crate::api_error::refuse;
use crate::config::Settings;
use crate::snapshot::{METADATA_VERSION, feature_record};
use crate::upgrade::{
    BALANCER, FEATURE, FIRST_RELEASE, GROUP_PROTOCOLS, TRANSACTION_VERSION, level_record, local_level,
    migrating_record, stored_level,
};
use crate::{Broker, GroupProtocol, Image, Record, Refused};
use types::{NodeId, Text};

/// The level of a cluster whose first Vltava broker registers: it is new or was Kafka's, so there is no release to roll back to.
/// It is the lower of that broker's level and this controller's.
pub(super) fn initial_level(image: &Image, settings: &Settings, first: &Broker) -> Option<i16> {
    let is_first = first.is_vltava() && !image.has_run_vltava();
    is_first.then(|| first.supported_level().min(local_level(settings)))
}

/// Stores an inferred level when a decision removes the evidence for it, such as the last ACL or the last old registration.
pub(super) fn preserve(before: i16, had_vltava: bool, after: &Image) -> Option<Record> {
    (had_vltava && after.finalized_level() < before).then(|| level_record(before))
}

/// Finalizes a live migration once every node runs Vltava. Until then, replicas are neither repaired nor healed.
pub(super) fn end_migration(image: &Image, settings: &Settings, voters: &[NodeId]) -> Vec<Record> {
    let own = (settings.node_id(), local_level(settings));
    let level = image.is_migrating().then(|| image.common_level(voters, own)).flatten();
    level.and_then(|level| finalize(image, settings, level).ok()).unwrap_or_default()
}

/// A cluster that is upgraded or migrated does not begin to move replicas until the operator says so.
pub(super) fn advise(before: i16, has_past: bool, after: &Image) -> Option<Record> {
    let is_reached = has_past && BALANCER.check(before).is_err() && after.require(BALANCER).is_ok();
    is_reached.then(crate::balancer::advise_record)
}

/// Raises the finalized level. The caller has checked the voters that are not brokers.
pub(super) fn finalize(image: &Image, settings: &Settings, level: i16) -> Result<Vec<Record>, Refused> {
    let current = image.finalized_level();
    if level < current {
        return refuse!(
            INVALID_UPDATE_VERSION,
            "Cannot lower {FEATURE} from {current} to {level}: the logs may hold records that older releases cannot read."
        );
    }
    if level == current {
        return Ok(Vec::new());
    }
    let blocker = |broker: &Broker| match (broker.id, broker.supported_level()) {
        (id, _) if !broker.is_vltava() => Some(format!("broker {id} runs Apache Kafka")),
        (id, supported) if supported < level => Some(format!("broker {id} supports only {supported}")),
        // Its registration is that of its last run, and it may have been stopped for a rollback.
        (id, _) => (!broker.is_alive()).then(|| format!("broker {id} is not running")),
    };
    let mut blockers: Vec<String> = image.brokers().filter_map(blocker).collect();
    if blockers.is_empty() && local_level(settings) < level {
        blockers.push(format!("the active controller supports only {}", local_level(settings)));
    }
    if !blockers.is_empty() {
        return refuse!(
            INVALID_UPDATE_VERSION,
            "Cannot finalize {FEATURE} {level}: {}. Upgrade and start every node; remove a broker that was decommissioned with \
             `vltava broker unregister`.",
            blockers.join(", ")
        );
    }
    let mut records = vec![level_record(level)];
    if image.is_migrating() && stored_level(image).is_some() {
        records.push(migrating_record(false));
    }
    if current == FIRST_RELEASE {
        // As in a new cluster. It also makes the first release, which knows no levels, refuse its own registration.
        records.push(feature_record(&Text::from_static(TRANSACTION_VERSION), 2));
    }
    if GROUP_PROTOCOLS.check(current).is_err() && GROUP_PROTOCOLS.check(level).is_ok() {
        let metadata_version = image.feature(METADATA_VERSION).unwrap_or(0);
        let is_due = |protocol: &GroupProtocol| {
            metadata_version >= protocol.default_since() && image.feature(protocol.feature()).unwrap_or(0) == 0
        };
        let due = GroupProtocol::ALL.into_iter().filter(is_due);
        records.extend(due.map(|protocol| feature_record(&Text::from_static(protocol.feature()), 1)));
    }
    Ok(records)
}
