//! Reads what clients can see of a cluster: records, offsets, configurations, ACLs, users and quotas.

use super::ledger::Ledger;
use super::load::{GROUP, TOPICS};
use super::tiering::volume;
use super::{Outcome, ensure, live};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use vltava_client::{
    AclFilter, Client, ConfigResource, ConfigSource, ConsumedRecord, ConsumerOptions, NodeId, TopicPartition,
};

/// One line for each fact that the load does not change.
pub type Snapshot = BTreeSet<String>;

pub async fn take(client: &Client, has_all_features: bool) -> Outcome<Snapshot> {
    let overview = client.overview().await?;
    let mut lines = Snapshot::from([format!("cluster {:?}", overview.cluster_id)]);
    for topic in overview.topics.iter().filter(|topic| !topic.is_internal) {
        let name = topic.name.as_str();
        lines.insert(format!("topic {name}: {:?}, {} partitions", topic.id, topic.partitions.len()));
        let configs = client.configs(ConfigResource::Topic(name.into())).await?.into_iter();
        let overrides: Vec<_> = configs.filter(|config| config.source == ConfigSource::Topic).collect();
        let is_compacted =
            overrides.iter().any(|it| it.name == "cleanup.policy" && it.value.as_deref() == Some("compact"));
        lines.extend(overrides.iter().map(|config| format!("topic {name}: {}={:?}", config.name, config.value)));
        // These are checked against what their producers sent.
        if TOPICS.contains(&name) || name == volume::TOPIC || name.starts_with(live::PREFIX) {
            continue;
        }
        for (partition, records) in read(client, name).await? {
            let records = if is_compacted { latest_values(records) } else { records };
            let mut hasher = DefaultHasher::new();
            for record in &records {
                (record.offset.0, record.timestamp.0, &record.key, &record.value, &record.headers).hash(&mut hasher);
            }
            lines.insert(format!("topic {name}: {} records in {partition}, hash {:x}", records.len(), hasher.finish()));
        }
    }
    let offsets = client.committed_offsets("archivers").await?;
    lines.extend(offsets.iter().map(|offset| format!("offset {offset:?}")));
    if has_all_features {
        lines.extend(client.acls(AclFilter::default()).await?.iter().map(|acl| format!("acl {acl:?}")));
        lines.extend(client.users().await?.iter().map(|user| format!("user {user:?}")));
        lines.extend(client.quotas().await?.iter().map(|quota| format!("quota {quota:?}")));
    }
    Ok(lines)
}

/// What compaction must keep, however far it has come on this replica.
fn latest_values(records: Vec<ConsumedRecord>) -> Vec<ConsumedRecord> {
    let latest: BTreeMap<_, _> = records.into_iter().map(|record| (record.key.clone(), record)).collect();
    latest.into_values().filter(|record| record.value.is_some()).collect()
}

/// Fails if the snapshots differ in a line that contains none of `ignored`.
pub fn compare(expected: &Snapshot, actual: &Snapshot, ignored: &[&str]) -> Outcome {
    let missing = expected.difference(actual).map(|line| format!("missing: {line}"));
    let differences = missing.chain(actual.difference(expected).map(|line| format!("unexpected: {line}")));
    let differences: Vec<_> = differences.filter(|line| !ignored.iter().any(|part| line.contains(part))).collect();
    ensure(differences.is_empty(), differences.join("\n"))
}

/// Compares the records and the committed offset of the load with its ledger.
pub async fn check_load(client: &Client, ledger: &Ledger) -> Outcome {
    let mut found = Vec::new();
    for topic in TOPICS {
        for (partition, records) in read(client, topic).await? {
            for record in records {
                let number = std::str::from_utf8(&record.value.unwrap_or_default())?.parse()?;
                found.push((number, (topic.to_owned(), partition, record.offset.0)));
            }
        }
    }
    let committed = client.committed_offsets(GROUP).await?.into_values().next();
    ledger.check(&found, committed.ok_or("the group has no committed offset")?.0)
}

/// Consumers only read leaders, so this checks that the followers hold as many bytes of the load.
pub async fn check_followers(client: &Client, nodes: &[u16]) -> Outcome {
    for topic in TOPICS {
        let mut sizes = BTreeMap::new();
        for partition in client.topic(topic).await?.partitions {
            let topic_partition: TopicPartition = (topic.into(), partition.index);
            for node in nodes.iter().map(|id| NodeId((*id).into())).filter(|node| partition.replicas.contains(node)) {
                let replica =
                    client.broker_sizes(node).await?.into_iter().find(|replica| replica.partition == topic_partition);
                let size = replica.map(|replica| replica.size_bytes);
                let other = *sizes.entry(partition.index).or_insert(size);
                ensure(
                    size == other,
                    format!("{topic_partition:?} has {size:?} bytes on node {node} and {other:?} elsewhere"),
                )?;
            }
        }
    }
    Ok(())
}

/// The committed records of a topic, by partition.
pub async fn read(client: &Client, topic: &str) -> Outcome<BTreeMap<i32, Vec<ConsumedRecord>>> {
    let partitions = client.topic(topic).await?.partitions;
    let topic_partitions: Vec<TopicPartition> =
        partitions.iter().map(|partition| (topic.into(), partition.index)).collect();
    let consumer = client.consumer(ConsumerOptions { read_committed: true, ..ConsumerOptions::default() });
    let ends = consumer.end_offsets(topic_partitions.clone()).await?;
    let mut positions = consumer.beginning_offsets(topic_partitions).await?;
    consumer.assign(positions.iter().map(|(topic_partition, start)| (topic_partition.clone(), Some(*start)))).await?;
    let mut records = BTreeMap::<_, Vec<_>>::new();
    while ends.iter().any(|(topic_partition, end)| positions.get(topic_partition).is_none_or(|position| position < end))
    {
        for ((_, partition), record) in consumer.poll(Duration::from_millis(50)).await?.iter() {
            records.entry(partition.0).or_default().push(record.clone());
        }
        positions = consumer.positions().await?;
    }
    Ok(records)
}
