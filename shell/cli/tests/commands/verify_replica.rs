//! Tests of `broker verify-replica`. A copy of the broker's own replica plays the stopped node, and the broker the leader.

use crate::world::World;
use expect_test::{Expect, expect};
use std::ops::Range;
use std::process::Command;
use std::time::Duration;
use vltava_client::{Client, ProducerOptions, ProducerRecord};

const SETTINGS: &str = "listeners=PLAINTEXT://127.0.0.1:PORT0
log.dirs=FOLDER
vltava.http.listen=127.0.0.1:0
log.initial.task.delay.ms=0
log.retention.check.interval.ms=100
log.cleaner.backoff.ms=100
transaction.state.log.num.partitions=1
";
const COMPACTED: &str = "--config cleanup.policy=compact --config min.compaction.lag.ms=3600000";

/// A broker with the topic `lakes`, whose log directory is `0`.
fn start(options: &str) -> World {
    let world = World::of_files(&[SETTINGS]);
    succeed(&world, &format!("topic create lakes --config segment.bytes=1048576 {options}"));
    world
}

fn succeed(world: &World, line: &str) {
    let output = world.run(line);
    assert!(!output.contains("\nexit "), "{output}");
}

/// Writes one batch for each key. Two of them fill a segment.
fn produce(world: &World, keys: &str, fill: &str) {
    for key in keys.split(' ') {
        let output = world.feed(&format!("produce lakes --key {key}"), fill.repeat(400_000).as_bytes());
        assert!(output.status.success(), "{output:?}");
    }
}

fn shell(world: &World, script: &str) {
    let status = Command::new("bash").args(["-ec", script]).current_dir(world.file("")).status();
    assert!(status.is_ok_and(|status| status.success()), "{script}");
}

/// Runs a script while the broker is stopped.
fn offline(world: &mut World, script: &str) {
    world.stop_node(0);
    shell(world, script);
    world.start_node(0);
    wait(world, || !world.run("topic offsets lakes").contains("\nexit "));
}

/// Copies the replica to `copy`, and then applies `damage` in the leader's directory.
fn copy(world: &mut World, damage: &str) {
    offline(world, &format!("mkdir copy; cp -a 0/lakes-0 0/*-checkpoint copy; cd 0; {damage}"));
}

/// Copies the replica, and lets the broker lead without one of its segments.
fn lose_segment(world: &mut World, base_offset: u32) {
    copy(world, &format!("rm lakes-0/{base_offset:020}.*; touch lakes-0/vltava_accept_loss"));
}

