//! What the segment list adds: stale segments, digests, and a log that opens with its damage.

use super::*;
use log::{CleanProgress, Compaction, Job, JobDone, Open};

const FIRST: &str = "t-0/00000000000000000000.log";

pub(super) fn compacted() -> Config {
    Config {
        cleanup: Cleanup { delete: false, compact: true },
        min_cleanable_dirty_ratio: 0.0,
        file_delete_delay_ms: 0,
        ..config()
    }
}

impl Writer {
    /// Records without a producer, whose keys repeat.
    pub(super) fn update(&mut self, count: i64, keys: i64) {
        for _ in 0..count {
            let (mut builder, offset) = (Builder::new(Template::default()), self.log.end_offset().0);
            let key = if offset % 7 == 3 { -offset } else { offset % keys };
            builder.append(Timestamp(1000 + offset), Some(&key.to_be_bytes()), Some(&[b'v'; 20]), &[]);
            self.append(builder.finish(), Origin::Client);
        }
    }

    fn compact(&mut self) {
        self.log.set_config(Arc::new(compacted()));
        (0..3).for_each(|_| self.tick());
    }

    pub(super) fn close(&mut self) -> Checkpoint {
        self.log.stop().unwrap();
        self.sync();
        Checkpoint::of(&self.log, true)
    }
}

impl Checkpoint {
    /// Opens the log as a broker does, and again after each finding of a scrub.
    pub(super) fn serve(&self, disk: &MemoryDisk, trust: Trust) -> Result<Log, Error> {
        self.clone().serve_and_update(disk, trust)
    }

    /// As `serve`. It becomes the checkpoint of the last attempt.
    pub(super) fn serve_and_update(&mut self, disk: &MemoryDisk, trust: Trust) -> Result<Log, Error> {
        let (mut log, _) = self.recovery(disk, config(), trust).run_despite_damage(self.evidence, &self.list)?;
        log.set_high_watermark(log.end_offset());
        let Some(failed) = Checkpoint::after(&mut log) else { return Ok(log) };
        assert!(failed.list != self.list, "the inspection has missed what a scrub finds: {:?}", scrub_error(&log));
        *self = failed;
        self.serve_and_update(disk, Trust::Killed)
    }

    /// That of a log which a broker closes because a scrub has found damage.
    pub(super) fn after(log: &mut Log) -> Option<Checkpoint> {
        let error = scrub_error(log)?;
        log.save_producers().unwrap();
        log.save_blocks();
        let mut failed = Checkpoint { list: log.segment_list_after(&error), ..Checkpoint::of(log, false) };
        failed.evidence.summary = failed.evidence.summary.map(Summary::interrupted);
        Some(failed)
    }
}

#[test]
fn any_damage_to_a_segment_fails_only_the_reads_of_its_records_until_the_file_is_restored() {
    let subject = Subject::new(Ending::Stopped);
    let (start, _, end) = subject.view.offsets;
    for path in subject.with_suffix(".log") {
        for (damage, bytes) in subject.damages(path) {
            let mut files = subject.files.clone();
            files.remove(path);
            files.extend(bytes.map(|bytes| (path.clone(), bytes)));
            let (disk, case) = (disk_with(&files), format!("{path} {damage}"));
            let serve = |it: &Checkpoint| it.serve(&disk, Trust::Stopped).unwrap_or_else(|why| panic!("{case}: {why}"));
            let mut log = serve(&Checkpoint::of(&serve(&subject.checkpoint), true));
            assert_eq!(
                (log.start_offset(), log.first_unstable_offset(), log.end_offset()),
                subject.view.offsets,
                "{case}"
            );
            let damaged = log.damaged_offsets();
            assert!(
                damaged.len() <= 1 && damaged.iter().all(|it| log.describe_segment(it.start).ends_with(path)),
                "{case}"
            );
            for (from, expected) in (start.0..end.0).map(Offset).zip(&subject.view.fetches) {
                match fetch(&mut log, from) {
                    Ok(found) => assert_eq!(found.as_ref(), Some(expected), "{case} {from}"),
                    Err(error) => {
                        let wanted = record::Header::parse(&expected.0).unwrap().base_offset;
                        let is_damaged = damaged.iter().any(|it| it.contains(&from) || it.contains(&wanted));
                        assert!(is_damaged && !error.is_fatal(), "{case} {from}: {error}");
                    }
                }
            }
            for (time, expected) in times().zip(&subject.view.by_time) {
                let found = log.offset_for_timestamp(time);
                assert!(
                    found.as_ref().map_or_else(|error| !error.is_fatal(), |it| it == expected),
                    "{case}: {found:?}"
                );
            }
            let backup = if damage == "older" { path.clone() } else { path.replace(".log", ".vltava_restore") };
            disk.write_small(&backup, &subject.files[path], true).unwrap();
            assert!(View::of(&mut serve(&Checkpoint::of(&log, true))).unwrap() == subject.view, "{case}");
        }
    }
}

