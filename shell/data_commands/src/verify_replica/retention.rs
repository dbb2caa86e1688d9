//! Decides which records the leader may have removed, according to the topic's configuration.

use super::leader::Leader;
use terminal::error::CliError;
use terminal::session::Session;
use vltava_client::{ConfigEntry, ConfigResource, Offset, Timestamp};

pub struct Retention {
    /// The records below it are known to be deleted.
    pub start: Offset,
    pub is_compacted: bool,
    /// Whether the leader holds at least `retention.bytes`, so that everything before its log is past that limit.
    is_at_size_limit: bool,
    retention_ms: Option<i64>,
    delete_retention_ms: Option<i64>,
    now: Timestamp,
}

impl Retention {
    pub async fn describe(session: &Session, leader: &Leader<'_>, start: Offset) -> Result<Retention, CliError> {
        let topic = &leader.partition.0;
        let request = session.client.configs(ConfigResource::Topic(topic.clone()));
        let configs = session.request(format!("describing the configuration of topic `{topic}`"), request).await?;
        let value = |name: &str| ConfigEntry::value_of(&configs, name);
        let limit = |name: &str| value(name)?.parse::<i64>().ok().filter(|limit| *limit >= 0);
        let has_policy = |policy: &str| value("cleanup.policy").is_some_and(|policies| policies.contains(policy));
        let is_at_size_limit = match limit("retention.bytes") {
            Some(bytes) if has_policy("delete") && leader.log_start_offset > start => {
                size_bytes(session, leader).await? >= bytes.unsigned_abs()
            }
            _ => false,
        };
        Ok(Retention {
            start,
            is_compacted: has_policy("compact"),
            is_at_size_limit,
            retention_ms: limit("retention.ms").filter(|_| has_policy("delete")),
            delete_retention_ms: limit("delete.retention.ms"),
            now: session.client.wall(),
        })
    }

    /// Whether retention explains that a record with this timestamp is below the leader's log start offset.
    pub fn has_expired(&self, timestamp: Option<Timestamp>) -> bool {
        self.is_at_size_limit || timestamp.is_some_and(|timestamp| self.is_older(timestamp, self.retention_ms))
    }

    pub fn has_tombstone_expired(&self, timestamp: Timestamp) -> bool {
        self.is_older(timestamp, self.delete_retention_ms)
    }

    fn is_older(&self, timestamp: Timestamp, limit_ms: Option<i64>) -> bool {
        timestamp.0 >= 0 && limit_ms.is_some_and(|limit_ms| self.now.0.saturating_sub(timestamp.0) > limit_ms)
    }
}

async fn size_bytes(session: &Session, leader: &Leader<'_>) -> Result<u64, CliError> {
    let doing = format!("describing the log directories of broker {}", leader.node);
    let replicas = session.request(doing, session.client.broker_sizes(leader.node)).await?;
    let replica = replicas.iter().find(|replica| replica.partition == leader.partition && !replica.is_future);
    Ok(replica.map_or(0, |replica| replica.size_bytes))
}
