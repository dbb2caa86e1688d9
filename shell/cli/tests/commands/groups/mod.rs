//! `vltava group`, `config` and `doctor` with consumer, share and streams groups.

mod dead_letters;

use crate::streams_member::StreamsMember;
use crate::world::World;
use expect_test::{Expect, expect};
use regex_lite::Regex;
use std::time::Duration;

fn world() -> World {
    let settings = ["group.streams.initial.rebalance.delay.ms=0", "share.coordinator.state.topic.num.partitions=1"];
    let world = World::with(&settings.map(|setting| ["--set", setting]).concat());
    world.run("topic create jobs --partitions 2");
    world.run("produce jobs --partition 0 < a|b|c");
    world
}

/// As `crate::check`, without the member ids that clients generate.
fn check(world: &World, script: &str, expected: Expect) {
    let output: String = script.lines().map(|line| world.run(line.trim())).collect();
    let id = Regex::new(r#"(?m)(^|[ "])[\w-]{21}[AQgw]($|[ "])"#).expect("the pattern is valid");
    expected.assert_eq(&id.replace_all(&output, "${1}<generated member id >$2"));
}

fn await_match(world: &World, command: &str, pattern: &str) {
    let pattern = Regex::new(pattern).expect("the pattern is valid");
    while let Some(output) = Some(world.run(command)).filter(|output| !pattern.is_match(output)) {
        assert!(world.is_within_timeout(), "expected `{pattern}`: {output}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn deleted_records_are_not_lag() {
    let world = world();
    world.run("produce jobs --partition 0 < d|e|f");
    world.run("consume jobs --group readers --from-beginning --max-messages 1");
    world.run("topic delete-records jobs:0 --before 4");
    for (command, pattern) in [
        ("group list", r"readers +Empty +\w+ +2\n"),
        ("group describe readers", r"jobs +0 +1 +6 +2 "),
        // Scripts expect Kafka's figure from Kafka's tool.
        ("kafka-consumer-groups --describe --group readers", r"jobs +0 +1 +6 +5 "),
    ] {
        let output = world.run(command);
        assert!(Regex::new(pattern).expect("the pattern is valid").is_match(&output), "{output}");
    }
}

#[test]
fn consumer_groups() {
    let world = world();
    let member = world.spawn("consume jobs --group readers --from-beginning -X group.protocol=consumer");
    await_match(&world, "group describe readers", r"(?s)Stable.*jobs +0 +3 +3.*jobs +1 +0 +0");
    check(
        &world,
        "group list --type consumer
        group describe readers
        group describe readers --json
        group reset-offsets readers jobs --to-earliest --execute",
        expect![[r#"
            $ group list --type consumer
            GROUP    STATE   PROTOCOL  LAG
            readers  Stable  consumer    0
            $ group describe readers
            group        readers
            type         consumer
            state        Stable
            epoch        2 (target assignment: 2)
            assignor     uniform
            coordinator  1
            members      1
            lag          0

            TOPIC  PARTITION  COMMITTED  END  LAG  MEMBER                  LAG AGE
            jobs           0          3    3    0  <generated member id >  -
            jobs           1          0    0    0  <generated member id >  -

            MEMBER                  CLIENT      HOST        PROTOCOL  EPOCH  PARTITIONS  ASSIGNMENT  TARGET
            <generated member id >  vltava-cli  /127.0.0.1  consumer      2  2           jobs:0,1    jobs:0,1
            $ group describe readers --json
            {"assignment_epoch":2,"assignor":"uniform","coordinator":1,"epoch":2,"group":"readers","group_type":"consumer","lag":0,"members":[{"assignment":[{"partition":0,"topic":"jobs"},{"partition":1,"topic":"jobs"}],"client":"vltava-cli","epoch":2,"host":"/127.0.0.1","instance":null,"member":"<generated member id >","protocol":"consumer","rack":null,"regex":null,"target_assignment":[{"partition":0,"topic":"jobs"},{"partition":1,"topic":"jobs"}],"topics":["jobs"]}],"partitions":[{"committed":3,"end_offset":3,"lag":0,"lag_age_ms":AGE,"member":"<generated member id >","partition":0,"topic":"jobs"},{"committed":0,"end_offset":0,"lag":0,"lag_age_ms":AGE,"member":"<generated member id >","partition":1,"topic":"jobs"}],"state":"Stable","type":"consumer"}
            $ group reset-offsets readers jobs --to-earliest --execute
            vltava: group `readers` has 1 member: stop its consumers first, or run `vltava group remove-members readers --all`
            exit 1
        "#]],
    );
    world.stop(member);
    check(
        &world,
        "group reset-offsets readers jobs --type share --to-earliest --execute
        group reset-offsets readers jobs:0 --shift-by -1 --execute
        group list --json
        group delete readers",
        expect![[r#"
            $ group reset-offsets readers jobs --type share --to-earliest --execute
            vltava: group `readers` is a consumer group: see `vltava group list`
            exit 4
            $ group reset-offsets readers jobs:0 --shift-by -1 --execute
            TOPIC  PARTITION  FROM  TO  LAG  NOTE
            jobs           0     3   2    1
            set 1 offset of group readers
            $ group list --json
            [{"group":"readers","group_type":"consumer","lag":1,"protocol":"consumer","state":"Empty","type":"consumer"}]
            $ group delete readers
            deleted group readers
        "#]],
    );
}

#[test]
fn a_lag_that_leaves_out_a_partition_says_so() {
    let world = world();
    world.run("group reset-offsets partial --to jobs:1=0 --execute");
    let member =
        world.spawn("kafka-console-consumer --topic jobs --group partial --consumer-property enable.auto.commit=false");
    await_match(&world, "group describe partial", "lag +at least 0");
    await_match(&world, "group list", "the lag of group `partial` leaves out assigned partitions");
    world.stop(member);
}

#[test]
fn share_groups() {
    let world = world();
    check(
        &world,
        "group reset-offsets workers jobs --type share --to-earliest --execute
        group reset-offsets workers jobs:0 --shift-by 1 --execute
        group list --type share
        config alter --group workers share.delivery.count.limit=3
        config alter --group workers share.delivery.count.limit=300
        config describe --group workers",
        expect![[r#"
            $ group reset-offsets workers jobs --type share --to-earliest --execute
            note: group `workers` does not exist; setting offsets creates it
            TOPIC  PARTITION  FROM  TO  LAG  NOTE
            jobs           0     -   0    3
            jobs           1     -   0    0
            set 2 offsets of group workers
            $ group reset-offsets workers jobs:0 --shift-by 1 --execute
            TOPIC  PARTITION  FROM  TO  LAG  NOTE
            jobs           0     0   1    2
            set 1 offset of group workers
            $ group list --type share
            GROUP    STATE  PROTOCOL  LAG
            workers  Empty  share       2
            $ config alter --group workers share.delivery.count.limit=3
            altered group workers
            $ config alter --group workers share.delivery.count.limit=300
            vltava: altering group `workers`: share.delivery.count.limit is 300, but group.share.max.delivery.count.limit is 10 (INVALID_CONFIG)
            exit 1
            $ config describe --group workers
            NAME                                VALUE  FROM
            share.delivery.count.limit          3      group
            streams.initial.rebalance.delay.ms  0      broker's file
        "#]],
    );
    let member = world.spawn("kafka-console-share-consumer --topic jobs --group workers");
    await_match(&world, "group describe workers", r"jobs +0 +3 +3 +0 +1");
    check(
        &world,
        "group describe workers
        group describe workers --json
        group reset-offsets workers --all-topics --to-earliest --execute
        group remove-members workers --all
        group delete workers",
        expect![[r#"
            $ group describe workers
            group        workers
            type         share
            state        Stable
            epoch        4 (target assignment: 4)
            assignor     simple
            coordinator  1
            members      1
            lag          0

            TOPIC  PARTITION  START  END  LAG  MEMBERS  LAG AGE
            jobs           0      3    3    0  1        -
            jobs           1      0    0    0  1        -

            MEMBER                  CLIENT                  HOST        EPOCH  PARTITIONS  ASSIGNMENT
            <generated member id >  console-share-consumer  /127.0.0.1      4  2           jobs:0,1
            $ group describe workers --json
            {"assignment_epoch":4,"assignor":"simple","coordinator":1,"epoch":4,"group":"workers","group_type":"share","lag":0,"members":[{"assignment":[{"partition":0,"topic":"jobs"},{"partition":1,"topic":"jobs"}],"client":"console-share-consumer","epoch":4,"host":"/127.0.0.1","instance":null,"member":"<generated member id >","rack":null,"regex":null,"target_assignment":null,"topics":["jobs"]}],"partitions":[{"end_offset":3,"lag":0,"lag_age_ms":AGE,"members":["<generated member id >"],"partition":0,"start_offset":3,"topic":"jobs"},{"end_offset":0,"lag":0,"lag_age_ms":AGE,"members":["<generated member id >"],"partition":1,"start_offset":0,"topic":"jobs"}],"state":"Stable","type":"share"}
            $ group reset-offsets workers --all-topics --to-earliest --execute
            vltava: group `workers` has 1 member: stop its consumers first
            exit 1
            $ group remove-members workers --all
            vltava: members cannot be removed from the share group `workers`: stop them, and wait for their session timeout
            exit 1
            $ group delete workers
            vltava: deleting group `workers`: NON_EMPTY_GROUP; stop its consumers first
            exit 1
        "#]],
    );
    world.stop(member);
    check(
        &world,
        "group delete-offsets workers jobs:0
        group delete-offsets workers jobs
        group list
        group delete workers
        group list",
        expect![[r#"
            $ group delete-offsets workers jobs:0
            vltava: the offsets of a share group can be deleted only for whole topics
            exit 2
            $ group delete-offsets workers jobs
            deleted 2 offsets of group workers: jobs-0, jobs-1
            $ group list
            GROUP    STATE  PROTOCOL  LAG
            workers  Empty  share       -
            $ group delete workers
            deleted group workers
            $ group list
            no groups found
        "#]],
    );
}

#[test]
fn streams_groups() {
    let world = world();
    let member = StreamsMember::join(world.bootstrap(), "app", "jobs");
    await_match(&world, "group describe app", r"(?s)Stable.*0_0,0_1,1_0,1_1 +-");
    check(
        &world,
        "group describe app\ngroup describe app --json\ngroup delete app --dry-run",
        expect![[r#"
            $ group describe app
            group        app
            type         streams
            state        Stable
            epoch        3 (target assignment: 3)
            topology     epoch 0
            assignor     -
            coordinator  1
            members      1
            lag          at least 0

            TOPIC                   PARTITION  COMMITTED  END  LAG  MEMBER    LAG AGE
            app-by-key-repartition          0          0    0    0  thread-1  -
            app-by-key-repartition          1          0    0    0  thread-1  -
            jobs                            0          -    3    -  thread-1  -
            jobs                            1          -    0    -  thread-1  -

            MEMBER    CLIENT  HOST        PROCESS    EPOCH  ACTIVE           STANDBY  TARGET ACTIVE
            thread-1  app     /127.0.0.1  process-1      3  0_0,0_1,1_0,1_1  -        0_0,0_1,1_0,1_1

            SUBTOPOLOGY  SOURCE TOPICS  REPARTITION TOPICS      CHANGELOG TOPICS
            0            jobs           -                       -
            1            -              app-by-key-repartition  app-counts-changelog
            $ group describe app --json
            {"assignment_epoch":3,"assignor":"","coordinator":1,"epoch":3,"group":"app","group_type":"streams","lag":0,"members":[{"assignment":[{"partition":0,"topic":"app-by-key-repartition"},{"partition":1,"topic":"app-by-key-repartition"},{"partition":0,"topic":"jobs"},{"partition":1,"topic":"jobs"}],"client":"app","epoch":3,"host":"/127.0.0.1","instance":null,"member":"thread-1","process":"process-1","rack":null,"regex":null,"target_assignment":[{"partition":0,"topic":"app-by-key-repartition"},{"partition":1,"topic":"app-by-key-repartition"},{"partition":0,"topic":"jobs"},{"partition":1,"topic":"jobs"}],"target_tasks":{"active":["0_0","0_1","1_0","1_1"],"standby":[],"warmup":[]},"tasks":{"active":["0_0","0_1","1_0","1_1"],"standby":[],"warmup":[]},"topics":[]}],"partitions":[{"committed":0,"end_offset":0,"lag":0,"lag_age_ms":AGE,"member":"thread-1","partition":0,"topic":"app-by-key-repartition"},{"committed":0,"end_offset":0,"lag":0,"lag_age_ms":AGE,"member":"thread-1","partition":1,"topic":"app-by-key-repartition"},{"committed":null,"end_offset":3,"lag":null,"lag_age_ms":AGE,"member":"thread-1","partition":0,"topic":"jobs"},{"committed":null,"end_offset":0,"lag":null,"lag_age_ms":AGE,"member":"thread-1","partition":1,"topic":"jobs"}],"state":"Stable","topology":{"epoch":0,"subtopologies":[{"changelog_topics":[],"repartition_topics":[],"source_topics":["jobs"],"subtopology":"0"},{"changelog_topics":["app-counts-changelog"],"repartition_topics":["app-by-key-repartition"],"source_topics":[],"subtopology":"1"}]},"type":"streams"}
            $ group delete app --dry-run
            vltava: group `app` has 1 member: stop its consumers first
            exit 1
        "#]],
    );
    drop(member);
    check(
        &world,
        "group reset-offsets app jobs --to-earliest --execute
        group list --type streams
        group delete-offsets app jobs:1
        group delete app",
        expect![[r#"
            $ group reset-offsets app jobs --to-earliest --execute
            TOPIC  PARTITION  FROM  TO  LAG  NOTE
            jobs           0     -   0    3
            jobs           1     -   0    0
            set 2 offsets of group app
            $ group list --type streams
            GROUP  STATE  PROTOCOL  LAG
            app    Empty  streams     3
            $ group delete-offsets app jobs:1
            deleted 1 offset of group app: jobs-1
            $ group delete app
            deleted group app
        "#]],
    );
}

#[test]
fn doctor_checks_share_state_and_streams_groups() {
    let world = world();
    world.run("group reset-offsets workers jobs --type share --to-earliest --execute");
    assert!(world.run("doctor").ends_with("names no port for /health\n"), "{}", world.run("doctor"));
    let _member = StreamsMember::join(world.bootstrap(), "app", "missing");
    await_match(&world, "group list", "NotReady");
    world.run("topic delete-records jobs:0 --before 2");
    world.run("config alter --broker default vltava.internal.topics.deletion.protection=false");
    world.run("topic alter __share_group_state --config retention.ms=604800000");
    let report = world.run("doctor");
    let findings = report.rsplit_once(" ok\n").map_or(report.as_str(), |(_, findings)| findings);
    expect![[r#"

        PROBLEM  topic __share_group_state: it has retention.ms=604800000, so the broker deletes share group state still in use
                 fix: run `vltava topic alter __share_group_state --config retention.ms=-1`
        PROBLEM  group workers: 2 records were deleted before the group consumed them, in jobs-0
                 fix: reduce the consumer lag, or increase the topic's retention.ms and retention.bytes
        note  broker 1: did not check for slow disks or expiring certificates: vltava.http.listen names no port for /health
        note  group app: it assigns no tasks, because its topics are missing or have mismatched partition counts
              fix: create its source topics; the application's log names the cause
        vltava: 2 problems were found
        exit 1
    "#]].assert_eq(findings);
}

#[test]
fn a_letter_does_not_stand_for_a_record_of_a_recreated_topic() {
    let world = world();
    world.run("topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true");
    world.run("config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs");
    world.run("group reset-offsets workers jobs --type share --to-latest --execute");
    world.run("produce jobs -p 1 < failed");
    world.run("kafka-console-share-consumer --topic jobs --group workers --max-messages 1 --reject");
    await_match(&world, "group dead-letters workers", r"jobs-1@0 +1 +pending +- +failed ");
    world.run("topic delete jobs");
    world.run("topic create jobs --partitions 2");
    world.run("produce jobs -p 1 < unrelated");
    await_match(&world, "group dead-letters workers", r"jobs-1@0 +1 +gone +- +- ");
    await_match(&world, "group dead-letters workers --redrive --execute", "jobs-1@0 is gone or aborted");
    assert_eq!(world.run("consume jobs --from-beginning --exit-at-end").matches("unrelated").count(), 1);
}

#[test]
fn a_rejected_record_is_delivered_again_after_a_redrive() {
    for is_copy in [true, false] {
        let world = world();
        world.run("topic create dlq.jobs --partitions 1 --config errors.deadletterqueue.group.enable=true");
        world.run(&format!(
            "config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs \
             errors.deadletterqueue.copy.record.enable={is_copy}"
        ));
        world.run("group reset-offsets workers jobs --type share --to-latest --execute");
        world.run(r#"produce jobs -p 1 --from-json < {"key":"k","value":"v","headers":[{"name":"h","value":"1"}]}"#);
        let consume = "kafka-console-share-consumer --topic jobs --group workers --max-messages 1 \
            --property print.offset=true --property print.key=true --property print.headers=true";
        assert!(world.run(&format!("{consume} --reject")).contains("\nOffset:0\th:1\tk\tv\n"));
        await_match(&world, "group dead-letters workers", r"dlq.jobs-0@0 .* jobs-1@0 +1 +pending +k +v ");
        await_match(&world, "group dead-letters workers --redrive --execute", "sent back 1 dead letter");
        assert!(world.run(consume).contains("\nOffset:1\th:1\tk\tv\n"));
    }
}
