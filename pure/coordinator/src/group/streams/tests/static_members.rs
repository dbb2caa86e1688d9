//! Static members. A member's process is the first letter of its id.

use super::check;
use expect_test::expect;

#[test]
fn a_successor_inherits_the_tasks_without_a_rebalance_even_in_a_full_group() {
    check(
        "set size 2; beat a as=i; beat b; beat a; beat a; beat b; beat a2 as=i; beat a as=i away; commit a 3 0
         reload; beat b; beat a2 as=i; describe; beat a as=i away; commit a 3 0; commit a2 3 0",
        expect![[r#"
            beat a as=i: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a: epoch=2 [0_0 0_1]
            beat a: epoch=3
            beat b: epoch=3 [0_2 0_3]
            beat a2 as=i: UNRELEASED_INSTANCE_ID Instance id i belongs to member a.
            beat a as=i away: epoch=-2
            commit a 3 0: STALE_MEMBER_EPOCH
            beat b: epoch=3
            beat a2 as=i: epoch=3 [0_0 0_1]
            describe: Stable epoch=3 assigned=3 a2@3[0_0 0_1] b@3[0_2 0_3]
            beat a as=i away: FENCED_INSTANCE_ID Instance id i belongs to member a2.
            commit a 3 0: UNKNOWN_MEMBER_ID
            commit a2 3 0: NONE
        "#]],
    );
}

#[test]
fn the_records_of_a_replacement_are_in_kafkas_order() {
    check(
        "beat a as=i endpoint; beat a as=i away; fail; beat a2 as=i; beat b as=i endpoint; records",
        expect![[r#"
        beat a as=i endpoint: epoch=2 [0_0 0_1 0_2 0_3] a:{in:{0,1,2,3}}/{}
        beat a as=i away: epoch=-2
        beat a2 as=i: COORDINATOR_NOT_AVAILABLE
        beat b as=i endpoint: epoch=3 [0_0 0_1 0_2 0_3] b:{in:{0,1,2,3}}/{}
        records: 19 23 17 21 20 22 22 -22 -21 -19 19 21 17 21 20 22
    "#]],
    );
}

#[test]
fn an_absent_member_releases_what_it_was_revoking_and_expires_with_its_session() {
    check(
        "beat a as=i; beat b; beat a; beat a as=i away; reload; wait 40000; beat b; wait 6000; beat b; describe",
        expect![[r#"
            beat a as=i: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a: epoch=2 [0_0 0_1]
            beat a as=i away: epoch=-2
            beat b: epoch=3 [0_2 0_3]
            beat b: epoch=4 [0_0 0_1 0_2 0_3]
            describe: Stable epoch=4 assigned=4 b@4[0_0 0_1 0_2 0_3]
        "#]],
    );
}

#[test]
fn the_holder_may_join_again_and_leave_for_good() {
    check(
        "beat a as=i lost; beat a as=i; beat a as=j lost; beat a as=i leave; describe",
        expect![[r#"
        beat a as=i lost: epoch=2 [0_0 0_1 0_2 0_3]
        beat a as=i: epoch=2 [0_0 0_1 0_2 0_3]
        beat a as=j lost: UNKNOWN_MEMBER_ID No member has instance id j.
        beat a as=i leave: epoch=-1
        describe: Empty epoch=3 assigned=2
    "#]],
    );
}

#[test]
fn a_successor_in_another_process_gets_no_second_copy_of_a_task() {
    check(
        "topic s 2; topology s +log; topic log 2; set standby 1; beat a as=i; beat b; beat a; beat a; beat b; beat a
         describe; beat a as=i away; beat b2 as=i; beat b; beat b; beat b2; describe",
        expect![[r#"
            beat a as=i: epoch=2 [0_0 0_1]
            beat b: epoch=3 [s0_0]
            beat a: epoch=2 [0_0]
            beat a: epoch=3
            beat b: epoch=3 [0_1 s0_0]
            beat a: epoch=3 [0_0 s0_1]
            describe: Stable epoch=3 assigned=3 a@3[0_0 s0_1] b@3[0_1 s0_0]
            beat a as=i away: epoch=-2
            beat b2 as=i: epoch=4 []
            beat b: epoch=3 [0_1]
            beat b: epoch=4
            beat b2: epoch=4 [0_0]
            describe: Stable epoch=4 assigned=4 b@4[0_1] b2@4[0_0]
        "#]],
    );
}

#[test]
fn a_shutdown_request_ends_when_all_members_have_left() {
    check(
        "beat a as=i; beat b as=j shutdown; beat a as=i away; beat b as=j away; beat a2 as=i",
        expect![[r#"
        beat a as=i: epoch=2 [0_0 0_1 0_2 0_3]
        beat b as=j shutdown: epoch=3 [] ShutdownApplication
        beat a as=i away: epoch=-2
        beat b as=j away: epoch=-2
        beat a2 as=i: epoch=3 [0_0 0_1]
    "#]],
    );
}
