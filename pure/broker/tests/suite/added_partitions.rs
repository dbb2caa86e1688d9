//! A group that consumes a topic starts an added partition at its log start offset, and no other partition.

use crate::brokers::Brokers;
use crate::requests::produce;
use crate::share_partitions::queue::{cluster, create_topic, message};
use crate::{consumer_groups, streams_groups};
use bytes::Bytes;
use record::{Builder, Template};
use types::ErrorCode;
use wire::{ApiKey, OffsetFetchRequest};

const LOADING: ErrorCode = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
/// A classic consumer's subscription to `t`.
const SUBSCRIPTION: Bytes = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff");

/// The group `g` and the topic `t`, which begins with two partitions on node 1.
struct Fixture {
    brokers: Brokers,
    partitions: i32,
}

impl Fixture {
    fn new(count: usize, coordinators: &[i32]) -> Fixture {
        let mut brokers = cluster(count, &[("group.streams.initial.rebalance.delay.ms", "0")]);
        create_topic(&mut brokers, "__consumer_offsets", &[coordinators], &[("cleanup.policy", "compact")]);
        create_topic(&mut brokers, "t", &[&[1], &[1]], &[]);
        brokers.sleep_ms(1000);
        Fixture { brokers, partitions: 2 }
    }

    fn coordinator(&mut self) -> i32 {
        self.brokers.exchange(1, 3, &consumer_groups::find()).node_id
    }

    /// Without a commit.
    fn join(&mut self, protocol: &str) -> &mut Fixture {
        let (node, brokers) = (self.coordinator(), &mut self.brokers);
        let error = match protocol {
            "consumer" => brokers.exchange(node, 1, &consumer_groups::join("m")).error_code,
            "pattern" => {
                let mut join = consumer_groups::join("m");
                (join.subscribed_topic_names, join.subscribed_topic_regex) = (None, Some("t.*".into()));
                brokers.exchange(node, 1, &join).error_code
            }
            "streams" => brokers.exchange(node, 0, &streams_groups::join("m", streams_groups::stateless())).error_code,
            _ => {
                let range = message!(join_group_request::JoinGroupRequestProtocol {
                    name: "range".into(),
                    metadata: SUBSCRIPTION
                });
                let join = message!(JoinGroupRequest {
                    group_id: "g".into(),
                    session_timeout_ms: 45_000,
                    rebalance_timeout_ms: 45_000,
                    protocol_type: "consumer".into(),
                    protocols: vec![range]
                });
                let joined = brokers.exchange(node, 3, &join);
                let (generation_id, member_id) = (joined.generation_id, joined.member_id);
                let sync = message!(SyncGroupRequest { group_id: "g".into(), generation_id, member_id });
                brokers.exchange(node, 3, &sync).error_code
            }
        };
        assert_eq!(error, ErrorCode::NONE, "{protocol}");
        brokers.sleep_ms(100);
        self
    }

    fn commit(&mut self, partition_index: i32, committed_offset: i64) -> &mut Fixture {
        let partitions =
            vec![message!(offset_commit_request::OffsetCommitRequestPartition { partition_index, committed_offset })];
        let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
        let commit = message!(OffsetCommitRequest { group_id: "g".into(), generation_id_or_member_epoch: -1, topics });
        let node = self.coordinator();
        assert_eq!(self.brokers.exchange(node, 8, &commit).topics[0].partitions[0].error_code, ErrorCode::NONE);
        self
    }

