//! Settings of the group and transaction coordinators and their topics.

use super::fixture::{Fixture, count, produce_request};
use super::{Case, case, error};
use metadata::config::ResourceKind;
use record::Template;
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use wire::{
    AddPartitionsToTxnRequest, InitProducerIdResponse, ListGroupsRequest, ListTransactionsRequest, ProduceRequest,
};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";

#[test]
fn coordinator_settings_have_their_effect() {
    super::check(&cases());
}

pub fn cases() -> Vec<Case> {
    [topics(), groups(), transactions()].into_iter().flatten().collect()
}

fn topics() -> Vec<Case> {
    vec![
        case("offsets.topic.num.partitions=3", 3..=3, |f| count(ready(f).partitions(OFFSETS).len())),
        case("transaction.state.log.num.partitions=3", 3..=3, |f| count(ready(f).partitions(TRANSACTIONS).len())),
        case("offsets.topic.replication.factor=2", 2..=2, |f| {
            count(ready(f).partitions(OFFSETS)[0].replica_nodes.len())
        })
        .brokers(3),
        case("transaction.state.log.replication.factor=2", 2..=2, |f| {
            count(ready(f).partitions(TRANSACTIONS)[0].replica_nodes.len())
        })
        .brokers(3),
        case("offsets.topic.segment.bytes=2000000", 2_000_000..=2_000_000, |f| config(f, OFFSETS, "segment.bytes")),
        case("transaction.state.log.segment.bytes=2000000", 2_000_000..=2_000_000, |f| {
            config(f, TRANSACTIONS, "segment.bytes")
        }),
        case("transaction.state.log.min.isr=3", 3..=3, |f| config(f, TRANSACTIONS, "min.insync.replicas")).brokers(3),
        case("offsets.topic.compression.codec=1", 1..=300, |f| {
            assert_eq!(commit(ready(f)), 0);
            count(f.stored_batches(OFFSETS)[0].size_bytes())
        }),
    ]
}

fn groups() -> Vec<Case> {
    vec![
        case("group.initial.rebalance.delay.ms=2000", 2000..=2100, |f| {
            ready(f).duration_ms(|f| assert_eq!(join(f), 0))
        }),
        case(
            "group.min.session.timeout.ms=20000 group.max.session.timeout.ms=9000",
            error(ErrorCode::INVALID_SESSION_TIMEOUT),
            |f| join(ready(f)),
        ),
        case("group.max.size=1", error(ErrorCode::GROUP_MAX_SIZE_REACHED), |f| {
            assert_eq!(join(ready(f)), 0);
            join(f)
        }),
        case("offset.metadata.max.bytes=999", error(ErrorCode::OFFSET_METADATA_TOO_LARGE), |f| commit(ready(f))),
        case("offsets.commit.timeout.ms=700", 700..=800, |f| {
            ready(f).lead(OFFSETS, &[1, 2]);
            f.hold(2, 20_000);
            f.duration_ms(|f| assert_ne!(commit(f), 0))
        })
        .brokers(2),
        case("offsets.retention.minutes=1", 0..=0, groups_after_a_minute)
            .given("offsets.retention.check.interval.ms=1000"),
        case("vltava.log.retention.paused=true", 1..=1, groups_after_a_minute)
            .given("offsets.retention.minutes=1 offsets.retention.check.interval.ms=1000"),
        case("offsets.retention.check.interval.ms=1000", 0..=0, groups_after_a_minute)
            .given("offsets.retention.minutes=1"),
    ]
}

