//! Scripted log operations and the files that they produce.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use expect_test::{Expect, expect};
use log::{
    Admission, Config, Disk, DiskFile, DynDisk, Error, ErrorKind, Fault, Identity, Log, MemoryDisk, Open, Operation,
    Origin, Range, Reason, Recovery, Span, Trust,
};
use record::{Builder, EndTransaction, Rules, Template};
use std::fmt::Write;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid};

struct World {
    disk: MemoryDisk,
    config: Arc<Config>,
    log: Log,
    clock: i64,
    transcript: String,
}

fn identity() -> Identity {
    Identity { folder: "t-0".into(), topic: Uuid([1; 16]) }
}

impl World {
    fn new(config: Config) -> World {
        let disk = MemoryDisk::new(1);
        let config = Arc::new(config);
        let log = Log::create(DynDisk::new(&disk), identity(), config.clone(), Now::default());
        World { disk, config, log, clock: 0, transcript: String::new() }
    }

    fn now(&self) -> Now {
        Now { at: Instant(self.clock.unsigned_abs() * 1000), wall: Timestamp(self.clock) }
    }

    fn append(&mut self, template: Template, count: usize, bytes: usize) -> Result<log::Appended, Error> {
        let mut builder = Builder::new(template);
        for _ in 0..count {
            builder.append(Timestamp(self.clock), None, Some(&vec![b'x'; bytes]), &[]);
        }
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        let appended = self.log.append(self.now(), &mut batches, LeaderEpoch(0), Origin::Client);
        self.log.set_high_watermark(self.log.end_offset());
        appended
    }

    /// Appends as a producer and records the outcome.
    fn produce(&mut self, id: i64, epoch: i16, sequence: i32, count: usize) {
        let template = Template {
            producer_id: ProducerId(id),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
            ..Template::default()
        };
        let outcome = match self.append(template, count, 10) {
            Ok(done) if done.duplicate => format!("duplicate of {}..{}", done.base_offset, done.last_offset),
            Ok(done) => format!("{}..{}", done.base_offset, done.last_offset),
            Err(error) => error.to_string(),
        };
        writeln!(self.transcript, "producer {id} epoch {epoch} sequence {sequence}: {outcome}").unwrap();
    }

    fn tick(&mut self) {
        let mut jobs = Vec::new();
        self.log.tick(self.now(), &mut jobs).unwrap();
        for job in jobs {
            self.log.job_done(self.now(), job.run(), &mut Vec::new()).unwrap();
        }
    }

    fn files(&mut self) -> String {
        let mut out = String::new();
        for (path, bytes) in self.disk.files() {
            writeln!(out, "{path} {}", bytes.len()).unwrap();
        }
        writeln!(out, "offsets {}..{}", self.log.start_offset(), self.log.end_offset()).unwrap();
        out
    }

    fn recovery(&self, trust: Trust) -> Recovery {
        Recovery {
            disk: DynDisk::new(&self.disk),
            identity: identity(),
            config: self.config.clone(),
            now: self.now(),
            trust,
            recovery_point: self.log.synced_offset(),
            start_offset: self.log.start_offset(),
            cleaned_to: Offset::ZERO,
        }
    }

    fn recover(&mut self, trust: Trust) -> String {
        match self.recovery(trust).run(log::Evidence::default(), &log::SegmentList::default(), None) {
            Ok((log, report)) => {
                self.log = log;
                self.log.set_high_watermark(self.log.end_offset());
                format!("end {} cut {} {}\n", self.log.end_offset(), report.cut_bytes, report.notes.join("\n"))
            }
            Err(error) => format!("{error}\n"),
        }
    }
}

fn check(found: &str, expected: &Expect) {
    expected.assert_eq(found);
}