fn wait(world: &World, condition: impl Fn() -> bool) {
    while !condition() {
        assert!(world.is_within_timeout(), "timed out");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn wait_for_offsets(world: &World, offsets: &str) {
    wait(world, || {
        world.feed("consume lakes --from-beginning --exit-at-end --format %o", b"").stdout.eq(offsets.as_bytes())
    });
}

/// Overwrites bytes of a segment of the copy.
fn damage(world: &World, base_offset: u32, bytes: Range<usize>) {
    let path = world.file(&format!("copy/lakes-0/{base_offset:020}.log"));
    let mut segment = std::fs::read(&path).expect("the segment exists");
    segment[bytes].fill(0xff);
    std::fs::write(path, segment).expect("the segment is writable");
}

/// Compares the output of `verify-replica ARGUMENTS`, without the lines that never change.
fn check(world: &World, arguments: &str, expected: Expect) {
    let output = world.run(&format!("broker verify-replica {}", world.file(arguments)));
    let is_constant = |line: &str| {
        ["$ ", "partition  lakes-0", "leader     1", "damaged    0 ", "vltava: the leader "]
            .iter()
            .any(|it| line.starts_with(it))
    };
    let lines: String = output.split_inclusive('\n').filter(|line| !is_constant(line)).collect();
    expected.assert_eq(&lines.replace(&world.file(""), ""));
}

#[test]
fn damage_in_the_replica_is_skipped() {
    let mut world = start("");
    produce(&world, "a b c d e f", "x");
    copy(&mut world, "");
    produce(&world, "g", "x");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    6 matching, 0 deleted, 0 compacted
        verdict    complete
    "#]],
    );
    damage(&world, 0, 0..512);
    damage(&world, 2, 500_000..500_001);
    shell(&world, "truncate -s -10 copy/lakes-0/*4.log; rm copy/lakes-0/*.index; cp -a copy before");
    check(
        &world,
        "copy/lakes-0 --json",
        expect![[r#"
        {"damaged_bytes":1200209,"leader":1,"partition":0,"problems":[],"records":{"compacted":0,"deleted":0,"different":0,"matching":3,"missing":0,"unverified":0},"topic":"lakes","verdict":"complete"}
    "#]],
    );
    shell(&world, "for file in copy/lakes-0/*; do cmp $file before/${file#copy/}; done");
}

#[test]
fn a_replica_is_set_aside_only_if_its_node_is_stopped_and_the_leader_is_complete() {
    let mut world = start("");
    let set_aside = |world: &World, from: &str, to: &str, flag: &str| {
        world.run(format!("broker set-aside {} --to {} {flag}", world.file(from), world.file(to)).trim_end())
    };
    produce(&world, "a b c d e f", "x");
    for (from, to, refusal) in [
        ("0/lakes-0", "aside", "stop it first"),
        ("0/__cluster_metadata-0", "aside", "is not a topic's replica"),
        ("0/lakes-0", "0/aside", "is in a log directory"),
        ("0/lakes-0", "0/lakes-0/aside", "is in a log directory"),
        ("0/lakes-0", "0", "exists"),
    ] {
        let output = set_aside(&world, from, to, "--force");
        assert!(output.contains(refusal) && output.contains("\nexit "), "{output}");
    }
    let other_node = "mkdir $node; cp -a 0/lakes-0 0/*-checkpoint $node; echo node.id=2 > $node/meta.properties";
    offline(&mut world, &format!("for node in first second; do {other_node}; done"));
    assert!(set_aside(&world, "first/lakes-0", "backup", "--copy").contains("copied"));
    assert!(set_aside(&world, "first/lakes-0", "moved", "").contains("verdict    complete\nmoved"));
    shell(&world, "test ! -e first/lakes-0; diff -r backup moved; diff -r second/lakes-0 moved/lakes-0");
    shell(&world, "cmp first/replication-offset-checkpoint moved/replication-offset-checkpoint");

    shell(&world, "ln -s missing second/lakes-0/unreadable");
    assert!(set_aside(&world, "second/lakes-0", "failed", "--copy").ends_with("exit 1\n"));
    shell(&world, "test ! -e failed/lakes-0; rm second/lakes-0/unreadable");

    lose_segment(&mut world, 2);
    let output = set_aside(&world, "second/lakes-0", "aside", "");
    assert!(output.contains("verdict    incomplete") && output.ends_with("exit 1\n"), "{output}");
    shell(&world, "test ! -e aside");
    world.stop_node(0);
    assert!(set_aside(&world, "0/lakes-0", "leader", "--copy").contains("copied"));
    assert!(set_aside(&world, "second/lakes-0", "aside", "--force").contains("moved"));
    shell(&world, "test ! -e second/lakes-0; diff -r aside/lakes-0 moved/lakes-0");
}

#[test]
fn an_empty_leader_fails_even_after_new_writes() {
    let mut world = start("");
    produce(&world, "a b c", "x");
    world.stop_node(0);
    shell(&world, "mkdir copy; cp 0/*-checkpoint copy; mv 0/lakes-0 copy");
    world.start_node(0);
    wait(&world, || {
        world.run("cluster elect-leaders lakes:0 --unclean");
        !world.run("topic offsets lakes --timeout 1").contains("\nexit ")
    });
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 0 deleted, 0 compacted
        problem    3 records from offset 0 to 2 are missing on the leader
        problem    the leader's high watermark, 0, is below the replica's, 3
        verdict    incomplete
        exit 1
    "#]],
    );
    produce(&world, "a b c d", "y");
    check(
        &world,
        "copy/lakes-0 --json",
        expect![[r#"
        {"damaged_bytes":0,"leader":1,"partition":0,"problems":["3 records from offset 0 to 2 are different on the leader"],"records":{"compacted":0,"deleted":0,"different":3,"matching":0,"missing":0,"unverified":0},"topic":"lakes","verdict":"incomplete"}
        exit 1
    "#]],
    );
    // A checkpoint lags, so records above it may be committed too.
    shell(&world, r"printf '0\n1\nlakes 0 0\n' > copy/replication-offset-checkpoint");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 0 deleted, 0 compacted
        problem    3 records from offset 0 to 2 are missing or different on the leader, and possibly committed
        verdict    inconclusive
        exit 5
    "#]],
    );
    shell(&world, "rm copy/*-checkpoint");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 0 deleted, 0 compacted
        problem    3 records from offset 0 to 2 are different on the leader
        verdict    incomplete
        exit 1
    "#]],
    );
    damage(&world, 0, 100..500_000);
    damage(&world, 2, 100..101);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 0 deleted, 0 compacted
        damaged    1200219 bytes
        problem    offset 0 is damaged here and missing on the leader
        problem    the replica is damaged and has no intact record in common with the leader
        verdict    inconclusive
        exit 5
    "#]],
    );
}

#[test]
fn a_leader_that_lost_a_middle_segment_fails() {
    let mut world = start("");
    produce(&world, "a b c d e f", "x");
    lose_segment(&mut world, 2);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 0 deleted, 0 compacted
        problem    2 records from offset 2 to 3 are missing on the leader
        verdict    incomplete
        exit 1
    "#]],
    );
    // The records after the damage still count.
    damage(&world, 2, 0..512);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 0 deleted, 0 compacted
        damaged    400073 bytes
        problem    the record at offset 3 is missing on the leader
        problem    offset 2 is damaged here and missing on the leader
        verdict    incomplete
        exit 1
    "#]],
    );
    damage(&world, 2, 500_000..500_001);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 0 deleted, 0 compacted
        damaged    800146 bytes
        problem    offset 2 is damaged here and missing on the leader
        verdict    inconclusive
        exit 5
    "#]],
    );
}

