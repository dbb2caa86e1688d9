//! Every kind of damage to every file of a partition directory, after a clean shutdown and after a kill.
//!
//! Readers must see the same as before, or get an error that names the file. The exceptions are listed.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod blocks;
mod epoch_history;
mod giving_up;
mod headers;
mod producer_snapshots;
mod reads;
mod segment_list;

use expect_test::expect;
use log::repair::{Progress, ScrubCursor};
use log::{
    Cleanup, Config, Disk, DiskFile, DynDisk, Error, ErrorKind, Evidence, Fault, Identity, Log, MemoryDisk, Operation,
    Origin, Range, Reason, Recovery, Resume, SegmentList, Span, Summary, Trust,
};
use record::{Batches, Builder, EndTransaction, Rules, Template};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, ProducerEpoch, ProducerId, Rng, Sequence, Timestamp, Uuid};

const NOW: Now = Now { at: Instant(0), wall: Timestamp(10_000) };
const ACCEPT_LOSS: &str = "t-0/vltava_accept_loss";

type Files = BTreeMap<String, Vec<u8>>;

fn identity() -> Identity {
    Identity { folder: "t-0".into(), topic: Uuid([1; 16]) }
}

fn config() -> Config {
    Config { segment_bytes: 1100, index_interval_bytes: 150, retention_ms: None, ..Config::default() }
}

/// What the log directory's state file holds.
#[derive(Clone)]
struct Checkpoint {
    list: SegmentList,
    recovery_point: Offset,
    start_offset: Offset,
    cleaned_to: Offset,
    evidence: Evidence,
}

impl Checkpoint {
    fn of(log: &Log, is_final: bool) -> Checkpoint {
        let summary = Some(Summary::decode(&log.summary().encode()).unwrap());
        Checkpoint {
            list: SegmentList::decode(&log.segment_list().encode()).unwrap(),
            recovery_point: log.synced_offset(),
            start_offset: log.start_offset(),
            cleaned_to: log.cleaned_synced(),
            evidence: Evidence { summary, is_final, is_only_replica: true, ..Evidence::default() },
        }
    }

    fn recovery(&self, disk: &MemoryDisk, config: Config, trust: Trust) -> Recovery {
        let Checkpoint { recovery_point, start_offset, cleaned_to, .. } = *self;
        let (disk, config) = (disk.clone(), Arc::new(config));
        Recovery {
            disk: DynDisk::new(&disk),
            identity: identity(),
            config,
            now: NOW,
            trust,
            recovery_point,
            start_offset,
            cleaned_to,
        }
    }

    fn recover(&self, disk: &MemoryDisk, config: Config, trust: Trust) -> Result<(Log, log::Report), Error> {
        let (mut log, report) = self.recovery(disk, config, trust).run(self.evidence, &self.list, None)?;
        log.set_high_watermark(log.end_offset());
        Ok((log, report))
    }
}

struct Writer {
    disk: MemoryDisk,
    log: Log,
    epoch: i32,
    sequences: BTreeMap<i64, i32>,
}

impl Writer {
    fn new(seed: u64) -> Writer {
        let disk = MemoryDisk::new(seed);
        let log = Log::create(DynDisk::new(&disk), identity(), Arc::new(config()), NOW);
        Writer { disk, log, epoch: 0, sequences: BTreeMap::new() }
    }

    fn append(&mut self, batch: bytes::Bytes, origin: Origin) {
        let mut batches = record::validate(batch, &Rules::default()).unwrap();
        self.log.append(NOW, &mut batches, LeaderEpoch(self.epoch), origin).unwrap();
        self.log.set_high_watermark(self.log.end_offset());
    }

    /// Timestamps rise with the offset, except for an occasional one that is far ahead.
    fn produce(&mut self, producer: i64, transactional: bool) {
        let offset = self.log.end_offset().0;
        let next = self.sequences.entry(producer).or_default();
        let base_sequence = Sequence(std::mem::replace(next, *next + 1));
        let mut builder = Builder::new(Template { base_sequence, transactional, ..template(producer) });
        let timestamp = Timestamp(1000 + 10 * offset + if offset % 11 == 3 { 200 } else { 0 });
        let key = if offset % 3 == 0 { 0 } else { offset };
        builder.append(timestamp, Some(&key.to_be_bytes()), Some(&[b'v'; 20]), &[]);
        self.append(builder.finish(), Origin::Client);
    }

