mod assignor;
mod random;
mod records;
mod script;
mod static_members;

use super::limits::{MEMBER_BYTES_MAX, TASKS_MAX};
use super::*;
use crate::generated::streams_group_target_assignment_member_value::TaskIds;
use expect_test::{Expect, expect};
use script::{App, show_failure};

fn check(script: &str, expected: Expect) {
    App::new().check(script, expected);
}

#[test]
fn a_task_moves_only_after_its_owner_has_revoked_it() {
    check(
        "beat a; beat b; beat a; beat a slow; beat a quiet slow; beat b; describe; beat a; beat b; describe",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a: epoch=2 [0_0 0_1]
            beat a slow: epoch=2 [0_0 0_1]
            beat a quiet slow: epoch=2
            beat b: epoch=3
            describe: Reconciling epoch=3 assigned=3 a@2[0_0 0_1] b@3[]->[0_2 0_3]
            beat a: epoch=3
            beat b: epoch=3 [0_2 0_3]
            describe: Stable epoch=3 assigned=3 a@3[0_0 0_1] b@3[0_2 0_3]
        "#]],
    );
}

#[test]
fn a_leaving_members_tasks_go_to_the_others() {
    check(
        "beat a; beat b; beat a leave; describe; beat b; beat a leave; beat b leave; describe; records",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a leave: epoch=-1
            describe: Assigning epoch=4 assigned=3 b@3[]->[0_2 0_3]
            beat b: epoch=4 [0_0 0_1 0_2 0_3]
            beat a leave: UNKNOWN_MEMBER_ID Member a is not a member of group g.
            beat b leave: epoch=-1
            describe: Empty epoch=5 assigned=4
            records: 19 23 17 21 20 22 19 17 21 21 20 22 -22 -21 -19 17 21 20 22 -22 -21 -19 17
        "#]],
    );
}