#[test]
fn a_leader_that_lost_its_first_segment_fails() {
    let mut world = start("");
    produce(&world, "a b c d", "x");
    lose_segment(&mut world, 0);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    2 matching, 0 deleted, 0 compacted
        problem    2 records from offset 0 to 1 are below the leader's log start offset, 2, which retention does not explain; if they were deleted on purpose, use --deleted-before
        verdict    inconclusive
        exit 5
    "#]],
    );
    // The replica has adopted the leader's log start offset, but still has the segment.
    shell(&world, r"printf '0\n1\nlakes 0 2\n' > copy/log-start-offset-checkpoint");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    2 matching, 0 deleted, 0 compacted
        problem    2 records from offset 0 to 1 are below the leader's log start offset, 2, which retention does not explain; if they were deleted on purpose, use --deleted-before
        verdict    inconclusive
        exit 5
    "#]],
    );
}

#[test]
fn a_corrupt_batch_on_the_leader_fails() {
    let mut world = start("");
    produce(&world, "a b c d", "x");
    copy(&mut world, "printf y | dd of=lakes-0/00000000000000000000.log bs=1 seek=1000 conv=notrunc status=none");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        vltava: cannot verify the replica: the log of the leader, broker 1, is damaged at offset 0. Keep its directory
        exit 5
    "#]],
    );
}