    fn end_transaction(&mut self, producer: i64, commit: bool) {
        let timestamp = Timestamp(1000 + 10 * self.log.end_offset().0);
        let marker = EndTransaction { commit, coordinator_epoch: 0 }.batch(template(producer), timestamp);
        self.append(marker, Origin::Coordinator);
    }

    /// An idempotent producer, and two transactions that overlap, of which one aborts.
    fn rounds(&mut self, count: usize) {
        for round in 0..count {
            self.produce(1, false);
            self.produce(2, true);
            self.produce(3, true);
            self.produce(1, false);
            self.produce(2, true);
            self.end_transaction(2, round % 2 == 1);
            self.end_transaction(3, round % 2 == 0);
            self.epoch += i32::from(round % 2 == 0);
        }
    }

    fn tick(&mut self) {
        tick(&mut self.log, NOW).unwrap();
    }

    fn sync(&mut self) {
        let job = self.log.start_sync();
        self.log.sync_done(job.run()).unwrap();
    }
}

fn template(producer: i64) -> Template {
    Template { producer_id: ProducerId(producer), producer_epoch: ProducerEpoch(0), ..Template::default() }
}

fn tick(log: &mut Log, now: Now) -> Result<(), Error> {
    let mut jobs = Vec::new();
    log.tick(now, &mut jobs)?;
    while let Some(job) = jobs.pop() {
        log.job_done(now, job.run(), &mut jobs)?;
    }
    Ok(())
}

fn files(disk: &MemoryDisk) -> Files {
    disk.files().into_iter().collect()
}

fn disk_with(files: &Files) -> MemoryDisk {
    let disk = MemoryDisk::new(1);
    disk.create_folder("t-0").unwrap();
    files.iter().for_each(|(path, bytes)| disk.write_small(path, bytes, false).unwrap());
    disk
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Stopped,
    /// Records and transactions follow the last checkpoint.
    Killed,
}

struct Subject {
    files: Files,
    /// Earlier states of the directory.
    history: Vec<Files>,
    checkpoint: Checkpoint,
    trust: Trust,
    view: View,
}

impl Subject {
    fn new(ending: Ending) -> Subject {
        let mut writer = Writer::new(1);
        let mut history = Vec::new();
        let mut remember = |writer: &mut Writer| {
            (0..2).for_each(|_| writer.tick());
            writer.sync();
            history.push(files(&writer.disk));
        };
        writer.rounds(2);
        // A gap between segments, as Kafka's cleaner leaves, with its marker.
        writer.log.stop().unwrap();
        let mut builder =
            Builder::new(Template { base_offset: Offset(17), leader_epoch: LeaderEpoch(1), ..Template::default() });
        builder.append(Timestamp(1170), Some(b"key"), Some(&[b'v'; 900]), &[]);
        writer.disk.write_small("t-0/00000000000000000017.log", &builder.finish(), true).unwrap();
        let inherited = Checkpoint { evidence: Evidence::default(), ..Checkpoint::of(&writer.log, false) };
        writer.log = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap().0;
        writer.rounds(3);
        remember(&mut writer);
        let cleanup = Cleanup { delete: true, compact: true };
        writer.log.set_config(Arc::new(Config { cleanup, file_delete_delay_ms: 0, ..config() }));
        remember(&mut writer);
        assert!(writer.log.cleaned_offset() > Offset(17));
        writer.log.set_config(Arc::new(config()));
        writer.log.discard(NOW, Span::Before(Offset(2)), Reason::DeleteRecords).unwrap();
        for _ in 0..6 {
            writer.rounds(1);
            remember(&mut writer);
        }
        writer.produce(4, true);
        let (checkpoint, trust) = match ending {
            Ending::Stopped => {
                writer.log.stop().unwrap();
                writer.sync();
                (Checkpoint::of(&writer.log, true), Trust::Stopped)
            }
            Ending::Killed => {
                writer.sync();
                let checkpoint = Checkpoint::of(&writer.log, false);
                writer.rounds(2);
                (0..2).for_each(|_| writer.tick());
                (checkpoint, Trust::Killed)
            }
        };
        Subject { files: files(&writer.disk), history, checkpoint, trust, view: View::of(&mut writer.log).unwrap() }
    }

