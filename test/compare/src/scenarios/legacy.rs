//! The request versions that Kafka 3.9 serves and Kafka 4 removed (KIP-896).

use super::{PAST_MS, Scenario, drop_topic, make_topic, wait_for_coordinator, wait_for_topic};
use crate::random::Dice;
use crate::side::{Side, now_ms};
use types::{Text, Timestamp};
use wire::{ApiKey, legacy_list_offsets_request, legacy_offset_commit_request};

pub const SCENARIOS: [(&str, Scenario); 5] =
    [("versions", versions), ("topics", topics), ("logs", logs), ("commits", commits), ("security", security)];

const TOPIC: i8 = 2;
const ANY: i8 = 1;
const READ: i8 = 3;
const ALLOW: i8 = 3;
const PREFIXED: i8 = 4;

fn versions(side: &mut Side, _: &mut Dice) {
    let Some(response) = side.call(0, &wire::ApiVersionsRequest::default()) else { return };
    // Fetch before 4 needs the old message formats, and share groups came with Kafka 4.
    let is_compared = |key| key != ApiKey::Fetch.number() && key < ApiKey::ShareGroupHeartbeat.number();
    let raised = response.api_keys.iter().filter(|api| is_compared(api.api_key) && api.min_version > 0);
    side.keep_only(&Vec::from_iter(raised.map(|api| api.api_key)));
}

fn topics(side: &mut Side, dice: &mut Dice) {
    let name = side.name("topic");
    let config =
        message!(create_topics_request::CreatableTopicConfig { name: "retention.ms".into(), value: Some("5".into()) });
    let create = |num_partitions, validate_only| {
        let (name, configs) = (name.clone(), vec![config.clone()]);
        let topic =
            message!(create_topics_request::CreatableTopic { name, num_partitions, replication_factor: 1, configs });
        message!(CreateTopicsRequest { topics: vec![topic], validate_only })
    };
    side.call(1, &create(1, true));
    for partitions in [0, 2, 2] {
        side.call(dice.version(0..=1), &create(partitions, false));
    }
    wait_for_topic(side, &name, 2);
    let resource = wire::legacy_describe_configs_request::LegacyResource {
        resource_type: TOPIC,
        resource_name: dice.pick(&[name.clone(), side.name("missing")]),
        configuration_keys: Some(vec![dice.pick(&["retention.ms", "cleanup.policy"]).into()]),
    };
    side.call(0, &wire::LegacyDescribeConfigsRequest { resources: vec![resource] });
    side.call(0, &message!(DescribeLogDirsRequest { topics: Some(Vec::new()) }));
    let moved =
        message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic { name: name.clone(), partitions: vec![0] });
    let directory =
        message!(alter_replica_log_dirs_request::AlterReplicaLogDir { path: "/missing".into(), topics: vec![moved] });
    side.call(0, &message!(AlterReplicaLogDirsRequest { dirs: vec![directory] }));
    for _ in 0..2 {
        side.call(0, &message!(DeleteTopicsRequest { topic_names: vec![name.clone()], timeout_ms: 10_000 }));
    }
}

