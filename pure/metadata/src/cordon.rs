//! Cordoned log directories (KIP-1066), which keep their replicas and get no new ones.

use crate::config::{Overrides, Resource, ResourceKind, Settings};
use crate::image::{Broker, Image};
use types::NodeId;

pub const SETTING: &str = "cordoned.log.dirs";
/// Stands for all of a broker's log directories.
pub const ALL: &str = "*";

/// Whether this broker's settings cordon its log directory at `path`.
#[must_use]
pub fn includes(settings: &Settings, path: &str) -> bool {
    let is_own = |id: &types::Text| id.parse() == Ok(settings.node_id().0);
    settings.get(setting!(crate::balancer::DECOMMISSIONED)).iter().any(is_own)
        || settings
            .get(setting!(SETTING))
            .iter()
            .any(|it| *it == ALL || it.trim_end_matches('/') == path.trim_end_matches('/'))
}

/// Whether all of a broker's log directories are cordoned, as a decommission does too. Its heartbeats tell that only from `metadata.version` 4.3-IV0 on,
/// and not while it is down.
#[must_use]
pub fn is_cordoned(image: &Image, broker: &Broker) -> bool {
    let is_listed = |directory| broker.cordoned_directories.contains(directory);
    let configured = overrides(image, broker.id).and_then(|overrides| overrides.get(SETTING));
    configured.is_some_and(|value| value.trim() == ALL)
        || crate::balancer::is_decommissioned(image, broker.id)
        || !broker.directories.is_empty() && broker.directories.iter().all(is_listed)
}

/// Removes the dynamic setting of a broker that is unregistered, because another may get its id.
pub(crate) fn on_unregister(image: &Image, broker: NodeId) -> Option<crate::Record> {
    let (name, _) = overrides(image, broker)?.get_key_value(SETTING)?;
    Some(crate::snapshot::config_record(ResourceKind::Broker, &broker.to_string().into(), name, None))
}

fn overrides(image: &Image, broker: NodeId) -> Option<&Overrides> {
    image.overrides(&Resource::new(ResourceKind::Broker, broker.to_string()))
}
