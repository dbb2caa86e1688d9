//! Authorization of every client API under one ACL at a time, compared with the StandardAuthorizer of Apache Kafka
//! 4.3.1.
//!
//! `rights.txt` records Kafka's responses: first without ACLs, then those that differ when one operation is allowed.
//! The ignored test `kafka_says` regenerates it. It connects as an administrator to `$ADMIN` and as the tested user to
//! `$GUEST`, which must reach the same broker from 127.0.0.2.

use crate::brokers::Brokers;
use crate::requests::produce;
use broker::ConnId;
use bytes::Bytes;
use log::MemoryDisk;
use record::{Builder, Template};
use std::collections::BTreeMap;
use std::fmt::Write;
use types::{ErrorCode, Text, Timestamp, Uuid};
use wire::*;

/// The file with Kafka's recorded responses.
const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/suite/rights.txt");
const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

/// A broker with two clients: the admin from 127.0.0.1, and the guest from 127.0.0.2.
pub trait Peer {
    fn exchange<C: Call>(&mut self, is_guest: bool, version: i16, request: &C) -> C::Response;
    /// Waits until an ACL change has propagated.
    fn settle(&mut self);
}

pub struct Ours(pub Brokers, pub [ConnId; 2]);

impl Peer for Ours {
    fn exchange<C: Call>(&mut self, is_guest: bool, version: i16, request: &C) -> C::Response {
        self.0.exchange(self.1[usize::from(is_guest)], version, request)
    }

    fn settle(&mut self) {}
}

fn text(text: &str) -> Text {
    Text::from(text)
}

/// The response fields that show whether a request was authorized, and what it revealed.
const REVEALING_FIELDS: &[&str] = &[
    "error_code",
    "partition_error_code",
    "topic_config_error_code",
    "name",
    "topic",
    "topic_name",
    "topic_id",
    "group_id",
    "transactional_id",
    "resource_name",
    "principal",
    "authorized_operations",
    "topic_authorized_operations",
    "cluster_authorized_operations",
];

/// Summarizes a response in one line.
fn summary(response: &impl std::fmt::Debug, id: Uuid) -> String {
    let text = format!("{response:#?}");
    let fields = text.lines().filter_map(|line| line.trim().trim_end_matches(',').split_once(": "));
    // Names with dots are config names.
    let fields = fields.filter(|(name, value)| {
        REVEALING_FIELDS.contains(name) && !value.ends_with(['[', '{', '(']) && !value.contains('.')
    });
    let value = |name: &str, value: &str| match name {
        "topic_id" if value == id.to_string() => "its id".to_owned(),
        "topic_id" if value == Uuid::ZERO.to_string() => "no id".to_owned(),
        "topic_id" => "another id".to_owned(),
        _ => value.to_owned(),
    };
    let mut fields: Vec<String> = fields.map(|(name, text)| format!("{name}={}", value(name, text))).collect();
    fields.sort();
    fields.dedup();
    fields.join(" ")
}

fn topic_names(names: &[&str]) -> Vec<metadata_request::MetadataRequestTopic> {
    let named = |name: &&str| metadata_request::MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
    names.iter().map(named).collect()
}

