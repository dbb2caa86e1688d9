//! Tests the share consumer engine against scripted brokers.

mod fixture;

use super::AcknowledgeType::{Accept, Reject, Release, Renew};
use super::acquisition::Skipped;
use super::*;
use bytes::Bytes;
use fixture::{Fixture, LOCK_MS, acquired, batch};
use record::{EndTransaction, Template};
use types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Rng, Timestamp};
use wire::share_fetch_response::PartitionData;

const OK: ErrorCode = ErrorCode::NONE;

fn explicit() -> ShareConsumerOptions {
    ShareConsumerOptions { acknowledgement_mode: AcknowledgementMode::Explicit, ..Default::default() }
}

fn at_most(poll_records_max: usize) -> ShareConsumerOptions {
    ShareConsumerOptions { poll_records_max, ..Default::default() }
}

fn offsets(records: &[ShareRecord]) -> Vec<i64> {
    records.iter().map(|record| record.offset.0).collect()
}

/// A consumer that has acquired offsets 0 to 3 of its only partition, and the result of its first poll.
fn with_records(options: ShareConsumerOptions) -> (Fixture, Vec<ShareRecord>) {
    let first = format!("1: fetch #0 wait=500 max={} p0", options.poll_records_max);
    let mut test = Fixture::new(&[1], options);
    assert_eq!(test.poll(), []);
    test.check(&[&first]);
    test.respond(1, vec![acquired(0, &[batch(0, 4)], &[(0, 3, 1)])]);
    let records = test.poll();
    test.check(&[]);
    (test, records)
}

fn epochs(test: &Fixture) -> Vec<i32> {
    test.heartbeats.iter().map(|heartbeat| heartbeat.member_epoch).collect()
}

#[test]
fn the_next_poll_accepts_implicitly_in_a_fetch_that_does_not_wait() {
    let (mut test, records) = with_records(at_most(500));
    assert_eq!(offsets(&records), [0, 1, 2, 3]);
    assert_eq!(test.engine.acknowledge(&records[0], Reject), Err(UsageError::ImplicitMode));
    test.poll();
    test.check(&["1: fetch #1 wait=0 max=500 p0 accept 0-3"]);
    test.respond(1, vec![]);
    test.check(&["p0 [0, 1, 2, 3] ok", "1: fetch #2 wait=500 max=500"]);
}

#[test]
fn acknowledgements_travel_separately_when_fetches_must_wait_for_bytes() {
    let (mut test, _) = with_records(ShareConsumerOptions { fetch_min_bytes: 1000, ..Default::default() });
    test.poll();
    test.confirm(1, OK);
    test.check(&["1: ack #1 p0 accept 0-3", "p0 [0, 1, 2, 3] ok", "1: fetch #2 wait=500 max=500"]);
}

#[test]
fn explicit_mode_requires_an_outcome_for_every_record() {
    let (mut test, records) = with_records(explicit());
    test.acknowledge(&records[3], Reject);
    test.acknowledge(&records[0], Release);
    test.acknowledge(&records[0], Accept);
    assert_eq!(test.engine.poll(test.now(), 9), Err(UsageError::Unacknowledged(2)));
    test.commit();
    assert_eq!(test.engine.acknowledge(&records[0], Release), Err(UsageError::NotHeld));
    test.acknowledge(&records[2], Release);
    test.commit();
    test.acknowledge(&records[1], Release);
    test.commit();
    test.check(&["1: ack #1 p0 accept 0-0 reject 3-3"]);
    test.confirm(1, OK);
    test.check(&["p0 [0, 3] ok", "committed p0=ok", "1: ack #2 p0 release 1-2"]);
}

#[test]
fn only_acquired_records_are_delivered_and_gaps_are_acknowledged() {
    let mut test = Fixture::new(&[1], at_most(500));
    test.poll();
    let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
    let template =
        Template { base_offset: Offset(5), producer_id, producer_epoch, transactional: true, ..Template::default() };
    let marker = EndTransaction { commit: true, coordinator_epoch: 0 }.batch(template, Timestamp(1));
    let far = 1 << 40;
    test.respond(1, vec![acquired(0, &[batch(0, 5), marker, batch(8, 2)], &[(1, 1, 3), (4, 8, 1), (10, far, 1)])]);
    let records = test.poll();
    let counts: Vec<_> = records.iter().map(|record| (record.offset.0, record.delivery_count)).collect();
    assert_eq!(counts, [(1, 3), (4, 1), (8, 1)]);
    test.check(&["1: fetch #0 wait=500 max=500 p0", &format!("1: ack #1 p0 gap 5-7 gap 10-{far}")]);
}

