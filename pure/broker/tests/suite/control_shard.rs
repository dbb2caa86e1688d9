//! The control plane continues while a data shard is blocked, and fences the broker if that lasts.

use crate::brokers::Brokers;
use crate::idle_partitions::{create, leadership, write};
use types::ErrorCode;
use wire::create_topics_request::CreatableTopic;
use wire::metadata_request::MetadataRequestTopic;
use wire::{CreateTopicsRequest, MetadataRequest};

/// Brokers with one control shard and one data shard each. Broker 1 is the active controller. Demotion would act
/// before the watchdog does.
pub fn start(count: usize) -> Brokers {
    let mut brokers = Brokers::start(0, 1, 1, &[("vltava.demotion.enable", "false")]);
    brokers.has_control_shard = true;
    (0..count).for_each(|_| brokers.add(1));
    brokers.sleep_ms(5000);
    brokers
}

/// Broker 2 of three leads the only partition.
fn cluster() -> Brokers {
    let mut brokers = start(3);
    create(&mut brokers, &[]);
    write(&mut brokers, 2, -1);
    brokers.lines.clear();
    brokers
}

#[test]
fn a_data_shard_may_block_for_almost_a_session() {
    let mut brokers = cluster();
    for _ in 0..3 {
        brokers.block_shard(2, 1);
        brokers.sleep_ms(8500);
        brokers.unblock_shard();
        brokers.sleep_ms(100);
    }
    write(&mut brokers, 2, -1);
    assert_eq!(leadership(&mut brokers), (2, vec![1, 2, 3]));
    assert!(brokers.lines.iter().all(|line| !line.contains("fenc")), "{:?}", brokers.lines);
}

#[test]
fn a_broker_loses_its_leaderships_while_a_data_shard_is_stuck() {
    let mut brokers = cluster();
    brokers.block_shard(2, 1);
    brokers.sleep_ms(10_500);
    assert_eq!(leadership(&mut brokers), (3, vec![1, 3]));
    assert!(brokers.lines.iter().any(|line| line.starts_with("broker 2: shard 1 has not responded")));
    write(&mut brokers, 3, -1);
    brokers.unblock_shard();
    brokers.sleep_ms(3000);
    assert_eq!(leadership(&mut brokers), (3, vec![1, 2, 3]));
}

#[test]
fn a_pause_of_the_whole_process_is_not_a_stuck_shard() {
    let mut brokers = cluster();
    brokers.hold(2, 20_000);
    brokers.sleep_ms(25_000);
    assert_eq!(leadership(&mut brokers).1, [1, 2, 3]);
    assert!(brokers.lines.iter().all(|line| !line.contains("has not responded")), "{:?}", brokers.lines);
}

/// Only unfenced brokers get leaderships.
fn leaders_of_new_topic(brokers: &mut Brokers, name: &'static str) -> Vec<i32> {
    let topic = CreatableTopic { name: name.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 7, &request).topics[0].error_code, ErrorCode::NONE);
    let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let response = brokers.exchange(1, 12, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
    let mut leaders: Vec<i32> = response.topics[0].partitions.iter().map(|partition| partition.leader_id).collect();
    leaders.sort_unstable();
    leaders
}

#[test]
fn a_controller_with_a_stuck_data_shard_fences_only_itself_and_still_responds() {
    let mut brokers = start(2);
    brokers.block_shard(1, 1);
    brokers.sleep_ms(20_000);
    assert_eq!(leaders_of_new_topic(&mut brokers, "during"), [2, 2]);
    brokers.unblock_shard();
    brokers.sleep_ms(5000);
    assert_eq!(leaders_of_new_topic(&mut brokers, "after"), [1, 2]);
    assert!(brokers.lines.iter().all(|line| !line.contains("fencing broker 2")), "{:?}", brokers.lines);
}
