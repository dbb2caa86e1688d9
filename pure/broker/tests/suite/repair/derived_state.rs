//! What was read from a damaged batch does not outlive its repair.

use crate::directories::partitions;
use crate::remote_storage::fixture::SMALL_SEGMENTS;
use crate::share_partitions::queue::{Queue, cluster, create_topic, message};
use log::Disk;

#[test]
fn a_transaction_index_that_was_built_from_a_damaged_batch_is_built_again() {
    let mut brokers =
        cluster(3, &[("transaction.partition.verification.enable", "false"), ("vltava.log.scrub.interval.ms", "5000")]);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[SMALL_SEGMENTS]);
    let mut queue = Queue::open(&mut brokers, 0);
    queue.produce_in_transaction(6, 0);
    queue.end_transaction(6, false);
    brokers.offload(6).stop(2);
    let (disk, path) = (brokers.disks[1][0].clone(), |suffix| format!("t-0/{:020}.{suffix}", 0));
    let intact = disk.read_small(&path("txnindex"), 100).unwrap();
    disk.remove(&path("txnindex")).unwrap();
    // The flag of a transactional batch.
    disk.rot(&path("log"), 22, 16);
    brokers.restart(2, &[0]);
    brokers.offload(0);
    assert_eq!(disk.read_small(&path("txnindex"), 100).unwrap(), intact);
}

#[test]
fn a_coordinator_that_loads_a_damaged_batch_hands_over() {
    const OFFSETS: &str = "__consumer_offsets";
    let mut brokers = cluster(3, &[("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "3")]);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    brokers.exchange(1, 4, &message!(FindCoordinatorRequest { coordinator_keys: vec!["g".into()] }));
    let [first, second, third] = partitions(brokers.offload(0), 1, OFFSETS)[0].replica_nodes[..] else {
        panic!("three replicas")
    };
    let offsets = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_offset: 5 })];
    let topics =
        vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions: offsets })];
    brokers.exchange(
        first,
        8,
        &message!(OffsetCommitRequest { group_id: "g".into(), generation_id_or_member_epoch: -1, topics }),
    );
    brokers.disks[usize::try_from(second - 1).unwrap()][0].rot(&format!("{OFFSETS}-0/{:020}.log", 0), 70, 1);
    brokers.stop(first);
    let response =
        brokers.offload(0).exchange(third, 7, &message!(OffsetFetchRequest { group_id: "g".into(), topics: None }));
    assert_eq!(response.topics[0].partitions[0].committed_offset, 5);
}
