//! Maintenance reserves one node's stop at a time, and moves its leaderships away.

use super::{controller, health, layout, logged, start, stop_reasons, write_all};
use crate::brokers::Brokers;
use types::ErrorCode;
use wire::AlterMaintenanceRequest;

fn request(node_id: i32, holder: i64, duration_ms: i64) -> AlterMaintenanceRequest {
    AlterMaintenanceRequest { node_id, holder, duration_ms, ..Default::default() }
}

/// The kinds of the reasons for a refusal.
fn alter(brokers: &mut Brokers, request: &AlterMaintenanceRequest) -> Vec<String> {
    let response = brokers.exchange(2, 0, request);
    assert_eq!((response.error_code, response.leaderships), (ErrorCode::NONE, 0), "{response:?}");
    response.reasons.iter().map(|reason| reason.kind.to_string()).collect()
}

#[test]
fn only_one_operator_gets_a_yes() {
    let mut brokers = start(&[]);
    assert_eq!(alter(&mut brokers, &request(3, 7, 60_000)), [""; 0]);
    assert_eq!(alter(&mut brokers, &request(3, 7, 60_000)), [""; 0], "a retry");
    assert_eq!(alter(&mut brokers, &request(3, 8, 60_000)), ["maintenance"]);
    assert_eq!(alter(&mut brokers, &request(1, 8, 60_000)), ["maintenance"]);
    assert_eq!(stop_reasons(&mut brokers, 1, 1), ["maintenance"]);
    assert_eq!(stop_reasons(&mut brokers, 3, 3), [""; 0]);
    assert_eq!(alter(&mut brokers, &AlterMaintenanceRequest { takes_over: true, ..request(3, 8, 60_000) }), [""; 0]);
    assert_eq!(alter(&mut brokers, &request(3, 0, 0)), [""; 0]);
    assert_eq!(alter(&mut brokers, &request(1, 8, 60_000)), [""; 0]);
}

#[test]
fn a_restart_in_maintenance_raises_no_alarm_and_ends_it() {
    let mut brokers = start(&[("min.insync.replicas", "2")]);
    assert_eq!(alter(&mut brokers, &request(1, 7, 600_000)), [""; 0]);
    brokers.sleep_ms(2000);
    assert_eq!(layout(&mut brokers, 2), "2:123 2:123 3:123");
    assert_ne!(controller(&mut brokers, 2), 1);
    brokers.stop(1);
    brokers.kill(1);
    write_all(&mut brokers, 2);
    brokers.sleep_ms(20_000);
    assert_eq!([health(&mut brokers, 2), health(&mut brokers, 3)], [["maintenance"]; 2]);
    brokers.restart(1, &[0]);
    brokers.sleep_ms(5000);
    assert!((1..=3).all(|node| health(&mut brokers, node).is_empty()));
    assert_eq!(alter(&mut brokers, &request(3, 8, 60_000)), [""; 0]);
}

#[test]
fn maintenance_expires() {
    let mut brokers = start(&[]);
    assert_eq!(alter(&mut brokers, &request(3, 7, 10_000)), [""; 0]);
    brokers.kill(3);
    brokers.sleep_ms(12_000);
    assert_eq!(logged(&brokers, "the maintenance of node 3 has expired"), 1);
    assert!(health(&mut brokers, 2).contains(&"brokers_away"));
    assert_eq!(alter(&mut brokers, &request(1, 8, 60_000)), ["quorum_degraded", "under_replicated"]);
}

#[test]
fn maintenance_is_refused_with_its_reason() {
    let check = |settings, request: AlterMaintenanceRequest| start(settings).exchange(2, 0, &request).error_code;
    assert_eq!(check(&[], request(9, 7, 1000)), ErrorCode::BROKER_ID_NOT_REGISTERED);
    assert_eq!(check(&[], request(3, 7, -1)), ErrorCode::INVALID_REQUEST);
}

#[test]
fn a_stopping_node_waits_for_its_turn() {
    let mut brokers = start(&[("vltava.maintenance.wait.ms", "20000")]);
    assert!(brokers.stop(3) < 1000);
    brokers.kill(3);
    brokers.begin_stop(2);
    brokers.sleep_ms(5000);
    write_all(&mut brokers, 2);
    assert_eq!(logged(&brokers, "waiting to reserve this node's stop: node 3 is in maintenance"), 1);
    brokers.restart(3, &[0]);
    brokers.sleep_ms(6000);
    assert_eq!(layout(&mut brokers, 1), "1:13 3:13 1:13");
    brokers.kill(2);
    assert!((20_000..27_000).contains(&brokers.stop(1)), "it stops in the end");
}

#[test]
fn maintenance_is_renewed_while_another_node_is_down_without_allowing_the_stop() {
    let mut brokers = start(&[]);
    assert_eq!(alter(&mut brokers, &request(3, 7, 30_000)), [""; 0]);
    brokers.kill(1);
    brokers.sleep_ms(15_000);
    let renewal = AlterMaintenanceRequest { takes_over: true, ..request(3, 8, 600_000) };
    let reasons = alter(&mut brokers, &renewal);
    assert_eq!([&reasons[0], &reasons[reasons.len() - 1]], ["quorum_degraded", "renewed"]);
    brokers.sleep_ms(30_000);
    assert!(health(&mut brokers, 2).contains(&"maintenance"));
    assert!(!alter(&mut brokers, &AlterMaintenanceRequest { node_id: 2, ..renewal }).contains(&"renewed".to_owned()));
}
