//! Lists groups with their lag. Offsets are fetched from each coordinator in batches, never group by group.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::group_offsets::{GroupOffsets, Position, Positions, assignments_of, positions_of};
use operations::names::CONSUMER_OFFSETS;
use operations::session::all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ListedGroup, NodeId, PartitionIndex, Text, Topic};

/// A group and its coordinator.
type Listed = (NodeId, ListedGroup);

pub async fn list(call: &Call) -> Outcome {
    let (is_wanted, wanted_type) =
        (call.params.search()?, call.params.choice("type", &["all", "classic", "consumer", "share", "streams"])?);
    let mut groups = listed(call).await?;
    groups.retain(|(_, group)| is_wanted(&group.id) && (wanted_type == "all" || wanted_type == group.type_name()));
    sort(&mut groups);
    let page = call.params.page(&groups)?;
    let listed = Vec::from_iter(page.iter().map(|(_, group)| group));
    let (mut positions, assignments) = tokio::join!(positions(call, page, None), assignments_of(call, &listed));
    for (group, assigned) in listed.iter().zip(assignments) {
        // Without an offset, such a partition makes the lag incomplete.
        let Some(positions) = positions.get_mut(group.id.as_str()) else { continue };
        for partition in assigned {
            positions.entry(partition).or_default();
        }
    }
    let topics = consumed_topics(call, &positions).await?;
    let exists: BTreeSet<&Text> = topics.iter().map(|topic| &topic.name).collect();
    positions.values_mut().for_each(|positions| positions.retain(|(topic, _), _| exists.contains(topic)));
    Ok(Reply::Json(json!({ "total": groups.len(), "groups": summaries(call, &topics, page, positions).await })))
}

/// The groups that have offsets in a topic, with their lag in it.
pub async fn of_topic(call: &Call) -> Outcome {
    let (topic, mut groups) = tokio::try_join!(lookup::topic(call, call.params.text("topic")?), listed(call))?;
    let mut positions = positions(call, &groups, Some(&topic.name)).await;
    positions.retain(|_, positions| !positions.is_empty());
    groups.retain(|(_, group)| positions.contains_key(group.id.as_str()));
    sort(&mut groups);
    let page = call.params.page(&groups)?;
    Ok(Reply::Json(json!({ "total": groups.len(), "groups": summaries(call, &[topic], page, positions).await })))
}

async fn listed(call: &Call) -> Result<Vec<Listed>, ApiError> {
    let mut groups = lookup::from_each(call, "groups", CONSUMER_OFFSETS, |node| call.client().groups_on(node)).await?;
    groups.retain(|(_, group)| !operations::mirror::is_checkpoint_group(&group.id));
    Ok(groups)
}

/// A group whose coordinator is changing can be listed twice.
fn sort(groups: &mut Vec<Listed>) {
    groups.sort_by(|(_, one), (_, other)| one.id.cmp(&other.id));
    groups.dedup_by(|(_, one), (_, other)| one.id == other.id);
}

/// The topics of these positions that still exist.
async fn consumed_topics(call: &Call, positions: &BTreeMap<Text, Positions>) -> Result<Vec<Topic>, ApiError> {
    let names: BTreeSet<&Text> = positions.values().flatten().map(|((topic, _), _)| topic).collect();
    let metadata = call.client().overview_of(names.into_iter().cloned().collect()).await.doing("describing topics")?;
    Ok(metadata.topics.into_iter().filter(|topic| !topic.partitions.is_empty()).collect())
}

/// In one topic, or in all.
async fn positions(call: &Call, groups: &[Listed], topic: Option<&Text>) -> BTreeMap<Text, Positions> {
    let (mut by_coordinator, mut shares) = (BTreeMap::<NodeId, Vec<Text>>::new(), Vec::new());
    for (node, group) in groups {
        match GroupOffsets::of_listed(group).is_share {
            true => shares.push(group.clone()),
            false => by_coordinator.entry(*node).or_default().push(group.id.as_str().into()),
        }
    }
    let requests = by_coordinator.iter().map(|(node, ids)| call.client().committed_offsets_on(*node, ids, topic));
    let (committed, of_shares) = tokio::join!(all(requests), positions_of(call, &shares));
    let mut positions: BTreeMap<Text, Positions> =
        shares.iter().map(|group| group.id.as_str().into()).zip(of_shares).collect();
    positions
        .values_mut()
        .for_each(|positions| positions.retain(|(name, _), _| topic.is_none_or(|topic| topic == name)));
    for (node, result) in by_coordinator.keys().zip(committed) {
        let groups = result.inspect_err(|error| {
            call.warn(&format!("the offsets of the groups on broker {node} are missing: {error}"))
        });
        for (id, offsets) in groups.into_iter().flatten() {
            positions.insert(
                id,
                offsets
                    .into_iter()
                    .map(|(topic_partition, offset)| (topic_partition, Position { offset: Some(offset), lag: None }))
                    .collect(),
            );
        }
    }
    positions
}

async fn summaries(call: &Call, topics: &[Topic], page: &[Listed], mut by_group: BTreeMap<Text, Positions>) -> Value {
    let (starts, ends) = lookup::bounds(call, topics).await;
    let summary = |(_, group): &Listed| {
        let positions = by_group.remove(group.id.as_str());
        let is_share = GroupOffsets::of_listed(group).is_share;
        let lags = positions
            .iter()
            .flatten()
            .filter(|(_, position)| is_share || position.offset.is_some())
            .map(|(at, position)| position.remaining(is_share, starts.get(at).copied(), ends.get(at).copied()));
        let lags: Option<Vec<i64>> = lags.collect();
        let topics: BTreeSet<&str> = positions.iter().flatten().map(|((topic, _), _)| topic.as_str()).collect();
        let of_topic = |name: &&str| {
            ends.range((Text::from(*name), PartitionIndex(0))..=(Text::from(*name), PartitionIndex(i32::MAX)))
        };
        let has_position = |partition| positions.as_ref().and_then(|it| it.get(partition)?.offset).is_some();
        let is_complete = lags.is_some()
            && topics.iter().flat_map(of_topic).all(|(partition, end)| *end == 0 || has_position(partition));
        json!({
            "lag_complete": is_complete,
            "group": group.id, "type": group.type_name(), "state": group.state,
            "lag": lags.filter(|lags| !lags.is_empty()).map(|lags| lags.into_iter().fold(0, i64::saturating_add)),
            "topic_count": topics.len(), "topics": topics.into_iter().take(3).collect::<Value>(),
        })
    };
    page.iter().map(summary).collect()
}
