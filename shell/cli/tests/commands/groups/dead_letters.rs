//! `vltava group dead-letters`. Most tests write the letters themselves, to cover those that a broker rarely produces.

use crate::check;
use crate::world::{World, signal};
use expect_test::expect;
use serde_json::{Value, json};

const REDRIVE: &str = "group dead-letters workers --redrive --execute";

fn world() -> World {
    let world = World::with(&["--set", "group.initial.rebalance.delay.ms=0", "--set", "log.retention.ms=-1"]);
    for command in [
        "topic create jobs --partitions 2",
        "topic create dlq.jobs --partitions 2 --config errors.deadletterqueue.group.enable=true",
        "config alter --group workers errors.deadletterqueue.topic.name=dlq.jobs",
    ] {
        assert!(world.feed(command, b"").status.success(), "{command}");
    }
    world
}

/// A letter in this partition of the dead-letter topic. `source` is `GROUP TOPIC PARTITION OFFSET`.
fn letter(partition: usize, source: &str, value: Option<&str>) -> String {
    let names = ["group", "topic", "partition", "offset", "delivery.count", "message"];
    let errors = names.iter().zip(source.split(' ').chain(["5", "exhausted"]));
    let errors = errors.map(|(name, value)| json!({ "name": format!("__dlq.errors.{name}"), "value": value }));
    let headers: Value = [json!({ "name": "trace", "value": "1" })].into_iter().chain(errors).collect();
    format!("{}\n", json!({ "partition": partition, "timestamp": 1000, "value": value, "headers": headers }))
}

