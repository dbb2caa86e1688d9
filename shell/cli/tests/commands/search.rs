//! `vltava consume` by key and time, and the age of a group's lag.

use crate::check;
use crate::world::World;
use expect_test::expect;
use serde_json::{Value, json};
use vltava_client::{PartitionIndex, ProducerRecord};

const START_MS: i64 = 1_700_000_000_000;

/// Keys in several partitions, and timestamps out of order.
fn world() -> World {
    let world = World::start();
    world.run("topic create payments --partitions 2 --config retention.ms=-1");
    let records = [
        (0, 5, "a", Some("first")),
        (0, 1, "a", Some("second")),
        (0, 9, "moved", Some("new")),
        (0, 2, "gone", Some("once")),
        (0, 7, "tie", Some("left")),
        (1, 0, "moved", Some("old")),
        (1, 8, "gone", None),
        (1, 7, "tie", Some("right")),
    ];
    let lines = records.map(|(partition, ms, key, value)| {
        json!({ "partition": partition, "timestamp": START_MS + ms, "key": key, "value": value }).to_string()
    });
    world.run(&format!("produce payments --from-json < {}", lines.join("|")));
    world.run("topic alter payments --partitions 3");
    world
}

#[test]
fn keys_and_times_are_found_in_any_partition_and_order() {
    check(
        &world(),
        "consume payments --key a
        consume payments --key-base64 YQ== --latest
        consume payments --key moved --latest
        consume payments --key moved --latest --until 1700000000009
        consume payments --key gone --latest
        consume payments --key gone -p 1 --json
        consume payments --key tie --latest
        consume payments --key b
        consume payments --since 1700000000002 --until 2023-11-14T22:13:20.007
        consume payments --offset 1700000000008 -p 1 -e -f %k
        consume payments --since 1700000000
        consume payments --since -1h --until -2h
        consume payments --key a --group g
        consume payments --exit-at-end --json",
        expect![[r#"
            $ consume payments --key a
            first
            second
            $ consume payments --key-base64 YQ== --latest
            second
            $ consume payments --key moved --latest
            new
            warning: the key is in payments-0, payments-1; payments-0 has the latest timestamp
            $ consume payments --key moved --latest --until 1700000000009
            old
            $ consume payments --key gone --latest
            warning: the key is in payments-0, payments-1; payments-1 has the latest timestamp
            vltava: the key was deleted by a tombstone at offset 1 of payments-1
            exit 4
            $ consume payments --key gone -p 1 --json
            {"headers":[],"key":"gone","offset":1,"partition":1,"timestamp":TIME,"topic":"payments","value":null}
            $ consume payments --key tie --latest
            vltava: the key is in payments-0, payments-1, and its latest values have the same timestamp: list them without --latest
            exit 5
            $ consume payments --key b
            vltava: no committed record with this key matches
            exit 4
            $ consume payments --since 1700000000002 --until 2023-11-14T22:13:20.007
            first
            once
            $ consume payments --offset 1700000000008 -p 1 -e -f %k
            gone
            tie
            $ consume payments --since 1700000000
            error: invalid value '1700000000' for '--since <TIME>': a number must be epoch milliseconds, such as 1795687200000; write a date as 2026-11-26

            For more information, try '--help'.
            exit 2
            $ consume payments --since -1h --until -2h
            vltava: --since must be earlier than --until
            exit 2
            $ consume payments --key a --group g
            error: the argument '--key <TEXT>' cannot be used with '--group <GROUP>'

            Usage: vltava consume --key <TEXT> <TOPIC>...

            For more information, try '--help'.
            exit 2
            $ consume payments --exit-at-end --json
            warning: printed no records, because consuming starts at the end by default: add --from-beginning
        "#]],
    );
}

/// Writes `PARTITION:KEY=VALUE` in this order of timestamps. An empty value is a tombstone.
fn produce(world: &World, topic: &str, records: &str) {
    for (ms, record) in (START_MS..).zip(records.split(' ')) {
        let [partition, key, value] = Vec::from_iter(record.split([':', '=']))[..] else { panic!("{record}") };
        let (partition, value) = (partition.parse::<u8>().expect(record), Some(value).filter(|it| !it.is_empty()));
        let line = json!({ "partition": partition, "timestamp": ms, "key": key, "value": value });
        let output = world.run(&format!("produce {topic} --from-json < {line}"));
        assert!(!output.contains("\nexit "), "{output}");
    }
}

/// Of two partitions, murmur2 maps the keys `a` and `b` to the first, and `d`, `f` and `g` to the second.
#[test]
fn a_value_is_not_the_latest_if_another_partition_may_have_lost_a_later_one() {
    let cleaner = ["log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=100"];
    let world = World::with(&["--set", cleaner[0], "--set", cleaner[1]]);
    world.run(
        "topic create maps --partitions 2 --config cleanup.policy=compact --config delete.retention.ms=0 \
         --config min.cleanable.dirty.ratio=0 --config segment.ms=100",
    );
    // The key `d` has moved to a partition that was added.
    produce(&world, "maps", "0:d=stale 0:a=early 1:d= 1:f=between 0:b=late");
    // The cleaner needs two passes, and each one a new segment.
    for filler in (0..).take_while(|_| world.run("consume maps --key d -p 1 --latest").contains("tombstone")) {
        assert!(world.is_within_timeout(), "the tombstone is not compacted");
        world.run(&format!("produce maps -p 1 --key filler{filler} < x"));
    }
    world.run("produce maps -p 1 --key g < last");
    world.run("topic create logs --partitions 2 --config retention.ms=-1");
    produce(&world, "logs", "0:d=stale 0:a=early 1:d=expired 1:f=between 0:b=late");
    world.run("topic delete-records logs:1 --before 1");
    check(
        &world,
        "consume maps --key d --latest
        consume maps --key d --latest -p 0
        consume maps --key a --latest
        consume maps --key b --latest
        consume logs --key d --latest
        consume logs --key b --latest",
        expect![[r#"
            $ consume maps --key d --latest
            vltava: cannot determine the latest value: maps-0 has one, but producers may now write the key elsewhere, and compaction or retention may have removed a later record of the key from maps-1. --partition 0 prints that value
            exit 5
            $ consume maps --key d --latest -p 0
            stale
            $ consume maps --key a --latest
            early
            warning: this is the latest value only if all producers write the key to maps-0, because compaction or retention may have removed a later record of the key from maps-1. --partition 0 skips this check
            $ consume maps --key b --latest
            late
            $ consume logs --key d --latest
            vltava: cannot determine the latest value: logs-0 has one, but producers may now write the key elsewhere, and compaction or retention may have removed a later record of the key from logs-1. --partition 0 prints that value
            exit 5
            $ consume logs --key b --latest
            late
        "#]],
    );
}

#[test]
fn a_lookup_skips_aborted_records_and_does_not_stop_at_an_open_transaction() {
    let world = world();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let producer = runtime.block_on(crate::transactions::open(&world, "payer"));
    world.run("produce payments -p 0 --key a < third");
    let (topic, partition) = ("payments".into(), Some(PartitionIndex(0)));
    let tombstone = ProducerRecord { topic, partition, key: Some("a".into()), ..ProducerRecord::default() };
    runtime.block_on(async { producer.send(tombstone).await.expect("there is capacity").await }).expect("it is stored");
    check(
        &world,
        "consume payments --key a --latest --timeout 2",
        expect![[r#"
        $ consume payments --key a --latest --timeout 2
        vltava: the search is incomplete: cannot read payments-0 from offset 5; `vltava transaction list` shows whether a transaction is open there
        exit 5
    "#]],
    );
    runtime.block_on(producer.abort_transaction()).expect("it is open");
    check(
        &world,
        "consume payments --key a --latest",
        expect![[r#"
        $ consume payments --key a --latest
        third
    "#]],
    );
}

#[test]
fn the_age_of_the_lag_is_that_of_the_first_unread_record() {
    let world = world();
    world.run("produce payments -p 1 < recent");
    world.run("group reset-offsets g payments --to-earliest --execute");
    world.run("topic delete-records payments:1 --before 3");
    let group: Value = serde_json::from_slice(&world.feed("group describe g --json", b"").stdout).expect("it is JSON");
    let [old, recent, none] = [0, 1, 2].map(|index| group["partitions"][index]["lag_age_ms"].as_i64().expect("known"));
    let expected = jiff::Timestamp::now().as_millisecond() - START_MS;
    assert!((expected - 60_000..expected).contains(&old) && (1..60_000).contains(&recent) && none == 0, "{group}");
}