#[test]
fn tasks_wait_for_source_and_internal_topics() {
    check(
        "topology src >r | <r +log; beat a; describe; topic src 2; beat a; topic r 2; beat a; topic log 2; beat a
         topic src 3; beat a; beat a; describe",
        expect![[r#"
            beat a: epoch=2 [] MissingSourceTopics
            describe: NotReady epoch=2 assigned=2 a@2[]
            beat a: epoch=3 MissingInternalTopics create:log=2 create:r=2
            beat a: epoch=4 MissingInternalTopics create:log=2
            beat a: epoch=5 [0_0 0_1 1_0 1_1]
            beat a: epoch=5 [] IncorrectlyPartitionedTopics
            beat a: epoch=6 IncorrectlyPartitionedTopics
            describe: NotReady epoch=6 assigned=6 a@6[]
        "#]],
    );
}

#[test]
fn new_partitions_become_tasks() {
    check(
        "beat a; topic other 1; beat a; topic in 5; beat a; topic in 0; beat a",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat a: epoch=2
        beat a: epoch=3 [0_0 0_1 0_2 0_3 0_4]
        beat a: epoch=3 [] MissingSourceTopics
    "#]],
    );
}

#[test]
fn a_standby_task_is_on_another_process_and_takes_over() {
    check(
        "topology in +log; topic in 2; topic log 2; set standby 1; beat a1; beat a2; beat a1; beat a1; beat a2; describe
         beat b; beat a1; beat a2; beat a1; beat a2; beat b; describe; beat a1 leave; beat a2 leave; beat b; beat b
         beat b",
        expect![[r#"
            beat a1: epoch=2 [0_0 0_1]
            beat a2: epoch=3 []
            beat a1: epoch=2 [0_0]
            beat a1: epoch=3
            beat a2: epoch=3 [0_1]
            describe: Stable epoch=3 assigned=3 a1@3[0_0] a2@3[0_1]
            beat b: epoch=4 [s0_0 s0_1]
            beat a1: epoch=4
            beat a2: epoch=4
            beat a1: epoch=4
            beat a2: epoch=4
            beat b: epoch=4
            describe: Stable epoch=4 assigned=4 a1@4[0_0] a2@4[0_1] b@4[s0_0 s0_1]
            beat a1 leave: epoch=-1
            beat a2 leave: epoch=-1
            beat b: epoch=4 []
            beat b: epoch=6
            beat b: epoch=6 [0_0 0_1]
        "#]],
    );
}

#[test]
fn a_changed_number_of_standby_replicas_causes_a_rebalance() {
    check(
        "topology in +log; topic in 1; topic log 1; beat a; beat b; set standby 1; beat b; set standby 0; beat b",
        expect![[r#"
            beat a: epoch=2 [0_0]
            beat b: epoch=3 []
            beat b: epoch=4 [s0_0]
            beat b: epoch=4 []
        "#]],
    );
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    check(
        "set fast 1; set delay 3000; beat a; wait 2500; beat b; describe; wait 500; describe; beat a; beat b
         beat a leave; beat b leave; beat c",
        expect![[r#"
            beat a: epoch=1 interval=1250 [] AssignmentDelayed
            beat b: epoch=1 interval=500 [] AssignmentDelayed
            describe: Assigning epoch=3 assigned=1 a@1[] b@1[]
            describe: Reconciling epoch=3 assigned=3 a@1[]->[0_0 0_2] b@1[]->[0_1 0_3]
            beat a: epoch=3 interval=1250 [0_0 0_2]
            beat b: epoch=3 interval=1250 [0_1 0_3]
            beat a leave: epoch=-1 interval=0
            beat b leave: epoch=-1 interval=0
            beat c: epoch=3 interval=1250 [] AssignmentDelayed
        "#]],
    );
}

#[test]
fn assignments_keep_their_interval() {
    check(
        "set fast 1; set interval 1000; beat a; wait 400; beat b; beat a; wait 600; beat b; wait 2000; beat b",
        expect![[r#"
            beat a: epoch=2 interval=1250 [0_0 0_1 0_2 0_3]
            beat b: epoch=2 interval=600 [] AssignmentDelayed
            beat a: epoch=2 interval=600 AssignmentDelayed
            beat b: epoch=3 interval=50
            beat b: epoch=3 interval=200
        "#]],
    );
}

#[test]
fn the_interval_is_not_shortened_while_source_topics_are_missing() {
    check(
        "set fast 1; topology src +log; beat a; topic src 1; beat a",
        expect![[r#"
        beat a: epoch=2 interval=5000 [] MissingSourceTopics
        beat a: epoch=3 interval=100 MissingInternalTopics create:log=1
    "#]],
    );
}

#[test]
fn silent_and_slow_members_are_removed() {
    check(
        "beat a; wait 44999; describe; wait 1; describe; beat a",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        describe: Stable epoch=2 assigned=2 a@2[0_0 0_1 0_2 0_3]
        describe: Empty epoch=3 assigned=2
        beat a: UNKNOWN_MEMBER_ID Member a is not a member of group g.
    "#]],
    );
    check(
        "beat a; beat b; beat a; wait 29999; beat a slow; wait 1; beat a slow; beat b",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat b: epoch=3 []
        beat a: epoch=2 [0_0 0_1]
        beat a slow: epoch=2 [0_0 0_1]
        beat a slow: UNKNOWN_MEMBER_ID Member a is not a member of group g.
        beat b: epoch=4 [0_0 0_1 0_2 0_3]
    "#]],
    );
    check(
        "beat a; beat b; beat a; beat a; wait 30000; describe",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat b: epoch=3 []
        beat a: epoch=2 [0_0 0_1]
        beat a: epoch=3
        describe: Reconciling epoch=3 assigned=3 a@3[0_0 0_1] b@3[]->[0_2 0_3]
    "#]],
    );
}

#[test]
fn timers_restart_after_a_failover() {
    check(
        "beat a; beat b; beat a; wait 20000; reload; wait 29999; describe; wait 1; describe; wait 15000; describe",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a: epoch=2 [0_0 0_1]
            describe: Reconciling epoch=3 assigned=3 a@2[0_0 0_1] b@3[]->[0_2 0_3]
            describe: Assigning epoch=4 assigned=3 b@3[]->[0_2 0_3]
            describe: Empty epoch=5 assigned=3
        "#]],
    );
}

#[test]
fn a_lost_response_is_repeated() {
    check(
        "beat a; beat b; beat a lost; beat a; beat a lost; beat a; beat b lost; beat b; beat b",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat b: epoch=3 []
        beat a lost: epoch=2 [0_0 0_1]
        beat a: epoch=2 [0_0 0_1]
        beat a lost: epoch=3
        beat a: epoch=3
        beat b lost: epoch=3 [0_2 0_3]
        beat b: epoch=3 [0_2 0_3]
        beat b: epoch=3
    "#]],
    );
}

#[test]
fn wrong_epochs_are_fenced_and_the_member_can_rejoin() {
    check(
        "beat a; beat a epoch=3; beat a; topic in 5; beat a lost; beat a quiet; beat a; beat a epoch=1",
        expect![[r#"
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat a epoch=3: FENCED_MEMBER_EPOCH Member epoch 3 is greater than the current epoch 2. Release all tasks and rejoin.
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        beat a lost: epoch=3 [0_0 0_1 0_2 0_3 0_4]
        beat a quiet: FENCED_MEMBER_EPOCH Member epoch 2 is smaller than the current epoch 3. Release all tasks and rejoin.
        beat a: epoch=3 [0_0 0_1 0_2 0_3 0_4]
        beat a epoch=1: FENCED_MEMBER_EPOCH Member epoch 1 is smaller than the current epoch 3. Release all tasks and rejoin.
    "#]],
    );
}

#[test]
fn a_failed_append_changes_nothing() {
    check(
        "fail; beat a; describe; beat a; fail; beat a leave; describe; fail; wait 45000; describe; wait 45000; describe",
        expect![[r#"
            beat a: COORDINATOR_NOT_AVAILABLE
            describe: GROUP_ID_NOT_FOUND Group g not found.
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat a leave: COORDINATOR_NOT_AVAILABLE
            describe: Stable epoch=2 assigned=2 a@2[0_0 0_1 0_2 0_3]
            describe: Stable epoch=2 assigned=2 a@2[0_0 0_1 0_2 0_3]
            describe: Empty epoch=3 assigned=2
        "#]],
    );
}

#[test]
fn a_full_group_admits_only_its_members() {
    check(
        "set size 1; beat a lost; beat b; beat a",
        expect![[r#"
        beat a lost: epoch=2 [0_0 0_1 0_2 0_3]
        beat b: GROUP_MAX_SIZE_REACHED The group is full: group.streams.max.size is 1.
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
    "#]],
    );
}

#[test]
fn the_topology_cannot_change() {
    check(
        "beat a topology=1; beat b; beat c topology=2; topology in | in; beat c topology=1",
        expect![[r#"
        beat a topology=1: epoch=2 [0_0 0_1 0_2 0_3]
        beat b: epoch=3 [] StaleTopology
        beat c topology=2: INVALID_REQUEST Topology updates are not supported yet.
        beat c topology=1: INVALID_REQUEST Topology updates are not supported yet.
    "#]],
    );
    check(
        "topology in <r; beat a; describe",
        expect![[r#"
        beat a: STREAMS_INVALID_TOPOLOGY Cannot derive the partition counts of repartition topics: no subtopology writes to one of them.
        describe: GROUP_ID_NOT_FOUND Group g not found.
    "#]],
    );
}

#[test]
fn a_shutdown_reaches_all_members_and_ends_with_the_last() {
    check(
        "beat a; beat b; beat a leave shutdown; beat b; beat c; beat b leave; beat c leave; beat d; beat d shutdown",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat b: epoch=3 []
            beat a leave shutdown: epoch=-1
            beat b: epoch=4 [0_0 0_1 0_2 0_3] ShutdownApplication
            beat c: epoch=5 [] ShutdownApplication
            beat b leave: epoch=-1
            beat c leave: epoch=-1
            beat d: epoch=8 [0_0 0_1 0_2 0_3]
            beat d shutdown: epoch=8 ShutdownApplication
        "#]],
    );
}

#[test]
fn endpoints_are_merged_and_sent_when_they_change() {
    check(
        "topology in small; topic small 1; beat a1 endpoint; beat a2 endpoint; beat a1; beat a1; beat a2; beat a2; beat a2
         beat b endpoint; beat a1 leave; beat a2; beat a2; beat a2; reload; beat a2; beat a2
         topic small 4; beat a2",
        expect![[r#"
            beat a1 endpoint: epoch=2 [0_0 0_1 0_2 0_3] a:{in:{0,1,2,3},small:{0}}/{}
            beat a2 endpoint: epoch=3 [] a:{in:{0,1,2,3},small:{0}}/{}
            beat a1: epoch=2 [0_0 0_1] a:{in:{0,1},small:{0}}/{}
            beat a1: epoch=3 a:{in:{0,1},small:{0}}/{}
            beat a2: epoch=3 [0_2 0_3] a:{in:{0,1,2,3},small:{0}}/{}
            beat a2: epoch=3 a:{in:{0,1,2,3},small:{0}}/{}
            beat a2: epoch=3
            beat b endpoint: epoch=4 [] a:{in:{0,1,2,3},small:{0}}/{} b:{}/{}
            beat a1 leave: epoch=-1
            beat a2: epoch=3 [0_2] a:{in:{2}}/{} b:{}/{}
            beat a2: epoch=5 [0_0 0_2] a:{in:{0,2},small:{0}}/{} b:{}/{}
            beat a2: epoch=5 a:{in:{0,2},small:{0}}/{} b:{}/{}
            beat a2: epoch=5 a:{in:{0,2},small:{0}}/{} b:{}/{}
            beat a2: epoch=5
            beat a2: epoch=6 a:{in:{0,2},small:{0,2}}/{} b:{}/{}
        "#]],
    );
}

#[test]
fn an_older_epoch_commits_only_tasks_that_the_member_has_held_since() {
    check(
        "beat a; topic in 5; beat a
         commit a 3 4; commit a 2 0; commit a 2 4; commit a 1 0; commit a 4 0; commit a 2 0 other; commit a 3 0 other
         commit a 2 0 txn; commit a 2 4 txn; commit a 3 0 v8; commit b 3 0; commit - -1 0; commit - -1 0 txn
         beat b; beat a; commit a 2 3; beat a; commit a 3 3; fetch a 4; fetch a 3; fetch b 1; fetch c 1; fetch - -1",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            beat a: epoch=3 [0_0 0_1 0_2 0_3 0_4]
            commit a 3 4: NONE
            commit a 2 0: NONE
            commit a 2 4: STALE_MEMBER_EPOCH
            commit a 1 0: STALE_MEMBER_EPOCH
            commit a 4 0: STALE_MEMBER_EPOCH
            commit a 2 0 other: STALE_MEMBER_EPOCH
            commit a 3 0 other: NONE
            commit a 2 0 txn: NONE
            commit a 2 4 txn: ILLEGAL_GENERATION
            commit a 3 0 v8: UNSUPPORTED_VERSION
            commit b 3 0: UNKNOWN_MEMBER_ID
            commit - -1 0: UNKNOWN_MEMBER_ID
            commit - -1 0 txn: NONE
            beat b: epoch=4 []
            beat a: epoch=3 [0_0 0_1 0_2]
            commit a 2 3: NONE
            beat a: epoch=4
            commit a 3 3: STALE_MEMBER_EPOCH
            fetch a 4: NONE topics=2
            fetch a 3: STALE_MEMBER_EPOCH topics=0
            fetch b 1: STALE_MEMBER_EPOCH topics=0
            fetch c 1: UNKNOWN_MEMBER_ID topics=0
            fetch - -1: NONE topics=2
        "#]],
    );
}

#[test]
fn an_empty_classic_group_is_converted_with_its_offsets() {
    check(
        "commit - -1 0; describe; beat a; fetch a 2; records",
        expect![[r#"
        commit - -1 0: NONE
        describe: GROUP_ID_NOT_FOUND Group g is not a streams group.
        beat a: epoch=2 [0_0 0_1 0_2 0_3]
        fetch a 2: NONE topics=1
        records: 1 -2 19 23 17 21 20 22
    "#]],
    );
}

#[test]
fn only_an_empty_group_is_deleted() {
    check(
        "beat a; delete; beat a leave; commit - -1 0; delete; describe; records; topology in | in; beat a",
        expect![[r#"
            beat a: epoch=2 [0_0 0_1 0_2 0_3]
            delete: DeleteGroups([("g", NON_EMPTY_GROUP)])
            beat a leave: epoch=-1
            commit - -1 0: NONE
            delete: DeleteGroups([("g", NONE)])
            describe: GROUP_ID_NOT_FOUND Group g not found.
            records: 19 23 17 21 20 22 -22 -21 -19 17 1 -1 -20 -23 -17
            beat a: epoch=2 [0_0 0_1 0_2 0_3 1_0 1_1 1_2 1_3]
        "#]],
    );
}

#[test]
fn invalid_heartbeats_are_rejected() {
    fn tasks(subtopology: &str, partitions: Vec<i32>) -> Vec<TaskIds> {
        vec![TaskIds { subtopology_id: subtopology.into(), partitions, ..Default::default() }]
    }
    let joins: [fn(&mut Heartbeat); 14] = [
        |it| it.member = " ".into(),
        |it| it.group = "".into(),
        |it| it.group = "g".repeat(20_000).into(),
        |it| it.rack = Some("".into()),
        |it| it.rebalance_timeout_ms = None,
        |it| it.owned = None,
        |it| it.owned.as_mut().unwrap().standby = tasks("0", vec![0]),
        |it| it.owned.as_mut().unwrap().warmup = tasks("0", vec![0]),
        |it| it.topology = None,
        |it| it.topology.as_mut().unwrap().subtopologies[0].source_topic_regex = vec!["a.*".into()],
        |it| it.member_epoch = -2,
        |it| it.member_epoch = -3,
        |it| it.member_epoch = 2,
        |it| it.client_tags = Some([("tag".into(), "x".repeat(MEMBER_BYTES_MAX - 10).into())].into()),
    ];
    let beats: [fn(&mut Heartbeat); 3] = [
        |it| it.owned.as_mut().unwrap().active = tasks("1", vec![0]),
        |it| it.owned.as_mut().unwrap().active = tasks("0", vec![4]),
        |it| it.owned.as_mut().unwrap().active = tasks("0", vec![0; TASKS_MAX + 1]),
    ];
    let mut app = App::new();
    app.run("beat a");
    let log = app.fixture.log.clone();
    let mut transcript = String::new();
    for (id, change) in joins.iter().map(|change| ("b", change)).chain(beats.iter().map(|change| ("a", change))) {
        let mut request = app.request(id);
        change(&mut request);
        transcript += &(show_failure(&app.send(request).unwrap_err()) + "\n");
    }
    expect![[r#"
        INVALID_REQUEST MemberId can't be empty.
        INVALID_REQUEST GroupId can't be empty.
        INVALID_REQUEST GroupId and MemberId must not exceed 16384 bytes.
        INVALID_REQUEST RackId can't be empty.
        INVALID_REQUEST RebalanceTimeoutMs must be provided in first request.
        INVALID_REQUEST ActiveTasks must be empty when (re-)joining.
        INVALID_REQUEST StandbyTasks must be empty when (re-)joining.
        INVALID_REQUEST WarmupTasks must be empty when (re-)joining.
        INVALID_REQUEST A join must include a topology.
        INVALID_REQUEST Source topics must be named: patterns are not supported.
        INVALID_REQUEST InstanceId can't be null.
        INVALID_REQUEST MemberEpoch -3 is below the minimum of -2.
        INVALID_REQUEST Only a join may include a topology.
        INVALID_REQUEST The member's ids, rack, endpoint and tags have 32783 bytes, but the limit is 32768.
        INVALID_REQUEST Subtopology 1 does not exist in the topology.
        INVALID_REQUEST Subtopology 0 has 4 tasks, so task 4 does not exist.
        INVALID_REQUEST The member reports 20001 tasks, but the limit is 20000.
    "#]]
    .assert_eq(&transcript);
    assert_eq!(app.fixture.log, log);
}

#[test]
fn standby_tasks_move_to_another_zone_once_the_tag_is_configured() {
    check(
        "topic s 1; topology s +log; topic log 1; set standby 1; beat a zone=x; beat b zone=x; beat c zone=y; describe
         set zones 1; beat a; describe; beat d",
        expect![[r#"
            beat a zone=x: epoch=2 [0_0]
            beat b zone=x: epoch=3 [s0_0]
            beat c zone=y: epoch=4 []
            describe: Reconciling epoch=4 assigned=4 a@2[0_0] b@3[s0_0] c@4[]
            beat a: epoch=5
            describe: Reconciling epoch=5 assigned=5 a@5[0_0] b@3[s0_0]->[] c@4[]->[s0_0]
            beat d: epoch=6 [] MissingClientTags
        "#]],
    );
}
