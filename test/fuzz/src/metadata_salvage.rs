//! The metadata log of the only voter: whatever the damage, its salvage returns no record that was not written there.

use crate::damage;
use broker::log::{Disk, DynDisk, MemoryDisk, Trust};
use broker::quorum::{Salvage, SalvageConfig};
use bytes::Bytes;
use record::{Builder, Template};
use types::{LeaderEpoch, NodeId, Offset, Rng, Timestamp};

pub fn run(case: u64) {
    let rng = &mut Rng::new(case);
    let records: Vec<Bytes> = (0..4).map(|_| damage::noise(rng).into()).collect();
    let mut segment = Vec::new();
    for (base_offset, value) in (0..).map(Offset).zip(&records) {
        let mut builder = Builder::new(Template { base_offset, leader_epoch: LeaderEpoch(0), ..Template::default() });
        builder.append(Timestamp(0), None, Some(value), &[]);
        segment.extend_from_slice(&builder.finish());
    }
    damage::damage(rng, &mut segment, 0);
    let disk = MemoryDisk::new(case);
    disk.create_folder("__cluster_metadata-0").expect("the disk works");
    disk.write_small("__cluster_metadata-0/00000000000000000000.log", &segment, true).expect("the disk works");
    let config = SalvageConfig { node: NodeId(1), voters: &[NodeId(1)], listener: None, trust: Trust::Killed };
    if let Some(Salvage { stored: Ok(stored), .. }) =
        Salvage::read(&DynDisk::new(&disk), &config).expect("the disk works")
    {
        assert!(stored.records.iter().all(|it| records.contains(it)), "a damaged record was accepted");
    }
}

#[test]
fn no_damaged_record_is_returned() {
    (0..2_000).for_each(run);
}
