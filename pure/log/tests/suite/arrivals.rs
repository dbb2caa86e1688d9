//! Records with old timestamps are retained from their arrival on, and nothing starts that time again.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::memory_disk;
use log::{
    Cleanup, Config, Disk, DiskFile, DynDisk, Evidence, Fault, Identity, Log, MemoryDisk, Operation, Origin, Range,
    Reason, Recovery, Span, Trust,
};
use record::{Batches, Builder, Rules, Template};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, Timestamp, Uuid};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const FILE: &str = "t-0/vltava_arrivals";
const MARKER: &str = "t-0/vltava_unwritten_arrivals";

/// Times are relative to the start of the test.
fn at(ms: i64) -> Now {
    Now { at: Instant((ms + 10_000 * DAY).unsigned_abs() * 1000), wall: Timestamp(1_700_000_000_000 + ms) }
}

#[derive(Clone, Copy)]
enum Stop {
    Clean,
    /// Before any job has run.
    Kill,
    PowerLoss,
}

struct Subject {
    log: Log,
    now: i64,
}

impl Subject {
    fn new(config: Config, now: i64) -> Subject {
        let identity = Identity { folder: "t-0".into(), topic: Uuid([1; 16]) };
        Subject { log: Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, Arc::new(config), at(now)), now }
    }

    /// One record that is dated eight days ago.
    fn backfilled() -> Subject {
        let mut subject = Subject::new(Config::default(), 0);
        subject.produce(&[(-8 * DAY, "k", Some("v"))]);
        subject
    }

    fn produce(&mut self, records: &[(i64, &str, Option<&str>)]) {
        let mut builder = Builder::new(Template::default());
        for (time, key, value) in records {
            builder.append(at(*time).wall, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        }
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        memory_disk(&self.log).set_time(at(self.now).wall);
        self.log.append(at(self.now), &mut batches, LeaderEpoch(1), Origin::Client).unwrap();
        self.log.set_high_watermark(self.log.end_offset());
    }

    fn sync(&mut self) {
        let synced = self.log.start_sync().run();
        self.log.sync_done(synced).unwrap();
    }

    fn fail_writes(&self, kind: log::ErrorKind, times: u32) {
        let path = FILE.to_owned();
        memory_disk(&self.log).inject(Fault {
            operation: Operation::Change,
            path,
            kind,
            after: 0,
            times,
            torn_bytes: 0,
        });
    }

    fn wait_until(&mut self, now: i64) {
        let mut jobs = Vec::new();
        self.now = now;
        self.log.tick(at(now), &mut jobs).unwrap();
        while let Some(job) = jobs.pop() {
            self.log.job_done(at(now), job.run(), &mut jobs).unwrap();
        }
    }

    /// The hour in which the first record is deleted.
    fn expiry_hour(&mut self) -> i64 {
        let start = self.log.start_offset();
        while self.log.start_offset() == start {
            assert!(self.now < 100 * DAY, "it never expires");
            self.wait_until((self.now / HOUR + 1) * HOUR);
        }
        self.now / HOUR - 1
    }

    fn restart(mut self, stop: Stop, now: i64) -> Subject {
        let trust = match stop {
            Stop::Clean => self.log.stop().map(|()| Trust::Stopped).unwrap(),
            Stop::Kill => Trust::Killed,
            Stop::PowerLoss => Trust::PowerLost,
        };
        let (disk, identity, config) =
            (memory_disk(&self.log).clone(), self.log.identity().clone(), self.log.config().clone());
        let (recovery_point, start_offset) = (self.log.synced_offset(), self.log.start_offset());
        drop(self);
        if trust == Trust::PowerLost {
            disk.lose_power();
        }
        let recovery = Recovery {
            disk: DynDisk::new(&disk),
            identity,
            config,
            now: at(now),
            trust,
            recovery_point,
            start_offset,
            cleaned_to: Offset::ZERO,
        };
        let mut log = recovery.run(Evidence::default(), &log::SegmentList::default(), None).unwrap().0;
        log.set_high_watermark(log.end_offset());
        Subject { log, now }
    }

    fn read(&mut self, from: Offset) -> Vec<u8> {
        let range = Range { from, upper: self.log.end_offset(), max_bytes: u32::MAX, min_one_batch: true };
        let piece = self.log.read(&range).unwrap().unwrap();
        let mut bytes = vec![0; piece.length as usize];
        piece.file.read_at(piece.position, &mut bytes).unwrap();
        bytes
    }

    /// A new replica that has fetched all records.
    fn copy(&mut self, now: i64) -> Subject {
        let mut copy = Subject::new(Config::clone(self.log.config()), now);
        memory_disk(&copy.log).set_time(at(now).wall);
        while copy.log.end_offset() < self.log.end_offset() {
            let from = copy.log.end_offset();
            let records = self.read(from);
            copy.log.append_fetched(at(now), &records, LeaderEpoch(1), self.log.arrivals_from(from)).unwrap();
        }
        copy.log.set_high_watermark(copy.log.end_offset());
        copy
    }

    fn segments(&self) -> usize {
        self.log.segment_starts().count()
    }
}

