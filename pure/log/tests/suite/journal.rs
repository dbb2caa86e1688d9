//! The journal: what is durable survives a power loss, and a replay never brings back or overwrites anything.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use log::journal::{Commit, FILES, Journal, Refusal, Retire};
use log::{
    Config, Disk, DiskFile, DynDisk, ErrorKind, Evidence, Fault, Identity, Log, MemoryDisk, Open, Operation, Origin,
    Reason, Receipt, Recovery, SegmentList, Span, SyncJob, Trust,
};
use record::{Batches, Builder, Rules, Template};
use std::sync::Arc;
use types::{LeaderEpoch, Now, Offset, Rng, Timestamp, Uuid};

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// The logs of one log directory. Each batch has one record.
struct World {
    disk: MemoryDisk,
    journal: Journal,
    logs: Vec<Log>,
    appended: u64,
}

fn config() -> Arc<Config> {
    Arc::new(Config { segment_bytes: 40_000, flush_messages: None, ..Config::default() })
}

fn identity(at: usize) -> Identity {
    Identity { folder: format!("t-{at}").into(), topic: Uuid([1; 16]) }
}

impl World {
    fn new(seed: u64, count: usize) -> World {
        let disk = MemoryDisk::new(seed);
        let create = |at| Log::create(DynDisk::new(&disk), identity(at), config(), Now::default());
        let (logs, journal) = ((0..count).map(create).collect(), Journal::open(&DynDisk::new(&disk), seed).unwrap().0);
        World { disk, journal, logs, appended: 0 }
    }

    /// Each log has synced one record, and has another that is not durable.
    fn enrolled(count: usize) -> World {
        let mut world = World::new(1, count);
        for at in 0..count {
            world.append(at, 10);
            world.sync(at);
            world.append(at, 10);
        }
        world
    }

    /// Returns the checksum of the new batch, which differs from all others.
    fn append(&mut self, at: usize, bytes: usize) -> u32 {
        self.appended += 1;
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(0), Some(&self.appended.to_be_bytes()), Some(&vec![b'x'; bytes]), &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        self.logs[at].append(Now::default(), &mut batches, LeaderEpoch(0), Origin::Client).unwrap();
        batches[0].header.crc
    }

    fn sync(&mut self, at: usize) {
        let job = self.logs[at].start_sync_for(&self.journal);
        self.logs[at].sync_done(job.run()).unwrap();
    }

    fn start_commit(&mut self) -> (Commit, Vec<(usize, Receipt)>) {
        let entries = self
            .logs
            .iter_mut()
            .enumerate()
            .filter_map(|(at, log)| Some((at, log.journal_entry().or_else(|| log.sync_entry())?)));
        let (entries, receipts) = entries.map(|(at, (entry, receipt))| (entry, (at, receipt))).unzip();
        (self.journal.commit(entries), receipts)
    }

    fn finish_commit(&mut self, (commit, receipts): (Commit, Vec<(usize, Receipt)>)) -> log::journal::Committed {
        let done = commit.run();
        receipts.into_iter().filter(|_| done.result.is_ok()).for_each(|(at, receipt)| self.logs[at].journaled(receipt));
        done
    }

    fn commit(&mut self) -> Result<(), Refusal> {
        let commit = self.start_commit();
        self.finish_commit(commit).result
    }

    fn restart(&mut self, trust: Trust) {
        let points = Vec::from_iter(self.logs.drain(..).map(|log| log.synced_offset()));
        if trust == Trust::PowerLost {
            self.disk.lose_power();
        }
        self.journal = Journal::open(&DynDisk::new(&self.disk), 0).unwrap().0;
        for (at, recovery_point) in points.into_iter().enumerate() {
            self.journal.complete_replay(&identity(at).folder).unwrap();
            let recovery = self.recovery(at, trust, recovery_point);
            self.logs.push(recovery.run(Evidence::default(), &SegmentList::default(), None).unwrap().0);
        }
    }

    fn recovery(&self, at: usize, trust: Trust, recovery_point: Offset) -> Recovery {
        Recovery {
            disk: DynDisk::new(&self.disk),
            identity: identity(at),
            config: config(),
            now: Now::default(),
            trust,
            recovery_point,
            start_offset: Offset::ZERO,
            cleaned_to: Offset::ZERO,
        }
    }

    /// Recovers an only replica without a checkpoint after a power loss. Returns its end and its unreadable offsets.
    fn recover_despite_damage(&mut self) -> (i64, Vec<i64>) {
        self.logs.clear();
        self.disk.lose_power();
        Journal::open(&DynDisk::new(&self.disk), 0).unwrap();
        let (evidence, list) = (Evidence { is_only_replica: true, ..Evidence::default() }, SegmentList::default());
        // The evidence outlasts a failed recovery and another power loss.
        assert!(self.recovery(0, Trust::PowerLost, Offset::ZERO).run(evidence, &list, None).is_err());
        self.disk.lose_power();
        Journal::open(&DynDisk::new(&self.disk), 0).unwrap();
        let (log, _) = self.recovery(0, Trust::PowerLost, Offset::ZERO).run_despite_damage(evidence, &list).unwrap();
        assert!(self.disk.files().into_iter().all(|(path, _)| !path.contains("vltava_durable")));
        (log.end_offset().0, log.damaged_offsets().iter().flat_map(|range| range.start.0..range.end.0).collect())
    }

