//! A log's epoch history: no content causes a panic, or changes the leader epochs that recovery finds.

use crate::damage;
use log::{Config, Disk, DynDisk, Evidence, Identity, Log, MemoryDisk, Origin, Recovery, SegmentList, Trust};
use record::{Builder, Rules, Template};
use std::sync::Arc;
use types::{LeaderEpoch, Now, Offset, Rng, Uuid};

pub fn run(rng: &mut Rng) {
    let (memory, config, now) = (MemoryDisk::new(0), Arc::new(Config::default()), Now::default());
    let (disk, identity) = (DynDisk::new(&memory), Identity { folder: "t-0".into(), topic: Uuid([1; 16]) });
    let mut log = Log::create(disk.clone(), identity.clone(), config.clone(), now);
    log.set_replicated(true);
    for epoch in [0, 2, 2, 5] {
        let mut builder = Builder::new(Template::default());
        builder.append(now.wall, None, None, &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).expect("the batch is valid");
        log.append(now, &mut batches, LeaderEpoch(epoch), Origin::Client).expect("the disk works");
    }
    let history = memory.files().into_iter().find(|(path, _)| path.contains("vltava_epochs"));
    let (path, mut bytes) = history.expect("the log is replicated");
    damage::damage(rng, &mut bytes, 0);
    disk.write_small(&path, &bytes, false).expect("the disk works");

    let [recovery_point, start_offset, cleaned_to] = [Offset::ZERO; 3];
    let trust = *crate::pick(rng, &[Trust::Killed, Trust::PowerLost]);
    let recovery = Recovery { disk, identity, config, now, trust, recovery_point, start_offset, cleaned_to };
    let evidence = Evidence { committed_offset: Some(Offset::ZERO), ..Evidence::default() };
    let (recovered, _) = recovery.run(evidence, &SegmentList::default(), None).expect("it opens");
    assert_eq!(recovered.epochs(), log.epochs(), "{bytes:?}");
}
