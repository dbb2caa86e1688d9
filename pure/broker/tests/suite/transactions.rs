//! Pipelined transactional requests against one broker.

use crate::brokers::Brokers;
use bytes::Bytes;
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

const TOPIC: Text = Text::from_static("t");

fn create(world: &mut Brokers, connection: broker::ConnId) -> types::Uuid {
    let topic = create_topics_request::CreatableTopic {
        name: TOPIC,
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    world.exchange(connection, 7, &request).topics[0].topic_id
}

fn batch(producer: (i64, i16), sequence: i32, count: i32) -> Bytes {
    let template = Template {
        producer_id: ProducerId(producer.0),
        producer_epoch: ProducerEpoch(producer.1),
        base_sequence: Sequence(sequence),
        transactional: true,
        ..Template::default()
    };
    let mut builder = Builder::new(template);
    (0..count).for_each(|_| builder.append(Timestamp(1_700_000_000_000), None, Some(b"x"), &[]));
    builder.finish()
}

/// The first batches of a transaction are pipelined. Later ones must not overtake the first, which waits for
/// verification.
#[test]
fn batches_keep_their_order_during_transaction_verification() {
    for shards in [1, 2, 3] {
        let mut world = Brokers::single(MemoryDisk::new(1), shards, &[("transaction.state.log.num.partitions", "1")]);
        let connection = world.connect(1);
        let topic_id = create(&mut world, connection);
        let find =
            FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![Text::from("x")], ..Default::default() };
        while !world.exchange(connection, 4, &find).coordinators[0].error_code.is_ok() {
            world.sleep_ms(100);
        }
        let init = InitProducerIdRequest {
            transactional_id: Some(Text::from("x")),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let begun = world.exchange(connection, 4, &init);
        assert_eq!(begun.error_code, ErrorCode::NONE);
        let mut producer = (begun.producer_id, begun.producer_epoch);
        for round in 0..3 {
            let produce = |sequence: i32| {
                let records = Some(Records::Bytes(batch(producer, sequence, 10)));
                let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
                let topic = TopicProduceData { name: TOPIC, topic_id, partition_data, ..Default::default() };
                let transactional_id = Some(Text::from("x"));
                ProduceRequest {
                    transactional_id,
                    acks: -1,
                    timeout_ms: 5000,
                    topic_data: vec![topic],
                    ..Default::default()
                }
            };
            (0..5).for_each(|number| world.enqueue(connection, 13, &produce(10 * number)));
            world.settle();
            for number in 0..5 {
                let response = world.take::<ProduceRequest>(connection, 13);
                let part = &response.responses[0].partition_responses[0];
                let offset = 51 * round + 10 * number;
                assert_eq!((part.error_code, part.base_offset), (ErrorCode::NONE, offset), "{shards} shards, {number}");
            }
            let end = EndTxnRequest {
                transactional_id: Text::from("x"),
                producer_id: producer.0,
                producer_epoch: producer.1,
                committed: true,
                ..Default::default()
            };
            let ended = world.exchange(connection, 5, &end);
            assert_eq!(ended.error_code, ErrorCode::NONE);
            producer = (ended.producer_id, ended.producer_epoch);
        }
    }
}