    fn checksums(&self, at: usize) -> Vec<u32> {
        let is_segment = |path: &str| path.starts_with(&format!("t-{at}/")) && path.ends_with(".log");
        let segments = self.disk.files().into_iter().filter(|(path, _)| is_segment(path));
        let bytes = Bytes::from_iter(segments.flat_map(|(_, bytes)| bytes));
        Batches::new(&bytes).map(|batch| batch.unwrap().0.crc).collect()
    }

    fn journal_files(&self) -> Vec<String> {
        self.disk.files().into_iter().map(|(path, _)| path).filter(|path| path.contains("vltava_journal")).collect()
    }

    /// Cuts off the second record of the first log, as a power loss may.
    fn lose_second_record(&self) {
        let file = self.disk.open(SEGMENT, Open::Write).unwrap();
        file.truncate(file.length().unwrap() / 2).unwrap();
    }
}

fn fault(operation: Operation, path: &str, kind: ErrorKind, times: u32) -> Fault {
    Fault { operation, path: path.to_owned(), kind, after: 0, times, torn_bytes: 20 }
}

#[test]
fn one_sync_makes_many_logs_durable() {
    let mut world = World::enrolled(15);
    let before = world.disk.counts().syncs;
    assert_eq!((world.commit(), world.disk.counts().syncs - before), (Ok(()), 1));
    assert!(world.logs.iter().all(|log| (log.synced_offset(), log.durable_offset()) == (Offset(1), Offset(2))));
    world.restart(Trust::PowerLost);
    assert!(world.logs.iter().all(|log| log.end_offset() == Offset(2)));
}

#[test]
fn a_large_append_and_a_new_segment_need_their_own_sync() {
    let mut world = World::enrolled(1);
    assert!(world.logs[0].fits_journal());
    world.append(0, 10_000);
    assert!(!world.logs[0].fits_journal());
    world.sync(0);
    world.logs[0].seal(Now::default()).unwrap();
    world.append(0, 10);
    assert!(!world.logs[0].fits_journal());
    world.sync(0);
    world.append(0, 10);
    assert!(world.logs[0].fits_journal());
    assert_eq!(world.journal_files().len(), 1, "the marker of the sealed segment is gone");
}

#[test]
fn a_clean_stop_and_an_idle_period_leave_no_journal() {
    let mut world = World::enrolled(1);
    world.commit().unwrap();
    world.journal.expire().unwrap().run().unwrap();
    assert!(world.journal.expire().is_none() && !FILES.iter().any(|name| world.disk.exists(name)));
    world.append(0, 10);
    world.commit().unwrap();
    world.sync(0);
    world.logs[0].stop().unwrap();
    world.journal.close().unwrap();
    assert_eq!(world.journal_files(), [""; 0]);
}

#[test]
fn nothing_is_replayed_after_another_broker_has_opened_the_log() {
    let mut world = World::enrolled(1);
    world.commit().unwrap();
    world
        .journal_files()
        .iter()
        .filter(|path| path.ends_with(".deleted"))
        .for_each(|path| world.disk.remove(path).unwrap());
    world.lose_second_record();
    world.restart(Trust::Killed);
    assert_eq!(world.logs[0].end_offset(), Offset(1));
}

#[test]
fn a_deleted_marker_is_replaced() {
    let mut world = World::enrolled(1);
    world.disk.remove(&world.journal_files()[0]).unwrap();
    world.logs[0].tick(Now::default(), &mut Vec::new()).unwrap();
    assert!(!world.logs[0].fits_journal());
    world.sync(0);
    assert_eq!(world.journal_files().len(), 1);
}

#[test]
fn a_replay_that_lacks_space_keeps_the_journal_until_it_succeeds() {
    let mut world = World::enrolled(1);
    world.commit().unwrap();
    world.lose_second_record();
    world.disk.inject(fault(Operation::Write, SEGMENT, ErrorKind::Full, 2));
    let (journal, replayed) = Journal::open(&DynDisk::new(&world.disk), 0).unwrap();
    assert_eq!(replayed.failed["t-0"].kind, ErrorKind::Full);
    journal.expire().unwrap().run().unwrap();
    assert_eq!(journal.complete_replay("t-0").unwrap_err().kind, ErrorKind::Full);
    assert!(journal.close().is_err() && world.disk.exists(FILES[0]));
    journal.complete_replay("t-0").unwrap();
    assert_eq!(world.checksums(0).len(), 2);
}

