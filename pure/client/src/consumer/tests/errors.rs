//! Tests every error code in every response: whether the application learns of it, and whether the consumer recovers.

use super::*;
use crate::error_codes;
use ErrorCode as E;

/// Rejoining resolves these, or the metadata reports them.
const OF_MEMBERSHIP: &[E] = &[
    E::REBALANCE_IN_PROGRESS,
    E::ILLEGAL_GENERATION,
    E::UNKNOWN_MEMBER_ID,
    E::FENCED_MEMBER_EPOCH,
    E::STALE_MEMBER_EPOCH,
    E::TOPIC_AUTHORIZATION_FAILED,
];
const FINAL: &[E] = &[E::FENCED_INSTANCE_ID, E::INVALID_GROUP_ID];

/// Consumes as an application does. Returns the number of errors.
fn run(fake: &mut Fake, ms: u64) -> usize {
    use ConsumerEvent::{NoOffset, Refused, Stuck, TopicRefused};
    for _ in 0..ms / 100 {
        fake.consume(100);
        fake.engine.release(fake.now());
    }
    fake.events()
        .iter()
        .filter(|it| matches!(it, Refused { .. } | Stuck { .. } | TopicRefused { .. } | NoOffset { .. }))
        .count()
}

/// Fails one response with each code. Transient and `quiet` ones are not reported, and only `finals` end the consumer.
fn check(key: ApiKey, quiet: &[E], finals: &[E]) {
    for code in error_codes::all() {
        let mut options = if key == ApiKey::ConsumerGroupHeartbeat { newer_member() } else { member(Assignor::Range) };
        options.cluster.retry_backoff_ms = (10, 10);
        options.group = options.group.map(|it| GroupOptions { heartbeat_ms: 200, auto_commit_ms: Some(200), ..it });
        let mut fake = Fake::subscribed(options);
        (fake.error, fake.fails_once) = (Some((key, code)), true);
        let mut errors = run(&mut fake, 400);
        (fake.log, fake.leader_epoch) = (0..6, 2);
        // After a rebalance, a fetch for the earlier assignment may still be waiting.
        errors +=
            run(&mut fake, if code == E::REBALANCE_IN_PROGRESS || key == ApiKey::OffsetCommit { 1000 } else { 500 });
        let is_damage = key == ApiKey::Fetch && code == E::CORRUPT_MESSAGE;
        let is_quiet = error_codes::is_transient(code) && !is_damage || quiet.contains(&code);
        let is_final = finals.contains(&code);
        assert_eq!((fake.error, errors), (None, usize::from(is_final || !is_quiet)), "{code}");
        assert_eq!(fake.engine.is_closed(), is_final, "{code}");
        assert_eq!(
            fake.engine.position(&partition_a0()),
            (!is_final).then_some(Offset(6)),
            "{key} {code}: {:?}",
            fake.seen
        );
    }
}

#[test]
fn errors_of_leaders() {
    check(ApiKey::Fetch, &[E::OFFSET_OUT_OF_RANGE], &[]);
    check(ApiKey::ListOffsets, &[], &[]);
    check(ApiKey::OffsetForLeaderEpoch, &[E::CLUSTER_AUTHORIZATION_FAILED], &[]);
}

#[test]
fn a_failed_fetch_waits_for_its_own_backoff() {
    let mut fake = Fake::subscribed(ConsumerOptions { fetch_error_backoff_ms: Some(5000), ..member(Assignor::Range) });
    (fake.error, fake.fails_once) = (Some((ApiKey::Fetch, E::NOT_LEADER_OR_FOLLOWER)), true);
    run(&mut fake, 400);
    fake.log = 0..6;
    run(&mut fake, 3000);
    assert!(fake.error.is_none() && fake.engine.position(&partition_a0()) < Some(Offset(6)));
    run(&mut fake, 3000);
    assert_eq!(fake.engine.position(&partition_a0()), Some(Offset(6)));
}

#[test]
fn errors_of_discovery() {
    check(ApiKey::Metadata, &Vec::from_iter(error_codes::all()), &[]);
    check(ApiKey::FindCoordinator, &[], &[]);
}

#[test]
fn errors_of_the_classic_protocol() {
    check(ApiKey::JoinGroup, &[OF_MEMBERSHIP, &[E::MEMBER_ID_REQUIRED]].concat(), FINAL);
    check(ApiKey::SyncGroup, OF_MEMBERSHIP, FINAL);
    check(ApiKey::Heartbeat, OF_MEMBERSHIP, FINAL);
}