fn transactions() -> Vec<Case> {
    let (expiration, interval) =
        ("transactional.id.expiration.ms=1000", "transaction.remove.expired.transaction.cleanup.interval.ms=1000");
    vec![
        case("transaction.max.timeout.ms=999", error(ErrorCode::INVALID_TRANSACTION_TIMEOUT), |f| {
            init(ready(f), 1).error_code.0.into()
        }),
        case(expiration, 0..=0, idle_transactional_ids).given(interval),
        case(interval, 0..=0, idle_transactional_ids).given(expiration),
        case("transaction.abort.timed.out.transaction.cleanup.interval.ms=100", 900..=1300, |f| {
            let producer = init(ready(f), 1);
            assert_eq!(produce(f, 12, &producer), 0);
            f.ms_until(|f| f.stored_batches("t-0/").len() == 2)
        }),
        // The partition was not added to the transaction.
        case("transaction.partition.verification.enable=false", error(ErrorCode::NONE), |f| {
            let producer = init(ready(f), 1);
            produce(f, 9, &producer)
        }),
        case("add.partitions.to.txn.retry.backoff.ms=2", 15..=50, attempts_while_committing).brokers(3),
        case("add.partitions.to.txn.retry.backoff.max.ms=500", 15..=30, attempts_while_committing).brokers(3),
    ]
}

/// Creates both internal topics.
fn ready(f: &mut Fixture) -> &mut Fixture {
    for key_type in [0, 1] {
        f.exchange(1, 3, &message!(FindCoordinatorRequest { key: "id".into(), key_type }));
    }
    f.wait(1000)
}

fn config(f: &mut Fixture, topic: &str, name: &str) -> i64 {
    let resources = vec![message!(describe_configs_request::DescribeConfigsResource {
        resource_type: ResourceKind::Topic.code(),
        resource_name: topic.into(),
        configuration_keys: Some(vec![name.into()])
    })];
    let response = ready(f).exchange(1, 4, &message!(DescribeConfigsRequest { resources }));
    response.results[0].configs[0].value.as_deref().and_then(|value| value.parse().ok()).expect("a number")
}

fn join(f: &mut Fixture) -> i64 {
    let request = message!(JoinGroupRequest {
        group_id: "id".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 5000,
        protocol_type: "test".into(),
        protocols: vec![message!(join_group_request::JoinGroupRequestProtocol { name: "range".into() })]
    });
    f.exchange(1, 3, &request).error_code.0.into()
}

fn commit(f: &mut Fixture) -> i64 {
    let committed_metadata = Some("x".repeat(1000).into());
    let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_metadata })];
    let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
    f.exchange(1, 8, &message!(OffsetCommitRequest { group_id: "id".into(), topics })).topics[0].partitions[0]
        .error_code
        .0
        .into()
}

fn groups_after_a_minute(f: &mut Fixture) -> i64 {
    assert_eq!(commit(ready(f)), 0);
    count(f.wait(63_000).exchange(1, 4, &ListGroupsRequest::default()).groups.len())
}

fn init(f: &mut Fixture, coordinator: i32) -> InitProducerIdResponse {
    f.exchange(
        coordinator,
        4,
        &message!(InitProducerIdRequest { transactional_id: Some("id".into()), transaction_timeout_ms: 1000 }),
    )
}

fn produce(f: &mut Fixture, version: i16, producer: &InitProducerIdResponse) -> i64 {
    let template = Template {
        producer_id: ProducerId(producer.producer_id),
        producer_epoch: ProducerEpoch(producer.producer_epoch),
        base_sequence: Sequence(0),
        transactional: true,
        ..Template::default()
    };
    let request = ProduceRequest { transactional_id: Some("id".into()), ..produce_request(f.batch(template, 0, None)) };
    f.exchange(1, version, &request).responses[0].partition_responses[0].error_code.0.into()
}

fn idle_transactional_ids(f: &mut Fixture) -> i64 {
    assert_eq!(init(ready(f), 1).error_code, ErrorCode::NONE);
    count(f.wait(3000).exchange(1, 0, &ListTransactionsRequest::default()).transaction_states.len())
}

/// How often the leader tries to add its partition while a stalled follower delays the previous transaction's marker.
fn attempts_while_committing(f: &mut Fixture) -> i64 {
    ready(f).lead(TRANSACTIONS, &[2, 1]);
    let mut producer = init(f, 2);
    assert_eq!(produce(f, 12, &producer), 0);
    f.hold(3, 5000);
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let end = message!(EndTxnRequest { transactional_id: "id".into(), producer_id, producer_epoch, committed: true });
    producer.producer_epoch = f.exchange(2, 5, &end).producer_epoch;
    count(f.sent::<AddPartitionsToTxnRequest>(|f| _ = produce(f.wait(50), 12, &producer)).len())
}
