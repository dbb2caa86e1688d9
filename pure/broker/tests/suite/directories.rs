//! Log directories: replica placement, moves, disk failures and checkpoints.

use crate::brokers::{Brokers, ROOTS};
use log::{Disk, DiskFile, DynDisk, ErrorKind, Fault, Open, Operation};
use record::{Batches, Builder, Template};
use std::collections::BTreeMap;
use types::{ErrorCode, Text, Timestamp};
use wire::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use wire::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use wire::describe_log_dirs_response::DescribeLogDirsResult;
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::metadata_request::MetadataRequestTopic;
use wire::metadata_response::MetadataResponsePartition;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

pub fn create(brokers: &mut Brokers, topic: &str, partitions: i32, replicas: i16) {
    let wanted = create_topics_request::CreatableTopic {
        name: Text::from(topic),
        num_partitions: partitions,
        replication_factor: replicas,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 1000, ..Default::default() };
    let response = brokers.exchange(1, 7, &request);
    assert_eq!(response.topics[0].error_code, ErrorCode::NONE, "{:?}", response.topics[0].error_message);
    brokers.sleep_ms(1000);
}

pub fn produce(brokers: &mut Brokers, node: i32, topic: &str, partition: i32, value: &str) -> ErrorCode {
    produce_record(brokers, node, topic, partition, (None, Some(value)))
}

pub fn produce_record(
    brokers: &mut Brokers,
    node: i32,
    topic: &str,
    partition: i32,
    record: (Option<&str>, Option<&str>),
) -> ErrorCode {
    brokers.exchange(node, 9, &produce_request(topic, partition, record)).responses[0].partition_responses[0].error_code
}

pub fn produce_request(topic: &str, partition: i32, (key, value): (Option<&str>, Option<&str>)) -> ProduceRequest {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1_700_000_000_000), key.map(str::as_bytes), value.map(str::as_bytes), &[]);
    let data = PartitionProduceData {
        index: partition,
        records: Some(Records::Bytes(builder.finish())),
        ..Default::default()
    };
    let topic = TopicProduceData { name: Text::from(topic), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 5000, topic_data: vec![topic], ..Default::default() }
}

/// All values of a partition.
pub fn fetch(brokers: &mut Brokers, node: i32, topic: &str, partition: i32) -> Result<Vec<String>, ErrorCode> {
    let mut values = Vec::new();
    loop {
        let more = fetch_from(brokers, node, topic, partition, values.len())?;
        if more.is_empty() {
            return Ok(values);
        }
        values.extend(more);
    }
}

pub fn fetch_from(
    brokers: &mut Brokers,
    node: i32,
    topic: &str,
    partition: i32,
    offset: usize,
) -> Result<Vec<String>, ErrorCode> {
    let part = FetchPartition {
        partition,
        fetch_offset: i64::try_from(offset).expect("few"),
        partition_max_bytes: 1 << 24,
        current_leader_epoch: -1,
        ..Default::default()
    };
    let topics = vec![FetchTopic { topic: Text::from(topic), partitions: vec![part], ..Default::default() }];
    let request = FetchRequest { max_bytes: 1 << 24, session_epoch: -1, topics, ..Default::default() };
    let response = brokers.exchange(node, 12, &request);
    let part = &response.responses[0].partitions[0];
    if !part.error_code.is_ok() {
        return Err(part.error_code);
    }
    let Some(Records::Bytes(bytes)) = &part.records else { panic!("records are never null") };
    let mut values = Vec::new();
    for batch in Batches::new(bytes) {
        let (_, batch) = batch.expect("a whole batch");
        let mut records = record::records(batch, 1 << 20).expect("records");
        while let Some(record) = records.next_record().expect("a record") {
            values.push(String::from_utf8_lossy(record.value.expect("a value")).into_owned());
        }
    }
    Ok(values)
}

fn directories(brokers: &mut Brokers, node: i32) -> Vec<DescribeLogDirsResult> {
    brokers.exchange(node, 4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).results
}

/// The log directory of each of a topic's current replicas, or of its future replicas.
fn places(brokers: &mut Brokers, node: i32, topic: &str, future: bool) -> BTreeMap<i32, Text> {
    let mut places = BTreeMap::new();
    for directory in directories(brokers, node) {
        for found in directory.topics.iter().filter(|found| *found.name == *topic) {
            for part in found.partitions.iter().filter(|part| part.is_future_key == future) {
                let other = places.insert(part.partition_index, directory.log_dir.clone());
                assert_eq!(other, None, "partition {} is in two directories", part.partition_index);
            }
        }
    }
    places
}

