//! What a client can make a group hold, and how long a large group blocks the coordinator.

use super::script::{Script, check};
use super::world::{Client, World};
use crate::group::consumer::config::PATTERNS_MAX;
use crate::group::consumer::{Heartbeat, patterns};
use expect_test::expect;
use types::limits::GROUP_TEXT_BYTES_MAX;
use types::{ErrorCode, Text};

#[test]
fn a_full_group_admits_only_its_members() {
    check(
        "set max_size=1; a join t; b join t; c classic t; a join t",
        expect![[r#"
        a join t: epoch 2 interval 1250 [t0 t1 t2 t3]
        b join t: GROUP_MAX_SIZE_REACHED The group is full: group.consumer.max.size is 1.
        c classic t: join GROUP_MAX_SIZE_REACHED []
        a join t: epoch 2 interval 1250 [t0 t1 t2 t3]
    "#]],
    );
}

#[test]
fn oversized_fields_write_nothing() {
    let mut world = World::new();
    let (valid, long) = (Client::new("a", "t").request(), Text::from("x".repeat(GROUP_TEXT_BYTES_MAX + 1)));
    let many = (0..5_000).map(|index| format!("{index:0>240}").into()).collect();
    let requests = [
        Heartbeat { group: long.clone(), ..valid.clone() },
        Heartbeat { member: long.clone(), ..valid.clone() },
        Heartbeat { instance: Some(long.clone()), ..valid.clone() },
        Heartbeat { topics: Some(vec![long]), ..valid.clone() },
        Heartbeat { topics: Some(many), ..valid },
    ];
    for request in requests {
        assert_eq!(world.heartbeat(request).unwrap_err().code, ErrorCode::INVALID_REQUEST);
    }
    assert!(world.fixture.log.is_empty());
}

#[test]
fn patterns_and_subscriptions_are_bounded_for_each_group() {
    let first_rejected = |client: &dyn Fn(usize) -> Client| {
        let mut world = World::new();
        let rejected = (0..2_000).find_map(|index| Some((index, world.heartbeat(client(index).request()).err()?)));
        rejected.map(|(index, failure)| (index, failure.code)).unwrap()
    };
    let with_pattern = |index| Client { pattern: format!("p{index}").into(), ..Client::new(&format!("m{index}"), "") };
    assert_eq!(first_rejected(&with_pattern), (PATTERNS_MAX, ErrorCode::GROUP_MAX_SIZE_REACHED));
    let topics: Vec<Text> = (0..60).map(|index| format!("{index:0>16000}").into()).collect();
    let with_topics = |index| Client { topics: topics.clone(), ..Client::new(&format!("m{index}"), "") };
    assert_eq!(first_rejected(&with_topics), (69, ErrorCode::GROUP_MAX_SIZE_REACHED));
}

#[test]
fn many_topics_are_matched_in_steps_and_fit_one_record() {
    let mut script = Script::new();
    (0..300).for_each(|index| _ = script.world.fixture.set_topic(&format!("{index:0>200}"), 1));
    assert!(patterns::validate(r"\d+").is_ok());
    script.run(r"a join pattern=\d+; wait 1");
    assert!(script.world.group().unwrap().resolved.is_empty());
    script.run(r"wait 10; set message_bytes=10000; b join pattern=0\d+; wait 10");
    let counts: Vec<_> = script.world.group().unwrap().resolved.values().map(|it| it.topics.len()).collect();
    assert_eq!(counts, [48, 48]);
    script.run(r"set message_bytes=100000; b leave; topic new 1; wait 2000; a beat; wait 10");
    assert_eq!(script.world.group().unwrap().resolved[r"\d+"].topics.len(), 300);
}

/// `cargo test --release -p vltava-coordinator --lib assignment_time -- --ignored --nocapture`
#[test]
#[ignore = "a benchmark"]
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures real time")]
fn assignment_time_for_10_000_partitions_and_1_000_members() {
    for (topics, is_homogeneous) in [(10, true), (10, false), (1_000, true), (1_000, false)] {
        for assignor in ["uniform", "range"] {
            let mut world = World::new();
            let names: Vec<Text> = (0..topics).map(|topic| format!("topic-{topic}").into()).collect();
            names.iter().for_each(|name| _ = world.fixture.set_topic(name, 10_000 / topics));
            let mut join = |index: usize, wait_ms| {
                // There are ten overlapping subscriptions, each with half of the topics.
                let topics = names.iter().zip(index..).filter(|(_, at)| is_homogeneous || at % 10 < 5);
                let client = Client {
                    topics: topics.map(|(name, _)| name.clone()).collect(),
                    assignor: Some(assignor.into()),
                    ..Client::new(&format!("member-{index}"), "")
                };
                world.fixture.wait(wait_ms);
                let (request, start) = (client.request(), std::time::Instant::now());
                world.heartbeat(request).unwrap();
                start.elapsed()
            };
            (0..999).for_each(|index| _ = join(index, 0));
            let (all, one) = (join(999, 1_000), join(1_000, 1_000));
            println!(
                "{assignor}, {topics} topics, homogeneous {is_homogeneous}: 999 new members {all:.1?}, one {one:.1?}"
            );
        }
    }
}
