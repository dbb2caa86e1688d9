//! Reading and deleting records that are only in the bucket, also when it is damaged or unavailable.

use super::fixture::*;
use crate::directories::delete_records;
use crate::share_partitions::queue::{ACCEPT, Queue, REJECT, create_topic, message};
use bytes::Bytes;
use metadata::config::ResourceKind::{Group, Topic};
use types::ErrorCode;

#[test]
fn every_offset_and_timestamp_is_found_before_and_after_a_restart() {
    let mut brokers = start(&[], &[TIERED, KEEPS_ACTIVE]);
    let timestamps = brokers.write(21);
    brokers.sleep_ms(SETTLE_MS);
    assert!(!brokers.objects(".page").is_empty());
    for _ in 0..2 {
        assert_eq!(brokers.offset(EARLIEST_LOCAL), 20);
        for (offset, &timestamp) in (0..).zip(&timestamps) {
            assert_eq!([timestamp - 1, timestamp].map(|at| brokers.offset(at)), [offset; 2]);
            let first = headers(&brokers.fetch_at(offset))[0];
            assert_eq!((first.base_offset.0, first.max_timestamp.0), (offset, timestamp));
        }
        assert_eq!(brokers.offset(timestamps[20] + 1), -1);
        assert_eq!(brokers.consume(), Vec::from_iter(0..21));
        brokers.reboot();
    }
}

#[test]
fn the_special_offsets_follow_uploads_and_deletions() {
    let mut brokers = start(&[NO_GRACE], &[TIERED]);
    let special = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD];
    assert_eq!(special.map(|at| brokers.offset(at)), [0, 0, -1, -1]);
    brokers.offload(1);
    assert_eq!(special.map(|at| brokers.offset(at)), [0, 0, -1, 0]);
    brokers.offload(6);
    assert_eq!(special.map(|at| brokers.offset(at)), [0, 0, 5, 6]);
    brokers.try_alter(Topic, "t", &[KEEPS_ACTIVE]).unwrap();
    brokers.sleep_ms(SETTLE_MS);
    assert_eq!(special.map(|at| brokers.offset(at)), [0, 6, 5, 6]);
    delete_records(&mut brokers, "t", 3);
    brokers.sleep_ms(SETTLE_MS);
    for _ in 0..2 {
        assert_eq!(special.map(|at| brokers.offset(at)), [3, 6, 5, 6]);
        assert_eq!(brokers.fetch_at(2).error_code, ErrorCode::OFFSET_OUT_OF_RANGE);
        assert_eq!((brokers.offset(0), brokers.consume()), (3, vec![3, 4, 5, 6]));
        assert_eq!(brokers.objects(".index").len(), 2);
        brokers.reboot();
    }
    brokers.try_alter(Topic, "t", &[KEEPS_NOTHING]).unwrap();
    brokers.sleep_ms(SETTLE_MS);
    assert_eq!(special.map(|at| brokers.offset(at)), [3, 7, 6, -1]);
}

#[test]
fn a_topic_that_is_only_backed_up_has_no_tiered_offsets() {
    let mut brokers = start(&[], &[KEEPS_ACTIVE]);
    assert_eq!(brokers.offload(7).objects(".index").len(), 3);
    assert_eq!([EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD].map(|at| brokers.offset(at)), [0, -1, -1]);
}

#[test]
fn total_retention_and_topic_deletion_remove_objects() {
    let mut brokers = start(&[NO_GRACE], &[TIERED, KEEPS_ACTIVE]);
    brokers.offload(21).try_alter(Topic, "t", &[("retention.bytes", "2000")]).unwrap();
    brokers.sleep_ms(SETTLE_MS);
    assert_eq!((brokers.consume(), brokers.objects(".index").len()), (Vec::from_iter(16..21), 2));
    let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000 });
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(70_000);
    assert_eq!(brokers.bucket.keys(""), brokers.bucket.keys(".metadata"));
}

#[test]
fn aborted_records_stay_invisible_wherever_their_marker_is() {
    let mut brokers = start(&[], &[TIERED, KEEPS_NOTHING]);
    let mut queue = Queue::open(&mut brokers, 0);
    queue.produce_in_transaction(7, 0);
    queue.produce_in_transaction(8, 0);
    queue.write(5);
    queue.produce_in_transaction(7, 2);
    queue.end_transaction(7, false);
    queue.end_transaction(8, true);
    queue.produce_in_transaction(7, 4);
    queue.end_transaction(7, true);
    assert_eq!(queue.offload(0).offset(EARLIEST_LOCAL), 16);
    assert_eq!(queue.consume(), [2, 3, 4, 5, 6, 7, 8, 13, 14]);
}