/// Changes the modification time of the first segment, as `cp -r` does.
fn touch(subject: &Subject, now: i64) {
    let (disk, path) = (memory_disk(&subject.log), "t-0/00000000000000000000.log");
    disk.set_time(at(now).wall);
    disk.open(path, log::Open::Write).unwrap().write_at(0, &[&disk.read_small(path, 1000).unwrap()]).unwrap();
}

#[test]
fn a_backfill_is_retained_from_its_arrival_through_restarts_and_copies() {
    assert_eq!(Subject::backfilled().expiry_hour(), 7 * 24);
    assert_eq!(Subject::backfilled().restart(Stop::Clean, 3 * DAY).expiry_hour(), 7 * 24);
    assert_eq!(Subject::backfilled().restart(Stop::Kill, 3 * DAY).expiry_hour(), 7 * 24);
    for stop in [Stop::Clean, Stop::Kill, Stop::PowerLoss] {
        let mut copy = Subject::backfilled().copy(2 * DAY);
        copy.sync();
        assert_eq!(copy.restart(stop, 3 * DAY).copy(4 * DAY).expiry_hour(), 7 * 24);
    }
}

#[test]
fn a_crash_during_a_copy_does_not_pass_for_an_arrival() {
    let mut leader = Subject::new(Config::default(), 0);
    leader.produce(&[(0, "k", Some("v"))]);
    let mut copy = leader.copy(3 * DAY);
    let synced = copy.log.start_sealed_sync().run();
    copy.log.sync_done(synced).unwrap();
    assert_eq!(copy.restart(Stop::Kill, 3 * DAY + MINUTE).expiry_hour(), 7 * 24);
}

#[test]
fn a_log_without_arrivals_ages_by_its_timestamps() {
    for stop in [Stop::Clean, Stop::Kill] {
        let mut subject = Subject::new(Config::default(), 0);
        subject.produce(&[(-2 * DAY, "k", Some("v"))]);
        subject.sync();
        subject.log.disk().remove(FILE).unwrap();
        touch(&subject, DAY);
        assert_eq!(subject.restart(stop, DAY).expiry_hour(), 5 * 24);
    }
}

#[test]
fn a_damaged_file_keeps_the_records_and_is_replaced() {
    let mut subject = Subject::backfilled();
    subject.sync();
    memory_disk(&subject.log).rot(FILE, 20, 1);
    let mut subject = subject.restart(Stop::Clean, DAY);
    assert!(subject.log.has_sealed_unsynced());
    subject.sync();
    touch(&subject, 2 * DAY);
    assert_eq!(subject.restart(Stop::Clean, 2 * DAY).expiry_hour(), 7 * 24);
}

#[test]
fn a_failed_write_of_the_file_is_repeated_after_the_next_tick() {
    let mut subject = Subject::backfilled();
    subject.fail_writes(log::ErrorKind::Full, 1);
    subject.sync();
    assert!(!subject.log.disk().exists(FILE) && !subject.log.has_sealed_unsynced());
    assert_eq!(subject.log.synced_offset(), Offset(1));
    subject.wait_until(1000);
    assert!(subject.log.has_sealed_unsynced());
    subject.sync();
    assert!(subject.log.disk().exists(FILE) && !subject.log.disk().exists(MARKER));
    assert_eq!(subject.restart(Stop::PowerLoss, DAY).expiry_hour(), 7 * 24);
}

#[test]
fn a_backfill_survives_a_restart_while_the_file_cannot_be_written() {
    for stop in [Stop::Clean, Stop::Kill] {
        let mut subject = Subject::backfilled();
        subject.fail_writes(log::ErrorKind::Full, u32::MAX);
        subject.sync();
        let mut subject = subject.restart(stop, DAY);
        memory_disk(&subject.log).clear_faults();
        subject.sync();
        assert!(subject.log.disk().exists(FILE) && !subject.log.disk().exists(MARKER));
        assert_eq!(subject.expiry_hour(), 7 * 24);
    }
}

