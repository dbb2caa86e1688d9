//! What happens around a compaction that `log.cleaner.io.max.bytes.per.second` slows down.

use super::fixture::{Fixture, produce_request};
use crate::consumer_groups::create;
use crate::share_partitions::queue::alter_configs;
use metadata::config::ResourceKind;
use record::Template;
use types::ErrorCode;

const RATE: &str = "log.cleaner.io.max.bytes.per.second";
const COMPACTED: [(&str, &str); 3] = [("log.cleanup.policy", "compact"), ("log.roll.ms", "1000"), (RATE, "2000")];

/// A compaction of `t` has begun to rewrite its segment, and needs a few more seconds.
fn rewriting(settings: &[(&str, &str)]) -> Fixture {
    let mut fixture = Fixture::start(1, &[&COMPACTED[1..], settings].concat());
    fixture.fill(5, 2000).wait(2000).fill(1, 1);
    assert!(fixture.ms_until(has_output) < 10_000);
    assert_eq!(batches(&fixture, "t-0/"), 6);
    fixture
}

fn has_output(fixture: &mut Fixture) -> bool {
    !fixture.files("t-0/", ".cleaned").is_empty()
}

fn batches(fixture: &Fixture, directory: &str) -> usize {
    fixture.stored_batches(directory).len()
}

#[test]
fn the_partitions_of_all_shards_share_the_rate() {
    let mut fixture = Fixture(crate::brokers::Brokers::start(1, 1, 3, &COMPACTED));
    assert_eq!(fixture.exchange(1, 7, &create("t", 4)).topics[0].error_code, ErrorCode::NONE);
    for records in [5, 1] {
        fixture.wait(2000);
        for index in (0..4).flat_map(|index| vec![index; records]) {
            let mut request = produce_request(fixture.batch(Template::default(), 0, Some(&[0; 2000])));
            request.topic_data[0].partition_data[0].index = index;
            assert_eq!(
                fixture.exchange(1, 9, &request).responses[0].partition_responses[0].error_code,
                ErrorCode::NONE
            );
        }
    }
    // Each partition takes 12.4 s, including the read of its output.
    let ms = fixture.ms_until(|fixture| batches(fixture, "t-") == 8);
    assert!((48_000..52_000).contains(&ms), "{ms}");
}

#[test]
fn a_higher_rate_applies_to_a_compaction_in_progress() {
    let mut fixture = rewriting(&COMPACTED[..1]);
    fixture.alter(ResourceKind::Broker, "", RATE, "1");
    assert_eq!(batches(fixture.wait(20_000), "t-0/"), 6);
    fixture.alter(ResourceKind::Broker, "", RATE, "1e300");
    assert_eq!(batches(fixture.wait(1500), "t-0/"), 2);
}

#[test]
fn retention_waits_for_the_compaction() {
    let mut fixture = rewriting(&[("log.cleanup.policy", "compact,delete")]);
    fixture.alter(ResourceKind::Topic, "t", "retention.ms", "1");
    assert_eq!(batches(fixture.wait(2000), "t-0/"), 6);
    assert_eq!(batches(fixture.wait(10_000), "t-0/"), 0);
}

#[test]
fn retention_does_not_wait_for_the_next_step_of_a_cancelled_compaction() {
    let mut fixture = rewriting(&[("log.cleanup.policy", "compact,delete")]);
    fixture.alter(ResourceKind::Broker, "", RATE, "1");
    fixture.wait(3000).alter(ResourceKind::Topic, "t", "cleanup.policy", "delete");
    fixture.alter(ResourceKind::Topic, "t", "retention.ms", "1");
    assert_eq!(batches(fixture.wait(10_000), "t-0/"), 0);
}

#[test]
fn a_compaction_whose_segments_are_deleted_removes_its_output() {
    let mut fixture = rewriting(&COMPACTED[..1]);
    fixture.alter(ResourceKind::Topic, "t", "cleanup.policy", "compact,delete");
    let partitions = vec![message!(delete_records_request::DeleteRecordsPartition { offset: 5 })];
    let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions })];
    let response = fixture.exchange(1, 2, &message!(DeleteRecordsRequest { topics, timeout_ms: 1000 }));
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
    assert!(!has_output(fixture.wait(3000)));
    assert_eq!(batches(fixture.fill(3, 1).wait(2000).fill(1, 1).wait(5000), "t-0/"), 2);
}

#[test]
fn neither_a_restart_nor_a_deletion_waits_for_the_compaction() {
    let mut fixture = rewriting(&COMPACTED[..1]);
    assert!(fixture.duration_ms(|fixture| _ = fixture.stop(1)) < 1000);
    fixture.restart(1, &[0, 1]);
    assert!(fixture.ms_until(|fixture| batches(fixture, "t-0/") == 2) < 20_000);
    assert!(!has_output(&mut fixture));

    let mut fixture = rewriting(&COMPACTED[..1]);
    fixture.exchange(1, 5, &message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000 }));
    assert!(fixture.wait(1000).files("t-0/", "").is_empty());
    fixture.exchange(1, 7, &create("t", 1));
    assert_eq!(batches(fixture.wait(1000).fill(5, 1).wait(2000).fill(1, 1).wait(5000), "t-0/"), 2);
}

#[test]
fn the_rate_must_be_a_number() {
    let refusal = alter_configs(&mut Fixture::start(1, &[]), 1, ResourceKind::Broker, "", &[(RATE, "NaN")]);
    assert!(refusal.as_ref().is_err_and(|why| why.contains("Value must be a number")), "{refusal:?}");
}
