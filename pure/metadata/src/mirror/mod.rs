//! Mirror links and their topics. A link copies topics from another cluster, its source, with their offsets.
//!
//! The `mirror` crate does the copying. The metadata only says what to copy, and which topics are read-only.

mod change;
mod spec;
mod stored;

pub use change::{Action, Altered, Change, SourceTopic};
pub use spec::{Patterns, Source, Spec, is_followed};
pub(crate) use stored::{Mirrors, acl_record, cut_record, link_record, topic_record};
pub use stored::{is_stored_in, stop_record};

use crate::{Image, Record, Topic};
use std::sync::Arc;
use types::{LeaderEpoch, Offset, PartitionIndex, Text, Timestamp, TopicId, TopicPartition};

/// The broker setting with the directory of the sources' properties files.
pub const SOURCES_DIR: &str = "vltava.mirror.sources.dir";

/// Why the partitions of a diverged topic are stopped. The text is stored, and identifies that state.
pub(crate) const DIVERGED: &str =
    "it may have records that the source lacks. Save and remove them with `vltava mirror set-aside LINK --to DIR`";

/// The diverged records that a failback removes from a partition: those from `offset` to `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The transactions that began below this have the same outcome in the source.
    pub stable: Offset,
    pub offset: Offset,
    pub end: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub name: Text,
    /// Rises with each change of the link or of a topic's phase, and fences requests that were decided before. It starts at a
    /// random value, so that no two links share one.
    pub epoch: i64,
    pub is_paused: bool,
    /// Why the last planned promotion was refused; empty if it was not.
    pub refusal: String,
    pub spec: Spec,
}

/// A topic of a link. The entry outlives the topic, so that a link does not copy a promoted topic again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    pub link: Text,
    pub id: TopicId,
    /// Zero if the source has no topic ids.
    pub source_id: TopicId,
    /// When the copy began.
    pub since: Timestamp,
    pub phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Mirroring,
    /// A planned promotion waits for the final safe point. If it is refused, the topic returns to `Mirroring`.
    Finishing,
    /// Nothing more is copied, and open transactions are being aborted.
    Stopping(Promotion),
    Promoted(Promotion),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion {
    Planned,
    Failover,
}

impl Phase {
    pub const ALL: [Phase; 6] = [
        Phase::Mirroring,
        Phase::Finishing,
        Phase::Stopping(Promotion::Planned),
        Phase::Stopping(Promotion::Failover),
        Phase::Promoted(Promotion::Planned),
        Phase::Promoted(Promotion::Failover),
    ];

    /// Its name in the metadata and for users.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Phase::Mirroring => "mirroring",
            Phase::Finishing => "finishing",
            Phase::Stopping(Promotion::Planned) => "promoting",
            Phase::Stopping(Promotion::Failover) => "failing-over",
            Phase::Promoted(Promotion::Planned) => "promoted",
            Phase::Promoted(Promotion::Failover) => "failed-over",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Option<Phase> {
        Phase::ALL.into_iter().find(|phase| phase.name() == name)
    }

    #[must_use]
    pub fn is_copying(self) -> bool {
        matches!(self, Phase::Mirroring | Phase::Finishing)
    }

    #[must_use]
    pub fn is_read_only(self) -> bool {
        !matches!(self, Phase::Promoted(_))
    }
}

impl MirroredTopic {
    /// The error message for a client that tries to change the topic.
    #[must_use]
    pub fn read_only_message(&self, topic: &str) -> String {
        format!("Topic {topic} is a read-only mirror until `vltava mirror promote {}`.", self.link)
    }
}

impl Image {
    pub fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.mirrors().links.values()
    }

    #[must_use]
    pub fn link(&self, name: &str) -> Option<&Arc<Link>> {
        self.mirrors().links.get(name)
    }

    /// By name, including those that were deleted here.
    pub fn link_topics<'a>(&'a self, link: &'a str) -> impl Iterator<Item = (&'a Text, &'a MirroredTopic)> {
        self.mirrors().topics.iter().filter(move |(_, topic)| topic.link == *link)
    }

    /// The entry under a name, even if its topic was deleted.
    #[must_use]
    pub fn mirrored_topic(&self, name: &str) -> Option<&MirroredTopic> {
        self.mirrors().topics.get(name)
    }

    /// An existing topic of a link, in any phase.
    #[must_use]
    pub fn mirror_of(&self, id: TopicId) -> Option<(&Arc<Topic>, &MirroredTopic)> {
        // Every produce request comes here.
        if self.mirrors().topics.is_empty() {
            return None;
        }
        let topic = self.topic(id)?;
        Some((topic, self.mirrored_topic(&topic.name).filter(|mirrored| mirrored.id == id)?))
    }

    /// As `mirror_of`, until the topic is promoted.
    #[must_use]
    pub fn read_only_mirror(&self, id: TopicId) -> Option<(&Arc<Topic>, &MirroredTopic)> {
        self.mirror_of(id).filter(|(_, mirrored)| mirrored.phase.is_read_only())
    }

    /// Whether the link still follows its source: it has no topic yet, or one that is being copied.
    #[must_use]
    pub fn is_link_open(&self, link: &str) -> bool {
        self.link_topics(link).next().is_none() || self.link_topics(link).any(|(_, topic)| topic.phase.is_copying())
    }

    /// The link whose source assigns the schema ids.
    #[must_use]
    pub fn schema_link(&self) -> Option<&Arc<Link>> {
        self.links().find(|link| link.spec.copies_schemas && self.is_link_open(&link.name))
    }

    /// Why a partition can never be copied further.
    #[must_use]
    pub fn mirror_stop(&self, partition: TopicPartition) -> Option<&Text> {
        self.mirrors().stops.get(&partition)
    }

    /// Whether the topic waits for its diverged records to be set aside.
    #[must_use]
    pub fn is_diverged(&self, topic: &MirroredTopic) -> bool {
        let first = TopicPartition { topic: topic.id, partition: PartitionIndex(0) };
        topic.phase.is_copying()
            && self.topic(topic.id).is_some()
            && self.mirror_stop(first).is_some_and(|reason| *reason == *DIVERGED)
    }

    /// With the first leader epoch after it. A log that has no record of that epoch must end at the cut.
    #[must_use]
    pub fn mirror_cut(&self, partition: TopicPartition) -> Option<(LeaderEpoch, Cut)> {
        self.mirrors().cuts.get(&partition).copied()
    }

    /// Whether a link's request was decided before the link's last change, or after a change that this image lacks.
    #[must_use]
    pub fn fences_link_epoch(&self, epoch: i64) -> bool {
        self.links().all(|link| link.epoch != epoch)
    }
}

/// The records that pause a link. They also cancel a planned promotion, which could not finish.
#[must_use]
pub fn pause_records(image: &Image, link: &Link) -> Vec<Record> {
    let finishing = image.link_topics(&link.name).filter(|(_, topic)| topic.phase == Phase::Finishing);
    let cancel = |(name, topic): (&Text, &MirroredTopic)| {
        topic_record(name, Some(&MirroredTopic { phase: Phase::Mirroring, ..topic.clone() }))
    };
    let mut records = Vec::from_iter(finishing.map(cancel));
    let refusal = if records.is_empty() { String::new() } else { "the link was paused".to_owned() };
    let paused = Link { epoch: link.epoch + 1, is_paused: true, refusal, ..link.clone() };
    records.push(link_record(&link.name, Some(&paused)));
    records
}