pub fn partitions(brokers: &mut Brokers, node: i32, topic: &str) -> Vec<MetadataResponsePartition> {
    let topic = MetadataRequestTopic { name: Some(Text::from(topic)), ..Default::default() };
    let mut response = brokers.exchange(node, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
    let mut partitions = response.topics.remove(0).partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    partitions
}

pub fn fail(brokers: &Brokers, node: usize, disk: usize) {
    let operations = [
        Operation::Open,
        Operation::Read,
        Operation::Write,
        Operation::Sync,
        Operation::Rename,
        Operation::Remove,
        Operation::Change,
    ];
    for operation in operations {
        let kind = ErrorKind::Failed;
        let fault = Fault { operation, path: String::new(), kind, after: 0, times: u32::MAX, torn_bytes: 0 };
        brokers.disks[node - 1][disk].inject(fault);
    }
}

fn path(disk: usize) -> Text {
    Text::from(format!("{}/", ROOTS[disk]))
}

#[test]
fn replicas_are_placed_in_the_emptiest_directory_and_stay_there() {
    for shards in [1, 3] {
        let mut brokers = Brokers::start(1, 3, shards, &[]);
        create(&mut brokers, "t", 12, 1);
        let found = places(&mut brokers, 1, "t", false);
        for disk in 0..3 {
            let here = found.values().filter(|place| **place == path(disk)).count();
            assert!(if shards == 1 { here == 4 } else { (2..=6).contains(&here) }, "{found:?}");
        }
        for partition in 0..12 {
            assert_eq!(produce(&mut brokers, 1, "t", partition, "kept"), ErrorCode::NONE);
        }
        brokers.restart(1, &[0, 1, 2]);
        brokers.sleep_ms(1000);
        assert_eq!(places(&mut brokers, 1, "t", false), found);
        for partition in 0..12 {
            assert_eq!(fetch(&mut brokers, 1, "t", partition), Ok(vec!["kept".to_owned()]));
        }
    }
}

#[test]
fn each_directory_has_its_identity_and_the_metadata_log_is_in_one() {
    let brokers = Brokers::start(1, 2, 1, &[]);
    let properties = |disk: usize| {
        let bytes = brokers.disks[0][disk].read_small("meta.properties", 1000).expect("it exists");
        let text = String::from_utf8(bytes).expect("text");
        text.lines()
            .map(|line| line.split_once('=').expect("a pair"))
            .map(|(k, v)| (k.to_owned(), v.to_owned()))
            .collect()
    };
    let (one, other): (BTreeMap<_, _>, BTreeMap<_, _>) = (properties(0), properties(1));
    assert_eq!(one["cluster.id"], other["cluster.id"]);
    assert_eq!(one["node.id"], other["node.id"]);
    assert_ne!(one["directory.id"], other["directory.id"]);
    assert!(brokers.disks[0][0].exists("__cluster_metadata-0") && !brokers.disks[0][1].exists("__cluster_metadata-0"));
}

#[test]
fn a_failed_disk_takes_only_its_own_replicas_offline() {
    for shards in [1, 2] {
        let mut brokers = Brokers::start(1, 2, shards, &[]);
        create(&mut brokers, "t", 8, 1);
        for partition in 0..8 {
            assert_eq!(produce(&mut brokers, 1, "t", partition, "kept"), ErrorCode::NONE);
        }
        let found = places(&mut brokers, 1, "t", false);
        fail(&brokers, 1, 1);
        let struck = *found.iter().find(|(_, place)| **place == path(1)).expect("both have some").0;
        assert_eq!(produce(&mut brokers, 1, "t", struck, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
        brokers.sleep_ms(100);
        for (partition, place) in &found {
            let is_lost = *place == path(1);
            let wanted = if is_lost { ErrorCode::KAFKA_STORAGE_ERROR } else { ErrorCode::NONE };
            assert_eq!(produce(&mut brokers, 1, "t", *partition, "more"), wanted);
            let read = fetch(&mut brokers, 1, "t", *partition);
            assert_eq!(read.is_err(), is_lost);
            let leader = partitions(&mut brokers, 1, "t")[usize::try_from(*partition).expect("small")].leader_id;
            assert_eq!(leader, if is_lost { -1 } else { 1 });
        }
        let described = directories(&mut brokers, 1);
        assert_eq!(described[0].error_code, ErrorCode::NONE);
        assert_eq!((described[1].error_code, described[1].topics.len()), (ErrorCode::KAFKA_STORAGE_ERROR, 0));
        create(&mut brokers, "later", 4, 1);
        assert!(places(&mut brokers, 1, "later", false).values().all(|place| *place == path(0)));
        // After the disk is repaired, everything is as before.
        brokers.disks[0][1].clear_faults();
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(2000);
        for partition in 0..8 {
            assert_eq!(produce(&mut brokers, 1, "t", partition, "again"), ErrorCode::NONE);
            assert_eq!(fetch(&mut brokers, 1, "t", partition).expect("it is online")[0], "kept");
        }
        assert_eq!(places(&mut brokers, 1, "t", false), found);
    }
}

#[test]
fn a_broker_starts_without_a_disk_and_does_not_recreate_its_replicas() {
    let mut brokers = Brokers::start(1, 2, 2, &[]);
    create(&mut brokers, "t", 8, 1);
    for partition in 0..8 {
        assert_eq!(produce(&mut brokers, 1, "t", partition, "kept"), ErrorCode::NONE);
    }
    let found = places(&mut brokers, 1, "t", false);
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    for (partition, place) in &found {
        let wanted = if *place == path(0) { Ok(vec!["kept".to_owned()]) } else { Err(ErrorCode::KAFKA_STORAGE_ERROR) };
        assert_eq!(fetch(&mut brokers, 1, "t", *partition), wanted);
    }
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(2000);
    for partition in 0..8 {
        assert_eq!(fetch(&mut brokers, 1, "t", partition), Ok(vec!["kept".to_owned()]));
    }
}

#[test]
fn leaderships_leave_a_failed_disk() {
    let mut brokers = Brokers::start(3, 2, 2, &[]);
    create(&mut brokers, "t", 12, 3);
    let leader = |brokers: &mut Brokers, partition: usize| partitions(brokers, 1, "t")[partition].leader_id;
    for partition in 0..12 {
        let node = leader(&mut brokers, partition);
        assert_eq!(produce(&mut brokers, node, "t", i32::try_from(partition).expect("few"), "kept"), ErrorCode::NONE);
    }
    let found = places(&mut brokers, 2, "t", false);
    fail(&brokers, 2, 1);
    let led = partitions(&mut brokers, 1, "t").into_iter().filter(|known| known.leader_id == 2);
    let struck = led.map(|known| known.partition_index).find(|index| found[index] == path(1));
    let struck = struck.expect("broker 2 leads some there");
    assert_eq!(produce(&mut brokers, 2, "t", struck, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
    brokers.sleep_ms(500);
    for known in partitions(&mut brokers, 1, "t") {
        let is_lost = found[&known.partition_index] == path(1);
        assert_eq!(known.isr_nodes.contains(&2), !is_lost, "{known:?}");
        assert!(!is_lost || known.leader_id != 2, "{known:?}");
        let read = fetch(&mut brokers, known.leader_id, "t", known.partition_index);
        assert_eq!(read, Ok(vec!["kept".to_owned()]));
        let value = "more";
        assert_eq!(produce(&mut brokers, known.leader_id, "t", known.partition_index, value), ErrorCode::NONE);
    }
    // After the disk is repaired, its replicas catch up.
    brokers.disks[1][1].clear_faults();
    brokers.restart(2, &[0, 1]);
    brokers.sleep_ms(12_000);
    for known in partitions(&mut brokers, 1, "t") {
        assert!(known.isr_nodes.contains(&2), "{known:?}");
    }
}

/// The newest records are assumed to be cached, so the read error surfaces only while a response is sent, outside any
/// request.
#[test]
fn leaderships_leave_a_log_that_cannot_be_read() {
    for disks in [1, 2] {
        let mut brokers = Brokers::start(3, disks, 2, &[]);
        create(&mut brokers, "t", 12, 3);
        let found = places(&mut brokers, 2, "t", false);
        let led = partitions(&mut brokers, 1, "t").into_iter().filter(|known| known.leader_id == 2);
        let struck = led.map(|known| known.partition_index).find(|index| found[index] == path(disks - 1));
        let struck = struck.expect("broker 2 leads some there");
        assert_eq!(produce(&mut brokers, 2, "t", struck, "kept"), ErrorCode::NONE);
        let (kind, path) = (ErrorKind::Failed, format!("t-{struck}/"));
        let fault = Fault { operation: Operation::Read, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 };
        brokers.disks[1][disks - 1].inject(fault);
        assert_eq!(produce(&mut brokers, 2, "t", struck, "no consumer receives it"), ErrorCode::KAFKA_STORAGE_ERROR);
        brokers.sleep_ms(500);
        let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
        assert_eq!((known.offline_replicas, known.isr_nodes.contains(&2)), (vec![2], false));
        assert_eq!(produce(&mut brokers, known.leader_id, "t", struck, "more"), ErrorCode::NONE);
        let values = ["kept", "more"].map(str::to_owned).to_vec();
        assert_eq!(fetch(&mut brokers, known.leader_id, "t", struck), Ok(values));
        let lost = usize::from(disks == 2);
        let failed = directories(&mut brokers, 2).iter().filter(|directory| !directory.error_code.is_ok()).count();
        assert_eq!(failed, lost, "only the replicas in the metadata directory fail individually");
    }
}

#[test]
fn leadership_leaves_a_single_failed_log() {
    for replicas in [3, 1] {
        let mut brokers = Brokers::start(3, 1, 2, &[]);
        create(&mut brokers, "t", 6, replicas);
        let led = |brokers: &mut Brokers| -> Vec<i32> {
            let all = partitions(brokers, 1, "t").into_iter();
            all.filter(|known| known.leader_id == 2).map(|known| known.partition_index).collect()
        };
        let before = led(&mut brokers);
        let struck = before[0];
        assert_eq!(produce(&mut brokers, 2, "t", struck, "kept"), ErrorCode::NONE);
        let (kind, path) = (ErrorKind::Failed, format!("t-{struck}/"));
        let fault = Fault { operation: Operation::Write, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 };
        brokers.disks[1][0].inject(fault);
        assert_eq!(produce(&mut brokers, 2, "t", struck, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
        brokers.sleep_ms(500);
        assert_eq!(led(&mut brokers), before[1..], "intact batches keep their offsets");
        let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
        assert_eq!(known.offline_replicas, [2]);
        let mut values = vec!["kept".to_owned()];
        if replicas == 3 {
            assert!(!known.isr_nodes.contains(&2), "{known:?}");
            assert_eq!(produce(&mut brokers, known.leader_id, "t", struck, "more"), ErrorCode::NONE);
            values.push("more".to_owned());
        }
        brokers.disks[1][0].clear_faults();
        brokers.restart(2, &[0]);
        brokers.sleep_ms(12_000);
        let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
        assert!(known.isr_nodes.contains(&2) && known.offline_replicas.is_empty(), "{known:?}");
        assert_eq!(fetch(&mut brokers, known.leader_id, "t", struck), Ok(values));
    }
}

pub fn move_to(brokers: &mut Brokers, node: i32, topic: &str, partitions: &[i32], log_dir: &Text) -> Vec<ErrorCode> {
    let topics = vec![AlterReplicaLogDirTopic {
        name: Text::from(topic),
        partitions: partitions.to_vec(),
        ..Default::default()
    }];
    let dirs = vec![AlterReplicaLogDir { path: log_dir.clone(), topics, ..Default::default() }];
    let response = brokers.exchange(node, 2, &AlterReplicaLogDirsRequest { dirs, ..Default::default() });
    response.results.iter().flat_map(|topic| &topic.partitions).map(|part| part.error_code).collect()
}

fn set_rate(brokers: &mut Brokers, bytes: &str) {
    let config = AlterableConfig {
        name: Text::from("replica.alter.log.dirs.io.max.bytes.per.second"),
        value: Some(Text::from(bytes)),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: Text::from("1"),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    assert_eq!(brokers.exchange(1, 1, &request).responses[0].error_code, ErrorCode::NONE);
}

/// Creates a topic with one partition. Returns its values, its log directory and the other one.
fn with_partition(brokers: &mut Brokers, records: usize, bytes: usize) -> (Vec<String>, usize, usize) {
    create(brokers, "t", 1, 1);
    let values: Vec<String> = (0..records).map(|at| format!("{at}:{}", "x".repeat(bytes))).collect();
    let leader = partitions(brokers, 1, "t")[0].leader_id;
    for value in &values {
        assert_eq!(produce(brokers, leader, "t", 0, value), ErrorCode::NONE);
    }
    let here = usize::from(places(brokers, leader, "t", false)[&0] == path(1));
    (values, here, 1 - here)
}

fn folders(brokers: &Brokers, disk: usize) -> Vec<String> {
    let names = brokers.disks[0][disk].list("").expect("it can be listed");
    names.into_iter().filter(|name| name.starts_with("t-") || name.ends_with("-delete")).collect()
}

#[test]
fn a_replica_moves_while_it_is_written_to() {
    for (shards, settings) in [(1, [("log.flush.interval.messages", "1")]), (2, [("log.segment.bytes", "1048576")])] {
        let mut brokers = Brokers::start(1, 2, shards, &settings);
        let (mut values, here, there) = with_partition(&mut brokers, 60, 50_000);
        set_rate(&mut brokers, "1000000");
        assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
        brokers.sleep_ms(500);
        assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(here));
        assert_eq!(places(&mut brokers, 1, "t", true)[&0], path(there));
        for at in 0..20 {
            values.push(format!("more {at}"));
            assert_eq!(produce(&mut brokers, 1, "t", 0, &values[values.len() - 1]), ErrorCode::NONE);
        }
        set_rate(&mut brokers, "9223372036854775807");
        brokers.sleep_ms(1000);
        assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(there));
        assert!(places(&mut brokers, 1, "t", true).is_empty());
        assert_eq!(fetch(&mut brokers, 1, "t", 0).as_ref(), Ok(&values));
        assert_eq!((folders(&brokers, here), folders(&brokers, there)), (vec![], vec!["t-0".to_owned()]));
        values.push("last".to_owned());
        assert_eq!(produce(&mut brokers, 1, "t", 0, "last"), ErrorCode::NONE);
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(1000);
        assert_eq!(fetch(&mut brokers, 1, "t", 0).as_ref(), Ok(&values));
        assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(there));
    }
}

#[test]
fn a_move_resumes_after_a_restart_and_can_be_cancelled() {
    let mut brokers = Brokers::start(1, 2, 2, &[]);
    let (values, here, there) = with_partition(&mut brokers, 60, 50_000);
    set_rate(&mut brokers, "1000000");
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(500);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(1000);
    assert_eq!(places(&mut brokers, 1, "t", true)[&0], path(there));
    assert_eq!(fetch(&mut brokers, 1, "t", 0).as_ref(), Ok(&values));
    // A move to the current directory cancels the move.
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(here)), [ErrorCode::NONE]);
    brokers.sleep_ms(100);
    assert!(places(&mut brokers, 1, "t", true).is_empty() && folders(&brokers, there).is_empty());
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(500);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(20_000);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(there));
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(values));
    assert!(folders(&brokers, here).is_empty());
}

#[test]
fn a_move_does_not_trust_its_copy_after_a_restart() {
    let mut brokers = Brokers::start(1, 2, 1, &[("log.segment.bytes", "1048576")]);
    let (values, _, there) = with_partition(&mut brokers, 100, 50_000);
    set_rate(&mut brokers, "1000000");
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(2000);
    brokers.stop(1);
    let disk = brokers.disks[0][there].clone();
    let (copy, _) =
        disk.files().into_iter().find(|(path, _)| path.ends_with("-future/00000000000000000000.log")).unwrap();
    disk.rot(&copy, 500, 1);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(20_000);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(there));
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(values));
}

