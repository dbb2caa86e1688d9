//! The state of tiered storage: which topics use it, and how far uploads are behind.

use super::lookup;
use crate::call::Call;
use crate::error::Doing;
use crate::reply::{Outcome, Reply};
use crate::sessions::Denial;
use operations::error::is_denial;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{Error, OffsetSpec, Text, Topic, TopicPartition};

const ENABLE: &str = "remote.storage.enable";
const LISTED_MAX: usize = 10;

pub struct Tiered {
    pub local_start: Option<i64>,
    /// `None` if nothing is uploaded yet.
    pub last_tiered: Option<i64>,
    /// The records that are not uploaded.
    pub upload_lag: i64,
}

/// The topics whose lag is unknown, and then those that are furthest behind.
pub async fn list(call: &Call) -> Outcome {
    let metadata = lookup::metadata(call).await?;
    let tiered = among(call, metadata.topics.iter().filter(|topic| !topic.is_internal).collect())
        .await
        .doing("describing topic configurations")?;
    let states = states(call, &tiered).await;
    let mut lags = Vec::from_iter(tiered.iter().map(|topic| (topic.name.as_str(), upload_lag(topic, &states))));
    lags.sort_by_key(|(topic, lag)| (lag.map(std::cmp::Reverse), *topic));
    let topics: Value =
        lags.iter().take(LISTED_MAX).map(|(topic, lag)| json!({ "topic": topic, "upload_lag": lag })).collect();
    let total = lags.iter().try_fold(0_i64, |sum, (_, lag)| Some(sum.saturating_add((*lag)?)));
    Ok(Reply::Json(json!({ "total": lags.len(), "upload_lag": total, "topics": topics })))
}

/// `None` unless it is known for every partition.
pub fn upload_lag(topic: &Topic, states: &BTreeMap<TopicPartition, Tiered>) -> Option<i64> {
    lookup::partitions(topic)
        .try_fold(0_i64, |sum, topic_partition| Some(sum.saturating_add(states.get(&topic_partition)?.upload_lag)))
}

/// The tiered ones of these topics, among those whose configuration the user may describe.
pub async fn among<'a>(call: &Call, mut topics: Vec<&'a Topic>) -> Result<Vec<&'a Topic>, Error> {
    let denials = &call.connection.denials;
    topics.retain(|topic| !denials.contains(&Denial::TopicConfigs(topic.name.to_string())));
    let names: Vec<Text> = topics.iter().map(|topic| topic.name.clone()).collect();
    let described = call.client().topic_configs(&names, &[Text::from_static(ENABLE)]).await?;
    for (name, _) in
        described.iter().filter(|(_, configs)| configs.as_ref().is_err_and(|refused| is_denial(refused.code)))
    {
        denials.insert(Denial::TopicConfigs(name.to_string()));
    }
    let is_on = |config: &vltava_client::ConfigEntry| {
        config.name == ENABLE && config.value.as_deref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let tiered: BTreeSet<Text> = described
        .into_iter()
        .filter(|(_, configs)| configs.iter().flatten().any(is_on))
        .map(|(name, _)| name)
        .collect();
    topics.retain(|topic| tiered.contains(&topic.name));
    Ok(topics)
}

/// The state of each partition whose leader responds.
pub async fn states(call: &Call, topics: &[&Topic]) -> BTreeMap<TopicPartition, Tiered> {
    let list = |at| lookup::offsets(call, topics.iter().copied(), at);
    let (local_starts, ends, tiered) = tokio::join!(
        list(OffsetSpec::EarliestLocal),
        list(OffsetSpec::Latest),
        lookup::optional_offsets(call, topics.iter().copied(), OffsetSpec::LatestTiered)
    );
    let state = |(topic_partition, last_tiered): (TopicPartition, Option<i64>)| {
        let local_start = local_starts.get(&topic_partition).copied();
        let uploaded = last_tiered.map_or(0, |offset| offset.saturating_add(1)).max(local_start.unwrap_or(0));
        let upload_lag = ends.get(&topic_partition)?.saturating_sub(uploaded).max(0);
        Some((topic_partition, Tiered { local_start, last_tiered, upload_lag }))
    };
    tiered.into_iter().filter_map(state).collect()
}
