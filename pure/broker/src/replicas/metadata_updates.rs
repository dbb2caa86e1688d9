//! Applies a metadata delta to this shard's replicas: creates and deletes them, and makes them leaders or followers.
//!
//! Active replicas change their role at once. Everything else follows in slices, or at a partition's next operation, so that a
//! change of many idle partitions does not delay the busy ones. Until then a replica acts as if the metadata had arrived later.

use crate::context::Context;
use crate::interface::Message;
use crate::replicas::{Event, Replicas, retention_pause};
use coordinator::group::DeletedTopic;
use metadata::config::ResourceKind;
use metadata::names;
use metadata::{Delta, Image, Topic, TopicChange};
use replica::{Completeness, Following, Leadership};
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionEpoch, PartitionIndex, ShardId, Text, TopicId, TopicPartition};

/// The most partitions that are updated before other inputs get a turn.
const SLICE: usize = 256;

/// The partitions whose replicas do not match the image yet.
#[derive(Default)]
pub(crate) struct Unapplied {
    /// These come first, because a new partition may need the name of their directory.
    removals: BTreeSet<TopicPartition>,
    updates: BTreeSet<TopicPartition>,
    /// The updates of partitions that did not exist when this node started.
    pub(super) created: BTreeSet<TopicPartition>,
    /// The images to acknowledge to shard 0 once all their slices are applied. `Some` while a `Message::ApplySlice` is on its way.
    unacknowledged: Option<Vec<u64>>,
}

impl Unapplied {
    pub fn is_empty(&self) -> bool {
        self.removals.is_empty() && self.updates.is_empty()
    }

    pub fn plan_slice(&mut self, context: &mut Context) {
        if !self.is_empty() && self.unacknowledged.is_none() {
            self.unacknowledged = Some(Vec::new());
            context.send_to_shard(context.me, Message::ApplySlice);
        }
    }

    /// The planned slice is due. Returns the images to pass to `acknowledge_image` again after it.
    pub fn begin_slice(&mut self) -> Vec<u64> {
        self.unacknowledged.take().unwrap_or_default()
    }

    pub fn acknowledge_image(&mut self, context: &mut Context, number: u64) {
        match &mut self.unacknowledged {
            Some(unacknowledged) => unacknowledged.push(number),
            None => context.send_to_shard(ShardId(0), Message::ImageSeen { number }),
        }
    }
}

/// A partition that the image assigns to this shard.
pub(super) struct Placed {
    pub partition: TopicPartition,
    pub topic: Text,
}

impl Replicas {
    /// Applies a metadata delta, which follows the image `last`, to this shard's replicas. Returns the deleted topics.
    pub(crate) fn apply(&mut self, context: &mut Context, last: &Image, delta: &Delta) -> Vec<DeletedTopic> {
        self.partition_memory.charge(context);
        if context.is_control_shard() {
            return Vec::new();
        }
        self.configure_remote(context);
        self.schemas.apply(&context.image, delta);
        if delta.changes_broker_settings() {
            self.configs.topics().into_iter().for_each(|topic| self.configure_topic(context, topic));
        }
        // Before the roles: a smaller ISR was decided under the `min.insync.replicas` of its time, and must not commit
        // under an older value.
        for resource in delta.configs.iter().filter(|resource| resource.kind == ResourceKind::Topic) {
            if let Some(topic) = context.image.topic_by_name(&resource.name).map(|topic| topic.id) {
                self.configure_topic(context, topic);
            }
        }
        self.throttles.configure(context);
        if !delta.brokers.is_empty() {
            // A follower that is already caught up may have become eligible for the ISR.
            let active = self.active_leaders();
            self.work.followed.extend(self.degraded.under_replicated().iter().chain(&active));
        }
        let mut deleted = Vec::new();
        let image = context.image.clone();
        for (&id, change) in &delta.topics {
            let all = |topic: &Topic| (0..topic.partition_count()).map(PartitionIndex);
            let topic = image.topic(id).map(AsRef::as_ref);
            match change {
                TopicChange::Created => {
                    debug_assert!(!self.table.has_topic(id), "a topic is created once");
                    self.note_changed(context, last, id, topic, topic.into_iter().flat_map(all));
                }
                TopicChange::Changed(indexes) => self.note_changed(context, last, id, topic, indexes.iter().copied()),
                TopicChange::Deleted(topic) => {
                    self.configs.forget(id);
                    self.directories.preferred.retain(|partition, _| partition.topic != id);
                    self.note_changed(context, last, id, None, all(topic));
                    deleted.push(DeletedTopic { name: topic.name.clone(), id });
                }
            }
        }
        for topic in self.partition_memory.take_unopened(context).into_iter().filter_map(|id| image.topic(id)) {
            self.unapplied.updates.extend(placed(context, topic).into_iter().map(|place| place.partition));
        }
        self.advance_phase(context);
        deleted
    }

