//! Creates, expands, describes and deletes topics, with valid and invalid requests.

use super::{drop_topic, wait_for_topic};
use crate::random::Dice;
use crate::side::Side;
use types::{Text, Uuid};
use wire::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use wire::delete_topics_request::DeleteTopicState;
use wire::describe_topic_partitions_request::{Cursor, TopicRequest};
use wire::elect_leaders_request::TopicPartitions;
use wire::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use wire::metadata_request::MetadataRequestTopic;
use wire::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeTopicPartitionsRequest,
    ElectLeadersRequest, ListPartitionReassignmentsRequest, MetadataRequest,
};

pub fn run(side: &mut Side, dice: &mut Dice) {
    let names = [side.name("a"), side.name("b"), side.name("c.d"), side.name("c_d")];
    let mut created: Vec<Text> = Vec::new();
    for _ in 0..dice.count(3, 9) {
        match dice.range(0, 6) {
            0..=2 => create(side, dice, &names, &mut created),
            3 => grow(side, dice, &names),
            4 => delete(side, dice, &names, &mut created),
            5 => describe(side, dice, &names),
            _ => elect(side, dice, &names),
        }
        metadata(side, dice, &names);
    }
    created.iter().for_each(|name| drop_topic(side, name));
}

fn create(side: &mut Side, dice: &mut Dice, names: &[Text], created: &mut Vec<Text>) {
    let topic = |dice: &mut Dice| {
        let odd = ["", ".", "..", "a b", "ü", "a/b", "__consumer_offsets"].map(Text::from);
        let mut topic = CreatableTopic {
            name: if dice.one_in(8) { dice.pick(&odd) } else { dice.pick(names) },
            num_partitions: dice.pick(&[1, 1, 2, 3, -1, 0, -2]),
            replication_factor: dice.pick(&[1, 1, 1, -1, 0, 2, -2]),
            ..CreatableTopic::default()
        };
        if dice.one_in(8) {
            topic.name = Text::from("x".repeat(dice.pick(&[249, 250])));
        }
        if dice.one_in(5) {
            let sets: [&[(i32, &[i32])]; 8] = [
                &[(0, &[0])],
                &[(0, &[0]), (1, &[0])],
                &[(1, &[0])],
                &[(0, &[5])],
                &[(0, &[0, 0])],
                &[(0, &[])],
                &[(0, &[0]), (0, &[0])],
                &[(0, &[0]), (2, &[0])],
            ];
            topic.assignments = dice
                .pick(&sets)
                .iter()
                .map(|(partition_index, ids)| CreatableReplicaAssignment {
                    partition_index: *partition_index,
                    broker_ids: ids.to_vec(),
                    ..CreatableReplicaAssignment::default()
                })
                .collect();
            if !dice.one_in(4) {
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
            }
        }
        if dice.one_in(3) {
            let configs = [
                ("cleanup.policy", Some("compact")),
                ("cleanup.policy", Some("nonsense")),
                ("retention.ms", Some("1000000000")),
                ("retention.ms", Some("-2")),
                ("retention.ms", None),
                ("no.such.setting", Some("1")),
                ("segment.bytes", Some("10")),
                ("min.insync.replicas", Some("0")),
            ];
            let config = |(name, value): (&str, Option<&str>)| CreatableTopicConfig {
                name: Text::from(name),
                value: value.map(Text::from),
                ..CreatableTopicConfig::default()
            };
            topic.configs = (0..dice.range(1, 2)).map(|_| config(dice.pick(&configs))).collect();
        }
        topic
    };
    let mut topics: Vec<CreatableTopic> = (0..dice.pick(&[1, 1, 1, 2, 3])).map(|_| topic(dice)).collect();
    if topics.len() > 1 {
        // Vltava rejects two names in one request that collide in metrics, but Kafka only if one already exists.
        topics.retain(|topic| topic.name != names[3]);
    }
    let validate_only = dice.one_in(6);
    let request = CreateTopicsRequest { topics, timeout_ms: 10_000, validate_only, ..CreateTopicsRequest::default() };
    let version = dice.version(2..=7);
    // Topic ids are assigned by the broker, and are recorded from a response version that has them.
    let Some(response) = side.call(version, &request) else { return };
    if validate_only {
        // Each broker generates an id that no topic gets.
        response.topics.iter().for_each(|topic| side.set_name(topic.topic_id, "no topic's id"));
        return;
    }
    for topic in response.topics.iter().filter(|topic| topic.error_code.is_ok()) {
        let requested = request.topics.iter().find(|requested| requested.name == topic.name);
        let count = requested.map_or(1, |requested| match requested.assignments.len() {
            0 => requested.num_partitions.max(1),
            count => i32::try_from(count).expect("few partitions"),
        });
        wait_for_topic(side, &topic.name, count);
        created.push(topic.name.clone());
    }
}

