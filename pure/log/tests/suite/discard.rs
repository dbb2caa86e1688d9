//! What each reason may remove, what is quarantined, and what is reported.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::memory_disk;
use expect_test::expect;
use log::{Cleanup, Config, Disk, DynDisk, Error, Identity, Log, MemoryDisk, Origin, Reason, Span};
use record::{Batches, Builder, Rules, Template};
use std::fmt::Write;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, Timestamp, Uuid};

fn at(ms: u64) -> Now {
    Now { at: Instant(ms * 1000), wall: Timestamp(ms.cast_signed()) }
}

/// Three records per segment.
fn config() -> Config {
    Config { segment_bytes: 600, retention_ms: None, ..Config::default() }
}

/// Ten records with the same key, of which six are committed.
fn log(config: Config) -> Log {
    let identity = Identity { folder: "t-0".into(), topic: Uuid([1; 16]) };
    let mut log = Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, Arc::new(config), at(0));
    append(&mut log, 10, 100);
    log.set_high_watermark(Offset(6));
    log
}

fn append(log: &mut Log, count: usize, bytes: usize) {
    for _ in 0..count {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(1), Some(b"k"), Some(&vec![b'v'; bytes]), &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        log.append(at(0), &mut batches, LeaderEpoch(1), Origin::Client).unwrap();
    }
}

fn tick(log: &mut Log, now: Now) {
    let mut jobs = Vec::new();
    log.tick(now, &mut jobs).unwrap();
    while let Some(job) = jobs.pop() {
        log.job_done(now, job.run(), &mut jobs).unwrap();
    }
}

fn quarantined(log: &Log) -> Vec<i64> {
    let files = memory_disk(log).files().into_iter().filter(|(path, _)| path.ends_with(".quarantined"));
    let offsets = |bytes: &[u8]| Batches::new(bytes).map(|batch| batch.unwrap().0.base_offset.0).collect::<Vec<_>>();
    files.flat_map(|(_, bytes)| offsets(&bytes)).collect()
}

fn lines(log: &mut Log) -> String {
    let line = |it: &log::Discard| format!("{}{it}\n", if it.is_routine() { "routine: " } else { "" });
    log.take_discards().iter().map(line).collect()
}

