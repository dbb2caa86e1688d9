//! Tests unreachable or unready brokers and unreadable topics.

use crate::fake;
use crate::harness::*;
use record::{Builder, Template};
use std::net::TcpListener;
use std::time::{Duration, Instant};
use types::ErrorCode as Code;
use vltava_client::{
    AutoOffsetReset, Client, ConsumerOptions, ErrorCode, NewTopic, Offset, OffsetSpec, PartitionIndex, Timestamp,
};
use wire::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::{
    CreateTopicsResponse, DeleteGroupsResponse, FetchResponse, FindCoordinatorResponse, ListOffsetsResponse, Records,
    Request,
};

#[test]
fn unresponsive_bootstrap_servers_are_skipped() {
    with_cluster(async |bootstrap| {
        let bind = || TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        // These accept connections but never respond.
        let silent: Vec<TcpListener> = (0..5).map(|_| bind()).collect();
        let gone = bind().local_addr().expect("it is bound");
        let mut servers: Vec<String> =
            silent.iter().map(|silent| silent.local_addr().expect("it is bound").to_string()).collect();
        servers.extend([gone.to_string(), bootstrap]);
        let started = Instant::now();
        let client = Client::connect(&servers.join(",")).await?;
        produce(&client, vec![record(0, "x")]).await?;
        let consumer =
            client.consumer(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() });
        consumer.assign([(topic_partition(0), None)]).await?;
        read(&consumer, 1).await?;
        // Each of the three clients may have tried all other servers first.
        assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
        Ok(())
    });
}

#[test]
fn admin_client_retries_retriable_errors() {
    run(async {
        // Each request type fails twice: with a lost connection, then with a retriable error.
        let mut failures = [0; 4];
        let bootstrap = fake::broker(move |address, request| {
            let mut failed = |kind: usize| {
                failures[kind] += 1;
                failures[kind]
            };
            Some(match request {
                Request::Metadata(_) => fake::metadata(address, &[("rivers", Code::NONE)]),
                Request::CreateTopics(request) => {
                    let error_code = match failed(0) {
                        1 => return None,
                        2 => Code::NOT_CONTROLLER,
                        _ => Code::NONE,
                    };
                    let name = request.topics[0].name.clone();
                    let topic =
                        wire::create_topics_response::CreatableTopicResult { name, error_code, ..Default::default() };
                    CreateTopicsResponse { topics: vec![topic], ..Default::default() }.into()
                }
                Request::ListOffsets(_) => {
                    let error_code = match failed(1) {
                        1 => return None,
                        2 => Code::LEADER_NOT_AVAILABLE,
                        _ => Code::NONE,
                    };
                    let partition = ListOffsetsPartitionResponse { error_code, offset: 7, ..Default::default() };
                    let topic = ListOffsetsTopicResponse {
                        name: "rivers".into(),
                        partitions: vec![partition],
                        ..Default::default()
                    };
                    ListOffsetsResponse { topics: vec![topic], ..Default::default() }.into()
                }
                Request::FindCoordinator(request) => {
                    let error_code = match failed(2) {
                        1 => return None,
                        2 => Code::COORDINATOR_NOT_AVAILABLE,
                        _ => Code::NONE,
                    };
                    let key = request.coordinator_keys[0].clone();
                    let found = wire::find_coordinator_response::Coordinator {
                        key,
                        node_id: 1,
                        error_code,
                        ..Default::default()
                    };
                    FindCoordinatorResponse { coordinators: vec![found], ..Default::default() }.into()
                }
                Request::DeleteGroups(request) => {
                    let error_code = match failed(3) {
                        1 => return None,
                        2 => Code::COORDINATOR_LOAD_IN_PROGRESS,
                        _ => Code::NONE,
                    };
                    let group_id = request.groups_names[0].clone();
                    let one = wire::delete_groups_response::DeletableGroupResult {
                        group_id,
                        error_code,
                        ..Default::default()
                    };
                    DeleteGroupsResponse { results: vec![one], ..Default::default() }.into()
                }
                other => panic!("unexpected request: {other:?}"),
            })
        })
        .await;
        let client = Client::connect(&bootstrap).await?;
        client.create_topic(NewTopic { name: "rivers".into(), partitions: Some(1), ..NewTopic::default() }).await?;
        let topic_partition = ("rivers".into(), PartitionIndex(0));
        let found = client.list_offsets([topic_partition], OffsetSpec::Latest).await?;
        assert_eq!(found.into_values().collect::<Vec<_>>(), [Some(Offset(7))]);
        client.delete_group("readers").await
    });
}

#[test]
fn a_deletion_that_times_out_is_repeated_only_with_explicit_offsets() {
    use wire::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
    for (before, expected) in [(Some(Offset(7)), Ok(Offset(7))), (None, Err(ErrorCode::REQUEST_TIMED_OUT))] {
        run(async {
            let mut codes = [Code::REQUEST_TIMED_OUT, Code::NONE].into_iter();
            let bootstrap = fake::broker(move |address, request| match request {
                Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", Code::NONE)])),
                Request::DeleteRecords(request) => {
                    assert_eq!(request.timeout_ms, if before.is_some() { 5000 } else { 30_000 });
                    let result = DeleteRecordsPartitionResult {
                        error_code: codes.next()?,
                        low_watermark: 7,
                        ..Default::default()
                    };
                    let topic = DeleteRecordsTopicResult {
                        name: "rivers".into(),
                        partitions: vec![result],
                        ..Default::default()
                    };
                    Some(wire::DeleteRecordsResponse { topics: vec![topic], ..Default::default() }.into())
                }
                other => panic!("unexpected request: {other:?}"),
            })
            .await;
            let client = Client::connect(&bootstrap).await?;
            let mut results = client.delete_records([(("rivers".into(), PartitionIndex(0)), before)].into()).await?;
            assert_eq!(results.remove(0).1.map_err(|refused| refused.code), expected);
            Ok(())
        });
    }
}