/// Sends every request as the guest. The topic `river` exists and has the id `id`; `dry` does not exist.
fn send_all(peer: &mut impl Peer, id: Uuid) -> BTreeMap<String, String> {
    let mut responses: BTreeMap<String, String> = BTreeMap::new();
    macro_rules! call {
        ($version:literal, $request:expr) => {
            call!($version, $request, "")
        };
        ($version:literal, $request:expr, $what:literal) => {{
            let (request, what): (_, &str) = ($request, $what);
            let response = peer.exchange(true, $version, &request);
            let key = format!("{:02} {}{what}", responses.len(), key_of(&request));
            responses.insert(key, summary(&response, id));
        }};
    }
    let partition = |index| vec![index];
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), None, Some(b"x"), &[]);
    let records = Bytes::from(builder.finish().to_vec());
    call!(12, produce("river", 0, -1, records.clone()));
    call!(12, produce("dry", 0, -1, records.clone()), " dry");
    let mut by_id = produce("", 0, -1, records);
    by_id.topic_data[0].topic_id = id;
    call!(13, by_id, " by id");
    let part = fetch_request::FetchPartition {
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        partition_max_bytes: 1000,
        ..Default::default()
    };
    let fetch = |topic: &str, topic_id, replica_id| {
        let topic = fetch_request::FetchTopic {
            topic: text(topic),
            topic_id,
            partitions: vec![part.clone()],
            ..Default::default()
        };
        FetchRequest { replica_id, max_bytes: 1000, session_epoch: -1, topics: vec![topic], ..Default::default() }
    };
    call!(12, fetch("river", Uuid::ZERO, -1));
    call!(12, fetch("dry", Uuid::ZERO, -1), " dry");
    call!(13, fetch("", id, -1), " by id");
    call!(13, fetch("", Uuid([7; 16]), -1), " by a strange id");
    call!(12, fetch("dry", Uuid::ZERO, 7), " as a replica");
    let list = |name: &str| {
        let part = list_offsets_request::ListOffsetsPartition {
            timestamp: -1,
            current_leader_epoch: -1,
            ..Default::default()
        };
        let topic =
            list_offsets_request::ListOffsetsTopic { name: text(name), partitions: vec![part], ..Default::default() };
        ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
    };
    call!(7, list("river"));
    call!(7, list("dry"), " dry");
    let metadata = |topics, include_topic_authorized_operations| MetadataRequest {
        topics,
        include_topic_authorized_operations,
        include_cluster_authorized_operations: true,
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    call!(10, metadata(None, true), " all");
    call!(10, metadata(Some(topic_names(&["river"])), true));
    call!(10, metadata(Some(topic_names(&["dry"])), true), " dry");
    let by_id = metadata_request::MetadataRequestTopic { topic_id: id, name: None, ..Default::default() };
    call!(12, metadata(Some(vec![by_id]), false), " by id");
    let commit = |name: &str, topic_id| {
        let part = offset_commit_request::OffsetCommitRequestPartition {
            committed_leader_epoch: -1,
            committed_metadata: Some(text("")),
            ..Default::default()
        };
        let topic = offset_commit_request::OffsetCommitRequestTopic {
            name: text(name),
            topic_id,
            partitions: vec![part],
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: text("team"),
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        }
    };
    call!(8, commit("river", Uuid::ZERO));
    call!(8, commit("dry", Uuid::ZERO), " dry");
    call!(10, commit("", id), " by id");
    let offsets = |name: Option<&str>| {
        let topic = |name: &str| offset_fetch_request::OffsetFetchRequestTopics {
            name: text(name),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group = offset_fetch_request::OffsetFetchRequestGroup {
            group_id: text("team"),
            member_epoch: -1,
            topics: name.map(|name| vec![topic(name)]),
            ..Default::default()
        };
        OffsetFetchRequest { groups: vec![group], ..Default::default() }
    };
    call!(8, offsets(Some("river")));
    call!(8, offsets(None), " all");
    let find =
        |key_type| FindCoordinatorRequest { key_type, coordinator_keys: vec![text("team")], ..Default::default() };
    call!(4, find(0), " of a group");
    call!(4, find(1), " of a transaction");
    // An invalid session timeout.
    let protocol = join_group_request::JoinGroupRequestProtocol { name: text("range"), ..Default::default() };
    call!(
        5,
        JoinGroupRequest {
            group_id: text("team"),
            session_timeout_ms: 1,
            rebalance_timeout_ms: 1,
            protocol_type: text("consumer"),
            protocols: vec![protocol],
            ..Default::default()
        }
    );
    call!(4, HeartbeatRequest { group_id: text("team"), member_id: text("m"), ..Default::default() });
    call!(2, LeaveGroupRequest { group_id: text("team"), member_id: text("m"), ..Default::default() });
    call!(4, SyncGroupRequest { group_id: text("team"), member_id: text("m"), ..Default::default() });
    call!(
        5,
        DescribeGroupsRequest { groups: vec![text("team")], include_authorized_operations: true, ..Default::default() }
    );
    call!(4, ListGroupsRequest::default());
    let new = create_topics_request::CreatableTopic {
        name: text("lake"),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    call!(7, CreateTopicsRequest { topics: vec![new], timeout_ms: 1000, validate_only: true, ..Default::default() });
    call!(5, DeleteTopicsRequest { topic_names: vec![text("dry")], timeout_ms: 1000, ..Default::default() });
    let by_id = delete_topics_request::DeleteTopicState { topic_id: Uuid([7; 16]), ..Default::default() };
    call!(6, DeleteTopicsRequest { topics: vec![by_id], timeout_ms: 1000, ..Default::default() }, " by a strange id");
    let before = delete_records_request::DeleteRecordsPartition::default();
    let topic = delete_records_request::DeleteRecordsTopic {
        name: text("river"),
        partitions: vec![before],
        ..Default::default()
    };
    call!(2, DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    let init = |id: Option<&str>| InitProducerIdRequest {
        transactional_id: id.map(text),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    call!(4, init(None));
    // An invalid transaction timeout.
    call!(4, InitProducerIdRequest { transaction_timeout_ms: i32::MAX, ..init(Some("pay")) }, " of a transaction");
    let topic = |name: &str| add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: text(name),
        partitions: partition(0),
        ..Default::default()
    };
    let add = |name: &str| AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: text("pay"),
        v3_and_below_producer_id: 7000,
        v3_and_below_topics: vec![topic(name)],
        ..Default::default()
    };
    call!(3, add("river"));
    call!(3, add("dry"), " dry");
    let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction {
        transactional_id: text("pay"),
        producer_id: 7000,
        verify_only: true,
        topics: vec![topic("river")],
        ..Default::default()
    };
    call!(4, AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }, " for a node");
    call!(
        3,
        AddOffsetsToTxnRequest {
            transactional_id: text("pay"),
            producer_id: 7000,
            group_id: text("team"),
            ..Default::default()
        }
    );
    call!(4, EndTxnRequest { transactional_id: text("pay"), producer_id: 7000, ..Default::default() });
    let topic = write_txn_markers_request::WritableTxnMarkerTopic {
        name: text("dry"),
        partition_indexes: partition(0),
        ..Default::default()
    };
    let marker =
        write_txn_markers_request::WritableTxnMarker { producer_id: 7000, topics: vec![topic], ..Default::default() };
    call!(1, WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() });
    let part = txn_offset_commit_request::TxnOffsetCommitRequestPartition {
        committed_metadata: Some(text("")),
        ..Default::default()
    };
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic {
        name: text("dry"),
        partitions: vec![part],
        ..Default::default()
    };
    call!(
        3,
        TxnOffsetCommitRequest {
            transactional_id: text("pay"),
            group_id: text("team"),
            producer_id: 7000,
            generation_id: -1,
            topics: vec![topic],
            ..Default::default()
        }
    );
    let part =
        offset_for_leader_epoch_request::OffsetForLeaderPartition { current_leader_epoch: -1, ..Default::default() };
    let topic = offset_for_leader_epoch_request::OffsetForLeaderTopic {
        topic: text("river"),
        partitions: vec![part],
        ..Default::default()
    };
    call!(3, OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() });
    let any = |name: &str| DescribeAclsRequest {
        principal_filter: None,
        host_filter: None,
        resource_type_filter: 2,
        resource_name_filter: Some(text(name)),
        pattern_type_filter: 3,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    call!(2, any("nothing"));
    // An invalid name for the cluster resource.
    let acl = create_acls_request::AclCreation {
        resource_type: 4,
        resource_name: text("x"),
        resource_pattern_type: 3,
        principal: text("User:a"),
        host: text("*"),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    call!(2, CreateAclsRequest { creations: vec![acl], ..Default::default() });
    let filter = delete_acls_request::DeleteAclsFilter {
        principal_filter: None,
        host_filter: None,
        resource_type_filter: 2,
        resource_name_filter: Some(text("nothing")),
        pattern_type_filter: 3,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    call!(2, DeleteAclsRequest { filters: vec![filter], ..Default::default() });
    let resource = |resource_type, name: &str, key: &str| describe_configs_request::DescribeConfigsResource {
        resource_type,
        resource_name: text(name),
        configuration_keys: Some(vec![text(key)]),
        ..Default::default()
    };
    call!(
        4,
        DescribeConfigsRequest { resources: vec![resource(2, "river", "retention.ms")], ..Default::default() },
        " of a topic"
    );
    call!(
        4,
        DescribeConfigsRequest { resources: vec![resource(2, "dry", "retention.ms")], ..Default::default() },
        " dry"
    );
    call!(
        4,
        DescribeConfigsRequest { resources: vec![resource(4, "1", "num.partitions")], ..Default::default() },
        " of a broker"
    );
    call!(
        4,
        DescribeConfigsRequest {
            resources: vec![resource(32, "team", "consumer.session.timeout.ms")],
            ..Default::default()
        },
        " of a group"
    );
    let resource = |resource_type, name: &str| alter_configs_request::AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        ..Default::default()
    };
    call!(2, AlterConfigsRequest { resources: vec![resource(2, "river")], validate_only: true, ..Default::default() });
    let resource = |resource_type, name: &str| incremental_alter_configs_request::AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        ..Default::default()
    };
    let alter = |resource| IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: true,
        ..Default::default()
    };
    call!(1, alter(resource(2, "river")), " of a topic");
    call!(1, alter(resource(4, "")), " of brokers");
    call!(1, alter(resource(8, "1")), " of a log");
    call!(1, alter(resource(32, "team")), " of a group");
    let topic = alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
        name: text("river"),
        partitions: partition(0),
        ..Default::default()
    };
    let dir = alter_replica_log_dirs_request::AlterReplicaLogDir {
        path: text("/nowhere"),
        topics: vec![topic],
        ..Default::default()
    };
    call!(2, AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() });
    call!(4, DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() });
    let topic =
        create_partitions_request::CreatePartitionsTopic { name: text("river"), count: 2, ..Default::default() };
    call!(
        3,
        CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, validate_only: true, ..Default::default() }
    );
    call!(2, DeleteGroupsRequest { groups_names: vec![text("nobody")], ..Default::default() });
    let part = offset_delete_request::OffsetDeleteRequestPartition { partition_index: 7 };
    let topic = offset_delete_request::OffsetDeleteRequestTopic { name: text("river"), partitions: vec![part] };
    call!(0, OffsetDeleteRequest { group_id: text("team"), topics: vec![topic] });
    call!(
        1,
        DescribeClusterRequest { include_cluster_authorized_operations: true, endpoint_type: 1, ..Default::default() }
    );
    let topic = describe_producers_request::TopicRequest {
        name: text("river"),
        partition_indexes: partition(0),
        ..Default::default()
    };
    call!(0, DescribeProducersRequest { topics: vec![topic], ..Default::default() });
    call!(0, DescribeTransactionsRequest { transactional_ids: vec![text("pay")], ..Default::default() });
    call!(1, ListTransactionsRequest { duration_filter: -1, ..Default::default() });
    call!(1, ListConfigResourcesRequest { resource_types: vec![16], ..Default::default() });
    let topics = |names: &[&str]| DescribeTopicPartitionsRequest {
        topics: names
            .iter()
            .map(|name| describe_topic_partitions_request::TopicRequest { name: text(name), ..Default::default() })
            .collect(),
        response_partition_limit: 100,
        ..Default::default()
    };
    call!(0, topics(&[]), " all");
    call!(0, topics(&["river"]));
    call!(0, topics(&["dry"]), " dry");
    let topic =
        elect_leaders_request::TopicPartitions { topic: text("river"), partitions: partition(0), ..Default::default() };
    call!(2, ElectLeadersRequest { topic_partitions: Some(vec![topic]), timeout_ms: 1000, ..Default::default() });
    let part = alter_partition_reassignments_request::ReassignablePartition { replicas: None, ..Default::default() };
    let topic = alter_partition_reassignments_request::ReassignableTopic {
        name: text("river"),
        partitions: vec![part],
        ..Default::default()
    };
    call!(0, AlterPartitionReassignmentsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() });
    call!(0, ListPartitionReassignmentsRequest { topics: None, timeout_ms: 1000, ..Default::default() });
    let feature = update_features_request::FeatureUpdateKey {
        feature: text("no.such"),
        max_version_level: 1,
        upgrade_type: 1,
        ..Default::default()
    };
    call!(
        1,
        UpdateFeaturesRequest {
            feature_updates: vec![feature],
            timeout_ms: 1000,
            validate_only: true,
            ..Default::default()
        }
    );
    call!(0, UnregisterBrokerRequest { broker_id: 99, ..Default::default() });
    let topic = describe_quorum_request::TopicData {
        topic_name: text("__cluster_metadata"),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    call!(1, DescribeQuorumRequest { topics: vec![topic], ..Default::default() });
    call!(
        0,
        AddRaftVoterRequest { cluster_id: Some(text("another")), voter_id: 9, timeout_ms: 1000, ..Default::default() }
    );
    call!(0, RemoveRaftVoterRequest { cluster_id: Some(text("another")), voter_id: 9, ..Default::default() });
    let user = describe_user_scram_credentials_request::UserName { name: text("nobody"), ..Default::default() };
    call!(0, DescribeUserScramCredentialsRequest { users: Some(vec![user]), ..Default::default() });
    let deletion = alter_user_scram_credentials_request::ScramCredentialDeletion {
        name: text("nobody"),
        mechanism: 1,
        ..Default::default()
    };
    call!(0, AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() });
    call!(1, DescribeClientQuotasRequest::default());
    let (entity_type, entity_name) = (text("user"), Some(text("nobody")));
    let entity = alter_client_quotas_request::EntityData { entity_type, entity_name, ..Default::default() };
    let op =
        alter_client_quotas_request::OpData { key: text("producer_byte_rate"), remove: true, ..Default::default() };
    let entry = alter_client_quotas_request::EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
    call!(1, AlterClientQuotasRequest { entries: vec![entry], validate_only: true, ..Default::default() });

    // The group does not exist and the member has an epoch, so an authorized request changes nothing.
    let (group_id, member_id, member_epoch) = (|| text("nobody"), || text("AAAAAAAAAAAAAAAAAAAAEA"), 1);
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: group_id(),
        member_id: member_id(),
        member_epoch,
        ..Default::default()
    };
    let share =
        ShareGroupHeartbeatRequest { group_id: group_id(), member_id: member_id(), member_epoch, ..Default::default() };
    let subscribed_topic_names = Some(vec![text("river")]);
    call!(1, consumer.clone());
    call!(
        1,
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: subscribed_topic_names.clone(), ..consumer },
        " to a topic"
    );
    call!(1, share.clone());
    call!(1, ShareGroupHeartbeatRequest { subscribed_topic_names, ..share }, " to a topic");
    call!(
        0,
        StreamsGroupHeartbeatRequest {
            group_id: group_id(),
            member_id: member_id(),
            member_epoch,
            ..Default::default()
        }
    );
    call!(1, ConsumerGroupDescribeRequest { group_ids: vec![group_id()], ..Default::default() });
    call!(1, ShareGroupDescribeRequest { group_ids: vec![group_id()], ..Default::default() });
    call!(0, StreamsGroupDescribeRequest { group_ids: vec![group_id()], ..Default::default() });
    let (group, member, share_session_epoch) = (|| Some(group_id()), || Some(member_id()), 1);
    call!(2, ShareFetchRequest { group_id: group(), member_id: member(), share_session_epoch, ..Default::default() });
    call!(
        2,
        ShareAcknowledgeRequest { group_id: group(), member_id: member(), share_session_epoch, ..Default::default() }
    );
    let group = describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
        group_id: group_id(),
        topics: None,
        ..Default::default()
    };
    call!(1, DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() });
    call!(0, AlterShareGroupOffsetsRequest { group_id: text("team"), ..Default::default() });
    let topic = delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic {
        topic_name: text("river"),
        ..Default::default()
    };
    call!(0, DeleteShareGroupOffsetsRequest { group_id: group_id(), topics: vec![topic], ..Default::default() });
    call!(6, FindCoordinatorRequest { coordinator_keys: vec![text("no key")], ..find(2) }, " of share state");
    // A negative partition, which the share coordinator rejects.
    macro_rules! call_share_state {
        ($request:ident, $module:ident :: $topic:ident) => {
            let partitions = vec![$module::PartitionData { partition: -1, ..Default::default() }];
            let topics = vec![$module::$topic { topic_id: id, partitions, ..Default::default() }];
            call!(0, $request { group_id: group_id(), topics, ..Default::default() });
        };
    }
    call_share_state!(InitializeShareGroupStateRequest, initialize_share_group_state_request::InitializeStateData);
    call_share_state!(ReadShareGroupStateRequest, read_share_group_state_request::ReadStateData);
    call_share_state!(WriteShareGroupStateRequest, write_share_group_state_request::WriteStateData);
    call_share_state!(DeleteShareGroupStateRequest, delete_share_group_state_request::DeleteStateData);
    call_share_state!(ReadShareGroupStateSummaryRequest, read_share_group_state_summary_request::ReadStateSummaryData);
    responses
}

