//! Settings of segments, retention, compaction and record validation.

use super::fixture::{Fixture, MAINTENANCE_MS, count};
use super::{Case, case, error};
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};

const HOUR_MS: u64 = 3_600_000;
const COMPACTED: &str = "cleanup.policy=compact segment.ms=1000";

#[test]
fn storage_settings_have_their_effect() {
    super::check(&cases());
}

pub fn cases() -> Vec<Case> {
    [validation(), segments(), retention(), compaction()].into_iter().flatten().collect()
}

fn validation() -> Vec<Case> {
    vec![
        case("max.message.bytes=500 message.max.bytes=500", error(ErrorCode::MESSAGE_TOO_LARGE), |f| f.produce(0, 600)),
        case("max.decompressed.message.bytes=500", error(ErrorCode::INVALID_RECORD), |f| {
            let template = Template { codec: record::Codec::Gzip, level: 1, ..Template::default() };
            f.send(f.batch(template, 0, Some(&[0; 600])))
        }),
        case(
            "message.timestamp.after.max.ms=1000 log.message.timestamp.after.max.ms=1000",
            error(ErrorCode::INVALID_TIMESTAMP),
            |f| f.produce(2000, 1),
        ),
        case(
            "message.timestamp.before.max.ms=1000 log.message.timestamp.before.max.ms=1000",
            error(ErrorCode::INVALID_TIMESTAMP),
            |f| f.produce(-2000, 1),
        ),
        case("message.timestamp.type=LogAppendTime log.message.timestamp.type=LogAppendTime", 0..=10, |f| {
            f.produce(-2000, 1);
            f.now.wall.0 - f.stored_batches("t-0/")[0].max_timestamp.0
        }),
        case("compression.type=gzip", 1..=1, |f| is_stored_as(f, record::Codec::Gzip, -1)),
        case("compression.gzip.level=1", 1..=1, |f| is_stored_as(f, record::Codec::Gzip, 1))
            .given("compression.type=gzip"),
        case("compression.lz4.level=17", 1..=1, |f| is_stored_as(f, record::Codec::Lz4, 17))
            .given("compression.type=lz4"),
        case("compression.zstd.level=12", 1..=1, |f| is_stored_as(f, record::Codec::Zstd, 12))
            .given("compression.type=zstd"),
        case("vltava.log.free.bytes.min=2000000000", error(ErrorCode::KAFKA_STORAGE_ERROR), |f| {
            f.disks[0].iter().for_each(|disk| disk.set_capacity_bytes(1 << 30));
            f.wait(MAINTENANCE_MS).produce(0, 1)
        }),
    ]
}

fn segments() -> Vec<Case> {
    vec![
        case("segment.bytes=1048576 log.segment.bytes=1048576", 2..=2, |f| segment_count(f.fill(2, 600_000))),
        case("segment.ms=3600000 log.roll.ms=3600000 log.roll.hours=1", 2..=2, |f| {
            segment_count(f.fill(1, 1).skip(HOUR_MS).fill(1, 1))
        }),
        case("segment.jitter.ms=3600000 log.roll.jitter.ms=3600000 log.roll.jitter.hours=1", 2..=2, |f| {
            segment_count(f.fill(1, 1).skip(HOUR_MS - 2 * MAINTENANCE_MS).fill(1, 1))
        })
        .given("segment.ms=3600000"),
        case("segment.index.bytes=48 log.index.size.max.bytes=48", 2..=6, |f| segment_count(f.fill(12, 5000))),
        case("index.interval.bytes=1 log.index.interval.bytes=1", 9..=10, |f| {
            f.fill(10, 1).stop(1);
            count(f.files("t-0/", ".index")[0].len() / 8)
        }),
        // A whole segment does not fit on the disk.
        case("preallocate=true log.preallocate=true", error(ErrorCode::KAFKA_STORAGE_ERROR), |f| {
            f.disks[0].iter().for_each(|disk| disk.set_capacity_bytes(1 << 29));
            f.produce(0, 1)
        }),
        // Without it, each record is synced too. `durability` tests the value 1.
        case("flush.messages=2 log.flush.interval.messages=2", 5..=9, |f| syncs_of_ten_records(f, 0)),
        // In addition to the writes of the journal.
        case("flush.ms=100 log.flush.interval.ms=100 log.flush.scheduler.interval.ms=100", 19..=30, |f| {
            syncs_of_ten_records(f, 200)
        }),
        case("log.flush.offset.checkpoint.interval.ms=1000", 1..=1100, |f| {
            ms_until_written(f, "recovery-point-offset-checkpoint")
        }),
        case("log.flush.start.offset.checkpoint.interval.ms=1000", 1..=1100, |f| {
            ms_until_written(f, "log-start-offset-checkpoint")
        }),
    ]
}