    fn note_changed(
        &mut self,
        context: &mut Context,
        last: &Image,
        id: TopicId,
        topic: Option<&Topic>,
        indexes: impl Iterator<Item = PartitionIndex>,
    ) {
        let is_internal = topic.is_some_and(|topic| names::is_internal(&topic.name));
        for partition in indexes.map(|partition| TopicPartition { topic: id, partition }) {
            // The map no longer has a deleted topic.
            if topic.is_some() && context.shard_of(partition) != context.me {
                continue;
            }
            let is_placed = topic.is_some_and(|topic| has_replica(context, topic, partition.partition));
            let is_active = self.table.hosted(partition).map(|entry| entry.is_active());
            if is_placed && last.partition(partition).is_none() {
                self.unapplied.created.insert(partition);
            }
            match (is_placed, is_active) {
                (true, Some(is_active)) if is_active || is_internal => self.reconcile(context, partition),
                (true, _) => drop(self.unapplied.updates.insert(partition)),
                (false, Some(_)) => drop(self.unapplied.removals.insert(partition)),
                (false, None) => {}
            }
        }
    }

    pub(crate) fn apply_slice(&mut self, context: &mut Context) {
        for _ in 0..SLICE {
            let next = self.unapplied.removals.pop_first().or_else(|| self.unapplied.updates.pop_first());
            let Some(partition) = next else { break };
            self.reconcile(context, partition);
        }
        if self.unapplied.is_empty() {
            self.unapplied.created.clear();
        }
        self.advance_phase(context);
    }

    pub(super) fn awaits_removal(&self, partition: TopicPartition) -> bool {
        self.unapplied.removals.contains(&partition)
    }

    /// The next start would keep these replicas as strays.
    pub(super) fn apply_removals(&mut self, context: &mut Context) {
        while let Some(partition) = self.unapplied.removals.pop_first() {
            self.reconcile(context, partition);
        }
    }

    /// Updates a replica ahead of its slice.
    pub(super) fn apply_now(&mut self, context: &mut Context, partition: TopicPartition) {
        let Unapplied { removals, updates, .. } = &mut self.unapplied;
        let may_update = removals.is_empty() || self.table.hosted(partition).is_some();
        if removals.remove(&partition) || may_update && updates.remove(&partition) {
            self.reconcile(context, partition);
        }
    }

    /// Derives all configurations again, after a change that is not in the image.
    pub(crate) fn reconfigure(&mut self, context: &mut Context) {
        if !context.is_control_shard() && !context.stopping {
            self.configure_remote(context);
            self.configs.topics().into_iter().for_each(|topic| self.configure_topic(context, topic));
        }
    }

    /// Applies a topic's configuration to its logs.
    fn configure_topic(&mut self, context: &Context, id: TopicId) {
        let Some(topic) = context.image.topic(id) else { return };
        self.configs.forget(id);
        let all =
            (0..topic.partition_count()).map(|index| TopicPartition { topic: id, partition: PartitionIndex(index) });
        for partition in all.filter(|partition| context.shard_of(*partition) == context.me) {
            let config = self.configs.get(context, id, &topic.name);
            if let Some((_, moving)) = self.table.moving(partition) {
                moving.set_config(&config);
            }
            let holds_retention = self.work.cleaner.holds_retention(&self.table, partition);
            if let Some(replica) = self.table.replica(partition) {
                replica.set_config(config);
                if !holds_retention {
                    retention_pause::apply(context, replica);
                }
                self.touch(partition);
            }
        }
    }

