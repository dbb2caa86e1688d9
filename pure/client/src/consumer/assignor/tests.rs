//! Tests the built-in partition assignors.

use super::*;

fn text(name: &str) -> Text {
    Text::from(name)
}

fn show(assignment: &Assignment) -> String {
    let one = |(id, partitions): (&Text, &Vec<TopicPartition>)| {
        let partitions: Vec<String> = partitions.iter().map(|(topic, index)| format!("{topic}{index}")).collect();
        format!("{id}: {}", partitions.join(" "))
    };
    assignment.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn member(topics: &[&str], owned: &[(&str, i32)]) -> Member {
    Member {
        topics: topics.iter().map(|topic| text(topic)).collect(),
        owned: owned.iter().map(|(topic, index)| (text(topic), PartitionIndex(*index))).collect(),
        generation: 1,
        ..Member::default()
    }
}

/// A member whose sticky user data holds its previous assignment.
fn with_previous(topics: &[&str], previous: &[(&str, i32)], generation: i32) -> Member {
    let previous = previous.iter().map(|(topic, index)| (text(topic), PartitionIndex(*index))).collect();
    let user_data = Assignor::Sticky.user_data(&BTreeSet::new(), &previous, generation);
    Member { user_data, ..member(topics, &[]) }
}

#[test]
fn range_assigns_contiguous_partitions() {
    let mut members = Members::from([
        (text("x"), member(&["a", "b"], &[])),
        (text("y"), member(&["a", "b"], &[])),
        (text("z"), member(&["b"], &[])),
    ]);
    let topics = BTreeMap::from([(text("a"), 3), (text("b"), 2)]);
    assert_eq!(show(&Assignor::Range.assign(&members, &topics)), "x: a0 a1 b0, y: a2 b1, z: ");
    members.entry(text("z")).and_modify(|member| member.instance_id = Some(text("9")));
    assert_eq!(show(&Assignor::Range.assign(&members, &topics)), "x: a0 a1 b1, y: a2, z: b0");
}

#[test]
fn round_robin_continues_across_topics() {
    let members = Members::from([
        (text("x"), member(&["a"], &[])),
        (text("y"), member(&["a", "b"], &[])),
        (text("z"), member(&["a", "b", "c"], &[])),
    ]);
    let topics = BTreeMap::from([(text("a"), 1), (text("b"), 2), (text("c"), 3)]);
    assert_eq!(show(&Assignor::RoundRobin.assign(&members, &topics)), "x: a0, y: b0, z: b1 c0 c1 c2");
}

#[test]
fn cooperative_sticky_moves_the_minimum_in_two_rebalances() {
    let topics = BTreeMap::from([(text("a"), 4)]);
    let owned = [("a", 0), ("a", 1), ("a", 2), ("a", 3)];
    let mut members = Members::from([(text("x"), member(&["a"], &owned)), (text("y"), member(&["a"], &[]))]);
    let first = Assignor::CooperativeSticky.assign(&members, &topics);
    assert_eq!(show(&first), "x: a0 a1, y: ");
    members.insert(text("x"), member(&["a"], &owned[..2]));
    let second = Assignor::CooperativeSticky.assign(&members, &topics);
    assert_eq!(show(&second), "x: a0 a1, y: a2 a3");
}

#[test]
fn eager_sticky_reads_previous_assignments_from_user_data() {
    let topics = BTreeMap::from([(text("a"), 4)]);
    let members = Members::from([
        (text("x"), with_previous(&["a"], &[("a", 1), ("a", 3)], 7)),
        // Its claim from an older generation loses to a newer one.
        (text("y"), with_previous(&["a"], &[("a", 0), ("a", 1), ("a", 9)], 6)),
        (text("z"), member(&["a"], &[])),
    ]);
    assert_eq!(show(&Assignor::Sticky.assign(&members, &topics)), "x: a1 a3, y: a0, z: a2");
}

#[test]
fn sticky_user_data_has_kafkas_layout() {
    let previous = BTreeSet::from([(text("ab"), PartitionIndex(1)), (text("ab"), PartitionIndex(2))]);
    let data = Assignor::Sticky.user_data(&BTreeSet::new(), &previous, 5).expect("it has some");
    let topic = [&[0, 0, 0, 1, 0, 2, b'a', b'b'][..], &[0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2]].concat();
    assert_eq!(data, [&topic[..], &[0, 0, 0, 5]].concat());
    assert_eq!(Assignor::Sticky.user_data(&BTreeSet::new(), &BTreeSet::new(), 5), None);
    let data = Assignor::CooperativeSticky.user_data(&BTreeSet::new(), &previous, 5);
    assert_eq!(data.as_deref(), Some(&[0, 0, 0, 5][..]));
    // Version 0 of the user data has no generation.
    let old = Member { user_data: Some(Bytes::from(topic)), ..member(&["ab"], &[]) };
    let topics = BTreeMap::from([(text("ab"), 3)]);
    let members = Members::from([(text("x"), old), (text("y"), member(&["ab"], &[]))]);
    assert_eq!(show(&Assignor::Sticky.assign(&members, &topics)), "x: ab1 ab2, y: ab0");
}
