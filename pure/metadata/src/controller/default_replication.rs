//! Keeps each topic's [`Replication`] and its implied `min.insync.replicas` in step with its replicas and with explicit settings, and
//! adds replicas to growing topics.
//!
//! The minimum rises only once every partition has its third replica in sync, so that writes continue while replicas are copied.
//!
//! | A topic without settings | Replicas | State | `min.insync.replicas` |
//! |---|---|---|---|
//! | Is created on one broker | 1 | `Growing` | 1 |
//! | Two brokers join | 1, and 2 adding | `Growing` | 1 |
//! | Both have caught up | 3 | `Settled` | 2 |
//! | The operator lowers its factor | 2 | `Settled` | 1 |

use super::elections::reconsider_configured;
use super::internal_replication::raise;
use super::{Command, Reassignment, confirms_sole_leader, min_isr};
use crate::config::{Resource, ResourceKind, Settings};
use crate::default_replication::{MINIMUM, REPLICAS, Replication, applies, has_single_replica, minimum_record, record};
use crate::placement::takes_replicas;
use crate::{Broker, Image, Partition, Record, Topic};
use std::collections::{BTreeMap, BTreeSet};
use types::{PartitionIndex, TopicId, TopicPartition};

/// Partitions that gain replicas at the same time. It bounds the size of a decision, and how many wait for one link or disk.
const GROWING_PARTITIONS_MAX: usize = 64;

/// Whether a record can change the state or the implied minimum of some topic.
pub(super) fn is_affected_by(record: &Record) -> bool {
    changed_replicas(record).is_some() || changed_minimum(record).is_some() || affects_all_topics(record)
}

fn changed_replicas(record: &Record) -> Option<TopicId> {
    match record {
        Record::Partition(it) => Some(it.topic_id),
        Record::PartitionChange(it) => {
            (it.replicas.is_some() || it.adding_replicas.is_some() || it.removing_replicas.is_some())
                .then_some(it.topic_id)
        }
        _ => None,
    }
}

/// The resource whose `min.insync.replicas` a record sets or removes.
fn changed_minimum(record: &Record) -> Option<Resource> {
    let Record::Config(config) = record else { return None };
    let kind = ResourceKind::from_code(config.resource_type).filter(|_| config.name == MINIMUM)?;
    Some(Resource::new(kind, config.resource_name.clone()))
}

/// A registration follows each start, and so each change of a node's own settings.
fn affects_all_topics(record: &Record) -> bool {
    matches!(record, Record::RegisterBroker(_))
        || min_isr::is_choice(record)
        || changed_minimum(record).is_some_and(|resource| resource.kind == ResourceKind::Broker)
}

/// The records that must follow `records`, with which `command` has turned `before` into `image`.
pub(super) fn follow(
    before: &Image,
    image: &Image,
    settings: &Settings,
    command: &Command,
    records: &[Record],
) -> Vec<Record> {
    let configured = records.iter().filter_map(changed_minimum).filter(|it| it.kind == ResourceKind::Topic);
    let configured = configured.filter_map(|resource| Some(image.topic_by_name(&resource.name)?.id));
    let mut topics: BTreeSet<TopicId> = records.iter().filter_map(changed_replicas).chain(configured).collect();
    if records.iter().any(affects_all_topics) {
        topics.extend(image.replication().topics());
    }
    let is_set_for_all = min_isr::is_explicit(image, settings);
    let mut followed = Vec::new();
    for topic in topics.into_iter().filter_map(|id| image.topic(id)) {
        let state = image.replication().get(topic.id);
        let old = before.topic(topic.id);
        let is_by_operator = matches!(command, Command::AlterPartitionReassignments { .. });
        let has_chosen = is_by_operator && old.is_some_and(|old| changes_factor(old, topic));
        // Cancelling all reassignments does not ask for a single copy. Without a state, the topic stays as it is, and health names it.
        if has_chosen
            && state.is_some()
            && cancels(command, topic)
            && has_single_replica(topic)
            && !image.implies_minimum(topic)
        {
            followed.push(record(topic.id, None));
            continue;
        }
        let may_grow = match state {
            Some(Replication::Growing { .. }) => !has_chosen,
            Some(Replication::Settled { .. }) => false,
            // An older topic gets the defaults when it stops being a single copy.
            None if old.is_some_and(|old| has_single_replica(old)) && !has_single_replica(topic) && applies(image) => {
                false
            }
            None => continue,
        };
        let next = next_state(image, topic, may_grow, is_set_for_all);
        let wants_minimum = next == Replication::Settled { implies_minimum: true };
        if wants_minimum != image.implies_minimum(topic) {
            followed.push(minimum_record(&topic.name, wants_minimum));
        }
        if Some(next) != state {
            followed.push(record(topic.id, Some(next)));
        }
    }
    followed
}

