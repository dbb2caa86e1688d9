//! Share group membership, the share coordinator, and offset administration.

use crate::brokers::Brokers;
use crate::directories::{create, partitions, produce};
use crate::share_partitions::queue::{ACCEPT, Queue, create_topic};
use log::MemoryDisk;
use types::{ErrorCode, Text, Uuid};
use wire::*;

pub const STATE: &str = "__share_group_state";
const GROUP: Text = Text::from_static("g");
const TOPIC: Text = Text::from_static("t");
const NONE: ErrorCode = ErrorCode::NONE;

macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

/// A state batch as its first offset, last offset, delivery state and delivery count.
type Batch = (i64, i64, i8, i16);

/// A client of the group `g` and the topic `t`, which finds the coordinators for each request.
pub struct Client<'a> {
    pub brokers: &'a mut Brokers,
    /// The broker that it gets metadata from.
    bootstrap: i32,
    topic_id: Uuid,
}

impl Client<'_> {
    pub fn of(brokers: &mut Brokers) -> Client<'_> {
        let topics = brokers.exchange(1, 12, &message!(MetadataRequest { topics: None })).topics;
        let topic_id = topics.iter().find(|topic| topic.name == Some(TOPIC)).expect("the topic exists").topic_id;
        Client { brokers, bootstrap: 1, topic_id }
    }

    fn find(&mut self, key_type: i8, key: &str) -> i32 {
        let request = message!(FindCoordinatorRequest { key_type, coordinator_keys: vec![key.into()] });
        for _ in 0..1_000 {
            match &self.brokers.exchange(self.bootstrap, 6, &request).coordinators[0] {
                found if found.error_code.is_ok() => return found.node_id,
                found => assert_eq!(found.error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE),
            }
            self.brokers.sleep_ms(20);
        }
        panic!("no coordinator for {key}");
    }

    fn call_coordinator<C: Call>(&mut self, version: i16, request: &C) -> C::Response {
        let node = self.find(0, &GROUP);
        self.brokers.exchange(node, version, request)
    }

    pub fn state_node(&mut self, partition: i32) -> i32 {
        self.find(2, &format!("g:{}:{partition}", self.topic_id))
    }

    /// Creates both internal topics.
    pub fn ready(mut self) -> Self {
        self.find(0, &GROUP);
        self.state_node(0);
        self.brokers.sleep_ms(1_000);
        self
    }

    pub fn heartbeat(&mut self, member: &str, member_epoch: i32) -> ShareGroupHeartbeatResponse {
        let subscribed_topic_names = (member_epoch >= 0).then(|| vec![TOPIC]);
        let (group_id, member_id) = (GROUP, member.into());
        self.call_coordinator(
            1,
            &message!(ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, subscribed_topic_names }),
        )
    }

    /// Sends heartbeats at the broker's interval until the member has partitions. Returns its epoch and those.
    pub fn join(&mut self, member: &str) -> (i32, Vec<i32>) {
        let mut epoch = 0;
        for _ in 0..200 {
            let response = self.heartbeat(member, epoch);
            assert!(matches!(response.error_code, NONE | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS), "{response:?}");
            epoch = epoch.max(response.member_epoch);
            if let Some(topic) = response.assignment.and_then(|mut assignment| assignment.topic_partitions.pop()) {
                return (epoch, topic.partitions);
            }
            self.brokers.sleep_ms(response.heartbeat_interval_ms.max(20).unsigned_abs().into());
        }
        panic!("{member} got no partitions");
    }

    pub fn describe(&mut self) -> share_group_describe_response::DescribedGroup {
        self.call_coordinator(1, &message!(ShareGroupDescribeRequest { group_ids: vec![GROUP] })).groups.remove(0)
    }

    pub fn reset(&mut self, offsets: &[(i32, i64)]) -> Result<Vec<ErrorCode>, ErrorCode> {
        let response = self.call_coordinator(0, &reset_request(offsets));
        let results = response.responses.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code);
        if response.error_code.is_ok() { Ok(results.collect()) } else { Err(response.error_code) }
    }

    fn delete_group(&mut self) -> ErrorCode {
        self.call_coordinator(2, &message!(DeleteGroupsRequest { groups_names: vec![GROUP] })).results[0].error_code
    }

    /// The partition, start offset and lag of each partition that has state.
    fn offsets(&mut self) -> Vec<(i32, i64, i64)> {
        let groups = vec![message!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
            group_id: GROUP,
            topics: None
        })];
        let group = self.call_coordinator(1, &message!(DescribeShareGroupOffsetsRequest { groups })).groups.remove(0);
        assert_eq!(group.error_code, NONE);
        let results =
            group.topics.iter().flat_map(|topic| &topic.partitions).inspect(|one| assert_eq!(one.error_code, NONE));
        results.map(|one| (one.partition_index, one.start_offset, one.lag)).collect()
    }

    /// Writes as a partition leader does, without epochs.
    pub fn write(&mut self, partition: i32, start_offset: i64, batches: &[Batch]) -> ErrorCode {
        use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
        let complete = batches.iter().filter(|batch| matches!(batch.2, 2 | 4)).map(|batch| batch.1 - batch.0 + 1);
        let batch = |&(first_offset, last_offset, delivery_state, delivery_count): &Batch| {
            message!(StateBatch { first_offset, last_offset, delivery_state, delivery_count })
        };
        let partitions = vec![message!(PartitionData {
            partition,
            state_epoch: -1,
            leader_epoch: -1,
            start_offset,
            delivery_complete_count: complete.sum::<i64>().try_into().expect("few records"),
            state_batches: batches.iter().map(batch).collect()
        })];
        let topics = vec![message!(WriteStateData { topic_id: self.topic_id, partitions })];
        let node = self.state_node(partition);
        let response =
            self.brokers.exchange(node, 1, &message!(WriteShareGroupStateRequest { group_id: GROUP, topics }));
        response.results[0].partitions[0].error_code
    }

    fn read_at(&mut self, node: i32, partition: i32) -> Result<(i64, Vec<Batch>), ErrorCode> {
        use read_share_group_state_request::{PartitionData, ReadStateData};
        let partitions = vec![message!(PartitionData { partition, leader_epoch: -1 })];
        let topics = vec![message!(ReadStateData { topic_id: self.topic_id, partitions })];
        let response =
            self.brokers.exchange(node, 0, &message!(ReadShareGroupStateRequest { group_id: GROUP, topics }));
        let result = &response.results[0].partitions[0];
        let batches =
            result.state_batches.iter().map(|b| (b.first_offset, b.last_offset, b.delivery_state, b.delivery_count));
        if result.error_code.is_ok() { Ok((result.start_offset, batches.collect())) } else { Err(result.error_code) }
    }

    fn read(&mut self, partition: i32) -> Result<(i64, Vec<Batch>), ErrorCode> {
        let node = self.state_node(partition);
        self.read_at(node, partition)
    }

    /// The log start offset of the first partition of the state topic, on a single broker.
    pub fn state_log_start(&mut self) -> i64 {
        use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
        let partitions = vec![message!(ListOffsetsPartition { timestamp: -2, current_leader_epoch: -1 })];
        let topics = vec![message!(ListOffsetsTopic { name: STATE.into(), partitions })];
        self.brokers.exchange(1, 7, &message!(ListOffsetsRequest { replica_id: -1, topics })).topics[0].partitions[0]
            .offset
    }

    fn restart(&mut self) {
        self.brokers.restart(1, &[0]);
        self.brokers.sleep_ms(2_000);
    }
}

