//! What the segment list adds: stale segments, digests, and a log that opens with its damage.

use super::*;
use log::repair::{self, Action, Step};
use log::{CleanProgress, Compaction, Job, JobDone, Open};

const FIRST: &str = "t-0/00000000000000000000.log";

fn compacted() -> Config {
    Config {
        cleanup: Cleanup { delete: false, compact: true },
        min_cleanable_dirty_ratio: 0.0,
        file_delete_delay_ms: 0,
        ..config()
    }
}

impl Writer {
    /// Records without a producer, whose keys repeat.
    fn update(&mut self, count: i64, keys: i64) {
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

    fn close(&mut self) -> Checkpoint {
        self.log.stop().unwrap();
        self.sync();
        Checkpoint::of(&self.log, true)
    }
}

impl Checkpoint {
    /// Opens the log as a broker does, and again after each finding of a scrub.
    fn serve(&self, disk: &MemoryDisk, trust: Trust) -> Result<Log<MemoryDisk>, Error> {
        let (mut log, _) = self.recovery(disk, config(), trust).run_despite_damage(self.evidence, &self.list)?;
        log.set_high_watermark(log.end_offset());
        let Some(error) = scrub_error(&log) else { return Ok(log) };
        log.save_producers()?;
        let mut failed = Checkpoint { list: log.segment_list_after(&error), ..Checkpoint::of(&log, false) };
        assert!(failed.list != self.list, "the inspection has missed what a scrub finds: {error}");
        failed.evidence.summary = failed.evidence.summary.map(Summary::interrupted);
        failed.serve(disk, Trust::Killed)
    }

    fn give_up(&self, disk: &MemoryDisk) -> Log<MemoryDisk> {
        let mut closed = Checkpoint::of(&self.serve(disk, Trust::Stopped).unwrap(), false);
        closed.evidence.summary = closed.evidence.summary.map(Summary::interrupted);
        closed.give_up_offline(disk)
    }

