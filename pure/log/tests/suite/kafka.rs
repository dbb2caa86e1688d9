//! Recovery of partition directories written by Kafka, and of real data loss that resembles them.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use log::{
    Cleanup, Config, Disk, DiskFile, DynDisk, Error, ErrorKind, Fault, Identity, Log, MemoryDisk, Operation, Range,
    Reason, Recovery, Span, Trust,
};
use record::{Batches, Builder, EndTransaction, Template};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Rng, Sequence, Timestamp, Uuid};

/// Stands for the record of an open takeover, which the broker keeps in its state file.
const TAKEOVER_MARKER: &str = "takeover";

const NOW: Now = Now { at: Instant(0), wall: Timestamp(1_000_000) };
const COMPACT: Cleanup = Cleanup { delete: false, compact: true };
const EMPTY_LEGACY_CRC: u32 = 0x1294_593a;

struct Directory {
    disk: MemoryDisk,
    config: Config,
}

fn path(base: i64, suffix: &str) -> String {
    format!("t-0/{base:020}.{suffix}")
}

fn at(offset: i64) -> Template {
    Template { base_offset: Offset(offset), leader_epoch: LeaderEpoch(0), ..Template::default() }
}

fn batch(template: Template) -> Vec<u8> {
    let offset = template.base_offset.0;
    let mut builder = Builder::new(template);
    builder.append(Timestamp(1000 + offset % 1000), Some(&offset.to_be_bytes()), Some(b"value"), &[]);
    builder.finish().to_vec()
}

fn batches(offsets: &[i64]) -> Vec<u8> {
    offsets.iter().flat_map(|offset| batch(at(*offset))).collect()
}

fn transactional(offset: i64) -> Template {
    let (producer_id, producer_epoch, base_sequence) = (ProducerId(7), ProducerEpoch(0), Sequence(0));
    Template { producer_id, producer_epoch, base_sequence, transactional: true, ..at(offset) }
}

fn marker(offset: i64, commit: bool) -> Vec<u8> {
    EndTransaction { commit, coordinator_epoch: 0 }.batch(transactional(offset), Timestamp(5000)).to_vec()
}

impl Directory {
    /// Segments by base offset, each with the offsets of its records. They have no indexes yet.
    fn new(segments: &[(i64, &[i64])]) -> Directory {
        let config = Config { index_interval_bytes: 100, ..Config::default() };
        let directory = Directory { disk: MemoryDisk::new(1), config };
        directory.disk.create_folder("t-0").unwrap();
        directory.disk.sync_folder("").unwrap();
        segments.iter().for_each(|(base, offsets)| directory.write(*base, "log", &batches(offsets)));
        directory
    }

    fn write(&self, base: i64, suffix: &str, bytes: &[u8]) {
        self.disk.write_small(&path(base, suffix), bytes, true).unwrap();
    }

    fn read(&self, base: i64, suffix: &str) -> Vec<u8> {
        self.disk.read_small(&path(base, suffix), usize::MAX).unwrap()
    }

    /// Pads the active segment's indexes, as a killed Kafka leaves them.
    fn pad(&self, base: i64) {
        ["index", "timeindex"].iter().for_each(|suffix| self.write(base, suffix, &vec![0; 66_000]));
    }

    fn try_open(&self, trust: Trust, recovery_point: i64) -> Result<Log, Error> {
        let recovery = Recovery {
            disk: DynDisk::new(&self.disk),
            identity: Identity { folder: "t-0".into(), topic: Uuid([1; 16]) },
            config: Arc::new(self.config.clone()),
            now: NOW,
            trust,
            recovery_point: Offset(recovery_point),
            start_offset: Offset::ZERO,
            cleaned_to: Offset::ZERO,
        };
        let is_takeover = self.disk.exists(TAKEOVER_MARKER);
        let evidence = log::Evidence { is_takeover, ..log::Evidence::default() };
        let (mut log, _) = recovery.run(evidence, &log::SegmentList::default(), None)?;
        log.set_high_watermark(log.end_offset());
        Ok(log)
    }

