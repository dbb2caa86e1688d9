//! Streams groups on running brokers: internal topics, ACLs, failover and the wire format.

use crate::brokers::Brokers;
use crate::directories::partitions;
use types::{ErrorCode, Text};
use wire::streams_group_describe_response::DescribedGroup;
use wire::streams_group_heartbeat_request::{
    Endpoint, KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use wire::*;

pub const MISSING_INTERNAL_TOPICS: i8 = 3;
pub const ASSIGNMENT_DELAYED: i8 = 5;

const NO_DELAYS: [(&str, &str); 3] = [
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
];

/// Reads `t` and keeps a store.
pub fn stateful() -> Subtopology {
    let config = KeyValue { key: "cleanup.policy".into(), value: "compact".into(), ..Default::default() };
    let changelog = TopicInfo { name: "changelog".into(), topic_configs: vec![config], ..Default::default() };
    Subtopology { state_changelog_topics: vec![changelog], ..stateless() }
}

pub fn stateless() -> Subtopology {
    Subtopology { subtopology_id: "0".into(), source_topics: vec!["t".into()], ..Default::default() }
}

/// A heartbeat in the group `g` that reports no tasks.
pub fn heartbeat(member: &str, epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

pub fn join(member: &str, subtopology: Subtopology) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 300_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        process_id: Some(member.into()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..heartbeat(member, 0)
    }
}

/// Creates `__consumer_offsets` if necessary.
pub fn coordinator(brokers: &mut Brokers, node: i32, group: &str) -> i32 {
    let find = FindCoordinatorRequest { coordinator_keys: vec![group.into()], ..Default::default() };
    brokers.exchange(node, 4, &find);
    brokers.sleep_ms(1000);
    brokers.exchange(node, 4, &find).coordinators[0].node_id
}

pub fn describe(brokers: &mut Brokers, node: i32, group: &str) -> DescribedGroup {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![group.into()],
        include_authorized_operations: true,
        ..Default::default()
    };
    brokers.exchange(node, 0, &request).groups.remove(0)
}

