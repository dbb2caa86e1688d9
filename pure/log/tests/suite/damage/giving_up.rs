//! Giving up damaged records loses no others, and changes the outcome of no transaction.

use super::*;
use log::repair::{self, Action, Step};

impl Checkpoint {
    /// That of a log which a broker has closed for a repair.
    fn closed(log: &Log) -> Checkpoint {
        let mut closed = Checkpoint::of(log, false);
        closed.evidence.summary = closed.evidence.summary.map(Summary::interrupted);
        closed
    }

    pub(super) fn give_up(&self, disk: &MemoryDisk) -> Log {
        Checkpoint::closed(&self.serve(disk, Trust::Stopped).unwrap()).give_up_offline(disk)
    }

    fn give_up_offline(self, disk: &MemoryDisk) -> Log {
        let step = |action| {
            let recovery = self.recovery(disk, config(), Trust::Killed);
            Step { recovery, evidence: self.evidence, fingerprints: self.list.clone(), action }
                .run(None)
                .unwrap()
                .survey
        };
        step(Action::Finish(step(Action::Survey), repair::Ending::GivenUp));
        Checkpoint { list: self.list.repaired(), ..self }.recover(disk, config(), Trust::Killed).unwrap().0
    }
}

/// The offsets that a `read_committed` consumer gets from reading each segment with one fetch.
pub(super) fn committed(log: &mut Log) -> BTreeSet<Offset> {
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

/// A closed log of random transactions, with flipped bits and missing segments.
struct Damaged {
    files: Files,
    checkpoint: Checkpoint,
    committed: BTreeSet<Offset>,
    /// The committed records that are intact, and whose marker was not lost together with its transaction index.
    required: BTreeSet<Offset>,
}

impl Damaged {
    fn new(seed: u64) -> Damaged {
        let (mut writer, mut rng) = (Writer::new(seed), Rng::new(seed));
        let markers = random_transactions(&mut writer, &mut rng);
        let (checkpoint, committed, mut files) = (writer.close(), committed(&mut writer.log), files(&writer.disk));
        let logs = Vec::from_iter(files.keys().filter(|path| path.ends_with(".log")).cloned());
        let mut required = committed.clone();
        for path in &logs[..logs.len() - 1] {
            let headers = Vec::from_iter(Batches::new(&files[path]).map(|batch| batch.unwrap().0));
            let is_missing = rng.one_in(6) && files.remove(path).is_some();
            let lacks_index = is_missing && rng.one_in(2) && files.remove(&path.replace(".log", ".txnindex")).is_some();
            let mut end = 0;
            for header in headers {
                end += header.size_bytes();
                if is_missing || rng.one_in(8) {
                    files.entry(path.clone()).and_modify(|bytes| bytes[end - 1] ^= 1);
                    required.remove(&header.base_offset);
                }
                required.retain(|offset| !lacks_index || markers.get(offset) != Some(&header.base_offset));
            }
        }
        Damaged { files, checkpoint, committed, required }
    }

    fn check(&self, disk: &MemoryDisk, log: &mut Log, case: &str) {
        // A new replica has only the batches to go by.
        let mut copy = files(disk);
        copy.retain(|path, _| !path.ends_with(".snapshot") && !path.ends_with(".txnindex"));
        let mut copy = Checkpoint::of(log, true).recover(&disk_with(&copy), config(), Trust::Stopped).unwrap().0;
        // Later damage is judged by the new list, also without a restart or an append.
        let reopened = disk_with(&files(disk));
        Checkpoint::closed(log).serve(&reopened, Trust::Killed).unwrap();
        assert!(files(&reopened).keys().all(|path| !path.ends_with("rewritten")), "{case}");
        assert_eq!((copy.first_unstable_offset(), scrub_error(log)), (None, None), "{case}");
        for found in [committed(&mut copy), committed(log)] {
            let (exposed, hidden) = (&found - &self.committed, &self.required - &found);
            assert!(exposed.is_empty() && hidden.is_empty(), "{case}: exposed {exposed:?}, hidden {hidden:?}");
        }
    }
}

#[test]
fn it_exposes_no_aborted_record_and_hides_only_transactions_whose_outcome_is_lost() {
    for seed in 0..400 {
        let damaged = Damaged::new(seed);
        let disk = disk_with(&damaged.files);
        damaged.check(&disk, &mut damaged.checkpoint.clone().give_up_offline(&disk), &format!("seed {seed}"));
    }
}

#[test]
fn a_crash_at_any_step_before_the_next_checkpoint_loses_nothing_more() {
    for seed in 50..72 {
        let damaged = Damaged::new(seed);
        let (disk, (sender, steps)) = (disk_with(&damaged.files), std::sync::mpsc::channel());
        let mut stored = damaged.checkpoint.clone();
        let stored = stored.serve_and_update(&disk, Trust::Stopped).map_or(stored, |log| Checkpoint::of(&log, false));
        disk.record(sender);
        stored.clone().give_up_offline(&disk);
        for (step, disk) in steps.try_iter() {
            let mut stored = stored.clone();
            let mut log = match stored.serve_and_update(&disk, Trust::Killed) {
                Ok(log) if log.damaged_offsets().is_empty() => log,
                Ok(log) => Checkpoint::closed(&log).give_up_offline(&disk),
                Err(_) => stored.give_up_offline(&disk),
            };
            damaged.check(&disk, &mut log, &format!("seed {seed}, after {step}"));
        }
    }
}

#[test]
fn a_marker_that_is_newer_than_every_snapshot_keeps_its_outcome() {
    // The last case flips the magic byte.
    for (damaged, before_end) in [(1, 1), (3, 1), (3, 62)] {
        let mut writer = Writer::new(1);
        let checkpoint = Checkpoint::of(&writer.log, false);
        for commit in [true, false] {
            writer.produce(2, true);
            writer.end_transaction(2, commit);
        }
        let path = "t-0/00000000000000000000.log";
        let end: usize = Batches::new(&files(&writer.disk)[path]).take(damaged + 1).map(|it| it.unwrap().1.len()).sum();
        writer.disk.rot(path, end as u64 - before_end, 1);
        assert!(checkpoint.serve(&writer.disk, Trust::Killed).is_err(), "{damaged}");
        let mut log = checkpoint.give_up_offline(&writer.disk);
        assert_eq!((Vec::from_iter(committed(&mut log)), log.first_unstable_offset()), (vec![Offset(0)], None));
    }
}

/// Otherwise a consumer within that segment is reset, by default to the end of the log.
#[test]
fn a_segment_that_is_given_up_whole_expires_when_it_would_have() {
    let mut writer = Writer::new(1);
    writer.update(60, 5);
    let (checkpoint, intact) = (writer.close(), files(&writer.disk));
    let expected = View::of(&mut writer.log).unwrap().retained;
    let logs = Vec::from_iter(intact.keys().filter(|path| path.ends_with(".log")));
    for (path, is_missing) in logs.iter().flat_map(|path| [(*path, false), (*path, true)]) {
        let mut files = intact.clone();
        let zeros = files.remove(path).map(|bytes| (path.clone(), vec![0; bytes.len()]));
        files.extend(zeros.filter(|_| !is_missing));
        let view = View::of(&mut checkpoint.give_up(&disk_with(&files))).unwrap();
        assert_eq!((view.offsets.0, &view.retained), (Offset::ZERO, &expected), "{path} {is_missing}");
        let newest = view.by_time.last().unwrap().unwrap().offset;
        assert_eq!(newest, Offset(if Some(&path) == logs.last() { 54 } else { 59 }), "{path} {is_missing}");
    }
}

#[test]
fn the_largest_timestamp_is_that_of_a_retained_record() {
    let mut writer = Writer::new(1);
    writer.update(60, 5);
    let (checkpoint, mut files) = (writer.close(), files(&writer.disk));
    files.remove("t-0/00000000000000000055.log").unwrap();
    writer.log = checkpoint.give_up(&disk_with(&files));
    for timestamps in [&[7][..], &[900, 30, 40, 20], &[35]] {
        let mut builder = Builder::new(Template::default());
        timestamps.iter().for_each(|it| builder.append(Timestamp(*it), None, Some(b"old"), &[]));
        writer.append(builder.finish(), Origin::Client);
    }
    let largest = [0, 55, 62, 64, 66].map(|start| {
        writer.log.discard(NOW, Span::Before(Offset(start)), Reason::DeleteRecords).unwrap();
        writer.log.max_timestamp().unwrap().map(|it| (it.offset.0, it.timestamp.0))
    });
    assert_eq!(largest, [Some((54, 1054)), Some((61, 900)), Some((63, 40)), Some((65, 35)), None]);
}

#[test]
fn the_largest_timestamp_is_unknown_while_an_unlisted_segment_is_lost() {
    let mut writer = Writer::new(1);
    writer.update(40, 5);
    let (checkpoint, mut files) = (Checkpoint { list: SegmentList::default(), ..writer.close() }, files(&writer.disk));
    files.remove("t-0/00000000000000000011.log").unwrap();
    let mut log = checkpoint.serve(&disk_with(&files), Trust::Stopped).unwrap();
    assert!(log.max_timestamp().is_err_and(|error| !error.is_fatal()));
}

#[test]
fn retention_keeps_a_segment_whose_file_is_lost_although_the_next_one_has_expired() {
    let (mut writer, mut builder) = (Writer::new(1), Builder::new(Template::default()));
    builder.append(Timestamp(5000), None, Some(b"newest"), &[]);
    writer.append(builder.finish(), Origin::Client);
    writer.update(40, 5);
    let (checkpoint, mut files) = (writer.close(), files(&writer.disk));
    files.remove("t-0/00000000000000000000.log").unwrap();
    let mut log = checkpoint.serve(&disk_with(&files), Trust::Stopped).unwrap();
    log.set_config(Arc::new(Config { retention_ms: Some(0), ..config() }));
    for (wall, start) in [(4000, 0), (6000, 41)] {
        log.tick(Now { wall: Timestamp(wall), ..NOW }, &mut Vec::new()).unwrap();
        assert_eq!(log.start_offset(), Offset(start), "{wall}");
    }
}