#[test]
fn no_flipped_bit_in_a_header_cuts_off_the_intact_batch_behind_it() {
    let (mut writer, last) = (Writer::new(1), "t-0/00000000000000000011.log");
    writer.update(22, 5);
    let (checkpoint, intact) = (writer.close(), files(&writer.disk));
    // Nothing vouches for the records of a log from Kafka.
    let inherited = Checkpoint { evidence: Evidence::default(), ..checkpoint.clone() };
    let size = record::Header::parse(&intact[last]).unwrap().size_bytes();
    for (bit, has_index) in (0..8 * record::HEADER_BYTES).flat_map(|bit| [(bit, true), (bit, false)]) {
        let (mut files, case) = (intact.clone(), format!("bit {bit}, index: {has_index}"));
        // In the batch at offset 20, which is the second to last.
        files.get_mut(last).unwrap()[9 * size + bit / 8] ^= 1 << (bit % 8);
        files.retain(|path, _| has_index || *path != last.replace(".log", ".index"));
        let disk = disk_with(&files);
        let recovered = inherited.recover(&disk, config(), Trust::Stopped).map(|(log, _)| log.end_offset());
        assert!(recovered.is_err() || recovered == Ok(Offset(22)), "{case}: {recovered:?}");
        assert_eq!(self::files(&disk)[last], files[last], "{case}");

        // With a second damaged segment, the log opens although it differs from its list.
        files.get_mut(FIRST).unwrap()[9] ^= 1;
        let disk = disk_with(&files);
        let damaged = checkpoint.serve(&disk, Trust::Stopped).unwrap().damaged_offsets();
        assert_eq!(self::files(&disk)[last], files[last], "{case}");
        assert!(bit / 8 < 16 || damaged == [Offset(0)..Offset(1), Offset(20)..Offset(21)], "{case}: {damaged:?}");
    }
}

/// Whether all records that the log serves below offset 11 are in a batch of `intact`, with the same header.
fn serves_own_batches(log: &mut Log, intact: &[u8]) -> bool {
    let is_own = |batch: &[u8]| record::Batches::new(intact).flatten().any(|(_, own)| own == batch);
    let served = Vec::from_iter((0..11).filter_map(|from| fetch(log, Offset(from)).ok()?).flat_map(|it| it.0));
    let mut batches = record::Batches::new(&served).flatten();
    batches.all(|(header, batch)| header.base_offset >= Offset(11) || header.record_count == 0 || is_own(batch))
}