fn retention() -> Vec<Case> {
    vec![
        case(
            "retention.ms=3600000 log.retention.ms=3600000 log.retention.minutes=60 log.retention.hours=1",
            0..=0,
            |f| {
                assert_eq!(records(f.fill(1, 1).skip(HOUR_MS - 2 * MAINTENANCE_MS)), 1);
                records(f.wait(2 * MAINTENANCE_MS))
            },
        ),
        case("retention.bytes=500000 log.retention.bytes=500000", 1..=1, |f| {
            records(f.fill(3, 600_000).wait(MAINTENANCE_MS))
        })
        .given("segment.bytes=1048576"),
        case("log.retention.check.interval.ms=500", 0..=700, |f| {
            f.fill(1, 1).step_clock(HOUR_MS).ms_until(|f| records(f) == 0)
        })
        .given("retention.ms=1800000"),
        case("log.initial.task.delay.ms=30000", 25_000..=30_000, |f| f.fill(1, 1).ms_until(|f| records(f) == 0))
            .given("retention.ms=1"),
        case("vltava.log.retention.paused=true", 1..=1, |f| records(f.fill(1, 1).skip(HOUR_MS)))
            .given("retention.ms=60000"),
        case("file.delete.delay.ms=1 log.segment.delete.delay.ms=1", 0..=0, |f| {
            count(f.fill(1, 1).wait(2 * MAINTENANCE_MS).files("t-0/", ".deleted").len())
        })
        .given("retention.ms=1"),
        case("producer.id.expiration.ms=60000", 0..=0, |f| {
            let (producer_id, producer_epoch, base_sequence) = (ProducerId(7), ProducerEpoch(0), Sequence(0));
            let template = Template { producer_id, producer_epoch, base_sequence, ..Template::default() };
            assert_eq!(f.send(f.batch(template, 0, None)), 0);
            let topic =
                message!(describe_producers_request::TopicRequest { name: "t".into(), partition_indexes: vec![0] });
            let response = f.skip(HOUR_MS).exchange(1, 0, &message!(DescribeProducersRequest { topics: vec![topic] }));
            count(response.topics[0].partitions[0].active_producers.len())
        }),
    ]
}