fn key_of<C: Call>(_: &C) -> ApiKey {
    C::KEY
}

/// Each resource type, its name in these ACLs, and its operations.
const RULES: &[(i8, &str, &[i8])] = &[
    (2, "*", &[3, 4, 5, 6, 7, 8, 10, 11]),
    (3, "*", &[3, 6, 8, 10, 11]),
    (4, "kafka-cluster", &[5, 7, 8, 9, 10, 11, 12]),
    (5, "*", &[4, 8]),
];
const OPERATIONS: [&str; 13] = [
    "",
    "",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
];

fn allow((resource_type, name, _): &(i8, &str, &[i8]), operation: i8, host: &str) -> create_acls_request::AclCreation {
    create_acls_request::AclCreation {
        resource_type: *resource_type,
        resource_name: text(name),
        resource_pattern_type: 3,
        principal: text("User:ANONYMOUS"),
        host: text(host),
        operation,
        permission_type: 3,
        ..Default::default()
    }
}

/// Sends every request under each ACL, and records the responses.
fn record_responses(peer: &mut impl Peer) -> String {
    let forever = create_topics_request::CreatableTopicConfig {
        name: text("retention.ms"),
        value: Some(text("-1")),
        ..Default::default()
    };
    let new = |name| create_topics_request::CreatableTopic {
        name: text(name),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![forever.clone()],
        ..Default::default()
    };
    let created = peer.exchange(
        false,
        7,
        &CreateTopicsRequest { topics: vec![new("river")], timeout_ms: 10_000, ..Default::default() },
    );
    let id = created.topics[0].topic_id;
    for (key_type, key) in [(0, text("team")), (1, text("team")), (2, text(&format!("team:{id}:0")))] {
        let find = FindCoordinatorRequest { key_type, coordinator_keys: vec![key], ..Default::default() };
        while !peer.exchange(false, 6, &find).coordinators[0].error_code.is_ok() {
            peer.settle();
        }
    }
    peer.settle();
    let part = offset_commit_request::OffsetCommitRequestPartition {
        committed_leader_epoch: -1,
        committed_metadata: Some(text("")),
        ..Default::default()
    };
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: text("river"),
        partitions: vec![part],
        ..Default::default()
    };
    let commit = OffsetCommitRequest {
        group_id: text("team"),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    while !peer.exchange(false, 8, &commit).topics[0].partitions[0].error_code.is_ok() {
        peer.settle();
    }
    let init =
        InitProducerIdRequest { transactional_id: None, producer_id: -1, producer_epoch: -1, ..Default::default() };
    while !peer.exchange(false, 4, &init).error_code.is_ok() {
        peer.settle();
    }
    // From here on the guest has no permissions.
    let creations = RULES.iter().map(|rule| allow(rule, 2, "127.0.0.1")).collect();
    peer.exchange(false, 2, &CreateAclsRequest { creations, ..Default::default() });
    peer.settle();
    let nothing = send_all(peer, id);
    let mut transcript = "nothing\n".to_owned();
    for (key, answer) in &nothing {
        writeln!(transcript, "  {key}: {answer}").expect("writing to a string does not fail");
    }
    let types = ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID"];
    for (rule, kind) in RULES.iter().zip(types) {
        for operation in rule.2 {
            let creations = vec![allow(rule, *operation, "127.0.0.2")];
            peer.exchange(false, 2, &CreateAclsRequest { creations, ..Default::default() });
            peer.settle();
            writeln!(transcript, "{} {kind}", OPERATIONS[usize::try_from(*operation).expect("few")])
                .expect("writing to a string does not fail");
            for (key, answer) in send_all(peer, id).iter().filter(|(key, answer)| nothing[*key] != **answer) {
                writeln!(transcript, "  {key}: {answer}").expect("writing to a string does not fail");
            }
            let filter = delete_acls_request::DeleteAclsFilter {
                resource_type_filter: 1,
                resource_name_filter: None,
                pattern_type_filter: 1,
                principal_filter: None,
                host_filter: Some(text("127.0.0.2")),
                operation: 1,
                permission_type: 1,
                ..Default::default()
            };
            peer.exchange(false, 2, &DeleteAclsRequest { filters: vec![filter], ..Default::default() });
            peer.settle();
        }
    }
    transcript
}

