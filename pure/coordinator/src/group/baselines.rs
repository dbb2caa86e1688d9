//! Tells the partitions that were added to a topic from those that it had when a group began to consume it.
//!
//! A consumer without a committed offset follows `auto.offset.reset`. With `latest`, it would skip what an added
//! partition received before the consumer noticed it. So each group stores a *baseline* for each topic that it subscribes
//! to or has offsets in: the topic's number of partitions at that time. OffsetFetch returns the beginning of a later
//! partition until the group commits there.
//!
//! A topic that members subscribe to before it exists has a baseline of no partitions, so they read it from its beginning.
//! The same holds for a new topic that a pattern matches. Most clients resolve patterns themselves, so the coordinator only
//! sees that a running group subscribes to a topic soon after its creation, and takes that for a match.
//!
//! Adding a partition writes nothing here. It therefore does not matter whether the group has members at that moment,
//! whether its coordinator is loaded, or which broker learns of the partition first.
//!
//! Baselines follow from the rest of a group's state, and are brought up to date after each decision that has changed it,
//! before its replies are sent. Their records are never part of a transaction. Kafka and older releases skip them, and
//! loading deletes those that such a coordinator has left behind.

use super::cluster::{Cluster, NEW_TOPIC_MS, Topic};
use super::state::{Group, State};
use super::{Coordinator, Decision, GroupType, Timer, Undo, records};
use std::collections::{BTreeMap, BTreeSet};
use types::limits::TOPIC_NAME_BYTES_MAX;
use types::{Instant, Now, PartitionIndex, Text, Uuid};

/// The delay after a failed append.
const RETRY_MS: u64 = 1_000;
/// A group's slot in the map, and a topic's slot in its vector with the name's allocation.
const GROUP_BYTES: usize = 256;
const TOPIC_BYTES: usize = 2 * size_of::<(Text, Baseline)>() + SHORT_NAME_BYTES;
const SHORT_NAME_BYTES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Baseline {
    /// Zero while the topic does not exist. It then applies to the next topic of its name.
    pub topic: Uuid,
    /// The number of partitions when the group began to consume the topic.
    pub partitions: i32,
    /// The added partitions whose offsets were deleted or have expired, in order. The group may have read them.
    pub excluded: Vec<PartitionIndex>,
}

impl Baseline {
    const AWAITED: Baseline = Baseline { topic: Uuid::ZERO, partitions: 0, excluded: Vec::new() };

    fn applies_to(&self, topic: Uuid) -> bool {
        self.topic == topic || self.topic.is_zero()
    }

    /// Whether the group starts at the beginning of this partition, which need not exist yet.
    pub fn is_added(&self, partition: PartitionIndex) -> bool {
        partition.0 >= self.partitions && self.excluded.binary_search(&partition).is_err()
    }
}

/// The partitions whose offsets were deleted, by topic.
type Deleted = BTreeMap<Text, Vec<PartitionIndex>>;

/// The groups whose baselines may be out of date.
#[derive(Debug, Default)]
pub struct Outdated(BTreeMap<Text, Deleted>);

impl Outdated {
    fn merge(&mut self, other: Outdated) {
        for (group, deleted) in other.0 {
            let known = self.0.entry(group).or_default();
            deleted.into_iter().for_each(|(topic, partitions)| known.entry(topic).or_default().extend(partitions));
        }
    }
}

/// They are kept apart from the groups, which a conversion or a compacted log can remove and create again.
#[derive(Debug, Default)]
pub(super) struct Baselines {
    /// Sorted by topic. Most groups have one, for which a map would take several times the memory.
    by_group: BTreeMap<Text, Vec<(Text, Baseline)>>,
    /// The memory of the `excluded` lists and long names of a group that has any, so that its size is known without visiting its topics.
    extra_bytes: BTreeMap<Text, usize>,
    outdated: Outdated,
    /// What waits for `Timer::Baselines`.
    postponed: Outdated,
}

impl Baselines {
    fn of(&self, group: &Text) -> &[(Text, Baseline)] {
        self.by_group.get(group).map_or(&[], Vec::as_slice)
    }

    fn stored(&self, group: &Text, topic: &Text) -> Option<&Baseline> {
        let all = self.of(group);
        all.binary_search_by(|(name, _)| name.cmp(topic)).ok().map(|at| &all[at].1)
    }