#[test]
fn no_flip_moves_a_batch_into_offsets_that_are_known_to_be_damaged() {
    let mut writer = Writer::new(1);
    writer.update(22, 5);
    let (checkpoint, intact) = (writer.close(), files(&writer.disk));
    let size = record::Header::parse(&intact[FIRST]).unwrap().size_bytes() as u64;
    // In the base offset and the leader epoch of the batch at offset 3, which lies between the damaged offsets 0 to 2 and 4 to 6.
    let flips = [7, 15].into_iter().flat_map(|byte| (0..8).map(move |bit| (3 * size + byte, 1 << bit)));
    for ((position, mask), is_running) in flips.flat_map(|flip| [(flip, true), (flip, false)]) {
        let (disk, case) = (disk_with(&intact), format!("{mask} at {position}, while it runs: {is_running}"));
        let damage = |batch: u64| disk.rot(FIRST, (batch + 1) * size - 5, 1);
        [0, 1, 2, 4, 5, 6].into_iter().for_each(damage);
        let log = checkpoint.serve(&disk, Trust::Stopped).unwrap();
        assert_eq!(log.damaged_offsets(), [Offset(0)..Offset(3), Offset(4)..Offset(7)]);
        let restarted = |log: &Log| {
            let stored = Checkpoint::of(log, true);
            Checkpoint { list: SegmentList::decode(&stored.list.encode()).unwrap(), ..stored }
        };
        disk.rot(FIRST, position, mask);
        assert!(!is_running || scrub_error(&log).is_some(), "{case}");
        let together = disk_with(&files(&disk));
        together.rot(FIRST, 10 * size - 5, 1);
        let mut with_further_damage = restarted(&log).serve(&together, Trust::Stopped).unwrap();
        assert!(serves_own_batches(&mut with_further_damage, &intact[FIRST]), "{case}");
        let mut log = restarted(&log).serve(&disk, Trust::Stopped).unwrap();
        assert!(serves_own_batches(&mut log, &intact[FIRST]), "{case}");

        // Further damage does not make the wrong batch pass, nor does giving up the damaged records.
        damage(9);
        let mut log = restarted(&log).serve(&disk, Trust::Stopped).unwrap();
        assert!(serves_own_batches(&mut log, &intact[FIRST]), "{case}");
        let last = restarted(&log);
        assert!(serves_own_batches(&mut last.give_up(&disk_with(&files(&disk))), &intact[FIRST]), "{case}");

        disk.write_small(FIRST, &intact[FIRST], true).unwrap();
        assert_eq!(last.serve(&disk, Trust::Stopped).unwrap().damaged_offsets(), [], "{case}");
    }
}

/// Changes a segment, whose batches all have the given size.
type Damage<'a> = &'a dyn Fn(&mut Vec<u8>, usize);

/// Each damage is followed by a restart. Returns the unreadable offsets, after checking that no batch is served at wrong ones.
fn after_damages(damages: &[Damage]) -> Vec<std::ops::Range<i64>> {
    after_damages_with(true, damages)
}

/// Without a digest, as after a takeover from Kafka, only the finding of the previous inspection judges the batches.
fn after_damages_with(has_digest: bool, damages: &[Damage]) -> Vec<std::ops::Range<i64>> {
    let mut writer = Writer::new(1);
    for _ in 0..20 {
        let mut builder = Builder::new(Template::default());
        let first = writer.log.end_offset().0;
        (first..first + 4).for_each(|offset| builder.append(Timestamp(1000), None, Some(&offset.to_be_bytes()), &[]));
        writer.append(builder.finish(), Origin::Client);
    }
    if !has_digest {
        let inherited = Checkpoint { evidence: Evidence::default(), ..writer.close() };
        writer.log = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap().0;
    }
    let (mut checkpoint, intact) = (writer.close(), files(&writer.disk));
    let (disk, size) = (disk_with(&intact), record::Header::parse(&intact[FIRST]).unwrap().size_bytes());
    let assert_own_batches = |log: &mut Log| {
        let served = Vec::from_iter((0..80).filter_map(|from| fetch(log, Offset(from)).ok()?).flat_map(|it| it.0));
        let all = Vec::from_iter(intact.iter().filter(|it| it.0.ends_with(".log")).flat_map(|it| it.1.chunks(size)));
        for (header, batch) in record::Batches::new(&served).flatten() {
            assert!(header.record_count == 0 || all.contains(&batch), "a wrong batch is at {}", header.base_offset);
        }
    };
    let mut unreadable = Vec::new();
    for damage in damages {
        let mut segment = files(&disk).remove(FIRST).unwrap();
        damage(&mut segment, size);
        disk.write_small(FIRST, &segment, true).unwrap();
        let mut log = checkpoint.serve(&disk, Trust::Stopped).unwrap();
        assert_own_batches(&mut log);
        (unreadable, checkpoint) = (log.damaged_offsets(), Checkpoint::of(&log, true));
    }
    assert_eq!(checkpoint.serve(&disk, Trust::Stopped).unwrap().damaged_offsets(), unreadable);
    let mut given_up = checkpoint.give_up(&disk);
    assert_own_batches(&mut given_up);
    let kept = giving_up::committed(&mut given_up);
    assert!(
        (0..80).step_by(4).map(Offset).all(|it| kept.contains(&it) || unreadable.iter().any(|lost| lost.contains(&it)))
    );
    unreadable.into_iter().map(|it| it.start.0..it.end.0).collect()
}