#[test]
fn a_move_interrupted_between_its_renames_is_completed_at_the_next_start() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    let (values, here, there) = with_partition(&mut brokers, 10, 1000);
    let future = format!("t-0.{:032x}-future", 7);
    brokers.disks[0][here].rename("t-0", &future).expect("it exists");
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(1000);
    assert_eq!(fetch(&mut brokers, 1, "t", 0).as_ref(), Ok(&values));
    // Renaming the old directory fails: nothing has moved, and nothing is left behind.
    let kind = ErrorKind::Failed;
    let fault = Fault { operation: Operation::Rename, path: "t-0".to_owned(), kind, after: 0, times: 1, torn_bytes: 0 };
    brokers.disks[0][here].inject(fault);
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(1000);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(here));
    assert_eq!((folders(&brokers, here), folders(&brokers, there)), (vec!["t-0".to_owned()], vec![]));
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(values));
}

#[test]
fn a_key_that_is_deleted_during_a_move_stays_deleted() {
    let settings = [
        ("log.cleanup.policy", "compact"),
        ("log.segment.bytes", "1048576"),
        ("log.cleaner.delete.retention.ms", "1"),
        ("log.cleaner.min.cleanable.ratio", "0.01"),
    ];
    let put = |brokers: &mut Brokers, key: &str, value: Option<&str>| {
        assert_eq!(produce_record(brokers, 1, "t", 0, (Some(key), value)), ErrorCode::NONE);
    };
    let roll_segments = |brokers: &mut Brokers| {
        for key in ["a", "b", "c", "d"] {
            put(brokers, key, Some(&"x".repeat(600_000)));
            brokers.sleep_ms(2000);
        }
    };
    let has_value = |brokers: &Brokers, disk: usize| {
        let mut segments =
            brokers.disks[0][disk].files().into_iter().filter(|(path, _)| path.rsplit('.').next() == Some("log"));
        segments.any(|(_, bytes)| bytes.windows(6).any(|window| window == b"secret"))
    };
    for is_target_offline in [false, true] {
        let mut brokers = Brokers::start(1, 2, 1, &settings);
        create(&mut brokers, "t", 1, 1);
        assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(0)), [ErrorCode::NONE]);
        put(&mut brokers, "deleted", Some("secret"));
        roll_segments(&mut brokers);
        set_rate(&mut brokers, "10000");
        assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(1)), [ErrorCode::NONE]);
        brokers.sleep_ms(500);
        assert!(has_value(&brokers, 1));
        if is_target_offline {
            brokers.restart(1, &[0]);
            brokers.sleep_ms(1000);
        }
        put(&mut brokers, "deleted", None);
        roll_segments(&mut brokers);
        assert_eq!(has_value(&brokers, 0), !is_target_offline, "compaction pauses while the move runs");
        if is_target_offline {
            brokers.restart(1, &[0, 1]);
            brokers.sleep_ms(1000);
        }
        set_rate(&mut brokers, "9223372036854775807");
        roll_segments(&mut brokers);
        assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(1));
        assert!(!has_value(&brokers, 1), "{is_target_offline}");
    }
}