    /// The baseline that applies to the topic with this id.
    pub fn get(&self, cluster: &dyn Cluster, group: &Text, name: &Text, id: Uuid) -> Option<&Baseline> {
        self.stored(group, name).filter(|baseline| baseline.applies_to(id) && !cluster.has_kafka_brokers())
    }

    /// The added partitions that exist and have no committed offset, by topic. A topic without any is omitted.
    pub fn unread<'a>(
        &'a self,
        cluster: &'a dyn Cluster,
        group: &'a Group,
    ) -> impl Iterator<Item = (&'a Text, Uuid, Vec<PartitionIndex>)> {
        self.of(&group.id).iter().filter_map(move |(name, stored)| {
            let topic = cluster.topic(name).filter(|topic| topic.partitions > stored.partitions)?;
            let (baseline, offsets) = (self.get(cluster, &group.id, name, topic.id)?, group.offsets.get(name));
            let has_offset = |at: &PartitionIndex| offsets.is_some_and(|offsets| offsets.contains_key(at));
            let later = (baseline.partitions..topic.partitions).map(PartitionIndex);
            let unread = Vec::from_iter(later.filter(|at| baseline.is_added(*at) && !has_offset(at)));
            (!unread.is_empty()).then_some((name, topic.id, unread))
        })
    }

    pub fn memory_bytes(&self, group: &Text) -> usize {
        let extra_bytes = self.extra_bytes.get(group).copied().unwrap_or(0);
        self.by_group.get(group).map_or(0, |all| GROUP_BYTES + all.len() * TOPIC_BYTES + extra_bytes)
    }

    pub fn replay(&mut self, group: Text, topic: Text, baseline: Option<Baseline>) {
        let name_bytes = topic.len().saturating_sub(SHORT_NAME_BYTES);
        let bytes =
            |baseline: Option<&Baseline>| baseline.map_or(0, |it| name_bytes + size_of_val(it.excluded.as_slice()));
        let others = self.extra_bytes.remove(&group).unwrap_or(0) - bytes(self.stored(&group, &topic));
        let total = others + bytes(baseline.as_ref());
        if total > 0 {
            self.extra_bytes.insert(group.clone(), total);
        }
        let all = self.by_group.entry(group.clone()).or_default();
        match (all.binary_search_by(|(name, _)| name.cmp(&topic)), baseline) {
            (Ok(at), Some(baseline)) => all[at].1 = baseline,
            (Ok(at), None) => drop(all.remove(at)),
            (Err(at), Some(baseline)) => {
                all.reserve_exact(usize::from(all.is_empty()));
                all.insert(at, (topic, baseline));
            }
            (Err(_), None) => {}
        }
        if all.is_empty() {
            self.by_group.remove(&group);
        }
    }

    pub fn outdate(&mut self, group: &Text) {
        if !self.outdated.0.contains_key(group) {
            self.outdated.0.insert(group.detached(), Deleted::new());
        }
    }

    /// Outdates the groups that have a baseline in a topic that `is_affected`.
    pub fn outdate_topics(&mut self, is_affected: impl Fn(&Text) -> bool) {
        for (group, _) in self.by_group.iter().filter(|(_, all)| all.iter().any(|(topic, _)| is_affected(topic))) {
            self.outdated.0.entry(group.clone()).or_default();
        }
    }

    pub fn offset_deleted(&mut self, group: &Text, topic: &Text, partition: PartitionIndex) {
        self.outdated.0.entry(group.clone()).or_default().entry(topic.clone()).or_default().push(partition);
    }

    /// Returns the timer after which to call `resume`, and its delay.
    pub fn postpone(&mut self, outdated: Outdated) -> (Timer, u64) {
        self.postponed.merge(outdated);
        (Timer::Baselines, RETRY_MS)
    }

    pub fn resume(&mut self) {
        self.outdated.merge(std::mem::take(&mut self.postponed));
    }
}