#[test]
fn poll_reports_unauthorized_and_invalid_topics() {
    for (code, expected) in [
        (Code::TOPIC_AUTHORIZATION_FAILED, ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        (Code::INVALID_TOPIC_EXCEPTION, ErrorCode::INVALID_TOPIC_EXCEPTION),
    ] {
        run(async {
            let bootstrap = fake::broker(move |address, request| match request {
                Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", code)])),
                other => panic!("unexpected request: {other:?}"),
            })
            .await;
            let consumer = Client::connect(&bootstrap).await?.consumer(ConsumerOptions::default());
            consumer.assign([(("rivers".into(), PartitionIndex(0)), None)]).await?;
            let refused = consumer.poll(TIMEOUT_MAX).await.expect_err("it cannot be read");
            assert_eq!(refused.code(), Some(expected), "{refused}");
            assert!(refused.to_string().contains("topic `rivers`"), "{refused}");
            Ok(())
        });
    }
}

#[test]
fn consumer_waits_for_a_topic_to_be_created() {
    with_client(async |client| {
        let later = format!("{}-later", topic());
        let consumer =
            client.consumer(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() });
        consumer.assign([((later.as_str().into(), PartitionIndex(0)), None)]).await?;
        assert!(consumer.poll(Duration::from_millis(500)).await?.is_empty());
        let error = consumer.last_error().expect("there is a reason");
        assert!(error.contains(&format!("topic `{later}` does not exist yet")), "{error}");
        let new = NewTopic {
            name: later.as_str().into(),
            partitions: Some(1),
            replication_factor: Some(1),
            ..NewTopic::default()
        };
        client.create_topic(new).await?;
        produce(&client, vec![vltava_client::ProducerRecord::new(later.as_str(), "x")]).await?;
        read(&consumer, 1).await?;
        Ok(())
    });
}

/// As in a ZooKeeper cluster that was upgraded without raising `inter.broker.protocol.version`: its newest Fetch
/// versions use topic ids, but no topic has one.
#[test]
fn topics_without_ids_are_read_by_their_names() {
    run(async {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(1_700_000_000_000), None, Some(b"x"), &[]);
        let records = builder.finish();
        let bootstrap = fake::broker(move |address, request| match request {
            Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", Code::NONE)])),
            Request::Fetch(request) => {
                let mut topic = request.topics.into_iter().next().expect("it has no session");
                let is_new = topic.partitions.remove(0).fetch_offset == 0;
                let part = match &*topic.topic {
                    "rivers" if is_new => {
                        let records = Some(Records::Bytes(records.clone()));
                        PartitionData { high_watermark: 1, last_stable_offset: 1, records, ..Default::default() }
                    }
                    "rivers" => PartitionData { high_watermark: 1, last_stable_offset: 1, ..Default::default() },
                    _ => PartitionData { error_code: Code::UNKNOWN_TOPIC_ID, ..Default::default() },
                };
                let (name, topic_id) = (topic.topic, topic.topic_id);
                let topic_response =
                    FetchableTopicResponse { topic: name, topic_id, partitions: vec![part], ..Default::default() };
                Some(FetchResponse { responses: vec![topic_response], ..Default::default() }.into())
            }
            other => panic!("unexpected request: {other:?}"),
        })
        .await;
        let consumer = Client::connect(&bootstrap).await?.consumer(ConsumerOptions::default());
        consumer.assign([(("rivers".into(), PartitionIndex(0)), Some(Offset(0)))]).await?;
        read(&consumer, 1).await.map(drop)
    });
}

#[test]
fn a_commit_is_retried_only_until_the_api_timeout() {
    use wire::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    run(async {
        let bootstrap = fake::broker(|address, request| {
            Some(match request {
                Request::Metadata(_) => fake::metadata(address, &[("rivers", Code::NONE)]),
                Request::FindCoordinator(request) => {
                    let key = request.coordinator_keys[0].clone();
                    let found = wire::find_coordinator_response::Coordinator { key, node_id: 1, ..Default::default() };
                    FindCoordinatorResponse { coordinators: vec![found], ..Default::default() }.into()
                }
                Request::OffsetCommit(_) => {
                    let error_code = Code::COORDINATOR_LOAD_IN_PROGRESS;
                    let partitions = vec![OffsetCommitResponsePartition { error_code, ..Default::default() }];
                    let topic = OffsetCommitResponseTopic { name: "rivers".into(), partitions, ..Default::default() };
                    wire::OffsetCommitResponse { topics: vec![topic], ..Default::default() }.into()
                }
                other => panic!("unexpected request: {other:?}"),
            })
        })
        .await;
        let options = [("bootstrap.servers", &*bootstrap), ("group.id", "readers"), ("default.api.timeout.ms", "300")];
        let consumer = vltava_client::Consumer::new(vltava_client::ConsumerConfig::from_map(options)?)?;
        let commit = consumer.commit([(("rivers".into(), PartitionIndex(0)), Offset(1))].into());
        let result = tokio::time::timeout(Duration::from_secs(30), commit).await;
        let error = result.expect("the default of 60 s does not apply").expect_err("the coordinator never loads");
        let is_loading = error.code() == Some(Code::COORDINATOR_LOAD_IN_PROGRESS);
        assert!(is_loading || matches!(error, vltava_client::Error::TimedOut { .. }), "{error}");
        Ok(())
    });
}