#[test]
fn a_sync_without_a_descriptor_for_the_file_is_repeated() {
    let mut subject = Subject::backfilled();
    subject.fail_writes(log::ErrorKind::TooManyFiles, 1);
    subject.sync();
    assert!(subject.log.synced_offset() == Offset(0) && subject.log.has_sealed_unsynced());
    subject.sync();
    assert!(subject.log.synced_offset() == Offset(1) && subject.log.disk().exists(FILE));
}

#[test]
fn current_records_need_no_file_and_late_ones_one_write_for_each_step() {
    let mut subject = Subject::new(Config::default(), 0);
    subject.produce(&[(-9 * MINUTE, "k", Some("v"))]);
    subject.sync();
    assert!(!subject.log.disk().exists(FILE));
    let is_written = |minute: &i64| {
        subject.now = minute * MINUTE;
        subject.produce(&[(-8 * DAY, "k", Some("v"))]);
        let is_due = subject.log.has_sealed_unsynced();
        subject.sync();
        is_due
    };
    assert_eq!(Vec::from_iter((0..30).filter(is_written)), [0, 11, 22]);
    subject.produce(&[(subject.now, "k", Some("v"))]);
    assert_eq!([30, 31].map(|offset| subject.log.arrivals_from(Offset(offset)).len()), [1, 0]);
}

#[test]
fn a_shorter_retention_applies_at_once() {
    let mut subject = Subject::backfilled();
    subject.log.set_config(Arc::new(Config { retention_ms: Some(1000), ..Config::default() }));
    subject.wait_until(1000);
    assert_eq!(subject.log.start_offset(), Offset(0));
    subject.wait_until(1001);
    assert_eq!(subject.log.start_offset(), Offset(1));
}

#[test]
fn truncated_records_leave_no_arrival() {
    let mut subject = Subject::new(Config::default(), 0);
    subject.produce(&[(0, "k", Some("v"))]);
    subject.now = 3 * DAY;
    subject.produce(&[(-8 * DAY, "k", Some("v"))]);
    subject.log.set_high_watermark(Offset(1));
    subject.log.discard(at(3 * DAY), Span::From(Offset(1)), Reason::Diverged).unwrap();
    assert_eq!(subject.log.arrivals().steps(), []);
    assert_eq!(subject.expiry_hour(), 7 * 24);
}

#[test]
fn late_records_roll_segments_by_their_arrival() {
    let config = Config { segment_ms: HOUR.unsigned_abs(), ..Config::default() };
    let mut history = Subject::new(config.clone(), 0);
    (-400..-8).for_each(|day| history.produce(&[(day * DAY, "k", Some("v"))]));
    assert_eq!((history.segments(), history.copy(DAY).segments()), (1, 1));
    let mut stuck_clock = Subject::new(config, 0);
    for hour in [0, 2, 4] {
        stuck_clock.now = hour * HOUR;
        stuck_clock.produce(&[(-8 * DAY, "k", Some("v"))]);
    }
    assert_eq!((stuck_clock.segments(), stuck_clock.copy(DAY).segments()), (3, 3));
}

fn compacted() -> Subject {
    let cleanup = Cleanup { delete: true, compact: true };
    Subject::new(Config { cleanup, min_cleanable_dirty_ratio: 0.0, ..Config::default() }, 0)
}

#[test]
fn an_old_record_outlives_the_current_ones_that_compaction_removes_from_its_batch() {
    let mut subject = compacted();
    subject.produce(&[(0, "a", Some("1")), (-8 * DAY, "b", None), (0, "a", Some("2"))]);
    subject.log.seal(at(0)).unwrap();
    subject.produce(&[(-8 * DAY, "a", Some("3"))]);
    subject.log.seal(at(0)).unwrap();
    subject.wait_until(MINUTE);
    let header = Batches::new(&subject.read(Offset(0))).next().unwrap().unwrap().0;
    assert_eq!((header.record_count, header.max_timestamp), (1, at(-8 * DAY).wall));
    // `delete.retention.ms` counts from the compaction, whatever the tombstone's timestamp.
    assert_eq!(header.delete_horizon(), Some(at(MINUTE + DAY).wall));
    assert_eq!(subject.restart(Stop::Clean, HOUR).expiry_hour(), 7 * 24);
}
