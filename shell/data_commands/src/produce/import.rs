//! How the configuration of a topic affects exported records that are imported into it.

use terminal::session::Session;
use vltava_client::{Codec, ConfigEntry, ConfigResource, ProducerOptions, Timestamp};

/// The configuration of the target topic. Empty if the principal may not describe it.
#[derive(Default)]
pub struct Target(Vec<ConfigEntry>);

impl Target {
    pub async fn describe(session: &Session, topic: &str) -> Target {
        Target(session.client.configs(ConfigResource::Topic(topic.into())).await.unwrap_or_default())
    }

    /// A `max.request.size` that admits every record that the topic accepts.
    pub fn request_bytes_max(&self, options: &ProducerOptions) -> usize {
        let limit = match options.codec.0 {
            Codec::None => self.get("max.message.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or_default(),
            // The producer checks the size before compression, the broker after it.
            _ => options.buffer_bytes,
        };
        limit.min(options.buffer_bytes).max(options.request_bytes_max)
    }

    /// A warning if the topic discards the imported timestamps, or records as old as `oldest`.
    pub fn timestamp_warning(&self, oldest: Timestamp, now: Timestamp) -> Option<String> {
        if self.get("message.timestamp.type")? == "LogAppendTime" {
            return Some("has message.timestamp.type=LogAppendTime, which replaces the imported timestamps".to_owned());
        }
        let retention_ms: i64 = self.get("retention.ms")?.parse().ok()?;
        let deletes = self.get("cleanup.policy")?.contains("delete") && retention_ms >= 0;
        (deletes && (0..now.0.saturating_sub(retention_ms)).contains(&oldest.0)).then(|| {
            format!(
                "has retention.ms={retention_ms}, and some imported records are older; Vltava counts it from now, \
                 but Kafka and earlier releases may delete them at once"
            )
        })
    }

    fn get(&self, name: &str) -> Option<&str> {
        ConfigEntry::value_of(&self.0, name)
    }
}
