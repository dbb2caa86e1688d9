//! A log with a producer for each record: its snapshots are written by jobs, and its expiry takes several ticks.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use log::{Config, Disk, DynDisk, Identity, Log, MemoryDisk, Origin, Producer, Reason, Recovery, Span, Trust};
use record::{Builder, Rules, Template};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid};

struct Subject {
    disk: MemoryDisk,
    log: Log,
    now: Now,
    next_id: i64,
}

impl Subject {
    fn new(config: Config) -> Subject {
        let (disk, identity) = (MemoryDisk::new(1), Identity { folder: "t-0".into(), topic: Uuid([1; 16]) });
        let now = Now { at: Instant(0), wall: Timestamp(1_000_000) };
        Subject { log: Log::create(DynDisk::new(&disk), identity, Arc::new(config), now), disk, now, next_id: 0 }
    }

    fn append(&mut self, producers: usize, value_bytes: usize) {
        for _ in 0..producers {
            let (producer_id, producer_epoch) = (ProducerId(self.next_id), ProducerEpoch(0));
            let template = Template { producer_id, producer_epoch, base_sequence: Sequence(0), ..Template::default() };
            let mut builder = Builder::new(template);
            builder.append(self.now.wall, None, Some(&vec![0; value_bytes]), &[]);
            let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
            self.log.append(self.now, &mut batches, LeaderEpoch(0), Origin::Client).unwrap();
            self.next_id += 1;
        }
    }

    fn tick_after(&mut self, ms: u32) {
        self.now = Now { at: self.now.at.plus_ms(ms.into()), wall: Timestamp(self.now.wall.0 + i64::from(ms)) };
        let mut jobs = Vec::new();
        self.log.tick(self.now, &mut jobs).unwrap();
        while let Some(job) = jobs.pop() {
            self.log.job_done(self.now, job.run(), &mut jobs).unwrap();
        }
    }

    fn sync(&mut self) {
        while self.log.has_sealed_unsynced() {
            let synced = self.log.start_sealed_sync().run();
            self.log.sync_done(synced).unwrap();
        }
    }

    /// The offset and the size of each snapshot file, also of a temporary one.
    fn snapshots(&self) -> Vec<(i64, usize)> {
        let files = self.disk.files().into_iter().filter(|(path, _)| path.contains(".snapshot"));
        files.map(|(path, bytes)| (path[4..24].parse().unwrap(), bytes.len())).collect()
    }

    fn check_recovery(&self, trust: Trust) {
        assert!(producers(&self.recover(trust)) == producers(&self.log));
    }

    fn recover(&self, trust: Trust) -> Log {
        let recovery = Recovery {
            disk: DynDisk::new(&self.disk),
            identity: self.log.identity().clone(),
            config: self.log.config().clone(),
            now: self.now,
            trust,
            recovery_point: self.log.synced_offset(),
            start_offset: self.log.start_offset(),
            cleaned_to: Offset::ZERO,
        };
        recovery.run(log::Evidence::default(), &log::SegmentList::default(), None).unwrap().0
    }
}

fn producers(log: &Log) -> Vec<(ProducerId, Producer)> {
    log.producers().map(|(id, producer)| (id, producer.clone())).collect()
}

#[test]
fn snapshots_are_written_by_jobs_and_never_outweigh_the_records() {
    let mut subject = Subject::new(Config::default());
    let mut written = Vec::new();
    for _ in 0..8 {
        subject.append(14_000, 10);
        let before = subject.snapshots();
        subject.tick_after(1000);
        assert!(subject.snapshots().iter().all(|snapshot| before.contains(snapshot)));
        subject.sync();
        written.extend(subject.snapshots().into_iter().filter(|snapshot| !before.contains(snapshot)));
    }
    assert_eq!(written, [(28_000, 1_288_010), (84_000, 3_864_010)]);
    assert!(written.iter().map(|(_, bytes)| *bytes as u64).sum::<u64>() < subject.log.size_bytes());

    // The snapshot at 112,000 is only in memory, and spares a truncation the files.
    subject.append(10, 10);
    subject.disk.rename("t-0/00000000000000084000.snapshot", "aside").unwrap();
    subject.log.discard(subject.now, Span::From(Offset(112_005)), Reason::Move).unwrap();
    assert_eq!(subject.log.producer_count(), 112_005);
    subject.disk.rename("aside", "t-0/00000000000000084000.snapshot").unwrap();
    subject.check_recovery(Trust::Killed);

    let mut counts = Vec::new();
    for ms in [90_000_000, 1000, 1000, 1000] {
        subject.tick_after(ms);
        counts.push(subject.log.producer_count());
    }
    assert_eq!((counts, subject.log.producer_bytes()), (vec![79_237, 46_469, 13_701, 0], 0));
}