#[test]
fn idempotent_producers() {
    let mut world = World::new(Config::default());
    world.produce(1, 0, 0, 2);
    world.produce(1, 0, 2, 1);
    world.produce(1, 0, 2, 1);
    world.produce(1, 0, 0, 2);
    world.produce(1, 0, 0, 3);
    world.produce(1, 0, 4, 1);
    for sequence in 3..8 {
        world.produce(1, 0, sequence, 1);
    }
    world.produce(1, 0, 2, 1);
    world.produce(1, 0, 3, 1);
    // State of a producer that was never seen, as after its records were deleted.
    world.produce(2, 3, 77, 1);
    world.produce(2, 3, 78, 1);
    world.produce(2, 2, 79, 1);
    world.produce(2, 4, 79, 1);
    world.produce(2, 4, 0, 1);
    world.produce(3, 0, i32::MAX - 1, 2);
    world.produce(3, 0, 0, 1);
    world.produce(3, 0, i32::MAX - 1, 2);
    // Five batches are remembered across a clean stop, and across a kill.
    world.log.stop().unwrap();
    let stopped = world.recover(Trust::Stopped);
    world.transcript.push_str(&stopped);
    world.produce(1, 0, 4, 1);
    world.produce(1, 0, 8, 1);
    let killed = world.recover(Trust::Killed);
    world.transcript.push_str(&killed);
    world.produce(1, 0, 5, 1);
    world.produce(1, 0, 4, 1);
    world.produce(3, 0, i32::MAX - 1, 2);
    check(
        &world.transcript,
        &expect![[r#"
            producer 1 epoch 0 sequence 0: 0..1
            producer 1 epoch 0 sequence 2: 2..2
            producer 1 epoch 0 sequence 2: duplicate of 2..2
            producer 1 epoch 0 sequence 0: duplicate of 0..1
            producer 1 epoch 0 sequence 0: OUT_OF_ORDER_SEQUENCE_NUMBER: producer 1 sent sequence 0 after 2: a batch was lost or arrived out of order
            producer 1 epoch 0 sequence 4: OUT_OF_ORDER_SEQUENCE_NUMBER: producer 1 sent sequence 4 after 2: a batch was lost or arrived out of order
            producer 1 epoch 0 sequence 3: 3..3
            producer 1 epoch 0 sequence 4: 4..4
            producer 1 epoch 0 sequence 5: 5..5
            producer 1 epoch 0 sequence 6: 6..6
            producer 1 epoch 0 sequence 7: 7..7
            producer 1 epoch 0 sequence 2: OUT_OF_ORDER_SEQUENCE_NUMBER: producer 1 sent sequence 2 after 7: a batch was lost or arrived out of order
            producer 1 epoch 0 sequence 3: duplicate of 3..3
            producer 2 epoch 3 sequence 77: 8..8
            producer 2 epoch 3 sequence 78: 9..9
            producer 2 epoch 2 sequence 79: INVALID_PRODUCER_EPOCH: producer 2 is fenced: its epoch 2 is lower than the current epoch 3
            producer 2 epoch 4 sequence 79: OUT_OF_ORDER_SEQUENCE_NUMBER: producer 2 started epoch 4 with sequence 79 instead of 0; its current epoch is 3
            producer 2 epoch 4 sequence 0: 10..10
            producer 3 epoch 0 sequence 2147483646: 11..12
            producer 3 epoch 0 sequence 0: 13..13
            producer 3 epoch 0 sequence 2147483646: duplicate of 11..12
            end 14 cut 0 
            producer 1 epoch 0 sequence 4: duplicate of 4..4
            producer 1 epoch 0 sequence 8: 14..14
            end 15 cut 0 
            producer 1 epoch 0 sequence 5: duplicate of 5..5
            producer 1 epoch 0 sequence 4: duplicate of 4..4
            producer 3 epoch 0 sequence 2147483646: duplicate of 11..12
        "#]],
    );
}

#[test]
fn files_of_a_log() {
    let mut world = World::new(Config { segment_bytes: 900, index_interval_bytes: 200, ..Config::default() });
    let mut out = String::new();
    for round in 0..3 {
        for _ in 0..3 {
            world.clock += 10;
            world.append(Template::default(), 2, 50).unwrap();
        }
        writeln!(out, "round {round}\n{}", world.files()).unwrap();
    }
    world.tick();
    world.log.stop().unwrap();
    out.push_str(&world.files());
    let index = world.disk.read_small("t-0/00000000000000000000.index", 1000).unwrap();
    let times = world.disk.read_small("t-0/00000000000000000000.timeindex", 1000).unwrap();
    writeln!(out, "index {index:?}\ntimeindex {times:?}").unwrap();
    check(
        &out,
        &expect![[r#"
        round 0
        t-0/00000000000000000000.log 525
        t-0/leader-epoch-checkpoint 8
        t-0/partition.metadata 44
        offsets 0..6

        round 1
        t-0/00000000000000000000.index 16
        t-0/00000000000000000000.log 875
        t-0/00000000000000000000.timeindex 24
        t-0/00000000000000000010.log 175
        t-0/00000000000000000010.snapshot 10
        t-0/leader-epoch-checkpoint 8
        t-0/partition.metadata 44
        offsets 0..12

        round 2
        t-0/00000000000000000000.index 16
        t-0/00000000000000000000.log 875
        t-0/00000000000000000000.timeindex 24
        t-0/00000000000000000010.log 700
        t-0/00000000000000000010.snapshot 10
        t-0/leader-epoch-checkpoint 8
        t-0/partition.metadata 44
        offsets 0..18

        t-0/00000000000000000000.index 16
        t-0/00000000000000000000.log 875
        t-0/00000000000000000000.timeindex 24
        t-0/00000000000000000010.index 8
        t-0/00000000000000000010.log 700
        t-0/00000000000000000010.snapshot 10
        t-0/00000000000000000010.timeindex 24
        t-0/00000000000000000018.snapshot 10
        t-0/leader-epoch-checkpoint 8
        t-0/partition.metadata 44
        offsets 0..18
        index [0, 0, 0, 5, 0, 0, 1, 94, 0, 0, 0, 9, 0, 0, 2, 188]
        timeindex [0, 0, 0, 0, 0, 0, 0, 30, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 50, 0, 0, 0, 9]
    "#]],
    );
}

#[test]
fn retention_deletes_whole_segments_after_a_delay() {
    let config = Config {
        segment_bytes: 500,
        retention_ms: Some(1000),
        file_delete_delay_ms: 100,
        retention_bytes: Some(1200),
        ..Config::default()
    };
    let mut world = World::new(config);
    let mut out = String::new();
    for _ in 0..8 {
        world.clock += 10;
        world.append(Template::default(), 1, 300).unwrap();
    }
    world.tick();
    writeln!(out, "by size\n{}", world.files()).unwrap();
    world.clock += 100;
    world.tick();
    world.log.discard(Now::default(), Span::Before(Offset(6)), Reason::Move).unwrap();
    world.tick();
    world.clock += 100;
    world.tick();
    writeln!(out, "by start offset\n{}", world.files()).unwrap();
    world.clock += 1000;
    world.tick();
    world.clock += 1000;
    world.tick();
    writeln!(out, "by time\n{}", world.files()).unwrap();
    out.push_str(&world.recover(Trust::Killed));
    check(
        &out,
        &expect![[r#"
            by size
            t-0/00000000000000000000.index.deleted 0
            t-0/00000000000000000000.log.deleted 370
            t-0/00000000000000000000.timeindex.deleted 12
            t-0/00000000000000000001.index.deleted 0
            t-0/00000000000000000001.log.deleted 370
            t-0/00000000000000000001.snapshot.deleted 10
            t-0/00000000000000000001.timeindex.deleted 12
            t-0/00000000000000000002.index.deleted 0
            t-0/00000000000000000002.log.deleted 370
            t-0/00000000000000000002.snapshot.deleted 10
            t-0/00000000000000000002.timeindex.deleted 12
            t-0/00000000000000000003.index.deleted 0
            t-0/00000000000000000003.log.deleted 370
            t-0/00000000000000000003.snapshot.deleted 10
            t-0/00000000000000000003.timeindex.deleted 12
            t-0/00000000000000000004.index 0
            t-0/00000000000000000004.log 370
            t-0/00000000000000000004.snapshot 10
            t-0/00000000000000000004.timeindex 12
            t-0/00000000000000000005.index 0
            t-0/00000000000000000005.log 370
            t-0/00000000000000000005.snapshot 10
            t-0/00000000000000000005.timeindex 12
            t-0/00000000000000000006.index 0
            t-0/00000000000000000006.log 370
            t-0/00000000000000000006.snapshot 10
            t-0/00000000000000000006.timeindex 12
            t-0/00000000000000000007.log 370
            t-0/00000000000000000007.snapshot 10
            t-0/leader-epoch-checkpoint 8
            t-0/partition.metadata 44
            offsets 4..8

            by start offset
            t-0/00000000000000000006.index 0
            t-0/00000000000000000006.log 370
            t-0/00000000000000000006.snapshot 10
            t-0/00000000000000000006.timeindex 12
            t-0/00000000000000000007.log 370
            t-0/00000000000000000007.snapshot 10
            t-0/leader-epoch-checkpoint 8
            t-0/partition.metadata 44
            offsets 6..8

            by time
            t-0/00000000000000000008.log 0
            t-0/00000000000000000008.snapshot 10
            t-0/leader-epoch-checkpoint 8
            t-0/partition.metadata 44
            offsets 8..8

            end 8 cut 0 
        "#]],
    );
}

#[test]
fn the_recovery_point_passes_an_unsynced_segment_only_once_its_deletion_is_durable() {
    for is_killed in [false, true] {
        let mut world = World::new(Config { segment_bytes: 500, ..Config::default() });
        for _ in 0..3 {
            world.append(Template::default(), 1, 300).unwrap();
        }
        world.disk.sync_folder("").unwrap();
        world.disk.sync_folder("t-0").unwrap();
        world.log.discard(Now::default(), Span::Before(Offset(2)), Reason::Move).unwrap();
        world.log.tick(world.now(), &mut Vec::new()).unwrap();
        let first = "t-0/00000000000000000000.log";
        assert!(!world.disk.exists(first));
        assert_eq!(world.log.synced_offset(), Offset(0));
        if is_killed {
            world.recover(Trust::Killed);
        } else {
            assert!(world.log.has_sealed_unsynced());
            let job = world.log.start_sealed_sync();
            world.log.sync_done(job.run()).unwrap();
        }
        assert_eq!(world.log.synced_offset(), Offset(2));
        for seed in 0..20 {
            let disk = world.disk.deep_copy(seed);
            disk.lose_power();
            assert!(!disk.exists(first), "seed {seed}, killed: {is_killed}");
        }
    }
}

#[test]
fn corruption_is_truncated_or_reported() {
    let mut out = String::new();
    type Act<'a> = &'a dyn Fn(&World);
    let damage: [(&str, Act<'_>); 5] = [
        ("torn tail", &|world: &World| {
            let file = world.disk.open("t-0/00000000000000000000.log", Open::Write).unwrap();
            file.truncate(file.length().unwrap() - 10).unwrap();
        }),
        ("garbage behind the tail", &|world: &World| {
            let file = world.disk.open("t-0/00000000000000000000.log", Open::Write).unwrap();
            file.write_at(file.length().unwrap(), &[&[7; 100]]).unwrap();
        }),
        ("rotten last batch", &|world: &World| world.disk.rot("t-0/00000000000000000000.log", 379 * 4 + 200, 1)),
        ("rotten middle", &|world: &World| world.disk.rot("t-0/00000000000000000000.log", 379 * 2 + 200, 1)),
        ("rotten length", &|world: &World| world.disk.rot("t-0/00000000000000000000.log", 379 * 2 + 9, 1)),
    ];
    for (name, act) in damage {
        for trust in [Trust::Killed, Trust::PowerLost] {
            let mut world = World::new(Config::default());
            for _ in 0..5 {
                world.append(Template::default(), 1, 300).unwrap();
            }
            act(&world);
            write!(out, "{name}, {trust:?}: {}", world.recover(trust)).unwrap();
        }
    }
    // Data before the last index entry is not read at startup, but verified soon after.
    let mut world = World::new(Config { index_interval_bytes: 100, ..Config::default() });
    for _ in 0..5 {
        world.append(Template::default(), 1, 300).unwrap();
    }
    world.tick();
    world.tick();
    world.disk.rot("t-0/00000000000000000000.log", 379 + 200, 1);
    write!(out, "verified later: {}", world.recover(Trust::Killed)).unwrap();
    let mut jobs = Vec::new();
    world.log.tick(world.now(), &mut jobs).unwrap();
    for job in jobs {
        if let Err(error) = world.log.job_done(world.now(), job.run(), &mut Vec::new()) {
            writeln!(out, "{error}").unwrap();
        }
    }
    // Corrupt synced records are not truncated after a power loss.
    let mut world = World::new(Config::default());
    for _ in 0..5 {
        world.append(Template::default(), 1, 300).unwrap();
    }
    let job = world.log.start_sync();
    world.log.sync_done(job.run()).unwrap();
    world.disk.rot("t-0/00000000000000000000.log", 379 * 2 + 200, 1);
    write!(out, "synced: {}", world.recover(Trust::PowerLost)).unwrap();
    check(
        &out,
        &expect![[r#"
            torn tail, Killed: end 4 cut 360 /memory/t-0/00000000000000000000.log: truncated 360 bytes of an incomplete write at position 1480 (truncated batch: found 360 bytes, expected 370)
            torn tail, PowerLost: end 4 cut 360 /memory/t-0/00000000000000000000.log: truncated 360 bytes of an incomplete write at position 1480 (truncated batch: found 360 bytes, expected 370)
            garbage behind the tail, Killed: end 5 cut 100 /memory/t-0/00000000000000000000.log: truncated 100 bytes of an incomplete write at position 1850 (the batch has message format (magic) 7; only magic 2 is supported)
            garbage behind the tail, PowerLost: end 5 cut 100 /memory/t-0/00000000000000000000.log: truncated 100 bytes of an incomplete write at position 1850 (the batch has message format (magic) 7; only magic 2 is supported)
            rotten last batch, Killed: end 4 cut 370 /memory/t-0/00000000000000000000.log: truncated 370 bytes of an incomplete write at position 1480 (batch checksum mismatch: stored 0x61cd01b7, computed 0x90dc5951)
            rotten last batch, PowerLost: end 4 cut 370 /memory/t-0/00000000000000000000.log: truncated 370 bytes of an incomplete write at position 1480 (batch checksum mismatch: stored 0x61cd01b7, computed 0x90dc5951)
            rotten middle, Killed: /memory/t-0/00000000000000000000.log is corrupt at position 740: batch checksum mismatch: stored 0x61cd01b7, computed 0xe6479310; more batches follow, so this is not an incomplete write
            rotten middle, PowerLost: end 2 cut 1110 /memory/t-0/00000000000000000000.log: truncated 1110 bytes of an incomplete write at position 740 (batch checksum mismatch: stored 0x61cd01b7, computed 0xe6479310)
            quarantined the tail, which holds valid batches, as /memory/t-0/00000000000000000002.log.1.quarantined
            rotten length, Killed: /memory/t-0/00000000000000000000.log is corrupt at position 740: batch checksum mismatch: stored 0x61cd01b7, computed 0xaeec2bca; more batches follow, so this is not an incomplete write
            rotten length, PowerLost: end 2 cut 1110 /memory/t-0/00000000000000000000.log: truncated 1110 bytes of an incomplete write at position 740 (batch checksum mismatch: stored 0x61cd01b7, computed 0xaeec2bca)
            quarantined the tail, which holds valid batches, as /memory/t-0/00000000000000000002.log.1.quarantined
            verified later: end 5 cut 0 
            /memory/t-0/00000000000000000000.log is corrupt at position 370: batch checksum mismatch: stored 0x61cd01b7, computed 0x39d9692a
            synced: /memory/t-0/00000000000000000000.log is corrupt at position 740: batch checksum mismatch: stored 0x61cd01b7, computed 0xe6479310; more batches follow, so this is not an incomplete write
        "#]],
    );
}

#[test]
fn transactions_and_their_index() {
    let mut world = World::new(Config::default());
    let of = |id: i64| Template {
        producer_id: ProducerId(id),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
        ..Template::default()
    };
    let mut out = String::new();
    world.append(of(1), 2, 10).unwrap();
    world.append(of(2), 1, 10).unwrap();
    let print_state = |world: &World, out: &mut String| {
        let aborted = world.log.aborted(Offset(0), world.log.end_offset()).unwrap();
        let aborted: Vec<(i64, i64)> = aborted.into_iter().map(|(id, first)| (id.0, first.0)).collect();
        writeln!(out, "unstable {:?} aborted {aborted:?}", world.log.first_unstable_offset().map(|at| at.0)).unwrap();
    };
    print_state(&world, &mut out);
    for (id, commit, epoch) in [(2, false, 5), (1, true, 5), (2, true, 4)] {
        let marker = EndTransaction { commit, coordinator_epoch: epoch }.batch(of(id), Timestamp(9));
        let mut batches = record::validate(marker, &Rules::default()).unwrap();
        match world.log.append(world.now(), &mut batches, LeaderEpoch(0), Origin::Coordinator) {
            Ok(done) => writeln!(out, "marker of {id} at {}", done.base_offset).unwrap(),
            Err(error) => writeln!(out, "{error}").unwrap(),
        }
        print_state(&world, &mut out);
        world.log.set_high_watermark(world.log.end_offset());
        print_state(&world, &mut out);
    }
    out.push_str(&world.recover(Trust::Killed));
    print_state(&world, &mut out);
    check(
        &out,
        &expect![[r#"
        unstable Some(0) aborted []
        marker of 2 at 3
        unstable Some(0) aborted [(2, 2)]
        unstable Some(0) aborted [(2, 2)]
        marker of 1 at 4
        unstable Some(0) aborted [(2, 2)]
        unstable None aborted [(2, 2)]
        TRANSACTION_COORDINATOR_FENCED: the transaction marker for producer 2 has coordinator epoch 4, but the current epoch is 5
        unstable None aborted [(2, 2)]
        unstable None aborted [(2, 2)]
        end 5 cut 0 
        unstable None aborted [(2, 2)]
    "#]],
    );
}

/// A leader accepts a transaction's first records only after the coordinator has confirmed the partition.
#[test]
fn the_first_write_of_a_transaction_requires_verification() {
    let mut world = World::new(Config::default());
    let of = |epoch: i16| Template {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: Sequence(0),
        transactional: true,
        ..Template::default()
    };
    let admit = |world: &mut World, epoch: i16, verified: Option<u64>, guard: u64| {
        world.log.admit_producer(ProducerId(1), ProducerEpoch(epoch), verified, guard)
    };
    let end = |world: &mut World, epoch: i16| {
        let marker = EndTransaction { commit: true, coordinator_epoch: 0 }.batch(of(epoch), Timestamp(9));
        let mut batches = record::validate(marker, &Rules::default()).unwrap();
        world.log.append(world.now(), &mut batches, LeaderEpoch(0), Origin::Coordinator).unwrap();
        world.log.cancel_verification(ProducerId(1), ProducerEpoch(epoch));
    };
    assert_eq!(admit(&mut world, 0, None, 7), Admission::Ask(7));
    assert_eq!(admit(&mut world, 0, None, 8), Admission::Ask(7), "one verification is enough");
    // A bogus epoch does not displace the guard of the valid one.
    assert_eq!(admit(&mut world, 9, None, 9), Admission::Ask(9));
    assert_eq!(admit(&mut world, 0, Some(7), 10), Admission::Granted);
    world.append(of(0), 1, 10).unwrap();
    assert_eq!(admit(&mut world, 0, None, 11), Admission::Granted, "its transaction is open");
    // The next transaction's verification starts before this one's marker arrives, and stays valid.
    assert_eq!(admit(&mut world, 1, None, 12), Admission::Ask(12));
    end(&mut world, 0);
    assert_eq!(admit(&mut world, 1, Some(12), 13), Admission::Granted);
    // A verification that started before the marker could refer to either transaction.
    assert_eq!(admit(&mut world, 1, None, 14), Admission::Ask(12));
    end(&mut world, 1);
    assert_eq!(admit(&mut world, 1, Some(12), 15), Admission::Late);
    assert_eq!(admit(&mut world, 1, None, 16), Admission::Ask(16));
}

#[test]
fn an_abort_marker_that_cannot_be_indexed_is_rolled_back() {
    let mut world = World::new(Config::default());
    let producer = Template {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(0),
        transactional: true,
        ..Template::default()
    };
    let abort = |world: &mut World| {
        let marker = EndTransaction { commit: false, coordinator_epoch: 0 }.batch(producer, Timestamp(9));
        let mut batches = record::validate(marker, &Rules::default()).unwrap();
        let done = world.log.append(world.now(), &mut batches, LeaderEpoch(0), Origin::Coordinator);
        let aborted = world.log.aborted(Offset(0), world.log.end_offset()).unwrap().len();
        let is_fatal = done.map(|done| done.base_offset).map_err(|error| error.is_fatal());
        (is_fatal, world.log.end_offset(), world.log.first_unstable_offset(), aborted)
    };
    world.append(producer, 2, 10).unwrap();
    let full = Fault {
        operation: Operation::Write,
        path: ".txnindex".to_owned(),
        kind: ErrorKind::Full,
        after: 0,
        times: 2,
        torn_bytes: 10,
    };
    world.disk.inject(full);
    for _ in 0..2 {
        assert_eq!(abort(&mut world), (Err(false), Offset(2), Some(Offset(0)), 0));
    }
    assert_eq!(abort(&mut world), (Ok(Offset(2)), Offset(3), Some(Offset(0)), 1));
    world.log.set_high_watermark(world.log.end_offset());
    assert_eq!(world.log.first_unstable_offset(), None);
    world.recover(Trust::Killed);
    assert_eq!(world.log.aborted(Offset(0), Offset(3)).unwrap(), vec![(ProducerId(1), Offset(0))]);
}

#[test]
fn an_append_to_a_full_disk_leaves_the_log_unchanged() {
    let mut world = World::new(Config { segment_bytes: 2000, ..Config::default() });
    let mut out = String::new();
    for _ in 0..12 {
        world.append(Template::default(), 1, 300).unwrap();
    }
    let used: usize = world.disk.files().iter().map(|(_, bytes)| bytes.len()).sum();
    world.disk.set_capacity_bytes(used as u64 + 700);
    for _ in 0..3 {
        match world.append(Template::default(), 2, 200) {
            Ok(done) => writeln!(out, "at {}", done.base_offset).unwrap(),
            Err(error) => writeln!(out, "fatal {}: {error}", error.is_fatal()).unwrap(),
        }
    }
    let range = Range { from: Offset(11), upper: world.log.end_offset(), max_bytes: 1 << 20, min_one_batch: true };
    writeln!(out, "read {}", world.log.read(&range).unwrap().unwrap().length).unwrap();
    world.log.discard(Now::default(), Span::Before(Offset(5)), Reason::Move).unwrap();
    world.tick();
    world.clock += 100_000;
    world.tick();
    writeln!(out, "at {}", world.append(Template::default(), 2, 200).unwrap().base_offset).unwrap();
    // A write that fails for another reason is fatal, whatever it left behind.
    let fault = Fault {
        operation: Operation::Write,
        path: ".log".to_owned(),
        kind: ErrorKind::Failed,
        after: 0,
        times: 1,
        torn_bytes: 40,
    };
    world.disk.inject(fault);
    let error = world.append(Template::default(), 1, 1).unwrap_err();
    writeln!(out, "fatal {}: {error}", error.is_fatal()).unwrap();
    out.push_str(&world.recover(Trust::Killed));
    check(
        &out,
        &expect![[r#"
        at 12
        fatal false: /memory/t-0/00000000000000000010.log: No space left on device; free up disk space
        fatal false: /memory/t-0/00000000000000000010.log: No space left on device; free up disk space
        read 849
        at 14
        fatal true: /memory/t-0/00000000000000000010.log: injected fault
        end 16 cut 0 
    "#]],
    );
}

#[test]
fn a_truncation_that_fails_half_way_leaves_no_hole() {
    let mut world = World::new(Config { segment_bytes: 300, ..Config::default() });
    for _ in 0..6 {
        world.append(Template::default(), 1, 200).unwrap();
    }
    // The disk fails at a later removal each time: of a log or an index, of this segment or the next.
    for after in [0, 1, 4, 6, 9] {
        let fault = Fault {
            operation: Operation::Remove,
            path: String::new(),
            kind: ErrorKind::Failed,
            after,
            times: 1,
            torn_bytes: 0,
        };
        world.disk.inject(fault);
        let now = world.now();
        let failed = world.log.discard(now, Span::From(Offset(1)), Reason::Move).is_err();
        world.disk.clear_faults();
        world.recover(Trust::Killed);
        let end = world.log.end_offset();
        for offset in 0..end.0 {
            assert_eq!(world.log.next_batch(Offset(offset)).unwrap(), Offset(offset), "failed {failed}, end {end}");
        }
    }
}

#[test]
fn an_idle_log_closes_its_files_only_after_a_successful_sync() {
    let mut world = World::new(Config::default());
    let mut idle = |fault: Option<Fault>| {
        world.append(Template::default(), 1, 10).unwrap();
        world.tick();
        world.clock += 100_000;
        world.tick();
        assert!(world.log.is_closing_files() && world.disk.open_files() == 1, "it waits for a sync");
        fault.into_iter().for_each(|fault| world.disk.inject(fault));
        let synced = world.log.start_sync().run();
        let result = world.log.sync_done(synced);
        (result, world.disk.open_files())
    };
    assert_eq!(idle(None), (Ok(()), 0));
    let fault = |operation, kind| Fault { operation, path: ".log".to_owned(), kind, after: 0, times: 1, torn_bytes: 0 };
    // A sync that ran out of file descriptors is retried.
    let (result, open) = idle(Some(fault(Operation::Sync, ErrorKind::TooManyFiles)));
    assert_eq!((result, open), (Ok(()), 1));
    assert_eq!(idle(None), (Ok(()), 0));
    let (result, _) = idle(Some(fault(Operation::Sync, ErrorKind::Failed)));
    assert!(result.unwrap_err().is_fatal());
}
