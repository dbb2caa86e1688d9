//! The group protocols of Kafka 4: consumer, share and streams groups, their timeouts, and coordinator reloads.

#![expect(clippy::needless_update, reason = "`message!` does not know whether all fields are given")]

pub mod consumer;
pub mod reload;
pub mod share;
pub mod streams;

use super::groups;
use crate::random::Dice;
use crate::side::Side;
use std::collections::BTreeMap;
use types::Text;

// Types of config resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

/// A session timeout that a scenario can wait for, with a heartbeat interval below it.
const SHORT_SESSION: [(&str, &str); 2] = [("session.timeout.ms", "300"), ("heartbeat.interval.ms", "100")];

/// Sets dynamic configs, or deletes those without a value, and waits until the broker describes them so.
fn configure(side: &mut Side, resource_type: i8, resource: &Text, configs: &[(&str, Option<&str>)]) {
    let change = |(name, value): &(&str, Option<&str>)| {
        message!(incremental_alter_configs_request::AlterableConfig {
            name: Text::from(*name),
            config_operation: i8::from(value.is_none()),
            value: value.map(Text::from),
        })
    };
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type,
        resource_name: resource.clone(),
        configs: configs.iter().map(change).collect(),
    })];
    side.call(1, &message!(IncrementalAlterConfigsRequest { resources }));
    let resources = vec![message!(describe_configs_request::DescribeConfigsResource {
        resource_type,
        resource_name: resource.clone(),
        configuration_keys: Some(configs.iter().map(|(name, _)| Text::from(*name)).collect()),
    })];
    side.wait_until(4, &message!(DescribeConfigsRequest { resources }), |response| {
        // Sources 4 and 5 are the static and default values.
        let described = response.results.iter().flat_map(|result| &result.configs);
        let dynamic: Vec<_> = described.filter(|config| ![4, 5].contains(&config.config_source)).collect();
        configs.iter().all(|(name, value)| {
            dynamic.iter().find(|config| config.name == *name).and_then(|config| config.value.as_deref()) == *value
        })
    });
    // Kafka describes a value slightly before its coordinator applies it.
    std::thread::sleep(std::time::Duration::from_millis(30));
}

/// Kafka serves a new partition before it notifies its coordinators. It publishes metadata changes one at a time, so
/// they have been notified once a later change is visible.
fn publish_to_coordinators(side: &mut Side) {
    let group = side.name("barrier");
    for value in [Some("50000"), None] {
        configure(side, GROUP, &group, &[("consumer.session.timeout.ms", value)]);
    }
}

/// Runs `heartbeat` under a short session timeout, so that only the member who sends it expires.
fn with_short_session(side: &mut Side, group: &Text, protocol: &str, heartbeat: impl FnOnce(&mut Side)) {
    let [session, interval] = SHORT_SESSION.map(|(name, _)| format!("{protocol}.{name}"));
    let short = [(&*session, Some(SHORT_SESSION[0].1)), (&*interval, Some(SHORT_SESSION[1].1))];
    configure(side, GROUP, group, &short);
    heartbeat(side);
    configure(side, GROUP, group, &[(&session, None), (&interval, None)]);
}

/// A member's identity in an offset request.
struct Committer<'a> {
    group: &'a Text,
    member: &'a Text,
    epoch: i32,
}

/// Commits or fetches offsets, with the member's epoch or a wrong one.
fn use_offsets(side: &mut Side, dice: &mut Dice, committer: &Committer, topic: &Text) {
    let (group_id, name, topic_id) = (committer.group.clone(), topic.clone(), side.topic_id(topic));
    let (member_id, epoch) = match dice.range(0, 9) {
        0 => (Text::from("unknown"), committer.epoch),
        1 => (Text::default(), -1),
        2 => (committer.member.clone(), committer.epoch + 1),
        3 | 4 => (committer.member.clone(), committer.epoch - 1),
        _ => (committer.member.clone(), committer.epoch),
    };
    let (partition_index, committed_offset) = (dice.pick(&[0, 1, 2]), dice.range(0, 99));
    if dice.one_in(3) {
        let partition_indexes = vec![0, 1, 2];
        let topics =
            Some(vec![message!(offset_fetch_request::OffsetFetchRequestTopics { name, topic_id, partition_indexes })]);
        let groups = vec![message!(offset_fetch_request::OffsetFetchRequestGroup {
            group_id,
            member_id: (epoch != -1).then_some(member_id),
            member_epoch: epoch,
            topics,
        })];
        side.call(dice.version(8..=10), &message!(OffsetFetchRequest { groups }));
        return;
    }
    let partitions =
        vec![message!(offset_commit_request::OffsetCommitRequestPartition { partition_index, committed_offset })];
    let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name, topic_id, partitions })];
    let request = message!(OffsetCommitRequest { group_id, member_id, generation_id_or_member_epoch: epoch, topics });
    side.call(dice.version(8..=10), &request);
}

/// A request that any type of group may get, including those of the other protocols.
fn administer(side: &mut Side, dice: &mut Dice, group: &Text, topic: &Text) {
    let (group_id, group_ids) = (group.clone(), vec![group.clone(), side.name("no group")]);
    match dice.range(0, 3) {
        0 => groups::list(side, dice, group),
        1 => drop(side.call(dice.version(0..=6), &message!(DescribeGroupsRequest { groups: group_ids }))),
        2 => {
            let partitions = vec![wire::offset_delete_request::OffsetDeleteRequestPartition { partition_index: 0 }];
            let topics =
                vec![wire::offset_delete_request::OffsetDeleteRequestTopic { name: topic.clone(), partitions }];
            side.call(0, &wire::OffsetDeleteRequest { group_id, topics });
        }
        _ => {
            macro_rules! compare_errors {
                ($version:literal, $request:ident) => {
                    let response = side.call($version, &message!($request { group_ids: group_ids.clone() }));
                    let groups = response.into_iter().flat_map(|response| response.groups);
                    side.keep_only(&groups.map(|it| (it.group_id, it.error_code)).collect::<BTreeMap<_, _>>());
                };
            }
            compare_errors!(1, ConsumerGroupDescribeRequest);
            compare_errors!(1, ShareGroupDescribeRequest);
            compare_errors!(0, StreamsGroupDescribeRequest);
        }
    }
}

fn delete_group(side: &mut Side, group: &Text) {
    side.call(2, &message!(DeleteGroupsRequest { groups_names: vec![group.clone()] }));
}