#[test]
fn a_snapshot_of_truncated_records_is_discarded() {
    let mut subject = Subject::new(Config::default());
    subject.append(2000, 10);
    subject.log.seal(subject.now).unwrap();
    let job = subject.log.start_sealed_sync();
    subject.log.discard(subject.now, Span::From(Offset(1990)), Reason::Move).unwrap();
    subject.append(20, 10);
    subject.log.sync_done(job.run()).unwrap();
    subject.tick_after(1000);
    assert_eq!(subject.snapshots(), []);
    subject.check_recovery(Trust::Killed);
}

#[test]
fn a_segment_is_deleted_only_after_the_next_one_has_its_snapshot() {
    let mut subject = Subject::new(Config { retention_ms: Some(1000), ..Config::default() });
    subject.append(2000, 10);
    subject.log.set_high_watermark(Offset(2000));
    subject.tick_after(5000);
    assert_eq!((subject.log.start_offset(), subject.log.local_start_offset()), (Offset(2000), Offset(2000)));
    assert!(subject.log.size_bytes() > 0 && subject.snapshots().is_empty());
    subject.sync();
    subject.tick_after(1000);
    assert_eq!((subject.log.size_bytes(), subject.snapshots()), (0, vec![(2000, 92_010)]));
    subject.tick_after(100_000);
    subject.disk.lose_power();
    subject.check_recovery(Trust::PowerLost);
}

#[test]
fn segments_that_roll_without_a_sync_get_their_snapshots_by_the_end_of_a_clean_shutdown() {
    let mut subject = Subject::new(Config::default());
    subject.append(1500, 10);
    for _ in 0..20 {
        subject.append(1, 10);
        subject.log.seal(subject.now).unwrap();
    }
    assert_eq!(subject.snapshots().len(), 4, "the queue is bounded");
    subject.log.stop().unwrap();
    assert_eq!(Vec::from_iter(subject.snapshots().into_iter().map(|it| it.0)), Vec::from_iter(1501..=1520));
    subject.check_recovery(Trust::Stopped);
}

#[test]
fn any_order_of_appends_rolls_truncations_and_jobs_recovers_the_same_producers() {
    for seed in 0..4 {
        let (mut subject, mut rng, mut running) = (Subject::new(Config::default()), types::Rng::new(seed), None);
        // The smaller states are written without a job.
        subject.append(1400, 1);
        for _ in 0..40 {
            let count = usize::from(rng.next_u64().to_be_bytes()[0] / 8);
            match rng.below(8) {
                0 | 1 => subject.append(count, 1),
                2 | 3 => subject.log.seal(subject.now).unwrap(),
                4 => {
                    let end = subject.log.end_offset().plus(-i64::try_from(count).unwrap());
                    subject.log.discard(subject.now, Span::From(end), Reason::Move).unwrap();
                }
                5 => subject.tick_after(1000),
                _ => match running.take() {
                    None => running = Some(subject.log.start_sealed_sync()),
                    Some(job) => subject.log.sync_done(log::SyncJob::run(job)).unwrap(),
                },
            }
            assert_eq!(i64::try_from(subject.log.producer_count()), Ok(subject.log.end_offset().0), "seed {seed}");
        }
        subject.check_recovery(Trust::Killed);
    }
}

#[test]
fn a_snapshot_that_a_crash_lost_is_written_before_the_segment_is_deleted() {
    let mut subject = Subject::new(Config { retention_ms: Some(1000), ..Config::default() });
    subject.append(2000, 10);
    subject.log.seal(subject.now).unwrap();
    subject.append(1, 10);
    subject.log = subject.recover(Trust::Killed);
    subject.log.set_high_watermark(Offset(2000));
    for _ in 0..3 {
        subject.tick_after(5000);
        subject.sync();
    }
    subject.tick_after(100_000);
    assert!(subject.disk.files().iter().all(|(path, _)| !path.contains("00000000000000000000.log")));
    assert_eq!(subject.recover(Trust::Killed).producer_count(), 2001);
}
