//! Settings of topic administration, request limits, client quotas and telemetry.

use super::fixture::{Fixture, count, fetch_request, produce_request};
use super::{Case, case, error};
use crate::directories::create;
use types::ErrorCode;
use wire::metadata_response::MetadataResponsePartition;
use wire::{FetchRequest, GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, Records};

#[test]
fn request_settings_have_their_effect() {
    super::check(&cases());
}

pub fn cases() -> Vec<Case> {
    vec![
        case("auto.create.topics.enable=false", 0..=0, |f| count(auto_created(f).len())),
        case("num.partitions=3", 3..=3, |f| count(auto_created(f).len())),
        case("default.replication.factor=1", 1..=1, |f| count(auto_created(f)[0].replica_nodes.len())).brokers(2),
        case("delete.topic.enable=false", error(ErrorCode::TOPIC_DELETION_DISABLED), delete),
        case("vltava.deletion.protection=true", error(ErrorCode::TOPIC_DELETION_DISABLED), delete),
        case("vltava.internal.topics.deletion.protection=false", error(ErrorCode::NONE), delete)
            .given("vltava.schema.registry.topic=t"),
        case("broker.rack=west", 1..=1, |f| {
            (f.exchange(1, 12, &message!(MetadataRequest { topics: None })).brokers[0].rack.as_deref() == Some("west"))
                .into()
        }),
        case("vltava.version.max=6", 6..=6, |f| {
            let request =
                message!(ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() });
            let features = f.exchange(1, 4, &request).finalized_features;
            features
                .iter()
                .find(|feature| feature.name == "vltava.version")
                .expect("it is listed")
                .max_version_level
                .into()
        }),
        case("fetch.max.bytes=2048", 1000..=2048, |f| {
            let response = f.fill(10, 500).exchange(1, 12, &fetch_request());
            let Some(Records::Bytes(bytes)) = &response.responses[0].partitions[0].records else {
                panic!("no records")
            };
            count(bytes.len())
        }),
        case("max.incremental.fetch.session.cache.slots=0", 0..=0, |f| {
            f.exchange(1, 12, &FetchRequest { session_epoch: 0, ..fetch_request() }).session_id.into()
        }),
        case("max.request.partition.size.limit=2", 2..=2, |f| {
            create(f, "a", 5, 1);
            count(
                f.exchange(1, 0, &message!(DescribeTopicPartitionsRequest { cursor: None })).topics[0].partitions.len(),
            )
        }),
        // 20 s worth of bytes are within the quota if the window is longer than that.
        case("quota.window.num=30 quota.window.size.seconds=3", 0..=0, |f| {
            set_quota(f, "producer_byte_rate", 1000.0);
            let batch = f.batch(record::Template::default(), 0, Some(&[0; 20_000]));
            f.exchange(1, 9, &produce_request(batch)).throttle_time_ms.into()
        }),
        case("controller.quota.window.num=30 controller.quota.window.size.seconds=3", 0..=0, |f| {
            set_quota(f, "controller_mutation_rate", 1.0);
            let topic = message!(create_topics_request::CreatableTopic {
                name: "a".into(),
                num_partitions: 20,
                replication_factor: 1
            });
            f.exchange(1, 5, &message!(CreateTopicsRequest { topics: vec![topic] })).throttle_time_ms.into()
        }),
        case("telemetry.max.bytes=7000", 7000..=7000, |f| subscription(f).telemetry_max_bytes.into()),
        case("interval.ms=7000", 7000..=7000, |f| subscription(f).push_interval_ms.into()).given("metrics=a"),
        case("metrics=a,b", 2..=2, |f| count(subscription(f).requested_metrics.len())),
        case("match=client_id=other", 0..=0, |f| count(subscription(f).requested_metrics.len())).given("metrics=a"),
    ]
}

fn auto_created(f: &mut Fixture) -> Vec<MetadataResponsePartition> {
    f.partitions("new");
    f.wait(1000).partitions("new")
}

fn subscription(f: &mut Fixture) -> GetTelemetrySubscriptionsResponse {
    f.exchange(1, 0, &GetTelemetrySubscriptionsRequest::default())
}

fn set_quota(f: &mut Fixture, key: &str, value: f64) {
    let entity =
        vec![message!(alter_client_quotas_request::EntityData { entity_type: "client-id".into(), entity_name: None })];
    let ops = vec![message!(alter_client_quotas_request::OpData { key: key.into(), value })];
    let entries = vec![message!(alter_client_quotas_request::EntryData { entity, ops })];
    assert_eq!(
        f.exchange(1, 1, &message!(AlterClientQuotasRequest { entries })).entries[0].error_code,
        ErrorCode::NONE
    );
}

fn delete(fixture: &mut Fixture) -> i64 {
    let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000 });
    fixture.exchange(1, 5, &request).responses[0].error_code.0.into()
}
