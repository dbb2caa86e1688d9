//! The levels of `metadata.version` that introduced records, fields or behavior.

use crate::Image;
use crate::snapshot::METADATA_VERSION;

/// A level of the feature `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    /// That of a new cluster: 4.3-IV0.
    pub(crate) const INITIAL: MetadataVersion = MetadataVersion(30);

    /// 3.5-IV2
    pub const SCRAM: MetadataVersion = MetadataVersion(11);
    /// 3.6-IV0: the leader epoch no longer rises when the ISR shrinks.
    pub const STABLE_EPOCH_ON_ISR_SHRINK: MetadataVersion = MetadataVersion(12);
    /// 3.6-IV2
    pub const DELEGATION_TOKENS: MetadataVersion = MetadataVersion(14);
    /// 3.7-IV0
    pub const CONTROLLER_REGISTRATION: MetadataVersion = MetadataVersion(15);
    /// 3.7-IV2: registrations and partitions name log directories.
    pub const DIRECTORIES: MetadataVersion = MetadataVersion(17);
    /// 4.0-IV1
    pub const ELIGIBLE_LEADER_REPLICAS: MetadataVersion = MetadataVersion(23);
    /// 4.3-IV0
    pub const CORDONED_DIRECTORIES: MetadataVersion = MetadataVersion(30);
    /// 4.4-IV2
    pub const CONTROLLER_UNREGISTRATION: MetadataVersion = MetadataVersion(33);

    // A Kafka node's release shows in the highest level that it supports. These are the first levels of each release.
    pub const KAFKA_4_0: MetadataVersion = MetadataVersion(22);
    pub const KAFKA_4_1: MetadataVersion = MetadataVersion(26);
    pub const KAFKA_4_2: MetadataVersion = MetadataVersion(28);
    pub const KAFKA_4_4: MetadataVersion = MetadataVersion(31);
}

impl Image {
    /// The cluster's `metadata.version`, or the default of a new cluster while the log has none.
    #[must_use]
    pub fn metadata_version(&self) -> MetadataVersion {
        self.feature(METADATA_VERSION).map_or(MetadataVersion::INITIAL, MetadataVersion)
    }

    /// False in a new cluster too: Kafka expects `metadata.version` before any other record.
    #[must_use]
    pub fn supports_controller_registration(&self) -> bool {
        self.feature(METADATA_VERSION).is_some() && self.metadata_version() >= MetadataVersion::CONTROLLER_REGISTRATION
    }
}
