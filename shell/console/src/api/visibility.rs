//! Finds the records of aborted and pending transactions among those that a page shows. A consumer cannot tell them from
//! others, so this takes further fetches, which a search does not wait for.

use super::lookup;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::session::all;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::batches::{FetchBatches, Visibility};
use vltava_client::{ErrorCode, Offset, PartitionIndex, Topic};

const RECORDS_MAX: usize = 200;
const PARTITIONS_AT_ONCE: usize = 8;
/// A throttled fetch, or one from the bucket, may return nothing at first.
const EMPTY_FETCHES_MAX: usize = 5;

pub async fn describe(call: &Call) -> Outcome {
    let topic = lookup::topic(call, call.params.text("topic")?).await?;
    let mut wanted = BTreeMap::<i32, BTreeSet<i64>>::new();
    for (count, entry) in call.params.text("offsets")?.split(',').enumerate() {
        let pair =
            entry.split_once(':').and_then(|(partition, offset)| partition.parse().ok().zip(offset.parse().ok()));
        let invalid = || ApiError::invalid(format!("`offsets` must list up to {RECORDS_MAX} pairs PARTITION:OFFSET"));
        let (partition, offset) = pair.filter(|_| count < RECORDS_MAX).ok_or_else(invalid)?;
        wanted.entry(partition).or_default().insert(offset);
    }
    let mut records = BTreeMap::new();
    for chunk in Vec::from_iter(wanted).chunks(PARTITIONS_AT_ONCE) {
        let lookups = chunk.iter().map(|(index, offsets)| look_up(call, &topic, PartitionIndex(*index), offsets));
        for found in all(lookups).await {
            records.extend(found?);
        }
    }
    Ok(Reply::Json(json!({ "records": records })))
}

async fn look_up(
    call: &Call,
    topic: &Topic,
    index: PartitionIndex,
    offsets: &BTreeSet<i64>,
) -> Result<Vec<(String, &'static str)>, ApiError> {
    let leader = topic.partition(index).and_then(|it| Some((it.leader?, it.leader_epoch)));
    let (leader, leader_epoch) =
        leader.ok_or_else(|| ApiError::unavailable(format!("partition {index} has no leader")))?;
    let (mut found, mut batches, mut empty_fetches) = (Vec::new(), Vec::<(Offset, Visibility)>::new(), 0);
    for offset in offsets.iter().copied().map(Offset) {
        let state = loop {
            match batches.iter().find(|(end, _)| *end > offset) {
                Some((_, Visibility::Committed)) => break "committed",
                Some((_, Visibility::Aborted)) => break "aborted",
                Some((_, Visibility::Pending)) => break "pending",
                None if empty_fetches == EMPTY_FETCHES_MAX => break "unknown",
                None => {}
            }
            let fetch =
                FetchBatches { partition: (topic.name.clone(), index), topic_id: topic.id, leader_epoch, offset };
            batches = match call.client().fetch_visibility(leader, fetch).await {
                Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => break "deleted",
                result => result.doing("reading records")?,
            };
            empty_fetches += usize::from(batches.last().is_none_or(|(end, _)| *end <= offset));
        };
        found.push((format!("{index}:{offset}"), state));
    }
    Ok(found)
}
