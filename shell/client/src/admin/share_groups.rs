//! Administration of the start offsets of share groups.

use super::Client;
use crate::error::Error;
use client::admin::*;
use client::{Offset, Text, TopicPartition};
use std::collections::BTreeMap;

impl Client {
    /// Returns the start offset and lag of each partition for which a share group has state, sorted by partition. The
    /// list is empty if the group does not exist.
    ///
    /// # Errors
    /// [`Error::Unsupported`], or [`Error::Refused`] with `UNSUPPORTED_VERSION`, if the cluster has no share groups.
    pub async fn share_offsets(&self, group: impl Into<Text>) -> Result<PartitionResults<ShareOffset>, Error> {
        let group = group.into();
        self.call_coordinator(&group, ListShareOffsets(group.clone())).await
    }

    /// Sets the start offsets of an empty share group, and creates the group if necessary. The delivery counts and
    /// acknowledgements in those partitions are discarded. Returns a result for each partition.
    ///
    /// # Errors
    /// [`Error::Refused`] with `NON_EMPTY_GROUP` while it has members, or with `GROUP_ID_NOT_FOUND` if it is a group of
    /// another type.
    pub async fn alter_share_offsets(
        &self,
        group: impl Into<Text>,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<PartitionResults<()>, Error> {
        let group = group.into();
        self.call_coordinator(&group.clone(), AlterShareOffsets { group, offsets }).await
    }

    /// Deletes an empty share group's state for these topics. Returns a result for each topic.
    ///
    /// # Errors
    /// [`Error::Refused`] with `NON_EMPTY_GROUP` while it has members, or with `GROUP_ID_NOT_FOUND`.
    pub async fn delete_share_offsets(
        &self,
        group: impl Into<Text>,
        topics: Vec<Text>,
    ) -> Result<BTreeMap<Text, Result<(), ApiError>>, Error> {
        let group = group.into();
        self.call_coordinator(&group.clone(), DeleteShareOffsets { group, topics }).await
    }
}