/// The partition changes that follow from the removal of an implied minimum. A partition that the decision has changed already needs
/// no second record if its leader clears the ELR itself.
pub(super) fn reconsider(before: &Image, image: &Image, settings: &Settings) -> Vec<Record> {
    let is_left_to_leader = |record: &Record| {
        let Record::PartitionChange(change) = record else { return false };
        let of = TopicPartition { topic: change.topic_id, partition: PartitionIndex(change.partition_id) };
        image.partition(of).is_some_and(|now| before.partition(of) != Some(now) && confirms_sole_leader(image, now))
    };
    let mut records = reconsider_configured(image, settings);
    records.retain(|record| !is_left_to_leader(record));
    records
}

fn next_state(image: &Image, topic: &Topic, may_grow: bool, is_set_for_all: bool) -> Replication {
    let copies = || topic.partitions.iter().map(|partition| settled_replicas(partition));
    let fewest = copies().min().unwrap_or(0);
    if may_grow && fewest < REPLICAS {
        return Replication::Growing { replicas: fewest.max(1) };
    }
    // While the factor is lowered partition by partition, the others keep their guarantee.
    let implies_minimum = !is_set_for_all
        && match image.implies_minimum(topic) {
            true => topic.partitions.iter().any(|partition| partition.target_replicas().count() >= REPLICAS),
            false => fewest >= REPLICAS && !image.topic_overrides(&topic.name).contains_key(MINIMUM),
        };
    Replication::Settled { implies_minimum }
}

/// The number of replicas that a partition has both before and after its reassignment.
fn settled_replicas(partition: &Partition) -> usize {
    partition.replicas.len() - partition.adding_replicas.len().max(partition.removing_replicas.len())
}

fn cancels(command: &Command, topic: &Topic) -> bool {
    let Command::AlterPartitionReassignments { partitions, .. } = command else { return false };
    partitions.iter().any(|request| request.replicas.is_none() && request.topic == topic.name)
}

fn changes_factor(old: &Topic, new: &Topic) -> bool {
    let factor = |partition: &Partition| partition.target_replicas().count();
    old.partitions.iter().zip(&new.partitions).any(|(old, new)| factor(old) != factor(new))
}

/// The first state of a new topic, unless the cluster still has Kafka's defaults. `follow` then adds an implied minimum.
pub(super) fn on_create(image: &Image, topic: TopicId, replicas: usize, is_chosen: bool) -> Option<Record> {
    let state = match is_chosen || replicas >= REPLICAS {
        true => Replication::Settled { implies_minimum: false },
        false => Replication::Growing { replicas },
    };
    applies(image).then(|| record(topic, Some(state)))
}

/// The next reassignments that give growing topics a replica on each broker, up to three.
pub(super) fn plan(image: &Image, settings: &Settings) -> Vec<Reassignment> {
    let brokers: Vec<&Broker> = image.brokers().filter(|broker| takes_replicas(image, broker)).collect();
    let configured = usize::try_from(settings.get(setting!("default.replication.factor"))).unwrap_or(1);
    let factor = configured.min(REPLICAS).min(brokers.len());
    let mut load: BTreeMap<_, _> = brokers.iter().map(|broker| (broker.id, image.replica_count(broker.id))).collect();
    // A copy that waits for a broker must not hold up the others.
    let is_copying = |partition: &Partition| {
        partition.leader.is_some() && partition.adding_replicas.iter().any(|node| image.replicates_well(*node))
    };
    let (mut planned, mut room) = (Vec::new(), GROWING_PARTITIONS_MAX);
    for topic in image.replication().growing_below(factor).filter_map(|id| image.topic(id)) {
        room = room.saturating_sub(topic.partitions.iter().filter(|partition| is_copying(partition)).count());
        let raised = Vec::from_iter(raise(image, topic, &brokers, factor, &mut load).take(room));
        room -= raised.len();
        planned.extend(raised);
        if room == 0 {
            break;
        }
    }
    planned
}