fn reset_request(offsets: &[(i32, i64)]) -> AlterShareGroupOffsetsRequest {
    use alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
    };
    let partition = |&(partition_index, start_offset): &_| message!(Partition { partition_index, start_offset });
    let topics = vec![message!(Topic { topic_name: TOPIC, partitions: offsets.iter().map(partition).collect() })];
    message!(AlterShareGroupOffsetsRequest { group_id: GROUP, topics })
}

fn delete_request(topics: &[&str]) -> DeleteShareGroupOffsetsRequest {
    use delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as Topic;
    let topics = topics.iter().map(|name| message!(Topic { topic_name: Text::from(*name) })).collect();
    message!(DeleteShareGroupOffsetsRequest { group_id: GROUP, topics })
}

/// Three brokers with two shards each, and a topic of six partitions with ten records each.
fn cluster() -> Brokers {
    let settings = [("offsets.topic.num.partitions", "1"), ("share.coordinator.state.topic.num.partitions", "6")];
    let mut brokers = Brokers::start(3, 1, 2, &settings);
    create(&mut brokers, &TOPIC, 6, 3);
    for partition in partitions(&mut brokers, 1, &TOPIC) {
        for _ in 0..10 {
            assert_eq!(produce(&mut brokers, partition.leader_id, &TOPIC, partition.partition_index, "x"), NONE);
        }
    }
    brokers
}

fn single_broker(settings: &[(&str, &str)]) -> Brokers {
    let small = [("offsets.topic.num.partitions", "1"), ("share.coordinator.state.topic.num.partitions", "1")];
    let mut brokers = Brokers::start(1, 1, 1, &[&small, settings].concat());
    create(&mut brokers, &TOPIC, 1, 1);
    brokers
}