#[test]
fn a_batch_that_was_out_of_order_stays_unreadable_when_its_neighbor_is_damaged_too() {
    let moved = |batch: usize, offset: u8| move |it: &mut Vec<u8>, size: usize| it[batch * size + 7] = offset;
    let raised = |batch: usize| move |it: &mut Vec<u8>, size: usize| it[batch * size + 2] ^= 1;
    let payload = |batch: usize| move |it: &mut Vec<u8>, size: usize| it[(batch + 1) * size - 2] ^= 1;
    let zeroed = |batch: usize| move |it: &mut Vec<u8>, size: usize| it[batch * size..][..size].fill(0);
    let cut = |batch: usize| move |it: &mut Vec<u8>, size: usize| it.truncate(batch * size + 9);
    // Batch 5 has the offsets 20 to 23, and the segment ends at 36.
    let whole = Vec::from_iter(Some(0..36));
    let without_digest = |damages: &[Damage]| after_damages_with(false, damages);
    for check in [after_damages, without_digest] {
        assert_eq!(check(&[&moved(5, 22), &cut(6)]), whole);
        assert_eq!(check(&[&payload(1), &moved(5, 22), &cut(6)]), whole);
        assert_eq!(check(&[&moved(5, 18), &payload(4)]), whole);
        assert_eq!(check(&[&moved(5, 22), &raised(6)]), whole);
        assert_eq!(check(&[&payload(4), &moved(5, 14), &zeroed(3)]), whole);
        // They cannot fit.
        assert_eq!(check(&[&raised(2), &raised(6)]), [8..12, 24..28]);
    }

    // It cannot fit, is gone, or is still contradicted. A digest cannot be compared without the lost headers.
    let cases: [(&[Damage], _); 3] = [
        (&[&raised(5), &zeroed(4), &zeroed(1)], [4..8, 16..24]),
        (&[&moved(5, 22), &zeroed(5), &zeroed(1)], [4..8, 20..24]),
        (&[&moved(5, 22), &cut(8)], [20..24, 32..36]),
    ];
    for (damages, located) in cases {
        assert_eq!((without_digest(damages), after_damages(damages)), (located.to_vec(), whole.clone()));
    }
}

#[test]
fn no_single_flip_in_a_base_offset_of_a_compacted_segment_moves_a_batch() {
    let mut writer = Writer::new(1);
    // The first gap has the size of the batch behind it, so the next batch can move into that one's place.
    for key in (0..30_i64).chain([1, 5, 6, 12, 15, 16, 17]).chain(30..53) {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(1000), Some(&key.to_be_bytes()), Some(&[b'v'; 20]), &[]);
        writer.append(builder.finish(), Origin::Client);
    }
    writer.compact();
    let (checkpoint, intact) = (writer.close(), files(&writer.disk));
    let segments = Vec::from_iter(intact.iter().filter(|(path, _)| path.ends_with(".log")));
    let all = Vec::from_iter(segments.iter().flat_map(|(_, bytes)| Batches::new(bytes).flatten().map(|it| it.1)));
    for (path, bytes) in segments {
        let sizes = Batches::new(bytes).flatten().map(|(_, batch)| batch.len() as u64);
        let positions = sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size)));
        for (position, bit) in positions.flat_map(|position| (0..6).map(move |bit| (position, bit))) {
            let disk = disk_with(&intact);
            disk.rot(path, position + 7, 1 << bit);
            let mut log = checkpoint.serve(&disk, Trust::Stopped).unwrap();
            let served = Vec::from_iter((0..60).filter_map(|from| fetch(&mut log, Offset(from)).ok()?));
            let mut served = served.iter().flat_map(|it| Batches::new(&it.0).flatten());
            assert!(served.all(|(_, batch)| all.contains(&batch)), "{path} {position} {bit}");
        }
    }
}

