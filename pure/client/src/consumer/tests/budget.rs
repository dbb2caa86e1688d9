//! Tests the memory and the progress of partitions that are read separately.

use super::*;

const PARTITIONS: i32 = 30;
const END: i64 = 10_000;

fn partition(index: i32) -> TopicPartition {
    ("a".into(), PartitionIndex(index))
}

/// The first `behind` partitions have a backlog.
fn split(fetch_bytes_max: i32, behind: i32, batch_records: u16) -> Fake {
    let mut fake = Fake::new(ConsumerOptions { fetch_bytes_max, ..Default::default() });
    (fake.log, fake.partitions, fake.at_once, fake.limits_bytes) = (0..END, PARTITIONS, 200, true);
    fake.batch_records = batch_records;
    fake.engine.split();
    let start = |index| (partition(index), Some(Offset(if index < behind { 0 } else { END })));
    fake.engine.assign(fake.now(), (0..PARTITIONS).map(start));
    fake.pass(10);
    fake
}

#[test]
fn unread_partitions_stay_within_the_limit_and_starve_no_other() {
    let mut fake = split(30_000, PARTITIONS, 1);
    for _ in 0..100 {
        fake.engine.next_record_of(fake.now(), &partition(29));
        fake.pass(10);
        assert!(fake.engine.metrics().bytes_buffered <= 30_000);
    }
    assert!(fake.engine.position(&partition(29)) >= Some(Offset(50)));
}

#[test]
fn oversized_batches_take_turns_and_lose_no_record() {
    let batch_bytes = batch(at(0), &["x"; 200]).len();
    let mut fake = split(i32::try_from(8 * batch_bytes).expect("it is small"), PARTITIONS, 200);
    let mut next = BTreeMap::new();
    for round in 0..1200 {
        // At first, only the last partition is read.
        for index in if round < 300 { 29 } else { 0 }..PARTITIONS {
            if let (Some(record), _) = fake.engine.next_record_of(fake.now(), &partition(index)) {
                assert_eq!(next.insert(index, record.offset.next()).unwrap_or(Offset(0)), record.offset);
            }
        }
        fake.pass(10);
        assert!(fake.engine.metrics().bytes_buffered <= 12 * batch_bytes, "{:?}", fake.engine.metrics());
        assert!(round != 299 || next[&29] >= Offset(50), "{next:?}");
    }
    assert!(next.len() == 30 && next.values().all(|offset| *offset >= Offset(40)), "{next:?}");
}

#[test]
fn a_partition_with_a_backlog_uses_the_memory_of_idle_ones() {
    assert!((9000..30_000).contains(&split(30_000, 1, 1).engine.metrics().bytes_buffered));
}

#[test]
fn a_detached_buffer_frees_its_response_and_continues_within_a_batch() {
    let frame = Bytes::from([batch(at(0), &["a", "b"]), batch(at(2), &["c"])].concat());
    let mut buffer = Buffer::new(frame.clone(), Offset(0), None, true, ENDS).expect("it has batches");
    let (mut position, mut records) = (Position::from(Offset(0)), Vec::new());
    assert_eq!(buffer.read(&mut position, 1, &mut Vec::new()), Ok(false));
    buffer.detach();
    assert!(frame.is_unique());
    assert_eq!(buffer.read(&mut position, 9, &mut records), Ok(true));
    assert_eq!(records.iter().map(|record| record.offset.0).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(buffer.held_bytes(), frame.len());
}
