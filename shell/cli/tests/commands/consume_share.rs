//! Tests `vltava consume --share-group`.

use crate::check;
use crate::world::World;
use expect_test::expect;
use std::io::{BufRead, BufReader};

fn queue(input: &str) -> World {
    let world = World::start();
    world.run("topic create jobs --partitions 1");
    world.run("config alter --group workers vltava.share.retry.backoff.ms=0");
    world.run(&format!("produce jobs < {input}"));
    world
}

#[test]
fn printed_records_are_accepted_released_or_rejected() {
    let world = queue("a|b|c|d");
    check(
        &world,
        "consume jobs --share-group workers -n 1 --release --format %d:%v
        consume jobs --share-group workers -n 1 --format %d:%v
        consume jobs --share-group workers -n 1 --reject --format %d:%v
        consume jobs --share-group workers -n 2 --format %d:%v --tally
        consume jobs --share-group workers --idle-ms 1000",
        expect![[r#"
            $ consume jobs --share-group workers -n 1 --release --format %d:%v
            1:a
            $ consume jobs --share-group workers -n 1 --format %d:%v
            2:a
            $ consume jobs --share-group workers -n 1 --reject --format %d:%v
            1:b
            $ consume jobs --share-group workers -n 2 --format %d:%v --tally
            1:c
            1:d
            Processed a total of 2 messages
            $ consume jobs --share-group workers --idle-ms 1000
            vltava: no record arrived within --idle-ms, after 0 records
            exit 1
        "#]],
    );
}

#[test]
fn records_that_cannot_be_written_are_not_acknowledged() {
    let world = queue("a");
    let mut child = world.spawn("consume jobs --share-group workers");
    drop(child.stdout.take());
    assert!(child.wait().expect("it is our child").success());
    let output = world.feed("consume jobs --share-group workers -n 1 --json", b"");
    let line: serde_json::Value = serde_json::from_slice(&output.stdout).expect("it is one object");
    assert_eq!((&line["value"], &line["delivery_count"]), (&"a".into(), &2.into()));
    assert!(world.feed("produce jobs --from-json", &output.stdout).status.success());
}

#[test]
fn a_signal_commits_the_printed_records() {
    let world = queue("a");
    let mut child = world.spawn("consume jobs --share-group workers");
    let mut lines = BufReader::new(child.stdout.take().expect("it is a pipe")).lines();
    assert_eq!(lines.next().and_then(Result::ok).as_deref(), Some("a"));
    world.stop(child);
    world.run("produce jobs < b");
    assert_eq!(world.feed("consume jobs --share-group workers -n 1", b"").stdout, b"b\n");
}

#[test]
fn options_that_do_not_apply_are_errors() {
    let world = queue("a");
    for (arguments, expected) in [
        ("--format %d", "add --share-group"),
        ("--release", "--share-group <GROUP>"),
        ("--share-group workers --release --reject", "cannot be used with"),
        ("--share-group workers --group readers", "cannot be used with"),
        ("--share-group workers --exit-at-end", "cannot be used with"),
        ("--share-group workers --from-beginning", "share.auto.offset.reset=earliest"),
        ("--share-group workers --read-committed", "share.isolation.level=read_committed"),
        ("--share-group workers -X auto.offset.reset=earliest", "set the group config share.auto.offset.reset"),
        ("--share-group workers -X share.acknowledgement.mode=implicit", "--release or --reject"),
        ("--share-group workers -X share.acquire.mode=all", "expected one of"),
    ] {
        let output = world.feed(&format!("consume jobs {arguments}"), b"");
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && message.contains(expected), "{arguments}: {output:?}");
    }
}