#[test]
fn unreadable_batches_are_released_and_never_acknowledged_as_gaps() {
    let mut test = Fixture::new(&[1], at_most(500));
    test.poll();
    let mut corrupt = batch(1, 2).to_vec();
    *corrupt.last_mut().expect("it has bytes") ^= 1;
    let batches = [batch(0, 1), corrupt.into(), batch(3, 1), batch(4, 2).slice(..30)];
    test.respond(1, vec![acquired(0, &batches, &[(0, 5, 1)])]);
    assert_eq!(offsets(&test.poll()), [0, 3]);
    test.check(&["1: fetch #0 wait=500 max=500 p0", "p0 CORRUPT_MESSAGE at 1", "1: ack #1 p0 release 1-2 release 4-5"]);
}

#[test]
fn every_acquired_offset_is_delivered_or_skipped_exactly_once() {
    for seed in 0..2000 {
        let mut rng = Rng::new(seed);
        let mut below = |bound: u64| i64::try_from(rng.below(bound)).expect("it is small");
        let mut bytes = [batch(below(4), 3), batch(8 + below(4), 5), batch(20, 2)].concat();
        for _ in 0..below(3) {
            let at = usize::try_from(below(bytes.len() as u64)).expect("it is positive");
            bytes[at] = u8::try_from(below(256)).expect("it is a byte");
        }
        let ranges: Vec<_> = (0..3).map(|_| (below(26) - 2, below(26) - 2, 1)).collect();
        let expected: BTreeSet<i64> = ranges.iter().flat_map(|range| range.0.max(0)..=range.1).collect();
        let source = Source { node: NodeId(1), session: 1, partition: (TopicId::ZERO, PartitionIndex(0)) };
        let ranges = acquired(0, &[], &ranges).acquired_records;
        let mut acquisition =
            Acquisition::new(source, ("a".into(), PartitionIndex(0)), Bytes::from(bytes), &ranges, seed % 2 == 0);
        let mut skipped = Skipped::default();
        acquisition.advance(&mut skipped);
        let mut seen: Vec<i64> = std::iter::from_fn(|| Some(acquisition.take(&mut skipped)?.0.offset.0)).collect();
        seen.extend(skipped.ranges.iter().flat_map(|range| range.first.0..=range.last.0));
        seen.sort_unstable();
        assert_eq!(seen, Vec::from_iter(expected), "seed {seed}");
    }
}

#[test]
fn a_commit_does_not_wait_for_the_long_poll_of_another_broker() {
    let mut test = Fixture::new(&[1, 2], at_most(500));
    test.poll();
    test.check(&["1: fetch #0 wait=500 max=500 p0", "2: fetch #0 wait=500 max=500 p1"]);
    test.respond(2, vec![acquired(1, &[batch(0, 1)], &[(0, 0, 1)])]);
    test.poll();
    test.commit();
    test.confirm(2, OK);
    test.check(&["2: ack #1 p1 accept 0-0", "p1 [0] ok", "committed p1=ok"]);
    // Nothing is fetched between polls.
    test.respond(1, vec![]);
    test.pass(2000);
    test.check(&[]);
}