fn delete_topic(brokers: &mut Brokers, name: &str) {
    let request = message!(DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 1_000 });
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, NONE);
    brokers.sleep_ms(1_000);
}

#[test]
fn the_first_member_of_a_group_has_its_partitions_within_100_ms() {
    let mut brokers = cluster();
    let mut client = Client::of(&mut brokers).ready();
    let start = client.brokers.now.at;
    assert_eq!(client.join("a"), (3, vec![0, 1, 2, 3, 4, 5]));
    let elapsed_ms = client.brokers.now.at.ms_since(start);
    assert!(elapsed_ms < 100, "{elapsed_ms} ms");
    assert_eq!(client.heartbeat("b", 0).assignment.expect("it joined").topic_partitions[0].partitions, [3, 4, 5]);
    let group = client.describe();
    assert_eq!((&*group.group_state, &*group.assignor_name, group.members.len()), ("Stable", "simple", 2));
    assert_eq!(group.members[1].assignment.topic_partitions[0].topic_name, TOPIC);
    let listed = client.call_coordinator(5, &ListGroupsRequest::default()).groups.remove(0);
    assert_eq!((&*listed.group_type, &*listed.protocol_type), ("share", "share"));
}

#[test]
fn the_assignment_of_a_lost_response_is_repeated() {
    let mut brokers = cluster();
    let mut client = Client::of(&mut brokers).ready();
    let (epoch, _) = client.join("a");
    client.brokers.sleep_ms(2_000);
    client.join("b");
    let mut heartbeat = |member_epoch| {
        let request = message!(ShareGroupHeartbeatRequest { group_id: GROUP, member_id: "a".into(), member_epoch });
        client.call_coordinator(1, &request)
    };
    let lost = heartbeat(epoch);
    assert_eq!(lost.assignment.as_ref().expect("it has changed").topic_partitions[0].partitions, [0, 1, 2]);
    assert_eq!(heartbeat(epoch).assignment, lost.assignment);
    assert_eq!(heartbeat(lost.member_epoch).assignment, None);
}

