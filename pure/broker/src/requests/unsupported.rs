//! A request that is refused for its API key or version, and the advice for its client.

use std::fmt;
use types::Text;
use wire::ApiKey;

pub(crate) struct Unsupported {
    pub key: i16,
    pub version: i16,
    pub client_id: Option<Text>,
    pub cause: Cause,
}

#[derive(Clone, Copy)]
pub(crate) enum Cause {
    UnknownApi,
    UnknownVersion { min: i16, max: i16 },
    MessageFormat,
    OffsetsInZooKeeper,
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ApiKey::from_number(self.key) {
            Some(key) => write!(f, "{key} version {}, ", self.version)?,
            None => write!(f, "API key {}, ", self.key)?,
        }
        f.write_str(match self.cause {
            Cause::UnknownApi => "which this broker does not serve",
            Cause::UnknownVersion { min, max } => return write!(f, "but the supported versions are {min} to {max}"),
            Cause::MessageFormat => {
                "which needs message format v0 or v1. Set the client's Kafka version to 0.11.0 or later, or upgrade it"
            }
            Cause::OffsetsInZooKeeper => {
                "which is for offsets in ZooKeeper. Make the client store its offsets in Kafka"
            }
        })
    }
}
