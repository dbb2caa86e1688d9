//! A cluster's topics and leaders, merged from several brokers because any one of them may be outdated.

use super::Peer;
use crate::{Error, Name, Result};
use client::admin::{DescribeTopics, Overview};
use client::{FetchTarget, Target, Topic};
use futures_util::future::join_all;
use metadata::Image;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Text, TopicId};

const SAMPLED_BROKERS: usize = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct Topology {
    pub cluster_id: Text,
    pub brokers: BTreeSet<NodeId>,
    /// A requested topic that is missing has its error.
    pub topics: BTreeMap<Text, Topic>,
}

/// Where a partition's requests go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub topic_id: TopicId,
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
}

impl Route {
    pub fn at(self, offset: Offset) -> FetchTarget {
        FetchTarget { topic: self.topic_id, offset, leader_epoch: self.leader_epoch }
    }
}

impl Peer {
    /// One broker's view of these topics, or of all.
    pub async fn overview(&self, target: Target, names: Option<Vec<Text>>) -> Result<Overview> {
        let overview = self.request(target, DescribeTopics { names }).await?;
        self.identify(&overview).map(|()| overview)
    }

    /// With `is_exhaustive`, every broker must respond. Otherwise a few are asked, and one must.
    pub async fn topology(&self, names: Option<Vec<Text>>, is_exhaustive: bool) -> Result<Topology> {
        let brokers = self.overview(Target::Any, Some(Vec::new())).await?.brokers;
        let count = if is_exhaustive { brokers.len() } else { brokers.len().min(SAMPLED_BROKERS) };
        let first = self.turn.replace(self.turn.get() + 1) % brokers.len().max(1);
        let asked = brokers.iter().cycle().skip(first).take(count);
        let (mut topology, mut failure) = (Topology::default(), Error::from("no broker is available".to_owned()));
        for overview in join_all(asked.map(|it| self.overview(Target::Node(it.node), names.clone()))).await {
            match overview {
                Ok(overview) => topology.merge(overview),
                Err(error) if is_exhaustive => return Err(error),
                Err(error) => failure = error,
            }
        }
        if topology.brokers.is_empty() { Err(failure) } else { Ok(topology) }
    }
}

impl Topology {
    fn merge(&mut self, overview: Overview) {
        self.cluster_id = overview.cluster_id.unwrap_or_default().detached();
        self.brokers.extend(overview.brokers.iter().map(|broker| broker.node));
        for topic in overview.topics {
            let Some(known) = self.topics.get_mut(&topic.name).filter(|known| known.error.is_ok()) else {
                self.topics.insert(topic.name.clone(), topic);
                continue;
            };
            for partition in topic.partitions.into_iter().filter(|_| topic.id == known.id) {
                match known.partitions.binary_search_by_key(&partition.index, |it| it.index) {
                    Ok(at) if known.partitions[at].leader_epoch < partition.leader_epoch => {
                        known.partitions[at] = partition
                    }
                    Ok(_) => {}
                    Err(at) => known.partitions.insert(at, partition),
                }
            }
        }
    }

    /// Kafka before 2.8 has no topic ids.
    pub fn is_recreated(&self, topic: &str, id: TopicId) -> bool {
        self.topics.get(topic).is_some_and(|it| !it.id.is_zero() && !id.is_zero() && it.id != id)
    }

    pub fn route(&self, (topic, index): &Name) -> Result<Route> {
        let missing = || Error::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "it does not exist");
        let topic = self.topics.get(topic).filter(|it| it.error != missing().code).ok_or_else(missing)?;
        Error::check(topic.error, None)?;
        let partition = topic.partition(*index).ok_or_else(missing)?;
        let leader = partition.leader.ok_or_else(|| Error::new(ErrorCode::LEADER_NOT_AVAILABLE, "it has no leader"))?;
        Ok(Route { topic_id: topic.id, leader, leader_epoch: partition.leader_epoch })
    }

    /// The partitions of a known topic that have a leader.
    pub fn routes(&self, topic: &Text) -> impl Iterator<Item = (Name, Route)> {
        partitions_of(&self.topics[topic]).filter_map(|name| self.route(&name).ok().map(|route| (name, route)))
    }
}

pub(crate) fn partitions_of(topic: &Topic) -> impl Iterator<Item = Name> {
    topic.partitions.iter().map(|it| (topic.name.clone(), it.index))
}

/// The partitions of a link's topic in this cluster, without a route if they have no leader.
pub(crate) fn local_routes<'a>(image: &'a Image, topic: &str) -> impl Iterator<Item = (Name, Option<Route>)> + use<'a> {
    image.mirrored_topic(topic).and_then(|entry| image.topic(entry.id)).into_iter().flat_map(|topic| {
        (0..).map(PartitionIndex).zip(&topic.partitions).map(|(index, partition)| {
            let route = |leader| Route { topic_id: topic.id, leader, leader_epoch: partition.leader_epoch };
            ((topic.name.clone(), index), partition.leader.map(route))
        })
    })
}