    /// Makes a partition match the current image.
    pub(super) fn reconcile(&mut self, context: &mut Context, partition: TopicPartition) {
        let topic = context.image.topic(partition.topic);
        let place = topic.and_then(|topic| placed_one(context, topic, partition.partition));
        match (place, self.table.hosted(partition).is_some()) {
            (Some(_), true) => self.take_role(context, partition),
            (Some(place), false) => self.open_partition(context, place, None),
            (None, true) => {
                let code = match topic {
                    Some(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
                    None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                };
                self.drop_partition(context, partition, code);
                self.advance_phase(context);
            }
            (None, false) => {}
        }
    }

    /// Makes the replica leader or follower, according to the image.
    pub(crate) fn take_role(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.table.is_held(partition) {
            // The role is applied after the swap.
            return;
        }
        self.review_missing(context, partition);
        self.review_unreadable(context, partition);
        self.apply_cut(context, partition);
        let must_catch_up =
            self.remote.as_mut().is_some_and(|it| it.note_election(context, &self.directories, &self.table, partition));
        self.assume_role(context, partition, must_catch_up);
    }

    /// A replica that `must_catch_up` is the elected leader, but first needs records from remote storage.
    pub(super) fn assume_role(&mut self, context: &mut Context, partition: TopicPartition, must_catch_up: bool) {
        self.backpressure.note_role_change();
        let now = context.now.at;
        let image = context.image.clone();
        let Some(state) = image.partition(partition) else {
            return;
        };
        let Some(replica) = self.table.replica(partition) else {
            return;
        };
        let (led, serves) = (replica.is_leader(), replica.offline_reason().is_none());
        let is_elected = state.leader == Some(context.node.id);
        let leads = is_elected && !must_catch_up;
        if state.leader.is_none() || !serves || replica.completeness() == Completeness::Replaced {
            self.repairs.reconsider(partition);
        }
        self.repairs.reports.reconsider_scrub(partition, state.is_reassigning());
        if must_catch_up {
            replica.set_unclean_epoch(state.unclean_epoch);
            replica.await_leadership();
        } else if leads {
            replica.become_leader(
                now,
                &Leadership {
                    leader_epoch: state.leader_epoch,
                    partition_epoch: PartitionEpoch(state.partition_epoch),
                    isr: state.isr.clone(),
                    replicas: state.replicas.clone(),
                },
                &state.eligible_leader_replicas,
            );
            let rack_of = |node| image.broker(node)?.rack.as_ref();
            replica
                .set_racks(|node| rack_of(node).zip(context.node.rack.as_ref()).is_some_and(|(its, own)| its != own));
            if replica.is_checking_leadership() {
                self.work.followed.insert(partition);
            }
            // Until an ISR proposal ends the recovery, every restart waits for the bucket, and a reassignment that has added this
            // replica does not complete. There may be no follower whose fetch would cause one.
            let is_added = state.adding_replicas.contains(&context.node.id);
            if state.recovering && (is_added || state.replicas.len() == 1 && self.remote.is_some()) {
                replica.propose_unchanged_isr();
            }
        } else {
            replica.become_follower(Following {
                leader: state.leader,
                leader_epoch: state.leader_epoch,
                partition_epoch: PartitionEpoch(state.partition_epoch),
                unclean_epoch: state.unclean_epoch,
            });
            if !state.has_copy_on(context.node.id) {
                replica.sync_before_fetching();
            }
        }
        self.events.push(Event::Follows { partition, leader: state.leader.filter(|_| !is_elected && serves) });
        self.touch(partition);
        if leads && (state.replicas.len() > 1 || state.recovering) {
            self.work.followed.insert(partition);
        }
        self.coordinate(context, partition, led, leads);
        self.assignments.consider(context, &self.directories, &self.table, partition);
    }

    /// A coordinator runs on the leader of its partition.
    fn coordinate(&mut self, context: &mut Context, partition: TopicPartition, led: bool, leads: bool) {
        let name = context.image.topic(partition.topic).map(|topic| &*topic.name);
        if name.is_some_and(names::is_internal) {
            // A coordinator refuses writes until then.
            self.prepare_append(context, partition);
            self.events.extend((led != leads).then_some(Event::Coordinates { partition, leads }));
        }
    }
}

/// The partitions of a topic that this shard has a replica of.
pub(super) fn placed(context: &Context, topic: &Topic) -> Vec<Placed> {
    (0..topic.partition_count()).filter_map(|index| placed_one(context, topic, PartitionIndex(index))).collect()
}

pub(super) fn placed_one(context: &Context, topic: &Topic, index: PartitionIndex) -> Option<Placed> {
    let partition = TopicPartition { topic: topic.id, partition: index };
    let is_here = context.shard_of(partition) == context.me && has_replica(context, topic, index);
    is_here.then(|| Placed { partition, topic: topic.name.clone() })
}

fn has_replica(context: &Context, topic: &Topic, index: PartitionIndex) -> bool {
    topic.partition(index).is_some_and(|partition| partition.replicas.contains(&context.node.id))
}