#[test]
fn an_unfinished_move_blocks_a_rollback() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    let (_, _, there) = with_partition(&mut brokers, 60, 50_000);
    set_rate(&mut brokers, "1000000");
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    let check = |brokers: &mut Brokers| {
        brokers.stop(1);
        broker::takeover::inspect(&DynDisk::all(&brokers.disks[0])).unwrap().refuse_unfinished_moves()
    };
    assert!(check(&mut brokers).unwrap_err().contains(&folders(&brokers, there)[0]));
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(20_000);
    assert_eq!(check(&mut brokers), Ok(()));
}

#[test]
fn a_move_that_has_caught_up_is_no_longer_throttled() {
    let mut brokers = Brokers::start(2, 2, 1, &[("replica.alter.log.dirs.io.max.bytes.per.second", "1000")]);
    create(&mut brokers, "t", 2, 1);
    let (partition, place) = places(&mut brokers, 2, "t", false).pop_first().unwrap();
    brokers.dropped = Some(ApiKey::AssignReplicasToDirs);
    assert_eq!(move_to(&mut brokers, 2, "t", &[partition], &path(usize::from(place == path(0)))), [ErrorCode::NONE]);
    for _ in 0..5 {
        assert_eq!(produce(&mut brokers, 2, "t", partition, &"x".repeat(50_000)), ErrorCode::NONE);
    }
    let mut replicas = directories(&mut brokers, 2).into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
    assert_eq!(replicas.find(|replica| replica.is_future_key).unwrap().offset_lag, 0);
}