#[test]
fn deleted_records_are_not_required() {
    let mut world = start("");
    succeed(&world, "produce lakes --compression zstd < a|b|c|d|e|f");
    succeed(&world, "topic delete-records lakes:0 --before 2");
    copy(&mut world, "");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 2 deleted, 0 compacted
        verdict    complete
    "#]],
    );
    succeed(&world, "topic delete-records lakes:0 --before 4");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    2 matching, 2 deleted, 0 compacted
        problem    2 records from offset 2 to 3 are below the leader's log start offset, 4, which retention does not explain; if they were deleted on purpose, use --deleted-before
        verdict    inconclusive
        exit 5
    "#]],
    );
    check(
        &world,
        "copy/lakes-0 --deleted-before 4",
        expect![[r#"
        records    2 matching, 4 deleted, 0 compacted
        verdict    complete
    "#]],
    );
    check(
        &world,
        "copy/lakes-0 --deleted-before 5",
        expect![[r#"
        vltava: --deleted-before 5 is above the leader's log start offset, 4: those records were not deleted
        exit 2
    "#]],
    );
}

#[test]
fn expired_records_are_not_required() {
    let mut world = start("");
    produce(&world, "a b c d e f", "x");
    copy(&mut world, "");
    succeed(&world, "config alter --topic lakes retention.bytes=1500000");
    wait_for_offsets(&world, "2\n3\n4\n5\n");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 2 deleted, 0 compacted
        verdict    complete
    "#]],
    );
    succeed(&world, "config alter --topic lakes retention.bytes=-1 retention.ms=1");
    wait_for_offsets(&world, "");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 6 deleted, 0 compacted
        verdict    complete
    "#]],
    );
}

/// Writes a small record in its own transaction. `None` is a tombstone.
fn transact(world: &World, key: &'static str, value: Option<&'static str>, commits: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let written = runtime.block_on(async {
        let options = ProducerOptions { transactional_id: Some("writer".into()), ..ProducerOptions::default() };
        let producer = Client::connect(world.bootstrap()).await?.producer(options);
        producer.init_transactions().await?;
        producer.begin_transaction()?;
        let (key, value) = (Some(key.into()), value.map(Into::into));
        producer.send(ProducerRecord { topic: "lakes".into(), key, value, ..Default::default() }).await?.await?;
        if commits {
            producer.commit_transaction().await?;
        } else {
            producer.abort_transaction().await?;
        }
        // This waits for the marker.
        Client::connect(world.bootstrap()).await?.fence_producer("writer").await?;
        Ok::<(), Box<dyn std::error::Error>>(())
    });
    written.expect("the transaction ends");
}

#[test]
fn compacted_records_are_not_required() {
    let mut world = start(COMPACTED);
    succeed(&world, "produce lakes -K = --null-marker - < a=1|b=1|c=1|b=-");
    transact(&world, "d", Some("aborted"), false);
    transact(&world, "e", Some("1"), true);
    copy(&mut world, "");
    transact(&world, "e", Some("2"), true);
    produce(&world, "a f g", "x");
    let eager = "min.compaction.lag.ms=0 min.cleanable.dirty.ratio=0 delete.retention.ms=0";
    succeed(&world, &format!("config alter --topic lakes {eager}"));
    wait(&world, || !world.run("consume lakes --from-beginning --exit-at-end --format %o").contains("\n0\n"));
    // A later pass removes the tombstone.
    produce(&world, "h i", "x");
    wait_for_offsets(&world, "2\n8\n10\n11\n12\n13\n14\n");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    3 matching, 0 deleted, 5 compacted
        verdict    complete
    "#]],
    );
}

#[test]
fn compaction_does_not_excuse_a_lost_segment() {
    let mut world = start(&format!("{COMPACTED} --config delete.retention.ms=0"));
    produce(&world, "a b c d", "x");
    transact(&world, "a", None, true);
    produce(&world, "c", "x");
    transact(&world, "d", Some("aborted"), false);
    // Only `c` has a later committed record. Without the tombstone, `a` is back.
    lose_segment(&mut world, 2);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    5 matching, 0 deleted, 2 compacted
        problem    2 records from offset 3 to 4 are missing on the leader
        verdict    incomplete
        exit 1
    "#]],
    );
}

#[test]
fn the_checkpoints_of_a_deleted_topic_excuse_nothing() {
    let mut world = start("");
    produce(&world, "a b c d", "x");
    lose_segment(&mut world, 0);
    let expected = || {
        expect![[r#"
            records    2 matching, 0 deleted, 0 compacted
            problem    2 records from offset 0 to 1 are below the leader's log start offset, 2, which retention does not explain; if they were deleted on purpose, use --deleted-before
            verdict    inconclusive
            exit 5
        "#]]
    };
    shell(&world, r"printf '0\n1\nlakes 0 45\n' > copy/log-start-offset-checkpoint");
    check(&world, "copy/lakes-0", expected());
    shell(&world, r"printf '0\n1\nlakes 0 1\n' > copy/log-start-offset-checkpoint");
    shell(&world, "echo AAAAAAAAAAAAAAAAAAAAAw lakes > copy/.vltava_topics");
    check(&world, "copy/lakes-0", expected());
}

#[test]
fn retention_does_not_excuse_records_of_a_later_epoch() {
    let mut world = start("");
    produce(&world, "a b c d e f", "x");
    copy(&mut world, "");
    succeed(&world, "config alter --topic lakes retention.bytes=1500000");
    wait_for_offsets(&world, "2\n3\n4\n5\n");
    // The first batch's leader epoch, as if a leader that had lost its log wrote it.
    damage(&world, 0, 15..16);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 1 deleted, 0 compacted
        problem    the record at offset 0 is different on the leader
        verdict    incomplete
        exit 1
    "#]],
    );
}

#[test]
fn damage_in_a_range_that_the_leader_wrote_in_another_epoch_is_inconclusive() {
    let mut world = start("");
    produce(&world, "a b c d", "x");
    copy(&mut world, "");
    damage(&world, 2, 1000..1001);
    shell(&world, r"printf '0\n2\n0 0\n7 2\n' > copy/lakes-0/leader-epoch-checkpoint");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    3 matching, 0 deleted, 0 compacted
        damaged    400073 bytes
        problem    offset 2 is damaged here and missing on the leader
        verdict    inconclusive
        exit 5
    "#]],
    );
}