    fn open(&self, trust: Trust) -> Log {
        self.try_open(trust, 0).unwrap()
    }

    /// Starts a recovery that fails at some rename or removal.
    fn interrupt(&self, trust: Trust, rng: &mut Rng) {
        let operation = if rng.one_in(2) { Operation::Rename } else { Operation::Remove };
        let after = u32::try_from(rng.below(6)).unwrap();
        self.disk.inject(Fault {
            operation,
            path: String::new(),
            kind: ErrorKind::Failed,
            after,
            times: 1,
            torn_bytes: 0,
        });
        drop(self.try_open(trust, 0));
        self.disk.clear_faults();
    }
}

fn fetch(log: &mut Log, from: Offset) -> Option<Vec<u8>> {
    let range = Range { from, upper: log.end_offset(), max_bytes: 1 << 20, min_one_batch: true };
    let piece = log.read(&range).unwrap()?;
    let mut bytes = vec![0; piece.length as usize];
    piece.file.read_at(piece.position, &mut bytes).unwrap();
    Some(bytes)
}

fn offsets(log: &mut Log) -> Vec<i64> {
    let (mut found, start) = (Vec::new(), log.start_offset());
    while let Some(bytes) = fetch(log, found.last().map_or(start, |last| Offset(last + 1))) {
        found.extend(Batches::new(&bytes).map(|batch| batch.unwrap().0.base_offset.0));
    }
    found
}

fn tick(log: &mut Log) {
    let mut jobs = Vec::new();
    log.tick(NOW, &mut jobs).unwrap();
    jobs.into_iter().for_each(|job| log.job_done(NOW, job.run(), &mut Vec::new()).unwrap());
}

fn replicate(leader: &mut Log, follower: &mut Log) {
    while let Some(bytes) = fetch(leader, follower.end_offset()) {
        follower.append_as_is(NOW, &bytes, &[]).unwrap();
    }
}

#[test]
fn gaps_survive_recovery_replication_truncation_and_compaction() {
    for seed in 0..150 {
        let mut rng = Rng::new(seed);
        let mut leader = Directory::new(&[]);
        leader.config = Config { cleanup: COMPACT, segment_bytes: 700, ..leader.config };
        let (mut all, mut base) = (Vec::new(), 0);
        for _ in 0..=rng.below(6) {
            let sparseness = 1 + rng.below(8);
            let kept: Vec<i64> = (base..base + 6).filter(|_| rng.one_in(sparseness)).collect();
            leader.write(base, "log", &batches(&kept));
            all.extend(kept);
            base += if rng.one_in(8) { 3 << 31 } else { 6 };
        }
        leader.write(base, "log", &batches(&[base]));
        all.push(base);
        let mut log = match rng.below(3) {
            0 => leader.open(Trust::Stopped),
            1 => leader.try_open(Trust::PowerLost, base).unwrap(),
            _ => {
                leader.pad(base);
                leader.open(Trust::PowerLost)
            }
        };
        let follower = Directory { config: leader.config.clone(), ..Directory::new(&[]) };
        let mut copy = follower.open(Trust::Stopped);
        replicate(&mut log, &mut copy);
        for _ in 0..4 {
            if rng.one_in(2) {
                tick(&mut log);
            } else {
                let near = all[usize::try_from(rng.below(all.len() as u64)).unwrap()];
                let end = (near - rng.below(3).cast_signed()).max(0);
                log.discard(NOW, Span::From(Offset(end)), Reason::Move).unwrap();
                assert!(offsets(&mut log).iter().eq(all.iter().filter(|offset| **offset < end)), "seed {seed}");
                replicate(&mut copy, &mut log);
            }
            for (directory, log) in [(&leader, &mut log), (&follower, &mut copy)] {
                assert_eq!(log.start_sync().run().error(), None);
                directory.disk.lose_power();
                // No checkpoint is left.
                *log = directory.open(Trust::PowerLost);
                assert_eq!(offsets(log), all, "seed {seed}");
            }
        }
    }
}

