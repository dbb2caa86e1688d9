//! Inspection, import and rollback on in-memory disks.

use super::import::encoded;
use super::*;
use log::{DiskFile, DynDisk, MemoryDisk, Open};
use metadata::FeatureLevelRecord;
use metadata::zookeeper::{Cluster, Tree};
use std::collections::BTreeSet;
use types::{Rng, Uuid};
use zookeeper_log::Change;

const MAGIC: u8 = 2;

fn disk(format: u8) -> MemoryDisk {
    let disk = MemoryDisk::new(1);
    let dirs = [("new-0", MAGIC), ("old-times-3", format), ("empty-0", 0), ("torn-0", 0), ("old-0.x-stray", 0)];
    for (dir, magic) in dirs {
        disk.create_folder(dir).expect("the disk has space");
        let file = disk.open(&format!("{dir}/00000000000000000000.log"), Open::Create).expect("the disk has space");
        if dir != "empty-0" {
            let (body, mut crc) = ([&[magic][..], &[0; 23]].concat(), record::Crc32::default());
            crc.update(&body);
            let stored = if dir == "torn-0" { 5 } else { crc.finish() };
            file.write_at(0, &[&[0; 11], &[28], &stored.to_be_bytes(), &body]).expect("the disk has space");
        }
    }
    disk
}

#[test]
fn topics_with_messages_of_an_old_format_are_named() {
    for format in [0, 1] {
        assert_eq!(old_formats(&DynDisk::new(&disk(format))), Ok(BTreeSet::from(["old-times".to_owned()])), "{format}");
    }
    assert_eq!(old_formats(&DynDisk::new(&disk(MAGIC))), Ok(BTreeSet::new()));
}

/// The znodes in Kafka's layout may be older than Vltava's log in ZooKeeper.
#[test]
fn metadata_that_vltava_stores_in_zookeeper_is_not_imported() {
    let disk = MemoryDisk::new(1);
    disk.write_small(MetaProperties::FILE, b"version=1\nnode.id=4\ncluster.id=a\n", false).expect("the disk has space");
    let mut cluster = Cluster { id: "a".to_owned(), records: Vec::new(), is_kept: true, notes: Vec::new() };
    let disks = [disk];
    let found = inspect_with(&DynDisk::all(&disks), &cluster).expect("it is of this cluster");
    assert!(found.is_kept && found.begun_here == [disks[0].describe(MetaProperties::FILE)], "{found:?}");
    let refused = begin_from(&DynDisk::all(&disks), &cluster, &mut Rng::new(1));
    assert!(refused.is_err_and(|error| error.contains("`vltava cluster move-metadata`")));
    cluster.is_kept = false;
    assert_eq!(begin_from(&DynDisk::all(&disks), &cluster, &mut Rng::new(1)), Ok(()));
}

#[test]
fn every_feature_level_counts_for_the_oldest_kafka() {
    let check = |levels: &[(&'static str, i16)], expected: &str| {
        let record = |&(name, feature_level): &(&'static str, i16)| {
            Record::FeatureLevel(FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() })
        };
        let mut image = Image::default();
        image.apply_all(&levels.iter().map(record).collect::<Vec<_>>()).unwrap();
        assert_eq!(rollback::oldest_kafka(&image), expected, "{levels:?}");
    };
    for (level, expected) in [(19, "3.9"), (21, "3.9"), (25, "4.0"), (27, "4.1"), (29, "4.2"), (30, "4.3"), (33, "4.4")]
    {
        check(&[("metadata.version", level)], expected);
    }
    check(&[("metadata.version", 21), ("group.version", 1)], "4.0");
    check(&[("metadata.version", 30), ("share.version", 1), ("streams.version", 1)], "4.3");
    check(&[("metadata.version", 30), ("share.version", 2)], "4.4");
}

#[test]
fn rollback_converts_meta_properties_to_version_0() {
    let disk = MemoryDisk::new(1);
    let ours = "version=1\ncluster.id=a\nnode.id=4\ndirectory.id=R3AYIRt4TJ-3Myh-uDwpCQ\n";
    disk.write_small(MetaProperties::FILE, ours.as_bytes(), false).expect("the disk has space");
    let disks = [disk];
    let wanted = "version=0\ncluster.id=a\nbroker.id=4\ndirectory.id=R3AYIRt4TJ-3Myh-uDwpCQ\n";
    for _ in 0..2 {
        assert_eq!(give_back(&DynDisk::all(&disks)), Ok(()));
        assert_eq!(disks[0].read_small(MetaProperties::FILE, 1000), Ok(wanted.into()));
    }
}

/// The log was ahead of the mirrored znodes when the last broker died.
#[test]
fn catch_up_brings_the_mirrored_znodes_to_the_end_of_the_log() {
    let lines = include_str!("../../../metadata/src/zookeeper_tree.txt").lines();
    let of_line = |line: &str| {
        let (path, data) = line.split_once('\t')?;
        Some((path.to_owned(), data.replace("null", "").into_bytes()))
    };
    let mut tree: Tree = lines.filter_map(of_line).collect();
    let mut cluster = read_zookeeper(&tree).expect("it is a cluster's");
    assert!(!cluster.is_kept);
    // The mirrored ISR of this partition still has another replica.
    let state = "/brokers/topics/plain/partitions/0/state";
    for record in &mut cluster.records {
        if let Record::Partition(partition) = record {
            (partition.replicas, partition.directories) = (vec![1, 3], vec![Uuid::ZERO; 2]);
            partition.isr = vec![1];
        }
    }
    let encoded: Vec<Bytes> = encoded(&cluster).collect();
    tree.extend(zookeeper_log::begin_with(&encoded).into_iter().map(|(path, data)| (path, data.to_vec())));
    tree.insert(zookeeper_log::MARK.to_owned(), tree[zookeeper_log::EPOCH].clone());
    tree.insert(state.to_owned(), br#"{"leader":3,"leader_epoch":9,"isr":[1,3]}"#.to_vec());
    assert!(read_zookeeper(&tree).is_ok_and(|cluster| cluster.is_kept));
    for change in catch_up(&tree).expect("the log is whole") {
        match change {
            Change::Create { path, data, .. } | Change::Set { path, data, .. } => {
                tree.insert(path, data.to_vec());
            }
            Change::Delete { path } => drop(tree.remove(&path)),
            Change::Check { .. } => {}
        }
    }
    assert!(String::from_utf8_lossy(&tree[state]).contains("\"isr\":[1]"), "{:?}", tree[state]);
    assert_eq!(catch_up(&tree), Ok(Vec::new()), "that was all");
    let read = read_zookeeper(&tree).expect("it is a cluster's");
    assert_eq!(read.records.len(), cluster.records.len());
    // Kafka has elected a controller.
    tree.insert(zookeeper_log::EPOCH.to_owned(), b"99".to_vec());
    assert!(read_zookeeper(&tree).is_ok_and(|cluster| !cluster.is_kept));
}

#[test]
fn inspecting_a_directory_without_metadata_reports_what_is_missing() {
    let disk = MemoryDisk::new(1);
    assert!(inspect(&[DynDisk::new(&disk)]).is_err_and(|error| error.contains("no Kafka or Vltava data found")));
    disk.write_small("meta.properties", b"version=0\nbroker.id=1\n", false).expect("the disk has space");
    assert!(inspect(&[DynDisk::new(&disk)]).is_err_and(|error| error.contains("if the metadata is in ZooKeeper")));
}
