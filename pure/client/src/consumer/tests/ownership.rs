//! Tests when a member stops owning its partitions, and what may be committed then.

use super::*;

fn has_lost(fake: &mut Fake) -> bool {
    fake.events().contains(&ConsumerEvent::Lost { partitions: vec![partition_a0()] })
}

/// A member that has polled two of its five records, and holds the others in its buffer.
fn reading(options: ConsumerOptions) -> Fake {
    let mut fake = Fake::subscribed(ConsumerOptions { poll_records_max: 2, ..options });
    fake.poll();
    fake.pass(1000);
    assert_eq!(fake.poll(), [0, 1]);
    fake
}

fn with_session(session_timeout_ms: u64, mut options: ConsumerOptions) -> ConsumerOptions {
    let group = options.group.as_mut().expect("it has one");
    (group.session_timeout_ms, group.heartbeat_ms) = (session_timeout_ms, 1000);
    options
}

#[test]
fn a_member_that_is_cut_off_loses_its_partitions_within_the_session_and_rejoins() {
    for (options, session_ms) in [(with_session(6000, member(Assignor::Range)), 6000), (newer_member(), 45_000)] {
        let mut fake = reading(options);
        fake.hung = fake.addresses.to_vec();
        fake.pass(session_ms - 1100);
        assert!(!has_lost(&mut fake));
        fake.pass(1100);
        assert!(has_lost(&mut fake));
        assert!(fake.notices().iter().any(|notice| notice.contains("no heartbeat succeeded")));
        assert_eq!(fake.poll(), []);
        fake.hung.clear();
        fake.seen.clear();
        assert_eq!(fake.consume(70_000), [0, 1, 2, 3, 4]);
        let requests = fake.group_requests();
        assert!(requests.starts_with("LeaveGroup") || requests.starts_with("ConsumerGroupHeartbeat -1"), "{requests}");
    }
}

#[test]
fn an_assignment_that_takes_longer_than_a_session_is_kept() {
    let mut fake = Fake::subscribed(with_session(6000, member(Assignor::Range)));
    fake.ignored = Some(ApiKey::SyncGroup);
    fake.consume(10_000);
    let (link, id, version, request) = fake.unanswered.take().expect("it has joined");
    let response = fake.respond(request);
    fake.reply(link, id, version, &response);
    assert_eq!(fake.consume(1000).len(), 5);
    assert!(!has_lost(&mut fake));
}

#[test]
fn the_session_counts_from_when_the_heartbeat_was_sent() {
    let mut fake = reading(with_session(6000, member(Assignor::Range)));
    fake.ignored = Some(ApiKey::Heartbeat);
    fake.pass(4000);
    let (link, id, version, request) = fake.unanswered.take().expect("a heartbeat was due");
    let response = fake.respond(request);
    fake.reply(link, id, version, &response);
    fake.hung = fake.addresses.to_vec();
    fake.pass(3100);
    assert!(has_lost(&mut fake));
}

#[test]
fn a_paused_process_gets_no_record_before_its_timers_run() {
    for is_split in [false, true] {
        let mut fake = reading(member(Assignor::Range));
        fake.now += 45_000;
        if is_split {
            fake.engine.split();
            assert_eq!(fake.engine.next_record_of(fake.now(), &partition_a0()).0, None);
        } else {
            assert_eq!(fake.poll(), []);
        }
        assert!(has_lost(&mut fake));
    }
}

#[test]
fn a_failover_within_the_session_loses_nothing() {
    for (options, session_ms) in [(with_session(6000, member(Assignor::Range)), 6000), (newer_member(), 45_000)] {
        for hangs in [false, true] {
            let mut fake = reading(options.clone());
            if hangs {
                fake.hung = vec!["b"];
            } else {
                fake.heartbeat = ErrorCode::NOT_COORDINATOR;
            }
            fake.pass(session_ms - 2000);
            (fake.coordinator, fake.heartbeat) = (2, ErrorCode::NONE);
            fake.pass(2 * session_ms);
            assert!(!has_lost(&mut fake), "{session_ms} {hangs}");
            assert_eq!(fake.poll(), [2, 3]);
        }
    }
}

#[test]
fn a_cooperative_member_keeps_its_partitions_through_a_long_rebalance_unless_it_is_cut_off() {
    let mut fake = reading(with_session(6000, member(Assignor::CooperativeSticky)));
    (fake.heartbeat, fake.ignored) = (ErrorCode::REBALANCE_IN_PROGRESS, Some(ApiKey::JoinGroup));
    while fake.unanswered.is_none() {
        fake.consume(100);
    }
    fake.pass(60_000);
    assert!(!has_lost(&mut fake));
    fake.hung = fake.addresses.to_vec();
    fake.pass(6000);
    assert!(has_lost(&mut fake));
}

