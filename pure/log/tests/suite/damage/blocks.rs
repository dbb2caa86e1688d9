//! An only replica serves a batch of a damaged segment only if the digest of its block confirms it.

use super::segment_list::compacted;
use super::*;
use log::RemoteConfig;
use log::repair::{Action, Step};

const FIRST: &str = "t-0/00000000000000000000.log";
const BLOCKS: &str = "t-0/00000000000000000000.vltava_blocks";

/// Positions in a batch. Those of numbers are of their lowest byte.
const BASE_OFFSET: usize = 7;
const LENGTH: usize = 11;
const EPOCH: usize = 15;
const MAGIC: usize = 16;
const CRC: usize = 20;
const VALUE: usize = 80;

/// Eight such values fill a block.
const LARGE: usize = 32 << 10;

/// The index of a batch in the first segment, a position in that batch, and a mask.
type Flip = (usize, usize, u8);

/// A closed log whose batches have one record each.
struct Closed {
    files: Files,
    checkpoint: Checkpoint,
}

impl Writer {
    fn with_large_segments() -> Writer {
        let mut writer = Writer::new(1);
        writer.log.set_config(Arc::new(Config::default()));
        writer
    }

    fn put(&mut self, keys: impl IntoIterator<Item = i64>, value_bytes: usize) {
        for key in keys {
            let mut builder = Builder::new(Template::default());
            let value = self.log.end_offset().0.to_be_bytes().repeat(value_bytes / 8);
            builder.append(Timestamp(1000), Some(&key.to_be_bytes()), Some(&value), &[]);
            self.append(builder.finish(), Origin::Client);
        }
    }

    /// Seals the first segment, and compacts away the offsets in `removed`.
    fn remove(&mut self, removed: &[i64]) {
        self.log.seal(NOW).unwrap();
        self.put(removed.iter().copied(), 24);
        self.log.seal(NOW).unwrap();
        self.log.set_config(Arc::new(compacted()));
        (0..3).for_each(|_| self.tick());
    }

    fn scrub(&mut self) {
        let mut cursor = ScrubCursor::at(Offset::ZERO);
        while let Some(done) = self.log.scrub(cursor).map(log::repair::Scrub::run) {
            if done.has_new_digest() {
                self.log.adopt_digest(&done);
            }
            let Progress::Continues(next) = self.log.scrubbed(done) else { panic!("the log is intact") };
            cursor = next;
        }
    }

    fn restart(&mut self) {
        self.log = self.close().recover(&self.disk, Config::default(), Trust::Stopped).unwrap().0;
    }

    fn closed(&mut self) -> Closed {
        Closed { checkpoint: self.close(), files: files(&self.disk) }
    }
}

impl Closed {
    /// The first segment has the offsets below `count`, except for the `removed` ones.
    fn new(count: i64, value_bytes: usize, removed: &[i64]) -> Closed {
        let mut writer = Writer::with_large_segments();
        writer.put(0..count, value_bytes);
        if !removed.is_empty() {
            writer.remove(removed);
        }
        writer.closed()
    }

    fn flipped(&self, flips: &[Flip]) -> Files {
        let mut files = self.files.clone();
        let segment = files.get_mut(FIRST).unwrap();
        let size = record::Header::parse(segment).unwrap().size_bytes();
        flips.iter().for_each(|(batch, within, mask)| segment[batch * size + within] ^= mask);
        files
    }

    /// The unreadable offsets. All other records are served at their own offsets, also after a restart and after giving up those.
    #[track_caller]
    fn check(&self, files: &Files) -> Vec<(i64, i64)> {
        let segments = self.files.iter().filter(|(path, _)| path.ends_with(".log"));
        let written = segments.flat_map(|(_, bytes)| Batches::new(bytes).flatten());
        let written = BTreeMap::from_iter(written.map(|(header, batch)| (header.base_offset, batch)));
        let disk = disk_with(files);
        let mut log = self.checkpoint.serve(&disk, Trust::Stopped).unwrap();
        let lost = log.damaged_offsets();
        let check = |log: &mut Log| {
            for from in (0..log.end_offset().0).map(Offset) {
                let served = fetch(log, from).ok().flatten().map(|it| it.0).unwrap_or_default();
                let first = record::Header::parse(&served).ok().filter(|header| header.record_count > 0);
                let base = first.map(|header| header.base_offset);
                assert!(base.is_none_or(|it| written.get(&it) == Some(&&served[..])), "a wrong batch is at {base:?}");
                let is_kept = written.contains_key(&from) && !lost.iter().any(|it| it.contains(&from));
                assert!(!is_kept || base == Some(from), "offset {from} is lost without a report");
            }
        };
        check(&mut log);
        let restarted = Checkpoint::of(&log, true);
        assert_eq!(restarted.serve(&disk, Trust::Stopped).unwrap().damaged_offsets(), lost);
        check(&mut restarted.give_up(&disk));
        lost.into_iter().map(|it| (it.start.0, it.end.0)).collect()
    }

