//! AlterPartition: validates and applies a leader's request to shrink or expand the ISR.

use super::brokers::registered;
use super::partition_change::Rules;
use super::{AlteredIsrs, IsrChange, PartitionState};
use crate::Refused;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Broker, Image, Partition};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId};

/// `waiting` is explained at [`super::Controller::set_waiting_followers`].
pub(super) fn alter(
    image: &Image,
    settings: &Settings,
    leader: NodeId,
    epoch: i64,
    changes: &[IsrChange],
    waiting: &[(NodeId, NodeId)],
) -> Result<(Vec<Record>, AlteredIsrs), Refused> {
    registered(image, leader, epoch)?;
    let mut records = Vec::new();
    let mut altered = AlteredIsrs::new();
    let mut seen = BTreeSet::new();
    for request in changes {
        let result = if seen.insert(request.partition) {
            alter_one(image, settings, leader, request, waiting)
        } else {
            Err(ErrorCode::INVALID_REQUEST)
        };
        let state = result.and_then(|(record, state)| {
            records.extend(record);
            // If the change elected a new leader, the requester must stop acting as leader.
            if state.leader == Some(leader) { Ok(state) } else { Err(ErrorCode::NEW_LEADER_ELECTED) }
        });
        altered.push((request.partition, state));
    }
    Ok((records, altered))
}

fn alter_one(
    image: &Image,
    settings: &Settings,
    leader: NodeId,
    request: &IsrChange,
    waiting: &[(NodeId, NodeId)],
) -> Result<(Option<Record>, PartitionState), ErrorCode> {
    let topic = image.topic(request.partition.topic).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    let partition = topic.partition(request.partition.partition).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    check(image, leader, partition, request)?;
    let stays_alone = request.isr.iter().all(|(node, _)| *node == leader);
    if stays_alone && partition.isr.iter().any(|member| waiting.contains(&(*member, leader))) {
        types::mark!("unreachable-leader-keeps-followers");
        return Err(ErrorCode::OPERATION_NOT_ATTEMPTED);
    }
    let rules = Rules::new(image, settings);
    // A leader that stops as well must not become the only eligible replica.
    let is_confirmation = request.isr.len() == 1 && !partition.eligible_leader_replicas.is_empty();
    if is_confirmation && !rules.is_alive(leader) && super::confirms_sole_leader(rules.image, partition) {
        return Err(ErrorCode::INELIGIBLE_REPLICA);
    }
    let mut change = rules.change(topic, partition);
    // The request proves that it runs.
    change.let_leader_commit_alone();
    let wanted: BTreeSet<NodeId> = request.isr.iter().map(|(node, _)| *node).collect();
    if wanted != partition.isr.iter().copied().collect() {
        change.after.isr = request.isr.iter().map(|(node, _)| *node).collect();
    }
    if change.after.isr.len() > 1 && image.broker(leader).is_some_and(|broker| broker.in_controlled_shutdown) {
        // The leader had no successor when its controlled shutdown began, but has one now.
        change.leave_isr(leader);
    }
    // A leader that removes itself, because its disk is full, stays leader if no other replica can take over.
    change.stays_led = !wanted.contains(&leader);
    change.after.recovering = request.recovering;
    let record = change.record(request.partition.partition.0);
    let mut state = partition.clone();
    if let Some(Record::PartitionChange(change)) = &record {
        state.merge(change);
    }
    Ok((record, PartitionState::from(state)))
}

fn check(image: &Image, leader: NodeId, partition: &Partition, request: &IsrChange) -> Result<(), ErrorCode> {
    // A leader with a higher epoch got it from a newer controller.
    if request.leader_epoch > partition.leader_epoch || request.partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NOT_CONTROLLER);
    }
    if request.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FENCED_LEADER_EPOCH);
    }
    if partition.leader != Some(leader) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    if request.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::INVALID_UPDATE_VERSION);
    }
    let mut members = BTreeSet::new();
    let valid = request.isr.iter().all(|(node, _)| partition.replicas.contains(node) && members.insert(*node));
    let recovers_again = request.recovering && !partition.recovering;
    let recovers_with_others = request.recovering && members.len() > 1;
    if !valid || members.is_empty() || recovers_again || recovers_with_others {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    // The leader may not know yet that a replica's disk has failed.
    let has_log = |node: NodeId| image.broker(node).is_none_or(|broker| image.has_directory(broker, partition));
    let is_eligible = |(node, epoch): &(NodeId, Option<i64>)| {
        may_be_in_sync(image.broker(*node), *epoch, *node == leader) && (*node == leader || has_log(*node))
    };
    if request.isr.iter().all(is_eligible) { Ok(()) } else { Err(ErrorCode::INELIGIBLE_REPLICA) }
}

/// A leader in controlled shutdown may stay in the ISR, so that it can add a follower to succeed it.
fn may_be_in_sync(broker: Option<&Broker>, epoch: Option<i64>, is_leader: bool) -> bool {
    broker.is_some_and(|broker| {
        let current = epoch.is_none_or(|epoch| epoch == broker.epoch);
        current && !broker.fenced && (is_leader || !broker.in_controlled_shutdown)
    })
}

impl From<Partition> for PartitionState {
    fn from(partition: Partition) -> PartitionState {
        PartitionState {
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            isr: partition.isr,
            recovering: partition.recovering,
            partition_epoch: partition.partition_epoch,
        }
    }
}