#[test]
fn errors_of_the_consumer_protocol() {
    let finals = [
        E::INVALID_REQUEST,
        E::UNSUPPORTED_VERSION,
        E::UNSUPPORTED_ASSIGNOR,
        E::INVALID_REGULAR_EXPRESSION,
        E::UNRELEASED_INSTANCE_ID,
    ];
    check(ApiKey::ConsumerGroupHeartbeat, OF_MEMBERSHIP, &[FINAL, &finals].concat());
}

#[test]
fn errors_of_committed_offsets() {
    check(ApiKey::OffsetFetch, OF_MEMBERSHIP, FINAL);
    // A commit has its own result.
    check(ApiKey::OffsetCommit, &Vec::from_iter(error_codes::all()), &[E::FENCED_INSTANCE_ID]);
}

#[test]
fn a_lasting_error_repeats_while_the_application_polls_and_ends_with_its_cause() {
    for error in [
        Some((ApiKey::Fetch, E::TOPIC_AUTHORIZATION_FAILED)),
        Some((ApiKey::FindCoordinator, E::GROUP_AUTHORIZATION_FAILED)),
        Some((ApiKey::JoinGroup, E::GROUP_MAX_SIZE_REACHED)),
        None,
    ] {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        (fake.error, fake.is_corrupt) = (error, true);
        assert!((3..40).contains(&run(&mut fake, 26_000)), "{error:?}");
        fake.pass(40_000);
        assert!(run(&mut fake, 0) <= 1, "{error:?}");
        (fake.error, fake.is_corrupt) = (None, false);
        assert_eq!(fake.consume(3000).len(), 5, "{error:?}");
    }
}

#[test]
fn a_partition_without_a_valid_offset_is_reported_until_it_is_paused() {
    for from in [None, Some(Offset(-2)), Some(Offset(9))] {
        let mut fake = Fake::new(ConsumerOptions { reset: AutoOffsetReset::None, ..Default::default() });
        fake.engine.assign(fake.now(), [(partition_a0(), from)]);
        assert_eq!(run(&mut fake, 25_000), 3);
        assert!(fake.engine.processed().values().all(|offset| *offset >= Offset::ZERO));
        fake.engine.pause(fake.now(), &partition_a0(), true);
        assert_eq!(run(&mut fake, 25_000), 0);
    }
}

#[test]
fn a_manual_assignment_outlasts_a_missing_group_acl_and_can_be_closed() {
    for closes in [false, true] {
        let mut fake = Fake::new(member(Assignor::Range));
        (fake.log, fake.error) = (0..5, Some((ApiKey::FindCoordinator, E::GROUP_AUTHORIZATION_FAILED)));
        fake.engine.assign(fake.now(), [(partition_a0(), None)]);
        assert!(run(&mut fake, 1000) > 0);
        if closes {
            fake.engine.close(fake.now());
        } else {
            fake.error = None;
        }
        assert_eq!((fake.consume(2000).is_empty(), fake.engine.is_closed()), (closes, closes));
    }
}

#[test]
fn a_member_of_a_deleted_group_joins_again() {
    let mut fake = Fake::subscribed(newer_member());
    fake.consume(1000);
    fake.seen.clear();
    (fake.error, fake.fails_once) = (Some((ApiKey::ConsumerGroupHeartbeat, E::GROUP_ID_NOT_FOUND)), true);
    assert_eq!(run(&mut fake, 2000), 0);
    assert!(fake.group_requests().contains("ConsumerGroupHeartbeat 0 "));
}

#[test]
fn the_id_of_a_recreated_topic_is_looked_up_for_its_offsets() {
    let mut fake = Fake::subscribed(member(Assignor::Range));
    fake.pass(1000);
    fake.named.clear();
    fake.error = Some((ApiKey::OffsetFetch, E::UNKNOWN_TOPIC_ID));
    fake.consume(1000);
    assert!(fake.named.contains("a"));
}

#[test]
fn a_member_rejoins_although_its_last_commit_is_always_refused() {
    let mut options = member(Assignor::CooperativeSticky);
    options.group.as_mut().expect("it is a member").poll_interval_max_ms = 20_000;
    let mut fake = Fake::subscribed(options);
    assert_eq!(fake.consume(1000), [0, 1, 2, 3, 4]);
    (fake.heartbeat, fake.commits) = (ErrorCode::REBALANCE_IN_PROGRESS, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    fake.seen.clear();
    let has_joined = [15_000; 2].map(|ms| {
        fake.consume(ms);
        fake.requests().contains("JoinGroup")
    });
    assert_eq!(has_joined, [false, true]);
}
