//! Partitions that become quiescent keep their ISRs, retention and health reports.

use crate::brokers::Brokers;
use crate::requests::produce;
use record::{Builder, Template};
use types::{ErrorCode, Text};
use wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use wire::metadata_request::MetadataRequestTopic;
use wire::*;

const LAG_MS: u64 = 10_000;
/// Long sessions keep the controller from fencing a silent broker, so that only the leader removes it from the ISR.
const SETTINGS: &[(&str, &str)] = &[("replica.lag.time.max.ms", "10000"), ("broker.session.timeout.ms", "600000")];

/// Creates the topic `t` with one partition, which broker 2 leads.
pub fn create(brokers: &mut Brokers, configs: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: Text::from(*name),
        value: Some(Text::from(*value)),
        ..Default::default()
    };
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { broker_ids: vec![2, 3, 1], ..Default::default() }],
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 7, &request).topics[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
}

pub fn write(brokers: &mut Brokers, leader: i32, acks: i16) {
    let mut builder = Builder::new(Template::default());
    builder.append(brokers.now.wall, None, Some(b"v"), &[]);
    let response = brokers.exchange(leader, 9, &produce("t", 0, acks, builder.finish()));
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

/// The leader and the sorted ISR.
pub fn leadership(brokers: &mut Brokers) -> (i32, Vec<i32>) {
    let topic = MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
    let mut response = brokers.exchange(1, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
    let mut partition = response.topics.remove(0).partitions.remove(0);
    partition.isr_nodes.sort_unstable();
    (partition.leader_id, partition.isr_nodes)
}

fn idle_cluster(configs: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(3, 1, 2, SETTINGS);
    create(&mut brokers, configs);
    write(&mut brokers, 2, -1);
    brokers.sleep_ms(3 * LAG_MS);
    brokers
}

fn is_under_replicated(brokers: &mut Brokers) -> bool {
    brokers.health_issues(2).iter().any(|issue| issue.kind == "under_replicated")
}

#[test]
fn a_write_after_a_long_idle_time_does_not_shrink_the_isr() {
    let mut brokers = idle_cluster(&[]);
    // The follower is briefly late, so that periodic ISR checks see it behind.
    brokers.hold(3, 3000);
    write(&mut brokers, 2, 1);
    brokers.sleep_ms(2 * LAG_MS);
    assert_eq!((leadership(&mut brokers), brokers.isr_shrinks(2)), ((2, vec![1, 2, 3]), 0));
}

#[test]
fn a_follower_that_went_silent_while_idle_leaves_the_isr_at_the_next_write_and_rejoins() {
    let mut brokers = idle_cluster(&[]);
    brokers.hold(3, 3 * LAG_MS);
    brokers.sleep_ms(2 * LAG_MS);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]), "it has every record");
    write(&mut brokers, 2, 1);
    brokers.sleep_ms(1500);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2]));
    brokers.sleep_ms(5000);
    assert!(is_under_replicated(&mut brokers));
    brokers.sleep_ms(LAG_MS);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]));
    assert!(!is_under_replicated(&mut brokers));
}

#[test]
fn a_follower_that_stops_at_a_write_leaves_the_isr_after_the_lag_time() {
    let mut brokers = idle_cluster(&[]);
    brokers.hold(3, 3 * LAG_MS);
    write(&mut brokers, 2, 1);
    brokers.sleep_ms(LAG_MS - 1000);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]));
    brokers.sleep_ms(2500);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2]));
}

#[test]
fn a_restarted_follower_rejoins_the_isr_without_a_write() {
    let mut brokers = idle_cluster(&[]);
    brokers.kill(3);
    brokers.sleep_ms(2 * LAG_MS);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2]));
    brokers.restart(3, &[0]);
    brokers.sleep_ms(3000);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]));
}

#[test]
fn retention_applies_to_every_replica_on_time() {
    let mut brokers = idle_cluster(&[("retention.ms", "100000")]);
    let stored = |brokers: &Brokers| {
        let files = brokers.disks.iter().flat_map(|disks| disks[0].files());
        files.filter(|(path, bytes)| path.starts_with("t-0/") && path.ends_with(".log") && !bytes.is_empty()).count()
    };
    brokers.sleep_ms(99_000 - 3 * LAG_MS);
    assert_eq!(stored(&brokers), 3);
    brokers.sleep_ms(2500);
    assert_eq!(stored(&brokers), 0);
}

