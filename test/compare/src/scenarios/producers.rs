//! Idempotent producers: duplicate, skipped and wrapping sequence numbers, and bumped or stale epochs.

use super::{PAST_MS, drop_topic, make_topic};
use crate::batches::{Batch, Record};
use crate::random::Dice;
use crate::side::Side;
use wire::describe_producers_request::TopicRequest;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{DescribeProducersRequest, InitProducerIdRequest, ProduceRequest, Records};

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    make_topic(side, &topic, 1, &[]);
    let request = InitProducerIdRequest { transactional_id: None, transaction_timeout_ms: 1000, ..Default::default() };
    side.wait_until(4, &request, |response| response.error_code.is_ok());
    let Some(initialized) = side.call(dice.version(0..=5), &request) else { return };
    side.set_name(initialized.producer_id, "the producer");
    let (id, mut epoch, mut next) = (initialized.producer_id, initialized.producer_epoch, 0);
    if dice.one_in(6) {
        next = dice.pick(&[1, 5, i32::MAX - 2]);
    }
    for _ in 0..dice.count(3, 14) {
        let count = dice.pick(&[1, 2, 3]);
        let sequence = match dice.range(0, 9) {
            0 => next - 1,
            1 => next.wrapping_add(1) & i32::MAX,
            2 => 0,
            3 => (next - 12).max(0),
            _ => next,
        };
        match dice.range(0, 14) {
            0 => epoch += 1,
            1 if epoch > 0 => epoch -= 1,
            _ => {}
        }
        let records = (0..count).map(|delta| Record { timestamp_delta: 0, ..Record::any(dice, delta) }).collect();
        let mut batch = Batch::of(dice.pick(&record::Codec::ALL), PAST_MS, records);
        batch.producer = (id, epoch, sequence);
        let partition = PartitionProduceData {
            index: 0,
            records: Some(Records::Bytes(batch.bytes())),
            ..PartitionProduceData::default()
        };
        let data = TopicProduceData {
            name: topic.clone(),
            topic_id: side.topic_id(&topic),
            partition_data: vec![partition],
            ..TopicProduceData::default()
        };
        let request = ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![data], ..Default::default() };
        let response = side.call(dice.version(3..=13), &request);
        let stored = response.is_some_and(|response| {
            response.responses.iter().flat_map(|topic| &topic.partition_responses).all(|one| one.error_code.is_ok())
        });
        if stored && sequence == next {
            next = next.checked_add(count).unwrap_or_else(|| next.wrapping_add(count) & i32::MAX);
        }
    }
    let wanted = TopicRequest { name: topic.clone(), partition_indexes: vec![0, 5], ..TopicRequest::default() };
    side.call(0, &DescribeProducersRequest { topics: vec![wanted], ..DescribeProducersRequest::default() });
    drop_topic(side, &topic);
}