    fn with_suffix(&self, suffix: &str) -> Vec<&String> {
        self.files.keys().filter(|path| path.ends_with(suffix)).collect()
    }

    fn open(&self, disk: &MemoryDisk) -> Result<Log, Error> {
        let (mut log, _) = self.checkpoint.recover(disk, config(), self.trust)?;
        tick(&mut log, NOW)?;
        Ok(log)
    }

    /// Whether the damage is harmless or reported. An error must name one of `damaged`, and must not go away by a restart.
    fn is_handled(&self, files: &Files, damaged: &[&String]) -> bool {
        let disk = disk_with(files);
        match self.open(&disk).and_then(|mut log| View::of(&mut log)) {
            Ok(view) => view == self.view,
            Err(error) => {
                let message = error.to_string();
                assert!(
                    error.is_fatal() && damaged.iter().any(|path| message.contains(*path)),
                    "{damaged:?}: {message}"
                );
                let again = self.open(&disk).and_then(|mut log| View::of(&mut log));
                assert!(again.is_err() || again.as_ref() == Ok(&self.view), "{damaged:?}: {message}");
                true
            }
        }
    }

    /// The damaged versions of a file; `None` is a missing one.
    fn damages(&self, path: &str) -> Vec<(&'static str, Option<Vec<u8>>)> {
        let bytes = &self.files[path];
        let mut damages = vec![("missing", None), ("empty", Some(Vec::new()))];
        let mut lengths = BTreeSet::from([bytes.len() / 2, bytes.len().saturating_sub(1)]);
        // Whole entries and batches are the harder case.
        lengths.extend([8, 12, 34].iter().filter_map(|entry| bytes.len().checked_sub(*entry)));
        let mut batches = Batches::new(bytes);
        while path.ends_with(".log") && batches.next().is_some() {
            lengths.insert(batches.position());
        }
        let lengths = lengths.into_iter().filter(|length| (1..bytes.len()).contains(length));
        damages.extend(lengths.map(|length| ("truncated", Some(bytes[..length].to_vec()))));
        // Every byte of the files without a checksum.
        let step = if path.ends_with(".log") || path.ends_with(".snapshot") { 37 } else { 1 };
        for at in (0..bytes.len()).step_by(step) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 7);
            damages.push(("bit flipped", Some(flipped)));
        }
        let older: BTreeSet<_> = self.history.iter().filter_map(|files| files.get(path)).collect();
        damages.extend(older.into_iter().filter(|older| *older != bytes).map(|older| ("older", Some(older.clone()))));
        damages
    }

    fn describe(&self, path: &String) -> String {
        let kind = path.rsplit_once(['.', '/']).unwrap().1;
        let logs = self.with_suffix(".log");
        match logs.iter().position(|log| *log == path) {
            Some(at) if at + 1 == logs.len() => "last log".to_owned(),
            Some(_) => "sealed log".to_owned(),
            None => kind.to_owned(),
        }
    }
}

/// Everything that a client or a follower can observe.
#[derive(Debug, Default, PartialEq, Eq)]
struct View {
    /// The log start, last stable and log end offsets.
    offsets: (Offset, Option<Offset>, Offset),
    /// For a fetch at each offset: the first batch, and whether a `read_committed` consumer drops it.
    fetches: Vec<(Vec<u8>, bool)>,
    by_time: Vec<Option<log::Dated>>,
    epochs: Vec<Option<LeaderEpoch>>,
    sequences: Vec<(ProducerId, Sequence)>,
    /// The log start offset after retention by time, at increasing ages.
    retained: Vec<Offset>,
}