/// A Kafka leader responds to DeleteRecords only after that.
#[test]
fn followers_report_a_new_log_start_offset_without_a_write() {
    let mut brokers = idle_cluster(&[]);
    brokers.requests = Some(Vec::new());
    let partitions = vec![delete_records_request::DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topic = delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() };
    brokers.exchange(2, 2, &DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    brokers.sleep_ms(1000);
    let has_new_start = |request: &FetchRequest| {
        request.topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.log_start_offset == 1)
    };
    let fetches = brokers.take_requests::<FetchRequest>().into_iter().filter(has_new_start);
    let mut followers: Vec<i32> = fetches.map(|request| request.replica_state.replica_id).collect();
    followers.sort_unstable();
    assert_eq!(followers, [1, 3]);
}

/// The fence and the unfencing fall between two maintenance runs, at every phase of the timers.
#[test]
fn a_follower_that_restarts_at_once_rejoins_the_isr_without_a_write() {
    let mut brokers = idle_cluster(&[]);
    for down_ms in (0..20).map(|step| 50 * step) {
        brokers.kill(3);
        brokers.sleep_ms(down_ms);
        brokers.restart(3, &[0]);
        brokers.sleep_ms(5130);
        assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]), "after {down_ms} ms");
    }
}

/// Kafka does that with a replica that has failed, without telling the controller.
#[test]
fn a_follower_that_drops_the_partition_from_its_session_leaves_the_isr_at_the_next_write() {
    let mut brokers = Brokers::start(3, 1, 2, SETTINGS);
    create(&mut brokers, &[]);
    let topic_id = brokers.exchange(1, 12, &MetadataRequest { topics: None, ..Default::default() }).topics[0].topic_id;
    // The test fetches in the place of broker 3.
    brokers.hold(3, 10 * LAG_MS);
    brokers.sleep_ms(1000);
    let partition =
        fetch_request::FetchPartition { current_leader_epoch: -1, partition_max_bytes: 1000, ..Default::default() };
    // The second partition keeps the session open.
    let partitions = vec![partition.clone(), fetch_request::FetchPartition { partition: 1, ..partition }];
    let topics = vec![fetch_request::FetchTopic { topic_id, partitions, ..Default::default() }];
    let forgotten = fetch_request::ForgottenTopic { topic_id, partitions: vec![0], ..Default::default() };
    let mut request = FetchRequest { replica_id: 3, session_epoch: 0, topics, ..Default::default() };
    for epoch in 0..30 {
        request.session_epoch = epoch;
        request.forgotten_topics_data = Vec::from_iter((epoch == 3).then(|| forgotten.clone()));
        let response = brokers.exchange(2, 13, &request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        (request.session_id, request.topics) = (response.session_id, Vec::new());
        brokers.sleep_ms(500);
    }
    write(&mut brokers, 2, 1);
    brokers.sleep_ms(1500);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2]));
}

#[test]
fn flush_ms_holds_when_maintenance_takes_several_turns() {
    let mut brokers = Brokers::start(1, 1, 1, &[("log.flush.interval.messages", "9223372036854775807")]);
    let topic = |name: &str| CreatableTopic {
        name: Text::from(name),
        num_partitions: 30,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic("a"), topic("b")], timeout_ms: 1000, ..Default::default() };
    let created = brokers.exchange(1, 7, &request).topics;
    // Partitions take their turns in the order of their topic ids.
    let (flushed, other) = if created[0].topic_id < created[1].topic_id { ("a", "b") } else { ("b", "a") };
    crate::throttles::configure(&mut brokers, 2, flushed, &[("flush.ms", "100")]);
    let append = |brokers: &mut Brokers, topic, partition| {
        let mut builder = Builder::new(Template::default());
        builder.append(brokers.now.wall, None, Some(b"v"), &[]);
        let response = brokers.exchange(1, 9, &produce(topic, partition, 1, builder.finish()));
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    };
    for _ in 0..3 {
        brokers.sleep_ms(5000);
        (0..30).for_each(|partition| append(&mut brokers, other, partition));
        append(&mut brokers, flushed, 0);
        brokers.sleep_ms(50);
        append(&mut brokers, flushed, 1);
        brokers.sleep_ms(80);
        let before = brokers.disks[0][0].counts().syncs;
        brokers.sleep_ms(80);
        assert!(brokers.disks[0][0].counts().syncs > before);
    }
}
