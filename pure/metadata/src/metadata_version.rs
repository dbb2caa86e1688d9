//! The levels of `metadata.version` that introduced records, fields or behavior.

use crate::Image;
use crate::snapshot::METADATA_VERSION;
use crate::upgrade::INITIAL_METADATA_VERSION;

/// A level of the feature `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

impl MetadataVersion {
    /// 3.7-IV0
    pub const CONTROLLER_REGISTRATION: MetadataVersion = MetadataVersion(15);
}

impl Image {
    /// The cluster's `metadata.version`, or the default of a new cluster while the log has none.
    #[must_use]
    pub fn metadata_version(&self) -> MetadataVersion {
        MetadataVersion(self.feature(METADATA_VERSION).unwrap_or(INITIAL_METADATA_VERSION))
    }

    /// False in a new cluster too: Kafka expects `metadata.version` before any other record.
    #[must_use]
    pub fn supports_controller_registration(&self) -> bool {
        self.feature(METADATA_VERSION).is_some() && self.metadata_version() >= MetadataVersion::CONTROLLER_REGISTRATION
    }
}
