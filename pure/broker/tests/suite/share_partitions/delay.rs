//! The delivery delay.

use super::delivery::{fetch_once, reassign};
use super::queue::*;
use crate::brokers::Brokers;
use crate::remote_storage::fixture::{EARLIEST_LOCAL, KEEPS_NOTHING, TIERED, start};
use metadata::config::ResourceKind::{Group, Topic};
use record::{Builder, Template};
use std::ops::Range;
use types::{Instant, Timestamp};

const DELAY: &str = "vltava.share.delivery.delay.ms";
const LOG_APPEND_TIME: (&str, &str) = ("message.timestamp.type", "LogAppendTime");

/// A queue with a delay of 20 s, and a consumer that has fetched from it.
fn delayed(brokers: &mut Brokers) -> (Queue<'_>, Consumer) {
    let mut queue = Queue::create(brokers, &[&[1]]);
    queue.configure(Group, "g", &[(DELAY, "20000")]);
    let mut consumer = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut consumer, 1), "");
    (queue, consumer)
}

/// One waiting fetch gets these records, so many milliseconds after `since`.
#[track_caller]
fn check(queue: &mut Queue<'_>, consumer: &mut Consumer, expected: &str, since: Instant, ms: Range<u64>) {
    queue.poll(consumer, 100);
    assert_eq!(queue.polled(consumer, 60_000).as_deref(), Some(expected));
    let waited_ms = queue.now.at.ms_since(since);
    assert!(ms.contains(&waited_ms), "{expected} after {waited_ms} ms");
}

#[test]
fn a_topic_whose_records_expire_before_they_are_due_is_refused() {
    let mut brokers = cluster(1, &[]);
    let (mut queue, mut consumer) = delayed(&mut brokers);
    queue.configure(Topic, "t", &[("retention.ms", "20000")]);
    assert_eq!(queue.fetch(&mut consumer, 1), "INVALID_CONFIG");
}

#[test]
fn the_timestamps_of_producers_and_steps_of_the_clock_do_not_matter() {
    let mut brokers = cluster(1, &[]);
    let (mut queue, mut consumer) = delayed(&mut brokers);
    let wall = queue.now.wall.0;
    let written = [wall + 3_000_000, wall - 3_000_000, -1, wall].map(|timestamp| {
        let (mut builder, at) = (Builder::new(Template::default()), queue.now.at);
        builder.append(Timestamp(timestamp), None, None, &[]);
        queue.append(0, None, builder.finish());
        queue.sleep_ms(1000);
        at
    });
    queue.clock_step_ms += 600_000;
    for (offset, at) in written.into_iter().enumerate() {
        check(&mut queue, &mut consumer, &format!("{offset}-{offset}x1"), at, 20_000..20_050);
    }
}

#[test]
fn a_fetch_that_waits_before_the_write_wakes_when_the_record_is_due() {
    let mut brokers = cluster(1, &[]);
    let (mut queue, mut consumer) = delayed(&mut brokers);
    queue.poll(&mut consumer, 5);
    queue.produce(&[3]);
    assert_eq!(queue.polled(&consumer, 19_950), None);
    assert_eq!(queue.polled(&consumer, 100).as_deref(), Some("0-2x1"));
}

#[test]
fn the_delay_passes_while_the_group_has_no_consumers() {
    let mut brokers = cluster(1, &[]);
    let (mut queue, consumer) = delayed(&mut brokers);
    queue.disconnect(consumer.connection);
    queue.sleep_ms(600_000);
    queue.produce(&[1]);
    queue.sleep_ms(15_000);
    queue.produce(&[1]);
    for (pause_ms, expected) in [(4_000, ""), (2_000, "0-0x1"), (0, "0-0x2"), (15_000, "0-0x3 1-1x1")] {
        queue.sleep_ms(pause_ms);
        assert_eq!(fetch_once(&mut queue), expected, "after {pause_ms} ms");
    }
    queue.initialize(2, 0);
    assert_eq!(fetch_once(&mut queue), "0-1x1");
}

#[test]
fn a_new_leader_relies_only_on_the_timestamps_of_brokers() {
    for (timestamp_type, expected_ms) in [("CreateTime", 30_000..30_500), ("LogAppendTime", 20_000..25_100)] {
        let mut brokers = cluster(2, &[]);
        let (mut queue, mut consumer) = delayed(&mut brokers);
        queue.configure(Topic, "t", &[(LOG_APPEND_TIME.0, timestamp_type)]);
        queue.produce(&[1]);
        queue.sleep_ms(21_000);
        assert_eq!(queue.fetch(&mut consumer, 1), "0-0x1");
        queue.acknowledge(&mut consumer, &[(0, 0, RELEASE)]);
        let written_at = queue.now.at;
        queue.produce(&[2]);
        queue.skew_ms = Some((2, 4_000));
        reassign(&mut queue, 2);
        queue.sleep_ms(10_000);
        queue.node = 2;
        let mut consumer = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut consumer, 5), "0-0x2");
        check(&mut queue, &mut consumer, "1-2x1", written_at, expected_ms);
    }
}

#[test]
fn a_change_applies_to_waiting_records() {
    for (delay, expected_ms) in [("30000", 30_000..30_050), ("8000", 8_000..8_050), ("0", 5_000..5_300)] {
        let mut brokers = cluster(1, &[]);
        let (mut queue, mut consumer) = delayed(&mut brokers);
        let written_at = queue.now.at;
        queue.produce(&[1]);
        queue.sleep_ms(5_000);
        queue.configure(Group, "g", &[(DELAY, delay)]);
        check(&mut queue, &mut consumer, "0-0x1", written_at, expected_ms);
    }
}

#[test]
fn a_transactional_record_waits_for_its_delay_and_its_commit() {
    let mut brokers = cluster(1, &[("transaction.partition.verification.enable", "false")]);
    let (mut queue, mut consumer) = delayed(&mut brokers);
    queue.configure(Group, "g", &[("share.isolation.level", "read_committed")]);
    let written_at = queue.now.at;
    (1..=3).for_each(|producer| queue.produce_in_transaction(producer, 0));
    queue.sleep_ms(10_000);
    queue.end_transaction(1, false);
    queue.end_transaction(2, true);
    check(&mut queue, &mut consumer, "2-3x1", written_at, 20_000..20_200);
    queue.sleep_ms(1000);
    assert_eq!(queue.fetch(&mut consumer, 5), "");
    queue.end_transaction(3, true);
    assert_eq!(queue.fetch(&mut consumer, 5), "4-5x1");
}

#[test]
fn a_remote_backlog_is_due_by_its_log_append_time() {
    let mut brokers = start(&[], &[TIERED, KEEPS_NOTHING, LOG_APPEND_TIME]);
    let mut queue = Queue::open(&mut brokers, 0);
    queue.configure(Group, "g", &[(DELAY, "40000"), ("share.record.lock.duration.ms", "60000")]);
    queue.offload(1).sleep_ms(60_000);
    let written_at = queue.now.at;
    queue.produce(&[3]);
    assert_eq!(queue.offload(0).offset(EARLIEST_LOCAL), 4);
    let (mut consumer, now) = (queue.consumer("a", 0), queue.now.at);
    check(&mut queue, &mut consumer, "0-0x1", now, 0..1000);
    check(&mut queue, &mut consumer, "1-3x1", written_at, 40_000..46_000);
}
