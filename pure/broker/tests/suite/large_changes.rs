//! Metadata changes that span several slices.

use crate::brokers::Brokers;
use crate::control_shard::start;
use crate::directories::{create, fetch, partitions, produce};
use types::{ErrorCode, Text};
use wire::create_topics_request::CreatableTopic;
use wire::{CreateTopicsRequest, DeleteTopicsRequest};

const PARTITIONS: i32 = 600;

fn write(brokers: &mut Brokers, value: &str) {
    for state in partitions(brokers, 1, "t").iter().step_by(37) {
        assert_eq!(produce(brokers, state.leader_id, "t", state.partition_index, value), ErrorCode::NONE);
    }
}

#[test]
fn idle_partitions_fail_over_and_rejoin_the_isr() {
    let mut brokers = start(3);
    create(&mut brokers, "t", PARTITIONS, 3);
    write(&mut brokers, "a");
    brokers.sleep_ms(5000);
    brokers.kill(3);
    brokers.sleep_ms(1000);
    write(&mut brokers, "b");
    brokers.restart(3, &[0]);
    brokers.sleep_ms(5000);
    assert!(partitions(&mut brokers, 1, "t").iter().all(|state| state.isr_nodes.len() == 3));
}

#[test]
fn a_recreated_topic_starts_empty() {
    let mut brokers = start(1);
    create(&mut brokers, "t", PARTITIONS, 1);
    write(&mut brokers, "old");
    let request = DeleteTopicsRequest { topic_names: vec![Text::from("t")], timeout_ms: 1000, ..Default::default() };
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
    assert!(brokers.disks[0][0].files().iter().all(|(path, _)| !path.starts_with("t-")));
    create(&mut brokers, "t", PARTITIONS, 1);
    write(&mut brokers, "new");
    assert_eq!(fetch(&mut brokers, 1, "t", 592).expect("records"), ["new"]);
}

#[test]
fn the_topics_of_one_request_are_led_evenly() {
    let mut brokers = start(3);
    create(&mut brokers, "t", 2, 3);
    let topic = |number| CreatableTopic {
        name: Text::from(format!("t{number}")),
        num_partitions: 1,
        replication_factor: 3,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: (0..10).map(topic).collect(), timeout_ms: 1000, ..Default::default() };
    brokers.exchange(1, 7, &request);
    let mut leaderships = [0; 3];
    for name in (0..10).map(|number| format!("t{number}")).chain(["t".to_owned()]) {
        for state in partitions(&mut brokers, 1, &name) {
            leaderships[usize::try_from(state.leader_id - 1).expect("a leader")] += 1;
        }
    }
    assert_eq!(leaderships, [4; 3]);
}