#[test]
fn a_lost_tail_ends_the_log_and_quarantines_the_later_segments() {
    for seed in 0..20 {
        let mut directory = Directory::new(&[(0, &[0, 1]), (4, &[4, 5]), (6, &[6])]);
        directory.config.cleanup = COMPACT;
        directory.write(4, "log.1.quarantined", b"earlier");
        directory.interrupt(Trust::PowerLost, &mut Rng::new(seed));
        assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 1]);
        assert_eq!(directory.read(4, "log.1.quarantined"), b"earlier");
        assert_eq!(directory.read(4, "log.2.quarantined"), batches(&[4, 5]));
        assert_eq!(directory.read(6, "log.1.quarantined"), batches(&[6]));
    }
}

#[test]
fn only_the_first_recovery_of_an_inherited_log_accepts_gaps() {
    let directory = Directory::new(&[(0, &[0]), (4, &[4]), (8, &[8])]);
    directory.disk.write_small(TAKEOVER_MARKER, &[], true).unwrap();
    log::kafka::mark_inherited(&DynDisk::new(&directory.disk), "t-0").unwrap();
    directory.disk.lose_power();
    let mut log = directory.open(Trust::PowerLost);
    assert_eq!(offsets(&mut log), [0, 4, 8]);
    log.discard(NOW, Span::From(Offset(5)), Reason::Move).unwrap();
    directory.write(7, "log", &batches(&[7]));
    assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 4]);
}

#[test]
fn an_inherited_gap_waits_for_space_for_its_marker() {
    for is_marked in [false, true] {
        let directory = Directory::new(&[(0, &[0]), (4, &[4]), (8, &[8])]);
        match is_marked {
            true => log::kafka::mark_inherited(&DynDisk::new(&directory.disk), "t-0").unwrap(),
            false => directory.pad(8),
        }
        let (operation, path, kind) = (Operation::Change, "gap".to_owned(), ErrorKind::Full);
        directory.disk.inject(Fault { operation, path, kind, after: 0, times: 1, torn_bytes: 0 });
        assert!(matches!(directory.try_open(Trust::PowerLost, 0), Err(Error::Full(_))));
        for _ in 0..2 {
            assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 4, 8]);
        }
    }
}

#[test]
fn trimming_an_inherited_time_index_keeps_its_entries() {
    for entries in [0, 1, 2, 777, 5499] {
        let directory = Directory::new(&[(0, &[0])]);
        directory.pad(0);
        let used = vec![1; 12 * entries];
        directory.write(0, "timeindex", &[used.clone(), vec![0; 66_000 - used.len()]].concat());
        log::kafka::trim_time_index(&DynDisk::new(&directory.disk), "t-0").unwrap();
        directory.disk.lose_power();
        assert_eq!(directory.read(0, "timeindex"), used);
        assert!(!log::kafka::has_padded_indexes(&DynDisk::new(&directory.disk), "t-0").unwrap());
    }
}

#[test]
fn padding_does_not_hide_the_lost_tail_of_an_inherited_segment() {
    let directory = Directory::new(&[(0, &[0, 1, 2, 3]), (4, &[4])]);
    directory.open(Trust::Stopped);
    directory.write(0, "log", &batches(&[0, 1, 2]));
    for suffix in ["index", "timeindex"] {
        directory.write(0, suffix, &[directory.read(0, suffix), vec![0; 2400]].concat());
    }
    directory.pad(4);
    assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 1, 2]);
}

#[test]
fn legacy_messages_are_found_in_a_segment_that_needs_no_scan() {
    let directory = Directory::new(&[(0, &[0, 1, 2, 3]), (4, &[4])]);
    directory.open(Trust::Stopped);
    let (mut bytes, message) = (directory.read(0, "log"), legacy_message(0, EMPTY_LEGACY_CRC));
    bytes[..message.len()].copy_from_slice(&message);
    directory.write(0, "log", &bytes);
    directory.pad(4);
    assert!(directory.try_open(Trust::PowerLost, 5).err().unwrap().to_string().contains("formats 0 and 1"));
}

