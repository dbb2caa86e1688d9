//! Queues without any setting, and what they do when records are lost.

use super::queue::*;
use crate::brokers::Brokers;
use crate::share_groups::Client;
use broker::ShareCounters;
use metadata::config::ResourceKind::{Broker, Group, Topic};
use metadata::upgrade::{FEATURE, FORMAT_MAX};
use types::ErrorCode;

const LETTERS: &str = "__dlq.t";
const UNVERIFIED: (&str, &str) = ("transaction.partition.verification.enable", "false");
const ONE_PARTITION: (&str, &str) = ("offsets.topic.num.partitions", "1");

/// Creates the group as a client does. `Queue::create` leaves the state that a group of an earlier release has.
fn new_queue<'a>(brokers: &'a mut Brokers, replicas: &[i32]) -> Queue<'a> {
    create_topic(brokers, "t", &[replicas], &[]);
    Client::of(brokers).ready().join("a");
    Queue::attach(brokers)
}

fn values(queue: &mut Queue<'_>) -> Vec<Option<String>> {
    queue.sleep_ms(1000);
    queue.letters(1, LETTERS).into_iter().map(|(_, value, _)| value).collect()
}

fn count(queue: &mut Queue<'_>, counter: fn(&ShareCounters) -> u64) -> u64 {
    let node = queue.node;
    queue.observe(node).iter().map(|shard| counter(&shard.shares.records)).sum()
}

fn logged(queue: &Queue<'_>, text: &str) -> usize {
    queue.lines.iter().filter(|line| line.contains(text)).count()
}

#[test]
fn a_failing_job_backs_off_and_is_set_aside() {
    let mut brokers = cluster(1, &[ONE_PARTITION, ("auto.create.topics.enable", "false")]);
    let mut queue = new_queue(&mut brokers, &[1]);
    queue.produce(&[1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 9), "0-0x1");
    for (delivery, wait_ms) in (2..).zip([1000, 2000, 4000, 8000]) {
        queue.acknowledge(&mut a, &[(0, 0, RELEASE)]);
        queue.poll(&mut a, 9);
        assert_eq!(queue.polled(&a, wait_ms - 50), None);
        assert_eq!(queue.polled(&a, 100), Some(format!("0-0x{delivery}")));
    }
    queue.acknowledge(&mut a, &[(0, 0, RELEASE)]);
    assert_eq!((values(&mut queue), queue.stored()), (vec![Some("0".into())], (1, 0)));
    assert_eq!(logged(&queue, "gave up 1 record(s) of t-0 at offsets 0 to 0: 0 rejected, 1 out of deliveries"), 1);
    assert_eq!((count(&mut queue, |it| it.exhausted), count(&mut queue, |it| it.discarded)), (1, 0));
    for (software, is_listed) in [("apache-kafka-java", true), ("vltava", true), ("librdkafka", false)] {
        let connection = queue.connect_to_shard(1, 1);
        let (client_software_name, client_software_version) = (software.into(), "1".into());
        queue.send(connection, 3, &message!(ApiVersionsRequest { client_software_name, client_software_version }));
        queue.sleep_ms(10);
        queue.take::<wire::ApiVersionsRequest>(connection, 3);
        let named = vec![message!(metadata_request::MetadataRequestTopic { name: Some(LETTERS.into()) })];
        for (topics, is_expected) in [(None, is_listed), (Some(named), true)] {
            queue.send(connection, 12, &message!(MetadataRequest { topics }));
            queue.sleep_ms(10);
            let topics = queue.take::<wire::MetadataRequest>(connection, 12).topics;
            let is_found = topics.iter().any(|topic| topic.name.as_deref() == Some(LETTERS) && topic.is_internal);
            assert_eq!(is_found, is_expected, "{software}");
        }
    }
}