fn start(count: usize, settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(count, 1, 2, &[&NO_DELAYS, settings].concat());
    let topic = create_topics_request::CreatableTopic {
        name: "t".into(),
        num_partitions: 2,
        replication_factor: 1,
        ..Default::default()
    };
    let created =
        brokers.exchange(1, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
    coordinator(&mut brokers, 1, "g");
    brokers
}

fn statuses(response: &StreamsGroupHeartbeatResponse) -> Vec<(i8, &str)> {
    response.status.iter().flatten().map(|status| (status.status_code, status.status_detail.as_str())).collect()
}

fn active(response: &StreamsGroupHeartbeatResponse) -> Vec<i32> {
    response.active_tasks.iter().flatten().flat_map(|ids| ids.partitions.clone()).collect()
}

#[test]
fn any_coordinator_creates_internal_topics_with_their_configs() {
    let mut brokers = start(3, &[]);
    let mut coordinators = Vec::new();
    for group in ["a", "b", "c"] {
        let node = coordinator(&mut brokers, 1, group);
        let (mut subtopology, name) = (stateful(), format!("{group}-changelog"));
        let changelog = &mut subtopology.state_changelog_topics[0];
        (changelog.name, changelog.replication_factor) = (name.as_str().into(), 2);
        let joined = brokers.exchange(
            node,
            0,
            &StreamsGroupHeartbeatRequest { group_id: group.into(), ..join("m", subtopology) },
        );
        assert_eq!(statuses(&joined), [(MISSING_INTERNAL_TOPICS, &*format!("Internal topics are missing: {name}"))]);
        brokers.sleep_ms(joined.heartbeat_interval_ms.unsigned_abs().into());
        let request = StreamsGroupHeartbeatRequest { group_id: group.into(), ..heartbeat("m", joined.member_epoch) };
        let ready = brokers.exchange(node, 0, &request);
        assert_eq!((statuses(&ready), active(&ready)), (vec![], vec![0, 1]));

        let replicas: Vec<_> = partitions(&mut brokers, node, &name).iter().map(|it| it.replica_nodes.len()).collect();
        assert_eq!(replicas, [2, 2]);
        let resource = describe_configs_request::DescribeConfigsResource {
            resource_type: 2,
            resource_name: name.into(),
            configuration_keys: Some(vec!["cleanup.policy".into()]),
            ..Default::default()
        };
        let configs =
            brokers.exchange(node, 4, &DescribeConfigsRequest { resources: vec![resource], ..Default::default() });
        assert_eq!(configs.results[0].configs[0].value.as_deref(), Some("compact"));
        coordinators.push(node);
    }
    coordinators.sort_unstable();
    assert_eq!(coordinators, [1, 2, 3]);
}

#[test]
fn a_failed_creation_is_reported_and_retried_at_the_full_interval() {
    let mut brokers = start(1, &[]);
    let mut subtopology = stateful();
    subtopology.state_changelog_topics[0].replication_factor = 2;
    let joined = brokers.exchange(1, 0, &join("m", subtopology));
    let detail = statuses(&joined)[0].1;
    assert!(detail.starts_with("Internal topics are missing: changelog; Creation failed: changelog ("), "{detail}");
    assert!(detail.contains("replication factor"), "{detail}");
    assert_eq!(joined.heartbeat_interval_ms, 5000);
}

#[test]
fn creation_counts_against_the_mutation_quota() {
    let mut brokers = start(1, &[]);
    let entity =
        alter_client_quotas_request::EntityData { entity_type: "user".into(), entity_name: None, ..Default::default() };
    let limit = alter_client_quotas_request::OpData {
        key: "controller_mutation_rate".into(),
        value: 0.1,
        ..Default::default()
    };
    let entry = alter_client_quotas_request::EntryData { entity: vec![entity], ops: vec![limit], ..Default::default() };
    brokers.exchange(1, 1, &AlterClientQuotasRequest { entries: vec![entry], ..Default::default() });
    let mut subtopology = stateful();
    subtopology.state_changelog_topics.push(TopicInfo { name: "second".into(), ..Default::default() });
    let joined = brokers.exchange(1, 0, &join("m", subtopology));
    assert!(
        statuses(&joined)[0].1.ends_with("; Creation failed: second (The throttling quota has been exceeded.)."),
        "{joined:?}"
    );
    brokers.sleep_ms(20_000);
    let retried = brokers.exchange(1, 0, &heartbeat("m", joined.member_epoch));
    assert_eq!(statuses(&retried), [(MISSING_INTERNAL_TOPICS, "Internal topics are missing: second")]);
}

#[test]
fn each_step_needs_its_acl() {
    const TOPIC: i8 = 2;
    const GROUP: i8 = 3;
    const READ: i8 = 3;
    const CREATE: i8 = 5;
    const DESCRIBE: i8 = 8;
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let mut brokers = start(1, &[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let allow = |brokers: &mut Brokers, principal: &str, resource_type, name: &str, operation| {
        let acl = create_acls_request::AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type: 3,
            principal: principal.into(),
            host: "*".into(),
            operation,
            permission_type: 3,
            ..Default::default()
        };
        let created = brokers.exchange(1, 2, &CreateAclsRequest { creations: vec![acl], ..Default::default() });
        assert_eq!(created.results[0].error_code, ErrorCode::NONE);
    };
    // A resource with an ACL is closed to everybody else. The cluster comes last, and keeps `Alter` for the test.
    for (resource_type, name) in [(GROUP, "g"), (TOPIC, "t"), (TOPIC, "changelog")] {
        allow(&mut brokers, "User:other", resource_type, name, READ);
    }
    allow(&mut brokers, "User:*", 4, "kafka-cluster", 7);

    let request = join("m", stateful());
    assert_eq!(brokers.exchange(1, 0, &request).error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(describe(&mut brokers, 1, "g").error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    allow(&mut brokers, "User:*", GROUP, "g", READ);
    for topic in ["t", "changelog"] {
        assert_eq!(brokers.exchange(1, 0, &request).error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        allow(&mut brokers, "User:*", TOPIC, topic, DESCRIBE);
    }
    let denied = "Internal topics are missing: changelog; Unauthorized to CREATE on topics changelog.";
    assert_eq!(statuses(&brokers.exchange(1, 0, &request)), [(MISSING_INTERNAL_TOPICS, denied)]);
    assert_eq!(statuses(&brokers.exchange(1, 0, &request)), [(MISSING_INTERNAL_TOPICS, denied)]);
    allow(&mut brokers, "User:*", TOPIC, "changelog", CREATE);
    brokers.exchange(1, 0, &request);
    assert_eq!(active(&brokers.exchange(1, 0, &request)), [0, 1]);
    assert_eq!(describe(&mut brokers, 1, "g").authorized_operations, 1 << READ | 1 << DESCRIBE);

    let mut private = stateless();
    private.source_topics = vec!["private".into()];
    brokers.exchange(1, 0, &StreamsGroupHeartbeatRequest { group_id: "h".into(), ..join("m", private) });
    allow(&mut brokers, "User:other", TOPIC, "private", READ);
    let hidden = describe(&mut brokers, 1, "h");
    assert_eq!(
        (hidden.error_code, hidden.topology, hidden.members),
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, None, vec![])
    );
}

#[test]
fn a_group_continues_on_the_next_coordinator() {
    let mut brokers = start(3, &[]);
    let first = coordinator(&mut brokers, 1, "g");
    let user_endpoint = Some(Endpoint { host: "app".into(), port: 8080, ..Default::default() });
    let client_tags = Some(vec![KeyValue { key: "zone".into(), value: "a".into(), ..Default::default() }]);
    let request = StreamsGroupHeartbeatRequest {
        user_endpoint,
        client_tags,
        rack_id: Some("r".into()),
        ..join("m", stateless())
    };
    let joined = brokers.exchange(first, 0, &request);
    let before = describe(&mut brokers, first, "g");
    let member = &before.members[0];
    assert_eq!((&*before.group_state, member.rack_id.as_deref(), &*member.process_id), ("Stable", Some("r"), "m"));
    assert_eq!((&*member.client_tags[0].value, &*member.assignment.active_tasks[0].partitions), ("a", &[0, 1][..]));
    let other = first % 3 + 1;
    assert_eq!(brokers.exchange(other, 0, &heartbeat("m", joined.member_epoch)).error_code, ErrorCode::NOT_COORDINATOR);

    brokers.kill(first);
    brokers.sleep_ms(20_000);
    let second = coordinator(&mut brokers, other, "g");
    assert_eq!(describe(&mut brokers, second, "g"), before);
    let owned = vec![TaskIds { subtopology_id: "0".into(), partitions: vec![0, 1], ..Default::default() }];
    let request = StreamsGroupHeartbeatRequest {
        member_epoch: joined.member_epoch,
        active_tasks: Some(owned),
        topology: None,
        ..request
    };
    let resumed = brokers.exchange(second, 0, &request);
    assert_eq!(
        (resumed.error_code, resumed.member_epoch, resumed.active_tasks),
        (ErrorCode::NONE, joined.member_epoch, None)
    );
    let endpoint = &resumed.partitions_by_user_endpoint.expect("the first response of a coordinator has them")[0];
    let served = &endpoint.active_partitions[0];
    assert_eq!((endpoint.user_endpoint.port, &*served.topic, &*served.partitions), (8080, "t", &[0, 1][..]));
    let listed =
        brokers.exchange(second, 5, &ListGroupsRequest { types_filter: vec!["streams".into()], ..Default::default() });
    assert_eq!((&*listed.groups[0].protocol_type, &*listed.groups[0].group_state), ("streams", "Stable"));
}

#[test]
fn a_classic_member_can_join_only_an_empty_streams_group() {
    let mut brokers = start(1, &[("group.initial.rebalance.delay.ms", "0")]);
    let classic = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group_request::JoinGroupRequestProtocol { name: "stream".into(), ..Default::default() }],
        ..Default::default()
    };
    brokers.exchange(1, 0, &join("m", stateless()));
    assert_eq!(brokers.exchange(1, 3, &classic).error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(brokers.exchange(1, 0, &heartbeat("m", -1)).member_epoch, -1);
    assert_eq!(brokers.exchange(1, 3, &classic).error_code, ErrorCode::NONE);
    let rejected = brokers.exchange(1, 0, &join("m", stateless()));
    assert_eq!(rejected.error_message.as_deref(), Some("Group g is not a streams group."));
    brokers.sleep_ms(30_000);
    assert_eq!(active(&brokers.exchange(1, 0, &join("m", stateless()))), [0, 1]);
}

#[test]
fn version_1_describes_the_task_offsets_that_members_report() {
    let mut brokers = start(1, &[]);
    let offsets = |list: &[(i32, i64)]| {
        let task = |&(partition, offset): &(i32, i64)| TaskOffset {
            subtopology_id: "0".into(),
            partition,
            offset,
            ..Default::default()
        };
        Some(list.iter().map(task).collect())
    };
    let epoch = brokers.exchange(1, 1, &join("m", stateless())).member_epoch;
    let first = StreamsGroupHeartbeatRequest {
        task_offsets: offsets(&[(0, 5)]),
        task_end_offsets: offsets(&[(0, 9)]),
        ..heartbeat("m", epoch)
    };
    let epoch = brokers.exchange(1, 1, &first).member_epoch;
    let report = |list| StreamsGroupHeartbeatRequest { task_offsets: offsets(list), ..heartbeat("m", epoch) };
    assert_eq!(brokers.exchange(1, 1, &report(&[(1, 7), (0, 6)])).error_code, ErrorCode::NONE);
    assert_eq!(brokers.exchange(1, 1, &report(&[(0, 1), (0, 2)])).error_code, ErrorCode::INVALID_REQUEST);

    let group_ids = vec!["g".into(), "unknown".into()];
    let request = StreamsGroupDescribeRequest { group_ids, include_topology_description: true, ..Default::default() };
    let groups = brokers.exchange(1, 1, &request).groups;
    let shown = groups.iter().map(|group| (group.assignor_name.as_deref(), group.topology_description_status));
    assert_eq!(Vec::from_iter(shown), [(Some("sticky"), 1), (None, 0)]);
    let member = &groups[0].members[0];
    let reported = [&member.task_offsets, &member.task_end_offsets];
    let reported = reported.map(|list| Vec::from_iter(list.iter().map(|task| (task.partition, task.offset))));
    assert_eq!(reported, [vec![(0, 6), (1, 7)], vec![(0, 9)]]);

    brokers.exchange(1, 1, &heartbeat("m", -1));
    brokers.exchange(1, 1, &join("m", stateless()));
    assert_eq!(describe(&mut brokers, 1, "g").members[0].task_offsets, []);
}

#[test]
fn unsupported_and_invalid_requests_are_rejected() {
    let mut brokers = start(1, &[]);
    let mut check = |request: StreamsGroupHeartbeatRequest, code, message: &str| {
        let response = brokers.exchange(1, 0, &request);
        assert_eq!(response.error_code, code);
        assert!(response.error_message.as_ref().is_some_and(|it| it.starts_with(message)), "{response:?}");
    };
    let (valid, invalid) = (|| join("m", stateless()), ErrorCode::INVALID_REQUEST);
    check(StreamsGroupHeartbeatRequest { instance_id: Some("".into()), ..valid() }, invalid, "InstanceId");
    check(
        StreamsGroupHeartbeatRequest { standby_tasks: None, ..valid() },
        invalid,
        "Active, standby and warm-up tasks must",
    );
    let reading = |topic: &str| join("m", Subtopology { source_topics: vec![topic.into()], ..stateless() });
    let invalid = ErrorCode::STREAMS_INVALID_TOPOLOGY;
    check(reading("__consumer_offsets"), invalid, "Use of Kafka internal topics __consumer_offsets in");
    check(reading("a b"), invalid, "Topic names a b are not valid");
    check(reading(&"é".repeat(16_000)), invalid, "Topic names éé");
    let long = Text::from("x".repeat(16_384));
    check(
        StreamsGroupHeartbeatRequest { group_id: long.clone(), ..heartbeat(&long, 1) },
        ErrorCode::GROUP_ID_NOT_FOUND,
        "Streams group xx",
    );
    assert_eq!(describe(&mut brokers, 1, "").error_code, ErrorCode::INVALID_GROUP_ID);
    assert_eq!(describe(&mut brokers, 1, "g").error_code, ErrorCode::GROUP_ID_NOT_FOUND);
}

#[test]
fn the_protocol_can_be_disabled() {
    let mut brokers = start(1, &[("group.coordinator.rebalance.protocols", "classic,consumer")]);
    assert_eq!(brokers.exchange(1, 0, &join("m", stateless())).error_code, ErrorCode::UNSUPPORTED_VERSION);
    assert_eq!(describe(&mut brokers, 1, "g").error_code, ErrorCode::UNSUPPORTED_VERSION);
}