#[test]
fn indexes_expose_a_lost_tail_among_gaps() {
    let directory = Directory::new(&[(0, &[0, 1, 2, 3]), (4, &[4])]);
    directory.open(Trust::Stopped);
    directory.write(0, "log", &batches(&[0, 1, 2]));
    for recovery_point in [5, 4, 5] {
        let error = directory.try_open(Trust::PowerLost, recovery_point).err().unwrap();
        assert!(error.to_string().contains("offsets 3 to 3 are missing"), "{error}");
    }
    directory.pad(4);
    assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 1, 2]);
    assert_eq!(directory.read(4, "log.1.quarantined"), batches(&[4]));
}

#[test]
fn preallocated_space_is_trimmed() {
    let directory = Directory::new(&[]);
    for base in [0, 1] {
        directory.write(base, "log", &[batches(&[base]), vec![0; 3 << 20]].concat());
    }
    directory.pad(1);
    assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0, 1]);
    assert_eq!([directory.read(0, "log"), directory.read(1, "log")].concat(), batches(&[0, 1]));
}

#[test]
fn padded_and_missing_indexes_are_rebuilt() {
    for suffix in ["index", "timeindex"] {
        let directory = Directory::new(&[(0, &[0, 1, 2, 3, 4, 5]), (6, &[6])]);
        directory.open(Trust::Stopped);
        let good = directory.read(0, suffix);
        let padded = [good.clone(), vec![0; 2400]].concat();
        // An earlier release appended to the padding.
        for bad in [[padded.clone(), good.clone()].concat(), padded, Vec::new()] {
            directory.write(0, suffix, &bad);
            let found = directory.open(Trust::Killed).offset_for_timestamp(Timestamp(1003)).unwrap();
            assert_eq!(found.unwrap().offset, Offset(3));
            assert_eq!(directory.read(0, suffix), good);
        }
    }
}

/// A message in format 1 without a key.
fn legacy_message(value_bytes: u32, crc: u32) -> Vec<u8> {
    let (size, value) = ((22 + value_bytes).to_be_bytes(), vec![b'v'; value_bytes as usize]);
    [&[0; 8][..], &size, &crc.to_be_bytes(), &[1], &[0; 9], &[0xff; 4], &value_bytes.to_be_bytes(), &value].concat()
}

#[test]
fn legacy_messages_are_not_cut_as_a_torn_tail() {
    // The checksums are zlib's.
    let (small, large) = (legacy_message(0, EMPTY_LEGACY_CRC), legacy_message(100_000, 0xcc91_eafb));
    let after = |first: Vec<u8>| [first, small.clone()].concat();
    for bytes in [after(Vec::new()), large, after(legacy_message(0, 9)), after(batches(&[0]))] {
        for is_padded in [true, false] {
            let directory = Directory::new(&[]);
            directory.write(0, "log", &bytes);
            if is_padded {
                directory.pad(0);
            }
            assert!(directory.try_open(Trust::PowerLost, 0).err().unwrap().to_string().contains("formats 0 and 1"));
            assert_eq!(directory.read(0, "log"), bytes);
        }
    }
}

#[test]
fn a_batch_that_is_torn_at_any_byte_is_not_taken_for_a_legacy_message() {
    let whole = batch(Template { leader_epoch: LeaderEpoch(0x0101_0101), ..at(1) });
    let mut rng = Rng::new(1);
    // The last byte is zero already.
    for torn_at in 0..whole.len() - 1 {
        for garbage_below in [1, 2, 256] {
            let mut torn = whole.clone();
            torn[torn_at..].fill_with(|| u8::try_from(rng.below(garbage_below)).unwrap());
            let directory = Directory::new(&[]);
            directory.write(0, "log", &[batches(&[0]), torn].concat());
            directory.pad(0);
            assert_eq!(offsets(&mut directory.open(Trust::PowerLost)), [0], "torn at {torn_at}");
        }
    }
}

