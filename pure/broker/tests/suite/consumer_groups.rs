//! Consumer groups (KIP-848) through the wire protocol. The coordinator's own tests cover the state machine.

use crate::brokers::Brokers;
use log::MemoryDisk;
use types::{ErrorCode, Text};
use wire::consumer_group_heartbeat_request::TopicPartitions;
use wire::*;

const ONE_PARTITION: (&str, &str) = ("offsets.topic.num.partitions", "1");

/// A full heartbeat that joins the group `g` and subscribes to `t`.
pub fn join(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: 0,
        instance_id: None,
        rack_id: None,
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        subscribed_topic_regex: None,
        server_assignor: None,
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Updates a member's next heartbeat from a response. Returns whether it has an assignment to acknowledge.
pub fn follow(next: &mut ConsumerGroupHeartbeatRequest, response: &ConsumerGroupHeartbeatResponse) -> bool {
    assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
    next.member_epoch = response.member_epoch;
    let topics = response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
    let owned = topics.map(|it| TopicPartitions {
        topic_id: it.topic_id,
        partitions: it.partitions.clone(),
        ..Default::default()
    });
    let owned = Some(owned.collect());
    std::mem::replace(&mut next.topic_partitions, owned) != next.topic_partitions
}

pub fn owned(member: &ConsumerGroupHeartbeatRequest) -> usize {
    member.topic_partitions.iter().flatten().map(|topic| topic.partitions.len()).sum()
}

pub fn create(name: &str, num_partitions: i32) -> CreateTopicsRequest {
    let (name, replication_factor) = (name.into(), 1);
    let topic =
        create_topics_request::CreatableTopic { name, num_partitions, replication_factor, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }
}

pub fn find() -> FindCoordinatorRequest {
    FindCoordinatorRequest { key: "g".into(), ..Default::default() }
}

pub fn describe() -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() }
}

fn start(partitions: i32, settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(1, 1, 2, &[&[ONE_PARTITION], settings].concat());
    assert_eq!(brokers.exchange(1, 7, &create("t", partitions)).topics[0].error_code, ErrorCode::NONE);
    brokers.exchange(1, 3, &find());
    brokers.sleep_ms(1000);
    brokers
}

/// Members that send heartbeats when the broker tells them to, and acknowledge an assignment immediately.
#[derive(Default)]
struct Members {
    all: Vec<(types::Instant, ConsumerGroupHeartbeatRequest)>,
    heartbeats: u64,
}

impl Members {
    fn add(&mut self, brokers: &Brokers) {
        self.all.push((brokers.now.at, join(&format!("m{}", self.all.len()))));
    }

    /// Runs for at most `ms`, and returns the time that it took.
    fn run(&mut self, brokers: &mut Brokers, ms: u64, is_done: impl Fn(&Members) -> bool) -> u64 {
        let start = brokers.now.at;
        while !is_done(self) && brokers.now.at.ms_since(start) < ms {
            let (due, member) = self.all.iter_mut().min_by_key(|(due, _)| *due).expect("there are members");
            brokers.sleep_ms((*due).max(brokers.now.at).ms_since(brokers.now.at));
            let response = brokers.exchange(1, 1, &*member);
            let wait_ms = if follow(member, &response) { 0 } else { response.heartbeat_interval_ms };
            *due = brokers.now.at.plus_ms(wait_ms.try_into().expect("an interval is not negative"));
            self.heartbeats += 1;
        }
        brokers.now.at.ms_since(start)
    }
}

#[test]
fn a_51st_member_has_partitions_in_a_third_of_kafkas_time() {
    let measure = |fast| {
        let mut brokers = start(200, &[("vltava.group.fast.rebalance.enable", fast)]);
        let mut members = Members::default();
        (0..50).for_each(|_| members.add(&brokers));
        members.run(&mut brokers, 20_000, |_| false);
        assert!(members.all.iter().all(|(_, member)| owned(member) == 4));
        members.heartbeats = 0;
        members.run(&mut brokers, 10_000, |_| false);
        let per_second = members.heartbeats / 10;
        members.add(&brokers);
        (members.run(&mut brokers, 20_000, |members| owned(&members.all[50].1) == 3), per_second)
    };
    let ((fast_ms, fast_rate), (kafka_ms, kafka_rate)) = (measure("true"), measure("false"));
    assert!(kafka_ms >= 5_000 && fast_ms * 3 <= 5_000, "{fast_ms} ms and {kafka_ms} ms");
    assert!(kafka_rate <= 11 && fast_rate <= 41, "{fast_rate} and {kafka_rate} heartbeats per second");
}