#[test]
fn a_commit_has_a_result_for_each_partition() {
    let mut test = Fixture::new(&[1, 2], at_most(500));
    test.poll();
    test.respond(1, vec![acquired(0, &[batch(0, 1)], &[(0, 0, 1)])]);
    test.respond(2, vec![acquired(1, &[batch(5, 1)], &[(5, 5, 1)])]);
    assert_eq!(offsets(&test.poll()), [0, 5]);
    test.check(&["1: fetch #0 wait=500 max=500 p0", "2: fetch #0 wait=500 max=500 p1"]);
    test.commit();
    test.confirm(2, ErrorCode::INVALID_RECORD_STATE);
    test.confirm(1, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    test.check(&["1: ack #1 p0 accept 0-0", "2: ack #1 p1 accept 5-5", "p1 [5] INVALID_RECORD_STATE"]);
    test.pass(200);
    test.confirm(1, OK);
    test.check(&["1: ack #2 p0 accept 0-0", "p0 [0] ok", "committed p0=ok p1=INVALID_RECORD_STATE"]);
    let metrics = test.engine.metrics();
    assert_eq!((metrics.records, metrics.acknowledgements, metrics.acknowledgements_failed), (2, 1, 1));
}

#[test]
fn record_limit_mode_fetches_from_one_broker_at_a_time() {
    let mut test = Fixture::new(&[1, 2], ShareConsumerOptions { acquire_mode: AcquireMode::RecordLimit, ..at_most(3) });
    test.poll();
    test.check(&["1: fetch #0 wait=0 max=3 strict p0"]);
    test.respond(1, vec![]);
    test.respond(2, vec![]);
    test.check(&["2: fetch #0 wait=0 max=3 strict p1", "1: fetch #1 wait=250 max=3 strict"]);
    // A broker that hangs does not block the others.
    test.pass(1250);
    test.check(&["2: fetch #1 wait=250 max=3 strict"]);
}

#[test]
fn renewed_records_are_returned_again() {
    let (mut test, records) = with_records(explicit());
    for (record, kind) in records.iter().zip([Accept, Renew, Renew, Accept]) {
        test.acknowledge(record, kind);
    }
    assert_eq!(test.poll(), []);
    test.confirm(1, OK);
    test.confirm(1, OK);
    test.check(&["1: ack #1 p0 accept 0-0 accept 3-3", "p0 [0, 3] ok", "1: renewal #2 p0 renew 1-2", "p0 [1, 2] ok"]);
    // A renewed record can also be settled without polling for it.
    test.acknowledge(&records[1], Accept);
    assert_eq!(test.poll(), records[2..3]);
    test.confirm(1, OK);
    test.acknowledge(&records[2], Renew);
    test.poll();
    test.confirm(1, ErrorCode::INVALID_RECORD_STATE);
    test.check(&[
        "1: ack #3 p0 accept 1-1",
        "p0 [1] ok",
        "1: renewal #4 p0 renew 2-2",
        "p0 [2] INVALID_RECORD_STATE",
        "1: fetch #5 wait=500 max=500",
    ]);
    assert_eq!(test.engine.acknowledge(&records[2], Accept), Err(UsageError::NotHeld));
}

#[test]
fn version_1_brokers_have_neither_renewal_nor_a_record_limit() {
    let mut test = Fixture::new(&[1], explicit());
    test.share_version_max = 1;
    test.poll();
    test.respond(1, vec![acquired(0, &[batch(0, 2)], &[(0, 1, 1)])]);
    let records = test.poll();
    test.acknowledge(&records[0], Renew);
    test.commit();
    test.pass(1);
    test.acknowledge(&records[1], Accept);
    test.commit();
    test.check(&[
        "1: fetch #0 wait=500 max=500 p0",
        "p0 [0] RenewUnsupported",
        "committed p0=RenewUnsupported",
        "1: ack #1 p0 accept 1-1",
    ]);
    let mut test = Fixture::new(&[1], ShareConsumerOptions { acquire_mode: AcquireMode::RecordLimit, ..explicit() });
    test.share_version_max = 1;
    test.poll();
    test.pass(1);
    test.check(&["fetch failed: UNSUPPORTED_VERSION"]);
}

#[test]
fn prefetched_records_keep_their_locks_while_the_application_is_busy() {
    let (mut test, records) = with_records(at_most(1));
    assert_eq!((offsets(&records), test.engine.metrics().records_prefetched), (vec![0], 3));
    for epoch in 1..=3 {
        test.pass(LOCK_MS / 2);
        test.confirm(1, OK);
        test.check(&[&format!("1: renewal #{epoch} p0 renew 1-3")]);
    }
    assert_eq!(offsets(&test.poll()), [1]);
    test.check(&["1: ack #4 p0 accept 0-0"]);
}

#[test]
fn prefetched_records_whose_locks_expired_are_reported_and_not_delivered() {
    let (mut test, _) = with_records(at_most(1));
    test.pass(LOCK_MS / 2);
    test.confirm(1, ErrorCode::INVALID_RECORD_STATE);
    test.pass(LOCK_MS / 2 - 1);
    test.check(&["1: renewal #1 p0 renew 1-3"]);
    test.pass(1);
    test.check(&["p0 lost 3 locks"]);
    assert_eq!((test.poll(), test.engine.metrics().locks_lost), (vec![], 3));
}

#[test]
fn a_consumer_that_stops_polling_releases_prefetched_records_and_leaves() {
    let (mut test, _) = with_records(ShareConsumerOptions { poll_interval_max_ms: 4000, ..at_most(1) });
    test.pass(4000);
    test.confirm(1, OK);
    test.check(&["poll overdue", "1: ack #1 p0 release 1-3"]);
    test.poll();
    assert_eq!(epochs(&test), [0, -1, 0]);
    test.check(&["1: ack #2 p0 accept 0-0"]);
}

#[test]
fn a_member_without_heartbeats_releases_prefetched_records_and_rejoins() {
    let (mut test, _) = with_records(at_most(1));
    test.heartbeat_error = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
    for _ in 0..2 {
        test.pass(LOCK_MS / 2);
        test.confirm(1, OK);
    }
    test.pass(LOCK_MS / 2 - 1);
    assert_eq!((test.engine.metrics().records_prefetched, test.engine.assignment().len()), (3, 1));
    test.pass(1);
    assert_eq!((test.engine.metrics().records_prefetched, test.engine.assignment().len()), (0, 0));
    test.heartbeat_error = ErrorCode::NONE;
    test.pass(2000);
    assert_eq!((epochs(&test).last(), test.engine.assignment().len()), (Some(&0), 1));
}

#[test]
fn a_lost_connection_ends_the_session_and_its_locks() {
    let (mut test, _) = with_records(at_most(1));
    test.disconnect(1);
    test.check(&["p0 lost 3 locks"]);
    test.poll();
    test.pass(200);
    test.check(&["p0 [0] SessionLost", "1: fetch #0 wait=500 max=1 p0"]);
    test.respond(1, vec![acquired(0, &[batch(0, 4)], &[(0, 0, 2)])]);
    assert_eq!(test.poll()[0].delivery_count, 2);
    test.commit();
    test.disconnect(1);
    test.check(&["1: ack #1 p0 accept 0-0", "p0 [0] Failed(Disconnected)", "committed p0=Failed(Disconnected)"]);
}

#[test]
fn session_errors_open_a_new_session() {
    for (code, expected) in [
        (ErrorCode::SHARE_SESSION_NOT_FOUND, &["p0 [0, 1, 2, 3] SessionLost"][..]),
        (ErrorCode::INVALID_SHARE_SESSION_EPOCH, &["p0 [0, 1, 2, 3] SessionLost", "1: disconnect"]),
    ] {
        let (mut test, _) = with_records(at_most(500));
        test.poll();
        test.check(&["1: fetch #1 wait=0 max=500 p0 accept 0-3"]);
        test.fail(1, code);
        test.check(expected);
        test.pass(200);
        test.fail(1, ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        test.check(&["1: fetch #0 wait=500 max=500 p0", "fetch failed: SHARE_SESSION_LIMIT_REACHED"]);
    }
}

#[test]
fn a_partition_follows_its_leader() {
    let mut test = Fixture::new(&[1, 1], at_most(500));
    test.poll();
    test.check(&["1: fetch #0 wait=500 max=500 p0 p1"]);
    (test.leaders, test.leader_epoch) = (vec![1, 2], 2);
    let error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
    test.respond(1, vec![PartitionData { partition_index: 1, error_code, ..Default::default() }]);
    test.pass(200);
    test.check(&["1: fetch #1 wait=500 max=500 forget p1", "2: fetch #0 wait=500 max=500 p1"]);
    (test.leaders, test.leader_epoch) = (vec![2, 2], 3);
    test.respond(1, vec![PartitionData { error_code, ..Default::default() }]);
    test.pass(200);
    test.respond(2, vec![]);
    test.check(&["1: ack #-1", "2: fetch #1 wait=500 max=500 p0"]);
}

#[test]
fn locks_do_not_survive_a_leader_change() {
    let (mut test, _) = with_records(at_most(1));
    test.commit();
    test.confirm(1, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    test.check(&[
        "1: ack #1 p0 accept 0-0",
        "p0 lost 3 locks",
        "p0 [0] NOT_LEADER_OR_FOLLOWER",
        "committed p0=NOT_LEADER_OR_FOLLOWER",
    ]);
}

#[test]
fn fetch_errors_that_need_an_operator_are_reported() {
    let mut test = Fixture::new(&[1], at_most(500));
    test.poll();
    test.respond(1, vec![PartitionData { error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, ..Default::default() }]);
    test.check(&["1: fetch #0 wait=500 max=500 p0", "a: TOPIC_AUTHORIZATION_FAILED"]);
    test.pass(200);
    test.respond(1, vec![PartitionData { error_code: ErrorCode::CORRUPT_MESSAGE, ..Default::default() }]);
    test.check(&["1: fetch #1 wait=500 max=500", "fetch failed: CORRUPT_MESSAGE"]);
}

#[test]
fn closing_sends_explicit_acknowledgements_and_nothing_else() {
    let (mut test, records) = with_records(explicit());
    test.acknowledge(&records[0], Accept);
    test.acknowledge(&records[1], Renew);
    test.close();
    test.confirm(1, OK);
    assert!(!test.engine.is_closed());
    test.confirm(1, OK);
    test.check(&["1: ack #1 p0 accept 0-0", "p0 [0] ok", "committed p0=ok", "1: ack #-1"]);
    assert!(test.engine.is_closed());
    assert_eq!(epochs(&test), [0, -1]);
    let (mut test, _) = with_records(at_most(2));
    test.close();
    test.check(&["committed", "1: ack #-1"]);
}

#[test]
fn closing_does_not_wait_for_delayed_responses() {
    let mut test = Fixture::new(&[1], ShareConsumerOptions { fetch_wait_ms: 60_000, ..Default::default() });
    test.poll();
    test.holds_heartbeats = true;
    test.pass(5000);
    test.close();
    test.pass(200);
    test.check(&["1: fetch #0 wait=60000 max=500 p0", "committed", "1: disconnect", "1: disconnect"]);
    assert_eq!(epochs(&test), [0, 3, -1]);
    assert!(test.engine.is_closed());
}

#[test]
fn unsubscribing_releases_prefetched_records_and_keeps_delivered_ones() {
    let (mut test, _) = with_records(at_most(1));
    test.engine.subscribe(test.now(), BTreeSet::new());
    test.check(&["1: ack #1 p0 release 1-3"]);
    assert_eq!(test.engine.poll(test.now(), 1), Err(UsageError::NotSubscribed));
    test.confirm(1, OK);
    test.commit();
    test.confirm(1, OK);
    test.check(&["1: ack #2 p0 accept 0-0", "p0 [0] ok", "committed p0=ok", "1: ack #-1"]);
    assert_eq!(epochs(&test), [0, -1]);
}

#[test]
fn a_delayed_heartbeat_response_with_a_short_interval_is_normal() {
    let mut test = Fixture::new(&[], ShareConsumerOptions { rack: "east".into(), ..Default::default() });
    (test.holds_heartbeats, test.heartbeat_interval_ms) = (true, 0);
    test.poll();
    test.pass(15_000);
    test.leaders = vec![1];
    test.release_heartbeat();
    test.pass(200);
    // The new partition is unknown until the metadata is refreshed.
    test.check(&["1: fetch #0 wait=500 max=500 p0"]);
    let sent = test.heartbeats.iter().map(|sent| (sent.rack_id.as_deref(), sent.subscribed_topic_names.is_some()));
    assert_eq!(sent.collect::<Vec<_>>(), [(Some("east"), true), (None, false)]);
}

#[test]
fn a_member_rejoins_with_its_id_and_keeps_its_records() {
    for (code, expected) in [
        (ErrorCode::UNKNOWN_MEMBER_ID, [0, 3, 0]),
        (ErrorCode::FENCED_MEMBER_EPOCH, [0, 3, 0]),
        (ErrorCode::NOT_COORDINATOR, [0, 3, 3]),
    ] {
        let (mut test, _) = with_records(at_most(1));
        test.heartbeat_error = code;
        test.pass(5000);
        test.heartbeat_error = OK;
        test.pass(200);
        assert_eq!(epochs(&test), expected);
        assert_eq!(test.heartbeats[2].member_id, test.heartbeats[0].member_id);
        assert!(test.heartbeats[2].subscribed_topic_names.is_some());
        assert_eq!(offsets(&test.poll()), [1]);
    }
}

#[test]
fn a_rejected_member_tries_again_on_the_next_poll() {
    let mut test = Fixture::new(&[1], at_most(500));
    test.heartbeat_error = ErrorCode::GROUP_MAX_SIZE_REACHED;
    test.poll();
    test.pass(10_000);
    test.check(&["join failed: GROUP_MAX_SIZE_REACHED"]);
    test.heartbeat_error = OK;
    test.poll();
    test.check(&["1: fetch #0 wait=500 max=500 p0"]);
    assert_eq!(epochs(&test), [0, 0]);
}
