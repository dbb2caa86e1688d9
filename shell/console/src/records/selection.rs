//! Turns the parameters of a search, tail or export into a range of offsets in each partition.

use super::cursor::{self, Cursor};
use crate::api::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use operations::text::{listed, name};
use std::collections::BTreeMap;
use std::ops::Range;
use vltava_client::{OffsetSpec, PartitionIndex, Timestamp, TopicId, TopicPartition};

pub type Ranges = BTreeMap<TopicPartition, Range<i64>>;

pub struct Selection {
    pub topic_id: TopicId,
    pub ranges: Ranges,
    /// The cursor's positions in unavailable partitions. Unless the next cursor keeps them, their records are skipped.
    pub postponed: Cursor,
}

/// `from` is `newest` (backwards from the end), `oldest`, `offset`, `time` or `end`. A cursor replaces that start.
pub async fn select(call: &Call, from: &str) -> Result<Selection, ApiError> {
    let params = &call.params;
    let mut topic = lookup::topic(call, params.text("topic")?).await?;
    if let Some(index) = params.optional_integer("partition", 0..=i32::MAX.into())?.map(PartitionIndex) {
        lookup::check_partition(&topic, index)?;
        topic.partitions.retain(|partition| partition.index == index);
    }
    let offset: Option<i64> = params.optional_integer("offset", 0..=i64::MAX)?;
    let time = params.optional_integer("timestamp", 0..=i64::MAX)?.map(Timestamp);
    if offset.is_some() != (from == "offset") || time.is_some() != (from == "time") {
        return Err(ApiError::invalid(
            "from=offset needs `offset`, from=time needs `timestamp`, and neither applies otherwise",
        ));
    }
    // Only the size of the request limits a cursor.
    let cursor = params
        .value("cursor")
        .filter(|value| *value != "")
        .map(|value| value.as_str().and_then(cursor::parse).ok_or_else(|| ApiError::invalid("`cursor` is malformed")))
        .transpose()?;
    // A tail also takes up partitions that were added, or offline, when it began.
    if let Some(cursor) = cursor.as_ref().filter(|_| from != "end") {
        topic.partitions.retain(|partition| cursor.contains_key(&partition.index.0));
    }
    let (starts, ends) = lookup::bounds(call, std::slice::from_ref(&topic)).await;
    let (available, offline): (Vec<TopicPartition>, Vec<TopicPartition>) = lookup::partitions(&topic)
        .partition(|topic_partition| starts.contains_key(topic_partition) && ends.contains_key(topic_partition));
    if let Some(names) = listed(offline.iter().map(name)) {
        let warning = format!("these partitions are unavailable, so their records are missing: {names}");
        if available.is_empty() {
            return Err(ApiError::unavailable(warning));
        }
        call.warn(&warning);
    }
    let at_time = match time.filter(|_| cursor.is_none()) {
        Some(time) => {
            call.client().list_offsets(available.clone(), OffsetSpec::Time(time)).await.doing("looking up the time")?
        }
        None => BTreeMap::new(),
    };
    let range = |topic_partition: TopicPartition| {
        let (start, end) = (starts[&topic_partition], ends[&topic_partition].max(starts[&topic_partition]));
        let resumed = cursor.as_ref().and_then(|cursor| cursor.get(&topic_partition.1.0)).copied();
        let first = match from {
            "oldest" => start,
            _ => offset.or(at_time.get(&topic_partition).copied().flatten().map(|offset| offset.0)).unwrap_or(end),
        };
        let position = resumed.unwrap_or(first).clamp(start, end);
        (topic_partition, if from == "newest" { start..position } else { position..end })
    };
    let postponed = offline.iter().filter_map(|(_, index)| Some((index.0, *cursor.as_ref()?.get(&index.0)?))).collect();
    Ok(Selection { topic_id: topic.id, ranges: available.into_iter().map(range).collect(), postponed })
}
