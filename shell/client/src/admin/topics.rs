//! Topic administration: describing, creating and deleting topics, and adding partitions.

use super::{Client, RETRY_WAIT};
use crate::error::Error;
use client::admin::*;
use client::{Target, Text, Topic};

impl Client {
    /// Returns the metadata of the live brokers and of all topics, including internal ones.
    pub async fn overview(&self) -> Result<Overview, Error> {
        self.call(Target::Any, DescribeTopics { names: None }).await
    }

    /// Describes a topic without auto-creating it.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist.
    pub async fn topic(&self, name: impl Into<Text>) -> Result<Topic, Error> {
        let overview = self.overview_of(vec![name.into()]).await?;
        let unknown = || Error::of_code(client::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        let topic = overview.topics.into_iter().next().ok_or_else(unknown)?;
        if topic.error.is_ok() { Ok(topic) } else { Err(Error::of_code(topic.error)) }
    }

    /// Creates a topic, then waits up to about five seconds for all its partitions to have leaders.
    ///
    /// # Errors
    /// [`Error::Refused`], for example with `TOPIC_ALREADY_EXISTS` or `INVALID_CONFIG`.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<(), Error> {
        let name = topic.name.clone();
        self.try_create_topic(topic, false).await?;
        // The new topic's metadata reaches the brokers at different times.
        for _ in 0..50 {
            match self.topic(name.clone()).await {
                Ok(topic) if topic.partitions.iter().all(|partition| partition.leader.is_some()) => break,
                _ => self.shared.sleep(RETRY_WAIT).await,
            }
        }
        Ok(())
    }

    /// Creates a topic without waiting for leaders. With `validate_only`, checks the request without applying it.
    pub async fn try_create_topic(&self, topic: NewTopic, validate_only: bool) -> Result<(), Error> {
        let timeout_ms = self.timeout_ms();
        let created = self.call(Target::Controller, CreateTopic { topic, timeout_ms, validate_only }).await;
        created.map_err(|error| match error {
            Error::Unsupported => {
                let why =
                    "brokers before Kafka 2.4 require an explicit partition count and replication factor: set both";
                Error::BadOption(why.to_owned())
            }
            other => other,
        })
    }

    /// Deletes a topic and its data.
    pub async fn delete_topic(&self, name: impl Into<Text>) -> Result<(), Error> {
        self.call(Target::Controller, DeleteTopic { name: name.into(), timeout_ms: self.timeout_ms() }).await
    }

    /// Increases a topic's partition count to `total`, which changes the mapping of keys to partitions. With
    /// `validate_only`, checks the request without applying it.
    pub async fn create_partitions(
        &self,
        topic: impl Into<Text>,
        total: i32,
        validate_only: bool,
    ) -> Result<(), Error> {
        let (topic, timeout_ms) = (topic.into(), self.timeout_ms());
        self.call(Target::Controller, CreatePartitions { topic, total, timeout_ms, validate_only }).await
    }
}
