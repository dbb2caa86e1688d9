//! Tests the warnings about moved positions and lasting failures.

use super::*;

#[test]
fn a_moved_position_is_noticed() {
    let check = |log, leader_epoch, ending: &str| {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        assert_eq!(fake.consume(1000).len(), 5);
        (fake.log, fake.leader_epoch) = (log, leader_epoch);
        fake.consume(2000);
        let notices = fake.notices();
        assert!(matches!(&notices[..], [only] if only.ends_with(ending)), "{notices:?}");
    };
    check(805..810, 1, "to 805: 800 offsets are skipped");
    check(0..2, 1, "to 0: 5 offsets repeat");
    check(0..3, 2, "from 5 back to 3: 2 offsets repeat with other records");
}

#[test]
fn a_lasting_failure_is_noticed_at_intervals() {
    for (key, code) in [
        (ApiKey::Fetch, ErrorCode::KAFKA_STORAGE_ERROR),
        (ApiKey::ListOffsets, ErrorCode::OFFSET_NOT_AVAILABLE),
        (ApiKey::FindCoordinator, ErrorCode::COORDINATOR_NOT_AVAILABLE),
        (ApiKey::JoinGroup, ErrorCode::NOT_COORDINATOR),
        (ApiKey::OffsetFetch, ErrorCode::UNSTABLE_OFFSET_COMMIT),
    ] {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        fake.error = Some((key, code));
        fake.consume(9000);
        assert!(fake.notices().is_empty(), "{key}");
        fake.consume(40_000);
        let notices = fake.notices();
        assert!(notices.len() == 2 && notices[0].contains(&code.to_string()), "{key}: {notices:?}");
    }
}
