//! The only voter recovers all of a damaged metadata log, or refuses to start.

use crate::brokers::Brokers;
use crate::directories::{create, fetch, produce};
use crate::share_partitions::queue::alter_configs;
use broker::MetadataRepair;
use log::{Disk, DynDisk, MemoryDisk};
use metadata::config::{Resource, ResourceKind};
use metadata::{Image, Record};
use types::{ErrorCode, Rng};

const DIRECTORY: &str = "__cluster_metadata-0";
const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";
const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Log,
    /// The log has the snapshot's records too.
    SnapshotAndWholeLog,
    SnapshotAndLaterLog,
}

/// A running node whose last change is a retention setting.
fn start(layout: Layout) -> Brokers {
    let often = [(1, SNAPSHOTS, "500")];
    let mut brokers = Brokers::start_with(1, 1, 1, &[], if layout == Layout::Log { &[] } else { &often });
    create(&mut brokers, "t", 1, 1);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "kept"), ErrorCode::NONE);
    brokers.stop(1);
    brokers.own.clear();
    if layout == Layout::SnapshotAndLaterLog {
        brokers.disks[0][0].rot(SEGMENT, 100, 1);
        assert!(repair(&brokers.disks[0][0]).expect("it is repairable"));
    }
    brokers.restart(1, &[0]);
    brokers.sleep_ms(1000);
    alter_configs(&mut brokers, 1, ResourceKind::Topic, "t", &[("retention.ms", "-1")]).expect("the config is valid");
    brokers
}

/// Returns whether there was damage.
fn repair(disk: &MemoryDisk) -> Result<bool, String> {
    let plan = MetadataRepair::plan(&[DynDisk::new(disk)], &[], None)?;
    Ok(plan.map(|plan| plan.apply()).transpose()?.is_some())
}

fn files(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    let is_wanted = |path: &str| path.rsplit_once('/').is_some_and(|(parent, _)| parent == DIRECTORY);
    // The reserved space has no content.
    disk.files().into_iter().filter(|(path, bytes)| is_wanted(path) && bytes.iter().any(|it| *it != 0)).collect()
}

fn image(disk: &MemoryDisk) -> Image {
    let records = Vec::from_iter(
        quorum::read_at_rest(&DynDisk::new(disk))
            .expect("the log is intact")
            .into_iter()
            .map(|it| Record::decode(it).expect("the log is intact")),
    );
    let mut image = Image::default();
    image.apply_all(&records).expect("the log is intact");
    image
}

/// Starts the node as its error message says.
fn check_start(mut brokers: Brokers, original: &Image, case: &str) {
    let disk = brokers.disks[0][0].clone();
    if let Err(error) = brokers.try_start(1) {
        assert!(error.contains("`vltava cluster recover`"), "{case}: {error}");
        assert_eq!(repair(&disk), Ok(true), "{case}");
        assert_eq!(image(&disk).snapshot(), original.snapshot(), "{case}");
        assert_eq!(brokers.try_start(1), Ok(()), "{case}");
    }
    brokers.sleep_ms(100);
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["kept".to_owned()]), "{case}");
    let topic = Resource::topic("t");
    assert_eq!(image(&disk).overrides(&topic), original.overrides(&topic), "{case}");
}

/// `FLIP_ONE_IN=1` tries every bit.
#[test]
#[expect(clippy::disallowed_methods, reason = "lets a developer search longer")]
fn a_flipped_bit_in_any_file_loses_nothing() {
    let stride = std::env::var("FLIP_ONE_IN").map_or(400, |it| it.parse().unwrap());
    let mut rng = Rng::new(1);
    for layout in [Layout::Log, Layout::SnapshotAndWholeLog, Layout::SnapshotAndLaterLog] {
        let mut stopped = start(layout);
        let killed = stopped.killed_copy();
        stopped.stop(1);
        let without_power = killed.killed_copy();
        for (path, bytes) in files(&without_power.disks[0][0]) {
            without_power.disks[0][0].write_small(&path, &bytes, true).unwrap();
        }
        without_power.disks[0][0].lose_power();
        for (stop, brokers) in [("stopped", stopped), ("killed", killed), ("power loss", without_power)] {
            let original = image(&brokers.disks[0][0]);
            for (path, bytes) in files(&brokers.disks[0][0]) {
                for bit in (0..8 * bytes.len() as u64).filter(|_| rng.below(stride) == 0) {
                    let copy = brokers.killed_copy();
                    copy.disks[0][0].rot(&path, bit / 8, 1 << (bit % 8));
                    check_start(copy, &original, &format!("{layout:?}, {stop}, bit {bit} of {path}"));
                }
            }
        }
    }
}