#[test]
fn responses_match_kafkas_under_each_acl() {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, SETTINGS);
    let connections = [world.connect(1), world.connect_from(2, "127.0.0.2:1000")];
    let transcript = record_responses(&mut Ours(world, connections));
    let kafka = std::fs::read_to_string(KAFKA).expect("it is beside this file");
    if transcript == kafka {
        return;
    }
    std::fs::write(std::env::temp_dir().join("rights.ours.txt"), &transcript)
        .expect("the temporary directory is writable");
    let first = transcript.lines().zip(kafka.lines()).find(|(ours, kafka)| ours != kafka);
    panic!(
        "Vltava and Kafka differ:\n{first:#?}\nVltava's responses are in rights.ours.txt in the temporary directory"
    );
}

/// A broker that allows everything to 127.0.0.1, and nothing to other hosts.
fn closed() -> Ours {
    let mut world = Brokers::single(MemoryDisk::new(1), 2, SETTINGS);
    let connections = [world.connect(1), world.connect_from(2, "127.0.0.2:1000")];
    let mut ours = Ours(world, connections);
    let creations = RULES.iter().map(|rule| allow(rule, 2, "127.0.0.1")).collect();
    ours.exchange(false, 2, &CreateAclsRequest { creations, ..Default::default() });
    ours
}