#[test]
fn a_damaged_copy_does_not_replace_the_original() {
    let mut brokers = Brokers::start(1, 2, 1, &[("replica.alter.log.dirs.io.max.bytes.per.second", "50000")]);
    create(&mut brokers, "t", 1, 1);
    let values = vec!["x".repeat(50_000); 30];
    values.iter().for_each(|value| assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE));
    let before = places(&mut brokers, 1, "t", false);
    let to = usize::from(before[&0] == path(0));
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(to)), [ErrorCode::NONE]);
    brokers.sleep_ms(3000);
    let disk = &brokers.disks[0][to];
    let copy = disk.files().into_iter().find(|(path, _)| path.contains("-future/") && path.ends_with("0.log"));
    disk.rot(&copy.expect("the move has begun").0, 1000, 4);
    brokers.sleep_ms(60_000);
    assert!(brokers.lines.iter().any(|line| line.contains("failed to move t-0") && line.contains("is corrupt")));
    assert_eq!(places(&mut brokers, 1, "t", false), before);
    assert!(fetch(&mut brokers, 1, "t", 0) == Ok(values));
}

fn strays(brokers: &Brokers, disk: usize) -> usize {
    let is_stray = |name: &&String| {
        name.split_once('.').is_some_and(|(stem, rest)| stem == "t-0" && rest.get(16..) == Some("-stray"))
    };
    folders(brokers, disk).iter().filter(is_stray).count()
}

