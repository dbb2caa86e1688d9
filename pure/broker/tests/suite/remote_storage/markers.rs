//! The timestamps of transaction markers, by which a restore keeps a transaction or rolls it back.

use super::fixture::{URL, headers};
use crate::brokers::Brokers;
use crate::share_partitions::queue::{cluster, create_topic, message};
use types::ErrorCode;

/// The topics of each transaction, with their leaders. Broker 3 is the first coordinator, and broker 2 the next.
const TOPICS: [(&str, i32); 3] = [("t", 1), ("append-time", 2), ("__consumer_offsets", 1)];
const DAY_MS: i64 = 86_400_000;

fn start(settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = cluster(3, settings);
    // The coordinator would otherwise use the cluster's time.
    brokers.hide_clocks();
    create_topic(&mut brokers, "__transaction_state", &[&[3, 2, 1]], &[]);
    create_topic(&mut brokers, "__consumer_offsets", &[&[1]], &[]);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    create_topic(&mut brokers, "append-time", &[&[2]], &[("message.timestamp.type", "LogAppendTime")]);
    brokers
}

/// Runs a transaction while the coordinator's clock is off by `skew_ms`. Returns the true time of the decision.
fn decide(brokers: &mut Brokers, skew_ms: i64, committed: bool) -> i64 {
    brokers.skew_ms = Some((3, skew_ms));
    let init = message!(InitProducerIdRequest { transactional_id: Some("x".into()), transaction_timeout_ms: 60_000 });
    let wire::InitProducerIdResponse { producer_id, producer_epoch, .. } = brokers.exchange(3, 4, &init);
    let topic = |(name, _): (&str, i32)| {
        message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic { name: name.into(), partitions: vec![0] })
    };
    let add = message!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "x".into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: TOPICS.map(topic).into()
    });
    brokers.exchange(3, 3, &add);
    // A request takes a millisecond to arrive.
    let decided_at = brokers.now.wall.0 + 1;
    let end = message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed });
    assert_eq!(brokers.exchange(3, 3, &end).error_code, ErrorCode::NONE);
    brokers.sleep_ms(1000);
    decided_at
}

fn last_markers(brokers: &mut Brokers) -> [i64; 3] {
    TOPICS.map(|(topic, leader)| {
        let response = brokers.exchange(leader, 12, &crate::requests::fetch(topic, 1, 0, 0));
        headers(&response.responses[0].partitions[0]).last().expect("it has a marker").max_timestamp.0
    })
}

fn check_local_clocks(brokers: &mut Brokers, skew_ms: i64) {
    let meanwhile = decide(brokers, skew_ms, true)..=brokers.now.wall.0;
    assert!(last_markers(brokers).iter().all(|timestamp| meanwhile.contains(timestamp)), "{skew_ms}");
}

#[test]
fn the_next_coordinator_repeats_the_time_of_the_decision() {
    for committed in [true, false] {
        let mut brokers = start(&[URL]);
        brokers.dropped = Some(wire::ApiKey::WriteTxnMarkers);
        let decided_at = decide(&mut brokers, -5000, committed) - 5000;
        brokers.kill(3);
        brokers.sleep_ms(30_000);
        brokers.dropped = None;
        brokers.sleep_ms(30_000);
        assert_eq!(last_markers(&mut brokers), [decided_at; 3]);
    }
}

#[test]
fn the_time_does_not_decrease_with_the_clock() {
    let mut brokers = start(&[URL]);
    let first = decide(&mut brokers, 60_000, true) + 60_000;
    assert_eq!(last_markers(&mut brokers), [first; 3]);
    decide(&mut brokers, 0, false);
    assert!(last_markers(&mut brokers).iter().all(|second| *second >= first));
}

#[test]
fn a_wrong_clock_reaches_neither_the_logs_nor_later_transactions() {
    let mut brokers = start(&[URL]);
    check_local_clocks(&mut brokers, -DAY_MS);
    check_local_clocks(&mut brokers, DAY_MS);
    let decided_at = decide(&mut brokers, 5000, true) + 5000;
    assert_eq!(last_markers(&mut brokers), [decided_at; 3]);
}

#[test]
fn without_a_bucket_each_leader_uses_its_clock() {
    check_local_clocks(&mut start(&[]), 60_000);
}
