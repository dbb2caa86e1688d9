//! The client's metadata cache: brokers, topics and partition leaders.

use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, PartitionIndex, Text, TopicId};

/// How long brokers may keep reporting an older leader epoch than one already seen. After that, the topic is assumed to
/// have been recreated since that epoch was committed.
const OUTDATED_MS_MAX: u64 = 60_000;

/// A broker and its advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The node id.
    pub node: NodeId,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// Its `broker.rack`, if set.
    pub rack: Option<Text>,
}

/// A partition's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition index.
    pub index: PartitionIndex,
    /// The leader, or `None` if there is none or it is unknown.
    pub leader: Option<NodeId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The assigned replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas.
    pub isr: Vec<NodeId>,
    /// The partition's error code in the metadata response.
    pub error: ErrorCode,
}

/// A topic's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic name.
    pub name: Text,
    /// The topic id, or zero if the broker reports none.
    pub id: TopicId,
    /// Whether it is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The topic's error code in the metadata response.
    pub error: ErrorCode,
    /// The partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

impl Topic {
    /// Returns the partition with this index.
    #[must_use]
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        let at = self.partitions.binary_search_by_key(&index, |partition| partition.index).ok()?;
        self.partitions.get(at)
    }
}

#[derive(Debug, Default)]
pub struct Metadata {
    pub brokers: BTreeMap<NodeId, Broker>,
    pub controller: Option<NodeId>,
    pub cluster_id: Option<Text>,
    topics: BTreeMap<Text, Topic>,
    names: BTreeMap<TopicId, Text>,
    /// Partitions with a known epoch newer than the brokers report, and until when that epoch is trusted.
    outdated: BTreeMap<(Text, PartitionIndex), Instant>,
}

impl Metadata {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name)
    }

    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Topic> {
        self.topics.get(self.names.get(&id)?.as_str())
    }

    /// Applies a metadata response. If all topics were requested, those that it omits are removed.
    pub fn update(&mut self, now: Instant, response: &wire::MetadataResponse, is_all_topics: bool) {
        let broker = |known: &wire::metadata_response::MetadataResponseBroker| {
            let node = NodeId(known.node_id);
            let port = u16::try_from(known.port).unwrap_or(0);
            (node, Broker { node, host: known.host.to_string(), port, rack: known.rack.clone() })
        };
        if !response.brokers.is_empty() {
            self.brokers = response.brokers.iter().map(broker).collect();
        }
        self.controller = Some(NodeId(response.controller_id)).filter(|node| node.0 >= 0);
        self.cluster_id.clone_from(&response.cluster_id);
        if is_all_topics {
            // The others stay, so that `update_topic` can compare their leader epochs.
            let listed: BTreeSet<&Text> = response.topics.iter().filter_map(|topic| topic.name.as_ref()).collect();
            self.topics.retain(|name, _| listed.contains(name));
            self.names.retain(|_, name| listed.contains(name));
        }
        for topic in &response.topics {
            self.update_topic(now, topic);
        }
    }

    /// Records a leader epoch seen for a partition, and invalidates a cached leader of an older one. Returns whether it
    /// did.
    pub fn outdate(&mut self, now: Instant, partition: &(Text, PartitionIndex), epoch: LeaderEpoch) -> bool {
        let topic = self.topics.get_mut(&partition.0);
        let known = topic.and_then(|topic| topic.partitions.iter_mut().find(|known| known.index == partition.1));
        // Old brokers report no epochs.
        let older = known.filter(|known| known.leader_epoch != LeaderEpoch::NONE && known.leader_epoch < epoch);
        let Some(older) = older else { return false };
        types::mark!("cached-leader-of-older-epoch");
        (older.leader, older.leader_epoch) = (None, epoch);
        self.outdated.insert(partition.clone(), now.plus_ms(OUTDATED_MS_MAX));
        true
    }

    fn update_topic(&mut self, now: Instant, topic: &wire::metadata_response::MetadataResponseTopic) {
        let Some(name) = topic.name.clone().map(|name| name.detached()) else { return };
        let before = self.topics.remove(&name);
        if let Some(before) = &before {
            self.names.remove(&before.id);
        }
        let mut partitions: Vec<Partition> = topic.partitions.iter().map(partition).collect();
        partitions.sort_by_key(|partition| partition.index);
        // Brokers learn of a change at different times, so ignore metadata that is older than the cached.
        for old in before.iter().filter(|before| before.id == topic.topic_id).flat_map(|before| &before.partitions) {
            let Ok(at) = partitions.binary_search_by_key(&old.index, |partition| partition.index) else { continue };
            let until = self.outdated.remove(&(name.clone(), old.index));
            if partitions[at].leader_epoch < old.leader_epoch && until.is_none_or(|until| now < until) {
                partitions[at] = old.clone();
                self.outdated.extend(until.map(|until| ((name.clone(), old.index), until)));
            }
        }
        if !topic.topic_id.is_zero() {
            self.names.insert(topic.topic_id, name.clone());
        }
        let known = Topic {
            name: name.clone(),
            id: topic.topic_id,
            is_internal: topic.is_internal,
            error: topic.error_code,
            partitions,
        };
        self.topics.insert(name, known);
    }
}

fn partition(known: &wire::metadata_response::MetadataResponsePartition) -> Partition {
    let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
    Partition {
        index: PartitionIndex(known.partition_index),
        leader: Some(NodeId(known.leader_id)).filter(|node| node.0 >= 0),
        leader_epoch: LeaderEpoch(known.leader_epoch),
        replicas: nodes(&known.replica_nodes),
        isr: nodes(&known.isr_nodes),
        error: known.error_code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    /// Each topic has one partition, whose leader's id is its epoch.
    fn response(topics: &[(&'static str, i32)]) -> wire::MetadataResponse {
        let topic = |&(name, epoch): &(&'static str, i32)| MetadataResponseTopic {
            name: Some(Text::from_static(name)),
            partitions: vec![MetadataResponsePartition { leader_id: epoch, leader_epoch: epoch, ..Default::default() }],
            ..Default::default()
        };
        wire::MetadataResponse { topics: topics.iter().map(topic).collect(), ..Default::default() }
    }

    #[test]
    fn a_response_for_all_topics_removes_topics_but_restores_no_older_leader() {
        let mut metadata = Metadata::default();
        metadata.update(Instant(0), &response(&[("kept", 2), ("deleted", 2)]), true);
        metadata.update(Instant(1), &response(&[("kept", 1)]), true);
        let leaders = metadata.topics().map(|topic| (topic.name.as_str(), topic.partitions[0].leader));
        assert_eq!(leaders.collect::<Vec<_>>(), [("kept", Some(NodeId(2)))]);
    }
}