impl Coordinator {
    /// The records that bring the baselines up to date, if they are not.
    pub(super) fn update_baselines(&mut self, now: Now) -> Option<Decision> {
        let outdated = std::mem::take(&mut self.baselines.outdated);
        let (cluster, mut changes) = (&*self.metadata.cluster, Vec::new());
        for (id, deleted) in &outdated.0 {
            let group = self.groups.get(id).filter(|group| group.group_type() != GroupType::Share);
            let mut topics = group.map(Group::consumed_topics).unwrap_or_default();
            topics.extend(self.baselines.of(id).iter().map(|(topic, _)| topic));
            for name in topics {
                let stored = self.baselines.stored(id, name);
                let deleted = deleted.get(name).map_or(&[][..], Vec::as_slice);
                let wanted = group.and_then(|group| match cluster.topic(name) {
                    Some(topic) if stored.is_none() && group.has_found(cluster, &topic, now.at) => {
                        Some(Baseline { topic: topic.id, ..Baseline::AWAITED })
                    }
                    Some(topic) => group.baseline(&topic, stored, deleted),
                    None => group.awaits(name, stored).then_some(Baseline::AWAITED),
                });
                // Beside Kafka, the group's behavior would depend on which broker coordinates it.
                if wanted.as_ref() != stored && (stored.is_some() || !cluster.has_kafka_brokers()) {
                    changes.push(records::baseline(id, name, wanted.as_ref()));
                }
            }
        }
        (!changes.is_empty()).then(|| {
            self.run(now, |_, step| {
                step.out.records = changes;
                step.out.undo.push(Undo::Baselines(outdated));
            })
        })
    }
}

impl Group {
    /// Call it when members may have joined or left.
    pub(super) fn note_members(&mut self, now: Instant) {
        self.running_since = (!self.is_empty()).then(|| self.running_since.unwrap_or(now));
    }

    /// Whether it subscribes to a new topic, which was created while it had members.
    fn has_found(&self, cluster: &dyn Cluster, topic: &Topic, now: Instant) -> bool {
        let times = self.running_since.zip(cluster.created_at(topic.id));
        times.is_some_and(|(since, created)| since < created && now.ms_since(created) < NEW_TOPIC_MS)
            && self.has_subscriber(&topic.name)
    }

    fn consumed_topics(&self) -> BTreeSet<&Text> {
        let mut topics = BTreeSet::from_iter(self.offsets.keys().chain(self.subscribed.iter().flatten()));
        topics.extend(self.pending_offsets.partitions().map(|(topic, _)| topic));
        topics.extend(self.modern.iter().flat_map(|modern| modern.subscribed_topics()));
        topics
    }

    /// The baseline that the group should have. `deleted` are the partitions that have just lost their offsets.
    fn baseline(&self, topic: &Topic, stored: Option<&Baseline>, deleted: &[PartitionIndex]) -> Option<Baseline> {
        let Some(stored) = stored.filter(|stored| stored.applies_to(topic.id)) else {
            let first = Baseline { topic: topic.id, partitions: topic.partitions, excluded: Vec::new() };
            return self.consumes(topic).then_some(first);
        };
        if !self.consumes(topic) && !(self.is_between_members() && deleted.is_empty()) {
            return None;
        }
        let mut excluded = BTreeSet::from_iter(stored.excluded.iter().copied());
        excluded.extend(deleted.iter().filter(|at| stored.is_added(**at)));
        // A restore can bring a topic back with fewer partitions.
        excluded.retain(|at| at.0 < topic.partitions);
        let partitions = stored.partitions.min(topic.partitions);
        Some(Baseline { topic: topic.id, partitions, excluded: Vec::from_iter(excluded) })
    }

    /// Whether the group will consume a topic of this name, which does not exist.
    fn awaits(&self, name: &Text, stored: Option<&Baseline>) -> bool {
        name.len() <= TOPIC_NAME_BYTES_MAX
            && (self.has_subscriber(name) || self.is_between_members() && stored == Some(&Baseline::AWAITED))
    }

    /// Members that have left without a commit may return to their topics.
    fn is_between_members(&self) -> bool {
        self.is_empty() || self.modern.is_none() && self.state() != State::Stable
    }

    fn has_subscriber(&self, topic: &Text) -> bool {
        match &self.modern {
            Some(modern) => modern.is_subscribed(topic),
            None => self.subscribed.as_ref().is_some_and(|topics| topics.contains(topic)),
        }
    }

    fn consumes(&self, topic: &Topic) -> bool {
        let mut offsets = self.offsets.get(&topic.name).into_iter().flat_map(BTreeMap::values);
        self.has_subscriber(&topic.name)
            || offsets.any(|committed| !committed.is_of_other_topic(topic.id))
            || self.pending_offsets.partitions().any(|(name, _)| *name == topic.name)
    }
}