#[test]
fn a_swap_interrupted_at_any_rename_keeps_the_aborted_transactions() {
    let kafka = ["log", "index", "timeindex", "txnindex"];
    let vltava = ["index", "timeindex", "txnindex", "log"];
    let build = |first: &[i64]| {
        let directory = Directory::new(&[(3, &[3])]);
        directory.write(0, "log", &[batches(first), batch(transactional(1)), marker(2, false)].concat());
        directory.open(Trust::Stopped).stop().unwrap();
        directory
    };
    for seed in 0..520 {
        let (order, done) = (if seed % 2 == 0 { kafka } else { vltava }, seed / 2 % 13);
        let (directory, cleaned) = (build(&[0]), build(&[]));
        order.iter().for_each(|suffix| directory.write(0, &format!("{suffix}.cleaned"), &cleaned.read(0, suffix)));
        let steps = [(".cleaned", ".swap"), ("", ".deleted"), (".swap", "")];
        for (file, (from, to)) in steps.iter().flat_map(|step| order.map(|suffix| (path(0, suffix), step))).take(done) {
            directory.disk.rename(&format!("{file}{from}"), &format!("{file}{to}")).unwrap();
        }
        directory.interrupt(Trust::Killed, &mut Rng::new(seed as u64));
        let mut log = directory.open(Trust::Killed);
        assert_eq!(log.aborted(Offset(0), Offset(4)).unwrap(), [(ProducerId(7), Offset(1))], "seed {seed}");
        assert_eq!(offsets(&mut log), [0, 1, 2, 3][usize::from(done >= 4)..], "seed {seed}");
    }
}

#[test]
fn an_interrupted_split_is_undone() {
    let directory = Directory::new(&[(0, &[0, 1, 2]), (3, &[3])]);
    directory.write(0, "log.cleaned", &batches(&[0]));
    directory.write(1, "log.swap", &batches(&[1, 2]));
    assert_eq!(directory.open(Trust::Killed).size_bytes(), batches(&[0, 1, 2, 3]).len() as u64);
}

#[test]
fn retention_passes_empty_segments_and_reaches_the_active_one() {
    let start = |retention_ms, retention_bytes| {
        let mut directory = Directory::new(&[(0, &[]), (5, &[5, 6, 7]), (10, &[]), (15, &[15]), (20, &[20])]);
        directory.config = Config { retention_ms, retention_bytes, ..directory.config };
        tick(&mut directory.open(Trust::Stopped));
        let log = directory.open(Trust::Killed);
        assert_eq!(log.end_offset(), Offset(21));
        log.start_offset().0
    };
    let one = batches(&[0]).len() as u64;
    assert_eq!(start(None, None), 0);
    assert_eq!(start(Some(998_983), None), 20);
    assert_eq!(start(None, Some(one)), 20);
    assert_eq!(start(None, Some(0)), 21);
    // What expires counts towards retention.bytes.
    assert_eq!(start(Some(998_990), Some(4 * one)), 10);
}

#[test]
fn retention_bytes_of_zero_deletes_all_committed_records() {
    let mut directory = Directory::new(&[(0, &[0, 1])]);
    directory.config.retention_bytes = Some(0);
    let mut log = directory.open(Trust::Stopped);
    for (high_watermark, start) in [(1, 0), (2, 2), (2, 2)] {
        log.set_high_watermark(Offset(high_watermark));
        tick(&mut log);
        assert_eq!((log.start_offset(), log.end_offset()), (Offset(start), Offset(2)));
    }
}

#[test]
fn a_truncated_abort_leaves_the_transaction_index() {
    let directory = Directory::new(&[]);
    let mut log = directory.open(Trust::Stopped);
    log.append_as_is(NOW, &batch(transactional(0)), &[]).unwrap();
    log.stop().unwrap();
    log.append_as_is(NOW, &marker(1, false), &[]).unwrap();
    log.discard(NOW, Span::From(Offset(1)), Reason::Move).unwrap();
    log.append_as_is(NOW, &marker(1, true), &[]).unwrap();
    assert_eq!(log.aborted(Offset(0), Offset(2)).unwrap(), []);
}