impl View {
    /// Applies retention, so the log is empty afterwards.
    fn of(log: &mut Log) -> Result<View, Error> {
        let (start, end) = (log.start_offset(), log.end_offset());
        let mut view = View { offsets: (start, log.first_unstable_offset(), end), ..View::default() };
        for from in (start.0..end.0).map(Offset) {
            let Some(fetched) = fetch(log, from)? else { continue };
            view.fetches.push(fetched);
            view.epochs.push(log.epoch_at(from));
        }
        let times = times();
        view.by_time = times.clone().map(|time| log.offset_for_timestamp(time)).collect::<Result<_, _>>()?;
        view.by_time.push(log.max_timestamp()?);
        view.sequences = log.producers().map(|(id, producer)| (id, producer.last_sequence())).collect();
        log.set_config(Arc::new(Config { retention_ms: Some(0), ..config() }));
        for wall in times {
            log.tick(Now { wall, ..NOW }, &mut Vec::new())?;
            view.retained.push(log.start_offset());
        }
        Ok(view)
    }
}

fn times() -> impl Iterator<Item = Timestamp> + Clone {
    (1000..2300).step_by(20).map(Timestamp)
}

/// An entry of `View::fetches`.
fn fetch(log: &mut Log, from: Offset) -> Result<Option<(Vec<u8>, bool)>, Error> {
    let Some(piece) = log.read(&Range { from, upper: log.end_offset(), max_bytes: 250, min_one_batch: true })? else {
        return Ok(None);
    };
    let mut batch = vec![0; piece.first_length.min(piece.length) as usize];
    piece.file.read_at(piece.position, &mut batch).unwrap();
    let aborted = log.aborted_in(from, &piece)?;
    let is_aborted = record::Header::parse(&batch).is_ok_and(|header| {
        let covers = |(id, first): &(ProducerId, Offset)| *id == header.producer_id && *first <= header.base_offset;
        !header.attributes.is_control() && aborted.iter().any(covers)
    });
    Ok(Some((batch, is_aborted)))
}

/// The kinds of damage of which at least one instance goes unnoticed.
fn undetected(ending: Ending) -> String {
    let subject = Subject::new(ending);
    for suffix in [".log", ".index", ".timeindex", ".txnindex", ".snapshot"] {
        assert!(subject.with_suffix(suffix).len() >= 3, "{suffix}: {:?}", subject.files.keys());
    }
    assert!(!subject.with_suffix(".vltava_gap").is_empty(), "{:?}", subject.files.keys());
    assert!(subject.view.fetches.iter().any(|(_, is_aborted)| *is_aborted));
    assert!(subject.is_handled(&subject.files, &[]));
    let mut undetected = BTreeSet::new();
    for path in subject.files.keys() {
        for (damage, bytes) in subject.damages(path) {
            let mut files = subject.files.clone();
            files.remove(path);
            files.extend(bytes.map(|bytes| (path.clone(), bytes)));
            if !subject.is_handled(&files, &[path]) {
                undetected.insert(format!("{}: {damage}\n", subject.describe(path)));
            }
        }
    }
    let mut check_group = |name: &str, group: Vec<&String>| {
        for damage in ["missing", "empty", "truncated", "bit flipped", "older"] {
            let mut files = subject.files.clone();
            for path in &group {
                let Some((_, bytes)) = subject.damages(path).into_iter().rfind(|(it, _)| *it == damage) else {
                    continue;
                };
                files.remove(*path);
                files.extend(bytes.map(|bytes| ((*path).clone(), bytes)));
            }
            if !subject.is_handled(&files, &group) {
                undetected.insert(format!("{name}: {damage}\n"));
            }
        }
    };
    check_group("all indexes", subject.with_suffix("index"));
    check_group("all snapshots", subject.with_suffix(".snapshot"));
    check_group("all but the logs", subject.files.keys().filter(|path| !path.ends_with(".log")).collect());
    let logs = subject.with_suffix(".log");
    for (at, path) in logs.iter().enumerate() {
        let mut files = subject.files.clone();
        files.retain(|other, _| !other.starts_with(path.strip_suffix("log").unwrap()));
        // A gap is reported at the segment before it.
        if !subject.is_handled(&files, &logs[at.saturating_sub(1)..=at]) {
            let which = if at == 0 {
                "first"
            } else if at + 1 == logs.len() {
                "last"
            } else {
                "middle"
            };
            undetected.insert(format!("all files of the {which} segment: missing\n"));
        }
    }
    undetected.into_iter().collect()
}

