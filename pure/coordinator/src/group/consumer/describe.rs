//! ConsumerGroupDescribe.

use super::member::{Member, by_topic};
use super::{Described, DescribedMember, DescribedTopic, Group, target};
use crate::group::cluster::Cluster;
use crate::group::command::Failure;
use crate::group::modern::{self, Protocol};
use crate::group::{Groups, Step};
use std::collections::BTreeSet;
use types::{Text, TopicPartition};

pub(super) fn describe(groups: &Groups, step: &Step, id: &Text) -> Result<Described, Failure> {
    let group = modern::find::<Group>(groups, id)?;
    let cluster = &*step.metadata.cluster;
    let member = |(id, Member { metadata, current }): (&Text, &Member)| DescribedMember {
        member: id.clone(),
        instance: metadata.instance.clone(),
        rack: metadata.rack.clone(),
        epoch: current.epoch,
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        topics: metadata.topics.iter().cloned().collect(),
        pattern: metadata.pattern.clone(),
        assignment: named(cluster, current.owned().collect::<BTreeSet<_>>()),
        target: named(cluster, group.target_of(id)),
        is_classic: metadata.classic.is_some(),
    };
    let metadata = group.members.values().map(|member| &*member.metadata);
    Ok(Described {
        state: group.state(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor: target::preferred_assignor(&cluster.consumer_config(id), metadata).name(),
        members: group.members.iter().map(member).collect(),
    })
}

/// Groups sorted partitions by topic, and leaves out deleted topics.
pub(super) fn named<'a>(
    cluster: &dyn Cluster,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Vec<DescribedTopic> {
    let topics = by_topic(partitions).into_iter().filter_map(|topic| {
        let name = cluster.topic_by_id(topic.topic)?.name;
        Some(DescribedTopic { id: topic.topic, name, partitions: topic.partitions })
    });
    topics.collect()
}