#[test]
fn an_incomplete_copy_replaces_a_missing_replica_only_as_a_last_resort() {
    for replicas in [1, 3] {
        let mut brokers = Brokers::start(replicas, 2, 2, &[]);
        create(&mut brokers, "t", 1, replicas.try_into().unwrap());
        let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
        for _ in 0..10 {
            assert_eq!(produce(&mut brokers, leader, "t", 0, &"x".repeat(50_000)), ErrorCode::NONE);
        }
        let here = usize::from(places(&mut brokers, 1, "t", false)[&0] == path(1));
        set_rate(&mut brokers, "1000");
        assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(1 - here)), [ErrorCode::NONE]);
        brokers.sleep_ms(500);
        brokers.stop(1);
        brokers.disks[0][here].rename("t-0", "damaged").unwrap();
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(20_000);
        if replicas == 1 {
            assert_eq!(fetch(&mut brokers, 1, "t", 0), Err(ErrorCode::KAFKA_STORAGE_ERROR));
            crate::missing_replicas::elect_unclean(&mut brokers);
        }
        assert_eq!(strays(&brokers, 1 - here), usize::from(replicas > 1));
        assert_eq!(partitions(&mut brokers, 1, "t")[0].isr_nodes.len(), replicas);
        assert!(!fetch(&mut brokers, 1, "t", 0).unwrap().is_empty());
    }
}

#[test]
fn future_replicas_that_are_ambiguous_or_lack_a_topic_id_become_strays() {
    let mut brokers = Brokers::start(1, 2, 2, &[]);
    let (values, here, there) = with_partition(&mut brokers, 3, 10);
    let metadata = brokers.disks[0][here].read_small("t-0/partition.metadata", 1000).unwrap();
    for unique in 0..3 {
        let (disk, name) = (&brokers.disks[0][there], format!("t-0.{unique:032x}-future"));
        disk.create_folder(&name).unwrap();
        if unique > 0 {
            disk.write_small(&format!("{name}/partition.metadata"), &metadata, true).unwrap();
        }
    }
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(2000);
    assert_eq!((strays(&brokers, there), folders(&brokers, there).len()), (3, 3));
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(values));
}

#[test]
fn the_move_of_a_damaged_replica_ends_and_names_it() {
    for (position, cause) in [(70, "is damaged"), (16, "is corrupt")] {
        let mut brokers = Brokers::start(1, 2, 1, &[]);
        let (_, here, there) = with_partition(&mut brokers, 3, 100);
        brokers.restart(1, &[0, 1]);
        brokers.sleep_ms(5000);
        brokers.disks[0][here].rot("t-0/00000000000000000000.log", position, 5);
        assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
        brokers.sleep_ms(3000);
        assert!(places(&mut brokers, 1, "t", true).is_empty());
        let source = format!("{}t-0", path(here));
        assert!(brokers.lines.iter().any(|line| line.contains(&source) && line.contains(cause)), "{:?}", brokers.lines);
    }
}

#[test]
fn a_move_does_not_turn_known_damage_into_a_gap() {
    let mut brokers = Brokers::start(1, 2, 1, &[("vltava.log.scrub.interval.ms", "1000")]);
    let (values, here, there) = with_partition(&mut brokers, 3, 100);
    brokers.disks[0][here].rot("t-0/00000000000000000000.log", 260, 5);
    brokers.sleep_ms(10_000);
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::KAFKA_STORAGE_ERROR]);
    brokers.sleep_ms(10_000);
    assert!(places(&mut brokers, 1, "t", true).is_empty(), "{:#?}", brokers.lines);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(here));
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 1), Err(ErrorCode::CORRUPT_MESSAGE));
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 2), Ok(values[2..].to_vec()));
}

#[test]
fn invalid_moves_are_rejected() {
    // With many shards, the replica gets another shard than the one that took the request.
    [2, 7, 16].into_iter().for_each(check_invalid_moves);
}

