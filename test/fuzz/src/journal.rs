//! The replay of a journal: no damage of its file causes a panic, or writes other bytes to a segment than it had. Those that
//! neither file has any more become zeros.

use log::journal::{FILES, Journal};
use log::{Config, Disk, DiskFile, DynDisk, Identity, Log, MemoryDisk, Open, Origin};
use record::{Builder, Rules, Template};
use types::{LeaderEpoch, Now, Rng, Timestamp, Uuid};

const SEGMENT: &str = "t-0/00000000000000000000.log";
const WORKS: &str = "the disk has no faults";

pub fn run(rng: &mut Rng) {
    let memory = MemoryDisk::new(0);
    let disk = DynDisk::new(&memory);
    let (journal, _) = Journal::open(&disk, rng.next_u64()).expect(WORKS);
    let identity = Identity { folder: "t-0".into(), topic: Uuid([1; 16]) };
    let mut log = Log::create(disk.clone(), identity, Config::default().into(), Now::default());
    for _ in 0..3 {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(0), None, Some(b"v"), &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).expect("it was just built");
        log.append(Now::default(), &mut batches, LeaderEpoch(0), Origin::Client).expect(WORKS);
        if let Some((entry, receipt)) = log.journal_entry() {
            journal.commit(vec![entry]).run().result.expect(WORKS);
            log.journaled(receipt);
        } else {
            let synced = log.start_sync_for(&journal).run();
            log.sync_done(synced).expect(WORKS);
        }
    }
    let intact = disk.read_small(SEGMENT, 1000).expect(WORKS);
    let journaled = disk.read_small(FILES[0], usize::MAX).expect(WORKS);
    for _ in 0..rng.below(4) {
        memory.rot(FILES[0], 4096 * rng.below(2) + rng.below(120), rng.next_u64().to_be_bytes()[0]);
    }
    let kept = usize::try_from(rng.below(intact.len() as u64)).expect("it is small");
    for (path, length) in [(FILES[0], rng.below(20_000)), (SEGMENT, kept as u64)] {
        disk.open(path, Open::Write).and_then(|file| file.truncate(length)).expect(WORKS);
    }
    Journal::open(&disk, 0).expect(WORKS);
    let replayed = disk.read_small(SEGMENT, 1000).expect(WORKS);
    let hole = kept..replayed[kept..].iter().position(|byte| *byte != 0).map_or(replayed.len(), |zeros| kept + zeros);
    assert!((0..replayed.len()).all(|at| hole.contains(&at) || replayed[at] == intact[at]));
    // The journal lacks the first batch, which was synced.
    if kept >= intact.len() / 3
        && disk.read_small(FILES[0], usize::MAX).expect(WORKS).get(..8192) == journaled.get(..8192)
    {
        assert_eq!(replayed, intact);
    }
}
