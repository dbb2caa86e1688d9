//! Lists groups with their lag. Offsets are fetched from each coordinator in batches, never group by group.

use super::lookup;
use crate::call::Call;
use crate::error::ApiError;
use crate::reply::{Outcome, Reply};
use operations::group_offsets::{GroupOffsets, Position, Positions, positions_of};
use operations::session::all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ListedGroup, NodeId, OffsetAt, Overview, Spot, Text};

/// A group and its coordinator.
type Listed = (NodeId, ListedGroup);

pub async fn list(call: &Call) -> Outcome {
    let (is_wanted, wanted_type) =
        (call.params.search()?, call.params.choice("type", &["all", "classic", "consumer", "share", "streams"])?);
    let (metadata, mut groups) = tokio::try_join!(lookup::metadata(call), listed(call))?;
    groups.retain(|(_, group)| is_wanted(&group.id) && ["all", type_name(group)].contains(&wanted_type));
    let page = call.params.page(&groups)?;
    let mut positions = positions(call, &metadata, page, |_| true).await;
    let rows: Vec<_> = page.iter().map(|(_, group)| (group, positions.remove(group.id.as_str()))).collect();
    Ok(Reply::Json(json!({ "total": groups.len(), "groups": summaries(call, &metadata, &rows).await })))
}

/// The groups that have offsets in a topic, with their lag in it.
pub async fn of_topic(call: &Call) -> Outcome {
    let topic = lookup::topic(call, call.params.text("topic")?).await?;
    let groups = listed(call).await?;
    // Offsets in topics that the metadata lacks are left out.
    let metadata = Overview { cluster_id: None, controller: None, brokers: Vec::new(), topics: vec![topic] };
    let mut positions = positions(call, &metadata, &groups, |spot| spot.0 == metadata.topics[0].name).await;
    positions.retain(|_, positions| !positions.is_empty());
    let rows = groups.iter().filter_map(|(_, group)| Some((group, Some(positions.remove(group.id.as_str())?))));
    let rows: Vec<_> = rows.collect();
    Ok(Reply::Json(
        json!({ "total": rows.len(), "groups": summaries(call, &metadata, call.params.page(&rows)?).await }),
    ))
}

/// Sorted by id.
async fn listed(call: &Call) -> Result<Vec<Listed>, ApiError> {
    let brokers = lookup::brokers(call).await?;
    let mut groups = lookup::from_each(call, &brokers, "groups", |node| call.client().groups_on(node)).await?;
    groups.sort_by(|(_, one), (_, other)| one.id.cmp(&other.id));
    groups.dedup_by(|(_, one), (_, other)| one.id == other.id);
    Ok(groups)
}

fn type_name(group: &ListedGroup) -> &str {
    group.group_type().map_or(&group.kind, |group_type| group_type.name())
}

async fn positions(
    call: &Call,
    metadata: &Overview,
    groups: &[Listed],
    is_wanted: impl Fn(&Spot) -> bool,
) -> BTreeMap<Text, Positions> {
    let (mut by_coordinator, mut shares) = (BTreeMap::<NodeId, Vec<Text>>::new(), Vec::new());
    for (node, group) in groups {
        match GroupOffsets::of_listed(group).is_share {
            true => shares.push(group.clone()),
            false => by_coordinator.entry(*node).or_default().push(group.id.as_str().into()),
        }
    }
    let names = metadata.topics.iter().map(|topic| (topic.id, topic.name.clone())).collect();
    let requests = by_coordinator.iter().map(|(node, ids)| call.client().committed_offsets_on(*node, ids, &names));
    let (committed, of_shares) = tokio::join!(all(requests), positions_of(call, &shares));
    let mut positions: BTreeMap<Text, Positions> =
        shares.iter().map(|group| group.id.as_str().into()).zip(of_shares).collect();
    positions.values_mut().for_each(|positions| positions.retain(|spot, _| is_wanted(spot)));
    for (node, result) in by_coordinator.keys().zip(committed) {
        let groups = result.inspect_err(|error| {
            call.warn(&format!("the offsets of the groups on broker {node} are missing: {error}"))
        });
        for (id, offsets) in groups.into_iter().flatten().filter(|(_, offsets)| !offsets.is_empty()) {
            let wanted = offsets.into_iter().filter(|(spot, _)| is_wanted(spot));
            positions.insert(
                id,
                wanted.map(|(spot, offset)| (spot, Position { offset: Some(offset), lag: None })).collect(),
            );
        }
    }
    positions
}

async fn summaries(call: &Call, metadata: &Overview, rows: &[(&ListedGroup, Option<Positions>)]) -> Value {
    let consumed: BTreeSet<&Text> =
        rows.iter().flat_map(|(_, positions)| positions.iter().flatten()).map(|((topic, _), _)| topic).collect();
    let ends =
        lookup::offsets(call, metadata.topics.iter().filter(|topic| consumed.contains(&topic.name)), OffsetAt::Latest)
            .await;
    let summary = |(group, positions): &(&ListedGroup, Option<Positions>)| {
        let is_share = GroupOffsets::of_listed(group).is_share;
        let lags = positions.iter().flatten().map(|(spot, position)| lag(is_share, position, ends.get(spot).copied()));
        let lags: Option<Vec<i64>> = lags.collect();
        let topics: BTreeSet<&str> = positions.iter().flatten().map(|((topic, _), _)| topic.as_str()).collect();
        json!({
            "group": group.id, "type": type_name(group), "state": group.state,
            "lag": lags.filter(|lags| !lags.is_empty()).map(|lags| lags.into_iter().fold(0, i64::saturating_add)),
            "topic_count": topics.len(), "topics": topics.into_iter().take(3).collect::<Value>(),
        })
    };
    rows.iter().map(summary).collect()
}

/// A share group completes records out of order, so only its coordinator knows its lag.
pub fn lag(is_share: bool, position: &Position, end: Option<i64>) -> Option<i64> {
    if is_share { position.lag } else { Some(end?.saturating_sub(position.offset?.0).max(0)) }
}
