//! The state of idempotent producers in a partition.

use crate::brokers::Brokers;
use crate::requests::{create, produce};
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::*;

fn send(world: &mut Brokers, producer_id: ProducerId, sequence: i32) {
    let (producer_epoch, base_sequence) = (ProducerEpoch(0), Sequence(sequence));
    let mut builder = Builder::new(Template { producer_id, producer_epoch, base_sequence, ..Template::default() });
    builder.append(Timestamp(1_700_000_000_000), None, Some(b"v"), &[]);
    let connection = world.connect(1);
    let produced = world.exchange(connection, 9, &produce("t", 0, -1, builder.finish()));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn idle_producers_expire() {
    let settings = [("producer.id.expiration.ms", "5000"), ("producer.id.expiration.check.interval.ms", "1000")];
    let mut world = Brokers::single(MemoryDisk::new(1), 1, &settings);
    create(&mut world, "t", 1);
    send(&mut world, ProducerId(7), 0);
    let mut known = || {
        let connection = world.connect(2);
        let topic = describe_producers_request::TopicRequest {
            name: Text::from("t"),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
        let known = world.exchange(connection, 0, &request).topics[0].partitions[0].active_producers.len();
        world.sleep_ms(60_000);
        known
    };
    assert_eq!((known(), known()), (1, 0));
}
