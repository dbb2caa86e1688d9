//! Enforces one cluster-wide `min.insync.replicas` while eligible leader replicas (KIP-966) are enabled.
//!
//! Leaders use the value to commit, and the controller to decide which replicas stay eligible. A leader with a lower
//! value would acknowledge records that an eligible replica lacks. So the default is stored in the metadata, and
//! brokers cannot override it statically or dynamically.

use super::ConfigChange;
use super::partition_change::keeps_eligible;
use crate::Refused;
use crate::api_error::refuse;
use crate::cluster_state::{self, broker_config_record};
use crate::config::{Overrides, Resource, ResourceKind, Settings};
use crate::default_replication::{MINIMUM, applies};
use crate::generated::Record;
use crate::image::Image;
use types::Text;

/// The key in `cluster_state` that tells a cluster-wide 1 that an operator has set from the one that `unify` stores by default.
const CHOSEN: &str = "vltava.min.insync.replicas.chosen";

/// Whether a broker setting must apply to the topics that have no minimum of their own, instead of an implied one.
pub(super) fn is_explicit(image: &Image, settings: &Settings) -> bool {
    let is_static = settings.is_set_for_node(MINIMUM) && settings.overruled(MINIMUM).is_none();
    let overrides = |id: types::NodeId| image.overrides(&Resource::new(ResourceKind::Broker, id.to_string()));
    // Without ELR, each broker may have a value of its own, of which a controller-only node's settings say nothing.
    let may_differ = || {
        image.broker(settings.node_id()).is_none()
            || image.brokers().any(|broker| overrides(broker.id).is_some_and(|set| set.contains_key(MINIMUM)))
    };
    settings.get(setting!(MINIMUM)) != 1
        || is_static
        || cluster_state::get(image, CHOSEN).is_some()
        || !keeps_eligible(image) && may_differ()
}

/// Whether a cluster-wide value is only the 1 that `unify` has stored. The cluster's defaults then seem not to have one.
pub(crate) fn is_stored_by_default(image: &Image, settings: &Settings) -> bool {
    applies(image) && !is_explicit(image, settings)
}

/// Completes a change of the cluster's defaults to `next`, and returns the record of whether an operator has now set 1. A 1 that
/// the change leaves out stays while ELR needs it, and is a default again.
pub(super) fn settle(
    image: &Image,
    settings: &Settings,
    change: &ConfigChange,
    next: &mut Overrides,
) -> Option<Record> {
    let is_one = |set: &Overrides| set.get(MINIMUM).is_some_and(|value| value.trim().parse() == Ok(1));
    let was_one = image.overrides(&Resource::new(ResourceKind::Broker, "")).is_some_and(is_one);
    let was_chosen = cluster_state::get(image, CHOSEN).is_some();
    if !next.contains_key(MINIMUM) {
        if was_one && keeps_eligible(image) && applies(image) && !settings.is_set_for_node(MINIMUM) {
            next.insert(MINIMUM.into(), "1".into());
        }
        return was_chosen.then(|| cluster_state::record(CHOSEN, None));
    }
    let is_set = match change {
        ConfigChange::Incremental(all) => all.iter().any(|(name, _)| *name == *MINIMUM),
        // AlterConfigs must repeat every value that is listed.
        ConfigChange::Replace(_) | ConfigChange::Refused(_) => !was_one || is_stored_by_default(image, settings),
    };
    (is_set && is_one(next) && !was_chosen).then(|| cluster_state::record(CHOSEN, Some(1)))
}

pub(super) fn is_choice(record: &Record) -> bool {
    matches!(record, Record::Config(config) if config.name == CHOSEN)
}

/// The records that establish a single value, if none is stored yet or a broker overrides it. The highest value known
/// to this controller wins, so that no durability guarantee is weakened.
pub(super) fn unify(image: &Image, settings: &Settings) -> Vec<Record> {
    if !keeps_eligible(image) {
        return Vec::new();
    }
    let own = |(resource, set): &(&Resource, &Overrides)| {
        resource.kind == ResourceKind::Broker && !resource.name.is_empty() && set.contains_key(MINIMUM)
    };
    let own: Vec<(&Resource, &Overrides)> = image.configured().filter(own).collect();
    let cluster = Resource::new(ResourceKind::Broker, "");
    let known = image.overrides(&cluster).and_then(|set| set.get(MINIMUM));
    if known.is_some() && own.is_empty() {
        return Vec::new();
    }
    let number = |value: &Text| value.parse::<i64>().ok();
    let base = known.and_then(number).unwrap_or_else(|| settings.get(setting!(MINIMUM)));
    let strictest = own.iter().filter_map(|(_, set)| number(&set[MINIMUM])).fold(base, i64::max);
    let removed = own.iter().map(|(resource, _)| broker_config_record(&resource.name, MINIMUM, None::<Text>));
    let common = broker_config_record("", MINIMUM, Some(strictest.to_string()));
    std::iter::once(common).chain(removed).collect()
}

/// Rejects a change that would let brokers use different values. `named` are the configs that the change lists.
pub(super) fn check<'a>(
    image: &Image,
    resource: &Resource,
    current: &Overrides,
    next: &Overrides,
    mut named: impl Iterator<Item = &'a Text>,
) -> Result<(), Refused> {
    let touches = named.any(|name| *name == *MINIMUM) || current.get(MINIMUM) != next.get(MINIMUM);
    if resource.kind != ResourceKind::Broker || !touches || !keeps_eligible(image) {
        return Ok(());
    }
    if !resource.name.is_empty() {
        return refuse!(INVALID_CONFIG, "With ELR enabled, {MINIMUM} cannot be changed per broker.");
    }
    if !next.contains_key(MINIMUM) {
        return refuse!(INVALID_CONFIG, "With ELR enabled, {MINIMUM} needs a cluster-wide value.");
    }
    Ok(())
}
