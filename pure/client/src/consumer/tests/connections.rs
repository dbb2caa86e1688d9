//! Tests the recovery from brokers that move or do not respond.

use super::*;

#[test]
fn a_leader_is_followed_to_the_address_of_another_broker() {
    let mut fake = Fake::subscribed(member(Assignor::Range));
    fake.consume(1000);
    fake.addresses.reverse();
    fake.log = 0..6;
    assert_eq!(fake.consume(2000), [5]);
}

#[test]
fn a_coordinator_is_followed_to_the_address_of_another_broker() {
    let mut fake = Fake::subscribed(member(Assignor::Range));
    fake.pass(1000);
    fake.addresses.reverse();
    assert_eq!(fake.consume(3000).len(), 5);
}

#[test]
fn a_broker_can_send_the_client_back_to_its_bootstrap_servers() {
    for rebootstraps in [true, false] {
        let cluster = Options { rebootstraps, ..Options::default() };
        let mut fake = Fake::subscribed(ConsumerOptions { cluster, ..member(Assignor::Range) });
        fake.consume(1000);
        fake.error = Some((ApiKey::Metadata, ErrorCode::REBOOTSTRAP_REQUIRED));
        fake.engine.cluster.learn(fake.now().at);
        fake.serve();
        assert_eq!(fake.hosts.is_empty(), rebootstraps);
        (fake.error, fake.log) = (None, 0..6);
        assert_eq!(fake.consume(2000), [5]);
    }
}

#[test]
fn a_hung_coordinator_is_looked_up_again_after_about_a_session() {
    for (key, within_ms) in [(ApiKey::Heartbeat, 14_000), (ApiKey::SyncGroup, 31_000)] {
        let group =
            GroupOptions { id: "g".into(), session_timeout_ms: 10_000, auto_commit_ms: None, ..Default::default() };
        let mut fake = Fake::subscribed(ConsumerOptions { group: Some(group), ..Default::default() });
        fake.ignored = Some(key);
        fake.consume(1000);
        fake.seen.clear();
        fake.consume(within_ms);
        assert!(fake.seen.iter().any(|name| name == "FindCoordinator"), "{key}");
    }
}

#[test]
fn a_fetch_waits_less_than_the_request_timeout() {
    let mut fake = Fake::subscribed(ConsumerOptions { fetch_wait_ms: 60_000, ..member(Assignor::Range) });
    fake.consume(1000);
    assert_eq!(fake.held.map(|held| held.4.max_wait_ms), Some(29_000));
}

#[test]
fn an_unlisted_read_replica_is_looked_up_with_a_backoff() {
    let mut fake = Fake::subscribed(member(Assignor::Range));
    fake.preferred = 3;
    fake.consume(2000);
    assert!((3..12).contains(&fake.seen.iter().filter(|name| *name == "Metadata").count()));
}

#[test]
fn a_member_that_joins_without_a_connection_sends_an_id() {
    let mut fake = Fake::subscribed(newer_member());
    fake.pass(1000);
    assert!(fake.seen.iter().any(|name| name == "FindCoordinator"), "the join must not wait for the coordinator");
    for link in std::mem::take(&mut fake.hosts).into_keys() {
        fake.engine.handle(fake.now(), Event::Closed(link));
    }
    assert_eq!(fake.consume(3000), [0, 1, 2, 3, 4]);
}