#[test]
fn quarantined_records_that_the_leader_lacks_are_named() {
    let mut world = start("");
    produce(&world, "a b", "x");
    copy(&mut world, "");
    // The same offsets with other records, as a follower quarantines them when it diverges.
    succeed(&world, "topic create ponds");
    assert!(world.feed("produce ponds", b"diverged").status.success());
    shell(&world, "cp 0/ponds-0/*0.log copy/lakes-0/00000000000000000000.log.1.quarantined");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    2 matching, 0 deleted, 0 compacted
        problem    the record at offset 0 is only in quarantined files; move those elsewhere, and compare again
        verdict    inconclusive
        exit 5
    "#]],
    );
    shell(&world, "mv copy/lakes-0/*.quarantined copy");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    2 matching, 0 deleted, 0 compacted
        verdict    complete
    "#]],
    );
}

#[test]
fn a_quarantined_record_in_a_gap_of_a_compacted_leader_is_not_reported_as_lost() {
    let mut world = start(COMPACTED);
    produce(&world, "a b c d e f", "x");
    lose_segment(&mut world, 2);
    shell(&world, "cd copy/lakes-0 && mv 00000000000000000002.log 00000000000000000002.log.1.quarantined");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    4 matching, 0 deleted, 0 compacted
        problem    2 records from offset 2 to 3 are only in quarantined files; move those elsewhere, and compare again
        verdict    inconclusive
        exit 5
    "#]],
    );
}

#[test]
fn a_base_offset_beyond_its_segment_is_damage() {
    let mut world = start("");
    produce(&world, "a b c d", "x");
    copy(&mut world, "");
    damage(&world, 0, 7..8);
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    3 matching, 0 deleted, 0 compacted
        damaged    400073 bytes
        verdict    complete
    "#]],
    );
}

#[test]
fn a_transaction_that_was_aborted_after_the_replica_stopped_is_not_required() {
    let mut world = start(COMPACTED);
    transact(&world, "d", Some("aborted"), false);
    copy(&mut world, "");
    // An abort marker takes 78 bytes.
    shell(&world, "truncate -s -78 copy/lakes-0/*0.log");
    produce(&world, "a b c", "x");
    succeed(&world, "config alter --topic lakes min.compaction.lag.ms=0 min.cleanable.dirty.ratio=0");
    wait(&world, || {
        !world.run(&format!("broker verify-replica {}", world.file("copy/lakes-0"))).contains("1 matching")
    });
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        records    0 matching, 0 deleted, 1 compacted
        verdict    complete
    "#]],
    );
}

#[test]
fn a_replica_that_cannot_be_compared_fails() {
    let mut world = start("");
    produce(&world, "a", "x");
    copy(&mut world, "cd ../copy; mkdir rivers-0; cp -a lakes-0 lakes-7; cp -a lakes-0 lakes-0.damaged");
    check(
        &world,
        "copy/lakes-0.damaged",
        expect![[r#"
        records    1 matching, 0 deleted, 0 compacted
        verdict    complete
    "#]],
    );
    check(
        &world,
        "0/lakes-0",
        expect![[r#"
        vltava: cannot verify the replica: its own broker, 1, leads lakes-0, and must be stopped first. Keep its directory
        exit 5
    "#]],
    );
    check(
        &world,
        "copy",
        expect![[r#"
        vltava: copy is not a replica's directory: its name is not TOPIC-PARTITION
        exit 2
    "#]],
    );
    check(
        &world,
        "copy/rivers-0",
        expect![[r#"
        vltava: copy/rivers-0 is not a replica's directory: it has no segments
        exit 2
    "#]],
    );
    check(
        &world,
        "copy/lakes-7",
        expect![[r#"
        vltava: partition lakes-7 does not exist
        exit 4
    "#]],
    );
    succeed(&world, "topic delete lakes");
    succeed(&world, "topic create lakes");
    check(
        &world,
        "copy/lakes-0",
        expect![[r#"
        vltava: cannot verify the replica: it belongs to another topic named `lakes`, with another id. Keep its directory
        exit 5
    "#]],
    );
}
