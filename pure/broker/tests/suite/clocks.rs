//! Nothing expires by a clock that the other nodes contradict.

use crate::brokers::Brokers;
use crate::remote_storage::fixture::{EARLIEST, KEEPS_ACTIVE, SMALL_SEGMENTS, TIERED, URL, list_request};
use crate::requests::{fetch, produce};
use crate::share_partitions::queue::{cluster, create_topic, message};
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};

const MONTH_MS: i64 = 30 * 86_400_000;
const EXPOSURE_MS: u64 = 15_000;
const ALL: [&str; 4] = ["record", "producer", "offset", "transactional id"];
const SETTINGS: &[(&str, &str)] = &[
    ("log.retention.check.interval.ms", "1000"),
    ("offsets.retention.minutes", "10080"),
    ("offsets.retention.check.interval.ms", "1000"),
    ("producer.id.expiration.check.interval.ms", "1000"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "1000"),
];

/// One node leads the topic and coordinates everything.
struct Fixture {
    brokers: Brokers,
    node: i32,
}

impl Fixture {
    fn new(count: usize, node: i32) -> Fixture {
        let mut brokers = cluster(count, SETTINGS);
        create_topic(&mut brokers, "__transaction_state", &[&[node]], &[("cleanup.policy", "compact")]);
        create_topic(&mut brokers, "__consumer_offsets", &[&[node]], &[("cleanup.policy", "compact")]);
        create_topic(&mut brokers, "t", &[&[node]], &[("message.timestamp.type", "LogAppendTime")]);
        Fixture { brokers, node }
    }

    fn write(&mut self) -> &mut Fixture {
        let (producer_id, producer_epoch, base_sequence) = (ProducerId(7), ProducerEpoch(0), Sequence(0));
        let mut builder = Builder::new(Template { producer_id, producer_epoch, base_sequence, ..Template::default() });
        builder.append(self.brokers.now.wall, None, Some(b"v"), &[]);
        self.brokers.exchange(self.node, 9, &produce("t", 0, -1, builder.finish()));
        let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_offset: 1 })];
        let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
        let commit = message!(OffsetCommitRequest { group_id: "g".into(), generation_id_or_member_epoch: -1, topics });
        self.brokers.exchange(self.node, 8, &commit);
        let init = message!(InitProducerIdRequest { transactional_id: Some("x".into()), transaction_timeout_ms: 9000 });
        self.brokers.exchange(self.node, 4, &init);
        self.check(&ALL)
    }

    fn skew(&mut self, node: i32, ms: i64) -> &mut Fixture {
        self.brokers.skew_ms = Some((usize::try_from(node).expect("a node id"), ms));
        self
    }

    fn restart(&mut self, nodes: &[i32]) -> &mut Fixture {
        nodes.iter().for_each(|node| self.brokers.restart(*node, &[0]));
        self.brokers.sleep_ms(EXPOSURE_MS);
        self
    }

    fn pass_a_month(&mut self) -> &mut Fixture {
        self.brokers.clock_step_ms += MONTH_MS;
        self
    }

    /// Checks what is left after every expiry has had its turn.
    #[track_caller]
    fn check(&mut self, expected: &[&str]) -> &mut Fixture {
        let (brokers, node) = (&mut self.brokers, self.node);
        brokers.sleep_ms(EXPOSURE_MS);
        let topic = message!(describe_producers_request::TopicRequest { name: "t".into(), partition_indexes: vec![0] });
        let producers = brokers.exchange(node, 0, &message!(DescribeProducersRequest { topics: vec![topic] }));
        assert_eq!(producers.topics[0].partitions[0].error_code, ErrorCode::NONE);
        let offsets = brokers.exchange(node, 7, &message!(OffsetFetchRequest { group_id: "g".into(), topics: None }));
        let exists = [
            brokers.exchange(node, 11, &list_request(EARLIEST)).topics[0].partitions[0].offset == 0,
            !producers.topics[0].partitions[0].active_producers.is_empty(),
            !offsets.topics.is_empty(),
            !brokers.exchange(node, 0, &wire::ListTransactionsRequest::default()).transaction_states.is_empty(),
        ];
        assert_eq!(Vec::from_iter(ALL.into_iter().zip(exists).filter(|it| it.1).map(|it| it.0)), expected);
        self
    }

    fn warning(&mut self, node: i32) -> String {
        let issues = self.brokers.health_issues(node).into_iter();
        issues.filter(|issue| issue.kind == "clock_skew").map(|issue| issue.text).collect()
    }
}

/// The size of the cluster and its wrong node. Node 1 begins as the active controller.
const CLUSTERS: [(usize, i32); 4] = [(2, 1), (2, 2), (3, 1), (5, 4)];

#[test]
fn a_clock_that_is_set_ahead_or_starts_ahead_expires_nothing_early() {
    for (count, node) in CLUSTERS {
        Fixture::new(count, node).write().skew(node, MONTH_MS).check(&ALL).restart(&[node]).check(&ALL);
    }
}

#[test]
fn what_is_written_while_a_clock_is_behind_survives_its_correction() {
    for (count, node) in CLUSTERS {
        for restarted in [&[][..], &[node]] {
            Fixture::new(count, node).skew(node, -MONTH_MS).restart(restarted).write().skew(node, 0).check(&ALL);
        }
    }
}

#[test]
fn two_nodes_that_start_in_disagreement_expire_by_the_slower_clock() {
    let mut fixture = Fixture::new(2, 1);
    fixture.write().skew(1, MONTH_MS).restart(&[1, 2]).check(&ALL);
    assert!(fixture.warning(1).contains("expires data 30 days later"), "{}", fixture.warning(1));
    fixture.pass_a_month().check(&[]);
}

