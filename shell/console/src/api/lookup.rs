//! Requests that several pages need. Each goes to all brokers at once, and a broker that does not respond leaves a gap
//! instead of failing the page.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::sessions::Denial;
use operations::cluster_snapshot::partitions_by_node;
use operations::error::is_denial;
use operations::health::{Moves, may_be_moving};
use operations::session::all;
use std::collections::BTreeMap;
use vltava_client::{
    Broker, Error, ErrorCode, LogDir, NodeId, OffsetSpec, Overview, PartitionIndex, Topic, TopicPartition,
};

/// The brokers, and the topics that the user may describe.
pub async fn metadata(call: &Call) -> Result<Overview, ApiError> {
    let mut overview = call.client().overview().await.doing("listing topics")?;
    overview.topics.retain(|topic| topic.error.is_ok() || !topic.partitions.is_empty());
    overview.topics.iter_mut().for_each(|topic| mark_internal(call, topic));
    Ok(overview)
}

pub async fn brokers(call: &Call) -> Result<Vec<Broker>, ApiError> {
    Ok(call.client().overview_of(Vec::new()).await.doing("listing brokers")?.brokers)
}

pub async fn topic(call: &Call, name: &str) -> Result<Topic, ApiError> {
    let described = call.client().topic(name).await;
    let code = described.as_ref().err().and_then(Error::code);
    if matches!(code, Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION)) {
        return Err(ApiError::missing(format!("topic `{name}` does not exist")));
    }
    let mut topic = described.doing(format!("describing topic `{name}`"))?;
    topic.partitions.sort_by_key(|partition| partition.index);
    mark_internal(call, &mut topic);
    Ok(topic)
}

fn mark_internal(call: &Call, topic: &mut Topic) {
    topic.is_internal |= topic.name.as_str() == call.console.options.registry_topic;
}

pub fn check_partition(topic: &Topic, index: PartitionIndex) -> Result<(), ApiError> {
    let missing = || ApiError::missing(format!("topic `{}` has no partition {index}", topic.name));
    topic.partition(index).map(drop).ok_or_else(missing)
}

pub fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index))
}

/// An offset for each partition whose leader reports one.
pub async fn offsets<'a>(
    call: &Call,
    topics: impl IntoIterator<Item = &'a Topic>,
    at: OffsetSpec,
) -> BTreeMap<TopicPartition, i64> {
    optional_offsets(call, topics, at)
        .await
        .into_iter()
        .filter_map(|(topic_partition, offset)| Some((topic_partition, offset?)))
        .collect()
}

/// As `offsets`, with `None` where the leader reports that there is no such offset.
pub async fn optional_offsets<'a>(
    call: &Call,
    topics: impl IntoIterator<Item = &'a Topic>,
    at: OffsetSpec,
) -> BTreeMap<TopicPartition, Option<i64>> {
    let by_leader = partitions_by_node(topics, |partition| partition.leader.as_slice());
    let requests = by_leader.into_iter().map(|(leader, topic_partitions)| {
        call.with_short_timeout(call.client().offsets_on(leader, topic_partitions, at))
    });
    let results = all(requests).await.into_iter().flatten().flatten();
    results
        .filter_map(|(topic_partition, offset)| Some((topic_partition, offset.ok()?.map(|offset| offset.0))))
        .collect()
}

/// Sends an optional request that needs `Describe` on the cluster.
pub async fn on_cluster<T>(call: &Call, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let denials = &call.connection.denials;
    if denials.contains(&Denial::DescribeCluster) {
        return Err(vltava_client::ApiError { code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message: None }.into());
    }
    let result = call.with_short_timeout(request).await;
    if result.as_ref().is_err_and(|error| error.code().is_some_and(is_denial)) {
        denials.insert(Denial::DescribeCluster);
    }
    result
}

/// The reassignments, if any of these topics may have one and the user may list them.
pub async fn moves<'a>(call: &Call, topics: impl IntoIterator<Item = &'a Topic>) -> Moves {
    if !topics.into_iter().any(may_be_moving) {
        return Moves::new();
    }
    on_cluster(call, call.client().reassignments()).await.unwrap_or_default()
}

/// The log directories of the brokers that report them, with these partitions or all.
pub async fn log_dirs(
    call: &Call,
    brokers: &[Broker],
    partitions: Option<Vec<TopicPartition>>,
) -> BTreeMap<NodeId, Vec<LogDir>> {
    let results =
        all(brokers.iter().map(|broker| on_cluster(call, call.client().log_dirs(broker.node, partitions.clone()))))
            .await;
    // Older brokers deny the request with an empty list.
    brokers
        .iter()
        .zip(results)
        .filter_map(|(broker, dirs)| Some((broker.node, dirs.ok().filter(|dirs| !dirs.is_empty())?)))
        .collect()
}

/// The size of each partition's largest replica.
pub async fn sizes(
    call: &Call,
    brokers: &[Broker],
    partitions: Option<Vec<TopicPartition>>,
) -> BTreeMap<TopicPartition, u64> {
    let mut sizes = BTreeMap::new();
    for replica in log_dirs(call, brokers, partitions).await.into_values().flatten().flat_map(|dir| dir.replicas) {
        let size = sizes.entry(replica.partition).or_insert(0);
        *size = replica.size_bytes.max(*size);
    }
    sizes
}

/// Collects a list from the coordinators of an internal topic, with a warning for each gap. Fails if all brokers do.
pub async fn from_each<T, F: Future<Output = Result<Vec<T>, Error>>>(
    call: &Call,
    what: &str,
    topic: &str,
    request: impl Fn(NodeId) -> F,
) -> Result<Vec<(NodeId, T)>, ApiError> {
    let brokers = brokers(call).await?;
    let results = all(brokers.iter().map(|broker| call.with_short_timeout(request(broker.node)))).await;
    if let Some(Err(error)) = results.first().filter(|_| results.iter().all(Result::is_err)) {
        return Err(ApiError::of(&format!("listing {what}"), error));
    }
    let mut items = Vec::new();
    for (broker, result) in brokers.iter().zip(results) {
        match result {
            Ok(list) => items.extend(list.into_iter().map(|item| (broker.node, item))),
            Err(error) => call.warn(&format!("the {what} of broker {} are missing: {error}", broker.node)),
        }
    }
    operations::coordinators::gap(call, topic).await?.inspect(|gap| call.warn(gap));
    Ok(items)
}

/// The log start offsets and the end offsets.
pub async fn bounds(call: &Call, topics: &[Topic]) -> (BTreeMap<TopicPartition, i64>, BTreeMap<TopicPartition, i64>) {
    tokio::join!(offsets(call, topics, OffsetSpec::Earliest), offsets(call, topics, OffsetSpec::Latest))
}
