//! Lists and describes topics. Sizes and offsets are requested only for the page that is shown.

use super::topic_changes::DESTRUCTIVE_CONFIGS;
use super::{lookup, tiering};
use crate::call::Call;
use crate::error::Doing;
use crate::reply::{Outcome, Reply};
use operations::health::{Moves, replication_factor};
use operations::text::ids;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use vltava_client::{Broker, ConfigEntry, ConfigResource, ConfigSource, OffsetSpec, Partition, Topic, TopicPartition};

/// Vltava describes these only when they are set or a request names them. Kafka ignores the names.
const UNLISTED_CONFIGS: [&str; 1] = ["vltava.remote.backup.enable"];

/// What the leaders report about partitions.
struct Logs {
    starts: BTreeMap<TopicPartition, i64>,
    ends: BTreeMap<TopicPartition, i64>,
    sizes: BTreeMap<TopicPartition, u64>,
    moves: Moves,
}

pub async fn list(call: &Call) -> Outcome {
    let (is_wanted, with_internal) = (call.params.search()?, call.params.flag("internal")?);
    let sort = call.params.choice("sort", &["name", "size", "partitions"])?;
    let metadata = lookup::metadata(call).await?;
    let mut topics: Vec<&Topic> = metadata
        .topics
        .iter()
        .filter(|topic| (with_internal || !topic.is_internal) && is_wanted(&topic.name))
        .collect();
    topics.sort_by(|one, other| one.name.cmp(&other.name));
    if sort == "size" {
        let sizes = lookup::sizes(call, &metadata.brokers, None).await;
        topics.sort_by_cached_key(|topic| {
            std::cmp::Reverse(
                lookup::partitions(topic).filter_map(|topic_partition| sizes.get(&topic_partition)).sum::<u64>(),
            )
        });
    } else if sort == "partitions" {
        topics.sort_by_key(|topic| std::cmp::Reverse(topic.partitions.len()));
    }
    let page = call.params.page(&topics)?;
    let logs = Logs::read(call, &metadata.brokers, page).await;
    Ok(Reply::Json(
        json!({ "total": topics.len(), "topics": page.iter().map(|topic| logs.summary(topic)).collect::<Value>() }),
    ))
}

pub async fn describe(call: &Call) -> Outcome {
    let (topic, brokers) = tokio::try_join!(lookup::topic(call, call.params.text("topic")?), lookup::brokers(call))?;
    let topics = [&topic];
    let (logs, tiered) =
        tokio::join!(Logs::read(call, &brokers, &topics), call.with_short_timeout(tiering::among(call, vec![&topic])));
    let tiered = tiered.unwrap_or_default();
    let tiers = tiering::states(call, &tiered).await;
    let rows = call.params.page(&topic.partitions)?.iter().map(|known| {
        let (mut row, topic_partition) = (partition(known), (topic.name.clone(), known.index));
        row["start_offset"] = json!(logs.starts.get(&topic_partition));
        row["end_offset"] = json!(logs.ends.get(&topic_partition));
        row["size_bytes"] = json!(logs.sizes.get(&topic_partition));
        if let Some(tier) = tiers.get(&topic_partition) {
            row["tiering"] = json!({ "local_start_offset": tier.local_start, "last_tiered_offset": tier.last_tiered, "upload_lag": tier.upload_lag });
        }
        row
    });
    let mut json = logs.summary(&topic);
    json["partitions"] = rows.collect();
    json["tiered"] = json!(!tiered.is_empty());
    json["upload_lag"] = json!(tiering::upload_lag(&topic, &tiers));
    Ok(Reply::Json(json))
}

pub async fn configs(call: &Call) -> Outcome {
    let name = call.params.text("topic")?;
    let (topics, names) = ([name.into()], UNLISTED_CONFIGS.map(Into::into));
    let (mut configs, unlisted) = tokio::try_join!(
        call.client().configs(ConfigResource::Topic(name.into())),
        call.client().topic_configs(&topics, &names)
    )
    .doing(format!("describing the configuration of topic `{name}`"))?;
    configs.extend(unlisted.into_iter().flat_map(|(_, configs)| configs.unwrap_or_default()));
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    configs.dedup_by(|one, other| one.name == other.name);
    let rows = configs.iter().map(|config| {
        let source = match config.source {
            ConfigSource::Topic => "topic",
            ConfigSource::Default => "default",
            _ => "broker",
        };
        let mut row = config_row(config, source);
        row["destructive"] = DESTRUCTIVE_CONFIGS.contains(&config.name.as_str()).into();
        row
    });
    Ok(Reply::Json(json!({ "configs": rows.collect::<Value>() })))
}

pub fn config_row(config: &ConfigEntry, source: &str) -> Value {
    json!({
        "name": config.name, "value": config.value.as_ref().filter(|_| !config.sensitive), "source": source,
        "read_only": config.read_only, "documentation": config.documentation,
    })
}

pub fn partition(partition: &Partition) -> Value {
    json!({
        "partition": partition.index.0, "leader": partition.leader.map(|node| node.0),
        "replicas": ids(&partition.replicas), "isr": ids(&partition.isr),
    })
}

impl Logs {
    async fn read(call: &Call, brokers: &[Broker], topics: &[&Topic]) -> Logs {
        let topic_partitions = topics.iter().flat_map(|topic| lookup::partitions(topic)).collect();
        let list = |at| lookup::offsets(call, topics.iter().copied(), at);
        let (starts, ends, sizes) = tokio::join!(
            list(OffsetSpec::Earliest),
            list(OffsetSpec::Latest),
            lookup::sizes(call, brokers, Some(topic_partitions))
        );
        Logs { starts, ends, sizes, moves: lookup::moves(call, topics.iter().copied()).await }
    }

    /// A total is null unless it is known for every partition.
    fn summary(&self, topic: &Topic) -> Value {
        let records = lookup::partitions(topic).map(|topic_partition| {
            u64::try_from(self.ends.get(&topic_partition)? - self.starts.get(&topic_partition)?).ok()
        });
        let records: Option<Vec<u64>> = records.collect();
        let sizes: Option<Vec<u64>> =
            lookup::partitions(topic).map(|topic_partition| self.sizes.get(&topic_partition).copied()).collect();
        let factor = |partition: &Partition| replication_factor(&topic.name, partition, &self.moves);
        let count =
            |test: &dyn Fn(&Partition) -> bool| topic.partitions.iter().filter(|partition| test(partition)).count();
        json!({
            "topic": topic.name.as_str(), "internal": topic.is_internal, "partition_count": topic.partitions.len(),
            "replication_factor": topic.partitions.iter().map(factor).min(),
            "under_replicated": count(&|partition| partition.isr.len() < factor(partition)),
            "offline": count(&|partition| partition.leader.is_none()),
            "records": records.as_deref().map(total), "size_bytes": sizes.as_deref().map(total),
            "skew": sizes.as_ref().or(records.as_ref()).and_then(|values| skew(values)),
        })
    }
}

fn total(values: &[u64]) -> u64 {
    values.iter().copied().fold(0, u64::saturating_add)
}

/// The largest partition as a multiple of the mean.
fn skew(values: &[u64]) -> Option<f64> {
    let largest = values.iter().max().filter(|largest| **largest > 0)?;
    Some(*largest as f64 * values.len() as f64 / total(values) as f64)
}