#[test]
fn every_broker_describes_the_defaults_that_a_group_has() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let settings = [ONE_PARTITION, authorizer, ("super.users", "User:ANONYMOUS")];
    for (level, expected) in [("6", "latest"), ("7", "earliest")] {
        let mut brokers = Brokers::start_with(3, 1, 2, &settings, &[1, 2, 3].map(|id| (id, FORMAT_MAX, level)));
        new_queue(&mut brokers, &[1]);
        brokers.own.clear();
        for node in 1..=3 {
            brokers.restart(node, &[0]);
            brokers.sleep_ms(15_000);
        }
        let feature_updates =
            vec![message!(update_features_request::FeatureUpdateKey { feature: FEATURE.into(), max_version_level: 7 })];
        let finalized = brokers.exchange(1, 2, &message!(UpdateFeaturesRequest { feature_updates }));
        assert_eq!(finalized.error_code, ErrorCode::NONE, "{finalized:?}");
        brokers.sleep_ms(1000);
        let resource = |name: &str| {
            message!(describe_configs_request::DescribeConfigsResource {
                resource_type: Group.code(),
                resource_name: name.into(),
                configuration_keys: Some(vec!["share.auto.offset.reset".into()])
            })
        };
        let request = message!(DescribeConfigsRequest { resources: vec![resource("future"), resource("g")] });
        for node in 1..=3 {
            let results = brokers.exchange(node, 4, &request).results;
            let values = Vec::from_iter(results.iter().map(|it| it.configs[0].value.as_deref()));
            assert_eq!(values, [Some("earliest"), Some(expected)], "level {level}, node {node}");
        }
    }
}

#[test]
fn only_a_new_group_hides_aborted_jobs_and_backs_off() {
    for (is_new, first, second) in [(true, "3-3x1", ""), (false, "0-1x1 3-3x1", "3-3x2")] {
        let mut brokers = cluster(1, &[ONE_PARTITION, UNVERIFIED]);
        let mut queue = if is_new { new_queue(&mut brokers, &[1]) } else { Queue::create(&mut brokers, &[&[1]]) };
        queue.produce_in_transaction(7, 0);
        queue.end_transaction(7, false);
        queue.produce(&[1]);
        queue.kill(1);
        queue.restart(1, &[0]);
        queue.sleep_ms(15_000);
        let mut a = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut a, 9), first);
        queue.acknowledge(&mut a, &[(3, 3, RELEASE)]);
        assert_eq!(queue.fetch(&mut a, 9), second);
    }
}

#[test]
fn a_group_keeps_its_defaults_through_a_reset_on_other_nodes() {
    for leader in 1..=3 {
        let mut brokers = cluster(3, &[ONE_PARTITION]);
        let mut queue = new_queue(&mut brokers, &[leader]);
        queue.produce(&[2]);
        let mut client = Client::of(&mut queue);
        client.heartbeat("a", -1);
        assert_eq!(client.reset(&[(0, 1)]), Ok(vec![ErrorCode::NONE]));
        let mut a = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut a, 9), "1-1x1");
        queue.acknowledge(&mut a, &[(1, 1, RELEASE)]);
        assert_eq!(queue.fetch(&mut a, 9), "");
    }
}

#[test]
fn explicit_settings_win() {
    let mut brokers = cluster(1, &[ONE_PARTITION]);
    let mut queue = new_queue(&mut brokers, &[1]);
    queue.configure(Group, "g", &[("share.auto.offset.reset", "latest"), ("vltava.share.retry.backoff.ms", "0")]);
    queue.configure(Broker, "", &[("errors.deadletterqueue.auto.create.topics.enable", "false")]);
    queue.produce(&[1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 9), "");
    queue.produce(&[3]);
    assert_eq!(queue.fetch(&mut a, 9), "1-3x1");
    queue.acknowledge(&mut a, &[(1, 1, REJECT), (2, 2, RELEASE)]);
    assert_eq!((queue.fetch(&mut a, 9), values(&mut queue)), ("2-2x2".into(), vec![]));
    assert_eq!(logged(&queue, "the group has no dead-letter topic"), 1);
    create_topic(&mut queue, LETTERS, &[&[1]], &[]);
    queue.configure(Group, "g", &[("errors.deadletterqueue.copy.record.enable", "false")]);
    queue.acknowledge(&mut a, &[(2, 2, REJECT)]);
    assert_eq!(values(&mut queue), [None]);
    queue.configure(Group, "g", &[("errors.deadletterqueue.topic.name", "")]);
    queue.acknowledge(&mut a, &[(3, 3, REJECT)]);
    assert_eq!((values(&mut queue), queue.stored()), (vec![None], (4, 0)));
    assert_eq!((count(&mut queue, |it| it.discarded), logged(&queue, "gave up")), (2, 1));
    queue.sleep_ms(60_000);
    assert_eq!(logged(&queue, "gave up 2 record(s) of t-0 at offsets 2 to 3"), 1);
}