fn compaction() -> Vec<Case> {
    vec![
        case("cleanup.policy=compact log.cleanup.policy=compact", 2..=2, records_after_compaction)
            .given("segment.ms=1000"),
        case(
            "log.cleaner.enable=false min.compaction.lag.ms=600000 log.cleaner.min.compaction.lag.ms=600000",
            6..=6,
            records_after_compaction,
        )
        .given(COMPACTED),
        case("max.compaction.lag.ms=1000 log.cleaner.max.compaction.lag.ms=1000", 1..=2, records_after_compaction)
            .given("cleanup.policy=compact"),
        case("min.cleanable.dirty.ratio=0.01 log.cleaner.min.cleanable.ratio=0.01", 2..=2, |f| {
            records_after_compaction(f.fill(1, 5000).wait(2000).fill(1, 1).wait(MAINTENANCE_MS))
        })
        .given(COMPACTED),
        case("delete.retention.ms=1000 log.cleaner.delete.retention.ms=1000", 2..=2, |f| {
            assert_eq!(f.send(f.batch(Template::default(), 0, None)), 0);
            // The first pass dates the tombstone, and the next one removes it.
            for key in [b"a", b"b"] {
                let mut builder = Builder::new(Template::default());
                builder.append(f.wait(MAINTENANCE_MS).now.wall, Some(key), Some(&[0; 1000]), &[]);
                assert_eq!(f.send(builder.finish()), 0);
            }
            records(f.wait(MAINTENANCE_MS))
        })
        .given(COMPACTED),
        case("log.cleaner.backoff.ms=100", 0..=300, |f| {
            f.wait(MAINTENANCE_MS).fill(5, 1).wait(2000).fill(1, 1).step_clock(HOUR_MS).ms_until(|f| records(f) == 2)
        })
        .given("cleanup.policy=compact segment.ms=1000 min.compaction.lag.ms=1800000"),
        // It reads five records of 2 kB twice, and writes one.
        case("log.cleaner.io.max.bytes.per.second=2000", 10_000..=13_000, |f| {
            f.fill(5, 2000).wait(2000).fill(1, 1).ms_until(|f| records(f) == 2)
        })
        .given(COMPACTED),
        // The keys do not fit into one pass, and only the last pass finds the duplicate. Each replaces the segment's files.
        case("log.cleaner.dedupe.buffer.size=1100000", 4..=4, |f| {
            f.fill(1, 1);
            for keys in [0..30_000u32, 30_000..60_000] {
                let mut builder = Builder::new(Template::default());
                keys.for_each(|key| builder.append(f.now.wall, Some(&key.to_be_bytes()), Some(b""), &[]));
                assert_eq!(f.send(builder.finish()), 0);
            }
            f.fill(1, 1).wait(2000).fill(1, 1);
            let mut passes = 0;
            for _ in 0..100 {
                let renames = |f: &Fixture| f.disks[0].iter().map(|disk| disk.counts().renames).sum::<u64>();
                let before = renames(f);
                passes += i64::from(renames(f.wait(100)) >= before + 9);
            }
            assert_eq!(records(f), 60_002);
            passes
        })
        .given(COMPACTED),
    ]
}

fn records(f: &mut Fixture) -> i64 {
    f.stored_batches("t-0/").iter().map(|batch| i64::from(batch.record_count)).sum()
}

fn segment_count(f: &mut Fixture) -> i64 {
    count(f.files("t-0/", ".log").len())
}

/// Six records with one key, the last of them two seconds later.
fn records_after_compaction(f: &mut Fixture) -> i64 {
    records(f.fill(5, 1).wait(2000).fill(1, 1).wait(MAINTENANCE_MS))
}

/// 1 if an uncompressed batch is stored with the size that this codec and level give.
fn is_stored_as(f: &mut Fixture, codec: record::Codec, level: i32) -> i64 {
    let text: String = (0..5000u32).map(|number| format!("{number:b} {} ", number * number % 977)).collect();
    let expected = f.batch(Template { codec, level, ..Template::default() }, 0, Some(text.as_bytes()));
    assert_eq!(f.send(f.batch(Template::default(), 0, Some(text.as_bytes()))), 0);
    (f.stored_batches("t-0/")[0].size_bytes() == expected.len()).into()
}

fn syncs_of_ten_records(f: &mut Fixture, pause_ms: u64) -> i64 {
    let syncs = |f: &Fixture| f.disks[0].iter().map(|disk| count(disk.counts().syncs)).sum::<i64>();
    let before = syncs(f);
    (0..10).for_each(|_| f.fill(1, 1).sleep_ms(pause_ms));
    syncs(f) - before
}

fn ms_until_written(f: &mut Fixture, file: &str) -> i64 {
    f.disks[0].iter().for_each(|disk| log::Disk::remove(disk, file).expect("the disk works"));
    f.ms_until(|f| !f.files(file, "").is_empty())
}