#[test]
fn each_reason_permits_only_its_spans() {
    use Reason::{DeleteRecords, Diverged, FailedAppend, LeaderStart, Move, QuorumDiverged, RemoteDisabled};
    let all = |offset| Span::All { restart_at: Offset(offset) };
    let (before, from) = (|offset| Span::Before(Offset(offset)), |offset| Span::From(Offset(offset)));
    let spans = [("..6", before(6)), ("..7", before(7)), ("5..", from(5)), ("6..", from(6))];
    let spans = [&spans[..], &[("all@5", all(5)), ("all@6", all(6)), ("all@10", all(10))]].concat();
    let crash = Reason::Crash { required_end: Offset::ZERO };
    let mut table = String::new();
    for reason in [Reason::Retention, Reason::LocalRetention, Reason::Compaction, DeleteRecords, RemoteDisabled]
        .into_iter()
        .chain([LeaderStart, Reason::RemoteStart, Reason::Uploaded, Reason::Snapshot, Diverged, QuorumDiverged])
        .chain([FailedAppend, crash, Reason::AcceptedLoss, Move])
    {
        write!(table, "{reason:?}:").unwrap();
        for (name, span) in &spans {
            let mut log = log(config());
            let files = memory_disk(&log).files();
            match log.discard(at(0), *span, reason) {
                Ok(()) => {
                    assert!(log.has_discards());
                    write!(table, " {name}{}", if quarantined(&log).is_empty() { "" } else { " (kept)" }).unwrap();
                }
                Err(error) => {
                    assert!(matches!(error, Error::Refused { .. }) && !log.has_discards());
                    assert_eq!(
                        (memory_disk(&log).files(), log.start_offset(), log.end_offset()),
                        (files, Offset(0), Offset(10))
                    );
                }
            }
        }
        table.push('\n');
    }
    expect![[r#"
        Retention: ..6
        LocalRetention:
        Compaction:
        DeleteRecords: ..6
        RemoteDisabled:
        LeaderStart: ..6 all@10
        RemoteStart: ..6 ..7
        Uploaded: all@10
        Snapshot: ..6 ..7 all@6 all@10
        Diverged: 6.. (kept)
        QuorumDiverged: 6..
        FailedAppend: 6..
        Crash { required_end: Offset(0) }:
        AcceptedLoss:
        Move: ..6 ..7 5.. 6.. all@5 all@6 all@10
    "#]]
    .assert_eq(&table);
}

#[test]
fn an_unclean_election_quarantines_committed_records_durably() {
    let mut log = log(config());
    log.set_unclean_epoch(LeaderEpoch(1));
    assert!(log.discard(at(0), Span::From(Offset(1)), Reason::Diverged).is_err());
    log.set_unclean_epoch(LeaderEpoch(2));
    assert_eq!(log.start_sync().run().error(), None);
    log.discard(at(0), Span::From(Offset(1)), Reason::Diverged).unwrap();
    log.close_files();
    memory_disk(&log).lose_power();
    assert_eq!(quarantined(&log), Vec::from_iter(1..10));
    expect![[r#"
        truncated the log from end offset 10 to 1 because of divergence from the leader's log
        quarantined 3 removed segments as /memory/t-0/00000000000000000003.log.1.quarantined to /memory/t-0/00000000000000000009.log.1.quarantined
        quarantined the tail, which holds valid batches, as /memory/t-0/00000000000000000001.log.1.quarantined
    "#]].assert_eq(&lines(&mut log));
}

#[test]
fn the_quarantine_evicts_its_oldest_files() {
    let mut log = log(config());
    for _ in 0..20 {
        append(&mut log, 2, 100);
        log.discard(at(0), Span::From(log.end_offset().plus(-1)), Reason::Diverged).unwrap();
    }
    tick(&mut log, at(1));
    assert_eq!(quarantined(&log), Vec::from_iter(15..31));
    assert_eq!(lines(&mut log).matches("because the partition's quarantine is full").count(), 4);
}

#[test]
fn a_full_disk_neither_prevents_a_truncation_nor_keeps_the_quarantine() {
    let mut log = log(config());
    let used = |log: &Log| memory_disk(log).files().iter().map(|(_, bytes)| bytes.len() as u64).sum();
    tick(&mut log, at(0));
    tick(&mut log, at(1));
    memory_disk(&log).set_capacity_bytes(used(&log));
    log.discard(at(1), Span::From(Offset(7)), Reason::Diverged).unwrap();
    assert_eq!((log.end_offset(), quarantined(&log)), (Offset(7), vec![9]));
    tick(&mut log, at(2));
    memory_disk(&log).set_capacity_bytes(used(&log));
    assert_eq!(log.next_tick(at(3)), Some(at(10_000).at));
    tick(&mut log, at(10_000));
    assert_eq!(quarantined(&log), []);
    expect![[r#"
        truncated the log from end offset 10 to 7 because of divergence from the leader's log
        quarantined a removed segment as /memory/t-0/00000000000000000009.log.1.quarantined
        failed to quarantine the tail: /memory/t-0/00000000000000000007.log.1.quarantined: No space left on device
        deleted /memory/t-0/00000000000000000009.log.1.quarantined (171 bytes) because the disk is nearly full
    "#]]
    .assert_eq(&lines(&mut log));
}

#[test]
fn a_truncation_copies_a_bounded_part_of_a_segment() {
    let mut log = log(Config::default());
    append(&mut log, 20, 1_000_000);
    log.discard(at(0), Span::From(Offset(6)), Reason::Diverged).unwrap();
    let copy = log.disk().read_small("t-0/00000000000000000006.log.1.quarantined", usize::MAX).unwrap();
    assert_eq!(copy.len(), 16 << 20);
    assert!(lines(&mut log).contains("exceed the limit of a copy and are lost"));
}

#[test]
fn unreported_discards_are_bounded() {
    let mut log = log(config());
    log.discard(at(0), Span::From(Offset(9)), Reason::FailedAppend).unwrap();
    append(&mut log, 200, 1);
    log.set_high_watermark(Offset(200));
    (1..200).for_each(|start| log.discard(at(0), Span::Before(Offset(start)), Reason::LeaderStart).unwrap());
    let lines = lines(&mut log);
    assert_eq!(lines.lines().count(), 65);
    assert!(lines.starts_with("truncated") && lines.ends_with("136 more removals are not listed\n"), "{lines}");
    assert!(!log.has_discards());
}

#[test]
fn a_pause_holds_back_retention_and_compaction_but_not_delete_records() {
    let compact = Config { cleanup: Cleanup { delete: false, compact: true }, ..config() };
    let remote = log::RemoteConfig { is_tiered: true, local_retention_ms: Some(1), ..Default::default() };
    let (by_time, by_size) =
        (Config { retention_ms: Some(1), ..config() }, Config { retention_bytes: Some(1), ..config() });
    let mut report = String::new();
    for config in [by_time, by_size, Config { remote, ..config() }, compact] {
        let mut log = log(config);
        let job = log.start_sync();
        log.sync_done(job.run()).unwrap();
        log.set_uploaded_offset(Offset(10));
        log.pause_retention_until(Instant(u64::MAX));
        log.discard(at(0), Span::Before(Offset(3)), Reason::DeleteRecords).unwrap();
        [1000, 2000, 100_000].into_iter().for_each(|ms| tick(&mut log, at(ms)));
        assert_eq!(lines(&mut log), "raised the log start offset from 0 to 3 because of a DeleteRecords request\n");
        assert!(!log.disk().exists("t-0/00000000000000000000.log") && log.local_start_offset() == Offset(3));
        let job = log.start_sync();
        log.sync_done(job.run()).unwrap();
        assert_eq!(log.next_tick(at(100_000)), None);
        log.pause_retention_until(at(200_000).at);
        assert_eq!(log.next_tick(at(100_000)), Some(at(200_000).at));
        tick(&mut log, at(200_000));
        report += &lines(&mut log);
    }
    expect![[r#"
        routine: raised the log start offset from 3 to 6 because of retention
        routine: raised the log start offset from 3 to 6 because of retention
        routine: removed the local segments below offset 6 because of local retention
        routine: removed superseded records below offset 6 because of compaction
    "#]]
    .assert_eq(&report);
}

#[test]
fn a_pause_discards_a_running_compaction() {
    let mut log = log(Config { cleanup: Cleanup { delete: false, compact: true }, ..config() });
    let (mut jobs, bytes) = (Vec::new(), log.size_bytes());
    log.tick(at(1), &mut jobs).unwrap();
    assert!(jobs.iter().any(|job| matches!(job, log::Job::Clean(_))));
    log.pause_retention_until(at(2).at);
    jobs.into_iter().for_each(|job| log.job_done(at(1), job.run(), &mut Vec::new()).unwrap());
    assert_eq!((log.size_bytes(), log.has_discards()), (bytes, false));
}
