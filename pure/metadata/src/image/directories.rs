//! Interprets the reserved directory ids of replicas (KIP-858).

use super::topic::{GIVEN_UP, LOST, MISSING, UNASSIGNED};
use super::{Broker, Image, Partition};
use types::Uuid;

impl Image {
    /// Whether the replica's broker has yet to report a directory.
    #[must_use]
    pub fn is_unassigned(&self, directory: Uuid) -> bool {
        directory.is_zero() || directory == GIVEN_UP || directory == UNASSIGNED
    }

    pub(crate) fn is_lost(&self, directory: Uuid) -> bool {
        directory == LOST || directory == MISSING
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
