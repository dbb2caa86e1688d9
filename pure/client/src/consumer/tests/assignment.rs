//! Tests what carries over when the subscription, the assignment or the way of reading changes.

use super::*;

#[test]
fn a_partition_can_be_paused_before_its_committed_offset_arrives() {
    for seeks in [false, true] {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        (fake.committed, fake.error) = (3, Some((ApiKey::OffsetFetch, ErrorCode::UNSTABLE_OFFSET_COMMIT)));
        assert!(!fake.engine.pause(fake.now(), &partition_a0(), true));
        fake.consume(500);
        assert!(fake.engine.pause(fake.now(), &partition_a0(), true));
        assert_eq!((fake.engine.owned(), fake.engine.paused()), ([partition_a0()].into(), [partition_a0()].into()));
        assert!(!seeks || fake.engine.seek(fake.now(), &partition_a0(), Ok(Offset(3).into())));
        fake.error = None;
        assert_eq!(fake.consume(3000), []);
        fake.engine.pause(fake.now(), &partition_a0(), false);
        assert_eq!(fake.consume(1000), [3, 4]);
    }
}

#[test]
fn topics_that_are_no_longer_consumed_are_no_longer_requested() {
    let starts: [fn(&mut Consumer, Now); 3] = [
        |engine, now| engine.subscribe(now, ["a".into()]),
        |engine, now| engine.subscribe_pattern(now, "a").expect("it is a pattern"),
        |engine, now| engine.assign(now, [(partition_a0(), None)]),
    ];
    let changes: [fn(&mut Consumer, Now); 3] = [
        Consumer::unsubscribe,
        |engine, now| engine.assign(now, [(("b".into(), PartitionIndex(0)), None)]),
        |engine, now| engine.subscribe(now, ["b".into()]),
    ];
    for options in [member(Assignor::Range), newer_member()] {
        // A subscription does not end a manual assignment.
        for (start, change) in (0..8).map(|case| (case / 3, case % 3)) {
            let mut fake = Fake::new(options.clone());
            starts[start](&mut fake.engine, Now { at: Instant(0), wall: Timestamp(0) });
            fake.consume(1000);
            fake.named.clear();
            let now = fake.now();
            changes[change](&mut fake.engine, now);
            fake.engine.cluster.refresh_soon(now.at);
            fake.consume(2000);
            assert!(!fake.named.contains("a") && fake.named.contains("b") == (change > 0), "{start} {change}");
        }
    }
}

#[test]
fn a_leader_requests_the_topics_of_other_members_until_they_leave() {
    let mut fake = Fake::subscribed(member(Assignor::CooperativeSticky));
    for other in [Some("b"), None] {
        (fake.other_member, fake.heartbeat) = (other, ErrorCode::REBALANCE_IN_PROGRESS);
        fake.consume(5000);
        fake.named.clear();
        fake.engine.cluster.refresh_soon(fake.now().at);
        fake.consume(2000);
        assert_eq!(fake.named, other.into_iter().chain(["a"]).map(Text::from).collect());
    }
}

#[test]
fn an_unsent_metadata_request_loses_an_unsubscribed_topic() {
    let mut fake = Fake::subscribed(member(Assignor::Range));
    fake.engine.unsubscribe(fake.now());
    fake.pass(1000);
    assert!(fake.named.is_empty());
}

#[test]
fn splitting_marks_polled_records_unless_offsets_are_stored() {
    for (stores, processed) in [(false, 5), (true, 0)] {
        let mut fake = Fake::subscribed(member(Assignor::Range));
        if stores {
            fake.engine.use_stored_offsets();
        }
        fake.consume(1000);
        fake.engine.split();
        assert_eq!(fake.engine.processed()[&partition_a0()], Offset(processed));
    }
}

#[test]
fn the_lag_is_known_at_an_end_that_the_session_does_not_repeat() {
    let mut fake = Fake::new(ConsumerOptions::default());
    (fake.log, fake.session_id) = (0..5, 1);
    let lag = |fake: &mut Fake| {
        fake.consume(1500);
        fake.engine.current_lag(&partition_a0())
    };
    for from in [0, 5] {
        fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(from)))]);
        assert_eq!(lag(&mut fake), Some(0));
    }
    for (to, expected) in
        [(Ok(Offset(5).into()), Some(0)), (Err(AutoOffsetReset::Latest), Some(0)), (Ok(Offset(2).into()), None)]
    {
        fake.engine.seek(fake.now(), &partition_a0(), to);
        assert_eq!(lag(&mut fake), expected);
    }
}

#[test]
fn offsets_stored_during_a_revocation_are_committed_at_the_release() {
    for (options, heartbeat) in
        [(member(Assignor::Range), ErrorCode::REBALANCE_IN_PROGRESS), (newer_member(), ErrorCode::NONE)]
    {
        let mut fake = Fake::subscribed(options);
        fake.engine.use_stored_offsets();
        assert_eq!(fake.consume(1000).len(), 5);
        (fake.heartbeat, fake.assigns) = (heartbeat, false);
        fake.consume(4000);
        assert!(fake.events().contains(&ConsumerEvent::Revoked { partitions: vec![partition_a0()] }));
        fake.engine.store_offset(&partition_a0(), Offset(4));
        fake.engine.release(fake.now());
        fake.assigns = true;
        assert_eq!(fake.consume(3000), [4]);
    }
}

#[test]
fn a_partition_that_is_assigned_and_revoked_between_polls_is_reported_as_released() {
    let mut fake = Fake::new(newer_member());
    fake.assigns = false;
    fake.engine.subscribe(fake.now(), ["a".into()]);
    fake.poll();
    fake.pass(500);
    fake.engine.end_poll(fake.now());
    fake.seen.clear();
    for assigns in [true, false] {
        fake.assigns = assigns;
        fake.pass(3000);
    }
    let requests = fake.group_requests();
    assert_eq!((requests.matches("owns 1").count(), requests.matches("owns 0").count()), (0, 1), "{requests}");
}