#[test]
fn a_commit_is_not_retried_after_the_session() {
    let mut fake = reading(with_session(6000, member(Assignor::Range)));
    fake.heartbeat = ErrorCode::REBALANCE_IN_PROGRESS;
    fake.pass(1000);
    (fake.commits, fake.heartbeat) = (ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    fake.consume(100);
    assert!(fake.group_requests().contains("OffsetCommit of 2"));
    fake.pass(6000);
    assert!(has_lost(&mut fake));
    fake.commits = ErrorCode::NONE;
    fake.pass(6000);
    assert_eq!(fake.committed, -1);
}

#[test]
fn a_transaction_may_commit_only_partitions_that_were_owned_since_the_last_records() {
    let allowed = |fake: &Fake| fake.engine.group_metadata().expect("it has a group").partitions.map(|it| it.len());
    for options in [member(Assignor::Range), newer_member()] {
        let mut fake = reading(options);
        assert_eq!(allowed(&fake), Some(1));
        fake.pass(301_000);
        assert_eq!(allowed(&fake), Some(0), "it has left");
        fake.poll();
        fake.pass(2000);
        assert_eq!((fake.engine.owned().len(), allowed(&fake)), (1, Some(0)), "it has rejoined");
        assert_eq!((fake.poll(), allowed(&fake)), (vec![0, 1], Some(1)));
        fake.engine.unsubscribe(fake.now());
        assert_eq!(allowed(&fake), Some(0));
        fake.engine.assign(fake.now(), [(partition_a0(), None)]);
        assert_eq!(allowed(&fake), None);
    }
}

#[test]
fn leaving_commits_only_what_the_application_has_finished() {
    type Step = fn(&mut Fake);
    let finishes: [(Step, i64); 5] = [
        (|_| {}, 0),
        (|fake| assert_eq!(fake.poll(), [2, 3]), 2),
        (|fake| fake.engine.mark_processed(), 2),
        (|fake| assert!(fake.engine.next_record(fake.now()).0.is_some()), 2),
        (|fake| assert_eq!(fake.engine.commit(fake.now(), BTreeMap::from([(partition_a0(), Offset(1))])), 0), 1),
    ];
    for leave in [Consumer::close, Consumer::unsubscribe] {
        for (finish, committed) in finishes {
            let mut fake = reading(member(Assignor::Range));
            finish(&mut fake);
            let now = fake.now();
            leave(&mut fake.engine, now);
            fake.pass(100);
            assert_eq!(fake.committed, committed);
        }
    }
}

/// Commits each offset, 20 ms apart, while it polls and releases what is revoked. Returns the events.
fn commit_each(fake: &mut Fake, offsets: std::ops::Range<i64>) -> Vec<ConsumerEvent> {
    let mut events = Vec::new();
    for offset in offsets {
        fake.engine.commit(fake.now(), BTreeMap::from([(partition_a0(), Offset(offset))]));
        fake.poll();
        fake.engine.release(fake.now());
        fake.pass(20);
        events.extend(fake.events());
    }
    events
}

fn without_auto_commit(mut options: ConsumerOptions) -> ConsumerOptions {
    options.group.as_mut().expect("it has one").auto_commit_ms = None;
    options
}

#[test]
fn commits_that_outpace_the_coordinator_do_not_end_the_session() {
    for options in [with_session(6000, member(Assignor::Range)), newer_member()] {
        let mut fake = reading(without_auto_commit(options));
        fake.commit_ms = 700;
        let mut events = commit_each(&mut fake, 0..3000);
        fake.pass(2000);
        events.extend(fake.events());
        assert!(!events.iter().any(|event| matches!(event, ConsumerEvent::Lost { .. })));
        let succeeded = events.iter().filter_map(|event| match event {
            ConsumerEvent::Committed { number, result: Ok(()), .. } => *number,
            _ => None,
        });
        assert!(succeeded.eq(0..3000), "each commit has its result, in order");
        assert_eq!(fake.committed, 2999);
    }
}

#[test]
fn continuous_commits_do_not_hold_up_a_rebalance() {
    let classic = with_session(6000, member(Assignor::CooperativeSticky));
    for (options, next) in [(classic, "JoinGroup"), (newer_member(), "7 owns 0")] {
        let mut fake = reading(without_auto_commit(options));
        fake.commit_ms = 130;
        commit_each(&mut fake, 0..100);
        fake.seen.clear();
        match next {
            "JoinGroup" => fake.heartbeat = ErrorCode::REBALANCE_IN_PROGRESS,
            _ => fake.assigns = false,
        }
        let events = commit_each(&mut fake, 100..250);
        assert!(!events.iter().any(|event| matches!(event, ConsumerEvent::Lost { .. })));
        assert!(fake.group_requests().contains(next), "{next}");
    }
}

#[test]
fn queued_commits_precede_a_leave_and_do_not_outlive_the_session() {
    for is_cut_off in [false, true] {
        let mut fake = reading(without_auto_commit(with_session(6000, member(Assignor::Range))));
        fake.commit_ms = 500;
        commit_each(&mut fake, 0..10);
        fake.seen.clear();
        if is_cut_off {
            fake.hung = fake.addresses.to_vec();
            fake.pass(6000);
            fake.hung.clear();
        } else {
            fake.engine.unsubscribe(fake.now());
        }
        fake.pass(10_000);
        assert_eq!((fake.engine.open_commits(), fake.committed == 9), (vec![], !is_cut_off));
        let position = |api: &str| fake.seen.iter().position(|seen| seen == api);
        assert!(is_cut_off || position("OffsetCommit") < position("LeaveGroup"));
    }
}

#[test]
fn merged_commits_fail_only_for_their_own_partitions() {
    let mut fake = reading(without_auto_commit(member(Assignor::Range)));
    (fake.commit_ms, fake.commits) = (100, ErrorCode::OFFSET_METADATA_TOO_LARGE);
    for index in [0, 0, 0, 0, 0, 1, 0] {
        fake.engine.commit(fake.now(), BTreeMap::from([(("a".into(), PartitionIndex(index)), Offset(1))]));
    }
    fake.pass(1000);
    assert_eq!(fake.group_requests().matches("OffsetCommit").count(), 6);
    let results = fake.events().into_iter().filter_map(|event| match event {
        ConsumerEvent::Committed { result, .. } => Some(result.is_ok()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(results), [false, false, false, false, false, true, false]);
}

#[test]
fn a_paused_process_learns_of_its_loss_without_a_poll() {
    let mut fake = reading(member(Assignor::Range));
    fake.engine.check_session(fake.now());
    assert!(!has_lost(&mut fake));
    fake.now += 45_000;
    fake.engine.check_session(fake.now());
    assert!(has_lost(&mut fake));
}
