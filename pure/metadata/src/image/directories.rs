//! Interprets the reserved directory ids of replicas (KIP-858).
//!
//! Releases before `vltava.version` 3 mark a lost replica with the id that Kafka gives an unassigned one, so that id's meaning
//! depends on the finalized level.

use super::topic::{GIVEN_UP, LOST, MISSING, UNASSIGNED};
use super::{Broker, Image, Partition};
use crate::upgrade::KAFKA_DIRECTORY_IDS;
use types::Uuid;

impl Image {
    /// The directory that a broker reports for a replica that is offline although its log directory is not.
    #[must_use]
    pub fn lost_directory(&self) -> Uuid {
        if self.require(KAFKA_DIRECTORY_IDS).is_ok() { LOST } else { UNASSIGNED }
    }

    /// Whether the replica's broker has yet to report a directory.
    #[must_use]
    pub fn is_unassigned(&self, directory: Uuid) -> bool {
        directory.is_zero() || directory == GIVEN_UP || directory == UNASSIGNED && !self.is_lost(directory)
    }

    pub(crate) fn is_lost(&self, directory: Uuid) -> bool {
        directory == LOST || directory == MISSING || directory == UNASSIGNED && self.lost_directory() == UNASSIGNED
    }

    pub(crate) fn is_online(&self, broker: &Broker, directory: Uuid) -> bool {
        broker.is_online(directory) && !self.is_lost(directory)
    }

    /// Whether the broker's replica of the partition, if it has one, is in an online directory.
    #[must_use]
    pub fn has_directory(&self, broker: &Broker, partition: &Partition) -> bool {
        partition.directory(broker.id).is_none_or(|directory| self.is_online(broker, directory))
    }
}
