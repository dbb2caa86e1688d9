//! A broker starts on a full disk, serves its data and lets an operator free space.

use crate::brokers::Brokers;
use broker::ConnId;
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, Text, Timestamp};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

fn create(world: &mut Brokers, connection: ConnId, name: &str) {
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from(name),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    assert_eq!(world.exchange(connection, 7, &request).topics[0].error_code, ErrorCode::NONE);
}

fn produce(world: &mut Brokers, connection: ConnId, topic: &str, bytes: usize) -> ErrorCode {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), None, Some(&vec![7; bytes]), &[]);
    let data = PartitionProduceData { records: Some(Records::Bytes(builder.finish())), ..Default::default() };
    let topic = TopicProduceData { name: Text::from(topic), partition_data: vec![data], ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![topic], ..Default::default() };
    world.exchange(connection, 9, &request).responses[0].partition_responses[0].error_code
}

/// How many bytes a consumer gets from the beginning.
fn fetch(world: &mut Brokers, connection: ConnId, topic: &str) -> Result<usize, ErrorCode> {
    let part = FetchPartition { partition_max_bytes: 1 << 20, current_leader_epoch: -1, ..Default::default() };
    let topics = vec![FetchTopic { topic: Text::from(topic), partitions: vec![part], ..Default::default() }];
    let request = FetchRequest { max_bytes: 1 << 20, session_epoch: -1, topics, ..Default::default() };
    let response = world.exchange(connection, 12, &request).responses.remove(0).partitions.remove(0);
    match response.records {
        Some(Records::Bytes(bytes)) if response.error_code.is_ok() => Ok(bytes.len()),
        _ => Err(response.error_code),
    }
}

fn starts_and_makes_room(is_clean: bool) {
    let disk = MemoryDisk::new(3);
    let mut capacity_bytes = 24 << 20;
    disk.set_capacity_bytes(capacity_bytes);
    let mut world = Brokers::single(disk, 2, &[]);
    let connection = world.connect(1);
    create(&mut world, connection, "kept");
    create(&mut world, connection, "large");
    assert_eq!(produce(&mut world, connection, "kept", 1000), ErrorCode::NONE);
    for bytes in [200_000, 5_000, 1] {
        while produce(&mut world, connection, "large", bytes).is_ok() {}
    }
    // Running on a full disk must not prevent the next start, however often it is repeated.
    for _ in 0..5 {
        let free_bytes = |disk: &MemoryDisk| log::Disk::space(disk).expect("the disk works").usable_bytes;
        let before = free_bytes(&world.disks[0][0]);
        let disk = if is_clean { world.shut_down() } else { world.disks[0][0].clone() };
        // Something else takes the space of the journal.
        capacity_bytes -= free_bytes(&disk).saturating_sub(before);
        disk.set_capacity_bytes(capacity_bytes);
        world = Brokers::single(disk, 2, &[]);
        world.sleep_ms(10_000);
    }
    let connection = world.connect(1);
    assert!(fetch(&mut world, connection, "kept").expect("it is served") > 1000);
    assert!(fetch(&mut world, connection, "large").expect("it is served") > 100_000);
    assert_eq!(produce(&mut world, connection, "large", 5_000), ErrorCode::KAFKA_STORAGE_ERROR);
    let request =
        DeleteTopicsRequest { topic_names: vec![Text::from("large")], timeout_ms: 5000, ..Default::default() };
    assert_eq!(world.exchange(connection, 5, &request).responses[0].error_code, ErrorCode::NONE);
    world.sleep_ms(120_000);
    assert_eq!(produce(&mut world, connection, "kept", 200_000), ErrorCode::NONE);
}

#[test]
fn a_broker_that_stopped_on_a_full_disk_starts_and_can_free_space() {
    starts_and_makes_room(true);
}

#[test]
fn a_broker_that_was_killed_on_a_full_disk_starts_and_can_free_space() {
    starts_and_makes_room(false);
}

#[test]
fn a_broker_short_of_file_descriptors_closes_idle_partitions_and_keeps_serving() {
    let mut world = Brokers::single(MemoryDisk::new(4), 2, &[]);
    let connection = world.connect(1);
    let names: Vec<String> = (0..12).map(|number| format!("t{number}")).collect();
    for name in &names {
        create(&mut world, connection, name);
        assert_eq!(produce(&mut world, connection, name, 100), ErrorCode::NONE);
    }
    let before = world.disks[0][0].open_files();
    assert!(before > names.len(), "each partition has a file open: {before}");
    world.disks[0][0].set_open_files_max(6);
    world.sleep_ms(60_000);
    assert!(world.disks[0][0].open_files() <= 6, "{} of {before} files are open", world.disks[0][0].open_files());
    for name in &names {
        assert_eq!(produce(&mut world, connection, name, 100), ErrorCode::NONE);
        assert!(fetch(&mut world, connection, name).is_ok_and(|bytes| bytes > 200), "{name}");
    }
}
