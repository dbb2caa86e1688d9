//! The format number of the cluster's data, which keeps an upgrade reversible until it is finalized.
//!
//! Nodes register the highest format that they support as the feature `vltava.version`. This release runs beside the
//! previous one, and writes only that release's format until the operator finalizes the upgrade. The number is stored in
//! `cluster_state`, because Kafka stops at a feature record that it does not know.
//!
//! A cluster with an older format is upgraded with all nodes stopped, and `controller::finalize` migrates it once.
//!
//! Whatever the previous release would misread is written only if [`Image::is_finalized`].

use crate::api_error::refuse;
use crate::config::Settings;
use crate::controller::SUPPORTED_FEATURES;
use crate::{Broker, Image, Record, Refused, cluster_state};
use types::{NodeId, Text};

/// The feature under which the format is registered, described and finalized.
pub const FEATURE: &str = "vltava.version";
/// The setting that holds a node at the previous release's format.
pub const FORMAT_MAX: &str = "vltava.version.max";

/// The format of this release.
pub const LATEST: i16 = 7;
/// The format of release 29eeb388, the only other one that may run beside this release.
pub const PREVIOUS: i16 = 6;

impl Image {
    /// The format that every node of the cluster must support.
    #[must_use]
    pub fn format(&self) -> i16 {
        stored_format(self).unwrap_or(0).max(PREVIOUS)
    }

    /// Whether the cluster has this release's format, so that no node can return to the previous release.
    #[must_use]
    pub fn is_finalized(&self) -> bool {
        self.format() >= LATEST
    }

    /// Whether every broker knows Vltava's defaults for share groups, and its additions to their state.
    #[must_use]
    pub fn has_safe_queues(&self) -> bool {
        self.is_finalized() && self.kafka_brokers().next().is_none()
    }

    /// The highest format that all nodes have registered, or `None` if one runs Kafka or has not registered. The node
    /// with these `settings` needs no registration.
    #[must_use]
    pub fn common_format(&self, settings: &Settings, voters: &[NodeId]) -> Option<i16> {
        let brokers = self.brokers().map(|it| it.is_vltava().then(|| it.supported_format()));
        let controllers = voters.iter().filter(|id| **id != settings.node_id() && self.broker(**id).is_none());
        let controllers = controllers.map(|id| Some(self.controller(*id)?.feature_range(FEATURE)?.1));
        brokers.chain(controllers).try_fold(local_format(settings), |lowest, format| Some(lowest.min(format?)))
    }

    /// Whether a Vltava broker has ever registered.
    #[must_use]
    pub fn has_run_vltava(&self) -> bool {
        stored_format(self).is_some() || self.brokers().any(Broker::is_vltava)
    }

    /// Whether nodes of a release that is too old may still run. Once the format is stored, they stop by themselves.
    #[must_use]
    pub fn may_have_old_nodes(&self) -> bool {
        stored_format(self).is_none_or(|format| format < PREVIOUS)
    }
}

pub(crate) fn stored_format(image: &Image) -> Option<i16> {
    cluster_state::get(image, FEATURE)
}

pub(crate) fn format_record(format: i16) -> Record {
    cluster_state::record(FEATURE, Some(format))
}

/// The format that a record finalizes, if any.
#[must_use]
pub fn finalized_by(record: &Record) -> Option<i16> {
    cluster_state::set_by(record, FEATURE)
}

impl Broker {
    /// The highest format that this broker supports, or 0 if it has registered none.
    #[must_use]
    pub fn supported_format(&self) -> i16 {
        self.feature_max(FEATURE).unwrap_or(0)
    }

    #[must_use]
    pub fn is_vltava(&self) -> bool {
        is_vltava(|name| self.feature_max(name))
    }

    pub(crate) fn feature_max(&self, feature: &str) -> Option<i16> {
        self.feature_range(feature).map(|(_, max)| max)
    }

    pub(crate) fn feature_range(&self, feature: &str) -> Option<(i16, i16)> {
        self.features.iter().find(|(name, ..)| name == feature).map(|(_, min, max)| (*min, *max))
    }
}

/// Whether a node runs Vltava, given the maximum that it supports of each feature. The releases of formats 1 and 2 lack
/// `vltava.version`, but list `group.version` with a maximum of 0. Apache Kafka omits such features.
pub fn is_vltava(feature_max: impl Fn(&str) -> Option<i16>) -> bool {
    feature_max(FEATURE).is_some() || feature_max("group.version") == Some(0)
}

/// The highest format of this node.
#[must_use]
pub fn local_format(settings: &Settings) -> i16 {
    settings.get(setting!(FORMAT_MAX)).and_then(|format| i16::try_from(format).ok()).unwrap_or(LATEST)
}

/// Whether the registration of this broker migrates older data. One of an earlier release leaves it as it is.
#[must_use]
pub fn migrates(broker: &Broker, settings: &Settings) -> bool {
    broker.supported_format() >= local_format(settings)
}

/// The features that this node registers and advertises, with their minimum and maximum.
pub fn local_features(settings: &Settings) -> impl Iterator<Item = (Text, i16, i16)> {
    let format = local_format(settings);
    let limited = move |&(name, min, max)| (Text::from_static(name), min, if name == FEATURE { format } else { max });
    SUPPORTED_FEATURES.iter().map(limited)
}

/// Refuses a node that is too old for the cluster. `node` names it in the message.
pub fn check_node(node: &str, supported: i16, format: i16) -> Result<(), Refused> {
    if format <= supported {
        return Ok(());
    }
    refuse!(
        UNSUPPORTED_VERSION,
        "{node} does not support {FEATURE} {format}, which the cluster is at and which cannot be rolled back. Install a \
         newer release on the node, or remove its {FORMAT_MAX} setting."
    )
}

/// Refuses to run beside a Vltava node that writes an older format than the previous one, given its ApiVersions response.
/// `format` is the finalized level in that response, which a node without metadata lacks.
pub fn check_peer(node: &str, feature_max: impl Fn(&str) -> Option<i16>, format: Option<i16>) -> Result<(), Refused> {
    const STOP_ALL: &str = "or stop all nodes before starting this release";
    if !is_vltava(&feature_max) {
        return Ok(());
    }
    if feature_max(FEATURE).is_none_or(|supported| supported < PREVIOUS) {
        return refuse!(
            UNSUPPORTED_VERSION,
            "{node} runs Vltava 0.5 or older, and a rolling upgrade needs release 29eeb388. Upgrade the cluster to that \
             release and finalize it, {STOP_ALL}"
        );
    }
    match format.filter(|format| *format < PREVIOUS) {
        Some(format) => refuse!(
            UNSUPPORTED_VERSION,
            "{node} runs Vltava 29eeb388 at {FEATURE} {format}, and a rolling upgrade needs {PREVIOUS}. Run that release \
             on every node and finalize it with `vltava cluster upgrade --finalize`, {STOP_ALL}"
        ),
        None => Ok(()),
    }
}
