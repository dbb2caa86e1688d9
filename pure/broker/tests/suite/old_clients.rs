//! The request versions that Kafka 4 removed, and the clients that are still refused. `cargo xtask compare legacy` compares
//! the responses with those of Kafka 3.9.

use crate::brokers::Brokers;
use crate::directories::{create, delete_records, produce};
use crate::streams_groups::coordinator;
use log::MemoryDisk;
use types::ErrorCode;
use wire::*;

fn commit(commit_timestamp: i64) -> LegacyOffsetCommitRequest {
    use legacy_offset_commit_request::{LegacyPartition, LegacyTopic};
    let partitions = vec![LegacyPartition { committed_offset: 7, commit_timestamp, ..Default::default() }];
    let topics = vec![LegacyTopic { name: "t".into(), partitions }];
    LegacyOffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() }
}

fn refused(brokers: &mut Brokers) -> Vec<String> {
    brokers.health_issues(1).into_iter().filter(|it| it.kind == "refused_client").map(|it| it.text).collect()
}

#[test]
fn a_request_is_forwarded_in_a_version_that_kafka_4_serves() {
    let mut brokers = Brokers::start(2, 1, 2, &[]);
    brokers.requests = Some(Default::default());
    for (node, name) in [(1, "a"), (2, "b")] {
        let create = crate::consumer_groups::create(name, 1);
        let errors = [0, 1].map(|version| brokers.exchange(node, version, &create).topics[0].error_code);
        assert_eq!(errors, [ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS]);
        let delete = DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 1000, ..Default::default() };
        assert_eq!(brokers.exchange(node, 0, &delete).responses[0].error_code, ErrorCode::NONE);
    }
    let forwarded = brokers.take_requests::<EnvelopeRequest>();
    let keys_and_versions = Vec::from_iter(forwarded.iter().map(|it| (it.request_data[1], it.request_data[3])));
    assert_eq!(keys_and_versions, [(19, 2), (19, 2), (20, 1)]);
}

#[test]
fn list_offsets_0_lists_the_end_and_the_segments() {
    use legacy_list_offsets_request::{LegacyPartition, LegacyTopic};
    let mut brokers = Brokers::start(1, 1, 2, &[]);
    create(&mut brokers, "t", 1, 1);
    (0..3).for_each(|_| assert_eq!(produce(&mut brokers, 1, "t", 0, "v"), ErrorCode::NONE));
    delete_records(&mut brokers, "t", 1);
    let cases: [(i64, i32, &[i64]); 5] =
        [(-1, 1, &[3]), (-1, 9, &[3, 1]), (-2, 9, &[1]), (5, 9, &[]), (i64::MAX, 1, &[3])];
    for (timestamp, max_num_offsets, expected) in cases {
        let partitions = vec![LegacyPartition { partition_index: 0, timestamp, max_num_offsets }];
        let request =
            LegacyListOffsetsRequest { replica_id: -1, topics: vec![LegacyTopic { name: "t".into(), partitions }] };
        assert_eq!(brokers.exchange(1, 0, &request).topics[0].partitions[0].offsets, expected, "{request:?}");
    }
}

#[test]
fn offsets_are_stored_in_the_format_of_the_metadata_version() {
    for (level, version) in [(21, 3), (25, 3), (27, 4)] {
        let features = format!("metadata.version={level}");
        let settings = [("vltava.initial.features", &*features), ("offsets.topic.num.partitions", "1")];
        let mut brokers = Brokers::start(1, 1, 2, &settings);
        create(&mut brokers, "t", 1, 1);
        coordinator(&mut brokers, 1, "g");
        assert_eq!(brokers.exchange(1, 1, &commit(99)).topics[0].partitions[0].error_code, ErrorCode::NONE);
        let fetched = brokers.exchange(1, 12, &crate::requests::fetch("__consumer_offsets", 1, 0, 0));
        let Some(Records::Bytes(log)) = &fetched.responses[0].partitions[0].records else { panic!("{fetched:?}") };
        let no_metadata: &[u8] = if version == 3 { &[0, 0] } else { &[1] };
        let value = [&[0, version][..], &7_i64.to_be_bytes(), &[0xff; 4], no_metadata, &99_i64.to_be_bytes()].concat();
        assert!(log.windows(value.len()).any(|bytes| bytes == value), "level {level}: {log:?}");
        let topics = brokers.exchange(1, 12, &MetadataRequest { topics: None, ..Default::default() }).topics;
        let id = topics.iter().find(|topic| topic.name.as_deref() == Some("t")).expect("it exists").topic_id;
        assert!(log.windows(16).any(|bytes| bytes == id.0), "level {level}: the offset would outlive its topic");
    }
}

#[test]
fn refused_clients_are_named_for_ten_minutes() {
    let mut brokers = Brokers::single(MemoryDisk::new(1), 1, &[]);
    let connection = brokers.connect_from(1, "10.0.0.7:1000");
    let error = brokers.exchange(connection, 0, &commit(-1)).topics[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::UNSUPPORTED_VERSION);
    // Produce 2 without topics, and the header of Fetch 3.
    brokers.send_raw(connection, &[0, 0, 0, 2, 0, 0, 0, 1, 0, 1, b'p', 0, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
    brokers.send_raw(connection, &[0, 1, 0, 3, 0, 0, 0, 1, 0, 1, b'\n']);
    let warnings = refused(&mut brokers);
    assert_eq!(
        Vec::from_iter(warnings.iter().filter_map(|text| text.split(',').next())),
        [
            r#"client "\n" at 10.0.0.7 is refused: it sends Fetch version 3"#,
            r#"client "p" at 10.0.0.7 is refused: it sends Produce version 2"#,
            r#"client "test" at 10.0.0.7 is refused: it sends OffsetCommit version 0"#,
        ]
    );
    for client in b'a'..=b'z' {
        let connection = brokers.connect(client.into());
        brokers.send_raw(connection, &[0, 4, 0, 0, 0, 0, 0, 1, 0, 1, client]);
    }
    let warnings = refused(&mut brokers);
    assert_eq!(warnings.len(), 3 + 8 + 1, "one host has a limit");
    assert!(warnings.iter().any(|text| text.starts_with(r#"more clients are refused than are listed; client "i""#)));
    brokers.sleep_ms(600_000);
    assert!(refused(&mut brokers).is_empty());
}
