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