#[test]
fn offsets_are_described_reset_and_deleted_across_nodes() {
    let mut brokers = cluster();
    let mut client = Client::of(&mut brokers);
    client.join("a");
    let nodes: std::collections::BTreeSet<i32> = (0..6).map(|partition| client.state_node(partition)).collect();
    assert!(nodes.len() > 1, "the test needs remote coordinators");
    for partition in 1..6 {
        assert_eq!(client.write(partition, partition.into(), &[(7, 8, 2, 1), (9, 9, 3, 5)]), NONE);
    }
    assert_eq!(client.offsets(), [(0, -1, -1), (1, 1, 7), (2, 2, 6), (3, 3, 5), (4, 4, 4), (5, 5, 3)]);
    assert_eq!(client.reset(&[(1, 0)]), Err(ErrorCode::NON_EMPTY_GROUP));

    assert_eq!(client.heartbeat("a", -1).error_code, NONE);
    let results = client.reset(&[(0, 4), (1, 0), (2, 99), (3, -2), (6, 0)]);
    assert_eq!(results, Ok(vec![NONE, NONE, NONE, ErrorCode::INVALID_REQUEST, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]));
    assert_eq!(client.offsets()[..4], [(0, 4, 6), (1, 0, 10), (2, 99, 0), (3, 3, 5)]);
    assert_eq!(client.read(1), Ok((0, Vec::new())));

    let deleted = client.call_coordinator(0, &delete_request(&["t", "missing"])).responses;
    assert_eq!([deleted[0].error_code, deleted[1].error_code], [NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(client.offsets(), []);
    assert!((0..6).all(|partition| client.read(partition) == Err(ErrorCode::INVALID_REQUEST)));

    client.join("a");
    client.heartbeat("a", -1);
    assert_eq!((client.delete_group(), client.describe().error_code), (NONE, ErrorCode::GROUP_ID_NOT_FOUND));
    assert!((0..6).all(|partition| client.read(partition) == Err(ErrorCode::INVALID_REQUEST)));
}

#[test]
fn state_survives_a_failover_and_a_reset_waits_for_it() {
    let mut brokers = cluster();
    let mut client = Client::of(&mut brokers).ready();
    assert_eq!(client.reset(&[0, 1, 2, 3, 4, 5].map(|partition| (partition, 0))), Ok(vec![NONE; 6]));
    let group_node = client.find(0, &GROUP);
    let partition = (0..6).find(|partition| client.state_node(*partition) != group_node).expect("a remote coordinator");
    let (state_node, batches) = (client.state_node(partition), vec![(3, 4, 2, 1), (5, 5, 3, 2)]);
    assert_eq!(client.write(partition, 2, &batches), NONE);
    assert_eq!(client.read_at(group_node, partition), Err(ErrorCode::NOT_COORDINATOR));

    client.brokers.kill(state_node);
    client.bootstrap = group_node;
    assert_eq!(client.offsets()[usize::try_from(partition).expect("an index")], (partition, 2, 6));
    assert_eq!(client.read(partition), Ok((2, batches)));
    assert_eq!(client.reset(&[(partition, 9)]), Ok(vec![NONE]));
    assert_eq!(client.read(partition), Ok((9, Vec::new())));
}

/// Broker 1 is the group coordinator, and broker 2 the share coordinator.
fn separate_coordinators() -> Brokers {
    let mut brokers = Brokers::start(3, 1, 2, &[]);
    create_topic(&mut brokers, "__consumer_offsets", &[&[1]], &[]);
    create_topic(&mut brokers, STATE, &[&[2]], &[]);
    brokers
}

#[test]
fn a_retried_write_of_a_deleted_group_skips_no_records_of_the_new_one() {
    let mut brokers = separate_coordinators();
    let mut queue = Queue::create(&mut brokers, &[&[3]]);
    queue.produce(&[10]);
    assert_eq!(Client::of(&mut queue).reset(&[(0, 0)]), Ok(vec![NONE]));
    let (mut old, mut new) = (queue.consumer("old", 0), queue.consumer("new", 0));
    assert_eq!(queue.fetch(&mut old, 10), "0-9x1");
    queue.dropped = Some(ApiKey::WriteShareGroupState);
    let request = queue.acknowledge_request(&mut old, &[(0, 9, ACCEPT)]);
    queue.enqueue(old.connection, 2, &request);
    queue.sleep_ms(100);

    let mut client = Client::of(&mut queue);
    assert_eq!((client.delete_group(), client.reset(&[(0, 0)])), (NONE, Ok(vec![NONE])));
    queue.dropped = None;
    queue.sleep_ms(15_000);
    assert_eq!(queue.stored(), (0, 0));
    assert_eq!(queue.fetch(&mut new, 10), "0-9x1");
}

#[test]
fn a_late_deletion_keeps_the_state_of_the_new_group() {
    let mut brokers = separate_coordinators();
    create_topic(&mut brokers, &TOPIC, &[&[3]], &[]);
    let mut client = Client::of(&mut brokers);
    assert_eq!(client.reset(&[(0, 3)]), Ok(vec![NONE]));
    client.brokers.stalls = Some(ApiKey::DeleteShareGroupState);
    let connection = client.brokers.connect_to_shard(1, 0);
    client.brokers.send(connection, 2, &message!(DeleteGroupsRequest { groups_names: vec![GROUP] }));
    client.brokers.sleep_ms(15_000);
    assert_eq!(client.brokers.take::<DeleteGroupsRequest>(connection, 2).results[0].error_code, NONE);

    client.join("a");
    client.brokers.resume_stalled();
    assert_eq!(client.read(0), Ok((-1, Vec::new())));
}

#[test]
fn pruned_state_survives_a_power_failure() {
    let mut brokers = single_broker(&[
        ("share.coordinator.snapshot.update.records.per.snapshot", "3"),
        ("share.coordinator.state.topic.prune.interval.ms", "5000"),
    ]);
    let mut client = Client::of(&mut brokers);
    client.join("a");
    (1..=10).for_each(|offset| assert_eq!(client.write(0, offset, &[(20, 20, 3, 1)]), NONE));
    client.brokers.sleep_ms(7_000);
    assert_eq!(client.state_log_start(), 8);
    client.brokers.kill(1);
    client.brokers.disks[0][0].lose_power();
    client.restart();
    assert_eq!(client.read(0), Ok((10, vec![(20, 20, 3, 1)])));
}

#[test]
fn a_compacted_state_topic_gets_only_snapshots() {
    let mut brokers = single_broker(&[]);
    let configs = vec![message!(create_topics_request::CreatableTopicConfig {
        name: "cleanup.policy".into(),
        value: Some("compact".into())
    })];
    let topics = vec![message!(create_topics_request::CreatableTopic {
        name: STATE.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs
    })];
    assert_eq!(
        brokers.exchange(1, 7, &message!(CreateTopicsRequest { topics, timeout_ms: 1_000 })).topics[0].error_code,
        NONE
    );
    let mut client = Client::of(&mut brokers);
    client.join("a");
    (1..=3).for_each(|offset| assert_eq!(client.write(0, offset, &[]), NONE));
    assert_eq!(state_records(client.brokers), "SSSS");
}

/// The records of the state topic on the first broker: `S` for a snapshot, `U` for an update, `T` for a tombstone.
pub fn state_records(brokers: &Brokers) -> String {
    let files = brokers.disks[0].iter().flat_map(MemoryDisk::files);
    let logs = files.filter(|(path, _)| path.starts_with(STATE) && path.ends_with(".log"));
    let bytes: Vec<u8> = logs.flat_map(|(_, bytes)| bytes).collect();
    let mut kinds = String::new();
    for batch in record::Batches::new(&bytes) {
        let mut records = record::records(batch.expect("a whole batch").1, usize::MAX).expect("records");
        while let Some(record) = records.next_record().expect("a record") {
            kinds.push(match (record.key.expect("a key")[1], record.value) {
                (_, None) => 'T',
                (0, _) => 'S',
                _ => 'U',
            });
        }
    }
    kinds
}

#[test]
fn deleting_a_topic_deletes_its_state() {
    let mut brokers = single_broker(&[]);
    let mut client = Client::of(&mut brokers);
    client.join("a");
    assert_eq!(client.write(0, 0, &[]), NONE);
    delete_topic(client.brokers, &TOPIC);
    assert_eq!((state_records(client.brokers), client.offsets()), ("SUT".to_owned(), Vec::new()));
    create(&mut brokers, &TOPIC, 2, 1);
    assert_eq!(Client::of(&mut brokers).join("a").1, [0, 1]);
}

#[test]
fn a_deleted_state_topic_is_initialized_again() {
    for restarts in [true, false] {
        let mut brokers = single_broker(&[("vltava.internal.topics.deletion.protection", "false")]);
        let mut client = Client::of(&mut brokers);
        let (mut epoch, _) = client.join("a");
        delete_topic(client.brokers, STATE);
        if restarts {
            client.brokers.stop(1);
            client.restart();
        }
        for _ in 0..4 {
            epoch = client.heartbeat("a", epoch).member_epoch;
            client.brokers.sleep_ms(1_000);
        }
        assert_eq!(client.read(0), Ok((-1, Vec::new())));
        assert!(client.brokers.lines.iter().any(|line| line.contains("has lost the state of 1 partition(s)")));
    }
}

#[test]
fn invalid_coordinator_keys_create_no_topic() {
    let mut brokers = single_broker(&[]);
    let valid = format!("g:{}:0", Uuid([1; 16]));
    for (version, key) in [(5, valid.as_str()), (6, "g"), (6, "g:t:0")] {
        let request = message!(FindCoordinatorRequest { key_type: 2, coordinator_keys: vec![key.into()] });
        assert_eq!(brokers.exchange(1, version, &request).coordinators[0].error_code, ErrorCode::INVALID_REQUEST);
    }
    assert_eq!(brokers.exchange(1, 12, &message!(MetadataRequest { topics: None })).topics.len(), 1);
}

#[test]
fn every_change_of_offsets_is_audited() {
    let settings = [
        ("vltava.audit.log", "log"),
        ("vltava.audit.events", "changes"),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ];
    let mut world = Brokers::single(MemoryDisk::new(1), 1, &settings);
    let connection = world.connect(1);
    let topic = |name: &str| {
        message!(create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1
        })
    };
    let topics = vec![topic("t"), topic(STATE), topic("__consumer_offsets")];
    world.exchange(connection, 7, &message!(CreateTopicsRequest { topics, timeout_ms: 1_000 }));
    world.lines.clear();
    world.exchange(connection, 0, &reset_request(&[(0, 41)]));
    world.exchange(connection, 0, &reset_request(&[(0, 42)]));
    world.exchange(connection, 0, &delete_request(&["t"]));
    let events: Vec<&String> = world.lines.iter().filter(|line| line.starts_with("AuditEvent")).collect();
    let expected = [
        ["AlterShareGroupOffsets", "start_offset", "41"],
        ["AlterShareGroupOffsets", "Result", "NONE"],
        ["AlterShareGroupOffsets", "start_offset", "42"],
        ["AlterShareGroupOffsets", "Result", "NONE"],
        ["DeleteShareGroupOffsets", "Group", "\"t\""],
        ["DeleteShareGroupOffsets", "Result", "NONE"],
    ];
    assert_eq!(events.len(), expected.len(), "{events:#?}");
    for (event, words) in events.iter().zip(expected) {
        assert!(words.iter().all(|word| event.contains(word)), "{words:?}: {event}");
    }
}
