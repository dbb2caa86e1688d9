use super::*;
use crate::generated::streams_group_topology_value::{CopartitionGroup, TopicConfig};
use crate::group::streams::limits::*;
use expect_test::{Expect, expect};
use types::Rng;

/// Parses subtopologies separated by `|`. `a` is a source topic, `>r` a repartition sink, `<r` or `<r=4` a repartition
/// source, and `+c` a changelog. Inputs that end in `!` are copartitioned.
pub(in crate::group::streams) fn parse(text: &str) -> StreamsGroupTopologyValue {
    let subtopologies = text.split('|').enumerate().map(|(id, text)| parse_subtopology(id, text)).collect();
    StreamsGroupTopologyValue { subtopologies, ..Default::default() }
}

fn parse_subtopology(id: usize, text: &str) -> Subtopology {
    let mut subtopology = Subtopology { subtopology_id: id.to_string().into(), ..Default::default() };
    let mut group = CopartitionGroup::default();
    let info = |text: &str| {
        let (name, partitions) = text.split_once('=').unwrap_or((text, "0"));
        TopicInfo { name: name.into(), partitions: partitions.parse().unwrap(), ..Default::default() }
    };
    for word in text.split_whitespace() {
        let index = |length: usize| word.ends_with('!').then(|| i16::try_from(length).unwrap());
        match word.trim_end_matches('!').split_at(1) {
            (">", name) => subtopology.repartition_sink_topics.push(name.into()),
            ("+", topic) => subtopology.state_changelog_topics.push(info(topic)),
            ("<", topic) => {
                group.repartition_source_topics.extend(index(subtopology.repartition_source_topics.len()));
                subtopology.repartition_source_topics.push(info(topic));
            }
            _ => {
                group.source_topics.extend(index(subtopology.source_topics.len()));
                subtopology.source_topics.push(word.trim_end_matches('!').into());
            }
        }
    }
    subtopology.copartition_groups.extend((group != CopartitionGroup::default()).then_some(group));
    subtopology
}

fn configure(value: StreamsGroupTopologyValue, topics: &BTreeMap<String, i32>) -> Result<Configured, String> {
    validate(&value)?;
    Configured::new(&Topology::new(value), &|name| topics.get(name).copied())
}

fn outcome(value: StreamsGroupTopologyValue, topics: &str) -> String {
    let topics = topics.split_whitespace().map(|topic| topic.split_once('=').unwrap());
    match configure(value, &topics.map(|(name, count)| (name.to_owned(), count.parse().unwrap())).collect()) {
        Err(message) => format!("invalid: {message}"),
        Ok(Configured::Ready { tasks, .. }) => {
            let tasks = tasks.values().map(|it| format!(" {}{}", it.count, if it.is_stateful { "s" } else { "" }));
            format!("tasks:{}", tasks.collect::<String>())
        }
        Ok(Configured::NotReady { status, to_create }) if to_create.is_empty() => {
            format!("{:?}: {}", status.code, status.detail)
        }
        Ok(Configured::NotReady { to_create, .. }) => {
            format!(
                "create:{}",
                to_create.iter().map(|it| format!(" {}={}", it.name, it.partitions)).collect::<String>()
            )
        }
    }
}

fn check(topology: &str, topics: &str, expected: Expect) {
    expected.assert_eq(&outcome(parse(topology), topics));
}

#[test]
fn internal_topics_get_the_partitions_of_their_widest_input() {
    check("a b >r | <r +c", "a=2 b=3", expect!["create: c=3 r=3"]);
    check("a b >r | <r +c", "a=2 b=3 r=3 c=3", expect!["tasks: 3 3s"]);
    check("<s +c | <r >s | a >r", "a=5", expect!["create: c=5 r=5 s=5"]);
    check("a >r | <r=7 >s | <s +c", "a=2", expect!["create: c=7 r=7 s=7"]);
    check("a +a", "a=2", expect!["tasks: 2s"]);
}

#[test]
fn counts_follow_kafkas_order_of_subtopologies() {
    check("a <r >s | b >r | <s", "a=2 b=6", expect!["create: r=6 s=2"]);
    check("b >r | a <r >s | <s", "a=2 b=6", expect!["create: r=6 s=6"]);
    // In a hash map of 16 buckets, "11" comes before "2".
    check("x | x | b >r | x | x | x | x | x | x | <s | x | a <r >s", "a=2 b=6 x=1", expect!["create: r=6 s=2"]);
}

#[test]
fn copartitioned_topics_agree() {
    check("a >r | b! <r! +c", "a=2 b=5", expect!["create: c=5 r=5"]);
    check("a >r | b >s | <r! <s!", "a=2 b=5", expect!["create: r=5 s=5"]);
    check("a >r | b >s | <r=3! <s!", "a=2 b=5", expect!["create: r=3 s=3"]);
    check(
        "a! b!",
        "a=2 b=5",
        expect!["IncorrectlyPartitionedTopics: Copartitioned topics differ in partition count: a=2, b=5"],
    );
    check(
        "a >r | b! <r=3!",
        "a=2 b=5",
        expect!["IncorrectlyPartitionedTopics: Repartition topic r has 3 partitions, but its source topic has 5."],
    );
    check(
        "a >r >s | <r=3! <s=4!",
        "a=2",
        expect!["IncorrectlyPartitionedTopics: Copartitioned topics differ in partition count: r=3, s=4"],
    );
}

