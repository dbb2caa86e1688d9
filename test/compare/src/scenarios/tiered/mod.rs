//! The scenarios of `compare tiered`: Kafka with LocalTieredStorage against Vltava with a directory as its bucket.

mod topic;

use super::{PAST_MS, Scenario, drop_topic};
use crate::random::Dice;
use crate::side::Side;
use topic::{EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, Topic, alter};
use wire::CreateTopicsRequest;
use wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};

pub const SCENARIOS: [(&str, Scenario); 5] = [
    ("configs", configs),
    ("reads", reads),
    ("transactions", transactions),
    ("copy-disable", copy_disable),
    ("delete-on-disable", delete_on_disable),
];

const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const NOT_TIERED: (&str, &str) = ("remote.storage.enable", "false");
const KEEPS_ACTIVE: (&str, &str) = ("local.retention.bytes", "1");
const KEEPS_NOTHING: (&str, &str) = ("local.retention.ms", "1");
const COPY_DISABLE: (&str, &str) = ("remote.log.copy.disable", "true");

const CHOICES: [(&str, &[&str]); 8] = [
    ("remote.storage.enable", &["true", "true", "false"]),
    ("cleanup.policy", &["delete", "delete", "compact", "compact,delete", ""]),
    ("retention.ms", &["-1", "0", "1000", "2000"]),
    ("local.retention.ms", &["-3", "-2", "-2", "-1", "0", "1000", "2000"]),
    ("retention.bytes", &["-1", "0", "1000", "2000"]),
    ("local.retention.bytes", &["-3", "-2", "-2", "-1", "0", "1000", "2000"]),
    ("remote.log.copy.disable", &["true", "false"]),
    ("remote.log.delete.on.disable", &["true", "false"]),
];

/// Which combinations are accepted for a new topic, and as changes.
fn configs(side: &mut Side, dice: &mut Dice) {
    let some = |dice: &mut Dice| -> Vec<(&str, &str)> {
        let mut chosen = Vec::new();
        for (name, values) in CHOICES {
            if dice.one_in(3) {
                chosen.push((name, dice.pick(values)));
            }
        }
        chosen
    };
    let mut accepted = 0;
    for _ in 0..60 {
        let config = |(name, value): (&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let configs =
            some(dice).into_iter().filter(|(name, _)| *name != TIERED.0).chain([TIERED]).map(config).collect();
        let name = side.name("new");
        let topic = CreatableTopic { name, num_partitions: 1, replication_factor: 1, configs, ..Default::default() };
        let response =
            side.call(4, &CreateTopicsRequest { topics: vec![topic], validate_only: true, ..Default::default() });
        accepted += u32::from(response.is_some_and(|response| response.topics[0].error_code.is_ok()));
    }
    assert!((1..60).contains(&accepted), "{accepted} of 60 topics were accepted");
    let topic = Topic::create(side, &[]);
    for _ in 0..40 {
        alter(side, &topic.name, &some(dice));
    }
    drop_topic(side, &topic.name);
}

/// Uploads, local deletion, remote fetches and lookups, DeleteRecords, and topic deletion.
fn reads(side: &mut Side, dice: &mut Dice) {
    let mut topic = Topic::create(side, &[TIERED]);
    topic.list_offsets(side);
    topic.produce(side, dice, None);
    topic.list_offsets(side);
    let last = topic.produce_some(side, dice);
    topic.wait_for(side, LATEST_TIERED, last - 1);
    topic.list_offsets(side);
    let (config, local_start) = dice.pick(&[(KEEPS_ACTIVE, last), (KEEPS_NOTHING, topic.end)]);
    alter(side, &topic.name, &[config]);
    topic.wait_for(side, EARLIEST_LOCAL, local_start);
    topic.inspect(side);
    let start = dice.range(1, last - 1);
    topic.delete_records(side, start);
    topic.wait_for(side, EARLIEST, start);
    topic.inspect(side);
    topic.wait_for_objects(side, true);
    drop_topic(side, &topic.name);
    topic.wait_for_objects(side, false);
}

/// Interleaved transactions whose records and markers are in different remote segments.
fn transactions(side: &mut Side, dice: &mut Dice) {
    let mut topic = Topic::create(side, &[TIERED, KEEPS_ACTIVE]);
    let mut producers = ["a", "b"].map(|name| topic::Producer::start(side, name));
    for _ in 0..dice.count(8, 16) {
        let producer = &mut producers[dice.count(0, 1)];
        topic.produce(side, dice, Some(producer));
        if dice.one_in(3) {
            topic.end_transaction(side, producer, dice.one_in(2));
        }
    }
    topic.produce(side, dice, Some(&mut producers[0]));
    topic.produce(side, dice, Some(&mut producers[1]));
    topic.end_transaction(side, &mut producers[0], false);
    // With a local tail, the last marker is not uploaded.
    let last = topic.produce(side, dice, None);
    topic.end_transaction(side, &mut producers[1], dice.one_in(2));
    topic.wait_for(side, EARLIEST_LOCAL, last);
    topic.list_offsets(side);
    (0..topic.end).for_each(|offset| topic.consume_committed(side, offset));
    drop_topic(side, &topic.name);
}

/// Uploads stop, remote records stay readable, and uploads resume.
fn copy_disable(side: &mut Side, dice: &mut Dice) {
    let mut topic = Topic::create(side, &[TIERED, KEEPS_ACTIVE]);
    let last = topic.produce_some(side, dice);
    topic.wait_for(side, EARLIEST_LOCAL, last);
    alter(side, &topic.name, &[COPY_DISABLE]);
    alter(side, &topic.name, &[COPY_DISABLE, ("local.retention.bytes", "-2")]);
    topic::pause();
    let last = topic.produce_some(side, dice);
    topic::pause();
    topic.inspect(side);
    alter(side, &topic.name, &[(COPY_DISABLE.0, "false"), KEEPS_ACTIVE]);
    topic.wait_for(side, EARLIEST_LOCAL, last);
    topic.inspect(side);
    drop_topic(side, &topic.name);
}

/// The log start advances to the local records, and tiering can be enabled again.
fn delete_on_disable(side: &mut Side, dice: &mut Dice) {
    let mut topic = Topic::create(side, &[TIERED, KEEPS_ACTIVE]);
    let last = topic.produce_some(side, dice);
    topic.wait_for(side, EARLIEST_LOCAL, last);
    alter(side, &topic.name, &[NOT_TIERED]);
    alter(side, &topic.name, &[NOT_TIERED, ("remote.log.delete.on.disable", "true")]);
    topic.wait_for(side, EARLIEST, last);
    topic.wait_for_objects(side, false);
    topic.inspect(side);
    alter(side, &topic.name, &[TIERED]);
    let last = topic.produce_some(side, dice);
    topic.wait_for(side, EARLIEST_LOCAL, last);
    topic.inspect(side);
    drop_topic(side, &topic.name);
}
