//! The changes between two images, so that the broker updates only what changed.

use crate::config::{Resource, ResourceKind};
use crate::generated::UserScramCredentialRecord;
use crate::image::{Image, Topic};
use crate::quotas::Entity;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{NodeId, PartitionIndex, Text, TopicId};

/// How a topic changed.
#[derive(Clone, Debug, PartialEq)]
pub enum TopicChange {
    Created,
    /// These partitions are new or changed.
    Changed(BTreeSet<PartitionIndex>),
    /// The topic before its deletion.
    Deleted(Arc<Topic>),
}

/// The changes between two images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Delta {
    pub topics: BTreeMap<TopicId, TopicChange>,
    /// Resources whose configurations changed; not those of deleted topics.
    pub configs: BTreeSet<Resource>,
    /// Brokers whose registration or condition changed.
    pub brokers: BTreeSet<NodeId>,
    /// Whether a controller registration changed.
    pub controllers: bool,
    pub features: bool,
    /// The resource patterns whose ACLs changed: resource type, pattern type and name.
    pub acls: BTreeSet<(i8, i8, Text)>,
    /// Users whose SCRAM credentials changed.
    pub users: BTreeSet<Text>,
    /// Whether the delegation tokens changed.
    pub tokens: bool,
    /// Entities whose quotas changed.
    pub quotas: BTreeSet<Entity>,
}

impl Delta {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Delta::default()
    }

    /// Whether the dynamic settings of any broker may have changed.
    #[must_use]
    pub fn changes_broker_settings(&self) -> bool {
        let is_state = |it: &Resource| {
            crate::condition::is_stored_in(it.kind, &it.name) || crate::mirror::is_stored_in(it.kind, &it.name)
        };
        self.configs.iter().any(|it| it.kind == ResourceKind::Broker && !is_state(it))
    }

    /// Compares two images, for when the records between them are not available.
    #[must_use]
    pub fn between(old: &Image, new: &Image) -> Delta {
        let mut delta = Delta { tokens: !old.users().tokens().eq(new.users().tokens()), ..Delta::default() };
        for topic in old.topics().filter(|topic| new.topic(topic.id).is_none()) {
            delta.topics.insert(topic.id, TopicChange::Deleted(topic.clone()));
        }
        for topic in new.topics() {
            let Some(before) = old.topic(topic.id) else {
                delta.topics.insert(topic.id, TopicChange::Created);
                continue;
            };
            let indexes = (0..topic.partition_count()).map(PartitionIndex);
            let changed = |index: &PartitionIndex| before.partition(*index) != topic.partition(*index);
            let changed: BTreeSet<PartitionIndex> = indexes.filter(changed).collect();
            if !changed.is_empty() {
                delta.topics.insert(topic.id, TopicChange::Changed(changed));
            }
        }
        let is_deleted =
            |resource: &Resource| resource.kind == ResourceKind::Topic && new.topic_by_name(&resource.name).is_none();
        let configured = old.configured().chain(new.configured()).map(|(resource, _)| resource);
        let changed = configured.filter(|resource| old.overrides(resource) != new.overrides(resource));
        delta.configs = changed.filter(|resource| !is_deleted(resource)).cloned().collect();
        let brokers = old.brokers().chain(new.brokers()).map(|broker| broker.id);
        let differs = |id: &NodeId| old.broker(*id) != new.broker(*id) || old.condition(*id) != new.condition(*id);
        delta.brokers = brokers.filter(differs).collect();
        delta.controllers = !old.controllers().eq(new.controllers());
        delta.features = !old.features().eq(new.features());
        let only_in = |one: &Image, other: &Image| {
            let rules = one.rules().iter().filter(|acl| other.rules().get(acl.id) != Some(*acl));
            rules.map(|acl| (acl.resource_type, acl.pattern_type, acl.resource_name.clone())).collect::<Vec<_>>()
        };
        delta.acls = only_in(old, new).into_iter().chain(only_in(new, old)).collect();
        let only_in = |one: &Image, other: &Image| {
            let is_unchanged = |known: &&Arc<UserScramCredentialRecord>| {
                other.users().credential(&known.name, known.mechanism) == Some(*known)
            };
            let users = one.users().credentials().filter(|known| !is_unchanged(known));
            users.map(|known| known.name.clone()).collect::<Vec<_>>()
        };
        delta.users = only_in(old, new).into_iter().chain(only_in(new, old)).collect();
        let limited = old.quotas().iter().chain(new.quotas().iter()).map(|(entity, _)| entity);
        delta.quotas = limited.filter(|entity| old.quotas().of(entity) != new.quotas().of(entity)).cloned().collect();
        delta
    }

    /// Adds the changes that followed this delta.
    pub fn merge(&mut self, later: Delta) {
        if self.is_empty() {
            *self = later;
            return;
        }
        for (id, change) in later.topics {
            match change {
                TopicChange::Created => self.created(id),
                TopicChange::Changed(partitions) => {
                    partitions.into_iter().for_each(|partition| self.changed(id, partition));
                }
                TopicChange::Deleted(topic) => self.deleted(topic),
            }
        }
        self.configs.extend(later.configs);
        self.brokers.extend(later.brokers);
        self.controllers |= later.controllers;
        self.features |= later.features;
        self.acls.extend(later.acls);
        self.users.extend(later.users);
        self.tokens |= later.tokens;
        self.quotas.extend(later.quotas);
    }

    pub(crate) fn created(&mut self, topic: TopicId) {
        self.topics.insert(topic, TopicChange::Created);
    }

    pub(crate) fn changed(&mut self, topic: TopicId, partition: PartitionIndex) {
        let change = self.topics.entry(topic).or_insert_with(|| TopicChange::Changed(BTreeSet::new()));
        if let TopicChange::Changed(partitions) = change {
            partitions.insert(partition);
        }
    }

    pub(crate) fn deleted(&mut self, topic: Arc<Topic>) {
        self.configs.remove(&Resource::topic(topic.name.clone()));
        if self.topics.get(&topic.id) == Some(&TopicChange::Created) {
            self.topics.remove(&topic.id);
        } else {
            self.topics.insert(topic.id, TopicChange::Deleted(topic));
        }
    }
}
