//! Enforces one cluster-wide `min.insync.replicas` while eligible leader replicas (KIP-966) are enabled.
//!
//! Leaders use the value to commit, and the controller to decide which replicas stay eligible. A leader with a lower
//! value would acknowledge records that an eligible replica lacks. So the default is stored in the metadata, and
//! brokers cannot override it statically or dynamically.

use super::partition_change::keeps_eligible;
use crate::Refused;
use crate::api_error::refuse;
use crate::cluster_state::broker_config_record;
use crate::config::{Overrides, Resource, ResourceKind, Settings};
use crate::generated::Record;
use crate::image::Image;
use types::Text;

pub(super) const MINIMUM: &str = "min.insync.replicas";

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
    (current, next): (&Overrides, &Overrides),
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