#[test]
fn producer_state_matches_kafkas() {
    let directory = Directory::new(&[]);
    let mut log = directory.open(Trust::Stopped);
    log.append_as_is(NOW, &[batch(transactional(0)), batches(&[1])].concat(), &[]).unwrap();
    log.discard(Now::default(), Span::Before(Offset(1)), Reason::Move).unwrap();
    assert_eq!(log.first_unstable_offset(), Some(Offset(1)), "never below the log start offset");
    log.append_as_is(NOW, &marker(2, true), &[]).unwrap();
    log.stop().unwrap();
    assert_eq!(directory.open(Trust::Stopped).producers().next().unwrap().1.last_timestamp, Timestamp(5000));
}

#[test]
fn indexes_stay_within_the_size_that_kafka_can_recover() {
    for per_append in [1, 40] {
        let mut directory = Directory::new(&[]);
        directory.config.segment_index_bytes = 48;
        let mut log = directory.open(Trust::Stopped);
        for offsets in Vec::from_iter(0..40).chunks(per_append) {
            log.append_as_is(NOW, &batches(offsets), &[]).unwrap();
        }
        log.stop().unwrap();
        let indexes = directory.disk.files().into_iter().filter(|(path, _)| path.ends_with(".timeindex"));
        assert_eq!(indexes.map(|(_, bytes)| bytes.len()).max(), Some(36), "one slot is reserved");
    }
}

#[test]
fn retention_frees_a_disk_that_is_too_full_for_an_index_entry() {
    let mut directory = Directory::new(&[(0, &[0, 1]), (2, &[2])]);
    directory.config.file_delete_delay_ms = 0;
    let mut log = directory.open(Trust::Stopped);
    for offset in 3..100 {
        log.append_as_is(NOW, &batch(at(offset)), &[]).unwrap();
    }
    log.set_high_watermark(Offset(100));
    log.discard(Now::default(), Span::Before(Offset(2)), Reason::Move).unwrap();
    let (operation, kind) = (Operation::Write, ErrorKind::Full);
    directory.disk.inject(Fault {
        operation,
        path: "index".to_owned(),
        kind,
        after: 0,
        times: u32::MAX,
        torn_bytes: 0,
    });
    let mut jobs = Vec::new();
    assert!(matches!(log.tick(NOW, &mut jobs), Err(Error::Full(_))));
    assert!(jobs.iter().any(|job| matches!(job, log::Job::Remove(_))) && !directory.disk.exists(&path(0, "log")));
}

#[test]
fn aborts_are_found_behind_a_last_stable_offset_that_kafka_overstated() {
    let directory = Directory::new(&[(4, &[4])]);
    let second = Template { base_sequence: Sequence(1), ..transactional(2) };
    directory.write(0, "log", &[batch(transactional(0)), marker(1, false), batch(second), marker(3, false)].concat());
    let log = directory.open(Trust::PowerLost);
    let entry = |fields: [i64; 4]| [&[0, 0][..], &fields.map(i64::to_be_bytes).concat()].concat();
    directory.write(0, "txnindex", &[entry([7, 0, 1, 4]), entry([7, 2, 3, 4])].concat());
    assert_eq!(log.aborted(Offset(0), Offset(3)).unwrap(), [(ProducerId(7), Offset(0)), (ProducerId(7), Offset(2))]);
}

#[test]
fn pausing_discards_a_running_compaction() {
    let mut directory = Directory::new(&[(2, &[2])]);
    directory.write(0, "log", &[batch(transactional(0)), marker(1, false)].concat());
    directory.config.cleanup = COMPACT;
    let mut log = directory.open(Trust::Stopped);
    log.set_high_watermark(Offset(3));
    for is_paused in [true, false] {
        let mut jobs = Vec::new();
        log.set_cleaning_paused(false);
        log.tick(NOW, &mut jobs).unwrap();
        assert!(jobs.iter().any(|job| matches!(job, log::Job::Clean(_))));
        log.set_cleaning_paused(is_paused);
        while let Some(job) = jobs.pop() {
            log.job_done(NOW, job.run(), &mut jobs).unwrap();
        }
        assert_eq!(directory.read(0, "log").windows(5).any(|bytes| bytes == b"value"), is_paused);
    }
}