    /// Adds a partition with ten records, of which the first `deleted` are gone.
    fn add(&mut self, node: i32, deleted: i64) -> &mut Fixture {
        let partition_index = self.partitions;
        self.partitions += 1;
        let assignments =
            Some(vec![message!(create_partitions_request::CreatePartitionsAssignment { broker_ids: vec![node] })]);
        let (name, count) = ("t".into(), self.partitions);
        let topics = vec![message!(create_partitions_request::CreatePartitionsTopic { name, count, assignments })];
        let created = self.brokers.exchange(1, 3, &message!(CreatePartitionsRequest { topics, timeout_ms: 5000 }));
        assert_eq!(created.results[0].error_code, ErrorCode::NONE);
        self.brokers.sleep_ms(100);
        let mut builder = Builder::new(Template::default());
        (0..10).for_each(|_| builder.append(self.brokers.now.wall, None, Some(b"v"), &[]));
        let produced = self.brokers.exchange(node, 9, &produce("t", partition_index, -1, builder.finish()));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
        if deleted > 0 {
            let partitions =
                vec![message!(delete_records_request::DeleteRecordsPartition { partition_index, offset: deleted })];
            let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions })];
            let response = self.brokers.exchange(node, 2, &message!(DeleteRecordsRequest { topics, timeout_ms: 5000 }));
            assert_eq!(response.topics[0].partitions[0].low_watermark, deleted);
        }
        self
    }

    fn delete_topic(&mut self) -> &mut Fixture {
        let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5000 });
        assert_eq!(self.brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
        self.brokers.sleep_ms(1000);
        self
    }

    /// What a consumer of all partitions gets.
    fn starts(&mut self) -> Result<Vec<i64>, ErrorCode> {
        let node = self.coordinator();
        let response = self.brokers.exchange(node, 7, &fetch(0..self.partitions));
        match response.error_code {
            ErrorCode::NONE => Ok(response.topics[0].partitions.iter().map(|it| it.committed_offset).collect()),
            error => Err(error),
        }
    }

    /// What a tool gets that shows the group's lag.
    fn listed(&mut self) -> Vec<(i32, i64)> {
        let node = self.coordinator();
        let all = self.brokers.exchange(node, 7, &message!(OffsetFetchRequest { group_id: "g".into(), topics: None }));
        assert_eq!(all.error_code, ErrorCode::NONE);
        all.topics.iter().flat_map(|it| &it.partitions).map(|it| (it.partition_index, it.committed_offset)).collect()
    }
}

fn fetch(partitions: std::ops::Range<i32>) -> OffsetFetchRequest {
    let topic = message!(offset_fetch_request::OffsetFetchRequestTopic {
        name: "t".into(),
        partition_indexes: partitions.collect()
    });
    message!(OffsetFetchRequest { group_id: "g".into(), topics: Some(vec![topic]) })
}

#[test]
fn members_of_every_protocol_start_an_added_partition_at_its_beginning_without_a_commit() {
    for protocol in ["classic", "consumer", "pattern", "streams"] {
        let mut fixture = Fixture::new(1, &[1]);
        assert_eq!(fixture.add(1, 0).join(protocol).add(1, 0).starts(), Ok(vec![-1, -1, -1, 0]), "{protocol}");
        assert_eq!(fixture.listed(), [(3, 0)], "{protocol}");
        fixture.brokers.restart(1, &[0]);
        // The member's session ends.
        fixture.brokers.sleep_ms(60_000);
        assert_eq!(fixture.add(1, 0).join(protocol).starts(), Ok(vec![-1, -1, -1, 0, 0]), "{protocol}");
    }
}

#[test]
fn a_group_that_only_commits_shows_lag_in_an_added_partition() {
    let mut fixture = Fixture::new(1, &[1]);
    assert_eq!(fixture.add(1, 0).starts(), Ok(vec![-1; 3]), "a new group follows auto.offset.reset");
    assert_eq!(fixture.commit(0, 5).add(1, 0).add(1, 4).commit(0, 6).starts(), Ok(vec![6, -1, -1, 0, 4]));
    assert_eq!(fixture.commit(3, 8).listed(), [(0, 6), (3, 8), (4, 4)]);
    let groups = fixture.brokers.observe(1).into_iter().flat_map(|shard| shard.groups);
    let measured = groups.flat_map(|group| group.committed).map(|(_, partition, offset)| (partition.0, offset.0));
    assert_eq!(Vec::from_iter(measured), [(0, 6), (3, 8), (4, 0)]);
}

#[test]
fn a_partition_may_be_added_while_the_coordinator_is_down_or_moves() {
    let mut fixture = Fixture::new(3, &[3]);
    fixture.commit(0, 5).brokers.kill(3);
    fixture.brokers.sleep_ms(15_000);
    fixture.add(2, 3).brokers.restart(3, &[0]);
    fixture.brokers.sleep_ms(15_000);
    assert_eq!(fixture.starts(), Ok(vec![5, -1, 3]));

    let mut fixture = Fixture::new(3, &[3, 2, 1]);
    fixture.join("consumer").brokers.kill(3);
    fixture.add(1, 3).brokers.sleep_ms(15_000);
    assert_eq!((fixture.coordinator(), fixture.starts()), (2, Ok(vec![-1, -1, 3])));
}