#[test]
fn a_group_survives_a_restart_and_follows_new_partitions() {
    let mut brokers = start(2, &[]);
    let mut member = ConsumerGroupHeartbeatRequest { member_id: Text::default(), ..join("") };
    assert_eq!(brokers.exchange(1, 1, &member).error_code, ErrorCode::INVALID_REQUEST);
    let response = brokers.exchange(1, 0, &member);
    follow(&mut member, &response);
    member.member_id = response.member_id.unwrap();
    let before = brokers.exchange(1, 1, &describe());
    assert_eq!((&*before.groups[0].group_state, before.groups[0].members[0].member_type), ("Stable", 1));
    brokers.restart(1, &[0]);
    brokers.sleep_ms(10_000);
    assert_eq!(brokers.exchange(1, 1, &describe()), before);
    assert_eq!(brokers.exchange(1, 0, &member).member_epoch, member.member_epoch);

    let (name, assignments) = ("t".into(), None);
    let topic = create_partitions_request::CreatePartitionsTopic { name, count: 3, assignments, ..Default::default() };
    brokers.exchange(1, 3, &CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    brokers.sleep_ms(100);
    let response = brokers.exchange(1, 0, &member);
    follow(&mut member, &response);
    assert_eq!(owned(&member), 3);
}

#[test]
fn a_target_assignment_may_exceed_one_batch() {
    let mut brokers = start(100, &[]);
    // Member ids are part of each key, so 100 of these need two batches.
    let all = (0..100).map(|index| (brokers.now.at, join(&format!("{index:0>16000}")))).collect();
    let mut members = Members { all, ..Members::default() };
    members.run(&mut brokers, 20_000, |members| members.all.iter().all(|(_, member)| owned(member) == 1));
    assert!(members.all.iter().all(|(_, member)| owned(member) == 1));
}

#[test]
fn topics_need_describe_permission_by_name_and_by_pattern() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let settings = [ONE_PARTITION, authorizer, ("allow.everyone.if.no.acl.found", "true")];
    let mut world = Brokers::single(MemoryDisk::new(1), 2, &settings);
    let (admin, user) = (world.connect(1), world.connect_from(2, "127.0.0.2:1000"));
    world.exchange(admin, 7, &create("t", 1));
    world.exchange(admin, 7, &create("u", 2));
    world.exchange(admin, 3, &find());
    let only_admin = create_acls_request::AclCreation {
        resource_type: 2,
        resource_name: "t".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "127.0.0.1".into(),
        operation: 2,
        permission_type: 3,
        ..Default::default()
    };
    world.exchange(admin, 2, &CreateAclsRequest { creations: vec![only_admin], ..Default::default() });
    assert_eq!(world.exchange(user, 1, &join("a")).error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);

    let mut member = join("a");
    (member.subscribed_topic_names, member.subscribed_topic_regex) = (None, Some("[tu]".into()));
    for _ in 0..2 {
        let response = world.exchange(user, 1, &member);
        follow(&mut member, &response);
        world.sleep_ms(1000);
    }
    assert_eq!(owned(&member), 2);
    assert_eq!(world.exchange(user, 1, &describe()).groups[0].error_code, ErrorCode::NONE);
    assert_eq!(world.exchange(admin, 1, &join("b")).error_code, ErrorCode::NONE);
    let hidden = &world.exchange(user, 1, &describe()).groups[0];
    assert_eq!((hidden.error_code, hidden.members.len()), (ErrorCode::TOPIC_AUTHORIZATION_FAILED, 0));
}

#[test]
fn an_existing_group_is_described_while_the_protocol_is_disabled() {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, &[ONE_PARTITION]);
    let connection = world.connect(1);
    world.exchange(connection, 3, &find());
    world.sleep_ms(1000);
    assert_eq!(world.exchange(connection, 1, &join("a")).error_code, ErrorCode::NONE);
    let world = &mut Brokers::single(world.shut_down(), 2, &[("group.coordinator.rebalance.protocols", "classic")]);
    let connection = world.connect(1);
    world.sleep_ms(1000);
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into(), "unknown".into()], ..describe() };
    let groups = world.exchange(connection, 1, &request).groups;
    assert_eq!((groups[0].error_code, groups[0].members.len()), (ErrorCode::NONE, 1));
    assert_eq!(groups[1].error_code, ErrorCode::UNSUPPORTED_VERSION);
}
