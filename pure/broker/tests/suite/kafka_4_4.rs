//! The API keys and versions that Kafka 4.4 added. `streams_groups.rs` covers task offsets.

use crate::brokers::Brokers;
use crate::consumer_groups::{create, join};
use crate::streams_groups::coordinator;
use types::{ErrorCode, TopicId};
use wire::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::*;

#[test]
fn the_new_keys_are_listed_from_version_5() {
    let mut brokers = Brokers::single(log::MemoryDisk::new(1), 2, &[]);
    let (client_software_name, client_software_version) = ("a".into(), "1".into());
    let request = ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
    let last_keys =
        [4, 5].map(|version| brokers.exchange(1, version, &request).api_keys.iter().map(|it| it.api_key).max());
    assert_eq!(last_keys, [Some(92), Some(94)]);
}

#[test]
fn api_versions_compares_the_expected_cluster_and_node() {
    let mut brokers = Brokers::single(log::MemoryDisk::new(1), 2, &[]);
    let connection = brokers.connect(1);
    let own = brokers.exchange(connection, 0, &DescribeClusterRequest::default()).cluster_id;
    for (cluster_id, node_id, expected) in [
        (None, -1, ErrorCode::NONE),
        (Some(own.clone()), 1, ErrorCode::NONE),
        (Some(own.clone()), 2, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some("another".into()), 1, ErrorCode::REBOOTSTRAP_REQUIRED),
        (Some(own), -1, ErrorCode::INVALID_REQUEST),
        (None, 1, ErrorCode::INVALID_REQUEST),
    ] {
        let (client_software_name, client_software_version) = ("a".into(), "1".into());
        let request = ApiVersionsRequest {
            client_software_name,
            client_software_version,
            cluster_id,
            node_id,
            ..Default::default()
        };
        assert_eq!(brokers.exchange(connection, 5, &request).error_code, expected, "{request:?}");
    }
}

#[test]
fn txn_offset_commit_6_uses_topic_ids_and_the_errors_of_offset_commit() {
    let small = [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
    let mut brokers = Brokers::start(1, 1, 2, &small);
    let id = brokers.exchange(1, 7, &create("t", 1)).topics[0].topic_id;
    brokers.exchange(1, 3, &FindCoordinatorRequest { key_type: 1, key: "x".into(), ..Default::default() });
    coordinator(&mut brokers, 1, "g");
    let init = InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = brokers.exchange(1, 5, &init);
    let epoch = brokers.exchange(1, 1, &join("m")).member_epoch;
    let mut commit = |version, (group, generation_id): (&str, i32), topic_id| {
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: "x".into(),
            group_id: group.into(),
            member_id: "m".into(),
            producer_id,
            producer_epoch,
            generation_id,
            topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let topic = brokers.exchange(1, version, &request).topics.remove(0);
        assert_eq!(topic.topic_id, if version == 6 { topic_id } else { TopicId::ZERO });
        topic.partitions[0].error_code
    };
    assert_eq!(commit(6, ("g", epoch), TopicId::ZERO), ErrorCode::UNKNOWN_TOPIC_ID);
    for (member, error) in
        [(("g", epoch + 1), ErrorCode::STALE_MEMBER_EPOCH), (("h", 1), ErrorCode::GROUP_ID_NOT_FOUND)]
    {
        assert_eq!([5, 6].map(|version| commit(version, member, id)), [ErrorCode::ILLEGAL_GENERATION, error]);
    }
    assert_eq!(commit(6, ("g", epoch), id), ErrorCode::NONE);

    let end = EndTxnRequest {
        transactional_id: "x".into(),
        producer_id,
        producer_epoch,
        committed: true,
        ..Default::default()
    };
    assert_eq!(brokers.exchange(1, 5, &end).error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    let fetched =
        brokers.exchange(1, 7, &OffsetFetchRequest { group_id: "g".into(), topics: None, ..Default::default() });
    assert_eq!((fetched.topics[0].name.as_str(), fetched.topics[0].partitions[0].committed_offset), ("t", 7));
}

#[test]
fn unregister_controller_is_gated_and_forwarded() {
    let mut brokers = Brokers::start(2, 1, 2, &[]);
    let unregister = |brokers: &mut Brokers| {
        let request = UnregisterControllerRequest { controller_id: 9, ..Default::default() };
        [1, 2].map(|node| brokers.exchange(node, 0, &request).error_code)
    };
    assert_eq!(unregister(&mut brokers), [ErrorCode::UNSUPPORTED_VERSION; 2]);
    let (feature, max_version_level) = ("metadata.version".into(), 33);
    let feature_updates =
        vec![update_features_request::FeatureUpdateKey { feature, max_version_level, ..Default::default() }];
    let upgraded = brokers.exchange(1, 2, &UpdateFeaturesRequest { feature_updates, ..Default::default() });
    assert_eq!(upgraded.error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    assert_eq!(unregister(&mut brokers), [ErrorCode::CONTROLLER_ID_NOT_REGISTERED; 2]);
}

#[test]
fn the_new_keys_need_authorization() {
    let errors = |settings: &[(&str, &str)]| {
        let mut brokers = Brokers::start(1, 1, 2, settings);
        let update = StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g".into(), ..Default::default() };
        [
            brokers.exchange(1, 0, &update).error_code,
            brokers.exchange(1, 0, &UnregisterControllerRequest::default()).error_code,
        ]
    };
    assert_eq!(errors(&[]), [ErrorCode::UNSUPPORTED_VERSION; 2]);
    assert_eq!(
        errors(&[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")]),
        [ErrorCode::GROUP_AUTHORIZATION_FAILED, ErrorCode::CLUSTER_AUTHORIZATION_FAILED]
    );
}