#[test]
fn missing_and_mismatched_topics_are_reported() {
    check(
        "a b | c d e f",
        "b=1",
        expect!["MissingSourceTopics: Source topics a, c, d and 2 additional topics are missing."],
    );
    check(
        "a +c",
        "a=4 c=2",
        expect!["IncorrectlyPartitionedTopics: Topic c exists with 2 partitions, but the topology needs 4"],
    );
    check(
        "a >r | <r",
        "a=4 r=2",
        expect!["IncorrectlyPartitionedTopics: Topic r exists with 2 partitions, but the topology needs 4"],
    );
}

#[test]
fn invalid_topologies_are_rejected() {
    check(
        "<r >s | <s >r",
        "",
        expect!["invalid: Cannot derive the partition counts of repartition topics: the topology may have a cycle."],
    );
    check(
        "a <r",
        "a=1",
        expect![
            "invalid: Cannot derive the partition counts of repartition topics: no subtopology writes to one of them."
        ],
    );
    check(
        "a +c=2",
        "a=1",
        expect!["invalid: Changelog topic c specifies 2 partitions, but the coordinator derives that count."],
    );
    check("+c", "", expect!["invalid: No source topics found for subtopology 0"]);
    check("a +c +c", "a=1", expect!["invalid: Subtopology 0 defines topic c more than once."]);
    check("a >r | <r=-1", "a=1", expect!["invalid: Topic r has a negative partition count."]);
    let changed = |change: fn(&mut StreamsGroupTopologyValue), expected: Expect| {
        let mut value = parse("a! +c | b");
        change(&mut value);
        expected.assert_eq(&outcome(value, "a=1 b=1"));
    };
    changed(|it| it.epoch = -1, expect!["invalid: Topology epoch must be non-negative."]);
    changed(
        |it| it.subtopologies[1].subtopology_id = "0".into(),
        expect!["invalid: Subtopology 0 is defined more than once."],
    );
    changed(
        |it| it.subtopologies[0].copartition_groups[0].source_topics[0] = 1,
        expect!["invalid: A copartition group of subtopology 0 refers to a topic that it does not read."],
    );
    changed(
        |it| {
            it.subtopologies[0].state_changelog_topics[0].topic_configs =
                vec![TopicConfig { key: "k".into(), ..Default::default() }; 2]
        },
        expect!["invalid: Topic c sets k more than once."],
    );
    changed(
        |it| it.subtopologies[0].subtopology_id = "x".repeat(SUBTOPOLOGY_ID_BYTES_MAX + 1).into(),
        expect!["invalid: A subtopology id has 65 bytes, but the limit is 64."],
    );
}

#[test]
fn large_topologies_are_rejected() {
    check(
        &vec!["a"; SUBTOPOLOGIES_MAX + 1].join("|"),
        "a=1",
        expect!["invalid: The topology has 1001 subtopologies, but the limit is 1000. Split the application."],
    );
    check(
        &"a ".repeat(TOPOLOGY_TOPICS_MAX + 1),
        "a=1",
        expect!["invalid: The topology has 10001 topics, but the limit is 10000. Split the application."],
    );
    check(
        &format!("{} ", "a".repeat(200)).repeat(3_000),
        "",
        expect!["invalid: The topology has 606016 bytes, but the limit is 524288. Split the application."],
    );
    check("a | a", "a=10000", expect!["tasks: 10000 10000"]);
    check(
        "a | a",
        "a=10001",
        expect![
            "invalid: The topology has 20002 tasks, but the limit is 20000. Use fewer partitions or split the application."
        ],
    );
    check(
        "a >r | <r=2147483647 | <r=2147483647",
        "a=1",
        expect![
            "invalid: The topology has 4294967295 tasks, but the limit is 20000. Use fewer partitions or split the application."
        ],
    );
}

/// Records may hold topologies that were never validated here.
#[test]
fn any_topology_is_configured_without_a_panic() {
    let words = ["a", "b!", "c!", ">r", ">s", "<r", "<r!", "<s!", "<s=3", "<r=-1", "+d", "+a", "+r", "|", "|"];
    let mut ready = 0;
    for seed in 0..3_000 {
        let mut rng = Rng::new(seed);
        let text: Vec<_> = (0..6).map(|_| words[usize::try_from(rng.below(15)).unwrap()]).collect();
        let mut value = parse(&text.join(" "));
        if rng.one_in(10) {
            value.subtopologies[0].source_topics.clear();
        }
        let topology = Topology::new(value);
        let mut topics: BTreeMap<Text, i32> = [("a".into(), 2), ("b".into(), 3), ("c".into(), 3)].into();
        if let Ok(Configured::NotReady { to_create, .. }) =
            Configured::new(&topology, &|name| topics.get(name).copied())
        {
            topics.extend(to_create.into_iter().map(|topic| (topic.name, topic.partitions)));
        }
        if let Ok(Configured::Ready { .. }) = Configured::new(&topology, &|name| topics.get(name).copied()) {
            assert!(topology.required_topics().into_iter().all(|name| topics.contains_key(name)), "seed {seed}");
            ready += 1;
        }
    }
    assert!(ready > 300, "only {ready} topologies became ready");
}
