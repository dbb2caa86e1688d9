//! Stores links as dynamic configs of the broker id -3, for the reasons given in `cluster_state`.
//!
//! | Name | Value |
//! |---|---|
//! | `vltava.link.NAME` | `EPOCH IS_PAUSED REFUSAL`, then the lines of the `Spec` |
//! | `vltava.topic.NAME` | `LINK TOPIC_ID SOURCE_TOPIC_ID SINCE_MS PHASE` |
//! | `vltava.stop.TOPIC_ID.PARTITION` | The reason |
//! | `vltava.cut.TOPIC_ID.PARTITION` | `LEADER_EPOCH STABLE OFFSET END` |
//! | `vltava.acl.ACL_ID` | The link that has copied the ACL |

use super::{Cut, Link, MirroredTopic, Phase, Spec};
use crate::Record;
use crate::cluster_state::broker_config_record;
use crate::config::ResourceKind;
use imbl::OrdMap;
use std::fmt;
use std::sync::Arc;
use types::{LeaderEpoch, Offset, PartitionIndex, Text, Timestamp, TopicPartition, Uuid};

const BROKER_ID: &str = "-3";
const LINK: &str = "vltava.link.";
const TOPIC: &str = "vltava.topic.";
const STOP: &str = "vltava.stop.";
const CUT: &str = "vltava.cut.";
const ACL: &str = "vltava.acl.";
const REASON_CHARS_MAX: usize = 2_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Mirrors {
    pub links: OrdMap<Text, Arc<Link>>,
    pub topics: OrdMap<Text, MirroredTopic>,
    pub stops: OrdMap<TopicPartition, Text>,
    pub cuts: OrdMap<TopicPartition, (LeaderEpoch, Cut)>,
    pub acls: OrdMap<Uuid, Text>,
}

impl Mirrors {
    /// Applies a config of the broker id -3. An unreadable value counts as absent.
    pub fn apply(&mut self, key: &str, value: Option<&str>) {
        if let Some(name) = key.strip_prefix(LINK) {
            set(&mut self.links, name.into(), value.and_then(|text| parse_link(name, text)).map(Arc::new));
        } else if let Some(name) = key.strip_prefix(TOPIC) {
            set(&mut self.topics, name.into(), value.and_then(parse_topic));
        } else if let Some(partition) = key.strip_prefix(STOP).and_then(parse_partition) {
            set(&mut self.stops, partition, value.map(Text::from));
        } else if let Some(partition) = key.strip_prefix(CUT).and_then(parse_partition) {
            set(&mut self.cuts, partition, value.and_then(parse_cut));
        } else if let Some(id) = key.strip_prefix(ACL).and_then(Uuid::parse) {
            set(&mut self.acls, id, value.map(Text::from));
        }
    }
}

fn set<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

/// Whether the configs of this resource hold the links.
#[must_use]
pub fn is_stored_in(kind: ResourceKind, name: &str) -> bool {
    kind == ResourceKind::Broker && name == BROKER_ID
}

pub(crate) fn link_record(name: &str, link: Option<&Link>) -> Record {
    let text = |it: &Link| format!("{} {} {}\n{}", it.epoch, it.is_paused, one_line(&it.refusal), it.spec);
    broker_config_record(BROKER_ID, &format!("{LINK}{name}"), link.map(text))
}

pub(crate) fn topic_record(name: &str, topic: Option<&MirroredTopic>) -> Record {
    let text = |it: &MirroredTopic| format!("{} {} {} {} {}", it.link, it.id, it.source_id, it.since, it.phase.name());
    broker_config_record(BROKER_ID, &format!("{TOPIC}{name}"), topic.map(text))
}

/// Stops the copy of a partition for good, or with `None` forgets that.
#[must_use]
pub fn stop_record(TopicPartition { topic, partition }: TopicPartition, reason: Option<&str>) -> Record {
    broker_config_record(BROKER_ID, &format!("{STOP}{topic}.{partition}"), reason.map(one_line))
}

pub(crate) fn cut_record(
    TopicPartition { topic, partition }: TopicPartition,
    cut: Option<(LeaderEpoch, Cut)>,
) -> Record {
    let text = cut.map(|(epoch, cut)| format!("{epoch} {cut}"));
    broker_config_record(BROKER_ID, &format!("{CUT}{topic}.{partition}"), text)
}

pub(crate) fn acl_record(id: Uuid, link: Option<&str>) -> Record {
    broker_config_record(BROKER_ID, &format!("{ACL}{id}"), link)
}

fn one_line(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

fn parse_link(name: &str, text: &str) -> Option<Link> {
    let (head, spec) = text.split_once('\n')?;
    let mut words = head.splitn(3, ' ');
    let (epoch, is_paused) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(Link { name: name.into(), epoch, is_paused, refusal: words.next()?.to_owned(), spec: Spec::parse(spec).ok()? })
}

fn parse_topic(text: &str) -> Option<MirroredTopic> {
    let mut words = text.split(' ');
    let (link, id, source_id) = (words.next()?.into(), Uuid::parse(words.next()?)?, Uuid::parse(words.next()?)?);
    let since = Timestamp(words.next()?.parse().ok()?);
    Some(MirroredTopic { link, id, source_id, since, phase: Phase::named(words.next()?)? })
}

fn parse_cut(text: &str) -> Option<(LeaderEpoch, Cut)> {
    let (epoch, cut) = text.split_once(' ')?;
    Some((LeaderEpoch(epoch.parse().ok()?), Cut::parse(cut)?))
}

impl Cut {
    /// Reads the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Cut> {
        let mut offsets = text.split(' ').map(|word| word.parse().ok().map(Offset));
        let cut = Cut { stable: offsets.next()??, offset: offsets.next()??, end: offsets.next()?? };
        [Offset::ZERO, cut.stable, cut.offset, cut.end].is_sorted().then_some(cut)
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.stable, self.offset, self.end)
    }
}

fn parse_partition(text: &str) -> Option<TopicPartition> {
    let (topic, index) = text.rsplit_once('.')?;
    Some(TopicPartition { topic: Uuid::parse(topic)?, partition: PartitionIndex(index.parse().ok()?) })
}