#[test]
fn no_series_of_damages_that_are_found_one_by_one_moves_a_batch() {
    // The first four once moved a batch, or gave up more than was reported.
    for seed in [7931, 17431, 5532, 7788].into_iter().chain(0..2000) {
        let mut rng = Rng::new(seed);
        let mut below = |bound: u64| usize::try_from(rng.below(bound)).unwrap();
        let series = [(); 4].map(|()| (below(8), below(9), below(8)));
        let damages = series.map(|(kind, batch, bit)| {
            move |segment: &mut Vec<u8>, size: usize| {
                let Some(bytes) = segment.get_mut(batch * size..(batch + 1) * size) else { return };
                match kind {
                    0 => segment.truncate(batch * size + bit),
                    1 => bytes.fill(0),
                    // In the records, the length, the leader epoch and the base offset.
                    _ => bytes[[size - 2, 11, 15, 7, 7, 7][kind - 2]] ^= 1 << bit,
                }
            }
        });
        let result = std::panic::catch_unwind(|| after_damages(&damages.each_ref().map(|it| it as _)));
        assert!(result.is_ok(), "seed {seed}: {series:?}");
    }
}

#[test]
fn a_flip_that_puts_a_batch_of_a_damaged_segment_out_of_order_costs_only_that_batch() {
    let mut writer = Writer::new(1);
    writer.update(22, 5);
    let (checkpoint, intact) = (writer.close(), files(&writer.disk));
    let size = record::Header::parse(&intact[FIRST]).unwrap().size_bytes() as u64;
    // In the base offset and in the leader epoch, next to the damaged batch and further on.
    for (batch, byte) in [(3, 5), (3, 15), (8, 5), (8, 15)] {
        let disk = disk_with(&intact);
        disk.rot(FIRST, 3 * size - 5, 1);
        let first = Checkpoint::of(&checkpoint.serve(&disk, Trust::Stopped).unwrap(), true);
        let lost = |log: &Log| Vec::from_iter(log.damaged_offsets().into_iter().flat_map(|it| it.start.0..it.end.0));
        disk.rot(FIRST, batch * size + byte, 16);
        let log = first.serve(&disk, Trust::Stopped).unwrap();
        assert_eq!(lost(&log), [2, batch.cast_signed()], "byte {byte}");

        let second = Checkpoint::of(&log, true);
        let mut given_up = second.give_up(&disk_with(&files(&disk)));
        let kept = giving_up::committed(&mut given_up);
        assert_eq!(Vec::from_iter((0..22).filter(|it| !kept.contains(&Offset(*it)))), lost(&log), "byte {byte}");

        disk.rot(FIRST, batch * size + byte, 16);
        assert_eq!(lost(&second.serve(&disk, Trust::Stopped).unwrap()), [2], "{batch} {byte}");
    }
}

#[test]
fn further_damage_to_the_records_of_a_damaged_segment_costs_only_their_batches() {
    let mut writer = Writer::new(1);
    writer.update(22, 5);
    let (mut checkpoint, disk) = (writer.close(), disk_with(&files(&writer.disk)));
    let size = record::Header::parse(&files(&disk)[FIRST]).unwrap().size_bytes() as u64;
    // The last step heals one batch and damages another, as a weak sector can.
    for (flipped, damaged) in [(&[2][..], &[2][..]), (&[10], &[2, 10]), (&[2, 5], &[5, 10])] {
        flipped.iter().for_each(|batch| disk.rot(FIRST, (batch + 1) * size - 5, 1));
        let log = checkpoint.serve(&disk, Trust::Stopped).unwrap();
        assert_eq!(log.damaged_offsets(), Vec::from_iter(damaged.iter().map(|it| Offset(*it)..Offset(it + 1))));
        checkpoint = Checkpoint::of(&log, true);
    }
}

#[test]
fn a_log_stays_closed_if_the_outcome_of_a_transaction_is_lost() {
    let mut writer = with_leading_markers(4, 15);
    writer.produce(2, true);
    writer.log.seal(NOW).unwrap();
    let base = writer.log.end_offset().0;
    writer.end_transaction(2, false);
    writer.log.seal(NOW).unwrap();
    writer.produce(4, false);
    let checkpoint = writer.close();
    writer.disk.remove(&format!("t-0/{base:020}.log")).unwrap();
    assert!(fetch(&mut checkpoint.serve(&writer.disk, Trust::Stopped).unwrap(), Offset(base - 1)).unwrap().unwrap().1);
    writer.disk.remove(&format!("t-0/{base:020}.txnindex")).unwrap();
    for _ in 0..2 {
        let error = checkpoint.serve(&writer.disk, Trust::Stopped).map(drop).unwrap_err();
        assert!(error.to_string().contains("may include the marker"), "{error}");
    }
}

