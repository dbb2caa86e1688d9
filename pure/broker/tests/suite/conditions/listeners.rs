//! A broker whose own requests work, but which others cannot reach.

use super::{controller, health, layout, logged, start, stop_reasons};
use crate::brokers::Brokers;
use crate::share_partitions::queue::create_topic;

#[test]
fn a_demoted_broker_returns_only_once_it_responds() {
    let mut brokers = start(&[("leader.imbalance.check.interval.seconds", "5")]);
    brokers.blocked_port = Some(9003);
    brokers.sleep_ms(60_000);
    assert_eq!((logged(&brokers, "demoting broker 3"), logged(&brokers, "no longer demoted")), (1, 0));
    assert_eq!(layout(&mut brokers, 1), "1:12 2:12 1:12");
    brokers.restart(3, &[0]);
    for _ in 0..8 {
        assert!(!stop_reasons(&mut brokers, 2, 2).is_empty() && !health(&mut brokers, 1).is_empty(), "after a restart");
    }
    assert_eq!(logged(&brokers, "demoting broker 3"), 2);
    brokers.blocked_port = None;
    brokers.sleep_ms(30_000);
    assert_eq!((layout(&mut brokers, 1), health(&mut brokers, 1)), ("1:123 2:123 3:123".to_owned(), Vec::new()));
}

#[test]
fn an_unreachable_leader_keeps_its_followers_in_the_isr_if_its_demotion_is_near() {
    // With two replicas, only one broker waits for it, as if their link were broken.
    let cases: [(_, &[i32], _, _); 3] =
        [("12000", &[3, 1, 2], "3:123", "1:12"), ("60000", &[3, 1, 2], "3:3", "3:3"), ("12000", &[3, 1], "3:3", "3:3")];
    for (timeout_ms, replicas, after_lag, after_timeout) in cases {
        let settings = [("replica.lag.time.max.ms", "4000"), ("broker.session.timeout.ms", timeout_ms)];
        let mut brokers = Brokers::start(3, 1, 2, &settings);
        brokers.sleep_ms(5000);
        brokers.blocked_port = Some(9003);
        create_topic(&mut brokers, "t", &[replicas], &[]);
        brokers.sleep_ms(8000);
        assert_eq!(layout(&mut brokers, 1), after_lag, "{timeout_ms}");
        brokers.sleep_ms(10_000);
        assert_eq!(layout(&mut brokers, 1), after_timeout, "{timeout_ms}");
    }
}

#[test]
fn a_client_listener_that_stops_accepting_is_reported_unless_brokers_never_reached_it() {
    let listeners =
        [1, 2].map(|node| format!("PLAINTEXT://localhost:900{node},OUTER://localhost:910{node},NAT://localhost:9250"));
    let own = [(1, "listeners", &*listeners[0]), (2, "listeners", &*listeners[1])];
    let protocols = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTER:PLAINTEXT,NAT:PLAINTEXT");
    let mut brokers = Brokers::start_with(2, 1, 1, &[protocols], &own);
    let mut warnings = |blocked_port, ms| {
        brokers.blocked_port = blocked_port;
        brokers.sleep_ms(ms);
        let issues = brokers.health_issues(1).into_iter().filter(|issue| issue.kind == "advertised_address");
        issues.map(|issue| issue.text).collect::<String>()
    };
    assert_eq!(warnings(None, 200_000), "");
    assert!(
        warnings(Some(9102), 20_000).starts_with("broker 2 offers a listener OUTER at localhost:9102 that does not")
    );
    assert_eq!(warnings(None, 5_000), "");
}

#[test]
fn a_client_listener_that_was_never_reached_is_reported_if_its_namesakes_respond() {
    let cases = [
        ("example.com", ["a", "a", "a"], true),
        ("example.com", ["a", "b", "c"], true),
        ("example.com", ["a", "a", "b"], false),
        ("localhost", ["a", "a", "a"], false),
    ];
    for (host, racks, is_reported) in cases {
        let listeners = [1, 2, 3].map(|node| format!("PLAINTEXT://localhost:900{node},OUTER://{host}:910{node}"));
        let nodes = (1..).zip(listeners.iter().zip(racks));
        let own = nodes
            .flat_map(|(node, (listeners, rack))| [(node, "listeners", &**listeners), (node, "broker.rack", rack)]);
        let own = Vec::from_iter(own);
        let protocols = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTER:PLAINTEXT");
        let mut brokers = Brokers::start_with(3, 1, 1, &[protocols], &own);
        brokers.sleep_ms(5_000);
        brokers.blocked_port = Some(9103);
        brokers.restart(1, &[0]);
        brokers.sleep_ms(30_000);
        let issues = brokers.health_issues(1).into_iter().map(|issue| issue.text).collect::<String>();
        assert_eq!(issues.contains("broker 3 offers a listener OUTER"), is_reported, "{host} {racks:?}: {issues}");
    }
}

/// Its own requests win it every election, but no voter can fetch from it.
#[test]
fn an_unreachable_voter_that_wins_elections_is_not_taken_for_a_controller() {
    let mut brokers = start(&[]);
    assert_eq!(controller(&mut brokers, 1), 1);
    brokers.blocked_port = Some(9003);
    brokers.kill(1);
    brokers.sleep_ms(15_000);
    for _ in 0..100 {
        brokers.sleep_ms(200);
        let issues = brokers.health_issues(2).into_iter().filter(|issue| issue.kind == "no_controller");
        let text = issues.map(|issue| issue.text).collect::<String>();
        assert!(text.contains("node 3 was elected, but does not respond to this node at localhost:9003"), "{text}");
        assert!(health(&mut brokers, 3).contains(&"no_controller"));
    }
    brokers.blocked_port = None;
    brokers.sleep_ms(10_000);
    assert!([2, 3].iter().all(|node| !health(&mut brokers, *node).contains(&"no_controller")));
}
