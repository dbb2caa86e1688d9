//! Dead-letter queues.

use super::queue::*;
use metadata::config::ResourceKind::{Broker, Group, Topic};
use record::{Builder, Codec, Template};

const TOPIC_NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: (&str, &str) = ("errors.deadletterqueue.copy.record.enable", "true");
const OPT_IN: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

fn context(queue: &Queue<'_>, offset: i64, deliveries: i16, message: &str) -> Vec<String> {
    let headers = format!("topic=t,partition=0,offset={offset},group=g,delivery.count={deliveries},message={message}");
    let of_kafka = headers.split(',').map(|header| format!("__dlq.errors.{header}"));
    of_kafka.chain([format!("__vltava.dlq.topic.id={}", queue.topic_id)]).collect()
}

fn values(letters: Vec<Letter>) -> Vec<Option<String>> {
    letters.into_iter().map(|(_, value, _)| value).collect()
}

#[test]
fn rejected_and_exhausted_records_keep_their_content() {
    let mut brokers = cluster(2, &[("group.share.delivery.count.limit", "2")]);
    create_topic(&mut brokers, "dlq.t", &[&[2]], &[OPT_IN]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t"), COPY]);
    let batch = queue.batch(Template { codec: Codec::Snappy, ..Template::default() }, 4);
    queue.append(0, None, batch);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 4), "0-3x1");
    queue.acknowledge(&mut a, &[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, 0), (3, 3, RELEASE)]);
    assert_eq!(queue.fetch(&mut a, 4), "1-1x2 3-3x2");
    queue.acknowledge(&mut a, &[(1, 1, REJECT)]);
    queue.sleep_ms(31_000);
    let letter = |value: &str, context: Vec<String>| {
        (Some("k".to_owned()), Some(value.to_owned()), [vec!["trace=7".to_owned()], context].concat())
    };
    let rejected = letter("1", context(&queue, 1, 2, "Offset rejected by client."));
    let exhausted = letter("3", context(&queue, 3, 2, "Offset delivery count exceeded the threshold."));
    assert_eq!(queue.letters(2, "dlq.t"), [rejected, exhausted]);
    assert_eq!(queue.stored(), (4, 0));
}

#[test]
fn records_wait_for_a_valid_target() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t")]);
    queue.produce(&[2]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 2), "0-1x1");
    queue.acknowledge(&mut a, &[(0, 0, REJECT), (1, 1, ACCEPT)]);
    queue.disconnect(a.connection);
    queue.sleep_ms(11_000);
    assert!(queue.health_issue("dead_letters").unwrap().contains("it does not exist"));
    queue.sleep_ms(5_000);
    assert!(queue.lines.iter().any(|line| line.contains("cannot write the dead letters of t-0")));
    create_topic(&mut queue, "dlq.t", &[&[1]], &[]);
    assert!(queue.health_issue("dead_letters").unwrap().contains(OPT_IN.0));
    assert_eq!(queue.stored(), (0, 1));
    queue.configure(Topic, "dlq.t", &[OPT_IN]);
    assert_eq!(queue.letters(1, "dlq.t"), [(None, None, context(&queue, 0, 1, "Offset rejected by client."))]);
    assert_eq!((queue.stored(), queue.health_issue("dead_letters")), ((2, 0), None));
}

#[test]
fn turning_dead_letters_off_archives_the_waiting_records() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t")]);
    queue.produce(&[1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "0-0x1");
    queue.acknowledge(&mut a, &[(0, 0, REJECT)]);
    assert_eq!(queue.stored(), (0, 0));
    queue.configure(Group, "g", &[(TOPIC_NAME, "")]);
    assert_eq!(queue.stored(), (1, 0));
}

