//! Reads the records that a share group gave up on, and sends them back.

pub mod letter;
mod originals;
pub mod redrive;
pub mod scan;

use crate::error::OperationError;
use crate::group_offsets::GroupOffsets;
use crate::session::AdminSession;
use crate::text::name;
use metadata::dead_letters::default_topic;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use vltava_client::{
    ConfigEntry, ConfigResource, ConfigSource, ErrorCode, Offset, OffsetSpec, Text, Topic, TopicPartition,
};

/// With a share group's id, names the consumer group whose committed offsets say which letters were sent back.
pub const POSITION_GROUP_PREFIX: &str = "vltava-redrive.";
pub const TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const OPT_IN_CONFIG: &str = "errors.deadletterqueue.group.enable";
const POLL_WAIT: Duration = Duration::from_millis(100);

/// A group's dead-letter topic as it was when the command started. Later letters are left for the next run, so that a
/// record which fails again is not sent in a loop.
pub struct Queue<'a> {
    pub group: &'a str,
    /// The topic that the group names, or else the default ones of its source topics, separated by commas.
    pub topic: Text,
    /// Those of them that exist.
    pub topics: Vec<Text>,
    pub position_group: String,
    /// Each partition's offsets from its log start to its end. Empty if the topic has not been created yet.
    pub retained: BTreeMap<TopicPartition, Range<Offset>>,
}

impl<'a> Queue<'a> {
    pub async fn open(session: &dyn AdminSession, group: &'a str) -> Result<Queue<'a>, OperationError> {
        let doing = format!("describing the configuration of group `{group}`");
        let configs = session.request(doing, session.client().configs(ConfigResource::Group(group.into()))).await?;
        let named = configs.iter().find(|config| config.name == TOPIC_CONFIG && config.source == ConfigSource::Group);
        let names = match named {
            Some(config) => Vec::from_iter(config.value.as_deref().filter(|topic| !topic.is_empty()).map(Text::from)),
            None => default_topics(session, group).await?,
        };
        if names.is_empty() {
            return Err(OperationError::missing(format!(
                "group `{group}` has no dead-letter topic: set one with `vltava config alter --group {group} \
                 {TOPIC_CONFIG}=TOPIC`"
            )));
        }
        let topic = Text::from(names.iter().map(Text::as_str).collect::<Vec<_>>().join(", "));
        let (mut topics, mut partitions) = (Vec::new(), Vec::new());
        for name in names {
            let found = describe(session, &name).await?;
            if named.is_some() {
                warn_of_invalid_target(session, &name, found.is_some()).await;
            }
            partitions.extend(found.iter().flat_map(|it| &it.partitions).map(|it| (name.clone(), it.index)));
            topics.extend(found.map(|_| name));
        }
        if named.is_none() && topics.is_empty() {
            session.warn(&format!("`{topic}` does not exist: a default topic is created with its first dead letter"));
        }
        let list = async |at| {
            let topic_partitions = partitions.iter().cloned();
            session
                .request(
                    format!("listing the offsets of topic `{topic}`"),
                    session.client().list_offsets(topic_partitions, at),
                )
                .await
        };
        let (starts, ends) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
        let range = |(topic_partition, end): (TopicPartition, Option<Offset>)| {
            Some((topic_partition.clone(), (*starts.get(&topic_partition)?)?..end?))
        };
        let retained = ends.into_iter().filter_map(range).collect();
        Ok(Queue { group, topic, topics, position_group: format!("{POSITION_GROUP_PREFIX}{group}"), retained })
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

/// The default dead-letter topics of the topics that the group reads, whether or not they exist.
async fn default_topics(session: &dyn AdminSession, group: &str) -> Result<Vec<Text>, OperationError> {
    let offsets = match session.client().share_offsets(group).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => return Ok(Vec::new()),
        result => result.map_err(session.context(format!("fetching the offsets of group `{group}`")))?,
    };
    let mut names = Vec::new();
    for source in offsets.into_iter().map(|((topic, _), _)| topic).collect::<BTreeSet<Text>>() {
        names.extend(describe(session, &source).await?.and_then(|topic| default_topic(&topic.name, topic.id)));
    }
    Ok(names)
}

/// `None` if the topic does not exist.
async fn describe(session: &dyn AdminSession, topic: &Text) -> Result<Option<Topic>, OperationError> {
    match session.client().topic(topic.clone()).await {
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        result => result.map(Some).map_err(session.context(format!("describing topic `{topic}`"))),
    }
}

/// Otherwise an empty listing would suggest that no record has failed.
async fn warn_of_invalid_target(session: &dyn AdminSession, topic: &Text, exists: bool) {
    let problem = if exists {
        // The command does not require the permission to describe the topic's configuration.
        let configs = session.client().configs(ConfigResource::Topic(topic.clone())).await.unwrap_or_default();
        if ConfigEntry::value_of(&configs, OPT_IN_CONFIG).is_none_or(|value| value.trim().eq_ignore_ascii_case("true"))
        {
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
