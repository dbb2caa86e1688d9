//! Alternative names in the public API. Both names of each item are stable, including the deprecated ones.

use crate::{Client, ClusterDescription, Consumer, Error, Overview};

/// An alias of [`Refused`](crate::Refused).
pub type ApiError = crate::Refused;
/// An alias of [`Overview`].
pub type ClusterMetadata = Overview;
/// An alias of [`Registered`](crate::Registered).
pub type RegisteredBroker = crate::Registered;
/// An alias of [`Eligible`](crate::Eligible).
pub type EligibleLeaderReplicas = crate::Eligible;
/// An alias of [`Consumed`](crate::Consumed).
pub type PartitionRecords = crate::Consumed;
/// An alias of [`Config`](crate::Config).
pub type ConfigEntry = crate::Config;
/// An alias of [`Resource`](crate::Resource).
pub type ConfigResource = crate::Resource;
/// An alias of [`OffsetAt`](crate::OffsetAt).
pub type OffsetSpec = crate::OffsetAt;
/// An alias of [`Reset`](crate::Reset).
pub type AutoOffsetReset = crate::Reset;
/// An alias of [`Undelivered`](crate::Undelivered).
pub type DeliveryError = crate::Undelivered;
/// An alias of [`Client`].
pub type AdminClient = Client;
/// An alias of [`ClusterDescription`].
#[deprecated(note = "renamed to `ClusterDescription`")]
pub type Roster = ClusterDescription;
/// An alias of [`TopicPartition`](crate::TopicPartition).
#[deprecated(note = "renamed to `TopicPartition`")]
pub type Spot = crate::TopicPartition;
/// An alias of [`DeliveryFuture`](crate::DeliveryFuture).
#[deprecated(note = "renamed to `DeliveryFuture`")]
pub type Sending = crate::DeliveryFuture;
/// An alias of [`PartitionResults`](crate::PartitionResults).
#[deprecated(note = "renamed to `PartitionResults`")]
pub type Each<T> = crate::PartitionResults<T>;
/// An alias of [`RebalanceFuture`](crate::RebalanceFuture).
#[deprecated(note = "renamed to `RebalanceFuture`")]
pub type Told<'a> = crate::RebalanceFuture<'a>;

impl Client {
    /// An alias of [`Client::describe_cluster`].
    #[deprecated(note = "renamed to `describe_cluster`")]
    pub async fn roster(&self) -> Result<ClusterDescription, Error> {
        self.describe_cluster().await
    }

    /// An alias of [`Client::overview`].
    pub async fn metadata(&self) -> Result<Overview, Error> {
        self.overview().await
    }
}

impl Consumer {
    /// An alias of [`Consumer::last_error`].
    #[must_use]
    #[deprecated(note = "renamed to `last_error`")]
    pub fn last_trouble(&self) -> Option<String> {
        self.last_error()
    }
}