/// Only a scrubber, another replica or the consumer's checksum finds what is listed here.
#[test]
fn damage_after_a_clean_shutdown_is_harmless_or_reported() {
    expect![[r#"
        last log: bit flipped
        sealed log: bit flipped
    "#]]
    .assert_eq(&undetected(Ending::Stopped));
}

/// The checkpoint is outdated and the last segment unflushed. What that loses looks like a torn write, the first segment's
/// disappearance like retention, and an older version of a compacted segment like a compaction that was not durable.
#[test]
fn damage_after_a_kill_is_harmless_or_reported() {
    expect![[r#"
        all files of the first segment: missing
        all files of the last segment: missing
        last log: bit flipped
        last log: empty
        last log: truncated
        sealed log: bit flipped
        sealed log: older
    "#]]
    .assert_eq(&undetected(Ending::Killed));
}

#[test]
fn no_decision_rests_on_a_damaged_header() {
    type Use = fn(&mut Log) -> Result<(), Error>;
    let read: Use =
        |log| log.read(&Range { from: Offset(3), upper: Offset(6), max_bytes: 1, min_one_batch: true }).map(drop);
    let truncate: Use = |log| log.discard(NOW, Span::From(Offset(4)), Reason::Move);
    let cases: [(&str, u64, u8, Use); 5] = [
        ("base offset", 7, 1, read),
        ("last offset", 26, 4, truncate),
        ("sequence", 56, 1, truncate),
        ("timestamp", 41, 2, |log| log.offset_for_timestamp(Timestamp(1020)).map(drop)),
        ("checksum", 17, 1, |log| log.header_at(Offset(2)).map(drop)),
    ];
    for (field, within, mask, decide) in cases {
        for is_damaged in [false, true] {
            let mut writer = Writer::new(1);
            writer.log.set_config(Arc::new(Config::default()));
            [1, 1, 1, 2, 2, 2].into_iter().for_each(|producer| writer.produce(producer, false));
            writer.log.stop().unwrap();
            writer.sync();
            let checkpoint = Checkpoint::of(&writer.log, true);
            let mut log = checkpoint.recover(&writer.disk, Config::default(), Trust::Stopped).unwrap().0;
            if is_damaged {
                writer.disk.rot("t-0/00000000000000000000.log", log.size_bytes() / 3 + within, mask);
            }
            assert_eq!(matches!(decide(&mut log), Err(Error::Corrupt { .. })), is_damaged, "{field}");
        }
    }
}

#[test]
fn a_damaged_batch_after_a_read_does_not_hide_its_aborted_records() {
    let mut writer = Writer::new(1);
    writer.log.set_config(Arc::new(Config::default()));
    (0..3).for_each(|_| writer.produce(1, false));
    writer.produce(2, true);
    let position = writer.log.size_bytes();
    writer.produce(1, false);
    writer.end_transaction(2, false);
    // Offset 4 becomes 0.
    writer.disk.rot("t-0/00000000000000000000.log", position + 7, 4);
    let range =
        Range { from: Offset(0), upper: Offset(6), max_bytes: position.try_into().unwrap(), min_one_batch: true };
    let piece = writer.log.read(&range).unwrap().unwrap();
    assert_eq!(writer.log.aborted_in(Offset(0), &piece).unwrap(), [(ProducerId(2), Offset(3))]);
}

#[test]
fn a_time_index_without_a_summary_does_not_expire_its_segment() {
    let mut writer = Writer::new(1);
    writer.rounds(6);
    writer.log.stop().unwrap();
    writer.sync();
    let path = "t-0/00000000000000000000.timeindex";
    let intact = writer.disk.read_small(path, 1000).unwrap();
    writer.disk.rot(path, intact.len() as u64 - 6, 4);
    let inherited = Checkpoint { evidence: Evidence::default(), ..Checkpoint::of(&writer.log, false) };
    let (_, report) = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap();
    assert!(report.notes.iter().any(|note| note.contains(path)), "{:?}", report.notes);
}

#[test]
fn a_marked_gap_does_not_hide_the_loss_of_the_records_before_it() {
    let subject = Subject::new(Ending::Killed);
    let marker = subject.with_suffix(".vltava_gap")[0].strip_suffix("vltava_gap").unwrap();
    let before = subject.with_suffix(".log").into_iter().rfind(|path| path.as_str() < marker).unwrap();
    let mut files = subject.files.clone();
    files.retain(|path, _| !(path.starts_with(before.strip_suffix("log").unwrap()) && path.ends_with("index")));
    assert!(subject.open(&disk_with(&files)).is_ok());
    files.insert(before.clone(), Vec::new());
    let error = subject.open(&disk_with(&files)).err().expect("records are lost");
    assert!(error.to_string().contains("are missing from the end of the segment"), "{error}");
}

#[test]
fn the_operator_can_accept_the_loss_of_any_segment() {
    for subject in [Ending::Stopped, Ending::Killed].map(Subject::new) {
        for path in subject.with_suffix(".log") {
            for (damage, bytes) in subject.damages(path).into_iter().filter(|(it, _)| *it != "bit flipped") {
                let mut files = subject.files.clone();
                files.remove(path);
                files.extend(bytes.map(|bytes| (path.clone(), bytes)));
                let disk = disk_with(&files);
                let Err(error) = subject.open(&disk) else { continue };
                assert!(error.to_string().contains(ACCEPT_LOSS), "{path} {damage}: {error}");
                disk.write_small(ACCEPT_LOSS, &[], true).unwrap();
                let mut log = subject.open(&disk).unwrap_or_else(|error| panic!("{path} {damage}: {error}"));
                assert!(!disk.exists(ACCEPT_LOSS));
                for other in subject.with_suffix(".log").into_iter().filter(|other| *other != path) {
                    assert_eq!(
                        disk.read_small(other, usize::MAX).as_ref(),
                        Ok(&subject.files[other]),
                        "{path} {damage}"
                    );
                }
                let checkpoint = Checkpoint::of(&log, false);
                let after = disk_with(&self::files(&disk));
                let mut reopened = checkpoint.recover(&after, config(), Trust::Killed).unwrap().0;
                assert_eq!(View::of(&mut reopened).unwrap(), View::of(&mut log).unwrap(), "{path} {damage}");
            }
        }
    }
}

#[test]
fn a_clean_restart_reads_only_the_end_of_the_log() {
    let subject = Subject::new(Ending::Stopped);
    let open = |evidence| {
        let disk = disk_with(&subject.files);
        let before = disk.counts();
        let (_, report) =
            Checkpoint { evidence, ..subject.checkpoint.clone() }.recover(&disk, config(), Trust::Stopped).unwrap();
        assert_eq!((report.notes, files(&disk)), (Vec::new(), subject.files.clone()));
        (report.scanned_bytes, disk.counts().reads - before.reads)
    };
    let (with_summary, without) = (open(subject.checkpoint.evidence), open(Evidence::default()));
    assert_eq!(with_summary.0, without.0);
    assert!(with_summary.1 <= without.1 && without.1 <= with_summary.1 + 8, "{with_summary:?} {without:?}");
    assert!(with_summary.0 < u64::from(config().segment_bytes));
}

#[test]
fn an_abort_between_the_checkpoint_and_a_producer_snapshot_is_not_lost() {
    let mut writer = Writer::new(1);
    writer.produce(2, true);
    let checkpoint = Checkpoint::of(&writer.log, false);
    writer.end_transaction(2, false);
    writer.log.stop().unwrap();
    writer.disk.remove("t-0/00000000000000000000.txnindex").unwrap();
    assert!(writer.log.aborted(Offset(0), Offset(2)).unwrap_err().to_string().contains("0.txnindex"));
    let (log, _) = checkpoint.recover(&writer.disk, config(), Trust::Killed).unwrap();
    assert_eq!(log.aborted(Offset(0), Offset(2)), Ok(vec![(ProducerId(2), Offset(0))]));
}

#[test]
fn a_changed_transaction_index_fails_scrubs_uploads_and_compaction() {
    let mut writer = Writer::new(1);
    writer.rounds(6);
    writer.sync();
    // The first offset of the first aborted transaction.
    writer.disk.rot("t-0/00000000000000000000.txnindex", 17, 1);
    let Writer { mut log, .. } = writer;
    let mut progress = Progress::Continues(ScrubCursor::at(Offset::ZERO));
    while let Progress::Continues(cursor) = progress {
        progress = log.scrubbed(log.scrub(cursor).expect("it finds the damage before the end").run());
    }
    let range = Range { from: Offset::ZERO, upper: log.end_offset(), max_bytes: u32::MAX, min_one_batch: true };
    assert!(log.export(NOW.wall, &range).unwrap_err().to_string().contains("0.txnindex"));
    log.set_config(Arc::new(Config { cleanup: Cleanup { delete: false, compact: true }, ..config() }));
    assert!(tick(&mut log, NOW).unwrap_err().to_string().contains("0.txnindex"));
}

#[test]
fn a_lost_remote_marker_does_not_raise_the_log_start_offset() {
    let mut writer = Writer::new(1);
    let resume = Resume { start: Offset(3), end: Offset(40), producers: &[], epochs: &[] };
    writer.log.discard_and_resume(NOW, &resume, Reason::Uploaded).unwrap();
    writer.disk.remove("t-0/00000000000000000003.vltava_remote").unwrap();
    let (log, _) = Checkpoint::of(&writer.log, true).recover(&writer.disk, config(), Trust::Stopped).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (Offset(3), Offset(40)));
}

#[test]
fn only_another_replica_can_refill_a_missing_directory() {
    let mut checkpoint = Subject::new(Ending::Stopped).checkpoint;
    let error = checkpoint.recover(&MemoryDisk::new(1), config(), Trust::Stopped).err().unwrap();
    assert!(error.to_string().contains(ACCEPT_LOSS), "{error}");
    let accepted = disk_with(&Files::from([(ACCEPT_LOSS.to_owned(), Vec::new())]));
    assert!(checkpoint.recover(&accepted, config(), Trust::Stopped).is_ok());
    checkpoint.evidence.is_only_replica = false;
    assert!(checkpoint.recover(&MemoryDisk::new(1), config(), Trust::Stopped).is_ok());
}

/// Retention, compaction and truncation follow the checkpoint, and a crash interrupts them at some disk operation.
#[test]
fn an_outdated_summary_raises_no_false_alarm() {
    for seed in 0..400 {
        let (mut writer, mut rng) = (Writer::new(seed), Rng::new(seed));
        let is_only_replica = rng.one_in(2);
        writer.rounds(6);
        writer.sync();
        let mut checkpoint = Checkpoint::of(&writer.log, false);
        checkpoint.evidence.is_only_replica = is_only_replica;
        writer.rounds(usize::try_from(rng.below(4)).unwrap());
        let cleanup = Cleanup { delete: true, compact: rng.one_in(2) };
        let retention_bytes = rng.one_in(2).then(|| rng.below(4000));
        let changed = Config { cleanup, retention_bytes, file_delete_delay_ms: rng.below(2), ..config() };
        writer.log.set_config(Arc::new(changed));
        let operation = [Operation::Rename, Operation::Remove][usize::from(rng.one_in(2))];
        let after = u32::try_from(rng.below(30)).unwrap();
        let kind = ErrorKind::Failed;
        writer.disk.inject(Fault { operation, path: String::new(), kind, after, times: u32::MAX, torn_bytes: 0 });
        let end = Offset(rng.below(60).cast_signed());
        let truncates = !is_only_replica && rng.one_in(2);
        writer.log.set_unclean_epoch(LeaderEpoch(99));
        let truncated = if truncates { writer.log.discard(NOW, Span::From(end), Reason::Diverged) } else { Ok(()) };
        drop(truncated.and_then(|()| (0..2).try_for_each(|_| tick(&mut writer.log, NOW))));
        let Writer { disk, log, .. } = writer;
        drop(log);
        disk.clear_faults();
        let trust = if rng.one_in(2) { Trust::Killed } else { Trust::PowerLost };
        if trust == Trust::PowerLost {
            disk.lose_power();
        }
        let without = Checkpoint { evidence: Evidence::default(), ..checkpoint.clone() };
        let view = |checkpoint: Checkpoint| {
            let recovered = checkpoint.recover(&disk_with(&files(&disk)), config(), trust);
            let (mut log, _) = recovered.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            assert_eq!(scrub_error(&log), None, "seed {seed}");
            View::of(&mut log).unwrap()
        };
        assert_eq!(view(checkpoint), view(without), "seed {seed}");
    }
}

/// Its second segment begins at offset 11 with two markers, which `count` records of `producer` follow.
fn with_leading_markers(producer: i64, count: usize) -> Writer {
    let mut writer = Writer::new(0);
    (0..11).for_each(|at| writer.produce(2 + at % 2, true));
    [2, 3].into_iter().for_each(|producer| writer.end_transaction(producer, true));
    (0..count).for_each(|_| writer.produce(producer, false));
    writer.sync();
    writer
}

const AFTER_MARKERS: &str = "t-0/00000000000000000011.log";

fn scrub_error(log: &Log) -> Option<Error> {
    let mut cursor = ScrubCursor::at(Offset(0));
    loop {
        match log.scrubbed(log.scrub(cursor)?.run()) {
            Progress::Continues(next) => cursor = next,
            Progress::Damaged(error) => return Some(error),
        }
    }
}

#[test]
fn a_segment_of_another_log_is_found_although_it_begins_with_the_same_markers() {
    for count in [3, 15] {
        let (mut own, other) = (with_leading_markers(4, count), with_leading_markers(5, count));
        let checkpoint = Checkpoint::of(&own.log, false);
        let recover = |disk| checkpoint.recover(&disk_with(&files(disk)), config(), Trust::Killed).map(drop);
        assert!(recover(&own.disk).is_ok() && scrub_error(&own.log).is_none());
        let foreign = files(&other.disk).remove(AFTER_MARKERS).unwrap();
        assert_eq!(foreign[..150], files(&own.disk)[AFTER_MARKERS][..150]);
        own.disk.open(AFTER_MARKERS, log::Open::Write).unwrap().write_at(0, &[&foreign]).unwrap();
        assert!(recover(&own.disk).is_err(), "{count} records");
        assert!(scrub_error(&own.log).unwrap().to_string().contains("another log"));
        assert!(own.log.check_stored_batch(Offset(14)).is_err());
    }
}

#[test]
fn a_segment_of_another_log_is_found_if_only_one_of_them_begins_with_markers() {
    let mut plain = Writer::new(0);
    (0..30).for_each(|_| plain.produce(5, false));
    plain.sync();
    let marked = with_leading_markers(4, 15);
    for (own, other) in [(&plain, &marked), (&marked, &plain)] {
        let mut found = files(&own.disk);
        found.extend(files(&other.disk).into_iter().filter(|(path, _)| path.contains("011.")));
        let recovered = Checkpoint::of(&own.log, false).recover(&disk_with(&found), config(), Trust::Killed);
        assert!(recovered.map(drop).unwrap_err().to_string().contains("another log"));
    }
}

#[test]
fn a_truncation_forgets_the_batch_after_the_leading_markers() {
    for end in [12, 13] {
        let mut writer = with_leading_markers(4, 3);
        writer.log.discard(NOW, Span::From(Offset(end)), Reason::Move).unwrap();
        (0..3).for_each(|_| writer.produce(5, false));
        writer.sync();
        assert!(scrub_error(&writer.log).is_none());
        let (log, _) = Checkpoint::of(&writer.log, false).recover(&writer.disk, config(), Trust::Killed).unwrap();
        assert_eq!(log.summary(), writer.log.summary());
    }
}

#[test]
fn a_compaction_after_the_checkpoint_is_no_damage_although_the_policy_has_changed_since() {
    let mut writer = Writer::new(0);
    (0..40).for_each(|_| writer.produce(1, false));
    writer.sync();
    let mut checkpoint = Checkpoint::of(&writer.log, false);
    checkpoint.evidence.is_only_replica = false;
    checkpoint.evidence.committed_offset = Some(Offset(40));
    writer.log.set_config(Arc::new(Config { cleanup: Cleanup { delete: false, compact: true }, ..config() }));
    let before = files(&writer.disk);
    writer.tick();
    writer.sync();
    let first = "t-0/00000000000000000000.log";
    assert_ne!(files(&writer.disk)[first][..8], before[first][..8]);
    let (log, _) = checkpoint.recover(&writer.disk, config(), Trust::Killed).unwrap();
    assert_eq!(log.end_offset(), Offset(40));
}