fn check_invalid_moves(shards: u16) {
    let mut brokers = Brokers::start(2, 2, shards, &[]);
    let (_, here, there) = with_partition(&mut brokers, 1, 10);
    let other = Text::from("/elsewhere");
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &other), [ErrorCode::LOG_DIR_NOT_FOUND]);
    assert_eq!(move_to(&mut brokers, 1, "none", &[0], &path(1)), [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    let leader = partitions(&mut brokers, 1, "t")[0].leader_id;
    let guest = 3 - leader;
    for wish in [here, there] {
        // The directory for a replica that is not there yet is remembered, and a reassignment creates it there.
        assert_eq!(move_to(&mut brokers, guest, "t", &[0], &path(wish)), [ErrorCode::REPLICA_NOT_AVAILABLE]);
    }
    let partition = ReassignablePartition { replicas: Some(vec![leader, guest]), ..Default::default() };
    let topics = vec![ReassignableTopic { name: Text::from("t"), partitions: vec![partition], ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 0, &request).error_code, ErrorCode::NONE);
    brokers.sleep_ms(2000);
    assert_eq!(places(&mut brokers, guest, "t", false)[&0], path(there));
}

#[test]
fn deleting_a_topic_removes_its_future_replicas() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    let (_, here, there) = with_partition(&mut brokers, 60, 50_000);
    set_rate(&mut brokers, "1000000");
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(500);
    let request = DeleteTopicsRequest { topic_names: vec![Text::from("t")], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    assert_eq!((folders(&brokers, here), folders(&brokers, there)), (vec![], vec![]));
}

#[test]
fn leaders_and_followers_move_and_stay_in_sync() {
    let mut brokers = Brokers::start(3, 2, 2, &[]);
    create(&mut brokers, "t", 6, 3);
    let mut values = Vec::new();
    for round in 0..40 {
        if round == 10 {
            let found = places(&mut brokers, 2, "t", false);
            for (partition, place) in found {
                let to = if place == path(0) { path(1) } else { path(0) };
                assert_eq!(move_to(&mut brokers, 2, "t", &[partition], &to), [ErrorCode::NONE]);
            }
        }
        values.push(format!("{round}"));
        for known in partitions(&mut brokers, 1, "t") {
            let code = produce(&mut brokers, known.leader_id, "t", known.partition_index, &values[round]);
            assert_eq!(code, ErrorCode::NONE);
        }
    }
    brokers.sleep_ms(1000);
    assert!(places(&mut brokers, 2, "t", true).is_empty());
    assert_eq!(places(&mut brokers, 2, "t", false).len(), 6);
    for known in partitions(&mut brokers, 1, "t") {
        assert_eq!(known.isr_nodes.len(), 3, "{known:?}");
        assert_eq!(fetch(&mut brokers, known.leader_id, "t", known.partition_index).as_ref(), Ok(&values));
    }
    // A disk failure affects only the replicas that are on that disk after the moves.
    let places = places(&mut brokers, 2, "t", false);
    fail(&brokers, 2, 1);
    brokers.sleep_ms(1000);
    for known in partitions(&mut brokers, 1, "t") {
        let code = produce(&mut brokers, known.leader_id, "t", known.partition_index, "end");
        let is_struck = known.leader_id == 2 && places[&known.partition_index] == path(1);
        assert_eq!(code, if is_struck { ErrorCode::KAFKA_STORAGE_ERROR } else { ErrorCode::NONE });
    }
    brokers.sleep_ms(1000);
    for known in partitions(&mut brokers, 1, "t") {
        assert_eq!(known.isr_nodes.contains(&2), places[&known.partition_index] == path(0), "{known:?}");
    }
}

/// A read for the move knows only its file and position, where other batches of the same size lie by the time it runs.
#[test]
fn a_move_does_not_keep_records_that_were_truncated_during_a_read() {
    let mut brokers = Brokers::start(3, 2, 1, &[]);
    crate::copies::create(&mut brokers, &[2, 3]);
    assert_eq!(produce(&mut brokers, 2, "t", 0, "old"), ErrorCode::NONE);
    brokers.hold(3, 500);
    let produce_uncommitted = |brokers: &mut Brokers| {
        let request = ProduceRequest { acks: 1, ..produce_request("t", 0, (None, Some("bad"))) };
        assert_eq!(brokers.exchange(2, 9, &request).responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    };
    (0..3).for_each(|_| produce_uncommitted(&mut brokers));
    let to = if places(&mut brokers, 2, "t", false)[&0] == path(0) { path(1) } else { path(0) };
    brokers.slow_reader = Some(2);
    assert_eq!(move_to(&mut brokers, 2, "t", &[0], &to), [ErrorCode::NONE]);
    produce_uncommitted(&mut brokers);
    assert!(brokers.finish_read());
    brokers.hold(2, 15_000);
    brokers.sleep_ms(14_000);
    (0..5).for_each(|_| assert_eq!(produce(&mut brokers, 3, "t", 0, "new"), ErrorCode::NONE));
    let committed = fetch(&mut brokers, 3, "t", 0);
    brokers.sleep_ms(5_000);
    assert!(brokers.lines.iter().any(|line| line.starts_with("broker 2: t-0: truncated")), "{:?}", brokers.lines);
    brokers.slow_reader = None;
    while brokers.finish_read() {}
    brokers.sleep_ms(2_000);
    assert_eq!(places(&mut brokers, 2, "t", false)[&0], to, "{:?}", brokers.lines);
    brokers.stop(3);
    brokers.sleep_ms(1_000);
    assert_eq!(fetch(&mut brokers, 2, "t", 0), committed);
}

#[test]
fn a_replica_moves_before_anything_was_written_to_it() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    create(&mut brokers, "t", 1, 1);
    let place = places(&mut brokers, 1, "t", false)[&0].clone();
    let other = if place == path(0) { path(1) } else { path(0) };
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &other), [ErrorCode::NONE]);
    brokers.sleep_ms(10_000);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], other);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "value"), ErrorCode::NONE);
}

pub fn delete_records(brokers: &mut Brokers, topic: &str, before: i64) {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let partition = DeleteRecordsPartition { partition_index: 0, offset: before, ..Default::default() };
    let topic = DeleteRecordsTopic { name: Text::from(topic), partitions: vec![partition], ..Default::default() };
    let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 2, &request).topics[0].partitions[0].error_code, ErrorCode::NONE);
    // The checkpoints are written soon.
    brokers.sleep_ms(100);
}

pub fn checkpoint(brokers: &Brokers, name: &str) -> Vec<String> {
    let bytes = brokers.disks[0][0].read_small(name, 10_000).expect("there is one");
    String::from_utf8(bytes).expect("text").lines().skip(2).map(str::to_owned).collect()
}

#[test]
fn a_recreated_topic_does_not_inherit_the_old_checkpoints() {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    create(&mut brokers, "t", 1, 1);
    for value in ["a", "b", "c"] {
        assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE);
    }
    delete_records(&mut brokers, "t", 2);
    assert_eq!(checkpoint(&brokers, "log-start-offset-checkpoint"), ["t 0 2"]);
    let request = DeleteTopicsRequest { topic_names: vec![Text::from("t")], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
    create(&mut brokers, "t", 1, 1);
    for value in ["d", "e", "f"] {
        assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE);
    }
    // The old topic's checkpoint is still there.
    assert_eq!(checkpoint(&brokers, "log-start-offset-checkpoint"), ["t 0 2"]);
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    assert_eq!(fetch(&mut brokers, 1, "t", 0), Ok(vec!["d".to_owned(), "e".to_owned(), "f".to_owned()]));
}

