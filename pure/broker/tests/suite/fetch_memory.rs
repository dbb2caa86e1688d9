//! Consumers' fetches and their sessions stay within their pool of the memory budget.

use crate::brokers::Brokers;
use crate::requests::{create, fetch};
use log::MemoryDisk;
use wire::FetchRequest;

/// The pool has 200,000 bytes.
fn start() -> (Brokers, types::memory::Lease) {
    let mut world = Brokers::single(MemoryDisk::new(1), 1, &[("vltava.memory.bytes", "4000000")]);
    world.sleep_ms(2000);
    create(&mut world, "t", 150);
    world.sleep_ms(1000);
    let others = world.shrink_pools(200_000);
    (world, others)
}

#[test]
fn wide_fetches_are_throttled_while_others_wait_and_narrow_ones_are_not() {
    let (mut world, _others) = start();
    let mut throttle_ms = |number, partitions| {
        let connection = world.connect(number);
        world.send(connection, 12, &fetch("t", partitions, 0, 500));
        world.response_on::<FetchRequest>(connection, 12).map(|response| response.throttle_time_ms)
    };
    assert_eq!([1, 2, 3, 4].map(|number| throttle_ms(number, 150)), [None, None, None, Some(100)]);
    assert_eq!([throttle_ms(5, 90), throttle_ms(6, 90), throttle_ms(7, 16)], [None, Some(100), None]);
    world.sleep_ms(600);
    let connection = world.connect(8);
    let response = world.exchange(connection, 12, &fetch("t", 150, 0, 0));
    assert_eq!((response.throttle_time_ms, response.responses[0].partitions.len()), (0, 150));
}

#[test]
fn consumers_beyond_the_pool_fetch_without_a_session() {
    let (mut world, _others) = start();
    let connection = world.connect(1);
    let open = FetchRequest { session_epoch: 0, ..fetch("t", 150, 0, 0) };
    let responses = Vec::from_iter((0..20).map(|_| world.exchange(connection, 12, &open)));
    assert!(responses.iter().all(|response| response.responses[0].partitions.len() == 150));
    let sessions = responses.iter().filter(|response| response.session_id != 0).count();
    assert!((1..=3).contains(&sessions), "{sessions}");
}