fn add(world: &World, letters: impl IntoIterator<Item = String>) {
    let output = world.feed("produce dlq.jobs --from-json", String::from_iter(letters).as_bytes());
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_queue_without_settings_sets_its_jobs_aside_and_gets_them_back() {
    let world =
        World::with(&["--set", "group.initial.rebalance.delay.ms=0", "--set", "auto.create.topics.enable=false"]);
    let run = |command: &str, input: &str| {
        let output = world.feed(command, input.as_bytes());
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    for topic in ["jobs", "mail"] {
        run(&format!("topic create {topic}"), "");
        run(&format!("produce {topic}"), &format!("of {topic}\n"));
        assert_eq!(run(&format!("consume {topic} --share-group workers -n 1 --reject"), ""), format!("of {topic}\n"));
    }
    let listed = |_| String::from_utf8_lossy(&world.feed("group dead-letters workers", b"").stdout).into_owned();
    let has_both = |letters: String| letters.contains("__dlq.jobs-0@0") && letters.contains("__dlq.mail-0@0");
    assert!((0..500).map(listed).any(has_both));
    assert!(!run("topic list", "").contains("__dlq"));
    run("topic delete-records jobs:0 --before 1", "");
    assert!(run(REDRIVE, "").contains("sent back 2 dead letters"));
    assert_eq!(run("consume jobs --share-group workers -n 1", ""), "of jobs\n");
}

#[test]
fn copies_and_originals_are_listed_and_sent_back_once() {
    let world = world();
    world.run(r#"produce jobs -p 1 --from-json < {"value":"expired"}|{"key":"k","value":"kept","timestamp":500,"headers":[{"name":"h","value":"2"}]}"#);
    world.run("topic delete-records jobs:1 --before 1");
    let letters = [
        letter(0, "workers jobs 0 7", Some("a copy\u{1b}[2J with a value that is too long for a table")),
        letter(0, "others jobs 0 7", Some("of another group")),
        letter(0, "workers jobs 1 1", None),
        letter(1, "workers jobs 1 0", None),
        letter(1, "workers jobs 1 x", Some("invalid")),
    ];
    add(&world, letters);
    check(
        &world,
        "group dead-letters workers
        group dead-letters workers --json --max-messages 2
        group dead-letters workers --redrive
        group dead-letters workers --redrive --execute --json
        group dead-letters workers --redrive --execute
        group dead-letters workers
        group dead-letters workers --all -n 1
        consume jobs -p 0 --from-beginning --exit-at-end --json
        consume jobs -p 1 --offset 2 --exit-at-end --json
        group dead-letters others
        config alter --group others errors.deadletterqueue.topic.name=dlq.jobs
        group dead-letters others
        config alter --group others errors.deadletterqueue.topic.name=dlq.later
        group dead-letters others --redrive --execute
        config alter --group others errors.deadletterqueue.topic.name=jobs
        group dead-letters others",
        expect![[r#"
            $ group dead-letters workers
            LETTER        TIME                  SOURCE    DELIVERIES  STATUS   KEY  VALUE                                             ERROR
            dlq.jobs-0@0  1970-01-01T00:00:01Z  jobs-0@7           5  pending  -    a copy\u001b[2J with a value that is too long...  exhausted
            dlq.jobs-0@2  1970-01-01T00:00:01Z  jobs-1@1           5  pending  k    kept                                              exhausted
            dlq.jobs-1@0  1970-01-01T00:00:01Z  jobs-1@0           5  gone     -    -                                                 exhausted
            dlq.jobs-1@1  1970-01-01T00:00:01Z  -                  -  invalid  -    invalid                                           -
            $ group dead-letters workers --json --max-messages 2
            {"delivery_count":5,"error":"exhausted","headers":[{"name":"trace","value":"1"}],"key":null,"offset":0,"partition":0,"source":{"offset":7,"partition":0,"topic":"jobs"},"status":"pending","timestamp":TIME,"topic":"dlq.jobs","value":"a copy\u001b[2J with a value that is too long for a table"}
            {"delivery_count":5,"error":"exhausted","headers":[{"name":"h","value":"2"}],"key":"k","offset":2,"partition":0,"source":{"offset":1,"partition":1,"topic":"jobs"},"status":"pending","timestamp":TIME,"topic":"dlq.jobs","value":"kept"}
            $ group dead-letters workers --redrive
            TOPIC  RECORDS
            jobs         2
            note: every other group that reads these topics receives the records again
            dry run: add --execute to send back 2 dead letters and skip 2
            warning: skipping dlq.jobs-1@0: it is not a copy, and jobs-1@0 is gone or aborted
            warning: skipping dlq.jobs-1@1: its error headers do not name a source
            $ group dead-letters workers --redrive --execute --json
            {"done":true,"group":"workers","records":2,"skipped":2,"topic":"dlq.jobs","topics":[{"records":2,"topic":"jobs"}]}
            warning: skipping dlq.jobs-1@0: it is not a copy, and jobs-1@0 is gone or aborted
            warning: skipping dlq.jobs-1@1: its error headers do not name a source
            vltava: 2 dead letters could not be sent back
            exit 1
            $ group dead-letters workers --redrive --execute
            no pending dead letters of group workers in dlq.jobs
            $ group dead-letters workers
            no pending dead letters of group workers in dlq.jobs
            $ group dead-letters workers --all -n 1
            LETTER        TIME                  SOURCE    DELIVERIES  STATUS     KEY  VALUE                                             ERROR
            dlq.jobs-0@0  1970-01-01T00:00:01Z  jobs-0@7           5  processed  -    a copy\u001b[2J with a value that is too long...  exhausted
            $ consume jobs -p 0 --from-beginning --exit-at-end --json
            {"headers":[{"name":"trace","value":"1"}],"key":null,"offset":0,"partition":0,"timestamp":TIME,"topic":"jobs","value":"a copy\u001b[2J with a value that is too long for a table"}
            $ consume jobs -p 1 --offset 2 --exit-at-end --json
            {"headers":[{"name":"h","value":"2"}],"key":"k","offset":2,"partition":1,"timestamp":TIME,"topic":"jobs","value":"kept"}
            $ group dead-letters others
            vltava: group `others` has no dead-letter topic: set one with `vltava config alter --group others errors.deadletterqueue.topic.name=TOPIC`
            exit 4
            $ config alter --group others errors.deadletterqueue.topic.name=dlq.jobs
            altered group others
            $ group dead-letters others
            LETTER        TIME                  SOURCE    DELIVERIES  STATUS   KEY  VALUE             ERROR
            dlq.jobs-0@1  1970-01-01T00:00:01Z  jobs-0@7           5  pending  -    of another group  exhausted
            $ config alter --group others errors.deadletterqueue.topic.name=dlq.later
            altered group others
            $ group dead-letters others --redrive --execute
            no pending dead letters of group others in dlq.later
            warning: topic `dlq.later` does not exist yet, so failed records may be waiting for it: see `vltava doctor`
            $ config alter --group others errors.deadletterqueue.topic.name=jobs
            altered group others
            $ group dead-letters others
            no pending dead letters of group others in jobs
            warning: topic `jobs` does not have errors.deadletterqueue.group.enable=true, so failed records may be waiting for it: see `vltava doctor`
        "#]],
    );
}

#[test]
fn a_letter_that_cannot_be_sent_yet_stops_the_run() {
    let world = world();
    world.run("config alter --topic jobs max.message.bytes=200");
    let sources = [
        ("jobs 0 0", "first".to_owned()),
        ("jobs 0 1", (0..150).map(|at| (at * 7919 % 10_007).to_string()).collect()),
        ("deleted 3 0", "third".to_owned()),
    ];
    add(&world, sources.map(|(source, value)| letter(0, &format!("workers {source}"), Some(&value))));
    add(&world, [letter(0, "workers __consumer_offsets 0 0", Some("forged"))]);
    check(
        &world,
        "group dead-letters workers --redrive --execute --max-messages 1
        group dead-letters workers --redrive --execute
        group reset-offsets vltava-redrive.workers --to dlq.jobs:0=2 --execute
        group dead-letters workers --redrive --execute
        topic create deleted --partitions 1
        group dead-letters workers --redrive --execute
        consume jobs --from-beginning --exit-at-end
        consume deleted --from-beginning --exit-at-end",
        expect![[r#"
            $ group dead-letters workers --redrive --execute --max-messages 1
            TOPIC  RECORDS
            jobs         1
            note: every other group that reads these topics receives the records again
            sent back 1 dead letter of group workers
            $ group dead-letters workers --redrive --execute
            vltava: sending dlq.jobs-0@1 to topic `jobs`: the batch has 679 bytes, but the topic's max.message.bytes is 200; raise that setting or reduce the producer's batch size (MESSAGE_TOO_LARGE); fix that and run the command again, or skip dlq.jobs-0@1 with `vltava group reset-offsets vltava-redrive.workers --to dlq.jobs:0=2 --execute`, which also skips the pending letters before it
            exit 1
            $ group reset-offsets vltava-redrive.workers --to dlq.jobs:0=2 --execute
            TOPIC     PARTITION  FROM  TO  LAG  NOTE
            dlq.jobs          0     1   2    2
            set 1 offset of group vltava-redrive.workers
            $ group dead-letters workers --redrive --execute
            vltava: the source topic `deleted` does not exist; fix that and run the command again, or skip dlq.jobs-0@2 with `vltava group reset-offsets vltava-redrive.workers --to dlq.jobs:0=3 --execute`, which also skips the pending letters before it
            exit 4
            $ topic create deleted --partitions 1
            created topic deleted, 1 partition, 1 replica
            $ group dead-letters workers --redrive --execute
            TOPIC    RECORDS
            deleted        1
            note: every other group that reads these topics receives the records again
            sent back 1 dead letter of group workers
            warning: skipping dlq.jobs-0@3: its source `__consumer_offsets` is an internal topic
            vltava: 1 dead letter could not be sent back
            exit 1
            $ consume jobs --from-beginning --exit-at-end
            first
            $ consume deleted --from-beginning --exit-at-end
            third
        "#]],
    );
}

#[test]
fn interrupted_and_concurrent_runs_send_each_letter_once() {
    const LETTERS: usize = 1000;
    let world = world();
    add(&world, (0..LETTERS).map(|number| letter(number % 2, "workers jobs 0 0", Some(&number.to_string()))));
    let first = world.spawn(REDRIVE);
    assert!(world.feed("consume jobs --from-beginning --max-messages 1", b"").status.success());
    signal(&first, "INT");
    let first = first.wait_with_output().expect("it is our child");
    assert!(first.status.success() || String::from_utf8_lossy(&first.stderr).contains("interrupted"), "{first:?}");
    for run in [world.spawn(REDRIVE), world.spawn(REDRIVE)] {
        let output = run.wait_with_output().expect("it is our child");
        assert!(output.status.success(), "{output:?}");
    }
    let sent = String::from_utf8(world.feed("consume jobs --from-beginning --exit-at-end", b"").stdout).expect("text");
    let mut sent: Vec<usize> = sent.lines().map(|line| line.parse().expect("a number")).collect();
    sent.sort_unstable();
    assert_eq!(sent, Vec::from_iter(0..LETTERS));
}

/// It is not a copy. It gets the current time, because a record that is newer than its letter counts as gone.
fn letter_of_payment(offset: i64) -> String {
    letter(0, &format!("workers payments 0 {offset}"), None).replace(r#""timestamp":1000,"#, "")
}

#[test]
fn an_aborted_record_is_not_sent_back() {
    let world = world();
    world.run("topic create payments --partitions 2");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let aborted =
        runtime.block_on(async { crate::transactions::open(&world, "payer").await.abort_transaction().await });
    aborted.expect("the broker coordinates it");
    add(&world, [letter_of_payment(0)]);
    let output = world.run(REDRIVE);
    assert!(output.contains("payments-0@0 is gone or aborted") && output.contains("sent back 0"), "{output}");
}

#[test]
fn an_open_transaction_holds_back_only_transactional_records() {
    let world = world();
    world.run("topic create payments --partitions 2");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let _open = runtime.block_on(crate::transactions::open(&world, "payer"));
    world.run("produce payments --partition 0 < plain");
    add(&world, [1, 0].map(letter_of_payment));
    let listed = world.run("group dead-letters workers");
    assert!(listed.contains("plain") && listed.contains("undecided"), "{listed}");
    let output = world.run(REDRIVE);
    assert!(output.contains("an open transaction holds back payments-0@0"), "{output}");
    assert_eq!(
        world.run("consume payments --from-beginning --exit-at-end --read-uncommitted").matches("plain").count(),
        2
    );
}

#[test]
fn a_record_that_fits_only_compressed_is_sent_back() {
    let (world, value) = (world(), "x".repeat(5000));
    world.run("config alter --topic jobs max.message.bytes=300");
    add(&world, [letter(0, "workers jobs 0 0", Some(&value))]);
    world.run(REDRIVE);
    assert!(world.run("consume jobs --from-beginning --exit-at-end").contains(&value));
}

/// Offsets expire by the time at which their group became empty.
#[test]
fn a_run_without_letters_joins_the_position_group() {
    let world = world();
    add(&world, [letter(0, "workers jobs 0 0", Some("old"))]);
    world.run("group reset-offsets vltava-redrive.workers --to dlq.jobs:0=1 --execute");
    let has_had_member = || world.run("kafka-groups --list").contains("consumer");
    assert!(!has_had_member());
    assert!(world.run(REDRIVE).contains("no pending dead letters") && has_had_member());
}
