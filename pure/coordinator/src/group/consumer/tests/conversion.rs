//! Conversion between classic and consumer groups, and groups with both kinds of member.

use super::script::{Script, check, check_after};
use super::world::GROUP;
use crate::group::subscription::write_assignment;
use bytes::Bytes;
use expect_test::expect;

/// A classic group in which `c` owns all partitions.
const CLASSIC: &str = "set assignment_interval=0 fast=false; c classic t; wait 1; c poll; c commit 0";
/// `c` is classic and `a` is not. Each owns two partitions.
const MIXED: &str =
    "set assignment_interval=0 fast=false; c classic t; wait 1; c poll; c commit 0; a join t; c poll; a beat";

#[test]
fn a_live_group_is_upgraded_and_downgraded() {
    check_after(
        CLASSIC,
        "list; a join t; records; describe; c commit 0; c poll; a beat; c poll; reload; describe
        a leave; records; list; c commit 0; c poll; list; reload; c poll; offsets",
        expect![[r#"
            list: g classic Stable
            a join t: epoch 2 interval 5000 []
            records: -2 5 3 7 6 8 5 3 7 7 6 8
            describe: Reconciling 2/2 uniform, a@2 [] -> [t2 t3], c@1 classic [t0 t1 t2 t3] -> [t0 t1]
            c commit 0: ok
            c poll: heartbeat REBALANCE_IN_PROGRESS, join 2, sync ok [t0 t1]
            a beat: epoch 2 interval 5000 [t2 t3]
            c poll: heartbeat ok [t0 t1]
            describe: Stable 2/2 uniform, a@2 [t2 t3] -> [t2 t3], c@2 classic [t0 t1] -> [t0 t1]
            a leave: epoch -1 interval 0
            records: 1 8 8 -8 -8 -7 -7 -6 -5 -5 -4 -3 2
            list: g classic PreparingRebalance
            c commit 0: ok
            c poll: heartbeat REBALANCE_IN_PROGRESS, join 3, sync ok [t0 t1 t2 t3]
            list: g classic Stable
            c poll: heartbeat ok [t0 t1 t2 t3]
            offsets: 1
        "#]],
    );
}

#[test]
fn classic_members_join_and_leave_a_consumer_group() {
    check_after(
        MIXED,
        "d classic t; c poll; a beat; a beat; d poll; describe; d commit 0 epoch=9; d leave; wait 15000; a beat; wait 5000; describe",
        expect![[r#"
            d classic t: join MEMBER_ID_REQUIRED, join 3, sync ok []
            c poll: heartbeat REBALANCE_IN_PROGRESS, join 3, sync ok [t0]
            a beat: epoch 3 interval 5000
            a beat: epoch 3 interval 5000
            d poll: heartbeat REBALANCE_IN_PROGRESS, join 3, sync ok [t1]
            describe: Stable 3/3 uniform, a@3 [t2 t3] -> [t2 t3], c@3 classic [t0] -> [t0], d@3 classic [t1] -> [t1]
            d commit 0 epoch=9: ILLEGAL_GENERATION
            d leave: ok
            a beat: epoch 4 interval 5000
            describe: Assigning 5/4 uniform, a@4 [t2 t3] -> [t2 t3]
        "#]],
    );
}

#[test]
fn a_classic_member_that_waits_is_told_to_rejoin() {
    check_after(
        CLASSIC,
        "d classic t; a join t; d poll; c poll; d poll; a beat; describe",
        expect![[r#"
        d classic t: join MEMBER_ID_REQUIRED []
        a join t: epoch 2 interval 5000 []
        d poll: join REBALANCE_IN_PROGRESS, join 2, sync ok []
        c poll: heartbeat REBALANCE_IN_PROGRESS, join 2, sync ok [t0 t1]
        d poll: heartbeat REBALANCE_IN_PROGRESS, join 2, sync ok [t3]
        a beat: epoch 2 interval 5000 [t2]
        describe: Stable 2/2 uniform, a@2 [t2] -> [t2], c@2 classic [t0 t1] -> [t0 t1], d@2 classic [t3] -> [t3]
    "#]],
    );
}

#[test]
fn a_failover_during_the_downgrade_still_leads_to_a_rebalance() {
    check_after(
        MIXED,
        "a leave; reload; list; c poll; c poll",
        expect![[r#"
        a leave: epoch -1 interval 0
        list: g classic Stable
        c poll: heartbeat ILLEGAL_GENERATION []
        c poll: join 4, sync ok [t0 t1 t2 t3]
    "#]],
    );
}

#[test]
fn a_static_member_changes_its_protocol_without_a_rebalance() {
    check(
        "set assignment_interval=0 fast=false; c classic t instance=i; wait 1; c poll
        a join t instance=i; describe; a away; d classic t instance=i; list; reload; d poll",
        expect![[r#"
            c classic t instance=i:  []
            c poll: join 1, sync ok [t0 t1 t2 t3]
            a join t instance=i: epoch 1 interval 5000 [t0 t1 t2 t3]
            describe: Stable 1/1 uniform, a@1 [t0 t1 t2 t3] -> [t0 t1 t2 t3]
            a away: epoch -2 interval 0
            d classic t instance=i: join 1, sync ok [t0 t1 t2 t3]
            list: g classic Stable
            d poll: heartbeat ok [t0 t1 t2 t3]
        "#]],
    );
}

#[test]
fn the_policy_restricts_conversion() {
    check_after(
        CLASSIC,
        "set upgrade=false; a join t; set upgrade=true max_size=1; a join t; list; c poll",
        expect![[r#"
        a join t: GROUP_ID_NOT_FOUND Classic group g cannot switch to the consumer protocol: online upgrade is disabled.
        a join t: GROUP_MAX_SIZE_REACHED The group is full: group.consumer.max.size is 1.
        list: g classic Stable
        c poll: heartbeat ok [t0 t1 t2 t3]
    "#]],
    );
    check_after(
        MIXED,
        "set downgrade=false; a leave; list; c poll; set upgrade=false; d classic t",
        expect![[r#"
        a leave: epoch -1 interval 0
        list: g consumer Assigning
        c poll: heartbeat REBALANCE_IN_PROGRESS, join 3, sync ok [t0 t1 t2 t3]
        d classic t: join INCONSISTENT_GROUP_PROTOCOL []
    "#]],
    );
}

#[test]
fn a_failed_conversion_leaves_the_group_as_it_was() {
    check_after(
        CLASSIC,
        "fail; a join t; list; c poll",
        expect![[r#"
        a join t: COORDINATOR_NOT_AVAILABLE
        list: g classic Stable
        c poll: heartbeat ok [t0 t1 t2 t3]
    "#]],
    );
    check_after(
        MIXED,
        "fail; a leave; describe; c poll; wait 45000; list",
        expect![[r#"
        a leave: COORDINATOR_NOT_AVAILABLE
        describe: Stable 2/2 uniform, a@2 [t2 t3] -> [t2 t3], c@2 classic [t0 t1] -> [t0 t1]
        c poll: heartbeat ok [t0 t1]
        list: g consumer Empty
    "#]],
    );
}

#[test]
fn an_empty_group_changes_its_type_and_keeps_its_offsets() {
    check_after(
        CLASSIC,
        "set upgrade=false downgrade=false; c leave; records; a join t; records; a leave; records
        fail; d classic t; list; d classic t; records; reload; list; offsets",
        expect![[r#"
            c leave: ok
            records: 2
            a join t: epoch 2 interval 5000 [t0 t1 t2 t3]
            records: -2 5 3 7 6 8
            a leave: epoch -1 interval 0
            records: -8 -7 -5 3
            d classic t: join COORDINATOR_NOT_AVAILABLE []
            list: g consumer Empty
            d classic t: join MEMBER_ID_REQUIRED []
            records: -6 -4 -3 2
            list: g classic Empty
            offsets: 1
        "#]],
    );
}

#[test]
fn an_open_transaction_survives_the_conversion() {
    let mut script = Script::new();
    script.run("admin commit 0 producer=1; a join t");
    script.world.fixture.coordinator.end_transaction(types::ProducerId(1), true);
    assert_eq!(script.run("offsets"), "offsets: 1\n");
}

#[test]
fn an_assignment_that_cannot_be_converted_blocks_the_upgrade() {
    let cases: [(&[u8], &str); 2] = [(b"\0\0\0\0\0\0\0\0\0\x01x", "custom assignor"), (b"\0\0\x7f", "malformed")];
    for (assignment, reason) in cases {
        let mut script = Script::new();
        script.run(CLASSIC);
        let group = script.world.fixture.coordinator.groups.get_mut(&GROUP).unwrap();
        group.members_mut().values_mut().for_each(|member| member.assignment = Bytes::from_static(assignment));
        let output = script.run("a join t; list");
        assert!(output.contains(reason) && output.ends_with("g classic Stable\n"), "{output}");
    }
}

#[test]
fn partitions_that_a_cooperative_member_is_revoking_are_not_given_away() {
    let mut script = Script::new();
    script.run(CLASSIC);
    // It joined with t2 and t3, and its assignment leaves them out.
    let subscription = b"\0\x01\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\x02\0\0\0\x03";
    for member in script.world.fixture.coordinator.groups.get_mut(&GROUP).unwrap().members_mut().values_mut() {
        member.protocols[0].1 = Bytes::from_static(subscription);
        member.assignment = write_assignment(&member.protocols[0].1, &vec![("t".into(), vec![0, 1])]);
    }
    expect![[r#"
        a join t: epoch 2 interval 5000 []
        c poll: heartbeat REBALANCE_IN_PROGRESS, join 2, sync ok [t0 t1]
        a beat: epoch 2 interval 5000 [t2 t3]
    "#]]
    .assert_eq(&script.run("a join t; c poll; a beat"));
}

#[test]
fn a_failed_upgrade_does_not_shorten_sessions_after_the_next() {
    let mut script = Script::new();
    script.run(CLASSIC);
    script.run("fail; a join t; wait 19000; c poll; a join t; wait 2000");
    let output = script.run("describe");
    assert!(output.contains("c@1 classic"), "{output}");
}

#[test]
fn an_upgrade_by_a_static_member_completes_a_pending_rebalance() {
    let alone = "set assignment_interval=0 fast=false; c classic t instance=i; wait 1; c poll";
    for (cause, partitions) in
        [("d classic t; c poll; d poll; c poll; d poll; d leave", "[t0 t1 t2 t3]"), ("topic t 5", "[t0 t1 t2 t3 t4]")]
    {
        let mut script = Script::new();
        script.run(&format!("{alone}; {cause}"));
        let output = script.run("a join t instance=i");
        assert!(output.trim_end().ends_with(partitions), "{cause}: {output}");
    }
}

#[test]
fn an_upgrade_before_the_first_generation_does_not_return_epoch_0() {
    let mut script = Script::new();
    script.world.fixture.config.initial_rebalance_delay_ms = 3_000;
    script.run("set assignment_interval=0 fast=false; c classic t");
    expect![[r#"
        a join pattern=none: epoch 1 interval 5000 []
        c poll: join REBALANCE_IN_PROGRESS, join 1, sync ok [t0 t1 t2 t3]
    "#]]
    .assert_eq(&script.run("a join pattern=none; c poll"));
}