#[test]
fn a_cluster_that_can_roll_back_has_kafkas_defaults() {
    let mut brokers = cluster(1, &[ONE_PARTITION, ("vltava.version.max", "6")]);
    let mut queue = new_queue(&mut brokers, &[1]);
    queue.produce(&[1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 9), "");
    queue.produce(&[1]);
    assert_eq!(queue.fetch(&mut a, 9), "1-1x1");
    queue.acknowledge(&mut a, &[(1, 1, REJECT)]);
    assert_eq!((values(&mut queue), queue.stored(), logged(&queue, "gave up")), (vec![], (2, 0), 1));
}

#[test]
fn an_unavailable_default_topic_does_not_stall_the_queue() {
    let mut brokers = cluster(1, &[("group.share.partition.max.record.locks", "100")]);
    create_topic(&mut brokers, LETTERS, &[&[1]], &[("errors.deadletterqueue.group.enable", "false")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[300, 100, 1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "0-299x1");
    queue.acknowledge(&mut a, &[(0, 299, REJECT)]);
    queue.sleep_ms(60_000);
    assert!(queue.health_issue("dead_letters").is_some());
    assert_eq!((queue.fetch(&mut a, 1), count(&mut queue, |it| it.discarded)), ("300-399x1".into(), 0));
    let alternating = |offset: i64| (offset, offset, if offset % 2 == 0 { ACCEPT } else { REJECT });
    queue.acknowledge(&mut a, &(300..400).map(alternating).collect::<Vec<_>>());
    queue.sleep_ms(6_000);
    assert_eq!((queue.fetch(&mut a, 1), count(&mut queue, |it| it.discarded)), ("400-400x1".into(), 350));
    queue.acknowledge(&mut a, &[(400, 400, REJECT)]);
    queue.sleep_ms(60_000);
    assert!(queue.health_issue("share_records_lost").unwrap().contains("discarded 350 record(s) of t-0"));
    queue.configure(Topic, LETTERS, &[("errors.deadletterqueue.group.enable", "true")]);
    assert_eq!((values(&mut queue).len(), queue.stored()), (1, (401, 0)));
}

#[test]
fn a_job_of_the_largest_size_is_copied() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Topic, "t", &[("max.message.bytes", "2000000")]);
    let mut builder = record::Builder::new(record::Template::default());
    builder.append(queue.now.wall, None, Some(&vec![b'x'; 1_999_900]), &[]);
    queue.append(0, None, builder.finish());
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "0-0x1");
    queue.acknowledge(&mut a, &[(0, 0, REJECT)]);
    assert_eq!(values(&mut queue)[0].as_ref().map(String::len), Some(1_999_900));
}

