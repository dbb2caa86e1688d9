//! Checks on directories that Apache Kafka wrote, before they are changed.

use crate::brokers::Brokers;
use log::{Disk, DynDisk, MemoryDisk};
use metadata::{ConfigRecord, Record, TopicRecord, wire_version};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A node whose topic `rivers` has had these values of `remote.storage.enable`.
pub fn node(values: &[&str]) -> MemoryDisk {
    let disk = MemoryDisk::new(1);
    disk.write_small("meta.properties", b"version=1\nnode.id=1\ncluster.id=a\n", true).expect("there is space");
    let topic = Record::Topic(TopicRecord { name: "rivers".into(), ..Default::default() });
    let configs = values.iter().map(|value| {
        let (name, value) = ("remote.storage.enable".into(), Some((*value).into()));
        Record::Config(ConfigRecord {
            resource_type: 2,
            resource_name: "rivers".into(),
            name,
            value,
            ..Default::default()
        })
    });
    let records = [topic].into_iter().chain(configs);
    quorum::begin_with(&DynDisk::new(&disk), records.map(|record| record.encode(wire_version(&record))))
        .expect("there is space");
    disk
}

#[test]
fn tiered_topics_are_refused_before_anything_is_written() {
    let disk = node(&["TRUE"]);
    let before = disk.files();
    let failure =
        catch_unwind(AssertUnwindSafe(|| drop(Brokers::single(disk.clone(), 1, &[])))).expect_err("it must not start");
    assert!(failure.downcast_ref::<String>().is_some_and(|text| text.contains("remote.storage.enable=true: rivers.")));
    assert_eq!(disk.files(), before);
    assert!(broker::inspect(&[DynDisk::new(&disk)]).is_ok_and(|found| found.refuse_tiered().is_err()));
}

#[test]
fn a_topic_that_is_no_longer_tiered_is_accepted() {
    Brokers::single(node(&["true", "false"]), 1, &[]);
}