fn grow(side: &mut Side, dice: &mut Dice, names: &[Text]) {
    let assignments: [Option<&[&[i32]]>; 6] = [None, None, None, Some(&[&[0]]), Some(&[&[7]]), Some(&[&[0], &[0]])];
    let assignment = |ids: &&[i32]| CreatePartitionsAssignment { broker_ids: ids.to_vec(), ..Default::default() };
    let topic = CreatePartitionsTopic {
        name: dice.pick(names),
        count: dice.pick(&[0, 1, 2, 4, -1]),
        assignments: dice.pick(&assignments).map(|lists| lists.iter().map(assignment).collect()),
        ..CreatePartitionsTopic::default()
    };
    let (name, count, validate_only) = (topic.name.clone(), topic.count, dice.one_in(5));
    let topics = if dice.one_in(10) { vec![topic.clone(), topic] } else { vec![topic] };
    let request = CreatePartitionsRequest { topics, timeout_ms: 10_000, validate_only, ..Default::default() };
    let response = side.call(dice.version(0..=3), &request);
    if !validate_only && response.is_some_and(|response| response.results.iter().all(|one| one.error_code.is_ok())) {
        wait_for_topic(side, &name, count);
    }
}

fn delete(side: &mut Side, dice: &mut Dice, names: &[Text], created: &mut Vec<Text>) {
    let version = dice.version(1..=6);
    let name = dice.pick(names);
    let by_id = dice.one_in(3);
    let topic = DeleteTopicState {
        name: (!by_id || dice.one_in(8)).then(|| name.clone()),
        topic_id: if by_id { side.topic_id(&name) } else { Uuid::ZERO },
        ..DeleteTopicState::default()
    };
    let topics = if dice.one_in(10) { vec![topic.clone(), topic] } else { vec![topic] };
    let request = DeleteTopicsRequest {
        topics,
        topic_names: vec![name.clone()],
        timeout_ms: 10_000,
        ..DeleteTopicsRequest::default()
    };
    let response = side.call(version, &request);
    if response.is_some_and(|response| response.responses.iter().all(|one| one.error_code.is_ok())) {
        created.retain(|one| *one != name);
        let request = of_names(&[name]);
        side.wait_until(12, &request, |response| response.topics.iter().all(|topic| !topic.error_code.is_ok()));
    }
}

fn of_names(names: &[Text]) -> MetadataRequest {
    let topic = |name: &Text| MetadataRequestTopic { name: Some(name.clone()), ..MetadataRequestTopic::default() };
    MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

fn metadata(side: &mut Side, dice: &mut Dice, names: &[Text]) {
    let mut request = of_names(names);
    let version = dice.version(4..=13);
    request.include_topic_authorized_operations = dice.one_in(3);
    request.include_cluster_authorized_operations = dice.one_in(3);
    if version >= 12 && dice.one_in(3) {
        for topic in request.topics.iter_mut().flatten() {
            topic.topic_id = side.topic_id(topic.name.as_deref().unwrap_or_default());
            topic.name = None;
        }
    }
    side.call(version, &request);
}

fn describe(side: &mut Side, dice: &mut Dice, names: &[Text]) {
    let topic = |name: &Text| TopicRequest { name: name.clone(), ..Default::default() };
    let cursor = dice.one_in(3).then(|| Cursor {
        topic_name: dice.pick(names),
        partition_index: dice.pick(&[0, 1, -1, 9]),
        ..Cursor::default()
    });
    let request = DescribeTopicPartitionsRequest {
        topics: names.iter().map(topic).collect(),
        response_partition_limit: dice.pick(&[2000, 1, 2, 0, -1]),
        cursor,
        ..DescribeTopicPartitionsRequest::default()
    };
    side.call(0, &request);
}

fn elect(side: &mut Side, dice: &mut Dice, names: &[Text]) {
    let partitions = vec![0, dice.pick(&[1, 9])];
    let topic = TopicPartitions { topic: dice.pick(names), partitions: partitions.clone(), ..Default::default() };
    let request = ElectLeadersRequest {
        election_type: dice.pick(&[0, 1, 2]),
        topic_partitions: Some(vec![topic]),
        timeout_ms: 5000,
        ..ElectLeadersRequest::default()
    };
    side.call(dice.version(0..=2), &request);
    let topic = ListPartitionReassignmentsTopics {
        name: dice.pick(names),
        partition_indexes: partitions,
        ..ListPartitionReassignmentsTopics::default()
    };
    let request =
        ListPartitionReassignmentsRequest { topics: Some(vec![topic]), timeout_ms: 5000, ..Default::default() };
    side.call(0, &request);
}
