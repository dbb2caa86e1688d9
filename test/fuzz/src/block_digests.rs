//! A segment's file of block digests: no content causes a panic, or makes a damaged segment lose an intact batch.

use crate::damage;
use log::repair::{Progress, ScrubCursor};
use log::{Config, Disk, DynDisk, Evidence, Identity, Log, MemoryDisk, Origin, Recovery, Trust};
use record::{Builder, Rules, Template};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, Offset, Rng, Timestamp, Uuid};

const NOW: Now = Now { at: Instant(0), wall: Timestamp(1000) };
const SEGMENT: &str = "t-0/00000000000000000000.log";
const BLOCKS: &str = "t-0/00000000000000000000.vltava_blocks";

pub fn run(rng: &mut Rng) {
    // A segment with several blocks is large.
    if !rng.one_in(64) {
        return;
    }
    let (memory, config) = (MemoryDisk::new(0), Arc::new(Config::default()));
    let (disk, identity) = (DynDisk::new(&memory), Identity { folder: "t-0".into(), topic: Uuid([1; 16]) });
    let mut log = Log::create(disk.clone(), identity.clone(), config.clone(), NOW);
    let mut positions = Vec::new();
    for value_bytes in [256 << 10, 10, 10, 10] {
        let mut builder = Builder::new(Template::default());
        builder.append(NOW.wall, None, Some(&vec![b'v'; value_bytes]), &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).expect("the batch is valid");
        log.append(NOW, &mut batches, LeaderEpoch(0), Origin::Client).expect("the disk works");
        log.save_blocks();
        positions.push(log.size_bytes() - 1);
    }
    log.stop().expect("the disk works");

    let mut blocks = disk.read_small(BLOCKS, usize::MAX).expect("the segment has several blocks");
    damage::damage(rng, &mut blocks, 0);
    disk.write_small(BLOCKS, &blocks, false).expect("the disk works");
    let damaged = *crate::pick(rng, &[0_u8, 1, 2, 3]);
    memory.rot(SEGMENT, positions[usize::from(damaged)], 1);
    let mut progress = Progress::Continues(ScrubCursor::at(Offset::ZERO));
    let error = loop {
        match progress {
            Progress::Continues(cursor) => {
                progress = log.scrubbed(log.scrub(cursor).expect("it finds the damage before the end").run());
            }
            Progress::Damaged(error) => break error,
        }
    };

    let evidence =
        Evidence { summary: Some(log.summary().interrupted()), is_only_replica: true, ..Evidence::default() };
    let [recovery_point, start_offset, cleaned_to] = [log.end_offset(), Offset::ZERO, Offset::ZERO];
    let trust = Trust::Killed;
    let recovery = Recovery { disk, identity, config, now: NOW, trust, recovery_point, start_offset, cleaned_to };
    let (log, _) = recovery.run_despite_damage(evidence, &log.segment_list_after(&error)).expect("it opens");
    let offset = Offset(damaged.into());
    assert_eq!(log.damaged_offsets(), Vec::from_iter(Some(offset..offset.next())), "{blocks:?}");
}
