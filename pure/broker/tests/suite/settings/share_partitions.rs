//! The effects of the settings of share partitions.

use super::fixture::{Fixture, count};
use super::{Case, case, check, error};
use crate::share_partitions::queue::{Consumer, Queue, REJECT, RELEASE, RENEW, acquired, create_topic};
use metadata::config::ResourceKind::{Group, Topic};
use types::ErrorCode;
use wire::ShareFetchRequest;

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const OPT_IN: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

pub fn cases() -> Vec<Case> {
    vec![
        case("group.share.record.lock.duration.ms=20000 share.record.lock.duration.ms=20000", 19_900..=20_100, |it| {
            let (mut queue, mut consumer) = with_one_record(it);
            redelivery_ms(&mut queue, &mut consumer)
        }),
        case("group.share.delivery.count.limit=3 share.delivery.count.limit=3", 3..=3, |it| {
            let (mut queue, mut consumer) = with_one_record(it);
            let is_redelivered = |_: &i64| {
                queue.acknowledge(&mut consumer, &[(0, 0, RELEASE)]);
                !queue.fetch(&mut consumer, 1).is_empty()
            };
            1 + count((0..20).take_while(is_redelivered).count())
        }),
        case("group.share.partition.max.record.locks=150 share.partition.max.record.locks=150", 150..=150, |it| {
            let mut queue = Queue::open(it, 0);
            queue.produce(&[300]);
            let mut consumer = queue.consumer("a", 0);
            let request = ShareFetchRequest { share_acquire_mode: 1, ..queue.fetch_request(&mut consumer, 500, 0) };
            queue.call(&consumer, &request).responses[0].partitions[0].acquired_records[0].last_offset + 1
        }),
        case("share.auto.offset.reset=earliest", 0..=0, start_offset),
        case("share.auto.offset.reset=by_duration:PT5S", 1..=1, start_offset),
        case("share.isolation.level=read_committed", 0..=0, |it| {
            let mut queue = Queue::open(it, 0);
            queue.produce_in_transaction(7, 0);
            let mut consumer = queue.consumer("a", 0);
            count(queue.fetch(&mut consumer, 1).len())
        })
        .given("transaction.partition.verification.enable=false"),
        case("share.renew.acknowledge.enable=false", error(ErrorCode::INVALID_RECORD_STATE), |it| {
            let (mut queue, mut consumer) = with_one_record(it);
            queue.try_acknowledge(&mut consumer, &[(0, 0, RENEW)]).0.into()
        }),
        case("group.share.max.share.sessions=1", 1..=1, |it| {
            let (mut queue, _) = with_one_record(it);
            let mut second = queue.consumer("b", 0);
            (queue.fetch(&mut second, 1) == "SHARE_SESSION_LIMIT_REACHED").into()
        })
        .given("group.share.max.size=1"),
        case("vltava.share.delivery.delay.ms=700", 700..=720, |it| {
            let mut queue = Queue::open(it, 0);
            queue.produce(&[1]);
            let mut consumer = queue.consumer("a", 0);
            redelivery_ms(&mut queue, &mut consumer)
        }),
        case("vltava.share.retry.backoff.ms=400", 790..=810, second_retry_ms),
        case("vltava.share.retry.backoff.max.ms=500", 490..=510, second_retry_ms)
            .given("vltava.share.retry.backoff.ms=400"),
        case("errors.deadletterqueue.topic.name=dlq.t", 1..=1, |it| {
            create_topic(it, "dlq.t", &[&[1]], &[OPT_IN]);
            count(reject(it).letters(1, "dlq.t").len())
        }),
        case("errors.deadletterqueue.copy.record.enable=true", 1..=1, |it| {
            create_topic(it, "dlq.t", &[&[1]], &[OPT_IN]);
            it.alter(Group, "g", TOPIC_NAME, "dlq.t");
            reject(it).letters(1, "dlq.t")[0].1.is_some().into()
        }),
        case("errors.deadletterqueue.auto.create.topics.enable=true", 1..=1, |it| {
            it.alter(Group, "g", TOPIC_NAME, "dlq.t");
            count(reject(it).letters(1, "dlq.t").len())
        }),
        // The dead letter follows its record in `t`.
        case("errors.deadletterqueue.topic.name.prefix=t", 2..=2, |it| {
            it.alter(Topic, "t", OPT_IN.0, OPT_IN.1);
            it.alter(Group, "g", TOPIC_NAME, "t");
            count(reject(it).letters(1, "t").len())
        }),
        case("errors.deadletterqueue.group.enable=true", 2..=2, |it| {
            it.alter(Group, "g", TOPIC_NAME, "t");
            count(reject(it).letters(1, "t").len())
        })
        .given("errors.deadletterqueue.topic.name.prefix=t"),
    ]
}

/// A consumer that has acquired offset 0.
fn with_one_record(fixture: &mut Fixture) -> (Queue<'_>, Consumer) {
    let mut queue = Queue::open(fixture, 0);
    queue.produce(&[1]);
    let mut consumer = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut consumer, 1), "0-0x1");
    (queue, consumer)
}

fn redelivery_ms(queue: &mut Queue<'_>, consumer: &mut Consumer) -> i64 {
    let (request, start) = (queue.fetch_request(consumer, 1, 60_000), queue.now.at);
    assert!(acquired(&queue.call(consumer, &request)).starts_with("0-0x"));
    count(queue.now.at.ms_since(start))
}

fn second_retry_ms(fixture: &mut Fixture) -> i64 {
    let (mut queue, mut consumer) = with_one_record(fixture);
    let retry_ms = |_| {
        queue.acknowledge(&mut consumer, &[(0, 0, RELEASE)]);
        redelivery_ms(&mut queue, &mut consumer)
    };
    [(); 2].map(retry_ms)[1]
}

/// Where a new group starts in a partition with a record that is ten seconds old and a new one.
fn start_offset(fixture: &mut Fixture) -> i64 {
    let mut queue = Queue::open(fixture, -1);
    queue.produce(&[1]);
    queue.sleep_ms(10_000);
    queue.produce(&[1]);
    let mut consumer = queue.consumer("a", 0);
    queue.fetch(&mut consumer, 1);
    queue.stored().0
}

fn reject(fixture: &mut Fixture) -> Queue<'_> {
    let (mut queue, mut consumer) = with_one_record(fixture);
    queue.acknowledge(&mut consumer, &[(0, 0, REJECT)]);
    queue.sleep_ms(1000);
    queue
}

#[test]
fn settings_have_their_effects() {
    check(&cases());
}
