//! Offset lookups by timestamp, special value and leader epoch, in every API version.

use super::{drop_topic, make_topic, records};
use crate::random::Dice;
use crate::side::Side;
use types::Text;
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    let configs = records::settings(dice);
    make_topic(side, &topic, 3, &configs);
    for _ in 0..dice.count(0, 8) {
        records::produce(side, dice, &records::To::topic(&topic, &configs));
    }
    for _ in 0..dice.count(3, 10) {
        list(side, dice, &topic);
    }
    for _ in 0..dice.count(1, 4) {
        by_epoch(side, dice, &topic);
    }
    drop_topic(side, &topic);
}

fn list(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let times = [-1, -2, -3, -4, -5, -6, -7, 0, 1, super::PAST_MS, super::PAST_MS + 500_000, i64::MAX];
    let mut partition = |partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: dice.pick(&[-1, -1, -1, 0, 4]),
        timestamp: dice.pick(&times),
        ..ListOffsetsPartition::default()
    };
    let mut partitions = vec![partition(0), partition(1), partition(2)];
    if dice.one_in(8) {
        partitions.push(ListOffsetsPartition { partition_index: 9, timestamp: -1, ..Default::default() });
    }
    if dice.one_in(12) {
        partitions.push(ListOffsetsPartition { partition_index: 0, timestamp: -1, ..Default::default() });
    }
    let name = if dice.one_in(20) { side.name("unknown") } else { topic.clone() };
    let request = ListOffsetsRequest {
        replica_id: dice.pick(&[-1, -1, -1, -2]),
        isolation_level: dice.pick(&[0, 1]),
        topics: vec![ListOffsetsTopic { name, partitions, ..ListOffsetsTopic::default() }],
        timeout_ms: 5000,
        ..ListOffsetsRequest::default()
    };
    side.call(dice.version(1..=11), &request);
}

fn by_epoch(side: &mut Side, dice: &mut Dice, topic: &Text) {
    let mut partition = |partition| OffsetForLeaderPartition {
        partition,
        current_leader_epoch: dice.pick(&[-1, -1, 0, 4]),
        leader_epoch: dice.pick(&[-1, 0, 0, 1, 7]),
        ..OffsetForLeaderPartition::default()
    };
    let topic = OffsetForLeaderTopic {
        topic: topic.clone(),
        partitions: vec![partition(0), partition(1), partition(9)],
        ..OffsetForLeaderTopic::default()
    };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    side.call(dice.version(2..=4), &request);
}