#[test]
fn a_second_copy_that_deletes_nothing_brings_back_no_segment() {
    let mut writer = Writer::new(1);
    writer.update(50, 5);
    let mut copy = files(&writer.disk);
    for _ in 0..3 {
        writer.update(20, 5);
        writer.compact();
    }
    let closed = writer.close();
    copy.extend(files(&writer.disk));
    let killed = Checkpoint::of(&writer.log, false);
    let expected = View::of(&mut writer.log).unwrap();
    for checkpoint in [closed, killed] {
        let (mut log, report) = checkpoint.recover(&disk_with(&copy), config(), Trust::PowerLost).unwrap();
        assert!(report.notes.iter().any(|note| note.contains("had already removed")), "{:?}", report.notes);
        assert!(scrub_error(&log).is_none() && View::of(&mut log).unwrap() == expected);
    }
}

#[test]
fn the_digest_finds_a_base_offset_that_has_moved_within_a_gap() {
    let mut writer = Writer::new(1);
    writer.update(40, 5);
    writer.compact();
    let inherited = Checkpoint { evidence: Evidence::default(), ..writer.close() };
    let (mut adopted, _) = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap();
    let (unscrubbed, _) = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap();
    adopted.adopt_digest(&adopted.scrub(ScrubCursor::at(Offset::ZERO)).unwrap().run());
    let (restarted, _) = Checkpoint::of(&adopted, true).recover(&writer.disk, config(), Trust::Stopped).unwrap();
    // Offset 3 becomes 2.
    writer.disk.rot(FIRST, 7, 1);
    let logs = [&writer.log, &adopted, &restarted, &unscrubbed];
    assert_eq!(logs.map(|log| scrub_error(log).is_some()), [true, true, true, false]);
    writer.update(20, 5);
    assert!(tick(&mut writer.log, NOW).unwrap_err().to_string().contains("not those that were written"));
}

#[test]
fn a_compaction_whose_output_is_damaged_replaces_nothing() {
    let mut writer = Writer::new(1);
    writer.log.set_config(Arc::new(Config { segment_bytes: 400_000, ..compacted() }));
    writer.update(5000, 4000);
    let (before, mut jobs, output) = (files(&writer.disk), Vec::new(), format!("{FIRST}.cleaned"));
    writer.log.tick(NOW, &mut jobs).unwrap();
    let Some(Job::Clean(job)) = jobs.pop() else { panic!("a compaction is due") };
    let mut compaction = Compaction::new(job);
    let result = loop {
        match compaction.step(20_000).0 {
            CleanProgress::Suspended(next) => compaction = next,
            CleanProgress::Finished(result) => break result,
        }
        drop(writer.disk.open(&output, Open::Write).and_then(|file| file.write_at(15, &[&[1]])));
    };
    writer.log.job_done(NOW, JobDone::Cleaned(result), &mut jobs).unwrap();
    assert!(files(&writer.disk)[FIRST] == before[FIRST] && !writer.disk.exists(&output));
    assert!(writer.log.take_discards()[0].to_string().contains("differs from what was written"));
}

#[test]
fn an_older_backup_restores_what_it_has_and_destroys_nothing() {
    for (position, is_restored) in [(90, true), (590, false)] {
        let mut writer = Writer::new(1);
        writer.update(4, 5);
        let backup = files(&writer.disk).remove(FIRST).unwrap();
        writer.update(4, 5);
        let checkpoint = writer.close();
        writer.disk.rot(FIRST, position, 1);
        let checkpoint = Checkpoint::of(&checkpoint.serve(&writer.disk, Trust::Stopped).unwrap(), true);
        writer.disk.write_small(&FIRST.replace(".log", ".vltava_restore"), &backup, true).unwrap();
        let damaged = checkpoint.serve(&writer.disk, Trust::Stopped).unwrap().damaged_offsets();
        assert_eq!(damaged, Vec::from_iter((!is_restored).then_some(Offset(6)..Offset(7))));
    }
}