#[test]
fn a_share_group_reads_remote_records_and_copies_them_into_dead_letters() {
    let mut brokers = start(&[("vltava.remote.cache.bytes", "0")], &[TIERED, KEEPS_NOTHING]);
    create_topic(&mut brokers, "dlq.t", &[&[1]], &[("errors.deadletterqueue.group.enable", "true")]);
    let mut queue = Queue::open(&mut brokers, -1);
    let dead_letters =
        [("errors.deadletterqueue.topic.name", "dlq.t"), ("errors.deadletterqueue.copy.record.enable", "true")];
    queue.configure(Group, "g", &dead_letters);
    queue.configure(Group, "g", &[("share.auto.offset.reset", "by_duration:PT30S")]);
    queue.offload(1).sleep_ms(SETTLE_MS);
    queue.produce(&[30, 30, 30]);
    assert_eq!(queue.offload(0).offset(EARLIEST_LOCAL), 91);
    let (mut consumer, mut acquired) = (queue.consumer("a", 0), Vec::new());
    for _ in 0..3 {
        queue.poll(&mut consumer, 30);
        acquired.extend(queue.polled(&consumer, 5000));
    }
    assert_eq!(acquired, ["1-30x1", "31-60x1", "61-90x1"]);
    // Only the last chunk is still cached.
    queue.acknowledge(&mut consumer, &[(1, 28, ACCEPT), (29, 32, REJECT), (33, 90, ACCEPT)]);
    queue.sleep_ms(2000);
    let values: Vec<_> = queue.letters(1, "dlq.t").into_iter().map(|(_, value, _)| value.unwrap_or_default()).collect();
    assert_eq!((values, queue.stored()), (["28", "29", "0", "1"].map(String::from).to_vec(), (91, 0)));
}

#[test]
fn a_missing_or_corrupt_object_is_named_and_never_skipped() {
    for (suffix, is_missing) in [".log", ".index", ".page"].into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut brokers = start(&[], &[TIERED, KEEPS_ACTIVE]);
        let timestamps = brokers.write(13);
        brokers.offload(0).reboot();
        // The third segment, or the page that begins with it.
        let key = brokers.objects(suffix).into_iter().find(|key| key.contains("/00000000000000000004-")).unwrap();
        let intact = brokers.bucket.memory.objects().remove(&key).unwrap();
        if !is_missing {
            let mut bytes = intact.to_vec();
            bytes[40] ^= 1;
            brokers.bucket.memory.objects().insert(key.clone(), Bytes::from(bytes));
        }
        let data = brokers.fetch_at(4);
        assert_eq!((data.error_code, headers(&data).len()), (ErrorCode::UNKNOWN_SERVER_ERROR, 0), "{key}");
        let listed = brokers.exchange(1, 11, &list_request(timestamps[4]));
        assert_eq!(listed.topics[0].partitions[0].error_code, ErrorCode::UNKNOWN_SERVER_ERROR, "{key}");
        let warning = brokers.warning("remote_object_damaged");
        assert!(warning.contains(&key) && warning.contains("t-0"), "{key}: {warning}");
        assert!(brokers.lines.iter().any(|line| line.contains(&key)), "{key}");
        assert_eq!([0, 10].map(|offset| headers(&brokers.fetch_at(offset))[0].base_offset.0), [0, 10]);

        brokers.bucket.memory.objects().insert(key, intact);
        brokers.sleep_ms(SETTLE_MS);
        assert_eq!(brokers.consume(), Vec::from_iter(0..13));
        assert_eq!(brokers.warning("remote_object_damaged"), "");
    }
}

#[test]
fn an_outage_delays_only_uploads_and_remote_reads() {
    let mut brokers = start(&[], &[TIERED, KEEPS_ACTIVE]);
    brokers.offload(7).bucket.set_down(true);
    assert_eq!(brokers.offload(6).offset(EARLIEST_LOCAL), 6);
    assert_eq!(headers(&brokers.fetch_at(6))[0].base_offset.0, 6);
    let data = brokers.fetch_at(0);
    assert_eq!((data.error_code, headers(&data).len()), (ErrorCode::NONE, 0));
    for kind in ["remote_upload_failing", "remote_download_failing"] {
        assert!(brokers.warning(kind).ends_with("t-0: the bucket is down"), "{kind}");
    }
    brokers.bucket.set_down(false);
    brokers.sleep_ms(40_000);
    assert_eq!((brokers.offset(EARLIEST_LOCAL), brokers.consume()), (12, Vec::from_iter(0..13)));
    assert_eq!(brokers.health_issues(1), []);
}