    #[track_caller]
    fn lost(&self, flips: &[Flip]) -> Vec<(i64, i64)> {
        self.check(&self.flipped(flips))
    }
}

#[test]
fn a_second_damage_does_not_hide_a_batch_that_has_moved_into_a_gap() {
    // Offset 5 becomes 4.
    let flips = [(1, VALUE, 1), (4, BASE_OFFSET, 1)];
    assert_eq!(Closed::new(10, 24, &[4]).lost(&flips), [(0, 11)]);
    assert_eq!(Closed::new(30, LARGE, &[4]).lost(&flips), [(0, 9)]);
}

#[test]
fn a_batch_does_not_move_into_the_offsets_of_damaged_ones() {
    let closed = Closed::new(10, 24, &[]);
    // Offset 3 becomes 2.
    assert_eq!(closed.lost(&[(1, VALUE, 1), (2, VALUE, 1), (3, BASE_OFFSET, 1)]), [(0, 10)]);
    // Offset 7 becomes 4, directly behind illegible headers.
    assert_eq!(
        closed.lost(&[(3, MAGIC, 1), (4, MAGIC, 1), (5, MAGIC, 1), (6, MAGIC, 1), (7, BASE_OFFSET, 3)]),
        [(0, 10)]
    );
}

/// Most flips are in the lowest bits of base offsets, which keep a batch near its place.
fn check_random_flips(closed: &Closed, batches: u64, seeds: u64) {
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let mut below = |bound: u64| usize::try_from(rng.below(bound)).unwrap();
        let flips = Vec::from_iter((0..2 + seed % 2).map(|_| match below(8) {
            0..4 => (below(batches), BASE_OFFSET, 1 << below(3)),
            4 => (below(batches), VALUE, 1),
            5 => (below(batches), [LENGTH, EPOCH, MAGIC, CRC][below(4)], 1 << below(8)),
            _ => (below(batches), below(record::HEADER_BYTES as u64), 1 << below(8)),
        }));
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| closed.lost(&flips)));
        assert!(result.is_ok(), "seed {seed}: {flips:?}");
    }
}

#[test]
fn no_two_or_three_flips_move_a_batch_of_a_small_segment() {
    check_random_flips(&Closed::new(10, 24, &[]), 10, 600);
    check_random_flips(&Closed::new(14, 24, &[0, 3, 4, 7, 10]), 9, 600);
}

#[test]
fn no_two_or_three_flips_move_a_batch_of_a_segment_with_several_blocks() {
    check_random_flips(&Closed::new(16, LARGE, &[0, 3, 4, 11, 13]), 11, 24);
}

#[test]
fn a_flip_that_puts_one_batch_in_doubt_costs_only_that_batch() {
    let closed = Closed::new(12, 24, &[4, 6]);
    for bit in 0..8 * record::HEADER_BYTES {
        // The batch at offset 5 lies between two gaps.
        let lost = closed.lost(&[(4, bit / 8, 1 << (bit % 8))]);
        assert!(lost == [(4, 7)] || bit / 8 == BASE_OFFSET && bit % 8 < 3, "bit {bit}: {lost:?}");
    }
}

#[test]
fn damage_that_the_digest_cannot_locate_costs_its_block() {
    let mut writer = Writer::with_large_segments();
    for keys in [0..12, 12..30] {
        writer.put(keys, LARGE);
        writer.restart();
    }
    let closed = writer.closed();
    assert_eq!(closed.lost(&[(14, VALUE, 1), (21, CRC, 1)]), [(14, 15), (21, 22)]);
    // A shutdown ends a block.
    assert_eq!(closed.lost(&[(9, CRC, 1), (9, VALUE, 1), (21, VALUE, 1)]), [(8, 12), (21, 22)]);
    let mut files = closed.files.clone();
    files.get_mut(FIRST).unwrap().truncate(15 * LARGE);
    assert_eq!(closed.check(&files), [(12, 30)]);
}

#[test]
fn a_log_that_fails_while_it_runs_loses_only_the_damaged_block() {
    let mut writer = Writer::with_large_segments();
    writer.put(0..10, LARGE);
    writer.tick();
    writer.put(10..30, LARGE);
    writer.sync();
    let size = writer.log.size_bytes() / 30;
    [CRC, VALUE].into_iter().for_each(|within| writer.disk.rot(FIRST, 17 * size + within as u64, 1));
    let log = Checkpoint::after(&mut writer.log).unwrap().serve(&writer.disk, Trust::Killed).unwrap();
    assert_eq!(log.damaged_offsets(), [Offset(16)..Offset(24)]);
}