#[test]
fn a_member_may_learn_of_a_partition_before_its_coordinator() {
    let mut fixture = Fixture::new(3, &[3]);
    fixture.commit(0, 5);
    let connection = fixture.brokers.connect_to_shard(3, 1);
    fixture.brokers.send(connection, 7, &fetch(2..3));
    fixture.brokers.sleep_ms(1000);
    assert!(fixture.brokers.is_waiting(connection));
    fixture.add(2, 0).brokers.sleep_ms(1000);
    let response = fixture.brokers.take::<OffsetFetchRequest>(connection, 7);
    assert_eq!(response.topics[0].partitions[0].committed_offset, 0);
}

#[test]
fn a_partition_that_does_not_exist_has_no_offset() {
    for (count, wait_ms) in [(1, 0..100), (3, 5_000..6_000)] {
        let mut fixture = Fixture::new(count, &[1]);
        let started = fixture.commit(0, 5).brokers.now.at;
        fixture.partitions = 3;
        assert_eq!(fixture.starts(), Ok(vec![5, -1, -1]));
        assert!(wait_ms.contains(&fixture.brokers.now.at.ms_since(started)));
    }
}

#[test]
fn a_consumer_waits_a_minute_for_the_leader_of_an_added_partition() {
    let mut fixture = Fixture::new(3, &[1]);
    fixture.commit(0, 5).add(3, 4).brokers.dropped = Some(ApiKey::ListOffsets);
    assert_eq!(fixture.starts(), Err(LOADING));
    fixture.brokers.dropped = None;
    fixture.brokers.kill(3);
    fixture.brokers.sleep_ms(15_000);
    assert_eq!((fixture.starts(), fixture.listed()), (Err(LOADING), vec![(0, 5), (2, 0)]));
    fixture.brokers.restart(3, &[0]);
    fixture.brokers.sleep_ms(15_000);
    assert_eq!(fixture.starts(), Ok(vec![5, -1, 4]));

    fixture.brokers.kill(3);
    let started = fixture.brokers.now.at;
    assert!((0..100).any(|_| fixture.starts() == Ok(vec![5, -1, 0])));
    assert!((60_000..65_000).contains(&fixture.brokers.now.at.ms_since(started)));
    assert_eq!(fixture.brokers.lines.iter().filter(|line| line.contains("its log start offset for 60 s")).count(), 1);
}

#[test]
fn a_topic_that_is_created_after_the_subscription_is_read_from_its_beginning() {
    for (protocol, joins_first) in [("classic", true), ("consumer", true), ("classic", false), ("consumer", false)] {
        let mut fixture = Fixture::new(1, &[1]);
        if joins_first {
            fixture.join(protocol).delete_topic();
        } else {
            fixture.delete_topic().join(protocol);
        }
        create_topic(&mut fixture.brokers, "t", &[&[1], &[1]], &[]);
        fixture.brokers.sleep_ms(1000);
        assert_eq!(fixture.starts(), Ok(vec![0, 0]), "{protocol} {joins_first}");
    }
}

#[test]
fn a_running_group_reads_a_new_topic_from_its_beginning_if_it_finds_it_soon() {
    for (is_running, minutes, expected) in [(true, 6, 0), (true, 11, -1), (false, 0, -1)] {
        let mut fixture = Fixture::new(1, &[1]);
        let subscribe = |fixture: &mut Fixture, topic: &str| {
            let mut join = consumer_groups::join("m");
            join.subscribed_topic_names = Some(vec![topic.into()]);
            assert_eq!(fixture.brokers.exchange(1, 1, &join).error_code, ErrorCode::NONE);
        };
        fixture.delete_topic();
        if is_running {
            subscribe(&mut fixture, "other");
        }
        fixture.brokers.sleep_ms(100);
        create_topic(&mut fixture.brokers, "t", &[&[1], &[1]], &[]);
        for _ in 0..2 * minutes {
            fixture.brokers.sleep_ms(30_000);
            subscribe(&mut fixture, "other");
        }
        subscribe(&mut fixture, "t");
        assert_eq!(fixture.starts(), Ok(vec![expected; 2]), "{is_running} {minutes}");
    }
}

#[test]
fn a_topic_that_the_coordinators_pattern_matches_is_read_from_its_beginning() {
    let mut fixture = Fixture::new(1, &[1]);
    fixture.delete_topic().join("pattern");
    create_topic(&mut fixture.brokers, "t", &[&[1], &[1]], &[]);
    for _ in 0..3 {
        fixture.brokers.sleep_ms(10_000);
        fixture.join("pattern");
    }
    assert_eq!(fixture.starts(), Ok(vec![0, 0]));
}