#[test]
fn a_new_leader_writes_the_dead_letters_of_the_previous_one() {
    let mut brokers = cluster(5, &[]);
    create_topic(&mut brokers, "dlq.t", &[&[5]], &[OPT_IN]);
    let mut queue = Queue::create(&mut brokers, &[&[2, 3]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t"), COPY]);
    queue.produce(&[2]);
    queue.kill(5);
    queue.sleep_ms(15_000);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 2), "0-1x1");
    queue.acknowledge(&mut a, &[(0, 0, REJECT)]);
    queue.sleep_ms(11_000);
    assert!(queue.health_issue("dead_letters").unwrap().contains("LEADER_NOT_AVAILABLE"));
    queue.kill(2);
    queue.restart(5, &[0]);
    queue.sleep_ms(20_000);
    queue.node = 3;
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 2), "1-1x1");
    assert_eq!(queue.stored(), (1, 0));
    assert_eq!(values(queue.letters(5, "dlq.t")), [Some("0".into())]);
}

#[test]
fn any_broker_can_create_the_topic() {
    for leader in [1, 2] {
        let mut brokers = cluster(2, &[]);
        let mut queue = Queue::create(&mut brokers, &[&[leader]]);
        queue.configure(Broker, "", &[("errors.deadletterqueue.auto.create.topics.enable", "true")]);
        queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t")]);
        queue.produce(&[1]);
        let mut a = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut a, 1), "0-0x1");
        queue.acknowledge(&mut a, &[(0, 0, REJECT)]);
        queue.sleep_ms(1000);
        assert_eq!((queue.letters(1, "dlq.t").len().max(queue.letters(2, "dlq.t").len()), queue.stored()), (1, (1, 0)));
    }
}

#[test]
fn letters_are_split_to_fit_and_lose_content_that_is_too_large_or_deleted() {
    let mut brokers = cluster(1, &[]);
    create_topic(&mut brokers, "dlq.t", &[&[1]], &[("max.message.bytes", "1000")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t"), COPY]);
    queue.produce(&[30]);
    for bytes in [900, 5000] {
        let mut builder = Builder::new(Template::default());
        builder.append(queue.now.wall, None, Some(&vec![7; bytes]), &[]);
        queue.append(0, None, builder.finish());
    }
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 50), "0-31x1");
    queue.acknowledge(&mut a, &[(0, 31, REJECT)]);
    queue.delete_records(2);
    queue.configure(Topic, "dlq.t", &[OPT_IN]);
    let expected: Vec<_> = (0..32).map(|offset| (2..30).contains(&offset).then(|| offset.to_string())).collect();
    assert_eq!(values(queue.letters(1, "dlq.t")), expected);
    assert_eq!(queue.stored(), (32, 0));
}

#[test]
fn only_a_committed_record_is_copied() {
    for commits in [true, false] {
        let mut brokers = cluster(1, &[("transaction.partition.verification.enable", "false")]);
        create_topic(&mut brokers, "dlq.t", &[&[1]], &[OPT_IN]);
        let mut queue = Queue::create(&mut brokers, &[&[1]]);
        queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t"), COPY]);
        queue.produce_in_transaction(7, 0);
        let mut a = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut a, 9), "0-1x1");
        queue.acknowledge(&mut a, &[(0, 0, REJECT), (1, 1, ACCEPT)]);
        queue.end_transaction(7, commits);
        queue.sleep_ms(1000);
        assert_eq!(queue.fetch(&mut a, 9), "");
        assert_eq!((values(queue.letters(1, "dlq.t")), queue.stored()), (vec![commits.then(|| "0".into())], (3, 0)));
    }
}

#[test]
fn a_record_that_fits_only_compressed_keeps_its_content() {
    let mut brokers = cluster(1, &[]);
    create_topic(&mut brokers, "dlq.t", &[&[1]], &[OPT_IN, ("max.message.bytes", "1000")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[(TOPIC_NAME, "dlq.t"), COPY]);
    let jobs = [1, 5000, 5000, 1].map(|bytes| "x".repeat(bytes));
    let mut builder = Builder::new(Template { codec: Codec::Lz4, ..Template::default() });
    jobs.iter().for_each(|job| builder.append(queue.now.wall, None, Some(job.as_bytes()), &[]));
    queue.append(0, None, builder.finish());
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 9), "0-3x1");
    queue.acknowledge(&mut a, &[(0, 3, REJECT)]);
    assert_eq!(values(queue.letters(1, "dlq.t")), jobs.map(Some));
}