/// It is in the second block, and the batch's header cannot be derived.
const UNLOCATED: [Flip; 2] = [(9, CRC, 1), (9, VALUE, 1)];

#[test]
fn a_hole_that_another_copy_can_fill_stays_smaller_than_its_block() {
    let closed = Closed::new(30, LARGE, &[]);
    let disk = disk_with(&closed.flipped(&UNLOCATED));
    let holes = |is_only_replica: bool, uploads: bool| {
        let config = Config { remote: RemoteConfig { uploads, ..RemoteConfig::default() }, ..Config::default() };
        let recovery = closed.checkpoint.recovery(&disk, config, Trust::Stopped);
        let evidence = Evidence { is_only_replica, ..closed.checkpoint.evidence };
        let step = Step { recovery, evidence, fingerprints: closed.checkpoint.list.clone(), action: Action::Survey };
        Vec::from_iter(step.run(None).unwrap().survey.damage().map(|it| (it.start.0, it.end.0)))
    };
    assert_eq!([holes(true, false), holes(true, true), holes(false, false)], [[(8, 16)], [(9, 10)], [(9, 10)]]);
}

#[test]
fn a_stale_or_damaged_file_of_blocks_condemns_nothing() {
    let closed = Closed::new(30, LARGE, &[]);
    let own = &closed.files[BLOCKS];
    // Another release has truncated the segment and appended other batches, or has compacted it.
    let mut diverged = Writer::with_large_segments();
    diverged.put((0..10).chain(50..70), LARGE);
    let stale = [diverged.closed(), Closed::new(30, LARGE, &[2])].map(|it| it.files[BLOCKS].clone());
    let mut flipped = own.clone();
    flipped[13] ^= 1;
    for blocks in stale.into_iter().chain([flipped, own[..17].to_vec(), Vec::new()]) {
        let with_blocks = |mut files: Files| {
            files.insert(BLOCKS.to_owned(), blocks.clone());
            closed.check(&files)
        };
        assert_eq!(with_blocks(closed.flipped(&[])), []);
        assert_eq!(with_blocks(closed.flipped(&[(20, VALUE, 1)])), [(20, 21)]);
        assert_eq!(with_blocks(closed.flipped(&UNLOCATED)), [(9, 10)]);
    }
}

#[test]
fn a_scrub_adds_the_blocks_that_a_full_disk_or_another_program_has_left_out() {
    // The last segment takes several jobs to scrub.
    for (count, has_digest) in [(30, true), (30, false), (140, true)] {
        let mut writer = Writer::with_large_segments();
        let (operation, path, kind) = (Operation::Write, "vltava_blocks".to_owned(), ErrorKind::Full);
        writer.disk.inject(Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 5 });
        writer.put(0..count, LARGE);
        writer.tick();
        writer.scrub();
        let mut checkpoint = writer.close();
        if !has_digest {
            (checkpoint.evidence, checkpoint.list) = Default::default();
        }
        writer.disk.clear_faults();
        writer.log = checkpoint.recover(&writer.disk, Config::default(), Trust::Stopped).unwrap().0;
        writer.scrub();
        let writes = writer.disk.counts().writes;
        writer.scrub();
        assert_eq!(writer.disk.counts().writes, writes, "the file is complete");
        writer.put(count..count + 10, LARGE);
        let later = usize::try_from(count).unwrap() + 1;
        let flips = [UNLOCATED, UNLOCATED.map(|(_, within, mask)| (later, within, mask))];
        assert_eq!(writer.closed().lost(flips.as_flattened()), [(8, 16), (count, count + 8)]);
    }
}

#[test]
fn only_a_segment_of_more_than_one_block_has_a_file_and_it_is_deleted_with_the_segment() {
    let mut writer = Writer::with_large_segments();
    writer.put(0..7, LARGE);
    writer.restart();
    writer.scrub();
    assert!(!writer.disk.exists(BLOCKS));
    writer.put(7..10, LARGE);
    assert!(!writer.disk.exists(BLOCKS), "an append does not write it");
    writer.log.seal(NOW).unwrap();
    assert!(writer.disk.exists(BLOCKS));
    writer.log.discard(NOW, Span::Before(Offset(10)), Reason::DeleteRecords).unwrap();
    writer.sync();
    writer.tick();
    assert!(!writer.disk.exists(FIRST) && !writer.disk.exists(BLOCKS));
}
