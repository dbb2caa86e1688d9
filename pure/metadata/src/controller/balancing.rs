//! Carries out the balancer's orders, and keeps it away from the replicas that an operator has placed.

use super::{Command, Reassignment, after, brokers, reassignments};
use crate::balancer::{self, Mode, Orders, Planned, Reason, Reorder, lost_racks, started};
use crate::cluster_state::broker_config_record;
use crate::config::Settings;
use crate::placement::{is_usable, takes_replicas};
use crate::{Broker, Image, Record};
use std::collections::BTreeSet;
use types::{NodeId, Text, TopicPartition};

pub(super) fn carry_out(image: &Image, settings: &Settings, voters: &[NodeId], orders: &Orders) -> Vec<Record> {
    let mut moves = started::running(image);
    for step in &mut moves {
        step.bytes_per_second = orders.rates.get(&step.partition).copied().unwrap_or(step.bytes_per_second);
    }
    let cancelled =
        moves.iter().filter(|step| orders.cancel.contains(&step.partition) && started::may_cancel(image, step));
    let mut requests: Vec<Reassignment> = cancelled.filter_map(|step| request(image, step.partition, None)).collect();
    requests.extend(orders.reorder.iter().filter_map(|it| reordered(image, it)));
    let starting: Vec<&Planned> = orders.start.iter().filter(|planned| is_current(image, planned)).collect();
    for planned in &starting {
        requests.extend(request(image, planned.step.partition, Some(planned.target())));
        moves.push(planned.step);
    }
    let (mut records, _) = reassignments::alter(image, settings, &requests, false);
    let mut next = after(image, &records);
    moves.retain(|step| next.partition(step.partition).is_some_and(|state| state.adding_replicas.contains(&step.to)));
    records.extend(lost_racks::sweep(&next));
    records.extend(lost_racks::on_moves(image, starting.into_iter()));
    records.extend(started::record(image, &moves));
    records.extend(started::voter_record(image, orders.leaving_voter));
    for node in orders.unregister.iter().filter(|node| !voters.contains(node)) {
        let finished = finish_decommission(&next, settings, *node);
        next = after(&next, &finished);
        records.extend(finished);
    }
    records
}

fn request(image: &Image, of: TopicPartition, replicas: Option<Vec<NodeId>>) -> Option<Reassignment> {
    Some(Reassignment { topic: image.topic(of.topic)?.name.clone(), partition: of.partition, replicas })
}

fn reordered(image: &Image, Reorder { partition, replicas, first, second }: &Reorder) -> Option<Reassignment> {
    let (topic, state) = image.topic(partition.topic).zip(image.partition(*partition))?;
    let is_current = state.replicas == *replicas && !state.is_reassigning() && state.isr.contains(first);
    let mut order = replicas.clone();
    order.sort_by_key(|node| (node != first, Some(*node) != *second));
    request(image, *partition, Some(order)).filter(|_| is_current && !balancer::is_pinned(image, topic))
}

fn is_current(image: &Image, Planned { step, replicas }: &Planned) -> bool {
    let Some((topic, state)) = image.topic(step.partition.topic).zip(image.partition(step.partition)) else {
        return false;
    };
    let is_needed = match step.reason {
        Reason::Healing => image.offline_replicas(state).contains(&step.from) && image.maintenance(step.from).is_none(),
        Reason::Decommission => balancer::is_decommissioned(image, step.from),
        Reason::RackHealing => state.isr.len() == state.replicas.len(),
        Reason::FullDisk => !balancer::is_pinned(image, topic),
        Reason::Racks | Reason::ReplicaCount | Reason::Bytes | Reason::Traffic => {
            !balancer::is_pinned(image, topic) && state.isr.len() == state.replicas.len()
        }
    };
    is_needed
        && state.replicas == *replicas
        && !state.is_reassigning()
        && state.leader.is_some()
        && image.broker(step.to).is_some_and(|broker| takes_replicas(image, broker))
}

