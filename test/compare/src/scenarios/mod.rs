//! The scenarios (`--story`). Each is a seeded sequence of client requests, including edge cases.

/// A protocol message with the given fields, and defaults for the others.
macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        wire::$($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

mod any;
mod configs;
mod groups;
pub mod legacy;
mod offsets;
mod operators;
mod producers;
mod protocols;
mod records;
pub mod tiered;
mod topics;
mod transactions;

use crate::random::Dice;
use crate::side::Side;
use types::{ErrorCode, Text};
use wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::delete_topics_request::DeleteTopicState;
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::metadata_request::MetadataRequestTopic;
use wire::offset_fetch_request::OffsetFetchRequestGroup;
use wire::{
    CreateTopicsRequest, DeleteTopicsRequest, FindCoordinatorRequest, ListOffsetsRequest, ListOffsetsResponse,
    MetadataRequest, OffsetFetchRequest, ProduceRequest,
};

pub type Scenario = fn(&mut Side, &mut Dice);

/// With this replica id, the latest offset is the log end offset instead of the high watermark.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The scenario that restarts the brokers.
pub const RELOADS: &str = "reloads";

pub const SCENARIOS: [(&str, Scenario); 14] = [
    ("records", records::run),
    ("offsets", offsets::run),
    ("producers", producers::run),
    ("groups", groups::run),
    ("transactions", transactions::run),
    ("timeouts", transactions::run_timeout),
    ("topics", topics::run),
    ("configs", configs::run),
    ("operators", operators::run),
    ("any", any::run),
    ("consumer-groups", protocols::consumer::run),
    ("share-groups", protocols::share::run),
    ("streams-groups", protocols::streams::run),
    (RELOADS, protocols::reload::run),
];

/// A past timestamp, which cannot be mistaken for the current time in a response.
const PAST_MS: i64 = 1_600_000_000_000;

/// Creates a topic and waits until its partitions are available.
fn make_topic(side: &mut Side, name: &Text, partitions: i32, configs: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: Text::from(*name),
        value: Some(Text::from(*value)),
        ..CreatableTopicConfig::default()
    };
    let topic = CreatableTopic {
        name: name.clone(),
        num_partitions: partitions,
        replication_factor: 1,
        // Retention would otherwise delete the old records during a scenario.
        configs: configs.iter().chain(&[("retention.ms", "-1")]).map(config).collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..CreateTopicsRequest::default() };
    side.call_unrecorded(7, &request);
    wait_for_topic(side, name, partitions);
}

/// Waits until a topic's leaders serve requests, and records its id.
fn wait_for_topic(side: &mut Side, name: &Text, partitions: i32) {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(name.clone()), ..MetadataRequestTopic::default() }]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let count = usize::try_from(partitions).unwrap_or_default();
    side.wait_until(12, &request, |response| {
        response.topics.iter().all(|topic| topic.error_code.is_ok() && topic.partitions.len() == count)
    });
    side.wait_until(7, &latest_offsets(name, 0..partitions), |response| {
        response.topics.iter().flat_map(|topic| &topic.partitions).all(|partition| partition.error_code.is_ok())
    });
    if let Some(response) = side.call_unrecorded(12, &request) {
        response.topics.iter().for_each(|topic| side.learn_topic(name, topic.topic_id));
    }
}

/// Waits until consumers see what a request with `acks=1` has written. Vltava's high watermark waits for the disk.
fn wait_for_commit(side: &mut Side, request: &ProduceRequest) {
    let ends = |response: &ListOffsetsResponse| {
        Vec::from_iter(response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.offset))
    };
    for topic in request.topic_data.iter().filter(|_| request.acks == 1) {
        let committed = latest_offsets(&topic.name, topic.partition_data.iter().map(|partition| partition.index));
        let appended = ListOffsetsRequest { replica_id: DEBUGGING_REPLICA_ID, ..committed.clone() };
        if let Some(appended) = side.call_unrecorded(7, &appended) {
            side.wait_until(7, &committed, |response| ends(response) == ends(&appended));
        }
    }
}

fn latest_offsets(name: &Text, partitions: impl Iterator<Item = i32>) -> ListOffsetsRequest {
    let partition = |partition_index| ListOffsetsPartition { partition_index, timestamp: -1, ..Default::default() };
    let topic =
        ListOffsetsTopic { name: name.clone(), partitions: partitions.map(partition).collect(), ..Default::default() };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..ListOffsetsRequest::default() }
}

/// Deletes a topic at the end of its scenario.
fn drop_topic(side: &mut Side, name: &Text) {
    let topic = DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..DeleteTopicsRequest::default() };
    side.call_unrecorded(6, &request);
}

/// Waits until a group's coordinator has loaded.
fn wait_for_coordinator(side: &mut Side, group: &Text) {
    let find = FindCoordinatorRequest { coordinator_keys: vec![group.clone()], ..FindCoordinatorRequest::default() };
    side.wait_until(4, &find, |response| response.coordinators.iter().all(|one| one.error_code.is_ok()));
    let wanted = OffsetFetchRequestGroup { group_id: group.clone(), ..OffsetFetchRequestGroup::default() };
    let offsets = OffsetFetchRequest { groups: vec![wanted], ..OffsetFetchRequest::default() };
    side.wait_until(8, &offsets, |response| {
        let busy =
            [ErrorCode::NOT_COORDINATOR, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, ErrorCode::COORDINATOR_NOT_AVAILABLE];
        response.groups.iter().all(|group| !busy.contains(&group.error_code))
    });
}
