//! The records of consumer groups, and logs that other releases have written.

use super::script::Script;
use super::world::GROUP;
use crate::group::consumer::records;
use crate::group::consumer::state::Resolved;
use crate::group::records::{group_tombstone, new_group};
use expect_test::expect;
use types::{Text, Timestamp};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The expected values are the output of Kafka 4.3.1's own classes.
#[test]
fn records_and_hashes_are_kafkas_byte_for_byte() {
    let mut script = Script::new();
    script.world.fixture.cluster.racks = vec!["west".into(), "east".into()];
    script.run("topic t 2; topic u 40; a join t");
    let fixture = &mut script.world.fixture;
    let written = fixture.log.iter().map(|it| format!("{} {}", hex(&it.key), hex(it.value.as_ref().unwrap())));
    let expected = [
        "0005000167000161 000000000261032f6802027401000075300001000100",
        "0003000167 000000000002010008e98daf6d7760ecb9",
        "0007000167000161 000002000000000000000000000000000000650300000000000000010000",
        "0006000167 00000000000201000800000000000f4240",
        "0008000167000161 000000000002000000000002000000000000000000000000000000650300000000000000010100090300000002000000020100",
    ];
    assert_eq!(written.collect::<Vec<_>>(), expected);
    let topics = ["u", "missing", "t"].map(Text::from);
    assert_eq!(fixture.coordinator.metadata.hash(&topics), 806_336_006_228_847_703);
}

#[test]
fn an_unreadable_value_is_skipped_and_reported() {
    let mut script = Script::new();
    script.run("a join t pattern=t; wait 1");
    for record in &script.world.fixture.log {
        let value = record.value.as_ref().unwrap();
        let mut other = Script::new();
        other.run("c classic t; wait 1; c poll; c commit 0");
        let mut coordinator = other.world.fixture.replayed();
        (0..value.len()).for_each(|end| coordinator.replay(&record.key, Some(&value.slice(..end))).unwrap());
        let notes = coordinator.loaded(other.world.fixture.now).notes;
        assert!(notes[0].is_news && notes[0].what.contains(&format!("{} in", value.len())), "{}", notes[0].what);
        assert_eq!((coordinator.counts().stable, coordinator.counts().offsets), (1, 1));
    }
}

#[test]
fn a_classic_group_written_over_a_consumer_group_wins() {
    let mut script = Script::new();
    script.run("a join t; a commit 0; records");
    script.world.fixture.log.push(new_group(&GROUP, Timestamp(1)));
    let output = script.run("reload; records; list; offsets; reload; records; b join t; compact; reload; describe");
    expect![[r#"
        records: 2 -2 -8 -7 -6 -5 -4 -3 2
        list: g classic Empty
        offsets: 1
        records: 
        b join t: epoch 2 interval 1250 [t0 t1 t2 t3]
        describe: Stable 2/2 uniform, b@2 [t0 t1 t2 t3] -> [t0 t1 t2 t3]
    "#]]
    .assert_eq(&output);
}

#[test]
fn a_classic_tombstone_after_a_consumer_group_is_ignored() {
    let mut script = Script::new();
    script.run("a join t");
    script.world.fixture.log.push(group_tombstone(&GROUP));
    expect![[r#"
        list: g consumer Stable
        list: g consumer Empty
    "#]]
    .assert_eq(&script.run("reload; list; wait 45000; list"));
}

#[test]
fn the_partition_metadata_of_kafka_4_0_is_deleted() {
    let mut script = Script::new();
    script.run("a join t");
    let mut record = records::partition_metadata_tombstone(&GROUP);
    record.value = Some(bytes::Bytes::from_static(b"\0\0\x01\0"));
    script.world.fixture.log.push(record);
    expect![[r#"
        records: 5 3 7 6 8 4
        a beat: epoch 2 interval 1250
        a beat: epoch 2 interval 1250
        records: -4
    "#]]
    .assert_eq(&script.run("records; reload; a beat; a beat; records"));
}

#[test]
fn a_resolved_pattern_without_subscribers_does_not_keep_the_group_rebalancing() {
    let mut script = Script::new();
    script.run("set assignment_interval=0; topic other 1; a join pattern=t; wait 1; a beat; a beat");
    let resolved = Resolved { topics: ["other".into()].into(), at: Timestamp(1) };
    script.world.fixture.log.push(records::pattern(&GROUP, &"o.*".into(), &resolved));
    script.run("reload; a beat; wait 2000; a beat; records");
    assert_eq!(script.run("wait 2000; a beat; wait 1; records"), "a beat: epoch 2 interval 1250\nrecords: \n");
}