#[test]
fn a_second_copy_does_not_append_the_segments_of_a_deleted_topic() {
    let (mut deleted, mut writer) = (Writer::new(1), Writer::new(1));
    deleted.update(30, 5);
    writer.update(5, 2);
    let (checkpoint, mut copy) = (writer.close(), files(&deleted.disk));
    copy.extend(files(&writer.disk));
    assert_eq!(View::of(&mut checkpoint.serve(&disk_with(&copy), Trust::Stopped).unwrap()), View::of(&mut writer.log));
}

#[test]
fn a_log_without_a_segment_list_opens_whole() {
    for (ending, is_replicated) in
        [Ending::Stopped, Ending::Killed].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let subject = Subject::new(ending);
        let mut checkpoint = Checkpoint { list: SegmentList::default(), ..subject.checkpoint.clone() };
        checkpoint.evidence.is_only_replica = !is_replicated;
        checkpoint.evidence.committed_offset = is_replicated.then_some(checkpoint.recovery_point);
        for trust in [subject.trust, Trust::PowerLost] {
            let (mut log, report) = checkpoint.recover(&disk_with(&subject.files), config(), trust).unwrap();
            assert_eq!((report.cut_bytes, &report.notes[..]), (0, &[][..]));
            assert!(scrub_error(&log).is_none() && View::of(&mut log).unwrap() == subject.view);
        }
    }
}

#[test]
fn a_damaged_time_index_is_rebuilt_without_a_segment_list() {
    for ending in [Ending::Stopped, Ending::Killed] {
        let mut subject = Subject::new(ending);
        let listed = std::mem::take(&mut subject.checkpoint.list);
        let with_list =
            Subject { checkpoint: Checkpoint { list: listed, ..subject.checkpoint.clone() }, ..Subject::new(ending) };
        for path in subject.with_suffix(".timeindex") {
            for (_, bytes) in subject.damages(path).into_iter().filter(|(damage, _)| *damage == "truncated") {
                let mut files = subject.files.clone();
                files.extend(bytes.map(|bytes| (path.clone(), bytes)));
                assert!(subject.is_handled(&files, &[path]) || !with_list.is_handled(&files, &[path]), "{path}");
            }
        }
    }
}

#[test]
fn a_second_copy_without_a_segment_list_is_reported() {
    let mut writer = Writer::new(1);
    writer.update(50, 5);
    let mut copy = files(&writer.disk);
    for _ in 0..3 {
        writer.update(20, 5);
        writer.compact();
    }
    let checkpoint = Checkpoint { list: SegmentList::default(), ..writer.close() };
    copy.extend(files(&writer.disk));
    let disk = disk_with(&copy);
    assert!(checkpoint.recover(&disk, config(), Trust::Stopped).is_err_and(|error| error.is_damage()));
    assert!(files(&disk) == copy);
}

#[test]
fn the_summary_of_an_earlier_release_keeps_a_lost_segment_local() {
    let mut writer = Writer::new(1);
    writer.update(40, 5);
    let checkpoint = Checkpoint { list: SegmentList::default(), ..writer.close() };
    for (base, suffix) in [(0, ""), (11, ""), (11, "log"), (22, "")] {
        let mut files = files(&writer.disk);
        files.retain(|path, _| !path.starts_with(&format!("t-0/{base:020}.{suffix}")));
        let disk = disk_with(&files);
        let mut log = checkpoint.serve(&disk, Trust::Stopped).unwrap();
        // The first backup is that of another segment.
        for source in [(base + 11) % 33, base] {
            assert_eq!(log.damaged_offsets(), [Offset(base)].map(|base| base..base.plus(11)));
            let backup = writer.disk.read_small(&format!("t-0/{source:020}.log"), usize::MAX).unwrap();
            disk.write_small(&format!("t-0/{base:020}.vltava_restore"), &backup, true).unwrap();
            log = Checkpoint::of(&log, true).serve(&disk, Trust::Stopped).unwrap();
        }
        assert_eq!(log.damaged_offsets(), []);
    }
}
