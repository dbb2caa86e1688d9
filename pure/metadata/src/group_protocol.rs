//! The group protocols of Kafka 4, and whether a cluster has them enabled.

use crate::api_error::refuse;
use crate::config::Settings;
use crate::{Image, Refused};

types::named_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum GroupProtocol {
        /// KIP-848
        Consumer = "consumer",
        /// KIP-932
        Share = "share",
        /// KIP-1071
        Streams = "streams",
    }
}

impl GroupProtocol {
    /// The feature whose level 1 enables it.
    #[must_use]
    pub const fn feature(self) -> &'static str {
        match self {
            GroupProtocol::Consumer => "group.version",
            GroupProtocol::Share => "share.version",
            GroupProtocol::Streams => "streams.version",
        }
    }

    pub(crate) fn of_feature(name: &str) -> Option<GroupProtocol> {
        GroupProtocol::ALL.into_iter().find(|protocol| protocol.feature() == name)
    }

    /// The `metadata.version` from which Kafka enables it in a new cluster. An operator can enable it at any
    /// `metadata.version`.
    pub(crate) fn default_since(self) -> i16 {
        match self {
            GroupProtocol::Consumer => 22,
            GroupProtocol::Share => 28,
            GroupProtocol::Streams => 29,
        }
    }

    /// Fails with `UNSUPPORTED_VERSION` and a message that says how to enable the protocol.
    pub fn require(self, image: &Image, settings: &Settings) -> Result<(), Refused> {
        const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
        let (name, feature) = (self.name(), self.feature());
        if image.feature(feature).unwrap_or(0) < 1 {
            return refuse!(
                UNSUPPORTED_VERSION,
                "The {name} group protocol is disabled. Enable it with `kafka-features upgrade --feature {feature}=1`."
            );
        }
        if self != GroupProtocol::Share && !settings.get(setting!(PROTOCOLS)).iter().any(|listed| listed == name) {
            return refuse!(UNSUPPORTED_VERSION, "The {name} group protocol is disabled. Add it to {PROTOCOLS}.");
        }
        Ok(())
    }
}
