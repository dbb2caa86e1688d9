//! Reads the records that a share group gave up on, and sends them back.

pub mod letter;
mod originals;
pub mod redrive;
pub mod scan;

use crate::error::OperationError;
use crate::group_offsets::GroupOffsets;
use crate::session::AdminSession;
use crate::text::name;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use vltava_client::{Config, ErrorCode, Offset, OffsetAt, Resource, Text, TopicPartition};

/// With a share group's id, names the consumer group whose committed offsets say which letters were sent back.
pub const POSITION_GROUP_PREFIX: &str = "vltava-redrive.";
pub const TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const OPT_IN_CONFIG: &str = "errors.deadletterqueue.group.enable";
const POLL_WAIT: Duration = Duration::from_millis(100);

/// A group's dead-letter topic as it was when the command started. Later letters are left for the next run, so that a
/// record which fails again is not sent in a loop.
pub struct Queue<'a> {
    pub group: &'a str,
    pub topic: Text,
    pub position_group: String,
    /// Each partition's offsets from its log start to its end. Empty if the topic has not been created yet.
    pub retained: BTreeMap<TopicPartition, Range<Offset>>,
}

impl<'a> Queue<'a> {
    pub async fn open(session: &dyn AdminSession, group: &'a str) -> Result<Queue<'a>, OperationError> {
        let doing = format!("describing the configuration of group `{group}`");
        let configs = session.request(doing, session.client().configs(Resource::Group(group.into()))).await?;
        let Some(topic) = Config::value_of(&configs, TOPIC_CONFIG).filter(|topic| !topic.is_empty()).map(Text::from)
        else {
            return Err(OperationError::missing(format!(
                "group `{group}` has no dead-letter topic: set one with `vltava config alter --group {group} \
                 {TOPIC_CONFIG}=TOPIC`"
            )));
        };
        let partitions = match session.client().topic(topic.clone()).await {
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Vec::new(),
            result => result.map_err(session.context(format!("describing topic `{topic}`")))?.partitions,
        };
        warn_of_invalid_target(session, &topic, !partitions.is_empty()).await;
        let list = async |at| {
            let topic_partitions = partitions.iter().map(|partition| (topic.clone(), partition.index));
            session
                .request(
                    format!("listing the offsets of topic `{topic}`"),
                    session.client().list_offsets(topic_partitions, at),
                )
                .await
        };
        let (starts, ends) = (list(OffsetAt::Earliest).await?, list(OffsetAt::Latest).await?);
        let range = |(topic_partition, end): (TopicPartition, Option<Offset>)| {
            Some((topic_partition.clone(), (*starts.get(&topic_partition)?)?..end?))
        };
        let retained = ends.into_iter().filter_map(range).collect();
        Ok(Queue { group, topic, position_group: format!("{POSITION_GROUP_PREFIX}{group}"), retained })
    }

    /// The offsets that no redrive has processed, in the partitions that have any.
    pub async fn pending(
        &self,
        session: &dyn AdminSession,
    ) -> Result<BTreeMap<TopicPartition, Range<Offset>>, OperationError> {
        let positions = GroupOffsets { id: &self.position_group, is_share: false }.read(session).await?;
        let pending = self.retained.iter().map(|(partition, range)| {
            let position = positions.get(partition).and_then(|position| position.offset);
            (partition.clone(), position.map_or(range.start, |position| position.max(range.start))..range.end)
        });
        Ok(pending.filter(|(_, range)| !range.is_empty()).collect())
    }
}

/// Otherwise an empty listing would suggest that no record has failed.
async fn warn_of_invalid_target(session: &dyn AdminSession, topic: &Text, exists: bool) {
    let problem = if exists {
        // The command does not require the permission to describe the topic's configuration.
        let configs = session.client().configs(Resource::Topic(topic.clone())).await.unwrap_or_default();
        if Config::value_of(&configs, OPT_IN_CONFIG).is_none_or(|value| value.trim().eq_ignore_ascii_case("true")) {
            return;
        }
        format!("does not have {OPT_IN_CONFIG}=true")
    } else {
        "does not exist yet".to_owned()
    };
    let warning = format!("topic `{topic}` {problem}, so failed records may be waiting for it: see `vltava doctor`");
    session.warn(&warning);
}

/// As `jobs-2@17`.
pub fn location(partition: &TopicPartition, offset: Offset) -> String {
    format!("{}@{offset}", name(partition))
}