#[test]
fn a_replay_mends_a_flipped_leader_epoch() {
    let mut world = World::enrolled(1);
    world.commit().unwrap();
    let intact = world.disk.read_small(SEGMENT, 1000).unwrap();
    world.disk.rot(SEGMENT, intact.len() as u64 / 2 + 15, 1);
    world.restart(Trust::Killed);
    assert_eq!(world.disk.read_small(SEGMENT, 1000).unwrap(), intact);
}

#[test]
fn damage_before_a_journaled_record_is_no_torn_write() {
    let mut world = World::enrolled(1);
    world.commit().unwrap();
    world.append(0, 10_000);
    world.sync(0);
    world.append(0, 10);
    world.commit().unwrap();
    world.disk.rot(SEGMENT, 5000, 1);
    assert_eq!(world.recover_despite_damage(), (4, vec![2]));
}

#[test]
fn damage_before_a_recorded_sync_is_no_torn_write() {
    let mut world = World::new(1, 1);
    for _ in 0..2 {
        world.append(0, 10_000);
        world.sync(0);
    }
    assert!(world.logs[0].has_unrecorded_sync());
    world.commit().unwrap();
    assert!(!world.logs[0].has_unrecorded_sync());
    world.disk.rot(SEGMENT, 5000, 1);
    assert_eq!(world.recover_despite_damage(), (2, vec![0]));
}

#[test]
fn a_damaged_frame_costs_only_its_own_records() {
    let mut world = World::new(1, 1);
    world.append(0, 10);
    world.sync(0);
    let synced = world.disk.read_small(SEGMENT, 1000).unwrap();
    for _ in 0..3 {
        world.append(0, 10);
        world.commit().unwrap();
    }
    // The power loss takes the last three records from the segment, and the first of them from the journal too.
    let file = world.disk.open(SEGMENT, Open::Write).unwrap();
    file.truncate(synced.len() as u64).and_then(|()| file.sync()).unwrap();
    world.disk.rot(FILES[0], 60, 1);
    assert_eq!(world.recover_despite_damage(), (4, vec![1]));
}

#[test]
fn a_full_journal_refuses_commits_until_its_segments_are_synced() {
    let (mut world, mut jobs) = (World::enrolled(1), Vec::new());
    let refusal = (0..100).find_map(|_| {
        world.append(0, 10);
        let commit = world.start_commit();
        let done = world.finish_commit(commit);
        jobs.extend(done.retire);
        done.result.err()
    });
    assert_eq!((refusal, jobs.len()), (Some(Refusal::Unavailable), 1));
    jobs.remove(0).run().unwrap();
    assert_eq!(world.commit(), Ok(()));
}

/// Jobs begin and end at random moments, between appends, truncations, failing writes and crashes.
#[test]
fn a_log_keeps_its_durable_records_and_gains_no_others() {
    for seed in 0..150 {
        let (mut world, mut rng) = (World::new(seed, 3), Rng::new(seed));
        let mut below = |limit: usize| usize::try_from(rng.below(limit as u64)).unwrap();
        let mut expected: [Vec<u32>; 3] = Default::default();
        let (mut commit, mut syncs, mut retirements): (_, [Option<SyncJob>; 3], Vec<Retire>) = Default::default();
        for _ in 0..600 {
            let at = below(3);
            match below(100) {
                0..40 => expected[at].push(world.append(at, [10, 300, 3000][below(3)])),
                40..75 => match Option::take(&mut commit) {
                    Some(started) => retirements.extend(world.finish_commit(started).retire),
                    None => commit = Some(world.start_commit()),
                },
                75..88 => match syncs[at].take() {
                    Some(job) => world.logs[at].sync_done(job.run()).unwrap(),
                    None if world.logs[at].fits_journal() || expected[at].is_empty() => {}
                    None => syncs[at] = Some(world.logs[at].start_sync_for(&world.journal)),
                },
                88..94 => retirements.pop().into_iter().for_each(|job| job.run().unwrap()),
                94 => retirements.extend(world.journal.expire()),
                95 => world.disk.inject(fault(Operation::Write, FILES[below(2)], ErrorKind::Failed, 1)),
                96..98 => {
                    let end = expected[at].len().saturating_sub(below(6));
                    let span = Span::From(Offset(end.try_into().unwrap()));
                    world.logs[at].discard(Now::default(), span, Reason::Move).unwrap();
                    expected[at].truncate(end);
                }
                _ => {
                    (commit, syncs, retirements) = Default::default();
                    let durable = Vec::from_iter(world.logs.iter().map(Log::durable_offset));
                    world.restart(if below(3) == 0 { Trust::Killed } else { Trust::PowerLost });
                    for (at, expected) in expected.iter_mut().enumerate() {
                        let found = world.checksums(at);
                        assert!(world.logs[at].end_offset() >= durable[at], "seed {seed}: records are lost");
                        assert!(expected.starts_with(&found), "seed {seed}: the log has other records");
                        *expected = found;
                    }
                }
            }
        }
    }
}
