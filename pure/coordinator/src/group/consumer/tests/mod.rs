//! Scripted consumers against one coordinator. `script.rs` defines the syntax.

mod conversion;
mod limits;
mod random;
mod script;
mod storage;
mod world;

use expect_test::expect;
use script::{check, check_after};

/// `a` owns partitions 0 and 1, and `b` 2 and 3, both in epoch 3.
const TWO: &str = "set assignment_interval=0 fast=false; a join t; b join t; a beat; a beat; b beat";

#[test]
fn a_partition_moves_only_after_it_was_revoked() {
    check(
        "set assignment_interval=0 fast=false
        a join t; records; b join t; describe
        a beat; b beat; a slow; b beat; describe
        a beat; b beat; describe; a beat
        b leave; describe; a beat; a leave; describe",
        expect![[r#"
            a join t: epoch 2 interval 5000 [t0 t1 t2 t3]
            records: 5 3 7 6 8
            b join t: epoch 3 interval 5000 []
            describe: Reconciling 3/3 uniform, a@2 [t0 t1 t2 t3] -> [t0 t1], b@3 [] -> [t2 t3]
            a beat: epoch 2 interval 5000 [t0 t1]
            b beat: epoch 3 interval 5000
            a slow: epoch 2 interval 5000
            b beat: epoch 3 interval 5000
            describe: Reconciling 3/3 uniform, a@2 [t0 t1 t2 t3] -> [t0 t1], b@3 [] -> [t2 t3]
            a beat: epoch 3 interval 5000
            b beat: epoch 3 interval 5000 [t2 t3]
            describe: Stable 3/3 uniform, a@3 [t0 t1] -> [t0 t1], b@3 [t2 t3] -> [t2 t3]
            a beat: epoch 3 interval 5000
            b leave: epoch -1 interval 0
            describe: Assigning 4/3 uniform, a@3 [t0 t1] -> [t0 t1]
            a beat: epoch 4 interval 5000 [t0 t1 t2 t3]
            a leave: epoch -1 interval 0
            describe: Empty 5/4 uniform
        "#]],
    );
}

#[test]
fn intervals_are_short_only_while_a_member_waits() {
    check(
        "a join t; wait 300; b join t; wait 700; b beat
        wait 4000; b beat; wait 20000; b beat; a beat; a beat; b beat",
        expect![[r#"
            a join t: epoch 2 interval 1250 [t0 t1 t2 t3]
            b join t: epoch 2 interval 700 []
            b beat: epoch 3 interval 200
            b beat: epoch 3 interval 400
            b beat: epoch 3 interval 1250
            a beat: epoch 2 interval 1250 [t0 t1]
            a beat: epoch 3 interval 1250
            b beat: epoch 3 interval 1250 [t2 t3]
        "#]],
    );
}

#[test]
fn the_assignment_interval_batches_changes() {
    check(
        "set fast=false; a join t; b join t; c join t; describe; wait 999; c beat; wait 1; c beat; describe",
        expect![[r#"
        a join t: epoch 2 interval 5000 [t0 t1 t2 t3]
        b join t: epoch 2 interval 5000 []
        c join t: epoch 2 interval 5000 []
        describe: Assigning 4/2 uniform, a@2 [t0 t1 t2 t3] -> [t0 t1 t2 t3], b@2 [] -> [], c@2 [] -> []
        c beat: epoch 2 interval 5000
        c beat: epoch 4 interval 5000
        describe: Reconciling 4/4 uniform, a@2 [t0 t1 t2 t3] -> [t0 t1], b@2 [] -> [t2], c@4 [] -> [t3]
    "#]],
    );
}

#[test]
fn a_lost_response_is_tolerated_and_other_epochs_are_fenced() {
    check_after(
        TWO,
        "b leave; a lost; a beat; a subscribe t; a beat epoch=9; a beat epoch=2; a join t; b beat epoch=3",
        expect![[r#"
            b leave: epoch -1 interval 0
            a lost: epoch 4 interval 5000 [t0 t1 t2 t3]
            a beat: epoch 4 interval 5000
            a subscribe t: epoch 4 interval 5000 [t0 t1 t2 t3]
            a beat epoch=9: FENCED_MEMBER_EPOCH Member epoch 9 is greater than the current epoch 4. Release all partitions and rejoin.
            a beat epoch=2: FENCED_MEMBER_EPOCH Member epoch 2 is smaller than the current epoch 4. Release all partitions and rejoin.
            a join t: epoch 4 interval 5000 [t0 t1 t2 t3]
            b beat epoch=3: UNKNOWN_MEMBER_ID Member b is not a member of group g.
        "#]],
    );
}

#[test]
fn with_fast_rebalances_an_assignment_is_repeated_until_it_is_acknowledged() {
    check_after(
        "set assignment_interval=0; a join t; a beat; b join t",
        "a lost; a slow; a beat; a slow; b lost; b slow; b beat; b slow",
        expect![[r#"
            a lost: epoch 2 interval 200 [t0 t1]
            a slow: epoch 2 interval 200 [t0 t1]
            a beat: epoch 3 interval 1250
            a slow: epoch 3 interval 1250
            b lost: epoch 3 interval 1250 [t2 t3]
            b slow: epoch 3 interval 1250 [t2 t3]
            b beat: epoch 3 interval 1250
            b slow: epoch 3 interval 1250
        "#]],
    );
}

#[test]
fn invalid_requests_are_rejected() {
    check(
        "a join t assignor=sticky; a beat epoch=1; a leave; a beat epoch=0; a away; a beat epoch=-3; list",
        expect![[r#"
        a join t assignor=sticky: UNSUPPORTED_ASSIGNOR ServerAssignor sticky is not supported. Supported assignors: uniform, range.
        a beat epoch=1: GROUP_ID_NOT_FOUND Consumer group g not found.
        a leave: GROUP_ID_NOT_FOUND Group g not found.
        a beat epoch=0: INVALID_REQUEST RebalanceTimeoutMs must be provided in first request.
        a away: INVALID_REQUEST InstanceId can't be null.
        a beat epoch=-3: INVALID_REQUEST MemberEpoch is invalid.
        list: 
    "#]],
    );
}

#[test]
fn members_time_out() {
    check_after(
        TWO,
        "wait 44999; a beat; describe; wait 1; a beat; describe",
        expect![[r#"
        a beat: epoch 3 interval 5000
        describe: Stable 3/3 uniform, a@3 [t0 t1] -> [t0 t1], b@3 [t2 t3] -> [t2 t3]
        a beat: epoch 4 interval 5000 [t0 t1 t2 t3]
        describe: Stable 4/4 uniform, a@4 [t0 t1 t2 t3] -> [t0 t1 t2 t3]
    "#]],
    );
    check_after(
        TWO,
        "c join t; d join t; a beat; wait 29999; a slow; wait 1; a slow; c beat; d beat; describe",
        expect![[r#"
        c join t: epoch 4 interval 5000 []
        d join t: epoch 5 interval 5000 []
        a beat: epoch 3 interval 5000 [t0]
        a slow: epoch 3 interval 5000
        a slow: UNKNOWN_MEMBER_ID Member a is not a member of group g.
        c beat: epoch 6 interval 5000
        d beat: epoch 6 interval 5000 [t0 t1]
        describe: Reconciling 6/6 uniform, b@3 [t2 t3] -> [t2], c@6 [] -> [t3], d@6 [t0 t1] -> [t0 t1]
    "#]],
    );
    check_after(
        TWO,
        "c join t; d join t; a beat; wait 20000; reload; wait 29999; a slow; wait 1; a slow",
        expect![[r#"
        c join t: epoch 4 interval 5000 []
        d join t: epoch 5 interval 5000 []
        a beat: epoch 3 interval 5000 [t0]
        a slow: epoch 3 interval 5000
        a slow: UNKNOWN_MEMBER_ID Member a is not a member of group g.
    "#]],
    );
}

#[test]
fn a_failed_append_changes_nothing() {
    check(
        "fail; a join t; list; wait 60000; records",
        expect![[r#"
        a join t: COORDINATOR_NOT_AVAILABLE
        list: 
        records: 
    "#]],
    );
    check_after(
        TWO,
        "fail; b leave; describe; fail; wait 45000; describe; wait 45000; describe",
        expect![[r#"
        b leave: COORDINATOR_NOT_AVAILABLE
        describe: Stable 3/3 uniform, a@3 [t0 t1] -> [t0 t1], b@3 [t2 t3] -> [t2 t3]
        describe: Assigning 4/3 uniform, a@3 [t0 t1] -> [t0 t1]
        describe: Empty 5/3 uniform
    "#]],
    );
}

#[test]
fn assignments_follow_topics_and_subscriptions() {
    check(
        "set assignment_interval=0 fast=false
        a join t+u; topic u 1; a beat; topic u 2; a beat; topic other 1; a beat
        delete-topic u; a beat; a beat; topic u 1; a beat
        set assignment_interval=9000; a subscribe u; a beat; describe",
        expect![[r#"
            a join t+u: epoch 2 interval 5000 [t0 t1 t2 t3]
            a beat: epoch 3 interval 5000 [t0 t1 t2 t3 u0]
            a beat: epoch 4 interval 5000 [t0 t1 t2 t3 u0 u1]
            a beat: epoch 4 interval 5000
            a beat: epoch 4 interval 5000 [t0 t1 t2 t3]
            a beat: epoch 5 interval 5000
            a beat: epoch 6 interval 5000 [t0 t1 t2 t3 u0]
            a subscribe u: epoch 6 interval 5000 [u0]
            a beat: epoch 6 interval 5000
            describe: Assigning 7/6 uniform, a@6 [u0] -> [t0 t1 t2 t3 u0]
        "#]],
    );
}

#[test]
fn most_members_choose_the_assignor() {
    check(
        "set assignment_interval=0; topic u 4
        a join t+u assignor=range; b join t+u; describe; c join t assignor=uniform; d join t assignor=uniform; describe",
        expect![[r#"
            a join t+u assignor=range: epoch 2 interval 1250 [t0 t1 t2 t3 u0 u1 u2 u3]
            b join t+u: epoch 3 interval 200 []
            describe: Reconciling 3/3 range, a@2 [t0 t1 t2 t3 u0 u1 u2 u3] -> [t0 t1 u0 u1], b@3 [] -> [t2 t3 u2 u3]
            c join t assignor=uniform: epoch 4 interval 200 []
            d join t assignor=uniform: epoch 5 interval 200 []
            describe: Reconciling 5/5 uniform, a@2 [t0 t1 t2 t3 u0 u1 u2 u3] -> [u0 u1], b@3 [] -> [u2 u3], c@4 [] -> [t1 t3], d@5 [] -> [t0 t2]
        "#]],
    );
}

#[test]
fn a_static_member_keeps_its_partitions_across_a_restart() {
    check(
        "set assignment_interval=0 fast=false
        a join t instance=i; b join t instance=i; a away; describe; records
        b join t instance=i; records; b commit 0; a beat epoch=2; a leave
        b away; wait 45000; describe; c join t instance=j; remove j; remove j; describe",
        expect![[r#"
            a join t instance=i: epoch 2 interval 5000 [t0 t1 t2 t3]
            b join t instance=i: UNRELEASED_INSTANCE_ID Member b cannot join: member a still holds the instance id i.
            a away: epoch -2 interval 0
            describe: Reconciling 2/2 uniform, a@-2 [t0 t1 t2 t3] -> [t0 t1 t2 t3]
            records: 5 3 7 6 8 8
            b join t instance=i: epoch 2 interval 5000 [t0 t1 t2 t3]
            records: -8 -7 -5 5 7 8 5 8
            b commit 0: ok
            a beat epoch=2: FENCED_INSTANCE_ID Member b has replaced member a as instance i.
            a leave: FENCED_INSTANCE_ID Member b has replaced member a as instance i.
            b away: epoch -2 interval 0
            describe: Empty 3/2 uniform
            c join t instance=j: epoch 4 interval 5000 [t0 t1 t2 t3]
            remove j: ok
            remove j: UNKNOWN_MEMBER_ID
            describe: Empty 5/4 uniform
        "#]],
    );
}

#[test]
fn an_older_epoch_may_commit_partitions_that_it_has_owned_since() {
    check_after(
        TWO,
        "a commit 0; a commit 0 epoch=2; a commit 0 epoch=1; a commit 2 epoch=2; a commit 0 epoch=4; b commit 2 epoch=2
        a commit 0 version=8; admin commit 0; reload; a commit 0 epoch=2
        a commit 0 producer=1; a commit 2 epoch=2 producer=1; admin commit 0 producer=1
        a fetch; a fetch epoch=2; admin fetch; admin fetch epoch=3
        a leave; b leave; admin commit 0",
        expect![[r#"
            a commit 0: ok
            a commit 0 epoch=2: ok
            a commit 0 epoch=1: STALE_MEMBER_EPOCH
            a commit 2 epoch=2: STALE_MEMBER_EPOCH
            a commit 0 epoch=4: STALE_MEMBER_EPOCH
            b commit 2 epoch=2: STALE_MEMBER_EPOCH
            a commit 0 version=8: UNSUPPORTED_VERSION
            admin commit 0: UNKNOWN_MEMBER_ID
            a commit 0 epoch=2: ok
            a commit 0 producer=1: ok
            a commit 2 epoch=2 producer=1: ILLEGAL_GENERATION
            admin commit 0 producer=1: ok
            a fetch: ok
            a fetch epoch=2: STALE_MEMBER_EPOCH
            admin fetch: ok
            admin fetch epoch=3: UNKNOWN_MEMBER_ID
            a leave: epoch -1 interval 0
            b leave: epoch -1 interval 0
            admin commit 0: ok
        "#]],
    );
}

#[test]
fn patterns_are_resolved_and_refreshed() {
    check(
        "set assignment_interval=0; topic ta 1; topic tb 1; topic other 1
        a join pattern=[; a join pattern=t. hidden=tb; wait 1; a beat; records
        topic tc 1; a beat hidden=tb; wait 1001; a beat hidden=tb; wait 1; a beat
        wait 40000; a beat; reload; a beat; wait 1; a beat; records
        a subscribe pattern=other; a beat; wait 1; a beat; a leave; records",
        expect![[r#"
            a join pattern=[: INVALID_REGULAR_EXPRESSION SubscribedTopicRegex `[` is not a valid regular expression: found unclosed character class.
            a join pattern=t. hidden=tb: epoch 1 interval 200 []
            a beat: epoch 2 interval 1250 [ta0]
            records: 5 8 16 3 7 6 8
            a beat hidden=tb: epoch 2 interval 1250
            a beat hidden=tb: epoch 2 interval 200
            a beat: epoch 3 interval 1250 [ta0 tc0]
            a beat: epoch 3 interval 1250
            a beat: epoch 3 interval 200
            a beat: epoch 4 interval 1250 [ta0 tb0 tc0]
            records: 16 3 7 6 8 16 3 7 6 8
            a subscribe pattern=other: epoch 4 interval 200 []
            a beat: epoch 4 interval 200
            a beat: epoch 5 interval 1250 [other0]
            a leave: epoch -1 interval 0
            records: 5 -16 8 8 16 3 7 6 8 -8 -7 -5 -16 3
        "#]],
    );
}

#[test]
fn partitions_are_reassigned_when_a_member_changes_to_a_pattern_without_matches() {
    check_after(
        "set assignment_interval=0; a join pattern=t; wait 1; b join pattern=t; a beat; b beat",
        "b subscribe pattern=none; b beat; wait 1; a beat",
        expect![[r#"
            b subscribe pattern=none: epoch 3 interval 200 []
            b beat: epoch 3 interval 200
            a beat: epoch 4 interval 1250 [t0 t1 t2 t3]
        "#]],
    );
}

#[test]
fn without_fast_rebalances_patterns_are_resolved_at_most_every_ten_seconds() {
    check(
        "set fast=false; a join pattern=t.?; wait 1; a beat
        topic ta 1; wait 9999; a beat; wait 1; a beat; wait 1; a beat",
        expect![[r#"
            a join pattern=t.?: epoch 1 interval 5000 []
            a beat: epoch 2 interval 5000 [t0 t1 t2 t3]
            a beat: epoch 2 interval 5000
            a beat: epoch 2 interval 5000
            a beat: epoch 3 interval 5000 [t0 t1 t2 t3 ta0]
        "#]],
    );
}

#[test]
fn an_empty_group_is_deleted_or_expires() {
    check_after(
        TWO,
        "a commit 0; delete; a leave; b leave; list; records; delete; records; list",
        expect![[r#"
        a commit 0: ok
        delete: NON_EMPTY_GROUP
        a leave: epoch -1 interval 0
        b leave: epoch -1 interval 0
        list: g consumer Empty
        records: 1 -8 -7 -5 3 -8 -7 -5 3
        delete: ok
        records: -1 -6 -4 -3
        list: 
    "#]],
    );
    check_after(
        TWO,
        "set retention=1000 session=900000; a beat; a commit 0; wait 600000; offsets; a leave; wait 600000; offsets; list",
        expect![[r#"
            a beat: epoch 3 interval 5000
            a commit 0: ok
            offsets: 1
            a leave: epoch -1 interval 0
            offsets: 0
            list: 
        "#]],
    );
}

#[test]
fn with_fast_rebalances_a_retry_without_owned_partitions_is_not_fenced() {
    let retry = |fast| {
        let mut script = script::Script::new();
        script.run(TWO);
        script.run(&format!("set fast={fast}; b leave; a lost"));
        script.run("a slow")
    };
    assert_eq!(retry(true), "a slow: epoch 4 interval 1250 [t0 t1 t2 t3]\n");
    assert!(retry(false).contains("FENCED_MEMBER_EPOCH"));
}

#[test]
fn a_static_member_can_join_again_under_its_own_id() {
    check_after(
        "set fast=false; a join t instance=i",
        "a join t instance=i; records",
        expect![[r#"
            a join t instance=i: epoch 2 interval 5000 [t0 t1 t2 t3]
            records: 
        "#]],
    );
}

#[test]
fn a_static_member_of_a_full_group_can_restart() {
    check_after(
        "set fast=false max_size=1; a join t instance=i; a away",
        "c join t instance=j; b join t instance=i",
        expect![[r#"
            c join t instance=j: GROUP_MAX_SIZE_REACHED The group is full: group.consumer.max.size is 1.
            b join t instance=i: epoch 2 interval 5000 [t0 t1 t2 t3]
        "#]],
    );
}
