//! The settings of healing, balancing and decommissioning.

use super::Reason;
use crate::config::{Resource, ResourceKind, Setting, Settings};
use crate::snapshot::config_record;
use crate::{Image, Record, Topic, cluster_state};
use std::collections::BTreeSet;
use types::{NodeId, Text};

pub const DECOMMISSIONED: &str = "vltava.decommissioned.brokers";
pub const RATE: &str = "vltava.balancing.bytes.per.second";
/// A topic's setting, which excludes it from balancing if it is false.
pub const TOPIC_SETTING: &str = "vltava.balancing.enable";
/// Exists in a cluster that was upgraded or migrated.
const ADVISES: &str = "vltava.healing.advises";

types::named_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Mode {
        Off = "off",
        /// Moves are planned and shown, but not started.
        Advise = "advise",
        On = "on",
    }
}

impl Mode {
    #[must_use]
    pub fn of_balancing(settings: &Settings) -> Mode {
        Mode::of(settings, setting!("vltava.balancing.mode")).unwrap_or(Mode::Off)
    }

    fn of(settings: &Settings, setting: Setting<Option<Text>>) -> Option<Mode> {
        let text = settings.get(setting)?;
        Mode::ALL.into_iter().find(|mode| *text == mode.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    pub healing: Mode,
    pub healing_delay_ms: u64,
    pub balancing: Mode,
    /// The time between two load reports, and between two plans.
    pub interval_ms: u64,
    /// A smaller deviation from the mean is no imbalance.
    pub tolerance_bytes: u64,
    pub disk_percent_max: u64,
    /// The rate at which a broker copies, beyond the appends.
    pub bytes_per_second: u64,
    pub decommissioned: BTreeSet<NodeId>,
}

impl Policy {
    /// `settings` include the image's dynamic configs.
    #[must_use]
    pub fn of(image: &Image, settings: &Settings) -> Policy {
        let default = if cluster_state::get(image, ADVISES).is_some() { Mode::Advise } else { Mode::On };
        Policy {
            healing: Mode::of(settings, setting!("vltava.healing.mode")).unwrap_or(default),
            healing_delay_ms: settings.unsigned(setting!("vltava.healing.delay.ms")),
            balancing: Mode::of_balancing(settings),
            interval_ms: settings.unsigned(setting!("vltava.balancing.interval.ms")),
            tolerance_bytes: settings.unsigned(setting!("vltava.balancing.tolerance.bytes")),
            disk_percent_max: settings.unsigned(setting!("vltava.balancing.disk.percent.max")),
            bytes_per_second: settings.unsigned(setting!(RATE)),
            decommissioned: decommissioned(image).collect(),
        }
    }

    #[must_use]
    pub fn mode(&self, reason: Reason) -> Mode {
        match reason {
            Reason::Healing | Reason::RackHealing => self.healing,
            Reason::Decommission => Mode::On,
            Reason::FullDisk | Reason::Racks | Reason::ReplicaCount | Reason::Bytes | Reason::Traffic => self.balancing,
        }
    }

    /// A disk that is above the limit sheds replicas until this percentage is used.
    pub(super) fn shed_percent(&self) -> u64 {
        self.disk_percent_max.saturating_sub(5)
    }

    /// Balancing fills a disk up to this percentage. The gap to `shed_percent` keeps a replica from moving back.
    #[must_use]
    pub fn fill_percent(&self) -> u64 {
        self.disk_percent_max.saturating_sub(10)
    }
}

pub(crate) fn decommissioned(image: &Image) -> impl Iterator<Item = NodeId> {
    let list = image.overrides(&Resource::new(ResourceKind::Broker, "")).and_then(|all| all.get(DECOMMISSIONED));
    list.into_iter().flat_map(|list| list.split(',')).filter_map(|id| id.trim().parse().ok().map(NodeId))
}

#[must_use]
pub fn is_decommissioned(image: &Image, node: NodeId) -> bool {
    decommissioned(image).any(|it| it == node)
}

/// Makes `advise` the default of `vltava.healing.mode`.
pub(crate) fn advise_record() -> Record {
    cluster_state::record(ADVISES, Some(1))
}

pub(crate) fn is_pinned(image: &Image, topic: &Topic) -> bool {
    let setting = image.topic_overrides(&topic.name).get(TOPIC_SETTING);
    setting.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
}

/// Excludes a topic from balancing, unless the operator has decided that already.
pub(crate) fn pin_record(image: &Image, topic: &Text) -> Option<Record> {
    let (name, value) = (Text::from_static(TOPIC_SETTING), Text::from_static("false"));
    let is_unset = !image.topic_overrides(topic).contains_key(TOPIC_SETTING);
    is_unset.then(|| config_record(ResourceKind::Topic, topic, &name, Some(&value)))
}