#[test]
fn a_wrong_or_dead_node_does_not_stop_expiry() {
    for (wrong, ms) in [(1, MONTH_MS), (1, -MONTH_MS), (2, -MONTH_MS)] {
        Fixture::new(3, 1).write().skew(wrong, ms).pass_a_month().check(&[]);
    }
    let mut fixture = Fixture::new(3, 1);
    fixture.write().brokers.kill(3);
    fixture.restart(&[1]).pass_a_month().check(&[]);
    Fixture::new(1, 1).write().pass_a_month().check(&[]);
}

#[test]
fn a_node_that_starts_without_the_others_waits_five_minutes_for_them() {
    let mut fixture = Fixture::new(2, 1);
    fixture.write().brokers.kill(2);
    fixture.pass_a_month().restart(&[1]).check(&ALL).brokers.sleep_ms(300_000);
    fixture.check(&[]);
}

#[test]
fn a_node_that_has_lost_the_others_keeps_their_time() {
    let mut fixture = Fixture::new(2, 1);
    fixture.write().brokers.kill(2);
    fixture.skew(1, MONTH_MS).brokers.sleep_ms(1_500_000);
    fixture.check(&ALL);
}

#[test]
fn a_node_compares_again_after_a_long_pause() {
    let mut fixture = Fixture::new(2, 1);
    fixture.write().brokers.hold(1, 1_500_000);
    fixture.skew(1, MONTH_MS).brokers.sleep_ms(1_500_000);
    fixture.check(&ALL).skew(1, 0).pass_a_month().check(&[]);
}

#[test]
fn nodes_that_report_no_clock_do_not_stop_expiry() {
    let mut fixture = Fixture::new(3, 1);
    fixture.write().brokers.hide_clocks();
    fixture.pass_a_month().check(&[]);
}

#[test]
fn every_node_names_the_wrong_one_until_it_is_corrected_and_then_stops_comparing() {
    let mut fixture = Fixture::new(3, 1);
    fixture.skew(2, MONTH_MS).brokers.sleep_ms(6000);
    for node in 1..=3 {
        let expected = "the clock of node 2 is 30 days ahead of the cluster's time. Synchronize the clocks with NTP";
        assert_eq!(fixture.warning(node), expected);
    }
    fixture.skew(2, 0).brokers.sleep_ms(6000);
    assert_eq!([1, 2, 3].map(|node| fixture.warning(node)), ["", "", ""]);
    fixture.brokers.requests = Some(Vec::new());
    fixture.brokers.sleep_ms(60_000);
    let has_clock = |it: &wire::ApiVersionsRequest| it.unknown_tagged_fields.iter().any(|(tag, _)| *tag == 10_003);
    assert!(!fixture.brokers.take_requests().iter().any(has_clock));
}

/// Node 1 restarts a month ahead: beside a node that knows the cluster's time, or together with it.
const RESTARTS: [&[i32]; 2] = [&[1], &[1, 2]];

#[test]
fn remote_records_and_deleted_topics_stay_in_the_bucket() {
    for (restarted, is_deleted) in RESTARTS.into_iter().flat_map(|nodes| [(nodes, false), (nodes, true)]) {
        let mut brokers = cluster(2, &[URL]);
        create_topic(&mut brokers, "t", &[&[1]], &[SMALL_SEGMENTS, TIERED, KEEPS_ACTIVE]);
        let objects = brokers.offload(6).objects(".log");
        if is_deleted {
            brokers.delete_topic().sleep_ms(120_000);
        }
        let mut fixture = Fixture { brokers, node: 1 };
        let brokers = &mut fixture.skew(1, MONTH_MS).restart(restarted).brokers;
        brokers.sleep_ms(120_000);
        assert!(is_deleted || brokers.offset(EARLIEST) == 0);
        assert!(!objects.is_empty() && objects.iter().all(|key| brokers.bucket.keys(".log").contains(key)));
    }
}

#[test]
fn tombstones_and_records_within_the_compaction_lag_stay() {
    // Two large records seal the segment. Returns how many of the first two records are left.
    let append = |brokers: &mut Brokers, records: &[(&[u8], Option<&[u8]>)]| {
        for (key, value) in records.iter().chain(&[(&[0; 930][..], Some(&b""[..])); 2]) {
            let mut builder = Builder::new(Template::default());
            builder.append(brokers.now.wall, Some(key), *value, &[]);
            brokers.exchange(1, 9, &produce("t", 0, -1, builder.finish()));
        }
        brokers.sleep_ms(2 * EXPOSURE_MS);
        let data = brokers.exchange(1, 12, &fetch("t", 1, 0, 0)).responses.remove(0).partitions.remove(0);
        let headers = crate::remote_storage::fixture::headers(&data);
        headers.iter().filter(|header| header.base_offset.0 < 2 && header.record_count > 0).count()
    };
    for (restarted, lag_ms, count) in RESTARTS.into_iter().flat_map(|nodes| [(nodes, "0", 1), (nodes, "3600000", 2)]) {
        let mut fixture = Fixture { brokers: cluster(2, &[]), node: 1 };
        let (policy, ratio) = (("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01"));
        let configs = [SMALL_SEGMENTS, policy, ratio, ("min.compaction.lag.ms", lag_ms)];
        create_topic(&mut fixture.brokers, "t", &[&[1]], &configs);
        assert_eq!(append(&mut fixture.brokers, &[(b"k", Some(b"v")), (b"k", None)]), count);
        assert_eq!(append(&mut fixture.skew(1, MONTH_MS).restart(restarted).brokers, &[]), count);
    }
}