fn logs(side: &mut Side, dice: &mut Dice) {
    let name = side.name("log");
    make_topic(side, &name, 1, &[("segment.bytes", "1048576")]);
    let count = dice.range(0, 5);
    for _ in 0..count {
        // Two fill a segment.
        let mut batch = record::Builder::new(record::Template::default());
        batch.append(Timestamp(now_ms()), None, Some(&vec![0; 400_000]), &[]);
        let data =
            message!(produce_request::PartitionProduceData { records: Some(wire::Records::Bytes(batch.finish())) });
        let topic = message!(produce_request::TopicProduceData { name: name.clone(), partition_data: vec![data] });
        side.call_unrecorded(9, &message!(ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![topic] }));
    }
    if count > 1 && dice.one_in(2) {
        let partitions = vec![message!(delete_records_request::DeleteRecordsPartition { offset: 1 })];
        let topic = message!(delete_records_request::DeleteRecordsTopic { name: name.clone(), partitions });
        side.call(0, &message!(DeleteRecordsRequest { topics: vec![topic], timeout_ms: 10_000 }));
    }
    for timestamp in [-1, -2, -3, PAST_MS, i64::MAX] {
        let (partition_index, max_num_offsets) = (dice.pick(&[0, 0, 0, 7]), dice.pick(&[0, 1, 2, i32::MAX]));
        let partitions =
            vec![legacy_list_offsets_request::LegacyPartition { partition_index, timestamp, max_num_offsets }];
        let topics = vec![legacy_list_offsets_request::LegacyTopic { name: name.clone(), partitions }];
        let response = side.call(0, &wire::LegacyListOffsetsRequest { replica_id: -1, topics });
        side.note("in order", format!("{response:?}"));
    }
    let partition =
        message!(offset_for_leader_epoch_request::OffsetForLeaderPartition { leader_epoch: dice.pick(&[0, 5]) });
    let topic = message!(offset_for_leader_epoch_request::OffsetForLeaderTopic {
        topic: name.clone(),
        partitions: vec![partition]
    });
    side.call(dice.version(0..=1), &message!(OffsetForLeaderEpochRequest { topics: vec![topic] }));
    let topic =
        message!(write_txn_markers_request::WritableTxnMarkerTopic { name: name.clone(), partition_indexes: vec![0] });
    let marker = message!(write_txn_markers_request::WritableTxnMarker { producer_id: 7, topics: vec![topic] });
    side.call(0, &message!(WriteTxnMarkersRequest { markers: vec![marker] }));
    drop_topic(side, &name);
}

fn commits(side: &mut Side, dice: &mut Dice) {
    let [name, group] = ["topic", "group"].map(|what| side.name(what));
    make_topic(side, &name, 1, &[]);
    wait_for_coordinator(side, &group);
    for committed_offset in 0..4 {
        let partitions = vec![legacy_offset_commit_request::LegacyPartition {
            partition_index: 0,
            committed_offset,
            commit_timestamp: dice.pick(&[-1, PAST_MS]),
            committed_metadata: dice.pick(&[None, Some(Text::from("note"))]),
        }];
        let topics = vec![legacy_offset_commit_request::LegacyTopic { name: name.clone(), partitions }];
        side.call(dice.version(0..=1), &message!(LegacyOffsetCommitRequest { group_id: group.clone(), topics }));
        let topic =
            message!(offset_fetch_request::OffsetFetchRequestTopic { name: name.clone(), partition_indexes: vec![0] });
        side.call(
            dice.version(0..=1),
            &message!(OffsetFetchRequest { group_id: group.clone(), topics: Some(vec![topic]) }),
        );
    }
    drop_topic(side, &name);
}

/// Version 0 neither sees nor deletes prefixed ACLs.
fn security(side: &mut Side, _: &mut Dice) {
    let name = side.name("guarded");
    let acl = message!(create_acls_request::AclCreation {
        resource_type: TOPIC,
        resource_name: name.clone(),
        resource_pattern_type: PREFIXED,
        principal: "User:a".into(),
        host: "*".into(),
        operation: READ,
        permission_type: ALLOW,
    });
    for version in [1, 0] {
        side.call(version, &message!(CreateAclsRequest { creations: vec![acl.clone()] }));
    }
    macro_rules! filter {
        ($($kind:ident)::+) => {
            message!($($kind)::+ {
                resource_type_filter: TOPIC,
                resource_name_filter: Some(name.clone()),
                pattern_type_filter: ANY,
                principal_filter: None,
                host_filter: None,
                operation: ANY,
                permission_type: ANY,
            })
        };
    }
    let described = side.call_until(0, &filter!(DescribeAclsRequest), |response| !response.resources.is_empty());
    side.keep_only(&described.map(|response| (response.error_code, response.resources)));
    for version in [0, 1] {
        side.call(
            version,
            &message!(DeleteAclsRequest { filters: vec![filter!(delete_acls_request::DeleteAclsFilter)] }),
        );
    }
    let created = side.call(0, &wire::CreateDelegationTokenRequest::default());
    side.keep_only(&created.map(|response| response.error_code));
    side.call(0, &wire::RenewDelegationTokenRequest::default());
    side.call(0, &wire::ExpireDelegationTokenRequest::default());
    side.call(0, &wire::DescribeDelegationTokenRequest::default());
}
