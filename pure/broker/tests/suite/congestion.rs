//! A congested log directory delays its own appends, and nothing else.

use crate::brokers::Brokers;
use crate::directories::{create, fetch, produce};
use crate::idle_partitions::{self, leadership, write};
use crate::requests;
use broker::ConnId;
use log::Disk;
use record::{Builder, Template};
use types::ErrorCode;
use wire::ProduceRequest;

/// One broker with a partition of `t` in each of two directories. Also returns the one in the congested directory.
fn congested_broker(settings: &[(&str, &str)]) -> (Brokers, i32) {
    let mut brokers = Brokers::start(1, 2, 1, settings);
    create(&mut brokers, "t", 2, 1);
    (0..2).for_each(|partition| assert_eq!(produce(&mut brokers, 1, "t", partition, "first"), ErrorCode::NONE));
    brokers.disks[0][1].set_congested(true);
    let slow = i32::from(brokers.disks[0][1].exists("t-1"));
    (brokers, slow)
}

fn request(brokers: &Brokers, partition: i32, value: &str) -> ProduceRequest {
    let mut builder = Builder::new(Template::default());
    builder.append(brokers.now.wall, None, Some(value.as_bytes()), &[]);
    ProduceRequest { timeout_ms: 30_000, ..requests::produce("t", partition, -1, builder.finish()) }
}

fn send(brokers: &mut Brokers, node: i32, partition: i32, value: &str) -> ConnId {
    send_request(brokers, node, &request(brokers, partition, value))
}

fn send_request(brokers: &mut Brokers, node: i32, request: &ProduceRequest) -> ConnId {
    let connection = brokers.connect_to_shard(node, 0);
    brokers.enqueue(connection, 9, request);
    brokers.sleep_ms(10);
    connection
}

fn response(brokers: &mut Brokers, connection: ConnId) -> Option<ErrorCode> {
    Some(brokers.response_on::<ProduceRequest>(connection, 9)?.responses[0].partition_responses[0].error_code)
}

fn warns(brokers: &mut Brokers) -> bool {
    brokers.health_issues(1).iter().any(|issue| issue.kind == "congested_disk" && !issue.hinders)
}

#[test]
fn appends_wait_in_order_while_reads_and_other_directories_continue() {
    let (mut brokers, slow) = congested_broker(&[]);
    let waiting = ["a", "b"].map(|value| send(&mut brokers, 1, slow, value));
    let other = send(&mut brokers, 1, 1 - slow, "other");
    assert_eq!(response(&mut brokers, other), Some(ErrorCode::NONE));
    brokers.sleep_ms(5000);
    assert_eq!(fetch(&mut brokers, 1, "t", slow), Ok(vec!["first".to_owned()]));
    assert!(warns(&mut brokers));
    assert!(brokers.lines.iter().any(|line| line.contains("does not keep up")));

    brokers.disks[0][1].set_congested(false);
    send(&mut brokers, 1, slow, "c");
    assert_eq!(waiting.map(|connection| response(&mut brokers, connection)), [Some(ErrorCode::NONE); 2]);
    assert_eq!(fetch(&mut brokers, 1, "t", slow).expect("records"), ["first", "a", "b", "c"]);
    brokers.sleep_ms(10_000);
    assert!(!warns(&mut brokers));
}

#[test]
fn an_append_waits_at_most_ten_seconds_or_half_its_timeout() {
    let (mut brokers, slow) = congested_broker(&[]);
    let connection = send(&mut brokers, 1, slow, "a");
    brokers.sleep_ms(9900);
    assert_eq!(response(&mut brokers, connection), None);
    brokers.sleep_ms(200);
    assert_eq!(response(&mut brokers, connection), Some(ErrorCode::NONE));

    send(&mut brokers, 1, slow, "b");
    let start = brokers.now.at;
    assert_eq!(produce(&mut brokers, 1, "t", slow, "c"), ErrorCode::NONE);
    assert!((2400..2600).contains(&brokers.now.at.ms_since(start)));
    assert_eq!(fetch(&mut brokers, 1, "t", slow).expect("records"), ["first", "a", "b", "c"]);
}

#[test]
fn delayed_requests_take_at_most_half_of_the_request_memory() {
    let limits = [("queued.max.request.bytes", "1000000"), ("socket.request.max.bytes", "1000000")];
    let (mut brokers, slow) = congested_broker(&limits);
    let connections = [0; 3].map(|_| send(&mut brokers, 1, slow, &"x".repeat(200_000)));
    assert_eq!(connections.map(|connection| response(&mut brokers, connection)), [Some(ErrorCode::NONE), None, None]);
}

#[test]
fn a_clean_shutdown_appends_what_waits() {
    let (mut brokers, slow) = congested_broker(&[]);
    send(&mut brokers, 1, slow, "a");
    brokers.stop(1);
    brokers.restart(1, &[0, 1]);
    brokers.sleep_ms(1000);
    assert_eq!(fetch(&mut brokers, 1, "t", slow).expect("records"), ["first", "a"]);
}

fn replicated() -> Brokers {
    let mut brokers = Brokers::start(3, 1, 1, &[("vltava.demotion.enable", "false")]);
    idle_partitions::create(&mut brokers, &[]);
    write(&mut brokers, 2, -1);
    brokers
}

#[test]
fn a_congested_follower_delays_the_acknowledgement_and_stays_in_sync() {
    let mut brokers = replicated();
    brokers.disks[2][0].set_congested(true);
    let connection = send(&mut brokers, 2, 0, "a");
    brokers.sleep_ms(3000);
    assert_eq!(response(&mut brokers, connection), None);
    brokers.disks[2][0].set_congested(false);
    brokers.sleep_ms(50);
    assert_eq!(response(&mut brokers, connection), Some(ErrorCode::NONE));
    assert_eq!((leadership(&mut brokers), brokers.isr_shrinks(2)), ((2, vec![1, 2, 3]), 0));
}

#[test]
fn a_deposed_leader_rejects_what_waits_at_once() {
    let mut brokers = replicated();
    brokers.disks[1][0].set_congested(true);
    let connection = send(&mut brokers, 2, 0, "a");
    brokers.begin_stop(2);
    brokers.sleep_ms(1000);
    assert_eq!(response(&mut brokers, connection), Some(ErrorCode::NOT_LEADER_OR_FOLLOWER));
}

#[test]
fn a_request_counts_with_its_whole_size_while_a_part_of_it_waits() {
    let limits = [("queued.max.request.bytes", "1000000"), ("socket.request.max.bytes", "1000000")];
    let (mut brokers, slow) = congested_broker(&limits);
    let connections = [0; 3].map(|_| {
        let mut mixed = request(&brokers, slow, "small");
        mixed.topic_data.extend(request(&brokers, 1 - slow, &"x".repeat(200_000)).topic_data);
        send_request(&mut brokers, 1, &mixed)
    });
    assert_eq!(connections.map(|connection| response(&mut brokers, connection)), [Some(ErrorCode::NONE), None, None]);
}