#[test]
fn the_letters_of_a_long_name_are_authorized_as_their_source() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let mut brokers = Brokers::single(log::MemoryDisk::new(1), 1, &[authorizer, ("super.users", "User:ANONYMOUS")]);
    let source = "j".repeat(249);
    create_topic(&mut brokers, &source, &[&[1]], &[]);
    let topics = brokers.exchange(1, 12, &message!(MetadataRequest { topics: None })).topics;
    let letters = metadata::dead_letters::default_topic(&source, topics[0].topic_id).unwrap();
    create_topic(&mut brokers, &letters, &[&[1]], &[]);
    let (deny, allow) = (2, 3);
    let acl = |(user, name, permission_type): (&str, &str, i8)| {
        message!(create_acls_request::AclCreation {
            resource_type: 2,
            resource_name: name.into(),
            resource_pattern_type: 3,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation: 3,
            permission_type
        })
    };
    let creations = [("worker", &*source, allow), ("other", "*", allow), ("other", &*source, deny)].map(acl).into();
    brokers.exchange(1, 2, &message!(CreateAclsRequest { creations }));
    brokers.sleep_ms(100);
    let codes = [(901, "worker"), (902, "other")].map(|(number, user)| {
        let connection = brokers.connect_as(number, user);
        let request = wire::FetchRequest { max_wait_ms: 0, ..crate::requests::fetch(&letters, 1, 0, 0) };
        let response = brokers.exchange(connection, 12, &request);
        response.responses[0].partitions[0].error_code
    });
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::TOPIC_AUTHORIZATION_FAILED]);
}

#[test]
fn jobs_that_are_removed_unprocessed_are_reported() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[2, 8]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "0-1x1");
    queue.acknowledge(&mut a, &[(0, 1, ACCEPT)]);
    queue.delete_records(2);
    queue.disconnect(a.connection);
    queue.sleep_ms(1000);
    assert_eq!(count(&mut queue, |it| it.removed), 0);
    queue.delete_records(7);
    let mut b = queue.consumer("b", 0);
    assert_eq!(queue.fetch(&mut b, 9), "7-9x1");
    queue.sleep_ms(3000);
    assert_eq!(count(&mut queue, |it| it.removed), 5);
    let issue = queue.health_issue("share_records_lost").unwrap();
    assert!(issue.contains("lost up to 5 record(s) of t-0 at offsets 2 to 6"), "{issue}");
}

#[test]
fn offsets_that_an_unclean_election_reuses_are_delivered() {
    // The new records end before, and beyond, the group's start offset.
    for (new_records, expected) in [(2, "2-3x1"), (9, "2-10x1")] {
        let mut brokers = cluster(5, &[]);
        let configs = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
        create_topic(&mut brokers, "t", &[&[4, 5]], &configs);
        let mut queue = Queue::open(&mut brokers, 0);
        queue.produce(&[2]);
        queue.kill(5);
        queue.sleep_ms(20_000);
        queue.produce(&[4]);
        let mut a = queue.consumer("a", 0);
        assert_eq!(queue.fetch(&mut a, 9), "0-5x1");
        queue.acknowledge(&mut a, &[(0, 5, ACCEPT)]);
        queue.kill(4);
        queue.restart(5, &[0]);
        queue.sleep_ms(400_000);
        queue.node = 5;
        queue.produce(&[new_records]);
        let mut b = queue.consumer("b", 0);
        assert_eq!(queue.fetch(&mut b, 20), expected);
        assert_eq!((queue.stored().0, count(&mut queue, |it| it.rewound)), (2, 4));
        assert_eq!(logged(&queue, "was at offset 6 of t-0, which has lost its records from offset 2 on"), 1);
        queue.acknowledge(&mut b, &[(2, 3, ACCEPT)]);
        queue.stop(5);
        queue.restart(5, &[0]);
        queue.sleep_ms(30_000);
        let mut c = queue.consumer("c", 0);
        assert!(!queue.fetch(&mut c, 20).starts_with("2-"));
        assert_eq!(queue.stored().0, 4);
    }
}

#[test]
fn a_job_that_is_too_large_for_its_letter_is_reported() {
    let mut brokers = cluster(1, &[ONE_PARTITION]);
    create_topic(&mut brokers, LETTERS, &[&[1]], &[("max.message.bytes", "1000")]);
    let mut queue = new_queue(&mut brokers, &[1]);
    assert_eq!(crate::directories::produce(&mut queue, 1, "t", 0, &"x".repeat(2000)), ErrorCode::NONE);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 9), "0-0x1");
    queue.acknowledge(&mut a, &[(0, 0, REJECT)]);
    assert_eq!(values(&mut queue), [None]);
    assert_eq!(count(&mut queue, |it| it.discarded), 1);
}