    fn give_up_offline(self, disk: &MemoryDisk) -> Log<MemoryDisk> {
        let step = |action| {
            let recovery = self.recovery(disk, config(), Trust::Killed);
            Step { recovery, evidence: self.evidence, fingerprints: self.list.clone(), action }.run().unwrap().survey
        };
        step(Action::Finish(step(Action::Survey), repair::Ending::GivenUp));
        Checkpoint { list: self.list.repaired(), ..self }.recover(disk, config(), Trust::Killed).unwrap().0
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
    let of_earlier_release = Checkpoint { list: SegmentList::default(), ..closed.clone() };
    let expected = View::of(&mut writer.log).unwrap();
    for checkpoint in [closed, killed, of_earlier_release] {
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

/// The offsets that a `read_committed` consumer gets from reading each segment with one fetch.
fn committed(log: &mut Log<MemoryDisk>) -> BTreeSet<Offset> {
    let (mut from, mut offsets) = (log.start_offset(), BTreeSet::new());
    while from < log.end_offset() {
        let piece = log
            .read(&Range { from, upper: log.end_offset(), max_bytes: u32::MAX, min_one_batch: true })
            .unwrap()
            .unwrap();
        let (mut bytes, mut aborted) = (vec![0; piece.length as usize], log.aborted_in(from, &piece).unwrap());
        piece.file.read_at(piece.position, &mut bytes).unwrap();
        for (header, batch) in Batches::new(&bytes).map(Result::unwrap) {
            let covers = |(id, first): &(ProducerId, Offset)| *id == header.producer_id && *first <= header.base_offset;
            let mut records = record::records(batch, usize::MAX).unwrap();
            match records.next_record().unwrap().map(|record| record.key == Some(&[0; 4])) {
                Some(is_abort) if header.attributes.is_control() => aborted.retain(|it| !is_abort || !covers(it)),
                Some(_) if !aborted.iter().any(covers) => drop(offsets.insert(header.base_offset)),
                Some(_) | None => {}
            }
            from = header.next_offset();
        }
    }
    offsets
}

#[test]
fn giving_up_loses_only_the_damaged_records_and_changes_no_transaction() {
    let subject = Subject::new(Ending::Stopped);
    let before = committed(&mut subject.open(&disk_with(&subject.files)).unwrap());
    for path in subject.with_suffix(".log") {
        for (damage, bytes) in subject.damages(path) {
            let mut files = subject.files.clone();
            files.remove(path);
            files.extend(bytes.map(|bytes| (path.clone(), bytes)));
            let lost = subject.checkpoint.serve(&disk_with(&files), Trust::Stopped).unwrap().damaged_offsets();
            let disk = disk_with(&files);
            let mut log = subject.checkpoint.give_up(&disk);
            let mut expected = before.clone();
            expected.retain(|offset| !lost.iter().any(|lost| lost.contains(offset)));
            assert_eq!(
                (scrub_error(&log), log.end_offset()),
                (None, subject.view.offsets.2),
                "{path} {damage} {lost:?}"
            );
            assert_eq!(committed(&mut log), expected, "{path} {damage} {lost:?}");
            assert_eq!(log.offset_for_timestamp(Timestamp(5000)), Ok(None));
            // A new replica has only the batches to go by.
            let mut copy = self::files(&disk);
            copy.retain(|path, _| !path.ends_with(".snapshot") && !path.ends_with(".txnindex"));
            let mut copy = Checkpoint::of(&log, true).recover(&disk_with(&copy), config(), Trust::Stopped).unwrap().0;
            assert_eq!(committed(&mut copy), expected, "a copy of {path} {damage} {lost:?}");
            assert!(
                copy.first_unstable_offset().is_none_or(|open| Some(open) == subject.view.offsets.1),
                "{path} {lost:?}"
            );
        }
    }
}

/// Four producers interleave their transactions at random. Returns the offset of the marker of each record.
fn random_transactions(writer: &mut Writer, rng: &mut Rng) -> BTreeMap<Offset, Offset> {
    let (mut open, mut records) = (BTreeMap::<i64, Vec<Offset>>::new(), BTreeMap::new());
    for step in 0..84 {
        let (producer, offset) =
            (if step < 80 { rng.below(4).cast_signed() } else { step % 4 }, writer.log.end_offset());
        if step < 80 && !rng.one_in(3) {
            writer.produce(producer, true);
            open.entry(producer).or_default().push(offset);
        } else if let Some(own) = open.remove(&producer) {
            writer.end_transaction(producer, rng.one_in(2));
            records.extend(own.iter().map(|it| (*it, offset)));
        }
    }
    writer.update(15, 5);
    records
}

#[test]
fn giving_up_exposes_no_aborted_record_and_hides_only_transactions_whose_outcome_is_lost() {
    let mut aborted = 0;
    for seed in 0..400 {
        let (mut writer, mut rng) = (Writer::new(seed), Rng::new(seed));
        let transactions = random_transactions(&mut writer, &mut rng);
        let (checkpoint, before, mut files) = (writer.close(), committed(&mut writer.log), files(&writer.disk));
        let logs = Vec::from_iter(files.keys().filter(|path| path.ends_with(".log")).cloned());
        let (mut lost, mut unindexed) = (BTreeSet::new(), BTreeSet::new());
        for path in &logs[..logs.len() - 1] {
            let headers = Vec::from_iter(Batches::new(&files[path]).map(|batch| batch.unwrap().0));
            if rng.one_in(6) {
                lost.extend(headers.iter().map(|it| it.base_offset));
                files.remove(path);
                if seed % 2 == 0 && files.remove(&path.replace(".log", ".txnindex")).is_some() {
                    unindexed.extend(headers.iter().map(|it| it.base_offset));
                }
                continue;
            }
            let mut end = 0;
            for header in headers {
                end += header.size_bytes();
                if rng.one_in(8) && lost.insert(header.base_offset) {
                    files.get_mut(path).unwrap()[end - 1] ^= 1;
                }
            }
        }
        let disk = disk_with(&files);
        let mut log = checkpoint.give_up_offline(&disk);
        // A new replica has only the batches to go by.
        let mut copy = self::files(&disk);
        copy.retain(|path, _| !path.ends_with(".snapshot") && !path.ends_with(".txnindex"));
        let mut copy = Checkpoint::of(&log, true).recover(&disk_with(&copy), config(), Trust::Stopped).unwrap().0;
        let after = committed(&mut log);
        assert_eq!((committed(&mut copy), copy.first_unstable_offset()), (after.clone(), None), "seed {seed}");
        assert!(after.is_subset(&before), "seed {seed}: {:?}", Vec::from_iter(after.difference(&before)));
        for hidden in before.difference(&after).filter(|offset| !lost.contains(offset)) {
            assert!(unindexed.contains(&transactions[hidden]), "seed {seed}: {hidden}");
            aborted += 1;
        }
    }
    assert!(aborted > 0, "no outcome was lost");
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
