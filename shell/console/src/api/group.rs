//! Describes one group of any type: its members, their assignments, and its lag in records and in seconds.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::records::reader::Reader;
use crate::records::selection::Ranges;
use crate::reply::{Outcome, Reply};
use crate::sessions::Denial;
use axum::http::StatusCode;
use operations::group_offsets::GroupOffsets;
use operations::session::SHORT_TIMEOUT;
use operations::text::task_ids;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ErrorCode, GroupDescription, GroupType, MemberDescription, Tasks, TopicPartition};

/// The lag in seconds costs a fetch, so it is read for this many partitions, those with the most lag.
const TIMED_PARTITIONS_MAX: usize = 64;
const MEMBERS_MAX: usize = 500;

pub async fn describe(call: &Call) -> Outcome {
    let group = find(call).await?;
    let offsets = GroupOffsets::new(&group.id, group.group_type);
    let positions = offsets.read(call).await?;
    let mut owners: BTreeMap<&TopicPartition, Vec<&str>> =
        positions.keys().map(|topic_partition| (topic_partition, Vec::new())).collect();
    for member in &group.members {
        member
            .assignment
            .iter()
            .for_each(|topic_partition| owners.entry(topic_partition).or_default().push(&member.client_id));
    }
    let names = BTreeSet::from_iter(owners.keys().map(|(topic, _)| topic.clone()));
    let topics =
        call.client().overview_of(names.iter().cloned().collect()).await.doing("describing the group's topics")?.topics;
    let (starts, ends) = lookup::bounds(call, &topics).await;
    let lag = |topic_partition: &TopicPartition| {
        let [start, end] = [&starts, &ends].map(|offsets| offsets.get(topic_partition).copied());
        positions.get(topic_partition)?.remaining(offsets.is_share, start, end)
    };
    let mut lagging: Vec<&TopicPartition> =
        positions.keys().filter(|topic_partition| lag(topic_partition) > Some(0)).collect();
    lagging.sort_by_key(|topic_partition| std::cmp::Reverse(lag(topic_partition)));
    let unread = lagging.iter().take(TIMED_PARTITIONS_MAX).filter_map(|topic_partition| {
        let first = positions[*topic_partition].offset?.0.max(starts.get(*topic_partition).copied().unwrap_or(0));
        Some(((*topic_partition).clone(), first..*ends.get(*topic_partition)?))
    });
    let ages = ages(call, &group.id, unread.collect()).await;
    let seconds = |topic_partition: &TopicPartition| {
        if lag(topic_partition) == Some(0) { Some(0) } else { ages.get(topic_partition).copied() }
    };
    let partitions = Vec::from_iter(&owners);
    let rows = call.params.page(&partitions)?.iter().map(|(topic_partition, clients)| {
        let offset = positions.get(*topic_partition).and_then(|position| position.offset).map(|offset| offset.0);
        json!({
            "topic": topic_partition.0.as_str(), "partition": topic_partition.1.0,
            "offset": offset, "end_offset": ends.get(*topic_partition),
            "lag": lag(topic_partition), "lag_seconds": seconds(topic_partition), "clients": clients,
        })
    });
    let lags: Vec<i64> = positions.keys().filter_map(lag).collect();
    let uncommitted =
        Vec::from_iter(topics.iter().flat_map(lookup::partitions).filter(|it| !positions.contains_key(it)));
    let uncommitted_records: Option<i64> =
        uncommitted.iter().map(|it| Some((ends.get(it)? - starts.get(it)?).max(0))).sum();
    let is_complete = lags.len() == positions.len() && uncommitted_records == Some(0);
    Ok(Reply::Json(json!({
        "group": group.id, "type": group.group_type.name(), "state": group.state, "assignor": group.assignor, "epoch": group.epoch,
        "time": call.client().wall().0,
        "lag": (!lags.is_empty()).then(|| lags.iter().copied().fold(0, i64::saturating_add)),
        "lag_complete": is_complete, "uncommitted_records": uncommitted_records,
        "lag_seconds": if lagging.is_empty() { lags.first().copied().filter(|_| is_complete) } else { ages.values().max().copied() },
        "topics": names.iter().map(|name| name.as_str()).collect::<Value>(),
        "member_count": group.members.len(),
        "members": group.members.iter().take(MEMBERS_MAX).map(|known| member(known, group.group_type)).collect::<Value>(),
        "partition_count": partitions.len(), "partitions": rows.collect::<Value>(),
    })))
}

pub async fn find(call: &Call) -> Result<GroupDescription, ApiError> {
    let id = call.params.text("group")?;
    match call.client().describe_group(id).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
            Err(ApiError::missing(format!("group `{id}` does not exist")))
        }
        result => result.doing(format!("describing group `{id}`")),
    }
}

pub async fn delete(call: &Call) -> Outcome {
    let id = call.params.text("group")?;
    call.params.confirm(id)?;
    call.client().delete_group(id).await.doing(format!("deleting group `{id}`"))?;
    Ok(Reply::Json(json!({ "group": id })))
}

/// The age in seconds of the first record in each range. It needs `Read` on the topic and a free slot, and is left out otherwise.
async fn ages(call: &Call, group: &str, ranges: Ranges) -> BTreeMap<TopicPartition, i64> {
    let (mut ages, denial) = (BTreeMap::new(), Denial::GroupRecords(group.to_owned()));
    if ranges.is_empty() || call.connection.denials.contains(&denial) {
        return ages;
    }
    let Ok(_slot) = call.console.take_slot(call.session.owner()) else { return ages };
    let mut reader = call.connection.lag_consumer.take().map_or_else(|| Reader::new(call, usize::MAX, 10), Reader::of);
    let now = call.client().wall().0;
    let note = |topic_partition, record: vltava_client::ConsumedRecord| {
        if record.timestamp.0 >= 0 {
            ages.insert(topic_partition, now.saturating_sub(record.timestamp.0).max(0) / 1000);
        }
    };
    let result = tokio::time::timeout(SHORT_TIMEOUT, reader.first_records(ranges, note)).await;
    if matches!(&result, Ok(Err(error)) if error.status == StatusCode::FORBIDDEN) {
        call.connection.denials.insert(denial);
    } else if matches!(result, Ok(Ok(()))) && reader.assign(Ranges::new()).await.is_ok() {
        call.connection.lag_consumer.set(Some(reader.consumer));
    }
    ages
}

fn member(member: &MemberDescription, group_type: GroupType) -> Value {
    let mut assignment: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partition) in &member.assignment {
        assignment.entry(topic).or_default().insert(partition.0);
    }
    let assignment: Value =
        assignment.into_iter().map(|(topic, partitions)| json!({ "topic": topic, "partitions": partitions })).collect();
    json!({
        "member": member.id, "instance": member.instance_id, "client": member.client_id, "host": member.host,
        "assignment": assignment, "tasks": (group_type == GroupType::Streams).then(|| tasks(&member.tasks)),
    })
}

fn tasks(tasks: &Tasks) -> Value {
    json!({ "active": task_ids(&tasks.active), "standby": task_ids(&tasks.standby) })
}