#[test]
fn random_damage_is_repaired_exactly_or_refused() {
    let (brokers, mut rng, mut refusals) = (start(Layout::SnapshotAndWholeLog), Rng::new(2), 0);
    let original = image(&brokers.disks[0][0]);
    let bytes = brokers.disks[0][0].read_small(SEGMENT, usize::MAX).unwrap();
    for case in 0..100 {
        let mut copy = brokers.killed_copy();
        let (disk, from) = (copy.disks[0][0].clone(), rng.below(bytes.len() as u64));
        (from..from + 2 + rng.below(80)).for_each(|at| disk.rot(SEGMENT, at, rng.next_u64().to_le_bytes()[0]));
        if let Err(error) = repair(&disk.deep_copy(0)) {
            let before = files(&disk);
            assert!(
                error.contains("cannot be replayed") && copy.boot_error(1).contains("cannot be replayed"),
                "{error}"
            );
            assert_eq!(files(&disk), before);
            refusals += 1;
        } else {
            check_start(copy, &original, &case.to_string());
        }
    }
    assert!((10..90).contains(&refusals), "only the snapshot's records are redundant: {refusals}");
}

#[test]
fn a_destroyed_snapshot_is_rebuilt_only_if_the_log_has_its_records() {
    for layout in [Layout::SnapshotAndWholeLog, Layout::SnapshotAndLaterLog] {
        let mut brokers = start(layout).killed_copy();
        let disk = brokers.disks[0][0].clone();
        let original = image(&disk);
        let (path, _) = files(&disk).into_iter().rfind(|(path, _)| path.ends_with(".checkpoint")).unwrap();
        disk.write_small(&path, b"destroyed", true).unwrap();
        if layout == Layout::SnapshotAndWholeLog {
            check_start(brokers, &original, &path);
        } else {
            assert!(brokers.boot_error(1).contains("lacks the record at offset 0") && repair(&disk).is_err());
        }
    }
}

#[test]
fn a_lost_tail_can_be_accepted() {
    let mut brokers = start(Layout::Log).killed_copy();
    let disk = brokers.disks[0][0].clone();
    let bytes = disk.read_small(SEGMENT, usize::MAX).unwrap();
    disk.write_small(SEGMENT, &bytes[..bytes.len() - 10], true).unwrap();
    assert!(brokers.boot_error(1).contains("accept the loss: delete /disk0/__cluster_metadata-0/.vltava_committed"));
    disk.remove("__cluster_metadata-0/.vltava_committed").unwrap();
    assert_eq!(brokers.try_start(1), Ok(()));
}

#[test]
fn an_interrupted_repair_keeps_the_damaged_file_and_can_be_repeated() {
    let brokers = start(Layout::Log).killed_copy();
    let disk = &brokers.disks[0][0];
    let original = image(disk);
    disk.rot(SEGMENT, 500, 1);
    let damaged = disk.read_small(SEGMENT, usize::MAX).unwrap();
    let (sender, steps) = std::sync::mpsc::channel();
    disk.record(sender);
    assert_eq!(repair(disk), Ok(true));
    for (step, interrupted) in Vec::from_iter(steps.try_iter()) {
        let mut copy = brokers.killed_copy();
        copy.disks[0][0] = interrupted.clone();
        check_start(copy, &original, &step);
        assert!(interrupted.files().iter().any(|(_, bytes)| *bytes == damaged), "{step}");
    }
}

#[test]
fn a_voter_among_several_is_left_to_fetch_its_log() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    brokers.sleep_ms(10_000);
    brokers.kill(1);
    brokers.disks[0][0].rot(SEGMENT, 500, 1);
    brokers.disks[0][0].remove("__cluster_metadata-0/.vltava_peers").unwrap();
    assert_eq!(repair(&brokers.disks[0][0]), Ok(false));
}

#[test]
fn a_voter_knows_of_the_others_after_a_power_loss() {
    let mut brokers = Brokers::start(3, 1, 1, &[]);
    brokers.sleep_ms(2_000);
    for seed in 0..20 {
        let disk = brokers.disks[0][0].deep_copy(seed);
        disk.lose_power();
        let peers = disk.read_small("__cluster_metadata-0/.vltava_peers", 1000).unwrap_or_default();
        assert_eq!(String::from_utf8_lossy(&peers).lines().count(), 2, "{seed}");
    }
}