#[test]
fn a_log_that_fails_to_open_keeps_its_checkpoints() {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    create(&mut brokers, "t", 1, 1);
    create(&mut brokers, "other", 1, 1);
    for topic in ["t", "t", "t", "other", "other"] {
        assert_eq!(produce(&mut brokers, 1, topic, 0, "value"), ErrorCode::NONE);
    }
    delete_records(&mut brokers, "other", 1);
    let marks = ["other 0 2", "t 0 3"];
    assert_eq!(checkpoint(&brokers, "replication-offset-checkpoint"), marks);
    let (operation, path, kind) = (Operation::Open, "t-0/".to_owned(), ErrorKind::Failed);
    brokers.disks[0][0].inject(Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 });
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
    delete_records(&mut brokers, "other", 2);
    assert_eq!(checkpoint(&brokers, "replication-offset-checkpoint"), marks);
}

#[test]
fn a_replica_that_goes_offline_keeps_its_checkpoints() {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    with_partition(&mut brokers, 5, 10);
    // The positions of recent batches are cached, and a read must scan the segment.
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    delete_records(&mut brokers, "t", 2);
    let segment = brokers.disks[0][0].open("t-0/00000000000000000000.log", Open::Write).unwrap();
    let set_magic = |magic: u8| segment.write_at(16, &[&[magic]]).unwrap();
    set_magic(7);
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 2), Err(ErrorCode::KAFKA_STORAGE_ERROR));
    brokers.stop(1);
    assert_eq!(checkpoint(&brokers, "replication-offset-checkpoint"), ["t 0 5"]);
    set_magic(2);
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 1), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 2).unwrap().len(), 3);
}

#[test]
fn leaderships_leave_a_full_disk_and_its_replicas_rejoin_when_space_is_freed() {
    let mut brokers = Brokers::start(3, 1, 2, &[("auto.leader.rebalance.enable", "false")]);
    create(&mut brokers, "t", 6, 3);
    create(&mut brokers, "alone", 3, 1);
    let led = |brokers: &mut Brokers, topic: &str| -> Vec<i32> {
        let all = partitions(brokers, 1, topic).into_iter();
        all.filter(|known| known.leader_id == 2).map(|known| known.partition_index).collect()
    };
    let (struck, alone) = (led(&mut brokers, "t")[0], led(&mut brokers, "alone")[0]);
    assert_eq!(produce(&mut brokers, 2, "t", struck, "kept"), ErrorCode::NONE);
    assert_eq!(produce(&mut brokers, 2, "alone", alone, "kept"), ErrorCode::NONE);
    let used: usize = brokers.disks[1][0].files().iter().map(|(_, bytes)| bytes.len()).sum();
    brokers.disks[1][0].set_capacity_bytes(used as u64);
    assert_eq!(produce(&mut brokers, 2, "t", struck, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(produce(&mut brokers, 2, "alone", alone, "refused"), ErrorCode::KAFKA_STORAGE_ERROR);
    brokers.sleep_ms(2_500);
    let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
    assert_ne!(known.leader_id, 2);
    // Producers do not wait for it as a follower either.
    let before = brokers.now.at;
    assert_eq!(produce(&mut brokers, known.leader_id, "t", struck, "more"), ErrorCode::NONE);
    assert!(brokers.now.at.ms_since(before) < 1_000);
    let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
    assert!(!known.isr_nodes.contains(&2), "{known:?}");
    // This partition has no other replica: it stays readable, and accepts writes again once there is space.
    assert!(led(&mut brokers, "alone").contains(&alone));
    assert_eq!(fetch(&mut brokers, 2, "alone", alone), Ok(vec!["kept".to_owned()]));
    brokers.disks[1][0].set_capacity_bytes(u64::MAX);
    brokers.sleep_ms(10_000);
    let known = partitions(&mut brokers, 1, "t").remove(usize::try_from(struck).expect("few"));
    assert!(known.isr_nodes.contains(&2), "{known:?}");
    assert_eq!(fetch(&mut brokers, known.leader_id, "t", struck), Ok(["kept", "more"].map(str::to_owned).to_vec()));
    assert_eq!(produce(&mut brokers, 2, "alone", alone, "more"), ErrorCode::NONE);
}

#[test]
fn the_free_space_minimum_applies_to_a_directory_listed_after_one_that_was_never_readable() {
    let mut brokers = Brokers::start(1, 1, 1, &[("vltava.log.free.bytes.min", "20000000")]);
    brokers.disks[0].extend([log::MemoryDisk::new(2).named(ROOTS[1]), log::MemoryDisk::new(3).named(ROOTS[2])]);
    brokers.disks[0][2].set_capacity_bytes(16 << 20);
    brokers.restart(1, &[0, 2]);
    brokers.sleep_ms(3000);
    create(&mut brokers, "t", 2, 1);
    let codes = [0, 1].map(|partition| produce(&mut brokers, 1, "t", partition, "value"));
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR]);
}

#[test]
fn a_replica_moves_after_its_first_leader_epoch_was_deleted() {
    let mut brokers = Brokers::start(1, 2, 1, &[]);
    let (_, _, there) = with_partition(&mut brokers, 2, 10);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(1000);
    for value in ["a", "b"] {
        assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE);
    }
    delete_records(&mut brokers, "t", 3);
    assert_eq!(move_to(&mut brokers, 1, "t", &[0], &path(there)), [ErrorCode::NONE]);
    brokers.sleep_ms(1000);
    assert_eq!(places(&mut brokers, 1, "t", false)[&0], path(there));
    assert_eq!(fetch_from(&mut brokers, 1, "t", 0, 3), Ok(vec!["b".to_owned()]));
}