#[test]
fn acl_requests_fail_without_an_authorizer() {
    let mut world = Brokers::single(MemoryDisk::new(1), 1, &[]);
    let connection = world.connect(1);
    let requested =
        DescribeAclsRequest { resource_type_filter: 1, operation: 1, permission_type: 1, ..Default::default() };
    assert_eq!(world.exchange(connection, 2, &requested).error_code, ErrorCode::SECURITY_DISABLED);
    let create = CreateAclsRequest { creations: vec![allow(&RULES[0], 3, "*")], ..Default::default() };
    assert_eq!(world.exchange(connection, 2, &create).results[0].error_code, ErrorCode::SECURITY_DISABLED);
}

#[test]
fn automatic_topic_creation_needs_create_permission() {
    let mut ours = closed();
    let requested = MetadataRequest { topics: Some(topic_names(&["spring"])), ..Default::default() };
    let mut under = |operation| {
        let creations = vec![allow(&RULES[0], operation, "127.0.0.2")];
        ours.exchange(false, 2, &CreateAclsRequest { creations, ..Default::default() });
        ours.exchange(true, 9, &requested).topics[0].error_code
    };
    assert_eq!([8, 5].map(&mut under), [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::NONE]);
}

/// A forwarded request is authorized as its original client.
#[test]
fn a_forwarded_request_does_not_get_the_permissions_of_the_forwarding_node() {
    let mut ours = closed();
    let new = create_topics_request::CreatableTopic {
        name: text("t"),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = CreateTopicsRequest { topics: vec![new], timeout_ms: 1000, validate_only: true, ..Default::default() };
    let mut send = |is_guest, host: [u8; 4]| {
        let principal = b"\0\0\x05User\x0aANONYMOUS\0\0";
        let envelope = EnvelopeRequest {
            request_data: wire::encode_request(7, Some(&text("test")), 7, &create).slice(4..),
            request_principal: Some(Bytes::from_static(principal)),
            client_host_address: Bytes::copy_from_slice(&host),
            ..Default::default()
        };
        let answer = ours.exchange(is_guest, 0, &envelope);
        let Some(data) = answer.response_data.filter(|_| answer.error_code.is_ok()) else { return answer.error_code };
        let mut reader = types::codec::Reader::new(data);
        wire::ResponseHeader::decode(&mut reader, 1).expect("a header");
        CreateTopicsRequest::decode_response(&mut reader, 7).expect("a response").topics[0].error_code
    };
    assert_eq!(send(false, [127, 0, 0, 1]), ErrorCode::NONE);
    assert_eq!(send(false, [127, 0, 0, 2]), ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(send(true, [127, 0, 0, 1]), ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}

#[expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "requests to a real Kafka need sockets")]
pub mod recorder {
    use super::*;

    /// Apache Kafka, over sockets.
    pub struct Kafka(pub [std::net::TcpStream; 2], pub i32);

    impl Peer for Kafka {
        fn exchange<C: Call>(&mut self, is_guest: bool, version: i16, request: &C) -> C::Response {
            use std::io::{Read, Write};
            self.1 += 1;
            let stream = &mut self.0[usize::from(is_guest)];
            let frame = wire::encode_request(self.1, Some(&text("test")), version, request);
            stream.write_all(&frame).expect("Kafka listens");
            let mut length = [0; 4];
            stream.read_exact(&mut length).unwrap_or_else(|error| panic!("{:?} {version}: {error}", C::KEY));
            let mut bytes = vec![0; usize::try_from(i32::from_be_bytes(length)).expect("a length")];
            stream.read_exact(&mut bytes).expect("a complete response");
            let mut reader = types::codec::Reader::new(Bytes::from(bytes));
            wire::ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a header");
            C::decode_response(&mut reader, version).expect("a response")
        }

        fn settle(&mut self) {
            std::thread::sleep(std::time::Duration::from_millis(300));
        }
    }

    /// Connects to the address in an environment variable.
    pub fn connect(name: &str) -> std::net::TcpStream {
        let address = std::env::var(name).expect("see the module comment for the prerequisites");
        std::net::TcpStream::connect(address).expect("Kafka is running")
    }

    #[test]
    #[ignore = "records the responses of Apache Kafka"]
    fn kafka_says() {
        let transcript = record_responses(&mut Kafka([connect("ADMIN"), connect("GUEST")], 0));
        std::fs::write(KAFKA, transcript).expect("the sources can be written");
    }
}