fn finish_decommission(image: &Image, settings: &Settings, node: NodeId) -> Vec<Record> {
    let has_replicas = image.topics_of(node).flat_map(|topic| &topic.partitions).any(|it| it.replicas.contains(&node));
    if has_replicas || !balancer::is_decommissioned(image, node) || image.broker(node).is_some_and(|it| !it.fenced) {
        return Vec::new();
    }
    let rest: Vec<String> = balancer::decommissioned(image).filter(|id| *id != node).map(|id| id.to_string()).collect();
    let mut records = brokers::unregister(image, settings, node).unwrap_or_default();
    let value = (!rest.is_empty()).then(|| rest.join(","));
    records.push(broker_config_record("", balancer::DECOMMISSIONED, value));
    records
}

/// Tells the balancer who has placed the replicas of a command.
pub(super) fn note_placements(
    image: &Image,
    settings: &Settings,
    command: &Command,
    records: &[Record],
) -> Vec<Record> {
    let mut notes = pin(image, settings, command, records);
    notes.extend(note_racks(image, command, records));
    notes
}

fn note_racks(image: &Image, command: &Command, records: &[Record]) -> Vec<Record> {
    let placed: BTreeSet<&Text> = match command {
        _ if records.is_empty() => return Vec::new(),
        Command::CreateTopics { topics, .. } => {
            topics.iter().filter(|topic| topic.assignments.is_empty()).map(|topic| &topic.name).collect()
        }
        Command::CreatePartitions { topics, .. } => {
            topics.iter().filter(|topic| topic.assignments.is_none()).map(|topic| &topic.topic).collect()
        }
        Command::AlterPartitionReassignments { partitions, .. } => {
            let forget = |it: &Reassignment| {
                lost_racks::on_reassignment(image, image.topic_by_name(&it.topic)?.id, it.replicas.as_ref()?)
            };
            return partitions.iter().filter(|it| is_placement(image, it)).filter_map(forget).collect();
        }
        _ => return Vec::new(),
    };
    let is_skipped = |it: &Broker| it.rack.is_some() && !takes_replicas(image, it);
    if !image.brokers().any(is_skipped) || !image.is_native() {
        return Vec::new();
    }
    let next = after(image, records);
    let note = |name: &Text| {
        let first = image.topic_by_name(name).map_or(0, |topic| topic.partitions.len());
        lost_racks::on_placement(&next, next.topic_by_name(name)?, first)
    };
    placed.into_iter().filter_map(note).collect()
}

/// Excludes the topics whose replicas a command has placed from balancing, which would move them away again.
fn pin(image: &Image, settings: &Settings, command: &Command, records: &[Record]) -> Vec<Record> {
    let named: BTreeSet<&Text> = match command {
        Command::CreateTopics { topics, .. } => {
            topics.iter().filter(|topic| !topic.assignments.is_empty()).map(|topic| &topic.name).collect()
        }
        Command::CreatePartitions { topics, .. } => {
            topics.iter().filter(|topic| topic.assignments.is_some()).map(|topic| &topic.topic).collect()
        }
        Command::AlterPartitionReassignments { partitions, .. } => {
            partitions.iter().filter(|it| is_placement(image, it)).map(|it| &it.topic).collect()
        }
        _ => return Vec::new(),
    };
    if named.is_empty() || !image.is_native() || Mode::of_balancing(settings) != Mode::On {
        return Vec::new();
    }
    let next = after(image, records);
    let changed = named.into_iter().filter(|name| image.topic_by_name(name) != next.topic_by_name(name));
    changed.filter_map(|name| balancer::pin_record(&next, &name.detached())).collect()
}

/// Whether it replaces a replica that could have stayed. A drain or a new replication factor chooses no place.
fn is_placement(image: &Image, request: &Reassignment) -> bool {
    let state = image.topic_by_name(&request.topic).and_then(|topic| topic.partition(request.partition));
    let Some((state, target)) = state.zip(request.replicas.as_ref()) else { return false };
    let could_stay = |node: &NodeId| image.broker(*node).is_some_and(|it| it.is_alive() && is_usable(image, it));
    target.iter().any(|node| !state.has_copy_on(*node))
        && state.replicas.iter().any(|node| !target.contains(node) && could_stay(node))
}
